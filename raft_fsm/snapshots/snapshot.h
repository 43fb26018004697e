/*
 * snapshot.h - writes the whole state as bytes, and reads it.
 *
 * Equal states give equal bytes. docs/internals/protocol.md describes the format. A snapshot never
 * begins with the magic of LZ4, because libraft would decompress it.
 *
 * Threads: any. Writing reads a view, and reading creates a new registry.
 */
#ifndef CALLSIGN_RAFT_FSM_SNAPSHOT_H
#define CALLSIGN_RAFT_FSM_SNAPSHOT_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/err.h"
#include "raft_fsm/snapshots/snapshot_items.h"

struct registry;
struct registry_view;

/* The largest piece that the sink gets, in bytes. */
enum { SNAPSHOT_PIECE_MAX = 1 << 20 };

/* Receives the snapshot in pieces; the bytes are valid during the call only. Returns ERR_OK to
 * continue; any other code ends the writing. */
typedef enum err (*snapshot_sink_cb)(void *data, const void *bytes, size_t n);

/* Writes a snapshot of `v`. Returns ERR_OK, or the error that the sink returned. */
enum err snapshot_write(const struct registry_view *v, snapshot_sink_cb sink, void *data);

/* The secrets that a backup has. */
enum {
    /* The authority and the lunatic nodes, whose tokens depend on it. Anyone who can read such a
     * backup can add nodes. */
    SNAPSHOT_WITH_AUTHORITY = 1 << 0,
    /* The credentials in the vault; see vault_copy_credentials(). */
    SNAPSHOT_WITH_CREDENTIALS = 1 << 1,
};

/* Writes `v` without the vault, the locks and their entries, and with the secrets in `with`. */
enum err snapshot_write_backup(const struct registry_view *v, unsigned with, snapshot_sink_cb sink,
                               void *data);

/* Reads a whole snapshot into a new registry, which the caller owns. Returns ERR_MALFORMED and
 * changes nothing if the snapshot is damaged. Returns ERR_VERSION if a newer program made it.
 * Any thread may call it: registries share no state. */
enum err snapshot_read(const void *bytes, size_t n, const uint8_t hash_key[16],
                       struct registry **ret_registry);

#endif
