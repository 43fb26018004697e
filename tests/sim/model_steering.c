#include "model_steering.h"

#include "model.h"
#include "raft_fsm/registry/registry_steering.h"
#include "world.h"

bool model_steering_is_paused(struct history *h, const struct command *c)
{
    const size_t name = model_name(h, c);

    return h->names[name].pause.exists;
}

bool model_steering_is_evaded(struct history *h, const struct command *c)
{
    const struct model_lock *t;

    if (c->op != COMMAND_PUT || (c->flags & COMMAND_IF_REVISION) == 0) {
        return false;
    }
    t = model_locks_find_holder(h, model_name(h, c));
    if (t == NULL || !t->stops || t->owner.revision != c->if_revision) {
        return false;
    }
    return t->owner.node_id == c->node_id && t->owner.process_id != c->process_id;
}

bool model_steering_find_paused(const struct history *h, size_t *ret_name)
{
    uint64_t oldest = UINT64_MAX;

    for (size_t i = 0; i < h->names_count; i++) {
        const struct model_pause *p = &h->names[i].pause;

        if (p->exists && p->revision < oldest) {
            oldest = p->revision;
            *ret_name = i;
        }
    }
    return oldest != UINT64_MAX;
}

/* One command. */
struct model_steering {
    struct history *history;
    const struct command *command;
    size_t name;
    struct model_operation operation;
    struct model_lock *holder; /* the lock that has the entry, or NULL */
    bool is_plain;             /* the entry is not a lock */
};

static void carry_out_operation(const struct model_steering *s)
{
    struct history *h = s->history;

    model_singletons_steered(h, s->name, &s->operation);
    if (s->holder != NULL && !s->holder->stops) {
        s->holder->stops = true;
        model_singletons_stopped(h, s->holder, &s->operation);
    }
    h->revision++;
}

/* --- Moving ---------------------------------------------------------------------- */

static uint64_t host_of(const struct history *h, const struct model_lock *t)
{
    return model_nodes_find(&h->nodes, t->owner.node_id)->host;
}

/* Returns the first connected waiter that is on `host`, or the first that is not; or NULL. */
static struct model_lock *find_standby(const struct model_steering *s, uint64_t host, bool is_on)
{
    const struct history *h = s->history;

    for (size_t i = 0; i < h->locks.count; i++) {
        struct model_lock *t = &h->locks.rows[i];
        const bool waits = t->name == s->name && t->state == MODEL_LOCK_WAITING && !t->expiring;

        if (t->withheld || model_drains_cover(h, t)) {
            continue;
        }
        if (waits && !t->away && !t->missed && (host_of(h, t) == host) == is_on) {
            return t;
        }
    }
    return NULL;
}

static struct model_lock *choose_standby(const struct model_steering *s)
{
    const uint64_t from = host_of(s->history, s->holder);
    struct model_lock *t;

    if (s->operation.text != 0) {
        return find_standby(s, s->operation.text, true);
    }
    t = find_standby(s, from, false);
    if (t == NULL && !s->command->steering.elsewhere) {
        t = find_standby(s, from, true);
    }
    return t;
}

static bool is_needless(const struct model_steering *s)
{
    const struct command *c = s->command;
    const bool has_token = (c->flags & COMMAND_IF_REVISION) != 0;

    if (s->holder == NULL) {
        return has_token || model_locks_find_chosen(s->history, s->name) != NULL;
    }
    if (s->holder->stops || (has_token && c->if_revision != s->holder->owner.revision)) {
        return true;
    }
    return s->operation.text != 0 && s->operation.text == host_of(s->history, s->holder);
}

static enum err move_name(struct model_steering *s)
{
    struct history *h = s->history;
    struct model_lock *standby;

    if (h->names[s->name].pause.exists) {
        return ERR_NAME_PAUSED;
    }
    if (s->is_plain) {
        return ERR_NOT_A_LOCK;
    }
    if (is_needless(s)) {
        h->world->seen[SEEN_MOVE_NEEDLESS]++;
        return ERR_OK;
    }
    if (s->holder == NULL) {
        return ERR_PROCESS_NOT_FOUND;
    }
    standby = choose_standby(s);
    if (standby == NULL) {
        return ERR_NO_STANDBY;
    }
    h->world->seen[SEEN_MOVE]++;
    h->world->seen[SEEN_MOVE_TO_HOST] += s->operation.text != 0;
    standby->chosen = true;
    s->operation.text = host_of(h, standby);
    carry_out_operation(s);
    return ERR_OK;
}

static void add_chosen(const struct model_steering *s, struct verdict *v)
{
    const struct model_lock *t = model_locks_find_chosen(s->history, s->name);

    if (v->err == ERR_OK && t != NULL) {
        v->results = verdict_results_new(1);
        v->results->at[0] = (struct verdict_result){.has_owner = true, .owner = t->owner};
    }
}

/* --- Pausing --------------------------------------------------------------------- */

static enum err pause_name(const struct model_steering *s)
{
    struct history *h = s->history;
    const struct model_operation *op = &s->operation;
    struct model_pause *p = &h->names[s->name].pause;

    if (s->is_plain) {
        return ERR_NOT_A_LOCK;
    }
    if (!p->exists) {
        h->world->seen[SEEN_NAME_PAUSED]++;
        h->world->seen[SEEN_PAUSED_HELD] += s->holder != NULL;
        h->world->seen[SEEN_PAUSED_CLAIMED] += model_claims_claimed(&h->claims, s->command);
        *p = (struct model_pause){
            .exists = true, .revision = h->revision + 1, .time_ms = op->time_ms, .by = op->by};
    } else if (s->command->steering.is_exclusive) {
        h->world->seen[SEEN_PAUSE_EXCLUDED]++;
        return ERR_NAME_PAUSED;
    } else if (op->text == 0 || op->text == p->reason) {
        return ERR_OK;
    } else if (h->singletons.has_reports) {
        h->world->seen[SEEN_PAUSE_TAKEN_OVER] += p->by != op->by;
        p->by = op->by;
    }
    p->reason = op->text;
    model_claims_end_all(&h->claims, s->command);
    carry_out_operation(s);
    return ERR_OK;
}

static void resume_name(const struct model_steering *s)
{
    struct history *h = s->history;
    struct model_pause *p = &h->names[s->name].pause;

    if (p->exists) {
        h->world->seen[SEEN_NAME_RESUMED]++;
        h->world->seen[SEEN_RESUMED_EARLY] += s->holder != NULL;
        p->exists = false;
        carry_out_operation(s);
    }
}

/* --- Commands -------------------------------------------------------------------- */

struct verdict model_steering_apply(struct history *h, const struct command *c)
{
    const struct command_steering *wish = &c->steering;
    const uint64_t before = h->revision;
    struct model_steering s = {.history = h, .command = c, .name = model_name(h, c)};
    const struct history_change now = model_now(h, s.name);
    struct verdict v = {.has_owner = now.held, .owner = now.owner};

    s.holder = model_locks_find_holder(h, s.name);
    s.is_plain = now.held && s.holder == NULL;
    s.operation =
        (struct model_operation){wish->action, h->singletons.time_ms, h->singletons.author,
                                 model_singletons_hash(wish->text.at, wish->text.len)};
    switch (wish->action) {
    case SINGLETON_MOVE:
        v.err = move_name(&s);
        add_chosen(&s, &v);
        break;
    case SINGLETON_PAUSE:
        v.err = pause_name(&s);
        break;
    case SINGLETON_RESUME:
        resume_name(&s);
        break;
    }
    h->world->seen[SEEN_MOVE_NO_STANDBY] += v.err == ERR_NO_STANDBY;
    h->world->seen[SEEN_NOT_A_LOCK] += v.err == ERR_NOT_A_LOCK;
    v.changed = h->revision != before;
    return v;
}

void model_steering_restore(struct history *h)
{
    const struct model_restored *row = &h->restore.pause_name;
    const struct command c = {.env_id = row->env_id, .name = row->name, .name_len = row->len};
    size_t name;

    h->world->seen[SEEN_PAUSE_KEPT] += model_steering_find_paused(h, &name);
    if (!h->restore.pause.exists || model_steering_is_paused(h, &c)) {
        return;
    }
    h->world->seen[SEEN_PAUSE_RESTORED]++;
    name = model_name(h, &c);
    h->names[name].pause = h->restore.pause;
    model_claims_end_all(&h->claims, &c);
}

/* --- Comparing ------------------------------------------------------------------- */

static bool is_same_pause(const struct singleton_pause *p, const struct model_pause *m)
{
    if (p == NULL || !m->exists) {
        return p == NULL && !m->exists;
    }
    return p->time_ms == m->time_ms && model_singletons_hash(p->by.at, p->by.len) == m->by &&
           model_singletons_hash(p->reason.at, p->reason.len) == m->reason;
}

void model_steering_compare(struct history *h, const struct registry *r)
{
    for (size_t i = 0; i < h->names_count; i++) {
        const struct history_name *n = &h->names[i];
        const struct entry e = {.env_id = n->env_id, .name = n->name, .name_len = n->len};
        struct owner owner;

        if (!is_same_pause(registry_steering_find_pause(r, &e), &n->pause)) {
            world_fail(h->world, "the pause of %.*s differs from the model", (int)n->len, n->name);
        }
        if (!n->pause.exists || !registry_find(r, n->env_id, n->name, n->len, &owner)) {
            continue;
        }
        if (owner.revision >= n->pause.revision) {
            world_fail(h->world, "%.*s was registered during its pause", (int)n->len, n->name);
        }
    }
}
