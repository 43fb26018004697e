#include "http/change.h"

#include <string.h>

#include "base/buf.h"
#include "http/entry.h"
#include "http/holder.h"
#include "http/json.h"
#include "http/value.h"
#include "raft_fsm/state/history.h"

void change_put_stamp(struct buf *out, const struct history_stamp *stamp)
{
    static const char *const causes[] = {[HISTORY_BY_REQUEST] = "request",
                                         [HISTORY_BY_EXPIRY] = "lease_expired",
                                         [HISTORY_BY_INCARNATION] = "new_incarnation",
                                         [HISTORY_BY_ENVIRONMENT] = "environment_removed",
                                         [HISTORY_BY_RESTORE] = "restore"};

    json_put_known_time(out, ",\"time\":", stamp->time_ms);
    buf_put_string(out, ",\"cause\":");
    json_put_string(out, causes[stamp->cause]);
    if (stamp->author_len > 0) {
        buf_put_string(out, ",\"by\":");
        json_put_text(out, stamp->author, stamp->author_len);
    }
}

void change_put_start(struct buf *out, const struct history_start *start)
{
    if (start->is_restore) {
        const struct history_stamp stamp = {.time_ms = start->time_ms,
                                            .cause = HISTORY_BY_RESTORE,
                                            .author = start->author,
                                            .author_len = strlen(start->author)};

        change_put_stamp(out, &stamp);
    } else {
        json_put_known_time(out, ",\"time\":", start->time_ms);
    }
}

const char *change_type(const struct history_change *c)
{
    static const char *const types[] = {[HISTORY_PUT] = "put",
                                        [HISTORY_REMOVE] = "remove",
                                        [HISTORY_NODE_DOWN] = "node_down",
                                        [HISTORY_NODE_UP] = "node_up",
                                        [HISTORY_NODE_CHANGED] = "node_changed",
                                        [HISTORY_SET] = "set",
                                        [HISTORY_UNSET] = "unset",
                                        [HISTORY_DRAIN] = "drain",
                                        [HISTORY_UNDRAIN] = "undrain"};

    if (c->kind == HISTORY_STEER) {
        return holder_action_name(c->action);
    }
    return types[c->kind];
}

/* Appends the beginning of the JSON object: the members that come before "revision". */
static void put_subject(struct buf *out, const struct history_change *c)
{
    if (c->kind == HISTORY_REMOVE || c->kind == HISTORY_STEER) {
        buf_put_string(out, "{\"name\":");
        json_put_text(out, c->entry.name, c->entry.name_len);
        json_put_number(out, ",\"env_id\":", c->entry.env_id);
        return;
    }
    json_put_number(out, "{\"node_id\":", c->node_id);
    if (c->kind == HISTORY_NODE_DOWN) {
        json_put_number(out, ",\"removed\":", c->names_removed);
    } else if (c->kind == HISTORY_NODE_CHANGED) {
        buf_put_string(out, ",\"address\":");
        json_put_text(out, c->entry.name, c->entry.name_len);
    }
}

/* This leaves out the bytes, because the audit log must not have them. */
static void put_value_change(struct buf *out, const struct history_change *c)
{
    const struct value v = {.env_id = c->entry.env_id,
                            .key = c->entry.name,
                            .key_len = c->entry.name_len,
                            .revision = c->revision};

    value_put_fields(out, &v);
    if (c->kind == HISTORY_SET) {
        json_put_number(out, ",\"size\":", c->value_size);
    }
}

static void put_drain_change(struct buf *out, const struct history_change *c)
{
    buf_put_string(out, "{\"host\":");
    json_put_text(out, c->entry.name, c->entry.name_len);
    json_put_known_time(out, ",\"until\":", c->until_ms);
    json_put_number(out, ",\"revision\":", c->revision);
    if (c->stamp.cause != HISTORY_BY_EXPIRY) {
        change_put_stamp(out, &c->stamp);
        return;
    }
    json_put_known_time(out, ",\"time\":", c->stamp.time_ms);
    buf_put_string(out, ",\"cause\":\"drain_expired\"");
}

void change_put(struct buf *out, const struct history_change *c)
{
    if (history_kind_drains(c->kind)) {
        put_drain_change(out, c);
        return;
    }
    if (c->kind == HISTORY_PUT) {
        entry_put_fields(out, &c->entry);
    } else if (history_is_of_value(c)) {
        put_value_change(out, c);
    } else {
        put_subject(out, c);
        json_put_number(out, ",\"revision\":", c->revision);
    }
    if (c->has_previous) {
        json_put_number(out, ",\"previous\":{\"node_id\":", c->previous.node_id);
        json_put_number(out, ",\"process_id\":", c->previous.process_id);
        json_put_number(out, ",\"revision\":", c->previous.revision);
        buf_put_char(out, '}');
    }
    change_put_stamp(out, &c->stamp);
}
