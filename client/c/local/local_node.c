/*
 * The registry stores which nodes have a lease, but not when it expires. These times are kept here,
 * as in the leader of a cluster.
 */
#include <string.h>

#include "base/buf.h"
#include "base/clock.h"
#include "base/mem.h"
#include "client/c/call.h"
#include "client/c/local/local.h"
#include "client/c/local/local_state.h"
#include "raft_fsm/registry/registry_nodes.h"

enum { ATTRIBUTES_BYTES_MAX = 8192 }; /* limit of encoded attributes before validation */

struct local_lease {
    struct local_lease *next;
    uint64_t node_id;
    uint64_t ttl_ms;
    uint64_t end_ms;
};

/* Returns the pointer to the lease of the node, or the pointer at the end of the list. */
static struct local_lease **find(struct local *l, uint64_t node_id)
{
    struct local_lease **at = &l->leases;

    while (*at != NULL && (*at)->node_id != node_id) {
        at = &(*at)->next;
    }
    return at;
}

/* Ends the lease, and removes the names and claims of the node. */
static struct verdict take_down(struct local *l, uint64_t node_id, uint64_t incarnation)
{
    struct command c = {.op = COMMAND_NODE_DOWN, .node_id = node_id};
    struct local_lease **at = find(l, node_id);
    struct local_lease *lease = *at;
    struct verdict v;

    local_name_incarnation(&c, incarnation);
    v = local_apply(l, &c);
    if (v.err != ERR_SYSTEM && (v.err == ERR_OK || incarnation == 0) && lease != NULL) {
        *at = lease->next;
        local_heap_free(lease);
    }
    return v;
}

void local_node_expire(struct local *l, uint64_t now)
{
    struct local_lease *next;

    for (struct local_lease *lease = l->leases; lease != NULL; lease = next) {
        next = lease->next;
        if (!local_lasts(l, lease->end_ms, now)) {
            (void)take_down(l, lease->node_id, 0);
        }
    }
}

static void renew(struct local *l, struct local_lease *lease)
{
    const uint64_t now = clock_now_ms();

    lease->end_ms = now + lease->ttl_ms;
    (void)local_lasts(l, lease->end_ms, now);
}

/* Appends the encoded attributes to `out`. Returns false if they are not valid. */
static bool put_attributes(const char *const *from, struct buf *out)
{
    struct command_attribute attributes[COMMAND_ATTRIBUTES_COUNT_MAX];
    unsigned count = 0;

    for (; from != NULL && from[0] != NULL; from += 2) {
        if (count == COMMAND_ATTRIBUTES_COUNT_MAX) {
            return false;
        }
        attributes[count++] = (struct command_attribute){.key = from[0],
                                                         .key_len = strlen(from[0]),
                                                         .value = from[1],
                                                         .value_len = strlen(from[1])};
    }
    return count == 0 || command_node_put_attributes(attributes, count, out);
}

/* Applies the command with the terms of the lease. */
static struct verdict take_up(struct local *l, const struct callsign_node *node)
{
    const bool begins = node->incarnation == CALLSIGN_INCARNATION_NEW;
    struct command c = {.op = COMMAND_NODE_UP,
                        .node_id = node->node_id,
                        .node = {.ttl_ms = node->ttl_ms, .address = node->address}};
    struct verdict v = {.err = ERR_SYSTEM};
    struct buf attributes;
    bool is_encoded;

    if (!local_heap_reserve(4 * ATTRIBUTES_BYTES_MAX)) {
        return v;
    }
    buf_init(&attributes, ATTRIBUTES_BYTES_MAX);
    if (begins) {
        c.flags = COMMAND_INCARNATION;
    } else {
        local_name_incarnation(&c, node->incarnation);
    }
    if (node->address != NULL) {
        c.node.address_len = strlen(node->address);
    }
    is_encoded = put_attributes(node->attributes, &attributes);
    c.node.attributes = attributes.data;
    c.node.attributes_len = attributes.len;
    if (is_encoded && command_node_valid(&c.node)) {
        v = local_apply(l, &c);
    } else {
        v.err = ERR_BAD_JSON;
    }
    buf_fini(&attributes);
    return v;
}

enum callsign_result local_node_register(struct local *l, const struct callsign_node *node,
                                         struct callsign_answer *a)
{
    struct local_lease **at;
    struct verdict v;

    local_lock(l);
    v = take_up(l, node);
    if (v.err == ERR_OK) {
        at = find(l, node->node_id);
        if (*at == NULL) {
            *at = mem_zalloc(1, sizeof(**at)); /* local_apply() has reserved enough for this */
        }
        (*at)->node_id = node->node_id;
        (*at)->ttl_ms = node->ttl_ms;
        renew(l, *at);
        a->incarnation =
            node->incarnation == CALLSIGN_INCARNATION_NEW ? v.revision : node->incarnation;
    }
    return local_end(l, a, v.err);
}

enum callsign_result local_node_heartbeat(struct local *l, uint64_t node_id, uint64_t incarnation,
                                          struct callsign_answer *a)
{
    struct local_lease *lease;
    enum err err;

    local_lock(l);
    lease = *find(l, node_id);
    err = registry_nodes_judge(l->registry, node_id, incarnation);
    if (err != ERR_INCARNATION_ENDED && (err != ERR_OK || lease == NULL)) {
        err = ERR_NODE_NOT_FOUND;
    }
    if (err == ERR_OK) {
        renew(l, lease);
    }
    return local_end(l, a, err);
}

enum callsign_result local_node_remove(struct local *l, uint64_t node_id, uint64_t incarnation,
                                       uint64_t *ret_removed, struct callsign_answer *a)
{
    struct verdict v;

    local_lock(l);
    v = take_down(l, node_id, incarnation);
    if (v.err == ERR_OK) {
        *ret_removed = v.removed;
    }
    return local_end(l, a, v.err);
}

/* --- What is known about nodes ------------------------------------------------------ */

static void copy_attributes(const struct node_info *from, char *to)
{
    struct command_attribute a;
    size_t at = 0;

    /* The attributes fit: their encoded form is longer, and has at most COMMAND_ATTRIBUTES_MAX
     * bytes. */
    while (command_node_next_attribute(from->attributes, from->attributes_len, &at, &a)) {
        memcpy(to, a.key, a.key_len);
        to += a.key_len + 1;
        memcpy(to, a.value, a.value_len);
        to += a.value_len + 1;
    }
}

static void copy_node(struct local *l, const struct node_info *from, struct callsign_node_info *to)
{
    static const enum callsign_node_state states[] = {[REGISTRY_NODE_UP] = CALLSIGN_STATE_UP,
                                                      [REGISTRY_NODE_DOWN] = CALLSIGN_STATE_DOWN,
                                                      [REGISTRY_NODE_UNLEASED] =
                                                          CALLSIGN_STATE_UNLEASED};
    const struct local_lease *lease = *find(l, from->node_id);
    const uint64_t now = clock_now_ms();

    *to = (struct callsign_node_info){.node_id = from->node_id,
                                      .state = states[from->state],
                                      .has_lease_left = lease != NULL,
                                      .ttl_ms = from->ttl_ms,
                                      .names = from->names,
                                      .revision = from->revision,
                                      .incarnation = from->incarnation};
    if (lease != NULL && now < lease->end_ms) {
        to->lease_left_ms = lease->end_ms - now;
    }
    if (from->address_len > 0) {
        memcpy(to->address, from->address, from->address_len);
    }
    copy_attributes(from, to->attributes);
}

bool local_find_node(struct local *l, uint64_t node_id, struct callsign_node_info *ret_info)
{
    struct node_info info;

    if (!registry_nodes_find(l->registry, node_id, &info)) {
        return false;
    }
    copy_node(l, &info, ret_info);
    return true;
}

enum callsign_result local_node_get(struct local *l, uint64_t node_id,
                                    struct callsign_node_info *ret_info, struct callsign_answer *a)
{
    local_lock(l);
    if (!local_find_node(l, node_id, ret_info)) {
        return local_end(l, a, ERR_NODE_NOT_FOUND);
    }
    return local_end(l, a, ERR_OK);
}

struct next_node {
    struct local *local;
    struct callsign_node_info info;
    bool found;
};

static bool on_node(void *data, const struct node_info *i)
{
    struct next_node *next = data;

    next->found = true;
    copy_node(next->local, i, &next->info);
    return false;
}

/* Reads one node at a time and releases the lock in between, so that the visitor may use the
 * handle. */
enum callsign_result local_node_list(struct local *l, callsign_node_info_cb visit, void *data,
                                     struct callsign_answer *a)
{
    struct next_node next = {.local = l};
    uint64_t from = 0;

    do {
        next.found = false;
        local_lock(l);
        registry_nodes_walk(l->registry, from, on_node, &next);
        (void)local_end(l, a, ERR_OK);
        from = next.info.node_id + 1;
    } while (next.found && visit(data, &next.info) && from != 0);
    return a->result;
}
