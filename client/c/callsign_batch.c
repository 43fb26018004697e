#include <stdio.h>
#include <string.h>

#include "base/utf8.h"
#include "client/c/base64.h"
#include "client/c/call.h"
#include "client/c/cluster_switch.h"
#include "client/c/local/local.h"
#include "client/callsign.h"

enum { OP_RESERVED_N = 1, BATCH_RESERVED_N = 3, RANGE_RESERVED_N = 3 };

static bool is_of_value(const struct callsign_op *op)
{
    return op->kind >= CALLSIGN_OP_SET && op->kind <= CALLSIGN_OP_CHECK;
}

static bool is_of_prefix(const struct callsign_op *op)
{
    return op->kind == CALLSIGN_OP_CHECK_PREFIX || op->kind == CALLSIGN_OP_UNSET_PREFIX;
}

static const struct callsign_range *range_of(const struct callsign_op *op)
{
    static const struct callsign_range zeros;

    return op->range != NULL ? op->range : &zeros;
}

/* Whether an optional string is UTF-8 of that length. */
static bool is_key_part(const char *text, size_t len_min, size_t len_max)
{
    size_t len;

    if (text == NULL) {
        return true;
    }
    len = strlen(text);
    return len >= len_min && len <= len_max && utf8_valid(text, len);
}

static bool is_range_well_formed(const struct callsign_op *op)
{
    const struct callsign_range *range = range_of(op);

    for (unsigned i = 0; i < RANGE_RESERVED_N; i++) {
        if (range->reserved[i] != 0) {
            return false;
        }
    }
    if (op->if_absent || op->has_if_revision || op->has_if_owner) {
        return false;
    }
    if (!is_key_part(range->from, 0, CALLSIGN_NAME_MAX)) {
        return false;
    }
    if (op->kind == CALLSIGN_OP_CHECK_PREFIX) {
        return range->keep_linked == NULL && range->limit == 0;
    }
    if (range->count != 0 || range->max_revision != 0) {
        return false;
    }
    return range->limit <= CALLSIGN_PREFIX_MAX &&
           is_key_part(range->keep_linked, 1, CALLSIGN_SEPARATOR_MAX);
}

static bool is_well_formed(const struct callsign_op *op, uint64_t incarnation)
{
    for (unsigned i = 0; i < OP_RESERVED_N; i++) {
        if (op->reserved[i] != 0) {
            return false;
        }
    }
    if (incarnation != 0 && op->kind != CALLSIGN_OP_PUT && !op->has_if_owner) {
        return false;
    }
    if (op->kind != CALLSIGN_OP_SET && (op->value != NULL || op->value_size != 0)) {
        return false;
    }
    if (op->range != NULL && !is_of_prefix(op)) {
        return false;
    }
    switch (op->kind) {
    case CALLSIGN_OP_UNSET:
    case CALLSIGN_OP_GUARD:
        return !op->has_if_owner && !op->if_absent;
    case CALLSIGN_OP_SET:
    case CALLSIGN_OP_CHECK:
    case CALLSIGN_OP_PUT:
        return !op->has_if_owner && !(op->if_absent && op->has_if_revision);
    case CALLSIGN_OP_REMOVE:
    case CALLSIGN_OP_GET:
        return !op->if_absent;
    case CALLSIGN_OP_CHECK_PREFIX:
    case CALLSIGN_OP_UNSET_PREFIX:
        return is_range_well_formed(op);
    }
    return false;
}

static bool check_op_name(struct callsign_answer *a, const struct callsign_op *op)
{
    if (is_of_prefix(op) && op->name != NULL && op->name[0] == '\0') {
        return true;
    }
    return call_check_name(a, op->name);
}

static bool has_valid_count(const struct callsign_batch *batch)
{
    if (batch->ops_count == CALLSIGN_BATCH_MAX + 1) {
        return batch->ops[0].kind == CALLSIGN_OP_GUARD;
    }
    return batch->ops_count >= 1 && batch->ops_count <= CALLSIGN_BATCH_MAX;
}

static bool check(const struct callsign *c, const struct callsign_batch *batch,
                  struct callsign_answer *a)
{
    if (!call_check(c, a, batch->reserved, BATCH_RESERVED_N)) {
        return false;
    }
    if (!has_valid_count(batch)) {
        (void)call_finish(a, CALLSIGN_INVALID, "bad_request",
                          "a batch must have 1 to 128 operations");
        return false;
    }
    for (size_t i = 0; i < batch->ops_count; i++) {
        char message[CALLSIGN_MESSAGE_MAX];

        if (!check_op_name(a, &batch->ops[i])) {
            return false;
        }
        if (!is_well_formed(&batch->ops[i], batch->incarnation)) {
            (void)snprintf(message, sizeof(message), "operation %zu does not take these conditions",
                           i);
            (void)call_finish(a, CALLSIGN_INVALID, "bad_request", message);
            return false;
        }
        if (batch->ops[i].value_size > CALLSIGN_VALUE_MAX) {
            (void)call_finish(a, CALLSIGN_INVALID, "body_too_large",
                              "a value has up to 32768 bytes");
            return false;
        }
        if (c->local != NULL && batch->ops[i].kind >= CALLSIGN_OP_SET) {
            (void)call_finish(a, CALLSIGN_INVALID, "bad_request",
                              "local mode has no values and no locks");
            return false;
        }
    }
    return true;
}

static void put_range(struct text_buf *body, const struct callsign_op *op)
{
    const struct callsign_range *range = range_of(op);

    if (range->from != NULL) {
        text_put_string(body, ",\"from\":");
        text_put_json(body, range->from);
    }
    if (op->kind == CALLSIGN_OP_CHECK_PREFIX) {
        call_put_number(body, ",\"count\":", range->count);
        call_put_number(body, ",\"max_revision\":", range->max_revision);
    }
    if (range->keep_linked != NULL) {
        text_put_string(body, ",\"keep_linked\":");
        text_put_json(body, range->keep_linked);
    }
    if (range->limit != 0) {
        call_put_number(body, ",\"limit\":", range->limit);
    }
}

static void put_op(struct text_buf *body, const struct callsign_op *op)
{
    static const char *const kinds[] = {[CALLSIGN_OP_PUT] = "put",
                                        [CALLSIGN_OP_REMOVE] = "remove",
                                        [CALLSIGN_OP_GET] = "get",
                                        [CALLSIGN_OP_SET] = "set",
                                        [CALLSIGN_OP_UNSET] = "unset",
                                        [CALLSIGN_OP_CHECK] = "check",
                                        [CALLSIGN_OP_GUARD] = "guard",
                                        [CALLSIGN_OP_CHECK_PREFIX] = "check_prefix",
                                        [CALLSIGN_OP_UNSET_PREFIX] = "unset_prefix"};

    text_put_string(body, "{\"op\":\"");
    text_put_string(body, kinds[op->kind]);
    if (is_of_prefix(op)) {
        text_put_string(body, "\",\"prefix\":");
    } else {
        text_put_string(body, is_of_value(op) ? "\",\"key\":" : "\",\"name\":");
    }
    text_put_json(body, op->name);
    call_put_number(body, ",\"env_id\":", op->env_id);
    put_range(body, op);
    if (op->kind == CALLSIGN_OP_PUT || op->has_if_owner) {
        call_put_number(body, ",\"node_id\":", op->node_id);
        call_put_number(body, ",\"process_id\":", op->process_id);
    }
    if (op->if_absent) {
        text_put_string(body, ",\"if_absent\":true");
    }
    if (op->kind == CALLSIGN_OP_SET) {
        text_put_string(body, ",\"value\":\"");
        base64_put(body, op->value, op->value_size);
        text_put_string(body, "\"");
    }
    if (op->kind == CALLSIGN_OP_GUARD) {
        call_put_number(body, ",\"token\":", op->if_revision);
    } else if (op->has_if_revision) {
        call_put_number(body, ",\"if_revision\":", op->if_revision);
    }
    text_put_string(body, "}");
}

/* Reads the result of `op`: an entry with its name, or "not found". */
static bool parse_result(const struct json_doc *doc, unsigned node, const struct callsign_op *op,
                         struct callsign_op_result *ret_result)
{
    struct callsign_op_result *r = ret_result;
    uint64_t status = 0;

    if (!json_doc_u64(doc, node, "status", &status)) {
        return false;
    }
    r->created = status == 201;
    r->has_entry = status != 404;
    if (status == 404) {
        r->result = CALLSIGN_NOT_FOUND;
        return op->kind != CALLSIGN_OP_PUT && !is_of_prefix(op);
    }
    r->result = CALLSIGN_DONE;
    if (is_of_prefix(op) || (op->kind == CALLSIGN_OP_CHECK && op->if_absent)) {
        r->has_entry = false;
        return status == 200;
    }
    if (is_of_value(op)) {
        r->entry = (struct callsign_entry){.env_id = op->env_id};
        (void)text_copy(r->entry.name, sizeof(r->entry.name), op->name, strlen(op->name));
        return json_doc_u64(doc, node, "revision", &r->entry.revision);
    }
    return (status == 200 || status == 201) &&
           call_parse_named(doc, json_doc_member(doc, node, "entry"), op->env_id, op->name,
                            &r->entry);
}

/* Whether there is a valid result for each operation. ret_results may be NULL. */
static bool parse_results(const struct json_doc *doc, const struct callsign_batch *batch,
                          struct callsign_op_result *ret_results, uint64_t *ret_removed)
{
    unsigned results = json_doc_member(doc, 0, "results");
    struct callsign_op_result seen;
    uint64_t total = 0;
    size_t n = 0;

    for (unsigned i = json_doc_first(doc, results); i != JSON_DOC_NONE;
         i = json_doc_after(doc, results, i)) {
        struct callsign_op_result *result = &seen;
        uint64_t removed = 0;

        if (n == batch->ops_count) {
            return false;
        }
        if (ret_results != NULL) {
            result = &ret_results[n];
        }
        if (!parse_result(doc, i, &batch->ops[n], result)) {
            return false;
        }
        if (batch->ops[n].kind == CALLSIGN_OP_UNSET_PREFIX &&
            !json_doc_u64(doc, i, "removed", &removed)) {
            return false;
        }
        total += removed;
        n++;
    }
    if (n != batch->ops_count) {
        return false;
    }
    *ret_removed = total;
    return true;
}

static bool take(struct call *call, const void *data)
{
    return parse_results(&call->from->doc, data, NULL, &call->answer->removed);
}

/* Reads the index of the refused operation. A refusal without one is not from callsign. */
static void take_refusal(const struct call *call, size_t count, size_t *ret_index)
{
    const struct json_doc *doc = &call->from->doc;
    struct callsign_answer *a = call->answer;
    uint64_t index = 0;
    char reason[CALLSIGN_CODE_MAX];

    if (json_doc_string(doc, 0, "reason", reason, sizeof(reason))) {
        (void)snprintf(a->message, sizeof(a->message), "%s; nothing of the batch was applied",
                       reason);
    }
    if (json_doc_u64(doc, 0, "index", &index) && index < count) {
        *ret_index = (size_t)index;
    } else {
        a->has_entry = false;
        (void)call_finish(a, CALLSIGN_FAILED, "bad_answer",
                          "the batch was refused, but the response names no operation");
    }
}

static bool check_guards(struct call *call, const struct callsign_batch *batch,
                         size_t *ret_refused_index)
{
    for (size_t i = 0; i < batch->ops_count; i++) {
        const struct callsign_op *op = &batch->ops[i];
        const struct switch_listener_grant guard = {op->env_id, op->name, op->if_revision};

        if (op->kind == CALLSIGN_OP_GUARD &&
            !cluster_switch_check_guard(call->c, &guard, call->answer)) {
            if (ret_refused_index != NULL) {
                *ret_refused_index = i;
            }
            return false;
        }
    }
    return true;
}

enum callsign_result callsign_batch(struct callsign *c, const struct callsign_batch *batch,
                                    struct callsign_op_result *ret_results,
                                    size_t *ret_refused_index, struct callsign_answer *ret_answer)
{
    struct call call;

    if (!check(c, batch, ret_answer)) {
        return ret_answer->result;
    }
    if (c->local != NULL) {
        return local_batch(c->local, batch, ret_results, ret_refused_index, ret_answer);
    }
    if (!call_begin(&call, c, batch->timeout_ms, ret_answer)) {
        return ret_answer->result;
    }
    if (!check_guards(&call, batch, ret_refused_index)) {
        return call_end(&call);
    }
    text_put_string(call.target, "/api/batch");
    call_put_incarnation(call.target, batch->incarnation);
    text_put_string(call.body, "{\"ops\":[");
    for (size_t i = 0; i < batch->ops_count; i++) {
        if (i > 0) {
            text_put_string(call.body, ",");
        }
        put_op(call.body, &batch->ops[i]);
        call.request.is_ordered |= batch->ops[i].kind == CALLSIGN_OP_GUARD;
        call.request.is_bound |= batch->ops[i].has_if_revision;
    }
    text_put_string(call.body, "]}");
    if (call_send(&call, "POST", TRANSPORT_KEYED, take, batch) == CALLSIGN_DONE) {
        (void)parse_results(&call.from->doc, batch, ret_results, &ret_answer->removed);
    } else if (ret_answer->result == CALLSIGN_REFUSED) {
        take_refusal(&call, batch->ops_count, ret_refused_index);
    }
    return call_end(&call);
}
