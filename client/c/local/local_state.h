/*
 * local_state.h - shared by the files of local mode: the registry, its lock, and the conversion of
 * commands and answers.
 *
 * Invariants
 *   1. All members are read and written with the lock held. local_lock() takes it, and ends expired
 *      leases and claims.
 *   2. A command is applied only if there is memory for it (local_heap.h).
 */
#ifndef CALLSIGN_CLIENT_LOCAL_LOCAL_STATE_H
#define CALLSIGN_CLIENT_LOCAL_LOCAL_STATE_H

#include <pthread.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>

#include "base/err.h"
#include "base/list.h"
#include "client/c/local/local_heap.h"
#include "client/callsign.h"
#include "raft_fsm/commands/command.h"
#include "raft_fsm/registry/registry.h"
#include "raft_fsm/state/history.h"

struct local_lease;

struct local {
    struct local_heap heap; /* memory of the next three members */
    struct registry *registry;
    struct history *history;
    struct local_lease *leases; /* list of the leases that have not expired */
    struct list waiters;        /* calls that wait for a claim */
    pthread_mutex_t lock;
    pthread_cond_t wake;       /* something changed; for transport_wait() */
    atomic_uint_fast64_t seen; /* the last revision that was returned; any thread may read it */
    uint64_t expires_ms;       /* earliest possible expiry of a lease or claim, or UINT64_MAX */
};

void local_lock(struct local *l);
void local_unlock(struct local *l);

/* --- With the lock held --------------------------------------------------------- */

/* Fills in the response, with an error or, if `err` is ERR_OK, with its result. Unlocks. */
enum callsign_result local_end(struct local *l, struct callsign_answer *a, enum err err);

/* Waits for `wake`, until until_ms at most, or until a lease or claim expires. */
void local_wait(struct local *l, uint64_t until_ms);

/* Applies a command. If out of memory, changes nothing and returns ERR_SYSTEM. */
struct verdict local_apply(struct local *l, const struct command *c);

bool local_find(const struct local *l, uint64_t env_id, const char *name, struct owner *ret_owner);
/* Returns false if the node never had a lease, and has no names. */
bool local_find_node(struct local *l, uint64_t node_id, struct callsign_node_info *ret_info);
void local_copy_entry(const struct entry *from, struct callsign_entry *ret_entry);
/* Sets the entry of the response. */
void local_show(struct callsign_answer *a, uint64_t env_id, const char *name,
                const struct owner *owner);

/* Position in the changes: after revision `after` and the next `seen` changes. */
struct local_place {
    uint64_t after;
    unsigned seen;
};

/* Returns false to end the walk. `c` is valid only during the call. */
typedef bool (*local_change_cb)(void *data, const struct history_change *c);

/* Visits the changes after the position, and moves it. Returns false if some of them are no longer
 * stored. */
bool local_walk_changes(struct local *l, struct local_place *place, local_change_cb visit,
                        void *data);

/* End the leases and claims that have expired at `now`. */
void local_node_expire(struct local *l, uint64_t now);
void local_claim_expire(struct local *l, uint64_t now);
/* Notes that a lease or claim expires at end_ms. Returns false if it has expired at `now`. */
bool local_lasts(struct local *l, uint64_t end_ms, uint64_t now);
/* Makes the command valid only for that incarnation. Does nothing if `incarnation` is 0. */
void local_name_incarnation(struct command *c, uint64_t incarnation);

#endif
