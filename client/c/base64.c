#include "client/c/base64.h"

#include <stdint.h>
#include <string.h>
#include <sys/param.h>

#include "client/c/json_doc.h"
#include "client/c/text.h"

static const char digits[] = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";

void base64_put(struct text_buf *out, const void *bytes, size_t n)
{
    const uint8_t *plain = bytes;

    for (size_t at = 0; at < n; at += 3) {
        const size_t count = MIN(n - at, (size_t)3);
        char group[] = "====";
        uint32_t bits = 0;

        for (size_t i = 0; i < count; i++) {
            bits |= (uint32_t)plain[at + i] << (16 - 8 * i);
        }
        for (size_t i = 0; i <= count; i++) {
            group[i] = digits[bits >> (18 - 6 * i) & 63];
        }
        text_put(out, group, 4);
    }
}

/* Decodes four characters. Only the last group may have padding. */
static bool read_group(const char *group, bool is_last, struct text_buf *out)
{
    size_t count = 4;
    uint32_t bits = 0;

    while (is_last && count > 2 && group[count - 1] == '=') {
        count--;
    }
    for (size_t i = 0; i < count; i++) {
        const char *digit = memchr(digits, group[i], sizeof(digits) - 1);

        if (digit == NULL) {
            return false;
        }
        bits |= (uint32_t)(digit - digits) << (18 - 6 * i);
    }
    text_put(out, (uint8_t[]){(uint8_t)(bits >> 16), (uint8_t)(bits >> 8), (uint8_t)bits},
             count - 1);
    return true;
}

bool base64_decode(const char *text, size_t len, struct text_buf *out)
{
    if (len % 4 != 0) {
        return false;
    }
    for (size_t at = 0; at < len; at += 4) {
        if (!read_group(text + at, at + 4 == len, out)) {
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
