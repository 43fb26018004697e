/* callsign history: who changed a name or a value, when and why. */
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

/* A column of the table, and the member of a change that it shows. */
struct history_column {
    const char *heading;
    const char *member;
    void (*set)(struct print_table *t, unsigned column, const struct json_doc *doc, unsigned object,
                const char *name);
};

enum { NAME_COLUMNS_N = 9, ORIGIN_COLUMNS_N = 2, VALUE_COLUMNS_N = 6 };

static const struct history_column name_columns[NAME_COLUMNS_N] = {
    {"TIME", "time", set_text},
    {"REVISION", "revision", set_number},
    {"EVENT", "event", set_text},
    {"NODE", "node_id", set_number},
    {"PROCESS", "process_id", set_number},
    {"CAUSE", "cause", set_text},
    {"BY", "by", set_text},
    {"HOST", "host", set_text},
    {"PID", "pid", set_text},
};

static const struct history_column value_columns[VALUE_COLUMNS_N] = {
    {"TIME", "time", set_text},   {"REVISION", "revision", set_number},
    {"EVENT", "event", set_text}, {"SIZE", "size", set_number},
    {"CAUSE", "cause", set_text}, {"BY", "by", set_text},
};

static void print_changes(const struct command_state *r, const struct json_doc *doc, unsigned list,
                          bool of_value)
{
    const struct history_column *columns = name_columns;
    const char *headings[NAME_COLUMNS_N + 1] = {NULL};
    unsigned count = NAME_COLUMNS_N;
    static struct print_table t;

    if (r->form == PRINT_TABLE && json_doc_first(doc, list) == JSON_DOC_NONE) {
        (void)printf("no changes of this %s\n", of_value ? "value" : "name");
        return;
    }
    if (of_value) {
        columns = value_columns;
        count = VALUE_COLUMNS_N;
    } else if (r->form != PRINT_TABLE || !has_origins(doc, list)) {
        /* Only a terminal gets extra columns, because scripts rely on the number of columns. */
        count -= ORIGIN_COLUMNS_N;
    }
    for (unsigned k = 0; k < count; k++) {
        headings[k] = columns[k].heading;
    }
    print_table_begin(&t, headings);
    for (unsigned i = json_doc_first(doc, list); i != JSON_DOC_NONE && !print_table_is_full(&t);
         i = json_doc_after(doc, list, i)) {
        for (unsigned k = 0; k < count; k++) {
            columns[k].set(&t, k, doc, i, columns[k].member);
        }
        print_table_row(&t);
    }
    print_rows_of(stdout, r->form, &t);
}

/* Returns the list of changes, or JSON_DOC_NONE on failure. Always free the body afterwards. */
static unsigned fetch_changes(struct command_state *r, bool of_value, struct command_body *ret_body)
{
    unsigned list = JSON_DOC_NONE;
    struct text_buf path;

    text_init(&path, PATH_BYTES_MAX);
    /* The response must fit into a print_table. */
    call_put_text(&path, "/api/history?limit=100&name=", r->o->name);
    if (of_value) {
        text_put_string(&path, "&values=true");
        call_put_number(&path, "&env_id=", r->o->values_env_id);
    } else {
        call_put_number(&path, "&env_id=", r->o->env_id);
    }
    call_put_consistency(&path, r->o->consistency, r->o->at_least);
    if (command_fetch(r, text_string(&path), ret_body)) {
        list = json_doc_member(&ret_body->doc, 0, "changes");
        if (list == JSON_DOC_NONE) {
            command_refuse_body(r);
        }
    } else if (of_value && strcmp(r->answer.code, "bad_query") == 0) {
        (void)call_finish(&r->answer, CALLSIGN_UNAVAILABLE, "upgrade_in_progress",
                          "the history of values needs a replica newer than release 0.5.0");
    }
    text_fini(&path);
    return list;
}

/* Adds the changes of the value whose key is the name. Scripts expect only those of the name, so
 * they get a hint. A failure does not change the result of the command. */
static void mention_value(const struct command_state *r)
{
    struct command_state aside = *r;
    struct command_body body;
    const unsigned list = fetch_changes(&aside, true, &body);
    const bool has_changes =
        list != JSON_DOC_NONE && json_doc_first(&body.doc, list) != JSON_DOC_NONE;

    if (list == JSON_DOC_NONE) {
        command_warn("a value with this key may have changes", aside.answer.message);
    } else if (has_changes && r->form == PRINT_TABLE) {
        (void)printf("\nthe value with this key:\n");
        print_changes(r, &body.doc, list, true);
        print_reach(r, &body.doc);
    } else if (has_changes) {
        command_warn("a value with this key has changes", "--values shows them");
    }
    command_free_body(&body);
}

static void print_history(const struct command_state *r, const struct command_body *body,
                          unsigned list)
{
    const bool is_empty = json_doc_first(&body->doc, list) == JSON_DOC_NONE;

    if (r->form == PRINT_JSON) {
        print_foreign_json(stdout, text_string(&body->text));
    } else if (r->o->with_values) {
        print_changes(r, &body->doc, list, true);
        print_reach(r, &body->doc);
    } else {
        print_changes(r, &body->doc, list, false);
        print_reach(r, &body->doc);
        command_holder_explain(r, NULL);
    }
    if (!r->o->with_values && (is_empty || r->form == PRINT_TABLE)) {
        mention_value(r);
    }
}

enum callsign_result command_history(struct command_state *r)
{
    struct command_body body;
    unsigned list;

    if (!call_check_name(&r->answer, r->o->name)) {
        return command_fail(r);
    }
    list = fetch_changes(r, r->o->with_values, &body);
    if (list != JSON_DOC_NONE) {
        print_history(r, &body, list);
    }
    command_free_body(&body);
    return command_finish_quietly(r);
}
