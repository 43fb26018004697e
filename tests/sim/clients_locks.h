/*
 * clients_locks.h - clients that use locks. Each is the session of one node: it keeps a lease,
 * acquires and releases, polls for news, disconnects, and falls silent for some time.
 *
 * Other clients change the same names, and the leases of the first two sessions.
 * holders.h checks the guarantees.
 */
#ifndef CALLSIGN_TESTS_SIM_CLIENTS_LOCKS_H
#define CALLSIGN_TESTS_SIM_CLIENTS_LOCKS_H

#include <stdbool.h>
#include <stdint.h>

#include "holders.h"
#include "raft_fsm/commands/command_singleton.h"

struct client_call;
struct world;

enum { CLIENTS_SESSIONS = 4 };

struct client_session {
    struct holder_time time; /* from the last heartbeat or lease request that was answered */
    uint64_t beat_us;        /* when it last sent one */
    uint64_t silent_until_us;
    uint64_t after; /* of its last list */
};

extern const uint64_t clients_locks_nodes[CLIENTS_SESSIONS];

/* Fills in a request of a session. False: it has none to send now. */
bool clients_locks_fill(struct client_call *c);

/* Fills in a move, pause or resume of an operator. */
void clients_locks_fill_some_steering(struct client_call *c);
/* Begins, renews or ends a drain. */
void clients_locks_fill_drain(struct client_call *c);
void clients_locks_fill_steering(struct client_call *c, size_t name, enum singleton_action action);

/* Checks the answer to any request, and lets the sessions learn from it. */
void clients_locks_judge(struct client_call *c);

/* NULL: the node has no session. */
struct client_session *clients_locks_session(struct world *w, uint64_t node_id);

/* Each fills in one request of a session, which the caller passes to clients_submit(). */
void clients_locks_fill_list(struct client_call *c, uint64_t node_id, uint64_t after);
void clients_locks_fill_acquire(struct client_call *c, uint64_t node_id, const char *name);
void clients_locks_fill_release(struct client_call *c, struct holder *t);

/* A present or former holder reports on its work. False: there is none. */
bool clients_locks_fill_report(struct client_call *c);
/* A service in a crash loop releases its lock, asks for it, or both. False: it has no lease. */
bool clients_locks_fill_crash(struct client_call *c);
void clients_locks_fill_poll(struct client_call *c, uint64_t node_id, uint32_t wait_ms);

#endif
