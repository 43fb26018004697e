/*
 * Views of claims, and loading claims from a snapshot.
 */
#include <stdlib.h>

#include "base/mem.h"
#include "raft_fsm/locks/claims_internal.h"

struct claims_view claims_view(const struct claims *k)
{
    return (struct claims_view){k->tree.root, k->made};
}

struct claims_walk {
    claims_visit_cb visit;
    claims_turn_cb visit_turn;
    void *data;
};

static bool on_record(void *data, const struct record *r)
{
    const struct claims_walk *w = data;
    const struct claim *c = claims_of_record(r);
    struct claim_info info;

    if (claims_is_turn(r)) {
        return true;
    }
    info = (struct claim_info){.id = r->process_id,
                               .nonce = c->nonce,
                               .env_id = r->env_id,
                               .node_id = r->node_id,
                               .ttl_ms = c->ttl_ms,
                               .name = r->name,
                               .name_len = (size_t)r->name_len - TICKET_KEY_SUFFIX_BYTES};
    return w->visit(w->data, &info);
}

void claims_walk(const struct claims_view *v, claims_visit_cb visit, void *data)
{
    struct claims_walk w = {.visit = visit, .data = data};

    registry_tree_walk(v->root, NULL, on_record, &w);
}

static bool on_turn(void *data, const struct record *r)
{
    const struct claims_walk *w = data;
    struct claim_turn t;

    if (!claims_is_turn(r)) {
        return true;
    }
    t = (struct claim_turn){.env_id = r->env_id,
                            .holder = r->node_id,
                            .taken_by = claims_turn_of_record(r)->taken_by,
                            .name = r->name,
                            .name_len = (size_t)r->name_len - TICKET_KEY_SUFFIX_BYTES};
    return w->visit_turn(w->data, &t);
}

void claims_walk_turns(const struct claims_view *v, claims_turn_cb visit, void *data)
{
    struct claims_walk w = {.visit_turn = visit, .data = data};

    registry_tree_walk(v->root, NULL, on_turn, &w);
}

enum err claims_load(struct claims *k, const struct claim_info *i)
{
    const struct record_key name = {i->env_id, i->name, i->name_len};
    const struct record *last = registry_tree_last(&k->tree);
    struct claim_info info = *i;
    struct record_key key;
    char bytes[TICKET_KEY_BYTES_MAX];
    struct claim *c;
    bool is_first;

    if (k->count == CLAIMS_MAX || !command_name_valid(i->name, i->name_len) || i->id == 0 ||
        i->ttl_ms < COMMAND_TTL_MIN_MS || i->ttl_ms > COMMAND_TTL_MAX_MS) {
        return ERR_MALFORMED;
    }
    key = ticket_key_make(&name, i->id, bytes);
    if (last != NULL && record_compare(&key, last) <= 0) {
        return ERR_MALFORMED;
    }
    is_first = last == NULL || !ticket_key_is_on(last, &name);
    info.stage = is_first ? CLAIM_HOLDS : CLAIM_WAITS;
    c = claims_make(k, &info, 0);
    registry_tree_append(&k->tree, &c->record);
    claims_link(k, c);
    if (i->id > k->made) {
        k->made = i->id;
    }
    return ERR_OK;
}

enum err claims_load_turn(struct claims *k, const struct claim_turn *t)
{
    const struct record_key name = {t->env_id, t->name, t->name_len};
    char bytes[TICKET_KEY_BYTES_MAX];
    struct record_key key;
    bool held = t->holder != 0 && t->holder != CLAIM_TURN_OPEN;

    if (!command_name_valid(t->name, t->name_len) || (!held && t->taken_by != 0)) {
        return ERR_MALFORMED;
    }
    key = ticket_key_make(&name, 0, bytes);
    if (k->last_turn != NULL && record_compare(&key, k->last_turn) <= 0) {
        return ERR_MALFORMED;
    }
    k->last_turn = &claims_make_turn(k, t, 0)->record;
    registry_tree_insert(&k->tree, (struct record *)(uintptr_t)k->last_turn);
    return ERR_OK;
}

struct turns_loaded {
    struct claims *claims;
    enum err err;
};

/* Sets the stages of the tickets on the name of the turn; claims_load() has made the lowest one the
 * holder. Returns false if the turn does not match the tickets. */
static bool apply_loaded_turn(struct claims *k, const struct claim_turn *t)
{
    const struct record_key name = {t->env_id, t->name, t->name_len};
    const struct claims_search s = claims_search(k, &name, 1);
    struct claim *holder;

    if (s.first == NULL) {
        return false;
    }
    if (t->holder == CLAIM_TURN_OPEN) {
        claims_mark(k, &name, CLAIM_OPEN);
        return true;
    }
    if (t->holder == 0) {
        claims_of_record(s.first)->stage = CLAIM_OFFERED;
        return true;
    }
    claims_of_record(s.first)->stage = CLAIM_WAITS;
    holder = claims_find_number(k, t->holder);
    if (holder == NULL || !ticket_key_is_on(&holder->record, &name)) {
        return false;
    }
    holder->stage = CLAIM_HOLDS;
    holder->taken_by = t->taken_by;
    return true;
}

static bool on_loaded_turn(void *data, const struct claim_turn *t)
{
    struct turns_loaded *l = data;

    if (!apply_loaded_turn(l->claims, t)) {
        l->err = ERR_MALFORMED;
        return false;
    }
    return true;
}

static int by_number(const void *a, const void *b)
{
    uint64_t x = claims_number(*(struct claim *const *)a),
             y = claims_number(*(struct claim *const *)b);

    if (x == y) {
        return 0;
    }
    return x < y ? -1 : 1;
}

/* Sorts the tickets by number, because they were loaded in the order of their names. */
static enum err sort_all(struct claims *k)
{
    struct claim **sorted = mem_zalloc(k->count + 1, sizeof sorted[0]);
    enum err err = ERR_OK;
    size_t n = 0;

    while (!list_empty(&k->all)) {
        struct list *link = list_pop_front(&k->all);

        sorted[n++] = LIST_ENTRY(link, struct claim, link);
    }
    qsort(sorted, n, sizeof sorted[0], by_number);
    for (size_t i = 0; i < n; i++) {
        if (i > 0 && claims_number(sorted[i]) == claims_number(sorted[i - 1])) {
            err = ERR_MALFORMED;
        }
        list_push_back(&k->all, &sorted[i]->link);
        list_remove(&sorted[i]->record.link);
        list_push_back(claims_node_bucket(k, sorted[i]->record.node_id), &sorted[i]->record.link);
    }
    free(sorted);
    return err;
}

enum err claims_load_end(struct claims *k, uint64_t made)
{
    const struct claims_view view = claims_view(k);
    struct turns_loaded turns = {k, ERR_OK};

    if (k->made > made) {
        return ERR_MALFORMED;
    }
    k->made = made;
    k->digest += claims_mix_made(made);
    claims_walk_turns(&view, on_loaded_turn, &turns);
    if (turns.err != ERR_OK) {
        return turns.err;
    }
    return sort_all(k);
}
