#include "clients_nodes.h"

#include <inttypes.h>
#include <stdio.h>

#include "clients.h"
#include "node.h"
#include "raft_fsm/commands/command.h"
#include "runtime_list.h"
#include "world.h"

enum { TIMEOUT_MS = 3000 };

uint64_t clients_nodes_some(struct world *w)
{
    const struct model_nodes *m = &w->history.nodes;

    return m->runtimes > 0 ? m->rows[MODEL_NODES_MAX + rng_below(&w->rng, m->runtimes)].id : 1;
}

void clients_nodes_sign(struct world *w, struct command *k)
{
    const struct model_nodes *m = &w->history.nodes;
    const struct model_node *n = k->node_id < MODEL_NODES_MAX ? &m->rows[k->node_id] : NULL;

    if (n != NULL && n->incarnation != 0 && rng_chance(&w->rng, 500)) {
        k->flags |= COMMAND_INCARNATION;
        k->incarnation = n->ended != 0 && rng_chance(&w->rng, 200) ? n->ended : n->incarnation;
    }
}

void clients_nodes_fill_lease(struct world *w, struct command *k)
{
    static const char lead[] = "\15\1\0callsign.lead1";

    k->op = COMMAND_NODE_UP;
    k->node.ttl_ms = (uint32_t)rng_between(&w->rng, COMMAND_TTL_MIN_MS, MODEL_NODES_TTL_MAX_MS);
    if (k->node_id == MODEL_NODES_LEASED) {
        k->node.attributes = lead;
        k->node.attributes_len = sizeof lead - 1;
    }
}

/* A run is short. With a power of two, the lease ends within it if a replica drops high bits. */
static uint32_t choose_long_ttl(struct world *w)
{
    static const uint32_t ttls_ms[] = {COMMAND_TTL_MAX_MS + 1, 1 << 20, 1 << 27,
                                       COMMAND_LONG_TTL_MAX_MS};

    return ttls_ms[rng_below(&w->rng, sizeof ttls_ms / sizeof ttls_ms[0])];
}

void clients_nodes_make_spare(struct world *w, struct command *k)
{
    static const char spare[] = "\16\1\0callsign.spare1";

    if (rng_chance(&w->rng, 500)) {
        k->node.ttl_ms = choose_long_ttl(w);
    } else {
        k->node.attributes = spare;
        k->node.attributes_len = sizeof spare - 1;
    }
}

/* No lock uses the name of this node, because its waiters might wait for two days. */
static void fill_spare(struct client_call *c)
{
    struct world *w = c->node->world;
    struct command *k = &c->request.command;
    const uint64_t chance = rng_below(&w->rng, 100);

    *k = (struct command){.node_id = MODEL_NODES_SPARE};
    if (chance < 35) {
        clients_nodes_fill_lease(w, k);
        clients_nodes_make_spare(w, k);
    } else if (chance < 50) {
        k->op = COMMAND_PUT;
        k->env_id = 1;
        k->name = c->name;
        k->name_len = (size_t)snprintf(c->name, sizeof c->name, "spare");
        k->process_id = ++w->clients.last_process;
    } else if (chance < 57) {
        k->op = COMMAND_NODE_DOWN;
    } else {
        c->request.op = SERVICE_HEARTBEAT;
    }
}

/* Requests of lunatic nodes. Each joins, starts, sends heartbeats and stops, in any order. False:
 * none is possible now. */
static bool fill_runtime(struct client_call *c)
{
    struct world *w = c->node->world;
    const struct runtime_list *runtime_list = c->node->runtime_list;
    const struct model_nodes *m = &w->history.nodes;
    struct command *k = &c->request.command;
    uint64_t chance = rng_below(&w->rng, 100);

    if (runtime_list == NULL || !runtime_list->enabled ||
        w->history.revision < MODEL_RUNTIMES_FROM) {
        return false;
    }
    if (runtime_list->authority.kind == AUTHORITY_NONE) {
        *k = (struct command){.op = COMMAND_AUTHORITY_SET,
                              .control.authority = {.kind = AUTHORITY_KEY,
                                                    .secret = {1 + (uint8_t)(chance / 2)},
                                                    .key = "key",
                                                    .key_len = 3}};
        return true;
    }
    if (w->clients.joins < MODEL_RUNTIMES_MAX && (m->runtimes == 0 || chance < 10)) {
        *k = (struct command){.op = COMMAND_RUNTIME_JOIN};
        k->control.uuid[0] = (uint8_t)++w->clients.joins;
        return true;
    }
    if (m->runtimes == 0) {
        return false;
    }
    *k = (struct command){.node_id = clients_nodes_some(w)};
    if (chance < 40) {
        clients_nodes_fill_lease(w, k);
    } else if (chance < 45) {
        k->op = chance % 2 == 0 ? COMMAND_RUNTIME_REMOVE : COMMAND_NODE_DOWN;
    } else {
        c->request.op = SERVICE_HEARTBEAT;
    }
    return true;
}

/* Only nodes that take leases are used. Names of other nodes never expire. */
void clients_nodes_fill(struct client_call *c)
{
    struct world *w = c->node->world;
    struct service_request *r = &c->request;
    struct command *k = &r->command;
    uint64_t chance = rng_below(&w->rng, 100);

    if (rng_chance(&w->rng, 150)) {
        fill_spare(c);
        return;
    }
    if (chance % 3 == 0 && fill_runtime(c)) {
        return;
    }
    *k = (struct command){.node_id = 1 + rng_below(&w->rng, MODEL_NODES_LEASED)};
    clients_nodes_sign(w, k);
    if (chance < 5 && w->history.nodes.incarnations) {
        k->flags |= COMMAND_INCARNATION;
        k->incarnation = 0; /* begins a new one */
    }
    if (chance < 20) {
        clients_nodes_fill_lease(w, k);
    } else if (chance < 25) {
        k->op = COMMAND_NODE_DOWN;
    } else if (chance < 90) {
        r->op = SERVICE_HEARTBEAT;
    } else {
        k->flags = 0;
        r->op = SERVICE_NODES;
        r->list = (struct service_list){.limit = 10};
        r->consistency = chance < 97 ? SERVICE_LINEARIZABLE : SERVICE_STALE;
    }
}

static void judge_list(struct world *w, const struct client_call *c)
{
    const struct service_request *r = &c->request;

    if (r->err == ERR_OK) {
        if (r->consistency == SERVICE_LINEARIZABLE && r->revision < c->floor) {
            world_fail(w, "nodes are listed as of revision %" PRIu64 ", %" PRIu64 " was known",
                       r->revision, c->floor);
        }
    } else if (err_class(r->err) != ERR_CLASS_DEFINITE) {
        world_fail(w, "a list of nodes is answered %s", err_code(r->err));
    }
}

void clients_nodes_judge(struct client_call *c)
{
    struct world *w = c->node->world;
    const struct service_request *r = &c->request;

    if (model_spare_covers(&r->command)) {
        return;
    }
    if (r->op == SERVICE_NODES) {
        judge_list(w, c);
    } else if (r->op == SERVICE_HEARTBEAT) {
        model_nodes_beat(&w->history.nodes, r, c->since_us);
    } else if (r->command.op == COMMAND_NODE_UP && r->err == ERR_OK && !r->verdict.replayed) {
        model_nodes_taken(&w->history.nodes, &r->command, r->revision, c->since_us);
    }
}

void clients_nodes_lease(struct node *n, uint64_t node_id, uint32_t ttl_ms, bool *ret_done,
                         enum err *ret_err)
{
    struct client_call *c = clients_call(n, TIMEOUT_MS);
    struct command *k = &c->request.command;

    c->ret_done = ret_done;
    c->ret_err = ret_err;
    k->node_id = node_id;
    if (ttl_ms > 0) {
        c->request.op = SERVICE_WRITE;
        k->op = COMMAND_NODE_UP;
        k->node.ttl_ms = ttl_ms;
    } else {
        c->request.op = SERVICE_HEARTBEAT;
    }
    clients_submit(c);
}

void clients_nodes_write(struct node *n, const struct command *command, bool *ret_done,
                         enum err *ret_err)
{
    struct client_call *c = clients_call(n, TIMEOUT_MS);

    c->ret_done = ret_done;
    c->ret_err = ret_err;
    c->request.op = SERVICE_WRITE;
    c->request.command = *command;
    clients_submit(c);
}
