/*
 * model_singletons.h - a second implementation of the records of singletons, which shares no code
 * with the state machine. model_locks.h tells it when a ticket is granted, loses its entry or ends.
 *
 * No run fills the budget, lasts until a record expires, or removes an environment. The unit tests
 * have these cases.
 */
#ifndef CALLSIGN_TESTS_SIM_MODEL_SINGLETONS_H
#define CALLSIGN_TESTS_SIM_MODEL_SINGLETONS_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "raft_fsm/commands/command_singleton.h"

struct command;
struct history;
struct model_lock;
struct registry;

enum { MODEL_HOLDERS_MAX = 20, MODEL_OPERATIONS_MAX = 6 };

/* In these structs, a string is represented by its model_singletons_hash(). */
struct model_loss {
    enum singleton_cause cause;
    uint64_t by;
    uint64_t last_alive_ms;
};

struct model_report {
    enum singleton_outcome outcome;
    bool has_duration;
    uint64_t duration_ms;
    uint64_t reason;
    bool has_worked;
    uint64_t worked_ms;
};

struct model_holder {
    uint64_t node_id, process_id, token, incarnation;
    uint64_t host, pid, client, pause_reason;
    uint64_t start_ms, end_ms;
    bool held_before;
    bool is_declared;
    struct model_loss loss;
    struct model_report report;

    /* Only with FEATURE_REPORTS. */
    enum singleton_kind kind;
    bool is_checked, is_awaited, has_several_hosts, has_several_reasons;
    uint64_t passes, folded;
    uint64_t first_start_ms, begun_ms, finished_ms;
};

struct model_operation {
    enum singleton_action action;
    uint64_t time_ms;
    uint64_t by;
    uint64_t text; /* the host of a move, or the reason of a pause */
};

struct model_singleton {
    bool exists;
    uint64_t since_ms, last_success_ms, last_failure_ms;
    uint64_t omitted;
    unsigned count;
    struct model_holder holders[MODEL_HOLDERS_MAX]; /* the oldest first */
    unsigned operations_count;
    struct model_operation operations[MODEL_OPERATIONS_MAX];
};

struct model_singletons {
    bool enabled;                  /* the cluster has FEATURE_SINGLETONS */
    bool has_reports;              /* and FEATURE_REPORTS, with FEATURE_HANDOVERS */
    bool has_missed_turns;         /* and FEATURE_MISSED_TURNS */
    bool has_traits;               /* and FEATURE_TICKET_TRAITS */
    bool has_nesting;              /* and FEATURE_NESTED_LOCKS */
    uint64_t time_ms;              /* the leader's wall clock */
    const struct command *command; /* borrowed while it is applied */
    uint64_t revision;             /* before that command */
    uint64_t author;               /* of that command */
    struct model_report report;
};

/* Returns 0 for an empty string. */
uint64_t model_singletons_hash(const char *text, size_t len);
struct model_report model_singletons_report(const struct singleton_report *r);
bool model_singletons_is_given(const struct model_report *r);

/* To be called before and after each command. */
void model_singletons_begin(struct history *h, const struct command *c);
void model_singletons_settle(struct history *h);

/* The cluster has reached FEATURE_SINGLETONS. */
void model_singletons_enable(struct history *h);
/* Gives the name a record with its present holder, unless it has one. */
void model_singletons_adopt(struct history *h, size_t name);

/* What the present command does to a ticket. The first cause of a holder stays. */
void model_singletons_granted(struct history *h, const struct model_lock *t, bool was_chosen);
void model_singletons_lost(struct history *h, const struct model_lock *t,
                           enum singleton_cause cause);
void model_singletons_stopped(struct history *h, const struct model_lock *t,
                              const struct model_operation *op);
void model_singletons_lease_ended(struct history *h, struct model_lock *t);
void model_singletons_passed(struct history *h, const struct model_lock *t, uint64_t process_id,
                             enum singleton_kind role);
void model_singletons_ended(struct history *h, const struct model_lock *t);

/* These add the report of a release or a deletion to holders that had lost their locks before. */
void model_singletons_report_late(struct history *h, size_t name, const struct command *op);
void model_singletons_report_deletion(struct history *h, const struct command *c);

/* Applies COMMAND_LOCKS_HEARD. No run has more awaited holders than one command covers. */
void model_singletons_heard(struct history *h, const struct command *c);
/* Adds a move, pause or resume to the record of the name. */
void model_singletons_steered(struct history *h, size_t name, const struct model_operation *op);
/* Applies COMMAND_LOCKS_FORGET. Returns the number of records that have changed. */
uint64_t model_singletons_forget(struct history *h, size_t name);
/* Takes the record of the backup that is committed, unless its name has one. */
void model_singletons_restore(struct history *h);

/* Checks that the registry has the same records (model_singletons_compare.c). */
void model_singletons_compare(struct history *h, const struct registry *r);

#endif
