#include "locks_internal.h"

#include <stdlib.h>
#include <string.h>
#include <sys/param.h>

#include "base/check.h"
#include "base/mem.h"
#include "table/registry_heap.h"
#include "table/siphash.h"
#include "table/slab.h"
#include "ticket_key.h"

enum { SESSIONS_MIN = 16 };

_Static_assert(sizeof(struct lock) + TICKET_KEY_BYTES_MAX <= SLAB_OBJECT_MAX,
               "a ticket fits the slab");

/* This hash key is not secret. It is part of the format and must not change. */
static const uint8_t digest_key[16] = "callsign locks";

struct locks *locks_new(struct registry_heap *heap, const uint8_t hash_key[16])
{
    struct locks *k = mem_zalloc(1, sizeof *k);

    k->heap = heap;
    registry_tree_init(&k->tree, heap);
    list_init(&k->closing);
    list_init(&k->missed);
    shares_init(&k->shares, hash_key);
    return k;
}

void locks_free(struct locks *k)
{
    for (unsigned i = 0; i < k->sessions_count; i++) {
        free(k->sessions[i]);
    }
    free(k->sessions);
    shares_fini(&k->shares);
    free(k);
}

/* A table that was never used adds nothing, so that older releases have the same digest. */
uint64_t locks_digest(const struct locks *k)
{
    if (k->version == 0) {
        return k->digest;
    }
    return k->digest + siphash_1_3(digest_key, &k->version, 1, "", 0);
}

/* --- Sessions ------------------------------------------------------------------ */

static uint64_t mix_session(const struct lock_session_terms *t)
{
    const uint64_t words[] = {t->node_id, t->number, t->incarnation, t->news,
                              t->ttl_ms,  t->state,  t->presence};

    return siphash_1_3(digest_key, words, sizeof words / sizeof words[0], "", 0);
}

uint64_t locks_rank(const struct lock_session_terms *t)
{
    return t->state == LOCK_SESSION_LIVE ? 0 : t->number;
}

/* The index of the first session that does not come before (node_id, rank). */
static unsigned locate(const struct locks *k, uint64_t node_id, uint64_t rank)
{
    unsigned low = 0, high = k->sessions_count;

    while (low < high) {
        const unsigned middle = (low + high) / 2;
        const struct lock_session_terms *t = &k->sessions[middle]->terms;

        if (t->node_id < node_id || (t->node_id == node_id && locks_rank(t) < rank)) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    return low;
}

static struct lock_session *find_ranked(const struct locks *k, uint64_t node_id, uint64_t rank)
{
    const unsigned at = locate(k, node_id, rank);
    struct lock_session *s;

    if (at == k->sessions_count) {
        return NULL;
    }
    s = k->sessions[at];
    if (s->terms.node_id != node_id || locks_rank(&s->terms) != rank) {
        return NULL;
    }
    return s;
}

struct lock_session *locks_find_live(const struct locks *k, uint64_t node_id)
{
    return find_ranked(k, node_id, 0);
}

struct lock_session *locks_find_session(const struct locks *k, uint64_t node_id, uint64_t number)
{
    struct lock_session *live = locks_find_live(k, node_id);

    if (live != NULL && live->terms.number == number) {
        return live;
    }
    if (number == 0) {
        return NULL;
    }
    return find_ranked(k, node_id, number);
}

struct lock_session *locks_next_closing(const struct locks *k, uint64_t node_id, uint64_t after)
{
    const unsigned at = locate(k, node_id, after + 1);

    if (at == k->sessions_count || k->sessions[at]->terms.node_id != node_id) {
        return NULL;
    }
    return k->sessions[at];
}

static void link_session(struct locks *k, struct lock_session *s)
{
    if (s->terms.state != LOCK_SESSION_LIVE) {
        list_push_back(&k->closing, &s->link);
    } else if (s->terms.presence == LOCK_CLIENT_MISSED) {
        list_push_back(&k->missed, &s->link);
    }
}

static void add_to_index(struct locks *k, struct lock_session *s)
{
    const unsigned at = locate(k, s->terms.node_id, locks_rank(&s->terms));

    if (k->sessions_count == k->sessions_capacity) {
        k->sessions_capacity = MAX(2 * k->sessions_capacity, SESSIONS_MIN);
        k->sessions = mem_resize(k->sessions, k->sessions_capacity, sizeof(void *));
    }
    memmove(k->sessions + at + 1, k->sessions + at, (k->sessions_count - at) * sizeof(void *));
    k->sessions[at] = s;
    k->sessions_count++;
    link_session(k, s);
}

static void remove_from_index(struct locks *k, struct lock_session *s)
{
    const unsigned at = locate(k, s->terms.node_id, locks_rank(&s->terms));

    CHECK(at < k->sessions_count && k->sessions[at] == s);
    k->sessions_count--;
    memmove(k->sessions + at, k->sessions + at + 1, (k->sessions_count - at) * sizeof(void *));
    list_remove(&s->link);
}

struct lock_session *locks_make_session(struct locks *k, const struct lock_session_terms *terms)
{
    struct lock_session *s = mem_zalloc(1, sizeof *s);

    list_init(&s->tickets);
    list_init(&s->passed);
    list_init(&s->link);
    s->terms = *terms;
    k->digest += mix_session(terms);
    add_to_index(k, s);
    return s;
}

struct lock_session *locks_add_session(struct locks *k, const struct lock_session_terms *terms)
{
    struct lock_session_terms numbered = *terms;

    numbered.number = ++k->version;
    return locks_make_session(k, &numbered);
}

void locks_set_session(struct locks *k, struct lock_session *s,
                       const struct lock_session_terms *terms)
{
    const bool moves = locks_rank(terms) != locks_rank(&s->terms);

    CHECK(terms->node_id == s->terms.node_id && terms->number == s->terms.number);
    CHECK(terms->state >= s->terms.state);
    k->digest += mix_session(terms) - mix_session(&s->terms);
    if (moves) {
        remove_from_index(k, s);
    }
    s->terms = *terms;
    if (moves) {
        add_to_index(k, s);
    } else if (terms->state == LOCK_SESSION_LIVE) {
        list_remove(&s->link);
        link_session(k, s);
    }
}

void locks_remove_session(struct locks *k, struct lock_session *s)
{
    CHECK(s->count == 0);
    remove_from_index(k, s);
    k->digest -= mix_session(&s->terms);
    free(s);
}

/* --- Tickets ------------------------------------------------------------------- */

struct lock_terms locks_terms_of(const struct lock *l)
{
    return (struct lock_terms){
        .name = ticket_key_name(&l->record),
        .number = l->number,
        .version = l->version,
        .session = l->session_number,
        .node_id = l->record.node_id,
        .process_id = l->record.process_id,
        .token = l->token,
        .stage = l->stage,
    };
}

static uint64_t mix_ticket(const struct lock_terms *t)
{
    const uint64_t words[] = {t->name.env_id, t->number,     t->version, t->session,
                              t->node_id,     t->process_id, t->token,   t->stage};

    return siphash_1_3(digest_key, words, sizeof words / sizeof words[0], t->name.name,
                       t->name.name_len);
}

static uint64_t weigh(const struct record_key *name)
{
    return 1 + name->name_len / LOCKS_WEIGHT_BYTES;
}

bool locks_fit(const struct locks *k, const struct record_key *name)
{
    const uint64_t weight = weigh(name);

    if (k->weight + weight > LOCKS_MAX) {
        return false;
    }
    return shares_of(&k->shares, name->env_id).count < LOCKS_SHARE * (LOCKS_MAX - k->weight);
}

static void add_to_totals(struct locks *k, const struct lock_terms *t)
{
    struct share share = shares_of(&k->shares, t->name.env_id);

    share.user = t->name.env_id;
    share.count += weigh(&t->name);
    shares_set(&k->shares, &share);
    k->weight += weigh(&t->name);
    k->counts[t->stage]++;
    k->digest += mix_ticket(t);
}

static void subtract_from_totals(struct locks *k, const struct lock_terms *t)
{
    struct share share = shares_of(&k->shares, t->name.env_id);

    share.count -= weigh(&t->name);
    shares_set(&k->shares, &share);
    k->weight -= weigh(&t->name);
    k->counts[t->stage]--;
    k->digest -= mix_ticket(t);
}

struct lock *locks_make(struct locks *k, const struct lock_terms *terms, uint64_t birth)
{
    char bytes[TICKET_KEY_BYTES_MAX];
    const struct record_key key = ticket_key_make(&terms->name, terms->number, bytes);
    const size_t size = offsetof(struct lock, record) + record_bytes(key.name_len);
    struct lock *l = registry_heap_alloc(k->heap, size);

    l->birth = birth;
    l->session = NULL;
    list_init(&l->passed_link);
    l->lost_ms = 0;
    l->number = terms->number;
    l->version = terms->version;
    l->session_number = terms->session;
    l->token = terms->token;
    l->stage = terms->stage;
    l->record.revision = birth;
    l->record.env_id = key.env_id;
    l->record.node_id = terms->node_id;
    l->record.process_id = terms->process_id;
    l->record.name_len = (uint16_t)key.name_len;
    memcpy(l->record.name, key.name, key.name_len);
    add_to_totals(k, terms);
    return l;
}

void locks_link(struct lock_session *s, struct lock *l)
{
    l->session = s;
    list_push_back(&s->tickets, &l->record.link);
    if (l->stage == LOCK_PASSED) {
        list_push_back(&s->passed, &l->passed_link);
    }
    if (l->stage == LOCK_HOLDS) {
        s->tokens += l->token;
    }
    s->count++;
    s->counts[l->stage]++;
}

/* Frees a ticket that is not in the tree any more. */
static void retire(struct locks *k, struct lock *l)
{
    const struct lock_terms terms = locks_terms_of(l);
    struct lock_session *s = l->session;

    list_remove(&l->record.link);
    list_remove(&l->passed_link);
    if (l->stage == LOCK_HOLDS) {
        s->tokens -= l->token;
    }
    s->count--;
    s->counts[l->stage]--;
    subtract_from_totals(k, &terms);
    registry_heap_retire(k->heap, l);
}

struct lock *locks_add(struct locks *k, struct lock_session *s, const struct lock_terms *terms,
                       uint64_t birth)
{
    struct lock_terms made = *terms;
    struct lock *l;

    made.version = ++k->version;
    made.number = made.version;
    made.session = s->terms.number;
    made.node_id = s->terms.node_id;
    l = locks_make(k, &made, birth);
    registry_tree_insert(&k->tree, &l->record);
    locks_link(s, l);
    return l;
}

struct lock *locks_change(struct locks *k, struct lock *l, const struct lock_terms *terms,
                          uint64_t birth)
{
    struct lock_terms changed = locks_terms_of(l);
    struct lock *made;

    changed.version = ++k->version;
    changed.token = terms->token;
    changed.stage = terms->stage;
    made = locks_make(k, &changed, birth);
    registry_tree_replace(&k->tree, &made->record);
    locks_link(l->session, made);
    retire(k, l);
    return made;
}

void locks_remove(struct locks *k, struct lock *l, uint64_t birth)
{
    const struct record_key key = record_key(&l->record);

    registry_tree_remove(&k->tree, &key, birth);
    retire(k, l);
}

struct name_walk {
    const struct record_key *name;
    locks_visit_cb visit;
    void *data;
};

static bool on_record(void *data, const struct record *r)
{
    const struct name_walk *w = data;

    if (!ticket_key_is_on(r, w->name)) {
        return false;
    }
    return w->visit(w->data, locks_of_record(r));
}

void locks_walk_name(const struct registry_node *root, const struct record_key *name,
                     locks_visit_cb visit, void *data)
{
    char bytes[TICKET_KEY_BYTES_MAX];
    const struct record_key first = ticket_key_make(name, 0, bytes);
    struct name_walk w = {name, visit, data};

    registry_tree_walk(root, &first, on_record, &w);
}
