/* Converts the macros and escapes that our manual pages use, and refuses all others. Bold text
 * becomes code, a tagged paragraph becomes an item of a list, and each paragraph is one line. */
#include <ctype.h>
#include <stdbool.h>
#include <stdlib.h>
#include <string.h>

#include "tools/manual.h"

struct markdown {
    FILE *out;
    char font;       /* of the next character: R, B or I */
    char open_font;  /* of the last character */
    const char *gap; /* to write before the next character */
    bool is_literal; /* in a block of code */
    bool is_tag;     /* the next line is the tag of .TP */
    bool is_joined;  /* the line has ended with \c */
    bool has_failed;
};

static const char *mark_of(char font)
{
    if (font == 'R') {
        return "";
    }
    return font == 'B' ? "`" : "*";
}

static void close_font(struct markdown *m)
{
    (void)fputs(mark_of(m->open_font), m->out);
    m->open_font = 'R';
}

static void begin_block(struct markdown *m, const char *gap)
{
    close_font(m);
    m->gap = gap;
}

/* Blanks are delayed, because Markdown allows none before the closing mark of a font. */
static void put_character(struct markdown *m, char c)
{
    if (m->is_literal) {
        (void)fputc(c, m->out);
        return;
    }
    if (c == ' ' || c == '\n') {
        if (m->gap[0] == '\0') {
            m->gap = " ";
        }
        return;
    }
    if (m->font != m->open_font) {
        (void)fprintf(m->out, "%s%s%s", mark_of(m->open_font), m->gap, mark_of(m->font));
    } else {
        (void)fputs(m->gap, m->out);
    }
    m->open_font = m->font;
    m->gap = "";
    if (m->font != 'B' && strchr("\\`*[<~$", c) != NULL) {
        (void)fputc('\\', m->out);
    }
    (void)fputc(c, m->out);
}

/* Converts one character or escape, and returns the text after it. */
static const char *convert_next(struct markdown *m, const char *at)
{
    if (at[0] != '\\' || at[1] == '\0') {
        put_character(m, at[0]);
        return at + 1;
    }
    if (at[1] == 'f' && strspn(at + 2, "RBI") > 0) {
        m->font = at[2];
        return at + 3;
    }
    if (strncmp(at, "\\(lq", 4) == 0 || strncmp(at, "\\(rq", 4) == 0) {
        put_character(m, '"');
        return at + 4;
    }
    if (at[1] == '-') {
        put_character(m, '-');
    } else if (at[1] == 'e') {
        put_character(m, '\\');
    } else if (at[1] == 'c') {
        m->is_joined = true;
    } else if (at[1] != '&') {
        m->has_failed = true;
    }
    return at + 2;
}

static void end_text_line(struct markdown *m)
{
    if (m->is_tag) {
        begin_block(m, ": ");
    } else if (!m->is_joined) {
        put_character(m, '\n');
    }
    m->is_tag = false;
    m->is_joined = false;
}

/* With one font, the arguments are words. With two, they alternate and are joined. */
static void convert_arguments(struct markdown *m, const char *fonts, const char *at)
{
    const size_t fonts_count = strlen(fonts);
    bool is_quoted = false;
    size_t index = 0;

    m->font = fonts[0];
    while (*at != '\0') {
        if (*at == '"') {
            is_quoted = !is_quoted;
            at++;
        } else if (*at == ' ' && !is_quoted && fonts_count > 1) {
            index++;
            m->font = fonts[index % fonts_count];
            at += strspn(at, " ");
        } else {
            at = convert_next(m, at);
        }
    }
    m->font = 'R';
    end_text_line(m);
}

static void convert_title(struct markdown *m, const char *arguments)
{
    (void)fputs("# ", m->out);
    for (; isalpha((unsigned char)*arguments) != 0; arguments++) {
        (void)fputc(tolower((unsigned char)*arguments), m->out);
    }
    (void)fprintf(m->out, "(%ld)\n\n", strtol(arguments, NULL, 10));
    (void)fputs("<!-- Written from the manual page by tools/manual_markdown.c -->", m->out);
}

static void convert_macro(struct markdown *m, const char *name, const char *arguments)
{
    const bool is_font = name[0] != '\0' && name[strspn(name, "RBI")] == '\0';
    const bool is_ignored =
        strcmp(name, "RS") == 0 || strcmp(name, "RE") == 0 || strcmp(name, "\\\"") == 0;

    if (is_font) {
        convert_arguments(m, name, arguments);
    } else if (strcmp(name, "TH") == 0) {
        convert_title(m, arguments);
    } else if (strcmp(name, "SH") == 0 || strcmp(name, "SS") == 0) {
        begin_block(m, name[1] == 'H' ? "\n\n## " : "\n\n### ");
        convert_arguments(m, "R", arguments);
        begin_block(m, "\n\n");
    } else if (strcmp(name, "PP") == 0 && m->is_literal) {
        put_character(m, '\n');
    } else if (strcmp(name, "PP") == 0 || strcmp(name, "br") == 0) {
        begin_block(m, "\n\n");
    } else if (strcmp(name, "TP") == 0) {
        begin_block(m, "\n\n- ");
        m->is_tag = true;
    } else if (strcmp(name, "nf") == 0 || strcmp(name, "EX") == 0) {
        begin_block(m, "\n\n");
        (void)fputs("\n\n```text\n", m->out);
        m->is_literal = true;
    } else if (strcmp(name, "fi") == 0 || strcmp(name, "EE") == 0) {
        (void)fputs("```", m->out);
        m->is_literal = false;
    } else if (!is_ignored) {
        m->has_failed = true;
    }
}

unsigned manual_markdown(FILE *out, char *roff)
{
    struct markdown m = {.out = out, .font = 'R', .open_font = 'R', .gap = ""};

    for (unsigned number = 1; roff != NULL; number++) {
        char *line = strsep(&roff, "\n");

        if (line[0] == '.') {
            const char *macro = strsep(&line, " ");

            convert_macro(&m, macro + 1, line != NULL ? line : "");
        } else {
            for (const char *at = line; *at != '\0';) {
                at = convert_next(&m, at);
            }
            end_text_line(&m);
        }
        if (m.has_failed) {
            return number;
        }
    }
    close_font(&m);
    (void)fputc('\n', out);
    return 0;
}
