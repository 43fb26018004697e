#include "http/server/server_daemon.h"

#include <microhttpd.h>
#include <stdarg.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>

#include "base/log.h"
#include "http/server/exchange.h"
#include "http/server/request.h"
#include "http/server/server.h"
#include "web/httpd.h"
#include "web/tls.h"

static void on_log(void *cls, const char *format, va_list args)
    __attribute__((format(printf, 2, 0)));

/* Receives the messages of libmicrohttpd. They contain text from clients, so they are escaped, and
 * logged for debugging only. */
static void on_log(void *cls, const char *format, va_list args)
{
    struct exchange_host *h = cls;
    char text[512];
    int n;

    if (strstr(format, "Error processing request") != NULL) {
        va_list copy;

        va_copy(copy, args);
        request_on_refusal(h, va_arg(copy, unsigned));
        va_end(copy);
    }
    n = vsnprintf(text, sizeof(text), format, args);
    if (n > 0 && conn_memory_was_freed(text)) {
        conn_forget_all_memory(&h->conns);
    }
    if (log_get_level() < LOG_DEBUG) {
        return;
    }
    while (n > 0 && (size_t)n < sizeof(text) && text[n - 1] == '\n') {
        text[--n] = '\0';
    }
    log_event(LOG_DEBUG, "libmicrohttpd", "message=%s", LOG_Q(text));
}

struct MHD_Daemon *server_daemon_start(struct exchange_host *h, int listen_fd)
{
    const struct http_config *config = h->config;
    unsigned connections = conn_table_capacity(&h->conns) + HTTP_SURPLUS_MAX;
    unsigned per_client = (config->connections_per_client + config->threads - 1) / config->threads;
    unsigned idle_timeout_s = (config->idle_timeout_ms + 999) / 1000;
    const struct MHD_OptionItem options[] = {
        {MHD_OPTION_EXTERNAL_LOGGER, (intptr_t)on_log, h},
        {MHD_OPTION_CONNECTION_LIMIT, connections, NULL},
        {MHD_OPTION_PER_IP_CONNECTION_LIMIT, per_client, NULL},
        {MHD_OPTION_CONNECTION_MEMORY_LIMIT, CONN_MEMORY_BYTES, NULL},
        {MHD_OPTION_CONNECTION_TIMEOUT, idle_timeout_s, NULL},
        {MHD_OPTION_SIGPIPE_HANDLED_BY_APP, 1, NULL},
        {MHD_OPTION_NOTIFY_COMPLETED, (intptr_t)request_on_completed, h},
        {MHD_OPTION_NOTIFY_CONNECTION, (intptr_t)conn_on_notify, &h->conns},
        {MHD_OPTION_END, 0, NULL},
    };
    const struct MHD_OptionItem tls[] = {
        {MHD_OPTION_HTTPS_CERT_CALLBACK, 0, (void *)(uintptr_t)tls_on_certificate},
        {MHD_OPTION_END, 0, NULL},
    };
    const struct httpd_config httpd = {
        .flags = MHD_USE_EPOLL | MHD_ALLOW_SUSPEND_RESUME | MHD_USE_ERROR_LOG,
        .listen_fd = listen_fd,
        .on_target = request_on_uri,
        .on_request = request_on_access,
        .data = h,
        .options = options,
        .tls = config->cert_file != NULL ? tls : NULL,
    };

    return httpd_start(&httpd);
}
