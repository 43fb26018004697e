/*
 * routes.h - finds the handler of a request. services.h and catalog.h have further routes.
 *
 * Threads: any. Memory: that of the task.
 */
#ifndef CALLSIGN_CONSUL_ROUTES_H
#define CALLSIGN_CONSUL_ROUTES_H

#include "consul/task/task.h"

/* A table, and the data for its handlers. An array of these ends with one without rows. */
struct routes_table {
    const struct task_route *rows;
    void *data;
};

extern const struct task_route routes_of_keys[];     /* needs no data */
extern const struct task_route routes_of_sessions[]; /* needs the struct upkeep */
extern const struct task_route routes_of_agent[];    /* needs the struct consul_config */

/* Calls the handler. Refuses unknown routes, methods and parameters by name. */
void routes_dispatch(const struct routes_table *tables, struct task *t, const char *method);

#endif
