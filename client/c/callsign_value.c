/* Reads, sets and removes one value. */
#include <string.h>

#include "client/c/call.h"
#include "client/c/cluster_switch.h"
#include "client/c/value_doc.h"
#include "client/callsign.h"

enum { RESERVED_N = 4 };

static void put_key(struct text_buf *target, const char *key, uint64_t env_id)
{
    call_put_text(target, "/api/values?key=", key);
    call_put_number(target, "&env_id=", env_id);
}

/* Any bytes can be a value, so only the headers tell it from the page of a gateway. */
static bool take_value(struct call *call, const void *data)
{
    const struct channel_answer *from = call->from;

    (void)data;
    return from->etag != 0 && from->body.len <= CALLSIGN_VALUE_MAX && !from->is_encoded &&
           channel_is_type(call->channel, "application/octet-stream");
}

enum callsign_result callsign_value_get(struct callsign *c, const struct callsign_value_get *get,
                                        struct callsign_value *ret_value,
                                        struct callsign_answer *ret_answer)
{
    struct call call;

    if (!call_check(c, ret_answer, get->reserved, RESERVED_N) ||
        !call_check_name(ret_answer, get->key)) {
        return ret_answer->result;
    }
    if (!call_begin(&call, c, get->timeout_ms, ret_answer)) {
        return ret_answer->result;
    }
    put_key(call.target, get->key, get->env_id);
    call_put_consistency(call.target, get->consistency, get->at_least);
    call_put_mark(&call, get->mark);
    call.is_raw = true;
    if (call_send(&call, "GET", TRANSPORT_READ, take_value, NULL) == CALLSIGN_DONE) {
        ret_value->revision = call.from->etag;
        ret_value->size = call.from->body.len;
        memcpy(ret_value->bytes, text_string(&call.from->body), ret_value->size + 1);
    }
    return call_end(&call);
}

static bool check_change(const struct callsign *c, const struct callsign_value_change *change,
                         struct callsign_answer *a)
{
    if (!call_check(c, a, change->reserved, RESERVED_N) || !call_check_name(a, change->key)) {
        return false;
    }
    if (change->size > CALLSIGN_VALUE_MAX) {
        (void)call_finish(a, CALLSIGN_INVALID, "body_too_large", "a value has up to 32768 bytes");
        return false;
    }
    if (change->if_absent && change->has_if_revision) {
        (void)call_finish(a, CALLSIGN_INVALID, "bad_request",
                          "if_absent and has_if_revision exclude each other");
        return false;
    }
    /* A token without the name of its lock must not give an unguarded write. */
    if (change->lock != NULL || change->token != 0) {
        return call_check_name(a, change->lock);
    }
    return true;
}

static bool take_change(struct call *call, const void *data)
{
    const struct callsign_value_change *change = data;
    char key[CALLSIGN_NAME_MAX + 1];

    call->answer->created = call->from->status == 201;
    return json_doc_string(&call->from->doc, 0, "key", key, sizeof(key)) &&
           strcmp(key, change->key) == 0;
}

static enum callsign_result change_value(struct callsign *c,
                                         const struct callsign_value_change *change, bool sets,
                                         struct callsign_answer *a)
{
    struct call call;

    if (!check_change(c, change, a) || !call_begin(&call, c, change->timeout_ms, a)) {
        return a->result;
    }
    put_key(call.target, change->key, change->env_id);
    if (change->lock != NULL) {
        const struct switch_listener_grant guard = {change->env_id, change->lock, change->token};

        if (!cluster_switch_check_guard(c, &guard, a)) {
            return call_end(&call);
        }
        call_put_text(call.target, "&lock=", change->lock);
        call_put_number(call.target, "&token=", change->token);
        call.request.is_ordered = true;
    }
    if (change->if_absent) {
        call.request.http.condition = "If-None-Match: *";
    } else if (change->has_if_revision) {
        call_if_match(&call, change->if_revision);
    }
    if (sets) {
        call.request.http.value = change->size > 0 ? change->bytes : "";
        call.request.http.value_size = change->size;
    }
    if (call_send(&call, sets ? "PUT" : "DELETE", TRANSPORT_KEYED, take_change, change) ==
            CALLSIGN_DONE &&
        sets) {
        a->has_revision = json_doc_u64(&call.from->doc, 0, "revision", &a->revision);
    }
    return call_end(&call);
}

enum callsign_result callsign_value_set(struct callsign *c,
                                        const struct callsign_value_change *change,
                                        struct callsign_answer *ret_answer)
{
    return change_value(c, change, true, ret_answer);
}

enum callsign_result callsign_value_remove(struct callsign *c,
                                           const struct callsign_value_change *change,
                                           struct callsign_answer *ret_answer)
{
    return change_value(c, change, false, ret_answer);
}
