/* Commands for environments, and for names without a lease. */
#include <inttypes.h>
#include <string.h>

#include "client/c/call.h"
#include "command/cli_state.h"
#include "command/print_table.h"

enum { PATH_BYTES_MAX = 8192 };

/* The limit ensures that a page fits into a print_table. */
static const char environments[] = "/api/environments?limit=100";

/* --- Environments --------------------------------------------------------------------------- */

/* Below the last page, a terminal shows how many names have no lease. */
static void print_environments(struct cli_state *r, const struct cli_body *page, bool first)
{
    /* Only a terminal gets the third column, because scripts rely on the number of columns. */
    const bool wide = r->form == PRINT_TABLE;
    const char *const headings[] = {"ENV", "NAMES", wide ? "VALUES" : NULL, NULL};
    static struct print_table t;
    const struct json_doc *doc = &page->doc;
    const unsigned list = json_doc_member(doc, 0, "environments");
    uint64_t unleased = 0;

    if (r->form == PRINT_TABLE && first && json_doc_first(doc, list) == JSON_DOC_NONE) {
        (void)printf("no names or values in any environment\n");
        return;
    }
    print_table_begin(&t, headings);
    for (unsigned i = json_doc_first(doc, list); i != JSON_DOC_NONE && !print_table_is_full(&t);
         i = json_doc_after(doc, list, i)) {
        uint64_t env_id, names, values = 0;

        if (!json_doc_u64(doc, i, "env_id", &env_id) || !json_doc_u64(doc, i, "names", &names)) {
            cli_refuse_body(r);
            return;
        }
        (void)json_doc_u64(doc, i, "values", &values);
        if (r->form == PRINT_JSON) {
            (void)printf("{\"env_id\":%" PRIu64 ",\"names\":%" PRIu64, env_id, names);
            print_end_with_count(stdout, "values", values);
        }
        print_table_number(&t, 0, true, env_id);
        print_table_number(&t, 1, true, names);
        if (wide) {
            print_table_number(&t, 2, true, values);
        }
        print_table_row(&t);
    }
    if (r->form != PRINT_JSON) {
        print_use_headers(r->o->headers && first); /* only the first page has headings */
        print_rows_of(stdout, r->form, &t);
    }
    if (r->form == PRINT_TABLE && json_doc_member(doc, 0, "next") == JSON_DOC_NONE &&
        json_doc_u64(doc, 0, "unleased", &unleased) && unleased > 0) {
        (void)printf("names without a lease: %" PRIu64 "; 'callsign list --unleased' shows them\n",
                     unleased);
    }
}

enum callsign_result cli_env_list(struct cli_state *r)
{
    (void)cli_fetch_list(r, environments, "environments", print_environments);
    return cli_finish_quietly(r);
}

static bool take_removed(struct call *call, const void *data)
{
    uint64_t removed;

    (void)data;
    return json_doc_u64(&call->from->doc, 0, "removed", &removed);
}

/* Sends one request, which removes as many names and values as it has time for. Returns whether
 * there are more. */
static bool remove_some(struct cli_state *r, uint64_t *removed)
{
    uint64_t some = 0, values = 0;
    bool more = false;
    struct call call;

    (void)call_check(r->c, &r->answer, NULL, 0);
    if (!call_begin(&call, r->c, 0, &r->answer)) {
        return false;
    }
    call_put_number(call.target, "/api/environments/", r->o->env_id);
    if (call_send(&call, "DELETE", TRANSPORT_IDEMPOTENT, take_removed, NULL) == CALLSIGN_DONE) {
        (void)json_doc_u64(&call.from->doc, 0, "removed", &some);
        (void)json_doc_bool(&call.from->doc, 0, "more", &more);
        (void)json_doc_u64(&call.from->doc, 0, "values_removed", &values);
        *removed += some;
        r->values_removed += values;
    }
    (void)call_end(&call);
    return more;
}

/* A failure after some names were removed must not look as if nothing had been changed. */
enum callsign_result cli_env_remove(struct cli_state *r)
{
    uint64_t removed = 0;
    bool has_begun = false;

    /* This precedes the removal, so that it refuses a replica that would end the pauses. */
    if (!cli_mention_pauses(r)) {
        return cli_fail(r);
    }
    while (remove_some(r, &removed)) {
        has_begun = true;
    }
    if (has_begun && callsign_outcome(r->answer.result) == CALLSIGN_OUTCOME_NOTHING) {
        char why[CALLSIGN_MESSAGE_MAX];

        (void)snprintf(why, sizeof(why),
                       "%" PRIu64 " names and %" PRIu64 " values were removed, but not all: %.900s",
                       removed, r->values_removed, r->answer.message);
        (void)call_finish(&r->answer, CALLSIGN_UNKNOWN, "outcome_unknown", why);
    }
    return cli_finish_removed(r, removed);
}

/* --- Names without a lease -------------------------------------------------------------------- */

static void print_entries(struct cli_state *r, const struct cli_body *page, bool first)
{
    const unsigned list = json_doc_member(&page->doc, 0, "entries");

    (void)first;
    for (unsigned i = json_doc_first(&page->doc, list); i != JSON_DOC_NONE;
         i = json_doc_after(&page->doc, list, i)) {
        struct callsign_entry e;

        if (!call_parse_entry(&page->doc, i, &e)) {
            cli_refuse_body(r);
            return;
        }
        print_entry_row(stdout, r->form, &r->rows, &e);
    }
}

static void list_unleased(struct cli_state *r, uint64_t env_id)
{
    const struct options *o = r->o;
    struct text_buf path;

    text_init(&path, PATH_BYTES_MAX);
    call_put_number(&path, "/api/registry?unleased=true&limit=1000&env_id=", env_id);
    if (o->prefix != NULL) {
        call_put_text(&path, "&prefix=", o->prefix);
    }
    if (o->has_node) {
        call_put_number(&path, "&node_id=", o->node_id);
    }
    call_put_consistency(&path, o->consistency, o->at_least);
    (void)cli_fetch_list(r, text_string(&path), "entries", print_entries);
    text_fini(&path);
}

static void list_in_environments(struct cli_state *r, const struct cli_body *page, bool first)
{
    const unsigned list = json_doc_member(&page->doc, 0, "environments");

    (void)first;
    for (unsigned i = json_doc_first(&page->doc, list);
         i != JSON_DOC_NONE && r->answer.result == CALLSIGN_DONE;
         i = json_doc_after(&page->doc, list, i)) {
        uint64_t env_id;

        if (json_doc_u64(&page->doc, i, "env_id", &env_id)) {
            list_unleased(r, env_id);
        } else {
            cli_refuse_body(r);
        }
    }
}

enum callsign_result cli_list_unleased(struct cli_state *r)
{
    if (r->o->has_env) {
        list_unleased(r, r->o->env_id);
    } else {
        (void)cli_fetch_list(r, environments, "environments", list_in_environments);
    }
    if (r->answer.result != CALLSIGN_DONE) {
        return cli_fail(r);
    }
    print_no_entry(stdout, r->form, &r->rows);
    if (r->form == PRINT_TABLE && !r->rows.begun) {
        (void)printf("all names have a lease\n");
    }
    return CALLSIGN_DONE;
}
