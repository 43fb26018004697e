/*
 * /api/registry without a name: lists names in order, a page at a time.
 *
 * With after=, the handler first gets the revision of a linearizable read from the core. If the
 * history shows that none of the names has changed up to that revision, the response is 304.
 */
#include "base/buf.h"
#include "http/api/api.h"
#include "http/attributes.h"
#include "http/cursor.h"
#include "http/entry.h"
#include "http/json.h"
#include "http/server/exchange.h"
#include "http/server/exchange_budget.h"
#include "http/watch/hub.h"

enum {
    CHANGES_MAX = 20000, /* limit for the changes examined for after=: about 0.1 ms */
};

/* --- Changes since a revision ------------------------------------------------------- */

static bool has_changed(const struct watch_filter *names, const struct history_change *c)
{
    return (history_is_of_name(c) || c->kind == HISTORY_NODE_DOWN) && watchset_accepts(names, c);
}

/* Whether the listed names are unchanged between after= and the revision that the core reported.
 * Also false if the history cannot prove it. */
static bool is_unchanged(const struct exchange *x)
{
    const struct service_request *r = &x->request;
    const struct query *q = &x->query;
    const struct watch_filter names = {.env_id = r->command.env_id,
                                       .by_node = (q->seen & QUERY_NODE_ID) != 0,
                                       .node_id = q->node_id,
                                       .text = q->prefix != NULL ? q->prefix : "",
                                       .text_len = q->prefix_len};
    struct history *h = x->host->hub->history;
    struct history_cursor cursor;
    struct history_change c;
    enum history_next next;
    unsigned examined = 0;

    if (r->is_foreign || history_revision(h) < r->revision ||
        !history_seek(h, q->after_revision, &cursor)) {
        return false;
    }
    do {
        next = history_next(&cursor, &c);
        examined++;
    } while (next == HISTORY_CHANGE && c.revision <= r->revision && !has_changed(&names, &c) &&
             examined < CHANGES_MAX);
    history_close(&cursor);
    return next == HISTORY_END || (next == HISTORY_CHANGE && c.revision > r->revision);
}

/* Gets the current revision from the core, with a cheap read whose other results are unused. */
static void ask_revision(struct exchange *x)
{
    x->request.list = (struct service_list){.limit = 1};
    x->request.consistency = SERVICE_LINEARIZABLE;
    x->request.at_least = x->query.after_revision;
    exchange_prepare(x, SERVICE_ENVS);
}

/* --- Pages ---------------------------------------------------------------------------- */

static void ask_page(struct exchange *x)
{
    const struct query *q = &x->query;

    x->request.list = (struct service_list){
        .prefix = q->prefix,
        .prefix_len = q->prefix_len,
        .after = q->after,
        .after_len = q->after_len,
        .by_node = (q->seen & QUERY_NODE_ID) != 0,
        .node_id = q->node_id,
        .unleased = q->unleased,
        .with_addresses = q->with_node,
        .with_attributes = q->with_attributes,
        .limit = query_limit(q),
    };
    x->request.consistency = q->consistency;
    x->request.at_least = q->at_least;
    exchange_prepare(x, SERVICE_LIST);
}

void api_list_get(struct exchange *x)
{
    const struct query *q = &x->query;

    if ((q->seen & QUERY_WAIT) != 0 || ((q->seen & QUERY_AFTER) != 0 && q->unleased)) {
        exchange_refuse(x, ERR_BAD_QUERY,
                        "wait= is for one name, and unleased= does not go with after=");
        return;
    }
    if ((q->seen & QUERY_AFTER) != 0 && q->with_node) {
        exchange_refuse(x, ERR_BAD_QUERY,
                        "in a list, node=true excludes after=: an address can change without "
                        "its names");
        return;
    }
    if (q->with_attributes && !q->with_node) {
        exchange_refuse(x, ERR_BAD_QUERY, "attributes=true goes with node=true");
        return;
    }
    x->request.command.env_id = query_env_id(q);
    if ((q->seen & QUERY_AFTER) != 0) {
        ask_revision(x);
    } else {
        ask_page(x);
    }
}

void api_list_compare(struct exchange *x)
{
    if (is_unchanged(x)) {
        exchange_reply(x, MHD_HTTP_NOT_MODIFIED, NULL);
    } else {
        ask_page(x);
    }
}

/* Appends entry i of the page, with its node if the page has addresses. */
static void put_listed(struct exchange *x, const struct service_page *page, unsigned i)
{
    struct buf *out = &x->out;

    entry_put_fields(out, &page->entries[i]);
    if (page->addresses != NULL) {
        buf_put_string(out, ",\"node\":{\"node_id\":");
        buf_put_decimal(out, page->entries[i].owner.node_id);
        buf_put_string(out, ",\"address\":");
        json_put_text(out, page->addresses[i].text, page->addresses[i].len);
        if (x->query.with_attributes) {
            const struct node_info node = {.attributes = page->addresses[i].attributes,
                                           .attributes_len = page->addresses[i].attributes_len};

            buf_put_string(out, ",\"attributes\":");
            attributes_put_object(out, &node);
        }
        buf_put_char(out, '}');
    }
    buf_put_char(out, '}');
}

void api_list_reply(struct exchange *x)
{
    const struct service_request *r = &x->request;
    const struct service_page *page = r->page;
    unsigned count = 0;

    buf_put_string(&x->out, "{\"entries\":[");
    while (count < page->count && (count == 0 || exchange_budget_for_entry(x))) {
        if (count > 0) {
            buf_put_char(&x->out, ',');
        }
        put_listed(x, page, count);
        count++;
    }
    buf_put_string(&x->out, "],\"revision\":");
    buf_put_decimal(&x->out, r->revision);
    if (count < page->count) {
        cursor_put_next(&x->out, page->entries[count - 1].name, page->entries[count - 1].name_len);
    } else if (page->more) {
        cursor_put_next(&x->out, page->next, page->next_len);
    }
    buf_put_string(&x->out, "}\n");
    exchange_reply(x, MHD_HTTP_OK, "application/json");
}
