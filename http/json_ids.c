#include <string.h>

#include "base/buf.h"
#include "base/check.h"
#include "http/json.h"

static bool is_digit(char c)
{
    return c >= '0' && c <= '9';
}

static bool is_id(const char *key, size_t len)
{
    return (len == 2 && memcmp(key, "id", 2) == 0) || (len == 6 && memcmp(key, "leader", 6) == 0) ||
           (len > 3 && memcmp(key + len - 3, "_id", 3) == 0);
}

/* Returns the closing quote of the string whose content begins at `at`. That quote must exist. */
static const char *end_of_string(const char *at)
{
    while (*at != '"') {
        if (*at == '\\') {
            at++;
        }
        at++;
    }
    return at;
}

/* Returns the digits of the next id, or NULL. The text ends with '}' or a line feed, so a string or
 * a number is never at its end. */
static const char *next_id(const char *at, const char *end)
{
    for (;;) {
        const char *last;

        at = memchr(at, '"', (size_t)(end - at));
        if (at == NULL) {
            return NULL;
        }
        last = end_of_string(at + 1);
        if (last[1] == ':' && is_digit(last[2]) && is_id(at + 1, (size_t)(last - at - 1))) {
            return last + 2;
        }
        at = last + 1;
    }
}

/* Works in place: moves the JSON to the end of the enlarged buffer, then copies it back and inserts
 * the quotes. */
void json_quote_ids(struct buf *text)
{
    size_t len = text->len, quotes = 0;
    const char *from, *end, *id;
    const void *added;
    char *to;

    if (len == 0) {
        return;
    }
    end = (const char *)text->data + len;
    for (id = next_id((const char *)text->data, end); id != NULL; id = next_id(id, end)) {
        quotes += 2;
    }
    added = buf_extend(text, quotes);
    CHECK(added != NULL);
    to = (char *)text->data;
    from = memmove(to + quotes, to, len);
    end = from + len;
    for (id = next_id(from, end); id != NULL; id = next_id(from, end)) {
        size_t before = (size_t)(id - from);

        memmove(to, from, before);
        to += before;
        *to++ = '"';
        for (from = id; is_digit(*from); from++) {
            *to++ = *from;
        }
        *to++ = '"';
    }
    memmove(to, from, (size_t)(end - from));
}
