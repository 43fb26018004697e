/*
 * fuzz_base64.c - the contents of a JSON string, decoded as a value. The decoder of GnuTLS must
 * accept the same strings, and give the same bytes.
 */
#include <gnutls/gnutls.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>

#include "base/buf.h"
#include "base/check.h"
#include "base/mem.h"
#include "http/json.h"
#include "http/value.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

/* Returns false if GnuTLS refuses the text. Otherwise free the bytes with gnutls_free(). */
static bool decode_by_gnutls(const gnutls_datum_t *text, gnutls_datum_t *ret_bytes)
{
    if (gnutls_base64_decode2(text, ret_bytes) != 0) {
        return false;
    }
    /* GnuTLS skips blanks, and stops silently at a hyphen. */
    if (value_base64_len(ret_bytes->size) != text->size) {
        gnutls_free(ret_bytes->data);
        return false;
    }
    return true;
}

static void compare_decoders(const struct json_text *text)
{
    unsigned char *unescaped = mem_alloc(text->raw_len);
    gnutls_datum_t expected;
    struct buf bytes;
    enum err err;
    size_t len;
    bool fits;

    fits = json_text_copy(text, (char *)unescaped, text->raw_len, &len);
    CHECK(fits);
    buf_init(&bytes, text->raw_len);
    err = value_decode(text, &bytes);
    if (decode_by_gnutls(&(gnutls_datum_t){unescaped, (unsigned)len}, &expected)) {
        CHECK(err == ERR_OK && bytes.len == expected.size);
        CHECK(memcmp(bytes.data, expected.data, bytes.len) == 0);
        gnutls_free(expected.data);
    } else {
        CHECK(err == ERR_BAD_JSON);
    }
    buf_fini(&bytes);
    free(unescaped);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    char *quoted = mem_alloc(size + 2);
    struct json_value value;
    struct json_scan scan;

    quoted[0] = '"';
    memcpy(quoted + 1, data, size);
    quoted[size + 1] = '"';
    if (json_scan_start(&scan, quoted, size + 2) && json_scan_value(&scan, NULL, NULL, &value) &&
        value.text.raw_len > 0) {
        compare_decoders(&value.text);
    }
    free(quoted);
    return 0;
}
