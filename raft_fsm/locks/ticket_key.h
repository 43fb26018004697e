/*
 * ticket_key.h - keys of tickets, for a tree (table/registry_tree.h) with a queue for each name.
 *
 * A key is the name, a byte that no name contains, and the number of the ticket. The number has ten
 * bytes with seven bits each, the highest first, and the eighth bit set. So the tickets on a name
 * follow each other in order, and no key contains a NUL, with which registry_tree.c pads.
 *
 * Threads: pure functions.
 */
#ifndef CALLSIGN_RAFT_FSM_TICKET_KEY_H
#define CALLSIGN_RAFT_FSM_TICKET_KEY_H

#include <stdbool.h>
#include <stdint.h>

#include "raft_fsm/commands/command_name.h"
#include "raft_fsm/table/record.h"

enum {
    TICKET_KEY_SUFFIX_BYTES = 11, /* bytes of a key after the name */
    TICKET_KEY_BYTES_MAX = COMMAND_NAME_MAX + TICKET_KEY_SUFFIX_BYTES,
};

/* The key of ticket `number` on that name. It points to `bytes`. */
struct record_key ticket_key_make(const struct record_key *name, uint64_t number,
                                  char bytes[TICKET_KEY_BYTES_MAX]);

/* Whether the record has the key of a ticket on that name. */
bool ticket_key_is_on(const struct record *r, const struct record_key *name);

/* The name in the key of the record. */
static inline struct record_key ticket_key_name(const struct record *r)
{
    return (struct record_key){r->env_id, r->name, (size_t)r->name_len - TICKET_KEY_SUFFIX_BYTES};
}

#endif
