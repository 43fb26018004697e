#include "restorer.h"

#include <stdio.h>
#include <string.h>

#include "base/buf.h"
#include "clients.h"
#include "node.h"
#include "raft_fsm/snapshots/snapshot.h"
#include "world.h"

enum {
    NAMES_A_PART = 4,
    PARTS_OF_NAMES = 3,
    PARTS = PARTS_OF_NAMES + 1, /* the last has the leases or a singleton; a pause may follow */
    TURN_MS = 5,
    TIMEOUT_MS = 1000,
};

/* The steps of a restore, as in http/upload.c. */
enum { ASK, BEGIN, FIRST_PART, PAUSE_PART = FIRST_PART + PARTS, COMMIT, ABORT };

/* The names of clients.c, "name/N" in environment 1 + N % 2, in the order of a snapshot. */
static const unsigned order[PARTS_OF_NAMES * NAMES_A_PART] = {0, 10, 2, 4, 6, 8, 1, 11, 3, 5, 7, 9};

/* Writes one part of the names. It depends only on `id` and `part`. */
static void put_names(struct buf *out, uint64_t id, unsigned part)
{
    char name[16];

    for (unsigned i = part * NAMES_A_PART; i < (part + 1) * NAMES_A_PART; i++) {
        int len = snprintf(name, sizeof name, "name/%u", order[i]);

        buf_put_u16(out, (uint16_t)len);
        buf_put_u64(out, 1 + order[i] % 2);
        buf_put_u64(out, 1 + (id + i) % 5);
        buf_put_u64(out, UINT64_MAX - id * 100 - i);
        buf_put_u64(out, 1);
        buf_put(out, name, (size_t)len);
    }
}

/* Writes the leases. One of the three nodes was down, and one has an incarnation, if the cluster
 * understands that. */
static void put_leases(struct buf *out, uint64_t id, bool incarnations)
{
    for (uint64_t node_id = 1; node_id <= MODEL_NODES_LEASED; node_id++) {
        const bool has_one = incarnations && (id + node_id) % 3 == 1;

        buf_put_u64(out, node_id);
        buf_put_u64(out, 1);
        buf_put_u8(out, ((id + node_id) % 3 != 0 ? 1 : 0) | (has_one ? 2 : 0));
        if (has_one) {
            buf_put_u64(out, 1);
        }
        buf_put_u32(out, 1000 + (uint32_t)(id * 7 + node_id) % 5 * 400);
        buf_put_u8(out, 0);
        buf_put_u16(out, 0);
    }
}

/* Writes the record of a singleton that was held, with a name that the clients also lock. */
static void put_singleton(struct buf *out, uint64_t id)
{
    const char *name = id % 2 == 0 ? "name/0" : "lock/0";
    struct singleton_item item = {
        .head = {.env_id = 1, .name = name, .name_len = strlen(name), .since_ms = id, .count = 1},
        .holders = {{.node_id = 1, .token = id * 100, .start_ms = id}},
    };

    command_code_singleton(codec_writer(out), &item);
}

static bool has_pause(const struct world *w, uint64_t id)
{
    return id > w->restorer.last_unpaused && (id + w->options.seed) % 3 == 0;
}

/* Writes the pause of a name that the clients register, lock or claim. */
static void put_pause(struct buf *out, uint64_t id)
{
    static const char *const names[] = {"name/0", "lock/0", "spawn/0"};
    const char *name = names[id % 3];
    struct singleton_pause p = {.env_id = 1, .name = name, .name_len = strlen(name), .time_ms = id};

    command_code_pause(codec_writer(out), &p);
}

/* The last command of a request. All drivers of the request propose the same one. */
static void put_commit(struct client_call *c, uint64_t id)
{
    struct command *k = &c->request.command;

    k->op = COMMAND_RESTORE_COMMIT;
    k->flags = COMMAND_KEYED | (id % 5 == 0 ? COMMAND_IF_ABSENT : 0);
    k->key_len = (size_t)snprintf(c->text, sizeof c->text, "restore %u", (unsigned)id);
    k->key = c->text;
    k->restore.number = has_pause(c->node->world, id) ? PARTS + 1 : PARTS;
    k->restore.digest = id;
    k->restore.id = command_restore_id(k);
}

static void put_part(struct client_call *c, uint64_t id, unsigned part)
{
    struct command_restore *r = &c->request.command.restore;

    r->number = part;
    if (part < PARTS_OF_NAMES) {
        r->kind = SNAPSHOT_ENTRIES;
        put_names(&c->ops, id, part);
    } else if (part == PARTS) {
        r->kind = SNAPSHOT_PAUSES;
        put_pause(&c->ops, id);
    } else if (id % 4 >= 2 && c->node->world->history.singletons.enabled) {
        r->kind = SNAPSHOT_SINGLETONS;
        put_singleton(&c->ops, id);
    } else {
        r->kind = SNAPSHOT_NODES;
        put_leases(&c->ops, id, c->node->world->history.nodes.incarnations);
    }
    r->items = c->ops.data;
    r->items_len = c->ops.len;
}

/* Each driver and each attempt chooses by its own clock; the first `begin` in the log decides. */
static uint64_t choose_revision(const struct restorer_driver *d, const struct world *w)
{
    const uint64_t clock_us = UINT64_C(1900000000000000) + w->now_us;
    const bool has_clock = w->now_us / 1000 % 2 == 0; /* an older release does not use it */

    return has_clock ? clock_us : d->id * 100;
}

static void fill(const struct restorer_driver *d, struct client_call *c)
{
    struct command *k = &c->request.command;
    uint64_t id;

    put_commit(c, d->id);
    id = k->restore.id;
    if (d->step == COMMIT) {
        return;
    }
    if (d->step == ASK) {
        k->restore.id = 0;
        return;
    }
    k->op = d->step == BEGIN   ? COMMAND_RESTORE_BEGIN
            : d->step == ABORT ? COMMAND_RESTORE_ABORT
                               : COMMAND_RESTORE_PART;
    k->flags &= d->step == BEGIN ? COMMAND_IF_ABSENT : 0;
    k->key_len = 0;
    k->restore = (struct command_restore){.id = id};
    if (d->step == BEGIN) {
        k->restore.revision = choose_revision(d, c->node->world);
        k->restore.names = sizeof order / sizeof order[0];
    } else if (d->step != ABORT) {
        put_part(c, d->id, d->step - FIRST_PART);
    }
}

static void ask(struct world *w, struct restorer_driver *d)
{
    struct node *n = &w->nodes[rng_below(&w->restorer.rng, w->size)];
    struct client_call *c;

    if (!n->exists || !n->up || n->closing || node_paused(n)) {
        return;
    }
    c = clients_call(n, TIMEOUT_MS);
    c->request.op = SERVICE_WRITE;
    fill(d, c);
    d->asked = true;
    d->done = false;
    c->ret_done = &d->done;
    c->ret_err = &d->err;
    c->ret_replayed = &d->replayed;
    clients_submit(c);
}

/* Begins a new request, or the last one again, with some probability. */
static void maybe_begin(struct world *w, struct restorer_driver *d)
{
    struct restorer *r = &w->restorer;
    const struct restorer_driver *other = &r->drivers[d == &r->drivers[0]];

    if (rng_chance(&r->rng, 10)) {
        r->last++;
        r->outcome_known = false;
        r->keyed = w->history.restore.keyed;
        if (!w->history.singletons.enabled) {
            r->last_unpaused = r->last;
        }
    } else if (r->last == 0 || !rng_chance(&r->rng, 20)) {
        return;
    }
    w->seen[SEEN_RESTORE_SHARED] += other->id == r->last;
    d->id = r->last;
    d->step = ASK;
    d->stops = (unsigned)rng_below(&r->rng, 4 * ABORT);
}

/* Answers the client, and checks that every answer to this request has the same outcome. */
static void tell(struct world *w, struct restorer_driver *d)
{
    struct restorer *r = &w->restorer;

    w->seen[SEEN_RESTORED] += d->err == ERR_OK && !d->replayed;
    w->seen[SEEN_RESTORE_REFUSED] += d->err != ERR_OK;
    if (d->id != r->last || !r->keyed) {
        return;
    }
    if (!r->outcome_known) {
        r->outcome_known = true;
        r->outcome = d->err;
    } else if (r->outcome != d->err) {
        world_fail(w, "a restore is answered %s, and was %s before", err_code(d->err),
                   err_code(r->outcome));
    } else {
        w->seen[SEEN_RESTORE_AGAIN]++;
    }
}

/* Continues after the result of a step. */
static void go_on(struct world *w, struct restorer_driver *d)
{
    enum err_class class = err_class(d->err);
    bool undecided = d->err == ERR_RESTORE_ENDED && !d->replayed;

    d->asked = false;
    if (class != ERR_CLASS_OK && class != ERR_CLASS_CALLER) {
        return; /* the same step is sent again */
    }
    if (d->step == ABORT) {
        d->id = 0;
    } else if (d->step == ASK && undecided) {
        d->step = BEGIN;
    } else if (d->step == ASK) {
        tell(w, d);
        d->id = 0;
    } else if (d->step == COMMIT) {
        tell(w, d);
        d->step = ABORT;
    } else if (d->err == ERR_OK) {
        d->step++;
    } else {
        d->step = d->err == ERR_RESTORE_ENDED ? COMMIT : ABORT;
    }
    if (d->step == PAUSE_PART && !has_pause(w, d->id)) {
        d->step = COMMIT;
    }
    if (d->step == d->stops) {
        d->id = 0; /* the replica that worked on it has crashed */
    }
}

static void on_turn(struct world *w, struct node *n, void *data)
{
    struct restorer *r = &w->restorer;

    (void)n;
    (void)data;
    if (clients_done(w)) {
        return;
    }
    for (unsigned i = 0; i < RESTORER_DRIVERS; i++) {
        struct restorer_driver *d = &r->drivers[i];

        if (d->asked && d->done) {
            go_on(w, d);
        }
        if (d->id == 0) {
            maybe_begin(w, d);
        } else if (!d->asked) {
            ask(w, d);
        }
    }
    world_after(w, MS(TURN_MS), on_turn, NULL);
}

void restorer_init(struct world *w)
{
    rng_seed(&w->restorer.rng, w->options.seed ^ 0x726573746f7265);
}

void restorer_begin(struct world *w)
{
    if (rng_chance(&w->restorer.rng, 500)) {
        world_after(w, MS(TURN_MS), on_turn, NULL);
    }
}
