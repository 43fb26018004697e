#include "raft_fsm/registry/registry_steering.h"

#include "raft_fsm/commands/command.h"
#include "raft_fsm/registry/registry_drains.h"
#include "raft_fsm/registry/registry_internal.h"
#include "raft_fsm/state/history.h"

const struct singleton_pause *registry_steering_find_pause(const struct registry *r,
                                                           const struct entry *name)
{
    const struct record_key key = {name->env_id, name->name, name->name_len};

    return pauses_find(&r->pauses, &key);
}

/* The state while one COMMAND_LOCKS_STEER is applied. */
struct steering {
    struct registry *registry;
    const struct command *command;
    struct verdict *verdict;
    struct record_key name;
    struct lock *holder; /* the ticket in LOCK_HOLDS, or NULL */
    struct lock *chosen; /* the chosen waiter, or NULL */
    bool is_plain;       /* the name has an entry that is not a lock */
};

static void add_to_history(struct registry *r, const struct record_key *name,
                           const struct singleton_operation *op)
{
    const struct entry e = {name->env_id, name->name, name->name_len, {0}};

    if (r->history != NULL) {
        history_steer(r->history, &e, op, r->revision + 1);
    }
}

/* Records the operation, and asks the holder to stop if there is one. */
static void complete_operation(struct steering *s, const struct singleton_operation *op)
{
    struct registry *r = s->registry;

    registry_recording_note_operation(r, &s->name, op);
    if (s->holder != NULL) {
        const struct lock *stopping = registry_locks_set_stage(r, s->holder, LOCK_STOPS);

        registry_locks_tell(r, stopping);
        registry_recording_note_stop(r, stopping, op);
    }
    add_to_history(r, &s->name, op);
    r->revision++;
    s->verdict->changed = true;
}

/* --- Moving ---------------------------------------------------------------------- */

struct move_search {
    const struct registry *registry;
    const struct command_steering *wish;
    struct singleton_text holder_host;
    struct lock *found;
};

static bool on_standby(void *data, struct lock *l)
{
    struct move_search *search = data;
    const bool is_connected = lock_is_live(l) && l->session->terms.presence == LOCK_CLIENT_PRESENT;
    const bool names_host = search->wish->text.len > 0;
    struct singleton_text host;

    if (l->stage != LOCK_WAITS || !is_connected || registry_drains_cover(search->registry, l)) {
        return true;
    }
    host = registry_recording_host(search->registry, l);
    if (names_host && !singleton_text_equals(host, search->wish->text)) {
        return true;
    }
    if (!singleton_text_equals(host, search->holder_host)) {
        search->found = l;
        return false;
    }
    if (search->found == NULL && !search->wish->elsewhere) {
        search->found = l;
    }
    return true;
}

static enum err move_holder(struct steering *s)
{
    struct registry *r = s->registry;
    const struct lock_terms chosen = {.stage = LOCK_WAITS, .is_chosen = true};
    struct singleton_operation op = registry_recording_operation(r);
    struct move_search search = {.registry = r,
                                 .wish = &s->command->steering,
                                 .holder_host = registry_recording_host(r, s->holder)};

    if (op.text.len > 0 && singleton_text_equals(op.text, search.holder_host)) {
        return ERR_OK;
    }
    locks_walk_name(r->locks->tree.root, &s->name, on_standby, &search);
    if (search.found == NULL) {
        return ERR_NO_STANDBY;
    }
    s->chosen = locks_change(r->locks, search.found, &chosen, r->revision);
    op.text = registry_recording_host(r, s->chosen);
    complete_operation(s, &op);
    return ERR_OK;
}

static enum err apply_move(struct steering *s)
{
    const bool names_token = (s->command->flags & COMMAND_IF_REVISION) != 0;
    const bool is_under_way = s->verdict->has_owner || s->chosen != NULL;

    if (pauses_find(&s->registry->pauses, &s->name) != NULL) {
        return ERR_NAME_PAUSED;
    }
    if (s->is_plain) {
        return ERR_NOT_A_LOCK;
    }
    if (s->holder == NULL) {
        return names_token || is_under_way ? ERR_OK : ERR_PROCESS_NOT_FOUND;
    }
    if (names_token && s->holder->token != s->command->if_revision) {
        return ERR_OK;
    }
    return move_holder(s);
}

static void report_chosen(const struct lock *chosen, struct verdict *v)
{
    if (v->err == ERR_OK && chosen != NULL) {
        v->results = verdict_results_new(1);
        v->results->at[0].has_owner = true;
        v->results->at[0].owner.node_id = chosen->record.node_id;
        v->results->at[0].owner.process_id = chosen->record.process_id;
    }
}

bool registry_steering_is_evaded(const struct registry *r, const struct command *put)
{
    const struct record_key name = {put->env_id, put->name, put->name_len};
    const struct lock *holder;

    if ((put->flags & COMMAND_IF_REVISION) == 0) {
        return false;
    }
    holder = registry_locks_queue(r, &name).holder;
    if (holder == NULL || holder->stage != LOCK_STOPS || holder->token != put->if_revision) {
        return false;
    }
    return holder->record.node_id == put->node_id && holder->record.process_id != put->process_id;
}

/* --- Pausing --------------------------------------------------------------------- */

static enum err apply_pause(struct steering *s)
{
    struct registry *r = s->registry;
    const struct singleton_pause *earlier = pauses_find(&r->pauses, &s->name);
    const struct singleton_operation op = registry_recording_operation(r);
    struct singleton_pause made = {.env_id = s->name.env_id,
                                   .name = s->name.name,
                                   .name_len = s->name.name_len,
                                   .time_ms = op.time_ms,
                                   .by = op.by,
                                   .reason = op.text};

    if (s->is_plain) {
        return ERR_NOT_A_LOCK;
    }
    if (earlier != NULL) {
        if (s->command->steering.is_exclusive) {
            return ERR_NAME_PAUSED;
        }
        if (op.text.len == 0 || singleton_text_equals(op.text, earlier->reason)) {
            return ERR_OK;
        }
        made.time_ms = earlier->time_ms;
        if (!registry_has(r, FEATURE_HANDOVERS)) {
            made.by = earlier->by;
        }
    } else if (!pauses_fit(&r->pauses, s->name.env_id)) {
        return ERR_TOO_MANY_LOCKS;
    }
    pauses_set(&r->pauses, &made, r->revision);
    claims_end_all(&r->claims, &s->name, r->revision);
    complete_operation(s, &op);
    return ERR_OK;
}

static void end_pause(struct registry *r, const struct record_key *name)
{
    registry_locks_touch(r, name);
    pauses_remove(&r->pauses, name, r->revision);
}

static void apply_resume(struct steering *s)
{
    const struct singleton_operation op = registry_recording_operation(s->registry);

    if (pauses_find(&s->registry->pauses, &s->name) != NULL) {
        end_pause(s->registry, &s->name);
        complete_operation(s, &op);
    }
}

void registry_steering_resume_some(struct registry *r, uint64_t env_id, struct verdict *v)
{
    const struct singleton_operation op = {.action = SINGLETON_RESUME};
    const struct record_key from = {env_id, "", 0};

    while (v->removed < REGISTRY_LOCKS_STEP && r->revision < UINT64_MAX) {
        const struct singleton_pause *p = pauses_first(&r->pauses, &from);
        struct record_key name;

        if (p == NULL || p->env_id != env_id) {
            break;
        }
        name = pauses_name(p);
        add_to_history(r, &name, &op);
        end_pause(r, &name);
        v->removed++;
        v->changed = true;
    }
    if (v->changed) {
        r->revision++;
    }
}

void registry_steering_note_restore(struct registry *r)
{
    const struct singleton_pause *p = pauses_first(&r->pauses, NULL);

    for (; p != NULL; p = pauses_next(&r->pauses, p)) {
        const struct command removal = {
            .op = COMMAND_REMOVE, .env_id = p->env_id, .name = p->name, .name_len = p->name_len};
        struct registry_change change;

        registry_change_init(r, &removal, &change);
        claims_end_all(&r->claims, &change.key, r->revision);
        if (change.held != NULL) {
            registry_change_entry(r, &change, r->revision);
        }
    }
}

/* --- The command ----------------------------------------------------------------- */

void registry_steering_apply(struct registry *r, const struct command *c, struct verdict *v)
{
    struct steering s = {
        .registry = r, .command = c, .verdict = v, .name = {c->env_id, c->name, c->name_len}};
    const struct lock_queue q = registry_locks_queue(r, &s.name);

    if (!registry_has(r, FEATURE_STEERING)) {
        v->err = ERR_PRECONDITION_FAILED;
        return;
    }
    if (r->revision >= UINT64_MAX - 1) {
        v->err = ERR_REVISION_EXHAUSTED;
        return;
    }
    v->has_owner = registry_find(r, c->env_id, c->name, c->name_len, &v->owner);
    s.is_plain = v->has_owner && (q.holder == NULL || lock_is_plain(q.holder));
    if (q.holder != NULL && q.holder->stage == LOCK_HOLDS) {
        s.holder = q.holder;
    }
    if (q.waiter != NULL && q.waiter->is_chosen) {
        s.chosen = q.waiter;
    }
    switch (c->steering.action) {
    case SINGLETON_MOVE:
        v->err = apply_move(&s);
        report_chosen(s.chosen, v);
        break;
    case SINGLETON_PAUSE:
        v->err = apply_pause(&s);
        break;
    case SINGLETON_RESUME:
        apply_resume(&s);
        break;
    }
}
