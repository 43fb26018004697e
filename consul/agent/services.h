/*
 * services.h - the services of this gateway: the routes of the agent, and the timer of the checks.
 *
 * Invariants
 *   1. A registration or its removal takes effect only after it is in the services file.
 *   2. No route of the agent needs the cluster.
 *
 * Threads: two, and one for each running HTTP or TCP check. The routes are thread-safe.
 * Memory: a table within the limits of service_table.h, and a second one during a change.
 */
#ifndef CALLSIGN_CONSUL_SERVICES_H
#define CALLSIGN_CONSUL_SERVICES_H

#include "consul/task/task.h"

struct consul_config;
struct services;

/* Their `data` is the result of services_start(). */
extern const struct task_route services_routes[];

/* Borrows t->store and the strings of `config`. Returns NULL if it fails: with 400 for an invalid
 * option, otherwise with 500. */
struct services *services_start(struct task *t, const struct consul_config *config);

/* The `data` of catalog_routes. NULL-safe. */
struct catalog *services_catalog(struct services *s);

/* Removes the services from the catalog, but not from the file. No request may be in progress.
 * NULL-safe. */
void services_stop(struct services *s);

#endif
