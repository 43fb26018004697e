/*
 * /api/usage, and the metrics of tokens: who uses what.
 */
#include <inttypes.h>
#include <stdio.h>
#include <sys/param.h>

#include "http/api/api.h"
#include "http/json.h"
#include "http/server/exchange.h"
#include "http/token.h"
#include "usage.h"

enum { METRICS_TOKENS_MAX = 50 };

_Static_assert((int)REGISTRY_USAGE_MAX <= (int)USAGE_ROWS_MAX, "each client has a row");

/* Sums up the threads of this replica, and the leases of the cluster. */
static void sum_local(const struct exchange *x, struct usage *ret_usage)
{
    const struct registry_usage *state = &x->request.metrics->usage;
    struct exchange_host *h = x->host;

    *ret_usage = (struct usage){.is_truncated = state->is_truncated, .count = state->clients_count};
    for (unsigned i = 0; i < state->clients_count; i++) {
        const char *name = state->clients[i].name;
        struct usage_row *row = &ret_usage->rows[i];

        (void)snprintf(row->client, sizeof row->client, "%s",
                       name[0] != '\0' ? name : USAGE_UNKNOWN_CLIENT);
        row->counts[USAGE_LEASES] = state->clients[i].leases;
    }
    account_table_post(&h->accounts, service_usage(h->service), h->conns.now_ms);
    (void)usage_collect(service_usage(h->service), USAGE_THREAD, ret_usage);
}

/* --- JSON ------------------------------------------------------------------------ */

static void put_clients(struct buf *out, const struct usage *u)
{
    for (unsigned i = 0; i < u->count; i++) {
        const uint64_t *counts = u->rows[i].counts;

        if (i > 0) {
            buf_put_char(out, ',');
        }
        buf_put_string(out, "{\"client\":");
        json_put_string(out, u->rows[i].client);
        json_put_number(out, ",\"requests\":", counts[USAGE_REQUESTS]);
        json_put_number(out, ",\"refusals\":", counts[USAGE_REFUSALS]);
        json_put_number(out, ",\"streams\":", counts[USAGE_STREAMS]);
        json_put_number(out, ",\"connections\":", counts[USAGE_CONNECTIONS]);
        json_put_number(out, ",\"leases\":", counts[USAGE_LEASES]);
        buf_put_char(out, '}');
    }
}

static void put_environments(struct buf *out, const struct registry_usage *u)
{
    for (unsigned i = 0; i < u->environments_count; i++) {
        const struct registry_environment_usage *e = &u->environments[i];

        if (i > 0) {
            buf_put_char(out, ',');
        }
        json_put_number(out, "{\"env_id\":", e->env_id);
        json_put_number(out, ",\"names\":", e->names);
        json_put_number(out, ",\"names_bytes\":", e->names_bytes);
        json_put_number(out, ",\"values\":", e->values);
        json_put_number(out, ",\"values_bytes\":", e->values_bytes);
        json_put_number(out, ",\"tickets\":", e->tickets);
        json_put_number(out, ",\"claims\":", e->claims);
        buf_put_char(out, '}');
    }
}

void api_usage_answer(struct exchange *x)
{
    const struct service_metrics *m = x->request.metrics;
    struct usage usage;
    unsigned peers;

    if (!exchange_has_succeeded(x)) {
        return;
    }
    sum_local(x, &usage);
    peers = usage_collect(service_usage(x->host->service), USAGE_PEER, &usage);
    buf_put_string(&x->out, "{\"clients\":[");
    put_clients(&x->out, &usage);
    buf_put_string(&x->out, "],\"environments\":[");
    put_environments(&x->out, &m->usage);
    json_put_number(&x->out, "],\"replicas\":", m->members_count);
    json_put_number(&x->out, ",\"replicas_counted\":", peers + 1);
    buf_put_string(&x->out, ",\"truncated\":");
    json_put_bool(&x->out, usage.is_truncated);
    buf_put_string(&x->out, ",\"stale\":");
    json_put_bool(&x->out, m->is_stale != 0);
    buf_put_string(&x->out, "}\n");
    x->no_cache = true;
    exchange_reply(x, MHD_HTTP_OK, "application/json");
}

/* --- Metrics --------------------------------------------------------------------- */

static const struct client_metric {
    const char *name;
    const char *type;
    enum usage_column column;
    const char *help;
} client_metrics[] = {
    {"callsign_client_requests_total", "counter", USAGE_REQUESTS_TOTAL,
     "HTTP requests answered, by the name of the token."},
    {"callsign_client_refusals_total", "counter", USAGE_REFUSALS_TOTAL,
     "HTTP requests answered 401, 403, 429, 503 or 507, by the name of the token."},
    {"callsign_client_streams", "gauge", USAGE_STREAMS,
     "Event streams and long polls, by the name of the token."},
    {"callsign_client_connections", "gauge", USAGE_CONNECTIONS,
     "Connections without a stream or long poll, by the name of the token."},
    {"callsign_client_leases", "gauge", USAGE_LEASES,
     "Running leases in the cluster, by the name of the token that began them."},
};

static void put_metric(struct buf *out, const struct client_metric *m, const struct usage *u)
{
    metrics_put_head(out, m->name, m->type, m->help);
    for (unsigned i = 0; i < MIN(u->count, (unsigned)METRICS_TOKENS_MAX); i++) {
        buf_printf(out, "%s{client=", m->name);
        json_put_string(out, u->rows[i].client); /* printable ASCII has the same escapes */
        buf_printf(out, "} %" PRIu64 "\n", u->rows[i].counts[m->column]);
    }
}

/* Addresses are left out, because their number over time has no bound. */
void api_usage_put_metrics(struct exchange *x)
{
    struct usage usage = {.count = 0};

    if (x->token != NULL && !token_bound(x->token)) {
        sum_local(x, &usage);
    }
    for (size_t i = 0; i < sizeof client_metrics / sizeof client_metrics[0]; i++) {
        put_metric(&x->out, &client_metrics[i], &usage);
    }
}
