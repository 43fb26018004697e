/*
 * logbound.h - limits the log by its size in bytes.
 *
 * libraft takes a snapshot after a number of entries, and keeps in memory what it
 * keeps on disk: the entries since the last snapshot and some before it. An entry
 * has between a few bytes and half a mebibyte, so the default of 16,384 entries may
 * take 8 GiB on every replica. Therefore a snapshot is also due when the entries
 * since the last one take `bytes_max`, or the size of that snapshot if it is larger:
 * a large table is not written again for every small piece of log. The entries that
 * are kept before a snapshot take at most half of `bytes_max`.
 *
 * Invariants
 *   1. Each entry is counted once, when it is applied; after a restart, from the
 *      snapshot on.
 *   2. The count may be too high by 1/32 of `bytes_max`, and is never too low.
 *
 * Threads: the core thread. Memory: 8 KiB.
 */
#ifndef CALLSIGN_LOGBOUND_H
#define CALLSIGN_LOGBOUND_H

#include <stdbool.h>
#include <stdint.h>

/* Number of size samples that are kept. They cover 16 times `bytes_max`, which is more than a
 * snapshot needs. */
enum { LOGBOUND_MARKS = 512 };

/* Total bytes up to and including entry `index`. */
struct logbound_mark {
    uint64_t index;
    uint64_t bytes;
};

struct logbound {
    uint64_t bytes_max;
    uint64_t index;                             /* index of the last entry that was counted */
    uint64_t bytes;                             /* total of all counted entries */
    struct logbound_mark marks[LOGBOUND_MARKS]; /* a ring */
    uint64_t marks_made;
    uint64_t kept;                 /* oldest size sample within the last bytes_max / 2 bytes */
    struct logbound_mark snapshot; /* the newest snapshot passed to logbound_is_due() */
};

void logbound_init(struct logbound *l, uint64_t bytes_max);

/* Counts an applied entry. */
void logbound_add(struct logbound *l, uint64_t index, uint64_t bytes);

/* Whether a snapshot is due. The last one covers the log up to entry `index` (0: there is none) and
 * has `bytes` bytes. */
bool logbound_is_due(struct logbound *l, uint64_t index, uint64_t bytes);

/* How many entries to keep before a snapshot that is taken now: 1 to `most`. */
unsigned logbound_trailing(const struct logbound *l, unsigned most);

#endif
