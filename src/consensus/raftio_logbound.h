/*
 * raftio_logbound.h - decides when a snapshot is due, and which entries remain before it.
 *
 * libraft only counts entries, which have between a few bytes and half a mebibyte. These rules use
 * their size, and the size of the last snapshot (docs/decisions/0090-bytes-of-the-log.md).
 *
 * Invariants
 *   1. A snapshot is due at the latest when the entries after the last one take `bytes_max`, or the
 *      size of that snapshot if it is larger. That amount is called an interval.
 *   2. The entries before a snapshot take at most half of `bytes_max`, or two and a half intervals
 *      while a follower catches up. One entry always remains.
 *
 * Threads: the core thread.
 */
#ifndef CALLSIGN_RAFTIO_LOGBOUND_H
#define CALLSIGN_RAFTIO_LOGBOUND_H

#include <raft.h>
#include <stdint.h>

enum {
    /* Lower limit for `threshold` if the sizes decide. */
    LOGBOUND_THRESHOLD_MIN = 16384,
    /* Operations after a snapshot that a start may always have to apply. */
    LOGBOUND_OPS_MIN = 1 << 18,
    /* Applying an operation takes about as long as loading this much of a snapshot. */
    LOGBOUND_OP_SNAPSHOT_BYTES = 256,
    /* The disk that a small entry takes if it is written alone. */
    LOGBOUND_ENTRY_DISK_BYTES = 4096,
    /* The memory that libraft and the allocator need for an entry, without its content. */
    LOGBOUND_ENTRY_MEMORY_BYTES = 128,
};

struct logbound {
    const struct raft *raft; /* borrowed */
    unsigned threshold;      /* entries between snapshots; 0: the sizes decide */
    unsigned trailing;       /* entries that remain before a snapshot; 0: the sizes decide */
    uint64_t bytes_max;
    uint64_t snapshot_bytes; /* size of the newest snapshot */
    uint64_t applied_bytes;  /* size of the applied entries after it */
    uint64_t applied_ops;    /* their operations; each one of a batch counts */
};

/* The size of the entries `first` to `last`, as far as they are in the log. Takes linear time. */
uint64_t logbound_count(const struct raft *r, raft_index first, raft_index last);

/* Records that the newest snapshot now covers the log up to `index`, and has `bytes` bytes. */
void logbound_note_snapshot(struct logbound *l, raft_index index, uint64_t bytes);

/* The number of entries after the newest snapshot at which the next one is due; at least 1. */
unsigned logbound_threshold(const struct logbound *l);

/* How many entries remain on the disk before a snapshot at `index`; at least 1. */
unsigned logbound_trailing_on_disk(const struct logbound *l, raft_index index);

/* How many entries remain in memory before a snapshot at `index`. `needed` has the oldest entry
 * that each follower needs to catch up, or 0. That entry remains if invariant 2 permits it. */
unsigned logbound_trailing(const struct logbound *l, raft_index index, const raft_index needed[],
                           unsigned followers);

#endif
