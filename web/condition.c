#include "web/condition.h"

#include <stddef.h>
#include <string.h>
#include <strings.h>

/* The size of a normalized name. It is longer than each of the names below without "if". */
enum { NORMALIZED_MAX = 16 };

static bool is_upper(int c)
{
    return c >= 'A' && c <= 'Z';
}

static bool is_alnum(int c)
{
    return is_upper(c) || (c >= 'a' && c <= 'z') || (c >= '0' && c <= '9');
}

/* Whether the name begins with "if", and the next character is a separator or a capital letter. A
 * name in capitals is not recognized, because its word boundaries are unknown, as in IFACE. */
static bool begins_with_if(const struct json_text *key)
{
    struct json_text_bytes bytes = json_text_bytes(key);
    int i = json_text_next(&bytes);
    int f = json_text_next(&bytes);
    int next = json_text_next(&bytes);

    if ((i != 'i' && i != 'I') || (f != 'f' && f != 'F')) {
        return false;
    }
    return next == -1 || next == '_' || next == '-' || (f == 'f' && is_upper(next));
}

/* Copies the name in lower case without separators. A long name is cut, but stays longer than all
 * known names. */
static void normalize(const struct json_text *key, char ret_name[NORMALIZED_MAX])
{
    struct json_text_bytes bytes = json_text_bytes(key);
    size_t len = 0;
    int c = json_text_next(&bytes);

    while (c != -1 && len < NORMALIZED_MAX - 1) {
        if (is_upper(c)) {
            c = c - 'A' + 'a';
        }
        if (is_alnum(c) || c >= 0x80) {
            ret_name[len++] = (char)c;
        }
        c = json_text_next(&bytes);
    }
    ret_name[len] = '\0';
}

static bool is_one_of(const struct json_text *key, const char *const *names, size_t count)
{
    char name[NORMALIZED_MAX];

    normalize(key, name);
    for (size_t i = 0; i < count; i++) {
        if (strcmp(name, names[i]) == 0) {
            return true;
        }
    }
    return false;
}

bool condition_is_member(const struct json_text *key)
{
    static const char *const names[] = {"absent",   "revision",      "incarnation",
                                        "ifabsent", "ifrevision",    "ifowner",
                                        "ifmatch",  "ifincarnation", "ifnonematch"};

    return begins_with_if(key) || is_one_of(key, names, sizeof(names) / sizeof(names[0]));
}

bool condition_is_limit(const struct json_text *key)
{
    static const char *const beginnings[] = {"expir", "ttl",  "valid", "lifetime", "until",
                                             "env",   "bind", "scope", "limit",    "max"};
    char name[NORMALIZED_MAX];

    normalize(key, name);
    for (size_t i = 0; i < sizeof(beginnings) / sizeof(beginnings[0]); i++) {
        if (strncmp(name, beginnings[i], strlen(beginnings[i])) == 0) {
            return true;
        }
    }
    return false;
}

bool condition_is_remark(const struct json_text *key)
{
    static const char *const names[] = {"comment", "description", "label", "labels", "note"};

    return is_one_of(key, names, sizeof(names) / sizeof(names[0]));
}

static const char *skip_prefix(const char *name, const char *prefix)
{
    const size_t len = strlen(prefix);

    if (strncasecmp(name, prefix, len) != 0) {
        return name;
    }
    return name + len;
}

bool condition_is_header(const char *name)
{
    name = skip_prefix(name, "X-");
    name = skip_prefix(name, "Callsign-");
    return strcasecmp(name, "Incarnation") == 0 ||
           (strncasecmp(name, "if", 2) == 0 &&
            (name[2] == '\0' || name[2] == '-' || name[2] == '_'));
}
