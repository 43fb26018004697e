/*
 * nodelist.h - the response to GET /nodes: the live lunatic nodes, in ascending order of their ids.
 *
 * Threads: a list belongs to one thread. Memory: about 100 bytes for each node.
 */
#ifndef CALLSIGN_HTTP_CONTROL_NODELIST_H
#define CALLSIGN_HTTP_CONTROL_NODELIST_H

#include <stdbool.h>
#include <stddef.h>

#include "base/buf.h"
#include "raft_fsm/commands/command.h"

struct runtime_list;

enum { NODELIST_NODE_BYTES_MAX = 160 }; /* the longest JSON text for one node */

/* A list that several responses share. */
struct nodelist {
    unsigned holders;
    struct buf text;
};

/* Formats the list of all live nodes. The caller must release it. */
struct nodelist *nodelist_new(const struct runtime_list *r);
struct nodelist *nodelist_hold(struct nodelist *l);
/* Releases a reference, and frees the list with the last one. NULL-safe. */
void nodelist_release(struct nodelist *l);

/* Appends a list of the nodes that have all these attributes. */
void nodelist_put(struct buf *out, const struct runtime_list *r,
                  const struct command_attribute *wanted, unsigned count);

#endif
