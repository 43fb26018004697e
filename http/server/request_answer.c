#include "http/server/request_answer.h"

#include <string.h>

#include "base/check.h"
#include "base/hex.h"
#include "http/auth.h"
#include "http/backup.h"
#include "http/control/step_call.h"
#include "http/member_list.h"
#include "http/server/dismissal.h"
#include "http/server/exchange.h"
#include "http/server/exchange_budget.h"
#include "http/server/exchange_pool.h"
#include "http/watch/disconnect.h"
#include "http/watch/stream.h"

/* Connections that a thread closes in a second for lack of a cluster. If all replicas lack it, the
 * clients come back, and their handshakes must leave enough CPU time for the election. */
enum { DISMISSALS_MAX = 250 };

void request_answer_late(struct exchange *x)
{
    const struct route *route = route_get(x->route);

    if ((route->role == ROLE_ADMIN && route_changes(route)) || x->route == ROUTE_JOIN) {
        exchange_refuse(x, ERR_OUTCOME_UNKNOWN,
                        "the replica did not answer in time: the change may still be made; check "
                        "with GET /api/cluster");
    } else if (route->kind == ROUTE_WRITE) {
        exchange_refuse(x, ERR_OUTCOME_UNKNOWN,
                        "the replica did not answer in time: the write may still be applied; retry "
                        "it with its Idempotency-Key, or read the name, to find out");
    } else {
        exchange_refuse(x, ERR_OVERLOADED, "the replica did not answer in time");
    }
}

void request_answer_no_memory(struct exchange *x)
{
    const bool is_write = x->request.op == SERVICE_WRITE;

    if (is_write && (x->account->window.used > 0 || x->answer_budget == 0)) {
        exchange_refuse(x, ERR_OVERLOADED,
                        "this client has too many large writes waiting; nothing was started");
        return;
    }
    exchange_refuse(x, ERR_OVERLOADED,
                    "the memory budget is used up: too many large responses are being sent; "
                    "nothing was started");
}

void request_answer_core(struct exchange *x)
{
    const struct service_request *r = &x->request;
    enum err_class class = err_class(r->err);

    if (x->call != NULL) {
        x->call->then(x);
    } else if (r->err == ERR_FORBIDDEN) {
        x->replayed = r->verdict.replayed;
        auth_refuse_tenant(x);
    } else if (class == ERR_CLASS_OK || class == ERR_CLASS_CALLER) {
        x->has_revision = !service_op_reports(r->op) && r->op != SERVICE_MEMBERS;
        x->revision = r->revision;
        x->replayed = r->verdict.replayed;
        route_get(x->route)->answer(x);
    } else if (x->route == ROUTE_LOCKS && r->op == SERVICE_LOCKS_WAIT) {
        exchange_refuse(x, ERR_OUTCOME_UNKNOWN,
                        "the ticket is in the queue, but this replica cannot wait for its grant: "
                        "repeat the request, or release the ticket");
    } else if (r->err == ERR_OUTCOME_UNKNOWN) {
        exchange_refuse(
            x, r->err,
            "the write was proposed and its outcome is not known: it may still be applied; retry "
            "it with its Idempotency-Key, or read the name, to find out");
    } else if (r->op == SERVICE_MEMBERS && r->err == ERR_TRANSFER_FAILED) {
        route_get(x->route)->answer(x); /* adds the reason that the leader gave */
    } else {
        exchange_refuse(x, r->err, NULL);
    }
    exchange_pool_drop_answer(x);
    exchange_budget_settle(x);
}

void request_answer_refused(struct exchange *x, unsigned status)
{
    if (status == MHD_HTTP_REQUEST_HEADER_FIELDS_TOO_LARGE) {
        exchange_refuse(x, ERR_HEADERS_TOO_LARGE, NULL);
    } else if (status == MHD_HTTP_CONTENT_TOO_LARGE) {
        exchange_refuse(x, ERR_BODY_TOO_LARGE, NULL);
    } else if (x->head.err != ERR_OK) {
        exchange_refuse(x, x->head.err, x->head.detail);
    } else if (x->head.host == NULL) {
        exchange_refuse(x, ERR_BAD_HEADER, HEAD_NO_HOST);
    } else {
        exchange_refuse(x, ERR_BAD_HEADER, NULL);
    }
}

static void add(struct MHD_Response *r, const char *name, const char *value)
{
    const enum MHD_Result added = MHD_add_response_header(r, name, value);

    CHECK(added == MHD_YES);
}

static void add_number(struct MHD_Response *r, const char *name, uint64_t value)
{
    char digits[DECIMAL_MAX];

    decimal_format(value, digits);
    add(r, name, digits);
}

/* A page may load and call only what this replica serves. The names that it shows are untrusted:
 * they must not be run as a script. */
static void add_page_headers(struct MHD_Response *r)
{
    add(r, "Content-Security-Policy",
        "default-src 'none'; script-src 'self'; style-src 'self'; img-src data:; "
        "connect-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'");
    add(r, "Cross-Origin-Opener-Policy", "same-origin");
    add(r, "Cross-Origin-Resource-Policy", "same-origin");
    add(r, "Referrer-Policy", "no-referrer");
    add(r, "X-Content-Type-Options", "nosniff");
}

static bool sends_backup(const struct exchange *x)
{
    return x->backup != NULL && x->status == MHD_HTTP_OK;
}

/* Adds the history mark of the state that this replica has applied; the revision of a write may be
 * newer. */
static void add_mark(const struct exchange *x, struct MHD_Response *r)
{
    const uint64_t mark = history_mark(service_history(x->host->service));
    char text[HEX_U64_DIGITS + 1];

    if (mark != 0 && service_op_reads(x->request.op)) {
        hex_format_u64(mark, text);
        add(r, "Callsign-Mark", text);
    }
}

static void add_cluster_headers(struct exchange *x, struct MHD_Response *r)
{
    const struct service_addresses *addresses = &x->host->addresses;
    struct buf list;

    if (x->names_cluster && addresses->identity[0] != '\0') {
        add(r, "Callsign-Cluster", addresses->identity);
    }
    if (!x->learns_members || !member_list_is_due(x->host, x->head.members_version)) {
        return;
    }
    buf_init(&list, MEMBER_LIST_BYTES_MAX);
    member_list_put(&list, addresses, x->conn->fd);
    buf_put_char(&list, '\0');
    CHECK(!list.overflow);
    add(r, "Callsign-Members", (const char *)list.data);
    buf_fini(&list);
    if (x->stream != NULL) {
        x->stream->members_version = addresses->version;
    }
}

static void add_headers(struct exchange *x, struct MHD_Response *r)
{
    char etag[DECIMAL_MAX + 2];

    if (x->content_type != NULL) {
        add(r, "Content-Type", x->content_type);
    }
    add(r, "Callsign-Served-By", x->host->served_by);
    if (x->head.request_id != NULL) {
        add(r, "X-Request-Id", x->head.request_id);
    }
    if (x->has_revision) {
        add_number(r, "Callsign-Revision", x->revision);
        add_mark(x, r);
    }
    if (x->has_etag) {
        size_t len = decimal_format(x->etag, etag + 1);

        etag[0] = '"';
        memcpy(etag + 1 + len, "\"", 2);
        add(r, "ETag", etag);
    }
    if (x->has_staleness) {
        add_number(r, "Callsign-Staleness-Ms", x->staleness_ms);
    }
    if (sends_backup(x)) {
        add(r, "Content-Disposition", "attachment; filename=\"callsign.snapshot\"");
    }
    if (x->request.is_ordered) {
        add(r, "Callsign-Ordered", "true");
    }
    if (x->replayed) {
        add(r, "Idempotent-Replayed", "true");
    }
    if (x->page) {
        add_page_headers(r);
    }
    if (x->is_raw) {
        add(r, "X-Content-Type-Options", "nosniff"); /* a browser must not run a value */
    }
    if (x->varies_by_accept) {
        add(r, "Vary", "Accept");
    }
    if (x->no_cache || x->page) {
        add(r, "Cache-Control", "no-cache");
    }
    if (x->stream != NULL) {
        add(r, "X-Accel-Buffering", "no"); /* a proxy must not buffer events */
    }
    if (x->stream != NULL && x->stream->pings) {
        add(r, "Callsign-Ping", "1");
    }
    if (x->challenge != NULL) {
        add(r, "WWW-Authenticate", x->challenge);
    }
    if (x->location != NULL) {
        add(r, "Location", x->location);
    }
    if (x->allow != NULL) {
        add(r, "Allow", x->allow);
    }
    if (x->status == MHD_HTTP_SERVICE_UNAVAILABLE && !x->as_event) {
        add(r, "Retry-After", "1");
    }
    if (x->host->draining || x->closes || x->conn->surplus) {
        add(r, "Connection", "close");
    }
}

static ssize_t read_nothing(void *cls, uint64_t at, char *to, size_t max)
{
    (void)cls;
    (void)at;
    if (max > 0) {
        *to = '\0';
    }
    return MHD_CONTENT_READER_END_OF_STREAM;
}

/* Makes a response to HEAD without Content-Length, because the length for GET is unknown (RFC 9110,
 * 8.6). It closes the connection; otherwise libmicrohttpd 0.9.75 would send a final chunk. */
static struct MHD_Response *make_unsized(void)
{
    struct MHD_Response *r =
        MHD_create_response_from_callback(MHD_SIZE_UNKNOWN, 1, read_nothing, NULL, NULL);

    if (r != NULL) {
        (void)MHD_set_response_options(r, MHD_RF_HTTP_1_0_COMPATIBLE_STRICT, MHD_RO_END);
    }
    return r;
}

static struct MHD_Response *make_response(struct exchange *x)
{
    if (x->stream != NULL) {
        return stream_response(x->stream);
    }
    if (sends_backup(x)) {
        return MHD_create_response_from_fd64(backup_bytes(x->backup), backup_take_fd(x->backup));
    }
    if (x->response != NULL) {
        struct MHD_Response *r = x->response;

        x->response = NULL;
        return r;
    }
    if (x->document != NULL) {
        return MHD_create_response_from_buffer(x->document_len, (void *)(uintptr_t)x->document,
                                               MHD_RESPMEM_PERSISTENT);
    }
    if (x->is_head && x->status == MHD_HTTP_OK && x->out.len == 0 && !x->is_raw) {
        return make_unsized(); /* an event stream or a backup, which are made only for GET */
    }
    return MHD_create_response_from_buffer(x->out.len, x->out.data, MHD_RESPMEM_PERSISTENT);
}

struct exchange *request_answer_unparsed(const struct exchange_host *h)
{
    const struct list *all = &h->conns.phases[CONN_REQUEST];

    for (const struct list *link = all->next; link != all; link = link->next) {
        struct exchange *x = LIST_ENTRY(link, struct conn, phase_link)->exchange;

        if (x != NULL && x->state == EXCHANGE_NEW &&
            MHD_get_connection_info(x->connection, MHD_CONNECTION_INFO_REQUEST_HEADER_SIZE) !=
                NULL &&
            MHD_get_connection_info(x->connection, MHD_CONNECTION_INFO_HTTP_STATUS) == NULL) {
            return x;
        }
    }
    return NULL;
}

/* Returns the size of the response body, or SIZE_MAX if the body is not in x->out. */
static size_t body_bytes(const struct exchange *x)
{
    if (x->stream != NULL || x->backup != NULL || x->response != NULL || x->document != NULL) {
        return SIZE_MAX;
    }
    return x->out.len;
}

/* A replica without its cluster closes the connection of a request that has failed. A balancer then
 * chooses a replica again, which it never does for an open connection. */
static void dismiss_if_cut_off(struct exchange *x)
{
    struct exchange_host *h = x->host;

    if (x->status < MHD_HTTP_SERVICE_UNAVAILABLE || x->closes || !exchange_host_is_stale(h)) {
        return;
    }
    x->closes = exchange_rate_allows(h, &h->cut_off, DISMISSALS_MAX);
}

enum MHD_Result request_answer_queue(struct exchange *x)
{
    struct MHD_Response *r;
    enum MHD_Result queued;
    unsigned status = x->as_event ? MHD_HTTP_OK : (unsigned)x->status;
    const size_t bytes = body_bytes(x);
    bool writes_directly;

    CHECK(x->status != 0 && !x->out.overflow);
    r = make_response(x);
    CHECK(r != NULL);
    writes_directly = x->disconnect.ahead > 0 || x->state == EXCHANGE_NEW;
    x->closes = x->closes || writes_directly;
    dismiss_if_cut_off(x);
    dismissal_take_response(x);
    add_headers(x, r);
    add_cluster_headers(x, r);
    if (writes_directly) {
        queued = disconnect_answer(x, r);
    } else {
        tls_link_hold(x->conn->tls, bytes);
        queued = MHD_queue_response(x->connection, status, r);
    }
    MHD_destroy_response(r);
    return queued;
}
