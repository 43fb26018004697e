#include "model_restore.h"

#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "base/mem.h"

enum {
    IDLE_MS = 30000,
    ENTRY_BYTES = 34,
    NODE_FLAGS_AT = 16,
    TERMS_BYTES = 7, /* of a lease without address and attributes */
    KIND_ENTRIES = 1,
    KIND_SINGLETONS = 44,
    KIND_PAUSES = 45,
};

static const uint64_t step = 1000000000;

void model_restore_fini(struct model_restore *r)
{
    free(r->rows);
}

static uint64_t number(const uint8_t *bytes, unsigned n)
{
    uint64_t value = 0;

    while (n-- > 0) {
        value = value << 8 | bytes[n];
    }
    return value;
}

static void take_entry(struct model_restore *r, const uint8_t *at, size_t len)
{
    struct model_restored *row;

    if (r->count == r->capacity) {
        r->capacity = 2 * r->capacity + 16;
        r->rows = mem_resize(r->rows, r->capacity, sizeof *r->rows);
    }
    row = &r->rows[r->count++];
    *row = (struct model_restored){.env_id = number(at + 2, 8),
                                   .node_id = number(at + 10, 8),
                                   .process_id = number(at + 18, 8),
                                   .len = len};
    memcpy(row->name, at + ENTRY_BYTES, len);
    if (row->node_id < MODEL_NODES_MAX) {
        r->leases[row->node_id].has_names = true;
    }
}

static void take_singleton(struct model_restore *r, const struct command_restore *part,
                           uint64_t wall_ms)
{
    struct singleton_item item = {0};
    const struct singleton_holder *open = &item.holders[0];
    struct cursor in;

    cursor_init(&in, part->items, part->items_len);
    command_code_singleton(codec_reader(&in), &item);
    r->singleton_name.env_id = item.head.env_id;
    r->singleton_name.len = item.head.name_len;
    memcpy(r->singleton_name.name, item.head.name, item.head.name_len);
    r->singleton =
        (struct model_singleton){.exists = true, .since_ms = item.head.since_ms, .count = 1};
    r->singleton.holders[0] = (struct model_holder){.node_id = open->node_id,
                                                    .token = open->token,
                                                    .start_ms = open->start_ms,
                                                    .end_ms = wall_ms,
                                                    .loss.cause = SINGLETON_RESTORE};
}

static void take_pause(struct model_restore *r, const struct command_restore *part)
{
    struct singleton_pause p = {0};
    struct cursor in;

    cursor_init(&in, part->items, part->items_len);
    command_code_pause(codec_reader(&in), &p);
    r->pause_name.env_id = p.env_id;
    r->pause_name.len = p.name_len;
    memcpy(r->pause_name.name, p.name, p.name_len);
    r->pause = (struct model_pause){.exists = true, .revision = r->revision, .time_ms = p.time_ms};
}

static void take_items(struct model_restore *r, const struct command_restore *part,
                       uint64_t wall_ms)
{
    const uint8_t *at = part->items, *end = at + part->items_len;

    if (part->kind == KIND_SINGLETONS) {
        take_singleton(r, part, wall_ms);
        return;
    }
    if (part->kind == KIND_PAUSES) {
        take_pause(r, part);
        return;
    }
    while (at < end && part->kind == KIND_ENTRIES) {
        size_t len = number(at, 2);

        take_entry(r, at, len);
        at += ENTRY_BYTES + len;
    }
    while (at < end) {
        const uint64_t id = number(at, 8);
        const uint8_t flags = at[NODE_FLAGS_AT];

        CHECK(id < MODEL_NODES_MAX);
        at += NODE_FLAGS_AT + 1;
        if ((flags & 2) != 0) {
            r->leases[id].incarnation = number(at, 8);
            at += 8;
        }
        r->leases[id].ttl_ms = (flags & 1) != 0 ? (uint32_t)number(at, 4) : 0;
        at += TERMS_BYTES;
    }
}

static enum err begin(struct model_restore *r, const struct command *c,
                      const struct model_present *now)
{
    uint64_t highest = c->restore.revision;

    if (r->open && r->id == c->restore.id) {
        r->drivers++;
        return ERR_OK;
    }
    if (!r->keyed && (c->flags & COMMAND_IF_ABSENT) != 0 && now->names > 0) {
        return ERR_NOT_EMPTY;
    }
    highest = now->revision > highest ? now->revision : highest;
    r->open = true;
    r->id = c->restore.id;
    r->revision = highest + step;
    r->names = c->restore.names;
    r->next = 0;
    r->drivers = 1;
    r->count = 0;
    r->singleton.exists = false;
    r->pause.exists = false;
    memset(r->leases, 0, sizeof r->leases);
    return ERR_OK;
}

static enum err commit(struct model_restore *r, const struct command *c,
                       const struct model_present *now)
{
    bool ended = !r->open || r->id != c->restore.id || r->next != c->restore.number ||
                 r->count != r->names || now->revision >= r->revision;

    if ((c->flags & COMMAND_IF_ABSENT) != 0 && now->names > 0 && (r->keyed || !ended)) {
        return ERR_NOT_EMPTY;
    }
    if (ended) {
        return ERR_RESTORE_ENDED;
    }
    r->open = false;
    return ERR_OK;
}

static enum err apply(struct model_restore *r, const struct command *c,
                      const struct model_present *now)
{
    if (c->op == COMMAND_RESTORE_BEGIN) {
        return begin(r, c, now);
    }
    if (c->op == COMMAND_RESTORE_COMMIT) {
        return commit(r, c, now);
    }
    if (!r->open || r->id != c->restore.id) {
        return ERR_RESTORE_ENDED;
    }
    if (c->op == COMMAND_RESTORE_ABORT) {
        r->drivers--;
        r->open = r->keyed && r->drivers > 0;
    } else if (c->restore.number == r->next) {
        take_items(r, &c->restore, now->wall_ms);
        r->next++;
    } else if (c->restore.number > r->next) {
        r->open = false; /* it has ended, and another driver has begun it again */
        return ERR_RESTORE_ENDED;
    }
    return ERR_OK;
}

bool model_restore_refuses(const struct model_restore *r, const struct command *c, enum err err)
{
    if (!r->keyed || c->op != COMMAND_RESTORE_COMMIT) {
        return false;
    }
    return err == ERR_NOT_EMPTY || (err == ERR_RESTORE_ENDED && c->restore.id != 0);
}

enum err model_restore_apply(struct model_restore *r, const struct command *c,
                             const struct model_present *now)
{
    enum err err = apply(r, c, now);

    if (err == ERR_OK) {
        r->end_ms = now->now_ms + IDLE_MS;
    }
    return err;
}

void model_restore_pass(struct model_restore *r, uint64_t now_ms)
{
    r->open = r->open && now_ms < r->end_ms;
}
