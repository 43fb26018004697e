/* callsign history: who changed a name, when and why. */
#include <inttypes.h>
#include <string.h>

#include "client/c/call.h"
#include "client/command/command_state.h"
#include "client/command/print_table.h"

enum { PATH_BYTES_MAX = 8192 };

static void set_text(struct print_table *t, unsigned column, const struct json_doc *doc,
                     unsigned object, const char *name)
{
    char text[PRINT_TABLE_CELL_MAX] = "";

    (void)json_doc_string(doc, object, name, text, sizeof(text));
    print_table_text(t, column, text);
}

static void set_number(struct print_table *t, unsigned column, const struct json_doc *doc,
                       unsigned object, const char *name)
{
    uint64_t number = 0;
    const bool is_known = json_doc_u64(doc, object, name, &number);

    print_table_number(t, column, is_known, number);
}

/* Prints how far back the history reaches. If the output is for scripts, uses standard error. */
static void print_reach(const struct command_state *r, const struct json_doc *doc)
{
    const unsigned since = json_doc_member(doc, 0, "since");
    FILE *out = r->form == PRINT_TABLE ? stdout : stderr;
    char time[PRINT_TABLE_CELL_MAX] = "", by[PRINT_TABLE_CELL_MAX] = "";
    uint64_t revision = 0, omitted = 0;

    (void)json_doc_u64(doc, since, "revision", &revision);
    (void)json_doc_string(doc, since, "time", time, sizeof(time));
    (void)json_doc_string(doc, since, "by", by, sizeof(by));
    (void)fflush(stdout);
    if (json_doc_u64(doc, 0, "omitted", &omitted) && omitted > 0) {
        (void)fprintf(out, "%" PRIu64 " earlier changes are not shown; ", omitted);
    }
    if (revision == 0) {
        (void)fprintf(out, "the history reaches back to the start of the cluster\n");
        return;
    }
    (void)fputs("the history reaches back to ", out);
    if (json_doc_member(doc, since, "cause") != JSON_DOC_NONE) {
        (void)fputs("the restore at ", out);
    }
    (void)fprintf(out, "revision %" PRIu64, revision);
    if (time[0] != '\0') {
        (void)fputs(", ", out);
        print_visible(out, time);
    }
    if (by[0] != '\0') {
        (void)fputs(", by ", out);
        print_visible(out, by);
    }
    (void)fputc('\n', out);
}

static bool has_origins(const struct json_doc *doc, unsigned list)
{
    for (unsigned i = json_doc_first(doc, list); i != JSON_DOC_NONE;
         i = json_doc_after(doc, list, i)) {
        if (json_doc_member(doc, i, "host") != JSON_DOC_NONE ||
            json_doc_member(doc, i, "pid") != JSON_DOC_NONE) {
            return true;
        }
    }
    return false;
}

static void print_changes(const struct command_state *r, const struct json_doc *doc, unsigned list)
{
    /* Only a terminal gets extra columns, because scripts rely on the number of columns. */
    const bool wide = r->form == PRINT_TABLE && has_origins(doc, list);
    const char *const headings[] = {"TIME",    "REVISION", "EVENT", "NODE",
                                    "PROCESS", "CAUSE",    "BY",    wide ? "HOST" : NULL,
                                    "PID",     NULL};
    static struct print_table t;

    print_table_begin(&t, headings);
    for (unsigned i = json_doc_first(doc, list); i != JSON_DOC_NONE && !print_table_is_full(&t);
         i = json_doc_after(doc, list, i)) {
        set_text(&t, 0, doc, i, "time");
        set_number(&t, 1, doc, i, "revision");
        set_text(&t, 2, doc, i, "event");
        set_number(&t, 3, doc, i, "node_id");
        set_number(&t, 4, doc, i, "process_id");
        set_text(&t, 5, doc, i, "cause");
        set_text(&t, 6, doc, i, "by");
        if (wide) {
            set_text(&t, 7, doc, i, "host");
            set_text(&t, 8, doc, i, "pid");
        }
        print_table_row(&t);
    }
    if (r->form == PRINT_TABLE && json_doc_first(doc, list) == JSON_DOC_NONE) {
        (void)printf("no changes of this name\n");
    } else {
        print_rows_of(stdout, r->form, &t);
    }
    print_reach(r, doc);
}

enum callsign_result command_history(struct command_state *r)
{
    struct command_body body;
    struct text_buf path;

    if (!call_check_name(&r->answer, r->o->name)) {
        return command_fail(r);
    }
    text_init(&path, PATH_BYTES_MAX);
    /* The response must fit into a print_table. */
    call_put_text(&path, "/api/history?limit=100&name=", r->o->name);
    call_put_number(&path, "&env_id=", r->o->env_id);
    call_put_consistency(&path, r->o->consistency, r->o->at_least);
    if (command_fetch(r, text_string(&path), &body)) {
        const unsigned list = json_doc_member(&body.doc, 0, "changes");

        if (list == JSON_DOC_NONE) {
            command_refuse_body(r);
        } else if (r->form == PRINT_JSON) {
            print_foreign_json(stdout, text_string(&body.text));
        } else {
            print_changes(r, &body.doc, list);
            command_holder_explain(r, NULL);
        }
    }
    command_free_body(&body);
    text_fini(&path);
    return command_finish_quietly(r);
}
