/*
 * locker.h - the locks of one keeper: their tickets (tickets.h), and the threads that serve them.
 * locker.c has the calls of the keeper and the program, and locker_requests.c talks to the cluster.
 *
 *     sender     sends queued acquires and releases together, and lists the tickets for a proof
 *     listener   has the long poll, and asks for a heartbeat between two of them
 *     notifier   watches the deadlines and calls the program, so that it waits for no request
 *
 * They start with the first lock. Until then, a locker only follows the lease.
 *
 * Threads: any; `mutex` protects all members that change. Memory: about 250 bytes and the name for
 * each lock. A locker is freed when it is stopped and its last lock is released.
 */
#ifndef CALLSIGN_CLIENT_LOCKER_H
#define CALLSIGN_CLIENT_LOCKER_H

#include <pthread.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "client/c/call.h"
#include "client/c/cancel.h"
#include "client/c/lock/tickets.h"

/* Heartbeats per lease TTL, before the interval is rounded to that of the polls. A holder must
 * begin to stop before its lease expires, and an election in the cluster should not cause that. */
enum { LOCKER_HEARTBEATS_N = 6 };

/* These are called with the mutex held, and not after locker_close(). */
struct locker_owner {
    void (*hurry)(void *data);   /* asks for a heartbeat now */
    void (*on_used)(void *data); /* called when the cluster has accepted the first ticket */
    /* Gets the response to each request of the locker. If a drain keeps an acquire from a free
     * lock, it also gets DONE with the code LOCK_CALL_DRAINED. May be NULL. */
    void (*on_answer)(void *data, const struct callsign_answer *a);
    void *data;
};

enum { LOCKER_SENDER, LOCKER_LISTENER, LOCKER_NOTIFIER, LOCKER_THREADS_N };

struct locker {
    struct callsign c; /* a handle whose requests `cancel` cancels */
    struct cancel cancel;
    struct locker_owner owner;
    uint64_t node_id;

    pthread_mutex_t mutex;
    pthread_cond_t wakes[LOCKER_THREADS_N];
    pthread_cond_t progress; /* a callback has returned, or the sender has a response */
    pthread_t threads[LOCKER_THREADS_N];
    unsigned threads_count;
    size_t users; /* reference count: the keeper, and each lock */

    struct tickets tickets;
    struct list news;               /* locks for which a callback may be due */
    struct list former;             /* unreleased locks that a former cluster has granted */
    struct callsign_lock *calling;  /* the lock whose callback is running, or NULL */
    uint64_t notifier_ms;           /* when the notifier wakes up next */
    struct list releasing;          /* releases that are being sent */
    struct callsign_answer failure; /* the error of the sender's last request, or DONE */
    struct callsign_answer end;     /* why new locks are refused; DONE: they are accepted */
    struct cancel *long_poll;  /* ends the running poll, if it is too long for a waiter; or NULL */
    uint64_t long_poll_end_ms; /* when the sender ends that poll; UINT64_MAX: never */
    int64_t wall_lead_ms;      /* how far the wall clock was ahead of the lease clock, at most */
    uint64_t renewals;         /* calls of locker_renew() */
    uint32_t poll_delay_ms;    /* see locker_delay_poll() */
    uint64_t first_poll_ms;    /* when that delay ends, or 0 */
    bool is_listing;           /* the sender waits for a list */
    bool is_used;              /* the cluster has accepted a ticket */
    bool needs_poll;           /* an acquire or a late copy of it may create a ticket */
    bool is_closed;            /* tells the notifier to exit */
    bool is_stopped;           /* tells the sender and the listener to exit */
};

/* A call that waits for a release. */
struct locker_waiter {
    pthread_cond_t wake;
    struct tickets_release *release; /* NULL once the release was answered */
    struct callsign_answer *answer;
};

/* How a lock is taken. */
struct locker_options {
    const struct callsign_locking *locking;
    bool is_try;
    bool is_single;             /* as in struct ticket */
    callsign_grant_cb on_grant; /* if NULL, locker_take() waits for the grant */
    struct cancel *cancel;      /* ends the wait; may be NULL */
    uint64_t until_ms;          /* ends the wait; UINT64_MAX: never */
    uint64_t first_ms;          /* deadline of the first acquire, even if after until_ms */
};

/* --- For the keeper ---------------------------------------------------------------------- */

/* Returns NULL if out of memory. */
struct locker *locker_new(const struct callsign *c, const struct callsign_node *node,
                          const struct locker_owner *owner);

/* Reports that a request about the lease has succeeded. */
void locker_renew(struct locker *l, const struct lease_beat *beat);
/* Reports that the lease has ended. `end` is NULL if the keeper will take a new lease, and
 * otherwise the reason why it will not. */
void locker_lose(struct locker *l, const struct callsign_answer *end);

/* Returns the callbacks for cluster_switch_add_listener(). */
struct switch_listener locker_switch_listener(struct locker *l);

/* Whether the listener asks for the heartbeats, so that they use the connection of its polls. The
 * keeper then sends one on its own only after locker_interval_ms(), when a poll is overdue. */
bool locker_alternates(struct locker *l);
uint32_t locker_interval_ms(uint32_t ttl_ms);

struct tickets_past locker_past(struct locker *l);
/* Whether a list or a poll has shown that another program has tickets with this node. */
bool locker_has_foreign(struct locker *l);
/* Like locker_has_foreign(), but returns false while the locker holds locks and waits for none. */
bool locker_minds_foreign(struct locker *l);
/* Lists the tickets of the node with `c`, and releases one batch of its own. The locker must be
 * stopped, and have no work left. Returns whether it has released any. */
bool locker_sweep(struct locker *l, struct callsign *c, uint64_t incarnation);
/* Delays all grants to the program until `until_ms`. */
void locker_keep_quiet(struct locker *l, uint64_t until_ms);
/* Delays the first poll by `delay_ms`, unless a ticket waits. A poll ends only with its connection,
 * so this leaves the connection to the request that follows a short work. */
void locker_delay_poll(struct locker *l, uint32_t delay_ms);
/* During that delay, lists the tickets, so that locker_has_foreign() knows what a poll would have
 * shown. Returns with the response, or at the end of the delay. */
void locker_replace_delayed_poll(struct locker *l);

/* Refuses the locks that wait, marks the held ones as lost, and waits for their callbacks. Returns
 * whether the work of a lock may still run, because it is not released. */
bool locker_close(struct locker *l);
/* After locker_close(): waits until all releases are answered, or one has failed. */
void locker_flush(struct locker *l);
/* After locker_close(): ends the threads. Locks can still be released, which only frees them. */
void locker_stop(struct locker *l);
/* Drops a reference. If a lock was ever requested, call locker_stop() first. NULL-safe. */
void locker_free(struct locker *l);

/* --- For the program --------------------------------------------------------------------- */

/* As callsign_keeper_lock() or, with `on_grant`, callsign_keeper_request_lock(). */
enum callsign_result locker_take(struct locker *l, const struct locker_options *options,
                                 struct callsign_lock **ret_lock, struct callsign_answer *a);

/* As callsign_lock_release(), callsign_lock_left_ms(), callsign_lock_loss() and
 * callsign_lock_token(). */
enum callsign_result locker_release(struct callsign_lock *lock, struct callsign_answer *a);
uint64_t locker_left_ms(const struct callsign_lock *lock);
/* The end of the last lease that was proven for the lock, also after its loss. */
uint64_t locker_deadline_ms(const struct callsign_lock *lock);
enum callsign_loss locker_loss(const struct callsign_lock *lock);
uint64_t locker_token(const struct callsign_lock *lock);
/* As locker_left_ms(), but also for a lost lock for whose release the next grant waits. */
uint64_t locker_exclusive_ms(const struct callsign_lock *lock);

/* --- Between the two files ---------------------------------------------------------------- */

/* The functions of two threads. `data` is the locker. */
void *locker_run_sender(void *data);
void *locker_run_listener(void *data);

/* Wakes the threads that have work after a change of the tickets. The mutex must be held. */
void locker_wake(struct locker *l);

#endif
