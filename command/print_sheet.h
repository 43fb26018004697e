/*
 * print_sheet.h - a table with any number of rows and cells of any length, unlike print_table.h.
 *
 * Threads: none. Memory: the text of the cells, up to 256 MiB.
 */
#ifndef CALLSIGN_COMMAND_PRINT_SHEET_H
#define CALLSIGN_COMMAND_PRINT_SHEET_H

#include "client/c/text.h"
#include "command/print_table.h"

struct print_sheet {
    struct text_buf cells; /* each ends with a NUL; check `failed` before printing */
    unsigned columns;
    size_t count;                           /* of cells, with the headings */
    size_t widths[PRINT_TABLE_COLUMNS_MAX]; /* set one to 0 to leave its column out */
};

/* The headings end with NULL. */
void print_sheet_init(struct print_sheet *s, const char *const *headings);
void print_sheet_fini(struct print_sheet *s);

/* Adds the next cell, row by row. Control characters become \xNN, and an empty text "-". */
void print_sheet_add(struct print_sheet *s, const char *text);
void print_sheet_add_number(struct print_sheet *s, bool is_known, uint64_t number);

/* Print the sheet: padded, with headings that are bold if `colors`; or separated by tabs. */
void print_sheet_padded(FILE *out, const struct print_sheet *s, bool colors);
void print_sheet_plain(FILE *out, const struct print_sheet *s, bool headings);

#endif
