/* Lists values, one page at a time. */
#include <string.h>

#include "base/utf8.h"
#include "client/c/call.h"
#include "client/c/value_doc.h"
#include "client/callsign.h"

enum {
    CURSOR_MAX = 2 * CALLSIGN_NAME_MAX + 8, /* a version and a key, in hex */
    PAGE_VALUES = 1000,
    RESERVED_N = 2,
};

/* --- Pages --------------------------------------------------------------------------- */

/* The position in a list of values. */
struct value_place {
    char cursor[CURSOR_MAX];          /* of the next page; "" before the first and after the last */
    char last[CALLSIGN_NAME_MAX + 1]; /* the last key so far; "": none */
};

struct value_page {
    const struct callsign_value_list *list;
    const char *prefix;
    struct value_place start;
    struct value_place *end; /* set by take_value_page() */
};

/* Returns `separator` or `linked`, or NULL if the list has neither. */
static const char *selector_of(const struct callsign_value_list *list)
{
    return list->separator != NULL ? list->separator : list->linked;
}

/* Checks a page before its values are visited. The keys must rise, or the cursor after a page
 * without linked values, so that a faulty server cannot cause an endless list. */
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
    if (!value_doc_check_raw_values(call)) {
        return false;
    }
    *end = page->start;
    for (unsigned i = first; i != JSON_DOC_NONE; i = json_doc_after(doc, values, i)) {
        if (!value_doc_read_key(doc, i, page->list->env_id, key)) {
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
    if (!json_doc_string(doc, 0, "next", end->cursor, CURSOR_MAX)) {
        return false;
    }
    if (first != JSON_DOC_NONE) {
        return true;
    }
    return selector_of(page->list) != NULL && strcmp(end->cursor, page->start.cursor) > 0;
}

static enum callsign_result read_value_page(struct call *call, const struct value_page *page)
{
    const struct callsign_value_list *list = page->list;
    struct text_buf *target = call->target;

    call_put_number(target, "/api/values?limit=", PAGE_VALUES);
    call_put_number(target, "&env_id=", list->env_id);
    call_put_text(target, "&prefix=", page->prefix);
    if (list->keys_only) {
        text_put_string(target, "&keys_only=true");
    }
    call->request.http.accepts_raw_page = !list->keys_only;
    if (list->separator != NULL) {
        call_put_text(target, "&separator=", list->separator);
    }
    if (list->linked != NULL) {
        call_put_text(target, "&linked=", list->linked);
    }
    if (page->start.cursor[0] != '\0') {
        call_put_text(target, "&cursor=", page->start.cursor);
    }
    call_put_consistency(target, list->consistency, list->at_least);
    return call_send(call, "GET", TRANSPORT_READ, take_value_page, page);
}

/* --- The list ------------------------------------------------------------------------ */

static bool check_selector(const struct callsign_value_list *list, struct callsign_answer *a)
{
    const char *selector = selector_of(list);
    size_t len;

    if (selector == NULL) {
        return true;
    }
    if (list->separator != NULL && list->linked != NULL) {
        (void)call_finish(a, CALLSIGN_INVALID, "bad_request",
                          "separator and linked exclude each other");
        return false;
    }
    len = strlen(selector);
    if (len == 0 || len > CALLSIGN_SEPARATOR_MAX || !utf8_valid(selector, len)) {
        (void)call_finish(a, CALLSIGN_INVALID, "bad_request",
                          "separator and linked must be 1 to 64 bytes of UTF-8");
        return false;
    }
    return true;
}

/* Reads and visits a page. Returns true if `page` then describes another one to read. */
static bool list_page(struct call *call, struct value_page *page, callsign_value_cb visit,
                      void *data)
{
    bool more;

    if (read_value_page(call, page) != CALLSIGN_DONE) {
        return false;
    }
    more = value_doc_visit(call, page->list->keys_only, visit, data);
    page->start = *page->end;
    return more && page->start.cursor[0] != '\0';
}

enum callsign_result callsign_value_list(struct callsign *c, const struct callsign_value_list *list,
                                         callsign_value_cb visit, void *data,
                                         struct callsign_answer *ret_answer)
{
    struct value_place end = {.cursor = ""};
    struct value_page page = {.list = list, .prefix = "", .end = &end};
    struct call_series pages = {.has_begun = false};
    struct call call;
    bool more;

    if (!call_check(c, ret_answer, list->reserved, RESERVED_N) ||
        !check_selector(list, ret_answer)) {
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
        call.series = &pages;
        more = list_page(&call, &page, visit, data);
        (void)call_end(&call);
    } while (more);
    return ret_answer->result;
}
