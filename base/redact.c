#include "base/redact.h"

#include <stdbool.h>
#include <string.h>
#include <sys/param.h>

#include "base/hex.h"

#define TOKEN_PREFIX "callsign_"
#define MASK         "***"

enum {
    TOKEN_PREFIX_LEN = sizeof(TOKEN_PREFIX) - 1,
    TOKEN_SECRET_LEN = 43, /* base64url digits that encode 256 bits */
    MASK_LEN = sizeof(MASK) - 1,
};

/* A query parameter is secret if its name contains one of these words. None of callsign's own
 * parameters does. */
static const char *const secret_words[] = {"token", "secret", "pass", "pwd", "key",
                                           "auth",  "cred",   "jwt",  "sig", "bearer"};

struct out {
    char *text;
    size_t size;
    size_t len;
    bool cut;
};

static void put(struct out *out, const char *bytes, size_t n)
{
    size_t room = out->size - 1 - out->len;

    out->cut = out->cut || n > room;
    n = MIN(n, room);
    memcpy(out->text + out->len, bytes, n);
    out->len += n;
}

/* Returns the length of the output. If it was truncated, a final multi-byte character is dropped,
 * because an incomplete one would make the whole string invalid UTF-8. */
static size_t whole_len(const struct out *out)
{
    size_t len = out->len;

    if (!out->cut) {
        return len;
    }
    while (len > 0 && ((unsigned char)out->text[len - 1] & 0xc0) == 0x80) {
        len--;
    }
    if (len > 0 && ((unsigned char)out->text[len - 1] & 0x80) != 0) {
        len--;
    }
    return len;
}

static bool is_base64url(char c)
{
    return (c >= '0' && c <= '9') || (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') || c == '-' ||
           c == '_';
}

/* Returns the length of the token at the start of `text`, or 0 if there is none. */
static size_t token_len(const char *text, size_t n)
{
    size_t len = TOKEN_PREFIX_LEN;

    if (n < TOKEN_PREFIX_LEN + TOKEN_SECRET_LEN ||
        memcmp(text, TOKEN_PREFIX, TOKEN_PREFIX_LEN) != 0) {
        return 0;
    }
    while (len < n && is_base64url(text[len])) {
        len++;
    }
    return len >= TOKEN_PREFIX_LEN + TOKEN_SECRET_LEN ? len : 0;
}

static void put_without_tokens(struct out *out, const char *text, size_t n)
{
    size_t from = 0;

    for (size_t i = 0; i < n; i++) {
        size_t len = token_len(text + i, n - i);

        if (len > 0) {
            put(out, text + from, i - from);
            put(out, MASK, MASK_LEN);
            from = i + len;
            i = from - 1;
        }
    }
    put(out, text + from, n - from);
}

/* Returns the character at *at, decoded and in lower case, and moves *at past it. */
static char next_char(const char *name, size_t n, size_t *at)
{
    char c = name[*at];

    if (c == '%' && *at + 2 < n) {
        const int high = hex_digit(name[*at + 1]);
        const int low = hex_digit(name[*at + 2]);

        if (high >= 0 && low >= 0) {
            c = (char)(high << 4 | low);
            *at += 2;
        }
    }
    *at += 1;
    if (c >= 'A' && c <= 'Z') {
        c |= 0x20;
    }
    return c;
}

static bool begins_with(const char *name, size_t n, const char *word)
{
    size_t at = 0;

    while (*word != '\0' && at < n && next_char(name, n, &at) == *word) {
        word++;
    }
    return *word == '\0';
}

static bool names_secret(const char *name, size_t n)
{
    for (size_t i = 0; i < n; i++) {
        for (size_t w = 0; w < sizeof(secret_words) / sizeof(secret_words[0]); w++) {
            if (begins_with(name + i, n - i, secret_words[w])) {
                return true;
            }
        }
    }
    return false;
}

/* Copies one query parameter, masks it if it is secret, and returns the bytes consumed. A secret
 * value extends to the next '&' or '#', because it may contain an unencoded '?' or ';'. */
static size_t put_parameter(struct out *out, const char *pair)
{
    size_t n = strcspn(pair, "?#&;");
    const char *equals = memchr(pair, '=', n);

    if (equals != NULL && names_secret(pair, (size_t)(equals - pair))) {
        put(out, pair, (size_t)(equals - pair) + 1);
        put(out, MASK, MASK_LEN);
        return strcspn(pair, "#&");
    }
    put_without_tokens(out, pair, n);
    return n;
}

/* Masks the user name and password, and returns the rest of the URL. The last '@' ends them,
 * because a password may contain unencoded characters. */
static const char *put_authority(struct out *out, const char *url)
{
    const char *at = strrchr(url, '@');
    const char *scheme = strstr(url, "://");

    if (url[0] == '/' || at == NULL) {
        return url;
    }
    if (scheme != NULL && scheme < at) {
        put(out, url, (size_t)(scheme - url) + 3);
    }
    put(out, MASK, MASK_LEN);
    return at;
}

const char *redact_url(const char *url, char *ret_text, size_t size)
{
    struct out out = {.text = ret_text, .size = size};
    const char *at = put_authority(&out, url);
    size_t n = strcspn(at, "?#");

    put_without_tokens(&out, at, n);
    for (at += n; *at != '\0'; at += n) {
        put(&out, at, 1);
        at++;
        n = put_parameter(&out, at);
    }
    ret_text[whole_len(&out)] = '\0';
    return ret_text;
}

void redact_tokens(char *text)
{
    size_t n = strlen(text);
    struct out out = {.text = text, .size = n + 1};

    /* The mask is shorter than a token, so the text can be overwritten while it is read. */
    for (size_t i = 0; i < n;) {
        size_t len = token_len(text + i, n - i);

        if (len > 0) {
            put(&out, MASK, MASK_LEN);
            i += len;
        } else {
            text[out.len++] = text[i++];
        }
    }
    text[out.len] = '\0';
}
