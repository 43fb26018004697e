#include "client/c/lock/lead_parent.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/decimal.h"
#include "base/utf8.h"

static bool is_inherited_number(const char *text)
{
    uint64_t number;

    return text != NULL && decimal_parse(text, strlen(text), &number);
}

struct lead_parent lead_parent_read(void)
{
    const char *env_id = getenv("CALLSIGN_LOCK_ENV");
    const char *token = getenv("CALLSIGN_REVISION");
    const char *name = getenv("CALLSIGN_LOCK");
    struct lead_parent parent = {.text = ""};
    size_t len;

    if (!is_inherited_number(env_id) || !is_inherited_number(token)) {
        return parent;
    }
    if (name == NULL || name[0] == '\0' || !utf8_valid(name, strlen(name))) {
        return parent;
    }
    (void)snprintf(parent.text, sizeof(parent.text), "%s:%s:%s", env_id, token, name);
    /* A long name may have been cut within a character. */
    len = strlen(parent.text);
    while (!utf8_valid(parent.text, len)) {
        len--;
    }
    parent.text[len] = '\0';
    return parent;
}
