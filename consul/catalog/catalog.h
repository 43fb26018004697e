/*
 * catalog.h - the routes that read the nodes, services and checks of all gateways.
 *
 * Threads: any. Memory: that of the task.
 */
#ifndef CALLSIGN_CONSUL_CATALOG_H
#define CALLSIGN_CONSUL_CATALOG_H

#include "consul/task/task.h"

/* The `data` of the routes. */
struct catalog {
    struct catalog_cache *cache;
    void (*announce_node)(void *data); /* publishes this gateway's node, if it is missing */
    void *data;
};

extern const struct task_route catalog_routes[];

/* Appends a node, as agent/members and agent/self show it. */
void catalog_put_member(struct task *t, const char *name, const char *address, bool is_alive);

#endif
