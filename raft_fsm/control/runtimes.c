/*
 * In a snapshot, all numbers little-endian: u64 id, 16 bytes of uuid, u8 state.
 */
#include "raft_fsm/control/runtimes.h"

#include <stdlib.h>
#include <string.h>
#include <sys/param.h>

#include "base/check.h"
#include "base/mem.h"
#include "raft_fsm/findings.h"
#include "raft_fsm/table/siphash.h"

enum { CAPACITY_MIN = 16 };

static const uint8_t digest_key[] = "callsign lunatic";

static uint64_t mix(const struct runtime *r)
{
    const uint64_t words[] = {r->id, r->state};

    return siphash_1_3(digest_key, words, sizeof words / sizeof words[0], r->uuid, sizeof r->uuid);
}

void runtimes_fini(struct runtimes *n)
{
    free(n->at);
    *n = (struct runtimes){0};
}

static struct runtime *find(const struct runtimes *n, uint64_t id)
{
    unsigned low = 0, high = n->count;

    while (low < high) {
        const unsigned middle = (low + high) / 2;

        if (n->at[middle].id < id) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    if (low < n->count && n->at[low].id == id) {
        return &n->at[low];
    }
    return NULL;
}

const struct runtime *runtimes_find(const struct runtimes *n, uint64_t id)
{
    return find(n, id);
}

bool runtimes_add(struct runtimes *n, const struct runtime *made)
{
    const uint64_t last = n->count > 0 ? n->at[n->count - 1].id : 0;

    if (n->count == RUNTIMES_MAX || made->id <= last || made->id > INT64_MAX ||
        made->state < RUNTIME_REGISTERED || made->state > RUNTIME_REMOVED) {
        return false;
    }
    if (n->count == n->capacity) {
        n->capacity = MAX(2 * n->capacity, CAPACITY_MIN);
        n->at = mem_resize(n->at, n->capacity, sizeof n->at[0]);
    }
    n->at[n->count++] = *made;
    n->digest += mix(made);
    return true;
}

void runtimes_raise(struct runtimes *n, uint64_t id, enum runtime_state state)
{
    struct runtime *found = find(n, id);

    CHECK(found != NULL);
    if (found->state < state) {
        n->digest -= mix(found);
        found->state = (uint8_t)state;
        n->digest += mix(found);
    }
}

void runtimes_forget(struct runtimes *n, unsigned place)
{
    CHECK(place < n->count);
    n->digest -= mix(&n->at[place]);
    n->count--;
    memmove(n->at + place, n->at + place + 1, (n->count - place) * sizeof n->at[0]);
}

void runtimes_code(struct codec x, struct runtime *item)
{
    item->id = codec_u64(x, item->id);
    codec_array(x, item->uuid, sizeof item->uuid);
    item->state = codec_u8(x, item->state);
}

void runtimes_verify(const struct runtimes *n, struct findings *f)
{
    uint64_t digest = 0;

    for (unsigned i = 0; i < n->count; i++) {
        findings_expect(f, i == 0 || n->at[i - 1].id < n->at[i].id, "runtimes: the ids rise");
        digest += mix(&n->at[i]);
    }
    findings_expect(f, digest == n->digest, "runtimes: the digest matches the records");
}
