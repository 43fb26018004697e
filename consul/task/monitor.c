#include "consul/task/monitor.h"

#include <inttypes.h>
#include <pthread.h>
#include <stdarg.h>
#include <stdio.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/histogram.h"
#include "consul/task/task.h"

#define PREFIX "callsign_gateway_"

enum {
    PERIOD_MS = 10000, /* in this time, the beginning of a fault is logged once */
    PERIOD_LINES = 20, /* and each kind of event this many times */
    QUIET_MS = 60000,
    WHY_SIZE = 1024,
    STATUSES_N = 600,
};

static const struct {
    const char *begin, *end; /* the events in the log */
    const char *action;
    /* The fault ends after QUIET_MS without a report. A success does not show that it is over: a
     * small write can fit when a large one does not. */
    bool expires;
} faults[MONITOR_FAULTS_N] = {
    [MONITOR_CLUSTER_LOST] = {"cluster_lost", "cluster_found", "run callsign doctor here", false},
    [MONITOR_TOKEN_REFUSED] = {"token_refused", "token_accepted",
                               "put a valid token into the gateway's token file", false},
    [MONITOR_TOKEN_INSUFFICIENT] = {"token_insufficient", "token_refusals_ended",
                                    "give the gateway a token with write and own-leases", true},
    [MONITOR_QUOTA_FULL] = {"quota_full", "quota_refusals_ended",
                            "remove keys or sessions, or raise the replicas' quota", true},
    [MONITOR_NAME_SHARED] = {"node_name_shared", "node_name_unique",
                             "stop or rename the gateway with the same --node-name", false},
    [MONITOR_PUBLISHING_FAILED] = {"publishing_failed", "services_published",
                                   "remove the cause; the gateway retries", false},
    [MONITOR_SERVICES_FILE_FAILED] = {"services_file_failed", "services_file_written",
                                      "check the disk and its free space", false},
    [MONITOR_RELOAD_FAILED] = {"reload_failed", "reload_recovered",
                               "correct the file, and send SIGHUP again", false},
};

static const struct {
    const char *name;
    enum log_level level;
} events[MONITOR_EVENTS_N] = {
    [MONITOR_CHECK_FAILED] = {"health_check_failed", LOG_WARN},
    [MONITOR_CHECK_PASSED] = {"health_check_passed", LOG_INFO},
    [MONITOR_SERVICE_DEREGISTERED] = {"service_deregistered", LOG_WARN},
    [MONITOR_INSTANCE_REMOVED] = {"instance_removed", LOG_INFO},
    [MONITOR_REQUEST_DENIED] = {"request_denied", LOG_WARN},
    [MONITOR_CONNECTION_CUT] = {"connection_cut", LOG_INFO},
    [MONITOR_WATCH_CHANGED] = {"watch_changed", LOG_INFO},
    [MONITOR_WRONG_CLUSTER] = {"wrong_cluster", LOG_WARN},
    [MONITOR_CLUSTER_CHANGED] = {"cluster_changed", LOG_WARN},
    [MONITOR_RELOADED] = {"reloaded", LOG_INFO},
    [MONITOR_RESTART_NEEDED] = {"restart_needed", LOG_WARN},
};

static const struct {
    const char *name, *help;
} gauges[MONITOR_GAUGES_N] = {
    [MONITOR_SERVICES] = {"services", "Services that are registered here."},
    [MONITOR_CHECKS_CRITICAL] = {"checks_critical", "Checks of this gateway that are critical."},
    [MONITOR_CONNECTIONS] = {"connections", "Open connections of clients."},
    [MONITOR_CONNECTIONS_MAX] = {"connections_max", "Limit of connections."},
    [MONITOR_CERTIFICATE_EXPIRY] = {"certificate_expiry_seconds",
                                    "End of the certificate, in seconds since 1970; 0: none."},
};

struct monitor_fault_state {
    bool is_present;
    bool was_reported; /* since the last line; so a short fault is logged too */
    bool is_logged;    /* the last line is that of its beginning */
    uint64_t reported_ms, logged_ms;
    char why[WHY_SIZE];
};

struct monitor_event_state {
    uint64_t total;
    uint64_t period_ms; /* the beginning of the period */
    uint64_t in_period;
};

static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static struct {
    struct monitor_fault_state faults[MONITOR_FAULTS_N];
    struct monitor_event_state events[MONITOR_EVENTS_N];
    uint64_t gauges[MONITOR_GAUGES_N];
    uint64_t responses[STATUSES_N];
    uint64_t stale_responses;
    struct histogram durations;
} state;

/* --- The log ------------------------------------------------------------------ */

void monitor_begin(enum monitor_fault fault, const char *why)
{
    struct monitor_fault_state *f = &state.faults[fault];

    (void)pthread_mutex_lock(&lock);
    f->is_present = true;
    f->was_reported = true;
    f->reported_ms = clock_now_ms();
    (void)snprintf(f->why, sizeof(f->why), "%s", why);
    (void)pthread_mutex_unlock(&lock);
}

void monitor_end(enum monitor_fault fault)
{
    (void)pthread_mutex_lock(&lock);
    state.faults[fault].is_present = false;
    (void)pthread_mutex_unlock(&lock);
}

static void log_fault(size_t fault, uint64_t now_ms)
{
    struct monitor_fault_state *f = &state.faults[fault];

    if (faults[fault].expires && now_ms >= f->reported_ms + QUIET_MS) {
        f->is_present = false;
    }
    if (f->was_reported && !f->is_logged && log_due(&f->logged_ms, now_ms, PERIOD_MS)) {
        log_event(LOG_ERROR, faults[fault].begin, "why=%s action=%s", LOG_Q(f->why),
                  LOG_Q(faults[fault].action));
        f->is_logged = true;
    }
    if (f->is_logged && !f->is_present) {
        log_event(LOG_INFO, faults[fault].end, "after_ms=%" PRIu64, now_ms - f->logged_ms);
        f->is_logged = false;
        f->was_reported = false;
    }
}

static void renew_period(size_t event, uint64_t now_ms)
{
    struct monitor_event_state *e = &state.events[event];

    if (!log_due(&e->period_ms, now_ms, PERIOD_MS)) {
        return;
    }
    if (e->in_period > PERIOD_LINES) {
        log_event(events[event].level, "lines_omitted", "of=%s count=%" PRIu64, events[event].name,
                  e->in_period - PERIOD_LINES);
    }
    e->in_period = 0;
}

void monitor_tick(void)
{
    const uint64_t now_ms = clock_now_ms();

    (void)pthread_mutex_lock(&lock);
    for (size_t i = 0; i < MONITOR_FAULTS_N; i++) {
        log_fault(i, now_ms);
    }
    for (size_t i = 0; i < MONITOR_EVENTS_N; i++) {
        renew_period(i, now_ms);
    }
    (void)pthread_mutex_unlock(&lock);
}

void monitor_note(enum monitor_event event, const char *format, ...)
{
    struct monitor_event_state *e = &state.events[event];
    char pairs[LOG_LINE_MAX];
    va_list arguments;

    va_start(arguments, format);
    (void)vsnprintf(pairs, sizeof(pairs), format, arguments);
    va_end(arguments);

    (void)pthread_mutex_lock(&lock);
    e->total++;
    e->in_period++;
    if (e->in_period <= PERIOD_LINES) {
        log_event(events[event].level, events[event].name, "%s", pairs);
    }
    (void)pthread_mutex_unlock(&lock);
}

/* --- Metrics ------------------------------------------------------------------ */

void monitor_set(enum monitor_gauge gauge, uint64_t value)
{
    (void)pthread_mutex_lock(&lock);
    state.gauges[gauge] = value;
    (void)pthread_mutex_unlock(&lock);
}

void monitor_count_response(const struct task *t, uint64_t duration_ns)
{
    CHECK(t->status < STATUSES_N);
    (void)pthread_mutex_lock(&lock);
    state.responses[t->status]++;
    if (t->is_stale && !t->failed) {
        state.stale_responses++;
    }
    if (t->after == 0) {
        histogram_add(&state.durations, duration_ns);
    }
    (void)pthread_mutex_unlock(&lock);
}

static void put_family(struct task *t, const char *name, const char *type, const char *help)
{
    text_put_string(&t->out, task_format(t, "# HELP " PREFIX "%s %s\n", name, help));
    text_put_string(&t->out, task_format(t, "# TYPE " PREFIX "%s %s\n", name, type));
}

static void put_sample(struct task *t, const char *series, uint64_t value)
{
    text_put_string(&t->out, task_format(t, PREFIX "%s %" PRIu64 "\n", series, value));
}

static void put_responses(struct task *t)
{
    const double sum_s = (double)state.durations.sum_ns / 1e9;
    uint64_t count = 0;

    put_family(t, "requests_total", "counter", "Requests, without probes and scrapes.");
    for (unsigned code = 0; code < STATUSES_N; code++) {
        /* Prometheus misses the first increase of a series that does not begin with 0. */
        const bool has_alert = code == 429 || code == 500;

        if (state.responses[code] > 0 || has_alert) {
            put_sample(t, task_format(t, "requests_total{code=\"%u\"}", code),
                       state.responses[code]);
        }
    }
    put_family(t, "stale_reads_total", "counter", "Reads that no majority has confirmed.");
    put_sample(t, "stale_reads_total", state.stale_responses);

    put_family(t, "request_duration_seconds", "histogram", "Time of requests that do not block.");
    for (unsigned i = 0; i < HISTOGRAM_BUCKETS; i++) {
        const char *bound = histogram_bound(i);

        count += state.durations.counts[i];
        put_sample(t, task_format(t, "request_duration_seconds_bucket{le=\"%s\"}", bound), count);
    }
    text_put_string(&t->out, task_format(t, PREFIX "request_duration_seconds_sum %f\n", sum_s));
    put_sample(t, "request_duration_seconds_count", count);
}

void monitor_put_metrics(struct task *t)
{
    t->content_type = "text/plain; version=0.0.4; charset=utf-8";
    put_family(t, "build_info", "gauge", "The version, as a label.");
    put_sample(t, "build_info{version=\"" PACKAGE_VERSION "\"}", 1);

    (void)pthread_mutex_lock(&lock);
    put_family(t, "fault", "gauge", "1 while this fault is present.");
    for (size_t i = 0; i < MONITOR_FAULTS_N; i++) {
        put_sample(t, task_format(t, "fault{fault=\"%s\"}", faults[i].begin),
                   state.faults[i].is_present);
    }
    put_family(t, "events_total", "counter", "Events, including those that the log omits.");
    for (size_t i = 0; i < MONITOR_EVENTS_N; i++) {
        put_sample(t, task_format(t, "events_total{event=\"%s\"}", events[i].name),
                   state.events[i].total);
    }
    for (size_t i = 0; i < MONITOR_GAUGES_N; i++) {
        put_family(t, gauges[i].name, "gauge", gauges[i].help);
        put_sample(t, gauges[i].name, state.gauges[i]);
    }
    put_responses(t);
    (void)pthread_mutex_unlock(&lock);
}
