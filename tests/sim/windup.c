#include "windup.h"

#include <inttypes.h>

#include "clients.h"
#include "node.h"
#include "world.h"

enum {
    TURN_MS = 20,
    TIMEOUT_MS = 3000,
    POLL_MS = 30000,
    PATIENCE_MS = 500,
    PATIENCE_HOPS = 16, /* a read, a forwarded write and another read, with time to spare */
};

static bool is_waiting(const struct model_lock *t)
{
    return t->state == MODEL_LOCK_WAITING;
}

static bool is_owed(const struct model_lock *t)
{
    return t->away || !is_waiting(t);
}

/* Whether the present lease of the node has such a ticket. */
static bool has(const struct world *w, uint64_t node_id, bool (*is)(const struct model_lock *t))
{
    for (size_t i = 0; i < w->history.locks.count; i++) {
        const struct model_lock *t = &w->history.locks.rows[i];

        if (t->owner.node_id == node_id && !t->plain && !t->expiring && is(t)) {
            return true;
        }
    }
    return false;
}

static void judge_poll(struct world *w, struct windup_session *s, uint64_t node_id)
{
    const struct world_tuning *t = &w->tuning;
    const uint64_t hop_us = t->latency_us + t->jitter_us + t->disk_us;

    if (!has(w, node_id, is_owed)) {
        s->owed_us = 0;
    } else if (s->owed_us == 0) {
        s->owed_us = w->now_us;
    } else if (w->now_us > s->owed_us + MS(PATIENCE_MS) + PATIENCE_HOPS * hop_us) {
        world_fail(w, "node %" PRIu64 " polls, but is passed over or not told of its lock",
                   node_id);
    }
}

static struct holder *find_unwanted(struct world *w, uint64_t node_id)
{
    for (size_t i = 0; i < w->holders.count; i++) {
        struct holder *t = &w->holders.rows[i];
        const bool waits = t->state == HOLDER_WAITS && !t->stopped;

        if (t->owner.node_id == node_id && t->state != HOLDER_GONE && !waits) {
            return t;
        }
    }
    return NULL;
}

/* A poll follows only a list, which tells it what is news. False: the session has finished. */
static bool fill_next(struct client_call *c, struct windup_session *s, uint64_t node_id)
{
    struct world *w = c->node->world;
    struct holder *unwanted = find_unwanted(w, node_id);

    if (unwanted != NULL) {
        s->step = WINDUP_RELEASES;
        clients_locks_fill_release(c, unwanted);
    } else if (!has(w, node_id, is_waiting) && !has(w, node_id, is_owed)) {
        return false;
    } else if (s->step == WINDUP_LISTS && s->err == ERR_OK) {
        s->step = WINDUP_POLLS;
        clients_locks_fill_poll(c, node_id, POLL_MS);
    } else {
        w->seen[SEEN_LOCK_WOKEN] += s->step == WINDUP_POLLS && has(w, node_id, is_owed);
        s->step = WINDUP_LISTS;
        clients_locks_fill_list(c, node_id, 0);
    }
    return true;
}

/* Returns NULL if the replica that was drawn takes no requests. */
static struct client_call *call_some_replica(struct world *w)
{
    struct node *n = &w->nodes[rng_below(&w->rng, w->size)];

    if (!operator_is_member(w, n) || !n->up || n->closing || node_paused(n)) {
        return NULL;
    }
    return clients_call(n, TIMEOUT_MS);
}

static void resume_next(struct world *w)
{
    struct client_call *c;
    size_t name;

    if (!w->windup.may_resume || !model_steering_find_paused(&w->history, &name)) {
        return;
    }
    c = call_some_replica(w);
    if (c == NULL) {
        return;
    }
    w->seen[SEEN_RESUMED_AT_END]++;
    w->windup.may_resume = false;
    c->ret_done = &w->windup.may_resume;
    clients_locks_fill_steering(c, name, SINGLETON_RESUME);
    clients_submit(c);
}

static void go_on(struct world *w, struct windup_session *s, uint64_t node_id)
{
    struct client_call *c = call_some_replica(w);

    if (c == NULL) {
        return;
    }
    if (!fill_next(c, s, node_id)) {
        clients_drop(c);
        return;
    }
    s->done = false;
    s->owed_us = 0;
    c->ret_done = &s->done;
    c->ret_err = &s->err;
    clients_submit(c);
}

static void on_turn(struct world *w, struct node *n, void *data)
{
    (void)n;
    (void)data;
    if (w->windup.ended) {
        return;
    }
    for (unsigned i = 0; i < CLIENTS_SESSIONS; i++) {
        struct windup_session *s = &w->windup.at[i];
        const uint64_t node_id = clients_locks_nodes[i];

        if (w->now_us < w->clients.sessions[i].silent_until_us) {
            continue;
        }
        if (s->step == WINDUP_NONE || s->done) {
            go_on(w, s, node_id);
        } else if (s->step == WINDUP_POLLS) {
            judge_poll(w, s, node_id);
        }
    }
    resume_next(w);
    world_after(w, MS(TURN_MS), on_turn, NULL);
}

void windup_begin(struct world *w)
{
    w->windup.may_resume = true;
    world_after(w, 1, on_turn, NULL);
}

void windup_end(struct world *w)
{
    w->windup.ended = true;
    for (struct list *at = w->clients.open.next; at != &w->clients.open; at = at->next) {
        atomic_store(&LIST_ENTRY(at, struct client_call, link)->request.gone, true);
    }
}
