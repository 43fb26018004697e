#include "client/c/mark.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "base/decimal.h"
#include "base/hex.h"
#include "client/c/text.h"

bool mark_parse(const char *s, size_t n, uint64_t *ret_mark)
{
    uint64_t mark;

    if (!hex_parse_u64(s, n, &mark) || mark == 0) {
        return false;
    }
    *ret_mark = mark;
    return true;
}

void mark_format(uint64_t mark, char ret_text[MARK_MAX])
{
    (void)snprintf(ret_text, MARK_MAX, "%016" PRIx64, mark);
}

void mark_format_header(uint64_t mark, char ret_line[MARK_HEADER_MAX])
{
    (void)snprintf(ret_line, MARK_HEADER_MAX, "Callsign-Mark: %016" PRIx64, mark);
}

bool mark_parse_position(const char *s, uint64_t *ret_revision, uint64_t *ret_mark)
{
    size_t n = strcspn(s, "-");
    uint64_t revision, mark = 0;

    if (!decimal_parse(s, n, &revision) ||
        (s[n] == '-' && !mark_parse(s + n + 1, strlen(s + n + 1), &mark))) {
        return false;
    }
    *ret_revision = revision;
    *ret_mark = mark;
    return true;
}
