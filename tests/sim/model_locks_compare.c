/*
 * Compares the tickets of the model with those that a registry lists.
 */
#include "model_locks.h"

#include <inttypes.h>

#include "model.h"
#include "raft_fsm/locks/locks.h"
#include "raft_fsm/registry/registry_locks.h"
#include "world.h"

/* --- Timers ---------------------------------------------------------------------- */

static bool is_ticket(const struct model_lock *t, size_t name, const struct owner *o)
{
    return t->name == name && t->owner.node_id == o->node_id &&
           t->owner.process_id == o->process_id && t->owner.revision == o->revision;
}

static void learn_timer(struct history *h, const struct lock_terms *terms)
{
    const struct command c = {
        .env_id = terms->name.env_id, .name = terms->name.name, .name_len = terms->name.name_len};
    const struct owner owner = {terms->node_id, terms->process_id, terms->token};
    const size_t name = model_name(h, &c);

    for (size_t i = 0; i < h->locks.count; i++) {
        struct model_lock *t = &h->locks.rows[i];
        const bool may_be = t->expiring && (t->timer == 0 || t->timer == terms->session);

        if (may_be && is_ticket(t, name, &owner)) {
            t->timer = terms->session;
            return;
        }
    }
}

static void on_closing(void *data, struct lock_session *s)
{
    for (struct list *at = s->tickets.next; at != &s->tickets; at = at->next) {
        const struct lock_terms terms = locks_terms_of(LIST_ENTRY(at, struct lock, record.link));

        learn_timer(data, &terms);
    }
}

/* --- The tickets on a name --------------------------------------------------------- */

struct comparison {
    struct history *history;
    size_t name;
    size_t listed;
    size_t place; /* in the model's list, after the last waiter that was listed */
};

static enum lock_state state_of(const struct model_lock *t)
{
    if (t->expiring) {
        return LOCK_STATE_EXPIRING;
    }
    if (t->stops) {
        return LOCK_STATE_LOST;
    }
    switch (t->state) {
    case MODEL_LOCK_WAITING:
        return LOCK_STATE_WAITING;
    case MODEL_LOCK_HELD:
        return t->plain ? LOCK_STATE_REGISTERED : LOCK_STATE_HELD;
    case MODEL_LOCK_LOST:
        break;
    }
    return LOCK_STATE_LOST;
}

static bool on_listed(void *data, const struct lock_info *info)
{
    struct comparison *c = data;
    const struct model_locks *k = &c->history->locks;
    const struct owner *o = &info->entry.owner;

    c->listed++;
    for (size_t i = c->place; i < k->count; i++) {
        const struct model_lock *t = &k->rows[i];
        const bool has_ttl = !t->expiring || t->ttl_ms == info->ttl_ms;

        if (is_ticket(t, c->name, o) && state_of(t) == info->state && t->away == info->is_away &&
            t->chosen == info->is_chosen && has_ttl &&
            model_drains_cover(c->history, t) == info->is_drained) {
            c->place = info->state == LOCK_STATE_WAITING ? i + 1 : 0;
            return true;
        }
    }
    world_fail(c->history->world,
               "the model lacks the ticket of node %" PRIu64 ", process %" PRIu64
               " in state %u, with token %" PRIu64 " and %" PRIu32
               " ms, or has it at another place",
               o->node_id, o->process_id, (unsigned)info->state, o->revision, info->ttl_ms);
    return false;
}

static void compare_name(struct history *h, const struct registry *r, size_t name)
{
    const struct history_name *n = &h->names[name];
    const struct entry e = {.env_id = n->env_id, .name = n->name, .name_len = n->len};
    struct comparison c = {.history = h, .name = name};
    size_t expected = 0;

    registry_locks_walk_name(r, &e, on_listed, &c);
    for (size_t i = 0; i < h->locks.count; i++) {
        const struct model_lock *t = &h->locks.rows[i];

        expected += t->name == name && !(t->expiring && t->state == MODEL_LOCK_WAITING);
    }
    if (c.listed != expected) {
        world_fail(h->world, "%.*s has %zu tickets, and %zu in the model", (int)n->len, n->name,
                   c.listed, expected);
    }
}

void model_locks_compare(struct history *h, struct registry *r)
{
    registry_locks_walk_closing(r, on_closing, h);
    for (size_t name = 0; name < h->names_count; name++) {
        if (h->names[name].had_tickets) {
            compare_name(h, r, name);
        }
    }
    if (registry_revision(r) != h->revision) {
        world_fail(h->world, "the registry is at revision %" PRIu64 ", the model at %" PRIu64,
                   registry_revision(r), h->revision);
    }
}
