#include "consul/front.h"

#include <microhttpd.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>
#include <sys/param.h>
#include <sys/resource.h>
#include <unistd.h>

#include "base/address.h"
#include "base/check.h"
#include "base/decimal.h"
#include "client/c/net/loopback.h"
#include "client/c/token_file.h"
#include "consul/cache.h"
#include "consul/config.h"
#include "consul/routes.h"
#include "http/head.h"
#include "http/site.h"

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
    bool has_head;
    struct text_buf body;
    size_t received;
};

/* --- Guards ------------------------------------------------------------------- */

static const char *find_header(struct MHD_Connection *connection, const char *name)
{
    return MHD_lookup_connection_value(connection, MHD_HEADER_KIND, name);
}

/* Compares digests, so that the time reveals nothing about the secret. */
static bool is_secret(const struct front_server *f, const char *token)
{
    uint8_t digest[PAIR_DIGEST_SIZE];

    if (token == NULL) {
        return false;
    }
    cache_digest(token, strlen(token), digest);
    return memcmp(digest, f->secret_digest, sizeof(digest)) == 0;
}

static bool knows_secret(const struct front_server *f, const struct task *t,
                         struct MHD_Connection *connection)
{
    static const char scheme[] = "Bearer ";
    const char *authorization = find_header(connection, "Authorization");
    const char *bearer = NULL;

    if (authorization != NULL && strncasecmp(authorization, scheme, strlen(scheme)) == 0) {
        bearer = authorization + strlen(scheme);
    }
    return is_secret(f, find_header(connection, "X-Consul-Token")) || is_secret(f, bearer) ||
           is_secret(f, task_parameter(t, "token"));
}

static void check_head(const struct front_server *f, struct task *t,
                       struct MHD_Connection *connection)
{
    static const char *const unsupported[] = {"X-Consul-Namespace", "X-Consul-Partition"};
    const struct head head = {.host = find_header(connection, "Host"),
                              .origin = find_header(connection, "Origin")};

    if (!site_is_own_host(NULL, head.host)) {
        (void)task_fail(t, 403, "Permission denied: the header Host must name this machine");
    }
    if (!site_is_own_page(NULL, &head)) {
        (void)task_fail(t, 403, "Permission denied: the header Origin names another site");
    }
    if (f->has_secret && !knows_secret(f, t, connection)) {
        (void)task_fail(t, 403, "Permission denied: the token must be the gateway's secret");
    }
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
    if (r->task.failed || !task_charge(&r->task, size)) {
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

    t->client_fd =
        MHD_get_connection_info(connection, MHD_CONNECTION_INFO_CONNECTION_FD)->connect_fd;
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

static enum MHD_Result send_response(struct MHD_Connection *connection, const struct task *t)
{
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
    result = MHD_queue_response(connection, t->status, response);
    MHD_destroy_response(response);
    return result;
}

/* Only this callback gets the target before libmicrohttpd decodes it. */
static void *on_target(void *data, const char *target, struct MHD_Connection *connection)
{
    const struct front_server *f = data;
    struct front_request *r = calloc(1, sizeof(*r));

    (void)connection;
    CHECK(r != NULL);
    task_init(&r->task, f->store);
    text_init(&r->body, BODY_MAX);
    (void)task_read_target(&r->task, target != NULL ? target : "");
    return r;
}

/* Called after the head, for each piece of the body, and at its end. */
static enum MHD_Result on_request(void *data, struct MHD_Connection *connection, const char *url,
                                  const char *method, const char *version, const char *bytes,
                                  size_t *size, void **request)
{
    const struct front_server *f = data;
    struct front_request *r = *request;

    (void)url;
    (void)version;
    if (!r->has_head) {
        r->has_head = true;
        check_head(f, &r->task, connection);
        return MHD_YES;
    }
    if (*size > 0) {
        receive_body(r, bytes, *size);
        *size = 0;
        return r->received <= DRAIN_MAX ? MHD_YES : MHD_NO;
    }
    if (!r->task.failed) {
        run_handler(f, r, connection, method);
    }
    return send_response(connection, &r->task);
}

static void on_completed(void *data, struct MHD_Connection *connection, void **request,
                         enum MHD_RequestTerminationCode code)
{
    struct front_request *r = *request;

    (void)data;
    (void)connection;
    (void)code;
    if (r != NULL) {
        text_fini(&r->body);
        task_fini(&r->task);
        free(r);
        *request = NULL;
    }
}

/* --- The server --------------------------------------------------------------- */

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

static bool read_secret(struct front_server *f, struct task *t, const char *path)
{
    char secret[TOKEN_FILE_MAX];
    const char *why = token_file_read(path, secret);

    if (why != NULL) {
        return task_fail(t, 400, "--secret-file %s: %s", path, why);
    }
    f->has_secret = true;
    cache_digest(secret, strlen(secret), f->secret_digest);
    return true;
}

bool front_open(struct front_server *f, struct task *t, const struct consul_config *config)
{
    struct address address;

    *f = (struct front_server){.store = t->store, .connections_max = raise_file_limit()};
    if (config->secret_file != NULL && !read_secret(f, t, config->secret_file)) {
        return false;
    }
    if (!address_parse(config->listen, &address) || !address_is_loopback(&address)) {
        return task_fail(t, 400,
                         "--listen must be a loopback address with a port, such as 127.0.0.1:8500");
    }
    if (listen_start(&f->listen, config->listen, CONNECTIONS_MAX) != ERR_OK) {
        return task_fail(t, 500, "--listen %s: %s", config->listen, f->listen.why);
    }
    for (unsigned i = 0; i < f->listen.count; i++) {
        if (!loopback_has_address((const struct sockaddr *)&f->listen.at[i])) {
            front_close(f);
            return task_fail(t, 400, "--listen: %s must resolve to loopback", address.host);
        }
    }
    return true;
}

bool front_serve(struct front_server *f, struct task *t, const struct routes_table *tables)
{
    const unsigned flags =
        MHD_USE_THREAD_PER_CONNECTION | MHD_USE_POLL_INTERNAL_THREAD | MHD_USE_ITC;

    f->tables = tables;
    for (unsigned i = 0; i < f->listen.count; i++) {
        /* clang-format off */
        f->daemons[i] = MHD_start_daemon(flags, 0, NULL, NULL, on_request, f,
            MHD_OPTION_LISTEN_SOCKET, f->listen.fds[i],
            MHD_OPTION_URI_LOG_CALLBACK, on_target, f,
            MHD_OPTION_NOTIFY_COMPLETED, on_completed, f,
            MHD_OPTION_CONNECTION_LIMIT, f->connections_max,
            MHD_OPTION_CONNECTION_TIMEOUT, (unsigned)IDLE_S,
            MHD_OPTION_CONNECTION_MEMORY_LIMIT, (size_t)HEAD_BYTES,
            MHD_OPTION_THREAD_STACK_SIZE, (size_t)STACK_BYTES,
            MHD_OPTION_END);
        /* clang-format on */
        if (f->daemons[i] == NULL) {
            return task_fail(t, 500, "the HTTP server cannot start");
        }
    }
    return true;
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
