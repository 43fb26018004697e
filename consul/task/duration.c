#include "consul/task/duration.h"

#include <string.h>

#define DIGITS "0123456789"

/* Returns 0 if there is no such unit. */
static uint64_t find_unit_ns(const char *name, size_t len)
{
    static const struct {
        const char *name;
        uint64_t ns;
    } units[] = {
        {"ns", 1},           {"us", 1000},      {"\u00b5s", 1000},      {"\u03bcs", 1000},
        {"ms", DURATION_MS}, {"s", DURATION_S}, {"m", 60 * DURATION_S}, {"h", 3600 * DURATION_S}};

    for (size_t i = 0; i < sizeof(units) / sizeof(units[0]); i++) {
        if (strlen(units[i].name) == len && memcmp(units[i].name, name, len) == 0) {
            return units[i].ns;
        }
    }
    return 0;
}

/* Reads one number with its unit. Returns the text after it, or NULL. */
static const char *read_term(const char *text, uint64_t *ret_ns)
{
    const size_t whole_len = strspn(text, DIGITS);
    const char *fraction = text + whole_len + (text[whole_len] == '.');
    const size_t fraction_len = strspn(fraction, DIGITS);
    const char *unit = fraction + fraction_len;
    const size_t unit_len = strcspn(unit, DIGITS ".");
    uint64_t unit_ns = find_unit_ns(unit, unit_len);
    uint64_t ns = 0;

    if (whole_len + fraction_len == 0 || unit_ns == 0) {
        return NULL;
    }
    for (size_t i = 0; i < whole_len; i++) {
        if (ns > INT64_MAX / 10) {
            return NULL;
        }
        ns = ns * 10 + (uint64_t)(text[i] - '0') * unit_ns;
    }
    for (size_t i = 0; i < fraction_len; i++) {
        unit_ns /= 10;
        ns += (uint64_t)(fraction[i] - '0') * unit_ns;
    }
    *ret_ns = ns;
    return unit + unit_len;
}

bool duration_parse(const char *text, uint64_t *ret_ns)
{
    uint64_t sum_ns = 0;

    if (strcmp(text, "0") == 0) {
        *ret_ns = 0;
        return true;
    }
    do {
        uint64_t ns = 0;

        text = read_term(text, &ns);
        if (text == NULL || ns > INT64_MAX - sum_ns) {
            return false;
        }
        sum_ns += ns;
    } while (*text != '\0');
    *ret_ns = sum_ns;
    return true;
}
