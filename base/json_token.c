#include "json_token.h"

#include <stdint.h>
#include <string.h>
#include <sys/param.h>

#include "base/utf8.h"

#define EACH_BYTE UINT64_C(0x0101010101010101) /* times a byte: eight copies of it */

/* --- Strings, numbers and words -------------------------------------------------- */

/* Each skip_*() moves *at to the end of the token and returns NULL. After an error it moves *at to
 * the wrong byte and returns the reason. */

static void skip_space(const char **at, const char *end)
{
    while (*at < end && (**at == ' ' || **at == '\n' || **at == '\r' || **at == '\t')) {
        (*at)++;
    }
}

static bool next_is(const char **at, const char *end, char c)
{
    if (*at < end && **at == c) {
        (*at)++;
        return true;
    }
    return false;
}

/* Returns the value of the four digits of a \u escape, or -1. It uses a table because a body can
 * consist entirely of escapes, and a branch for each digit would double the parsing time. */
static int hex_unit(const char *at, const char *end)
{
    enum { DIGIT = 16 }; /* marks digits in the table */
    static const uint8_t digits[256] = {
        ['0'] = DIGIT,      ['1'] = DIGIT + 1,  ['2'] = DIGIT + 2,  ['3'] = DIGIT + 3,
        ['4'] = DIGIT + 4,  ['5'] = DIGIT + 5,  ['6'] = DIGIT + 6,  ['7'] = DIGIT + 7,
        ['8'] = DIGIT + 8,  ['9'] = DIGIT + 9,  ['a'] = DIGIT + 10, ['b'] = DIGIT + 11,
        ['c'] = DIGIT + 12, ['d'] = DIGIT + 13, ['e'] = DIGIT + 14, ['f'] = DIGIT + 15,
        ['A'] = DIGIT + 10, ['B'] = DIGIT + 11, ['C'] = DIGIT + 12, ['D'] = DIGIT + 13,
        ['E'] = DIGIT + 14, ['F'] = DIGIT + 15,
    };
    int unit = 0, all = DIGIT;

    if (end - at < 4) {
        return -1;
    }
    for (int i = 0; i < 4; i++) {
        int digit = digits[(uint8_t)at[i]];

        all &= digit;
        unit = unit * 16 + digit % DIGIT;
    }
    return all == 0 ? -1 : unit;
}

/* Starts at the u of a \u escape. Two escapes that form a surrogate pair are skipped together. */
static const char *skip_unicode(const char **at, const char *end)
{
    int unit = hex_unit(*at + 1, end);
    int low;

    if (unit < 0) {
        return "\\u takes four hexadecimal digits";
    }
    *at += 5;
    if (unit < 0xd800 || unit > 0xdfff) {
        return NULL;
    }
    if (unit >= 0xdc00 || end - *at < 6 || (*at)[0] != '\\' || (*at)[1] != 'u') {
        return "half a surrogate pair";
    }
    low = hex_unit(*at + 2, end);
    if (low < 0xdc00 || low > 0xdfff) {
        return "half a surrogate pair";
    }
    *at += 6;
    return NULL;
}

static const char *skip_escape(const char **at, const char *end)
{
    (*at)++;
    if (*at < end && **at == 'u') {
        return skip_unicode(at, end);
    }
    if (*at == end || **at == '\0' || strchr("\"\\/bfnrt", **at) == NULL) {
        return "an unknown escape in a string";
    }
    (*at)++;
    return NULL;
}

/* Whether any of the eight bytes is below `limit`, which may be up to 128. */
static bool has_byte_below(uint64_t word, unsigned limit)
{
    return ((word - EACH_BYTE * limit) & ~word & EACH_BYTE * 0x80) != 0;
}

static bool has_byte(uint64_t word, uint8_t byte)
{
    return has_byte_below(word ^ EACH_BYTE * byte, 1);
}

/* Skips the bytes of a string that stand for themselves. Values in base64 are long, so it begins
 * with eight at a time. */
static const char *skip_plain(const char *at, const char *end)
{
    uint64_t word;

    for (; (size_t)(end - at) >= sizeof(word); at += sizeof(word)) {
        memcpy(&word, at, sizeof(word));
        if (has_byte_below(word, 0x20) || has_byte(word, '"') || has_byte(word, '\\')) {
            break;
        }
    }
    while (at < end && (unsigned char)*at >= 0x20 && *at != '"' && *at != '\\') {
        at++;
    }
    return at;
}

/* Begins after the opening quote, and moves *at past the closing one. */
static const char *skip_string(const char **at, const char *end, struct json_text *ret_text)
{
    struct json_text text = {.raw = *at};

    for (;;) {
        const char *why;

        *at = skip_plain(*at, end);
        if (*at == end) {
            return "an unterminated string";
        }
        if (**at == '"') {
            text.raw_len = (size_t)(*at - text.raw);
            *ret_text = text;
            (*at)++;
            return NULL;
        }
        if (**at != '\\') {
            return "a control character in a string";
        }
        text.escaped = true;
        why = skip_escape(at, end);
        if (why != NULL) {
            return why;
        }
    }
}

static bool skip_digits(const char **at, const char *end)
{
    const char *start = *at;

    while (*at < end && **at >= '0' && **at <= '9') {
        (*at)++;
    }
    return *at > start;
}

static const char *skip_number(const char **at, const char *end)
{
    (void)next_is(at, end, '-');
    if (!next_is(at, end, '0') && !skip_digits(at, end)) {
        return "not a JSON value";
    }
    if (next_is(at, end, '.') && !skip_digits(at, end)) {
        return "a number without digits after its point";
    }
    if (next_is(at, end, 'e') || next_is(at, end, 'E')) {
        if (!next_is(at, end, '+')) {
            (void)next_is(at, end, '-');
        }
        if (!skip_digits(at, end)) {
            return "a number without an exponent after its e";
        }
    }
    return NULL;
}

static const char *skip_word(const char **at, const char *end, const char *word)
{
    size_t len = strlen(word);

    if ((size_t)(end - *at) < len || memcmp(*at, word, len) != 0) {
        return "not a JSON value";
    }
    *at += len;
    return NULL;
}

/* --- Strings without escapes ------------------------------------------------------ */

/* Writes the character of the escape at *at to `to` (4 bytes) in UTF-8 and returns its length. The
 * escape is known to be valid, because skip_string() has checked it. */
static size_t decode_escape(const char **at, const char *end, char *to)
{
    static const char letters[] = "\"\\/bfnrt";
    static const char meanings[] = "\"\\/\b\f\n\r\t";
    /* The high bits of the first UTF-8 byte, indexed by the length of the sequence. */
    static const uint8_t leads[] = {[2] = 0xc0, [3] = 0xe0, [4] = 0xf0};
    size_t bytes;
    uint32_t c;

    if ((*at)[1] != 'u') {
        to[0] = meanings[strchr(letters, (*at)[1]) - letters];
        *at += 2;
        return 1;
    }
    c = (uint32_t)hex_unit(*at + 2, end);
    *at += 6;
    if (c >= 0xd800 && c <= 0xdfff) {
        c = 0x10000 + ((c - 0xd800) << 10) + ((uint32_t)hex_unit(*at + 2, end) - 0xdc00);
        *at += 6;
    }
    if (c < 0x80) {
        to[0] = (char)c;
        return 1;
    }
    if (c < 0x800) {
        bytes = 2;
    } else if (c < 0x10000) {
        bytes = 3;
    } else {
        bytes = 4;
    }
    for (size_t i = bytes - 1; i > 0; i--, c >>= 6) {
        to[i] = (char)(0x80 | (c & 0x3f));
    }
    to[0] = (char)(leads[bytes] | c);
    return bytes;
}

struct json_text_bytes json_text_bytes(const struct json_text *text)
{
    return (struct json_text_bytes){.at = text->raw, .end = text->raw + text->raw_len};
}

int json_text_next(struct json_text_bytes *b)
{
    if (b->used == b->count) {
        if (b->at == b->end) {
            return -1;
        }
        b->used = 0;
        b->count = 1;
        if (*b->at == '\\') {
            b->count = decode_escape(&b->at, b->end, b->bytes);
        } else {
            b->bytes[0] = *b->at++;
        }
    }
    return (unsigned char)b->bytes[b->used++];
}

static int compare_plain(const struct json_text *a, const struct json_text *b)
{
    int order = memcmp(a->raw, b->raw, MIN(a->raw_len, b->raw_len));

    if (order != 0 || a->raw_len == b->raw_len) {
        return order;
    }
    return a->raw_len < b->raw_len ? -1 : 1;
}

/* Orders two texts by their bytes. Reads no more bytes than the shorter one has. */
static int compare(const struct json_text *a, const struct json_text *b)
{
    struct json_text_bytes a_bytes = json_text_bytes(a);
    struct json_text_bytes b_bytes = json_text_bytes(b);
    int a_byte, b_byte;

    if (!a->escaped && !b->escaped) {
        return compare_plain(a, b);
    }
    do {
        a_byte = json_text_next(&a_bytes);
        b_byte = json_text_next(&b_bytes);
    } while (a_byte == b_byte && a_byte >= 0);
    return a_byte - b_byte;
}

bool json_text_equal(const struct json_text *a, const struct json_text *b)
{
    if (!a->escaped && !b->escaped) {
        return a->raw_len == b->raw_len && compare_plain(a, b) == 0;
    }
    return compare(a, b) == 0;
}

bool json_text_copy(const struct json_text *text, char *to, size_t to_bytes, size_t *ret_len)
{
    struct json_text_bytes bytes = json_text_bytes(text);
    size_t len = 0;

    if (!text->escaped) {
        if (text->raw_len > to_bytes) {
            return false;
        }
        memmove(to, text->raw, text->raw_len);
        *ret_len = text->raw_len;
        return true;
    }
    for (int byte = json_text_next(&bytes); byte >= 0; byte = json_text_next(&bytes)) {
        if (len == to_bytes) {
            return false;
        }
        to[len++] = (char)byte;
    }
    *ret_len = len;
    return true;
}

/* --- Names of one object ----------------------------------------------------- */

static uint32_t add_to_hash(uint32_t hash, int byte)
{
    return (hash ^ (uint32_t)byte) * 16777619;
}

/* FNV-1a of the text without escapes. */
static uint32_t hash(const struct json_text *text)
{
    struct json_text_bytes bytes = json_text_bytes(text);
    uint32_t hash = 2166136261;

    if (!text->escaped) {
        for (size_t i = 0; i < text->raw_len; i++) {
            hash = add_to_hash(hash, (unsigned char)text->raw[i]);
        }
        return hash;
    }
    for (int byte = json_text_next(&bytes); byte >= 0; byte = json_text_next(&bytes)) {
        hash = add_to_hash(hash, byte);
    }
    return hash;
}

static int compare_names(const struct json_name *a, const struct json_name *b)
{
    if (a->hash < b->hash) {
        return -1;
    }
    if (a->hash > b->hash) {
        return 1;
    }
    return compare(&a->text, &b->text);
}

bool json_names_add(struct json_names *n, const struct json_text *text)
{
    struct json_name name = {*text, hash(text)};
    unsigned low = 0, high = n->count;

    while (low < high) {
        unsigned middle = (low + high) / 2;
        int order = compare_names(&name, &n->sorted[middle]);

        if (order == 0) {
            return false;
        }
        if (order < 0) {
            high = middle;
        } else {
            low = middle + 1;
        }
    }
    memmove(&n->sorted[low + 1], &n->sorted[low], (n->count - low) * sizeof(n->sorted[0]));
    n->sorted[low] = name;
    n->count++;
    return true;
}

/* --- Values ---------------------------------------------------------------------- */

bool json_scan_fail(struct json_scan *s, const char *why)
{
    s->why = why;
    return false;
}

bool json_scan_start(struct json_scan *s, const char *text, size_t len)
{
    *s = (struct json_scan){.at = text, .end = text + len};
    if (!utf8_valid(text, len)) {
        return json_scan_fail(s, "not well-formed UTF-8");
    }
    /* A parser may ignore a byte-order mark (RFC 8259, 8.1), and Windows programs write it. */
    if (len >= 3 && memcmp(text, "\xef\xbb\xbf", 3) == 0) {
        s->at += 3;
    }
    skip_space(&s->at, s->end);
    return true;
}

bool json_scan_end(struct json_scan *s)
{
    skip_space(&s->at, s->end);
    if (s->at != s->end) {
        return json_scan_fail(s, "text after the value");
    }
    return true;
}

bool json_scan_is_next(struct json_scan *s, char c)
{
    skip_space(&s->at, s->end);
    return s->at < s->end && *s->at == c;
}

/* Skips `c` if it is next. */
static bool take(struct json_scan *s, char c)
{
    if (!json_scan_is_next(s, c)) {
        return false;
    }
    s->at++;
    return true;
}

bool json_scan_name(struct json_scan *s, struct json_text *ret_name)
{
    if (!take(s, '"')) {
        return json_scan_fail(s, "expected a member's name in quotes");
    }
    s->why = skip_string(&s->at, s->end, ret_name);
    if (s->why != NULL) {
        return false;
    }
    if (!take(s, ':')) {
        return json_scan_fail(s, "expected : after a member's name");
    }
    return true;
}

static bool scan_member(struct json_scan *s, struct json_names *names, json_item_cb on_item,
                        void *data)
{
    struct json_text name;

    if (names->count == JSON_MEMBERS_MAX) {
        return json_scan_fail(s, "more than 64 members in one object");
    }
    if (!json_scan_name(s, &name)) {
        return false;
    }
    if (!json_names_add(names, &name)) {
        return json_scan_fail(s, "a member appears twice");
    }
    return on_item(s, &name, data);
}

/* Reads the object or array that *value begins with, and sets its text. */
static bool scan_items(struct json_scan *s, struct json_value *value, json_item_cb on_item,
                       void *data)
{
    bool is_object = value->type == JSON_TYPE_OBJECT;
    char close = is_object ? '}' : ']';
    struct json_names names;

    names.count = 0;
    value->text.raw = ++s->at;
    if (s->depth == JSON_DEPTH_MAX) {
        return json_scan_fail(s, "more than 8 levels");
    }
    s->depth++;
    if (!take(s, close)) {
        do {
            bool is_valid;

            if (is_object) {
                is_valid = scan_member(s, &names, on_item, data);
            } else {
                is_valid = on_item(s, NULL, data);
            }
            if (!is_valid) {
                return false;
            }
        } while (take(s, ','));
        if (!take(s, close)) {
            return json_scan_fail(s, is_object ? "expected , or } in an object"
                                               : "expected , or ] in an array");
        }
    }
    value->text.raw_len = (size_t)(s->at - 1 - value->text.raw);
    s->depth--;
    return true;
}

static bool skip_item(struct json_scan *s, const struct json_text *name, void *data)
{
    struct json_value value;

    (void)name;
    return json_scan_value(s, NULL, data, &value);
}

static enum json_type type_of(char first)
{
    switch (first) {
    case '{':
        return JSON_TYPE_OBJECT;
    case '[':
        return JSON_TYPE_ARRAY;
    case '"':
        return JSON_TYPE_STRING;
    case 't':
        return JSON_TYPE_TRUE;
    case 'f':
        return JSON_TYPE_FALSE;
    case 'n':
        return JSON_TYPE_NULL;
    default:
        return JSON_TYPE_NUMBER;
    }
}

/* The recursion ends at JSON_DEPTH_MAX. */
bool json_scan_value(struct json_scan *s, json_item_cb on_item, void *data,
                     struct json_value *ret_value)
{
    static const char *const words[] = {"null", "false", "true"};
    struct json_value value;

    skip_space(&s->at, s->end);
    if (s->at == s->end) {
        return json_scan_fail(s, "the text ends too early");
    }
    value = (struct json_value){type_of(*s->at), {.raw = s->at}};
    if (value.type == JSON_TYPE_OBJECT || value.type == JSON_TYPE_ARRAY) {
        if (!scan_items(s, &value, on_item != NULL ? on_item : skip_item, data)) {
            return false;
        }
    } else if (value.type == JSON_TYPE_STRING) {
        s->at++;
        s->why = skip_string(&s->at, s->end, &value.text);
    } else {
        if (value.type == JSON_TYPE_NUMBER) {
            s->why = skip_number(&s->at, s->end);
        } else {
            s->why = skip_word(&s->at, s->end, words[value.type]);
        }
        value.text.raw_len = (size_t)(s->at - value.text.raw);
    }
    *ret_value = value;
    return s->why == NULL;
}
