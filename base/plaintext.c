#include "plaintext.h"

#include <stdbool.h>
#include <string.h>
#include <strings.h>

static const char UTF8_MARK[] = "\xef\xbb\xbf";

static bool is_utf16(const char *text, size_t len)
{
    return len >= 2 && (memcmp(text, "\xff\xfe", 2) == 0 || memcmp(text, "\xfe\xff", 2) == 0 ||
                        (text[0] == '\0') != (text[1] == '\0'));
}

/* Whether a CR is followed by anything but further CRs and the end of the line. */
static bool has_lone_cr(const char *text)
{
    for (text = strchr(text, '\r'); text != NULL; text = strchr(text, '\r')) {
        text += strspn(text, "\r");
        if (*text != '\n' && *text != '\0') {
            return true;
        }
    }
    return false;
}

const char *plaintext_clean(char *text, size_t *len)
{
    const char *at = text;
    char *to = text;

    if (is_utf16(text, *len)) {
        return "is saved as UTF-16 (\"Unicode\"): save it as UTF-8";
    }
    if (strlen(text) != *len) {
        return "contains a NUL byte: it is not a text file";
    }
    if (has_lone_cr(text)) {
        return "has lines that end with CR alone: save it with LF (Unix) line ends";
    }
    if (strncmp(text, UTF8_MARK, 3) == 0) {
        at += 3;
    }
    for (; *at != '\0'; at++) {
        if (*at != '\r') {
            *to++ = *at;
        }
    }
    *to = '\0';
    *len = (size_t)(to - text);
    return NULL;
}

static bool is_blank(char c)
{
    return c == ' ' || c == '\t';
}

char *plaintext_trim(char *text)
{
    size_t len = strlen(text);

    while (len > 0 && is_blank(text[len - 1])) {
        len--;
    }
    text[len] = '\0';
    return text + strspn(text, " \t");
}

static bool is_quote(char c)
{
    return c == '"' || c == '\'';
}

/* Returns where the comment begins; without one, the end of the text. */
static size_t find_comment(const char *text, bool is_list)
{
    const char *marks = is_list ? "#" : "#;";
    size_t at = strcspn(text, marks);

    while (text[at] != '\0' && at > 0 && !is_blank(text[at - 1])) {
        at++;
        at += strcspn(text + at, marks);
    }
    return at;
}

const char *plaintext_unquote(char *value, bool is_list)
{
    char quote = value[0];
    char *from = value + 1;
    char *to = value;

    if (!is_quote(quote)) {
        value[find_comment(value, is_list)] = '\0';
        (void)plaintext_trim(value);
        return NULL;
    }
    for (; *from != quote; from++) {
        if (quote == '"' && *from == '\\' && (from[1] == '"' || from[1] == '\\')) {
            from++;
        }
        if (*from == '\0') {
            return "the closing quote is missing";
        }
        *to++ = *from;
    }
    from++;
    from += strspn(from, " \t");
    if (*from != '\0' && *from != '#' && (is_list || *from != ';')) {
        return "there is text after the closing quote";
    }
    *to = '\0';
    return NULL;
}

bool plaintext_read_switch(const char *value, bool *ret_on)
{
    static const struct {
        const char *word;
        bool on;
    } words[] = {{"yes", true}, {"true", true},   {"on", true},   {"1", true},
                 {"no", false}, {"false", false}, {"off", false}, {"0", false}};

    for (size_t i = 0; i < sizeof(words) / sizeof(words[0]); i++) {
        if (strcasecmp(value, words[i].word) == 0) {
            *ret_on = words[i].on;
            return true;
        }
    }
    return false;
}
