/*
 * registry_nodes.h - the nodes of a registry: commands about them, and the names that they hold.
 *
 * The death of a node is one command with one revision, and takes microseconds, however many names
 * the node holds. From then on these names are free: they are not found, listed or counted, and not
 * in the digest or in new views and snapshots. The memory of their records is freed later, by
 * registry_nodes_reclaim() and, a little with each command, by registry_apply(). This is not part
 * of the state, so each replica may do it at another time. The claims of the node are removed one
 * by one (claims.h).
 *
 * Threads: as registry.h.
 */
#ifndef CALLSIGN_RAFT_FSM_REGISTRY_NODES_H
#define CALLSIGN_RAFT_FSM_REGISTRY_NODES_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/err.h"
#include "raft_fsm/state_types.h"

struct command;
struct node;
struct node_clock;
struct registry;
struct registry_view;
struct verdict;

/* Carries out COMMAND_NODE_UP or COMMAND_NODE_DOWN; for registry_apply(). */
void registry_nodes_apply(struct registry *r, const struct command *c, struct verdict *v);

/* Adds the lease of the node, if it has one, to the last change in the registry's history. */
void registry_nodes_add_to_history(struct registry *r, const struct node *node);

/* Checks that `incarnation` is the present incarnation of the node; 0 is always accepted. Returns
 * ERR_INCARNATION_ENDED if a later one has begun. Returns ERR_NODE_DOWN if this registry does not
 * know the incarnation, because its lease was forgotten or an older backup was restored. */
enum err registry_nodes_judge(const struct registry *r, uint64_t node_id, uint64_t incarnation);

/* Returns the revision at which another client has last replaced or removed a name of the node, or
 * 0. A change is the node's own if it names the node, and has its incarnation. If the node has
 * none, it must have the writer of the node's newest name. After a snapshot was loaded, the result
 * may be too high, so it differs between replicas. */
uint64_t registry_nodes_names_changed(const struct registry *r, uint64_t node_id);

/* Whether one more lease can be stored, if necessary in place of one that has ended. */
bool registry_nodes_have_room(const struct registry *r);

/* Looks up a node. Returns false if no lease of the node is known, and it holds no names. */
bool registry_nodes_find(const struct registry *r, uint64_t node_id, struct node_info *ret_info);

/* Whether the node was declared down and has taken no lease since, or is a lunatic node that was
 * removed. Then it may not register. */
bool registry_nodes_is_down(const struct registry *r, uint64_t node_id);

/* Return false to end the walk; `i` is valid during the call only. */
typedef bool (*registry_nodes_visit_cb)(void *data, const struct node_info *i);

/* Visits the nodes that have or had a lease, in rising order of their ids, starting at `from`. */
void registry_nodes_walk(const struct registry *r, uint64_t from, registry_nodes_visit_cb visit,
                         void *data);

/* Returns the clock (nodes.h) of the node's running lease, and writes the lease to *ret_info.
 * Returns NULL if no lease is running. Both results are valid until the next command. */
struct node_clock *registry_nodes_clock(const struct registry *r, uint64_t node_id,
                                        struct node_info *ret_info);

/* Visits each running lease; `names` is 0. */
typedef void (*registry_nodes_clock_cb)(void *data, const struct node_info *i,
                                        struct node_clock *clock);
void registry_nodes_walk_clocks(const struct registry *r, registry_nodes_clock_cb visit,
                                void *data);

/* A number that is different after each change of a lease. It has no other meaning. */
uint64_t registry_nodes_version(const struct registry *r);

/* The number of known leases, including those that ended; of running leases; and of records of dead
 * nodes that are not freed yet. */
uint64_t registry_nodes_known(const struct registry *r);
uint64_t registry_nodes_up(const struct registry *r);
uint64_t registry_nodes_gone(const struct registry *r);

/* Frees up to `records_max` records of dead nodes, in about half a microsecond each, and returns
 * how many. Frees none while a view has the newest revision, because each change would then copy
 * nodes of the tree. */
unsigned registry_nodes_reclaim(struct registry *r, unsigned records_max);

/* Visits the leases of a view, in rising order of the ids; `names` is 0. Any thread may call
 * this. */
void registry_nodes_view_walk(const struct registry_view *v, registry_nodes_visit_cb visit,
                              void *data);

/* Loads a lease from a snapshot. Call this after the entries, in rising order of the ids. Returns
 * ERR_MALFORMED in the same cases as registry_load_entry(), or if a node that is down holds an
 * entry. */
enum err registry_nodes_load(struct registry *r, const struct node_info *i);

/* Call this when `r`, which was loaded from a backup, replaces `old`. A node is marked down in `r`
 * and loses its names if its incarnation in `old` has ended or differs from that in the backup.
 * Such names belong to a program that has exited or lost its lease. A running program learns this
 * from its next heartbeat, and begins another incarnation. Afterwards, call
 * registry_nodes_end_claims() for the claims that are kept, and nodes_load_end(). */
void registry_nodes_end_runs(struct registry *r, const struct registry *old);

/* Ends the claims of all nodes that are down. */
void registry_nodes_end_claims(struct registry *r);

#endif
