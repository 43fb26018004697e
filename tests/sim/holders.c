#include "holders.h"

#include <inttypes.h>
#include <stdlib.h>

#include "base/mem.h"
#include "model.h"
#include "world.h"

void holders_fini(struct holders *k)
{
    free(k->rows);
}

struct holder *holders_add(struct world *w, const struct holder *made)
{
    struct holders *k = &w->holders;

    if (k->count == k->capacity) {
        k->capacity = 2 * k->capacity + 64;
        k->rows = mem_resize(k->rows, k->capacity, sizeof *k->rows);
    }
    k->rows[k->count] = *made;
    return &k->rows[k->count++];
}

struct holder *holders_find(struct world *w, uint64_t process_id)
{
    for (size_t i = w->holders.count; i > 0; i--) {
        if (w->holders.rows[i - 1].owner.process_id == process_id) {
            return &w->holders.rows[i - 1];
        }
    }
    return NULL;
}

/* --- The guarantees ---------------------------------------------------------------- */

/* The time of an earlier lease does not count: the node may have had a longer ttl in it. */
static bool is_protected(const struct holder *t)
{
    return t->granted != 0 && !t->stopped && !t->deleted && t->time.since_us > t->lease_us;
}

static void judge_overlap(struct world *w, const struct holder *t)
{
    if (is_protected(t) && t->followed_us != 0 && t->followed_us < t->time.until_us) {
        world_fail(w,
                   "two holders: node %" PRIu64 " may work with token %" PRIu64 " for %" PRIu64
                   " us after the next grant",
                   t->owner.node_id, t->granted, t->time.until_us - t->followed_us);
    }
}

void holders_granted(struct world *w, size_t name, const struct owner *owner)
{
    struct holder *next = holders_find(w, owner->process_id);

    w->seen[SEEN_LOCK_GRANTED]++;
    for (size_t i = 0; i < w->holders.count; i++) {
        struct holder *t = &w->holders.rows[i];

        if (t->name != name || t->granted == 0 || t->followed_us != 0) {
            continue;
        }
        if (t->granted >= owner->revision) {
            world_fail(w, "token %" PRIu64 " follows %" PRIu64, owner->revision, t->granted);
        }
        w->seen[SEEN_LOCK_OUTWAITED] += is_protected(t);
        t->followed_us = w->now_us;
        judge_overlap(w, t);
    }
    if (next == NULL) {
        world_fail(w, "a lock is granted that no client has asked for");
        return;
    }
    next->granted = owner->revision;
    next->lease_us = model_nodes_find(&w->history.nodes, owner->node_id)->began_us;
    next->followed_us = 0;
    next->deleted = false;
}

void holders_deleted(struct world *w, uint64_t node_id, uint64_t lease_us)
{
    for (size_t i = 0; i < w->holders.count; i++) {
        struct holder *t = &w->holders.rows[i];

        t->deleted |= t->owner.node_id == node_id && t->granted != 0 && t->lease_us == lease_us;
    }
}

/* --- What clients know -------------------------------------------------------------- */

/* Answers can overtake each other, so the state never goes back. */
void holders_learn(struct world *w, struct holder *t, enum holder_state state, uint64_t token)
{
    if (t->state == HOLDER_ASKED) {
        t->known_us = w->now_us;
    }
    if (state > t->state) {
        t->state = state;
        t->owner.revision = token;
    }
}

static bool is_wanted(const struct holder *t, uint64_t node_id)
{
    const bool is_open = t->state == HOLDER_WAITS || t->state == HOLDER_HOLDS;

    return t->owner.node_id == node_id && is_open && !t->stopped;
}

/* Whether the ticket had a grant in an earlier lease, of which its client has never heard. What is
 * proven now is a copy of the ticket, which does not prolong that grant. */
static bool has_missed_grant(const struct world *w, const struct holder *t)
{
    const struct model_node *n = model_nodes_find(&w->history.nodes, t->owner.node_id);

    return t->state == HOLDER_WAITS && t->granted != 0 && t->lease_us != n->began_us;
}

static void extend(struct world *w, struct holder *t, const struct holder_proof *p)
{
    if (has_missed_grant(w, t)) {
        return;
    }
    if (t->state == HOLDER_HOLDS) {
        const struct command name = model_name_command(&w->history, t->name);

        history_read(&w->history, &name, &t->owner, p->revision);
        w->seen[SEEN_LOCK_PROVEN] += p->time.until_us != 0;
    }
    if (p->time.until_us > t->time.until_us) {
        t->time = p->time;
        judge_overlap(w, t);
    }
}

bool holders_prove(struct world *w, const struct holder_proof *p, const struct lock_proof *numbers)
{
    struct lock_proof own = {.held = 0};

    for (size_t i = 0; i < w->holders.count; i++) {
        const struct holder *t = &w->holders.rows[i];

        if (is_wanted(t, p->node_id)) {
            own.held += t->state == HOLDER_HOLDS;
            own.waiting += t->state == HOLDER_WAITS;
            own.tokens += t->owner.revision;
        }
    }
    if (numbers->lost != 0 || numbers->held != own.held || numbers->waiting != own.waiting ||
        numbers->tokens != own.tokens) {
        return false;
    }
    for (size_t i = 0; i < w->holders.count; i++) {
        if (is_wanted(&w->holders.rows[i], p->node_id)) {
            extend(w, &w->holders.rows[i], p);
        }
    }
    return true;
}

static const struct lock_info *find_listed(const struct service_locks *page, const struct holder *t)
{
    for (unsigned i = 0; i < page->count; i++) {
        if (page->at[i].entry.owner.process_id == t->owner.process_id) {
            return &page->at[i];
        }
    }
    return NULL;
}

static void take_listed(struct world *w, struct holder *t, const struct lock_info *info,
                        const struct holder_proof *p)
{
    const uint64_t token = info->entry.owner.revision;

    /* A late copy of an acquire can bring a ticket back. The client has to release it again. */
    if (t->state == HOLDER_GONE) {
        t->state = HOLDER_LOST;
        return;
    }
    if (info->state == LOCK_STATE_LOST) {
        holders_learn(w, t, HOLDER_LOST, token);
    } else {
        holders_learn(w, t, token != 0 ? HOLDER_HOLDS : HOLDER_WAITS, token);
    }
    if (is_wanted(t, p->node_id) && t->owner.revision == token) {
        extend(w, t, p);
    }
}

void holders_listed(struct world *w, const struct holder_proof *p, const struct service_locks *page,
                    bool is_whole)
{
    for (size_t i = 0; i < w->holders.count; i++) {
        struct holder *t = &w->holders.rows[i];
        const struct lock_info *info = find_listed(page, t);

        if (info != NULL) {
            take_listed(w, t, info, p);
        } else if (is_whole && is_wanted(t, p->node_id) && t->known_us < p->asked_us) {
            t->state = t->state == HOLDER_HOLDS ? HOLDER_LOST : HOLDER_GONE;
        }
    }
}
