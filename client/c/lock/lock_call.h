/*
 * lock_call.h - the requests about locks (docs/api/locks.md).
 *
 * Threads: any number may share the handle. Memory: a batch has its items as JSON.
 */
#ifndef CALLSIGN_CLIENT_LOCK_CALL_H
#define CALLSIGN_CLIENT_LOCK_CALL_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "client/c/keeper/lease.h"
#include "client/c/text.h"
#include "client/callsign.h"

enum { LOCK_CALL_ITEMS_MAX = 128 };

/* Never reaches the program; see struct locker_owner. */
#define LOCK_CALL_DRAINED "host_drained"

enum lock_call_state {
    LOCK_CALL_WAITING,
    LOCK_CALL_HELD,
    LOCK_CALL_LOST,
    LOCK_CALL_REFUSED, /* the acquire was refused */
    LOCK_CALL_OTHER,   /* a state that this version does not know */
};

/* What the cluster says about a ticket. Valid during the callback. */
struct lock_call_report {
    enum lock_call_state state;
    uint64_t process_id;
    uint64_t token;
    uint64_t incarnation;                  /* set only by lock_call_list() */
    uint64_t env_id;                       /* set only by lock_call_list() */
    const char *name;                      /* set only by lock_call_list(); otherwise NULL */
    const struct callsign_answer *refusal; /* with LOCK_CALL_REFUSED */
    bool is_drained; /* a drain keeps the acquire from a free lock; only by lock_call_send() */
};

typedef void (*lock_call_report_cb)(void *data, const struct lock_call_report *report);

struct lock_call_item {
    uint64_t env_id;
    const char *name;
    uint64_t process_id;
    uint64_t incarnation; /* a release must name the same incarnation as its acquire */
    bool is_try;
};

/* The items of one request. */
struct lock_call_batch {
    uint64_t node_id;
    uint64_t incarnation; /* 0: any */
    struct text_buf releases, acquires;
    size_t releases_count, acquires_count;
    uint64_t process_ids[LOCK_CALL_ITEMS_MAX]; /* the process id of each acquire */
};

void lock_call_init(struct lock_call_batch *b, uint64_t node_id, uint64_t incarnation);
void lock_call_fini(struct lock_call_batch *b);

/* These functions copy the item into the batch. The batch must have the same incarnation as the
 * item, and fewer than LOCK_CALL_ITEMS_MAX items. */
void lock_call_add_release(struct lock_call_batch *b, const struct lock_call_item *item);
void lock_call_add_acquire(struct lock_call_batch *b, const struct lock_call_item *item);

/* With DONE, `report` has got the result of each acquire.
 * DONE NOT_FOUND INVALID REFUSED UNAVAILABLE UNKNOWN FAILED */
enum callsign_result lock_call_send(struct callsign *c, const struct lock_call_batch *b,
                                    lock_call_report_cb report, void *data,
                                    struct callsign_answer *ret_answer);

/* A position in the tickets of a node. */
struct lock_call_page {
    uint64_t node_id;
    uint64_t incarnation; /* 0: any */
    uint32_t wait_ms;     /* how long to wait for a change; 0: no wait */
    bool has_after;
    uint64_t after;
    bool more;      /* after the call: there is another page */
    bool has_tally; /* after the call; only a last page has one */
    struct lease_tally tally;
};

/* With DONE, `report` has got each ticket of the page, and *page is the next one. NOT_FOUND,
 * REFUSED: the lease has ended. INVALID UNAVAILABLE FAILED */
enum callsign_result lock_call_list(struct callsign *c, struct lock_call_page *page,
                                    lock_call_report_cb report, void *data,
                                    struct callsign_answer *ret_answer);

/* Whether the response says that the node has no lease, or not in this incarnation. */
bool lock_call_lacks_lease(const struct callsign_answer *a);

#endif
