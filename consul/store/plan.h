/*
 * plan.h - builds and sends one batch: operations that the replicas apply all or not at all.
 *
 * Threads: that of the task. Memory: that of the task; keys and bytes are borrowed.
 */
#ifndef CALLSIGN_CONSUL_PLAN_H
#define CALLSIGN_CONSUL_PLAN_H

#include "client/callsign.h"

/* This many operations without values fit in a batch, even with the longest keys. */
enum { PLAN_OPS_SAFE = 96 };

struct pair;
struct task;

/* Why a batch was not applied. */
enum plan_obstacle {
    PLAN_CHANGED,   /* a condition was not met */
    PLAN_FULL,      /* only with `can_shrink`: the quota is full */
    PLAN_TOO_LARGE, /* only after plan_prefix(): a tree has too many values */
};

/* Initialize it with the task. */
struct plan_batch {
    struct task *task;
    struct callsign_op *ops;
    size_t count;
    bool can_shrink; /* the caller has another batch that needs less of the quota */
    bool has_prefix;
    uint64_t revision;           /* with PLAN_APPLIED */
    uint64_t removed;            /* with PLAN_APPLIED: the values of removed prefixes */
    struct callsign_op *refused; /* with PLAN_CONFLICT */
    enum plan_obstacle obstacle; /* with PLAN_CONFLICT */
};

enum plan_result {
    PLAN_APPLIED,
    PLAN_CONFLICT, /* nothing was changed */
    PLAN_FAILED,   /* the task has failed; the batch may have been applied */
};

/* These add an operation, and return it. It is valid until the next one is added. */
struct callsign_op *plan_add(struct plan_batch *p, enum callsign_op_kind kind, const char *key);
/* Requires the value to have this revision; 0: to be absent. */
struct callsign_op *plan_check(struct plan_batch *p, const char *key, uint64_t revision);

/* Makes the operation write these bytes, or remove the value if they are NULL. */
void plan_write(struct callsign_op *op, const char *bytes, size_t size);
void plan_write_string(struct callsign_op *op, const char *string);

/* PUT requires the name to be free. GET and REMOVE require the node to have it. */
void plan_name(struct plan_batch *p, enum callsign_op_kind kind, const char *name,
               uint64_t node_id);

/* Adds an operation on the keys of clients with this prefix, and returns its details. */
struct callsign_range *plan_prefix(struct plan_batch *p, enum callsign_op_kind kind,
                                   const char *prefix);

void plan_remove_parts(struct plan_batch *p, const struct pair *pair);

bool plan_fits(const struct plan_batch *p);
/* Whether it fits with a wide margin, even with the longest keys. */
bool plan_is_small(const struct plan_batch *p);

/* Fails with 413 if the batch does not fit. */
enum plan_result plan_send(struct plan_batch *p);

/* Gives a new cluster its first revision. A read cannot return the index 0, and with the index 1
 * its client would miss the first write. */
bool plan_first_revision(struct task *t);

#endif
