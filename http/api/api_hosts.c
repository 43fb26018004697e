/* /api/hosts: lists the hosts that have asked for the lock of a singleton. */
#include "base/buf.h"
#include "http/api/api.h"
#include "http/json.h"
#include "http/server/exchange.h"

void api_hosts_list(struct exchange *x)
{
    x->request.list = (struct service_list){.host = x->query.host, .host_len = x->query.host_len};
    x->request.consistency = x->query.consistency;
    x->request.at_least = x->query.at_least;
    exchange_prepare(x, SERVICE_HOSTS);
}

void api_hosts_list_answer(struct exchange *x)
{
    const struct service_request *r = &x->request;

    if (!exchange_has_succeeded(x)) {
        return;
    }
    x->no_cache = true;
    x->has_staleness = r->consistency == SERVICE_STALE;
    x->staleness_ms = r->staleness_ms;
    buf_put_string(&x->out, "{\"hosts\":[");
    for (unsigned i = 0; i < r->hosts.count; i++) {
        const struct known_host *h = &r->hosts.at[i];

        if (i > 0) {
            buf_put_char(&x->out, ',');
        }
        buf_put_string(&x->out, "{\"host\":");
        json_put_text(&x->out, h->name, h->name_len);
        json_put_known_time(&x->out, ",\"last_seen\":", h->seen_ms);
        buf_put_char(&x->out, '}');
    }
    json_put_number(&x->out, "],\"revision\":", r->revision);
    buf_put_string(&x->out, "}\n");
    exchange_reply(x, MHD_HTTP_OK, "application/json");
}
