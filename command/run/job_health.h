/*
 * job_health.h - applies health_rules.h to the jobs of `callsign run`: it orders checks from the
 * checker, takes the pings of the watchdog, and reports failures to the log and to systemd.
 *
 * No function waits, so none can delay the stop of a command whose lease runs out.
 *
 * Threads: the main thread. Memory: that of the caller.
 */
#ifndef CALLSIGN_COMMAND_RUN_JOB_HEALTH_H
#define CALLSIGN_COMMAND_RUN_JOB_HEALTH_H

#include <stdbool.h>
#include <stdint.h>

#include "command/run/checker.h"
#include "command/run/cli_notify.h"
#include "command/run/health_rules.h"

enum job_health_check {
    JOB_HEALTH_IDLE,
    JOB_HEALTH_CHECKING,
    JOB_HEALTH_CHECKING_EARLY,
    JOB_HEALTH_CANCELLED,
};

/* It outlasts the jobs. The caller sets the first three members, and clears the others. */
struct job_health {
    const struct options_health *o;
    struct checker checker; /* started if the options have a check */
    bool is_used;           /* there is a check or a watchdog */
    enum job_health_check check;
    struct health_rules rules;
    uint64_t token;
    /* Times of clock_now_ms(). Those in `rules` leave out pauses. */
    uint64_t check_start_ms;
    uint64_t passed_start_ms; /* the start of the last check that has passed */
    uint64_t pinged_ms;       /* the step before the one that took the last ping */
    uint64_t stepped_ms;
    bool has_seen_redirect;
    unsigned unhealthy_jobs;           /* since the last stable one */
    char why[CLI_NOTIFY_DETAIL_BYTES]; /* why the last of them was unhealthy, for the cluster */
};

/* Begins to watch a job that has this fencing token. */
void job_health_begin(struct job_health *h, uint64_t token);

/* Call it at least every HEALTH_RULES_STEP_MS until the job stops. `was_paused`: this process has
 * got SIGCONT. Returns false, and reports the reason, if the job is unhealthy. */
bool job_health_step(struct job_health *h, bool was_paused);

/* Finds the last time at which both the check and the watchdog, as far as they are used, have shown
 * that the job works. Returns false if they have not yet. */
bool job_health_find_proof(const struct job_health *h, uint64_t *ret_ms);

/* Cancels the running check, if there is one. */
void job_health_end(struct job_health *h);

/* Whether the checker has ended, so that no further job could be checked. */
bool job_health_is_broken(const struct job_health *h);

#endif
