#include "raft_fsm/locks/locks_internal.h"

#include <stdlib.h>
#include <string.h>
#include <sys/param.h>

#include "base/check.h"
#include "base/mem.h"
#include "raft_fsm/findings.h"
#include "raft_fsm/locks/ticket_key.h"
#include "raft_fsm/table/registry_heap.h"
#include "raft_fsm/table/siphash.h"
#include "raft_fsm/table/slab.h"

enum { SESSIONS_MIN = 16, ROW_MIN = 2 };

_Static_assert(sizeof(struct lock) + TICKET_KEY_BYTES_MAX <= SLAB_OBJECT_MAX,
               "a ticket fits the slab");

/* This hash key is not secret. It is part of the format and must not change. */
static const uint8_t digest_key[16] = "callsign locks";

/* A sorted array of tickets. */
struct lock_row {
    struct lock **at; /* owned */
    unsigned count;
    unsigned capacity;
};

struct lock_index {
    struct lock_row by_owner; /* all tickets, sorted by (node, process, number) */
    /* Sorted by (stage, not chosen, number). It lacks withheld tickets, and may lack the waiters of
     * a session that is not live. */
    struct lock_row by_stage;
    struct record record; /* last, because the name follows; linked in locks.indexes */
};

_Static_assert(LOCK_WAITS == 0 && LOCK_PASSED == 1 && LOCK_HOLDS == 2, "waiters are sorted first");

static void free_index(struct lock_index *x)
{
    free(x->by_owner.at);
    free(x->by_stage.at);
    free(x);
}

struct locks *locks_new(struct registry_heap *heap, const uint8_t hash_key[16])
{
    struct locks *k = mem_zalloc(1, sizeof *k);

    k->heap = heap;
    registry_tree_init(&k->tree, heap);
    list_init(&k->closing);
    list_init(&k->missed);
    shares_init(&k->shares, hash_key);
    list_init(&k->indexes);
    registry_hash_init(&k->indexes_by_name, hash_key);
    return k;
}

void locks_free(struct locks *k)
{
    struct list *next;

    for (struct list *at = k->indexes.next; at != &k->indexes; at = next) {
        next = at->next;
        free_index(LIST_ENTRY(at, struct lock_index, record.link));
    }
    registry_hash_fini(&k->indexes_by_name);
    for (unsigned i = 0; i < k->sessions_count; i++) {
        free(k->sessions[i]);
    }
    free(k->sessions);
    shares_fini(&k->shares);
    free(k);
}

/* A table that was never used adds nothing, as in the digests of stored snapshots. */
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
    const uint64_t words[] = {t->node_id,    t->number,        t->incarnation,       t->news,
                              t->ttl_ms,     t->state,         t->presence,          t->client,
                              t->loss.cause, t->loss.revision, t->loss.last_alive_ms};
    size_t count = sizeof words / sizeof words[0];

    /* A missing loss and client 0 are left out, as in the digests of stored snapshots. */
    if (t->loss.cause == SINGLETON_NO_CAUSE) {
        count -= 3;
        if (t->client == 0) {
            count--;
        }
    }
    return siphash_1_3(digest_key, words, count, "", 0);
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
    list_init(&s->withheld);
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

/* --- The index of a name ------------------------------------------------------- */

typedef bool (*lock_precedes_cb)(const struct lock *a, const struct lock *b);

static bool precedes_by_owner(const struct lock *a, const struct lock *b)
{
    if (a->record.node_id != b->record.node_id) {
        return a->record.node_id < b->record.node_id;
    }
    if (a->record.process_id != b->record.process_id) {
        return a->record.process_id < b->record.process_id;
    }
    return a->number < b->number;
}

static bool precedes_by_stage(const struct lock *a, const struct lock *b)
{
    if (a->stage != b->stage) {
        return a->stage < b->stage;
    }
    if (a->is_chosen != b->is_chosen) {
        return a->is_chosen;
    }
    return a->number < b->number;
}

/* The position of the first ticket that does not precede `l`. */
static unsigned search_row(const struct lock_row *row, const struct lock *l,
                           lock_precedes_cb precedes)
{
    unsigned low = 0, high = row->count;

    /* Most tickets leave a queue at its head. */
    if (high > 0 && row->at[0] == l) {
        return 0;
    }
    while (low < high) {
        const unsigned middle = (low + high) / 2;

        if (precedes(row->at[middle], l)) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    return low;
}

static void resize_row(struct lock_row *row, unsigned capacity)
{
    row->capacity = capacity;
    row->at = mem_resize(row->at, capacity, sizeof(void *));
}

static void add_to_row(struct lock_row *row, struct lock *l, lock_precedes_cb precedes)
{
    const unsigned at = search_row(row, l, precedes);

    if (row->count == row->capacity) {
        resize_row(row, MAX(2 * row->capacity, ROW_MIN));
    }
    memmove(row->at + at + 1, row->at + at, (row->count - at) * sizeof(void *));
    row->at[at] = l;
    row->count++;
}

static void add_by_stage(struct lock *l)
{
    if (l->stage != LOCK_WITHHELD) {
        add_to_row(&l->index->by_stage, l, precedes_by_stage);
    }
}

/* Does nothing if the ticket is not in the row. */
static void remove_from_row(struct lock_row *row, const struct lock *l, lock_precedes_cb precedes)
{
    const unsigned at = search_row(row, l, precedes);

    if (at == row->count || row->at[at] != l) {
        return;
    }
    row->count--;
    memmove(row->at + at, row->at + at + 1, (row->count - at) * sizeof(void *));
    if (row->count < row->capacity / 4) {
        resize_row(row, row->capacity / 2);
    }
}

struct lock_index *locks_find_index(const struct locks *k, const struct record_key *name)
{
    struct record *found;
    uint64_t hash;

    if (list_empty(&k->indexes)) {
        return NULL;
    }
    hash = registry_hash_value(&k->indexes_by_name, name);
    found = registry_hash_find(&k->indexes_by_name, hash, name);
    if (found == NULL) {
        return NULL;
    }
    return LIST_ENTRY(found, struct lock_index, record);
}

static struct lock_index *add_index(struct locks *k, const struct record_key *name)
{
    const uint64_t hash = registry_hash_value(&k->indexes_by_name, name);
    struct lock_index *x = mem_zalloc(1, sizeof *x + name->name_len);

    x->record.env_id = name->env_id;
    x->record.name_len = (uint16_t)name->name_len;
    memcpy(x->record.name, name->name, name->name_len);
    list_push_back(&k->indexes, &x->record.link);
    registry_hash_insert(&k->indexes_by_name, hash, &x->record);
    return x;
}

static void remove_index(struct locks *k, struct lock_index *x)
{
    const struct record_key name = record_key(&x->record);
    const uint64_t hash = registry_hash_value(&k->indexes_by_name, &name);

    CHECK(x->by_stage.count == 0);
    registry_hash_remove(&k->indexes_by_name, hash, &x->record);
    list_remove(&x->record.link);
    free_index(x);
}

void locks_index_ticket(struct locks *k, struct lock *l)
{
    const struct record_key name = ticket_key_name(&l->record);

    l->index = locks_find_index(k, &name);
    if (l->index == NULL) {
        l->index = add_index(k, &name);
    }
    add_to_row(&l->index->by_owner, l, precedes_by_owner);
    add_by_stage(l);
}

static void unindex_ticket(struct locks *k, const struct lock *l)
{
    remove_from_row(&l->index->by_owner, l, precedes_by_owner);
    remove_from_row(&l->index->by_stage, l, precedes_by_stage);
    if (l->index->by_owner.count == 0) {
        remove_index(k, l->index);
    }
}

unsigned locks_count_tickets(const struct lock_index *x)
{
    return x->by_owner.count;
}

struct lock_span locks_find_holders(const struct lock_index *x)
{
    const struct lock_row *row = &x->by_stage;
    unsigned first = row->count;

    while (first > 0 && row->at[first - 1]->stage >= LOCK_HOLDS) {
        first--;
    }
    return (struct lock_span){row->at + first, row->count - first};
}

struct lock *locks_first_waiter(struct lock_index *x)
{
    struct lock_row *row = &x->by_stage;

    while (row->count > 0 && row->at[0]->stage < LOCK_HOLDS) {
        struct lock *l = row->at[0];

        if (l->session->terms.state == LOCK_SESSION_LIVE) {
            return l;
        }
        remove_from_row(row, l, precedes_by_stage); /* its session never becomes live again */
    }
    return NULL;
}

struct lock_span locks_find_owned(const struct locks *k, const struct record_key *name,
                                  uint64_t node_id, uint64_t process_id)
{
    const struct lock_index *x = locks_find_index(k, name);
    struct lock bound = {.record = {.node_id = node_id, .process_id = process_id}};
    unsigned first, end;

    if (x == NULL) {
        return (struct lock_span){.count = 0};
    }
    first = search_row(&x->by_owner, &bound, precedes_by_owner);
    bound.number = UINT64_MAX;
    end = search_row(&x->by_owner, &bound, precedes_by_owner);
    return (struct lock_span){x->by_owner.at + first, end - first};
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
        .sequence = l->sequence,
        .stage = l->stage,
        .is_chosen = l->is_chosen,
        .traits = l->traits,
    };
}

static uint64_t mix_ticket(const struct lock_terms *t)
{
    const uint64_t flags = ticket_traits_pack(t->traits) << 1 | (unsigned)t->is_chosen;
    const uint64_t words[] = {t->name.env_id, t->number, t->version, t->session,  t->node_id,
                              t->process_id,  t->token,  t->stage,   t->sequence, flags};
    size_t count = sizeof words / sizeof words[0];

    /* Zeros at the end are left out, as in the digests of stored snapshots. */
    if (flags == 0) {
        count--;
        if (t->sequence == 0) {
            count--;
        }
    }
    return siphash_1_3(digest_key, words, count, t->name.name, t->name.name_len);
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
    l->index = NULL;
    list_init(&l->passed_link);
    l->lost_ms = 0;
    l->number = terms->number;
    l->version = terms->version;
    l->session_number = terms->session;
    l->sequence = terms->sequence;
    l->token = terms->token;
    l->stage = terms->stage;
    l->is_chosen = terms->is_chosen;
    l->traits = terms->traits;
    l->record.revision = birth;
    l->record.env_id = key.env_id;
    l->record.node_id = terms->node_id;
    l->record.process_id = terms->process_id;
    l->record.name_len = (uint16_t)key.name_len;
    memcpy(l->record.name, key.name, key.name_len);
    add_to_totals(k, terms);
    return l;
}

static void note_env(struct lock_session *s, uint64_t env_id)
{
    if (s->count == 0) {
        s->envs_count = 0;
    }
    if (s->envs_count > LOCKS_ENVS_MAX) {
        return;
    }
    for (unsigned i = 0; i < s->envs_count; i++) {
        if (s->envs[i] == env_id) {
            return;
        }
    }
    if (s->envs_count < LOCKS_ENVS_MAX) {
        s->envs[s->envs_count] = env_id;
    }
    s->envs_count++;
}

void locks_link(struct lock_session *s, struct lock *l)
{
    if (l->stage != LOCK_PLAIN && l->stage != LOCK_PLAIN_LOST) {
        note_env(s, l->record.env_id);
    }
    l->session = s;
    list_push_back(&s->tickets, &l->record.link);
    if (l->stage == LOCK_PASSED) {
        list_push_back(&s->passed, &l->passed_link);
    } else if (l->stage == LOCK_WITHHELD) {
        list_push_back(&s->withheld, &l->passed_link);
    }
    if (l->stage == LOCK_HOLDS) {
        s->tokens += l->token;
    }
    s->count++;
    s->counts[l->stage]++;
}

static void unlink_ticket(struct lock *l)
{
    struct lock_session *s = l->session;

    list_remove(&l->record.link);
    list_remove(&l->passed_link);
    if (l->stage == LOCK_HOLDS) {
        s->tokens -= l->token;
    }
    s->count--;
    s->counts[l->stage]--;
}

struct lock *locks_add(struct locks *k, struct lock_session *s, const struct lock_terms *terms,
                       uint64_t birth)
{
    struct lock_terms made = *terms;
    struct lock *l;

    made.version = ++k->version;
    made.number = made.version;
    made.sequence = 0;
    made.session = s->terms.number;
    made.node_id = s->terms.node_id;
    l = locks_make(k, &made, birth);
    registry_tree_insert(&k->tree, &l->record);
    locks_index_ticket(k, l);
    locks_link(s, l);
    return l;
}

/* Replaces a ticket by a copy that no view can see. The ticket must not be in the lists of its
 * session, nor in by_stage. */
static struct lock *copy_ticket(struct locks *k, struct lock *l, uint64_t birth)
{
    const size_t size = offsetof(struct lock, record) + record_bytes(l->record.name_len);
    struct lock_row *row = &l->index->by_owner;
    const unsigned at = search_row(row, l, precedes_by_owner);
    struct lock *copy = registry_heap_alloc(k->heap, size);

    CHECK(at < row->count && row->at[at] == l);
    memcpy(copy, l, size);
    copy->birth = birth;
    copy->record.revision = birth;
    list_init(&copy->passed_link);
    row->at[at] = copy;
    registry_tree_replace(&k->tree, &copy->record);
    registry_heap_retire(k->heap, l);
    return copy;
}

struct lock *locks_change(struct locks *k, struct lock *l, const struct lock_terms *terms,
                          uint64_t birth)
{
    const struct lock_terms before = locks_terms_of(l);
    struct lock_terms after;

    k->digest -= mix_ticket(&before);
    k->counts[l->stage]--;
    unlink_ticket(l);
    remove_from_row(&l->index->by_stage, l, precedes_by_stage);
    if (registry_heap_shared(k->heap, l->birth)) {
        l = copy_ticket(k, l, birth);
    }

    l->version = ++k->version;
    l->token = terms->token;
    l->stage = terms->stage;
    l->is_chosen = terms->is_chosen;
    if (l->stage != LOCK_STOPS) {
        l->sequence = 0;
    }
    l->lost_ms = 0;

    after = locks_terms_of(l);
    k->digest += mix_ticket(&after);
    k->counts[l->stage]++;
    locks_link(l->session, l);
    add_by_stage(l);
    return l;
}

struct lock *locks_set_traits(struct locks *k, struct lock *l, struct ticket_traits traits,
                              uint64_t birth)
{
    struct lock_terms terms = locks_terms_of(l);

    CHECK(lock_stage_waits(l->stage));
    l = locks_change(k, l, &terms, birth); /* no view sees the result */
    terms = locks_terms_of(l);
    k->digest -= mix_ticket(&terms);
    l->traits = traits;
    terms.traits = traits;
    k->digest += mix_ticket(&terms);
    return l;
}

void locks_set_sequence(struct locks *k, struct lock *l, uint64_t sequence, uint64_t birth)
{
    struct lock_terms terms = locks_terms_of(l);

    CHECK(lock_has_entry(l));
    k->digest -= mix_ticket(&terms);
    if (registry_heap_shared(k->heap, l->birth)) {
        struct list *before = l->record.link.prev;

        list_remove(&l->record.link);
        remove_from_row(&l->index->by_stage, l, precedes_by_stage);
        l = copy_ticket(k, l, birth);
        list_push_front(before, &l->record.link); /* its old place: invariant 4 */
        add_to_row(&l->index->by_stage, l, precedes_by_stage);
    }
    l->sequence = sequence;
    terms = locks_terms_of(l);
    k->digest += mix_ticket(&terms);
}

void locks_remove(struct locks *k, struct lock *l, uint64_t birth)
{
    const struct record_key key = record_key(&l->record);
    const struct lock_terms terms = locks_terms_of(l);

    registry_tree_remove(&k->tree, &key, birth);
    unindex_ticket(k, l);
    unlink_ticket(l);
    subtract_from_totals(k, &terms);
    registry_heap_retire(k->heap, l);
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

/* --- Invariants ---------------------------------------------------------------- */

struct locks_tally {
    const struct locks *locks;
    struct findings *findings;
    struct shares shares;
    uint64_t counts[LOCK_STAGES];
    uint64_t tickets, weight, digest;
    uint64_t staged; /* tickets that are in by_stage of their index */
};

static bool is_in_row(const struct lock_row *row, const struct lock *l, lock_precedes_cb precedes)
{
    const unsigned at = search_row(row, l, precedes);

    return at < row->count && row->at[at] == l;
}

static bool on_verify_ticket(void *data, const struct record *r)
{
    struct locks_tally *t = data;
    struct findings *f = t->findings;
    const struct lock *l = locks_of_record(r);
    const struct lock_terms terms = locks_terms_of(l);
    const struct lock_index *x = locks_find_index(t->locks, &terms.name);
    const struct lock_session *s = locks_find_session(t->locks, terms.node_id, terms.session);

    findings_expect(f, x != NULL && x == l->index, "locks: each ticket has the index of its name");
    findings_expect(f, s != NULL && s == l->session, "locks: each ticket has its session");
    if (x == NULL || s == NULL) {
        return false;
    }
    findings_expect(f, is_in_row(&x->by_owner, l, precedes_by_owner),
                    "locks: each ticket is found by its owner");
    if (is_in_row(&x->by_stage, l, precedes_by_stage)) {
        t->staged++;
    } else if (l->stage != LOCK_WITHHELD) {
        findings_expect(f, l->stage < LOCK_HOLDS && s->terms.state != LOCK_SESSION_LIVE,
                        "locks: each ticket that counts is found by its stage");
    }
    shares_add(&t->shares, r->env_id, weigh(&terms.name));
    t->weight += weigh(&terms.name);
    t->digest += mix_ticket(&terms);
    t->counts[l->stage]++;
    t->tickets++;
    return true;
}

static void verify_indexes(const struct locks_tally *t, struct findings *f)
{
    const struct locks *k = t->locks;
    uint64_t names = 0, owned = 0, staged = 0;

    for (const struct list *at = k->indexes.next; at != &k->indexes; at = at->next) {
        const struct lock_index *x = LIST_ENTRY(at, struct lock_index, record.link);

        findings_expect(f, x->by_owner.count > 0, "locks: no index is empty");
        owned += x->by_owner.count;
        staged += x->by_stage.count;
        names++;
    }
    findings_expect(f, owned == t->tickets && staged == t->staged,
                    "locks: each ticket of an index is in the tree");
    findings_expect(f, names == registry_hash_count(&k->indexes_by_name),
                    "locks: the hash table has one index for each name");
}

static void verify_session(const struct locks *k, const struct lock_session *s, struct findings *f)
{
    uint32_t counts[LOCK_STAGES] = {0};
    uint64_t count = 0, tokens = 0, version = 0;

    for (const struct list *at = s->tickets.next; at != &s->tickets; at = at->next) {
        const struct lock *l = LIST_ENTRY(at, struct lock, record.link);
        const bool is_listed = l->stage == LOCK_PASSED || l->stage == LOCK_WITHHELD;

        findings_expect(f, l->session == s, "locks: a session lists only its own tickets");
        findings_expect(f, version < l->version && l->version <= k->version,
                        "locks: the versions in a session rise");
        findings_expect(f, list_linked(&l->passed_link) == is_listed,
                        "locks: exactly the passed tickets are listed as passed");
        if (l->stage == LOCK_HOLDS) {
            tokens += l->token;
        }
        version = l->version;
        counts[l->stage]++;
        count++;
    }
    findings_expect(f, count == s->count && memcmp(counts, s->counts, sizeof counts) == 0,
                    "locks: a session counts its tickets");
    findings_expect(f, tokens == s->tokens, "locks: a session sums up the tokens that it holds");
}

static void verify_sessions(struct locks_tally *t, struct findings *f)
{
    const struct locks *k = t->locks;
    uint64_t tickets = 0, closing = 0, missed = 0;

    for (unsigned i = 0; i < k->sessions_count; i++) {
        const struct lock_session *s = k->sessions[i];

        findings_expect(f, locate(k, s->terms.node_id, locks_rank(&s->terms)) == i,
                        "locks: sessions are in order, with at most one live for a node");
        verify_session(k, s, f);
        if (s->terms.state != LOCK_SESSION_LIVE) {
            closing++;
        } else if (s->terms.presence == LOCK_CLIENT_MISSED) {
            missed++;
        }
        tickets += s->count;
        t->digest += mix_session(&s->terms);
    }
    findings_expect(f, tickets == t->tickets, "locks: each ticket is in the list of its session");
    findings_expect(f, closing == findings_count_links(&k->closing),
                    "locks: closing sessions are listed");
    findings_expect(f, missed == findings_count_links(&k->missed),
                    "locks: missed sessions are listed");
}

void locks_verify(const struct locks *k, struct findings *f)
{
    struct locks_tally t = {.locks = k, .findings = f};

    shares_init(&t.shares, k->shares.hash_key);
    findings_expect(f, registry_tree_is_valid(&k->tree), "locks: the tree is in order");
    registry_tree_walk(k->tree.root, NULL, on_verify_ticket, &t);
    verify_indexes(&t, f);
    verify_sessions(&t, f);
    findings_expect(f, memcmp(t.counts, k->counts, sizeof t.counts) == 0 && t.digest == k->digest,
                    "locks: counts and digest match the table");
    findings_expect(f, t.weight == k->weight, "locks: the used quota matches the tickets");
    findings_expect(f, shares_match(&k->shares, &t.shares),
                    "locks: each environment is charged for its tickets");
    shares_fini(&t.shares);
}
