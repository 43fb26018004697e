/*
 * catalog_entry.h - an instance of a service, as the cluster stores it.
 *
 * Its key is CATALOG_PREFIX + NAME/NODE/ID, with the name in lower case. Its value is
 *
 *     {"Node":...,"Address":...,"Service":DEFINITION,"Checks":[{ID,Name,Notes,Type,Status}...]}
 *
 * Readers skip other members, which later gateways may add.
 *
 * Threads: pure functions. Memory: that of the task.
 */
#ifndef CALLSIGN_CONSUL_CATALOG_ENTRY_H
#define CALLSIGN_CONSUL_CATALOG_ENTRY_H

#include "consul/pair.h"
#include "consul/service_table.h"

#define CATALOG_PREFIX PAIR_HIDDEN "service/"

/* An entry fits in one value. */
enum { CATALOG_ENTRY_BYTES_MAX = 24 << 10 };

struct consul_config;

struct catalog_entry {
    const char *node;
    const char *address;
    struct service_spec service;
    struct checkup_summary *checks;
    size_t checks_count;
};

/* The prefix of the keys of a service. */
const char *catalog_entry_prefix(struct task *t, const char *name);

/* Returns the key and the bytes for each service, in the order of the table. The task fails if
 * there is no memory. */
struct pair_list catalog_entry_format_all(struct task *t, const struct service_table *table,
                                          const struct consul_config *config);

/* Fails with 500, or 429 without memory. */
bool catalog_entry_parse(struct task *t, const struct pair *p, struct catalog_entry *ret_entry);

#endif
