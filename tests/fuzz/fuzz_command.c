/*
 * fuzz_command.c - any bytes as a command, as a verdict and as a log entry.
 *
 * What decodes is valid and encodes to the very same bytes; an entry whose
 * commands decode leaves two registries with different hash keys the same,
 * in a state whose snapshot can be loaded.
 * An entry is also read with its checksum set right, which the mutations
 * would hardly ever hit.
 */
#include <stdint.h>
#include <stdlib.h>
#include <string.h>

#include "base/buf.h"
#include "base/check.h"
#include "base/crc32c.h"
#include "base/mem.h"
#include "raft_fsm/commands/command.h"
#include "raft_fsm/registry/invariants.h"
#include "raft_fsm/registry/registry.h"
#include "raft_fsm/registry/registry_locks.h"
#include "raft_fsm/snapshots/restore.h"
#include "raft_fsm/snapshots/snapshot.h"

/* Of an entry, docs/internals/protocol.md. */
enum { CRC_AT = 4, CRC_END = 8 };

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void try_command(const uint8_t *data, size_t size)
{
    struct command c;
    struct buf again;
    enum err err = command_decode(data, size, &c);

    CHECK(err == ERR_OK || err == ERR_MALFORMED || err == ERR_VERSION);
    if (err != ERR_OK) {
        return;
    }
    CHECK(command_check(&c) == ERR_OK);
    buf_init(&again, COMMAND_ENCODED_MAX);
    command_encode(&c, &again);
    CHECK(again.len == size && memcmp(again.data, data, size) == 0);
    buf_fini(&again);
}

/* A verdict travels between replicas. */
static void try_verdict(const uint8_t *data, size_t size)
{
    struct cursor in;
    struct verdict v;
    struct buf again;

    cursor_init(&in, data, size);
    if (!verdict_decode(&in, &v)) {
        return;
    }
    if (verdict_known(&v)) {
        buf_init(&again, VERDICT_ENCODED_MAX);
        verdict_encode(&v, &again);
        CHECK(!again.overflow && again.len == size - cursor_left(&in));
        CHECK(memcmp(again.data, data, again.len) == 0);
        buf_fini(&again);
    }
    verdict_clear(&v);
}

/* The result of applying the entry to a registry with its own hash key. */
struct side {
    struct registry *registry;
    struct restore restore;
    struct verdict verdict;
};

static void begin(struct side *s, const uint8_t hash_key[16])
{
    s->registry = registry_new(hash_key);
    restore_init(&s->restore, hash_key);
}

static void apply(struct side *s, const struct command *c, uint64_t now_ms)
{
    if (command_restores(c->op)) {
        (void)restore_apply(&s->restore, &s->registry, c, now_ms, &s->verdict);
        registry_locks_settle(s->registry);
    } else if (c->op == COMMAND_RAISE) {
        (void)registry_raise(s->registry, c, now_ms, &s->verdict);
        registry_locks_settle(s->registry);
    } else {
        registry_apply(s->registry, c, now_ms, &s->verdict);
    }
}

static void end(struct side *s)
{
    registry_free(s->registry);
    restore_fini(&s->restore);
}

static enum err collect(void *data, const void *bytes, size_t n)
{
    buf_put(data, bytes, n);
    return ERR_OK;
}

static void try_snapshot(struct registry *r)
{
    struct registry_view *view = registry_view_new(r);
    struct registry *loaded = NULL;
    struct buf bytes;
    enum err err;

    buf_init(&bytes, (size_t)1 << 30);
    err = snapshot_write(view, collect, &bytes);
    CHECK(err == ERR_OK);
    err = snapshot_read(bytes.data, bytes.len, (const uint8_t *)"a third        ", &loaded);
    CHECK(err == ERR_OK && registry_digest(loaded) == registry_digest(r));
    registry_free(loaded);
    registry_view_free(view);
    buf_fini(&bytes);
}

static void check_invariants(const struct registry *r)
{
    const char *broken = invariants_find_broken(r);

    if (broken != NULL) {
        check_failed(broken, __FILE__, __LINE__);
    }
}

static void try_entry(const uint8_t *data, size_t size)
{
    struct side a, b;
    struct command_reader r;
    struct command c;
    enum err err = command_reader_open(&r, data, size);

    if (err != ERR_OK) {
        CHECK(err == ERR_MALFORMED || err == ERR_VERSION);
        return;
    }
    begin(&a, (const uint8_t *)"one            ");
    begin(&b, (const uint8_t *)"another        ");
    while (r.left > 0 && command_reader_next(&r, &c) == ERR_OK) {
        apply(&a, &c, r.now_ms);
        apply(&b, &c, r.now_ms);
        CHECK(a.verdict.err == b.verdict.err && a.verdict.revision == b.verdict.revision &&
              a.verdict.changed == b.verdict.changed);
        verdict_clear(&a.verdict);
        verdict_clear(&b.verdict);
    }
    CHECK(registry_digest(a.registry) == registry_digest(b.registry));
    check_invariants(a.registry);
    try_snapshot(a.registry);
    end(&a);
    end(&b);
}

static void try_entry_with_checksum(const uint8_t *data, size_t size)
{
    uint8_t *entry = mem_copy(data, size);

    if (size >= CRC_END) {
        uint32_t crc = crc32c(crc32c(0, entry, CRC_AT), entry + CRC_END, size - CRC_END);

        for (unsigned i = 0; i < sizeof crc; i++) {
            entry[CRC_AT + i] = (uint8_t)(crc >> 8 * i);
        }
    }
    try_entry(entry, size);
    free(entry);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    try_command(data, size);
    try_verdict(data, size);
    try_entry(data, size);
    try_entry_with_checksum(data, size);
    return 0;
}
