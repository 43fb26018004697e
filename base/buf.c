#include "buf.h"

#include <endian.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>

#include "check.h"
#include "mem.h"

/* The first allocation, in bytes: a small response or frame fits in it. */
enum { CAPACITY_MIN = 256 };

/* The number of decimal digits in 2^64 - 1. */
enum { DECIMAL_MAX = 20 };

void buf_init(struct buf *b, size_t bytes_max)
{
    CHECK(bytes_max < SIZE_MAX / 2);
    *b = (struct buf){.max = bytes_max};
}

void buf_fini(struct buf *b)
{
    free(b->data);
    *b = (struct buf){0};
}

void buf_reset(struct buf *b)
{
    b->len = 0;
    b->overflow = false;
}

uint8_t *buf_take(struct buf *b, size_t *ret_len)
{
    uint8_t *data = b->data;

    *ret_len = b->len;
    buf_init(b, b->max);
    return data;
}

/* Whether n more bytes and a NUL fit without an allocation. */
static bool has_room(const struct buf *b, size_t n)
{
    return b->capacity - b->len > n;
}

/* Doubles the memory until the bytes fit. There may be one byte more than the limit, because
 * buf_printf() needs it for a NUL. */
size_t buf_capacity_for(const struct buf *b, size_t n)
{
    size_t capacity = b->capacity != 0 ? b->capacity : CAPACITY_MIN;

    if (has_room(b, n) || n > b->max - b->len) {
        return b->capacity;
    }
    while (capacity < b->len + n + 1) {
        capacity *= 2;
    }
    return MIN(capacity, b->max + 1);
}

static void resize(struct buf *b, size_t capacity)
{
    b->data = mem_resize(b->data, capacity, 1);
    b->capacity = capacity;
}

void buf_trim(struct buf *b)
{
    if (b->capacity > b->len + 1) {
        resize(b, b->len + 1);
    }
}

/* Whether the limit allows n more bytes. After an overflow every append fails, so that no bytes are
 * missing within the content. */
static bool fits(const struct buf *b, size_t n)
{
    DCHECK(b->len <= b->max);
    return !b->overflow && n <= b->max - b->len;
}

/* Makes room for n more bytes and a NUL. */
static bool reserve(struct buf *b, size_t n)
{
    if (!fits(b, n)) {
        b->overflow = true;
        return false;
    }
    if (!has_room(b, n)) {
        resize(b, buf_capacity_for(b, n));
    }
    return true;
}

void *buf_extend(struct buf *b, size_t n)
{
    uint8_t *room;

    if (!reserve(b, n)) {
        return NULL;
    }
    room = b->data + b->len;
    b->len += n;
    return room;
}

void buf_put(struct buf *b, const void *bytes, size_t n)
{
    void *room = buf_extend(b, n);

    if (room != NULL && n != 0) {
        memcpy(room, bytes, n);
    }
}

void buf_put_string(struct buf *b, const char *s)
{
    buf_put(b, s, strlen(s));
}

void buf_put_text(struct buf *b, const char *s)
{
    buf_put_u16(b, (uint16_t)strlen(s));
    buf_put_string(b, s);
}

/* Not inlined, so that put_number() needs no variable on the stack, and no stack protector. */
__attribute__((noinline)) static void put_growing(struct buf *b, uint64_t bytes, size_t n)
{
    buf_put(b, &bytes, n);
}

/* Appends the low n bytes of `v`. With a constant n, the copy is one instruction. */
static inline void put_number(struct buf *b, uint64_t v, size_t n)
{
    const uint64_t bytes = htole64(v);
    const size_t len = b->len;

    if (!fits(b, n) || !has_room(b, n)) {
        put_growing(b, bytes, n);
        return;
    }
    memcpy(b->data + len, &bytes, n);
    b->len = len + n;
}

void buf_put_char(struct buf *b, char c)
{
    put_number(b, (uint8_t)c, 1);
}

void buf_put_u8(struct buf *b, uint8_t v)
{
    put_number(b, v, sizeof v);
}

void buf_put_u16(struct buf *b, uint16_t v)
{
    put_number(b, v, sizeof v);
}

void buf_put_u32(struct buf *b, uint32_t v)
{
    put_number(b, v, sizeof v);
}

void buf_put_u64(struct buf *b, uint64_t v)
{
    put_number(b, v, sizeof v);
}

void buf_put_decimal(struct buf *b, uint64_t v)
{
    char digits[DECIMAL_MAX];
    size_t at = sizeof digits;

    do {
        digits[--at] = (char)('0' + v % 10);
        v /= 10;
    } while (v != 0);
    buf_put(b, digits + at, sizeof digits - at);
}

void buf_printf(struct buf *b, const char *format, ...)
{
    char small[CAPACITY_MIN];
    va_list arguments;
    int n;

    va_start(arguments, format);
    n = vsnprintf(small, sizeof small, format, arguments);
    va_end(arguments);
    CHECK(n >= 0);
    if ((size_t)n < sizeof small) {
        buf_put(b, small, (size_t)n);
        return;
    }
    if (!reserve(b, (size_t)n)) {
        return;
    }
    va_start(arguments, format);
    n = vsnprintf((char *)b->data + b->len, (size_t)n + 1, format, arguments);
    va_end(arguments);
    CHECK(n >= 0);
    b->len += (size_t)n;
}

void buf_patch_u32(struct buf *b, size_t offset, uint32_t v)
{
    CHECK(offset <= b->len && b->len - offset >= sizeof v);
    v = htole32(v);
    memcpy(b->data + offset, &v, sizeof v);
}

void cursor_init(struct cursor *c, const void *bytes, size_t n)
{
    /* Stands in for a NULL input. This avoids arithmetic on NULL, and cursor_bytes(c, 0)
     * succeeds. */
    static const uint8_t nothing[1];

    CHECK(bytes != NULL || n == 0);
    c->at = bytes != NULL ? bytes : nothing;
    c->end = c->at + n;
    c->bad = false;
}

const uint8_t *cursor_bytes(struct cursor *c, size_t n)
{
    const uint8_t *bytes = c->at;

    if (c->bad || n > (size_t)(c->end - c->at)) {
        c->bad = true;
        return NULL;
    }
    c->at += n;
    return bytes;
}

/* Copies the next n bytes to `ret`. If fewer are left, `ret` is unchanged. */
static void copy_bytes(struct cursor *c, void *ret, size_t n)
{
    const uint8_t *bytes = cursor_bytes(c, n);

    if (bytes != NULL) {
        memcpy(ret, bytes, n);
    }
}

uint8_t cursor_u8(struct cursor *c)
{
    uint8_t v = 0;

    copy_bytes(c, &v, sizeof v);
    return v;
}

uint16_t cursor_u16(struct cursor *c)
{
    uint16_t v = 0;

    copy_bytes(c, &v, sizeof v);
    return le16toh(v);
}

uint32_t cursor_u32(struct cursor *c)
{
    uint32_t v = 0;

    copy_bytes(c, &v, sizeof v);
    return le32toh(v);
}

uint64_t cursor_u64(struct cursor *c)
{
    uint64_t v = 0;

    copy_bytes(c, &v, sizeof v);
    return le64toh(v);
}

size_t cursor_left(const struct cursor *c)
{
    return (size_t)(c->end - c->at);
}
