#include "raft_fsm/registry/registry_drains.h"

#include "raft_fsm/commands/command.h"
#include "raft_fsm/locks/ticket_key.h"
#include "raft_fsm/registry/registry_internal.h"
#include "raft_fsm/registry/registry_majority.h"
#include "raft_fsm/registry/registry_nesting.h"
#include "raft_fsm/registry/registry_singletons.h"
#include "raft_fsm/state/history.h"

struct drain_span registry_drains_list(const struct registry *r, struct singleton_text host)
{
    if (host.len > 0) {
        return drains_of_host(&r->drains, host);
    }
    return (struct drain_span){r->drains.at, r->drains.count};
}

bool registry_drains_keep_majority(const struct registry *r, const struct command_drain *wish)
{
    struct verdict v = {.err = ERR_OK};

    registry_majority_judge(&r->drains, wish, &v);
    const bool is_kept = v.err == ERR_OK;

    verdict_clear(&v);
    return is_kept;
}

/* --- Drained waiters ---------------------------------------------------------------- */

/* Which waiters of a node are drained. */
enum drain_reach { REACHES_NONE, REACHES_SERVICES, REACHES_ROLES, REACHES_ALL };

static enum drain_reach find_reach(const struct registry *r, uint64_t node_id, bool spares_jobs)
{
    const struct singleton_place place = registry_recording_place(r, node_id);

    if (!drains_have_host(&r->drains, place.host)) {
        return REACHES_NONE;
    }
    if (spares_jobs && registry_nesting_has_lease(r, &place)) {
        return REACHES_SERVICES;
    }
    return place.is_declared ? REACHES_ALL : REACHES_ROLES;
}

static bool is_reached(enum drain_reach reach, const struct lock *l)
{
    switch (reach) {
    case REACHES_NONE:
        return false;
    case REACHES_SERVICES:
        return l->traits.role == SINGLETON_SERVICE;
    case REACHES_ROLES:
        return l->traits.role != SINGLETON_NO_KIND;
    case REACHES_ALL:
        break;
    }
    return true;
}

static bool is_covered(const struct registry *r, const struct lock *l, bool spares_jobs)
{
    if (r->drains.count == 0 || !lock_is_waiter(l) || !lock_is_live(l)) {
        return false;
    }
    return is_reached(find_reach(r, l->record.node_id, spares_jobs), l);
}

bool registry_drains_cover(const struct registry *r, const struct lock *l)
{
    return is_covered(r, l, false);
}

bool registry_drains_withhold(const struct registry *r, const struct lock *l)
{
    return is_covered(r, l, true);
}

bool registry_drains_deny(const struct registry *r, const struct lock *l)
{
    struct record_key name;
    struct owner owner;

    if (!registry_drains_withhold(r, l)) {
        return false;
    }
    name = ticket_key_name(&l->record);
    if (registry_find(r, name.env_id, name.name, name.name_len, &owner)) {
        return false;
    }
    return registry_locks_queue(r, &name).formers == 0 && pauses_find(&r->pauses, &name) == NULL;
}

/* --- Waking ------------------------------------------------------------------------- */

/* Some withheld tickets that can return to their queues. */
struct waking {
    struct lock *at[REGISTRY_LOCKS_STEP];
    unsigned count;
    unsigned count_max;
};

static void find_wakeable_of(const struct registry *r, const struct lock_session *s,
                             struct waking *w)
{
    const enum drain_reach reach = find_reach(r, s->terms.node_id, true);

    if (reach == REACHES_ALL) {
        return;
    }
    for (struct list *at = s->withheld.next; at != &s->withheld; at = at->next) {
        struct lock *l = LIST_ENTRY(at, struct lock, passed_link);
        const struct record_key name = ticket_key_name(&l->record);

        if (w->count == w->count_max) {
            return;
        }
        /* A grant would end the claim while its node starts a process. */
        if (!is_reached(reach, l) && !claims_claimed(&r->claims, &name)) {
            w->at[w->count++] = l;
        }
    }
}

static void find_wakeable(const struct registry *r, unsigned count_max, struct waking *ret_waking)
{
    ret_waking->count = 0;
    ret_waking->count_max = count_max;
    if (r->locks->counts[LOCK_WITHHELD] == 0) {
        return;
    }
    for (unsigned i = 0; i < r->locks->sessions_count && ret_waking->count < count_max; i++) {
        const struct lock_session *s = r->locks->sessions[i];

        if (s->counts[LOCK_WITHHELD] > 0 && s->terms.state == LOCK_SESSION_LIVE) {
            find_wakeable_of(r, s, ret_waking);
        }
    }
}

bool registry_drains_can_wake(const struct registry *r)
{
    struct waking w;

    find_wakeable(r, 1, &w);
    return w.count > 0;
}

static void wake_withheld(struct registry *r)
{
    struct waking w;

    find_wakeable(r, REGISTRY_LOCKS_STEP, &w);
    for (unsigned i = 0; i < w.count; i++) {
        const struct record_key name = ticket_key_name(&w.at[i]->record);

        registry_locks_touch(r, &name);
        registry_locks_set_stage(r, w.at[i], LOCK_WAITS);
    }
}

/* --- The commands -------------------------------------------------------------------- */

static void count_drain_change(struct registry *r, enum history_kind kind,
                               const struct host_drain *d, struct verdict *v)
{
    const struct drain_key key = drain_key_of(d);

    r->revision++;
    v->changed = true;
    if (r->history != NULL) {
        history_drain(r->history, kind, &key, d->until_ms, r->revision);
    }
}

/* Returns the drain that the present command means by this key, or NULL. */
static const struct host_drain *find_meant_drain(const struct registry *r,
                                                 const struct drain_key *key)
{
    const struct drain_span of_host = drains_of_host(&r->drains, key->host);
    struct singleton_text by = registry_recording_token(r);

    if (!registry_has(r, FEATURE_OWN_DRAINS) && of_host.count > 0) {
        by = drain_by(of_host.at); /* all tokens share the drain without a reason, which is first */
    }
    return drains_find(&r->drains, key, by);
}

static bool must_keep_majority(const struct registry *r, const struct command_drain *wish,
                               bool is_new)
{
    if (!registry_has(r, FEATURE_SAFE_DRAINS) || wish->voters.len == 0) {
        return false;
    }
    return wish->check == DRAIN_CHECK_ALWAYS || (wish->check == DRAIN_CHECK_IF_NEW && is_new);
}

static void set_drain(struct registry *r, const struct command_drain *wish, struct verdict *v)
{
    const struct host_drain *earlier = find_meant_drain(r, &wish->key);
    struct host_drain made = drains_make(&wish->key, registry_recording_token(r));

    if (earlier == NULL && wish->must_exist) {
        v->err = ERR_DRAIN_NOT_FOUND;
        return;
    }
    if (earlier == NULL && r->drains.count == DRAINS_MAX) {
        v->err = ERR_TOO_MANY_DRAINS;
        return;
    }
    if (must_keep_majority(r, wish, earlier == NULL)) {
        registry_majority_judge(&r->drains, wish, v);
    }
    if (v->err != ERR_OK) {
        return;
    }
    made.revision = r->revision + 1;
    made.since_ms = earlier != NULL ? earlier->since_ms : wish->time_ms;
    made.until_ms = wish->time_ms + wish->ttl_ms;
    made.ttl_ms = wish->ttl_ms;
    v->created = earlier == NULL;
    if (earlier != NULL) {
        drains_remove(&r->drains, earlier); /* its `by` may differ */
    }
    drains_set(&r->drains, &made);
    count_drain_change(r, HISTORY_DRAIN, &made, v);
    v->has_owner = true;
    v->owner = (struct owner){made.since_ms, made.until_ms, made.revision};
}

/* `d` may be NULL. */
static void end_drain(struct registry *r, const struct host_drain *d, struct verdict *v)
{
    if (d == NULL) {
        return;
    }
    count_drain_change(r, HISTORY_UNDRAIN, d, v);
    drains_remove(&r->drains, d);
    wake_withheld(r);
}

static void end_all_drains(struct registry *r, struct singleton_text host, struct verdict *v)
{
    const struct drain_span span = drains_of_host(&r->drains, host);

    if (!registry_has(r, FEATURE_OWN_DRAINS)) {
        v->err = ERR_PRECONDITION_FAILED;
        return;
    }
    if (r->revision >= UINT64_MAX - span.count) {
        v->err = ERR_REVISION_EXHAUSTED;
        return;
    }
    /* Each removal moves the next drain to span.at. Only the last one can wake a waiter. */
    for (unsigned i = 1; i < span.count; i++) {
        count_drain_change(r, HISTORY_UNDRAIN, span.at, v);
        drains_remove(&r->drains, span.at);
    }
    end_drain(r, span.at, v);
}

static const struct host_drain *find_by_revision(const struct drains *t, uint64_t revision)
{
    for (unsigned i = 0; i < t->count; i++) {
        if (t->at[i].revision == revision) {
            return &t->at[i];
        }
    }
    return NULL;
}

void registry_drains_apply(struct registry *r, const struct command *c, struct verdict *v)
{
    if (!registry_has(r, FEATURE_DRAINS)) {
        v->err = ERR_PRECONDITION_FAILED;
    } else if (r->revision >= UINT64_MAX - 1) {
        v->err = ERR_REVISION_EXHAUSTED;
    } else if (c->op == COMMAND_DRAIN_SET) {
        set_drain(r, &c->drain, v);
    } else if (c->op == COMMAND_DRAIN_END) {
        end_drain(r, find_meant_drain(r, &c->drain.key), v);
    } else if (c->op == COMMAND_DRAIN_END_ALL) {
        end_all_drains(r, c->drain.key.host, v);
    } else if (c->op == COMMAND_DRAIN_EXPIRE) {
        end_drain(r, find_by_revision(&r->drains, c->drain_revision), v);
    } else {
        wake_withheld(r);
    }
}
