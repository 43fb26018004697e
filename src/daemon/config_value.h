/* config_value.h - the table of options, and conversion of their values from and to text. Used by
 * config*.c only; see config.h. */
#ifndef CALLSIGN_CONFIG_VALUE_H
#define CALLSIGN_CONFIG_VALUE_H

#include "base/buf.h"
#include "daemon/config.h"

/* Longest value that is shown in a message. */
enum { CONFIG_SHOWN_BYTES = 120 };

enum config_type {
    CONFIG_TYPE_U64,
    CONFIG_TYPE_U32,
    CONFIG_TYPE_TEXT,
    CONFIG_TYPE_PATH,
    CONFIG_TYPE_HEX,
    CONFIG_TYPE_HTTP_URL,
    CONFIG_TYPE_ADDRESS,
    CONFIG_TYPE_MEMBERS,
    CONFIG_TYPE_NAMES,
    CONFIG_TYPE_LEVEL,
    CONFIG_TYPE_BOOL,
    CONFIG_TYPE_ACTION,
};

struct config_spec {
    enum config_type type;
    const char *name;
    const char *env; /* the environment variable, or "" if there is none */
    const char *fallback;
    const char *arg; /* the name of the argument in --help, or "" if there is none */
    const char *help;
    uint64_t min;
    uint64_t max;
    size_t offset; /* the offset of the value in struct config */
};

extern const struct config_spec config_specs[CONFIG_OPTIONS_N];

/* Finds an option by its name in the configuration file. Ignores case, and accepts '_' for '-'.
 * Returns CONFIG_VALUES_N if there is no such option. */
enum config_option config_value_find(const char *name);

/* Sets one value from its text. If the text is invalid, changes nothing, writes the requirement
 * ("must be ...") to `why`, and returns false. */
bool config_value_set(struct config *c, enum config_option option, const char *text, char *why,
                      size_t why_len);

/* Appends the value as text, as config_value_set takes it. */
void config_value_format(const struct config *c, enum config_option option, struct buf *out);

/* Releases the memory of a value and resets it. */
void config_value_clear(struct config *c, enum config_option option);

/* Releases the memory of the members and resets them. */
void config_value_clear_members(struct config_members *m);

/* `text` in quotes, escaped and shortened for a message. */
const char *config_value_show(const char *text, char shown[CONFIG_SHOWN_BYTES]);

#endif
