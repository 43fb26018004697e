#include "hex.h"

static const char digits[] = "0123456789abcdef";

void hex_format(const uint8_t *bytes, size_t n, char *ret_text)
{
    for (size_t i = 0; i < n; i++) {
        *ret_text++ = digits[bytes[i] >> 4];
        *ret_text++ = digits[bytes[i] & 15];
    }
    *ret_text = '\0';
}

void hex_format_u64(uint64_t value, char ret_text[HEX_U64_DIGITS + 1])
{
    for (unsigned i = HEX_U64_DIGITS; i-- > 0; value >>= 4) {
        ret_text[i] = digits[value & 15];
    }
    ret_text[HEX_U64_DIGITS] = '\0';
}

int hex_digit(char c)
{
    if (c >= '0' && c <= '9') {
        return c - '0';
    }
    c |= 0x20;
    if (c >= 'a' && c <= 'f') {
        return c - 'a' + 10;
    }
    return -1;
}

static int lower_case_digit(char c)
{
    if (c >= 'A' && c <= 'F') {
        return -1;
    }
    return hex_digit(c);
}

bool hex_parse(const char *text, size_t n, uint8_t *ret_bytes)
{
    for (size_t i = 0; i < n; i++) {
        int high = lower_case_digit(text[2 * i]);
        int low;

        if (high < 0) {
            return false; /* do not read past a NUL */
        }
        low = lower_case_digit(text[2 * i + 1]);
        if (low < 0) {
            return false;
        }
        ret_bytes[i] = (uint8_t)(high << 4 | low);
    }
    return true;
}

bool hex_parse_u64(const char *text, size_t len, uint64_t *ret_value)
{
    uint8_t bytes[HEX_U64_DIGITS / 2];
    uint64_t value = 0;

    if (len != HEX_U64_DIGITS || !hex_parse(text, sizeof bytes, bytes)) {
        return false;
    }
    for (size_t i = 0; i < sizeof bytes; i++) {
        value = value << 8 | bytes[i];
    }
    *ret_value = value;
    return true;
}
