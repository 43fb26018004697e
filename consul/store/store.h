/*
 * store.h - what all tasks share, and their access to the replicas.
 *
 * A task calls the replicas between store_enter() and store_leave(), which limit the number of
 * concurrent calls, and so of connections. Tasks marked `vital`, such as renewals of leases, have a
 * limit of their own, so that they do not queue behind other calls.
 *
 * Threads: any. Memory: the gateway owns all that the store points to.
 */
#ifndef CALLSIGN_CONSUL_STORE_H
#define CALLSIGN_CONSUL_STORE_H

#include <pthread.h>
#include <stdatomic.h>

#include "base/list.h"
#include "client/callsign.h"

enum { STORE_KEY_BUCKETS = 1024, STORE_CHECK_MS = 2000 };

struct task;

/* A semaphore whose timeout does not depend on the wall clock. */
struct store_gate {
    pthread_mutex_t lock;
    pthread_cond_t opened;
    unsigned vacant;
};

/* A task's place in the queue for a key. The first task in that queue "has the turn". */
struct store_turn {
    struct list link;
    const char *key;
    pthread_cond_t granted;
};

/* The turns whose keys have one hash, in the order of their arrival. */
struct store_bucket {
    pthread_mutex_t lock;
    struct list turns;
};

struct store {
    struct callsign *client;
    uint64_t env_id;
    const char *node_name;
    const char *datacenter;
    struct cache *pairs;
    struct cache *sessions;
    struct records *records;
    struct changes *changes;
    struct convoy *convoy;
    _Atomic uint64_t revision; /* of the last result */
    atomic_uint switches;      /* how often the client has moved to another cluster */
    atomic_bool has_revision;  /* the cluster is known not to be new */
    atomic_bool is_ready;      /* the last store_check_cluster() has succeeded */

    struct store_gate calls;
    struct store_gate vital_calls;
    struct store_gate stale_calls; /* separate, because an outage fills the other gates */
    struct store_bucket keys[STORE_KEY_BUCKETS];
};

/* Initializes the gates. */
void store_init(struct store *s);

/* Notes the revision of a result, such as that of a write, for later stale reads. */
void store_note_revision(struct store *s, uint64_t revision);

/* Waits until the task may call the replicas. Returns the timeout for that call in milliseconds,
 * or 0 if the task has failed. */
uint32_t store_enter(struct task *t);

/* Ends the call. Returns true for DONE and NOT_FOUND; other results fail the task. `answer` is NULL
 * if the caller handles the result. */
bool store_leave(struct task *t, const struct callsign_answer *answer);

/* A mutex for each key, within this gateway, so that its writers cause no conflicts for each other.
 * It has nothing to do with the locks of clients. Fails at the deadline of the task. */
bool store_lock_key(struct task *t, const char *key, struct store_turn *ret_turn);
void store_unlock_key(struct task *t, struct store_turn *turn);

/* Fail the task. The message is "No cluster leader" only if a replica has said so. Both return
 * false. */
bool store_fail(struct task *t, const struct callsign_answer *answer);
bool store_time_out(struct task *t);

/* Tests that a majority responds and accepts the token, and reports the result to the operator.
 * Call it every STORE_CHECK_MS, so that an idle gateway notices a fault too. */
void store_check_cluster(struct store *s);

/* Waits for a condition of thread_cond_init(). Returns false if `until_ms` had passed already. */
bool store_wait(pthread_cond_t *cond, pthread_mutex_t *lock, uint64_t until_ms);

/* A random number from 2^62 to 2^63-1, far from the node ids that people choose. */
uint64_t store_random_id(void);

#endif
