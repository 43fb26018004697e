/*
 * codec.h - one list of fields that both writes and reads a binary format.
 *
 *     owner->node_id = codec_u64(x, owner->node_id);
 *     owner->revision = codec_u64(x, owner->revision);
 *
 * A codec that writes appends the value to a buffer and returns it. A codec that reads ignores the
 * value, takes the next one off a cursor and returns that. Numbers are little-endian. As with buf
 * and cursor, one test of `overflow` or `bad` at the end is enough.
 */
#ifndef CALLSIGN_BASE_CODEC_H
#define CALLSIGN_BASE_CODEC_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>

#include "base/buf.h"
#include "base/check.h"

struct codec {
    struct buf *out;   /* NULL when reading */
    struct cursor *in; /* NULL when writing */
};

static inline struct codec codec_writer(struct buf *out)
{
    return (struct codec){.out = out};
}

static inline struct codec codec_reader(struct cursor *in)
{
    return (struct codec){.in = in};
}

static inline uint8_t codec_u8(struct codec x, size_t value)
{
    if (x.out == NULL) {
        return cursor_u8(x.in);
    }
    CHECK(value <= UINT8_MAX);
    buf_put_u8(x.out, (uint8_t)value);
    return (uint8_t)value;
}

static inline uint16_t codec_u16(struct codec x, size_t value)
{
    if (x.out == NULL) {
        return cursor_u16(x.in);
    }
    CHECK(value <= UINT16_MAX);
    buf_put_u16(x.out, (uint16_t)value);
    return (uint16_t)value;
}

static inline uint32_t codec_u32(struct codec x, uint32_t value)
{
    if (x.out == NULL) {
        return cursor_u32(x.in);
    }
    buf_put_u32(x.out, value);
    return value;
}

static inline uint64_t codec_u64(struct codec x, uint64_t value)
{
    if (x.out == NULL) {
        return cursor_u64(x.in);
    }
    buf_put_u64(x.out, value);
    return value;
}

/* Reads or writes a byte that is 0 or 1. Reading another value marks the cursor as bad. */
static inline bool codec_bool(struct codec x, bool value)
{
    const uint8_t byte = codec_u8(x, value);

    if (byte > 1 && x.in != NULL) {
        x.in->bad = true;
    }
    return byte == 1;
}

/* When reading, returns a pointer into the input, or NULL if fewer than n bytes are left. */
static inline const void *codec_bytes(struct codec x, const void *bytes, size_t n)
{
    if (x.out == NULL) {
        return cursor_bytes(x.in, n);
    }
    buf_put(x.out, bytes, n);
    return bytes;
}

/* Like codec_bytes(), but reads into `array`, which is unchanged if fewer than n bytes are left. */
static inline void codec_array(struct codec x, void *array, size_t n)
{
    const void *bytes = codec_bytes(x, array, n);

    if (x.out == NULL && bytes != NULL) {
        memcpy(array, bytes, n);
    }
}

/* Returns the length of a final field that has no length prefix: `n` when writing, the remaining
 * bytes when reading. */
static inline size_t codec_rest(struct codec x, size_t n)
{
    if (x.out == NULL) {
        return cursor_left(x.in);
    }
    return n;
}

#endif
