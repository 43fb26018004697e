#include "command/singletons/move_plan.h"

#include <limits.h>
#include <string.h>

/* --- Verdicts --------------------------------------------------------------------------------- */

/* The record does not say whether a kind is inherited, but the lease of `run` or `lead` does. In
 * any other case the kind is believed, because a job that is stopped runs twice. */
bool move_plan_is_job(const struct move_item *item, const struct move_lease *lease)
{
    return item->is_nested || (item->is_job && !lease->lacks_role);
}

bool move_plan_accepts_host(const struct move_terms *terms, const char *host)
{
    if (terms->to != NULL) {
        return strcmp(host, terms->to) == 0;
    }
    return terms->from == NULL || strcmp(host, terms->from) != 0;
}

/* A standby that the response does not list may be on a wanted host. */
static bool has_cover(const struct move_item *item, const struct move_terms *terms)
{
    uint64_t known = item->drained_count;

    for (unsigned i = 0; i < item->standbys_listed; i++) {
        const struct move_standby *standby = &item->standbys[i];

        if (standby->is_drained) {
            continue;
        }
        if (standby->is_connected && move_plan_accepts_host(terms, standby->host)) {
            return true;
        }
        known++;
    }
    return item->standby_count > known;
}

bool move_plan_has_only_standby_on(const struct move_item *item, const char *from)
{
    const struct move_terms anywhere = {.from = from};

    if (item->is_paused || has_cover(item, &anywhere)) {
        return false;
    }
    for (unsigned i = 0; i < item->standbys_listed; i++) {
        if (item->standbys[i].is_connected && strcmp(item->standbys[i].host, from) == 0) {
            return true;
        }
    }
    return false;
}

static bool is_stranded(const struct move_item *item, const char *from)
{
    const bool needs_host =
        item->condition == CLI_CONDITION_DOWN || item->holder.end == MOVE_END_MOVED;

    return needs_host && move_plan_has_only_standby_on(item, from);
}

enum move_verdict move_plan_judge(const struct move_item *item, const struct move_terms *terms,
                                  bool is_job)
{
    const bool is_stopping = item->condition == CLI_CONDITION_STOPPING;

    if (strcmp(item->holder.host, terms->from) != 0) {
        if (terms->is_drain && is_stranded(item, terms->from)) {
            return MOVE_VERDICT_STRANDED;
        }
        return MOVE_VERDICT_ABSENT;
    }
    if (item->condition == CLI_CONDITION_HOLDING) {
        return MOVE_VERDICT_HOLD;
    }
    if (item->is_paused) {
        return MOVE_VERDICT_STOPPING;
    }
    if (is_job) {
        return is_stopping ? MOVE_VERDICT_STOPPING : MOVE_VERDICT_JOB;
    }
    if (!has_cover(item, terms)) {
        return is_stopping ? MOVE_VERDICT_STOPPING : MOVE_VERDICT_UNCOVERED;
    }
    if (terms->is_drain && item->condition == CLI_CONDITION_STARTING) {
        return MOVE_VERDICT_STARTING;
    }
    return MOVE_VERDICT_MOVE;
}

/* --- The history ------------------------------------------------------------------------------ */

/* A holder without reports is taken to have worked, unless it has failed. */
static bool has_worked(const struct move_holder *row)
{
    return row->work == CLI_WORK_WORKED || (row->work == CLI_WORK_UNKNOWN && !row->is_bad);
}

bool move_plan_is_unfinished(const struct json_doc *history, const char *host)
{
    const unsigned list = json_doc_member(history, 0, "holders");
    bool is_unfinished = false;

    for (unsigned i = json_doc_first(history, list); i != JSON_DOC_NONE;
         i = json_doc_after(history, list, i)) {
        struct move_holder row;

        move_facts_read_row(history, i, &row);
        if (row.end == MOVE_END_MOVED && strcmp(row.host, host) == 0) {
            is_unfinished = true;
        } else if (row.end != MOVE_END_NONE && has_worked(&row)) {
            is_unfinished = false;
        }
    }
    return is_unfinished;
}

bool move_plan_is_only_on(const struct json_doc *history, const char *host)
{
    const unsigned list = json_doc_member(history, 0, "holders");
    const unsigned first = json_doc_first(history, list);

    for (unsigned i = first; i != JSON_DOC_NONE; i = json_doc_after(history, list, i)) {
        if (!json_doc_equals(history, i, "host", host) ||
            json_doc_flag(history, i, "several_hosts")) {
            return false;
        }
    }
    return first != JSON_DOC_NONE;
}

/* --- Loads ------------------------------------------------------------------------------------ */

/* Returns loads->count if the host has no service. */
static unsigned find_load(const struct move_loads *loads, const char *host)
{
    unsigned i = 0;

    while (i < loads->count && strcmp(loads->hosts[i].host, host) != 0) {
        i++;
    }
    return i;
}

void move_plan_count_host(struct move_loads *loads, const char *host)
{
    const unsigned i = find_load(loads, host);

    if (i == MOVE_HOSTS_MAX) {
        return;
    }
    if (i == loads->count) {
        (void)snprintf(loads->hosts[i].host, CLI_HOST_BYTES, "%s", host);
        loads->hosts[i].services = 0;
        loads->count++;
    }
    loads->hosts[i].services++;
}

void move_plan_count_item(struct move_loads *loads, const struct move_item *item)
{
    if (item->is_job || item->is_paused) {
        return;
    }
    if (item->moving_to[0] != '\0') {
        move_plan_count_host(loads, item->moving_to);
    } else if (item->holder.has_host) {
        move_plan_count_host(loads, item->holder.host);
    }
}

static unsigned weigh_host(const struct move_loads *loads, const char *host)
{
    const unsigned i = find_load(loads, host);

    if (host[0] == '\0') {
        return UINT_MAX; /* it may be the host that is being emptied */
    }
    return i < loads->count ? loads->hosts[i].services : 0;
}

void move_plan_sort(struct move_candidates *c, const struct move_loads *loads)
{
    for (unsigned i = 1; i < c->count; i++) {
        const struct move_candidate taken = c->standbys[i];
        const unsigned weight = weigh_host(loads, taken.host);
        unsigned place = i;

        while (place > 0 && weigh_host(loads, c->standbys[place - 1].host) > weight) {
            c->standbys[place] = c->standbys[place - 1];
            place--;
        }
        c->standbys[place] = taken;
    }
}
