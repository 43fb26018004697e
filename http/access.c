#include "http/access.h"

#include <inttypes.h>
#include <netinet/in.h>
#include <stdio.h>

#include "base/log.h"
#include "base/redact.h"
#include "http/server/exchange.h"
#include "http/token.h"

enum { LINES_MAX = 10 }; /* limit for the log lines of one kind, per second and thread */

const char *access_client(const struct exchange *x, char text[INET6_ADDRSTRLEN])
{
    const union MHD_ConnectionInfo *info =
        MHD_get_connection_info(x->connection, MHD_CONNECTION_INFO_CLIENT_ADDRESS);
    const struct sockaddr *a;
    const void *bytes = NULL;

    if (info == NULL || info->client_addr == NULL) {
        return "";
    }
    a = info->client_addr;
    if (a->sa_family == AF_INET) {
        bytes = &((const struct sockaddr_in *)(const void *)a)->sin_addr;
    } else if (a->sa_family == AF_INET6) {
        bytes = &((const struct sockaddr_in6 *)(const void *)a)->sin6_addr;
    }
    if (bytes == NULL || inet_ntop(a->sa_family, bytes, text, INET6_ADDRSTRLEN) == NULL) {
        return "";
    }
    return text;
}

const char *access_who(const struct exchange *x)
{
    if (x->token != NULL) {
        return x->token->name;
    }
    return x->host->tokens == NULL ? "anybody" : "stranger";
}

const char *access_ids(const struct exchange *x)
{
    static _Thread_local char text[HEAD_REQUEST_ID_MAX + HEAD_TRACE_ID_BYTES + 64];
    char trace_id[HEAD_TRACE_ID_BYTES + 1];

    head_trace_id(x->head.traceparent, trace_id);
    (void)snprintf(text, sizeof text, "request_id=%s trace_id=%s",
                   LOG_Q(x->head.request_id == NULL ? "" : x->head.request_id), trace_id);
    return text;
}

/* Whether the replica could not serve the request. For /readyz a 503 is a normal response. */
static bool has_failed(const struct exchange *x)
{
    return x->route != ROUTE_READYZ &&
           (x->status == MHD_HTTP_SERVICE_UNAVAILABLE || x->status == MHD_HTTP_GATEWAY_TIMEOUT);
}

bool access_may_log(const struct exchange_host *h, struct exchange_rate *logged)
{
    return exchange_rate_allows(h, logged, LINES_MAX);
}

void access_log(struct exchange *x, uint64_t duration_ns)
{
    char client[INET6_ADDRSTRLEN], target[REDACT_URL_MAX];
    enum log_level level = LOG_DEBUG;

    if (has_failed(x) && access_may_log(x->host, &x->host->failures)) {
        level = LOG_INFO;
    }
    if (level > log_get_level()) {
        return;
    }
    log_event(level, "request",
              "%s from=%s who=%s method=%s target=%s status=%d bytes=%zu duration_us=%" PRIu64,
              access_ids(x), access_client(x, client), access_who(x), route_get(x->route)->method,
              LOG_Q(redact_url(x->uri, target, sizeof(target))), x->status,
              x->out.len + x->document_len, duration_ns / 1000);
}

void access_log_node(struct exchange *x)
{
    char client[INET6_ADDRSTRLEN];

    if (x->node_refusal != NULL && access_may_log(x->host, &x->host->nodes_refused)) {
        log_event(LOG_WARN, "node_refused", "from=%s target=%s status=%d why=%s",
                  access_client(x, client), route_get(x->route)->pattern, x->status,
                  LOG_Q(x->node_refusal));
    }
}
