#include "http/metrics.h"

#include <inttypes.h>
#include <stdbool.h>
#include <stddef.h>
#include <string.h>
#include <time.h>

#include "base/buf.h"
#include "base/check.h"
#include "base/histogram.h"
#include "http/metrics_process.h"
#include "service.h"

static const char *const kinds[ROUTE_KIND_N] = {
    [ROUTE_READ] = "read", [ROUTE_WRITE] = "write", [ROUTE_ADMIN] = "admin"};

enum core_type { GAUGE, COUNTER };

/* The counters of the core in struct service_metrics, in the order of the page. */
static const struct {
    const char *name;
    enum core_type type;
    size_t offset;
    const char *help;
} core_metrics[] = {
/* clang-format off */
#define CORE(name, type, field, help) {name, type, offsetof(struct service_metrics, field), help}
    /* clang-format on */
    CORE("callsign_term", GAUGE, term, "Raft term of this replica."),
    CORE("callsign_commit_index", GAUGE, commit_index, "Log index known to be committed."),
    CORE("callsign_applied_index", GAUGE, applied_index, "Log index applied to the registry."),
    CORE("callsign_revision", GAUGE, revision, "Revision of the registry."),
    CORE("callsign_names", GAUGE, names, "Names registered, over all environments."),
    CORE("callsign_names_bytes", GAUGE, names_bytes,
         "Size of all names, counting 34 extra bytes for each."),
    CORE("callsign_names_max_bytes", GAUGE, names_bytes_max,
         "Quota for the size of all names: --names-max-mib."),
    CORE("callsign_values", GAUGE, values, "Values stored, over all environments."),
    CORE("callsign_values_bytes", GAUGE, values_bytes,
         "Size of all values and their keys, counting 128 extra bytes for each."),
    CORE("callsign_values_max_bytes", GAUGE, values_bytes_max,
         "Quota for the size of all values: --values-max-mib."),
    CORE("callsign_nodes_max", GAUGE, usage.leases_max,
         "Limit of running leases, without the reserve."),
    CORE("callsign_lock_tickets", GAUGE, usage.tickets,
         "Tickets of locks, counting one more for each 128 bytes of a name."),
    CORE("callsign_lock_tickets_max", GAUGE, usage.tickets_max, "Limit of the tickets of locks."),
    CORE("callsign_claims_max", GAUGE, usage.claims_max, "Limit of the tickets of claims."),
    CORE("callsign_is_leader", GAUGE, is_leader, "1 while this replica leads."),
    CORE("callsign_has_leader", GAUGE, has_leader, "1 while this replica knows a leader."),
    CORE("callsign_voters", GAUGE, voters,
         "Voters in this replica's list of members, including those that are down."),
    CORE("callsign_is_voter", GAUGE, is_voter, "1 while this replica lists itself as a voter."),
    CORE("callsign_is_stale", GAUGE, is_stale,
         "1 while this replica cannot know whether it is up to date."),
    CORE("callsign_cannot_commit", GAUGE, cannot_commit,
         "1 while there is a leader, but writes have been blocked for 10 s or more."),
    CORE("callsign_leader_changes_total", COUNTER, leader_changes,
         "Times this replica learnt of another leader."),
    CORE("callsign_elections_total", COUNTER, elections,
         "New terms seen by this replica; each begins with an election."),
    CORE("callsign_commands_applied_total", COUNTER, commands_applied,
         "Commands applied to the registry."),
    CORE("callsign_entries_proposed_total", COUNTER, entries_proposed,
         "Log entries this replica proposed as leader."),
    CORE("callsign_commands_proposed_total", COUNTER, commands_proposed,
         "Commands in the log entries this replica proposed."),
    CORE("callsign_commands_forwarded_total", COUNTER, commands_forwarded,
         "Commands this replica forwarded to the leader."),
    CORE("callsign_reads_linearizable_total", COUNTER, reads_linearizable,
         "Reads confirmed by a quorum."),
    CORE("callsign_reads_local_total", COUNTER, reads_local,
         "Reads answered locally (stale, at_least)."),
    CORE("callsign_read_confirmations_total", COUNTER, read_confirmations,
         "Quorum rounds that confirmed reads."),
    CORE("callsign_outcomes_unknown_total", COUNTER, outcomes_unknown,
         "Writes answered 504 outcome_unknown."),
    CORE("callsign_refused_no_leader_total", COUNTER, refused_no_leader,
         "Requests refused because no leader was known."),
    CORE("callsign_refused_overloaded_total", COUNTER, refused_overloaded,
         "Requests refused because too much work was queued."),
    CORE("callsign_snapshots_taken_total", COUNTER, snapshots_taken, "Snapshots taken."),
    CORE("callsign_snapshots_restored_total", COUNTER, snapshots_restored,
         "Snapshots restored, from disk or from the leader."),
    CORE("callsign_snapshots_sent_total", COUNTER, snapshots_sent,
         "Snapshots that this replica began to send to others."),
    CORE("callsign_catchup_sent_bytes_total", COUNTER, catchup_bytes,
         "Bytes of snapshots and missed log entries sent to replicas that were far behind."),
    CORE("callsign_snapshot_bytes", GAUGE, snapshot_bytes, "Size of the last snapshot."),
    CORE("callsign_snapshot_index", GAUGE, snapshot_index,
         "Last log index in the newest snapshot on disk."),
    CORE("callsign_restoring", GAUGE, restoring,
         "1 while a backup is being restored; snapshots wait until it ends."),
    CORE("callsign_backups_restored_total", COUNTER, backups_restored, "Backups restored."),
    CORE("callsign_peer_certificate_expiry_seconds", GAUGE, peer_cert_not_after,
         "When this replica's peer certificate or one of its CAs expires, in seconds since 1970; 0 "
         "without TLS."),
    CORE("callsign_peer_reload_failed", GAUGE, peer_reload_failed,
         "1 if the last reload could not replace the certificates for the links."),
    CORE("callsign_history_changes", GAUGE, history_changes,
         "Changes kept for watches that resume."),
    CORE("callsign_history_begin", GAUGE, history_begin,
         "Oldest revision after which a watch can resume."),
    CORE("callsign_peers_connected", GAUGE, peers_connected,
         "Peers with a link in both directions."),
    CORE("callsign_peer_received_bytes_total", COUNTER, peer_bytes_in,
         "Bytes received from peers."),
    CORE("callsign_peer_sent_bytes_total", COUNTER, peer_bytes_out, "Bytes sent to peers."),
    CORE("callsign_peer_frames_dropped_total", COUNTER, peer_frames_dropped,
         "Frames to peers dropped because a queue was full."),
    CORE("callsign_nodes_up", GAUGE, nodes_up, "Nodes with an active lease."),
    CORE("callsign_nodes_known", GAUGE, nodes_known,
         "Nodes with an active, expired or revoked lease."),
    CORE("callsign_idempotency_keys", GAUGE, keys, "Idempotency keys kept."),
    CORE("callsign_claims", GAUGE, claims, "Open claims, including waiting ones."),
    CORE("callsign_claims_expired_total", COUNTER, claims_expired,
         "Expired claims removed by this replica as leader."),
    CORE("callsign_locks_held", GAUGE, locks_held, "Locks that are held."),
    CORE("callsign_locks_waiting", GAUGE, locks_waiting, "Tickets that wait for a lock."),
    CORE("callsign_locks_blocking", GAUGE, locks_blocking,
         "Former holders that the next grant of a lock waits for."),
    CORE("callsign_locks_granted_total", COUNTER, locks_granted, "Locks granted."),
    CORE("callsign_locks_lost_total", COUNTER, locks_lost,
         "Locks that their holder lost without a release."),
    CORE("callsign_names_gone", GAUGE, names_gone,
         "Names removed with their node that still take memory."),
    CORE("callsign_leases_renewed_total", COUNTER, leases_renewed,
         "Heartbeats granted by this replica as leader."),
    CORE("callsign_leases_not_found_total", COUNTER, leases_not_found,
         "Heartbeats refused by this replica as leader because the node had no lease."),
    CORE("callsign_leases_expired_total", COUNTER, leases_expired,
         "Expired leases removed by this replica as leader."),
    CORE("callsign_lease_questions_total", COUNTER, leases_asked,
         "Heartbeats and lease queries that reached this replica."),
    CORE("callsign_leases_deaf_total", COUNTER, leases_deaf,
         "Times this leader extended all leases, because it was suspended or lacked a majority."),
    CORE("callsign_modules", GAUGE, modules, "Modules of lunatic nodes."),
    CORE("callsign_modules_bytes", GAUGE, modules_bytes, "Total size of all modules."),
    CORE("callsign_modules_missing", GAUGE, modules_missing,
         "Modules that this replica does not have on its disk yet."),
    CORE("callsign_modules_fetched_total", COUNTER, modules_fetched,
         "Modules read from other replicas."),
    CORE("callsign_modules_damaged_total", COUNTER, modules_damaged,
         "Files of modules that were damaged on this replica's disk."),
    CORE("callsign_storage_records_total", COUNTER, storage_records,
         "Entries and truncations written to the log."),
    CORE("callsign_storage_written_bytes_total", COUNTER, storage_bytes,
         "Bytes written to the log, padding included."),
    CORE("callsign_storage_log_bytes", GAUGE, storage_log_bytes, "Size of the log's files."),
    CORE("callsign_storage_segments", GAUGE, storage_segments, "Number of the log's files."),
    CORE("callsign_storage_space", GAUGE, storage_space,
         "Free disk space: 0 enough, 1 low, 2 full."),
    CORE("callsign_requests_waiting", GAUGE, requests_waiting, "Requests waiting in the core."),
#undef CORE
};

void metrics_add(atomic_uint_fast64_t *counter, uint64_t n)
{
    metrics_set(counter, atomic_load_explicit(counter, memory_order_relaxed) + n);
}

void metrics_set(atomic_uint_fast64_t *gauge, uint64_t value)
{
    atomic_store_explicit(gauge, value, memory_order_relaxed);
}

void metrics_count(struct metrics_http *m, enum route_id route, int status)
{
    CHECK(status >= 100 && status < 100 * (METRICS_CLASSES + 1));
    metrics_add(&m->requests[route][status / 100 - 1], 1);
}

void metrics_time(struct metrics_http *m, enum route_id route, uint64_t duration_ns)
{
    enum route_kind kind = route_get(route)->kind;

    metrics_add(&m->buckets[kind][histogram_bucket(duration_ns)], 1);
    metrics_add(&m->duration_ns[kind], duration_ns);
}

void metrics_count_backup(struct metrics_http *m, uint64_t bytes, uint64_t duration_ns)
{
    metrics_set(&m->backup_bytes, bytes);
    metrics_set(&m->backup_ms, duration_ns / 1000000);
    metrics_set(&m->backup_at, (uint64_t)time(NULL));
}

/* The text format has only these three escapes. */
void metrics_put_label_value(struct buf *out, const char *text, size_t len)
{
    for (size_t i = 0; i < len; i++) {
        if (text[i] == '\n') {
            buf_put_string(out, "\\n");
            continue;
        }
        if (text[i] == '"' || text[i] == '\\') {
            buf_put_char(out, '\\');
        }
        buf_put_char(out, text[i]);
    }
}

void metrics_put_head(struct buf *out, const char *name, const char *type, const char *help)
{
    buf_printf(out, "# HELP %s %s\n# TYPE %s %s\n", name, help, name, type);
}

static void put_value(struct buf *out, const char *name, uint64_t value)
{
    buf_put_string(out, name);
    buf_put_char(out, ' ');
    buf_put_decimal(out, value);
    buf_put_char(out, '\n');
}

/* The sum of a counter over all threads; `offset` is its place in struct metrics_http. */
static uint64_t sum(const struct metrics_http *const *threads, unsigned count, size_t offset)
{
    uint64_t total = 0;

    for (unsigned i = 0; i < count; i++) {
        const void *at = (const char *)threads[i] + offset;

        total += atomic_load_explicit((const atomic_uint_fast64_t *)at, memory_order_relaxed);
    }
    return total;
}

#define SUM(field) sum(threads, count, offsetof(struct metrics_http, field))

/* The histograms of the core. */
static const struct {
    const char *name;
    size_t offset;
    const char *help;
} core_histograms[] = {
    {"callsign_commit_duration_seconds", offsetof(struct service_metrics, commit),
     "Time from the proposal of a log entry to its application, at the leader."},
    {"callsign_apply_duration_seconds", offsetof(struct service_metrics, apply),
     "Time to apply a log entry to the registry."},
    {"callsign_snapshot_duration_seconds", offsetof(struct service_metrics, snapshots),
     "Time from the beginning of a snapshot until it was on the disk."},
    {"callsign_storage_write_duration_seconds", offsetof(struct service_metrics, storage_write),
     "Time of a synced write to the log."},
    {"callsign_lock_handover_duration_seconds", offsetof(struct service_metrics, lock_handover),
     "Time until a waiter got a lock, from the release, the last renewal of an expired lease, or "
     "the loss of the name."},
};

static void put_core_histogram(struct buf *out, const char *name, const struct histogram *h)
{
    uint64_t total = 0;

    for (unsigned i = 0; i < HISTOGRAM_BUCKETS; i++) {
        total += h->counts[i];
        buf_printf(out, "%s_bucket{le=\"%s\"} ", name, histogram_bound(i));
        buf_put_decimal(out, total);
        buf_put_char(out, '\n');
    }
    buf_printf(out, "%s_sum %.9f\n%s_count ", name, (double)h->sum_ns / 1e9, name);
    buf_put_decimal(out, total);
    buf_put_char(out, '\n');
}

static void put_core_histograms(struct buf *out, const struct service_metrics *core)
{
    for (size_t i = 0; i < sizeof(core_histograms) / sizeof(core_histograms[0]); i++) {
        struct histogram h;

        memcpy(&h, (const char *)core + core_histograms[i].offset, sizeof h);
        metrics_put_head(out, core_histograms[i].name, "histogram", core_histograms[i].help);
        put_core_histogram(out, core_histograms[i].name, &h);
    }
}

static void put_core(struct buf *out, const struct service_metrics *core)
{
    for (size_t i = 0; i < sizeof(core_metrics) / sizeof(core_metrics[0]); i++) {
        uint64_t value;

        memcpy(&value, (const char *)core + core_metrics[i].offset, sizeof(value));
        metrics_put_head(out, core_metrics[i].name,
                         core_metrics[i].type == GAUGE ? "gauge" : "counter", core_metrics[i].help);
        put_value(out, core_metrics[i].name, value);
    }
    metrics_put_head(out, "callsign_loop_stall_max_seconds", "gauge",
                     "Longest iteration of the core's loop.");
    buf_printf(out, "callsign_loop_stall_max_seconds %.6f\n",
               (double)core->loop_stall_max_us / 1e6);
    metrics_put_head(out, "callsign_loop_cpu_max_seconds", "gauge",
                     "Most CPU time that one iteration of the core's loop took.");
    buf_printf(out, "callsign_loop_cpu_max_seconds %.6f\n", (double)core->loop_cpu_max_us / 1e6);
    metrics_put_head(out, "callsign_guard_hits_total", "counter",
                     "Times a rule of the guard around libraft held something back.");
    for (unsigned i = 1; i < sizeof(core->guard_hits) / sizeof(core->guard_hits[0]); i++) {
        buf_printf(out, "callsign_guard_hits_total{rule=\"%u\"} ", i);
        buf_put_decimal(out, core->guard_hits[i]);
        buf_put_char(out, '\n');
    }
    metrics_put_head(out, "callsign_peer_clock_offset_seconds", "gauge",
                     "By how much the clock of another member is ahead of this replica's.");
    for (unsigned i = 0; i < core->clocks_count; i++) {
        buf_printf(out, "callsign_peer_clock_offset_seconds{peer=\"%" PRIu64 "\"} %.3f\n",
                   core->clocks[i].id, (double)core->clocks[i].offset_ms / 1e3);
    }
}

static void put_of_replica(struct buf *out, const char *name, uint64_t id, uint64_t value)
{
    buf_printf(out, "%s{receiver=\"%" PRIu64 "\"} %" PRIu64 "\n", name, id, value);
}

static void put_catchup_gauges(struct buf *out, const struct service_catchups *all)
{
    const struct service_catchup *end = all->at + all->count;

    metrics_put_head(out, "callsign_catchup_done_bytes", "gauge",
                     "Bytes that a replica has received of its current transfer.");
    for (const struct service_catchup *k = all->at; k < end; k++) {
        put_of_replica(out, "callsign_catchup_done_bytes", k->id, k->report.done_bytes);
    }
    metrics_put_head(out, "callsign_catchup_size_bytes", "gauge",
                     "Size of the current transfer; on the leader, it grows with each write.");
    for (const struct service_catchup *k = all->at; k < end; k++) {
        put_of_replica(out, "callsign_catchup_size_bytes", k->id, k->report.total_bytes);
    }
    metrics_put_head(out, "callsign_catchup_too_slow", "gauge",
                     "1 on the leader while a replica cannot catch up.");
    for (const struct service_catchup *k = all->at; k < end; k++) {
        put_of_replica(out, "callsign_catchup_too_slow", k->id, k->report.is_too_slow);
    }
}

static void put_requests(struct buf *out, const struct metrics_http *const *threads, unsigned count)
{
    metrics_put_head(out, "callsign_http_requests_total", "counter",
                     "HTTP requests answered, by route and class of the status.");
    for (unsigned route = 0; route < ROUTE_N; route++) {
        const struct route *r = route_get(route);

        for (unsigned class = 1; class < METRICS_CLASSES; class ++) {
            size_t offset = offsetof(struct metrics_http, requests) +
                            (route * METRICS_CLASSES + class) * sizeof(atomic_uint_fast64_t);

            buf_printf(out,
                       "callsign_http_requests_total{route=\"%s\",method=\"%s\",status=\"%uxx\"} ",
                       r->pattern, r->method, class + 1);
            buf_put_decimal(out, sum(threads, count, offset));
            buf_put_char(out, '\n');
        }
    }
}

static void put_histogram(struct buf *out, const struct metrics_http *const *threads,
                          unsigned count)
{
    static const char name[] = "callsign_http_request_duration_seconds";

    metrics_put_head(
        out, name, "histogram",
        "Time from a request's last byte to its response, by kind of request. Requests "
        "that ask to wait are left out.");
    for (unsigned kind = 0; kind < ROUTE_KIND_N; kind++) {
        uint64_t total = 0;

        for (unsigned i = 0; i < HISTOGRAM_BUCKETS; i++) {
            size_t offset = offsetof(struct metrics_http, buckets) +
                            (kind * HISTOGRAM_BUCKETS + i) * sizeof(atomic_uint_fast64_t);

            total += sum(threads, count, offset);
            buf_printf(out, "%s_bucket{kind=\"%s\",le=\"%s\"} ", name, kinds[kind],
                       histogram_bound(i));
            buf_put_decimal(out, total);
            buf_put_char(out, '\n');
        }
        buf_printf(out, "%s_sum{kind=\"%s\"} %.9f\n%s_count{kind=\"%s\"} ", name, kinds[kind],
                   (double)sum(threads, count,
                               offsetof(struct metrics_http, duration_ns) +
                                   kind * sizeof(atomic_uint_fast64_t)) /
                       1e9,
                   name, kinds[kind]);
        buf_put_decimal(out, total);
        buf_put_char(out, '\n');
    }
}

static void put_capacity(struct buf *out, const struct metrics_http *const *threads, unsigned count)
{
    metrics_put_head(out, "callsign_http_connections", "gauge", "Open HTTP connections.");
    put_value(out, "callsign_http_connections", SUM(connections));
    metrics_put_head(out, "callsign_http_connections_max", "gauge",
                     "Limit of connections without an event stream or a long poll.");
    put_value(out, "callsign_http_connections_max", SUM(connections_max));
    metrics_put_head(out, "callsign_http_streams", "gauge",
                     "Connections with an event stream, or a long poll for a name, claim or lock.");
    put_value(out, "callsign_http_streams", SUM(streams));
    metrics_put_head(out, "callsign_http_streams_max", "gauge",
                     "Limit of event streams and long polls.");
    put_value(out, "callsign_http_streams_max", SUM(streams_max));
}

static void put_watches(struct buf *out, const struct metrics_http *const *threads, unsigned count)
{
    metrics_put_head(out, "callsign_watches", "gauge",
                     "Open event streams and long polls for names.");
    put_value(out, "callsign_watches", SUM(watches));
    metrics_put_head(out, "callsign_watch_events_total", "counter",
                     "Changes handed to event streams.");
    put_value(out, "callsign_watch_events_total", SUM(watch_events));
    metrics_put_head(out, "callsign_watch_drops_total", "counter",
                     "Event streams closed because their client did not read.");
    put_value(out, "callsign_watch_drops_total", SUM(watch_drops));
    metrics_put_head(out, "callsign_watch_resets_total", "counter",
                     "Event streams that were reset because the history they needed was gone.");
    put_value(out, "callsign_watch_resets_total", SUM(watch_resets));
    metrics_put_head(
        out, "callsign_watch_releases_total", "counter",
        "Event streams whose client was too slow to read the current names from one view.");
    put_value(out, "callsign_watch_releases_total", SUM(watch_releases));
}

static void put_backup(struct buf *out, const struct metrics_http *const *threads, unsigned count)
{
    const struct metrics_http *last = threads[0];

    for (unsigned i = 1; i < count; i++) {
        if (atomic_load_explicit(&threads[i]->backup_at, memory_order_relaxed) >
            atomic_load_explicit(&last->backup_at, memory_order_relaxed)) {
            last = threads[i];
        }
    }
    metrics_put_head(
        out, "callsign_backup_timestamp_seconds", "gauge",
        "When the last backup was taken through this replica, in seconds since 1970; 0: none "
        "since it started.");
    put_value(out, "callsign_backup_timestamp_seconds",
              atomic_load_explicit(&last->backup_at, memory_order_relaxed));
    metrics_put_head(out, "callsign_backup_bytes", "gauge", "Size of the last backup.");
    put_value(out, "callsign_backup_bytes",
              atomic_load_explicit(&last->backup_bytes, memory_order_relaxed));
    metrics_put_head(out, "callsign_backup_duration_seconds", "gauge",
                     "Time from the request for the last backup to its last byte.");
    buf_printf(out, "callsign_backup_duration_seconds %.3f\n",
               (double)atomic_load_explicit(&last->backup_ms, memory_order_relaxed) / 1e3);
}

static void put_credentials(struct buf *out, const struct metrics_http *const *threads,
                            unsigned count)
{
    metrics_put_head(
        out, "callsign_http_certificate_expiry_seconds", "gauge",
        "When the first certificate in the HTTPS chain expires, in seconds since 1970; 0 "
        "without TLS.");
    put_value(out, "callsign_http_certificate_expiry_seconds",
              atomic_load_explicit(&threads[0]->cert_not_after, memory_order_relaxed));
    metrics_put_head(out, "callsign_tokens_digest", "gauge",
                     "The same number on replicas that accept the same tokens; 0 without tokens.");
    put_value(out, "callsign_tokens_digest",
              atomic_load_explicit(&threads[0]->tokens_digest, memory_order_relaxed));
    metrics_put_head(
        out, "callsign_http_reload_failed", "gauge",
        "1 if the last reload could not replace the tokens, the certificate of HTTPS or the "
        "key for lunatic nodes.");
    put_value(out, "callsign_http_reload_failed", SUM(reload_failed) > 0);
}

void metrics_put(struct buf *out, const struct service_metrics *core,
                 const struct metrics_http *const *threads, unsigned count)
{
    metrics_put_head(out, "callsign_build_info", "gauge", "1, with the version as a label.");
    buf_put_string(out, "callsign_build_info{version=\"" PACKAGE_VERSION "\"} 1\n");
    put_core(out, core);
    put_catchup_gauges(out, &core->catchups);
    put_core_histograms(out, core);
    put_requests(out, threads, count);
    put_histogram(out, threads, count);
    metrics_put_head(out, "callsign_http_requests_aborted_total", "counter",
                     "HTTP requests that ended before they were answered.");
    put_value(out, "callsign_http_requests_aborted_total", SUM(aborted));
    metrics_put_head(
        out, "callsign_http_requests_denied_total", "counter",
        "HTTP requests answered 401 or 403: the token was missing or insufficient, or the "
        "request came from another site.");
    put_value(out, "callsign_http_requests_denied_total", SUM(denied));
    metrics_put_head(out, "callsign_http_connections_cut_total", "counter",
                     "Connections closed because their request or reader was too slow.");
    put_value(out, "callsign_http_connections_cut_total", SUM(cut));
    metrics_put_head(out, "callsign_http_connections_pushed_total", "counter",
                     "Connections closed to admit newer ones.");
    put_value(out, "callsign_http_connections_pushed_total", SUM(pushed));
    metrics_put_head(out, "callsign_http_held_bytes", "gauge",
                     "Bytes of requests and responses currently buffered for clients.");
    put_value(out, "callsign_http_held_bytes", SUM(held));
    put_credentials(out, threads, count);
    put_capacity(out, threads, count);
    metrics_put_head(out, "callsign_http_requests_waiting", "gauge",
                     "HTTP requests that wait for the core.");
    put_value(out, "callsign_http_requests_waiting", SUM(waiting));
    put_watches(out, threads, count);
    put_backup(out, threads, count);
    metrics_process_put(out);
}
