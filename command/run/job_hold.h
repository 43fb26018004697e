/*
 * job_hold.h - finds out whether the --hold of an earlier run still covers a grant.
 *
 * A holder keeps the name during its hold, but loses it at a pause, a signal or a crash. The record
 * of the singleton outlasts these, so each grant is checked against it.
 *
 * Invariants
 *   1. Only the cluster's times are compared.
 *   2. A grant that was not checked is used only after a warning.
 *
 * Threads: the main thread. Memory: that of the caller.
 */
#ifndef CALLSIGN_COMMAND_RUN_JOB_HOLD_H
#define CALLSIGN_COMMAND_RUN_JOB_HOLD_H

#include <stdbool.h>
#include <stdint.h>

#include "client/callsign.h"

struct channel_ending;

/* Why a grant must not be used. */
struct job_hold {
    struct callsign_answer refusal; /* REFUSED "name_taken", or UNAVAILABLE */
    uint64_t end_ms;                /* until when, by clock_now_ms(), another grant is of no use */
};

/* Returns whether the command may start. Otherwise it fills in *ret_hold, and *ret_ending for the
 * release. Reads the record for up to the TTL of the lease, unless `c` is cancelled. */
bool job_hold_admits(struct callsign *c, const struct callsign_leadership *l, uint64_t hold_ms,
                     struct job_hold *ret_hold, struct channel_ending *ret_ending);

#endif
