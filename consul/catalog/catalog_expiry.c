#include "consul/catalog/catalog_expiry.h"

#include <stdlib.h>
#include <string.h>
#include <sys/param.h>

#include "base/clock.h"
#include "consul/catalog/catalog_entry.h"
#include "consul/catalog/catalog_store.h"
#include "consul/store/plan.h"
#include "consul/store/records.h"
#include "consul/store/store.h"
#include "consul/task/monitor.h"
#include "consul/task/task.h"

enum {
    KEPT_MS = 72 * 3600 * 1000, /* as Consul's reconnect_timeout */
    QUOTA_PERCENT_MAX = 90,
    METRICS_BYTES_MAX = 4 << 20,
};

struct catalog_expiry {
    struct task *task;
    struct records_list live; /* the keys of the live entries, and of their metadata */
    struct records_list kept; /* the keys of their copies, which outlast a gateway */
    bool is_quota_short;
};

static bool on_metrics(void *data, const char *bytes, size_t size)
{
    if (bytes == NULL) {
        text_clear(data);
    } else {
        text_put(data, bytes, size);
    }
    return true;
}

static uint64_t number_after(const struct text_buf *text, const char *label)
{
    const char *found = strstr(text_string(text), label);

    return found != NULL ? strtoull(found + strlen(label), NULL, 10) : 0;
}

/* Whether the values take more than QUOTA_PERCENT_MAX of their quota; false if that is unknown. */
static bool is_quota_short(struct task *t)
{
    struct callsign_answer answer;
    struct text_buf metrics;
    uint64_t used, quota;

    if (store_enter(t) == 0) {
        return false;
    }
    text_init(&metrics, METRICS_BYTES_MAX);
    callsign_fetch(t->store->client, "/metrics", on_metrics, &metrics, &answer);
    store_leave(t, NULL);
    used = number_after(&metrics, "\ncallsign_values_bytes ");
    quota = number_after(&metrics, "\ncallsign_values_max_bytes ");
    text_fini(&metrics);
    return answer.result == CALLSIGN_DONE && quota != 0 && used > quota / 100 * QUOTA_PERCENT_MAX;
}

/* Reads the copies whose live entry is absent. */
static bool read_abandoned(struct catalog_expiry *x, struct records_list *ret_copies)
{
    const char **keys = task_alloc(x->task, x->kept.count * sizeof *keys);
    struct records_query query = {.kind = RECORDS_VALUES, .keys = keys};

    for (size_t i = 0; i < x->kept.count; i++) {
        const struct records_item *copy = &x->kept.items[i];
        const struct records_item *entry =
            records_find(&x->live, catalog_entry_live_key(x->task, copy->key));

        if (entry == NULL) {
            keys[query.count++] = copy->key;
        }
    }
    return records_read_all(x->task, &query, ret_copies);
}

/* Returns why the copy must go, or NULL. A death in the future counts like one in the past, so
 * that a wrong clock cannot keep an entry forever. */
static const char *judge_age(const struct pair *copy)
{
    const uint64_t now_ms = clock_wall_ms();
    const char *why = NULL;
    struct catalog_entry e;
    struct task parser;

    task_init(&parser, NULL);
    if (!catalog_entry_parse(&parser, copy, &e)) {
        why = parser.status == 500 ? "damaged" : NULL;
    } else if (e.died_wall_ms != 0) {
        const uint64_t age_ms = MAX(now_ms, e.died_wall_ms) - MIN(now_ms, e.died_wall_ms);

        if (age_ms >= KEPT_MS || (e.deregister_ms != 0 && age_ms >= e.deregister_ms)) {
            why = "expired";
        }
    }
    task_fini(&parser);
    return why;
}

static void expire_copy(const struct catalog_expiry *x, const struct records_item *copy)
{
    struct task *t = x->task;
    const struct pair p = {
        .key = catalog_entry_live_key(t, copy->key), .bytes = copy->bytes, .size = copy->size};
    const char *node = catalog_entry_node(t, p.key);
    const char *why = judge_age(&p);
    struct plan_batch plan = {.task = t};
    struct callsign_op *op = plan_check(&plan, copy->key, copy->revision);

    if (x->is_quota_short) {
        why = "quota";
    }
    if (why != NULL) {
        plan_write(op, NULL, 0);
    } else if (!catalog_entry_has_death(copy->bytes)) {
        plan_write_string(op, catalog_entry_add_death(t, copy->bytes, clock_wall_ms()));
        plan_check(&plan, p.key, 0);
    } else {
        return;
    }
    if (plan_send(&plan) == PLAN_APPLIED && why != NULL) {
        monitor_note(MONITOR_INSTANCE_REMOVED, "node=%s entry=%s why=%s", LOG_Q(node),
                     LOG_Q(p.key + strlen(PAIR_HIDDEN)), why);
    }
}

bool catalog_expiry_run(struct task *t)
{
    struct catalog_expiry x = {.task = t};
    struct records_list copies;

    if (!catalog_store_outline(t, CATALOG_KEPT_PREFIX, &x.kept) ||
        !catalog_store_outline(t, CATALOG_ROOT, &x.live)) {
        return true;
    }
    if (!read_abandoned(&x, &copies) || copies.count == 0) {
        return t->failed;
    }
    x.is_quota_short = is_quota_short(t);
    task_extend(t);

    /* The next run continues if the time is over. A copy that was just written has a gateway. */
    for (size_t i = 0; i < copies.count && clock_now_ms() + TASK_TIMEOUT_MS / 2 < t->deadline_ms;
         i++) {
        if (copies.items[i].revision <= x.kept.first_revision) {
            expire_copy(&x, &copies.items[i]);
        }
    }
    return true;
}
