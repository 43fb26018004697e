#include "command/singletons/move_facts.h"

#include <sys/param.h>

static enum move_end read_end(const struct json_doc *doc, unsigned row)
{
    if (json_doc_equals(doc, row, "cause", "moved")) {
        return MOVE_END_MOVED;
    }
    if (json_doc_equals(doc, row, "cause", "paused")) {
        return MOVE_END_PAUSED;
    }
    if (json_doc_has(doc, row, "cause") || json_doc_has(doc, row, "finished")) {
        return MOVE_END_OTHER;
    }
    return MOVE_END_NONE;
}

void move_facts_read_row(const struct json_doc *doc, unsigned row, struct move_holder *ret_row)
{
    *ret_row = (struct move_holder){
        .token = json_doc_number(doc, row, "token"),
        .node_id = json_doc_number(doc, row, "node_id"),
        .has_host = json_doc_has(doc, row, "host"),
        .work = cli_read_work(doc, row),
        .end = read_end(doc, row),
        .is_checked = json_doc_flag(doc, row, "checked"),
        .is_bad = json_doc_flag(doc, row, "bad"),
        .has_succeeded = json_doc_equals(doc, row, "outcome", "succeeded"),
        .has_passed_lock = json_doc_has(doc, row, "passes"),
        .start_ms = cli_read_time_ms(doc, row, "start"),
        .working_since_ms = cli_read_time_ms(doc, row, "working_since"),
    };
    cli_read_host(doc, row, ret_row->host);
    ret_row->has_gap = json_doc_u64(doc, row, "gap_ms", &ret_row->gap_ms);
    (void)json_doc_string(doc, row, "summary", ret_row->summary, sizeof(ret_row->summary));
}

static void read_standbys(const struct json_doc *doc, unsigned list, struct move_item *item)
{
    unsigned i = json_doc_first(doc, list);

    while (i != JSON_DOC_NONE && item->standbys_listed < MOVE_STANDBYS_LISTED) {
        struct move_standby *standby = &item->standbys[item->standbys_listed];

        standby->node_id = json_doc_number(doc, i, "node_id");
        cli_read_host(doc, i, standby->host);
        standby->has_host = json_doc_has(doc, i, "host");
        standby->is_connected = json_doc_flag(doc, i, "connected");
        standby->is_drained = json_doc_flag(doc, i, "drained");
        item->standbys_listed++;
        i = json_doc_after(doc, list, i);
    }
}

void move_facts_read_item(const struct json_doc *doc, unsigned item, struct move_item *ret_item)
{
    *ret_item = (struct move_item){
        .env_id = json_doc_number(doc, item, "env_id"),
        .now_ms = cli_read_time_ms(doc, 0, "now"),
        .condition = cli_read_condition(doc, item),
        .is_service = json_doc_equals(doc, item, "kind", "service"),
        .is_job = json_doc_equals(doc, item, "kind", "job") || json_doc_flag(doc, item, "nested"),
        .is_nested = json_doc_flag(doc, item, "nested"),
        .is_recorded = !json_doc_flag(doc, item, "unrecorded"),
        .standby_count = json_doc_number(doc, item, "standby_count"),
        .drained_count = json_doc_number(doc, item, "drained_count"),
    };
    (void)json_doc_string(doc, item, "name", ret_item->name, sizeof(ret_item->name));
    ret_item->is_paused = cli_describe_pause(doc, item, ret_item->pause);
    move_facts_read_row(doc, json_doc_member(doc, item, "holder"), &ret_item->holder);
    move_facts_read_row(doc, json_doc_member(doc, item, "last_end"), &ret_item->last_end);
    cli_read_host(doc, json_doc_member(doc, item, "moving_to"), ret_item->moving_to);
    read_standbys(doc, json_doc_member(doc, item, "standbys"), ret_item);
}

bool move_facts_find_row(const struct json_doc *history, uint64_t token_min,
                         struct move_holder *ret_row)
{
    const unsigned list = json_doc_member(history, 0, "holders");

    for (unsigned i = json_doc_first(history, list); i != JSON_DOC_NONE;
         i = json_doc_after(history, list, i)) {
        if (json_doc_number(history, i, "token") >= token_min) {
            move_facts_read_row(history, i, ret_row);
            return true;
        }
    }
    return false;
}

int64_t move_facts_find_request(const struct json_doc *history, int64_t until_ms)
{
    const unsigned list = json_doc_member(history, 0, "operations");
    int64_t found_ms = 0;

    for (unsigned i = json_doc_first(history, list); i != JSON_DOC_NONE;
         i = json_doc_after(history, list, i)) {
        const int64_t time_ms = cli_read_time_ms(history, i, "time");

        if (json_doc_equals(history, i, "operation", "move") && time_ms <= until_ms) {
            found_ms = time_ms;
        }
    }
    return found_ms;
}

void move_facts_update_lease(struct move_lease *lease, const struct json_doc *doc)
{
    const unsigned attributes = json_doc_member(doc, 0, "attributes");
    const uint64_t ttl_ms = json_doc_number(doc, 0, "ttl_ms");
    uint64_t left_ms;

    lease->state = MOVE_LEASE_UNKNOWN;
    if (!json_doc_equals(doc, 0, "state", "up")) {
        return;
    }
    lease->is_service = json_doc_equals(doc, attributes, "callsign.role", "service");
    lease->is_shared = !json_doc_has(doc, attributes, "callsign.role") &&
                       !json_doc_has(doc, attributes, "callsign.start") &&
                       !json_doc_has(doc, attributes, "callsign.lead");
    lease->lacks_role = !json_doc_has(doc, attributes, "callsign.role") &&
                        json_doc_has(doc, attributes, "callsign.lead");
    if (json_doc_u64(doc, 0, "lease_left_ms", &left_ms)) {
        lease->state = MOVE_LEASE_UP;
        lease->interval_ms = ttl_ms / MOVE_HEARTBEATS_PER_TTL;
        lease->silent_ms = ttl_ms - MIN(left_ms, ttl_ms);
    }
}

bool move_facts_is_overdue(const struct move_lease *lease)
{
    return lease->state == MOVE_LEASE_UP && lease->silent_ms > lease->interval_ms;
}

bool move_facts_is_running(const struct move_item *item)
{
    return item->holder.token != 0 && item->condition != CLI_CONDITION_STOPPING;
}

const struct move_holder *move_facts_newest_holder(const struct move_item *item)
{
    if (item->holder.token != 0) {
        return &item->holder;
    }
    return &item->last_end;
}
