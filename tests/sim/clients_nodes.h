/*
 * clients_nodes.h - clients that are nodes: they take leases, send heartbeats, leave, and read the
 * state of other nodes.
 */
#ifndef CALLSIGN_TESTS_SIM_CLIENTS_NODES_H
#define CALLSIGN_TESTS_SIM_CLIENTS_NODES_H

#include <stdbool.h>
#include <stdint.h>

#include "base/err.h"

struct client_call;
struct command;
struct node;
struct world;

/* Fills in a random request about a node. */
void clients_nodes_fill(struct client_call *c);

/* Makes `k` a request for a lease with a random ttl. The last node that takes leases has the
 * attribute of a leader of release 0.3.0. */
void clients_nodes_fill_lease(struct world *w, struct command *k);

/* Makes the lease that `k` requests spare: by a long ttl, or by the attribute. */
void clients_nodes_make_spare(struct world *w, struct command *k);

/* Makes some requests name the incarnation of their node, or one that has ended. */
void clients_nodes_sign(struct world *w, struct command *k);

/* Returns the id of a lunatic node, or of another one if there is none. */
uint64_t clients_nodes_some(struct world *w);

/* Checks the answer against the model. The verdicts of writes were checked before. */
void clients_nodes_judge(struct client_call *c);

/* For directed tests: requests a lease for the node, or sends a heartbeat if ttl_ms is 0. */
void clients_nodes_lease(struct node *n, uint64_t node_id, uint32_t ttl_ms, bool *ret_done,
                         enum err *ret_err);

/* For directed tests: submits a command about a node, whose texts must stay valid. */
void clients_nodes_write(struct node *n, const struct command *command, bool *ret_done,
                         enum err *ret_err);

#endif
