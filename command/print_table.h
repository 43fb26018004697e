/*
 * print_table.h - a table whose columns are as wide as their cells need.
 *
 * Threads: none. Memory: a table is large; keep it static.
 */
#ifndef CALLSIGN_COMMAND_PRINT_TABLE_H
#define CALLSIGN_COMMAND_PRINT_TABLE_H

#include <stdbool.h>
#include <stdint.h>
#include <stdio.h>

enum {
    PRINT_TABLE_COLUMNS_MAX = 9,
    PRINT_TABLE_ROWS_MAX = 256,
    PRINT_TABLE_CELL_MAX = 256,
};

/* The first row has the headings. The last column is not padded. */
struct print_table {
    unsigned columns;
    unsigned rows;
    char cells[PRINT_TABLE_ROWS_MAX][PRINT_TABLE_COLUMNS_MAX][PRINT_TABLE_CELL_MAX];
};

/* Clears the table and sets its headings, which end with NULL. */
void print_table_begin(struct print_table *t, const char *const *headings);

/* The approximate width on a terminal: one column for each code point. */
size_t print_table_width(const char *s);

/* Formats a text for a cell, with escaped control characters. An empty one becomes "-". */
void print_table_format_cell(const char *value, char ret_cell[PRINT_TABLE_CELL_MAX]);

/* Set a cell of the current row; print_table_row() ends the row. Control characters in texts are
 * shown as \xNN. */
void print_table_text(struct print_table *t, unsigned column, const char *value);
void print_table_number(struct print_table *t, unsigned column, bool known, uint64_t value);
void print_table_row(struct print_table *t);
bool print_table_is_full(const struct print_table *t);

/* Print the table: padded, with headings that are bold if `colors`; or separated by tabs. */
void print_table_padded(FILE *out, const struct print_table *t, bool colors);
void print_table_plain(FILE *out, const struct print_table *t, bool headings);

#endif
