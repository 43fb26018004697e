/*
 * runtime_list.h - a copy of what HTTP threads have to know of lunatic nodes: who they are, and by
 * which secrets they are recognised (authority.h, runtimes.h).
 *
 * The core makes a new runtime list when one of them has changed, and gives it to the service. HTTP
 * threads take a reference (service_runtime_list()), so they check tokens and list nodes without
 * asking the core. A runtime list is as new as this replica: one that is behind the leader does not
 * know the last nodes yet.
 *
 * Threads: a runtime list never changes; any thread may read and release it. Memory: one piece,
 * about 100 bytes for each node besides its texts.
 */
#ifndef CALLSIGN_RUNTIME_LIST_H
#define CALLSIGN_RUNTIME_LIST_H

#include <stdatomic.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "raft_fsm/control/authority.h"
#include "raft_fsm/control/runtimes.h"

struct registry;

struct runtime_list_node {
    struct runtime runtime;
    bool up;             /* the node has a lease */
    uint32_t ttl_ms;     /* TTL of the node's last lease, or 0 if it never had one */
    uint64_t revision;   /* revision of that lease */
    const char *address; /* not NUL-terminated; still set after the lease has ended */
    size_t address_len;
    const void *attributes; /* as in struct command_node */
    size_t attributes_len;
};

struct runtime_list {
    atomic_uint references;
    uint64_t revision; /* revision of the registry when the runtime list was made */
    bool enabled;      /* see registry_may_serve() */
    struct authority_record authority;
    unsigned count;
    struct runtime_list_node at[]; /* sorted by id; removed nodes are included */
};

/* Copies the nodes from the registry. The caller gets the first reference. */
struct runtime_list *runtime_list_new(const struct registry *r, bool enabled);
/* Returns an empty runtime list, for a replica that has not read its registry yet. */
struct runtime_list *runtime_list_empty(void);

struct runtime_list *runtime_list_hold(struct runtime_list *r);
/* Frees the runtime list with the last reference. NULL-safe. */
void runtime_list_release(struct runtime_list *r);

/* Returns the node with this id, or NULL. */
const struct runtime_list_node *runtime_list_find(const struct runtime_list *r, uint64_t id);

#endif
