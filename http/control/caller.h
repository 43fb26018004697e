/*
 * caller.h - finds out which lunatic node has sent a request, by its token (node_token.h).
 *
 * A token is valid as long as the node has a record that is not marked as removed.
 *
 * Threads: pure functions. Memory: none.
 */
#ifndef CALLSIGN_HTTP_CONTROL_CALLER_H
#define CALLSIGN_HTTP_CONTROL_CALLER_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/err.h"

struct runtime_list;

/* Whether the string has the form of a node's token. No other token has that form. */
bool caller_is_node(const char *text, size_t len);

/*
 * The id of the node to which a token of that form belongs. `name` is its UUID as the request gives
 * it, or NULL; only needed if the runtime list does not show the node yet.
 *
 * ERR_UNAUTHORIZED: the token is wrong, or the node was removed
 * ERR_NOT_CAUGHT_UP: this replica cannot tell yet
 */
enum err caller_find(const struct runtime_list *r, const char *text, size_t len, const char *name,
                     uint64_t *ret_node_id);

/* Whether the node was removed. Returns false for a node that is newer than the runtime list. */
bool caller_is_removed(const struct runtime_list *r, uint64_t node_id);

#endif
