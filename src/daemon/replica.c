/*
 * States
 *   STARTING  run, until the loop runs
 *   RUNNING   on_signal -> replica_delay_stop, during which the clients move -> begin_drain
 *   DRAINING  the front answers open requests, and leadership is transferred;
 *             maybe_close -> close_core
 *   CLOSING   on_core_closed -> peers_stop -> on_peers_stopped -> handles closed
 *   The loop ends when the last handle is closed. If `begins_again` is set, replica_run
 *   starts the replica again.
 */
#include "daemon/replica.h"

#include <inttypes.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>
#include <uv.h>

#include "base/check.h"
#include "base/log.h"
#include "base/mem.h"
#include "core/core_space.h"
#include "daemon/replica_internal.h"
#include "modules/modstore.h"
#include "peer/frame.h"
#include "raft_fsm/state/history.h"

enum { BEAT_MS = 100, SPACE_MS = 500, MORE_MS = 1 };
/* How long a stopping leader waits for another replica to take over. */
enum { LINGER_MAX_MS = 2000 };

static void maybe_close(struct replica *r);

/* --- Events ---------------------------------------------------------------------------- */

static enum err hand_over_frame(struct replica *r, uint64_t from, const struct frame *f)
{
    if (f->type >= FRAME_MODULE_READ && f->type <= FRAME_MODULE_KEPT) {
        if (r->modules == NULL) {
            return ERR_OK;
        }
        return modstore_on_frame(r->modules, from, f);
    }
    if (f->type == FRAME_CLOCK || f->type == FRAME_CLOCK_RESULT) {
        return replica_on_clock(r, from, f);
    }
    if (f->type == FRAME_USAGE) {
        return replica_on_usage(r, from, f);
    }
    if (f->type == FRAME_HOST) {
        return replica_on_host(r, f);
    }
    if (f->type == FRAME_STOP) {
        return replica_on_stop(r, from, f);
    }
    return core_on_frame(&r->core, from, f);
}

static void on_frame(void *data, uint64_t from, const struct frame *f)
{
    struct replica *r = data;

    if (r->state != CLOSING && f->type == FRAME_PROBE_RESULT) {
        replica_on_probe_result(r, from, f);
    }
    if (r->state == CLOSING || hand_over_frame(r, from, f) == ERR_OK) {
        return;
    }
    if (log_due(&r->nonsense_logged_ms, uv_now(&r->loop), 1000)) {
        log_event(LOG_ERROR, "peer_nonsense", "peer=%" PRIu64 " frame_type=%d", from, f->type);
    }
}

static void on_link(void *data, uint64_t id, bool up)
{
    struct replica *r = data;

    r->stranger = r->stranger && !up;
    if (up) {
        replica_on_accepted(r, id);
        replica_note_host(r, id);
        replica_share_hosts(r, id);
        replica_sync_addresses(r);
        r->usage_sent_ms = 0; /* it must learn the condition of this disk now */
    }
    if (!up && r->state != CLOSING) {
        core_on_link_down(&r->core, id, true);
    }
}

static void on_inbound(void *data, uint64_t id, bool up)
{
    struct replica *r = data;

    if (!up && r->state != CLOSING) {
        replica_forget_report(r, id);
        core_on_link_down(&r->core, id, false);
    }
}

static uint64_t committed_configuration(void *data)
{
    const struct replica *r = data;

    return consensus_committed_configuration_index(&r->core.consensus);
}

static uint64_t member_at(void *data, uint64_t id)
{
    const struct replica *r = data;
    struct member_set committed;

    consensus_get_committed_members(&r->core.consensus, &committed);
    if (consensus_find_member(&committed, id) == NULL) {
        return 0;
    }
    return committed.index;
}

static void wake_core(void *data)
{
    struct replica *r = data;

    wakeup_send(&r->requests);
}

static void take_requests(struct replica *r)
{
    struct list requests;

    list_init(&requests);
    service_take(r->service, &requests);
    /* Refresh the loop's time, because the process may have been suspended during this iteration.
     * Otherwise requests that waited in the sockets meanwhile would look new. */
    uv_update_time(&r->loop);
    while (!list_empty(&requests)) {
        struct list *link = list_pop_front(&requests);
        struct service_request *request = LIST_ENTRY(link, struct service_request, link);

        if (!replica_hold_off(r, request)) {
            core_submit(&r->core, request);
        }
    }
}

/* Sends the status line that the service manager shows, for example in `systemctl status`. */
static void report_status(struct replica *r)
{
    const char *how = r->was_ready ? "ready" : "not ready";
    char text[100];

    if (r->seen_leader == 0) {
        (void)snprintf(text, sizeof text, "%s, no leader is known", how);
    } else {
        (void)snprintf(text, sizeof text, "%s, replica %" PRIu64 " leads", how, r->seen_leader);
    }
    notify_status(&r->notify, text);
}

static void on_wake(uv_poll_t *handle, int status, int events)
{
    struct replica *r = handle->loop->data;

    (void)status;
    (void)events;
    wakeup_take(&r->requests);
    take_requests(r);
}

static void log_slow_disk(struct replica *r)
{
    if (r->core.stats.offers_for_disk != r->told_offers) {
        r->told_offers = r->core.stats.offers_for_disk;
        log_event(LOG_WARN, "disk_slow", "data_dir=%s action=%s", LOG_Q(r->config->data_dir),
                  LOG_Q("check this disk; it delays all writes, so this replica transfers "
                        "leadership"));
    }
}

static void log_changes(struct replica *r)
{
    uint64_t leader = r->core.seen_leader;
    bool ready = core_ready(&r->core) && r->held_by == 0;

    if (leader == r->seen_leader && ready == r->was_ready) {
        return;
    }
    if (leader != r->seen_leader) {
        r->seen_leader = leader;
        log_event(LOG_INFO, leader == 0 ? "leader_lost" : "leader_known",
                  "leader=%" PRIu64 " term=%" PRIu64 " own=%s", leader,
                  consensus_term(&r->core.consensus), leader == r->config->id ? "yes" : "no");
    }
    if (ready != r->was_ready) {
        r->was_ready = ready;
        replica_sync_addresses(r); /* the first client need not wait for a beat */
        log_event(LOG_INFO, ready ? "ready" : "not_ready", "applied=%" PRIu64,
                  consensus_applied_index(&r->core.consensus));
    }
    report_status(r);
}

static void on_check(uv_check_t *handle)
{
    struct replica *r = handle->loop->data;

    r->woken_ms = uv_now(&r->loop);
}

/* Wakes the HTTP threads that follow the history. */
static void report_changes(struct replica *r)
{
    const struct fsm *f = &r->core.consensus.fsm;
    uint64_t revision = history_revision(f->history);

    if (revision != r->told_revision || f->restores != r->told_restores) {
        r->told_revision = revision;
        r->told_restores = f->restores;
        service_changed(r->service);
    }
}

static void on_more(uv_timer_t *handle)
{
    (void)handle; /* the timer only wakes the loop */
}

/* Schedules another iteration if the core has work left: immediately if clients wait for that work,
 * otherwise after MORE_MS. */
static void plan_next_turn(struct replica *r)
{
    if (r->core.hurried) {
        uv_timer_start(&r->more, on_more, 0, 0);
    } else if (r->core.busy && !uv_is_active((uv_handle_t *)&r->more)) {
        uv_timer_start(&r->more, on_more, MORE_MS, 0);
    }
}

static void begin_drain(struct replica *r);

static void leave_if_removed(struct replica *r)
{
    if (r->state != RUNNING || !core_removed(&r->core)) {
        return;
    }
    log_event(LOG_ERROR, "removed", "replica=%" PRIu64 " configuration=%" PRIu64 " action=%s",
              r->config->id, r->core.members.refused_at,
              LOG_Q("this replica was removed from its cluster and exits; to add it again, use "
                    "POST /api/cluster/members and start it with --join"));
    r->exit_code = REPLICA_EXIT_REMOVED;
    begin_drain(r);
}

static void restart_if_held(struct replica *r)
{
    if (r->state == RUNNING && r->begins_again) {
        begin_drain(r);
    }
}

/* Runs after all input and timers of an iteration, before the loop sleeps. */
static void on_prepare(uv_prepare_t *handle)
{
    struct replica *r = handle->loop->data;
    uint64_t confirmed_until_ms = 0;

    if (r->state == CLOSING || r->state == STARTING) {
        return;
    }
    core_turn(&r->core);
    replica_sync_members(r);
    replica_sync_identity(r);
    replica_sync_modules(r);
    replica_sync_vault(r);
    leave_if_removed(r);
    restart_if_held(r);
    plan_next_turn(r);
    log_slow_disk(r);
    log_changes(r);
    replica_log_rivals(r);
    report_changes(r);
    if (r->held_by == 0) {
        confirmed_until_ms = core_confirmed_until_ms(&r->core);
    }
    service_confirm(r->service, r->core.confirm.confirmed_ms, confirmed_until_ms);
    service_beat(r->service, uv_now(&r->loop));
    service_publish(r->service);
    replica_measure_turn(r);
    maybe_close(r);
}

/* Tells the core and logs when disk space becomes low or recovers. A replica with little space must
 * not lead. */
static void watch_space(struct replica *r)
{
    static const char *const names[] = {"enough", "low", "full"};
    enum storage_space space;

    if (r->state != RUNNING || uv_now(&r->loop) - r->space_checked_ms < SPACE_MS) {
        return;
    }
    r->space_checked_ms = uv_now(&r->loop);
    space = storage_space(r->storage);
    if (space == r->space) {
        return;
    }
    r->space = space;
    core_space_set(&r->core, space != STORAGE_SPACE_ENOUGH);
    r->core.condition.is_disk_full = space == STORAGE_SPACE_FULL;
    if (space == STORAGE_SPACE_ENOUGH) {
        log_event(LOG_INFO, "disk_space", "state=%s data_dir=%s action=%s", names[space],
                  LOG_Q(r->config->data_dir), LOG_Q("none: this replica works normally again"));
        return;
    }
    log_event(LOG_ERROR, "disk_space", "state=%s data_dir=%s action=%s", names[space],
              LOG_Q(r->config->data_dir),
              LOG_Q("free space on this disk; until then this replica transfers leadership "
                    "and refuses writes; it recovers without a restart"));
}

static void on_beat(uv_timer_t *handle)
{
    struct replica *r = handle->loop->data;

    watch_space(r); /* this timer also wakes the loop for the core */
    replica_presence_beat(r);
    replica_clocks_beat(r);
    replica_usage_beat(r);
    replica_catchup_beat(r);
    replica_vault_beat(r);
    replica_reload_beat(r);
    replica_confirm_beat(r);
    replica_duties_beat(r);
    replica_sync_addresses(r);
    notify_beat(&r->notify, uv_now(&r->loop));
    if (r->state == RUNNING && replica_stop_beat(r)) {
        begin_drain(r);
    }
}

/* --- Stopping ------------------------------------------------------------------------------ */

static void close_handle(void *handle)
{
    if (!uv_is_closing(handle)) {
        uv_close(handle, NULL);
    }
}

static void close_handles(struct replica *r)
{
    if (!r->handles_open) {
        return;
    }
    close_handle(&r->wake);
    close_handle(&r->front_stopped);
    close_handle(&r->prepare);
    close_handle(&r->check);
    close_handle(&r->beat);
    close_handle(&r->more);
    close_handle(&r->sigterm);
    close_handle(&r->sigint);
    close_handle(&r->sighup);
}

static void on_peers_stopped(void *data)
{
    close_handles(data);
}

static void on_core_closed(void *data)
{
    struct replica *r = data;
    struct peers *peers = r->peers;

    storage_close(r->storage);
    r->peers = NULL;
    if (peers != NULL) {
        peers_stop(peers, on_peers_stopped, r);
    } else {
        close_handles(r);
    }
}

static void close_core(struct replica *r)
{
    take_requests(r); /* requests that arrived meanwhile are answered with a refusal */
    core_close(&r->core, on_core_closed);
    service_publish(r->service);
    r->state = CLOSING;
}

static void on_front_stopped(uv_async_t *handle)
{
    struct replica *r = handle->loop->data;

    if (r->state != DRAINING) {
        return;
    }
    r->front->free(r->front->front);
    modstore_end(r->modules);
    r->front_gone = true;
    r->linger_until_ms = uv_now(&r->loop) + LINGER_MAX_MS;
}

/* Closes the core once draining is complete. A leader first waits for a successor, because the
 * cluster would otherwise have no leader for an election timeout. */
static void maybe_close(struct replica *r)
{
    if (r->state != DRAINING || !r->front_gone || !modstore_ended(r->modules)) {
        return;
    }
    if (core_idle(&r->core) || uv_now(&r->loop) >= r->linger_until_ms) {
        close_core(r);
    }
}

static void front_stopped(void *data)
{
    struct replica *r = data;

    uv_async_send(&r->front_stopped);
}

static void begin_drain(struct replica *r)
{
    r->begins_again = r->begins_again && !r->stop.has_signal;
    if (!r->begins_again) {
        notify_state(&r->notify, "STOPPING=1");
    }
    r->state = DRAINING;
    service_set_draining(r->service);
    core_drain(&r->core);
    r->front->stop(r->front->front, front_stopped, r);
}

static void on_signal(uv_signal_t *handle, int number)
{
    struct replica *r = handle->loop->data;

    r->begins_again = false;
    if (r->state != RUNNING) {
        return;
    }
    log_event(LOG_INFO, "stopping", "signal=%d", number);
    if (!replica_delay_stop(r)) {
        begin_drain(r);
    }
}

static void on_reload(uv_signal_t *handle, int number)
{
    (void)number;
    replica_reload(handle->loop->data);
}

static void start_signals(struct replica *r)
{
    uv_signal_start(&r->sigterm, on_signal, SIGTERM);
    uv_signal_start(&r->sigint, on_signal, SIGINT);
    uv_signal_start(&r->sighup, on_reload, SIGHUP);
    if (replica_reload_wanted()) {
        replica_reload(r);
    }
}

/* --- Starting ---------------------------------------------------------------------- */

/* Called after all other users of the loop have started. libuv runs the newest prepare handle
 * first, so the core queues its frames before the links write them. */
static void start_handles(struct replica *r)
{
    uv_poll_init(&r->loop, &r->wake, r->requests.fd);
    uv_async_init(&r->loop, &r->front_stopped, on_front_stopped);
    uv_prepare_init(&r->loop, &r->prepare);
    uv_check_init(&r->loop, &r->check);
    uv_timer_init(&r->loop, &r->beat);
    uv_timer_init(&r->loop, &r->more);
    uv_signal_init(&r->loop, &r->sigterm);
    uv_signal_init(&r->loop, &r->sigint);
    uv_signal_init(&r->loop, &r->sighup);
    r->handles_open = true;
    uv_poll_start(&r->wake, UV_READABLE, on_wake);
    uv_prepare_start(&r->prepare, on_prepare);
    uv_check_start(&r->check, on_check);
    uv_timer_start(&r->beat, on_beat, BEAT_MS, BEAT_MS);
}

static int start(struct replica *r)
{
    struct peers_events events = {
        .on_frame = on_frame,
        .on_link = on_link,
        .on_inbound = on_inbound,
        .on_greeting = replica_on_greeting,
        .admit = replica_admit,
        .configuration = committed_configuration,
        .member_at = member_at,
        .on_member = replica_on_member,
        .on_stranger = replica_on_refused,
        .data = r,
    };
    char why[256] = "";
    enum err e;
    int rc;

    rc = replica_start_core(r);
    if (rc != REPLICA_EXIT_OK) {
        return rc;
    }
    replica_watch_files(r);
    rc = replica_start_peers(r, &events);
    if (rc != REPLICA_EXIT_OK) {
        return rc;
    }
    replica_presence_start(r);
    start_handles(r);
    r->service = service_new(r->config->id, wake_core, r);
    service_beat(r->service, uv_now(&r->loop));
    service_set_history(r->service, r->core.consensus.fsm.history);
    replica_start_modules(r);
    replica_update_time(r);
    replica_start_vault(r);
    e = r->front->start(r->front->front, r->service, why, sizeof why);
    if (e != ERR_OK) {
        return replica_refuse(r, "http_port", e, why);
    }
    r->state = RUNNING;
    start_signals(r);
    return REPLICA_EXIT_OK;
}

/* Closes everything that a failed start had opened. */
static void undo_start(struct replica *r)
{
    r->state = CLOSING;
    if (r->core_open) {
        core_close(&r->core, on_core_closed);
    } else {
        storage_close(r->storage);
    }
    uv_run(&r->loop, UV_RUN_DEFAULT);
}

/* Runs the replica once. Sets *ret_again if it must be restarted. */
static int run(const struct config *config, const struct replica_front *front, bool *ret_again)
{
    struct replica *r = mem_zalloc(1, sizeof *r);
    bool has_wakeup;
    int rc;
    int rv;

    r->config = config;
    r->front = front;
    replica_catch_signals();
    notify_init(&r->notify, getenv, (int)getpid());
    rv = uv_loop_init(&r->loop);
    CHECK(rv == 0);
    r->loop.data = r;
    has_wakeup = wakeup_open(&r->requests);
    CHECK(has_wakeup);
    rc = start(r);
    if (rc == REPLICA_EXIT_OK) {
        log_event(LOG_INFO, "started", "replica=%" PRIu64 " peer=%s http=%s data_dir=%s",
                  config->id, LOG_Q(config->peer), LOG_Q(config->http), LOG_Q(config->data_dir));
        /* The replica is ready once it listens, also without a leader: at the first start of a
         * cluster, an election needs other replicas, which may be started after this one. */
        notify_state(&r->notify, "READY=1");
        uv_run(&r->loop, UV_RUN_DEFAULT);
        log_event(LOG_INFO, "stopped", "replica=%" PRIu64, config->id);
        rc = r->exit_code;
    } else {
        undo_start(r);
    }
    if (r->core_open) {
        core_fini(&r->core);
    }
    replica_end_duties(r);
    replica_free_vault(r);
    filewatch_free(r->reload.files.watch);
    modstore_free(r->modules);
    service_free(r->service);
    datadir_close(r->datadir);
    rv = uv_loop_close(&r->loop);
    CHECK(rv == 0);
    notify_fini(&r->notify);
    wakeup_close(&r->requests);
    *ret_again = rc == REPLICA_EXIT_OK && r->begins_again;
    free(r);
    return rc;
}

/* The estimate is that of docs/operations/sizing.md. libuv returns 0 for an unknown amount. */
static void warn_of_memory(const struct config *config)
{
    const uint64_t quotas_mib = (uint64_t)config->names_max_mib + config->values_max_mib;
    const uint64_t needed_mib = 340 + quotas_mib * 17 / 2;
    const uint64_t limit_mib = uv_get_constrained_memory() >> 20;
    uint64_t memory_mib = uv_get_total_memory() >> 20;

    if (limit_mib != 0 && limit_mib < memory_mib) {
        memory_mib = limit_mib;
    }
    /* The estimate is for the nominal size of a host, of which Linux reports up to a tenth less. */
    if (memory_mib != 0 && memory_mib < needed_mib - needed_mib / 10) {
        log_event(LOG_WARN, "memory_low", "memory_mib=%" PRIu64 " needed_mib=%" PRIu64 " action=%s",
                  memory_mib, needed_mib,
                  LOG_Q("full quotas would exhaust the memory; lower names-max-mib and "
                        "values-max-mib on every replica, or add memory"));
    }
}

int replica_run(const struct config *config, const struct replica_front *front)
{
    bool again;
    int rc;

    warn_of_memory(config);
    do {
        rc = run(config, front, &again);
    } while (again);
    return rc;
}
