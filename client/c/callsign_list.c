#include <string.h>

#include "base/clock.h"
#include "client/c/call.h"
#include "client/c/local/local.h"
#include "client/c/node_doc.h"
#include "client/callsign.h"

enum {
    /* A cursor is the base64 encoding of a name and some numbers. */
    CURSOR_MAX = 2 * CALLSIGN_NAME_MAX + 8,
    RESERVED_N = 4,
};

static void put_selection(struct text_buf *target, const struct callsign_list *list,
                          const char *cursor)
{
    call_put_number(target, "&env_id=", list->env_id);
    if (list->prefix != NULL) {
        call_put_text(target, "&prefix=", list->prefix);
    }
    if (list->has_node) {
        call_put_number(target, "&node_id=", list->node_id);
    }
    if (cursor[0] != '\0') {
        call_put_text(target, "&cursor=", cursor);
    }
    call_put_consistency(target, list->consistency, list->at_least);
}

/* The position in a list. */
struct place {
    const struct callsign_list *list;
    callsign_entry_cb visit;
    callsign_located_cb visit_located; /* set instead of `visit`, to get the nodes too */
    void *data;
    /* The cursor of the next page. It is "" before the first page and after the last. */
    char cursor[CURSOR_MAX];
    char last[CALLSIGN_NAME_MAX + 1]; /* the last name that was visited; "": none */
    bool has_items;                   /* the last page had names */
};

/* Whether `e` matches the request, and its name is after `last`. */
static bool belongs(const struct callsign_list *list, const struct callsign_entry *e,
                    const char *last)
{
    return e->env_id == list->env_id && strcmp(e->name, last) > 0 &&
           (!list->has_node || e->node_id == list->node_id) &&
           (list->prefix == NULL || strncmp(e->name, list->prefix, strlen(list->prefix)) == 0);
}

static bool read_holder(const struct json_doc *doc, unsigned entry, struct callsign_node_info *node)
{
    const unsigned member = json_doc_member(doc, entry, "node");

    return member != JSON_DOC_NONE && node_doc_read_brief(doc, member, node);
}

/* Checks a page before its names are visited: over all pages, each name must be greater than the
 * one before, so that a faulty server cannot cause an endless list. */
static bool take_page(struct call *call, const void *data)
{
    const struct json_doc *doc = &call->from->doc;
    const struct place *place = data;
    unsigned entries = json_doc_member(doc, 0, "entries");
    struct callsign_entry seen[2];
    struct callsign_node_info node;
    const char *last = place->last;
    char cursor[CURSOR_MAX];
    unsigned n = 0;

    if (entries == JSON_DOC_NONE || doc->nodes[entries].type != JSON_TYPE_ARRAY ||
        (json_doc_member(doc, 0, "next") != JSON_DOC_NONE &&
         !json_doc_string(doc, 0, "next", cursor, CURSOR_MAX))) {
        return false;
    }
    for (unsigned i = json_doc_first(doc, entries); i != JSON_DOC_NONE;
         i = json_doc_after(doc, entries, i)) {
        struct callsign_entry *e = &seen[n++ % 2];

        if (!call_parse_entry(doc, i, e) || !belongs(place->list, e, last)) {
            return false;
        }
        if (place->visit_located != NULL && !read_holder(doc, i, &node)) {
            return false;
        }
        last = e->name;
    }
    return true;
}

static bool visit_entry(const struct place *place, const struct json_doc *doc, unsigned at,
                        const struct callsign_entry *e)
{
    struct callsign_node_info node;

    if (place->visit != NULL) {
        return place->visit(place->data, e);
    }
    (void)read_holder(doc, at, &node);
    return place->visit_located(place->data, e, &node);
}

/* Visits the names of a page. Returns false if it was the last page. */
static bool visit_page(const struct json_doc *doc, struct place *place)
{
    unsigned entries = json_doc_member(doc, 0, "entries");
    struct callsign_entry e = {.name = ""};

    place->has_items = false;
    place->cursor[0] = '\0';
    (void)json_doc_string(doc, 0, "next", place->cursor, CURSOR_MAX);
    for (unsigned i = json_doc_first(doc, entries); i != JSON_DOC_NONE;
         i = json_doc_after(doc, entries, i)) {
        (void)call_parse_entry(doc, i, &e);
        place->has_items = true;
        if (!visit_entry(place, doc, i, &e)) {
            return false;
        }
    }
    if (place->has_items) {
        memcpy(place->last, e.name, sizeof(e.name));
    }
    return place->cursor[0] != '\0';
}

static enum callsign_result visit_pages(struct callsign *c, struct place *place,
                                        struct callsign_answer *ret_answer)
{
    const struct callsign_list *list = place->list;
    uint64_t deadline_ms = 0;
    bool more = true;
    struct call_series pages = {.has_begun = false};
    struct call call;

    /* An empty prefix matches all names. */
    if (!call_check(c, ret_answer, list->reserved, RESERVED_N) ||
        (list->prefix != NULL && list->prefix[0] != '\0' &&
         !call_check_name(ret_answer, list->prefix))) {
        return ret_answer->result;
    }
    if (c->local != NULL && place->visit != NULL) {
        return local_list(c->local, list, place->visit, place->data, ret_answer);
    }
    while (more) {
        /* An empty page does not restart the timeout, so endless empty pages fail the call. */
        if (deadline_ms != 0 && !place->has_items && clock_now_ms() >= deadline_ms) {
            return call_finish(ret_answer, CALLSIGN_UNAVAILABLE, "unreachable",
                               "the replicas sent only empty pages until the deadline");
        }
        if (!call_begin(&call, c, list->timeout_ms, ret_answer)) {
            return ret_answer->result;
        }
        call.series = &pages;
        if (deadline_ms != 0 && !place->has_items) {
            call.request.deadline_ms = deadline_ms;
        }
        deadline_ms = call.request.deadline_ms;
        /* With nodes, fewer names fit into JSON_DOC_NODES_MAX. */
        text_put_string(call.target, place->visit != NULL
                                         ? "/api/registry?limit=1000"
                                         : "/api/registry?limit=200&node=true&attributes=true");
        put_selection(call.target, list, place->cursor);
        more = false;
        if (call_send(&call, "GET", TRANSPORT_READ, take_page, place) == CALLSIGN_DONE) {
            more = visit_page(&call.from->doc, place);
        }
        (void)call_end(&call);
    }
    return ret_answer->result;
}

enum callsign_result callsign_list(struct callsign *c, const struct callsign_list *list,
                                   callsign_entry_cb visit, void *data,
                                   struct callsign_answer *ret_answer)
{
    struct place place = {.list = list, .visit = visit, .data = data};

    return visit_pages(c, &place, ret_answer);
}

enum callsign_result callsign_locate_all(struct callsign *c, const struct callsign_list *list,
                                         callsign_located_cb visit, void *data,
                                         struct callsign_answer *ret_answer)
{
    struct place place = {.list = list, .visit_located = visit, .data = data};

    return visit_pages(c, &place, ret_answer);
}
