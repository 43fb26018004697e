/*
 * monitor.h - what the gateway tells its operator: lines in the log, and metrics.
 *
 * A fault is a state with a beginning and an end; an event happens once. Callers report them as
 * often as they like: this module limits the rate of the lines, and never waits for their reader.
 *
 * Threads: any, also under the caller's locks. Memory: static.
 */
#ifndef CALLSIGN_CONSUL_MONITOR_H
#define CALLSIGN_CONSUL_MONITOR_H

#include "base/log.h"

struct task;

enum monitor_fault {
    MONITOR_CLUSTER_LOST,
    MONITOR_TOKEN_REFUSED,
    MONITOR_TOKEN_INSUFFICIENT, /* ends by itself, a minute after the last report */
    MONITOR_QUOTA_FULL,         /* likewise */
    MONITOR_NAME_SHARED,        /* another gateway has the same node name */
    MONITOR_PUBLISHING_FAILED,
    MONITOR_SERVICES_FILE_FAILED,
    MONITOR_RELOAD_FAILED,
    MONITOR_FAULTS_N,
};

enum monitor_event {
    MONITOR_CHECK_FAILED, /* a check has turned critical or warning */
    MONITOR_CHECK_PASSED,
    MONITOR_SERVICE_DEREGISTERED, /* a service of this gateway was critical for too long */
    MONITOR_INSTANCE_REMOVED,     /* an entry of a dead gateway was removed from the catalog */
    MONITOR_REQUEST_DENIED,
    MONITOR_CONNECTION_CUT,
    MONITOR_WATCH_CHANGED,
    MONITOR_WRONG_CLUSTER,
    MONITOR_CLUSTER_CHANGED,
    MONITOR_RELOADED,
    MONITOR_RESTART_NEEDED,
    MONITOR_EVENTS_N,
};

enum monitor_gauge {
    MONITOR_SERVICES,
    MONITOR_CHECKS_CRITICAL,
    MONITOR_CONNECTIONS,
    MONITOR_CONNECTIONS_MAX,
    MONITOR_CERTIFICATE_EXPIRY,
    MONITOR_GAUGES_N,
};

/* Report that a fault is present, or absent. `why` is any text, and is copied. */
void monitor_begin(enum monitor_fault fault, const char *why);
void monitor_end(enum monitor_fault fault);

/* Logs the faults that have begun or ended; no other function does. Call it several times a
 * second. */
void monitor_tick(void);

/* Counts an event, and logs it with these `key=value` pairs. Pass all text through LOG_Q(). */
void monitor_note(enum monitor_event event, const char *format, ...)
    __attribute__((format(printf, 2, 3)));

void monitor_set(enum monitor_gauge gauge, uint64_t value);

/* Counts the response of a finished task. */
void monitor_count_response(const struct task *t, uint64_t duration_ns);

/* Writes all metrics as the response, in the text format of Prometheus. */
void monitor_put_metrics(struct task *t);

#endif
