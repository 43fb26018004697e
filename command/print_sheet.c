#include "command/print_sheet.h"

#include <string.h>
#include <sys/param.h>

#include "base/decimal.h"

enum {
    SHEET_BYTES_MAX = 256 << 20,
    WIDTH_MAX = 64, /* a wider cell shifts the rest of its own row, and no other row */
};

void print_sheet_init(struct print_sheet *s, const char *const *headings)
{
    *s = (struct print_sheet){.columns = 1};
    text_init(&s->cells, SHEET_BYTES_MAX);
    while (headings[s->columns] != NULL) {
        s->columns++;
    }
    for (unsigned c = 0; c < s->columns; c++) {
        print_sheet_add(s, headings[c]);
    }
}

void print_sheet_fini(struct print_sheet *s)
{
    text_fini(&s->cells);
}

void print_sheet_add(struct print_sheet *s, const char *text)
{
    const size_t column = s->count % s->columns;
    const size_t start = s->cells.len;
    size_t width;

    text_put_visible(&s->cells, text[0] != '\0' ? text : "-");
    text_put(&s->cells, "", 1);
    if (s->cells.failed) {
        return;
    }
    width = print_table_width(text_string(&s->cells) + start);
    if (width <= WIDTH_MAX) {
        s->widths[column] = MAX(s->widths[column], width);
    }
    s->count++;
}

void print_sheet_add_number(struct print_sheet *s, bool is_known, uint64_t number)
{
    char text[DECIMAL_MAX] = "";

    if (is_known) {
        decimal_format(number, text);
    }
    print_sheet_add(s, text);
}

void print_sheet_padded(FILE *out, const struct print_sheet *s, bool colors)
{
    const char *cell = text_string(&s->cells);

    if (colors) {
        (void)fputs("\x1b[1m", out);
    }
    for (size_t i = 0; i < s->count; i++) {
        const size_t column = i % s->columns;
        const size_t width = s->widths[column];
        const size_t used = print_table_width(cell);

        if (colors && i + 1 == s->columns) {
            (void)fprintf(out, "%s\x1b[0m\n", cell);
        } else if (column + 1 == s->columns) {
            (void)fprintf(out, "%s\n", cell);
        } else if (width > 0) {
            (void)fprintf(out, "%s%*s  ", cell, (int)(width - MIN(width, used)), "");
        }
        cell += strlen(cell) + 1;
    }
}

void print_sheet_plain(FILE *out, const struct print_sheet *s, bool headings)
{
    const char *cell = text_string(&s->cells);

    for (size_t i = 0; i < s->count; i++) {
        const bool ends_row = (i + 1) % s->columns == 0;

        if (headings || i >= s->columns) {
            (void)fprintf(out, "%s%c", cell, ends_row ? '\n' : '\t');
        }
        cell += strlen(cell) + 1;
    }
}
