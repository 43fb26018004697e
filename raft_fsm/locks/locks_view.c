/*
 * Views of the table of locks, and loading it from a snapshot.
 *
 * Tickets are loaded in the order of their names. locks_load_end() then adds them to their
 * sessions, in the order of their versions.
 */
#include "raft_fsm/locks/locks_internal.h"

#include <stdlib.h>

#include "base/mem.h"
#include "raft_fsm/commands/command_name.h"
#include "raft_fsm/commands/command_node.h"
#include "raft_fsm/locks/ticket_key.h"

/* --- Views ---------------------------------------------------------------------- */

size_t locks_view_bytes(const struct locks *k)
{
    return k->sessions_count * sizeof(struct lock_session_terms);
}

void locks_view_init(const struct locks *k, struct locks_view *view, void *memory)
{
    struct lock_session_terms *sessions = memory;

    for (unsigned i = 0; i < k->sessions_count; i++) {
        sessions[i] = k->sessions[i]->terms;
    }
    *view = (struct locks_view){
        .root = k->tree.root,
        .sessions = sessions,
        .sessions_count = k->sessions_count,
        .version = k->version,
        .digest = locks_digest(k),
    };
}

struct view_walk {
    locks_terms_cb visit;
    void *data;
};

static bool on_viewed(void *data, const struct record *r)
{
    const struct view_walk *w = data;
    const struct lock_terms terms = locks_terms_of(locks_of_record(r));

    return w->visit(w->data, &terms);
}

void locks_view_walk(const struct locks_view *v, locks_terms_cb visit, void *data)
{
    struct view_walk w = {visit, data};

    registry_tree_walk(v->root, NULL, on_viewed, &w);
}

struct token_search {
    uint64_t token;
    bool is_found;
};

static bool on_candidate(void *data, struct lock *l)
{
    struct token_search *s = data;

    s->is_found = lock_has_entry(l) && l->token == s->token;
    return !s->is_found;
}

bool locks_view_holds(const struct locks_view *v, const struct record_key *name, uint64_t token)
{
    struct token_search s = {.token = token};

    locks_walk_name(v->root, name, on_candidate, &s);
    return s.is_found;
}

/* --- Loading --------------------------------------------------------------------- */

/* The version is limited, so that a forged snapshot cannot use up the versions. */
enum err locks_load_version(struct locks *k, uint64_t version)
{
    if (version == 0 || version > INT64_MAX || k->version != 0) {
        return ERR_MALFORMED;
    }
    k->version = version;
    return ERR_OK;
}

static bool is_last_session(const struct locks *k, const struct lock_session_terms *t)
{
    const struct lock_session_terms *last;

    if (k->sessions_count == 0) {
        return true;
    }
    last = &k->sessions[k->sessions_count - 1]->terms;
    if (last->node_id != t->node_id) {
        return last->node_id < t->node_id;
    }
    return locks_rank(last) < locks_rank(t);
}

enum err locks_load_session(struct locks *k, const struct lock_session_terms *terms)
{
    if (terms->number == 0 || terms->state >= LOCK_SESSION_STATES ||
        terms->presence >= LOCK_PRESENCES || terms->ttl_ms > COMMAND_TTL_MAX_MS ||
        terms->loss.cause >= SINGLETON_CAUSES || !is_last_session(k, terms)) {
        return ERR_MALFORMED;
    }
    locks_make_session(k, terms);
    return ERR_OK;
}

enum err locks_load(struct locks *k, const struct lock_terms *terms)
{
    const struct record *last = registry_tree_last(&k->tree);
    char bytes[TICKET_KEY_BYTES_MAX];
    struct record_key key;
    struct lock *l;

    if (terms->stage >= LOCK_STAGES || terms->number == 0 || terms->number > terms->version ||
        !command_name_valid(terms->name.name, terms->name.name_len)) {
        return ERR_MALFORMED;
    }
    if (terms->traits.role >= SINGLETON_KINDS) {
        return ERR_MALFORMED;
    }
    if (terms->is_chosen && terms->stage != LOCK_WAITS) {
        return ERR_MALFORMED;
    }
    key = ticket_key_make(&terms->name, terms->number, bytes);
    if (last != NULL && record_compare(&key, last) <= 0) {
        return ERR_MALFORMED;
    }
    l = locks_make(k, terms, 0);
    registry_tree_append(&k->tree, &l->record);
    locks_index_ticket(k, l);
    return ERR_OK;
}

struct collection {
    struct lock **at;
    size_t count;
};

static bool on_loaded(void *data, const struct record *r)
{
    struct collection *all = data;

    all->at[all->count++] = locks_of_record(r);
    return true;
}

static int compare_versions(const void *a, const void *b)
{
    const struct lock *const *x = a;
    const struct lock *const *y = b;

    if ((*x)->version == (*y)->version) {
        return 0;
    }
    return (*x)->version < (*y)->version ? -1 : 1;
}

/* Adds the tickets to their sessions. `all` must be sorted by version. */
static enum err link_all(struct locks *k, const struct collection *all)
{
    uint64_t version = 0;

    for (size_t i = 0; i < all->count; i++) {
        struct lock *l = all->at[i];
        struct lock_session *s = locks_find_session(k, l->record.node_id, l->session_number);

        if (s == NULL || l->version == version || l->version > k->version) {
            return ERR_MALFORMED;
        }
        version = l->version;
        locks_link(s, l);
    }
    return ERR_OK;
}

enum err locks_load_end(struct locks *k)
{
    struct collection all = {.count = 0};
    enum err err;

    for (unsigned i = 0; i < k->sessions_count; i++) {
        const struct lock_session_terms *t = &k->sessions[i]->terms;

        if (t->number > k->version ||
            locks_find_session(k, t->node_id, t->number) != k->sessions[i]) {
            return ERR_MALFORMED;
        }
    }
    /* A ticket weighs at least 1, so the array is large enough. */
    all.at = mem_alloc((k->weight + 1) * sizeof(struct lock *));
    registry_tree_walk(k->tree.root, NULL, on_loaded, &all);
    qsort(all.at, all.count, sizeof(struct lock *), compare_versions);
    err = link_all(k, &all);
    free(all.at);
    return err;
}
