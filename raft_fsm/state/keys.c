/*
 * Each scope has a list of its keys in the order of addition; views read only these lists. Another
 * list, of all keys, gives the oldest one, and a hash table finds a key. Only the first key of a
 * scope is ever retired, so the lists stay complete for views. Keys are in the heap of the
 * registry, which keeps a retired key as long as a view can see it. The birth of a key is the
 * revision at its addition. Adding a key does not raise the revision, so a view that was taken
 * before at the same revision keeps the key too, which costs only memory.
 *
 * The newest key is first in its bucket. So if an expired key was used again before it was retired,
 * the new use is found.
 */
#include "raft_fsm/state/keys.h"

#include <stdlib.h>
#include <string.h>

#include "base/buf.h"
#include "base/check.h"
#include "base/mem.h"
#include "raft_fsm/commands/command_scope.h"
#include "raft_fsm/commands/verdict.h"
#include "raft_fsm/findings.h"
#include "raft_fsm/table/registry_heap.h"
#include "raft_fsm/table/siphash.h"
#include "raft_fsm/table/slab.h"

enum {
    /* Size of the hash table. With KEYS_MAX keys, a bucket has 0.8 keys on average. */
    BUCKETS = 1 << 17,
    /* One command retires at most this many expired keys. */
    EXPIRE_MAX = 8,
};

struct key {
    uint64_t birth; /* must be first (registry_heap.h) */
    /* The next key of the scope. A view does not read this member of its last key. */
    struct key *next;
    /* The next key in the bucket. Views do not read `chain`, `older` or `newer`. */
    struct key *chain;
    struct key *older; /* in the list of all keys */
    struct key *newer;
    uint64_t number; /* rises in the order of addition */
    uint64_t hash;
    uint64_t at_ms;
    uint64_t scope;
    struct command_fingerprint print;
    uint16_t verdict_len;
    uint8_t key_len;
    char bytes[]; /* the key, then the verdict */
};

_Static_assert(sizeof(struct key) + COMMAND_KEY_MAX + VERDICT_ENCODED_MAX <= SLAB_OBJECT_MAX,
               "a key fits the slab");
_Static_assert(KEYS_RESULT_BYTES_MAX / KEYS_MAX >= VERDICT_SINGLE_MAX,
               "only batches reach the bound in bytes");

/* This hash key is not secret. It is part of the format and must not change. */
static const uint8_t digest_key[16] = "callsign keys  ";

void keys_init(struct keys *k, struct registry_heap *heap, const uint8_t hash_key[16])
{
    *k = (struct keys){.heap = heap};
    memcpy(k->hash_key, hash_key, sizeof k->hash_key);
    shares_init(&k->shares, hash_key);
    shares_init(&k->weights, hash_key);
}

void keys_fini(struct keys *k)
{
    free(k->buckets);
    k->buckets = NULL;
    shares_fini(&k->shares);
    shares_fini(&k->weights);
}

static uint64_t hash_of(const struct keys *k, uint64_t scope, const char *key, size_t key_len)
{
    return siphash_1_3(k->hash_key, &scope, 1, key, key_len);
}

static uint64_t mix(const struct key *key)
{
    const uint64_t words[] = {key->scope, key->at_ms, key->print.words[0], key->print.words[1],
                              key->key_len};

    return siphash_1_3(digest_key, words, sizeof words / sizeof words[0], key->bytes,
                       (size_t)key->key_len + key->verdict_len);
}

/* --- Adding and retiring ------------------------------------------------------ */

static void add_to_bucket(struct keys *k, struct key *key)
{
    struct key **bucket;

    if (k->buckets == NULL) {
        k->buckets = mem_zalloc(BUCKETS, sizeof k->buckets[0]);
    }
    bucket = &k->buckets[key->hash % BUCKETS];
    key->chain = *bucket;
    *bucket = key;
}

static void remove_from_bucket(struct keys *k, const struct key *key)
{
    struct key **at = &k->buckets[key->hash % BUCKETS];

    while (*at != key) {
        CHECK(*at != NULL);
        at = &(*at)->chain;
    }
    *at = key->chain;
}

static void add_to_share(struct keys *k, struct key *key)
{
    struct share share = shares_of(&k->shares, key->scope);

    if (share.count == 0) {
        share.first = key;
        share.oldest = key->number;
    } else {
        ((struct key *)share.last)->next = key;
    }
    share.last = key;
    share.count++;
    shares_set(&k->shares, &share);
}

static void remove_from_share(struct keys *k, const struct key *key)
{
    struct share share = shares_of(&k->shares, key->scope);

    CHECK(share.first == key);
    share.count--;
    if (share.count > 0) {
        share.first = key->next;
        share.oldest = key->next->number;
    }
    shares_set(&k->shares, &share);
}

/* Adds `bytes`, modulo 2^64. Among equal weights, the lowest scope counts as the largest. */
static void weigh(struct keys *k, uint64_t scope, uint64_t bytes)
{
    struct share weight = shares_of(&k->weights, scope);

    weight.count += bytes;
    weight.oldest = scope;
    shares_set(&k->weights, &weight);
    k->result_bytes += bytes;
}

static void link_key(struct keys *k, struct key *key)
{
    if (k->last == NULL) {
        key->number = 0;
        k->first = key;
    } else {
        key->number = k->last->number + 1;
        k->last->newer = key;
    }
    key->older = k->last;
    k->last = key;
    add_to_bucket(k, key);
    add_to_share(k, key);
    weigh(k, key->scope, key->verdict_len);
    k->count++;
    k->digest += mix(key);
}

/* Retires `key`, which must be the oldest key of its scope. */
static void retire(struct keys *k, struct key *key)
{
    remove_from_share(k, key);
    weigh(k, key->scope, -(uint64_t)key->verdict_len);
    remove_from_bucket(k, key);
    if (key->older != NULL) {
        key->older->newer = key->newer;
    } else {
        k->first = key->newer;
    }
    if (key->newer != NULL) {
        key->newer->older = key->older;
    } else {
        k->last = key->older;
    }
    k->digest -= mix(key);
    k->count--;
    registry_heap_retire(k->heap, key);
}

static void append(struct keys *k, const struct keys_entry *e, uint64_t birth)
{
    struct key *key = registry_heap_alloc(k->heap, sizeof *key + e->key_len + e->verdict_len);

    CHECK(e->key_len <= COMMAND_KEY_MAX && e->verdict_len <= VERDICT_ENCODED_MAX);
    key->birth = birth;
    key->next = NULL;
    key->newer = NULL;
    key->hash = hash_of(k, e->scope, e->key, e->key_len);
    key->at_ms = e->at_ms;
    key->scope = e->scope;
    key->print = e->print;
    key->verdict_len = (uint16_t)e->verdict_len;
    key->key_len = (uint8_t)e->key_len;
    memcpy(key->bytes, e->key, e->key_len);
    memcpy(key->bytes + e->key_len, e->verdict, e->verdict_len);
    link_key(k, key);
}

static uint64_t scope_of(const struct keys *k, const struct command *c)
{
    if (k->scoped) {
        return command_scope(c);
    }
    return c->env_id;
}

static void make_room(struct keys *k, size_t result_bytes)
{
    while (k->result_bytes + result_bytes > KEYS_RESULT_BYTES_MAX) {
        retire(k, shares_of(&k->shares, k->weights.rows[0].user).first);
    }
}

void keys_add(struct keys *k, const struct keys_use *use, const struct verdict *v, uint64_t birth)
{
    struct keys_entry e = {.at_ms = use->now_ms,
                           .scope = scope_of(k, use->command),
                           .key = use->command->key,
                           .key_len = use->command->key_len,
                           .print = use->print};
    struct buf verdict;

    if (k->count == KEYS_MAX) {
        retire(k, k->fair ? k->shares.rows[0].first : k->first);
    }
    buf_init(&verdict, VERDICT_ENCODED_MAX);
    if (k->bounded) {
        verdict_encode_short(v, &verdict);
        make_room(k, verdict.len);
    } else {
        verdict_encode(v, &verdict);
    }
    CHECK(!verdict.overflow);
    e.verdict = verdict.data;
    e.verdict_len = verdict.len;
    append(k, &e, birth);
    buf_fini(&verdict);
}

/* Whether a key that was added at `at_ms` has expired. */
static bool has_expired(uint64_t at_ms, uint64_t now_ms)
{
    return now_ms - at_ms >= KEYS_TTL_MS;
}

void keys_expire(struct keys *k, uint64_t now_ms)
{
    for (unsigned i = 0; i < EXPIRE_MAX && k->count > 0 && has_expired(k->first->at_ms, now_ms);
         i++) {
        retire(k, k->first);
    }
}

/* --- Finding ---------------------------------------------------------------------- */

static bool is_same_request(const struct key *key, const struct keys_use *use)
{
    return memcmp(&key->print, &use->print, sizeof key->print) == 0;
}

/* Finds the newest use of the command's key in the scope. If `same` is true, only uses by the same
 * request count. Returns NULL if there is none, or if it has expired. */
static const struct key *find(const struct keys *k, uint64_t scope, const struct keys_use *use,
                              bool same)
{
    const struct command *c = use->command;
    const uint64_t hash = hash_of(k, scope, c->key, c->key_len);

    if (k->buckets == NULL) {
        return NULL;
    }
    for (const struct key *key = k->buckets[hash % BUCKETS]; key != NULL; key = key->chain) {
        const bool matches = key->hash == hash && key->scope == scope &&
                             key->key_len == c->key_len &&
                             memcmp(key->bytes, c->key, c->key_len) == 0;

        if (matches && (!same || is_same_request(key, use))) {
            return has_expired(key->at_ms, use->now_ms) ? NULL : key;
        }
    }
    return NULL;
}

/* Whether the client may see the verdict. Below FEATURE_KEY_SCOPES all confirmations had the same
 * scope, so another client may have used the key. */
static bool may_see_result(const struct command *c, const struct verdict *v)
{
    return v->err != ERR_OK || v->name == NULL ||
           command_binding_permits(c, v->name->env_id, v->owner.node_id);
}

enum keys_find keys_find(const struct keys *k, const struct keys_use *use,
                         struct verdict *ret_verdict)
{
    const uint64_t scope = scope_of(k, use->command);
    const struct key *key = find(k, scope, use, false);
    struct verdict v;
    bool is_valid;
    struct cursor in;

    /* The key may have been added before the cluster had FEATURE_KEY_SCOPES. */
    if (key == NULL && scope != use->command->env_id) {
        key = find(k, use->command->env_id, use, true);
    }
    if (key == NULL) {
        return KEYS_NEW;
    }
    if (!is_same_request(key, use)) {
        return KEYS_OTHER;
    }
    cursor_init(&in, key->bytes + key->key_len, key->verdict_len);
    is_valid = verdict_decode_either(&in, &v);
    CHECK(is_valid);
    if (!may_see_result(use->command, &v)) {
        verdict_clear(&v);
        return KEYS_NEW;
    }
    v.replayed = true;
    *ret_verdict = v;
    return KEYS_SAME;
}

/* --- Views and snapshots ------------------------------------------------------------- */

size_t keys_view_bytes(const struct keys *k)
{
    return k->shares.count * sizeof(struct keys_run);
}

void keys_view_init(const struct keys *k, struct keys_view *view, void *memory)
{
    struct keys_run *runs = memory;

    for (size_t i = 0; i < k->shares.count; i++) {
        runs[i] = (struct keys_run){k->shares.rows[i].first, k->shares.rows[i].count};
    }
    *view = (struct keys_view){runs, k->shares.count, k->count};
}

/* Restores the order of a heap, the oldest key first, after the row at `at` has changed. */
static void sift_down(struct keys_run *pending, size_t count, size_t at)
{
    const struct keys_run moved = pending[at];

    for (size_t child = 2 * at + 1; child < count; child = 2 * at + 1) {
        if (child + 1 < count && pending[child + 1].first->number < pending[child].first->number) {
            child++;
        }
        if (moved.first->number < pending[child].first->number) {
            break;
        }
        pending[at] = pending[child];
        at = child;
    }
    pending[at] = moved;
}

/* Copies the runs of the view into a heap that has the oldest key at the top. */
static struct keys_run *make_pending(const struct keys_view *v)
{
    struct keys_run *pending = mem_zalloc(v->scopes + 1, sizeof pending[0]);

    for (size_t i = 0; i < v->scopes; i++) {
        pending[i] = v->runs[i];
    }
    for (size_t i = v->scopes; i > 0; i--) {
        sift_down(pending, v->scopes, i - 1);
    }
    return pending;
}

static bool visit_key(const struct key *key, keys_visit_cb visit, void *data)
{
    const struct keys_entry e = {.at_ms = key->at_ms,
                                 .scope = key->scope,
                                 .key = key->bytes,
                                 .key_len = key->key_len,
                                 .print = key->print,
                                 .verdict = (const uint8_t *)key->bytes + key->key_len,
                                 .verdict_len = key->verdict_len};

    return visit(data, &e);
}

void keys_walk(const struct keys_view *v, keys_visit_cb visit, void *data)
{
    struct keys_run *pending = make_pending(v);
    size_t scopes = v->scopes;

    while (scopes > 0 && visit_key(pending[0].first, visit, data)) {
        /* `next` of the last key must not be read: the registry may be writing it. */
        pending[0].count--;
        if (pending[0].count > 0) {
            pending[0].first = pending[0].first->next;
        } else {
            pending[0] = pending[--scopes];
        }
        if (scopes > 0) {
            sift_down(pending, scopes, 0);
        }
    }
    free(pending);
}

/* Whether the bytes are one verdict that this program knows. */
static bool verdict_valid(const uint8_t *bytes, size_t n)
{
    struct verdict v;
    struct cursor in;
    bool valid;

    cursor_init(&in, bytes, n);
    if (n > VERDICT_ENCODED_MAX || !verdict_decode_either(&in, &v)) {
        return false;
    }
    valid = cursor_left(&in) == 0 && verdict_known(&v) && !v.replayed;
    verdict_clear(&v);
    return valid;
}

enum err keys_load(struct keys *k, const struct keys_entry *e, uint64_t log_time_ms)
{
    if (k->count == KEYS_MAX || !command_key_valid(e->key, e->key_len) ||
        !verdict_valid(e->verdict, e->verdict_len) || e->at_ms > log_time_ms ||
        (k->last != NULL && k->last->at_ms > e->at_ms)) {
        return ERR_MALFORMED;
    }
    append(k, e, 0);
    return ERR_OK;
}

/* --- Invariants ---------------------------------------------------------------- */

static bool is_in_bucket(const struct keys *k, const struct key *key)
{
    const struct key *found = k->buckets[key->hash % BUCKETS];

    while (found != NULL && found != key) {
        found = found->chain;
    }
    return found != NULL;
}

static void verify_scope(const struct share *share, struct findings *f)
{
    const struct key *last = NULL;
    uint64_t count = 0;

    for (const struct key *key = share->first; key != NULL; key = key->next) {
        const bool is_in_order =
            last == NULL ? key->number == share->oldest : key->number > last->number;

        findings_expect(f, key->scope == share->user && is_in_order,
                        "keys: a scope lists its own keys in order");
        last = key;
        count++;
    }
    findings_expect(f, count == share->count && last == share->last,
                    "keys: a scope lists all its keys");
}

void keys_verify(const struct keys *k, struct findings *f)
{
    const struct key *last = NULL;
    uint64_t count = 0, digest = 0, result_bytes = 0;
    struct shares scopes, weights;

    shares_init(&scopes, k->hash_key);
    shares_init(&weights, k->hash_key);
    for (const struct key *key = k->first; key != NULL; key = key->newer) {
        const bool is_in_order = last == NULL || last->at_ms <= key->at_ms;

        findings_expect(f, key->older == last && is_in_order, "keys: the list is in order of time");
        findings_expect(f, is_in_bucket(k, key), "keys: each key is in the hash table");
        shares_add(&scopes, key->scope, 1);
        shares_add(&weights, key->scope, key->verdict_len);
        result_bytes += key->verdict_len;
        digest += mix(key);
        count++;
        last = key;
    }
    findings_expect(f, last == k->last, "keys: the list ends with the newest key");
    findings_expect(f, count == k->count && digest == k->digest,
                    "keys: count and digest match the keys");
    findings_expect(f, shares_match(&k->shares, &scopes),
                    "keys: each scope is charged for its keys");
    findings_expect(f, shares_match(&k->weights, &weights) && result_bytes == k->result_bytes,
                    "keys: each scope is charged for its results");
    shares_fini(&scopes);
    shares_fini(&weights);
    for (size_t i = 0; i < k->shares.count; i++) {
        verify_scope(&k->shares.rows[i], f);
    }
}
