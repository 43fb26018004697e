#include "clients_locks.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "clients.h"
#include "clients_nodes.h"
#include "model.h"
#include "node.h"
#include "world.h"

enum {
    TIMEOUT_MS = 3000,
    BEAT_MS = 400,
    POLL_MAX_MS = 2000,
    ITEMS_MAX = 3, /* releases of one request, and acquires */
};

/* Node 3 is a leader of release 0.3.0, and nodes 4 and 5 never have a lease. */
const uint64_t clients_locks_nodes[CLIENTS_SESSIONS] = {1, 2, 6, MODEL_NODES_DECLARED};

struct client_session *clients_locks_session(struct world *w, uint64_t node_id)
{
    for (unsigned i = 0; i < CLIENTS_SESSIONS; i++) {
        if (clients_locks_nodes[i] == node_id) {
            return &w->clients.sessions[i];
        }
    }
    return NULL;
}

static const struct model_node *lease_of(const struct world *w, uint64_t node_id)
{
    return model_nodes_find(&w->history.nodes, node_id);
}

/* --- Creating requests ------------------------------------------------------- */

static void begin_items(struct client_call *c, uint64_t incarnation)
{
    c->request.op = SERVICE_WRITE;
    c->request.command = (struct command){.op = COMMAND_LOCKS, .incarnation = incarnation};
    if (incarnation != 0) {
        c->request.command.flags = COMMAND_INCARNATION;
    }
}

static void add_item(struct client_call *c, const struct holder *t, struct command op)
{
    const struct command name = model_name_command(&c->node->world->history, t->name);
    struct command_ops *ops = &c->request.command.ops;

    op.env_id = name.env_id;
    op.name = name.name;
    op.name_len = name.name_len;
    op.node_id = t->owner.node_id;
    op.process_id = t->owner.process_id;
    command_ops_add(&c->ops, &op);
    *ops = (struct command_ops){c->ops.data, c->ops.len, ops->count + 1};
}

static void add_release(struct client_call *c, struct holder *t, bool with_token)
{
    struct command op = {.op = COMMAND_REMOVE, .flags = COMMAND_IF_OWNER};

    if (with_token) {
        op.flags |= COMMAND_IF_REVISION;
        op.if_revision = t->owner.revision;
    }
    t->stopped = true;
    add_item(c, t, op);
}

static struct holder *add_attempt(struct client_call *c, uint64_t node_id, size_t name)
{
    struct world *w = c->node->world;
    const struct client_session *session = clients_locks_session(w, node_id);
    struct holder made = {.name = name,
                          .owner = {node_id, ++w->clients.last_process, 0},
                          .incarnation = c->request.command.incarnation};

    if (session != NULL) { /* lunatic nodes have none */
        made.time = session->time;
    }
    return holders_add(w, &made);
}

/* Names of plain writes, names of claims, and names that only locks use. */
static size_t choose_name(struct client_call *c)
{
    struct world *w = c->node->world;
    const uint64_t chance = rng_below(&w->rng, 100);
    const unsigned which = (unsigned)rng_below(&w->rng, 2);
    const char *kind = chance < 20 ? "name" : "lock";
    struct command name = {.name = c->name, .env_id = 1 + which};

    if (chance >= 90) {
        kind = "spawn";
        name.env_id = 1;
    }
    name.name_len = (size_t)snprintf(c->name, sizeof c->name, "%s/%u", kind, which);
    return model_name(&w->history, &name);
}

/* Returns a ticket of the node that its client has not finished with, or NULL. */
static struct holder *choose_ticket(struct world *w, uint64_t node_id)
{
    struct holder *chosen = NULL;
    uint64_t weights = 0;

    for (size_t i = 0; i < w->holders.count; i++) {
        struct holder *t = &w->holders.rows[i];
        const uint64_t weight = t->state == HOLDER_WAITS ? 1 : 20;

        if (t->owner.node_id == node_id && t->state != HOLDER_GONE) {
            weights += weight;
            chosen = rng_below(&w->rng, weights) < weight ? t : chosen;
        }
    }
    return chosen;
}

static void add_some_acquire(struct client_call *c, uint64_t node_id)
{
    struct world *w = c->node->world;
    const uint64_t chance = rng_below(&w->rng, 100);
    struct holder *old = choose_ticket(w, node_id);
    struct command op = {.op = COMMAND_PUT, .flags = chance < 20 ? COMMAND_IF_ABSENT : 0};

    if (old != NULL && chance >= 90) {
        add_item(c, old, op); /* a repetition, which may also arrive after the release */
    } else if (old != NULL && old->owner.revision != 0 && chance >= 70) {
        old->stopped = true;
        op.flags = COMMAND_IF_REVISION;
        op.if_revision = old->owner.revision;
        add_item(c, add_attempt(c, node_id, old->name), op);
    } else {
        add_item(c, add_attempt(c, node_id, choose_name(c)), op);
    }
}

static void fill_items(struct client_call *c, uint64_t node_id)
{
    struct world *w = c->node->world;
    struct holder *t = choose_ticket(w, node_id);
    struct command signature = {.node_id = node_id};
    uint64_t acquires = rng_below(&w->rng, ITEMS_MAX);

    clients_nodes_sign(w, &signature);
    if (t != NULL && rng_chance(&w->rng, 500)) {
        signature.incarnation = t->incarnation;
    }
    begin_items(c, signature.incarnation);
    for (unsigned i = 0; i < ITEMS_MAX && t != NULL && rng_chance(&w->rng, 700); i++) {
        if (t->state != HOLDER_WAITS || rng_chance(&w->rng, 200)) {
            add_release(c, t, t->owner.revision != 0 && rng_chance(&w->rng, 500));
        }
        t = choose_ticket(w, node_id);
    }
    while (acquires > 0 || c->request.command.ops.count == 0) {
        add_some_acquire(c, node_id);
        acquires -= acquires > 0;
    }
}

void clients_locks_fill_acquire(struct client_call *c, uint64_t node_id, const char *name)
{
    struct world *w = c->node->world;
    const struct command named = {.env_id = 1, .name = name, .name_len = strlen(name)};

    begin_items(c, lease_of(w, node_id)->incarnation);
    add_item(c, add_attempt(c, node_id, model_name(&w->history, &named)),
             (struct command){.op = COMMAND_PUT});
}

void clients_locks_fill_release(struct client_call *c, struct holder *t)
{
    begin_items(c, t->incarnation);
    add_release(c, t, false);
}

void clients_locks_fill_poll(struct client_call *c, uint64_t node_id, uint32_t wait_ms)
{
    struct service_request *r = &c->request;

    r->op = SERVICE_LOCKS_WAIT;
    r->command = (struct command){.node_id = node_id};
    r->locks_after = clients_locks_session(c->node->world, node_id)->after;
    r->wait_ms = wait_ms;
    r->timeout_ms += wait_ms;
}

/* Disconnects the client of the poll with this number, if it still waits. */
static void on_leave(struct world *w, struct node *n, void *data)
{
    (void)n;
    for (struct list *at = w->clients.open.next; at != &w->clients.open; at = at->next) {
        struct client_call *c = LIST_ENTRY(at, struct client_call, link);

        if (c->poll == (uintptr_t)data) {
            atomic_store(&c->request.gone, true);
        }
    }
}

/* Some polls wait for one ticket, as an acquire with `wait` does. */
static void fill_some_poll(struct client_call *c, uint64_t node_id)
{
    struct world *w = c->node->world;
    const struct holder *t = choose_ticket(w, node_id);
    struct command *k = &c->request.command;

    clients_locks_fill_poll(c, node_id, (uint32_t)rng_between(&w->rng, 1, POLL_MAX_MS));
    if (t != NULL && rng_chance(&w->rng, 300)) {
        *k = model_name_command(&w->history, t->name);
        k->node_id = node_id;
        k->process_id = t->owner.process_id;
    }
    if (rng_chance(&w->rng, 600)) {
        c->poll = ++w->clients.last_poll;
        world_after(w, rng_below(&w->rng, MS(c->request.wait_ms) / 8), on_leave,
                    (void *)(uintptr_t)c->poll);
    }
}

void clients_locks_fill_list(struct client_call *c, uint64_t node_id, uint64_t after)
{
    c->request.op = SERVICE_LOCKS;
    c->request.command = (struct command){.node_id = node_id};
    c->request.locks_after = after;
}

/* Lets most leases say where their client runs, and declares some of them. */
static void fill_place(struct world *w, struct command *k)
{
    static const char declared[] = "\15\1\0callsign.hosta\15\1\0callsign.lead1\14\2\0callsign.pid17"
                                   "\15\7\0callsign.roleservice\16\7\0callsign.startchecked";
    static const char placed[] =
        "\15\1\0callsign.hostb\14\2\0callsign.pid18\15\3\0callsign.rolejob";
    static const char address[] = "c:1";

    if (k->node_id == MODEL_NODES_DECLARED && rng_chance(&w->rng, 800)) {
        k->node.attributes = declared;
        k->node.attributes_len = sizeof declared - 1;
    } else if (rng_chance(&w->rng, 500)) {
        k->node.attributes = placed;
        k->node.attributes_len = sizeof placed - 1;
    }
    if (rng_chance(&w->rng, 500)) {
        k->node.address = address;
        k->node.address_len = sizeof address - 1;
    }
}

/* Returns a lock that another node holds on a drained host, or NULL. Jobs come first. */
static const struct model_lock *choose_parent(const struct history *h, uint64_t node_id)
{
    const struct model_lock *chosen = NULL;

    for (size_t i = 0; i < h->locks.count; i++) {
        const struct model_lock *t = &h->locks.rows[i];
        const struct model_node *n = lease_of(h->world, t->owner.node_id);

        if (t->owner.node_id == node_id || !model_drains_works(h, t) ||
            !model_drains_have_host(h, n->host)) {
            continue;
        }
        if (chosen == NULL || n->kind == SINGLETON_JOB || t->traits.role == SINGLETON_JOB) {
            chosen = t;
        }
    }
    return chosen;
}

static void put_lease_attribute(struct buf *out, const char *key, const char *value, size_t len)
{
    buf_put_u8(out, (uint8_t)strlen(key));
    buf_put_u16(out, (uint16_t)len);
    buf_put_string(out, key);
    buf_put(out, value, len);
}

/* Replaces the running lease of a session by one that inherits a lock on a drained host. New leases
 * are too rare for that. Returns false if there is no such lock. */
static bool fill_nested_lease(struct client_call *c, uint64_t node_id)
{
    const struct history *h = &c->node->world->history;
    const struct model_lock *t = choose_parent(h, node_id);
    char parent[MODEL_DRAINS_PARENT_MAX];
    const char *host = "abc";

    if (t == NULL || !lease_of(h->world, node_id)->up) {
        return false;
    }
    while (model_singletons_hash(host, 1) != lease_of(h->world, t->owner.node_id)->host) {
        if (*++host == '\0') {
            return false;
        }
    }
    put_lease_attribute(&c->ops, "callsign.host", host, 1);
    if (node_id == MODEL_NODES_DECLARED) { /* the others may get plain entries */
        put_lease_attribute(&c->ops, "callsign.lead", "1", 1);
    }
    put_lease_attribute(&c->ops, "callsign.parent", parent, model_drains_name_parent(h, t, parent));
    c->is_own = true;
    c->request.op = SERVICE_WRITE;
    c->request.command = (struct command){.op = COMMAND_NODE_UP,
                                          .node_id = node_id,
                                          .node = {.ttl_ms = lease_of(h->world, node_id)->ttl_ms,
                                                   .attributes = (const char *)c->ops.data,
                                                   .attributes_len = c->ops.len}};
    return true;
}

static void fill_beat(struct client_call *c, uint64_t node_id)
{
    struct world *w = c->node->world;
    struct command *k = &c->request.command;

    clients_locks_session(w, node_id)->beat_us = w->now_us;
    *k = (struct command){.node_id = node_id};
    if (lease_of(w, node_id)->up) {
        c->request.op = SERVICE_HEARTBEAT;
        clients_nodes_sign(w, k);
        return;
    }
    c->request.op = SERVICE_WRITE;
    if (node_id == MODEL_NODES_DECLARED && lease_of(w, node_id)->leased &&
        rng_chance(&w->rng, 400)) {
        /* As `callsign run` does after an outage. */
        k->op = COMMAND_NODE_DOWN;
        k->flags = COMMAND_AUTHORED;
        k->context.report.outcome = SINGLETON_FAILED;
        clients_nodes_sign(w, k);
        return;
    }
    c->is_own = true;
    clients_nodes_fill_lease(w, k);
    fill_place(w, k);
    if (rng_chance(&w->rng, 500)) {
        k->flags = COMMAND_INCARNATION;
    }
}

/* An operator registers the name for a ticket's own process, or removes it. */
static void fill_plain(struct client_call *c, const struct holder *t)
{
    struct world *w = c->node->world;
    struct command *k = &c->request.command;

    c->request.op = SERVICE_WRITE;
    *k = model_name_command(&w->history, t->name);
    k->op = COMMAND_REMOVE;
    if (t->owner.node_id != MODEL_NODES_DECLARED && rng_chance(&w->rng, 500)) {
        k->op = COMMAND_PUT;
        k->flags = rng_chance(&w->rng, 300) ? COMMAND_IF_ABSENT : 0;
        k->node_id = t->owner.node_id;
        k->process_id = t->owner.process_id;
    }
}

/* An operator forgets a singleton, or a client ends by deleting its node. */
static void fill_cleanup(struct client_call *c, uint64_t node_id)
{
    struct world *w = c->node->world;
    struct command *k = &c->request.command;

    c->request.op = SERVICE_WRITE;
    if (rng_chance(&w->rng, 500)) {
        *k = model_name_command(&w->history, choose_name(c));
        k->op = COMMAND_LOCKS_FORGET;
    } else {
        *k = (struct command){.op = COMMAND_NODE_DOWN, .node_id = node_id};
        clients_nodes_sign(w, k);
    }
}

bool clients_locks_fill(struct client_call *c)
{
    struct world *w = c->node->world;
    const uint64_t node_id = clients_locks_nodes[rng_below(&w->rng, CLIENTS_SESSIONS)];
    struct client_session *s = clients_locks_session(w, node_id);
    const struct holder *t = choose_ticket(w, node_id);
    const uint64_t chance = rng_below(&w->rng, 100);

    if (chance < 2) {
        s->silent_until_us = w->now_us + rng_below(&w->rng, MS(2 * MODEL_NODES_TTL_MAX_MS));
    }
    /* A few requests come too early, and are refused. */
    if (w->now_us < s->silent_until_us || (!w->history.locks.enabled && chance < 95)) {
        return false;
    }
    if (chance >= 60 && chance < 80 && fill_nested_lease(c, node_id)) {
        return true;
    }
    if (chance < 95 && (!lease_of(w, node_id)->up || w->now_us > s->beat_us + MS(BEAT_MS))) {
        fill_beat(c, node_id);
    } else if (chance < 20) {
        fill_some_poll(c, node_id);
    } else if (chance < 31) {
        clients_locks_fill_list(c, node_id, s->after);
    } else if (chance < 34 && t != NULL) {
        fill_plain(c, t);
    } else if (chance == 34 || chance == 99) {
        fill_cleanup(c, node_id);
    } else {
        fill_items(c, node_id);
    }
    return true;
}

/* --- Reports and crash loops ---------------------------------------------------------- */

bool clients_locks_fill_report(struct client_call *c)
{
    struct world *w = c->node->world;
    const size_t name = choose_name(c);
    const struct model_singleton *s = &w->history.names[name].singleton;
    struct command *k = &c->request.command;
    const struct model_holder *m;

    if (s->count == 0) {
        return false;
    }
    m = &s->holders[s->count - 1];
    if (rng_chance(&w->rng, 100)) {
        m = &s->holders[0];
    }
    c->request.op = SERVICE_WRITE;
    *k = model_name_command(&w->history, name);
    k->op = COMMAND_LOCKS_REPORT;
    k->flags = COMMAND_IF_REVISION | COMMAND_IF_OWNER;
    k->if_revision = m->token;
    k->node_id = rng_chance(&w->rng, 900) ? m->node_id : MODEL_NODES_DECLARED;
    return true;
}

bool clients_locks_fill_crash(struct client_call *c)
{
    struct world *w = c->node->world;
    const struct command named = {.env_id = 1, .name = "loop", .name_len = strlen("loop")};
    const size_t name = model_name(&w->history, &named);
    const struct model_lock *held = model_locks_find_holder(&w->history, name);
    uint64_t node_id = clients_locks_nodes[rng_below(&w->rng, CLIENTS_SESSIONS)];
    struct command *k = &c->request.command;

    if (held != NULL) {
        node_id = held->owner.node_id;
    }
    if (!w->history.locks.enabled || !lease_of(w, node_id)->up) {
        return false;
    }
    begin_items(c, lease_of(w, node_id)->incarnation);
    if (held != NULL) {
        add_release(c, holders_find(w, held->owner.process_id), false);
    }
    if (held == NULL || rng_chance(&w->rng, 700)) {
        add_item(c, add_attempt(c, node_id, name), (struct command){.op = COMMAND_PUT});
    }
    k->flags |= COMMAND_AUTHORED;
    k->context.report.outcome = SINGLETON_FAILED;
    k->context.report.reason = (struct singleton_text){"x", rng_chance(&w->rng, 300)};
    return true;
}

/* --- Moves and pauses ---------------------------------------------------------------- */

void clients_locks_fill_steering(struct client_call *c, size_t name, enum singleton_action action)
{
    struct command *k = &c->request.command;

    c->request.op = SERVICE_WRITE;
    *k = model_name_command(&c->node->world->history, name);
    k->name = memcpy(c->name, k->name, k->name_len); /* for clients_repeat() */
    k->op = COMMAND_LOCKS_STEER;
    k->steering = (struct command_steering){.action = action};
}

/* Returns one of the hosts of fill_place(), which also serve as reasons, or an empty string. */
static struct singleton_text choose_text(struct world *w)
{
    static const char hosts[] = "abc";
    struct singleton_text text = {.at = &hosts[rng_below(&w->rng, strlen(hosts))]};

    text.len = rng_chance(&w->rng, 400);
    return text;
}

static void fill_move(struct client_call *c, size_t name)
{
    struct world *w = c->node->world;
    struct command *k = &c->request.command;
    const uint64_t token = model_now(&w->history, name).owner.revision;

    clients_locks_fill_steering(c, name, SINGLETON_MOVE);
    k->steering.text = choose_text(w);
    k->steering.elsewhere = rng_chance(&w->rng, 300);
    if (token > 1 && rng_chance(&w->rng, 400)) {
        k->flags = COMMAND_IF_REVISION;
        k->if_revision = rng_chance(&w->rng, 800) ? token : token - 1;
    }
}

/* Resumes outnumber pauses, or the other clients would hardly ever get a name. */
void clients_locks_fill_some_steering(struct client_call *c)
{
    struct world *w = c->node->world;
    const uint64_t chance = rng_below(&w->rng, 100);
    size_t name = choose_name(c);

    if (chance < 20) {
        clients_locks_fill_steering(c, name, SINGLETON_PAUSE);
        c->request.command.steering.text = choose_text(w);
        c->request.command.steering.is_exclusive = chance < 5;
    } else if (chance < 75 && model_steering_find_paused(&w->history, &name)) {
        clients_locks_fill_steering(c, name, SINGLETON_RESUME);
    } else {
        fill_move(c, name);
    }
}

void clients_locks_fill_drain(struct client_call *c)
{
    struct world *w = c->node->world;
    struct command *k = &c->request.command;

    *k = (struct command){.op = COMMAND_DRAIN_END};
    k->drain.key.host = (struct singleton_text){choose_text(w).at, 1};
    k->drain.key.reason = (struct singleton_text){"r", rng_chance(&w->rng, 300)};
    if (rng_chance(&w->rng, 600)) {
        k->op = COMMAND_DRAIN_SET;
        k->drain.time_ms = NODE_EPOCH_MS + w->now_us / 1000;
        k->drain.ttl_ms = rng_between(&w->rng, DRAIN_TTL_MIN_MS, MODEL_DRAINS_TTL_MAX_MS);
        k->drain.must_exist = rng_chance(&w->rng, 200);
        k->drain.check = (enum drain_check)rng_below(&w->rng, DRAIN_CHECK_NEVER + 1);
    } else if (k->drain.key.reason.len == 0 && rng_chance(&w->rng, 500)) {
        k->op = COMMAND_DRAIN_END_ALL;
    }
}

/* --- Answers ----------------------------------------------------------------------- */

static bool serves(const struct node *n)
{
    return n->up && !n->closing && !node_paused(n);
}

static void on_next_call(struct world *w, struct node *n, void *data)
{
    struct client_call *c = data;

    (void)w;
    (void)n;
    if (serves(c->node)) {
        clients_submit(c);
    } else {
        clients_drop(c);
    }
}

static struct holder_time time_of(const struct client_call *c, uint64_t ttl_ms)
{
    return (struct holder_time){c->since_us,
                                model_nodes_until_us(c->node->world, c->since_us, ttl_ms)};
}

static void learn_lease(struct client_call *c, struct client_session *s)
{
    const struct world *w = c->node->world;
    const struct service_request *r = &c->request;

    if (!r->verdict.replayed && lease_of(w, r->command.node_id)->revision == r->revision) {
        s->time = time_of(c, r->command.node.ttl_ms);
        s->time.since_us = w->now_us; /* the request may have begun this lease */
    }
}

static void learn_beat(struct client_call *c, struct client_session *s)
{
    struct world *w = c->node->world;
    const struct service_request *r = &c->request;
    const struct holder_proof p = {r->command.node_id, time_of(c, r->ask.ttl_ms), c->since_us,
                                   r->revision};
    struct client_call *list;

    s->time = p.time;
    if (!holders_prove(w, &p, &r->ask.locks)) {
        list = clients_call(c->node, TIMEOUT_MS);
        clients_locks_fill_list(list, p.node_id, 0);
        list->proves = p.time;
        world_after(w, 1, on_next_call, list);
    }
}

static enum holder_state state_of(const struct verdict_result *result)
{
    if (result->err == ERR_OK) {
        return result->has_owner ? HOLDER_HOLDS : HOLDER_WAITS;
    }
    return result->err == ERR_NOT_OWNER ? HOLDER_LOST : HOLDER_GONE;
}

static void learn_items(struct client_call *c)
{
    struct world *w = c->node->world;
    const struct verdict_results *results = c->request.verdict.results;
    size_t at = 0;

    for (unsigned i = 0; i < results->count; i++) {
        const struct verdict_result *result = &results->at[i];
        struct command op;
        struct holder *t;

        command_ops_next(&c->asked.ops, &at, &op);
        t = holders_find(w, op.process_id);
        if (op.op == COMMAND_REMOVE) {
            holders_learn(w, t, HOLDER_GONE, 0);
        } else if (state_of(result) != HOLDER_GONE) {
            holders_learn(w, t, state_of(result), result->owner.revision);
        } else if (t->state == HOLDER_ASKED) {
            holders_learn(w, t, HOLDER_GONE, 0);
        }
    }
}

static void learn_page(struct client_call *c, struct client_session *s)
{
    const struct service_request *r = &c->request;
    const struct holder_proof p = {c->asked.node_id, c->proves, c->since_us, r->revision};
    const bool is_list = r->op == SERVICE_LOCKS;

    holders_listed(c->node->world, &p, r->locks, is_list && r->locks_after == 0);
    if (is_list) {
        s->after = r->locks->after;
    }
}

static void judge_reading(struct client_call *c, struct client_session *s)
{
    struct world *w = c->node->world;
    const struct service_request *r = &c->request;

    if (err_class(r->err) == ERR_CLASS_DEFINITE) {
        return;
    }
    if (r->err != ERR_OK && r->err != ERR_NODE_NOT_FOUND) {
        world_fail(w, "a request for tickets is answered %s", err_code(r->err));
    } else if (r->revision < c->floor && !atomic_load(&r->gone)) {
        world_fail(w, "tickets are listed as of revision %" PRIu64 ", %" PRIu64 " was known",
                   r->revision, c->floor);
    } else if (r->locks != NULL) {
        learn_page(c, s);
    }
}

void clients_locks_judge(struct client_call *c)
{
    const struct service_request *r = &c->request;
    struct client_session *s = clients_locks_session(c->node->world, c->asked.node_id);

    if (r->op == SERVICE_LOCKS || r->op == SERVICE_LOCKS_WAIT) {
        judge_reading(c, s);
    } else if (r->err != ERR_OK) {
        return;
    } else if (r->op == SERVICE_WRITE && r->command.op == COMMAND_LOCKS) {
        learn_items(c);
    } else if (r->op == SERVICE_WRITE && r->command.op == COMMAND_NODE_UP && c->is_own) {
        learn_lease(c, s);
    } else if (r->op == SERVICE_HEARTBEAT && s != NULL) {
        learn_beat(c, s);
    }
}
