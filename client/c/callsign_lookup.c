/* Reads several names, or several values, in one request. */
#include <string.h>

#include "client/c/call.h"
#include "client/c/value_doc.h"
#include "client/callsign.h"

enum {
    KEYS_BYTES_MAX = 32768, /* the limit of the replicas for one request */
    RESERVED_N = 4,
};

static bool check_lookup(const struct callsign *c, const struct callsign_lookup *lookup,
                         struct callsign_answer *a)
{
    if (!call_check(c, a, lookup->reserved, RESERVED_N)) {
        return false;
    }
    if (lookup->names_count == 0 || lookup->names_count > CALLSIGN_BATCH_MAX) {
        (void)call_finish(a, CALLSIGN_INVALID, "bad_request",
                          "a lookup has 1 to 128 names or keys");
        return false;
    }
    for (size_t i = 0; i < lookup->names_count; i++) {
        if (!call_check_name(a, lookup->names[i])) {
            return false;
        }
    }
    return true;
}

static void put_lookup(struct call *call, const char *path, const char *member,
                       const struct callsign_lookup *lookup)
{
    text_put_string(call->target, path);
    call_put_number(call->target, "?env_id=", lookup->env_id);
    call_put_consistency(call->target, lookup->consistency, lookup->at_least);
    text_put_string(call->body, "{");
    text_put_json(call->body, member);
    for (size_t i = 0; i < lookup->names_count; i++) {
        text_put_string(call->body, i == 0 ? ":[" : ",");
        text_put_json(call->body, lookup->names[i]);
    }
    text_put_string(call->body, "]}");
}

/* --- Names --------------------------------------------------------------------------- */

static bool take_entries(struct call *call, const void *data)
{
    const struct callsign_lookup *lookup = data;
    const struct json_doc *doc = &call->from->doc;
    const unsigned entries = json_doc_member(doc, 0, "entries");
    unsigned node = json_doc_first(doc, entries);
    struct callsign_entry entry;

    for (size_t i = 0; i < lookup->names_count; i++) {
        if (node == JSON_DOC_NONE) {
            return false;
        }
        if (doc->nodes[node].type != JSON_TYPE_NULL &&
            !call_parse_named(doc, node, lookup->env_id, lookup->names[i], &entry)) {
            return false;
        }
        node = json_doc_after(doc, entries, node);
    }
    return node == JSON_DOC_NONE && call->from->has_revision;
}

static void visit_entries(const struct json_doc *doc, callsign_entry_cb visit, void *data)
{
    const unsigned entries = json_doc_member(doc, 0, "entries");
    struct callsign_entry entry;

    for (unsigned i = json_doc_first(doc, entries); i != JSON_DOC_NONE;
         i = json_doc_after(doc, entries, i)) {
        if (call_parse_entry(doc, i, &entry) && !visit(data, &entry)) {
            return;
        }
    }
}

enum callsign_result callsign_lookup(struct callsign *c, const struct callsign_lookup *lookup,
                                     callsign_entry_cb visit, void *data,
                                     struct callsign_answer *ret_answer)
{
    struct call call;

    if (!check_lookup(c, lookup, ret_answer) ||
        !call_begin(&call, c, lookup->timeout_ms, ret_answer)) {
        return ret_answer->result;
    }
    put_lookup(&call, "/api/lookup", "names", lookup);
    if (call_send(&call, "POST", TRANSPORT_READ, take_entries, lookup) == CALLSIGN_DONE) {
        visit_entries(&call.from->doc, visit, data);
    }
    return call_end(&call);
}

/* --- Values -------------------------------------------------------------------------- */

/* A page answers the first keys of the request, and at least one. */
static bool take_values(struct call *call, const void *data)
{
    const struct callsign_lookup *lookup = data;
    const struct json_doc *doc = &call->from->doc;
    const unsigned values = json_doc_member(doc, 0, "values");
    char key[CALLSIGN_NAME_MAX + 1];
    size_t count = 0;

    for (unsigned i = json_doc_first(doc, values); i != JSON_DOC_NONE;
         i = json_doc_after(doc, values, i), count++) {
        if (count == lookup->names_count) {
            return false;
        }
        if (doc->nodes[i].type == JSON_TYPE_NULL) {
            continue;
        }
        if (!value_doc_read_key(doc, i, lookup->env_id, key) ||
            strcmp(key, lookup->names[count]) != 0) {
            return false;
        }
    }
    return count > 0 && call->from->has_revision;
}

/* Returns the first keys, as many as fit into one request. */
static struct callsign_lookup select_keys(const struct callsign_lookup *rest)
{
    struct callsign_lookup first = *rest;
    size_t bytes = 0;

    for (size_t i = 0; i < rest->names_count; i++) {
        bytes += strlen(rest->names[i]);
        if (bytes > KEYS_BYTES_MAX) {
            first.names_count = i;
            break;
        }
    }
    return first;
}

static void drop_answered_keys(const struct json_doc *doc, struct callsign_lookup *rest)
{
    const unsigned values = json_doc_member(doc, 0, "values");

    for (unsigned i = json_doc_first(doc, values); i != JSON_DOC_NONE;
         i = json_doc_after(doc, values, i)) {
        rest->names++;
        rest->names_count--;
    }
}

enum callsign_result callsign_value_lookup(struct callsign *c, const struct callsign_lookup *lookup,
                                           callsign_value_cb visit, void *data,
                                           struct callsign_answer *ret_answer)
{
    struct callsign_lookup rest = *lookup;
    bool more = check_lookup(c, lookup, ret_answer);
    struct call_series pages = {.has_begun = false};
    struct call call;

    while (more && rest.names_count > 0) {
        const struct callsign_lookup asked = select_keys(&rest);

        if (!call_begin(&call, c, lookup->timeout_ms, ret_answer)) {
            break;
        }
        call.series = &pages;
        put_lookup(&call, "/api/lookup/values", "keys", &asked);
        more = false;
        if (call_send(&call, "POST", TRANSPORT_READ, take_values, &asked) == CALLSIGN_DONE) {
            drop_answered_keys(&call.from->doc, &rest);
            more = value_doc_visit(&call, false, visit, data);
        }
        (void)call_end(&call);
    }
    return ret_answer->result;
}
