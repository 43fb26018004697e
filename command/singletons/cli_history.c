/* callsign history: who changed a name or a value, when and why. */
#include <inttypes.h>
#include <string.h>

#include "client/c/call.h"
#include "command/cli_lease.h"
#include "command/print_sheet.h"
#include "command/singletons/cli_namesakes.h"
#include "command/singletons/cli_singleton.h"
#include "consul/keys/whole.h"

enum { PATH_BYTES_MAX = 8192 };

static void add_text(struct print_sheet *rows, const struct json_doc *doc, unsigned object,
                     const char *name)
{
    char text[PRINT_TABLE_CELL_MAX] = "";

    (void)json_doc_string(doc, object, name, text, sizeof(text));
    print_sheet_add(rows, text);
}

static void add_number(struct print_sheet *rows, const struct json_doc *doc, unsigned object,
                       const char *name)
{
    uint64_t number = 0;
    const bool is_known = json_doc_u64(doc, object, name, &number);

    print_sheet_add_number(rows, is_known, number);
}

static bool has_rows(const struct print_sheet *rows)
{
    return rows->count > rows->columns;
}

/* Prints how far back the history reaches. If the output is for scripts, uses standard error. */
static void print_reach(const struct cli_state *r, const struct json_doc *doc)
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
        (void)fprintf(out, "%" PRIu64 " earlier changes are not shown (see --limit); ", omitted);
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
    void (*add)(struct print_sheet *rows, const struct json_doc *doc, unsigned object,
                const char *name);
};

enum { NAME_COLUMNS_N = 9, ORIGIN_COLUMNS_N = 2, VALUE_COLUMNS_N = 6 };
enum { NODE_COLUMN = 3, PROCESS_COLUMN = 4 };

static const struct history_column name_columns[NAME_COLUMNS_N] = {
    {"TIME", "time", add_text},
    {"REVISION", "revision", add_number},
    {"EVENT", "event", add_text},
    {"NODE", "node_id", add_number},
    {"PROCESS", "process_id", add_number},
    {"CAUSE", "cause", add_text},
    {"BY", "by", add_text},
    {"HOST", "host", add_text},
    {"PID", "pid", add_text},
};

static const struct history_column value_columns[VALUE_COLUMNS_N] = {
    {"TIME", "time", add_text},   {"REVISION", "revision", add_number},
    {"EVENT", "event", add_text}, {"SIZE", "size", add_number},
    {"CAUSE", "cause", add_text}, {"BY", "by", add_text},
};

/* Returns the list of changes, or JSON_DOC_NONE on failure. Always free the body afterwards. */
static unsigned fetch_changes(struct cli_state *r, const char *name, bool of_value,
                              struct cli_body *ret_body)
{
    unsigned list = JSON_DOC_NONE;
    struct text_buf path;

    text_init(&path, PATH_BYTES_MAX);
    call_put_number(&path, "/api/history?limit=", r->o->limit);
    call_put_text(&path, "&name=", name);
    if (of_value) {
        text_put_string(&path, "&values=true");
        call_put_number(&path, "&env_id=", r->o->values_env_id);
    } else {
        call_put_number(&path, "&env_id=", r->o->env_id);
    }
    call_put_consistency(&path, r->o->consistency, r->o->at_least);
    if (cli_fetch(r, text_string(&path), ret_body)) {
        list = json_doc_member(&ret_body->doc, 0, "changes");
        if (list == JSON_DOC_NONE) {
            cli_refuse_body(r);
        }
    }
    text_fini(&path);
    return list;
}

/* --- The table ---------------------------------------------------------------------------- */

struct history_table {
    const struct cli_state *r;
    const struct history_column *columns;
    const struct json_doc *doc;
    unsigned list;
    unsigned next; /* the first change in `list` that has no row yet */
    struct print_sheet *rows;
};

static uint64_t revision_of_change(const struct json_doc *doc, unsigned change)
{
    uint64_t revision = UINT64_MAX;

    if (change != JSON_DOC_NONE) {
        (void)json_doc_u64(doc, change, "revision", &revision);
    }
    return revision;
}

/* Adds the rows of the changes before a revision. */
static void add_changes(struct history_table *h, uint64_t end)
{
    while (revision_of_change(h->doc, h->next) < end) {
        struct cli_lease lease;
        uint64_t node_id = 0;
        bool is_session;

        (void)json_doc_u64(h->doc, h->next, "node_id", &node_id);
        is_session = cli_lease_find(h->r, node_id, &lease);
        for (unsigned k = 0; k < h->rows->columns; k++) {
            if (is_session && k == NODE_COLUMN) {
                print_sheet_add(h->rows, lease.host);
            } else if (is_session && k == PROCESS_COLUMN) {
                print_sheet_add(h->rows, "session");
            } else {
                h->columns[k].add(h->rows, h->doc, h->next, h->columns[k].member);
            }
        }
        h->next = json_doc_after(h->doc, h->list, h->next);
    }
}

/* A gateway stores more than 32 KiB in parts, and names their upload in a further value, the note.
 * The history has no contents, so a watch replays the notes to find the writes of such a key. */
struct history_replay {
    struct history_table *table;
    struct cli_state aside;
    struct task task;
    uint64_t upload; /* that of the previous note; 0: none */
    uint64_t last;   /* the revision of the note's last change; 0: it was replayed */
};

/* Returns 0 if the history lacks the last part. All other parts are full. */
static uint64_t fetch_large_size(struct history_replay *replay, const struct pair *p)
{
    const char *key = pair_part_key(&replay->task, p, p->parts - 1);
    struct cli_body body;
    const unsigned list = fetch_changes(&replay->aside, key, true, &body);
    uint64_t size = 0;

    if (json_doc_u64(&body.doc, json_doc_first(&body.doc, list), "size", &size)) {
        size += (p->parts - 1) * CALLSIGN_VALUE_MAX;
    }
    cli_free_body(&body);
    return size;
}

static void add_large_change(struct history_replay *replay, const struct callsign_event *e,
                             const struct pair *p)
{
    struct history_table *h = replay->table;
    const bool is_set = p->parts > 0;
    const uint64_t size = is_set ? fetch_large_size(replay, p) : 0;

    add_changes(h, e->revision);
    if (revision_of_change(h->doc, h->next) == e->revision) {
        if (!is_set) {
            return; /* a small value has replaced the parts */
        }
        h->next = json_doc_after(h->doc, h->list, h->next); /* the small value's "unset" */
    }
    print_sheet_add(h->rows, e->time);
    print_sheet_add_number(h->rows, true, e->revision);
    print_sheet_add(h->rows, is_set ? "set" : "unset");
    print_sheet_add_number(h->rows, size > 0, size);
    print_sheet_add(h->rows, e->cause);
    print_sheet_add(h->rows, e->by);
}

static bool on_replayed_note(void *data, const struct callsign_event *e)
{
    struct history_replay *replay = data;
    struct pair p = pair_absent(replay->aside.o->name);

    if (e->kind != CALLSIGN_EVENT_SET && e->kind != CALLSIGN_EVENT_UNSET) {
        return e->kind == CALLSIGN_EVENT_NODE_DOWN; /* all watches get that event */
    }
    if (e->kind == CALLSIGN_EVENT_SET) {
        (void)pair_read_note(&replay->task, &p, e->value, e->value_size);
    }
    if (p.upload != replay->upload) {
        add_large_change(replay, e, &p);
        replay->upload = p.upload;
    }
    if (e->revision >= replay->last) {
        replay->last = 0;
    }
    return replay->last != 0;
}

static void add_large_changes(struct history_table *h)
{
    struct history_replay replay = {.table = h, .aside = *h->r};
    struct callsign_watch watch = {
        .env_id = h->r->o->values_env_id, .has_after = true, .with_values = true};
    struct callsign_answer ignored;
    struct cli_body body;
    uint64_t omitted = 0;
    unsigned list, first;

    task_init(&replay.task, NULL);
    watch.name = pair_note_key(&replay.task, h->r->o->name);
    list = fetch_changes(&replay.aside, watch.name, true, &body);
    first = json_doc_first(&body.doc, list);
    for (unsigned i = first; i != JSON_DOC_NONE; i = json_doc_after(&body.doc, list, i)) {
        replay.last = revision_of_change(&body.doc, i);
    }
    /* A watch needs a majority. */
    if (replay.last != 0 && h->r->o->consistency != CALLSIGN_STALE) {
        watch.after = revision_of_change(&body.doc, first) - 1;
        (void)callsign_watch(h->r->c, &watch, on_replayed_note, &replay, &ignored);
    }
    (void)json_doc_u64(&body.doc, 0, "omitted", &omitted);
    if (list == JSON_DOC_NONE || replay.last != 0 || omitted > 0) {
        cli_warn("writes of more than 32 KiB to this key may be missing", "");
    }
    cli_free_body(&body);
    task_fini(&replay.task);
}

/* Call print_sheet_fini() afterwards. */
static void tabulate_changes(const struct cli_state *r, const struct json_doc *doc, unsigned list,
                             bool of_value, struct print_sheet *ret_rows)
{
    struct history_table h = {r, name_columns, doc, list, json_doc_first(doc, list), ret_rows};
    const char *headings[NAME_COLUMNS_N + 1] = {NULL};
    unsigned count = NAME_COLUMNS_N;

    if (of_value) {
        h.columns = value_columns;
        count = VALUE_COLUMNS_N;
    } else if (r->form != PRINT_TABLE || !has_origins(doc, list)) {
        /* Only a terminal gets extra columns, because scripts rely on the number of columns. */
        count -= ORIGIN_COLUMNS_N;
    }
    for (unsigned k = 0; k < count; k++) {
        headings[k] = h.columns[k].heading;
    }
    print_sheet_init(ret_rows, headings);
    if (of_value && r->form == PRINT_TABLE && whole_may_have_note(r->o->name)) {
        add_large_changes(&h);
    }
    add_changes(&h, UINT64_MAX);
}

/* --- The command -------------------------------------------------------------------------- */

static void print_changes(const struct cli_state *r, const struct json_doc *doc, unsigned list,
                          bool of_value)
{
    struct print_sheet rows;

    tabulate_changes(r, doc, list, of_value, &rows);
    if (r->form == PRINT_TABLE && !has_rows(&rows)) {
        (void)printf("no changes of this %s\n", of_value ? "value" : "name");
    } else {
        print_whole_sheet(stdout, r->form, &rows);
    }
    print_sheet_fini(&rows);
}

/* Adds the changes of the value whose key is the name. Scripts expect only those of the name, so
 * they get a hint. A failure does not change the result of the command. */
static void mention_value(const struct cli_state *r)
{
    struct cli_state aside = *r;
    struct cli_body body;
    const unsigned list = fetch_changes(&aside, r->o->name, true, &body);

    if (list == JSON_DOC_NONE) {
        cli_warn("a value with this key may have changes", aside.answer.message);
    } else if (r->form == PRINT_TABLE) {
        struct print_sheet rows;

        tabulate_changes(r, &body.doc, list, true, &rows);
        if (has_rows(&rows)) {
            (void)printf("\nthe value with this key:\n");
            print_whole_sheet(stdout, r->form, &rows);
            print_reach(r, &body.doc);
        }
        print_sheet_fini(&rows);
    } else if (json_doc_first(&body.doc, list) != JSON_DOC_NONE) {
        cli_warn("a value with this key has changes", "--values shows them");
    }
    cli_free_body(&body);
}

/* Scripts expect only changes, so they get the holders on standard error. */
static void print_singleton(const struct cli_state *r, const struct json_doc *doc, unsigned list)
{
    FILE *out = r->form == PRINT_TABLE ? stdout : stderr;

    if (r->form != PRINT_TABLE || r->o->with_changes) {
        print_changes(r, doc, list, false);
        print_reach(r, doc);
        (void)fputc('\n', out);
    }
    cli_print_holders(out, doc);
    cli_print_operations(out, doc);
}

static void print_history(const struct cli_state *r, const struct cli_body *body, unsigned list)
{
    const unsigned holders = json_doc_member(&body->doc, 0, "holders");
    const bool is_empty = json_doc_first(&body->doc, list) == JSON_DOC_NONE;

    if (r->form == PRINT_JSON) {
        print_foreign_json(stdout, text_string(&body->text));
    } else if (r->o->with_values) {
        print_changes(r, &body->doc, list, true);
        print_reach(r, &body->doc);
    } else if (json_doc_first(&body->doc, holders) != JSON_DOC_NONE) {
        print_singleton(r, &body->doc, list);
        if (r->form == PRINT_TABLE && !r->o->with_changes) {
            return;
        }
        cli_holder_explain(r, NULL);
    } else {
        print_changes(r, &body->doc, list, false);
        print_reach(r, &body->doc);
        cli_print_operations(r->form == PRINT_TABLE ? stdout : stderr, &body->doc);
        cli_holder_explain(r, NULL);
    }
    if (!r->o->with_values && (is_empty || r->form == PRINT_TABLE)) {
        mention_value(r);
    }
}

enum callsign_result cli_history(struct cli_state *r)
{
    struct cli_body body;
    unsigned list;

    if (!call_check_name(&r->answer, r->o->name)) {
        return cli_fail(r);
    }
    list = fetch_changes(r, r->o->name, r->o->with_values, &body);
    if (list != JSON_DOC_NONE) {
        print_history(r, &body, list);
        if (!r->o->with_values) {
            namesakes_mention(r, r->o->name);
        }
        if (json_doc_member(&body.doc, 0, "holders") != JSON_DOC_NONE) {
            cli_warn_if_stale(r->answer.staleness_ms);
        }
    }
    cli_free_body(&body);
    return cli_finish_quietly(r);
}
