/*
 * The tree has the keys of ticket_key.h. The turn of a name has number 0 and so comes before
 * its tickets.
 *
 * The tree gives views, and the heap keeps the records that they see. Views do not read the other
 * fields of a ticket, so these may change.
 */
#include "raft_fsm/locks/claims_internal.h"

#include <stdlib.h>
#include <string.h>
#include <sys/param.h>

#include "base/check.h"
#include "base/mem.h"
#include "raft_fsm/commands/command.h"
#include "raft_fsm/findings.h"
#include "raft_fsm/table/registry_heap.h"
#include "raft_fsm/table/siphash.h"
#include "raft_fsm/table/slab.h"

enum {
    BUCKETS = 1 << 15,
    NODE_BUCKETS = 1 << 12,
};

_Static_assert(sizeof(struct claim) + TICKET_KEY_BYTES_MAX <= SLAB_OBJECT_MAX,
               "a ticket fits the slab");

/* This hash key is not secret. It is part of the format and must not change. */
static const uint8_t digest_key[16] = "callsign claims";

static struct record_key name_of(const struct claim *c)
{
    return ticket_key_name(&c->record);
}

static uint64_t mix(const struct claim *c)
{
    const uint64_t words[] = {claims_number(c), c->nonce, c->record.env_id, c->record.node_id,
                              c->ttl_ms};

    return siphash_1_3(digest_key, words, sizeof words / sizeof words[0], c->record.name,
                       (size_t)c->record.name_len - TICKET_KEY_SUFFIX_BYTES);
}

static uint64_t mix_turn(const struct turn *t)
{
    const uint64_t words[] = {0, t->record.node_id, t->record.env_id, t->taken_by, 0};

    return siphash_1_3(digest_key, words, sizeof words / sizeof words[0], t->record.name,
                       (size_t)t->record.name_len - TICKET_KEY_SUFFIX_BYTES);
}

uint64_t claims_mix_made(uint64_t made)
{
    if (made == 0) {
        return 0;
    }
    return siphash_1_3(digest_key, &made, 1, "", 0);
}

void claims_init(struct claims *k, struct registry_heap *heap, const uint8_t hash_key[16])
{
    *k = (struct claims){.heap = heap};
    shares_init(&k->shares, hash_key);
    registry_tree_init(&k->tree, heap);
    list_init(&k->all);
}

void claims_fini(struct claims *k)
{
    free(k->buckets);
    free(k->by_node);
    k->buckets = NULL;
    k->by_node = NULL;
    shares_fini(&k->shares);
}

void claims_swap(struct claims *a, struct claims *b)
{
    const struct claims old = *a;
    struct list all;

    list_init(&all);
    list_splice_back(&all, &a->all);
    *a = *b;
    list_init(&a->all);
    list_splice_back(&a->all, &b->all);
    *b = old;
    list_init(&b->all);
    list_splice_back(&b->all, &all);
}

/* --- Lookups ---------------------------------------------------------------- */

static bool on_ticket(void *data, const struct record *r)
{
    struct claims_search *s = data;

    if (!ticket_key_is_on(r, s->name)) {
        return false;
    }
    if (claims_is_turn(r)) {
        s->turn = r;
        return true;
    }
    if (s->first == NULL) {
        s->first = r;
    }
    s->count++;
    return s->count < s->max;
}

struct claims_search claims_search(const struct claims *k, const struct record_key *name,
                                   unsigned max)
{
    struct claims_search s = {.name = name, .max = max};
    char bytes[TICKET_KEY_BYTES_MAX];
    struct record_key from;

    if (k->tree.root != NULL) {
        from = ticket_key_make(name, 0, bytes);
        registry_tree_walk(k->tree.root, &from, on_ticket, &s);
    }
    return s;
}

static bool is_claimed(const struct claims_search *s)
{
    if (s->turn != NULL) {
        return s->turn->node_id != CLAIM_TURN_OPEN;
    }
    return s->first != NULL;
}

bool claims_claimed(const struct claims *k, const struct record_key *name)
{
    const struct claims_search s = claims_search(k, name, 1);

    return is_claimed(&s);
}

bool claims_exclude(const struct claims *k, const struct record_key *name, uint64_t node_id)
{
    const struct claims_search s = claims_search(k, name, 1);
    const struct claim *holder;

    if (!is_claimed(&s)) {
        return false;
    }
    if (s.turn == NULL) {
        return s.first->node_id != node_id;
    }
    holder = claims_find_number(k, s.turn->node_id);
    return holder == NULL || holder->record.node_id != node_id;
}

unsigned claims_on(const struct claims *k, const struct record_key *name)
{
    return claims_search(k, name, CLAIMS_QUEUE_MAX).count;
}

bool claims_fit(const struct claims *k, uint64_t env_id, bool fair)
{
    const uint64_t left = CLAIMS_MAX - MIN(k->count, CLAIMS_MAX);

    if (fair) {
        return shares_of(&k->shares, env_id).count < CLAIMS_SHARE * left;
    }
    return left > 0;
}

struct claim *claims_find_number(const struct claims *k, uint64_t id)
{
    struct claim *c;

    if (k->buckets == NULL) {
        return NULL;
    }
    c = k->buckets[id % BUCKETS];
    while (c != NULL && claims_number(c) != id) {
        c = c->next;
    }
    return c;
}

struct claim *claims_find(const struct claims *k, uint64_t id, uint64_t nonce)
{
    struct claim *c = claims_find_number(k, id);

    if (c == NULL || c->nonce != nonce) {
        return NULL;
    }
    return c;
}

void claims_info(const struct claim *c, struct claim_info *ret_info)
{
    const struct record_key name = name_of(c);

    *ret_info = (struct claim_info){.id = claims_number(c),
                                    .nonce = c->nonce,
                                    .env_id = name.env_id,
                                    .node_id = c->record.node_id,
                                    .ttl_ms = c->ttl_ms,
                                    .name = name.name,
                                    .name_len = name.name_len,
                                    .stage = c->stage,
                                    .taken_by = c->taken_by};
}

/* --- Changing --------------------------------------------------------------- */

static void make_index(struct claims *k)
{
    k->buckets = mem_zalloc(BUCKETS, sizeof k->buckets[0]);
    k->by_node = mem_zalloc(NODE_BUCKETS, sizeof k->by_node[0]);
    for (unsigned i = 0; i < NODE_BUCKETS; i++) {
        list_init(&k->by_node[i]);
    }
}

struct list *claims_node_bucket(const struct claims *k, uint64_t node_id)
{
    return &k->by_node[siphash_1_3(digest_key, &node_id, 1, "", 0) % NODE_BUCKETS];
}

static void change_share(struct claims *k, const struct claim *c, int by)
{
    struct share share = shares_of(&k->shares, c->record.env_id);

    share.count += (uint64_t)by;
    shares_set(&k->shares, &share);
}

void claims_link(struct claims *k, struct claim *c)
{
    struct claim **bucket;

    if (k->buckets == NULL) {
        make_index(k);
    }
    bucket = &k->buckets[claims_number(c) % BUCKETS];
    c->next = *bucket;
    *bucket = c;
    list_push_back(&k->all, &c->link);
    list_push_back(claims_node_bucket(k, c->record.node_id), &c->record.link);
    change_share(k, c, 1);
    k->count++;
    k->changes++;
    k->digest += mix(c);
}

static void unlink_claim(struct claims *k, struct claim *c)
{
    struct claim **at = &k->buckets[claims_number(c) % BUCKETS];

    while (*at != c) {
        CHECK(*at != NULL);
        at = &(*at)->next;
    }
    *at = c->next;
    list_remove(&c->link);
    list_remove(&c->record.link);
    change_share(k, c, -1);
    k->count--;
    k->changes++;
    k->digest -= mix(c);
}

struct claim *claims_make(struct claims *k, const struct claim_info *i, uint64_t birth)
{
    const struct record_key name = {i->env_id, i->name, i->name_len};
    char bytes[TICKET_KEY_BYTES_MAX];
    struct record_key key = ticket_key_make(&name, i->id, bytes);
    struct claim *c = registry_heap_alloc(k->heap, sizeof *c + key.name_len);

    *c = (struct claim){.birth = birth, .nonce = i->nonce, .ttl_ms = i->ttl_ms, .stage = i->stage};
    list_init(&c->link);
    list_init(&c->record.link);
    c->record.revision = birth;
    c->record.env_id = i->env_id;
    c->record.node_id = i->node_id;
    c->record.process_id = i->id;
    c->record.name_len = (uint16_t)key.name_len;
    memcpy(c->record.name, key.name, key.name_len);
    return c;
}

/* --- Turns ------------------------------------------------------------------ */

struct turn *claims_make_turn(struct claims *k, const struct claim_turn *t, uint64_t birth)
{
    const struct record_key name = {t->env_id, t->name, t->name_len};
    char bytes[TICKET_KEY_BYTES_MAX];
    struct record_key key = ticket_key_make(&name, 0, bytes);
    struct turn *made = registry_heap_alloc(k->heap, sizeof *made + key.name_len);

    *made = (struct turn){.birth = birth, .taken_by = t->taken_by};
    list_init(&made->record.link);
    made->record.revision = birth;
    made->record.env_id = t->env_id;
    made->record.node_id = t->holder;
    made->record.name_len = (uint16_t)key.name_len;
    memcpy(made->record.name, key.name, key.name_len);
    k->digest += mix_turn(made);
    k->changes++;
    return made;
}

/* Sets the turn of the name in `s` to holder and taken_by of `t`. */
static void set_turn(struct claims *k, const struct claims_search *s, struct claim_turn t,
                     uint64_t revision)
{
    struct turn *made;

    t.env_id = s->name->env_id;
    t.name = s->name->name;
    t.name_len = s->name->name_len;
    made = claims_make_turn(k, &t, revision);
    if (s->turn == NULL) {
        registry_tree_insert(&k->tree, &made->record);
    } else {
        k->digest -= mix_turn(claims_turn_of_record(s->turn));
        registry_tree_replace(&k->tree, &made->record);
        registry_heap_retire(k->heap, claims_turn_of_record(s->turn));
    }
}

static void drop_turn(struct claims *k, const struct claims_search *s, uint64_t revision)
{
    if (s->turn != NULL) {
        const struct record_key key = record_key(s->turn);

        k->digest -= mix_turn(claims_turn_of_record(s->turn));
        registry_tree_remove(&k->tree, &key, revision);
        registry_heap_retire(k->heap, claims_turn_of_record(s->turn));
    }
}

struct marking {
    const struct record_key *name;
    enum claim_stage stage;
};

static bool on_mark(void *data, const struct record *r)
{
    const struct marking *m = data;

    if (ticket_key_is_on(r, m->name) && !claims_is_turn(r)) {
        claims_of_record(r)->stage = m->stage;
        claims_of_record(r)->taken_by = 0;
    }
    return ticket_key_is_on(r, m->name);
}

void claims_mark(struct claims *k, const struct record_key *name, enum claim_stage stage)
{
    struct marking m = {name, stage};
    char bytes[TICKET_KEY_BYTES_MAX];
    const struct record_key from = ticket_key_make(name, 0, bytes);

    registry_tree_walk(k->tree.root, &from, on_mark, &m);
}

bool claims_take(struct claims *k, struct claim *c, uint64_t by, uint64_t revision)
{
    const struct record_key name = name_of(c);
    const struct claims_search s = claims_search(k, &name, 1);

    if (c->stage == CLAIM_WAITS) {
        return false;
    }
    /* The ticket got the claim without claims_take(), so any replica may have told the client. */
    if (c->stage == CLAIM_HOLDS && c->taken_by == 0) {
        return true;
    }
    /* Another replica took the claim earlier and may have told its client, so the claim must not be
     * given back any more. Negating `by` ensures this, because no replica passes the negated number
     * to claims_take() or claims_open(). The new value also restarts the leader's timer. */
    if (c->stage == CLAIM_HOLDS && c->taken_by != by) {
        by = 0 - by;
    }
    set_turn(k, &s, (struct claim_turn){.holder = claims_number(c), .taken_by = by}, revision);
    if (c->stage == CLAIM_OPEN) {
        claims_mark(k, &name, CLAIM_WAITS);
    }
    c->stage = CLAIM_HOLDS;
    c->taken_by = by;
    return true;
}

static bool may_open(const struct claim *c, uint64_t by)
{
    if (by == 0) {
        return c->stage == CLAIM_OFFERED;
    }
    return c->stage == CLAIM_HOLDS && c->taken_by == by;
}

bool claims_open(struct claims *k, struct claim *c, uint64_t by, uint64_t revision)
{
    const struct record_key name = name_of(c);
    const struct claims_search s = claims_search(k, &name, 1);

    if (!may_open(c, by)) {
        return false;
    }
    set_turn(k, &s, (struct claim_turn){.holder = CLAIM_TURN_OPEN}, revision);
    claims_mark(k, &name, CLAIM_OPEN);
    return true;
}

/* --- Tickets ------------------------------------------------------------------ */

struct claim *claims_add(struct claims *k, const struct claim_info *i, uint64_t birth)
{
    const struct record_key name = {i->env_id, i->name, i->name_len};
    const struct claims_search s = claims_search(k, &name, 1);
    struct claim_info info = *i;
    struct claim *c;

    CHECK(k->count < CLAIMS_MAX);
    k->digest -= claims_mix_made(k->made);
    k->made++;
    info.id = k->made;
    k->digest += claims_mix_made(k->made);
    info.stage = is_claimed(&s) ? CLAIM_WAITS : CLAIM_HOLDS;
    if (info.stage == CLAIM_HOLDS && s.turn != NULL) {
        set_turn(k, &s, (struct claim_turn){.holder = info.id}, birth);
        claims_mark(k, &name, CLAIM_WAITS);
    }
    c = claims_make(k, &info, birth);
    registry_tree_insert(&k->tree, &c->record);
    claims_link(k, c);
    return c;
}

static void remove_claim(struct claims *k, struct claim *c, uint64_t revision)
{
    const struct record_key key = record_key(&c->record);

    unlink_claim(k, c);
    registry_tree_remove(&k->tree, &key, revision);
    registry_heap_retire(k->heap, c);
}

/* Passes the claim on after a ticket on `name` was removed. `stage` is the stage that the ticket
 * had. */
static void pass_on(struct claims *k, const struct record_key *name, enum claim_stage stage,
                    uint64_t revision)
{
    const struct claims_search s = claims_search(k, name, 1);

    if (s.first == NULL) {
        drop_turn(k, &s, revision);
    } else if (stage == CLAIM_HOLDS && k->offers) {
        set_turn(k, &s, (struct claim_turn){.holder = 0}, revision);
        claims_of_record(s.first)->stage = CLAIM_OFFERED;
    } else if (stage == CLAIM_HOLDS || stage == CLAIM_OFFERED) {
        claims_of_record(s.first)->stage = stage;
    }
}

void claims_end(struct claims *k, struct claim *c, uint64_t revision)
{
    char bytes[COMMAND_NAME_MAX];
    struct record_key name = name_of(c);
    enum claim_stage stage = c->stage;

    memcpy(bytes, name.name, name.name_len);
    name.name = bytes;
    remove_claim(k, c, revision);
    pass_on(k, &name, stage, revision);
}

void claims_end_all(struct claims *k, const struct record_key *name, uint64_t revision)
{
    struct claims_search s = claims_search(k, name, 1);

    drop_turn(k, &s, revision);
    for (; s.first != NULL; s = claims_search(k, name, 1)) {
        remove_claim(k, claims_of_record(s.first), revision);
    }
}

bool claims_of_node(const struct claims *k, uint64_t node_id)
{
    const struct list *all;

    if (k->count == 0) {
        return false;
    }
    all = claims_node_bucket(k, node_id);
    for (const struct list *at = all->next; at != all; at = at->next) {
        if (LIST_ENTRY(at, struct claim, record.link)->record.node_id == node_id) {
            return true;
        }
    }
    return false;
}

void claims_end_node(struct claims *k, uint64_t node_id, uint64_t revision)
{
    struct list *all, *next;
    unsigned ended = 0;

    if (k->count == 0) {
        return;
    }
    all = claims_node_bucket(k, node_id);
    for (struct list *at = all->next; at != all && ended < CLAIMS_NODE_MAX; at = next) {
        struct claim *c = LIST_ENTRY(at, struct claim, record.link);

        next = at->next;
        if (c->record.node_id == node_id) {
            claims_end(k, c, revision);
            ended++;
        }
    }
}

void claims_walk_clocks(struct claims *k, claims_clock_cb visit, void *data)
{
    struct list *next;

    for (struct list *at = k->all.next; at != &k->all; at = next) {
        struct claim *c = LIST_ENTRY(at, struct claim, link);
        struct claim_info info;

        next = at->next;
        claims_info(c, &info);
        visit(data, &info, &c->clock);
    }
}

/* --- Invariants ---------------------------------------------------------------- */

struct claims_tally {
    const struct claims *claims;
    struct findings *findings;
    struct shares shares;
    uint64_t count, digest;
};

/* The stage that follows from the turn of the name and the ticket's place in the queue. */
static enum claim_stage derive_stage(const struct claims_search *s, const struct claim *c)
{
    const bool is_first = s->first == &c->record;

    if (s->turn == NULL) {
        return is_first ? CLAIM_HOLDS : CLAIM_WAITS;
    }
    if (s->turn->node_id == CLAIM_TURN_OPEN) {
        return CLAIM_OPEN;
    }
    if (s->turn->node_id == 0) {
        return is_first ? CLAIM_OFFERED : CLAIM_WAITS;
    }
    return s->turn->node_id == claims_number(c) ? CLAIM_HOLDS : CLAIM_WAITS;
}

static bool on_verify_claim(void *data, const struct record *r)
{
    struct claims_tally *t = data;
    struct findings *f = t->findings;
    const struct record_key name = ticket_key_name(r);
    const struct claims_search s = claims_search(t->claims, &name, 1);
    const struct claim *c;

    if (claims_is_turn(r)) {
        findings_expect(f, s.first != NULL, "claims: a name with a turn has a ticket");
        t->digest += mix_turn(claims_turn_of_record(r));
        return true;
    }
    c = claims_of_record(r);
    findings_expect(f, claims_find_number(t->claims, claims_number(c)) == c,
                    "claims: each ticket is found by its number");
    findings_expect(f, list_linked(&r->link), "claims: each ticket is in the index by node");
    findings_expect(f, c->stage == derive_stage(&s, c), "claims: each stage follows from the turn");
    shares_add(&t->shares, r->env_id, 1);
    t->digest += mix(c);
    t->count++;
    return true;
}

void claims_verify(const struct claims *k, struct findings *f)
{
    struct claims_tally t = {.claims = k, .findings = f, .digest = claims_mix_made(k->made)};
    uint64_t last = 0;

    shares_init(&t.shares, k->shares.hash_key);
    findings_expect(f, registry_tree_is_valid(&k->tree), "claims: the tree is in order");
    registry_tree_walk(k->tree.root, NULL, on_verify_claim, &t);
    findings_expect(f, t.count == k->count && t.digest == k->digest,
                    "claims: count and digest match the tickets");
    findings_expect(f, shares_match(&k->shares, &t.shares),
                    "claims: each environment is charged for its tickets");
    shares_fini(&t.shares);

    findings_expect(f, findings_count_links(&k->all) == t.count,
                    "claims: each ticket is in the list");
    for (const struct list *at = k->all.next; at != &k->all; at = at->next) {
        const uint64_t number = claims_number(LIST_ENTRY(at, struct claim, link));

        findings_expect(f, last < number && number <= k->made, "claims: the numbers rise");
        last = number;
    }
}
