/*
 * A table of records with two indexes: a tree, which gives the order and views (registry_tree.h),
 * and a hash table for single names (registry_hash.h). Records and tree nodes are in a heap, which
 * keeps those that a view can see (registry_heap.h). A record does not change while a view can see
 * it. The reasons are in docs/decisions/0010-registry-tree.md.
 */
#include "raft_fsm/registry/registry.h"

#include <stdlib.h>
#include <string.h>
#include <sys/param.h>

#include "base/check.h"
#include "base/mem.h"
#include "raft_fsm/commands/command.h"
#include "raft_fsm/commands/command_items.h"
#include "raft_fsm/registry/registry_environments.h"
#include "raft_fsm/registry/registry_internal.h"
#include "raft_fsm/reserve.h"
#include "raft_fsm/table/siphash.h"
#include "raft_fsm/table/slab.h"
#include "raft_fsm/values/values_link.h"

/* This hash key is public and part of the format, because every replica has to get the same
 * digest. */
static const uint8_t digest_key[16] = "callsign digest";

uint64_t registry_mix_entry(const struct entry *e)
{
    const uint64_t words[] = {e->env_id, e->owner.node_id, e->owner.process_id, e->owner.revision};

    return siphash_1_3(digest_key, words, sizeof words / sizeof words[0], e->name, e->name_len);
}

uint64_t registry_mix_record(const struct record *r)
{
    const struct entry e = registry_entry_of(r);

    return registry_mix_entry(&e);
}

/* The hashed input is shorter than that of any entry, so it cannot equal an entry's input. */
static uint64_t mix_revision(uint64_t revision)
{
    return siphash_1_3(digest_key, &revision, 1, "", 0);
}

struct registry *registry_new(const uint8_t hash_key[16])
{
    struct registry *r = mem_zalloc(1, sizeof *r);

    registry_heap_init(&r->heap);
    registry_tree_init(&r->tree, &r->heap);
    registry_hash_init(&r->hash, hash_key);
    values_init(&r->values, &r->heap, hash_key);
    r->kept = mem_zalloc(1, sizeof *r->kept);
    registry_heap_init(r->kept);
    keys_init(&r->keys, r->kept, hash_key);
    r->writers = writers_new(hash_key);
    claims_init(&r->claims, r->kept, hash_key);
    r->locks = locks_new(r->kept, hash_key);
    buf_init(&r->locking.due, REGISTRY_LOCKS_NAMES_BYTES_MAX);
    singletons_init(&r->singletons, &r->heap, hash_key);
    pauses_init(&r->pauses, &r->heap);
    nodes_init(&r->nodes, &r->heap, hash_key);
    origin_init(&r->origin);
    marks_init(&r->marks);
    shares_init(&r->environments, hash_key);
    shares_init(&r->environments_bytes, hash_key);
    return r;
}

void registry_free(struct registry *r)
{
    if (r == NULL) {
        return;
    }
    registry_hash_fini(&r->hash);
    values_fini(&r->values);
    keys_fini(&r->keys);
    writers_free(r->writers);
    claims_fini(&r->claims);
    locks_free(r->locks);
    buf_fini(&r->locking.due);
    singletons_fini(&r->singletons);
    drains_fini(&r->drains);
    hosts_fini(&r->hosts);
    nodes_fini(&r->nodes);
    control_fini(&r->control);
    vault_fini(&r->vault);
    shares_fini(&r->environments);
    shares_fini(&r->environments_bytes);
    registry_heap_fini(&r->heap);
    registry_heap_fini(r->kept);
    free(r->kept);
    free(r);
}

/* Limits of one call of registry_free_some(). */
enum { FREE_SHARDS = 32, FREE_CHUNKS = 4 };

/* Frees a part of the heap. A heap that a view still reads is freed with the view. */
static bool shrink(struct registry_heap *h)
{
    if (registry_heap_pinned(h) != 0) {
        return false;
    }
    return slab_shrink(h->slab, FREE_CHUNKS);
}

bool registry_free_some(struct registry *r)
{
    if (registry_hash_drop(&r->hash, FREE_SHARDS)) {
        return true;
    }
    if (shrink(&r->heap)) {
        return true;
    }
    if (shrink(r->kept)) {
        return true;
    }
    registry_free(r);
    return false;
}

struct record *registry_make_record(struct registry *r, const struct record_key *k,
                                    const struct owner *owner)
{
    struct record *made = registry_heap_alloc(&r->heap, record_bytes(k->name_len));

    made->revision = owner->revision;
    made->env_id = k->env_id;
    made->node_id = owner->node_id;
    made->process_id = owner->process_id;
    made->name_len = (uint16_t)k->name_len;
    memcpy(made->name, k->name, k->name_len);
    return made;
}

void registry_set_history(struct registry *r, struct history *h)
{
    r->history = h;
}

/* --- Lookups ------------------------------------------------------------ */

bool registry_find(const struct registry *r, uint64_t env_id, const char *name, size_t name_len,
                   struct owner *ret_owner)
{
    const struct record_key key = {env_id, name, name_len};
    const struct record *found =
        registry_hash_find(&r->hash, registry_hash_value(&r->hash, &key), &key);

    if (found == NULL || nodes_gone(&r->nodes, found)) {
        return false;
    }
    *ret_owner = registry_owner_of(found);
    return true;
}

bool registry_find_last(const struct registry *r, const struct entry *name, struct owner *ret_owner)
{
    const struct record_key key = {name->env_id, name->name, name->name_len};
    const struct record *found =
        registry_hash_find(&r->hash, registry_hash_value(&r->hash, &key), &key);

    if (found != NULL) {
        *ret_owner = registry_owner_of(found);
    }
    return found != NULL;
}

uint64_t registry_revision(const struct registry *r)
{
    return r->revision;
}

uint64_t registry_marks_current(const struct registry *r)
{
    return marks_current(&r->marks, r->revision);
}

bool registry_marks_cover(const struct registry *r, uint64_t mark, uint64_t revision)
{
    return marks_cover(&r->marks, r->revision, mark, revision);
}

uint64_t registry_log_time_ms(const struct registry *r)
{
    return r->log_time_ms;
}

uint64_t registry_count(const struct registry *r)
{
    return r->count;
}

uint64_t registry_keys(const struct registry *r)
{
    return r->keys.count;
}

uint64_t registry_entries_bytes(const struct registry *r)
{
    return r->count * SNAPSHOT_ENTRY_HEAD_BYTES + r->nodes.names_bytes;
}

uint64_t registry_add_reserve(const struct registry *r, uint64_t quota)
{
    if (quota == 0 || !registry_has(r, FEATURE_RESERVES)) {
        return quota;
    }
    return reserve_limit(quota);
}

bool registry_find_value(const struct registry *r, uint64_t env_id, const char *key, size_t key_len,
                         struct value *ret_value)
{
    return values_find(&r->values, &(struct record_key){env_id, key, key_len}, ret_value);
}

bool registry_value_is_linked(const struct registry *r, const struct value *v, const char *link,
                              size_t link_len)
{
    const struct record_key key = {v->env_id, v->key, v->key_len};

    return values_link_exists(&r->values, &key, link, link_len);
}

uint64_t registry_values_count(const struct registry *r)
{
    return r->values.count;
}

uint64_t registry_values_bytes(const struct registry *r)
{
    return r->values.bytes;
}

uint64_t registry_memory_bytes(const struct registry *r)
{
    return slab_bytes(r->heap.slab) + slab_bytes(r->kept->slab);
}

uint64_t registry_digest(const struct registry *r)
{
    return r->entries_digest + r->keys.digest + r->claims.digest + r->nodes.digest +
           origin_digest(&r->origin) + marks_digest(&r->marks, r->revision) +
           control_digest(&r->control) + r->vault.digest + locks_digest(r->locks) +
           r->values.digest + r->singletons.digest + r->pauses.digest + r->drains.digest +
           r->hosts.digest + writers_digest(r->writers) + mix_revision(r->revision);
}

bool registry_has(const struct registry *r, enum feature f)
{
    return r->origin.level >= feature_level(f);
}

const struct origin *registry_origin(const struct registry *r)
{
    return &r->origin;
}

const struct vault *registry_vault(const struct registry *r)
{
    return &r->vault;
}

bool registry_may_serve(const struct registry *r)
{
    return r->origin.level >= FEATURE_LEVEL_OLDEST;
}

bool registry_permits(const struct registry *r, const struct command *c)
{
    return r->origin.level >= command_level_of(c->op);
}

/* A walk over the entries of a registry or of a view. */
struct page_scan {
    const struct nodes *nodes;     /* set for a walk over a registry, else NULL */
    const struct nodes_view *view; /* set for a walk over a view, else NULL */
    bool gone_too;
    struct record_key prefix;
    struct record_key after; /* if name_len is 0, the walk starts at the beginning */
    registry_visit_cb visit;
    registry_value_cb visit_value; /* set instead of `visit` for the tree of values */
    void *data;
};

static bool is_gone(const struct page_scan *l, const struct record *r)
{
    if (l->nodes != NULL) {
        return nodes_gone(l->nodes, r);
    }
    return nodes_view_gone(l->view, r);
}

static bool visit_record(const struct page_scan *l, const struct record *r)
{
    struct entry e = registry_entry_of(r);

    if (is_gone(l, r)) {
        if (!l->gone_too) {
            return true;
        }
        e.owner = (struct owner){0};
    }
    return l->visit(l->data, &e);
}

static bool on_record(void *data, const struct record *r)
{
    return visit_record(data, r);
}

static bool on_record_listed(void *data, const struct record *r)
{
    const struct page_scan *l = data;
    const struct record_key *prefix = &l->prefix;

    if (r->env_id != prefix->env_id || r->name_len < prefix->name_len ||
        memcmp(r->name, prefix->name, prefix->name_len) != 0) {
        return false;
    }
    if (l->after.name_len > 0 && record_compare(&l->after, r) == 0) {
        return true;
    }
    if (l->visit_value != NULL) {
        const struct value v = values_of_record(r);

        return l->visit_value(l->data, &v);
    }
    return visit_record(l, r);
}

/* Whether `a` comes before `b` in byte order. */
static bool name_before(const char *a, size_t a_len, const char *b, size_t b_len)
{
    int order = memcmp(a, b, MIN(a_len, b_len));

    if (order != 0) {
        return order < 0;
    }
    return a_len < b_len;
}

/* Visits the range. The caller sets the nodes, the visitor and its data in `l`. */
static void walk_range(const struct registry_node *root, const struct registry_range *range,
                       struct page_scan l)
{
    const struct record_key prefix = {range->env_id, range->prefix_len > 0 ? range->prefix : "",
                                      range->prefix_len};
    const struct record_key after = {range->env_id, range->after_len > 0 ? range->after : "",
                                     range->after_len};
    bool from_after = name_before(prefix.name, prefix.name_len, after.name, after.name_len);

    l.prefix = prefix;
    l.after = after;
    l.gone_too = range->gone_too;
    registry_tree_walk(root, from_after ? &after : &prefix, on_record_listed, &l);
}

void registry_walk(const struct registry *r, const struct registry_range *range,
                   registry_visit_cb visit, void *data)
{
    walk_range(r->tree.root, range,
               (struct page_scan){.nodes = &r->nodes, .visit = visit, .data = data});
}

void registry_walk_values(const struct registry *r, const struct registry_range *range,
                          registry_value_cb visit, void *data)
{
    walk_range(r->values.tree.root, range, (struct page_scan){.visit_value = visit, .data = data});
}

/* --- Views -------------------------------------------------------------- */

struct registry_view *registry_view_new(struct registry *r)
{
    const size_t keys_bytes = keys_view_bytes(&r->keys);
    const size_t nodes_bytes = nodes_view_bytes(&r->nodes);
    const size_t locks_bytes = locks_view_bytes(r->locks);
    const size_t drains_at = keys_bytes + nodes_bytes + locks_bytes;
    const size_t drains_bytes = r->drains.count * sizeof r->drains.at[0];
    const size_t hosts_at = drains_at + drains_bytes;
    const size_t hosts_bytes = r->hosts.count * sizeof r->hosts.at[0];
    const size_t writers_at = hosts_at + hosts_bytes;
    const size_t control_at = writers_at + writers_count(r->writers) * sizeof(struct writers_row);
    const size_t bytes = control_at + control_view_bytes(&r->control);
    struct registry_view *v = mem_zalloc(1, sizeof *v + bytes + r->vault.len);
    char *memory = (char *)(v + 1);

    registry_heap_sweep(&r->heap, REGISTRY_SWEEP_OBJECTS);
    registry_heap_sweep(r->kept, REGISTRY_SWEEP_OBJECTS);
    registry_heap_pin(&r->heap, &v->pin, r->revision);
    v->kept = mem_zalloc(1, sizeof *v->kept);
    registry_heap_pin(r->kept, v->kept, r->revision);
    v->root = r->tree.root;
    v->values_root = r->values.tree.root;
    v->singletons_root = r->singletons.tree.root;
    v->pauses_root = r->pauses.tree.root;
    keys_view_init(&r->keys, &v->keys, memory);
    v->claims = claims_view(&r->claims);
    nodes_view_init(&r->nodes, &v->nodes, memory + keys_bytes);
    locks_view_init(r->locks, &v->locks, memory + keys_bytes + nodes_bytes);
    if (drains_bytes > 0) {
        v->drains = r->drains;
        v->drains.at = memcpy(memory + drains_at, r->drains.at, drains_bytes);
    }
    if (hosts_bytes > 0) {
        v->hosts = r->hosts;
        v->hosts.at = memcpy(memory + hosts_at, r->hosts.at, hosts_bytes);
    }
    writers_view_init(r->writers, &v->writers, memory + writers_at);
    v->origin = r->origin;
    marks_keep(&r->marks, r->revision, &v->marks);
    control_view_init(&r->control, &v->control, memory + control_at);
    v->vault = r->vault;
    if (r->vault.len > 0) {
        v->vault.bytes = memcpy(memory + bytes, r->vault.bytes, r->vault.len);
    }
    v->log_time_ms = r->log_time_ms;
    v->count = r->count;
    v->digest = registry_digest(r);
    return v;
}

void registry_view_hold(struct registry_view *v)
{
    registry_heap_share(v->kept);
    registry_heap_share(&v->pin);
}

void registry_view_free(struct registry_view *v)
{
    if (v != NULL) {
        registry_heap_unpin(v->kept);
        registry_heap_unpin(&v->pin);
    }
}

unsigned registry_views(const struct registry *r)
{
    return registry_heap_pinned(&r->heap);
}

uint64_t registry_view_revision(const struct registry_view *v)
{
    return v->pin.revision;
}

uint64_t registry_view_log_time_ms(const struct registry_view *v)
{
    return v->log_time_ms;
}

uint64_t registry_view_count(const struct registry_view *v)
{
    return v->count;
}

uint64_t registry_view_digest(const struct registry_view *v)
{
    return v->digest;
}

const struct vault *registry_view_vault(const struct registry_view *v)
{
    return &v->vault;
}

void registry_view_walk(const struct registry_view *v, registry_visit_cb visit, void *data)
{
    struct page_scan l = {.view = &v->nodes, .visit = visit, .data = data};

    registry_tree_walk(v->root, NULL, on_record, &l);
}

void registry_view_walk_range(const struct registry_view *v, const struct registry_range *range,
                              registry_visit_cb visit, void *data)
{
    walk_range(v->root, range, (struct page_scan){.view = &v->nodes, .visit = visit, .data = data});
}

void registry_view_walk_values(const struct registry_view *v, const struct registry_range *range,
                               registry_value_cb visit, void *data)
{
    walk_range(v->values_root, range, (struct page_scan){.visit_value = visit, .data = data});
}

uint64_t registry_view_keys(const struct registry_view *v)
{
    return v->keys.count;
}

void registry_view_walk_keys(const struct registry_view *v, keys_visit_cb visit, void *data)
{
    keys_walk(&v->keys, visit, data);
}

/* --- Restoring ---------------------------------------------------------- */

/* Adds the oldest waiting entry to the hash table and puts `next` in its place in the ring. */
static void index_loaded(struct registry *r, struct registry_loading next)
{
    struct registry_loading *oldest = &r->loading[r->loading_at];

    if (oldest->record != NULL) {
        registry_hash_insert(&r->hash, oldest->hash, oldest->record);
    }
    *oldest = next;
    r->loading_at = (r->loading_at + 1) % REGISTRY_LOADING_MAX;
}

enum err registry_load_entry(struct registry *r, const struct entry *e)
{
    const struct record_key key = {e->env_id, e->name, e->name_len};
    const struct record *last = registry_tree_last(&r->tree);
    struct registry_loading next;
    uint64_t mix;

    CHECK(r->revision == 0);
    if (r->nodes.leases_count > 0 || !command_name_valid(e->name, e->name_len) ||
        e->owner.revision == 0 || (last != NULL && record_compare(&key, last) <= 0)) {
        return ERR_MALFORMED;
    }
    next.hash = registry_hash_value(&r->hash, &key);
    next.record = registry_make_record(r, &key, &e->owner);
    registry_tree_append(&r->tree, next.record);
    if (r->loads_in_bulk) {
        registry_hash_collect(&r->hash, next.hash, next.record);
    } else {
        registry_hash_prefetch(&r->hash, next.hash);
        index_loaded(r, next);
    }
    mix = registry_mix_entry(e);
    nodes_add(&r->nodes, next.record, mix);
    r->entries_digest += mix;
    r->count++;
    registry_environments_count(r, &key, 1);
    if (e->owner.revision > r->loaded_max) {
        r->loaded_max = e->owner.revision;
    }
    return ERR_OK;
}

enum err registry_load_value(struct registry *r, const struct value *v)
{
    CHECK(r->revision == 0);
    r->loaded_max = MAX(r->loaded_max, v->revision);
    return values_load(&r->values, v);
}

enum err registry_load_end(struct registry *r, uint64_t revision, uint64_t log_time_ms)
{
    CHECK(r->revision == 0);
    if (r->loaded_max > revision) {
        return ERR_MALFORMED;
    }
    for (unsigned i = 0; i < REGISTRY_LOADING_MAX; i++) {
        index_loaded(r, (struct registry_loading){0});
    }
    if (r->loads_in_bulk) {
        registry_hash_arrange(&r->hash);
        r->loads_in_bulk = false;
    }
    nodes_load_end(&r->nodes);
    r->revision = revision;
    r->log_time_ms = log_time_ms;
    return ERR_OK;
}

void registry_succeed(struct registry *r, const struct registry *old)
{
    r->claims.changes = old->claims.changes + 1;
    r->nodes.version = old->nodes.version + 1;
    r->locking.news_count = old->locking.news_count + REGISTRY_LOCKS_NEWS_MAX + 1;
    r->locking.stats = old->locking.stats;
    r->control_version = old->control_version + 1;
}

/* --- What is kept when a backup replaces the table -------------------------- */

struct ending {
    struct registry *registry;
    uint64_t revision;
};

static bool on_claim(void *data, const struct claim_info *i)
{
    const struct ending *e = data;
    const struct record_key name = {i->env_id, i->name, i->name_len};
    struct owner owner;

    if (registry_find(e->registry, i->env_id, i->name, i->name_len, &owner)) {
        claims_end_all(&e->registry->claims, &name, e->revision);
    }
    return true;
}

/* Ends the claims on names that are registered (claims.h, invariant 1). */
static void end_claims_on_names(struct registry *r, uint64_t before)
{
    const struct claims_view all = claims_view(&r->claims);
    struct registry_pin *pin = mem_zalloc(1, sizeof *pin);
    struct ending e = {r, r->revision};

    registry_heap_pin(r->kept, pin, before);
    claims_walk(&all, on_claim, &e);
    registry_heap_unpin(pin);
}

void registry_keep(struct registry *r, struct registry *old)
{
    struct registry_heap *kept = r->kept;
    const struct keys keys = r->keys;
    struct writers *writers = r->writers;
    struct locks *locks = r->locks;

    r->kept = old->kept;
    r->keys = old->keys;
    r->writers = old->writers;
    r->locks = old->locks;
    old->kept = kept;
    old->keys = keys;
    old->writers = writers;
    old->locks = locks;
    r->recording = old->recording;
    singletons_merge(&r->singletons, &old->singletons);
    pauses_merge(&r->pauses, &old->pauses);
    r->drains = old->drains; /* a backup has none */
    old->drains = (struct drains){.count = 0};
    r->hosts = old->hosts; /* likewise */
    old->hosts = (struct hosts){.count = 0};
    claims_swap(&r->claims, &old->claims);
    r->claims.changes++;
    end_claims_on_names(r, old->revision);
    nodes_note_all_names_changed(&r->nodes, r->revision);
}
