/*
 * keeper.h - a keeper, shared by its thread (callsign_keeper.c) and the requests about its names
 * (callsign_keeper_names.c) and locks (callsign_keeper_locks.c).
 *
 * Threads: members are used by the keeper's thread, except `holdings`, `locker`, those that
 * are atomic, and those after `lock`, which it protects.
 */
#ifndef CALLSIGN_CLIENT_KEEPER_H
#define CALLSIGN_CLIENT_KEEPER_H

#include <pthread.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "client/c/call.h"
#include "client/c/keeper/holdings.h"
#include "client/c/keeper/lease.h"
#include "client/c/trouble.h"

struct locker;

enum { KEEPER_HEARTBEATS_N = 3 }; /* heartbeats per lease TTL, without locks */

enum keeper_phase {
    KEEPER_HELD,
    KEEPER_LOST,
    KEEPER_RETURNING,
    KEEPER_REPLACED,
};

/* Callbacks and settings from the code that starts a keeper. */
struct keeper_owner {
    callsign_node_cb on_event;
    /* Called after each heartbeat that was answered, with a handle for short requests. The
     * heartbeat counts only if it returns true. NULL: each one counts. */
    bool (*on_heartbeat)(void *data, struct callsign *c);
    void *data;
    unsigned heartbeats;    /* heartbeats per lease TTL, until it uses locks */
    bool expires_early;     /* EXPIRED comes when a tenth of the lease is left */
    bool checks_other_runs; /* other runs of the program may have locks with this node id */
    struct cancel *cancel;  /* ends the requests of the thread; may be NULL */
    /* Gets the cause when heartbeats fail, and NULL when one has succeeded. Without this callback,
     * the keeper reports both itself. */
    void (*on_health)(void *data, const struct callsign_answer *failure);
    /* As on_answer of a locker. May be NULL. */
    void (*on_lock_answer)(void *data, const struct callsign_answer *a);
};

struct callsign_keeper {
    struct callsign *c;        /* for calls of the program */
    struct callsign steady;    /* a copy of `c` that callsign_cancel() does not affect */
    struct callsign hurried;   /* `steady`, with the timeout of a heartbeat */
    struct callsign_node node; /* `incarnation`: 0 or CALLSIGN_INCARNATION_NEW */
    void *texts;               /* copies that `node` points to */
    struct keeper_owner owner;
    struct callsign_answer answer;
    struct trouble trouble;

    enum keeper_phase phase;
    bool silent, expired, refused; /* these events were reported */
    uint64_t renewed_ms;           /* send time of the last successful heartbeat */
    uint64_t asked_ms;             /* send time of the last heartbeat */
    uint64_t answered_ms;          /* when the last successful heartbeat was answered */
    uint64_t alone_ms; /* since when another run with tickets has renewed nothing, or 0 */
    uint64_t send_ms;  /* when the next heartbeat is due; UINT64_MAX: never */
    /* When the next request about names is due. UINT64_MAX means after the next heartbeat. */
    uint64_t tend_ms;
    size_t together;        /* how many lost names the next request registers */
    uint64_t revision;      /* the registry's revision in the last response about the lease */
    bool rolled_back;       /* names were removed without LOST, and RESTORED is due */
    bool expects_names;     /* the next lost names are probably still registered */
    uint64_t names_changed; /* as in the last response about the lease (struct lease_beat) */

    /* The request that begins an incarnation, until its outcome is known. */
    char key[CHANNEL_KEY_MAX]; /* its Idempotency-Key, or "" if there is no such request */
    uint64_t begun_ms;         /* when it was sent first */

    /* Attributes with host and pid. `node` points to them once the cluster has accepted them. */
    struct lease_origin origin;
    atomic_bool needs_origin;
    uint64_t lease_revision; /* at which the keeper last took its lease */

    struct holdings holdings;
    struct locker *locker;
    struct switch_listener listener; /* that of the locker */
    unsigned asked_switches; /* cluster_switch_count() before the last request about the lease */
    atomic_uint renewed_switches;     /* cluster_switch_count() before the last successful one */
    atomic_uint_fast64_t end_ms;      /* the lease lasts at least until then; 0: it was lost */
    atomic_uint_fast64_t incarnation; /* the current incarnation, or 0 */
    _Atomic(uint32_t) ttl_ms;         /* node.ttl_ms, or less if the lease was shortened */
    atomic_uint heartbeats;           /* heartbeats per `ttl_ms` */

    pthread_t thread;
    pthread_mutex_t lock;
    pthread_cond_t wake;
    bool stopping;
    bool beat_now; /* the next heartbeat is due now */
};

/* Starts a keeper like callsign_keeper_start(). *ret_answer gets the response to the request for
 * the lease. */
enum callsign_result keeper_start(struct callsign *c, const struct callsign_node *node,
                                  const struct keeper_owner *owner,
                                  struct callsign_keeper **ret_keeper,
                                  struct callsign_answer *ret_answer);

/* As callsign_keeper_stop(), but sends no releases: the caller removes the node. */
void keeper_abandon(struct callsign_keeper *k);

/* Returns the TTL that the last heartbeat has confirmed. Any thread may call it. */
uint32_t keeper_ttl_ms(const struct callsign_keeper *k);

/* The next heartbeat is sent immediately. Any thread may call it. */
void keeper_hurry(struct callsign_keeper *k);
/* Calls keeper_hurry() if the response says that there is no lease. Any thread may call it. */
void keeper_note(struct callsign_keeper *k, const struct callsign_answer *a);

enum keeper_progress {
    KEEPER_NOTHING, /* no name is left */
    KEEPER_MORE,
    KEEPER_FAILED, /* the request has to be repeated later */
    KEEPER_TAKEN,  /* the name in k->answer is forgotten; there may be more */
};

/* Registers some of the lost names that are still free. */
enum keeper_progress keeper_register_lost(struct callsign_keeper *k);

/* Removes a name whose process has ended. */
enum keeper_progress keeper_remove_ended(struct callsign_keeper *k);

/* Looks up some of the names that another program may have changed. The request ends before the
 * next heartbeat is due. */
enum keeper_progress keeper_check_doubted(struct callsign_keeper *k);

/* Forgets a name that another program has replaced or removed, and describes it in *ret_answer.
 * Returns false if there is none. */
bool keeper_forget_gone(struct callsign_keeper *k, struct callsign_answer *ret_answer);

/* Makes the locker of a new keeper. Returns NULL if out of memory. */
struct locker *keeper_new_locker(struct callsign_keeper *k);

/* Adds the host and the process to the attributes of the node, once it uses locks. */
void keeper_add_origin(struct callsign_keeper *k);

/* Called after the first lease was taken. Ends an earlier run of the node if that has tickets. The
 * result is in k->answer. */
void keeper_end_earlier_run(struct callsign_keeper *k);

/* Called before each heartbeat. Ends another run that has tickets and has stopped renewing the
 * lease. Returns true if the lease may have ended with it. */
bool keeper_end_crashed_run(struct callsign_keeper *k);

/* Revokes the lease of a stopped keeper, unless that would release a lock of another run. */
enum callsign_result keeper_revoke(struct callsign_keeper *k, uint64_t *ret_removed,
                                   struct callsign_answer *a);

#endif
