/*
 * snapshot_scan.h - reads a snapshot with only one section of it in memory.
 *
 * Checks as much as snapshot_read(): checksums, order, counts and the digest of the whole. The
 * items are passed to the caller before the whole is checked. So a caller that acts on them has to
 * scan the snapshot once before that.
 *
 * Threads: any; touches nothing shared. Memory: 3 MiB.
 */
#ifndef CALLSIGN_RAFT_FSM_SNAPSHOT_SCAN_H
#define CALLSIGN_RAFT_FSM_SNAPSHOT_SCAN_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/err.h"

struct vault;

struct snapshot_scan {
    /* Reads the next n bytes. Returns false if there are fewer, or they cannot be read. */
    bool (*read)(void *data, void *ret_bytes, size_t n);
    /* Gets some complete items of a kind that a restore brings back, at most
     * COMMAND_RESTORE_ITEMS_MAX bytes. Return false to end the scan. */
    bool (*visit)(void *data, unsigned kind, const uint8_t *items, size_t n);
    void *data;
};

/* Describes the snapshot. After an error, it describes the part that was read. */
struct snapshot_summary {
    uint64_t revision;
    uint64_t log_time_ms;
    uint64_t names;
    uint64_t values;
    uint64_t digest;
    uint64_t claims_made; /* the highest number of a claim */
    uint64_t bytes;       /* number of bytes read; after an error, up to the faulty section */
};

/* Scans a snapshot. Returns ERR_MALFORMED if it is damaged, too short or too long, ERR_VERSION if a
 * newer program wrote it, and ERR_SYSTEM if `visit` returned false. */
enum err snapshot_scan(const struct snapshot_scan *with, struct snapshot_summary *ret_summary);

/* Like snapshot_scan(), but also replaces the content of *ret_vault by the vault of the snapshot,
 * which may be empty. */
enum err snapshot_scan_vault(const struct snapshot_scan *with, struct vault *ret_vault);

#endif
