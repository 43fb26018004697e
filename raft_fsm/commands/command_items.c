/*
 * Each item, all numbers little-endian:
 *
 *   entry       u16 name_len, u64 env_id, u64 node_id, u64 process_id, u64 revision, name
 *   node        u64 node_id, u64 revision, u8 flags, with NODE_INCARNATION u64 incarnation, with
 *               NODE_CLIENT u8 client_len and client, then the terms (command_node.c)
 *   value       u16 key_len, u16 size, u64 env_id, u64 revision, key, bytes
 */
#include "raft_fsm/commands/command_items.h"

#include "raft_fsm/commands/command_name.h"
#include "raft_fsm/commands/command_node.h"
#include "raft_fsm/commands/command_singleton.h"
#include "raft_fsm/control/authority.h"
#include "raft_fsm/control/runtimes.h"
#include "raft_fsm/state_types.h"

enum {
    NODE_UP = 1 << 0,
    NODE_INCARNATION = 1 << 1,
    NODE_CLIENT = 1 << 2,
    NODE_FLAGS_KNOWN = (1 << 3) - 1,
};

void command_code_entry(struct codec x, struct entry *e)
{
    e->name_len = codec_u16(x, e->name_len);
    e->env_id = codec_u64(x, e->env_id);
    e->owner.node_id = codec_u64(x, e->owner.node_id);
    e->owner.process_id = codec_u64(x, e->owner.process_id);
    e->owner.revision = codec_u64(x, e->owner.revision);
    e->name = codec_bytes(x, e->name, e->name_len);
}

static void code_client(struct codec x, struct node_info *i)
{
    i->client_len = codec_u8(x, i->client_len);
    i->client = codec_bytes(x, i->client, i->client_len);
    if (i->client_len == 0 && x.in != NULL) {
        x.in->bad = true;
    }
}

/* Writes or reads the state, the incarnation and the client of a node. */
static void code_node_state(struct codec x, struct node_info *i)
{
    unsigned flags = 0;

    if (i->state == REGISTRY_NODE_UP) {
        flags |= NODE_UP;
    }
    if (i->incarnation != 0) {
        flags |= NODE_INCARNATION;
    }
    if (i->client_len > 0) {
        flags |= NODE_CLIENT;
    }
    flags = codec_u8(x, flags);
    i->state = (flags & NODE_UP) != 0 ? REGISTRY_NODE_UP : REGISTRY_NODE_DOWN;
    if ((flags & NODE_INCARNATION) != 0) {
        i->incarnation = codec_u64(x, i->incarnation);
    }
    if ((flags & NODE_CLIENT) != 0) {
        code_client(x, i);
    }
    if (flags > NODE_FLAGS_KNOWN || ((flags & NODE_INCARNATION) != 0 && i->incarnation == 0)) {
        x.in->bad = true;
    }
}

void command_code_node_info(struct codec x, struct node_info *i)
{
    struct command_node terms = {i->ttl_ms, i->address, i->address_len, i->attributes,
                                 i->attributes_len};

    i->node_id = codec_u64(x, i->node_id);
    i->revision = codec_u64(x, i->revision);
    code_node_state(x, i);
    command_node_code(x, &terms);
    i->ttl_ms = terms.ttl_ms;
    i->address = terms.address;
    i->address_len = terms.address_len;
    i->attributes = terms.attributes;
    i->attributes_len = terms.attributes_len;
}

void command_code_value(struct codec x, struct value *v)
{
    v->key_len = codec_u16(x, v->key_len);
    v->size = codec_u16(x, v->size);
    v->env_id = codec_u64(x, v->env_id);
    v->revision = codec_u64(x, v->revision);
    v->key = codec_bytes(x, v->key, v->key_len);
    v->bytes = codec_bytes(x, v->bytes, v->size);
}

bool command_carries_items(unsigned kind)
{
    return kind == SNAPSHOT_ENTRIES || kind == SNAPSHOT_NODES || kind == SNAPSHOT_AUTHORITY ||
           kind == SNAPSHOT_RUNTIMES || kind == SNAPSHOT_VALUES || kind == SNAPSHOT_SINGLETONS ||
           kind == SNAPSHOT_PAUSES;
}

void command_skip_item(unsigned kind, struct cursor *in)
{
    struct entry e = {0};
    struct node_info i = {0};
    struct authority_terms t = {0};
    struct runtime r = {0};
    struct value v = {0};

    if (kind == SNAPSHOT_NODES) {
        command_code_node_info(codec_reader(in), &i);
    } else if (kind == SNAPSHOT_AUTHORITY) {
        authority_code(codec_reader(in), &t);
    } else if (kind == SNAPSHOT_RUNTIMES) {
        runtimes_code(codec_reader(in), &r);
    } else if (kind == SNAPSHOT_VALUES) {
        command_code_value(codec_reader(in), &v);
    } else if (kind == SNAPSHOT_SINGLETONS) {
        struct singleton_item item = {0};

        command_code_singleton(codec_reader(in), &item);
    } else if (kind == SNAPSHOT_PAUSES) {
        struct singleton_pause p = {0};

        command_code_pause(codec_reader(in), &p);
    } else {
        command_code_entry(codec_reader(in), &e);
        in->bad = in->bad || !command_name_valid(e.name, e.name_len);
    }
}

bool command_items_valid(unsigned kind, const uint8_t *items, size_t n)
{
    struct cursor in;

    cursor_init(&in, items, n);
    if (n == 0 || !command_carries_items(kind)) {
        return false;
    }
    while (!in.bad && cursor_left(&in) > 0) {
        command_skip_item(kind, &in);
    }
    return !in.bad;
}
