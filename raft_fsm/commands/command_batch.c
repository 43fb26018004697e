/*
 * A log entry, all numbers little-endian:
 *
 *   0  u8 version = 2, u8 zero, u16 count of commands
 *   4  u32 CRC32C of all bytes of the entry except these four
 *   8  u64 now_ms
 *  16  u32 bytes of the commands, without the padding
 *  20  the commands, each as u32 length and its bytes
 *      zeros up to a multiple of 8
 */
#include "raft_fsm/commands/command.h"

#include "base/buf.h"
#include "base/check.h"
#include "base/crc32c.h"

enum {
    ENTRY_VERSION = 2,
    ENTRY_HEAD_BYTES = 20,
    ENTRY_CRC_AT = 4,
    ENTRY_NOW_AT = 8,
    ENTRY_BODY_AT = 16,
    LENGTH_BYTES = 4,
};

static size_t pad_to_8(size_t n)
{
    return (n + 7) & ~(size_t)7;
}

void command_batch_begin(struct command_batch *b, struct buf *out)
{
    b->out = out;
    b->start = out->len;
    b->count = 0;
    for (unsigned i = 0; i < ENTRY_HEAD_BYTES; i++) {
        buf_put_u8(out, 0);
    }
}

bool command_batch_fits(const struct command_batch *b, size_t n)
{
    size_t len = b->out->len - b->start;

    return b->count < COMMAND_BATCH_COUNT_MAX && n <= COMMAND_ENCODED_MAX &&
           pad_to_8(len + LENGTH_BYTES + n) <= COMMAND_BATCH_BYTES_MAX;
}

void command_batch_add(struct command_batch *b, const void *encoded, size_t n)
{
    CHECK(command_batch_fits(b, n));
    buf_put_u32(b->out, (uint32_t)n);
    buf_put(b->out, encoded, n);
    b->count++;
}

/* The checksum of an entry of n bytes. */
static uint32_t entry_crc(const uint8_t *entry, size_t n)
{
    return crc32c(crc32c(0, entry, ENTRY_CRC_AT), entry + ENTRY_NOW_AT, n - ENTRY_NOW_AT);
}

void command_batch_end(struct command_batch *b, uint64_t now_ms)
{
    struct buf *out = b->out;
    size_t len = out->len - b->start;

    CHECK(b->count > 0);
    for (size_t i = len; i < pad_to_8(len); i++) {
        buf_put_u8(out, 0);
    }
    CHECK(!out->overflow);
    buf_patch_u32(out, b->start, ENTRY_VERSION | (uint32_t)b->count << 16);
    buf_patch_u32(out, b->start + ENTRY_NOW_AT, (uint32_t)now_ms);
    buf_patch_u32(out, b->start + ENTRY_NOW_AT + 4, (uint32_t)(now_ms >> 32));
    buf_patch_u32(out, b->start + ENTRY_BODY_AT, (uint32_t)(len - ENTRY_HEAD_BYTES));
    buf_patch_u32(out, b->start + ENTRY_CRC_AT,
                  entry_crc(out->data + b->start, out->len - b->start));
}

static bool all_zero(const uint8_t *at, const uint8_t *end)
{
    for (; at != end; at++) {
        if (*at != 0) {
            return false;
        }
    }
    return true;
}

/* Whether there are exactly `count` commands between `at` and `end`, going by their lengths. */
static bool lengths_add_up(const uint8_t *at, const uint8_t *end, unsigned count)
{
    struct cursor in;

    cursor_init(&in, at, (size_t)(end - at));
    for (unsigned i = 0; i < count; i++) {
        cursor_bytes(&in, cursor_u32(&in));
    }
    return !in.bad && cursor_left(&in) == 0;
}

enum err command_reader_open(struct command_reader *r, const void *bytes, size_t n)
{
    const uint8_t *entry = bytes;
    const uint8_t *body, *body_end;
    struct cursor in;
    unsigned version, zero, count;
    uint32_t crc, body_bytes;
    uint64_t now_ms;

    cursor_init(&in, bytes, n);
    version = cursor_u8(&in);
    zero = cursor_u8(&in);
    count = cursor_u16(&in);
    crc = cursor_u32(&in);
    now_ms = cursor_u64(&in);
    body_bytes = cursor_u32(&in);
    if (in.bad) {
        return ERR_MALFORMED;
    }
    if (version != ENTRY_VERSION) {
        return ERR_VERSION;
    }
    if (n > COMMAND_BATCH_BYTES_MAX || body_bytes > cursor_left(&in) ||
        n != pad_to_8(ENTRY_HEAD_BYTES + (size_t)body_bytes) || crc != entry_crc(entry, n)) {
        return ERR_MALFORMED;
    }
    body = entry + ENTRY_HEAD_BYTES;
    body_end = body + body_bytes;
    if (zero != 0 || count == 0 || count > COMMAND_BATCH_COUNT_MAX ||
        !all_zero(body_end, entry + n) || !lengths_add_up(body, body_end, count)) {
        return ERR_MALFORMED;
    }
    *r = (struct command_reader){
        .at = body, .end = body_end, .left = count, .count = count, .now_ms = now_ms};
    return ERR_OK;
}

enum err command_reader_next(struct command_reader *r, struct command *ret_command)
{
    struct cursor in;
    size_t n;
    const uint8_t *bytes;
    enum err err;

    CHECK(r->left > 0);
    cursor_init(&in, r->at, (size_t)(r->end - r->at));
    n = cursor_u32(&in);
    bytes = cursor_bytes(&in, n);
    CHECK(!in.bad);
    err = command_decode(bytes, n, ret_command);
    if (err == ERR_OK) {
        r->at = in.at;
        r->left--;
    }
    return err;
}
