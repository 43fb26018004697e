#include "client/c/base64.h"

#include <stdint.h>
#include <sys/param.h>

#include "base/base64_decode.h"
#include "base/base64_encode.h"
#include "client/c/json_doc.h"
#include "client/c/text.h"

enum {
    BLOCK_DIGITS = 256, /* converted at a time; a multiple of 4 */
    BLOCK_BYTES = BLOCK_DIGITS / 4 * 3,
};

void base64_put(struct text_buf *out, const void *bytes, size_t n)
{
    const uint8_t *plain = bytes;

    for (size_t at = 0; at < n; at += BLOCK_BYTES) {
        char block[BLOCK_DIGITS];
        const size_t len = base64_encode_into(plain + at, MIN(n - at, (size_t)BLOCK_BYTES), block);

        text_put(out, block, len);
    }
}

bool base64_decode(const char *text, size_t len, struct text_buf *out)
{
    size_t digits;

    if (!base64_decode_count(text, len, &digits)) {
        return false;
    }
    for (size_t at = 0; at < digits; at += BLOCK_DIGITS) {
        const size_t n = MIN(digits - at, (size_t)BLOCK_DIGITS);
        uint8_t block[BLOCK_BYTES];

        if (!base64_decode_into(text + at, n, block)) {
            return false;
        }
        text_put(out, block, base64_decode_size(n));
    }
    return !out->failed;
}

bool base64_read(const struct json_doc *doc, unsigned node, struct text_buf *ret_bytes)
{
    text_clear(ret_bytes);
    if (node == JSON_DOC_NONE || doc->nodes[node].type != JSON_TYPE_STRING) {
        return false;
    }
    return base64_decode(doc->nodes[node].text.raw, doc->nodes[node].text.raw_len, ret_bytes);
}
