/*
 * RUNNING       --drain()-->                  DRAINING       begin_drain
 * DRAINING      --no request is left, or
 *                 the grace period is over--> AWAITING_CORE  end_daemon
 * AWAITING_CORE --the core has no request-->  CLOSING        close_handles
 * CLOSING       --last handle closed-->       the loop ends, run() returns
 */
#include "http/server/server_thread.h"

#include <inttypes.h>
#include <pthread.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <sys/param.h>
#include <unistd.h>

#include "base/check.h"
#include "base/log.h"
#include "http/server/dismissal.h"
#include "http/server/request.h"
#include "http/server/server.h"
#include "http/server/server_daemon.h"
#include "http/watch/watches.h"

enum {
    /* How often time limits are checked, which is also how late they may be noticed. The shortest
     * limit is checked four times. */
    SWEEP_MAX_MS = 500,
    SWEEP_MIN_MS = 10,
    SWEEP_DRAIN_MS = 20, /* the period during shutdown, which also checks the grace period */

    /* Limits on the number and the total time of MHD_run calls in one iteration. Requests to the
     * core and its responses wait during these calls. */
    RUNS_MAX = 16,
    RUNS_US = 1000,

    /* How long idle connections stay open during the shutdown. A proxy may have sent a request on
     * one before it notices that the replica stops: that gets a response, and not a reset. */
    LINGER_MS = 1000,
};

/* --- libmicrohttpd -------------------------------------------------------- */

static bool has_tls(const struct server_thread *t)
{
    return t->host.conns.tls != NULL;
}

static bool has_more(struct server_thread *t)
{
    MHD_UNSIGNED_LONG_LONG timeout_ms;

    return MHD_get_timeout(t->daemon, &timeout_ms) == MHD_YES && timeout_ms == 0;
}

/* Whether libmicrohttpd has work that no event announces. Its epoll set is edge-triggered, so its
 * own timeout has to be asked. That timeout is always 0 while a request waits with an unsuspended
 * connection. Then only `again` counts, and other work waits, at most REQUEST_SUSPEND_AFTER_MS. */
static bool must_run(struct server_thread *t)
{
    return t->host.again || (t->host.unsuspended == 0 && has_more(t));
}

/* Runs libmicrohttpd until it has nothing more to do. */
static void run_daemon(struct server_thread *t)
{
    uint64_t end_ns = uv_hrtime() + (uint64_t)RUNS_US * 1000;

    for (int runs = RUNS_MAX; runs > 0 && (t->runnable || must_run(t)); runs--) {
        t->runnable = false;
        t->host.again = false;
        MHD_run(t->daemon);
        if (has_tls(t)) {
            tls_links_after_run(&t->links);
        }
        /* At its connection limit libmicrohttpd removes the listening socket from its epoll set.
         * Only a run that begins below the limit puts it back, and no event would cause that
         * run. */
        t->runnable = t->host.conns.may_accept_again;
        t->host.conns.may_accept_again = false;
        if (t->state == SERVER_THREAD_RUNNING && uv_hrtime() >= end_ns) {
            return;
        }
    }
}

/* --- Shutdown ------------------------------------------------------------- */

static void close_handles(struct server_thread *t)
{
    t->state = SERVER_THREAD_CLOSING;
    service_detach(t->host.port);
    t->host.port = NULL;
    uv_close((uv_handle_t *)&t->prepare, NULL);
    uv_close((uv_handle_t *)&t->wake, NULL);
    uv_close((uv_handle_t *)&t->control, NULL);
    uv_close((uv_handle_t *)&t->sweep, NULL);
    uv_close((uv_handle_t *)&t->again, NULL);
    uv_close((uv_handle_t *)&t->dismissal, NULL);
}

static void end_daemon(struct server_thread *t)
{
    t->state = SERVER_THREAD_AWAITING_CORE;
    server_listeners_close(&t->listeners);
    uv_close((uv_handle_t *)&t->poll, NULL);
    uv_close((uv_handle_t *)&t->gone, NULL);
    uv_close((uv_handle_t *)&t->left, NULL);
    if (has_tls(t)) {
        uv_close((uv_handle_t *)&t->handshakes, NULL);
        tls_links_resume_all(&t->links);
    }
    MHD_stop_daemon(t->daemon);
    t->daemon = NULL;
    CHECK(t->host.live == 0 && t->host.conns.count == 0);
    watches_turn(&t->hub); /* no watcher is left: closes the history */
}

/* Whether many watches had no time to move, as after a second signal or a removal. */
static bool leaves_crowd(const struct server_thread *t)
{
    return !atomic_load(&t->has_dismissed) && t->hub.streams_count > DISMISSAL_FEW;
}

static void begin_drain(struct server_thread *t)
{
    int listen_fd = MHD_quiesce_daemon(t->daemon);
    uint32_t grace_ms = atomic_load_explicit(&t->grace_ms, memory_order_relaxed);
    int rv;

    close(listen_fd);
    server_listeners_close(&t->listeners);
    t->state = SERVER_THREAD_DRAINING;
    t->host.draining = true;
    uv_timer_stop(&t->dismissal);
    /* After an outage, the clients themselves let their sessions move before their watches. */
    watches_drain(&t->hub, leaves_crowd(t));
    t->drain_until_ms = t->host.conns.now_ms + grace_ms;
    t->linger_until_ms = t->host.conns.now_ms + LINGER_MS;
    uv_timer_set_repeat(&t->sweep, SWEEP_DRAIN_MS);
    rv = uv_timer_again(&t->sweep);
    CHECK(rv == 0);
    /* Reads and answers what has already arrived before checking for open requests. */
    t->runnable = true;
}

static bool is_quiet(const struct exchange_host *h)
{
    return h->live == 0 && h->hub->streams_count == 0;
}

static bool is_drained(const struct server_thread *t)
{
    const struct exchange_host *h = &t->host;

    return is_quiet(h) && (h->conns.count == 0 || h->conns.now_ms >= t->linger_until_ms);
}

/* Takes the next step of the shutdown, if its condition holds. */
static void drain(struct server_thread *t)
{
    struct exchange_host *h = &t->host;

    if (t->state == SERVER_THREAD_DRAINING) {
        bool late = h->conns.now_ms >= t->drain_until_ms;

        if (late && !is_quiet(h)) {
            log_event(LOG_WARN, "http_drain_cut", "requests=%u streams=%u grace_ms=%u", h->live,
                      h->hub->streams_count,
                      (unsigned)atomic_load_explicit(&t->grace_ms, memory_order_relaxed));
            request_expire(h, true);
            watches_cut(h->hub);
            run_daemon(t);
        }
        if (late || is_drained(t)) {
            end_daemon(t);
        }
    }
    if (t->state == SERVER_THREAD_AWAITING_CORE && h->in_core == 0) {
        close_handles(t);
    }
}

/* --- The loop ------------------------------------------------------------- */

static void update_clock(struct server_thread *t)
{
    uint64_t now_ms = clock_correct(&t->clock, uv_now(&t->loop));

    conn_set_clock(&t->host.conns, now_ms, t->clock.suspended_ms);
}

static void update_gauges(struct exchange_host *h)
{
    metrics_set(&h->metrics.waiting, h->in_core);
    metrics_set(&h->metrics.connections, h->conns.count);
    metrics_set(&h->metrics.watches, h->hub->watchers);
    metrics_set(&h->metrics.streams, hub_count_places(h->hub));
    metrics_set(&h->metrics.cut, h->conns.cut_total);
    metrics_set(&h->metrics.pushed, h->conns.pushed_total);
    metrics_set(&h->metrics.held, h->held_bytes);
}

static void on_again(uv_timer_t *again)
{
    struct server_thread *t = again->data;

    t->runnable = true;
}

/* Schedules another iteration soon if there is work that no socket announces. */
static void plan_again(struct server_thread *t)
{
    const bool has_work = t->runnable || must_run(t) || t->sweeping || t->watches_more ||
                          watches_have_work(&t->hub) || !list_empty(&t->host.pages) ||
                          (has_tls(t) && tls_links_have_work(&t->links));

    if (has_work) {
        uv_timer_start(&t->again, on_again, 0, 0);
    } else if ((t->host.unsuspended != 0 || t->asks) && !uv_is_active((uv_handle_t *)&t->again)) {
        uv_timer_start(&t->again, on_again, REQUEST_SUSPEND_AFTER_MS, 0);
    }
}

static void flush(struct server_thread *t)
{
    if (t->host.unflushed) {
        t->host.unflushed = false;
        service_flush(t->host.port);
    }
}

static void advance_handshakes(struct server_thread *t)
{
    if (tls_links_turn(&t->links)) {
        t->runnable = true;
    }
    atomic_store_explicit(&t->is_congested, tls_links_are_congested(&t->links),
                          memory_order_relaxed);
}

static void on_prepare(uv_prepare_t *prepare)
{
    struct server_thread *t = prepare->data;

    update_clock(t);
    if (!list_empty(&t->host.pages)) {
        request_collect(&t->host);
    }
    if (t->daemon != NULL) {
        server_thread_follow_tokens(t);
        if (t->sweeping) {
            t->sweeping = conn_sweep(&t->host.conns);
        }
        t->asks = disconnect_turn(&t->disconnect);
        if (has_tls(t)) {
            advance_handshakes(t);
        }
        run_daemon(t); /* send responses before watch events */
        flush(t);
        t->watches_more = watches_turn(&t->hub);
        if (t->host.again) {
            run_daemon(t);
        }
    }
    flush(t);
    update_gauges(&t->host);
    if (t->state != SERVER_THREAD_RUNNING && t->state != SERVER_THREAD_CLOSING) {
        drain(t);
    }
    if (t->daemon != NULL) {
        plan_again(t);
    }
}

static void on_ready(uv_poll_t *poll, int status, int events)
{
    struct server_thread *t = poll->data;

    (void)status;
    (void)events;
    t->runnable = true;
}

static void on_wake(uv_poll_t *wake, int status, int events)
{
    struct server_thread *t = wake->data;

    (void)status;
    (void)events;
    wakeup_take(&t->answered);
    if (t->state != SERVER_THREAD_CLOSING) {
        update_clock(t);
        request_collect(&t->host);
    }
}

/* Called when clients of streams have closed their connections. */
static void on_stream_hangup(uv_poll_t *gone, int status, int events)
{
    struct server_thread *t = gone->data;

    (void)status;
    (void)events;
    if (t->daemon != NULL) {
        update_clock(t);
        watches_on_gone(&t->hub);
    }
}

/* Called when clients that wait for a claim may have disconnected. */
static void on_waiter_hangup(uv_poll_t *left, int status, int events)
{
    struct server_thread *t = left->data;

    (void)status;
    (void)events;
    if (t->daemon != NULL) {
        update_clock(t);
        disconnect_on_event(&t->disconnect);
    }
}

static void on_handshakes(uv_poll_t *handshakes, int status, int events)
{
    struct server_thread *t = handshakes->data;

    (void)status;
    (void)events;
    tls_links_on_event(&t->links);
}

static void on_dismissal(uv_timer_t *dismissal)
{
    struct server_thread *t = dismissal->data;

    update_clock(t);
    if (!dismissal_tick(&t->host, atomic_load(&t->is_throttled))) {
        atomic_store(&t->has_dismissed, true);
    }
}

static void on_control(uv_async_t *control)
{
    struct server_thread *t = control->data;
    unsigned wanted = atomic_exchange_explicit(&t->wanted, 0, memory_order_acquire);

    if (wanted & SERVER_THREAD_WANTS_RELOAD) {
        server_thread_load_again(t);
    }
    if ((wanted & SERVER_THREAD_WANTS_DISMISSAL) && t->state == SERVER_THREAD_RUNNING) {
        update_clock(t);
        dismissal_begin(&t->host);
        uv_timer_start(&t->dismissal, on_dismissal, DISMISSAL_TICK_MS, DISMISSAL_TICK_MS);
    }
    if ((wanted & SERVER_THREAD_WANTS_DRAIN) && t->state == SERVER_THREAD_RUNNING) {
        update_clock(t);
        begin_drain(t);
    }
}

static void post_usage(struct exchange_host *h)
{
    if (h->conns.now_ms - h->accounts.posted_ms >= USAGE_PERIOD_MS) {
        account_table_post(&h->accounts, service_usage(h->service), h->conns.now_ms);
    }
}

static void on_sweep(uv_timer_t *sweep)
{
    struct server_thread *t = sweep->data;

    update_clock(t);
    if (t->daemon != NULL) {
        conn_sweep_begin(&t->host.conns);
        t->sweeping = true;
        request_collect(&t->host); /* requests answered in time must not expire */
        request_expire(&t->host, false);
        watches_sweep(&t->hub);
        post_usage(&t->host);
        server_listeners_resume(&t->listeners);
        server_thread_follow_files(t);
        tls_store_sweep(&t->tls, t->host.conns.now_ms);
        /* libmicrohttpd looks at its idle timeout only when it runs. */
        t->runnable = true;
    }
}

/* Called in the core thread. */
static void wake(void *data)
{
    struct server_thread *t = data;

    wakeup_send(&t->answered);
}

static void run(void *data)
{
    struct server_thread *t = data;

    pthread_setname_np(pthread_self(), "callsign-http");
    tls_store_enter(&t->tls);
    uv_run(&t->loop, UV_RUN_DEFAULT);
    t->ended(t->ended_data);
}

/* --- Lifetime ------------------------------------------------------------- */

static uint64_t sweep_ms(const struct http_config *config)
{
    const uint64_t shortest_ms = MIN(config->header_timeout_ms, config->idle_timeout_ms);
    const uint64_t period_ms = MIN(shortest_ms / 4, (uint64_t)SWEEP_MAX_MS);

    return MAX(period_ms, (uint64_t)SWEEP_MIN_MS);
}

/* Opens the loop and the handles that need no daemon. Returns false if no descriptor is free, and
 * nothing was opened. */
static bool open_loop(struct server_thread *t)
{
    int rv;

    if (!wakeup_open(&t->answered)) {
        return false;
    }
    rv = uv_loop_init(&t->loop);
    CHECK(rv == 0);
    rv = uv_prepare_init(&t->loop, &t->prepare);
    CHECK(rv == 0);
    rv = uv_timer_init(&t->loop, &t->sweep);
    CHECK(rv == 0);
    rv = uv_timer_init(&t->loop, &t->again);
    CHECK(rv == 0);
    rv = uv_timer_init(&t->loop, &t->dismissal);
    CHECK(rv == 0);
    rv = uv_poll_init(&t->loop, &t->wake, t->answered.fd);
    CHECK(rv == 0);
    rv = uv_poll_start(&t->wake, UV_READABLE, on_wake);
    CHECK(rv == 0);
    rv = uv_async_init(&t->loop, &t->control, on_control);
    CHECK(rv == 0);
    t->prepare.data = t;
    t->sweep.data = t;
    t->again.data = t;
    t->dismissal.data = t;
    t->wake.data = t;
    t->control.data = t;
    return true;
}

static void init_host(struct server_thread *t, struct service *service,
                      const struct http_config *config)
{
    struct exchange_host *h = &t->host;

    exchange_host_init(h, service, config);
    h->conns.lost = request_complete;
    h->wake = &t->answered;
    h->hub = &t->hub;
    hub_init(h->hub, h);
    h->disconnect = &t->disconnect;
    disconnect_table_init(h->disconnect);
    h->disconnect->deliver = request_deliver;
    h->disconnect->lose = request_lose;
}

static void fini_host(struct server_thread *t)
{
    if (has_tls(t)) {
        tls_links_fini(&t->links);
    }
    hub_fini(&t->hub);
    disconnect_table_fini(&t->disconnect);
    exchange_host_fini(&t->host);
}

static void close_loop(struct server_thread *t)
{
    int rv;

    uv_run(&t->loop, UV_RUN_DEFAULT);
    rv = uv_loop_close(&t->loop);
    CHECK(rv == 0);
    wakeup_close(&t->answered);
}

static void watch(struct server_thread *t, uv_poll_t *poll, int fd, uv_poll_cb on_readable)
{
    int rv;

    rv = uv_poll_init(&t->loop, poll, fd);
    CHECK(rv == 0);
    poll->data = t;
    rv = uv_poll_start(poll, UV_READABLE, on_readable);
    CHECK(rv == 0);
}

enum err server_thread_open(struct server_thread *t, struct service *service,
                            const struct http_config *config, const struct listen *l)
{
    struct exchange_host *h = &t->host;
    uint64_t period_ms = sweep_ms(config);
    int epoll_fd;
    int rv;

    if (!open_loop(t)) {
        return ERR_SYSTEM;
    }
    init_host(t, service, config);
    update_clock(t);
    h->port = service_attach(service, wake, t);
    if (config->cert_file != NULL && tls_links_init(&t->links)) {
        h->conns.tls = &t->links;
    }
    if (config->cert_file == NULL || has_tls(t)) {
        t->daemon = server_daemon_start(h, l->fds[0]);
    }
    if (t->daemon == NULL) {
        close_handles(t);
        close_loop(t);
        fini_host(t);
        return ERR_SYSTEM;
    }
    t->listeners.daemon = t->daemon;
    t->listeners.accepted = &t->runnable;
    server_listeners_open(&t->listeners, &t->loop, l);
    epoll_fd = MHD_get_daemon_info(t->daemon, MHD_DAEMON_INFO_EPOLL_FD)->epoll_fd;
    watch(t, &t->poll, epoll_fd, on_ready);
    watch(t, &t->gone, h->hub->gone_fd, on_stream_hangup);
    watch(t, &t->left, t->disconnect.fd, on_waiter_hangup);
    if (has_tls(t)) {
        watch(t, &t->handshakes, t->links.fd, on_handshakes);
    }
    rv = uv_prepare_start(&t->prepare, on_prepare);
    CHECK(rv == 0);
    rv = uv_timer_start(&t->sweep, on_sweep, period_ms, period_ms);
    CHECK(rv == 0);
    /* The listening socket joins the epoll set in the first run. */
    t->runnable = true;
    return ERR_OK;
}

void server_thread_close(struct server_thread *t)
{
    if (t->state == SERVER_THREAD_RUNNING) {
        end_daemon(t);
        close_handles(t);
    }
    close_loop(t);
    fini_host(t);
    tls_store_fini(&t->tls);
    tokens_release(t->file_tokens);
}

enum err server_thread_start(struct server_thread *t, void (*ended)(void *data), void *data)
{
    sigset_t all, before;
    int result;
    int rv;

    t->ended = ended;
    t->ended_data = data;
    /* Signals are handled by the main thread; SIGPIPE is ignored. */
    sigfillset(&all);
    rv = pthread_sigmask(SIG_SETMASK, &all, &before);
    CHECK(rv == 0);
    result = uv_thread_create(&t->id, run, t);
    rv = pthread_sigmask(SIG_SETMASK, &before, NULL);
    CHECK(rv == 0);
    t->started = result == 0;
    return t->started ? ERR_OK : ERR_SYSTEM;
}

void server_thread_dismiss(struct server_thread *t)
{
    atomic_fetch_or_explicit(&t->wanted, SERVER_THREAD_WANTS_DISMISSAL, memory_order_release);
    uv_async_send(&t->control);
}

void server_thread_drain(struct server_thread *t, uint32_t grace_ms)
{
    atomic_store_explicit(&t->grace_ms, grace_ms, memory_order_relaxed);
    atomic_fetch_or_explicit(&t->wanted, SERVER_THREAD_WANTS_DRAIN, memory_order_release);
    uv_async_send(&t->control);
}

void server_thread_reload(struct server_thread *t)
{
    atomic_fetch_or_explicit(&t->wanted, SERVER_THREAD_WANTS_RELOAD, memory_order_release);
    uv_async_send(&t->control);
}

void server_thread_join(struct server_thread *t)
{
    const int rv = uv_thread_join(&t->id);

    CHECK(rv == 0);
    t->started = false;
}
