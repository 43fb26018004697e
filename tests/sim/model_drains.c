#include "model_drains.h"

#include <inttypes.h>
#include <stdio.h>

#include "base/check.h"
#include "model.h"
#include "raft_fsm/registry/registry_drains.h"
#include "raft_fsm/registry/registry_nesting.h"
#include "world.h"

static uint64_t hash_drain_text(struct singleton_text text)
{
    return model_singletons_hash(text.at, text.len);
}

static struct model_drain *find_model_drain(struct history *h, const struct drain_key *key)
{
    const bool is_personal = h->drains.are_safe && key->reason.len == 0;

    for (size_t i = 0; i < h->drains.count; i++) {
        struct model_drain *d = &h->drains.rows[i];

        if (is_personal && d->by != h->singletons.author) {
            continue;
        }
        if (d->host == hash_drain_text(key->host) && d->reason == hash_drain_text(key->reason)) {
            return d;
        }
    }
    return NULL;
}

static struct model_drain *find_drain_of_host(struct history *h, struct singleton_text host)
{
    for (size_t i = 0; i < h->drains.count; i++) {
        if (h->drains.rows[i].host == hash_drain_text(host)) {
            return &h->drains.rows[i];
        }
    }
    return NULL;
}

/* --- The majority ---------------------------------------------------------------------- */

struct singleton_text model_drains_host_of(uint64_t id)
{
    return (struct singleton_text){&"abc"[(id - 1) % 3], 1};
}

static unsigned read_voters(const struct command_drain *wish, struct drain_voter *ret_voters)
{
    unsigned count = 0;
    struct cursor in;

    cursor_init(&in, wish->voters.bytes, wish->voters.len);
    while (cursor_left(&in) > 0) {
        ret_voters[count] = (struct drain_voter){.id = 0};
        command_drain_code_voter(codec_reader(&in), &ret_voters[count++]);
    }
    return count;
}

static bool is_checked(struct history *h, const struct command_drain *wish)
{
    if (!h->drains.are_safe || wish->voters.len == 0 || wish->check == DRAIN_CHECK_NEVER) {
        return false;
    }
    return wish->check == DRAIN_CHECK_ALWAYS || find_model_drain(h, &wish->key) == NULL;
}

void model_drains_check_majority(struct history *h, const struct command *c,
                                 const struct verdict *given)
{
    struct drain_voter voters[DRAIN_VOTERS_MAX];
    unsigned count, elsewhere = 0, undrained = 0;

    if (c->op != COMMAND_DRAIN_SET || !given->changed || given->replayed ||
        !is_checked(h, &c->drain)) {
        return;
    }
    count = read_voters(&c->drain, voters);
    for (unsigned i = 0; i < count; i++) {
        const struct singleton_text host = model_drains_host_of(voters[i].id);

        if (!singleton_text_equals(host, c->drain.key.host)) {
            elsewhere++;
            undrained += find_drain_of_host(h, host) == NULL;
        }
    }
    if (elsewhere < count && 2 * elsewhere > count && 2 * undrained <= count) {
        world_fail(h->world, "drains together cost the majority: %u of %u voters remain", undrained,
                   count);
    }
}

static struct verdict judge_model_majority(struct history *h, const struct command_drain *wish)
{
    struct drain_voter voters[DRAIN_VOTERS_MAX];
    const unsigned count = read_voters(wish, voters);
    unsigned here = 0, elsewhere = 0, drained = 0, ready = 0;

    for (unsigned i = 0; i < count; i++) {
        if (singleton_text_equals(voters[i].host, wish->key.host)) {
            here++;
        } else if (voters[i].host.len > 0) {
            const bool is_drained = find_drain_of_host(h, voters[i].host) != NULL;

            elsewhere++;
            drained += is_drained;
            ready += !is_drained && voters[i].state == DRAIN_VOTER_READY;
        }
    }
    if (here == count) {
        return (struct verdict){.majority.outcome = VERDICT_MAJORITY_IMPOSSIBLE};
    }
    if (elsewhere == count || 2 * ready > count) {
        h->world->seen[SEEN_DRAIN_CHECKED]++;
        return (struct verdict){.majority.outcome = VERDICT_MAJORITY_KEPT};
    }
    h->world->seen[drained > 0 ? SEEN_DRAIN_SECOND : SEEN_DRAIN_UNFIT]++;
    return (struct verdict){.err = ERR_MAJORITY_AT_RISK,
                            .majority.outcome = VERDICT_MAJORITY_AT_RISK};
}

/* --- Waiters and commands ---------------------------------------------------------------- */

size_t model_drains_name_parent(const struct history *h, const struct model_lock *t,
                                char ret_text[MODEL_DRAINS_PARENT_MAX])
{
    const struct history_name *name = &h->names[t->name];

    return (size_t)snprintf(ret_text, MODEL_DRAINS_PARENT_MAX, "%" PRIu64 ":%" PRIu64 ":%.*s",
                            name->env_id, t->owner.revision, (int)name->len, name->name);
}

bool model_drains_works(const struct history *h, const struct model_lock *t)
{
    const struct model_singleton *s = &h->names[t->name].singleton;

    if (t->state != MODEL_LOCK_HELD || t->plain || t->expiring) {
        return false;
    }
    return s->exists && s->count > 0 && s->holders[s->count - 1].finished_ms == 0;
}

/* Whether the lease has inherited the lock of a job on its host, through up to `depth` locks. */
static bool is_part_of_job(const struct history *h, const struct model_node *n, unsigned depth)
{
    for (size_t i = 0; i < h->locks.count && n->parent != 0 && depth > 0; i++) {
        const struct model_lock *t = &h->locks.rows[i];
        const struct model_node *outer = model_nodes_find(&h->nodes, t->owner.node_id);
        char text[MODEL_DRAINS_PARENT_MAX];
        enum singleton_kind role = t->traits.role;

        if (!model_drains_works(h, t) || outer->host != n->host ||
            model_singletons_hash(text, model_drains_name_parent(h, t, text)) != n->parent) {
            continue;
        }
        if (role == SINGLETON_NO_KIND) {
            role = outer->kind;
        }
        if (role == SINGLETON_NO_KIND) {
            return is_part_of_job(h, outer, depth - 1);
        }
        return role == SINGLETON_JOB;
    }
    return false;
}

static bool is_spared(const struct history *h, const struct model_lock *t,
                      const struct model_node *n)
{
    const bool is_service = n->kind == SINGLETON_SERVICE || t->traits.role == SINGLETON_SERVICE;

    if (!h->singletons.has_nesting || is_service ||
        !is_part_of_job(h, n, REGISTRY_NESTING_DEPTH_MAX)) {
        return false;
    }
    h->world->seen[SEEN_NESTED_SPARED]++;
    return true;
}

bool model_drains_have_host(const struct history *h, uint64_t host)
{
    for (size_t i = 0; i < h->drains.count; i++) {
        if (h->drains.rows[i].host == host) {
            return true;
        }
    }
    return false;
}

bool model_drains_cover(const struct history *h, const struct model_lock *t)
{
    const struct model_node *n;

    if (t->state != MODEL_LOCK_WAITING || t->expiring) {
        return false;
    }
    n = model_nodes_find(&h->nodes, t->owner.node_id);
    if (!n->leads && t->traits.role == SINGLETON_NO_KIND) {
        return false;
    }
    return model_drains_have_host(h, n->host);
}

bool model_drains_withhold(const struct history *h, const struct model_lock *t)
{
    return model_drains_cover(h, t) &&
           !is_spared(h, t, model_nodes_find(&h->nodes, t->owner.node_id));
}

static bool can_return(struct history *h, const struct model_lock *t)
{
    const struct command name = model_name_command(h, t->name);

    if (!t->withheld || t->expiring || model_drains_withhold(h, t)) {
        return false;
    }
    return !model_claims_claimed(&h->claims, &name);
}

bool model_drains_are_over(struct history *h)
{
    for (size_t i = 0; i < h->locks.count; i++) {
        if (can_return(h, &h->locks.rows[i])) {
            return false;
        }
    }
    return h->drains.count == 0;
}

static void return_waiters(struct history *h, unsigned event)
{
    for (size_t i = 0; i < h->locks.count; i++) {
        struct model_lock *t = &h->locks.rows[i];

        if (can_return(h, t)) {
            h->world->seen[event]++;
            t->withheld = false;
        }
    }
}

static struct verdict set_model_drain(struct history *h, const struct command_drain *wish)
{
    struct model_drain *d = find_model_drain(h, &wish->key);
    struct verdict v = {.created = d == NULL, .changed = true, .has_owner = true};

    if (d == NULL && wish->must_exist) {
        return (struct verdict){.err = ERR_DRAIN_NOT_FOUND};
    }
    if (is_checked(h, wish)) {
        const struct verdict judged = judge_model_majority(h, wish);

        if (judged.err != ERR_OK) {
            return judged;
        }
        v.majority = judged.majority;
    }
    if (d == NULL) {
        CHECK(h->drains.count < MODEL_DRAINS_MAX);
        d = &h->drains.rows[h->drains.count++];
        *d = (struct model_drain){.host = hash_drain_text(wish->key.host),
                                  .reason = hash_drain_text(wish->key.reason),
                                  .since_ms = wish->time_ms};
    }
    h->world->seen[v.created ? SEEN_DRAIN_BEGUN : SEEN_DRAIN_RENEWED]++;
    d->by = h->singletons.author;
    d->revision = ++h->revision;
    d->until_ms = wish->time_ms + wish->ttl_ms;
    d->ttl_ms = (uint32_t)wish->ttl_ms;
    d->set_us = h->world->now_us;
    v.owner = (struct owner){d->since_ms, d->until_ms, d->revision};
    return v;
}

static struct model_drain *find_expired(struct history *h, uint64_t revision)
{
    struct world *w = h->world;

    for (size_t i = 0; i < h->drains.count; i++) {
        struct model_drain *d = &h->drains.rows[i];

        if (d->revision != revision) {
            continue;
        }
        if (w->now_us < d->set_us + model_nodes_sure_us(w, d->ttl_ms)) {
            world_fail(w, "a drain of %" PRIu32 " ms expires after %" PRIu64 " us", d->ttl_ms,
                       w->now_us - d->set_us);
        }
        w->seen[SEEN_DRAIN_EXPIRED]++;
        return d;
    }
    return NULL;
}

/* `d` may be NULL. */
static struct verdict end_model_drain(struct history *h, struct model_drain *d)
{
    if (d == NULL) {
        return (struct verdict){.changed = false};
    }
    *d = h->drains.rows[--h->drains.count];
    h->revision++;
    return_waiters(h, SEEN_WITHHELD_RETURNED);
    return (struct verdict){.changed = true};
}

struct verdict model_drains_apply(struct history *h, const struct command *c)
{
    struct verdict v = {.err = ERR_OK};

    if (!h->drains.enabled) {
        world_fail(h->world, "the log has a drain before its feature level");
    } else if (c->op == COMMAND_DRAIN_SET) {
        v = set_model_drain(h, &c->drain);
    } else if (c->op == COMMAND_DRAIN_END) {
        v = end_model_drain(h, find_model_drain(h, &c->drain.key));
    } else if (c->op == COMMAND_DRAIN_END_ALL) {
        while (find_drain_of_host(h, c->drain.key.host) != NULL) {
            h->world->seen[SEEN_DRAINS_ENDED_TOGETHER] += v.changed;
            v = end_model_drain(h, find_drain_of_host(h, c->drain.key.host));
        }
    } else if (c->op == COMMAND_DRAIN_EXPIRE) {
        v = end_model_drain(h, find_expired(h, c->drain_revision));
    } else {
        return_waiters(h, SEEN_WITHHELD_WOKEN);
    }
    v.revision = h->revision;
    return v;
}

static bool is_same_drain(const struct host_drain *d, const struct model_drain *m)
{
    const struct drain_key key = drain_key_of(d);

    return hash_drain_text(key.host) == m->host && hash_drain_text(key.reason) == m->reason &&
           d->revision == m->revision && d->since_ms == m->since_ms && d->until_ms == m->until_ms &&
           hash_drain_text(drain_by(d)) == m->by;
}

void model_drains_compare(struct history *h, const struct registry *r)
{
    const struct drain_span all = registry_drains_list(r, (struct singleton_text){.len = 0});
    bool is_same = all.count == h->drains.count;

    for (unsigned i = 0; i < all.count && is_same; i++) {
        is_same = false;
        for (size_t j = 0; j < h->drains.count; j++) {
            is_same |= is_same_drain(&all.at[i], &h->drains.rows[j]);
        }
    }
    if (!is_same) {
        world_fail(h->world, "the drains differ from the model");
    }
}
