#include "command/words.h"

#include <stdbool.h>
#include <string.h>

#define BLANKS " \t\r"

static char take_char(struct words_input *in)
{
    const char c = *in->rest;

    if (c == '\0') {
        return c;
    }
    if (c == '\n') {
        in->line++;
    }
    in->rest++;
    return c;
}

static void skip_blanks(struct words_input *in)
{
    in->rest += strspn(in->rest, BLANKS);
    while (strncmp(in->rest, "\\\n", 2) == 0) {
        in->line++;
        in->rest += 2;
        in->rest += strspn(in->rest, BLANKS);
    }
}

/* Whether a backslash escapes `next`. `quote` is the open quote, or NUL. */
static bool is_escaped(char next, char quote)
{
    if (next == '\0' || quote == '\'') {
        return false;
    }
    return quote == '\0' || strchr("\"\\$`\n", next) != NULL;
}

/* Removes the quotes of one word in place. Returns NULL, or what is wrong. */
static const char *read_word(struct words_input *in, bool *ret_ends_line)
{
    char *to = in->rest;
    char quote = '\0';
    char c;

    while ((c = take_char(in)) != '\0') {
        const bool is_quoted = quote != '\0';

        if (!is_quoted && strchr(BLANKS "\n", c) != NULL) {
            break;
        }
        if (!is_quoted && c == '$' && *in->rest == '\'') {
            return "$'...' is not supported: write the characters themselves between quotes";
        }
        if (!is_quoted && (c == '"' || c == '\'')) {
            quote = c;
        } else if (c == quote) {
            quote = '\0';
        } else if (c == '\\' && is_escaped(*in->rest, quote)) {
            c = take_char(in);
            if (c != '\n') {
                *to++ = c;
            }
        } else {
            *to++ = c;
        }
    }
    if (quote != '\0') {
        return "a quoted word has no end";
    }
    *to = '\0';
    *ret_ends_line = c == '\n' || c == '\0';
    return NULL;
}

/* Adds the words up to the end of the line. If `ret_comment` is not NULL, stops at a word that
 * begins with #, and stores the rest of the line there. */
static const char *read_words(struct words_input *in, struct words *words, char **ret_comment)
{
    bool ends_line = false;

    while (!ends_line) {
        const char *wrong;

        skip_blanks(in);
        if (*in->rest == '\n' || *in->rest == '\0') {
            (void)take_char(in);
            break;
        }
        if (*in->rest == '#' && ret_comment != NULL) {
            *ret_comment = strsep(&in->rest, "\n");
            in->line++;
            break;
        }
        if (words->count == WORDS_MAX) {
            return "too many words";
        }
        words->at[words->count++] = in->rest;
        wrong = read_word(in, &ends_line);
        if (wrong != NULL) {
            return wrong;
        }
    }
    return NULL;
}

const char *words_split(struct words_input *in, struct words *ret_words)
{
    struct words_input comment = {.rest = NULL};
    const char *wrong;

    ret_words->count = 0;
    wrong = read_words(in, ret_words, &comment.rest);
    ret_words->before_comment = ret_words->count;
    /* Text that cannot be split, such as "# it's old", can only be a comment. */
    if (comment.rest != NULL && read_words(&comment, ret_words, NULL) != NULL) {
        ret_words->count = ret_words->before_comment;
    }
    if (in->rest != NULL && *in->rest == '\0') {
        in->rest = NULL;
    }
    return wrong;
}
