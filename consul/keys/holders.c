/* Finds "orphans": keys whose note, the value with their flags and holder, shows a session that no
 * longer holds them. Releases or deletes ("settles") them, and restores lost notes. */
#include "consul/keys/holders.h"

#include <string.h>

#include "base/clock.h"
#include "consul/sessions/session.h"
#include "consul/store/plan.h"
#include "consul/store/records.h"
#include "consul/task/task.h"

enum { LIMITING_MS = 1000 };

/* A live session must also have the key's name, or it would not exclude callsign's own locks. */
static bool is_orphan(struct task *t, const struct pair *p, const struct records_list *names)
{
    const struct records_item *session = records_find(names, session_name(t, p->session));
    const struct records_item *key = records_find(names, p->key);
    const struct session_nodes nodes = session_nodes(p->session);

    /* The names may be from a replica that has not seen the acquisition. */
    if (t->is_stale && names->first_revision < p->note_revision) {
        return false;
    }
    if (session == NULL || key == NULL) {
        return true;
    }
    return session->node_id != nodes.own || key->node_id != nodes.holder;
}

struct pair_selection holders_find_orphans(struct task *t, struct pair_selection s)
{
    const char **names = task_alloc(t, 2 * s.count * sizeof(*names));
    struct records_query query = {.kind = RECORDS_NAMES, .keys = names};
    struct pair_selection orphans = {.count = 0};
    struct records_list found;

    for (size_t i = 0; i < s.count; i++) {
        if (pair_is_held(s.pairs[i])) {
            names[query.count++] = s.pairs[i]->key;
            names[query.count++] = session_name(t, s.pairs[i]->session);
        }
    }
    if (!records_read_all(t, &query, &found)) {
        return orphans;
    }
    for (size_t i = 0; i < s.count; i++) {
        if (pair_is_held(s.pairs[i]) && is_orphan(t, s.pairs[i], &found)) {
            pair_select(t, &orphans, s.pairs[i]);
        }
    }
    return orphans;
}

/* Deletes or releases the key. Its name stays until the lock delay is over. */
static void plan_settlement(struct plan_batch *plan, const struct pair *p)
{
    struct callsign_op *op = plan_check(plan, p->key, p->value_revision);
    struct pair settled = *p;

    settled.session = "";
    if (p->ephemeral) {
        settled = pair_absent(p->key);
        plan_write(op, NULL, 0);
        plan_remove_parts(plan, p);
    }
    op = plan_check(plan, pair_note_key(plan->task, p->key), p->note_revision);
    plan_write_string(op, pair_pad_note(plan->task, p, &settled, 0));
}

/* Plans as many of the first pairs as fit in one batch, and returns their number. */
static size_t plan_settlements(struct plan_batch *plan, struct pair_selection s)
{
    for (size_t i = 0; i < s.count; i++) {
        const size_t ops = plan->count;

        plan_settlement(plan, s.pairs[i]);
        if (!plan_is_small(plan)) {
            plan->count = ops;
            return i;
        }
    }
    return s.count;
}

/* Shortens the leases that carry the lock delays, which a new leader would restart in full. This is
 * only a precaution, so it never fails the task, and stops after LIMITING_MS. A client that tries
 * to acquire the key does the same. */
static void limit_delays(const struct task *t, struct pair_selection settled)
{
    const char *previous = "";
    struct task side;

    task_init(&side, t->store);
    side.deadline_ms = clock_now_ms() + LIMITING_MS;
    for (size_t i = 0; i < settled.count && !side.failed; i++) {
        if (strcmp(previous, settled.pairs[i]->session) != 0) {
            previous = settled.pairs[i]->session;
            session_limit_delay(&side, previous);
        }
    }
    task_fini(&side);
}

void holders_settle(struct task *t, struct pair_selection orphans)
{
    struct pair_selection settled = {.count = 0};

    while (orphans.count > 0) {
        struct plan_batch plan = {.task = t};
        const size_t count = plan_settlements(&plan, orphans);
        const enum plan_result result = plan_send(&plan);

        if (result == PLAN_FAILED) {
            return;
        }
        for (size_t i = 0; result == PLAN_APPLIED && i < count; i++) {
            pair_select(t, &settled, orphans.pairs[i]);
        }
        task_extend(t);
        orphans.pairs += count;
        orphans.count -= count;
    }
    limit_delays(t, settled);
    task_extend(t);
}

static void reconcile_key(struct task *t, const struct pair *p, const struct session *s,
                          uint64_t flags)
{
    const uint64_t holder = session_nodes(s->id).holder;
    struct plan_batch plan = {.task = t};
    struct callsign_op *note;
    struct pair held = *p;

    session_plan_names(&plan, CALLSIGN_OP_GET, s->id);
    plan_name(&plan, p->exists ? CALLSIGN_OP_GET : CALLSIGN_OP_REMOVE, p->key, holder);
    (void)plan_check(&plan, p->key, p->value_revision);
    note = plan_check(&plan, pair_note_key(t, p->key), p->note_revision);
    if (p->exists) {
        held.session = s->id;
        held.ephemeral = s->ephemeral;
        held.lock_index++;
        if (held.flags == 0) {
            held.flags = flags; /* clients refuse a lock that lacks their flags */
        }
        plan_write_string(note, pair_format_note(t, &held));
    }
    (void)plan_send(&plan);
}

bool holders_repair(struct task *t, const struct pair *p, uint64_t flags)
{
    const struct records_query query = {.kind = RECORDS_NAMES, .keys = &p->key, .count = 1};
    struct records_list found;
    struct session s;
    const char *id;

    if (!records_read(t, &query, &found) || found.count == 0) {
        return false;
    }
    id = session_of_holder(t, found.items[0].node_id);
    if (session_find(t, id, &s) != SESSION_LIVE) {
        session_limit_delay(t, id);
        return false;
    }
    reconcile_key(t, p, &s, flags);
    return true;
}
