/*
 * print.h - the output of the callsign command.
 *
 * On a terminal it is a table with headings. Otherwise it has the same columns without
 * headings, separated by tabs, for scripts. With --json it is JSON. Control characters in
 * names are shown as \xNN.
 *
 * Threads: one. Memory: only during a call.
 */
#ifndef CALLSIGN_COMMAND_PRINT_H
#define CALLSIGN_COMMAND_PRINT_H

#include <stdbool.h>
#include <stdint.h>
#include <stdio.h>

struct call_catchup;
struct call_levels;
struct callsign_answer;
struct callsign_cluster;
struct callsign_entry;
struct callsign_event;
struct callsign_node_info;
struct callsign_op;
struct callsign_op_result;
struct print_sheet;
struct print_table;
struct text_buf;

enum print_form { PRINT_TABLE, PRINT_PLAIN, PRINT_JSON };

/* Switches colors on or off for all later output. They are off by default. */
void print_use_colors(bool use);

/* Makes later PRINT_PLAIN output include the headings and details of PRINT_TABLE. The default is
 * false, because scripts rely on the number of columns. */
void print_use_headers(bool use);

/* Prints an entry in the columns node, process, revision, environment and name. */
void print_entry(FILE *out, enum print_form form, const struct callsign_entry *entry);

/* State of a table that is printed row by row, with one line of headings. Zero at first. */
struct print_rows {
    bool begun;
    int widths[5];
    const char *host;   /* the next entry's cell in the column HOST; NULL: no such column */
    const char *holder; /* the next value's cell in the column HOLDER; NULL: no such column */
};

void print_entry_row(FILE *out, enum print_form form, struct print_rows *rows,
                     const struct callsign_entry *entry);
/* Prints an entry's row for a terminal, with strings in the columns of the node and the process. */
void print_labelled_entry(FILE *out, struct print_rows *rows, const struct callsign_entry *entry,
                          const char *node, const char *process);
/* Ends a list. If the list had no entries, prints the headings that --headers asks for. */
void print_no_entry(FILE *out, enum print_form form, struct print_rows *rows);

/* Prints an entry, followed by the address of its node and the attributes, as NAME=TEXT.
 * On a terminal, they are in a line below. */
void print_location(FILE *out, enum print_form form, struct print_rows *rows,
                    const struct callsign_entry *entry, const struct callsign_node_info *node);

/* Prints the result of an operation in a batch. The columns are those of an entry; the first three
 * are "-" if the name is not registered. */
void print_result(FILE *out, enum print_form form, struct print_rows *rows,
                  const struct callsign_op *op, const struct callsign_op_result *result);

struct print_value {
    const char *key;
    uint64_t env_id;
    uint64_t revision;
    uint64_t size;
    const void *bytes; /* only for JSON; NULL leaves them out */
};

/* Prints a value in the columns size, revision, environment and key. */
void print_value_row(FILE *out, enum print_form form, struct print_rows *rows,
                     const struct print_value *value);

/* Prints a folder among such rows. */
void print_folder_row(FILE *out, enum print_form form, struct print_rows *rows, const char *folder,
                      uint64_t env_id);

/* Prints a table. Not for PRINT_JSON. */
void print_rows_of(FILE *out, enum print_form form, const struct print_table *t);
void print_whole_sheet(FILE *out, enum print_form form, const struct print_sheet *s);

enum { PRINT_CATCHUP_MAX = 160 };

/* Writes what the replica does, as in "receives a snapshot: 1.0 of 4.0 MB (25%) after 2 s". */
void print_describe_catchup(const struct call_catchup *k, char ret_text[PRINT_CATCHUP_MAX]);

/* Prints the state of the cluster. `form` must not be PRINT_JSON: for that form, the caller prints
 * the replica's response. */
void print_cluster(FILE *out, enum print_form form, const struct callsign_cluster *cluster,
                   const struct call_levels *levels);

void print_members(FILE *out, enum print_form form, const struct callsign_cluster *cluster,
                   const struct call_levels *levels);

/* Prints "ok", or what is wrong. */
void print_health(FILE *out, const char *health, const char *why);

/* A value for --after, from which a watch skips no event. */
struct print_position {
    uint64_t revision;
    uint64_t mark; /* 0: none */
};

/* Prints an event in the columns event, revision, node, process and name. Only JSON has the
 * position. */
void print_event(FILE *out, enum print_form form, struct print_rows *rows,
                 const struct callsign_event *event, const struct print_position *position);

/* Prints {"outcome":...,"code":...,"message":...[,"current":entry]}. */
void print_failure_json(FILE *out, const struct callsign_answer *answer);

/* Appends a member of a JSON object, whose value may come from a server: bytes that are not UTF-8
 * and control characters become \xNN. `key` is in quotes, with a colon. */
void print_put_member(struct text_buf *t, const char *key, const char *value);

/* Prints valid JSON of a server. Control characters above ASCII become \uNNNN. */
void print_foreign_json(FILE *out, const char *json);

/* Prints an untrusted string, with control characters as \xNN. */
void print_visible(FILE *out, const char *message);
/* Prints a line that may contain names and hosts. */
void print_say(FILE *out, const char *format, ...) __attribute__((format(printf, 2, 3)));
/* Prints untrusted bytes like print_visible(), but keeps line feeds, and ends with one. */
void print_visible_lines(FILE *out, const char *bytes, size_t n);

/* Ends a JSON object and its line. Adds the member `name` first, unless `count` is 0. */
void print_end_with_count(FILE *out, const char *name, uint64_t count);

#endif
