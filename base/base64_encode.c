#include "base64_encode.h"

#include <string.h>

static inline void encode_group(const uint8_t bytes[3], char ret_text[4])
{
    static const char digits[] = BASE64_DIGITS;
    const uint32_t bits = (uint32_t)bytes[0] << 16 | (uint32_t)bytes[1] << 8 | bytes[2];

    ret_text[0] = digits[bits >> 18];
    ret_text[1] = digits[bits >> 12 & 63];
    ret_text[2] = digits[bits >> 6 & 63];
    ret_text[3] = digits[bits & 63];
}

size_t base64_encode_into(const uint8_t *bytes, size_t n, char *ret_text)
{
    const size_t rest = n % 3;
    uint8_t last[3] = {0};
    size_t len = 0;

    for (size_t at = 0; at < n - rest; at += 3) {
        encode_group(bytes + at, ret_text + len);
        len += 4;
    }
    if (rest == 0) {
        return len;
    }
    memcpy(last, bytes + n - rest, rest);
    encode_group(last, ret_text + len);
    memset(ret_text + len + rest + 1, '=', 3 - rest);
    return len + 4;
}
