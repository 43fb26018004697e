/*
 * holdings.h - the names that a keeper remembers, with their processes.
 *
 *     KEPT     registered, as far as is known    -> LOST when the lease has ended
 *     LOST     to be registered again            -> KEPT, or forgotten if it is not free
 *     ENDED    to be removed: its process ended  -> forgotten
 *     UNSURE   the outcome of a request is not known: removed with its process, and not registered
 *              again
 *
 * Invariants
 *   1. A thread takes a name before it sends a request about it, and gives it back in its new
 *      state. So the state is that of the last request, and other threads wait for the name.
 *   2. A name that is taken while the lease ends is LOST, not KEPT, when it is given back. If the
 *      process that has it then has ended meanwhile, it is ENDED.
 *
 * Threads: any number. Memory: 128 KiB, and 120 bytes and the name for each name; nothing until the
 * first one is taken.
 */
#ifndef CALLSIGN_CLIENT_HOLDINGS_H
#define CALLSIGN_CLIENT_HOLDINGS_H

#include <pthread.h>
#include <stdbool.h>
#include <stdint.h>

#include "base/list.h"

enum holding_state {
    HOLDING_FORGOTTEN,
    HOLDING_KEPT,
    HOLDING_LOST,
    HOLDING_ENDED,
    HOLDING_UNSURE,
    HOLDING_STATES_N,
};

/* One name. The thread that has taken it may read all members. */
struct holding {
    struct list by_name;
    struct list by_process; /* in no list before its process is known */
    struct list by_state;   /* link in holdings.states or holdings.taken */
    uint64_t env_id;
    uint64_t process_id;
    enum holding_state state; /* does not change while the name is taken */
    bool taken;
    /* The next members record what has happened since the name was taken. */
    uint64_t next_id;       /* the process that may get the name; otherwise process_id */
    bool ended, next_ended; /* process_id has ended, next_id has ended */
    uint64_t losses;        /* holdings.losses when the name was taken */
    char name[];
};

struct holdings {
    pthread_mutex_t lock;
    pthread_cond_t given; /* signalled when a name is given back */
    struct list *names;   /* hash buckets by name, then by process; NULL until first use */
    struct list states[HOLDING_STATES_N];
    struct list taken;
    uint64_t losses; /* how many leases have ended */
    unsigned ending; /* calls between holdings_end() and holdings_finish_end() */
};

void holdings_init(struct holdings *h);
/* Frees all names. Threads must have given back the names that they took. */
void holdings_fini(struct holdings *h);

/* Takes a name, which may be a new one with the state FORGOTTEN. Waits while another thread has it.
 * Returns NULL if out of memory. */
struct holding *holdings_take(struct holdings *h, uint64_t env_id, const char *name);

/* Takes the first name with that state that no thread has. Returns NULL if there is none. For
 * ENDED, it also returns NULL between holdings_end() and holdings_finish_end(). */
struct holding *holdings_take_next(struct holdings *h, enum holding_state state);

/* Records that a request in progress may register the taken name for this process. */
void holdings_offer(struct holdings *h, struct holding *i, uint64_t process_id);

/* Gives a name back in a new state (invariant 2), with the process that has it now: process_id or
 * next_id. FORGOTTEN frees it. */
void holdings_give(struct holdings *h, struct holding *i, uint64_t process_id,
                   enum holding_state state);

/* Marks all KEPT names as LOST, because the lease has ended. */
void holdings_lose(struct holdings *h);

/* Marks the names of the process as ENDED. Until holdings_finish_end(), ENDED names are taken only
 * by holdings_take_ended(), so that its caller can count them. */
void holdings_end(struct holdings *h, uint64_t process_id);
void holdings_finish_end(struct holdings *h);

/* Takes an ENDED name of the process. Waits for names that other threads have. Returns NULL if
 * there is none left. */
struct holding *holdings_take_ended(struct holdings *h, uint64_t process_id);

#endif
