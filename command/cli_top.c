/* callsign top: what each client and each environment uses. */
#include <inttypes.h>

#include "client/c/call.h"
#include "command/cli_state.h"

static void print_clients(struct cli_state *r, const struct cli_body *body)
{
    static const char *const headings[] = {
        "CLIENT", "REQUESTS/MIN", "REFUSALS/MIN", "STREAMS", "CONNECTIONS", "LEASES", NULL};
    static const char *const members[] = {"client",      "requests", "refusals", "streams",
                                          "connections", "leases",   NULL};
    const struct cli_columns columns = {"clients", members, headings};

    cli_print_page(r, body, true, &columns);
}

static void print_environments(struct cli_state *r, const struct cli_body *body)
{
    static const char *const headings[] = {"ENV",         "NAMES",   "NAME BYTES", "VALUES",
                                           "VALUE BYTES", "TICKETS", "CLAIMS",     NULL};
    static const char *const members[] = {"env_id",       "names",   "names_bytes", "values",
                                          "values_bytes", "tickets", "claims",      NULL};
    const struct cli_columns columns = {"environments", members, headings};

    cli_print_page(r, body, true, &columns);
}

static void warn_of_gaps(const struct json_doc *doc)
{
    uint64_t replicas = 0, counted = 0;
    bool is_truncated = false, is_stale = false;

    (void)json_doc_u64(doc, 0, "replicas", &replicas);
    (void)json_doc_u64(doc, 0, "replicas_counted", &counted);
    (void)json_doc_bool(doc, 0, "truncated", &is_truncated);
    (void)json_doc_bool(doc, 0, "stale", &is_stale);
    if (counted < replicas) {
        (void)fprintf(stderr, "callsign: only %" PRIu64 " of %" PRIu64 " replicas are counted\n",
                      counted, replicas);
    }
    if (is_truncated) {
        cli_warn("only the largest users are counted", "");
    }
    if (is_stale) {
        cli_warn("leases, names and values may be outdated",
                 "this replica cannot know whether it is up to date");
    }
}

static void print_usage(struct cli_state *r, const struct cli_body *body)
{
    if (json_doc_member(&body->doc, 0, "clients") == JSON_DOC_NONE) {
        cli_refuse_body(r);
    } else if (r->form == PRINT_JSON) {
        print_foreign_json(stdout, text_string(&body->text));
    } else {
        print_clients(r, body);
        (void)putchar('\n');
        print_environments(r, body);
        warn_of_gaps(&body->doc);
    }
}

enum callsign_result cli_top(struct cli_state *r)
{
    struct call call;

    if (!call_check(r->c, &r->answer, NULL, 0) || !call_begin(&call, r->c, 0, &r->answer)) {
        return cli_fail(r);
    }
    text_put_string(call.target, "/api/usage");
    if (call_send(&call, "GET", TRANSPORT_READ, NULL, NULL) == CALLSIGN_DONE) {
        const struct cli_body borrowed = {call.from->body, call.from->doc};

        print_usage(r, &borrowed);
    }
    (void)call_end(&call);
    return cli_finish_quietly(r);
}
