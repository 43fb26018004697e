/*
 * log_end.h - the last entry of a Raft log, and Raft's order of logs.
 *
 * Threads: pure functions. Memory: none.
 */
#ifndef CALLSIGN_BASE_LOG_END_H
#define CALLSIGN_BASE_LOG_END_H

#include <stdbool.h>
#include <stdint.h>

#include "base/codec.h"

/* All zero is before the end of every log. */
struct log_end {
    uint64_t term;
    uint64_t index;
};

enum { LOG_END_BYTES = 16 };

static inline bool log_end_is_after(struct log_end a, struct log_end b)
{
    if (a.term != b.term) {
        return a.term > b.term;
    }
    return a.index > b.index;
}

/* Writes or reads u64 term, u64 index. */
static inline void log_end_code(struct codec x, struct log_end *end)
{
    end->term = codec_u64(x, end->term);
    end->index = codec_u64(x, end->index);
}

/* The entries before the end of a snapshot that stay on the disk, and are loaded at a start. */
enum { LOG_TRAILING_DEFAULT = 4096 };

#endif
