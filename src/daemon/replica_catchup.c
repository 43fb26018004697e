/* Reports replicas that are catching up, for the status, the metrics and the log. Also logs the
 * faults of the snapshots that such replicas need. */
#include <inttypes.h>

#include "base/check.h"
#include "base/log.h"
#include "daemon/replica_internal.h"

enum {
    QUIET_MS = 1000, /* shorter transfers follow most restarts, and are not logged */
    PROGRESS_MS = 10000,
    COMPLAIN_MS = 60000,
};

static void add_catchup(const struct replica *r, uint64_t id, struct service_catchups *all)
{
    struct catchup_report report;

    consensus_catchup(&r->core.consensus, id, &report);
    if (report.phase == CATCHUP_NONE || all->count == SERVICE_MEMBERS_MAX) {
        return;
    }
    if (report.phase == CATCHUP_SEARCHING && !report.is_too_slow) {
        return;
    }
    all->at[all->count] = (struct service_catchup){.id = id, .report = report};
    all->count++;
}

void replica_list_catchups(const struct replica *r, struct service_catchups *ret_all)
{
    const struct consensus *c = &r->core.consensus;

    ret_all->count = 0;
    /* A leader reports also before its first commit, which may need the replica that is behind. */
    if (!consensus_leads(c)) {
        add_catchup(r, r->config->id, ret_all);
        return;
    }
    for (unsigned i = 0; i < consensus_members(c); i++) {
        int role;
        const uint64_t id = consensus_member(c, i, &role);

        if (id != r->config->id && r->peers != NULL && peers_connected(r->peers, id)) {
            add_catchup(r, id, ret_all);
        }
    }
}

/* --- The log --- */

static bool is_listed(const struct service_catchups *all, uint64_t id)
{
    for (unsigned i = 0; i < all->count; i++) {
        if (all->at[i].id == id) {
            return true;
        }
    }
    return false;
}

static struct replica_catchup *find_logged(struct replica *r, uint64_t id)
{
    for (unsigned i = 0; i < SERVICE_MEMBERS_MAX; i++) {
        if (r->catchups[i].id == id) {
            return &r->catchups[i];
        }
    }
    return NULL;
}

/* Whether a transfer that is no longer listed has reached its end. */
static bool has_succeeded(const struct replica *r, const struct replica_catchup *logged)
{
    const struct consensus *c = &r->core.consensus;
    struct catchup_report report;

    if (logged->id == r->config->id) {
        return c->fsm.restores > logged->restores;
    }
    if (!consensus_leads(c)) {
        return false;
    }
    consensus_catchup(c, logged->id, &report);
    /* A removed member has the match index 0. */
    return report.phase == CATCHUP_NONE && consensus_match_index(c, logged->id) > 0;
}

static void log_catchup_end(const struct replica *r, const struct replica_catchup *logged)
{
    const char *result = has_succeeded(r, logged) ? "done" : "interrupted";

    log_event(LOG_INFO, "catchup_ended", "replica=%" PRIu64 " result=%s elapsed_ms=%" PRIu64,
              logged->id, result, logged->elapsed_ms);
}

static void log_catchup_trouble(const struct service_catchup *k)
{
    const struct service_catchup_cause *cause = service_catchup_cause(k->report.cause);

    log_event(LOG_WARN, cause->event, "replica=%" PRIu64 " why=%s action=%s", k->id,
              LOG_Q(cause->why), LOG_Q(cause->action));
}

static void log_catchup(struct replica *r, const struct service_catchup *k)
{
    const struct catchup_report *report = &k->report;
    const char *phase = service_catchup_phase(report->phase);
    const uint64_t now_ms = uv_now(&r->loop);
    struct replica_catchup *logged = find_logged(r, k->id);

    if (logged == NULL) {
        if (report->elapsed_ms < QUIET_MS && !report->is_too_slow) {
            return;
        }
        logged = find_logged(r, 0);
        CHECK(logged != NULL);
        *logged = (struct replica_catchup){
            .id = k->id, .restores = r->core.consensus.fsm.restores, .progress_ms = now_ms};
        log_event(LOG_INFO, "catchup_began", "replica=%" PRIu64 " phase=%s total_bytes=%" PRIu64,
                  k->id, phase, report->total_bytes);
    }
    logged->elapsed_ms = report->elapsed_ms;
    if (log_due(&logged->progress_ms, now_ms, PROGRESS_MS)) {
        log_event(LOG_INFO, "catchup_progress",
                  "replica=%" PRIu64 " phase=%s done_bytes=%" PRIu64 " total_bytes=%" PRIu64, k->id,
                  phase, report->done_bytes, report->total_bytes);
    }
    if (report->is_too_slow && log_due(&logged->complained_ms, now_ms, COMPLAIN_MS)) {
        log_catchup_trouble(k);
    }
}

static void log_snapshot_faults(struct replica *r)
{
    const struct retake *t = &r->core.consensus.raftio.retake;

    if (r->logged_unread != t->unread.count) {
        r->logged_unread = t->unread.count;
        log_event(LOG_ERROR, "snapshot_unreadable", "data_dir=%s why=%s action=%s",
                  LOG_Q(r->config->data_dir), LOG_Q(t->unread.why),
                  LOG_Q("check this disk; this replica tries to write a new snapshot"));
    }
    if (r->logged_unwritten != t->unwritten.count) {
        r->logged_unwritten = t->unwritten.count;
        log_event(LOG_ERROR, "snapshot_failed", "why=%s retry_ms=%u action=%s",
                  LOG_Q(t->unwritten.why), t->pause_ms,
                  LOG_Q("remove the cause; until then, the log grows on the disk and in memory"));
    }
}

void replica_catchup_beat(struct replica *r)
{
    struct service_catchups all;

    if (r->state != RUNNING) {
        return;
    }
    log_snapshot_faults(r);
    replica_list_catchups(r, &all);
    /* Slots are freed first, so that each listed transfer finds one. */
    for (unsigned i = 0; i < SERVICE_MEMBERS_MAX; i++) {
        struct replica_catchup *logged = &r->catchups[i];

        if (logged->id != 0 && !is_listed(&all, logged->id)) {
            log_catchup_end(r, logged);
            logged->id = 0;
        }
    }
    for (unsigned i = 0; i < all.count; i++) {
        log_catchup(r, &all.at[i]);
    }
}
