#include "consul/front/front.h"

#include <microhttpd.h>
#include <netdb.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>
#include <sys/param.h>
#include <sys/resource.h>
#include <unistd.h>

#include "base/address.h"
#include "base/check.h"
#include "base/clock.h"
#include "base/decimal.h"
#include "client/c/net/loopback.h"
#include "consul/config.h"
#include "consul/front/front_secrets.h"
#include "consul/front/routes.h"
#include "consul/store/pair.h"
#include "consul/store/store.h"
#include "consul/task/monitor.h"
#include "web/head.h"
#include "web/httpd.h"
#include "web/site.h"

enum {
    CONNECTIONS_MAX = 4096,
    FILES_PER_CONNECTION = 2, /* a blocked read also has an eventfd */
    FILES_RESERVED = 1024,    /* for calls to the replicas, and for checks */
    HEAD_BYTES = 16 << 10,
    STACK_BYTES = 512 << 10, /* only the pages that are used take memory */
    IDLE_S = 300,            /* longer than clients keep idle connections */
    BODY_MAX = 1 << 20,      /* a transaction has the largest value in base64 */
    DRAIN_MAX = 64 << 20,    /* a refused body is read, or its sender would miss the response */
};

/* About 32 years. Clients convert the age of a stale read to nanoseconds, in 63 bits. */
#define CONTACT_MAX_MS UINT64_C(1000000000000)

struct front_request {
    struct task task;
    const char *target_end; /* in the buffer of libmicrohttpd */
    bool has_head;
    bool is_trusted; /* Host, Origin and secret were accepted; never for /livez and /readyz */
    struct text_buf body;
    size_t received;
};

struct front_connection {
    struct lobby_connection *in_lobby;
    struct front_request *request; /* owned; NULL between requests */
};

/* --- Guards ------------------------------------------------------------------- */

static const char *find_header(struct MHD_Connection *connection, const char *name)
{
    return MHD_lookup_connection_value(connection, MHD_HEADER_KIND, name);
}

static struct front_connection *find_context(struct MHD_Connection *connection)
{
    return MHD_get_connection_info(connection, MHD_CONNECTION_INFO_SOCKET_CONTEXT)->socket_context;
}

static int find_socket(struct MHD_Connection *connection)
{
    return MHD_get_connection_info(connection, MHD_CONNECTION_INFO_CONNECTION_FD)->connect_fd;
}

static bool knows_secret(const struct task *t, struct MHD_Connection *connection)
{
    static const char scheme[] = "Bearer ";
    const char *authorization = find_header(connection, "Authorization");
    const char *bearer = NULL;

    if (authorization != NULL && strncasecmp(authorization, scheme, strlen(scheme)) == 0) {
        bearer = authorization + strlen(scheme);
    }
    return front_secrets_match(find_header(connection, "X-Consul-Token")) ||
           front_secrets_match(bearer) || front_secrets_match(task_parameter(t, "token"));
}

/* Returns the rule that the request breaks, or NULL. */
static const char *find_denial(const struct consul_config *config, const struct task *t,
                               struct MHD_Connection *connection)
{
    const struct head head = {.host = find_header(connection, "Host"),
                              .origin = find_header(connection, "Origin")};

    if (!site_is_own_host(config->http_names, head.host)) {
        return "the header Host must name this machine, or be listed in --http-name";
    }
    if (!site_is_own_page(NULL, &head)) {
        return "the header Origin names another site";
    }
    if (config->secret_file != NULL && !knows_secret(t, connection)) {
        return "the token must be the gateway's secret";
    }
    return NULL;
}

static void log_denial(struct MHD_Connection *connection, const char *why)
{
    struct sockaddr_storage peer;
    socklen_t len = sizeof(peer);
    char client[NI_MAXHOST] = "unknown";

    if (getpeername(find_socket(connection), (struct sockaddr *)&peer, &len) == 0) {
        (void)getnameinfo((struct sockaddr *)&peer, len, client, sizeof(client), NULL, 0,
                          NI_NUMERICHOST);
    }
    monitor_note(MONITOR_REQUEST_DENIED, "client=%s why=%s host=%s", client, LOG_Q(why),
                 LOG_Q(find_header(connection, "Host")));
}

/* Fails the request, and returns false, if it could be read in two ways. */
static bool check_framing(struct front_request *r, struct MHD_Connection *connection,
                          const char *version)
{
    struct head head = {.err = ERR_OK};

    httpd_read_head(connection, &head);
    httpd_check_line(&head, r->target_end, version);
    if (!head.broken) {
        return true;
    }
    return task_fail(&r->task, (unsigned)err_http_status(head.err), "%s",
                     head.detail != NULL ? head.detail : err_text(head.err));
}

static bool is_probe(const struct task *t)
{
    return strcmp(t->path, "/livez") == 0 || strcmp(t->path, "/readyz") == 0;
}

static void check_head(const struct front_server *f, struct front_request *r,
                       struct MHD_Connection *connection)
{
    static const char *const unsupported[] = {"X-Consul-Namespace", "X-Consul-Partition"};
    struct task *t = &r->task;
    const char *denial;

    if (is_probe(t)) {
        return;
    }
    denial = find_denial(f->config, t, connection);
    if (denial != NULL) {
        log_denial(connection, denial);
        (void)task_fail(t, 403, "Permission denied: %s", denial);
        return;
    }
    r->is_trusted = true;
    for (size_t i = 0; i < sizeof(unsupported) / sizeof(unsupported[0]); i++) {
        const char *value = find_header(connection, unsupported[i]);

        if (value != NULL && value[0] != '\0') {
            (void)task_fail(t, 400, "callsign does not support the header %s", unsupported[i]);
        }
    }
}

/* --- Requests ----------------------------------------------------------------- */

static void receive_body(struct front_request *r, const char *bytes, size_t size)
{
    r->received += size;
    if (!r->is_trusted || r->task.failed || !task_charge(&r->task, size)) {
        return;
    }
    text_put(&r->body, bytes, size);
    if (r->body.failed) {
        (void)task_fail(&r->task, 413, "Request body too large, max size of a value: %d bytes",
                        PAIR_SIZE_MAX);
    }
}

static void run_handler(const struct front_server *f, struct front_request *r,
                        struct MHD_Connection *connection, const char *method)
{
    struct task *t = &r->task;

    t->client_fd = find_socket(connection);
    t->body = text_string(&r->body);
    t->body_size = r->body.len;
    task_extend(t);
    routes_dispatch(f->tables, t, method);

    /* While a slow client reads, only the response takes memory. */
    task_rewind(t, NULL);
    if (t->out.failed) {
        (void)task_fail(t, 500, "the response is larger than %d MiB", TASK_RESPONSE_MAX >> 20);
    }
    (void)task_charge(t, t->out.len);
    /* A write may have been applied before the memory ran out, which 429 would deny. */
    if (t->status == 429 && strcmp(method, "GET") != 0) {
        t->status = 500;
    }
}

/* /livez and /readyz need no secret, so they cause no request to the replicas, and reveal no
 * details. */
static void answer_probe(struct task *t)
{
    if (strcmp(t->path, "/readyz") == 0 && !t->store->is_ready) {
        (void)task_fail(t, 503, "the gateway cannot use the cluster; its log has the cause\n");
        return;
    }
    t->content_type = "text/plain; charset=utf-8";
    text_put_string(&t->out, "ok\n");
}

static void answer_request(const struct front_server *f, struct front_request *r,
                           struct MHD_Connection *connection, const char *method)
{
    const uint64_t begun_us = clock_now_us();
    struct task *t = &r->task;

    if (t->failed) {
        monitor_count_response(t, 0);
    } else if (is_probe(t)) {
        answer_probe(t);
    } else if (strcmp(t->path, "/metrics") == 0) {
        monitor_put_metrics(t);
    } else {
        run_handler(f, r, connection, method);
        monitor_count_response(t, (clock_now_us() - begun_us) * 1000);
    }
}

static void add_read_headers(struct MHD_Response *response, const struct task *t)
{
    /* Clients compare the last contact with the age that they accept; 0 means "current". */
    const uint64_t contact_ms = t->is_stale ? MIN(t->stale_ms, CONTACT_MAX_MS) + 1 : 0;
    char number[DECIMAL_MAX];

    if (t->index != 0) {
        (void)decimal_format(t->index, number);
        (void)MHD_add_response_header(response, "X-Consul-Index", number);
    }
    (void)MHD_add_response_header(response, "X-Consul-KnownLeader", t->is_stale ? "false" : "true");
    (void)decimal_format(contact_ms, number);
    (void)MHD_add_response_header(response, "X-Consul-LastContact", number);
}

static enum MHD_Result send_response(struct MHD_Connection *connection,
                                     const struct front_request *r)
{
    const struct task *t = &r->task;
    struct MHD_Response *response =
        MHD_create_response_from_buffer(t->out.len, t->out.data, MHD_RESPMEM_PERSISTENT);
    enum MHD_Result result;

    if (response == NULL) {
        return MHD_NO;
    }
    if (t->out.len > 0) {
        (void)MHD_add_response_header(response, "Content-Type", t->content_type);
        (void)MHD_add_response_header(response, "X-Content-Type-Options", "nosniff");
    }
    if ((t->index != 0 || t->is_stale) && !t->failed) {
        add_read_headers(response, t);
    }
    if (!r->is_trusted) {
        (void)MHD_add_response_header(response, "Connection", "close");
    }
    result = MHD_queue_response(connection, t->status, response);
    MHD_destroy_response(response);
    return result;
}

/* Only this callback gets the target before libmicrohttpd decodes it. */
static void *on_target(void *data, const char *target, struct MHD_Connection *connection)
{
    struct front_server *f = data;
    struct front_connection *c = find_context(connection);
    struct front_request *r = calloc(1, sizeof(*r));

    CHECK(r != NULL);
    c->request = r;
    lobby_enter(&f->lobby, c->in_lobby);
    task_init(&r->task, f->store);
    text_init(&r->body, BODY_MAX);
    (void)task_read_target(&r->task, target != NULL ? target : "");
    r->target_end = httpd_hide_query(target);
    return r;
}

/* Called after the head, for each piece of the body, and at its end. */
static enum MHD_Result on_request(void *data, struct MHD_Connection *connection, const char *url,
                                  const char *method, const char *version, const char *bytes,
                                  size_t *size, void **request)
{
    struct front_server *f = data;
    struct front_request *r = *request;

    (void)url;
    if (!r->has_head) {
        r->has_head = true;
        if (!check_framing(r, connection, version)) {
            answer_request(f, r, connection, method);
            return send_response(connection, r);
        }
        check_head(f, r, connection);
        return MHD_YES;
    }
    if (*size > 0) {
        receive_body(r, bytes, *size);
        *size = 0;
        return r->received <= DRAIN_MAX ? MHD_YES : MHD_NO;
    }
    if (r->is_trusted) {
        lobby_leave(&f->lobby, find_context(connection)->in_lobby);
    }
    answer_request(f, r, connection, method);
    return send_response(connection, r);
}

static void free_request(struct front_connection *c)
{
    if (c->request != NULL) {
        text_fini(&c->request->body);
        task_fini(&c->request->task);
        free(c->request);
        c->request = NULL;
    }
}

static void on_completed(void *data, struct MHD_Connection *connection, void **request,
                         enum MHD_RequestTerminationCode code)
{
    (void)data;
    (void)code;
    free_request(find_context(connection));
    *request = NULL;
}

/* --- The server --------------------------------------------------------------- */

/* libmicrohttpd reports the end of a connection before it closes the socket. Version 0.9 does not
 * call on_completed() for a request with both too many cookies and an invalid length. */
static void on_connection(void *data, struct MHD_Connection *connection, void **context,
                          enum MHD_ConnectionNotificationCode code)
{
    struct front_connection *c = *context;

    if (code == MHD_CONNECTION_NOTIFY_STARTED) {
        c = calloc(1, sizeof(*c));
        CHECK(c != NULL);
        c->in_lobby = lobby_add(data, find_socket(connection));
        *context = c;
    } else if (c != NULL) {
        free_request(c);
        lobby_remove(data, c->in_lobby);
        free(c);
        *context = NULL;
    }
}

/* Returns the number of connections that the limit allows. */
static unsigned raise_file_limit(void)
{
    const rlim_t wanted = CONNECTIONS_MAX * FILES_PER_CONNECTION + FILES_RESERVED;
    struct rlimit limit = {0, 0};
    rlim_t files;

    (void)getrlimit(RLIMIT_NOFILE, &limit);
    files = MIN(limit.rlim_max, wanted);
    limit.rlim_cur = MAX(limit.rlim_cur, files);
    (void)setrlimit(RLIMIT_NOFILE, &limit);
    files -= MIN(files / 2, FILES_RESERVED);
    return (unsigned)(files / FILES_PER_CONNECTION);
}

bool front_open(struct front_server *f, struct task *t, const struct consul_config *config)
{
    const bool is_protected = config->http_cert != NULL && config->secret_file != NULL;
    const bool needs_loopback = !is_protected && !config->insecure;
    struct address address;

    *f = (struct front_server){.store = t->store, .config = config};
    lobby_init(&f->lobby, raise_file_limit());
    if (!address_parse(config->listen, &address)) {
        return task_fail(t, 400, "--listen must be an address with a port, such as 127.0.0.1:8500");
    }
    f->is_loopback = address_is_loopback(&address);
    if (needs_loopback && !f->is_loopback) {
        return task_fail(
            t, 400, "--listen beyond loopback needs --http-cert and --secret-file, or --insecure");
    }
    if (!front_secrets_load(t, config)) {
        return false;
    }
    if (listen_start(&f->listen, config->listen, CONNECTIONS_MAX) != ERR_OK) {
        return task_fail(t, 500, "--listen %s: %s", config->listen, f->listen.why);
    }
    for (unsigned i = 0; i < f->listen.count; i++) {
        if (needs_loopback && !loopback_has_address((const struct sockaddr *)&f->listen.at[i])) {
            front_close(f);
            return task_fail(t, 400, "--listen: %s must resolve to loopback", address.host);
        }
    }
    if (!f->is_loopback && !is_protected) {
        log_event(LOG_WARN, "insecure", "listen=%s action=\"use --http-cert and --secret-file\"",
                  config->listen);
    }
    return true;
}

bool front_serve(struct front_server *f, struct task *t, const struct routes_table *tables)
{
    const struct MHD_OptionItem options[] = {
        {MHD_OPTION_NOTIFY_COMPLETED, (intptr_t)on_completed, f},
        {MHD_OPTION_NOTIFY_CONNECTION, (intptr_t)on_connection, &f->lobby},
        {MHD_OPTION_CONNECTION_LIMIT, f->lobby.connections_max, NULL},
        {MHD_OPTION_CONNECTION_TIMEOUT, IDLE_S, NULL},
        {MHD_OPTION_CONNECTION_MEMORY_LIMIT, HEAD_BYTES, NULL},
        {MHD_OPTION_THREAD_STACK_SIZE, STACK_BYTES, NULL},
        {MHD_OPTION_END, 0, NULL},
    };
    const struct MHD_OptionItem tls[] = {
        {MHD_OPTION_HTTPS_CERT_CALLBACK, 0, (void *)(uintptr_t)front_secrets_on_certificate},
        {MHD_OPTION_END, 0, NULL},
    };
    struct httpd_config httpd = {
        .flags = MHD_USE_THREAD_PER_CONNECTION | MHD_USE_POLL_INTERNAL_THREAD | MHD_USE_ITC,
        .on_target = on_target,
        .on_request = on_request,
        .data = f,
        .options = options,
        .tls = f->config->http_cert != NULL ? tls : NULL,
    };

    f->tables = tables;
    for (unsigned i = 0; i < f->listen.count; i++) {
        httpd.listen_fd = f->listen.fds[i];
        f->daemons[i] = httpd_start(&httpd);
        if (f->daemons[i] == NULL) {
            return task_fail(t, 500, "the HTTP server cannot start");
        }
    }
    return true;
}

void front_tick(struct front_server *f)
{
    /* A local program may connect long before its first request. */
    if (!f->is_loopback || f->config->http_cert != NULL) {
        lobby_cut_slow(&f->lobby);
    }
}

static void note_reload(const struct consul_config *config)
{
    const char *copy = front_secrets_find_copy(config);

    if (copy == NULL) {
        monitor_note(MONITOR_RELOADED, "signal=SIGHUP");
        return;
    }
    monitor_note(MONITOR_RESTART_NEEDED, "file=%s why=%s action=%s", LOG_Q(copy),
                 LOG_Q("this is systemd's copy from the start of the unit"),
                 LOG_Q("if you have replaced the original, restart the unit"));
}

void front_reload(const struct front_server *f)
{
    struct task t;

    task_init(&t, NULL);
    if (front_secrets_load(&t, f->config)) {
        monitor_end(MONITOR_RELOAD_FAILED);
        note_reload(f->config);
    } else {
        monitor_begin(MONITOR_RELOAD_FAILED, text_string(&t.out));
    }
    task_fini(&t);
}

void front_close(struct front_server *f)
{
    for (unsigned i = 0; i < f->listen.count; i++) {
        if (f->daemons[i] != NULL) {
            MHD_stop_daemon(f->daemons[i]);
        } else {
            (void)close(f->listen.fds[i]);
        }
    }
}
