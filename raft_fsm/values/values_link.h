/*
 * values_link.h - tells whether a value belongs together with others.
 *
 * A value is linked by a string if its key contains that string, or if another key of its
 * environment begins with its key followed by that string.
 *
 * Threads: the one that changes the table. Memory: none.
 */
#ifndef CALLSIGN_RAFT_FSM_VALUES_LINK_H
#define CALLSIGN_RAFT_FSM_VALUES_LINK_H

#include <stdbool.h>
#include <stddef.h>

struct record_key;
struct values;

enum { VALUES_LINK_MAX = 64 }; /* bytes of a link, and of the separator of a list */

/* Takes at most one search in the tree. `key` need not be in the table. */
bool values_link_exists(const struct values *t, const struct record_key *key, const char *link,
                        size_t link_len);

#endif
