/*
 * session.h - Consul's sessions.
 *
 * A session is a node of callsign with a random id, and a lease of twice the TTL. It lives while
 * that node has the name SESSION_PREFIX + ID. For each key that it holds, it also registers the key
 * as a name. With a lock delay, those names belong to a second node, whose lease is longer by the
 * delay, so the keys stay blocked after the session. The ID consists of the two node ids.
 *
 * Invariants
 *   1. The second lease is longer and renewed first, so it outlasts what a client was promised.
 *   2. A node is renewed or revoked only if it has had the name. So an ID that a client makes up
 *      cannot reach the node of another program.
 *   3. The description of a session never changes, so it may be cached.
 *
 * Threads: any. Memory: that of the task.
 */
#ifndef CALLSIGN_CONSUL_SESSION_H
#define CALLSIGN_CONSUL_SESSION_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "consul/store/pair.h"
#include "consul/store/plan.h"

#define SESSION_PREFIX        PAIR_HIDDEN "session/"
#define SESSION_HOLDER_PREFIX PAIR_HIDDEN "holder/" /* shows that the second lease runs */

enum {
    SESSION_ID_SIZE = PAIR_SESSION_SIZE, /* sizes include the NUL */
    SESSION_TEXT_SIZE = 257,
    SESSION_TTL_SIZE = 33,
    SESSION_RENEW_MS = 3000,   /* how often a session without a TTL is renewed */
    SESSION_OVERDUE_MS = 5000, /* after this long without a renewal, its gateway is probably dead */
};

struct session {
    char id[SESSION_ID_SIZE];
    char name[SESSION_TEXT_SIZE];
    char node[SESSION_TEXT_SIZE];
    char ttl[SESSION_TTL_SIZE]; /* as the client wrote it; "": none */
    uint64_t delay_ns;
    bool ephemeral; /* Behavior "delete" */
    bool unchecked; /* it lacks the check serfHealth, so without a TTL it outlives its gateway */
    bool internal;  /* clients do not see it, and its creator must renew it; the lease is 20 s */
    uint64_t index;
};

struct session_nodes {
    uint64_t own;
    uint64_t holder; /* has the names of the keys; `own` if there is no lock delay */
};

struct session_list {
    struct session *items;
    size_t count;
    uint64_t revision;
};

enum session_state {
    SESSION_LIVE,
    SESSION_ENDED,   /* or it never existed */
    SESSION_UNKNOWN, /* the task has failed */
};

/* Reads the body of a request to create a session, without I/O. Fails with 400 or 500. */
bool session_parse(struct task *t, struct session *ret_session);

const char *session_name(struct task *t, const char *id);

/* Adds an operation for the name of each node of the session. */
void session_plan_names(struct plan_batch *plan, enum callsign_op_kind kind, const char *id);

/* Both nodes are 0 if the ID is malformed. */
struct session_nodes session_nodes(const char *id);

/* 0: it has none. */
uint64_t session_ttl_ms(const struct session *s);

/* Creates the session that `s` describes, and sets its id, node and index. */
bool session_create(struct task *t, struct session *s);

/* Reads the session from the replicas. */
enum session_state session_find(struct task *t, const char *id, struct session *ret_session);

/* Like session_find(), but prefers the cache, so a session that has ended may appear as live. */
enum session_state session_recall(struct task *t, const char *id, struct session *ret_session);

enum session_state session_renew(struct task *t, const char *id, struct session *ret_session);

/* Whether the lease was renewed within SESSION_OVERDUE_MS. An election counts as a renewal. Also
 * returns true if the task has failed. */
bool session_is_renewed(struct task *t, const char *id);

/* Also succeeds if the session has ended. */
bool session_destroy(struct task *t, const char *id);

/* If the session has ended, shortens its second lease to what is left of the lock delay. Otherwise
 * a new leader would restart the whole lease. */
void session_limit_delay(struct task *t, const char *id);

/* Returns the ID of the session for which this node holds keys, or "". */
const char *session_of_holder(struct task *t, uint64_t node_id);

/* The sessions of clients whose ID begins with `prefix`. */
bool session_list(struct task *t, const char *prefix, struct session_list *ret_list);

#endif
