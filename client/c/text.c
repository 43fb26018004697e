#include "client/c/text.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>

#include "base/decimal.h"
#include "base/utf8.h"

enum { TEXT_CAP_MIN = 256 };

void text_init(struct text_buf *t, size_t max)
{
    *t = (struct text_buf){.max = max};
}

void text_fini(struct text_buf *t)
{
    free(t->data);
    *t = (struct text_buf){.max = t->max};
}

void text_clear(struct text_buf *t)
{
    t->len = 0;
    t->failed = false;
    if (t->data != NULL) {
        t->data[0] = '\0';
    }
}

const char *text_string(const struct text_buf *t)
{
    if (t->data == NULL) {
        return "";
    }
    return t->data;
}

/* Makes room for n more bytes and the NUL. */
static bool reserve(struct text_buf *t, size_t n)
{
    size_t cap = MAX(t->cap, TEXT_CAP_MIN);
    char *data;

    if (n > t->max - t->len) {
        return false;
    }
    while (cap < t->len + n + 1) {
        cap *= 2;
    }
    if (cap == t->cap) {
        return true;
    }
    data = realloc(t->data, cap);
    if (data == NULL) {
        return false;
    }
    t->data = data;
    t->cap = cap;
    return true;
}

void text_put(struct text_buf *t, const void *bytes, size_t n)
{
    if (t->failed || !reserve(t, n)) {
        t->failed = true;
        return;
    }
    if (n > 0) {
        memcpy(t->data + t->len, bytes, n);
    }
    t->len += n;
    t->data[t->len] = '\0';
}

void text_put_string(struct text_buf *t, const char *s)
{
    text_put(t, s, strlen(s));
}

void text_put_u64(struct text_buf *t, uint64_t value)
{
    char digits[DECIMAL_MAX];

    text_put(t, digits, decimal_format(value, digits));
}

static const char hex_digits[] = "0123456789ABCDEF";

static void put_hex(struct text_buf *t, const char *prefix, unsigned char byte)
{
    char pair[2] = {hex_digits[byte >> 4], hex_digits[byte & 15]};

    text_put_string(t, prefix);
    text_put(t, pair, sizeof(pair));
}

/* Does not use isalnum(), which depends on the locale. */
static bool is_unreserved(char c)
{
    return (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') || (c >= '0' && c <= '9') || c == '-' ||
           c == '.' || c == '_' || c == '~';
}

void text_put_percent(struct text_buf *t, const char *s)
{
    char piece[128];
    size_t n = 0;

    for (; *s != '\0'; s++) {
        if (is_unreserved(*s)) {
            piece[n++] = *s;
        } else {
            piece[n++] = '%';
            piece[n++] = hex_digits[(unsigned char)*s >> 4];
            piece[n++] = hex_digits[*s & 15];
        }
        if (n > sizeof(piece) - 3) {
            text_put(t, piece, n);
            n = 0;
        }
    }
    text_put(t, piece, n);
}

static bool is_plain_ascii(char c)
{
    return (unsigned char)c >= 0x20 && (unsigned char)c < 0x80 && c != '"' && c != '\\';
}

/* Writes the first character of `left` > 0 bytes, and returns its length. */
static size_t put_json_character(struct text_buf *t, const char *s, size_t left)
{
    const size_t n = utf8_sequence(s, left);
    uint32_t code_point;

    if (n == 0) {
        text_put(t, s, 1); /* the receiver refuses it */
        return 1;
    }
    code_point = utf8_decode(s, n);
    if (utf8_is_control(code_point)) {
        put_hex(t, "\\u", (unsigned char)(code_point >> 8));
        put_hex(t, "", (unsigned char)code_point);
        return n;
    }
    if (*s == '"' || *s == '\\') {
        text_put(t, "\\", 1);
    }
    text_put(t, s, n);
    return n;
}

void text_put_json(struct text_buf *t, const char *s)
{
    const char *end = s + strlen(s);

    text_put(t, "\"", 1);
    while (s < end) {
        size_t n = 0;

        while (is_plain_ascii(s[n])) {
            n++;
        }
        text_put(t, s, n);
        s += n;
        if (s < end) {
            s += put_json_character(t, s, (size_t)(end - s));
        }
    }
    text_put(t, "\"", 1);
}

void text_put_visible(struct text_buf *t, const char *s)
{
    text_put_visible_bytes(t, s, strlen(s));
}

void text_put_visible_bytes(struct text_buf *t, const char *s, size_t left)
{
    while (left > 0) {
        size_t n = utf8_sequence(s, left);

        if (n == 0) {
            n = 1;
            put_hex(t, "\\x", (unsigned char)s[0]);
        } else if (utf8_is_control(utf8_decode(s, n))) {
            for (size_t i = 0; i < n; i++) {
                put_hex(t, "\\x", (unsigned char)s[i]);
            }
        } else {
            text_put(t, s, n);
        }
        s += n;
        left -= n;
    }
}

bool text_copy(char *to, size_t size, const char *bytes, size_t n)
{
    if (n >= size) {
        return false;
    }
    memcpy(to, bytes, n);
    to[n] = '\0';
    return true;
}

bool text_is_line(const char *s)
{
    while ((unsigned char)*s >= ' ' && *s != 0x7f) {
        s++;
    }
    return *s == '\0';
}

void text_add_cause(char *message, size_t size, const char *cause)
{
    const size_t len = strlen(message);

    if (strstr(message, cause) == NULL) {
        (void)snprintf(message + len, size - len, "; last cause: %s", cause);
    }
}
