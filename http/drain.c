#include "http/drain.h"

#include "base/buf.h"
#include "http/json.h"
#include "http/metrics.h"
#include "service.h"

void drain_put(struct buf *out, const struct host_drain *d)
{
    buf_put_string(out, "{\"host\":");
    json_put_text(out, d->host, d->host_len);
    if (d->reason_len > 0) {
        buf_put_string(out, ",\"reason\":");
        json_put_text(out, d->reason, d->reason_len);
    }
    if (d->by_len > 0) {
        buf_put_string(out, ",\"by\":");
        json_put_text(out, d->by, d->by_len);
    }
    json_put_known_time(out, ",\"since\":", d->since_ms);
    json_put_known_time(out, ",\"until\":", d->until_ms);
    buf_put_char(out, '}');
}

void drain_put_all(struct buf *out, const struct service_drains *drains)
{
    buf_put_char(out, '[');
    for (unsigned i = 0; i < drains->count; i++) {
        if (i > 0) {
            buf_put_char(out, ',');
        }
        drain_put(out, &drains->at[i]);
    }
    buf_put_char(out, ']');
}

void drain_put_metrics(struct buf *out, const struct service_drains *latest)
{
    static const char gauge[] = "callsign_host_drain_end_timestamp_seconds";

    metrics_put_head(out, "callsign_drains", "gauge", "Drains of hosts.");
    json_put_number(out, "callsign_drains ", latest->total);
    buf_put_char(out, '\n');
    metrics_put_head(out, gauge, "gauge", "When the last drain of a host ends.");
    for (unsigned i = 0; i < latest->count; i++) {
        const struct host_drain *d = &latest->at[i];

        buf_printf(out, "%s{host=\"", gauge);
        metrics_put_label_value(out, d->host, d->host_len);
        json_put_number(out, "\"} ", d->until_ms / 1000);
        buf_put_char(out, '\n');
    }
}
