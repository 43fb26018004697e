/*
 * check_runner.h - expires TTLs, starts the probes that are due, and records their results.
 *
 * A probe is one run of an HTTP or TCP check.
 *
 * Threads: one at a time. Memory: at most SERVICE_TABLE_CHECKS_MAX probes.
 */
#ifndef CALLSIGN_CONSUL_CHECK_RUNNER_H
#define CALLSIGN_CONSUL_CHECK_RUNNER_H

#include "consul/services/check_guard.h"
#include "consul/services/service_table.h"

/* It begins as zeros. */
struct check_runner {
    struct check_guard guard;
    struct check_probe *probes[SERVICE_TABLE_CHECKS_MAX]; /* owned; they may outlive their checks */
    size_t probes_count;
};

/* Records a result, and logs a failure or a recovery. Returns whether the status has changed. */
bool check_runner_record(struct checkup *c, enum checkup_status status, const char *output,
                         uint64_t now_ms);

/* Does not block. Returns whether a status has changed. */
bool check_runner_step(struct check_runner *r, const struct service_table *table, uint64_t now_ms);

/* Cancels the probes, and waits for them. */
void check_runner_fini(struct check_runner *r);

#endif
