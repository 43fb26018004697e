/* COMMAND_LOCKS_FORGET: removes the past from the records of singletons. */
#include "raft_fsm/registry/registry_recording.h"

#include "raft_fsm/commands/command.h"
#include "raft_fsm/registry/registry_internal.h"

static bool has_past(const struct singleton *s)
{
    return !singletons_is_held(s) || s->head.count > 1 || s->head.omitted > 0 ||
           s->operations != NULL;
}

static void forget_past(struct registry *r, struct singleton *s)
{
    if (!singletons_is_held(s)) {
        singletons_remove(&r->singletons, s);
        return;
    }
    s = singletons_edit(&r->singletons, s);
    singletons_trim(&r->singletons, s);
    singletons_set_operations(&r->singletons, s, &(struct singleton_operations){.count = 0});
    s->head.since_ms = singletons_holder(s, 0).start_ms;
    s->head.last_success_ms = 0;
    s->head.last_failure_ms = 0;
    s->head.omitted = 0;
    singletons_settle(&r->singletons);
}

void registry_recording_forget(struct registry *r, const struct command *c, struct verdict *v)
{
    struct singleton *s;

    if (c->name_len > 0) {
        s = singletons_find(&r->singletons, &(struct record_key){c->env_id, c->name, c->name_len});
        if (s != NULL && has_past(s)) {
            forget_past(r, s);
            v->removed = 1;
        }
        return;
    }
    while (v->removed < REGISTRY_LOCKS_STEP) {
        s = singletons_find_past(&r->singletons, c->env_id);
        if (s == NULL) {
            return;
        }
        forget_past(r, s);
        v->removed++;
    }
}
