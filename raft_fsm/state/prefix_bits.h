/*
 * prefix_bits.h - a Bloom filter of the prefixes of a few names, in one word.
 *
 * If a name begins with a text, then it has all bits of that text. So a text that has a bit which
 * some names lack is a prefix of none of them.
 */
#ifndef CALLSIGN_RAFT_FSM_PREFIX_BITS_H
#define CALLSIGN_RAFT_FSM_PREFIX_BITS_H

#include <stddef.h>
#include <stdint.h>

/* With more names, nearly all bits are set. */
enum { PREFIX_BITS_NAMES_MAX = 32 };

/* Returns a bit for the environment, and one for each prefix whose length is a power of two. */
static inline uint64_t prefix_bits(uint64_t env_id, const char *text, size_t len)
{
    const uint64_t factor = UINT64_C(0x9e3779b97f4a7c15);
    uint64_t hash = env_id * factor;
    uint64_t bits = UINT64_C(1) << (hash >> 58);

    for (size_t n = 1; n <= len; n++) {
        hash = (hash ^ (uint8_t)text[n - 1]) * factor;
        if ((n & (n - 1)) == 0) {
            bits |= UINT64_C(1) << (hash >> 58);
        }
    }
    return bits;
}

#endif
