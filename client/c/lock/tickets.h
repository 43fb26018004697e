/*
 * tickets.h - the tickets of one node, as its client knows them: docs/internals/clients.md, without
 * requests and threads.
 *
 *     UNSENT   to be acquired                           -> SENT (tickets_take_acquire)
 *     SENT     the acquire may have arrived             -> UNSENT, WAITING, GRANTED, REFUSED
 *     WAITING  in the queue of the name                 -> GRANTED (tickets_learn)
 *     GRANTED  held, but its work has not begun         -> HELD (tickets_begin)
 *     HELD     its work may run until the deadline      -> LOST
 *     LOST     its work has to stop; final
 *     REFUSED  final
 *
 * A ticket that the cluster loses before it is HELD becomes UNSENT, with another process id.
 *
 * Invariants
 *   1. Only a proof extends a deadline. A HELD ticket is LOST a tenth of the TTL before it, or
 *      sooner after tickets_note_jump(). At that time, a LOST ticket also stops counting as
 *      awaited (`is_awaited`), and never becomes so again.
 *   2. A ticket that may exist in the cluster is released when it is no longer needed. A HELD or
 *      LOST ticket is needed until tickets_remove(), because the next grant waits for its work.
 *   3. A process id is used once. So a late response finds no ticket.
 *   4. Process ids count up from a random one. A ticket outside of that range belongs to another
 *      program, and is never released.
 *   5. Unless `has_foreign` or `needs_all` is set, each ticket of the cluster that has not changed
 *      since `cursor` is in the record of a ticket or a release. So after a list of the changes,
 *      no unknown ticket can stand in for a missing one.
 *
 * Threads: one at a time. Memory: tickets belong to the caller; 16 bytes for each, and a copy of
 * the name for each release that is not answered yet.
 */
#ifndef CALLSIGN_CLIENT_TICKETS_H
#define CALLSIGN_CLIENT_TICKETS_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/list.h"
#include "client/c/keeper/lease.h"
#include "client/c/lock/lock_call.h"
#include "client/callsign.h"

enum {
    TICKETS_JUMP_MIN_MS = 1000, /* smaller jumps of the wall clock are ignored */
    /* What a jump leaves for a proof. It may be a correction of the clock during an election. */
    TICKETS_JUMP_GRACE_MS = 3000,
};

enum ticket_state {
    TICKET_UNSENT,
    TICKET_SENT,
    TICKET_WAITING,
    TICKET_GRANTED,
    TICKET_HELD,
    TICKET_LOST,
    TICKET_REFUSED,
};

/* What the cluster has reported about a ticket. The stages only advance. */
struct ticket_sighting {
    enum { TICKET_UNSEEN, TICKET_SEEN_WAITING, TICKET_SEEN_HELD, TICKET_SEEN_LOST } stage;
    uint64_t token;
};

struct ticket_record {
    struct ticket_sighting latest;
    struct ticket_sighting counted; /* as the current list sees it; a poll may know more */
};

struct ticket {
    /* Set by the caller. `name` is borrowed; `process_id` is chosen here. */
    struct lock_call_item item;
    bool is_single; /* if lost before its work, the ticket is refused and not acquired again */

    enum ticket_state state;
    enum ticket_state listed; /* state when the list began; UNSENT: not expected in the list */
    bool was_answered;        /* the cluster has responded to an acquire */
    bool may_have_arrived;    /* an earlier attempt of this acquire may have arrived */
    uint64_t token;
    struct ticket_record record;
    uint64_t deadline_ms;
    uint64_t stop_ms;        /* when its work is told to stop */
    enum callsign_loss loss; /* why the ticket is LOST */
    bool is_awaited;         /* LOST, but the next grant waits for its release until the deadline */
    uint64_t revision;       /* the cluster's revision before the acquire */
    struct callsign_answer *refusal; /* why the ticket is REFUSED; NULL if out of memory */
    struct list link;                /* in `all` */
    struct list queue;               /* in `acquires`, `paused` or `waiters` */
    struct ticket *next;             /* in its bucket */
};

/* A release that is not answered yet. Freed with free(). */
struct tickets_release {
    struct list link;
    struct lock_call_item item;
    struct ticket_record record;
    void *waiter; /* for the caller */
    char name[];
};

/* What a client has seen of the history of the cluster. */
struct tickets_past {
    uint64_t revision; /* the revision in the last response about the lease, or 0 */
    /* No work begins before this time, because a restored or rebuilt cluster may have forgotten
     * holders that still run. */
    uint64_t quiet_ms;
};

/* Called when a ticket is first answered, when it may be able to begin, and when it is LOST or
 * REFUSED. */
typedef void (*tickets_news_cb)(void *data, struct ticket *t);

struct tickets {
    uint32_t asked_ttl_ms;
    uint32_t ttl_ms; /* of the last heartbeat; at most asked_ttl_ms */
    tickets_news_cb on_news;
    void *data;

    struct list all;
    struct ticket **buckets; /* hash table by process id; omits REFUSED tickets */
    size_t buckets_count, count;
    uint64_t base_id, last_id; /* the process ids after base_id, up to last_id, were used */
    bool has_foreign;          /* the node may have tickets of another program */
    bool lists_foreign;        /* one was reported since the last list began */

    bool has_cursor;
    uint64_t cursor;    /* all changes up to this `after` are applied */
    uint64_t histories; /* how often cursors have become invalid */
    bool needs_all;     /* a list of the changes cannot prove the tickets */
    unsigned doubts;    /* successive lists of changes that releases have left undecided */

    struct list acquires; /* tickets whose acquire is to be sent */
    struct list paused;   /* tickets of claimed names, acquired again at resume_ms */
    struct list waiters;  /* the WAITING tickets */
    struct list releases;
    uint64_t resume_ms;

    /* When the lease ends according to the last successful heartbeat, or 0 without a lease. */
    uint64_t lease_end_ms;
    uint64_t incarnation; /* the incarnation of the lease, or 0 */
    uint64_t leases;      /* number of leases that have ended */
    struct tickets_past past;
    uint64_t jumped_ms;   /* when the last jump of the wall clock was noticed, or 0 */
    uint64_t due_ms;      /* when tickets_tick() must be called next */
    bool needs_list;      /* the last heartbeat did not prove the tickets */
    bool needs_heartbeat; /* a proof is needed now; the caller resets it */
};

void tickets_init(struct tickets *s, uint32_t ttl_ms, tickets_news_cb on_news, void *data);
/* No ticket may be left. */
void tickets_fini(struct tickets *s);

/* Queues the acquire. Returns false if out of memory. */
bool tickets_add(struct tickets *s, struct ticket *t);
/* Forgets the ticket, and returns its queued release. Returns NULL if no release is needed, or if
 * out of memory. In the second case the ticket is released when the next list shows it. */
struct tickets_release *tickets_remove(struct tickets *s, struct ticket *t);
/* Whether the cluster may have the ticket. */
bool tickets_may_exist(const struct ticket *t);
/* Whether the cluster is known to grant the name to no other ticket, until `stop_ms`. */
bool tickets_is_exclusive(const struct ticket *t);
/* Whether this client has made the ticket with that process id. */
bool tickets_is_own(const struct tickets *s, uint64_t process_id);

/* Makes a GRANTED ticket HELD, if its work may begin now. */
bool tickets_begin(struct tickets *s, struct ticket *t, uint64_t now_ms);
/* Marks HELD tickets whose work has to stop as LOST, queues the acquires in `paused` if they are
 * due, and reports GRANTED tickets again. Call it at `due_ms`. */
void tickets_tick(struct tickets *s, uint64_t now_ms);
/* Records that the wall clock has jumped ahead, so the machine may have been paused for that long.
 * Until a new heartbeat proves them, HELD tickets have that much less time, and no work begins. */
void tickets_note_jump(struct tickets *s, uint64_t jump_ms, uint64_t now_ms);

/* Returns the next ticket to acquire, and marks it as SENT. Returns NULL if there is none, or if
 * the node has no lease. */
struct ticket *tickets_take_acquire(struct tickets *s);
/* Queues an acquire that was not answered, ahead of the others. */
void tickets_repeat(struct tickets *s, uint64_t process_id, bool may_have_arrived);
/* Takes the result of an acquire, or a ticket from a long poll. */
void tickets_learn(struct tickets *s, const struct lock_call_report *r, uint64_t now_ms);

/* Records that a request about the lease has succeeded. `beat->tally` is zero unless it was a
 * heartbeat. */
void tickets_renew(struct tickets *s, const struct lease_beat *beat, uint64_t now_ms);
/* Records that the lease has ended, and all tickets with it. */
void tickets_lose_lease(struct tickets *s);
/* Records that the client has moved to another cluster, in which nothing is proved yet. */
void tickets_note_move(struct tickets *s, uint64_t now_ms);

/* These functions process a list of all tickets. No acquire may be answered meanwhile.
 * tickets_begin_list() returns the deadline that the list proves. Call tickets_end_list() only if
 * the list was complete. */
uint64_t tickets_begin_list(struct tickets *s);
void tickets_prove(struct tickets *s, const struct lock_call_report *r, uint64_t deadline_ms,
                   uint64_t now_ms);
void tickets_end_list(struct tickets *s);

/* These functions process a list of the changes since `cursor`, with tickets_prove() for each
 * ticket in it. No acquire may be answered meanwhile, and no release may be in flight.
 * tickets_end_changes() proves all tickets if `tally` matches the record, and otherwise asks for
 * another list. `tally` is NULL if the replica has sent none. */
bool tickets_may_list_changes(const struct tickets *s);
uint64_t tickets_begin_changes(struct tickets *s);
void tickets_end_changes(struct tickets *s, const struct lease_tally *tally, uint64_t deadline_ms,
                         uint64_t now_ms);
/* Records that all changes up to `cursor` are applied. `histories` is from before the request. */
void tickets_advance(struct tickets *s, uint64_t cursor, uint64_t histories);

/* Refuses all tickets whose work has not begun. */
void tickets_refuse_all(struct tickets *s, const struct callsign_answer *why);
/* Marks all HELD tickets as LOST, because the keeper stops. */
void tickets_lose_all(struct tickets *s);

#endif
