#include "http/server/request.h"

#include <string.h>
#include <sys/param.h>
#include <sys/socket.h>
#include <uv.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/mem.h"
#include "http/access.h"
#include "http/auth.h"
#include "http/backup.h"
#include "http/server/dismissal.h"
#include "http/server/exchange.h"
#include "http/server/exchange_call.h"
#include "http/server/exchange_core.h"
#include "http/server/exchange_pool.h"
#include "http/server/request_admit.h"
#include "http/server/request_answer.h"
#include "http/server/request_body.h"
#include "http/server/request_target.h"
#include "http/watch/disconnect.h"
#include "http/watch/hub.h"
#include "http/watch/longpoll.h"
#include "http/watch/stream.h"
#include "http/watch/watches.h"
#include "web/httpd.h"

enum {
    /* A client that reads its backup at less than 100 kB/s is disconnected. */
    BACKUP_BYTES_PER_MS_MIN = 100,
};

/* Called when libmicrohttpd no longer refers to the exchange. */
static void detach_connection(struct exchange *x)
{
    auth_end(x);
    x->conn->exchange = NULL;
    x->connection = NULL;
    x->host->live--;
    exchange_pool_release(x);
}

/* --- The core ------------------------------------------------------------- */

static void make_ready(struct exchange *x)
{
    disconnect_forget(x);
    exchange_make_ready(x);
}

/* Discards a response that the client will not read. If it grants a claim, gives the claim back. */
static void drop(struct exchange *x)
{
    if (!exchange_core_return_claim(x)) {
        exchange_pool_release(x);
    }
}

/* Continues after a step of the request, which has set the response, asked the core again, or begun
 * to wait for the runtime list. */
static void end_step(struct exchange *x)
{
    if (x->status != 0) {
        make_ready(x);
    } else if (x->prepared) {
        exchange_core_submit(x);
    }
}

static void continue_call(struct exchange *x)
{
    x->prepared = false;
    x->call->then(x);
    end_step(x);
}

void request_deliver(struct exchange *x)
{
    x->prepared = false;
    request_answer_core(x);
    if (x->call != NULL || x->prepared) {
        end_step(x);
    } else if (x->job != NULL && x->status == 0) {
        exchange_core_enter(x); /* until the job is done */
        list_push_back(&x->host->jobs, &x->job_link);
    } else if (x->poll == NULL) {
        make_ready(x);
    }
}

/* Takes the response of the core to one request. */
static void collect(struct exchange *x)
{
    exchange_core_leave(x);
    if (x->abandoned) {
        drop(x);
        return;
    }
    CHECK(x->state == EXCHANGE_WAIT);
    list_remove(&x->link);
    if (!service_claim_granted(&x->request) || !disconnect_withhold(x)) {
        request_deliver(x);
    }
}

static void collect_job(struct exchange *x)
{
    list_remove(&x->job_link);
    exchange_core_leave(x);
    x->job->finish(x);
    if (x->abandoned) {
        exchange_pool_release(x);
    } else {
        CHECK(x->state == EXCHANGE_WAIT);
        make_ready(x);
    }
}

static void collect_jobs(struct exchange_host *h)
{
    struct list *next;

    for (struct list *link = h->jobs.next; link != &h->jobs; link = next) {
        struct exchange *x = LIST_ENTRY(link, struct exchange, job_link);

        next = link->next;
        if (x->job->is_done(x)) {
            collect_job(x);
        }
    }
}

void request_collect(struct exchange_host *h)
{
    struct list answered;

    list_init(&answered);
    exchange_core_take(h, &answered);
    while (!list_empty(&answered)) {
        struct list *link = list_pop_front(&answered);
        struct service_request *r = LIST_ENTRY(link, struct service_request, link);

        if (r == &h->hub->request) {
            watches_on_view(h->hub);
        } else {
            collect(r->owner);
        }
    }
    collect_jobs(h);
    exchange_call_continue(h, h->conns.now_ms, continue_call);
    exchange_core_admit(h);
}

/* Answers the client before the core did. The request still belongs to the core. */
static void abandon(struct exchange *x)
{
    exchange_core_abandon(x);
    request_answer_late(x);
    make_ready(x);
}

void request_lose(struct exchange *x)
{
    if (x->in_core) {
        atomic_store_explicit(&x->request.gone, true, memory_order_relaxed);
    } else {
        drop(x); /* its response was withheld */
    }
    exchange_core_abandon(x);
    make_ready(x);
}

void request_renew_tokens(struct exchange_host *h)
{
    struct list *next;

    for (struct list *link = h->holding.next; link != &h->holding; link = next) {
        struct exchange *x = LIST_ENTRY(link, struct exchange, link);

        next = link->next;
        if (x->request.op == SERVICE_LOCKS_WAIT && !auth_renew(x)) {
            exchange_core_abandon(x);
            make_ready(x);
        }
    }
    for (struct list *link = h->unreserved.next; link != &h->unreserved; link = next) {
        struct exchange *x = LIST_ENTRY(link, struct exchange, link);

        next = link->next;
        if (x->call == NULL && !auth_renew(x)) {
            exchange_core_dequeue(x);
            make_ready(x);
        }
    }
}

static void refuse_unreserved(struct exchange *x)
{
    exchange_core_dequeue(x);
    request_answer_no_memory(x);
    make_ready(x);
}

/* Calls `end`, which takes x from the list, for each exchange that has timed out. */
static void expire(struct list *waiting, uint64_t now_ms, void (*end)(struct exchange *x))
{
    while (!list_empty(waiting)) {
        struct exchange *x = LIST_ENTRY(waiting->next, struct exchange, link);

        if (x->expires_ms > now_ms) {
            return;
        }
        end(x);
    }
}

/* Like expire(), for calls, whose lists are unsorted. Waiting calls continue first, because they
 * may ask the core, and no such request may remain at shutdown. */
static void expire_calls(struct exchange_host *h, uint64_t now_ms, uint64_t core_ms)
{
    struct list *link;

    exchange_call_continue(h, now_ms, continue_call);
    link = h->control.asking.next;
    while (link != &h->control.asking) {
        struct exchange *x = LIST_ENTRY(link, struct exchange, link);

        link = link->next;
        if (x->expires_ms <= core_ms) {
            abandon(x);
        }
    }
}

void request_expire(struct exchange_host *h, bool all)
{
    uint64_t now_ms = UINT64_MAX;
    uint64_t core_ms = UINT64_MAX;

    if (!all) {
        now_ms = h->conns.now_ms;
        core_ms = exchange_core_due_ms(h);
    }
    expire(&h->waiting, core_ms, abandon);
    expire(&h->holding, core_ms, abandon);
    expire_calls(h, now_ms, core_ms);
    expire(&h->unreserved, now_ms, refuse_unreserved);
    if (all) {
        disconnect_end(h->disconnect);
    }
    for (struct list *link = h->jobs.next; all && link != &h->jobs; link = link->next) {
        struct exchange *x = LIST_ENTRY(link, struct exchange, job_link);

        if (x->state == EXCHANGE_WAIT) {
            abandon(x);
        }
    }
}

/* --- The response ----------------------------------------------------------- */

/* Whether the response may have been delayed on purpose: the client asked to wait, or it is a
 * lunatic node whose list is held back until the runtime list that it saw has changed. */
static bool waits_on_purpose(const struct exchange *x)
{
    bool awaits_runtime_list =
        x->route == ROUTE_NODE_LIST && x->call != NULL && x->call->runtime_list != NULL;

    return x->query.wait > 0 || awaits_runtime_list;
}

static enum MHD_Result send_answer(struct exchange *x)
{
    struct exchange_host *h = x->host;
    const struct backup *b = x->backup;
    enum MHD_Result queued;

    if (x->route == ROUTE_NODE_BEAT && x->status == MHD_HTTP_OK) {
        conn_note_renewal(&h->conns, x->conn);
    }
    queued = request_answer_queue(x);
    if (queued == MHD_YES) {
        uint64_t duration_ns = uv_hrtime() - x->complete_ns;

        metrics_count(&h->metrics, x->route, x->status);
        if (x->account != NULL) {
            account_count_response(&h->accounts, x->account, x->status);
        }
        if (!waits_on_purpose(x)) {
            metrics_time(&h->metrics, x->route, duration_ns);
        }
        access_log(x, duration_ns);
        auth_audit(x);
        access_log_node(x);
        conn_enter(&h->conns, x->conn, x->stream != NULL ? CONN_STREAM : CONN_SENDING);
        x->conn->large_ms = 0;
        if (b != NULL) {
            x->conn->large_ms = backup_bytes(b) / BACKUP_BYTES_PER_MS_MIN;
            conn_limit_queue(x->conn);
        }
        x->state = EXCHANGE_SENT;
    }
    return queued;
}

/* --- The request ---------------------------------------------------------- */

static void copy_target(struct exchange *x, const char *uri)
{
    if (x->uri_len >= sizeof x->short_uri) {
        x->long_uri = mem_alloc(x->uri_len + 1);
        x->uri = x->long_uri;
    }
    memcpy(x->uri, uri, x->uri_len + 1);
}

void *request_on_uri(void *cls, const char *uri, struct MHD_Connection *connection)
{
    struct exchange_host *h = cls;
    struct exchange *x = exchange_pool_take(h);

    x->connection = connection;
    x->conn = conn_of(connection);
    h->live++;
    CHECK(x->conn->exchange == NULL);
    x->conn->exchange = x;
    conn_begin_request(&h->conns, x->conn);
    if (uri != NULL) {
        x->uri_len = strlen(uri);
        if (x->uri_len <= EXCHANGE_LINE_MAX) {
            copy_target(x, uri);
        }
    }
    x->uri_end = httpd_hide_query(uri);
    return x;
}

void request_on_refusal(struct exchange_host *h, unsigned status)
{
    struct exchange *x = request_answer_unparsed(h);

    if (x != NULL) {
        httpd_read_head(x->connection, &x->head);
        request_answer_refused(x, status);
        x->closes = true;
        (void)send_answer(x);
        (void)shutdown(x->conn->fd, SHUT_WR);
    }
}

/* Handles the first call from libmicrohttpd, when the headers have arrived. */
static enum MHD_Result begin(struct exchange *x, const char *method, const char *version)
{
    struct head *head = &x->head;
    enum err err;

    x->is_head = strcmp(method, "HEAD") == 0;
    httpd_read_head(x->connection, head);
    err = request_target_check_sizes(x, method, version);
    if (err == ERR_OK) {
        httpd_check_line(head, x->uri_end, version);
    }
    if (head->err != ERR_OK) {
        exchange_refuse(x, head->err, head->detail);
    } else if (err != ERR_OK) {
        exchange_refuse(x, err, NULL);
    } else {
        request_target_read(x, method);
    }
    if (head->has_length && head->content_length > request_body_max(x)) {
        if (x->status == 0) {
            exchange_refuse(x, ERR_BODY_TOO_LARGE, NULL);
        }
        /* Most clients send the whole body before they read. If the connection closed then, they
         * would get a reset instead of the response. */
        if (head->content_length > request_body_max(x) + REQUEST_BODY_DRAINED_MAX) {
            head->broken = true;
        }
    }
    request_body_begin(x);
    head->broken = head->broken || !request_body_should_read(x);
    x->state = EXCHANGE_BODY;
    if (head->broken || (x->status != 0 && head->expects_continue)) {
        x->complete_ns = uv_hrtime();
        return send_answer(x);
    }
    return MHD_YES;
}

/* BODY -> WAIT. The connection stays unsuspended at first (invariant 2). */
static void enter_wait(struct exchange *x)
{
    struct exchange_host *h = x->host;

    x->waits_ms = h->conns.now_ms;
    x->state = EXCHANGE_WAIT;
    x->unsuspended = true;
    h->unsuspended++;
}

/* Called when libmicrohttpd asks for a response that is not ready. May suspend the connection.
 * Suspending earlier, in enter_wait(), would be wrong: after a resume libmicrohttpd would first
 * read from the connection, and close it without a response if the client has closed its sending
 * side. */
static enum MHD_Result wait_unsuspended(struct exchange *x)
{
    struct exchange_host *h = x->host;

    CHECK(x->unsuspended);
    if (h->unsuspended > REQUEST_UNSUSPENDED_MAX ||
        h->conns.now_ms - x->waits_ms >= REQUEST_SUSPEND_AFTER_MS) {
        exchange_end_unsuspended(x);
        MHD_suspend_connection(x->connection);
        if (disconnect_matters(x)) {
            disconnect_watch(x);
        }
    }
    return MHD_YES;
}

/* Whether the request would change something, and was not read for long because this replica was
 * suspended. Its client has given up by now, and may have asked another replica; changes that
 * others made since must not be undone. */
static bool is_outdated(const struct exchange *x)
{
    const struct conn_table *conns = &x->host->conns;
    const uint32_t timeout_ms = x->host->config->request_timeout_ms;

    if (!route_changes(route_get(x->route))) {
        return false;
    }
    /* The table does not know yet of a pause that began in this iteration of the loop. */
    if (clock_now_ms() > conns->now_ms + MAX(timeout_ms, (uint32_t)CONN_PAUSE_MS)) {
        return true;
    }
    return conn_was_unread(conns, x->conn, timeout_ms);
}

/* Handles the last call from libmicrohttpd, when the request is complete. */
static enum MHD_Result dispatch(struct exchange *x)
{
    struct exchange_host *h = x->host;
    const struct route *route = route_get(x->route);

    x->complete_ns = uv_hrtime();
    conn_enter(&h->conns, x->conn, CONN_BUSY);
    conn_memory_find(&x->conn->memory, x->connection);
    if (x->status == 0 && x->body_bytes > request_body_max(x)) {
        exchange_refuse(x, ERR_BODY_TOO_LARGE, NULL);
    }
    if (x->status == 0 && x->body_bytes > 0 && route->body == NULL && route_changes(route)) {
        exchange_refuse(x, ERR_BAD_REQUEST,
                        "this request takes no body: parameters go into the query, a revision into "
                        "If-Match");
    }
    if (x->status == 0) {
        route->handle(x);
    }
    if (x->status == 0 && auth_permit(x)) {
        CHECK(x->prepared || x->call != NULL);
        if (h->draining || dismissal_take_request(x)) {
            exchange_refuse(x, ERR_SHUTTING_DOWN, NULL);
        } else if (is_outdated(x)) {
            exchange_refuse(
                x, ERR_OVERLOADED,
                "this replica was suspended when the request came; nothing was started");
        } else if (request_admit_to_core(x)) {
            enter_wait(x);
            /* Without a prepared request, x waits for the runtime list (exchange_call.h). */
            if (x->prepared) {
                exchange_core_submit(x);
            }
            return MHD_YES;
        }
        list_remove(&x->link); /* x was in the list of waiting calls */
    }
    return send_answer(x);
}

/* Starts a stream and releases the exchange, which is 40 times as large as the stream. */
static enum MHD_Result start_stream(struct exchange *x, const char *version, void **context)
{
    enum MHD_Result queued;

    stream_attach(x->stream, x->connection, x->conn, strcmp(version, "HTTP/1.1") == 0);
    queued = send_answer(x);
    x->stream = NULL;
    if (queued == MHD_YES) {
        *context = NULL;
        detach_connection(x);
    }
    return queued;
}

/* The client has gone, or the beginning of its response was sent ahead (disconnect.h): writes the
 * response, if there is one, and closes the connection. */
static enum MHD_Result close_connection(struct exchange *x)
{
    if (x->status != 0) {
        (void)send_answer(x);
    }
    return MHD_NO;
}

enum MHD_Result request_on_access(void *cls, struct MHD_Connection *connection, const char *url,
                                  const char *method, const char *version, const char *upload,
                                  size_t *upload_bytes, void **context)
{
    struct exchange *x = *context;
    size_t n = *upload_bytes;

    (void)cls;
    (void)connection;
    (void)url;
    switch (x->state) {
    case EXCHANGE_NEW:
        return begin(x, method, version);
    case EXCHANGE_BODY:
        if (n == 0) {
            return dispatch(x);
        }
        *upload_bytes = 0;
        return request_body_receive(x, upload, n);
    case EXCHANGE_WAIT:
        return wait_unsuspended(x);
    case EXCHANGE_READY:
        /* The response is written in the next run. */
        x->host->again = true;
        if (x->disconnect.ahead > 0 || x->status == 0) {
            return close_connection(x);
        }
        if (x->stream != NULL) {
            return start_stream(x, version, context);
        }
        return send_answer(x);
    case EXCHANGE_SENT:
        break;
    }
    CHECK(false);
    return MHD_NO;
}

void request_complete(struct exchange *x)
{
    struct exchange_host *h = x->host;

    /* The client closed its connection before it was suspended. */
    if (x->state == EXCHANGE_WAIT) {
        CHECK(x->unsuspended);
        exchange_end_unsuspended(x);
        disconnect_forget(x);
        if (x->disconnect.withholds) {
            drop(x);
        }
        exchange_core_abandon(x);
        longpoll_drop(x->poll);
    }
    if (x->state != EXCHANGE_SENT) {
        metrics_add(&h->metrics.aborted, 1);
    }
    /* A resumed connection returns to the epoll set in the next run, after an idle recv. */
    h->again = h->again || x->resumed;
    conn_end_request(&h->conns, x->conn);
    if (x->stream != NULL) {
        stream_free(x->stream);
        x->stream = NULL;
    }
    detach_connection(x);
    exchange_core_admit(h);
}

void request_on_completed(void *cls, struct MHD_Connection *connection, void **context,
                          enum MHD_RequestTerminationCode code)
{
    struct exchange *x = *context;

    (void)cls;
    if (code != MHD_REQUEST_TERMINATED_COMPLETED_OK) {
        conn_forget_memory(connection);
    }
    if (x != NULL) {
        *context = NULL;
        if (x->backup != NULL && x->status == MHD_HTTP_OK &&
            code == MHD_REQUEST_TERMINATED_COMPLETED_OK) {
            metrics_count_backup(&x->host->metrics, backup_bytes(x->backup),
                                 uv_hrtime() - x->complete_ns);
        }
        request_complete(x);
    }
}
