/*
 * service_table.h - the services and checks of one gateway, and their text in the services file.
 *
 * Each line of the text is a JSON object:
 *
 *     {"Version":1}
 *     {"Service":DEFINITION}             for each service
 *     {"Check":DEFINITION,"Due":MS}      for each check; a TTL expires MS milliseconds after 1970
 *     {"End":true}                       so that a truncated file is noticed
 *
 * The line of a check for maintenance also has "Maintenance":true.
 *
 * Invariants
 *   1. IDs are unique, and the service of each check exists. Only the node's maintenance has none.
 *   2. A failed change leaves the table in an unspecified state, so callers change a copy.
 *
 * Threads: no locks and no I/O. Memory: that of the task.
 */
#ifndef CALLSIGN_CONSUL_SERVICE_TABLE_H
#define CALLSIGN_CONSUL_SERVICE_TABLE_H

#include "consul/services/checkup.h"
#include "consul/services/service_spec.h"

enum {
    SERVICE_TABLE_SERVICES_MAX = 256,
    SERVICE_TABLE_CHECKS_MAX = 512,
    SERVICE_TABLE_BYTES_MAX = 1 << 20,
};

/* Zeros are an empty table. */
struct service_table {
    struct service_spec *services;
    size_t services_count;
    struct checkup *checks;
    size_t checks_count;
};

/* The copy shares the strings of the original. */
struct service_table service_table_copy(struct task *t, const struct service_table *table);

/* NULL: there is none. */
struct service_spec *service_table_find(const struct service_table *table, const char *id);
struct checkup *service_table_find_check(const struct service_table *table, const char *id);

/* Add or replace what a client has sent. A check that exists keeps its status. `replace_checks`
 * removes the other checks of the service. Both fail with 400, 404 or 413. The first does not
 * call service_spec_allow(), because a file of an older release may have what that refuses. */
bool service_table_register(struct service_table *table, struct fields f, bool replace_checks);
bool service_table_register_check(struct service_table *table, struct fields f);

/* Adds or replaces a check with its state. Fails with 404 or 413. */
bool service_table_set_check(struct service_table *table, struct task *t, const struct checkup *c);

/* Removes a service with its checks, or one check. Unknown IDs are ignored. */
void service_table_remove(struct service_table *table, const char *id);
void service_table_remove_check(struct service_table *table, const char *id);

/* Appends the text to the response. */
void service_table_put(struct task *t, const struct service_table *table);

/* Reads the text, which may begin with a BOM, and keeps its order. A failure names the line. */
bool service_table_parse(struct task *t, const char *text, size_t size,
                         struct service_table *ret_table);

#endif
