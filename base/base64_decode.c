#include "base64_decode.h"

#include <string.h>

enum {
    DIGIT = 64, /* marks the digits in the table */
    PADDING_MAX = 2,
};

static const uint8_t digit_values[UINT8_MAX + 1] = {
    ['A'] = DIGIT + 0,  ['B'] = DIGIT + 1,  ['C'] = DIGIT + 2,  ['D'] = DIGIT + 3,
    ['E'] = DIGIT + 4,  ['F'] = DIGIT + 5,  ['G'] = DIGIT + 6,  ['H'] = DIGIT + 7,
    ['I'] = DIGIT + 8,  ['J'] = DIGIT + 9,  ['K'] = DIGIT + 10, ['L'] = DIGIT + 11,
    ['M'] = DIGIT + 12, ['N'] = DIGIT + 13, ['O'] = DIGIT + 14, ['P'] = DIGIT + 15,
    ['Q'] = DIGIT + 16, ['R'] = DIGIT + 17, ['S'] = DIGIT + 18, ['T'] = DIGIT + 19,
    ['U'] = DIGIT + 20, ['V'] = DIGIT + 21, ['W'] = DIGIT + 22, ['X'] = DIGIT + 23,
    ['Y'] = DIGIT + 24, ['Z'] = DIGIT + 25, ['a'] = DIGIT + 26, ['b'] = DIGIT + 27,
    ['c'] = DIGIT + 28, ['d'] = DIGIT + 29, ['e'] = DIGIT + 30, ['f'] = DIGIT + 31,
    ['g'] = DIGIT + 32, ['h'] = DIGIT + 33, ['i'] = DIGIT + 34, ['j'] = DIGIT + 35,
    ['k'] = DIGIT + 36, ['l'] = DIGIT + 37, ['m'] = DIGIT + 38, ['n'] = DIGIT + 39,
    ['o'] = DIGIT + 40, ['p'] = DIGIT + 41, ['q'] = DIGIT + 42, ['r'] = DIGIT + 43,
    ['s'] = DIGIT + 44, ['t'] = DIGIT + 45, ['u'] = DIGIT + 46, ['v'] = DIGIT + 47,
    ['w'] = DIGIT + 48, ['x'] = DIGIT + 49, ['y'] = DIGIT + 50, ['z'] = DIGIT + 51,
    ['0'] = DIGIT + 52, ['1'] = DIGIT + 53, ['2'] = DIGIT + 54, ['3'] = DIGIT + 55,
    ['4'] = DIGIT + 56, ['5'] = DIGIT + 57, ['6'] = DIGIT + 58, ['7'] = DIGIT + 59,
    ['8'] = DIGIT + 60, ['9'] = DIGIT + 61, ['+'] = DIGIT + 62, ['/'] = DIGIT + 63,
};

bool base64_decode_count(const char *text, size_t len, size_t *ret_digits)
{
    size_t digits = len;

    if (len % 4 != 0) {
        return false;
    }
    while (digits > 0 && len - digits < PADDING_MAX && text[digits - 1] == '=') {
        digits--;
    }
    *ret_digits = digits;
    return true;
}

/* Returns DIGIT if all four characters are digits, and otherwise 0. */
static inline unsigned decode_group(const char text[4], uint8_t ret_bytes[3])
{
    const unsigned a = digit_values[(uint8_t)text[0]];
    const unsigned b = digit_values[(uint8_t)text[1]];
    const unsigned c = digit_values[(uint8_t)text[2]];
    const unsigned d = digit_values[(uint8_t)text[3]];
    const unsigned bits = a % DIGIT << 18 | b % DIGIT << 12 | c % DIGIT << 6 | d % DIGIT;

    ret_bytes[0] = (uint8_t)(bits >> 16);
    ret_bytes[1] = (uint8_t)(bits >> 8);
    ret_bytes[2] = (uint8_t)bits;
    return a & b & c & d & DIGIT;
}

bool base64_decode_into(const char *text, size_t digits, uint8_t *ret_bytes)
{
    const size_t groups = digits / 4;
    const size_t rest = digits % 4;
    char last_text[4] = {'A', 'A', 'A', 'A'};
    uint8_t last_bytes[3];
    unsigned all = DIGIT;

    for (size_t i = 0; i < groups; i++) {
        all &= decode_group(text + 4 * i, ret_bytes + 3 * i);
    }
    if (rest > 0) {
        memcpy(last_text, text + 4 * groups, rest);
        all &= decode_group(last_text, last_bytes);
        memcpy(ret_bytes + 3 * groups, last_bytes, base64_decode_size(rest));
    }
    return all == DIGIT;
}

bool base64_decode_has_stray_bits(const char *text, size_t digits)
{
    const unsigned stray = (unsigned)(digits % 4) * 6 % 8;

    if (stray == 0) {
        return false;
    }
    return digit_values[(uint8_t)text[digits - 1]] % (1U << stray) != 0;
}
