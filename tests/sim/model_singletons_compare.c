/*
 * Compares the model's records of singletons with those of a registry.
 */
#include "model_singletons.h"

#include <inttypes.h>

#include "raft_fsm/registry/registry_singletons.h"
#include "world.h"

struct record_comparison {
    struct world *world;
    const struct history_name *name;
    uint64_t token; /* of the holder that is compared, or 0 */
};

static void expect(const struct record_comparison *c, const char *member, uint64_t recorded,
                   uint64_t modelled)
{
    if (recorded != modelled) {
        world_fail(c->world,
                   "the record of %.*s, token %" PRIu64 ": %s is %" PRIu64 ", and %" PRIu64
                   " in the model",
                   (int)c->name->len, c->name->name, c->token, member, recorded, modelled);
    }
}

static void compare_end(const struct record_comparison *c, const struct singleton_holder *s,
                        const struct model_holder *m)
{
    const struct model_report report = model_singletons_report(&s->report);

    expect(c, "cause", s->loss.cause, m->loss.cause);
    expect(c, "last_alive_ms", s->loss.last_alive_ms, m->loss.last_alive_ms);
    expect(c, "by", model_singletons_hash(s->by.at, s->by.len), m->loss.by);
    expect(c, "pause_reason", model_singletons_hash(s->pause_reason.at, s->pause_reason.len),
           m->pause_reason);
    expect(c, "outcome", report.outcome, m->report.outcome);
    expect(c, "has_duration", report.has_duration, m->report.has_duration);
    expect(c, "duration_ms", report.duration_ms, m->report.duration_ms);
    expect(c, "reason", report.reason, m->report.reason);
    expect(c, "has_worked", report.has_worked, m->report.has_worked);
    expect(c, "worked_ms", report.worked_ms, m->report.worked_ms);
}

static void compare_work(const struct record_comparison *c, const struct singleton_work *w,
                         const struct model_holder *m)
{
    expect(c, "kind", w->kind, m->kind);
    expect(c, "is_checked", w->is_checked, m->is_checked);
    expect(c, "is_awaited", w->is_awaited, m->is_awaited);
    expect(c, "begun_ms", w->begun_ms, m->begun_ms);
    expect(c, "finished_ms", w->finished_ms, m->finished_ms);
    expect(c, "passes", w->passes, m->passes);
    expect(c, "folded", w->folded, m->folded);
    expect(c, "first_start_ms", w->first_start_ms, m->first_start_ms);
    expect(c, "has_several_hosts", w->has_several_hosts, m->has_several_hosts);
    expect(c, "has_several_reasons", w->has_several_reasons, m->has_several_reasons);
}

static void compare_holder(const struct record_comparison *c, const struct singleton_holder *s,
                           const struct model_holder *m)
{
    expect(c, "token", s->token, m->token);
    expect(c, "node_id", s->node_id, m->node_id);
    expect(c, "process_id", s->process_id, m->process_id);
    expect(c, "incarnation", s->incarnation, m->incarnation);
    expect(c, "host", model_singletons_hash(s->host.at, s->host.len), m->host);
    expect(c, "pid", model_singletons_hash(s->pid.at, s->pid.len), m->pid);
    expect(c, "is_declared", s->is_declared, m->is_declared);
    expect(c, "held_before", s->held_before, m->held_before);
    expect(c, "start_ms", s->start_ms, m->start_ms);
    expect(c, "end_ms", s->end_ms, m->end_ms);
    compare_end(c, s, m);
    compare_work(c, &s->work, m);
}

static void compare_operations(const struct record_comparison *c, const struct singleton *s)
{
    const struct singleton_operations ops = registry_singletons_operations(s);

    expect(c, "the number of operations", ops.count, c->name->singleton.operations_count);
    for (unsigned i = 0; i < ops.count; i++) {
        const struct singleton_operation *op = &ops.at[i];
        const struct model_operation *m = &c->name->singleton.operations[i];

        expect(c, "an action", op->action, m->action);
        expect(c, "an action's time", op->time_ms, m->time_ms);
        expect(c, "an action's author", model_singletons_hash(op->by.at, op->by.len), m->by);
        expect(c, "an action's text", model_singletons_hash(op->text.at, op->text.len), m->text);
    }
}

static void compare_record(struct record_comparison *c, const struct singleton *s)
{
    const struct singleton_head *head = registry_singletons_head(s);
    const struct model_singleton *m = &c->name->singleton;

    expect(c, "count", head->count, m->count);
    for (unsigned i = 0; i < m->count && !c->world->failed; i++) {
        const struct singleton_holder holder = registry_singletons_holder(s, i);

        c->token = holder.token;
        compare_holder(c, &holder, &m->holders[i]);
    }
    c->token = 0;
    compare_operations(c, s);
    expect(c, "omitted", head->omitted, m->omitted);
    expect(c, "since_ms", head->since_ms, m->since_ms);
    expect(c, "last_success_ms", head->last_success_ms, m->last_success_ms);
    expect(c, "last_failure_ms", head->last_failure_ms, m->last_failure_ms);
}

void model_singletons_compare(struct history *h, const struct registry *r)
{
    uint64_t count = 0;

    for (size_t i = 0; i < h->names_count; i++) {
        const struct history_name *n = &h->names[i];
        const struct entry e = {.env_id = n->env_id, .name = n->name, .name_len = n->len};
        struct record_comparison c = {.world = h->world, .name = n};
        const struct singleton *s;

        if (!n->had_tickets && !n->singleton.exists) {
            continue;
        }
        s = registry_singletons_find(r, &e);
        expect(&c, "exists", s != NULL, n->singleton.exists);
        if (s != NULL) {
            compare_record(&c, s);
            count++;
        }
    }
    if (registry_singletons_count(r) != count) {
        world_fail(h->world, "a name that never was a lock has the record of a singleton");
    }
}
