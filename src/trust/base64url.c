#include "trust/base64url.h"

#include <gnutls/gnutls.h>
#include <string.h>

#include "base/buf.h"

static const char alphabet[] = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";

void base64url_encode(const uint8_t *bytes, size_t n, struct buf *out)
{
    for (size_t bit = 0; bit < n * 8; bit += 6) {
        unsigned pair = (unsigned)bytes[bit / 8] << 8;

        if (bit / 8 + 1 < n) {
            pair |= bytes[bit / 8 + 1];
        }
        buf_put_char(out, alphabet[pair >> (10 - bit % 8) & 63]);
    }
}

static char from_url_digit(char c)
{
    switch (c) {
    case '-':
        return '+';
    case '_':
        return '/';
    default:
        return c;
    }
}

bool base64url_decode(const char *text, struct buf *out)
{
    const size_t len = strlen(text);
    gnutls_datum_t bytes;
    struct buf padded;
    int rv;

    if (len == 0 || strspn(text, alphabet) != len) {
        return false;
    }
    /* GnuTLS reads only the standard alphabet, with padding. */
    buf_init(&padded, len + 4);
    for (size_t i = 0; i < len; i++) {
        buf_put_char(&padded, from_url_digit(text[i]));
    }
    while (padded.len % 4 != 0) {
        buf_put_char(&padded, '=');
    }
    rv = gnutls_base64_decode2(&(gnutls_datum_t){padded.data, (unsigned)padded.len}, &bytes);
    buf_fini(&padded);
    if (rv != 0) {
        return false;
    }
    buf_put(out, bytes.data, bytes.size);
    gnutls_free(bytes.data);
    return !out->overflow;
}
