/*
 * raftio_wire.h - encodes the six Raft messages as frame payloads.
 *
 * docs/internals/protocol.md has the byte tables. Encoding appends to a buffer. One
 * AppendEntries may become several frames, each a complete message, so that the
 * entries in a frame take at most WIRE_ENTRIES_BYTES (a single larger entry is sent
 * alone). Decoding validates everything, because libraft checks nothing. Decoded
 * entries and snapshot data are allocated with raft_malloc and belong to the receiver
 * of the message.
 *
 * Threads: pure functions.
 */
#ifndef CALLSIGN_RAFTIO_WIRE_H
#define CALLSIGN_RAFTIO_WIRE_H

#include <raft.h>
#include <stddef.h>
#include <stdint.h>

#include "base/err.h"
#include "peer/frame.h"

struct buf;

enum {
    WIRE_ENTRIES_BYTES = 1 << 20, /* limit for the entries in one AppendEntries frame */
    WIRE_ENTRIES_MAX = 1 << 16,
    WIRE_CHUNK_BYTES = 256 << 10, /* one piece of a snapshot */
};
/* Larger snapshots are refused: libraft cannot read files of 2 GiB, and a transfer would take too
 * long. */
#define WIRE_SNAPSHOT_BYTES_MAX ((uint64_t)1536 << 20)

/* Higher terms are refused: a single message with term 2^64-1 would prevent all further
 * elections. */
#define WIRE_TERM_MAX ((uint64_t)1 << 62)

/* Encodes the entries of `a` from `*from` on, as many as fit into one frame but at least one, and
 * advances `*from`. */
void wire_put_append_entries(struct buf *out, const struct raft_append_entries *a, unsigned *from);

/* Encodes any message except AppendEntries and InstallSnapshot; returns the type of its frame. */
enum frame_type wire_put_message(struct buf *out, const struct raft_message *m);

/* Decodes all messages except InstallSnapshot into ret_message. Sets type and body, not server_id
 * and server_address. Returns ERR_MALFORMED if the frame is invalid. */
enum err wire_get_message(const struct frame *f, struct raft_message *ret_message);

/* One piece of an InstallSnapshot. Only the first has the configuration. */
struct wire_chunk {
    uint64_t term;
    uint64_t last_index;
    uint64_t last_term;
    uint64_t conf_index;
    uint64_t total;      /* bytes of the whole snapshot */
    uint64_t offset;     /* position of this piece in the snapshot */
    const uint8_t *conf; /* in libraft's encoding; only in the first piece */
    uint32_t conf_len;
    const uint8_t *data;
    uint32_t data_len;
};

void wire_put_chunk(struct buf *out, const struct wire_chunk *c);
/* The pointers in ret_chunk refer to the payload of the frame. */
enum err wire_get_chunk(const struct frame *f, struct wire_chunk *ret_chunk);

/* Checks and decodes a configuration as libraft encodes it. */
enum err wire_get_configuration(const void *bytes, size_t n, struct raft_configuration *ret_conf);

/* Releases decoded entries; `a` has none afterwards. */
void wire_free_entries(struct raft_append_entries *a);

#endif
