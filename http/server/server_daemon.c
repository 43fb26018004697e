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

/* Leaves targets as they are: uri.c decodes them, once. */
static size_t keep_escapes(void *cls, struct MHD_Connection *connection, char *text)
{
    (void)cls;
    (void)connection;
    return strlen(text);
}

struct MHD_Daemon *server_daemon_start(struct exchange_host *h, int listen_fd)
{
    const struct http_config *config = h->config;
    unsigned connections = conn_table_capacity(&h->conns) + HTTP_SURPLUS_MAX;
    unsigned per_client = (config->connections_per_client + config->threads - 1) / config->threads;
    unsigned idle_timeout_s = (config->idle_timeout_ms + 999) / 1000;
    unsigned tls = config->cert_file != NULL ? MHD_USE_TLS : 0;
    struct MHD_OptionItem plain[] = {{MHD_OPTION_END, 0, NULL}};
    struct MHD_OptionItem secure[] = {
        {MHD_OPTION_HTTPS_PRIORITIES, 0, (void *)(uintptr_t)TLS_PRIORITIES},
        {MHD_OPTION_HTTPS_CERT_CALLBACK, 0, (void *)(uintptr_t)tls_on_certificate},
        {MHD_OPTION_END, 0, NULL},
    };

    /* The logger has to be the first option. */
    return MHD_start_daemon(
        MHD_USE_EPOLL | MHD_ALLOW_SUSPEND_RESUME | MHD_USE_ERROR_LOG | tls, 0, NULL, NULL,
        request_on_access, h, MHD_OPTION_EXTERNAL_LOGGER, on_log, h, MHD_OPTION_LISTEN_SOCKET,
        listen_fd, MHD_OPTION_CONNECTION_LIMIT, connections, MHD_OPTION_PER_IP_CONNECTION_LIMIT,
        per_client, MHD_OPTION_CONNECTION_MEMORY_LIMIT, (size_t)CONN_MEMORY_BYTES,
        MHD_OPTION_CONNECTION_TIMEOUT, idle_timeout_s, MHD_OPTION_SIGPIPE_HANDLED_BY_APP, 1,
#if MHD_VERSION >= 0x01000000
        /* At level 0, version 1.0.1 would misread a chunk with an extension, not refuse it. */
        MHD_OPTION_CLIENT_DISCIPLINE_LVL, 1,
#else
        /* In strict mode, a request without Host gets two header sections. request.c checks Host
         * instead. */
        MHD_OPTION_STRICT_FOR_CLIENT, 0,
#endif
        MHD_OPTION_UNESCAPE_CALLBACK, keep_escapes, NULL, MHD_OPTION_URI_LOG_CALLBACK,
        request_on_uri, h, MHD_OPTION_NOTIFY_COMPLETED, request_on_completed, h,
        MHD_OPTION_NOTIFY_CONNECTION, conn_on_notify, &h->conns, MHD_OPTION_ARRAY,
        tls != 0 ? secure : plain, MHD_OPTION_END);
}
