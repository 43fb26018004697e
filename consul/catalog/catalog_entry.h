/*
 * catalog_entry.h - an instance of a service, or a node, as the cluster stores it.
 *
 * The key of an instance is CATALOG_PREFIX + NAME/NODE/ID, with the name in lower case. That of a
 * node is CATALOG_NODE_PREFIX + NODE/. The value of a node lacks "Service":
 *
 *     {"Node":...,"Address":...,"Service":DEFINITION,"Checks":[{ID,Name,Notes,Type,Status}...]}
 *
 * The session of a gateway holds this live entry, which is deleted when the session ends. A kept
 * copy, below CATALOG_KEPT_PREFIX, then remains and stands for the dead instance or node.
 * Release 0.6.0 has stored only live entries of instances, so readers do not require the others.
 *
 * Readers skip other members, which later gateways may add.
 *
 * Threads: pure functions. Memory: that of the task.
 */
#ifndef CALLSIGN_CONSUL_CATALOG_ENTRY_H
#define CALLSIGN_CONSUL_CATALOG_ENTRY_H

#include "consul/services/service_table.h"
#include "consul/store/pair.h"

/* An entry fits in one value. */
enum { CATALOG_ENTRY_BYTES_MAX = 24 << 10 };

struct consul_config;

struct catalog_check {
    struct checkup_summary summary;
    bool is_of_node; /* all entries of the node repeat it */
};

struct catalog_entry {
    const char *key;
    bool is_alive; /* a session holds it */
    bool is_node;  /* the ID and name of its service are "" */
    const char *node;
    const char *address;
    struct service_spec service;
    struct catalog_check *checks;
    size_t checks_count;
    uint64_t deregister_ms; /* the shortest DeregisterCriticalServiceAfter; 0: none */
    uint64_t died_wall_ms;  /* when it was first seen as dead; 0: not yet */
};

/* The prefix of the keys of a service. */
const char *catalog_entry_prefix(struct task *t, const char *name);

/* Convert between the key, or prefix, of a live entry and that of its kept copy. */
const char *catalog_entry_kept_key(struct task *t, const char *live_key);
const char *catalog_entry_live_key(struct task *t, const char *kept_key);

/* The name of the node in the key of a live entry. */
const char *catalog_entry_node(struct task *t, const char *key);

/* Returns the key and the bytes for a service of the table, or for the node if `s` is NULL. The
 * task fails if there is no memory. */
struct pair catalog_entry_format(struct task *t, const struct service_table *table,
                                 const struct service_spec *s, const struct consul_config *config);

/* Returns the key and the bytes for each service, in the order of the table. `items` has space for
 * one more. */
struct pair_list catalog_entry_format_all(struct task *t, const struct service_table *table,
                                          const struct consul_config *config);

/* Whether `stored` has the same node and service as `formatted`; their checks may differ. */
bool catalog_entry_has_same_definition(const struct pair *formatted, const struct pair *stored);

/* Returns the bytes of a kept copy, with the time of its death. */
const char *catalog_entry_add_death(struct task *t, const char *bytes, uint64_t wall_ms);
bool catalog_entry_has_death(const char *bytes);

/* For a kept copy, `p` has the live key, and `exists` is false. Fails with 500,
 * or 429 without memory. */
bool catalog_entry_parse(struct task *t, const struct pair *p, struct catalog_entry *ret_entry);

#endif
