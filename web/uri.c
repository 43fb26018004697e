#include "web/uri.h"

#include <string.h>
#include <strings.h>

#include "base/buf.h"
#include "base/hex.h"

/* The length of scheme and authority in a target in absolute form. */
static size_t authority_len(const char *target, size_t len)
{
    static const char *const schemes[] = {"http://", "https://"};

    for (size_t i = 0; i < sizeof(schemes) / sizeof(schemes[0]); i++) {
        size_t at = strlen(schemes[i]);

        if (len > at && strncasecmp(target, schemes[i], at) == 0) {
            while (at < len && target[at] != '/' && target[at] != '?') {
                at++;
            }
            return at;
        }
    }
    return 0;
}

bool uri_split(char *target, size_t len, struct uri *ret_uri)
{
    size_t skipped = authority_len(target, len);
    char *question;

    for (size_t i = 0; i < len; i++) {
        unsigned char c = (unsigned char)target[i];

        if (c <= ' ' || c == 0x7f) {
            return false;
        }
    }
    target += skipped;
    len -= skipped;
    if (skipped > 0 && (len == 0 || target[0] == '?')) {
        target--; /* the end of the authority is not needed any more */
        target[0] = '/';
        len++;
    }
    if (len == 0 || (target[0] != '/' && !(len == 1 && target[0] == '*' && skipped == 0))) {
        return false;
    }
    question = memchr(target, '?', len);
    ret_uri->path = target;
    if (question == NULL) {
        ret_uri->path_len = len;
        ret_uri->query = target + len;
        ret_uri->query_len = 0;
    } else {
        ret_uri->path_len = (size_t)(question - target);
        ret_uri->query = question + 1;
        ret_uri->query_len = len - ret_uri->path_len - 1;
    }
    return true;
}

/* Returns the byte of the escape at text[i], or -1 if it is malformed. */
static int escape_value(const char *text, size_t len, size_t i)
{
    int high, low;

    if (i + 2 >= len) {
        return -1;
    }
    high = hex_digit(text[i + 1]);
    low = hex_digit(text[i + 2]);
    if (high < 0 || low < 0) {
        return -1;
    }
    return high * 16 + low;
}

static bool is_unreserved(int c)
{
    return (c >= '0' && c <= '9') || ((c | 0x20) >= 'a' && (c | 0x20) <= 'z') || c == '-' ||
           c == '.' || c == '_' || c == '~';
}

size_t uri_normalize(char *target, size_t len)
{
    size_t to = 0;
    /* Decoding stops after a malformed escape, because it could make that escape well-formed. */
    bool malformed = false;

    for (size_t i = 0; i < len; i++) {
        int value = 0;

        if (target[i] == '%' && !malformed) {
            value = escape_value(target, len, i);
            malformed = value < 0;
        }
        if (is_unreserved(value)) {
            target[to++] = (char)value;
            i += 2;
        } else {
            target[to++] = target[i];
        }
    }
    target[to] = '\0';
    return to;
}

static bool decode(char *text, size_t len, char plus, size_t *ret_len)
{
    size_t to = 0;

    for (size_t i = 0; i < len; i++) {
        if (text[i] == '+') {
            text[to++] = plus;
        } else if (text[i] != '%') {
            text[to++] = text[i];
        } else {
            int value = escape_value(text, len, i);

            if (value < 0) {
                return false;
            }
            text[to++] = (char)value;
            i += 2;
        }
    }
    *ret_len = to;
    return true;
}

bool uri_decode_path(char *text, size_t len, size_t *ret_len)
{
    return decode(text, len, '+', ret_len);
}

bool uri_decode_query(char *text, size_t len, size_t *ret_len)
{
    return decode(text, len, ' ', ret_len);
}

void uri_put_value(struct buf *out, const char *text, size_t len)
{
    static const char hex[] = "0123456789ABCDEF";

    for (size_t i = 0; i < len; i++) {
        unsigned char c = (unsigned char)text[i];
        const char escape[] = {'%', hex[c >> 4], hex[c & 15]};

        if (is_unreserved(c)) {
            buf_put_char(out, text[i]);
        } else {
            buf_put(out, escape, sizeof(escape));
        }
    }
}

static struct uri_pair split_pair(char *text, size_t len)
{
    struct uri_pair pair = {.key = text, .key_len = len, .value = text + len};
    char *equals = memchr(text, '=', len);

    if (equals != NULL) {
        pair.key_len = (size_t)(equals - text);
        pair.value = equals + 1;
        pair.value_len = len - pair.key_len - 1;
    }
    return pair;
}

bool uri_equals(const char *text, size_t len, const char *wanted)
{
    return strlen(wanted) == len && memcmp(text, wanted, len) == 0;
}

bool uri_query_next(struct uri *uri, struct uri_pair *ret_pair)
{
    while (uri->query_len > 0) {
        char *pair = uri->query;
        char *amp = memchr(pair, '&', uri->query_len);
        size_t len = uri->query_len;
        size_t taken = len;

        if (amp != NULL) {
            len = (size_t)(amp - pair);
            taken = len + 1;
        }
        uri->query += taken;
        uri->query_len -= taken;
        if (len == 0) {
            continue;
        }
        *ret_pair = split_pair(pair, len);
        return true;
    }
    return false;
}
