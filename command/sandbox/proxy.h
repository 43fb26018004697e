/*
 * proxy.h - relays TCP connections on loopback, and applies network faults to them.
 *
 * A route leads from one port to another. The replicas of a sandbox reach each other, and clients
 * reach them, only through routes.
 *
 * Invariants
 *   1. A change of a route applies to all bytes that are relayed after the call has returned.
 *   2. Bytes are never changed or reordered. Bytes on a cut route arrive when the route is healed,
 *      unless their connection is closed first.
 *   3. The port of a closed route refuses connections, as that of a dead process does.
 *   4. Idle connections cost no time, except when a route changes.
 *   5. A connection takes two descriptors. Beyond the limit that the process had at proxy_start(),
 *      connections wait in the backlog, and a warning is printed once.
 *   6. A target can tell a client that has gone from one that has only closed its sending side.
 *
 * Threads: one of its own; the functions are for one other thread. Memory: up to PROXY_QUEUE_MAX
 * for each direction of a connection.
 */
#ifndef CALLSIGN_COMMAND_SANDBOX_PROXY_H
#define CALLSIGN_COMMAND_SANDBOX_PROXY_H

#include <stdbool.h>
#include <stdint.h>

#include "client/callsign.h"

enum {
    PROXY_ROUTES_MAX = 256,
    PROXY_FILES_SPARED = 64, /* descriptors that connections leave to the rest of the process */
    PROXY_QUEUE_MAX = 1 << 20,
    PROXY_GROUPS = 4,
    PROXY_REMOVALS_MAX = 8, /* for each group */
};

/* A fault of all routes in a group. Only PROXY_CUT works with TLS. Requests for data are those for
 * names, claims and values, and not those for leases, locks, watches and the cluster. */
enum proxy_fault {
    PROXY_HEALTHY,
    /* Like a cut route. But a write of data on an older connection arrives when the cut ends, even
     * if its client has gone, as it may through a balancer. */
    PROXY_CUT,
    PROXY_TRAP,  /* becomes PROXY_CUT just before the next write of data */
    PROXY_DEAF,  /* writes of data arrive, and their connections are closed without a response */
    PROXY_BLIND, /* requests for data do not arrive, and their connections are closed */
    PROXY_LAG,   /* see proxy_delay_renewal() */
};

struct proxy_group {
    enum proxy_fault fault;
    uint64_t
        hits; /* requests that have met PROXY_DEAF, PROXY_BLIND or PROXY_LAG since it was set */
    uint64_t connections; /* accepted so far */
    unsigned open_writes; /* writes of data that have no response yet */
    uint64_t lost_writes; /* writes of data whose response was lost, held by a cut, or 5xx */
    uint64_t lag_node_id; /* this and the next are for PROXY_LAG */
    uint32_t lag_ms;
    bool frees_late_writes; /* see proxy_free_late_writes() */
};

/* The last request that took or renewed the lease of a node. */
struct proxy_renewal {
    uint64_t node_id;
    uint64_t at_ms;
    unsigned group;
};

struct proxy_route {
    uint16_t port, target;
    unsigned group; /* below PROXY_GROUPS; it must not change */
    bool open;
    bool cut;
    uint32_t delay_ms; /* the delay that is added in each direction */
    /* The following members work only with plain HTTP. */
    bool has_muted_node; /* requests that renew the lease of muted_node do not arrive */
    uint64_t muted_node;
};

struct proxy;

/* Starts the proxy and its thread. On failure, returns NULL and sets errno. */
struct proxy *proxy_start(void);
/* Stops and frees the proxy. `p` may be NULL. */
void proxy_stop(struct proxy *p);

/* Adds or changes route `index`. Returns false if it cannot be opened, and errno has the reason. */
bool proxy_set(struct proxy *p, unsigned index, const struct proxy_route *route);

/* Closes the connection of the next write instead of forwarding its response. `routes` has a bit
 * for each of the first 64 routes. Heartbeats, lookups, and writes that get 503 do not count. */
void proxy_lose_response(struct proxy *p, uint64_t routes);
/* How many responses that has dropped so far. */
uint64_t proxy_count_lost(struct proxy *p);

void proxy_set_fault(struct proxy *p, unsigned group, enum proxy_fault fault);
/* During PROXY_CUT, ends the cut only for the connections that hold a late write. */
void proxy_free_late_writes(struct proxy *p, unsigned group);
/* Sets PROXY_LAG: the next renewal of the node's lease arrives, and its response is delayed. Later
 * renewals do not arrive, and their connections are closed. */
void proxy_delay_renewal(struct proxy *p, unsigned group, uint64_t node_id, uint32_t delay_ms);
struct proxy_group proxy_get_group(struct proxy *p, unsigned group);

/* Returns false if there was no renewal, or if that of another node has displaced it. */
bool proxy_find_renewal(struct proxy *p, uint64_t node_id, struct proxy_renewal *ret_renewal);

/* Takes the oldest entry that the group has removed by a DELETE without a condition. Returns false
 * if there is none. Entries beyond PROXY_REMOVALS_MAX are not recorded. */
bool proxy_take_removal(struct proxy *p, unsigned group, struct callsign_entry *ret_entry);

#endif
