#include "raft_fsm/state/nodes.h"

#include <stdlib.h>
#include <string.h>
#include <sys/param.h>

#include "base/check.h"
#include "base/mem.h"
#include "raft_fsm/commands/command_node.h"
#include "raft_fsm/findings.h"
#include "raft_fsm/table/registry_heap.h"
#include "raft_fsm/table/siphash.h"
#include "raft_fsm/table/slab.h"

enum { SHARD_SHIFT = 54, CAPACITY_MIN = 4, LEASES_MIN = 64 };

/* In the reserve, a spare lease needs this many free places for each lease of its client. */
enum { SPARE_WEIGHT = 16 };

_Static_assert(NODES_SHARDS == 1 << (64 - SHARD_SHIFT), "the top bits name a shard");

/* This hash key is public and part of the format, as in registry.c. It is not the key for entries,
 * so that a lease and an entry with the same bytes have different hashes. */
static const uint8_t digest_key[16] = "callsign leases";

void nodes_init(struct nodes *n, struct registry_heap *heap, const uint8_t key[16])
{
    memset(n, 0, sizeof *n);
    n->heap = heap;
    memcpy(n->key, key, sizeof n->key);
    list_init(&n->down);
    list_init(&n->down_spare);
    list_init(&n->gone_nodes);
    shares_init(&n->clients, key);
}

void nodes_fini(struct nodes *n)
{
    for (unsigned i = 0; i < NODES_SHARDS; i++) {
        free(n->shards[i].buckets);
    }
    for (size_t i = 0; i < n->clients.count; i++) {
        free(n->clients.rows[i].first);
    }
    shares_fini(&n->clients);
    free(n->leases);
    memset(n, 0, sizeof *n);
}

/* --- The index by id ------------------------------------------------------- */

static uint64_t hash_of(const struct nodes *n, uint64_t id)
{
    return siphash_1_3(n->key, &id, 1, "", 0);
}

/* Each shard grows alone. So with ten million nodes, the longest pause is for moving about ten
 * thousand. */
static void resize(const struct nodes *n, struct nodes_shard *s, uint32_t capacity)
{
    struct node **buckets = mem_zalloc(capacity, sizeof(struct node *));

    for (uint32_t i = 0; i < s->capacity; i++) {
        struct node *node = s->buckets[i];

        while (node != NULL) {
            struct node *next = node->next;
            struct node **bucket = &buckets[hash_of(n, node->id) & (capacity - 1)];

            node->next = *bucket;
            *bucket = node;
            node = next;
        }
    }
    free(s->buckets);
    s->buckets = buckets;
    s->capacity = capacity;
}

struct node *nodes_find(const struct nodes *n, uint64_t id)
{
    uint64_t hash = hash_of(n, id);
    const struct nodes_shard *s = &n->shards[hash >> SHARD_SHIFT];
    struct node *node;

    if (s->capacity == 0) {
        return NULL;
    }
    node = s->buckets[hash & (s->capacity - 1)];
    while (node != NULL && node->id != id) {
        node = node->next;
    }
    return node;
}

void nodes_note_all_names_changed(struct nodes *n, uint64_t revision)
{
    for (unsigned i = 0; i < n->leases_count; i++) {
        nodes_find(n, n->leases[i]->node_id)->names_changed = revision;
    }
}

const struct node_lease *nodes_find_lease(const struct nodes *n, uint64_t id)
{
    const struct node *node = nodes_find(n, id);

    return node != NULL ? node->lease : NULL;
}

const struct node_lease *nodes_find_running_lease(const struct nodes *n, uint64_t id)
{
    const struct node_lease *lease = nodes_find_lease(n, id);

    if (lease == NULL || !lease->up) {
        return NULL;
    }
    return lease;
}

static struct node *find_or_make(struct nodes *n, uint64_t id)
{
    struct node *node = nodes_find(n, id);
    struct nodes_shard *s;
    struct node **bucket;
    uint64_t hash;

    if (node != NULL) {
        return node;
    }
    hash = hash_of(n, id);
    s = &n->shards[hash >> SHARD_SHIFT];
    if (s->used >= s->capacity) {
        resize(n, s, MAX(2 * s->capacity, CAPACITY_MIN));
    }
    bucket = &s->buckets[hash & (s->capacity - 1)];
    node = slab_alloc(n->heap->slab, sizeof *node);
    *node = (struct node){.id = id, .next = *bucket};
    list_init(&node->records);
    list_init(&node->down);
    list_init(&node->gone);
    list_init(&node->gone_link);
    *bucket = node;
    s->used++;
    return node;
}

/* Frees the node if it is no longer needed (invariant 1). */
static void free_if_unused(struct nodes *n, struct node *node)
{
    uint64_t hash = hash_of(n, node->id);
    struct nodes_shard *s = &n->shards[hash >> SHARD_SHIFT];
    struct node **where;

    if (node->count > 0 || node->lease != NULL || !list_empty(&node->gone)) {
        return;
    }
    where = &s->buckets[hash & (s->capacity - 1)];
    while (*where != node) {
        CHECK(*where != NULL);
        where = &(*where)->next;
    }
    *where = node->next;
    s->used--;
    slab_free(n->heap->slab, node);
    if (s->capacity > CAPACITY_MIN && s->used < s->capacity / 4) {
        resize(n, s, s->capacity / 2);
    }
}

/* --- Records ------------------------------------------------------------------ */

struct node *nodes_add(struct nodes *n, struct record *r, uint64_t mix)
{
    struct node *node = find_or_make(n, r->node_id);

    list_push_back(&node->records, &r->link);
    node->count++;
    node->digest += mix;
    node->names_bytes += r->name_len;
    n->names_bytes += r->name_len;
    if (node->lease == NULL) {
        n->unleased++;
    }
    return node;
}

void nodes_remove(struct nodes *n, struct record *r, uint64_t mix)
{
    struct node *node = nodes_find(n, r->node_id);

    CHECK(node != NULL && node->count > 0);
    list_remove(&r->link);
    node->count--;
    node->digest -= mix;
    node->names_bytes -= r->name_len;
    n->names_bytes -= r->name_len;
    if (node->lease == NULL) {
        n->unleased--;
    }
    free_if_unused(n, node);
}

bool nodes_is_down(const struct nodes *n, uint64_t id)
{
    const struct node *node;

    if (n->leases_count == n->up_count) {
        return false;
    }
    node = nodes_find(n, id);
    return node != NULL && node->lease != NULL && !node->lease->up;
}

bool nodes_gone_slow(const struct nodes *n, const struct record *r)
{
    const struct node *node = nodes_find(n, r->node_id);

    CHECK(node != NULL);
    return r->revision <= node->gone_revision;
}

void nodes_end_entries(struct nodes *n, struct node *node, uint64_t revision)
{
    if (node->count == 0) {
        return;
    }
    if (list_empty(&node->gone)) {
        list_push_back(&n->gone_nodes, &node->gone_link);
        n->gone_nodes_count++;
    }
    list_splice_back(&node->gone, &node->records);
    node->gone_revision = revision;
    n->gone_count += node->count;
    n->names_bytes -= node->names_bytes;
    if (node->lease == NULL) {
        n->unleased -= node->count;
    }
    node->count = 0;
    node->digest = 0;
    node->names_bytes = 0;
}

struct record *nodes_first_gone(const struct nodes *n)
{
    const struct node *node;

    if (list_empty(&n->gone_nodes)) {
        return NULL;
    }
    node = LIST_ENTRY(n->gone_nodes.next, struct node, gone_link);
    CHECK(!list_empty(&node->gone));
    return LIST_ENTRY(node->gone.next, struct record, link);
}

void nodes_remove_gone(struct nodes *n, struct record *r)
{
    struct node *node = nodes_find(n, r->node_id);

    CHECK(node != NULL && r->revision <= node->gone_revision && n->gone_count > 0);
    list_remove(&r->link);
    n->gone_count--;
    if (list_empty(&node->gone)) {
        list_remove(&node->gone_link);
        n->gone_nodes_count--;
        node->gone_revision = 0;
        free_if_unused(n, node);
    }
}

/* --- Leases ---------------------------------------------------------------------- */

static uint64_t mix_lease(const struct node_lease *l)
{
    const uint64_t words[] = {l->node_id, l->revision, (uint64_t)l->ttl_ms << 1 | l->up,
                              (uint64_t)l->address_len << 16 | l->attributes_len, l->incarnation};
    size_t count = sizeof words / sizeof words[0];

    /* Incarnation 0 is left out, as in the digests of stored snapshots. */
    if (l->incarnation == 0) {
        count--;
    }
    return siphash_1_3(digest_key, words, count, l->text,
                       (size_t)l->address_len + l->attributes_len + l->client_len);
}

struct nodes_terms nodes_terms_of(const struct node_lease *l)
{
    return (struct nodes_terms){
        .node_id = l->node_id,
        .revision = l->revision,
        .incarnation = l->incarnation,
        .ttl_ms = l->ttl_ms,
        .up = l->up,
        .address = l->text,
        .address_len = l->address_len,
        .attributes = l->text + l->address_len,
        .attributes_len = l->attributes_len,
        .client = l->text + l->address_len + l->attributes_len,
        .client_len = l->client_len,
    };
}

uint64_t nodes_client_of(const struct node_lease *l)
{
    return shares_user_of(nodes_terms_of(l).client, l->client_len);
}

/* Counts a running lease (`change` is 1), or stops counting it (-1). */
static void count_running(struct nodes *n, const struct node_lease *l, int change)
{
    struct share share = shares_of(&n->clients, nodes_client_of(l));

    if (share.count == 0) {
        share.first = mem_zalloc((size_t)l->client_len + 1, 1);
        memcpy(share.first, nodes_terms_of(l).client, l->client_len);
    }
    share.count += (uint64_t)change;
    shares_set(&n->clients, &share);
    if (share.count == 0) {
        free(share.first);
    }
    n->up_count += (unsigned)change;
}

static struct node_lease *make_lease(struct nodes *n, const struct nodes_terms *t)
{
    size_t text = t->address_len + t->attributes_len + t->client_len;
    struct node_lease *l = registry_heap_alloc(n->heap, offsetof(struct node_lease, text) + text);

    l->revision = t->revision;
    l->clock = (struct node_clock){0};
    l->hint = (struct history_hint){0};
    l->node_id = t->node_id;
    l->incarnation = t->incarnation;
    l->ttl_ms = t->ttl_ms;
    l->up = t->up;
    l->address_len = (uint8_t)t->address_len;
    l->attributes_len = (uint16_t)t->attributes_len;
    l->client_len = (uint8_t)t->client_len;
    if (t->address_len > 0) {
        memcpy(l->text, t->address, t->address_len);
    }
    if (t->attributes_len > 0) {
        memcpy(l->text + t->address_len, t->attributes, t->attributes_len);
    }
    if (t->client_len > 0) {
        memcpy(l->text + t->address_len + t->attributes_len, t->client, t->client_len);
    }
    return l;
}

static unsigned locate_lease(const struct node_lease *const *leases, unsigned count, uint64_t id)
{
    unsigned low = 0, high = count;

    while (low < high) {
        unsigned middle = (low + high) / 2;

        if (leases[middle]->node_id < id) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    return low;
}

unsigned nodes_locate(const struct nodes *n, uint64_t id)
{
    return locate_lease((const struct node_lease *const *)n->leases, n->leases_count, id);
}

/* Subtracts the lease from the sums. The caller retires it. */
static void subtract_lease(struct nodes *n, struct node *node)
{
    n->version++;
    n->digest -= mix_lease(node->lease);
    if (node->lease->up) {
        count_running(n, node->lease, -1);
    }
    list_remove(&node->down);
}

bool nodes_is_spare(const struct nodes_terms *terms)
{
    return terms->ttl_ms > COMMAND_TTL_MAX_MS ||
           command_node_has_attribute(terms->attributes, terms->attributes_len, "callsign.spare");
}

static void append_down(struct nodes *n, struct node *node)
{
    const struct nodes_terms terms = nodes_terms_of(node->lease);

    list_push_back(nodes_is_spare(&terms) ? &n->down_spare : &n->down, &node->down);
}

static int compare_revisions(const void *a, const void *b)
{
    const struct node *const *x = a;
    const struct node *const *y = b;

    if ((*x)->lease->revision != (*y)->lease->revision) {
        return (*x)->lease->revision < (*y)->lease->revision ? -1 : 1;
    }
    return (*x)->id < (*y)->id ? -1 : 1;
}

/* Returns the list that begins with the lease that ended first. */
static struct list *find_oldest_down(struct nodes *n)
{
    const struct node *ordinary, *spare;

    if (list_empty(&n->down_spare)) {
        return &n->down;
    }
    if (list_empty(&n->down)) {
        return &n->down_spare;
    }
    ordinary = LIST_ENTRY(n->down.next, struct node, down);
    spare = LIST_ENTRY(n->down_spare.next, struct node, down);
    return compare_revisions(&ordinary, &spare) < 0 ? &n->down : &n->down_spare;
}

static void forget_first(struct nodes *n, struct list *down)
{
    struct node *node;
    unsigned at;

    CHECK(!list_empty(down));
    node = LIST_ENTRY(down->next, struct node, down);
    at = nodes_locate(n, node->id);
    CHECK(at < n->leases_count && n->leases[at] == node->lease);
    n->leases_count--;
    memmove(n->leases + at, n->leases + at + 1, (n->leases_count - at) * sizeof(void *));
    subtract_lease(n, node);
    registry_heap_retire(n->heap, node->lease);
    node->lease = NULL;
    free_if_unused(n, node);
}

bool nodes_reserve_takes(const struct nodes *n, const struct nodes_terms *terms)
{
    const uint64_t client = shares_user_of(terms->client, terms->client_len);
    uint64_t needed = shares_of(&n->clients, client).count + 1;

    if (nodes_is_spare(terms)) {
        needed *= SPARE_WEIGHT;
    }
    return n->up_count + needed <= NODES_PLACES;
}

void nodes_make_room(struct nodes *n, uint64_t id, bool is_spare_first)
{
    const bool has_ended_lease = n->up_count < n->leases_count;

    if (n->leases_count < NODES_LEASES_MAX || !has_ended_lease || nodes_find_lease(n, id) != NULL) {
        return;
    }
    if (is_spare_first && !list_empty(&n->down_spare)) {
        forget_first(n, &n->down_spare);
    } else {
        forget_first(n, find_oldest_down(n));
    }
}

/* Adds the first lease of a node to `leases`. */
static void insert_lease(struct nodes *n, struct node_lease *lease)
{
    unsigned at;

    CHECK(n->leases_count < NODES_PLACES);
    if (n->leases_count == n->leases_capacity) {
        n->leases_capacity = MAX(2 * n->leases_capacity, LEASES_MIN);
        n->leases = mem_resize(n->leases, n->leases_capacity, sizeof(void *));
    }
    at = nodes_locate(n, lease->node_id);
    memmove(n->leases + at + 1, n->leases + at, (n->leases_count - at) * sizeof(void *));
    n->leases[at] = lease;
    n->leases_count++;
}

void nodes_store_lease(struct nodes *n, const struct nodes_terms *terms)
{
    struct node *node = find_or_make(n, terms->node_id);
    /* The new lease is created first, because the terms may be borrowed from the present lease. */
    struct node_lease *made = make_lease(n, terms);

    if (node->lease != NULL) {
        subtract_lease(n, node);
        n->leases[nodes_locate(n, node->id)] = made;
        registry_heap_retire(n->heap, node->lease);
    } else {
        insert_lease(n, made);
        n->unleased -= node->count;
    }
    node->lease = made;
    n->version++;
    n->digest += mix_lease(made);
    if (made->up) {
        count_running(n, made, 1);
    } else {
        append_down(n, node);
    }
}

void nodes_set_lease(struct nodes *n, const struct nodes_terms *terms)
{
    nodes_make_room(n, terms->node_id, false);
    nodes_store_lease(n, terms);
}

void nodes_load_end(struct nodes *n)
{
    struct node **down = mem_alloc((n->leases_count + 1) * sizeof(struct node *));
    unsigned count = 0;

    list_splice_back(&n->down, &n->down_spare);
    while (!list_empty(&n->down)) {
        struct list *link = list_pop_front(&n->down);

        down[count++] = LIST_ENTRY(link, struct node, down);
    }
    /* Leases that a restore has ended have the same revision (registry_nodes_end_runs). Then the
     * ids decide, so that all replicas have the same order. */
    qsort(down, count, sizeof(struct node *), compare_revisions);
    for (unsigned i = 0; i < count; i++) {
        append_down(n, down[i]);
    }
    free(down);
}

/* --- What a view keeps ---------------------------------------------------------------- */

size_t nodes_view_bytes(const struct nodes *n)
{
    return n->leases_count * sizeof(struct node_lease *) +
           n->gone_nodes_count * sizeof(struct nodes_gone_node);
}

static int compare_gone_nodes(const void *a, const void *b)
{
    const struct nodes_gone_node *x = a;
    const struct nodes_gone_node *y = b;

    if (x->node_id == y->node_id) {
        return 0;
    }
    return x->node_id < y->node_id ? -1 : 1;
}

void nodes_view_init(const struct nodes *n, struct nodes_view *view, void *memory)
{
    unsigned count = 0;

    view->gone_nodes = memory;
    view->gone_nodes_count = n->gone_nodes_count;
    view->leases = (void *)(view->gone_nodes + n->gone_nodes_count);
    view->leases_count = n->leases_count;
    for (const struct list *at = n->gone_nodes.next; at != &n->gone_nodes; at = at->next) {
        const struct node *node = LIST_ENTRY(at, struct node, gone_link);

        view->gone_nodes[count++] = (struct nodes_gone_node){node->id, node->gone_revision};
    }
    CHECK(count == n->gone_nodes_count);
    qsort(view->gone_nodes, count, sizeof view->gone_nodes[0], compare_gone_nodes);
    if (n->leases_count > 0) {
        memcpy(view->leases, n->leases, n->leases_count * sizeof(void *));
    }
}

const struct node_lease *nodes_view_find(const struct nodes_view *view, uint64_t id)
{
    const unsigned at = locate_lease(view->leases, view->leases_count, id);

    if (at == view->leases_count || view->leases[at]->node_id != id) {
        return NULL;
    }
    return view->leases[at];
}

bool nodes_view_gone(const struct nodes_view *view, const struct record *r)
{
    const struct nodes_gone_node key = {.node_id = r->node_id};
    const struct nodes_gone_node *found;

    if (view->gone_nodes_count == 0) {
        return false;
    }
    found = bsearch(&key, view->gone_nodes, view->gone_nodes_count, sizeof key, compare_gone_nodes);
    return found != NULL && r->revision <= found->revision;
}

/* --- Invariants ---------------------------------------------------------------- */

/* Returns the length of the list. */
static unsigned verify_down(const struct list *down, struct findings *f)
{
    uint64_t revision = 0;
    unsigned count = 0;

    for (const struct list *at = down->next; at != down; at = at->next) {
        const struct node_lease *lease = LIST_ENTRY(at, struct node, down)->lease;
        const bool has_ended = lease != NULL && !lease->up;

        findings_expect(f, has_ended, "leases: only ended leases are listed as down");
        if (has_ended) {
            findings_expect(f, lease->revision >= revision, "leases: ended leases are in order");
            revision = lease->revision;
        }
        count++;
    }
    return count;
}

void nodes_verify_leases(const struct nodes *n, struct findings *f)
{
    uint64_t digest = 0;
    unsigned up = 0, down = 0;
    struct shares clients;

    shares_init(&clients, n->key);
    for (unsigned i = 0; i < n->leases_count; i++) {
        const struct node_lease *l = n->leases[i];

        findings_expect(f, i == 0 || n->leases[i - 1]->node_id < l->node_id,
                        "leases: the array is in order");
        findings_expect(f, nodes_find_lease(n, l->node_id) == l,
                        "leases: each lease belongs to its node");
        digest += mix_lease(l);
        up += l->up;
        shares_add(&clients, nodes_client_of(l), l->up);
    }
    findings_expect(f, shares_match(&n->clients, &clients),
                    "leases: each client is charged for its running leases");
    shares_fini(&clients);
    down += verify_down(&n->down, f);
    down += verify_down(&n->down_spare, f);
    findings_expect(f, up + down == n->leases_count, "leases: each ended lease is listed as down");
    findings_expect(f, up == n->up_count && digest == n->digest,
                    "leases: count and digest match the leases");
}
