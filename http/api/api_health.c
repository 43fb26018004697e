/*
 * /livez, /readyz, /version, /metrics: for monitoring.
 */
#include <stdlib.h>
#include <sys/param.h>

#include "base/clock.h"
#include "http/api/api.h"
#include "http/drain.h"
#include "http/json.h"
#include "http/server/exchange.h"
#include "http/server/server.h"

#define TEXT_CONTENT_TYPE "text/plain; charset=utf-8"

/* The core's loop iterates several times a second. If a disk blocks it for this long, it will
 * probably not recover, and a restart is better. */
enum { BEAT_AGE_MAX_MS = 10000 };

/* Returns the time since the last iteration of the core's loop. That time restarts at 0 after a
 * pause of the process, because this thread may resume before the core does. */
static uint64_t core_age_ms(const struct exchange_host *h)
{
    uint64_t running_ms = h->conns.now_ms - h->conns.pause.woken_ms;
    uint64_t beat_ms = service_core_beat_ms(h->service), now = clock_awake_ms();

    /* Before the first iteration of the core, the time counts from the start of this server. */
    if (beat_ms == 0) {
        beat_ms = h->started_ms;
    }
    if (now <= beat_ms) {
        return 0;
    }
    return MIN(now - beat_ms, running_ms);
}

/* Does not use the core, because /livez must respond while the core is blocked. */
void api_health_livez(struct exchange *x)
{
    uint64_t age_ms = core_age_ms(x->host);

    if (age_ms > BEAT_AGE_MAX_MS) {
        buf_put_string(&x->out, "the core has been blocked for ");
        buf_put_decimal(&x->out, age_ms);
        buf_put_string(&x->out, " ms\n");
        exchange_reply(x, MHD_HTTP_SERVICE_UNAVAILABLE, TEXT_CONTENT_TYPE);
        return;
    }
    buf_put_string(&x->out, "ok\n");
    exchange_reply(x, MHD_HTTP_OK, TEXT_CONTENT_TYPE);
}

/* `detailed` is the status from which `trouble` comes, or NULL. */
static void reply_ready(struct exchange *x, bool ready, enum service_trouble trouble,
                        const char *why, const struct service_cluster *detailed)
{
    buf_put_string(&x->out, "{\"ready\":");
    json_put_bool(&x->out, ready);
    buf_put_string(&x->out, ",\"id\":");
    buf_put_string(&x->out, x->host->served_by);
    api_cluster_put_trouble(&x->out, trouble, why);
    if (detailed != NULL) {
        api_cluster_put_details(&x->out, detailed);
    }
    buf_put_string(&x->out, "}\n");
    exchange_reply(x, ready ? MHD_HTTP_OK : MHD_HTTP_SERVICE_UNAVAILABLE, "application/json");
}

void api_health_readyz(struct exchange *x)
{
    if (x->host->draining || service_draining(x->host->service)) {
        reply_ready(x, false, SERVICE_STOPPING, "this replica is stopping", NULL);
        return;
    }
    exchange_prepare(x, SERVICE_CLUSTER);
}

void api_health_readyz_answer(struct exchange *x)
{
    const struct service_cluster *c = x->request.cluster;

    if (!exchange_has_succeeded(x)) {
        return;
    }
    if (c->ready || c->trouble != SERVICE_NO_TROUBLE) {
        reply_ready(x, c->ready, c->trouble, c->why, c);
    } else if (c->leader_id == 0) {
        reply_ready(x, false, SERVICE_NO_LEADER, "no leader is known", NULL);
    } else {
        reply_ready(x, false, SERVICE_CATCHING_UP, "this replica is catching up", NULL);
    }
}

void api_health_version(struct exchange *x)
{
    const char *raft = x->host->config->raft_version;

    buf_put_string(&x->out, "{\"version\":");
    json_put_string(&x->out, PACKAGE_VERSION);
    buf_put_string(&x->out, ",\"api\":1,\"raft\":");
    json_put_string(&x->out, raft != NULL ? raft : "unknown");
    buf_put_string(&x->out, ",\"libmicrohttpd\":");
    json_put_string(&x->out, MHD_get_version());
    buf_put_string(&x->out, "}\n");
    exchange_reply(x, MHD_HTTP_OK, "application/json");
}

void api_health_metrics(struct exchange *x)
{
    exchange_prepare(x, SERVICE_METRICS);
}

void api_health_metrics_answer(struct exchange *x)
{
    if (!exchange_has_succeeded(x)) {
        return;
    }
    metrics_put(&x->out, x->request.metrics, x->host->all_metrics, x->host->threads);
    api_usage_put_metrics(x);
    if (x->request.drains != NULL) {
        drain_put_metrics(&x->out, x->request.drains);
    }
    exchange_reply(x, MHD_HTTP_OK, METRICS_CONTENT_TYPE);
}
