/* config_value.c - see config_value.h. */
#include "daemon/config_value.h"

#include <ctype.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>

#include "base/address.h"
#include "base/check.h"
#include "base/decimal.h"
#include "base/mem.h"
#include "base/redact.h"
#include "base/timespan.h"
#include "daemon/config_literal.h"

enum { ADDRESS_BYTES_MAX = 255, ID_TEXT_MAX = 24 };

const struct config_spec config_specs[CONFIG_OPTIONS_N] = {
#define CONFIG_VALUE(FIELD, TYPE, NAME, ENV, DEFAULT, MIN, MAX, ARG, HELP)                         \
    [CONFIG_OPTION_##FIELD] =                                                                      \
        {                                                                                          \
            CONFIG_TYPE_##TYPE,                                                                    \
            NAME,                                                                                  \
            ENV,                                                                                   \
            DEFAULT,                                                                               \
            ARG,                                                                                   \
            HELP,                                                                                  \
            MIN,                                                                                   \
            MAX,                                                                                   \
            offsetof(struct config, FIELD),                                                        \
    },
#define CONFIG_ACTION(ID, NAME, ENV, ARG, HELP)                                                    \
    [CONFIG_ACTION_##ID] = {CONFIG_TYPE_ACTION, NAME, ENV, "", ARG, HELP, 0, 0, 0},
#include "daemon/config_options.def"
};

static const char *const LEVELS[] = {
    [LOG_ERROR] = "error", [LOG_WARN] = "warn", [LOG_INFO] = "info", [LOG_DEBUG] = "debug"};

enum { LEVELS_N = sizeof LEVELS / sizeof LEVELS[0] };

static const struct {
    const char *text;
    bool value;
} BOOLS[] = {{"yes", true}, {"true", true},   {"on", true},   {"1", true},
             {"no", false}, {"false", false}, {"off", false}, {"0", false}};

/* --- Reading ------------------------------------------------------------- */

/* Parses a number of at most 2^64 - 1 that consists only of digits. */
static bool read_integer(const char *text, size_t len, uint64_t *ret)
{
    while (len > 1 && *text == '0') {
        text++;
        len--;
    }
    return decimal_parse(text, len, ret);
}

static bool is_blank(char c)
{
    return c == ' ' || c == '\t';
}

/* Removes blanks at both ends. */
static void trim(const char **text, size_t *len)
{
    while (*len > 0 && is_blank((*text)[0])) {
        (*text)++;
        (*len)--;
    }
    while (*len > 0 && is_blank((*text)[*len - 1])) {
        (*len)--;
    }
}

static const struct {
    const char *name;
    uint64_t factor;
} UNITS[] = {{"MiB", 1}, {"MB", 1}, {"M", 1}, {"GiB", 1024}, {"GB", 1024}, {"G", 1024}};

/* As in other configuration files, MB means MiB. */
static bool read_mib(const char *text, const struct config_spec *spec, uint64_t *ret)
{
    size_t len = strspn(text, "0123456789");
    const char *unit = text + len + strspn(text + len, " ");
    uint64_t value;

    if (!read_integer(text, len, &value)) {
        return false;
    }
    if (text[len] == '\0') {
        *ret = value;
        return true;
    }
    for (size_t i = 0; i < sizeof UNITS / sizeof UNITS[0]; i++) {
        if (strcasecmp(unit, UNITS[i].name) == 0 && value <= spec->max) {
            *ret = value * UNITS[i].factor;
            return true;
        }
    }
    return false;
}

/* Reads a number, which may have a unit if the option is a time or a size. */
static bool read_quantity(const char *text, const struct config_spec *spec, uint64_t *ret)
{
    if (strcmp(spec->arg, "MS") == 0) {
        return timespan_parse_ms(text, TIMESPAN_MS, ret);
    }
    if (strcmp(spec->arg, "SECONDS") == 0) {
        return timespan_parse_s(text, ret);
    }
    if (strcmp(spec->arg, "MIB") == 0) {
        return read_mib(text, spec, ret);
    }
    return read_integer(text, strlen(text), ret);
}

static const char *unit_hint(const struct config_spec *spec)
{
    if (strcmp(spec->arg, "SECONDS") == 0) {
        return ", in seconds, or with units as in 1m30s";
    }
    if (strcmp(spec->arg, "MS") == 0) {
        return ", in ms, or with a unit as in 2s";
    }
    if (strcmp(spec->arg, "MIB") == 0) {
        return ", in MiB, or with a unit as in 1GB";
    }
    return "";
}

static bool set_integer(void *field, const struct config_spec *spec, const char *text, char *why,
                        size_t why_len)
{
    uint64_t value;

    if (!read_quantity(text, spec, &value) || value < spec->min || value > spec->max) {
        (void)snprintf(why, why_len, "must be an integer from %" PRIu64 " to %" PRIu64 "%s",
                       spec->min, spec->max, unit_hint(spec));
        return false;
    }
    if (spec->type == CONFIG_TYPE_U64) {
        *(uint64_t *)field = value;
    } else {
        *(uint32_t *)field = (uint32_t)value;
    }
    return true;
}

static void set_string(char **field, const char *text)
{
    char *copy = mem_string(text);

    free(*field);
    *field = copy;
}

static bool set_text(char **field, const struct config_spec *spec, const char *text, char *why,
                     size_t why_len)
{
    bool ascii = spec->type != CONFIG_TYPE_PATH;
    size_t len = strlen(text);
    bool good = len >= spec->min && len <= spec->max &&
                (len == 0 || (!is_blank(text[0]) && !is_blank(text[len - 1])));

    for (size_t i = 0; good && i < len; i++) {
        unsigned char c = (unsigned char)text[i];

        good = c >= 0x20 && c != 0x7f && (c < 0x80 || !ascii);
    }
    if (!good) {
        (void)snprintf(why, why_len,
                       "must be %" PRIu64 " to %" PRIu64 " bytes %s, without a blank at either end",
                       spec->min, spec->max,
                       ascii ? "of printable ASCII" : "without control characters");
        return false;
    }
    set_string(field, text);
    return true;
}

/* Refuses ~/data and $HOME/data, which no shell has expanded if they come from a file or from
 * --data-dir=~/data. Taken literally, they would name a new, empty directory. */
static bool set_path(char **field, const struct config_spec *spec, const char *text, char *why,
                     size_t why_len)
{
    const char *dollar = strchr(text, '$');
    bool variable = dollar != NULL && (isalpha((unsigned char)dollar[1]) != 0 || dollar[1] == '_' ||
                                       dollar[1] == '{');

    if ((text[0] == '~' || variable) && !config_literal_exists(text)) {
        (void)snprintf(why, why_len, "only a shell replaces %s: write the whole path",
                       variable ? "$ and a name" : "~");
        return false;
    }
    return set_text(field, spec, text, why, why_len);
}

/* Accepts exactly spec->max hexadecimal digits, or "". */
static bool set_hex(char **field, const struct config_spec *spec, const char *text, char *why,
                    size_t why_len)
{
    size_t len = strlen(text);

    if ((len != 0 && len != spec->max) || strspn(text, "0123456789abcdefABCDEF") != len) {
        (void)snprintf(why, why_len, "must be %" PRIu64 " hexadecimal digits", spec->max);
        return false;
    }
    set_string(field, text);
    for (char *at = *field; *at != '\0'; at++) {
        *at = (char)tolower((unsigned char)*at);
    }
    return true;
}

/* Accepts a URL to which paths can be appended, or "" for none. */
static bool set_url(char **field, const struct config_spec *spec, const char *text, char *why,
                    size_t why_len)
{
    bool good = strncmp(text, "http://", 7) == 0 || strncmp(text, "https://", 8) == 0;

    if (text[0] != '\0' && (!good || strpbrk(text, "?# ") != NULL)) {
        (void)snprintf(why, why_len, "must begin with http:// or https://, and have no ? or #");
        return false;
    }
    return set_text(field, spec, text, why, why_len);
}

/* Port 0 ("any free port") is refused, as other replicas and clients must know the port. */
static bool is_address(const char *text)
{
    struct address address;

    return address_parse(text, &address) && address.port != 0;
}

static bool set_address(char **field, const struct config_spec *spec, const char *text, char *why,
                        size_t why_len)
{
    const bool is_advertised = spec->fallback[0] == '\0';
    const bool is_unset = is_advertised && text[0] == '\0';

    if (!is_unset && !is_address(text)) {
        (void)snprintf(why, why_len,
                       "must be HOST:PORT or [IPV6]:PORT, with a port from 1 to 65535");
        return false;
    }
    if (is_advertised && config_is_wildcard(text)) {
        (void)snprintf(why, why_len, "must be an address at which others reach this replica");
        return false;
    }
    set_string(field, text);
    return true;
}

static bool set_level(enum log_level *field, const char *text, char *why, size_t why_len)
{
    for (int i = 0; i < LEVELS_N; i++) {
        if (strcasecmp(text, LEVELS[i]) == 0) {
            *field = (enum log_level)i;
            return true;
        }
    }
    (void)snprintf(why, why_len, "must be error, warn, info or debug");
    return false;
}

static bool set_bool(bool *field, const char *text, char *why, size_t why_len)
{
    for (size_t i = 0; i < sizeof BOOLS / sizeof BOOLS[0]; i++) {
        if (strcasecmp(text, BOOLS[i].text) == 0) {
            *field = BOOLS[i].value;
            return true;
        }
    }
    (void)snprintf(why, why_len, "must be yes or no (or true, false, on, off, 1, 0)");
    return false;
}

/* --- Host names ---------------------------------------------------------- */

enum { NAME_BYTES_MAX = 253 };

static bool is_host_name(const char *name, size_t len)
{
    for (size_t i = 0; i < len; i++) {
        char c = name[i];
        bool alnum = (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') || (c >= '0' && c <= '9');

        if (!alnum && c != '-' && c != '_' && (c != '.' || i == 0 || name[i - 1] == '.')) {
            return false;
        }
    }
    return len >= 1 && len <= NAME_BYTES_MAX;
}

static bool set_names(char **field, const struct config_spec *spec, const char *text, char *why,
                      size_t why_len)
{
    bool more = text[0] != '\0', good = true;
    unsigned count = 0;
    struct buf names;

    buf_init(&names, CONFIG_NAMES_MAX * (NAME_BYTES_MAX + 1));
    while (more && good) {
        const char *name = text;
        size_t len = strcspn(text, ",");

        more = text[len] == ',';
        if (more) {
            text += len + 1;
        }
        trim(&name, &len);
        count++;
        good = is_host_name(name, len) && count <= spec->max;
        if (good) {
            buf_printf(&names, "%s%.*s", count == 1 ? "" : ",", (int)len, name);
        }
    }
    buf_put_u8(&names, '\0');
    if (good) {
        CHECK(!names.overflow);
        set_string(field, (const char *)names.data);
    } else {
        (void)snprintf(
            why, why_len,
            "must be host names without ports, with commas between them, at most %" PRIu64,
            spec->max);
    }
    buf_fini(&names);
    return good;
}

/* --- The members --------------------------------------------------------- */

void config_value_clear_members(struct config_members *m)
{
    for (unsigned i = 0; i < m->count; i++) {
        free(m->at[i].address);
    }
    memset(m, 0, sizeof *m);
}

/* Reads one "ID=ADDRESS" of `len` bytes. On success, the caller owns ret->address. */
static bool read_member(const char *item, size_t len, struct config_member *ret)
{
    const struct config_spec *id_spec = &config_specs[CONFIG_OPTION_id];
    const char *equals = memchr(item, '=', len);
    char text[ADDRESS_BYTES_MAX + 1];
    uint64_t id;
    size_t address_len;

    if (equals == NULL || !read_integer(item, (size_t)(equals - item), &id) || id < id_spec->min ||
        id > id_spec->max) {
        return false;
    }
    address_len = len - (size_t)(equals + 1 - item);
    if (address_len >= sizeof text) {
        return false;
    }
    memcpy(text, equals + 1, address_len);
    text[address_len] = '\0';
    if (!is_address(text)) {
        return false;
    }
    ret->id = id;
    ret->address = mem_string(text);
    return true;
}

/* Inserts a member in id order. Returns false and sets `why` for a duplicate or a full list. */
static bool insert_member(struct config_members *m, const struct config_member *member, char *why,
                          size_t why_len)
{
    unsigned place = 0;

    for (unsigned i = 0; i < m->count; i++) {
        if (m->at[i].id == member->id || strcmp(m->at[i].address, member->address) == 0) {
            (void)snprintf(why, why_len,
                           "names %" PRIu64 "=%.100s and %" PRIu64
                           "=%.100s: each id and each address must be unique",
                           m->at[i].id, m->at[i].address, member->id, member->address);
            return false;
        }
        if (m->at[i].id < member->id) {
            place++;
        }
    }
    if (m->count == CONFIG_MEMBERS_MAX) {
        (void)snprintf(why, why_len, "names more than %d replicas", CONFIG_MEMBERS_MAX);
        return false;
    }
    memmove(&m->at[place + 1], &m->at[place], (m->count - place) * sizeof m->at[0]);
    m->at[place] = *member;
    m->count++;
    return true;
}

/* Adds the member in these `len` bytes; blanks around it are ignored. */
static bool add_member(struct config_members *m, const char *item, size_t len, char *why,
                       size_t why_len)
{
    struct config_member member;

    trim(&item, &len);
    if (!read_member(item, len, &member)) {
        (void)snprintf(why, why_len,
                       "must be ID=HOST:PORT,ID=HOST:PORT... with ids from 1 to %" PRIu64
                       " and ports from 1 to 65535",
                       config_specs[CONFIG_OPTION_id].max);
        return false;
    }
    if (!insert_member(m, &member, why, why_len)) {
        free(member.address);
        return false;
    }
    return true;
}

static bool set_members(struct config_members *field, const char *text, char *why, size_t why_len)
{
    struct config_members m = {0};
    const char *item = text;
    const char *end = text + strlen(text);

    while (item < end) {
        size_t len = strcspn(item, ",");

        bool good = add_member(&m, item, len, why, why_len);

        /* A final comma suggests an empty variable in a script. Without the missing member, this
         * replica could bootstrap a cluster alone. */
        if (good && item[len] == ',' && item[len + 1] == '\0') {
            (void)snprintf(why, why_len,
                           "ends with a comma: remove it, or add the replica that is missing");
            good = false;
        }
        if (!good) {
            config_value_clear_members(&m);
            return false;
        }
        item += len + 1;
    }
    config_value_clear_members(field);
    *field = m;
    return true;
}

/* --- Values in messages --------------------------------------------------- */

const char *config_value_show(const char *text, char shown[CONFIG_SHOWN_BYTES])
{
    struct buf b;
    char redacted[REDACT_URL_MAX];

    buf_init(&b, CONFIG_SHOWN_BYTES - 8); /* room for \xNN, the dots, the quote and NUL */
    buf_put_char(&b, '"');
    for (const char *at = redact_url(text, redacted, sizeof(redacted)); *at != '\0' && !b.overflow;
         at++) {
        unsigned char c = (unsigned char)*at;

        if (c < 0x20 || c == 0x7f || c == '"' || c == '\\') {
            buf_printf(&b, "\\x%02x", c);
        } else {
            buf_put_char(&b, *at);
        }
    }
    (void)snprintf(shown, CONFIG_SHOWN_BYTES, "%.*s%s\"", (int)b.len, (const char *)b.data,
                   b.overflow ? "..." : "");
    buf_fini(&b);
    return shown;
}

/* --- Options ------------------------------------------------------------- */

static bool is_name(const char *text, const char *name)
{
    for (; *text != '\0'; text++, name++) {
        const int c = *text == '_' ? '-' : (unsigned char)*text;

        if (tolower(c) != *name) {
            break;
        }
    }
    return *text == *name;
}

enum config_option config_value_find(const char *name)
{
    int i = 0;

    while (i < CONFIG_VALUES_N && !is_name(name, config_specs[i].name)) {
        i++;
    }
    return (enum config_option)i;
}

bool config_value_set(struct config *c, enum config_option option, const char *text, char *why,
                      size_t why_len)
{
    const struct config_spec *spec = &config_specs[option];
    void *field = (char *)c + spec->offset;

    switch (spec->type) {
    case CONFIG_TYPE_U64:
    case CONFIG_TYPE_U32:
        return set_integer(field, spec, text, why, why_len);
    case CONFIG_TYPE_TEXT:
        return set_text(field, spec, text, why, why_len);
    case CONFIG_TYPE_PATH:
        return set_path(field, spec, text, why, why_len);
    case CONFIG_TYPE_HEX:
        return set_hex(field, spec, text, why, why_len);
    case CONFIG_TYPE_HTTP_URL:
        return set_url(field, spec, text, why, why_len);
    case CONFIG_TYPE_ADDRESS:
        return set_address(field, spec, text, why, why_len);
    case CONFIG_TYPE_MEMBERS:
        return set_members(field, text, why, why_len);
    case CONFIG_TYPE_NAMES:
        return set_names(field, spec, text, why, why_len);
    case CONFIG_TYPE_LEVEL:
        return set_level(field, text, why, why_len);
    case CONFIG_TYPE_BOOL:
        return set_bool(field, text, why, why_len);
    case CONFIG_TYPE_ACTION:
        break;
    }
    CHECK(false);
    return false;
}

static void format_members(const struct config_members *m, struct buf *out)
{
    for (unsigned i = 0; i < m->count; i++) {
        buf_printf(out, "%s%" PRIu64 "=%s", i == 0 ? "" : ",", m->at[i].id, m->at[i].address);
    }
}

void config_value_clear(struct config *c, enum config_option option)
{
    const struct config_spec *spec = &config_specs[option];
    void *field = (char *)c + spec->offset;
    char **text = field;

    switch (spec->type) {
    case CONFIG_TYPE_TEXT:
    case CONFIG_TYPE_PATH:
    case CONFIG_TYPE_HEX:
    case CONFIG_TYPE_HTTP_URL:
    case CONFIG_TYPE_ADDRESS:
    case CONFIG_TYPE_NAMES:
        free(*text);
        *text = NULL;
        break;
    case CONFIG_TYPE_MEMBERS:
        config_value_clear_members(field);
        break;
    case CONFIG_TYPE_U64:
    case CONFIG_TYPE_U32:
    case CONFIG_TYPE_LEVEL:
    case CONFIG_TYPE_BOOL:
    case CONFIG_TYPE_ACTION:
        break;
    }
}

void config_value_format(const struct config *c, enum config_option option, struct buf *out)
{
    const struct config_spec *spec = &config_specs[option];
    const void *field = (const char *)c + spec->offset;

    switch (spec->type) {
    case CONFIG_TYPE_U64:
        buf_put_decimal(out, *(const uint64_t *)field);
        return;
    case CONFIG_TYPE_U32:
        buf_put_decimal(out, *(const uint32_t *)field);
        return;
    case CONFIG_TYPE_TEXT:
    case CONFIG_TYPE_PATH:
    case CONFIG_TYPE_HEX:
    case CONFIG_TYPE_HTTP_URL:
    case CONFIG_TYPE_ADDRESS:
    case CONFIG_TYPE_NAMES:
        buf_put_string(out, *(char *const *)field);
        return;
    case CONFIG_TYPE_MEMBERS:
        format_members(field, out);
        return;
    case CONFIG_TYPE_LEVEL:
        buf_put_string(out, LEVELS[*(const enum log_level *)field]);
        return;
    case CONFIG_TYPE_BOOL:
        buf_put_string(out, *(const bool *)field ? "yes" : "no");
        return;
    case CONFIG_TYPE_ACTION:
        break;
    }
    CHECK(false);
}
