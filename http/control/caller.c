#include "http/control/caller.h"

#include <string.h>

#include "base/decimal.h"
#include "http/control/node_name.h"
#include "http/control/node_token.h"
#include "runtime_list.h"
#include "web/head.h"

_Static_assert((int)NODE_TOKEN_KEY_BYTES == (int)AUTHORITY_SECRET_BYTES, "the key of tokens");
_Static_assert((int)NODE_NAME_BYTES == (int)RUNTIME_UUID_BYTES, "the name of a node");

enum { MAC_DIGITS = 64 };

/* Reads the id before the dot. */
static bool read_id(const char *text, size_t len, uint64_t *ret_node_id)
{
    return len > MAC_DIGITS + 1 && text[len - MAC_DIGITS - 1] == '.' &&
           decimal_parse(text, len - MAC_DIGITS - 1, ret_node_id);
}

bool caller_is_node(const char *text, size_t len)
{
    uint64_t ignored;

    return read_id(text, len, &ignored);
}

/* Checks the token of a node that registered after the runtime list was made. As far as this
 * replica knows, such a node was not removed. */
static enum err find_new(const struct runtime_list *r, const char *text, size_t len,
                         const char *name, uint64_t *ret_node_id)
{
    uint8_t bytes[NODE_NAME_BYTES];

    if (r->authority.kind == AUTHORITY_NONE || name == NULL ||
        !node_name_parse(name, head_value_len(name), bytes)) {
        return ERR_NOT_CAUGHT_UP;
    }
    if (!node_token_check(r->authority.secret, bytes, text, len, ret_node_id)) {
        return ERR_UNAUTHORIZED;
    }
    return ERR_OK;
}

bool caller_is_removed(const struct runtime_list *r, uint64_t node_id)
{
    const struct runtime_list_node *node = runtime_list_find(r, node_id);

    return node_id <= r->revision && (node == NULL || node->runtime.state == RUNTIME_REMOVED);
}

enum err caller_find(const struct runtime_list *r, const char *text, size_t len, const char *name,
                     uint64_t *ret_node_id)
{
    uint64_t id;

    if (!read_id(text, len, &id)) {
        return ERR_UNAUTHORIZED;
    }
    if (id > r->revision) {
        return find_new(r, text, len, name, ret_node_id);
    }
    if (caller_is_removed(r, id) ||
        !node_token_check(r->authority.secret, runtime_list_find(r, id)->runtime.uuid, text, len,
                          ret_node_id)) {
        return ERR_UNAUTHORIZED;
    }
    return ERR_OK;
}
