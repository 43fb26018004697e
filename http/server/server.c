#include "http/server/server.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/check.h"
#include "base/listen.h"
#include "base/log.h"
#include "base/mem.h"
#include "http/auditlog.h"
#include "http/server/dismissal.h"
#include "http/server/server_thread.h"

/* The length of the listen queue. If it is full, a client retries its connection a second later. */
enum { BACKLOG = 16384 }; /* the clients of a failed replica; net.core.somaxconn may be lower */

struct http_server {
    struct http_config config; /* a copy; listen_address is not kept */
    uint16_t port;
    unsigned threads_count;
    atomic_uint threads_running;
    void (*stopped)(void *data);
    void *stopped_data;
    const struct metrics_http **metrics;
    struct auditlog *audit; /* NULL if there is no audit log */
    struct filewatch *watches[SERVER_FILES];
    struct write_order write_order;
    struct server_thread threads[];
};

/* --- Lifetime ------------------------------------------------------------- */

/* Called when a thread has ended. The last one reports the end of the server. */
static void on_ended(void *data)
{
    struct http_server *s = data;

    if (atomic_fetch_sub(&s->threads_running, 1) == 1) {
        s->stopped(s->stopped_data);
    }
}

/* The `stopped` callback after a failed start, when no caller needs to be notified. */
static void nothing(void *data)
{
    (void)data;
}

static void close_sockets(const struct listen *l)
{
    for (unsigned i = 0; i < l->count; i++) {
        close(l->fds[i]);
    }
}

/* Each thread gets its own descriptors of the sockets, because it closes them. */
static bool copy_sockets(const struct listen *l, struct listen *ret)
{
    *ret = *l;
    for (ret->count = 0; ret->count < l->count; ret->count++) {
        int fd = fcntl(l->fds[ret->count], F_DUPFD_CLOEXEC, 0);

        if (fd < 0) {
            close_sockets(ret);
            return false;
        }
        ret->fds[ret->count] = fd;
    }
    return true;
}

static enum err open_threads(struct http_server *s, struct service *service, const struct listen *l)
{
    for (unsigned i = 0; i < s->config.threads; i++) {
        struct listen own;

        if (!copy_sockets(l, &own)) {
            return ERR_SYSTEM;
        }
        if (server_thread_open(&s->threads[i], service, &s->config, &own) != ERR_OK) {
            close_sockets(&own);
            return ERR_SYSTEM;
        }
        s->metrics[i] = &s->threads[i].host.metrics;
        s->threads[i].host.all_metrics = s->metrics;
        s->threads[i].host.write_order = &s->write_order;
        s->threads_count++;
    }
    return ERR_OK;
}

static void warn_of_certificate(const struct tls_store *tls)
{
    const char *fault = tls_fault(tls->current);

    if (fault != NULL) {
        log_event(LOG_WARN, "https_certificate", "why=%s action=%s", LOG_Q(fault),
                  LOG_Q("replace it; until then clients refuse the connection"));
    }
}

static void start_watches(struct http_server *s)
{
    const char *const paths[SERVER_FILES][FILEWATCH_FILES_MAX] = {
        [SERVER_FILE_CERTIFICATE] = {s->config.cert_file, s->config.key_file},
        [SERVER_FILE_TOKENS] = {s->config.token_file},
        [SERVER_FILE_NODE_CA] = {s->config.node_ca_key},
    };

    for (unsigned file = 0; file < SERVER_FILES; file++) {
        s->watches[file] = filewatch_new(paths[file], FILEWATCH_POLL_MS);
        for (unsigned i = 0; i < s->threads_count; i++) {
            s->threads[i].files[file].watch = s->watches[file];
        }
    }
}

/* Loads the files before the threads run, so that the start reports errors in them. */
static enum err load_files(struct http_server *s, struct service *service, char *errmsg,
                           size_t errmsg_len)
{
    for (unsigned i = 0; i < s->threads_count; i++) {
        const enum err err = server_thread_load(&s->threads[i], errmsg, errmsg_len);

        if (err != ERR_OK) {
            return err;
        }
    }
    warn_of_certificate(&s->threads[0].tls);
    if (s->config.audit_log == NULL) {
        return ERR_OK;
    }
    return auditlog_start(&s->config, service, errmsg, errmsg_len, &s->audit);
}

static enum err start_threads(struct http_server *s)
{
    s->stopped = nothing;
    atomic_init(&s->threads_running, s->threads_count);
    for (unsigned i = 0; i < s->threads_count; i++) {
        if (server_thread_start(&s->threads[i], on_ended, s) != ERR_OK) {
            return ERR_SYSTEM;
        }
    }
    return ERR_OK;
}

static enum err check_policy(const struct http_config *config, char *errmsg, size_t errmsg_len)
{
    if (config->cert_file == NULL) {
        return ERR_OK;
    }
    return tls_check_policy(errmsg, errmsg_len);
}

enum err http_server_check(const struct http_config *config, char *errmsg, size_t errmsg_len)
{
    enum err err = check_policy(config, errmsg, errmsg_len);

    if (err != ERR_OK) {
        return err;
    }
    return server_thread_check(config, errmsg, errmsg_len);
}

enum err http_server_start(struct service *service, const struct http_config *config, char *errmsg,
                           size_t errmsg_len, struct http_server **ret_server)
{
    struct http_server *s;
    struct listen l;
    enum err err;

    CHECK(config->threads >= 1 && config->connections_max >= 1);
    err = check_policy(config, errmsg, errmsg_len);
    if (err != ERR_OK) {
        return err;
    }
    err = listen_start(&l, config->listen_address, BACKLOG);
    if (err != ERR_OK) {
        (void)snprintf(errmsg, errmsg_len, "%s", l.why);
        return err;
    }
    s = mem_zalloc(1, sizeof(*s) + config->threads * sizeof(s->threads[0]));
    s->metrics = mem_zalloc(config->threads, sizeof(s->metrics[0]));
    s->config = *config;
    s->config.listen_address = NULL;
    s->port = listen_port(&l);
    write_order_init(&s->write_order);
    err = open_threads(s, service, &l);
    if (err == ERR_OK) {
        start_watches(s);
        err = load_files(s, service, errmsg, errmsg_len);
    }
    if (err == ERR_OK) {
        err = start_threads(s);
    }
    if (err == ERR_SYSTEM) {
        snprintf(errmsg, errmsg_len, "cannot start %u HTTP threads: %s", config->threads,
                 strerror(errno));
    }
    close_sockets(&l);
    if (err != ERR_OK) {
        for (unsigned i = 0; i < s->threads_count; i++) {
            if (s->threads[i].started) {
                server_thread_drain(&s->threads[i], 0);
            }
        }
        http_server_free(s);
        return err;
    }
    log_event(LOG_INFO, "http_listening", "address=%s port=%u threads=%u tls=%s tokens=%s",
              LOG_Q(config->listen_address), (unsigned)s->port, config->threads,
              config->cert_file != NULL ? "yes" : "no",
              config->token_file != NULL ? "needed" : "none");
    if (l.absent) {
        log_event(LOG_WARN, "http_address_absent", "address=%s action=%s",
                  LOG_Q(config->listen_address),
                  LOG_Q("none if this machine gets the address later; otherwise correct --http"));
    }
    *ret_server = s;
    return ERR_OK;
}

uint16_t http_server_port(const struct http_server *s)
{
    return s->port;
}

void http_server_reload(struct http_server *s)
{
    for (unsigned i = 0; i < s->threads_count; i++) {
        server_thread_reload(&s->threads[i]);
    }
    auditlog_reopen(s->audit);
}

bool http_server_is_congested(const struct http_server *s)
{
    for (unsigned i = 0; i < s->threads_count; i++) {
        if (atomic_load(&s->threads[i].is_congested)) {
            return true;
        }
    }
    return false;
}

static uint64_t count_connections(const struct http_server *s)
{
    uint64_t connections = 0;

    for (unsigned i = 0; i < s->threads_count; i++) {
        connections += atomic_load(&s->metrics[i]->connections);
    }
    return connections;
}

bool http_server_has_crowd(const struct http_server *s)
{
    return count_connections(s) > DISMISSAL_FEW;
}

void http_server_dismiss(struct http_server *s)
{
    log_event(LOG_INFO, "draining", "connections=%" PRIu64 " why=%s", count_connections(s),
              LOG_Q("the clients move a few at a time; a second signal ends the wait"));
    for (unsigned i = 0; i < s->threads_count; i++) {
        server_thread_dismiss(&s->threads[i]);
    }
}

void http_server_throttle(struct http_server *s, bool is_throttled)
{
    for (unsigned i = 0; i < s->threads_count; i++) {
        atomic_store(&s->threads[i].is_throttled, is_throttled);
    }
}

bool http_server_has_dismissed(const struct http_server *s)
{
    for (unsigned i = 0; i < s->threads_count; i++) {
        if (!atomic_load(&s->threads[i].has_dismissed)) {
            return false;
        }
    }
    return true;
}

void http_server_stop(struct http_server *s, uint32_t grace_ms, void (*stopped)(void *data),
                      void *data)
{
    s->stopped = stopped;
    s->stopped_data = data;
    for (unsigned i = 0; i < s->threads_count; i++) {
        server_thread_drain(&s->threads[i], grace_ms);
    }
}

void http_server_free(struct http_server *s)
{
    for (unsigned i = 0; i < s->threads_count; i++) {
        if (s->threads[i].started) {
            server_thread_join(&s->threads[i]);
        }
        server_thread_close(&s->threads[i]);
    }
    for (unsigned file = 0; file < SERVER_FILES; file++) {
        filewatch_free(s->watches[file]);
    }
    auditlog_stop(s->audit);
    free(s->metrics);
    write_order_fini(&s->write_order);
    free(s);
}
