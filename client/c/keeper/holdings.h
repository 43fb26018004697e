/*
 * holdings.h - the names that a keeper remembers, with their processes.
 *
 *     KEPT     registered, as far as is known    -> LOST when the lease has ended
 *     LOST     to be registered again            -> KEPT, or forgotten if it is not free
 *     ENDED    to be removed: its process ended  -> forgotten
 *     UNSURE   the outcome of a request is not known: removed with its process, and not registered
 *              again
 *
 * If another program may have changed the names, each one is checked. It is LOST in the first three
 * of these states too, when the lease has ended:
 *
 *     DOUBTED   was KEPT; to be looked up           -> CHECKING
 *     CHECKING  a lookup is in progress             -> KEPT, MISSING, or DOUBTED after a failure
 *     MISSING   its process does not have it        -> GONE if the lease was not the reason
 *     GONE      to be reported                      -> forgotten
 *
 * Invariants
 *   1. A thread takes a name before it sends a request about it, and gives it back in its new
 *      state. So the state is that of the last request, and other threads wait for the name.
 *   2. A name that is taken while the lease ends is LOST, not KEPT, when it is given back. If the
 *      process that has it then has ended meanwhile, it is ENDED.
 *   3. A lookup takes no name, so no call waits for it. It decides only about names that no thread
 *      has taken since it began. A name that is taken when doubts arise is DOUBTED afterwards.
 *
 * Threads: any number. Memory: 128 KiB, and 150 bytes and the name for each name; nothing until the
 * first one is taken.
 */
#ifndef CALLSIGN_CLIENT_HOLDINGS_H
#define CALLSIGN_CLIENT_HOLDINGS_H

#include <pthread.h>
#include <stdbool.h>
#include <stdint.h>

#include "base/list.h"
#include "client/callsign.h"

enum { HOLDINGS_CHECK_BYTES = 32768 }; /* the limit of the replicas for the names of a lookup */

enum holding_state {
    HOLDING_FORGOTTEN,
    HOLDING_KEPT,
    HOLDING_LOST,
    HOLDING_ENDED,
    HOLDING_UNSURE,
    HOLDING_DOUBTED,
    HOLDING_CHECKING,
    HOLDING_MISSING,
    HOLDING_GONE,
    HOLDING_STATES_N,
};

/* The entry of another process. */
struct holding_rival {
    uint64_t node_id;
    uint64_t process_id;
    uint64_t revision; /* 0: the name was free */
};

/* One name. The thread that has taken it may read all members. */
struct holding {
    struct list by_name;
    struct list by_process; /* in no list before its process is known */
    struct list by_state;   /* link in holdings.states or holdings.taken */
    uint64_t env_id;
    uint64_t process_id;
    enum holding_state state;   /* does not change while the name is taken */
    struct holding_rival rival; /* MISSING and GONE: what the lookup has found */
    bool taken;
    /* The next members record what has happened since the name was taken. */
    uint64_t next_id;       /* the process that may get the name; otherwise process_id */
    bool ended, next_ended; /* process_id has ended, next_id has ended */
    uint64_t losses;        /* holdings.losses when the name was taken */
    uint64_t doubts;        /* holdings.doubts when the name was taken */
    char name[];
};

struct holdings {
    pthread_mutex_t lock;
    pthread_cond_t given; /* signalled when a name is given back */
    struct list *names;   /* hash buckets by name, then by process; NULL until first use */
    struct list states[HOLDING_STATES_N];
    struct list taken;
    uint64_t losses; /* how many leases have ended */
    uint64_t doubts; /* calls of holdings_doubt() */
    unsigned ending; /* calls between holdings_end() and holdings_finish_end() */
};

/* Copies of the names for one lookup. */
struct holdings_check {
    uint64_t env_id;
    size_t count;
    const char *names[CALLSIGN_BATCH_MAX]; /* they point into `text` */
    char text[HOLDINGS_CHECK_BYTES];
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

/* Marks all KEPT names, and those that are being checked, as LOST, because the lease has ended. */
void holdings_lose(struct holdings *h);

/* Marks all KEPT names as DOUBTED. Not during a check. */
void holdings_doubt(struct holdings *h);

/* Marks the first DOUBTED names of one environment as CHECKING, and copies them. Returns false if
 * there is none. Otherwise call holdings_end_check(). One check runs at a time. */
bool holdings_begin_check(struct holdings *h, struct holdings_check *ret_check);
/* Records an entry that the lookup has found. `node_id` is that of the keeper. */
void holdings_note_entry(struct holdings *h, uint64_t node_id, const struct callsign_entry *entry);
/* Gives the remaining names of the check their next state: MISSING, or DOUBTED if it has failed. */
void holdings_end_check(struct holdings *h, enum holding_state state);

bool holdings_have_missing(struct holdings *h);
/* Marks all MISSING names as GONE, because the lease has outlasted their lookup. */
void holdings_confirm_missing(struct holdings *h);

/* Marks the names of the process as ENDED. Until holdings_finish_end(), ENDED names are taken only
 * by holdings_take_ended(), so that its caller can count them. */
void holdings_end(struct holdings *h, uint64_t process_id);
void holdings_finish_end(struct holdings *h);

/* Takes an ENDED name of the process. Waits for names that other threads have. Returns NULL if
 * there is none left. */
struct holding *holdings_take_ended(struct holdings *h, uint64_t process_id);

#endif
