#include "http/server/notice.h"

#include <microhttpd.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/buf.h"
#include "base/decimal.h"
#include "base/mem.h"
#include "http/problem.h"
#include "http/token.h"
#include "web/httpd.h"

#define BEARER "Bearer "

enum {
    CONNECTIONS_MAX = 64,
    CONNECTION_BYTES = 16 << 10,
    IDLE_S = 3,
    BACKLOG = 1024,
    PROBLEM_BYTES_MAX = 1024,
};

/* The threads only read this. */
struct notice {
    struct MHD_Daemon *daemons[LISTEN_MAX];
    unsigned count;
    char replica_id[DECIMAL_MAX];
    char *report;
    bool needs_token;
    uint8_t digest[TOKEN_DIGEST_LEN];
    struct buf problem;
};

static bool may_see_report(const struct notice *n, struct MHD_Connection *connection)
{
    const char *given = MHD_lookup_connection_value(connection, MHD_HEADER_KIND, "Authorization");
    uint8_t digest[TOKEN_DIGEST_LEN];

    if (!n->needs_token) {
        return true;
    }
    if (given == NULL || strncmp(given, BEARER, strlen(BEARER)) != 0) {
        return false;
    }
    given += strlen(BEARER);
    token_hash(given, strlen(given), digest);
    return given[0] != '\0' && memcmp(digest, n->digest, sizeof digest) == 0;
}

static enum MHD_Result respond(const struct notice *n, struct MHD_Connection *connection,
                               unsigned status)
{
    const size_t len = status == MHD_HTTP_OK ? 0 : n->problem.len;
    struct MHD_Response *response =
        MHD_create_response_from_buffer(len, n->problem.data, MHD_RESPMEM_PERSISTENT);
    enum MHD_Result result;

    if (response == NULL) {
        return MHD_NO;
    }
    (void)MHD_add_response_header(response, "Connection", "close");
    (void)MHD_add_response_header(response, "Callsign-Served-By", n->replica_id);
    if (len > 0) {
        (void)MHD_add_response_header(response, "Content-Type", PROBLEM_CONTENT_TYPE);
    }
    if (may_see_report(n, connection)) {
        (void)MHD_add_response_header(response, NOTICE_HEADER, n->report);
    }
    result = MHD_queue_response(connection, status, response);
    MHD_destroy_response(response);
    return result;
}

static void *on_target(void *cls, const char *target, struct MHD_Connection *connection)
{
    (void)cls;
    (void)connection;
    (void)httpd_hide_query(target);
    return NULL;
}

/* Responds in the first call, which closes the connection. So the framing needs no check. */
static enum MHD_Result on_access(void *cls, struct MHD_Connection *connection, const char *path,
                                 const char *method, const char *version, const char *upload,
                                 size_t *upload_size, void **state)
{
    (void)method;
    (void)version;
    (void)upload;
    (void)state;
    *upload_size = 0;
    if (strcmp(path, "/livez") == 0) {
        return respond(cls, connection, MHD_HTTP_OK);
    }
    return respond(cls, connection, MHD_HTTP_SERVICE_UNAVAILABLE);
}

/* Takes the socket, also after a failure. */
static void serve_socket(struct notice *n, int fd, const char *identity)
{
    const struct MHD_OptionItem options[] = {
        {MHD_OPTION_CONNECTION_LIMIT, CONNECTIONS_MAX, NULL},
        {MHD_OPTION_CONNECTION_MEMORY_LIMIT, CONNECTION_BYTES, NULL},
        {MHD_OPTION_CONNECTION_TIMEOUT, IDLE_S, NULL},
        {MHD_OPTION_END, 0, NULL},
    };
    const struct MHD_OptionItem tls[] = {
        {MHD_OPTION_HTTPS_MEM_KEY, 0, (void *)(uintptr_t)identity},
        {MHD_OPTION_HTTPS_MEM_CERT, 0, (void *)(uintptr_t)identity},
        {MHD_OPTION_END, 0, NULL},
    };
    const struct httpd_config httpd = {
        .flags = MHD_USE_POLL_INTERNAL_THREAD | MHD_USE_ITC,
        .listen_fd = fd,
        .on_target = on_target,
        .on_request = on_access,
        .data = n,
        .options = options,
        .tls = tls,
    };
    struct MHD_Daemon *daemon = httpd_start(&httpd);

    if (daemon == NULL) {
        (void)close(fd);
        return;
    }
    n->daemons[n->count] = daemon;
    n->count++;
}

struct notice *notice_start(const struct notice_config *config, char why[LISTEN_WHY_MAX])
{
    const struct problem waits = {
        .err = ERR_NOT_CAUGHT_UP,
        .detail = "this pod has not started its replica; its log says what it waits for"};
    struct listen sockets;
    struct notice *n;

    if (listen_start(&sockets, config->address, BACKLOG) != ERR_OK) {
        memcpy(why, sockets.why, LISTEN_WHY_MAX);
        return NULL;
    }
    n = mem_zalloc(1, sizeof *n);
    decimal_format(config->replica_id, n->replica_id);
    n->report = mem_string(config->report);
    if (config->token != NULL) {
        n->needs_token = true;
        token_hash(config->token, strlen(config->token), n->digest);
    }
    buf_init(&n->problem, PROBLEM_BYTES_MAX);
    problem_put(&n->problem, &waits);
    for (unsigned i = 0; i < sockets.count; i++) {
        serve_socket(n, sockets.fds[i], config->identity);
    }
    if (n->count < sockets.count) {
        (void)snprintf(why, LISTEN_WHY_MAX, "cannot serve HTTPS on %s", config->address);
        notice_stop(n);
        return NULL;
    }
    return n;
}

void notice_stop(struct notice *n)
{
    if (n == NULL) {
        return;
    }
    for (unsigned i = 0; i < n->count; i++) {
        MHD_stop_daemon(n->daemons[i]);
    }
    buf_fini(&n->problem);
    free(n->report);
    free(n);
}
