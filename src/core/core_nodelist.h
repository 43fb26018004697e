/*
 * core_nodelist.h - returns one page of nodes from the registry.
 *
 * Threads: the one that owns the registry. Memory: a page has up to SERVICE_PAGE_NAMES_MAX bytes of
 * texts. The caller frees it with free().
 */
#ifndef CALLSIGN_CORE_NODELIST_H
#define CALLSIGN_CORE_NODELIST_H

#include "service.h"

struct registry;

/* Returns the page that SERVICE_NODES describes, without the time that is left of the leases. Never
 * NULL; if the node does not exist, the page is empty. */
struct service_nodes *core_nodelist(const struct registry *r, const struct service_list *list);

/* Returns a page with the node of each name that `lookup` has found. The caller calls free(). */
struct service_nodes *core_nodelist_holders(const struct registry *r,
                                            const struct service_lookup *lookup);

#endif
