/*
 * core_singletons.h - copies records of singletons, with their waiters, for the HTTP threads.
 *
 * Invariants
 *   1. No name from outside of the request's environments is on a page, not even as its `last`.
 *   2. A page ends after a bounded amount of work, and always gets beyond its cursor.
 *
 * Threads: the core thread. Memory: service_singletons_bytes(); the caller calls free().
 */
#ifndef CALLSIGN_CORE_SINGLETONS_H
#define CALLSIGN_CORE_SINGLETONS_H

#include <stdbool.h>

struct command;
struct entry;
struct registry;
struct service_request;
struct service_singletons;

/* Returns the page of a SERVICE_SINGLETONS, with the last three holders of each record. */
struct service_singletons *core_singletons_page(const struct registry *registry,
                                                const struct service_request *r);

/* Returns a page with the whole record of a name, but without waiters; NULL if there is none. */
struct service_singletons *core_singletons_find(const struct registry *registry,
                                                const struct entry *name);

/* Whether the command moves or pauses a name that is no singleton, and that the gateway has used as
 * a key. The state machine only recognizes a key while a session holds it. */
bool core_singletons_steers_gateway(const struct registry *registry, const struct command *k);

#endif
