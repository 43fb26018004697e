#include "raft_fsm/values/values.h"

#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "base/mem.h"
#include "raft_fsm/commands/command_name.h"
#include "raft_fsm/findings.h"
#include "raft_fsm/reserve.h"
#include "raft_fsm/table/registry_heap.h"
#include "raft_fsm/table/siphash.h"
#include "raft_fsm/table/slab.h"

/* This hash key is public and part of the format. */
static const uint8_t digest_key[16] = "callsign values";

struct stored_value {
    uint64_t birth; /* must be first (registry_heap.h) */
    uint64_t hash;  /* its part of the digest */
    size_t size;
    struct record record; /* last, because the key and then the bytes follow */
};

/* The pin makes the tree copy each node of the original before it changes it. The heap is never
 * swept, so it frees none of those nodes. */
struct values_draft {
    struct values table; /* must be first */
    struct registry_heap heap;
    struct registry_pin *pin;
};

_Static_assert(sizeof(struct stored_value) + COMMAND_NAME_MAX + VALUE_SIZE_MAX <= SLAB_LARGE_MAX,
               "the largest value fits the slab");

static struct stored_value *stored_of(const struct record *r)
{
    return (struct stored_value *)((char *)(uintptr_t)r - offsetof(struct stored_value, record));
}

struct value values_of_record(const struct record *r)
{
    return (struct value){.env_id = r->env_id,
                          .key = r->name,
                          .key_len = r->name_len,
                          .revision = r->revision,
                          .bytes = r->name + r->name_len,
                          .size = stored_of(r)->size};
}

void values_init(struct values *t, struct registry_heap *heap, const uint8_t hash_key[16])
{
    *t = (struct values){.count = 0};
    registry_tree_init(&t->tree, heap);
    shares_init(&t->environments, hash_key);
    shares_init(&t->environments_bytes, hash_key);
}

void values_fini(struct values *t)
{
    shares_fini(&t->environments);
    shares_fini(&t->environments_bytes);
}

struct values *values_draft_new(const struct values *t, uint64_t revision)
{
    struct values_draft *d = mem_zalloc(1, sizeof *d);

    CHECK(revision < UINT64_MAX);
    d->pin = mem_zalloc(1, sizeof *d->pin);
    registry_heap_init(&d->heap);
    registry_heap_pin(&d->heap, d->pin, revision);
    d->table.tree = (struct registry_tree){.heap = &d->heap, .root = t->tree.root};
    d->table.is_draft = true;
    return &d->table;
}

void values_draft_free(struct values *draft)
{
    struct values_draft *d = (struct values_draft *)draft;

    if (d == NULL) {
        return;
    }
    CHECK(draft->is_draft);
    registry_heap_fini(&d->heap);
    registry_heap_unpin(d->pin);
    free(d);
}

static const struct record *find_record(const struct values *t, const struct record_key *key)
{
    const struct record *found = registry_tree_first(&t->tree, key);

    if (found == NULL || record_compare(key, found) != 0) {
        return NULL;
    }
    return found;
}

bool values_find(const struct values *t, const struct record_key *key, struct value *ret_value)
{
    const struct record *found = find_record(t, key);

    if (found != NULL) {
        *ret_value = values_of_record(found);
    }
    return found != NULL;
}

/* Rounds up to one of four sizes between two powers of two. The slab keeps a chunk for each size
 * that was ever used, and values that grow would use them all. */
static size_t round_size(size_t bytes)
{
    size_t step = SLAB_ALIGN;

    while (8 * step < bytes) {
        step *= 2;
    }
    return (bytes + step - 1) / step * step;
}

static uint64_t mix_value(const struct record *r)
{
    const uint64_t words[] = {r->env_id, r->revision, r->name_len};

    return siphash_1_3(digest_key, words, sizeof words / sizeof words[0], r->name,
                       r->name_len + stored_of(r)->size);
}

/* Adds the cost of a value (`change` is 1), or subtracts it (-1). */
static void count_bytes(struct values *t, const struct record *r, int change)
{
    const uint64_t bytes = (uint64_t)change * values_cost(r->name_len, stored_of(r)->size);

    if (!t->is_draft) {
        t->bytes += bytes;
        shares_add(&t->environments_bytes, r->env_id, bytes);
    }
}

/* Copies the value, and adds it to the sums. The caller puts the record into the tree. */
static struct record *store(struct values *t, const struct value *v)
{
    const size_t bytes = offsetof(struct stored_value, record) + record_bytes(v->key_len + v->size);
    struct stored_value *s = registry_heap_alloc(t->tree.heap, round_size(bytes));
    struct record *r = &s->record;

    s->birth = v->revision;
    s->size = v->size;
    r->revision = v->revision;
    r->env_id = v->env_id;
    r->name_len = (uint16_t)v->key_len;
    memcpy(r->name, v->key, v->key_len);
    memcpy(r->name + v->key_len, v->bytes, v->size);
    s->hash = mix_value(r);
    t->digest += s->hash;
    count_bytes(t, r, 1);
    return r;
}

/* Undoes store() for a record that has left the tree. */
static void retire(struct values *t, const struct record *r)
{
    struct stored_value *s = stored_of(r);

    if (t->is_draft) {
        return;
    }
    t->digest -= s->hash;
    count_bytes(t, r, -1);
    registry_heap_retire(t->tree.heap, s);
}

static void count_values(struct values *t, uint64_t env_id, int change)
{
    struct share share;

    if (t->is_draft) {
        return;
    }
    share = shares_of(&t->environments, env_id);
    share.count += (uint64_t)change;
    shares_set(&t->environments, &share);
    t->count += (uint64_t)change;
}

void values_set(struct values *t, const struct value *v)
{
    const struct record_key key = {v->env_id, v->key, v->key_len};
    const struct record *old = find_record(t, &key);
    struct record *made = store(t, v);

    if (old == NULL) {
        registry_tree_insert(&t->tree, made);
        count_values(t, v->env_id, 1);
    } else {
        registry_tree_replace(&t->tree, made);
        retire(t, old);
    }
}

void values_unset(struct values *t, const struct record_key *key, uint64_t revision)
{
    const struct record *old = registry_tree_remove(&t->tree, key, revision);

    count_values(t, key->env_id, -1);
    retire(t, old);
}

static bool on_renewed(void *data, const struct record *r)
{
    const struct record ***next = data;

    **next = r;
    (*next)++;
    return true;
}

/* The tree must not change during a walk, so the records are collected first. */
void values_renew(struct values *t, uint64_t revision)
{
    const struct record **all = mem_zalloc(t->count + 1, sizeof(const struct record *));
    const struct record **next = all;

    registry_tree_walk(t->tree.root, NULL, on_renewed, &next);
    for (uint64_t i = 0; i < t->count; i++) {
        struct value v = values_of_record(all[i]);

        v.revision = revision;
        values_set(t, &v);
    }
    free(all);
}

enum err values_load(struct values *t, const struct value *v)
{
    const struct record_key key = {v->env_id, v->key, v->key_len};
    const struct record *last = registry_tree_last(&t->tree);

    if (!command_name_valid(v->key, v->key_len) || v->size > VALUE_SIZE_MAX || v->revision == 0) {
        return ERR_MALFORMED;
    }
    if (last != NULL && record_compare(&key, last) <= 0) {
        return ERR_MALFORMED;
    }
    if (t->bytes + values_cost(v->key_len, v->size) > reserve_limit(VALUES_BYTES_MAX)) {
        return ERR_MALFORMED;
    }
    registry_tree_append(&t->tree, store(t, v));
    count_values(t, v->env_id, 1);
    return ERR_OK;
}

static bool on_tally_value(void *data, const struct record *r)
{
    struct values *tally = data;

    count_values(tally, r->env_id, 1);
    count_bytes(tally, r, 1);
    tally->digest += mix_value(r);
    return true;
}

void values_verify(const struct values *t, struct findings *f)
{
    struct values tally = {.count = 0};

    shares_init(&tally.environments, t->environments.hash_key);
    shares_init(&tally.environments_bytes, t->environments.hash_key);
    findings_expect(f, registry_tree_is_valid(&t->tree), "values: the tree is in order");
    registry_tree_walk(t->tree.root, NULL, on_tally_value, &tally);
    findings_expect(f, tally.count == t->count && tally.digest == t->digest,
                    "values: count and digest match the values");
    findings_expect(f, tally.bytes == t->bytes, "values: the used quota matches the values");
    findings_expect(f, shares_match(&t->environments, &tally.environments),
                    "values: each environment is charged for its values");
    findings_expect(f, shares_match(&t->environments_bytes, &tally.environments_bytes),
                    "values: each environment is charged for its bytes");
    values_fini(&tally);
}
