/* Requests whose JSON response a command reads itself, including paged lists. */
#include <stdlib.h>
#include <string.h>

#include "base/decimal.h"
#include "client/c/call.h"
#include "command/cli_state.h"
#include "command/print_table.h"

enum {
    TEXT_BYTES_MAX = 8192,
    TIME_BYTES = 32,
    CURSOR_MAX = 2 * CALLSIGN_NAME_MAX + 8, /* a cursor is a name and some numbers in base64 */
    TARGET_BYTES_MAX = 16 << 10,            /* enough for a percent-encoded prefix and cursor */
};

struct body_request {
    const char *method, *path, *json;
    enum transport_kind kind;
    uint32_t hold_ms; /* for how long the replica may delay its response */
};

/* The response is buffered, not streamed, so that the client can switch to another endpoint if one
 * stops responding. */
static bool request_body(struct cli_state *r, const struct body_request *request,
                         struct cli_body *ret_body)
{
    struct call call;

    text_init(&ret_body->text, CHANNEL_BODY_MAX);
    ret_body->doc = (struct json_doc){.count = 0};
    if (!call_check(r->c, &r->answer, NULL, 0) || !call_begin(&call, r->c, 0, &r->answer)) {
        return false;
    }
    call_hold(&call, request->hold_ms);
    text_put_string(call.target, request->path);
    if (request->json[0] != '\0') {
        text_put_string(call.body, request->json);
    }
    if (call_send(&call, request->method, request->kind, NULL, NULL) == CALLSIGN_DONE) {
        text_put_string(&ret_body->text, text_string(&call.from->body));
        (void)json_doc_read(&ret_body->doc, text_string(&ret_body->text), ret_body->text.len);
    }
    return call_end(&call) == CALLSIGN_DONE;
}

bool cli_change(struct cli_state *r, const char *method, const char *path, const char *json,
                struct cli_body *ret_body)
{
    const enum transport_kind kind = strcmp(method, "GET") == 0 ? TRANSPORT_READ : TRANSPORT_ONCE;
    const struct body_request request = {method, path, json, kind, 0};

    return request_body(r, &request, ret_body);
}

bool cli_post_keyed(struct cli_state *r, const char *path, const char *json,
                    struct cli_body *ret_body)
{
    return cli_post_held(r, path, json, 0, ret_body);
}

bool cli_post_held(struct cli_state *r, const char *path, const char *json, uint32_t hold_ms,
                   struct cli_body *ret_body)
{
    const struct body_request request = {"POST", path, json, TRANSPORT_KEYED, hold_ms};

    return request_body(r, &request, ret_body);
}

bool cli_delete_keyed(struct cli_state *r, const char *path, struct cli_body *ret_body)
{
    const struct body_request request = {"DELETE", path, "", TRANSPORT_KEYED, 0};

    return request_body(r, &request, ret_body);
}

bool cli_fetch(struct cli_state *r, const char *path, struct cli_body *ret_body)
{
    return cli_change(r, "GET", path, "", ret_body);
}

void cli_free_body(struct cli_body *body)
{
    json_doc_fini(&body->doc);
    text_fini(&body->text);
}

int64_t cli_read_time_ms(const struct json_doc *doc, unsigned object, const char *member)
{
    char text[TIME_BYTES] = "";
    struct tm when = {.tm_year = 0};
    const char *rest;
    uint64_t fraction_ms = 0;

    (void)json_doc_string(doc, object, member, text, sizeof(text));
    rest = strptime(text, "%Y-%m-%dT%H:%M:%S", &when);
    if (rest == NULL) {
        return 0;
    }
    if (rest[0] == '.' && strspn(rest + 1, "0123456789") == 3) {
        fraction_ms = strtoull(rest + 1, NULL, 10);
    }
    return (int64_t)timegm(&when) * 1000 + (int64_t)fraction_ms;
}

time_t cli_read_time(const struct json_doc *doc, unsigned object, const char *member)
{
    return (time_t)(cli_read_time_ms(doc, object, member) / 1000);
}

enum callsign_result cli_fetch_list(struct cli_state *r, const char *path, const char *name,
                                    cli_page_cb take)
{
    char cursor[CURSOR_MAX] = "";
    struct text_buf target;
    bool more = true;

    text_init(&target, TARGET_BYTES_MAX);
    while (more) {
        const bool first = cursor[0] == '\0';
        struct cli_body body;

        text_clear(&target);
        text_put_string(&target, path);
        if (!first) {
            call_put_text(&target, "&cursor=", cursor);
        }
        more = false;
        if (cli_fetch(r, text_string(&target), &body)) {
            if (json_doc_member(&body.doc, 0, name) == JSON_DOC_NONE) {
                cli_refuse_body(r);
            } else {
                take(r, &body, first);
                more = json_doc_string(&body.doc, 0, "next", cursor, sizeof(cursor)) &&
                       r->answer.result == CALLSIGN_DONE;
            }
        }
        cli_free_body(&body);
    }
    text_fini(&target);
    return r->answer.result;
}

void cli_refuse_body(struct cli_state *r)
{
    (void)call_finish(&r->answer, CALLSIGN_FAILED, "bad_answer",
                      "the response is not from callsign, or is from another version");
}

static void put_cell(struct print_table *t, unsigned column, const struct json_doc *doc,
                     unsigned object, const char *member)
{
    char text[TEXT_BYTES_MAX] = "";
    uint64_t number;

    if (!json_doc_string(doc, object, member, text, sizeof(text)) &&
        json_doc_u64(doc, object, member, &number)) {
        decimal_format(number, text);
    }
    print_table_text(t, column, text);
}

void cli_print_page(struct cli_state *r, const struct cli_body *page, bool first,
                    const struct cli_columns *columns)
{
    static struct print_table t;
    const struct json_doc *doc = &page->doc;
    const unsigned list = json_doc_member(doc, 0, columns->list);

    print_table_begin(&t, columns->headings);
    for (unsigned i = json_doc_first(doc, list); i != JSON_DOC_NONE && !print_table_is_full(&t);
         i = json_doc_after(doc, list, i)) {
        for (unsigned m = 0; columns->members[m] != NULL; m++) {
            put_cell(&t, m, doc, i, columns->members[m]);
        }
        print_table_row(&t);
        if (r->form == PRINT_JSON) {
            (void)printf("{%.*s}\n", (int)doc->nodes[i].text.raw_len, doc->nodes[i].text.raw);
        }
    }
    if (r->form != PRINT_JSON) {
        print_use_headers(r->o->headers && first); /* only the first page has headings */
        print_rows_of(stdout, r->form, &t);
    }
}
