#include "command/print.h"
#include "base/utf8.h"

#include <inttypes.h>
#include <stdarg.h>
#include <stdbool.h>
#include <string.h>
#include <sys/param.h>

#include "client/c/base64.h"
#include "client/c/call.h"
#include "client/c/mark.h"
#include "client/c/text.h"
#include "client/callsign.h"
#include "command/print_sheet.h"
#include "command/print_table.h"

#define BOLD   "\x1b[1m"
#define RED    "\x1b[31m"
#define GREEN  "\x1b[32m"
#define YELLOW "\x1b[33m"
#define NORMAL "\x1b[0m"

enum { TEXT_MAX = 64 << 10 }; /* JSON takes up to 6 KiB for a name, and 43 KiB for a value */

static bool colors;  /* see print_use_colors() */
static bool headers; /* see print_use_headers() */

void print_use_colors(bool use)
{
    colors = use;
}

void print_use_headers(bool use)
{
    headers = use;
}

void print_foreign_json(FILE *out, const char *json)
{
    size_t left = strlen(json);

    for (;;) {
        const size_t plain = utf8_find_json_control(json, left);
        size_t n;

        (void)fwrite(json, 1, plain, out);
        if (plain == left) {
            return;
        }
        n = utf8_sequence(json + plain, left - plain);
        (void)fprintf(out, "\\u%04x", (unsigned)utf8_decode(json + plain, n));
        json += plain + n;
        left -= plain + n;
    }
}

void print_visible(FILE *out, const char *message)
{
    struct text_buf t;

    text_init(&t, TEXT_MAX);
    text_put_visible(&t, message);
    (void)fputs(text_string(&t), out);
    text_fini(&t);
}

void print_visible_lines(FILE *out, const char *bytes, size_t n)
{
    const char *end = bytes + n;

    while (bytes < end) {
        const char *feed = memchr(bytes, '\n', (size_t)(end - bytes));
        const char *line_end = feed != NULL ? feed : end;
        struct text_buf t;

        text_init(&t, 4 * n + 1);
        text_put_visible_bytes(&t, bytes, (size_t)(line_end - bytes));
        (void)fprintf(out, "%s\n", text_string(&t));
        text_fini(&t);
        bytes = feed != NULL ? feed + 1 : end;
    }
}

/* Appends an entry as a JSON object, without the closing brace. */
static void put_entry_members(struct text_buf *t, const struct callsign_entry *e)
{
    call_put_number(t, "{\"node_id\":", e->node_id);
    call_put_number(t, ",\"process_id\":", e->process_id);
    text_put_string(t, ",\"name\":");
    text_put_json(t, e->name);
    call_put_number(t, ",\"env_id\":", e->env_id);
    call_put_number(t, ",\"revision\":", e->revision);
}

static void put_entry_json(struct text_buf *t, const struct callsign_entry *e)
{
    put_entry_members(t, e);
    text_put_string(t, "}");
}

/* Prints the line, and frees it. */
static void print_line(FILE *out, struct text_buf *t)
{
    (void)fprintf(out, "%s\n", text_string(t));
    text_fini(t);
}

static void print_entry_json(FILE *out, const struct callsign_entry *e)
{
    struct text_buf t;

    text_init(&t, TEXT_MAX);
    put_entry_json(&t, e);
    print_line(out, &t);
}

enum { CELLS_N = 5 }; /* columns before the name, which is the last because it may be long */

struct print_row {
    const char *const *headings; /* one for each cell; NULL after the last if there are fewer */
    const char *name_heading;    /* NULL for "NAME" */
    char cells[CELLS_N][PRINT_TABLE_CELL_MAX];
    const char *color; /* the color of the first cell, or NULL */
    const char *name;
    const struct callsign_node_info *node; /* printed after the name, unless NULL */
};

static const char *const entry_headings[CELLS_N] = {"NODE", "PROCESS", "REVISION", "ENV"};

static bool has_cell(const struct print_row *row, unsigned column)
{
    return column < CELLS_N && row->headings[column] != NULL;
}

/* Prints headings on a terminal, or if they are wanted. */
static void put_headings(FILE *out, enum print_form form, const struct print_rows *rows,
                         const struct print_row *row)
{
    bool bold = colors && form == PRINT_TABLE;

    if (form == PRINT_PLAIN && !headers) {
        return;
    }
    if (bold) {
        (void)fputs(BOLD, out);
    }
    for (unsigned c = 0; has_cell(row, c); c++) {
        (void)fprintf(out, "%-*s%s", rows->widths[c], row->headings[c],
                      form == PRINT_TABLE ? "  " : "\t");
    }
    (void)fputs(row->name_heading != NULL ? row->name_heading : "NAME", out);
    if (row->node != NULL) {
        (void)fputs("\tADDRESS\tATTRIBUTES", out);
    }
    if (bold) {
        (void)fputs(NORMAL, out);
    }
    (void)fputc('\n', out);
}

/* Prints each attribute after `before`. */
static void put_attributes(FILE *out, const char *before, const struct callsign_node_info *node)
{
    for (const char *at = node->attributes; at[0] != '\0'; at += strlen(at) + 1) {
        (void)fputs(before, out);
        print_visible(out, at);
        at += strlen(at) + 1;
        (void)fputc('=', out);
        print_visible(out, at);
    }
}

/* Prints the headings before the first row. Columns become wider if a later row needs it. */
static void put_row(FILE *out, enum print_form form, struct print_rows *rows,
                    const struct print_row *row)
{
    const bool colored = colors && row->color != NULL;

    for (unsigned c = 0; form == PRINT_TABLE && has_cell(row, c); c++) {
        int heading = (int)strlen(row->headings[c]);
        int cell = (int)strlen(row->cells[c]);

        cell = MAX(cell, heading);
        rows->widths[c] = MAX(cell, rows->widths[c]);
    }
    if (!rows->begun) {
        put_headings(out, form, rows, row);
        rows->begun = true;
    }
    for (unsigned c = 0; has_cell(row, c); c++) {
        if (c == 0 && colored) {
            (void)fprintf(out, "%s%s" NORMAL, row->color, row->cells[c]);
        } else {
            (void)fputs(row->cells[c], out);
        }
        if (form == PRINT_TABLE) {
            (void)fprintf(out, "%*s", rows->widths[c] - (int)strlen(row->cells[c]) + 2, "");
        } else {
            (void)fputc('\t', out);
        }
    }
    print_visible(out, row->name);
    if (row->node != NULL) {
        (void)fputc('\t', out);
        print_visible(out, row->node->address[0] != '\0' ? row->node->address : "-");
        put_attributes(out, "\t", row->node);
    }
    (void)fputc('\n', out);
}

static void format_cell(struct print_row *row, unsigned column, uint64_t value)
{
    (void)snprintf(row->cells[column], sizeof(row->cells[column]), "%" PRIu64, value);
}

static void add_host_cell(struct print_rows *rows, struct print_row *row)
{
    static const char *const headings[CELLS_N] = {"NODE", "PROCESS", "REVISION", "ENV", "HOST"};
    enum { HOST_WIDTH_MIN = 15 }; /* so that later rows rarely widen the column */

    if (rows->host != NULL) {
        row->headings = headings;
        print_table_format_cell(rows->host, row->cells[4]);
        rows->widths[4] = MAX(rows->widths[4], HOST_WIDTH_MIN);
    }
}

static void put_entry_row(FILE *out, enum print_form form, struct print_rows *rows,
                          const struct callsign_entry *entry, const struct callsign_node_info *node)
{
    struct print_row row = {.headings = entry_headings, .name = entry->name, .node = node};

    format_cell(&row, 0, entry->node_id);
    format_cell(&row, 1, entry->process_id);
    format_cell(&row, 2, entry->revision);
    format_cell(&row, 3, entry->env_id);
    add_host_cell(rows, &row);
    put_row(out, form, rows, &row);
}

void print_entry_row(FILE *out, enum print_form form, struct print_rows *rows,
                     const struct callsign_entry *entry)
{
    if (form == PRINT_JSON) {
        print_entry_json(out, entry);
    } else {
        put_entry_row(out, form, rows, entry, NULL);
    }
}

void print_labelled_entry(FILE *out, struct print_rows *rows, const struct callsign_entry *entry,
                          const char *node, const char *process)
{
    struct print_row row = {.headings = entry_headings, .name = entry->name};

    print_table_format_cell(node, row.cells[0]);
    print_table_format_cell(process, row.cells[1]);
    format_cell(&row, 2, entry->revision);
    format_cell(&row, 3, entry->env_id);
    add_host_cell(rows, &row);
    put_row(out, PRINT_TABLE, rows, &row);
}

void print_no_entry(FILE *out, enum print_form form, struct print_rows *rows)
{
    const struct print_row none = {.headings = entry_headings};

    if (form == PRINT_PLAIN && !rows->begun) {
        put_headings(out, form, rows, &none);
    }
}

void print_entry(FILE *out, enum print_form form, const struct callsign_entry *entry)
{
    struct print_rows rows = {.begun = false};

    print_entry_row(out, form, &rows, entry);
}

/* The JSON object has the same members as in the HTTP API. */
static void print_location_json(FILE *out, const struct callsign_entry *entry,
                                const struct callsign_node_info *node)
{
    struct text_buf t;

    text_init(&t, TEXT_MAX);
    put_entry_members(&t, entry);
    call_put_number(&t, ",\"node\":{\"node_id\":", node->node_id);
    if (node->incarnation != 0) {
        call_put_number(&t, ",\"incarnation\":", node->incarnation);
    }
    text_put_string(&t, ",\"address\":");
    text_put_json(&t, node->address);
    text_put_string(&t, ",\"attributes\":{");
    for (const char *at = node->attributes; at[0] != '\0'; at += strlen(at) + 1) {
        if (at != node->attributes) {
            text_put_string(&t, ",");
        }
        text_put_json(&t, at);
        at += strlen(at) + 1;
        text_put_string(&t, ":");
        text_put_json(&t, at);
    }
    text_put_string(&t, "}}}");
    print_line(out, &t);
}

void print_location(FILE *out, enum print_form form, struct print_rows *rows,
                    const struct callsign_entry *entry, const struct callsign_node_info *node)
{
    if (form == PRINT_JSON) {
        print_location_json(out, entry, node);
    } else if (form == PRINT_PLAIN) {
        put_entry_row(out, form, rows, entry, node);
    } else {
        put_entry_row(out, form, rows, entry, NULL);
        (void)fprintf(out, "node %" PRIu64 " is at ", node->node_id);
        print_visible(out, node->address[0] != '\0' ? node->address : "an unknown address");
        put_attributes(out, ", ", node);
        (void)fputc('\n', out);
    }
}

static void put_contents(struct text_buf *t, const void *bytes, size_t size)
{
    call_put_number(t, ",\"size\":", size);
    if (bytes != NULL) {
        text_put_string(t, ",\"value\":\"");
        base64_put(t, bytes, size);
        text_put_string(t, "\"");
    }
}

static void print_value_json(FILE *out, const struct print_value *value)
{
    struct text_buf t;

    text_init(&t, TEXT_MAX + 2 * value->size);
    text_put_string(&t, "{\"key\":");
    text_put_json(&t, value->key);
    call_put_number(&t, ",\"env_id\":", value->env_id);
    call_put_number(&t, ",\"revision\":", value->revision);
    put_contents(&t, value->bytes, value->size);
    text_put_string(&t, "}");
    print_line(out, &t);
}

static struct print_row begin_value_row(const struct print_rows *rows, const char *key)
{
    static const char *const headings[CELLS_N] = {"SIZE", "REVISION", "ENV"};
    static const char *const with_holder[CELLS_N] = {"SIZE", "REVISION", "ENV", "HOLDER"};
    struct print_row row = {
        .headings = headings, .cells = {"-", "-"}, .name_heading = "KEY", .name = key};

    if (rows->holder != NULL) {
        row.headings = with_holder;
        print_table_format_cell(rows->holder, row.cells[3]);
    }
    return row;
}

void print_value_row(FILE *out, enum print_form form, struct print_rows *rows,
                     const struct print_value *value)
{
    struct print_row row = begin_value_row(rows, value->key);

    if (form == PRINT_JSON) {
        print_value_json(out, value);
        return;
    }
    format_cell(&row, 0, value->size);
    format_cell(&row, 1, value->revision);
    format_cell(&row, 2, value->env_id);
    put_row(out, form, rows, &row);
}

void print_folder_row(FILE *out, enum print_form form, struct print_rows *rows, const char *folder,
                      uint64_t env_id)
{
    struct print_row row = begin_value_row(rows, folder);
    struct text_buf t;

    if (form != PRINT_JSON) {
        format_cell(&row, 2, env_id);
        put_row(out, form, rows, &row);
        return;
    }
    text_init(&t, TEXT_MAX);
    text_put_string(&t, "{\"folder\":");
    text_put_json(&t, folder);
    call_put_number(&t, ",\"env_id\":", env_id);
    text_put_string(&t, "}");
    print_line(out, &t);
}

static bool is_of_value(const struct callsign_op *op)
{
    return op->kind >= CALLSIGN_OP_SET && op->kind <= CALLSIGN_OP_CHECK;
}

static void print_result_json(FILE *out, const struct callsign_op *op,
                              const struct callsign_op_result *result)
{
    struct text_buf t;

    text_init(&t, TEXT_MAX);
    text_put_string(&t, "{\"outcome\":");
    text_put_json(&t, callsign_result_name(result->result));
    if (op->kind == CALLSIGN_OP_PUT || op->kind == CALLSIGN_OP_SET) {
        text_put_string(&t, result->created ? ",\"created\":true" : ",\"created\":false");
    }
    if (result->has_entry && is_of_value(op)) {
        call_put_number(&t, ",\"revision\":", result->entry.revision);
    } else if (result->has_entry) {
        text_put_string(&t, ",\"entry\":");
        put_entry_json(&t, &result->entry);
    }
    text_put_string(&t, "}");
    print_line(out, &t);
}

void print_result(FILE *out, enum print_form form, struct print_rows *rows,
                  const struct callsign_op *op, const struct callsign_op_result *result)
{
    struct print_row nobody = {
        .headings = entry_headings, .cells = {"-", "-", "-"}, .name = op->name};

    if (form == PRINT_JSON) {
        print_result_json(out, op, result);
    } else if (result->has_entry && !is_of_value(op)) {
        print_entry_row(out, form, rows, &result->entry);
    } else {
        if (result->has_entry) {
            format_cell(&nobody, 2, result->entry.revision);
        }
        format_cell(&nobody, 3, op->env_id);
        put_row(out, form, rows, &nobody);
    }
}

/* --- Events --------------------------------------------------------------------- */

static const struct {
    const char *name;
    const char *color;
} kinds[] = {
    [CALLSIGN_EVENT_PUT] = {"put", GREEN},
    [CALLSIGN_EVENT_REMOVE] = {"remove", RED},
    [CALLSIGN_EVENT_NODE_DOWN] = {"node_down", RED},
    [CALLSIGN_EVENT_BOOKMARK] = {"bookmark", ""},
    [CALLSIGN_EVENT_RESET] = {"reset", YELLOW},
    [CALLSIGN_EVENT_SYNCED] = {"synced", ""},
    [CALLSIGN_EVENT_DISCONNECTED] = {"disconnected", YELLOW},
    [CALLSIGN_EVENT_NODE_UP] = {"node_up", GREEN},
    [CALLSIGN_EVENT_NODE_CHANGED] = {"node_changed", YELLOW},
    [CALLSIGN_EVENT_SET] = {"set", GREEN},
    [CALLSIGN_EVENT_UNSET] = {"unset", RED},
};

static bool has_key(const struct callsign_event *e)
{
    return e->kind == CALLSIGN_EVENT_SET || e->kind == CALLSIGN_EVENT_UNSET;
}

static void put_position(struct text_buf *t, const struct print_position *position)
{
    char mark[MARK_MAX];

    call_put_number(t, ",\"position\":\"", position->revision);
    if (position->mark != 0) {
        mark_format(position->mark, mark);
        text_put_string(t, "-");
        text_put_string(t, mark);
    }
    text_put_string(t, "\"");
}

static void print_event_json(FILE *out, const struct callsign_event *e,
                             const struct print_position *position)
{
    char mark[MARK_MAX];
    struct text_buf t;

    text_init(&t, TEXT_MAX);
    text_put_string(&t, "{\"event\":\"");
    text_put_string(&t, kinds[e->kind].name);
    call_put_number(&t, "\",\"revision\":", e->revision);
    if (e->mark != 0) {
        mark_format(e->mark, mark);
        text_put_string(&t, ",\"mark\":\"");
        text_put_string(&t, mark);
        text_put_string(&t, "\"");
    }
    if (e->kind == CALLSIGN_EVENT_PUT) {
        text_put_string(&t, ",\"entry\":");
        put_entry_json(&t, &e->entry);
    } else if (e->kind == CALLSIGN_EVENT_REMOVE || has_key(e)) {
        text_put_string(&t, has_key(e) ? ",\"key\":" : ",\"name\":");
        text_put_json(&t, e->entry.name);
        call_put_number(&t, ",\"env_id\":", e->entry.env_id);
    } else if (e->kind == CALLSIGN_EVENT_NODE_DOWN) {
        call_put_number(&t, ",\"node_id\":", e->node_id);
        call_put_number(&t, ",\"removed\":", e->removed);
    } else if (e->kind == CALLSIGN_EVENT_NODE_UP) {
        call_put_number(&t, ",\"node_id\":", e->node_id);
    } else if (e->kind == CALLSIGN_EVENT_NODE_CHANGED) {
        call_put_number(&t, ",\"node_id\":", e->node_id);
        text_put_string(&t, ",\"address\":");
        text_put_json(&t, e->address);
    }
    if (e->kind == CALLSIGN_EVENT_SET) {
        put_contents(&t, e->value, e->value_size);
    }
    if (e->has_previous) {
        call_put_number(&t, ",\"previous\":{\"node_id\":", e->previous_node_id);
        call_put_number(&t, ",\"process_id\":", e->previous_process_id);
        call_put_number(&t, ",\"revision\":", e->previous_revision);
        text_put_string(&t, "}");
    }
    if (e->cause[0] != '\0') {
        print_put_member(&t, ",\"time\":", e->time);
        print_put_member(&t, ",\"cause\":", e->cause);
    }
    if (e->by[0] != '\0') {
        print_put_member(&t, ",\"by\":", e->by);
    }
    put_position(&t, position);
    text_put_string(&t, "}");
    print_line(out, &t);
}

/* Missing values are "-". */
void print_event(FILE *out, enum print_form form, struct print_rows *rows,
                 const struct callsign_event *e, const struct print_position *position)
{
    static const char *const headings[CELLS_N] = {"EVENT", "REVISION", "NODE", "PROCESS"};
    bool has_owner = e->kind == CALLSIGN_EVENT_PUT;
    struct print_row row = {.headings = headings,
                            .cells = {"", "", "-", "-"},
                            .color = kinds[e->kind].color,
                            .name = "-"};

    if (form == PRINT_JSON) {
        print_event_json(out, e, position);
        return;
    }
    if (has_owner || e->kind == CALLSIGN_EVENT_REMOVE || has_key(e)) {
        row.name = e->entry.name;
    }
    if (form == PRINT_TABLE) {
        rows->widths[0] = (int)strlen("disconnected");
    }
    (void)snprintf(row.cells[0], sizeof(row.cells[0]), "%s", kinds[e->kind].name);
    format_cell(&row, 1, e->revision);
    if (has_owner) {
        format_cell(&row, 2, e->entry.node_id);
        format_cell(&row, 3, e->entry.process_id);
    } else if (e->kind == CALLSIGN_EVENT_NODE_DOWN || e->kind == CALLSIGN_EVENT_NODE_UP ||
               e->kind == CALLSIGN_EVENT_NODE_CHANGED) {
        format_cell(&row, 2, e->node_id);
    }
    put_row(out, form, rows, &row);
}

void print_rows_of(FILE *out, enum print_form form, const struct print_table *t)
{
    if (form == PRINT_PLAIN) {
        print_table_plain(out, t, headers);
    } else {
        print_table_padded(out, t, colors);
    }
}

void print_whole_sheet(FILE *out, enum print_form form, const struct print_sheet *s)
{
    if (form == PRINT_PLAIN) {
        print_sheet_plain(out, s, headers);
    } else {
        print_sheet_padded(out, s, colors);
    }
}

/* --- The cluster ------------------------------------------------------------------ */

void print_members(FILE *out, enum print_form form, const struct callsign_cluster *cluster,
                   const struct call_levels *levels)
{
    const bool wide = form == PRINT_TABLE || headers;
    const char *const headings[] = {"ID",   "ROLE", "LEADER",       "CONNECTED",           "LAG",
                                    "PEER", "HTTP", "LAST CONTACT", wide ? "LEVEL" : NULL, NULL};
    static struct print_table t;

    print_table_begin(&t, headings);
    for (unsigned i = 0; i < cluster->members_count; i++) {
        const struct callsign_member *m = &cluster->members[i];
        char contact[32];

        print_table_number(&t, 0, true, m->id);
        print_table_text(&t, 1, m->role);
        print_table_text(&t, 2, m->leader ? "yes" : "no");
        if (m->id == cluster->replica_id) {
            print_table_text(&t, 3, "self");
        } else {
            print_table_text(&t, 3, m->connected ? "yes" : "no");
        }
        print_table_number(&t, 4, m->lag_known, m->lag);
        print_table_text(&t, 5, m->peer_address);
        print_table_text(&t, 6, m->http_address);
        (void)snprintf(contact, sizeof(contact), "%" PRIu64 "%s", m->last_contact_ms,
                       form == PRINT_TABLE ? " ms" : "");
        print_table_text(&t, 7, m->last_contact_known ? contact : "");
        if (wide) {
            print_table_number(&t, 8, levels->members[i] != 0, levels->members[i]);
        }
        print_table_row(&t);
    }
    print_rows_of(out, form, &t);
}

void print_health(FILE *out, const char *health, const char *why)
{
    const char *color = RED;

    if (strcmp(health, "ok") == 0) {
        color = GREEN;
    } else if (strcmp(health, "degraded") == 0 || strcmp(health, "paused") == 0) {
        color = YELLOW;
    }
    if (colors) {
        (void)fputs(color, out);
    }
    print_visible(out, health);
    if (colors) {
        (void)fputs(NORMAL, out);
    }
    if (why[0] != '\0') {
        (void)fputs(": ", out);
        print_visible(out, why);
    }
    (void)fputc('\n', out);
}

/* Prints the label that starts a line of print_cluster(). */
static void put_label(FILE *out, enum print_form form, const char *label)
{
    if (form == PRINT_TABLE) {
        (void)fprintf(out, "%-10s", label);
    } else {
        (void)fprintf(out, "%s\t", label);
    }
}

void print_describe_catchup(const struct call_catchup *k, char ret_text[PRINT_CATCHUP_MAX])
{
    const double done_mb = (double)k->done_bytes / 1e6;
    const double total_mb = (double)k->total_bytes / 1e6;
    const char *activity = "waits for the leader";

    if (strcmp(k->phase, "snapshot") == 0) {
        activity = "receives a snapshot";
    } else if (strcmp(k->phase, "installing") == 0) {
        activity = "installs a snapshot";
    } else if (strcmp(k->phase, "entries") == 0) {
        activity = "receives missed entries";
    }
    if (k->total_bytes == 0) {
        (void)snprintf(ret_text, PRINT_CATCHUP_MAX, "%s", activity);
        return;
    }
    (void)snprintf(ret_text, PRINT_CATCHUP_MAX, "%s: %.1f of %.1f MB (%.0f%%) after %" PRIu64 " s",
                   activity, done_mb, total_mb, 100 * done_mb / total_mb, k->elapsed_ms / 1000);
}

static void print_catchup(FILE *out, enum print_form form, const struct call_catchup *k)
{
    char progress[PRINT_CATCHUP_MAX];

    print_describe_catchup(k, progress);
    put_label(out, form, "transfer");
    (void)fprintf(out, "replica %" PRIu64 " %s", k->id, progress);
    if (k->is_too_slow) {
        (void)fputs("; it cannot catch up", out);
    }
    (void)fputc('\n', out);
}

static void print_state(FILE *out, enum print_form form, const struct callsign_cluster *cluster,
                        const struct call_levels *levels)
{
    put_label(out, form, "health");
    print_health(out, cluster->health, cluster->why);
    put_label(out, form, "identity");
    print_visible(out, levels->identity[0] != '\0' ? levels->identity : "none yet");
    (void)fprintf(out, ", level %" PRIu64 "\n", levels->cluster);
    put_label(out, form, "seen by");
    (void)fprintf(out, "replica %" PRIu64 ", ", cluster->replica_id);
    print_visible(out, cluster->state);
    (void)fprintf(out, ", %s\n", cluster->ready ? "ready" : "not ready");
    put_label(out, form, "leader");
    if (cluster->leader_id != 0) {
        (void)fprintf(out, "replica %" PRIu64, cluster->leader_id);
    } else {
        (void)fputs("none known", out);
    }
    (void)fprintf(out, " in term %" PRIu64 "\n", cluster->term);
    put_label(out, form, "revision");
    (void)fprintf(out, "%" PRIu64 ", %" PRIu64 " names", cluster->revision, cluster->names);
    if (levels->values > 0) {
        (void)fprintf(out, ", %" PRIu64 " values", levels->values);
    }
    (void)fputc('\n', out);
    put_label(out, form, "log");
    (void)fprintf(out, "applied %" PRIu64 ", committed %" PRIu64 "\n", cluster->applied_index,
                  cluster->commit_index);
    for (unsigned i = 0; i < levels->catchups_count; i++) {
        print_catchup(out, form, &levels->catchups[i]);
    }
    (void)fputc('\n', out);
}

void print_cluster(FILE *out, enum print_form form, const struct callsign_cluster *cluster,
                   const struct call_levels *levels)
{
    if (form == PRINT_TABLE || headers) {
        print_state(out, form, cluster, levels);
    }
    print_members(out, form, cluster, levels);
}

void print_put_member(struct text_buf *t, const char *key, const char *value)
{
    struct text_buf visible;

    text_init(&visible, TEXT_MAX);
    text_put_visible(&visible, value);
    text_put_string(t, key);
    text_put_json(t, text_string(&visible));
    text_fini(&visible);
}

void print_failure_json(FILE *out, const struct callsign_answer *answer)
{
    struct text_buf t;

    text_init(&t, 2 * TEXT_MAX);
    print_put_member(&t, "{\"outcome\":", callsign_result_name(answer->result));
    print_put_member(&t, ",\"code\":", answer->code);
    print_put_member(&t, ",\"message\":", answer->message);
    if (answer->has_entry) {
        text_put_string(&t, ",\"current\":");
        put_entry_json(&t, &answer->entry);
    }
    text_put_string(&t, "}");
    print_line(out, &t);
}

void print_end_with_count(FILE *out, const char *name, uint64_t count)
{
    if (count > 0) {
        (void)fprintf(out, ",\"%s\":%" PRIu64, name, count);
    }
    (void)fputs("}\n", out);
}

void print_say(FILE *out, const char *format, ...)
{
    char line[4 * CALLSIGN_MESSAGE_MAX];
    va_list args;

    va_start(args, format);
    (void)vsnprintf(line, sizeof(line), format, args);
    va_end(args);
    print_visible(out, line);
    (void)fputc('\n', out);
    (void)fflush(out);
}
