#include "clients_values.h"

#include <stdio.h>
#include <string.h>
#include <sys/param.h>

#include "clients.h"
#include "model.h"
#include "model_tree.h"
#include "model_values.h"
#include "node.h"
#include "world.h"

enum { STEMS = 4, SIZE_LIMIT = 300, RECENT_HOLDERS = 20 };

#define CHOOSE(w, texts) ((texts)[rng_below(&(w)->rng, sizeof(texts) / sizeof((texts)[0]))])

/* "!" sorts between a key and those that "#" links to it. */
static const char *const endings[] = {"", "", "#a", "#b", "!"};
static const char *const prefixes[] = {"", "", "name/", "name/", "name/0", "name/1", "name/2#"};
static const char *const starts[] = {"", "", "", "", "a", "name/0#a", "name/1", "name/2"};
static const char *const separators[] = {"#", "#", "#a", "/"};

/* The keys are also used as names. */
static struct command choose_key(struct world *w, struct client_call *c)
{
    const unsigned which = (unsigned)rng_below(&w->rng, STEMS);
    const int len = snprintf(c->name, sizeof c->name, "name/%u%s", which, CHOOSE(w, endings));

    return (struct command){.env_id = 1 + which % 2, .name = c->name, .name_len = (size_t)len};
}

/* Takes the token of a recent holder, which often does not have the lock any more. */
static bool add_guard(struct world *w, struct client_call *c)
{
    const bool must_hold = rng_chance(&w->rng, 500);
    const size_t skipped = must_hold ? 0 : (size_t)rng_below(&w->rng, RECENT_HOLDERS);

    for (size_t i = w->holders.count - MIN(skipped, w->holders.count); i > 0; i--) {
        const struct holder *t = &w->holders.rows[i - 1];
        struct command op = model_name_command(&w->history, t->name);
        const bool holds = model_now(&w->history, t->name).owner.revision == t->granted;

        if (t->granted != 0 && (holds || !must_hold)) {
            op.op = COMMAND_GUARD;
            op.flags = COMMAND_IF_REVISION;
            op.if_revision = t->granted;
            command_ops_add(&c->ops, &op);
            return true;
        }
    }
    return false;
}

/* The revision of the last change of the value that a client can know. */
static uint64_t find_seen_revision(struct world *w, const struct command *op)
{
    struct command shadow = *op;

    shadow.env_id = model_values_shadow(op->env_id);
    return model_state_at(&w->history, &shadow, w->history.seen_revision).revision;
}

static void choose_condition(struct world *w, struct command *op)
{
    if (rng_chance(&w->rng, 200)) {
        op->flags = COMMAND_IF_REVISION;
        op->if_revision = find_seen_revision(w, op);
    } else if (op->op != COMMAND_UNSET && rng_chance(&w->rng, 100)) {
        op->flags = COMMAND_IF_ABSENT;
    }
}

static void add_operation(struct world *w, struct client_call *c)
{
    const uint64_t chance = rng_below(&w->rng, 100);
    struct command op = choose_key(w, c);
    uint8_t bytes[SIZE_LIMIT];

    if (chance < 60) {
        memset(bytes, (int)rng_below(&w->rng, 256), sizeof bytes);
        op.op = COMMAND_SET;
        op.value = (struct command_value){bytes, (size_t)rng_below(&w->rng, sizeof bytes)};
    } else if (chance < 75) {
        op.op = COMMAND_UNSET;
    } else if (chance < 85) {
        op.op = COMMAND_CHECK;
    } else {
        op.op = COMMAND_PUT;
        op.name_len = strlen("name/0");
        op.node_id = 1 + rng_below(&w->rng, 5);
        op.process_id = ++w->clients.last_process;
    }
    choose_condition(w, &op);
    command_ops_add(&c->ops, &op);
}

static void add_prefix_operation(struct world *w, struct client_call *c)
{
    struct command op = {.op = COMMAND_UNSET_PREFIX, .range = {.link = ""}};

    op.env_id = 1 + rng_below(&w->rng, 2);
    op.name = CHOOSE(w, prefixes);
    op.name_len = strlen(op.name);
    op.range.from = CHOOSE(w, starts);
    op.range.from_len = strlen(op.range.from);
    if (rng_chance(&w->rng, 500)) {
        const struct command key = choose_key(w, c);

        op.op = COMMAND_CHECK_PREFIX;
        op.range.count = rng_below(&w->rng, 3);
        op.range.max_revision = w->history.seen_revision;
        if (rng_chance(&w->rng, 500)) {
            op.env_id = key.env_id;
            op.range.max_revision = find_seen_revision(w, &key);
        }
    } else {
        op.range.limit = rng_below(&w->rng, 4);
        if (rng_chance(&w->rng, 500)) {
            op.range.link = CHOOSE(w, separators);
            op.range.link_len = strlen(op.range.link);
        }
    }
    command_ops_add(&c->ops, &op);
}

/* Adds changes to the `count` operations that the call has. */
static void fill_changes(struct world *w, struct client_call *c, unsigned count)
{
    for (uint64_t left = 1 + rng_below(&w->rng, 4); left > 0; left--) {
        if (rng_chance(&w->rng, 200)) {
            add_prefix_operation(w, c);
        } else {
            add_operation(w, c);
        }
        count++;
    }
    c->request.command = (struct command){
        .op = COMMAND_VALUES, .env_id = 1, .ops = {c->ops.data, c->ops.len, count}};
}

static void fill_checkpoint(struct world *w, struct client_call *c)
{
    fill_changes(w, c, 1);
    c->request.command.flags = COMMAND_ORDERED;
    c->request.command.sequence = ++w->clients.last_sequence;
}

/* Returns a write with the operations that `of` has so far. It is submitted later, and without an
 * idempotency key, as if that was evicted. */
static struct client_call *delay_copy(struct world *w, const struct client_call *of)
{
    struct client_call *c = clients_call(of->node, of->request.timeout_ms);

    buf_put(&c->ops, of->ops.data, of->ops.len);
    c->request.op = SERVICE_WRITE;
    c->request.command = of->request.command;
    c->request.command.ops.bytes = c->ops.data;
    list_push_front(&w->clients.repeats, &c->link);
    return c;
}

void clients_values_fill_write(struct client_call *c)
{
    struct world *w = c->node->world;

    if (rng_chance(&w->rng, 500) || !add_guard(w, c)) {
        fill_changes(w, c, 0);
        return;
    }
    if (rng_chance(&w->rng, 200)) {
        fill_changes(w, c, 1); /* as a client of release 0.5.0 */
        return;
    }
    if (rng_chance(&w->rng, 500)) {
        fill_checkpoint(w, delay_copy(w, c)); /* an earlier one, which the holder has given up */
    }
    fill_checkpoint(w, c);
    if (rng_chance(&w->rng, 300)) {
        (void)delay_copy(w, c);
    }
}

static struct service_list choose_list(struct world *w)
{
    struct service_list list = {.bytes_max = SERVICE_VALUES_BYTES_MAX};

    list.limit = 1 + (unsigned)rng_below(&w->rng, 4);
    list.prefix = CHOOSE(w, prefixes);
    list.prefix_len = strlen(list.prefix);
    list.after = CHOOSE(w, starts);
    list.after_len = strlen(list.after);
    if (rng_chance(&w->rng, 700)) {
        list.separator = CHOOSE(w, separators);
        list.separator_len = strlen(list.separator);
    } else {
        list.linked = CHOOSE(w, separators);
        list.linked_len = strlen(list.linked);
    }
    return list;
}

void clients_values_fill_read(struct client_call *c)
{
    struct service_request *r = &c->request;

    r->op = SERVICE_VALUES;
    r->command = choose_key(c->node->world, c);
    if (rng_chance(&c->node->world->rng, 500)) {
        r->list = choose_list(c->node->world);
        return;
    }
    r->list = (struct service_list){.prefix = c->name,
                                    .prefix_len = r->command.name_len,
                                    .is_exact = true,
                                    .bytes_max = SERVICE_VALUE_BYTES_MAX,
                                    .limit = 1};
}

void clients_values_judge_read(const struct client_call *c)
{
    struct world *w = c->node->world;
    const struct service_request *r = &c->request;
    struct command shadow = r->command;
    struct entry found;

    if (!r->list.is_exact) {
        model_tree_judge_page(&w->history, r);
        return;
    }
    shadow.env_id = model_values_shadow(shadow.env_id);
    if (r->values->count == 0) {
        history_read(&w->history, &shadow, NULL, r->revision);
        return;
    }
    w->seen[SEEN_VALUE_READ]++;
    found = model_values_entry(&r->values->at[0]);
    history_read(&w->history, &shadow, &found.owner, r->revision);
}
