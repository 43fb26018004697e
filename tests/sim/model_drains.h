/*
 * model_drains.h - a second implementation of drains (docs/api/drains.md). No run fills their
 * table, or has more withheld tickets than one command wakes.
 */
#ifndef CALLSIGN_TESTS_SIM_MODEL_DRAINS_H
#define CALLSIGN_TESTS_SIM_MODEL_DRAINS_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "raft_fsm/commands/verdict.h"

struct command;
struct history;
struct model_lock;
struct registry;

enum {
    MODEL_DRAINS_MAX = 48,
    MODEL_DRAINS_PARENT_MAX = 128,
    /* Up to this time, no wall clock can shorten a drain (src/core/core_drains.c). */
    MODEL_DRAINS_TTL_MAX_MS = 3000,
};

struct model_drain {
    uint64_t host, reason, by; /* model_singletons_hash() of these strings */
    uint64_t revision;
    uint64_t since_ms, until_ms;
    uint32_t ttl_ms;
    uint64_t set_us; /* when the first replica applied its last command */
};

struct model_drains {
    bool enabled;  /* the cluster has FEATURE_DRAINS */
    bool are_safe; /* and FEATURE_SAFE_DRAINS and FEATURE_OWN_DRAINS */
    struct model_drain rows[MODEL_DRAINS_MAX];
    size_t count;
};

/* Writes the callsign.parent of a child of this holder, and returns its length. */
size_t model_drains_name_parent(const struct history *h, const struct model_lock *t,
                                char ret_text[MODEL_DRAINS_PARENT_MAX]);

/* Whether the ticket holds a singleton, and has not finished its work. */
bool model_drains_works(const struct history *h, const struct model_lock *t);

/* `host` is a model_singletons_hash(). */
bool model_drains_have_host(const struct history *h, uint64_t host);

/* Whether the ticket is a waiter that a drain keeps from its lock. */
bool model_drains_cover(const struct history *h, const struct model_lock *t);
/* The same, unless it is part of a job. */
bool model_drains_withhold(const struct history *h, const struct model_lock *t);

/* Whether no drain is left, and no ticket waits in vain for its return to the queue. */
bool model_drains_are_over(struct history *h);

/* Returns the host of a replica. From four replicas on, some share one. */
struct singleton_text model_drains_host_of(uint64_t id);

/* Checks the real result of any command, before the model applies it: an accepted drain leaves a
 * majority on hosts without a drain. This uses the true hosts, and not those in the command. */
void model_drains_check_majority(struct history *h, const struct command *c,
                                 const struct verdict *given);

struct verdict model_drains_apply(struct history *h, const struct command *c);

/* Checks that the registry has the same drains. */
void model_drains_compare(struct history *h, const struct registry *r);

#endif
