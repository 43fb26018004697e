/*
 * holders.h - what the clients of locks know, and the guarantees that they rely on.
 *
 * Each ticket has the deadline that "Proof" in docs/locks.md gives it, in simulated time. It comes
 * only from the answers that its client has received. These are failures:
 *   - a name is granted before the deadline of a former holder, even if that deadline is set later.
 *     Exceptions: the holder has sent a release or passed the lock on, or its node was deleted;
 *   - a token is not higher than the one before it on that name;
 *   - an answer proves a lock that was lost before the request was sent.
 */
#ifndef CALLSIGN_TESTS_SIM_HOLDERS_H
#define CALLSIGN_TESTS_SIM_HOLDERS_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "raft_fsm/registry/registry_locks.h"

struct service_locks;
struct world;

/* The time that a successful heartbeat or lease request gives. */
struct holder_time {
    uint64_t since_us; /* it is about the lease that ran then, or a later one */
    uint64_t until_us;
};

enum holder_state {
    HOLDER_ASKED, /* no answer has told of the ticket yet */
    HOLDER_WAITS,
    HOLDER_HOLDS,
    HOLDER_LOST,
    HOLDER_GONE, /* it was refused or is missing, or its release was answered */
};

/* One attempt of a client to get a name. */
struct holder {
    size_t name;        /* index in history.names */
    struct owner owner; /* revision: the token that the client knows */
    uint64_t incarnation;
    enum holder_state state;
    uint64_t known_us; /* when the client first heard of the ticket */
    struct holder_time time;
    bool stopped; /* the client has said that its work is over */

    /* What the client does not know. */
    uint64_t granted;     /* the token; 0: none */
    uint64_t lease_us;    /* when the lease of that grant began */
    uint64_t followed_us; /* time of the next grant on the name; 0: none yet */
    bool deleted;         /* its node was deleted while it had the lock */
};

struct holders {
    struct holder *rows;
    size_t count, capacity;
};

void holders_fini(struct holders *k);

/* The pointers are valid until the next holders_add(). */
struct holder *holders_add(struct world *w, const struct holder *made);
struct holder *holders_find(struct world *w, uint64_t process_id);

/* --- From the model --- */

void holders_granted(struct world *w, size_t name, const struct owner *owner);
/* A client has deleted the node, whose lease began at lease_us. */
void holders_deleted(struct world *w, uint64_t node_id, uint64_t lease_us);

/* --- From the clients --- */

/* An answer has this state of the ticket. */
void holders_learn(struct world *w, struct holder *t, enum holder_state state, uint64_t token);

/* The answer to a heartbeat, or to the list after it. */
struct holder_proof {
    uint64_t node_id;
    struct holder_time time; /* of the heartbeat; all zero: there was none */
    uint64_t asked_us;
    uint64_t revision;
};

/* False: the numbers are not those of the client's tickets, so it has to list them. */
bool holders_prove(struct world *w, const struct holder_proof *p, const struct lock_proof *numbers);

/* is_whole: the page has all tickets of the node. */
void holders_listed(struct world *w, const struct holder_proof *p, const struct service_locks *page,
                    bool is_whole);

#endif
