#include "utf8.h"

#include <stdint.h>
#include <string.h>

/* The lead bytes of a longer form, from Unicode's table of well-formed byte
 * sequences (3-7). Limits on the second byte are what excludes overlong forms
 * (E0, F0), surrogates (ED) and code points above U+10FFFF (F4). */
struct form {
    uint8_t lead_min;
    uint8_t lead_max;
    uint8_t second_min;
    uint8_t second_max;
    uint8_t bytes; /* the length of the whole sequence */
};

static const struct form forms[] = {
    {0xc2, 0xdf, 0x80, 0xbf, 2}, {0xe0, 0xe0, 0xa0, 0xbf, 3}, {0xe1, 0xec, 0x80, 0xbf, 3},
    {0xed, 0xed, 0x80, 0x9f, 3}, {0xee, 0xef, 0x80, 0xbf, 3}, {0xf0, 0xf0, 0x90, 0xbf, 4},
    {0xf1, 0xf3, 0x80, 0xbf, 4}, {0xf4, 0xf4, 0x80, 0x8f, 4},
};

/* Eight bytes are all ASCII if none of these bits is set. */
static const uint64_t high_bits = 0x8080808080808080;

/* Returns the number of leading ASCII bytes. */
static size_t skip_ascii(const uint8_t *at, size_t n)
{
    size_t skipped = 0;
    uint64_t eight;

    while (n - skipped >= sizeof eight) {
        memcpy(&eight, at + skipped, sizeof eight);
        if ((eight & high_bits) != 0) {
            break;
        }
        skipped += sizeof eight;
    }
    while (skipped < n && at[skipped] < 0x80) {
        skipped++;
    }
    return skipped;
}

static const struct form *find_form(uint8_t lead)
{
    for (size_t i = 0; i < sizeof forms / sizeof forms[0]; i++) {
        if (lead >= forms[i].lead_min && lead <= forms[i].lead_max) {
            return &forms[i];
        }
    }
    return NULL;
}

/* Returns the length of the multi-byte sequence at `at`, or 0 if it is malformed. */
static size_t match_sequence(const uint8_t *at, size_t n)
{
    const struct form *f = find_form(at[0]);

    if (f == NULL || n < f->bytes || at[1] < f->second_min || at[1] > f->second_max) {
        return 0;
    }
    for (size_t i = 2; i < f->bytes; i++) {
        if ((at[i] & 0xc0) != 0x80) {
            return 0;
        }
    }
    return f->bytes;
}

size_t utf8_sequence(const void *bytes, size_t n)
{
    const uint8_t *text = bytes;

    if (text[0] < 0x80) {
        return 1;
    }
    return match_sequence(text, n);
}

uint32_t utf8_decode(const void *bytes, size_t n)
{
    const uint8_t *text = bytes;
    uint32_t code_point = text[0];

    if (n > 1) {
        code_point &= 0x7fu >> n; /* the lead byte begins with n ones and a zero */
    }
    for (size_t i = 1; i < n; i++) {
        code_point = code_point << 6 | (text[i] & 0x3fu);
    }
    return code_point;
}

bool utf8_is_control(uint32_t code_point)
{
    static const struct {
        uint32_t first, last;
    } controls[] = {
        {0x0000, 0x001f}, /* C0 */
        {0x007f, 0x009f}, /* DEL, C1 */
        {0x061c, 0x061c}, /* Arabic letter mark */
        {0x200e, 0x200f}, /* left-to-right and right-to-left marks */
        {0x2028, 0x202e}, /* separators, embeddings, overrides */
        {0x2066, 0x2069}, /* isolates */
    };

    for (size_t i = 0; i < sizeof controls / sizeof controls[0]; i++) {
        if (code_point <= controls[i].last) {
            return code_point >= controls[i].first;
        }
    }
    return false;
}

size_t utf8_find_json_control(const void *json, size_t len)
{
    const uint8_t *bytes = json;

    for (size_t at = 0; at < len; at++) {
        size_t n;

        if (bytes[at] < 0x7f) {
            continue;
        }
        n = utf8_sequence(bytes + at, len - at);
        if (n > 0 && utf8_is_control(utf8_decode(bytes + at, n))) {
            return at;
        }
    }
    return len;
}

size_t utf8_copy_printable(const char *text, size_t len, char *to, size_t size)
{
    size_t used = 0;

    for (size_t at = 0; at < len && used < size;) {
        const size_t n = utf8_sequence(text + at, len - at);

        if (n == 0 || utf8_is_control(utf8_decode(text + at, n))) {
            to[used++] = '?';
        } else if (used + n <= size) {
            memcpy(to + used, text + at, n);
            used += n;
        } else {
            break;
        }
        at += n > 0 ? n : 1;
    }
    return used;
}

bool utf8_valid(const void *bytes, size_t n)
{
    const uint8_t *text = bytes;
    size_t at = 0;

    while (at < n) {
        size_t step;

        if (text[at] < 0x80) {
            at += skip_ascii(text + at, n - at);
            continue;
        }
        step = match_sequence(text + at, n - at);
        if (step == 0) {
            return false;
        }
        at += step;
    }
    return true;
}
