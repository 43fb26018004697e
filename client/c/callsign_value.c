/* Reads, sets and removes one value, and lists values. */
#include <string.h>

#include "client/c/call.h"
#include "client/c/value_doc.h"
#include "client/callsign.h"

enum {
    CURSOR_MAX = 2 * CALLSIGN_NAME_MAX + 8, /* a key and some numbers, in base64 */
    RESERVED_N = 4,
    LIST_RESERVED_N = 2,
};

static void put_key(struct text_buf *target, const char *key, uint64_t env_id)
{
    call_put_text(target, "/api/values?key=", key);
    call_put_number(target, "&env_id=", env_id);
}

/* Like call_end(), and explains the response of replicas that have no values. */
static enum callsign_result end_value_call(struct call *call)
{
    call_explain_missing_route(call, VALUE_DOC_UNSUPPORTED);
    return call_end(call);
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
    return end_value_call(&call);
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
    return end_value_call(&call);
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

/* --- Lists --------------------------------------------------------------------------- */

/* The position in a list of values. */
struct value_place {
    char cursor[CURSOR_MAX];          /* of the next page; "" before the first and after the last */
    char last[CALLSIGN_NAME_MAX + 1]; /* the last key so far; "": none */
};

struct value_page {
    uint64_t env_id;
    const char *prefix;
    struct value_place start;
    struct value_place *end; /* set by take_value_page() */
};

/* Checks a page before its values are visited. The keys must rise, and only the last page may be
 * empty, so that a faulty server cannot cause an endless list. */
static bool take_value_page(struct call *call, const void *data)
{
    const struct value_page *page = data;
    const struct json_doc *doc = &call->from->doc;
    const unsigned values = json_doc_member(doc, 0, "values");
    const unsigned first = json_doc_first(doc, values);
    struct value_place *end = page->end;
    char key[CALLSIGN_NAME_MAX + 1];

    if (values == JSON_DOC_NONE || doc->nodes[values].type != JSON_TYPE_ARRAY ||
        !call->from->has_revision) {
        return false;
    }
    *end = page->start;
    for (unsigned i = first; i != JSON_DOC_NONE; i = json_doc_after(doc, values, i)) {
        if (!value_doc_read_key(doc, i, page->env_id, key)) {
            return false;
        }
        if (strcmp(key, end->last) <= 0 || strncmp(key, page->prefix, strlen(page->prefix)) != 0) {
            return false;
        }
        memcpy(end->last, key, strlen(key) + 1);
    }
    end->cursor[0] = '\0';
    if (json_doc_member(doc, 0, "next") == JSON_DOC_NONE) {
        return true;
    }
    return first != JSON_DOC_NONE && json_doc_string(doc, 0, "next", end->cursor, CURSOR_MAX);
}

static void put_value_page(struct text_buf *target, const struct callsign_value_list *list,
                           const struct value_page *page)
{
    call_put_number(target, "/api/values?limit=1000&env_id=", list->env_id);
    call_put_text(target, "&prefix=", page->prefix);
    if (list->keys_only) {
        text_put_string(target, "&keys_only=true");
    }
    if (page->start.cursor[0] != '\0') {
        call_put_text(target, "&cursor=", page->start.cursor);
    }
    call_put_consistency(target, list->consistency, list->at_least);
}

enum callsign_result callsign_value_list(struct callsign *c, const struct callsign_value_list *list,
                                         callsign_value_cb visit, void *data,
                                         struct callsign_answer *ret_answer)
{
    struct value_place end = {.cursor = ""};
    struct value_page page = {.env_id = list->env_id, .prefix = "", .end = &end};
    struct call call;
    bool more;

    if (!call_check(c, ret_answer, list->reserved, LIST_RESERVED_N)) {
        return ret_answer->result;
    }
    if (list->prefix != NULL) {
        page.prefix = list->prefix;
    }
    if (page.prefix[0] != '\0' && !call_check_name(ret_answer, page.prefix)) {
        return ret_answer->result;
    }
    do {
        if (!call_begin(&call, c, list->timeout_ms, ret_answer)) {
            break;
        }
        page.start = end;
        put_value_page(call.target, list, &page);
        more = false;
        if (call_send(&call, "GET", TRANSPORT_READ, take_value_page, &page) == CALLSIGN_DONE) {
            more = value_doc_visit(&call, list->keys_only, visit, data);
        }
        (void)end_value_call(&call);
    } while (more && end.cursor[0] != '\0');
    return ret_answer->result;
}
