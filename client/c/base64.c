#include "client/c/base64.h"

#include <stdint.h>
#include <string.h>
#include <sys/param.h>

#include "base/base64_encode.h"
#include "client/c/json_doc.h"
#include "client/c/text.h"

enum {
    NO_DIGIT = 64,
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

/* Fills a table with the value of each digit, and NO_DIGIT for all other characters. */
static void invert_digits(uint8_t values[UINT8_MAX + 1])
{
    memset(values, NO_DIGIT, UINT8_MAX + 1);
    for (unsigned i = 0; i < NO_DIGIT; i++) {
        values[(uint8_t)BASE64_DIGITS[i]] = (uint8_t)i;
    }
}

/* Appends the whole bytes in up to BLOCK_DIGITS digits, which have no padding. */
static bool read_block(const uint8_t *values, const char *text, size_t len, struct text_buf *out)
{
    uint8_t block[BLOCK_DIGITS] = {0};
    unsigned all = 0;

    for (size_t i = 0; i < len; i++) {
        block[i] = values[(uint8_t)text[i]];
        all |= block[i];
    }
    for (size_t from = 0, to = 0; from < len; from += 4, to += 3) {
        block[to] = (uint8_t)(block[from] << 2 | block[from + 1] >> 4);
        block[to + 1] = (uint8_t)(block[from + 1] << 4 | block[from + 2] >> 2);
        block[to + 2] = (uint8_t)(block[from + 2] << 6 | block[from + 3]);
    }
    if ((all & NO_DIGIT) != 0) {
        return false;
    }
    text_put(out, block, len * 3 / 4);
    return true;
}

bool base64_decode(const char *text, size_t len, struct text_buf *out)
{
    uint8_t values[UINT8_MAX + 1];

    if (len % 4 != 0) {
        return false;
    }
    for (unsigned padding = 0; padding < 2 && len > 0 && text[len - 1] == '='; padding++) {
        len--;
    }
    invert_digits(values);
    for (size_t at = 0; at < len; at += BLOCK_DIGITS) {
        if (!read_block(values, text + at, MIN(len - at, (size_t)BLOCK_DIGITS), out)) {
            return false;
        }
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
