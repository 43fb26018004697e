#include "command/print_table.h"

#include <inttypes.h>
#include <stddef.h>
#include <sys/param.h>

#include "client/c/text.h"

void print_table_begin(struct print_table *t, const char *const *headings)
{
    t->rows = 0;
    for (t->columns = 0; headings[t->columns] != NULL; t->columns++) {
        print_table_text(t, t->columns, headings[t->columns]);
    }
    t->rows = 1;
}

void print_table_format_cell(const char *value, char ret_cell[PRINT_TABLE_CELL_MAX])
{
    struct text_buf visible;
    const char *shown = "-";

    text_init(&visible, 4 * PRINT_TABLE_CELL_MAX);
    text_put_visible(&visible, value);
    if (visible.len > 0) {
        shown = text_string(&visible);
    }
    (void)snprintf(ret_cell, PRINT_TABLE_CELL_MAX, "%s", shown);
    text_fini(&visible);
}

void print_table_text(struct print_table *t, unsigned column, const char *value)
{
    print_table_format_cell(value, t->cells[t->rows][column]);
}

void print_table_number(struct print_table *t, unsigned column, bool known, uint64_t value)
{
    if (known) {
        (void)snprintf(t->cells[t->rows][column], PRINT_TABLE_CELL_MAX, "%" PRIu64, value);
    } else {
        print_table_text(t, column, "-");
    }
}

void print_table_row(struct print_table *t)
{
    t->rows++;
}

bool print_table_is_full(const struct print_table *t)
{
    return t->rows == PRINT_TABLE_ROWS_MAX;
}

size_t print_table_width(const char *s)
{
    size_t n = 0;

    for (; *s != '\0'; s++) {
        if (((unsigned char)*s & 0xc0) != 0x80) {
            n++;
        }
    }
    return n;
}

void print_table_padded(FILE *out, const struct print_table *t, bool colors)
{
    size_t widths[PRINT_TABLE_COLUMNS_MAX] = {0};

    for (unsigned r = 0; r < t->rows; r++) {
        for (unsigned c = 0; c < t->columns; c++) {
            size_t w = print_table_width(t->cells[r][c]);

            widths[c] = MAX(w, widths[c]);
        }
    }
    for (unsigned r = 0; r < t->rows; r++) {
        const bool bold = r == 0 && colors;

        if (bold) {
            (void)fputs("\x1b[1m", out);
        }
        for (unsigned c = 0; c < t->columns; c++) {
            size_t pad = widths[c] - print_table_width(t->cells[r][c]);
            bool last = c + 1 == t->columns;

            (void)fprintf(out, "%s%*s", t->cells[r][c], last ? 0 : (int)pad + 2, "");
        }
        if (bold) {
            (void)fputs("\x1b[0m", out);
        }
        (void)fputc('\n', out);
    }
}

void print_table_plain(FILE *out, const struct print_table *t, bool headings)
{
    for (unsigned r = headings ? 0 : 1; r < t->rows; r++) {
        for (unsigned c = 0; c < t->columns; c++) {
            (void)fprintf(out, "%s%c", t->cells[r][c], c + 1 == t->columns ? '\n' : '\t');
        }
    }
}
