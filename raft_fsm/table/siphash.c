#include "raft_fsm/table/siphash.h"

#include <endian.h>
#include <string.h>

struct state {
    uint64_t v0, v1, v2, v3;
};

static inline uint64_t rotate(uint64_t x, unsigned bits)
{
    return (x << bits) | (x >> (64 - bits));
}

static inline void scramble(struct state *s, unsigned rounds)
{
#pragma GCC unroll 3
    for (unsigned i = 0; i < rounds; i++) {
        s->v0 += s->v1;
        s->v2 += s->v3;
        s->v1 = rotate(s->v1, 13) ^ s->v0;
        s->v3 = rotate(s->v3, 16) ^ s->v2;
        s->v0 = rotate(s->v0, 32);
        s->v2 += s->v1;
        s->v0 += s->v3;
        s->v1 = rotate(s->v1, 17) ^ s->v2;
        s->v3 = rotate(s->v3, 21) ^ s->v0;
        s->v2 = rotate(s->v2, 32);
    }
}

static inline void absorb(struct state *s, uint64_t word, unsigned rounds)
{
    s->v3 ^= word;
    scramble(s, rounds);
    s->v0 ^= word;
}

static inline uint64_t load_word(const uint8_t *p)
{
    uint64_t word;

    memcpy(&word, p, sizeof word);
    return le64toh(word);
}

/* Returns the bytes after the last whole word of an input of `len` bytes. Copying them into a word
 * in memory would stall the CPU when it loads that word. */
static inline uint64_t load_tail(const uint8_t *p, size_t len)
{
    const size_t n = len % 8;
    uint64_t word = 0;

    if (n > 0 && len > 8) {
        return load_word(p + len - 8) >> (64 - 8 * n);
    }
    for (size_t i = 0; i < n; i++) {
        word |= (uint64_t)p[i] << (8 * i);
    }
    return word;
}

static inline struct state seed(const uint8_t key[16])
{
    uint64_t k0 = load_word(key);
    uint64_t k1 = load_word(key + 8);

    /* The paper's constants: "somepseudorandomlygeneratedbytes". */
    return (struct state){
        .v0 = k0 ^ 0x736f6d6570736575u,
        .v1 = k1 ^ 0x646f72616e646f6du,
        .v2 = k0 ^ 0x6c7967656e657261u,
        .v3 = k1 ^ 0x7465646279746573u,
    };
}

/* Absorbs the last `len` bytes of the input. `n` is the length of the whole input. Inlining keeps
 * the state in registers. */
__attribute__((always_inline)) static inline void absorb_bytes(struct state *s, const uint8_t *at,
                                                               size_t len, size_t n)
{
    for (size_t i = 0; i + 8 <= len; i += 8) {
        absorb(s, load_word(at + i), 1);
    }
    absorb(s, load_tail(at, len) | (uint64_t)n << 56, 1);
}

static inline uint64_t finish(struct state *s)
{
    scramble(s, 3);
    return s->v0 ^ s->v1 ^ s->v2 ^ s->v3;
}

uint64_t siphash_1_3(const uint8_t key[16], const uint64_t *words, size_t words_count,
                     const void *bytes, size_t n)
{
    struct state s = seed(key);

    for (size_t i = 0; i < words_count; i++) {
        absorb(&s, words[i], 1);
    }
    absorb_bytes(&s, bytes, n, words_count * 8 + n);
    s.v2 ^= 0xff;
    return finish(&s);
}

void siphash_1_3_wide(const uint8_t key[16], const void *bytes, size_t n, uint64_t ret_hash[2])
{
    struct state s = seed(key);

    s.v1 ^= 0xee;
    absorb_bytes(&s, bytes, n, n);
    s.v2 ^= 0xee;
    ret_hash[0] = finish(&s);
    s.v1 ^= 0xdd;
    ret_hash[1] = finish(&s);
}
