#include <string.h>

#include "client/c/call.h"
#include "client/c/keeper/lease.h"
#include "client/c/local/local.h"
#include "client/c/node_doc.h"
#include "client/callsign.h"

enum { CURSOR_MAX = 256 };

/* --- Leases ------------------------------------------------------------------------- */

enum callsign_result callsign_node_register(struct callsign *c, const struct callsign_node *node,
                                            struct callsign_answer *ret_answer)
{
    return lease_take(c, node, NULL, ret_answer);
}

enum callsign_result callsign_node_heartbeat(struct callsign *c, uint64_t node_id,
                                             struct callsign_answer *ret_answer)
{
    return lease_renew(c, node_id, 0, ret_answer);
}

enum callsign_result callsign_node_remove(struct callsign *c, uint64_t node_id,
                                          uint64_t *ret_removed, struct callsign_answer *ret_answer)
{
    return lease_drop(c, node_id, 0, ret_removed, ret_answer);
}

/* --- What is known about nodes -------------------------------------------------------- */

const char *callsign_node_attribute(const struct callsign_node_info *info, const char *name)
{
    for (const char *at = info->attributes; at[0] != '\0';) {
        const char *text = at + strlen(at) + 1;

        if (strcmp(at, name) == 0) {
            return text;
        }
        at = text + strlen(text) + 1;
    }
    return NULL;
}

struct sought_node {
    uint64_t node_id;
    struct callsign_node_info info;
};

static bool take_node(struct call *call, const void *data)
{
    struct sought_node *const *sought = data;

    return node_doc_read(&call->from->doc, 0, &(*sought)->info) &&
           (*sought)->info.node_id == (*sought)->node_id;
}

enum callsign_result callsign_node_get(struct callsign *c, uint64_t node_id,
                                       struct callsign_node_info *ret_info,
                                       struct callsign_answer *ret_answer)
{
    struct sought_node last = {.node_id = node_id};
    struct sought_node *sought = &last;
    struct call call;

    if (!call_check(c, ret_answer, NULL, 0)) {
        return ret_answer->result;
    }
    if (c->local != NULL) {
        return local_node_get(c->local, node_id, ret_info, ret_answer);
    }
    if (!call_begin(&call, c, 0, ret_answer)) {
        return ret_answer->result;
    }
    call_put_number(call.target, "/api/nodes/", node_id);
    if (call_send(&call, "GET", TRANSPORT_READ, take_node, &sought) == CALLSIGN_DONE) {
        *ret_info = last.info;
    }
    return call_end(&call);
}

/* The position in the list of nodes. */
struct node_place {
    bool begun;
    uint64_t last; /* the last node that was visited, if `begun` */
    /* The cursor of the next page. It is "" before the first page and after the last. */
    char cursor[CURSOR_MAX];
};

/* Checks a page before its nodes are visited: the ids must rise, so that a faulty server cannot
 * cause an endless list. A page that is not the last one has nodes. */
static bool take_nodes(struct call *call, const void *data)
{
    const struct json_doc *doc = &call->from->doc;
    const unsigned nodes = json_doc_member(doc, 0, "nodes");
    struct node_place place = *(const struct node_place *)data;
    struct callsign_node_info info;
    bool has_items = false;

    for (unsigned i = json_doc_first(doc, nodes); i != JSON_DOC_NONE;
         i = json_doc_after(doc, nodes, i)) {
        if (!node_doc_read(doc, i, &info) || (place.begun && info.node_id <= place.last)) {
            return false;
        }
        has_items = place.begun = true;
        place.last = info.node_id;
    }
    if (nodes == JSON_DOC_NONE || doc->nodes[nodes].type != JSON_TYPE_ARRAY) {
        return false;
    }
    if (json_doc_member(doc, 0, "next") == JSON_DOC_NONE) {
        return true;
    }
    return has_items && json_doc_string(doc, 0, "next", place.cursor, CURSOR_MAX);
}

/* Visits the nodes of a page. Returns false if it was the last page. */
static bool visit_nodes(const struct json_doc *doc, callsign_node_info_cb visit, void *data,
                        struct node_place *place)
{
    const unsigned nodes = json_doc_member(doc, 0, "nodes");
    struct callsign_node_info info;

    place->cursor[0] = '\0';
    (void)json_doc_string(doc, 0, "next", place->cursor, CURSOR_MAX);
    for (unsigned i = json_doc_first(doc, nodes); i != JSON_DOC_NONE;
         i = json_doc_after(doc, nodes, i)) {
        (void)node_doc_read(doc, i, &info);
        place->begun = true;
        place->last = info.node_id;
        if (!visit(data, &info)) {
            return false;
        }
    }
    return place->cursor[0] != '\0';
}

enum callsign_result callsign_node_list(struct callsign *c, callsign_node_info_cb visit, void *data,
                                        struct callsign_answer *ret_answer)
{
    struct node_place place = {.begun = false};
    bool more = true;
    struct call_series pages = {.has_begun = false};
    struct call call;

    if (!call_check(c, ret_answer, NULL, 0)) {
        return ret_answer->result;
    }
    if (c->local != NULL) {
        return local_node_list(c->local, visit, data, ret_answer);
    }
    while (more) {
        if (!call_begin(&call, c, 0, ret_answer)) {
            return ret_answer->result;
        }
        call.series = &pages;
        text_put_string(call.target, "/api/nodes?limit=100");
        if (place.cursor[0] != '\0') {
            call_put_text(call.target, "&cursor=", place.cursor);
        }
        more = false;
        if (call_send(&call, "GET", TRANSPORT_READ, take_nodes, &place) == CALLSIGN_DONE) {
            more = visit_nodes(&call.from->doc, visit, data, &place);
        }
        (void)call_end(&call);
    }
    return ret_answer->result;
}
