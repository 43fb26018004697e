/*
 * catalog_cache.h - carries out the reads of the catalog, and keeps what blocked reads have read.
 *
 * A read blocks until its own response differs. Blocked reads of one prefix share its parsed
 * entries. If only checks have changed, the gateway fetches just those entries; after any other
 * change, it reads the prefix again.
 *
 * Invariant: without `stale`, a response is from a revision that a majority has confirmed after
 * the request arrived, or from a later one.
 *
 * Threads: any. Memory: from the budget of the tasks, for each prefix that is being watched.
 */
#ifndef CALLSIGN_CONSUL_CATALOG_CACHE_H
#define CALLSIGN_CONSUL_CATALOG_CACHE_H

#include "consul/catalog/catalog_entry.h"

struct catalog_cache;

/* Sorted by node, and then by ID. The entry of a node precedes its instances. */
struct catalog_entries {
    struct catalog_entry *items;
    size_t count;
};

struct catalog_query {
    const char *prefix;  /* of the live keys */
    bool ignores_checks; /* the response does not depend on them */
    bool ignores_dead;   /* `put` gets only live entries, and no others are read */
    /* Writes the response. Of the request, it may use the path, `tag` and `passing`. */
    void (*put)(struct task *t, struct catalog_entries all);
};

struct catalog_cache *catalog_cache_new(void);
void catalog_cache_free(struct catalog_cache *c);

/* Responds with Consul's rules for `index`, `wait` and `stale`. */
void catalog_cache_read(struct catalog_cache *c, struct task *t, struct catalog_query query);

#endif
