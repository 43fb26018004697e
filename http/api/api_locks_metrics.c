/*
 * GET /metrics/locks: the state of named locks, for Prometheus and `callsign health --lock`.
 *
 * The read is linearizable. A replica that cannot know the state responds with 503, and never with
 * "no holder".
 */
#include <string.h>

#include "base/buf.h"
#include "base/mem.h"
#include "http/api/api.h"
#include "http/holder.h"
#include "http/server/exchange.h"

/* Prometheus refuses a series that appears twice. */
static void add_lock_once(struct service_lock_metrics *lock_metrics, const struct entry *name)
{
    for (unsigned i = 0; i < lock_metrics->count; i++) {
        const struct entry *known = &lock_metrics->at[i].name;

        if (known->name_len == name->name_len &&
            memcmp(known->name, name->name, name->name_len) == 0) {
            return;
        }
    }
    lock_metrics->at[lock_metrics->count].name = *name;
    lock_metrics->count++;
}

void api_locks_metrics(struct exchange *x)
{
    const struct query *q = &x->query;
    struct service_request *r = &x->request;
    struct entry name = {.env_id = query_env_id(q)};

    if (q->names_count == 0 || q->names_count > SERVICE_LOOKUP_MAX) {
        exchange_refuse(x, ERR_BAD_QUERY, "this request takes name= from 1 to 128 times");
        return;
    }
    r->lock_metrics =
        mem_zalloc(1, sizeof(*r->lock_metrics) + q->names_count * sizeof(r->lock_metrics->at[0]));
    x->ops = (uint8_t *)r->lock_metrics;
    for (size_t at = 0; at < q->names_len; at += name.name_len + 1) {
        name.name = q->names + at;
        name.name_len = strnlen(name.name, q->names_len - at);
        add_lock_once(r->lock_metrics, &name);
    }
    r->command.env_id = name.env_id;
    r->consistency = SERVICE_LINEARIZABLE;
    exchange_prepare(x, SERVICE_LOCK_METRICS);
}

/* --- The response ---------------------------------------------------------------------------- */

/* Leaves the list of labels open. */
static void begin_lock_sample(struct buf *out, const char *gauge, const struct entry *name)
{
    buf_put_string(out, gauge);
    buf_put_string(out, "{env_id=\"");
    buf_put_decimal(out, name->env_id);
    buf_put_string(out, "\",lock=\"");
    metrics_put_label_value(out, name->name, name->name_len);
    buf_put_char(out, '"');
}

/* Returns false if the lock has no sample. */
typedef bool (*lock_sample_cb)(const struct service_lock_count *count, uint64_t *ret_value);

static bool sample_held(const struct service_lock_count *count, uint64_t *ret_value)
{
    *ret_value = count->is_held;
    return true;
}

/* The rivals of a plain entry need not queue, so 0 would be a guess. */
static bool sample_standbys(const struct service_lock_count *count, uint64_t *ret_value)
{
    *ret_value = count->standbys;
    return !count->is_plain || count->standbys > 0;
}

static bool sample_holder(const struct service_lock_count *count, uint64_t *ret_value)
{
    *ret_value = count->holder;
    return count->is_held;
}

static bool sample_moved(const struct service_lock_count *count, uint64_t *ret_value)
{
    *ret_value = count->moved;
    return true;
}

/* Alerts compare the two times. So if both are in one second, the earlier gets the second
 * before. */
static uint64_t to_ordered_seconds(uint64_t own_ms, uint64_t other_ms)
{
    const uint64_t seconds = own_ms / 1000;

    if (seconds > 0 && own_ms < other_ms && seconds == other_ms / 1000) {
        return seconds - 1;
    }
    return seconds;
}

static bool sample_success(const struct service_lock_count *count, uint64_t *ret_value)
{
    *ret_value = to_ordered_seconds(count->last_success_ms, count->last_failure_ms);
    return true;
}

static bool sample_failure(const struct service_lock_count *count, uint64_t *ret_value)
{
    *ret_value = to_ordered_seconds(count->last_failure_ms, count->last_success_ms);
    return true;
}

static bool sample_paused(const struct service_lock_count *count, uint64_t *ret_value)
{
    *ret_value = count->condition == SERVICE_CONDITION_PAUSED;
    return true;
}

static void put_lock_gauge(struct exchange *x, const char *gauge, const char *help,
                           lock_sample_cb sample)
{
    const struct service_lock_metrics *lock_metrics = x->request.lock_metrics;
    struct buf *out = &x->out;

    metrics_put_head(out, gauge, "gauge", help);
    for (unsigned i = 0; i < lock_metrics->count; i++) {
        uint64_t value;

        if (!sample(&lock_metrics->at[i], &value)) {
            continue;
        }
        begin_lock_sample(out, gauge, &lock_metrics->at[i].name);
        buf_put_string(out, "} ");
        buf_put_decimal(out, value);
        buf_put_char(out, '\n');
    }
}

static void put_conditions(struct buf *out, const struct service_lock_metrics *lock_metrics)
{
    static const char gauge[] = "callsign_lock_condition";

    metrics_put_head(out, gauge, "gauge", "1 for the present condition of a singleton.");
    for (unsigned i = 0; i < lock_metrics->count; i++) {
        const struct service_lock_count *count = &lock_metrics->at[i];

        if (count->has_record) {
            begin_lock_sample(out, gauge, &count->name);
            buf_printf(out, ",condition=\"%s\"} 1\n", holder_condition_name(count->condition));
        }
    }
}

void api_locks_metrics_answer(struct exchange *x)
{
    x->no_cache = true;
    if (!exchange_has_succeeded(x)) {
        return;
    }
    put_lock_gauge(x, "callsign_lock_held", "1 if a process holds the name under a lease.",
                   sample_held);
    put_lock_gauge(x, "callsign_lock_standbys", "Connected processes that wait for the lock.",
                   sample_standbys);
    put_lock_gauge(x, "callsign_lock_holder", "A number that changes with the holder.",
                   sample_holder);
    put_lock_gauge(x, "callsign_lock_moved", "A number that changes with each move.", sample_moved);
    put_lock_gauge(x, "callsign_lock_last_success_timestamp_seconds",
                   "When a holder last ended with success, or 0.", sample_success);
    put_lock_gauge(x, "callsign_lock_last_failure_timestamp_seconds",
                   "When a holder last failed or went silent, or 0.", sample_failure);
    put_lock_gauge(x, "callsign_lock_paused",
                   "1 if the name is paused, and its holder has stopped.", sample_paused);
    put_conditions(&x->out, x->request.lock_metrics);
    if (x->request.lock_metrics->is_frozen) {
        metrics_put_head(&x->out, "callsign_locks_frozen", "gauge",
                         "1 while the cluster cannot commit, so that a holder may be dead.");
        buf_put_string(&x->out, "callsign_locks_frozen 1\n");
    }
    exchange_reply(x, MHD_HTTP_OK, METRICS_CONTENT_TYPE);
}
