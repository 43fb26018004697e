/*
 * cli_lease.h - describes the leases of `callsign gateway` to people.
 *
 * A session is a lease with a random node id. If it has a lock delay, a second, longer lease holds
 * the names of its keys. A terminal shows the session and its host instead of these ids.
 *
 * Threads: one. Memory: only during a call.
 */
#ifndef CALLSIGN_COMMAND_CLI_LEASE_H
#define CALLSIGN_COMMAND_CLI_LEASE_H

#include <stdbool.h>
#include <stdint.h>

enum { CLI_LEASE_TEXT_SIZE = 257 }; /* the value of an attribute, with its NUL */

struct cli_state;
struct json_doc;

struct cli_lease {
    char host[CLI_LEASE_TEXT_SIZE]; /* the node name of the gateway, or "unknown" */
    char name[CLI_LEASE_TEXT_SIZE]; /* of the session; may be empty */
    bool is_session;                /* it is the first lease of a client's session */
    bool has_ended;
};

/* Reads a node in a response of /api/nodes. Returns false if it is not a gateway's. */
bool cli_lease_parse(const struct json_doc *doc, unsigned node, struct cli_lease *ret_lease);

/* Asks a replica for the session that a node belongs to. Returns false if the output is for
 * scripts, or if the node is not known to be a gateway's. Never fails the command. */
bool cli_lease_find(const struct cli_state *r, uint64_t node_id, struct cli_lease *ret_lease);

#endif
