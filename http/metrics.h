/*
 * metrics.h - counters of the HTTP side and the page of all counters
 * (Prometheus text format 0.0.4).
 *
 * Threads: each HTTP thread counts into a struct of its own; any HTTP thread may write the page,
 * which sums them up. Each counter has one writer, so relaxed loads and stores suffice.
 */
#ifndef CALLSIGN_HTTP_METRICS_H
#define CALLSIGN_HTTP_METRICS_H

#include <stdatomic.h>
#include <stdint.h>

#include "base/histogram.h"
#include "http/route.h"

struct buf;
struct service_metrics;

#define METRICS_CONTENT_TYPE "text/plain; version=0.0.4; charset=utf-8"

enum { METRICS_CLASSES = 5 }; /* status 1xx to 5xx */

struct metrics_http {
    atomic_uint_fast64_t requests[ROUTE_N][METRICS_CLASSES];
    atomic_uint_fast64_t buckets[ROUTE_KIND_N][HISTOGRAM_BUCKETS];
    atomic_uint_fast64_t duration_ns[ROUTE_KIND_N];
    atomic_uint_fast64_t aborted; /* requests that ended without a response */
    atomic_uint_fast64_t denied;  /* responses with status 401 or 403 */
    atomic_uint_fast64_t pushed;  /* connections closed to make room for others */
    atomic_uint_fast64_t held;    /* bytes of bodies and responses in memory now */
    atomic_uint_fast64_t cut;     /* connections cut by the sweeper */
    /* When the certificate expires, in seconds since 1970. It is 0 without TLS. */
    atomic_uint_fast64_t cert_not_after;
    atomic_uint_fast64_t tokens_digest; /* tokens_digest(); 0: there are no tokens */
    atomic_uint_fast64_t reload_failed; /* 1 if a file could not be reloaded */
    atomic_uint_fast64_t connections;   /* open now */
    atomic_uint_fast64_t streams;       /* hub_count_places() */
    atomic_uint_fast64_t connections_max, streams_max;
    atomic_uint_fast64_t watches;      /* streams and long polls now */
    atomic_uint_fast64_t watch_events; /* changes handed to streams */
    atomic_uint_fast64_t watch_drops;  /* streams cut because their client did not read */
    atomic_uint_fast64_t watch_resets; /* streams that began again */
    atomic_uint_fast64_t
        watch_releases;           /* views released before their client had read all entries */
    atomic_uint_fast64_t waiting; /* requests in the core now */
    /* The last backup that a client received completely: time in seconds since 1970, size, and
     * duration from the request to the last byte. */
    atomic_uint_fast64_t backup_at, backup_bytes, backup_ms;
};

/* Counts a request that was answered. */
void metrics_count(struct metrics_http *m, enum route_id route, int status);

/* Records the latency of a request: from its last byte to its response. */
void metrics_time(struct metrics_http *m, enum route_id route, uint64_t duration_ns);

/* Records a backup that a client has received completely, `duration_ns` after its request. */
void metrics_count_backup(struct metrics_http *m, uint64_t bytes, uint64_t duration_ns);

/* Adds n. Only the thread that owns the counter may call this. */
void metrics_add(atomic_uint_fast64_t *counter, uint64_t n);

/* Sets a gauge. */
void metrics_set(atomic_uint_fast64_t *gauge, uint64_t value);

/* Appends the HELP and TYPE lines of a metric. */
void metrics_put_head(struct buf *out, const char *name, const char *type, const char *help);

/* Appends the value of a label, escaped and without quotes. */
void metrics_put_label_value(struct buf *out, const char *text, size_t len);

/* Appends the page with the counters of the core and of `count` HTTP threads. */
void metrics_put(struct buf *out, const struct service_metrics *core,
                 const struct metrics_http *const *threads, unsigned count);

#endif
