#include "web/position.h"

#include <string.h>

#include "base/hex.h"

bool position_parse_mark(const char *text, size_t len, uint64_t *ret_mark)
{
    uint64_t mark;

    if (!hex_parse_u64(text, len, &mark) || mark == 0) {
        return false;
    }
    *ret_mark = mark;
    return true;
}

bool position_parse(const char *text, size_t len, struct position *ret_position)
{
    const char *dash = memchr(text, '-', len);
    size_t revision_len = len;
    struct position p = {0};

    if (dash != NULL) {
        revision_len = (size_t)(dash - text);
    }
    if (!decimal_parse(text, revision_len, &p.revision)) {
        return false;
    }
    if (dash != NULL && !position_parse_mark(dash + 1, len - revision_len - 1, &p.mark)) {
        return false;
    }
    *ret_position = p;
    return true;
}

size_t position_format(const struct position *p, char ret_text[POSITION_MAX])
{
    size_t len = decimal_format(p->revision, ret_text);

    if (p->mark != 0) {
        ret_text[len++] = '-';
        hex_format_u64(p->mark, ret_text + len);
        len += HEX_U64_DIGITS;
    }
    return len;
}
