#include "consul/services/check_runner.h"

#include "consul/services/check_probe.h"
#include "consul/task/monitor.h"

bool check_runner_record(struct checkup *c, enum checkup_status status, const char *output,
                         uint64_t now_ms)
{
    bool has_changed = checkup_update(c, status, output, now_ms);

    /* A new check is already critical, so its first failure changes no status. */
    if (status != CHECKUP_PASSING && (has_changed || !c->state.has_failed)) {
        monitor_note(MONITOR_CHECK_FAILED, "check=%s service=%s status=%s why=%s", LOG_Q(c->id),
                     LOG_Q(c->service_id), checkup_summarize(c).status, LOG_Q(c->state.output));
    } else if (status == CHECKUP_PASSING && c->state.has_failed) {
        monitor_note(MONITOR_CHECK_PASSED, "check=%s service=%s", LOG_Q(c->id),
                     LOG_Q(c->service_id));
    }
    c->state.has_failed = status != CHECKUP_PASSING;
    return has_changed;
}

/* Returns the check of which `probe` is a run, or NULL if it was removed or replaced. */
static struct checkup *check_of(const struct service_table *table, const struct check_probe *probe)
{
    for (size_t i = 0; i < table->checks_count; i++) {
        if (table->checks[i].state.probe == probe) {
            return &table->checks[i];
        }
    }
    return NULL;
}

/* `result` may be NULL. Returns whether the status has changed. */
static bool record_result(struct checkup *c, const struct check_result *result, uint64_t now_ms)
{
    if (result == NULL) {
        return false;
    }
    return check_runner_record(c, result->status, result->output, now_ms);
}

static bool collect_results(struct check_runner *r, const struct service_table *table,
                            uint64_t now_ms)
{
    bool has_changed = false;
    size_t running = 0;

    for (size_t i = 0; i < r->probes_count; i++) {
        struct check_probe *probe = r->probes[i];
        const bool has_ended = check_probe_has_ended(probe);
        struct checkup *c = check_of(table, probe);

        if (c == NULL) {
            check_probe_cancel(probe);
        } else if (has_ended) {
            has_changed |= record_result(c, check_probe_result(probe), now_ms);
            c->state.probe = NULL;
        }
        if (has_ended) {
            check_probe_free(probe);
        } else {
            r->probes[running++] = probe;
        }
    }
    r->probes_count = running;
    return has_changed;
}

static bool run_due_check(struct check_runner *r, struct checkup *c, uint64_t now_ms)
{
    struct check_probe *probe;

    if (c->kind == CHECKUP_MAINTENANCE) {
        return false;
    }
    if (c->kind == CHECKUP_TTL) {
        return check_runner_record(c, CHECKUP_CRITICAL, "TTL expired", now_ms);
    }
    /* A check has one probe at a time, so that a silent name server does not pile up threads. */
    if (c->state.probe != NULL) {
        return record_result(c, check_probe_expire(c->state.probe, now_ms), now_ms);
    }
    if (r->probes_count == SERVICE_TABLE_CHECKS_MAX) {
        return false;
    }
    probe = check_probe_new(c, &r->guard);
    if (probe == NULL) {
        return check_runner_record(c, CHECKUP_CRITICAL, "The gateway lacks memory or threads",
                                   now_ms);
    }
    r->probes[r->probes_count++] = probe;
    c->state.probe = probe;
    return false;
}

bool check_runner_step(struct check_runner *r, const struct service_table *table, uint64_t now_ms)
{
    bool has_changed = collect_results(r, table, now_ms);

    for (size_t i = 0; i < table->checks_count; i++) {
        if (table->checks[i].state.due_ms <= now_ms) {
            has_changed |= run_due_check(r, &table->checks[i], now_ms);
        }
    }
    return has_changed;
}

void check_runner_fini(struct check_runner *r)
{
    for (size_t i = 0; i < r->probes_count; i++) {
        check_probe_cancel(r->probes[i]);
    }
    for (size_t i = 0; i < r->probes_count; i++) {
        check_probe_free(r->probes[i]);
    }
}
