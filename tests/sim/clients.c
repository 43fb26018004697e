#include "clients.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>

#include "base/check.h"
#include "base/mem.h"
#include "clients_claims.h"
#include "clients_nodes.h"
#include "clients_values.h"
#include "node.h"
#include "world.h"

enum {
    TIMEOUT_MIN_MS = 30,
    TIMEOUT_MAX_MS = 3000,
    LONG_NAME_BYTES = 1000,
    WORK_PER_MILLE = 100,
    LOCKS_PER_MILLE = 300
};

/* --- Creating requests ------------------------------------------------------- */

static void fill_name(struct world *w, struct client_call *c)
{
    unsigned which = (unsigned)rng_below(&w->rng, w->tuning.names);
    int len = snprintf(c->name, sizeof c->name, "name/%u", which);

    if (w->tuning.long_names) {
        memset(c->name + len, 'x', LONG_NAME_BYTES - (size_t)len);
        len = LONG_NAME_BYTES;
    }
    c->request.command.name = c->name;
    c->request.command.name_len = (size_t)len;
    c->request.command.env_id = 1 + which % 2;
}

static const struct owner *some_owner(struct world *w)
{
    return &w->clients.recent[rng_below(&w->rng, CLIENTS_RECENT)];
}

static void fill_put(struct world *w, struct client_call *c)
{
    struct command *k = &c->request.command;
    uint64_t chance = rng_below(&w->rng, 100);

    k->op = COMMAND_PUT;
    k->node_id = chance % 4 == 0 ? clients_nodes_some(w) : 1 + rng_below(&w->rng, 5);
    k->process_id = ++w->clients.last_process;
    if (chance < 20) {
        k->flags = COMMAND_IF_ABSENT;
    } else if (chance < 30) {
        k->flags = COMMAND_IF_REVISION;
        k->if_revision = some_owner(w)->revision;
    } else if (chance < 34 && w->clients.last_put.op == COMMAND_PUT) {
        /* Repeats the last put, as a client without an idempotency key does after a lost answer. */
        *k = w->clients.last_put;
        memcpy(c->name, w->clients.last_name, sizeof c->name);
        k->name = c->name;
        return;
    }
    clients_nodes_sign(w, k);
    w->clients.last_put = *k;
    memcpy(w->clients.last_name, c->name, sizeof c->name);
}

static void fill_remove(struct world *w, struct client_call *c)
{
    struct command *k = &c->request.command;
    const struct owner *o = some_owner(w);
    uint64_t chance = rng_below(&w->rng, 100);

    k->op = COMMAND_REMOVE;
    if (rng_chance(&w->rng, 400)) {
        clients_claims_name(c);
    }
    if (chance < 30) {
        k->flags |= COMMAND_IF_REVISION;
        k->if_revision = o->revision;
    }
    if (chance >= 20 && chance < 60) {
        k->flags |= COMMAND_IF_OWNER;
        k->node_id = o->node_id;
        k->process_id = o->process_id;
        clients_nodes_sign(w, k);
    }
}

/* Fills in a batch of up to six operations. Most have no conditions, because otherwise hardly any
 * batch would succeed. */
static void fill_batch(struct world *w, struct client_call *c)
{
    struct command *k = &c->request.command;
    uint64_t count = 1 + rng_below(&w->rng, 6);

    for (uint64_t i = 0; i < count; i++) {
        uint64_t chance = rng_below(&w->rng, 100);

        fill_name(w, c);
        k->flags = 0;
        k->if_revision = 0;
        k->node_id = 0;
        k->process_id = 0;
        k->op = chance < 50 ? COMMAND_PUT : chance < 75 ? COMMAND_REMOVE : COMMAND_GET;
        if (k->op == COMMAND_PUT) {
            k->node_id = 1 + rng_below(&w->rng, 5);
            k->process_id = ++w->clients.last_process;
            k->flags = chance < 5 ? COMMAND_IF_ABSENT : 0;
        } else if (chance % 10 == 0) {
            k->flags = COMMAND_IF_REVISION;
            k->if_revision = some_owner(w)->revision;
        }
        command_ops_add(&c->ops, k);
    }
    *k = (struct command){.op = COMMAND_BATCH, .env_id = 1, .node_id = 1};
    clients_nodes_sign(w, k);
    k->node_id = 0;
    k->ops = (struct command_ops){c->ops.data, c->ops.len, (unsigned)count};
    w->seen[SEEN_BATCH]++;
}

/* Creates, replaces or removes a token; sometimes with a version that is no longer the latest. */
static void fill_vault(struct world *w, struct client_call *c)
{
    const uint64_t key = rng_below(&w->rng, MODEL_VAULT_KEYS);

    c->text[0] = (char)key;
    c->request.command = (struct command){
        .op = COMMAND_VAULT_SET,
        .record = {.kind = VAULT_TOKEN,
                   .key = (const uint8_t *)c->text,
                   .key_len = 1,
                   .value = (const uint8_t *)c->name,
                   .value_len = rng_chance(&w->rng, 300) ? 0 : strlen("name/0"),
                   .version = rng_chance(&w->rng, 100) ? 0 : w->history.vault.versions[key]}};
}

static struct singleton_report choose_report(struct world *w)
{
    static const char reason[] = "exit 9";
    struct singleton_report r = {.reason.at = reason};

    r.outcome = (enum singleton_outcome)rng_below(&w->rng, SINGLETON_OUTCOMES);
    r.reason.len = rng_below(&w->rng, sizeof reason);
    r.has_duration = rng_chance(&w->rng, 500);
    if (r.has_duration) {
        r.duration_ms = rng_below(&w->rng, 1000);
        r.has_worked = rng_chance(&w->rng, 500);
    }
    if (r.has_worked) {
        r.worked_ms = rng_below(&w->rng, r.duration_ms + 1);
    }
    return r;
}

static void fill_author(struct world *w, struct client_call *c)
{
    static const char name[] = "an-author";
    struct command *k = &c->request.command;

    if (rng_chance(&w->rng, 500)) {
        k->flags |= COMMAND_AUTHORED;
        k->context = (struct command_context){.name = name,
                                              .name_len = (uint8_t)rng_below(&w->rng, sizeof name)};
        if (k->op == COMMAND_LOCKS || k->op == COMMAND_LOCKS_REPORT || k->op == COMMAND_NODE_DOWN) {
            k->context.report = choose_report(w);
        }
        if (k->op == COMMAND_LOCKS && rng_chance(&w->rng, 300)) {
            k->context.traits.role = (enum singleton_kind)rng_below(&w->rng, SINGLETON_KINDS);
            k->context.traits.is_checked = rng_chance(&w->rng, 500);
        }
    }
}

static struct client_writer *writer_of(struct world *w, const struct command *k)
{
    return &w->clients.writers[k->context.writer.id - 1];
}

static void take_number(struct world *w, struct command *k)
{
    struct client_writer *writer = writer_of(w, k);

    writer->last = MAX(writer->last + 1, writer->floor);
    k->context.writer.number = writer->last;
    k->context.writer.floor = writer->floor;
}

static void fill_writer(struct world *w, struct client_call *c)
{
    struct command *k = &c->request.command;
    const bool is_plain =
        k->op == COMMAND_PUT || k->op == COMMAND_REMOVE || command_is_batch(k->op);

    if (is_plain && rng_chance(&w->rng, 500)) {
        command_ensure_context(k)->writer.id = 1 + rng_below(&w->rng, MODEL_WRITERS);
        take_number(w, k);
    }
}

/* Gives some writes an idempotency key of their own, and a few the key of an earlier write. */
static void fill_key(struct world *w, struct client_call *c)
{
    struct command *k = &c->request.command;
    uint64_t chance = rng_below(&w->rng, 100);
    uint64_t back = chance < 5 ? rng_below(&w->rng, 20) : 0;

    if (chance >= 50 || k->op == COMMAND_RUNTIME_JOIN || k->op == COMMAND_AUTHORITY_SET ||
        k->op == COMMAND_VAULT_SET) {
        return;
    }
    if (back == 0) {
        w->clients.last_text++;
    }
    k->key_len =
        (size_t)snprintf(c->text, sizeof c->text, "key %u", w->clients.last_text - (unsigned)back);
    k->key = c->text;
    k->flags |= COMMAND_KEYED;
}

static void fill_read(struct world *w, struct client_call *c)
{
    struct service_request *r = &c->request;
    uint64_t chance = rng_below(&w->rng, 100);

    r->op = SERVICE_READ;
    if (chance < 70) {
        r->consistency = SERVICE_LINEARIZABLE;
        r->at_least = chance < 10 ? w->history.seen_revision + rng_below(&w->rng, 4) : 0;
    } else if (chance < 90) {
        r->consistency = SERVICE_AT_LEAST;
        r->at_least = w->history.seen_revision + rng_below(&w->rng, 4);
    } else {
        r->consistency = SERVICE_STALE;
    }
    if (rng_chance(&w->rng, 350)) {
        clients_values_fill_read(c);
    }
}

struct client_call *clients_call(struct node *n, uint32_t timeout_ms)
{
    struct client_call *c = mem_zalloc(1, sizeof *c);

    c->node = n;
    c->request.timeout_ms = timeout_ms;
    c->request.owner = c;
    list_init(&c->link);
    list_init(&c->request.link);
    buf_init(&c->ops, COMMAND_ENCODED_MAX);
    return c;
}

void clients_drop(struct client_call *c)
{
    verdict_clear(&c->request.verdict);
    free(c->request.cluster);
    free(c->request.nodes);
    free(c->request.locks);
    free(c->request.values);
    free(c->request.metrics);
    free(c->request.members);
    buf_fini(&c->ops);
    free(c);
}

void clients_repeat(struct world *w, const struct client_call *of)
{
    struct client_call *c;
    struct command *k;

    if ((of->asked.flags & COMMAND_KEYED) == 0 || of->attempts >= CLIENTS_REPEATS_MAX) {
        return;
    }
    c = clients_call(of->node, of->request.timeout_ms);
    k = &c->request.command;
    c->request.op = SERVICE_WRITE;
    c->request.wait_ms = of->request.wait_ms;
    c->attempts = of->attempts + 1;
    memcpy(c->name, of->name, sizeof c->name);
    memcpy(c->text, of->text, sizeof c->text);
    *k = of->asked;
    k->key = c->text;
    if (command_is_batch(k->op)) {
        buf_put(&c->ops, of->ops.data, of->ops.len);
        k->ops.bytes = c->ops.data;
    } else if (k->name != NULL) {
        k->name = c->name;
    }
    if (command_is_ordered(k) && rng_chance(&w->rng, 500)) {
        k->sequence = ++w->clients.last_sequence; /* its caller still waits */
    }
    if (command_has_writer(k) && rng_chance(&w->rng, 500)) {
        take_number(w, k); /* its caller still waits */
    } else if (command_has_writer(k)) {
        /* Its caller has returned, and this is a late copy. */
        writer_of(w, k)->floor = MAX(writer_of(w, k)->floor, k->context.writer.number + 1);
    }
    list_push_back(&w->clients.repeats, &c->link);
}

/* --- Submitting ----------------------------------------------------------------- */

static void submit(struct node *n, void *arg)
{
    struct client_call *c = arg;

    core_submit(n->core, &c->request);
}

/* The latest time of an answer: the timeout on the replica's clock, and the time until the replica
 * checks its deadlines. */
static uint64_t latest_us(const struct node *n, uint32_t timeout_ms)
{
    const struct world *w = n->world;

    return w->now_us + node_clock_us(n, timeout_ms + 3ull * w->tuning.heartbeat_ms + 40);
}

void clients_submit(struct client_call *c)
{
    struct node *n = c->node;
    struct world *w = n->world;

    c->since_us = w->now_us;
    c->late_us = latest_us(n, c->request.timeout_ms);
    c->floor = w->history.seen_revision;
    c->asked = c->request.command;
    c->claims = c->request.op == SERVICE_WRITE && c->request.command.op == COMMAND_CLAIM;
    if (c->request.op == SERVICE_WRITE) {
        CHECK(command_check(&c->request.command) == ERR_OK);
        c->key = history_key(&w->history, &c->request.command);
        history_submitted(&w->history, c->key);
    } else if (c->request.op == SERVICE_HEARTBEAT && !model_spare_covers(&c->asked)) {
        model_nodes_beat_sent(&w->history.nodes, c->asked.node_id);
    }
    list_push_back(&w->clients.open, &c->link);
    node_run(n, submit, c);
}

static struct node *some_node(struct world *w)
{
    struct node *n = &w->nodes[rng_below(&w->rng, w->size)];

    /* Replicas without a process are chosen less often. */
    return n->exists ? n : &w->nodes[rng_below(&w->rng, w->size)];
}

/* These come in addition to the other requests, so that rare events do not become rarer. */
static void submit_about_work(struct world *w)
{
    struct node *n = some_node(w);
    struct client_call *c;

    if (!n->up || n->closing || node_paused(n) || w->tuning.long_names) {
        return;
    }
    c = clients_call(n, TIMEOUT_MAX_MS);
    if (rng_chance(&w->rng, 400) && clients_locks_fill_report(c)) {
        fill_author(w, c);
    } else if (!clients_locks_fill_crash(c)) {
        clients_drop(c);
        return;
    }
    clients_submit(c);
}

static void submit_any(struct world *w)
{
    struct node *n = some_node(w);
    uint64_t chance = rng_below(&w->rng, 100);
    struct client_call *c;

    w->clients.submitted++;
    if (!n->up || n->closing || node_paused(n)) {
        return; /* the connection is refused, or the replica does not read the request */
    }
    if (!list_empty(&w->clients.repeats) && rng_chance(&w->rng, 300)) {
        c = LIST_ENTRY(list_pop_front(&w->clients.repeats), struct client_call, link);
        c->node = n;
        w->seen[SEEN_REPEATED]++;
        clients_submit(c);
        return;
    }
    c = clients_call(n, (uint32_t)rng_between(&w->rng, TIMEOUT_MIN_MS, TIMEOUT_MAX_MS));
    if (rng_chance(&w->rng, LOCKS_PER_MILLE) && !w->tuning.long_names && clients_locks_fill(c)) {
        if (c->request.op == SERVICE_WRITE && !c->is_own) {
            fill_author(w, c);
        }
        clients_submit(c);
        return;
    }
    fill_name(w, c);
    c->request.op = SERVICE_WRITE;
    if (chance < 2) {
        fill_vault(w, c);
    } else if (chance < 9 && !w->tuning.long_names) {
        clients_values_fill_write(c);
    } else if (chance < 12 && !w->tuning.long_names) {
        clients_locks_fill_some_steering(c);
    } else if (chance < 14 && !w->tuning.long_names) {
        clients_locks_fill_drain(c);
    } else if (chance < 40) {
        fill_put(w, c);
    } else if (chance < 52) {
        fill_remove(w, c);
    } else if (chance < 58) {
        fill_batch(w, c);
    } else if (chance < 64) {
        clients_claims_fill(c);
    } else if (chance < 70) {
        clients_claims_fill_end(c);
    } else if (chance < 80 && !w->tuning.long_names) {
        clients_nodes_fill(c);
    } else if (chance < 98) {
        fill_read(w, c);
    } else {
        c->request.op = chance == 98 ? SERVICE_CLUSTER : SERVICE_METRICS;
    }
    if (c->request.op == SERVICE_WRITE) {
        fill_key(w, c);
        fill_author(w, c);
        fill_writer(w, c);
    }
    clients_submit(c);
}

static void on_more(struct world *w, struct node *n, void *data)
{
    uint64_t burst = 1;

    (void)n;
    (void)data;
    if (rng_chance(&w->rng, 100)) {
        burst = 1 + rng_below(&w->rng, w->tuning.burst_max);
    }
    for (; burst > 0 && !clients_done(w); burst--) {
        submit_any(w);
    }
    if (rng_chance(&w->rng, WORK_PER_MILLE)) {
        submit_about_work(w);
    }
    if (!clients_done(w)) {
        world_after(w, 1 + rng_below(&w->rng, 2 * w->tuning.op_gap_us), on_more, NULL);
    }
}

bool clients_done(const struct world *w)
{
    return w->clients.submitted >= w->options.ops;
}

void clients_begin(struct world *w)
{
    world_after(w, 1 + w->tuning.ops_begin_us, on_more, NULL);
}

/* --- Answers ----------------------------------------------------------------------- */

static void note_owner(struct world *w, const struct owner *o)
{
    w->clients.recent[rng_below(&w->rng, CLIENTS_RECENT)] = *o;
}

static void judge_write(struct world *w, struct client_call *c)
{
    const struct service_request *r = &c->request;

    switch (err_class(r->err)) {
    case ERR_CLASS_OK:
    case ERR_CLASS_CALLER:
        w->seen[r->err == ERR_OK ? SEEN_WRITE_OK : SEEN_WRITE_REFUSED]++;
        if (r->err != r->verdict.err || r->revision != r->verdict.revision) {
            world_fail(w, "a write is answered %s at %llu with the verdict %s at %llu",
                       err_code(r->err), (unsigned long long)r->revision, err_code(r->verdict.err),
                       (unsigned long long)r->verdict.revision);
            return;
        }
        if (c->claims) {
            clients_claims_judge(c);
        } else {
            history_acknowledged(&w->history, c->key, &r->verdict, c->since_us);
            clients_nodes_judge(c);
            w->seen[SEEN_CONFIRM] += r->command.claim.id != 0 && r->err == ERR_OK &&
                                     r->command.op == COMMAND_CLAIM_CONFIRM;
        }
        if (r->err == ERR_SEQUENCE_TOO_LOW || r->err == ERR_WRITE_SUPERSEDED ||
            rng_chance(&w->rng, 50)) {
            clients_repeat(w, c);
        }
        if (r->verdict.has_owner) {
            note_owner(w, &r->verdict.owner);
        }
        break;
    case ERR_CLASS_DEFINITE:
        w->seen[SEEN_WRITE_DEFINITE]++;
        if (r->err == ERR_SHUTTING_DOWN && !c->node->draining) {
            world_fail(w, "a write is refused because another replica shuts down");
            return;
        }
        history_refused(&w->history, c->key);
        break;
    case ERR_CLASS_UNKNOWN:
        w->seen[SEEN_WRITE_UNKNOWN]++;
        clients_repeat(w, c);
        break;
    default:
        world_fail(w, "a write is answered %s", err_code(r->err));
        break;
    }
}

static void judge_state_read(struct world *w, struct client_call *c)
{
    const struct service_request *r = &c->request;
    bool found = r->err == ERR_OK;

    if (r->consistency == SERVICE_LINEARIZABLE) {
        w->seen[SEEN_READ_OK]++;
        w->seen[SEEN_READ_FOLLOWER] += !node_leads(c->node);
        if (r->revision < c->floor) {
            world_fail(w,
                       "replica %u answers a linearizable read from revision %" PRIu64
                       ", but %" PRIu64 " was known when it was asked",
                       c->node->index + 1, r->revision, c->floor);
        }
    } else if (r->consistency == SERVICE_AT_LEAST) {
        w->seen[SEEN_READ_AT_LEAST]++;
    } else {
        w->seen[SEEN_READ_STALE]++;
    }
    if (r->revision < r->at_least) {
        world_fail(w, "a read of at least revision %" PRIu64 " is answered from %" PRIu64,
                   r->at_least, r->revision);
    }
    if (r->op == SERVICE_VALUES) {
        clients_values_judge_read(c);
        return;
    }
    history_read(&w->history, &r->command, found ? &r->found : NULL, r->revision);
    if (found) {
        note_owner(w, &r->found);
    }
}

/* Whether the time of the request was over before the replica came to it. */
static bool was_too_late(const struct client_call *c)
{
    return c->request.err == ERR_OVERLOADED && node_now_ms(c->node) >= c->request.deadline_ms;
}

/* Whether the replica may refuse the read because it has an older state than was asked for. */
static bool may_be_behind(const struct client_call *c)
{
    return c->request.consistency == SERVICE_AT_LEAST ||
           !registry_may_serve(c->node->core->consensus.fsm.registry) ||
           (c->request.consistency == SERVICE_STALE && !c->node->core->was_caught_up);
}

static void judge_read(struct world *w, struct client_call *c)
{
    const struct service_request *r = &c->request;

    if (r->err == ERR_OK || r->err == ERR_PROCESS_NOT_FOUND) {
        judge_state_read(w, c);
    } else if (r->err == ERR_NOT_CAUGHT_UP && may_be_behind(c)) {
        w->seen[SEEN_READ_NOT_CAUGHT_UP]++;
    } else if (r->consistency == SERVICE_STALE && r->err != ERR_SHUTTING_DOWN && !was_too_late(c)) {
        world_fail(w, "a stale read is answered %s", err_code(r->err));
    } else if (err_class(r->err) == ERR_CLASS_DEFINITE && r->err != ERR_NOT_CAUGHT_UP) {
        w->seen[SEEN_READ_REFUSED]++;
    } else {
        world_fail(w, "a read is answered %s", err_code(r->err));
    }
}

static void judge_time(struct world *w, const struct client_call *c)
{
    uint64_t late_us = c->late_us;
    const struct node *n = c->node;

    /* A paused replica answers only after its pause. */
    if (n->last_pause_end_us > c->since_us) {
        late_us += n->last_pause_end_us - c->since_us;
    }
    if (w->now_us > late_us) {
        world_fail(w, "replica %u answers %" PRIu64 " us too late", n->index + 1,
                   w->now_us - late_us);
    }
}

static void finish(struct client_call *c, enum err e)
{
    list_remove(&c->link);
    if (c->ret_done != NULL) {
        *c->ret_done = true;
    }
    if (c->ret_err != NULL) {
        *c->ret_err = e;
    }
    if (c->ret_replayed != NULL) {
        *c->ret_replayed = c->request.verdict.replayed;
    }
    clients_drop(c);
}

void clients_collect(struct node *n)
{
    struct world *w = n->world;
    struct list *link;

    while ((link = list_pop_front(&n->answered)) != NULL) {
        struct service_request *r = LIST_ENTRY(link, struct service_request, link);
        struct client_call *c = r->owner;

        CHECK(c->node == n);
        judge_time(w, c);
        if (r->op == SERVICE_WRITE) {
            judge_write(w, c);
        } else if (r->op == SERVICE_READ || r->op == SERVICE_VALUES) {
            judge_read(w, c);
        } else if (r->op == SERVICE_HEARTBEAT || r->op == SERVICE_NODES) {
            clients_nodes_judge(c);
        } else if (r->op == SERVICE_MEMBERS) {
            operator_answered(w, r);
        } else if (service_op_reports(r->op) && r->err != ERR_OK) {
            world_fail(w, "a request for the state is answered %s", err_code(r->err));
        }
        clients_locks_judge(c);
        finish(c, r->err);
    }
}

void clients_node_down(struct node *n)
{
    struct world *w = n->world;
    struct list *link = w->clients.open.next;

    while (link != &w->clients.open) {
        struct client_call *c = LIST_ENTRY(link, struct client_call, link);

        link = link->next;
        if (c->node == n) {
            if (n->closed) {
                world_fail(w, "replica %u ended without an answer", n->index + 1);
            }
            w->seen[SEEN_WRITE_LOST_CLIENT] += c->request.op == SERVICE_WRITE;
            clients_repeat(w, c);
            finish(c, ERR_OUTCOME_UNKNOWN);
        }
    }
}

/* --- Requests of directed tests --------------------------------------------------------- */

static void submit_named(struct client_call *c, const char *name)
{
    int len = snprintf(c->name, sizeof c->name, "%s", name);

    c->request.command.name = c->name;
    c->request.command.name_len = (size_t)len;
    c->request.command.env_id = 1;
    clients_submit(c);
}

void clients_put(struct node *n, const char *name, uint32_t timeout_ms, bool *ret_done,
                 enum err *ret_err)
{
    struct client_call *c = clients_call(n, timeout_ms);

    c->ret_done = ret_done;
    c->ret_err = ret_err;
    c->request.op = SERVICE_WRITE;
    c->request.command.op = COMMAND_PUT;
    c->request.command.node_id = MODEL_NODES_MAX + n->id; /* a node without a lease */
    c->request.command.process_id = ++n->world->clients.last_process;
    submit_named(c, name);
}

void clients_read(struct node *n, const char *name, uint32_t timeout_ms, bool *ret_done,
                  enum err *ret_err)
{
    struct client_call *c = clients_call(n, timeout_ms);

    c->ret_done = ret_done;
    c->ret_err = ret_err;
    c->request.op = SERVICE_READ;
    c->request.consistency = SERVICE_LINEARIZABLE;
    submit_named(c, name);
}

void clients_ask(struct node *n, const struct service_members *ask, uint32_t timeout_ms)
{
    struct client_call *c = clients_call(n, timeout_ms);

    c->request.op = SERVICE_MEMBERS;
    c->request.members = mem_copy(ask, sizeof *ask);
    clients_submit(c);
}

/* --- Life ----------------------------------------------------------------------------------- */

void clients_init(struct world *w)
{
    memset(&w->clients, 0, sizeof w->clients);
    list_init(&w->clients.open);
    list_init(&w->clients.repeats);
}

void clients_fini(struct world *w)
{
    struct list *link;

    list_splice_back(&w->clients.open, &w->clients.repeats);
    while ((link = list_pop_front(&w->clients.open)) != NULL) {
        clients_drop(LIST_ENTRY(link, struct client_call, link));
    }
}
