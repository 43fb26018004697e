/*
 * watchset.h - finds the watchers that a change concerns.
 *
 * Watchers that ask for the same names share a filter. Filters are in a hash table by (environment,
 * node or none, name or prefix). A change looks up its name there, and each prefix of its name
 * whose length occurs in a filter. So its cost grows with the length of the name and the number of
 * watchers that it concerns, not with the number of all watchers.
 *
 * Invariants
 *   1. A change finds a member exactly if the filter accepts the change, and only once.
 *   2. A filter exists as long as it is held; each member holds its filter.
 *
 * Threads: one. Memory: about 100 bytes and the text for each filter.
 */
#ifndef CALLSIGN_HTTP_WATCHSET_H
#define CALLSIGN_HTTP_WATCHSET_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/list.h"
#include "raft_fsm/commands/command.h"
#include "raft_fsm/state/history.h"

/* Selects names of one environment: the one that equals `text`, or those that begin with it. With
 * by_node, only changes that concern `node_id`: names that it gets, holds or loses. */
struct watch_filter {
    struct list members;
    struct watch_filter *next; /* the next filter in the same bucket */
    unsigned holders;
    uint64_t hash;
    uint64_t bits; /* prefix_bits() of the text */
    uint64_t env_id;
    uint64_t node_id;
    bool by_node;
    bool exact;
    size_t text_len;
    const char *text; /* stored after the struct once it is in the set */
};

struct watch_member {
    struct list link; /* in filter->members while watchset_match() can find the member */
    struct watch_filter *filter;
};

struct watchset {
    struct watch_filter **buckets;
    unsigned buckets_count; /* a power of two */
    unsigned filters[2];    /* number of filters; this and the next arrays are indexed by by_node */
    /* The number of filters with a prefix of each length, and with a whole name. */
    unsigned prefixes[2][COMMAND_NAME_MAX + 1];
    unsigned names[2];
};

void watchset_init(struct watchset *s);
/* Requires that all filters were released. */
void watchset_fini(struct watchset *s);

/* Returns the filter of the set that equals `wanted`, with a new reference. */
struct watch_filter *watchset_hold(struct watchset *s, const struct watch_filter *wanted);
void watchset_release(struct watchset *s, struct watch_filter *f);

bool watchset_accepts(const struct watch_filter *f, const struct history_change *c);
/* Whether the filter selects a registered name. */
bool watchset_has(const struct watch_filter *f, const struct entry *e);

/* Make the member visible or invisible to watchset_match(). */
void watchset_add(struct watch_member *m);
void watchset_remove(struct watch_member *m);

/* Called for each member that a change concerns. It must not add or remove members. */
typedef void (*watchset_visit_cb)(void *data, struct watch_member *m);

void watchset_match(const struct watchset *s, const struct history_change *c,
                    watchset_visit_cb visit, void *data);

#endif
