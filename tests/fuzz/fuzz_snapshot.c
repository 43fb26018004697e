/*
 * fuzz_snapshot.c - any bytes as a snapshot.
 *
 * A snapshot that can be read has the same content after it was written and read again. Each input
 * is also read with all checksums corrected, so that the code after the checks is tested too.
 */
#include <stdint.h>
#include <stdlib.h>
#include <string.h>

#include "base/buf.h"
#include "base/check.h"
#include "base/crc32c.h"
#include "base/mem.h"
#include "raft_fsm/registry/registry.h"
#include "raft_fsm/registry/registry_internal.h"
#include "raft_fsm/snapshots/snapshot.h"
#include "raft_fsm/snapshots/snapshot_scan.h"

/* Of a snapshot, docs/internals/protocol.md. */
enum { HEAD_BYTES = 56, HEAD_CRC_AT = 52, SECTION_HEAD_BYTES = 16, SECTION_CRC_AT = 12 };

static const uint8_t hash_key[16] = "fuzz_snapshot";

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static enum err collect(void *data, const void *bytes, size_t n)
{
    CHECK(n > 0 && n <= SNAPSHOT_PIECE_MAX);
    buf_put(data, bytes, n);
    return ERR_OK;
}

static void write_out(struct registry *r, struct buf *out)
{
    struct registry_view *v = registry_view_new(r);

    buf_init(out, (size_t)1 << 30);
    CHECK(snapshot_write(v, collect, out) == ERR_OK);
    CHECK(!out->overflow);
    registry_view_free(v);
}

static void try_snapshot(const uint8_t *data, size_t size)
{
    struct registry *r, *again;
    struct buf first, second;
    enum err err = snapshot_read(data, size, hash_key, &r);

    if (err != ERR_OK) {
        CHECK(err == ERR_MALFORMED || err == ERR_VERSION);
        return;
    }
    write_out(r, &first);
    CHECK(snapshot_read(first.data, first.len, hash_key, &again) == ERR_OK);
    CHECK(registry_digest(again) == registry_digest(r));
    write_out(again, &second);
    CHECK(first.len == second.len && memcmp(first.data, second.data, first.len) == 0);
    buf_fini(&first);
    buf_fini(&second);
    registry_free(r);
    registry_free(again);
}

static uint32_t get_u32(const uint8_t *at)
{
    return (uint32_t)at[0] | (uint32_t)at[1] << 8 | (uint32_t)at[2] << 16 | (uint32_t)at[3] << 24;
}

static void set_u32(uint8_t *at, uint32_t v)
{
    for (unsigned i = 0; i < 4; i++) {
        at[i] = (uint8_t)(v >> 8 * i);
    }
}

static void set_checksums(uint8_t *bytes, size_t size)
{
    size_t at = HEAD_BYTES;

    if (size < HEAD_BYTES) {
        return;
    }
    set_u32(bytes + HEAD_CRC_AT, crc32c(0, bytes, HEAD_CRC_AT));
    while (size - at >= SECTION_HEAD_BYTES) {
        size_t left = size - at - SECTION_HEAD_BYTES;
        size_t length = get_u32(bytes + at + 8);

        if (length > left) {
            return;
        }
        set_u32(bytes + at + SECTION_CRC_AT, crc32c(crc32c(0, bytes + at, SECTION_CRC_AT),
                                                    bytes + at + SECTION_HEAD_BYTES, length));
        at += SECTION_HEAD_BYTES + length;
    }
}

static bool on_read(void *data, void *bytes, size_t n)
{
    struct cursor *in = data;
    const uint8_t *found = n <= cursor_left(in) ? cursor_bytes(in, n) : NULL;

    if (found != NULL) {
        memcpy(bytes, found, n);
    }
    return found != NULL;
}

static bool on_items(void *data, unsigned kind, const uint8_t *items, size_t n)
{
    (void)data;
    CHECK(command_items_valid(kind, items, n));
    return true;
}

static bool has_tickets(const struct registry *r)
{
    return r->locks->weight > 0;
}

/* A snapshot that can be read completely can also be read in sections, as a backup, unless it has
 * tickets of locks. */
static void try_scan(const uint8_t *data, size_t size)
{
    struct cursor in;
    const struct snapshot_scan scan = {on_read, on_items, &in};
    struct snapshot_summary summary;
    struct registry *r;
    enum err err;

    cursor_init(&in, data, size);
    err = snapshot_scan(&scan, &summary);
    CHECK(err == ERR_OK || err == ERR_MALFORMED || err == ERR_VERSION);
    if (snapshot_read(data, size, hash_key, &r) == ERR_OK) {
        CHECK(err == (has_tickets(r) ? ERR_MALFORMED : ERR_OK));
        CHECK(err != ERR_OK || summary.digest == registry_digest(r));
        registry_free(r);
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    uint8_t *copy = mem_copy(data, size);

    try_snapshot(data, size);
    set_checksums(copy, size);
    try_snapshot(copy, size);
    try_scan(copy, size);
    free(copy);
    return 0;
}
