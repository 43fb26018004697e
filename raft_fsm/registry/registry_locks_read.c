/*
 * Reads the locks for clients, for the core and for metrics.
 */
#include "raft_fsm/registry/registry_locks_internal.h"

#include <sys/param.h>

#include "base/check.h"
#include "raft_fsm/commands/command.h"
#include "raft_fsm/registry/registry_drains.h"
#include "raft_fsm/registry/registry_internal.h"

struct lock_proof registry_locks_proof(const struct registry *r, uint64_t node_id)
{
    const struct lock_session *s = locks_find_live(r->locks, node_id);

    if (s == NULL) {
        return (struct lock_proof){.held = 0};
    }
    return (struct lock_proof){
        .held = s->counts[LOCK_HOLDS],
        .waiting = locks_count_waiters(s),
        .lost = s->counts[LOCK_LOST] + s->counts[LOCK_STOPS],
        .tokens = s->tokens,
    };
}

struct lock_standing registry_locks_standing(const struct registry *r, uint64_t node_id)
{
    const struct lock_session *s = locks_find_live(r->locks, node_id);

    if (s == NULL) {
        return (struct lock_standing){.news = 0};
    }
    return (struct lock_standing){
        .news = s->terms.news,
        .has_waiters = s->counts[LOCK_WAITS] + s->counts[LOCK_WITHHELD] > 0,
        .is_away = s->terms.presence != LOCK_CLIENT_PRESENT || s->counts[LOCK_PASSED] > 0,
    };
}

uint64_t registry_locks_version(const struct registry *r)
{
    return r->locks->version;
}

/* --- Tickets -------------------------------------------------------------------- */

static enum lock_state state_of(const struct lock *l)
{
    static const enum lock_state states[LOCK_STAGES] = {
        [LOCK_WAITS] = LOCK_STATE_WAITING,    [LOCK_PASSED] = LOCK_STATE_WAITING,
        [LOCK_HOLDS] = LOCK_STATE_HELD,       [LOCK_LOST] = LOCK_STATE_LOST,
        [LOCK_PLAIN] = LOCK_STATE_REGISTERED, [LOCK_PLAIN_LOST] = LOCK_STATE_LOST,
        [LOCK_STOPS] = LOCK_STATE_LOST,       [LOCK_WITHHELD] = LOCK_STATE_WAITING,
    };

    if (!lock_is_live(l)) {
        return LOCK_STATE_EXPIRING;
    }
    return states[l->stage];
}

static struct lock_info info_of(const struct registry *r, const struct lock *l)
{
    const struct lock_terms t = locks_terms_of(l);
    const struct owner owner = {t.node_id, t.process_id, t.token};
    const bool is_away = l->session->terms.presence == LOCK_CLIENT_AWAY;

    return (struct lock_info){
        .entry = {t.name.env_id, t.name.name, t.name.name_len, owner},
        .version = t.version,
        .ttl_ms = l->session->terms.ttl_ms,
        .state = state_of(l),
        .is_away = l->stage == LOCK_PASSED || (lock_is_waiter(l) && is_away),
        .is_chosen = l->is_chosen,
        .is_drained = registry_drains_cover(r, l),
    };
}

bool registry_locks_find(const struct registry *r, const struct entry *ticket,
                         struct lock_info *ret_info)
{
    const struct lock *l = registry_locks_find_own(r, ticket);

    if (l != NULL) {
        *ret_info = info_of(r, l);
        ret_info->is_denied = registry_drains_deny(r, l);
    }
    return l != NULL;
}

static const struct lock *lock_at(const struct list *link)
{
    return locks_of_record(LIST_ENTRY((uintptr_t)link, struct record, link));
}

void registry_locks_walk_node(const struct registry *r, uint64_t node_id, uint64_t after,
                              registry_locks_visit_cb visit, void *data)
{
    const struct lock_session *s = locks_find_live(r->locks, node_id);
    const struct list *at;

    if (s == NULL) {
        return;
    }
    /* Searches from the end, because a client usually asks only for the last few changes. */
    at = s->tickets.prev;
    while (at != &s->tickets && lock_at(at)->version > after) {
        at = at->prev;
    }
    for (at = at->next; at != &s->tickets; at = at->next) {
        const struct lock_info info = info_of(r, lock_at(at));

        if (!lock_is_plain(lock_at(at)) && !visit(data, &info)) {
            return;
        }
    }
}

struct queue_walk {
    const struct registry *registry;
    bool wants_waiters;
    bool continues;
    registry_locks_visit_cb visit;
    void *data;
};

static bool on_queued(void *data, struct lock *l)
{
    struct queue_walk *w = data;
    bool is_wanted;

    if (w->wants_waiters) {
        is_wanted = lock_is_waiter(l) && lock_is_live(l);
    } else {
        is_wanted = lock_blocks(l);
    }
    if (is_wanted) {
        const struct lock_info info = info_of(w->registry, l);

        w->continues = w->visit(w->data, &info);
    }
    return w->continues;
}

void registry_locks_walk_name(const struct registry *r, const struct entry *name,
                              registry_locks_visit_cb visit, void *data)
{
    const struct record_key key = {name->env_id, name->name, name->name_len};
    struct queue_walk w = {.registry = r, .continues = true, .visit = visit, .data = data};

    locks_walk_name(r->locks->tree.root, &key, on_queued, &w);
    if (w.continues) {
        w.wants_waiters = true;
        locks_walk_name(r->locks->tree.root, &key, on_queued, &w);
    }
}

uint64_t registry_locks_session_number(const struct registry *r, uint64_t node_id)
{
    const struct lock_session *s = locks_find_live(r->locks, node_id);

    return s != NULL ? s->terms.number : 0;
}

static void walk_sessions(struct list *sessions, registry_locks_session_cb visit, void *data)
{
    for (struct list *at = sessions->next; at != sessions; at = at->next) {
        visit(data, LIST_ENTRY(at, struct lock_session, link));
    }
}

void registry_locks_walk_closing(struct registry *r, registry_locks_session_cb visit, void *data)
{
    walk_sessions(&r->locks->closing, visit, data);
}

void registry_locks_walk_missed(struct registry *r, registry_locks_session_cb visit, void *data)
{
    walk_sessions(&r->locks->missed, visit, data);
}

/* --- The work of a command ---------------------------------------------------------- */

static unsigned estimate_step(const struct lock_session *s)
{
    if (s == NULL) {
        return 0;
    }
    return MIN(s->count, REGISTRY_LOCKS_STEP);
}

/* An acquire also brings its client back. The items of a request are all of one node. */
static unsigned estimate_items(const struct registry *r, const struct command *c)
{
    struct command first;
    size_t at = 0;

    command_ops_next(&c->ops, &at, &first);
    if (!registry_locks_standing(r, first.node_id).is_away) {
        return c->ops.count;
    }
    return c->ops.count + estimate_step(locks_find_live(r->locks, first.node_id));
}

unsigned registry_locks_estimate(const struct registry *r, const struct command *c)
{
    unsigned tickets = 0;

    if (c->op == COMMAND_LOCKS) {
        return estimate_items(r, c);
    }
    if (command_family_of(c->op) == COMMAND_FAMILY_DRAIN && c->op != COMMAND_DRAIN_SET) {
        return REGISTRY_LOCKS_STEP;
    }
    /* A move may look at a whole queue. */
    if (c->op == COMMAND_LOCKS_STEER || (c->op == COMMAND_LOCKS_FORGET && c->name_len == 0)) {
        return REGISTRY_LOCKS_STEP;
    }
    if (c->op == COMMAND_LOCKS_END) {
        return estimate_step(locks_find_session(r->locks, c->node_id, c->session));
    }
    if (c->op == COMMAND_NODE_DOWN && locks_next_closing(r->locks, c->node_id, 0) != NULL) {
        tickets += REGISTRY_LOCKS_STEP;
    }
    if (c->op == COMMAND_NODE_DOWN || c->op == COMMAND_NODE_UP || c->op == COMMAND_LOCKS_BACK ||
        c->op == COMMAND_LOCKS_SKIP) {
        tickets += estimate_step(locks_find_live(r->locks, c->node_id));
    }
    return tickets;
}

/* --- Counters ---------------------------------------------------------------------- */

void registry_locks_get_stats(const struct registry *r, struct lock_stats *ret_stats)
{
    const struct list *closing = &r->locks->closing;
    const uint64_t *counts = r->locks->counts;
    struct lock_stats stats = r->locking.stats;

    stats.held = counts[LOCK_HOLDS];
    stats.waiting = counts[LOCK_WAITS] + counts[LOCK_PASSED] + counts[LOCK_WITHHELD];
    stats.blocking = counts[LOCK_LOST] + counts[LOCK_PLAIN_LOST] + counts[LOCK_STOPS];
    for (const struct list *at = closing->next; at != closing; at = at->next) {
        const struct lock_session *s = LIST_ENTRY((uintptr_t)at, struct lock_session, link);

        stats.held -= s->counts[LOCK_HOLDS];
        stats.waiting -= locks_count_waiters(s);
        if (s->terms.state == LOCK_SESSION_LINGERS) {
            stats.blocking += s->counts[LOCK_HOLDS] + s->counts[LOCK_PLAIN];
        } else {
            stats.blocking -=
                s->counts[LOCK_LOST] + s->counts[LOCK_PLAIN_LOST] + s->counts[LOCK_STOPS];
        }
    }
    *ret_stats = stats;
}

uint64_t registry_locks_sweeps(const struct registry *r)
{
    return r->locking.stats.sweeps;
}

uint64_t registry_locks_news(const struct registry *r)
{
    return r->locking.news_count;
}

uint64_t registry_locks_news_node(const struct registry *r, uint64_t number)
{
    CHECK(number < r->locking.news_count);
    return r->locking.news_nodes[number % REGISTRY_LOCKS_NEWS_MAX];
}
