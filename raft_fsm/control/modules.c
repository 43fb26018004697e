/*
 * In a snapshot, all numbers little-endian: 32 bytes of hash, u32 size, u64 used.
 */
#include "raft_fsm/control/modules.h"

#include <stdlib.h>
#include <string.h>
#include <sys/param.h>

#include "base/check.h"
#include "base/mem.h"
#include "raft_fsm/findings.h"
#include "raft_fsm/table/siphash.h"

enum { CAPACITY_MIN = 16 };

static const uint8_t digest_key[] = "callsign modules";

static uint64_t mix(const struct module *m)
{
    const uint64_t words[] = {m->size, m->used};

    return siphash_1_3(digest_key, words, sizeof words / sizeof words[0], m->hash, sizeof m->hash);
}

void modules_fini(struct modules *m)
{
    free(m->at);
    *m = (struct modules){0};
}

uint64_t modules_id(const uint8_t hash[MODULE_HASH_BYTES])
{
    struct cursor in;

    cursor_init(&in, hash, MODULE_HASH_BYTES);
    return cursor_u64(&in) & INT64_MAX;
}

/* Returns the index of the first module whose id is not below `id`. */
static unsigned locate(const struct modules *m, uint64_t id)
{
    unsigned low = 0, high = m->count;

    while (low < high) {
        const unsigned middle = (low + high) / 2;

        if (m->at[middle].id < id) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    return low;
}

const struct module *modules_find(const struct modules *m, uint64_t id)
{
    const unsigned at = locate(m, id);

    if (at < m->count && m->at[at].id == id) {
        return &m->at[at];
    }
    return NULL;
}

bool modules_add(struct modules *m, const struct module *made)
{
    const uint64_t id = modules_id(made->hash);
    const unsigned at = locate(m, id);

    if (m->count == MODULES_MAX || (at < m->count && m->at[at].id == id)) {
        return false;
    }
    if (m->count == m->capacity) {
        m->capacity = MAX(2 * m->capacity, CAPACITY_MIN);
        m->at = mem_resize(m->at, m->capacity, sizeof m->at[0]);
    }
    memmove(m->at + at + 1, m->at + at, (m->count - at) * sizeof m->at[0]);
    m->count++;
    m->at[at] = *made;
    m->at[at].id = id;
    m->bytes += made->size;
    m->digest += mix(made);
    return true;
}

void modules_use(struct modules *m, uint64_t id, uint64_t revision)
{
    struct module *used = &m->at[locate(m, id)];

    CHECK(modules_find(m, id) == used);
    m->digest -= mix(used);
    used->used = revision;
    m->digest += mix(used);
}

void modules_remove(struct modules *m, uint64_t id)
{
    const unsigned at = locate(m, id);

    CHECK(at < m->count && m->at[at].id == id);
    m->bytes -= m->at[at].size;
    m->digest -= mix(&m->at[at]);
    m->count--;
    memmove(m->at + at, m->at + at + 1, (m->count - at) * sizeof m->at[0]);
}

void modules_code(struct codec x, struct module *item)
{
    codec_array(x, item->hash, sizeof item->hash);
    item->size = codec_u32(x, item->size);
    item->used = codec_u64(x, item->used);
}

void modules_verify(const struct modules *m, struct findings *f)
{
    uint64_t bytes = 0, digest = 0;

    for (unsigned i = 0; i < m->count; i++) {
        const struct module *item = &m->at[i];

        bytes += item->size;
        digest += mix(item);
        findings_expect(f, modules_find(m, modules_id(item->hash)) == item,
                        "modules: each module is found by its hash");
    }
    findings_expect(f, bytes == m->bytes, "modules: the used quota matches the modules");
    findings_expect(f, digest == m->digest, "modules: the digest matches the modules");
}
