#include "base/timespan.h"

#include <ctype.h>
#include <string.h>
#include <strings.h>

/* Returns the text after the number, or NULL. */
static const char *read_thousandths(const char *text, uint64_t *ret)
{
    uint64_t whole = 0, fraction = 0;

    if (isdigit((unsigned char)*text) == 0) {
        return NULL;
    }
    for (; isdigit((unsigned char)*text) != 0; text++) {
        whole = whole * 10 + (uint64_t)(*text - '0');
        if (whole > UINT32_MAX) {
            return NULL;
        }
    }
    if (text[0] == '.' && isdigit((unsigned char)text[1]) != 0) {
        text++;
        for (uint64_t weight = 100; isdigit((unsigned char)*text) != 0; text++) {
            if (weight == 0) {
                return NULL;
            }
            fraction += weight * (uint64_t)(*text - '0');
            weight /= 10;
        }
    }
    *ret = whole * 1000 + fraction;
    return text;
}

/* Returns the text after the unit, or NULL. */
static const char *read_time_unit(const char *text, uint64_t *ret_ms)
{
    static const struct {
        const char *name;
        enum timespan_unit unit;
    } units[] = {{"ms", TIMESPAN_MS},      {"s", TIMESPAN_SECOND}, {"m", TIMESPAN_MINUTE},
                 {"min", TIMESPAN_MINUTE}, {"h", TIMESPAN_HOUR},   {"d", TIMESPAN_DAY}};
    const char *name = text + strspn(text, " ");
    const size_t len = strcspn(name, "0123456789");

    if (len == 1 && name[0] == 'M') {
        return NULL; /* systemd and others read it as months */
    }
    for (size_t i = 0; i < sizeof(units) / sizeof(units[0]); i++) {
        if (strlen(units[i].name) == len && strncasecmp(units[i].name, name, len) == 0) {
            *ret_ms = units[i].unit;
            return name + len;
        }
    }
    return NULL;
}

/* Reads a number with its unit, or a last one without. Returns the text after it, or NULL. */
static const char *read_time_term(const char *text, uint64_t unit_ms, uint64_t *ret_ms)
{
    uint64_t thousandths = 0, ms;

    text = read_thousandths(text, &thousandths);
    if (text != NULL && *text != '\0') {
        text = read_time_unit(text, &unit_ms);
    }
    ms = thousandths / 1000 * unit_ms + thousandths % 1000 * unit_ms / 1000;
    if (text == NULL || (ms == 0 && thousandths > 0)) {
        return NULL;
    }
    *ret_ms = ms;
    return text;
}

/* For an option that counts whole units, "1.5" and "10.000" are mistakes. */
static bool is_bare_fraction(const char *text)
{
    return strchr(text, '.') != NULL && text[strspn(text, "0123456789.")] == '\0';
}

bool timespan_parse_ms(const char *text, enum timespan_unit bare, uint64_t *ret_ms)
{
    uint64_t sum_ms = 0;
    unsigned terms = 0;
    bool lacks_last_unit;

    if (bare == TIMESPAN_MS && is_bare_fraction(text)) {
        return false;
    }
    do {
        uint64_t ms = 0;

        text = read_time_term(text, bare, &ms);
        if (text == NULL || ms > INT64_MAX - sum_ms) {
            return false;
        }
        sum_ms += ms;
        terms++;
    } while (*text != '\0');

    /* "1m30" is 90 seconds, as in release 0.8.0. In "1h30", the 30 is hardly meant as seconds. */
    lacks_last_unit = terms > 1 && isdigit((unsigned char)text[-1]) != 0;
    if (lacks_last_unit && (bare != TIMESPAN_SECOND || sum_ms > TIMESPAN_HOUR)) {
        return false;
    }
    *ret_ms = sum_ms;
    return true;
}

bool timespan_parse_s(const char *text, uint64_t *ret_s)
{
    uint64_t ms;

    if (is_bare_fraction(text)) {
        return false;
    }
    if (!timespan_parse_ms(text, TIMESPAN_SECOND, &ms) || ms % TIMESPAN_SECOND != 0) {
        return false;
    }
    *ret_s = ms / TIMESPAN_SECOND;
    return true;
}

bool timespan_parse_wait(const char *text, uint32_t *ret_ms)
{
    uint64_t ms;

    if (!timespan_parse_ms(text, TIMESPAN_SECOND, &ms) || ms > TIMESPAN_HOUR) {
        return false;
    }
    *ret_ms = (uint32_t)ms;
    return true;
}
