/*
 * move_judge.h - decides the state of a move from the facts. It sends and prints nothing.
 *
 *   PLANNED -> STOPPING -> GRANTED -> AWAITS_* -> WORKED, ALIVE, NOT_DUE, ENDED, UNREADABLE,
 *                 |                      |        UNRECORDED or NOT_AWAITED
 *                 v                      v                       |
 *       MISSED, PAUSED or VACANT       FAILED <------------------+
 *
 *   PLANNED -> STOPPING    move_request()
 *   from STOPPING          move_judge_grant()
 *   from GRANTED, AWAITS_* move_judge_start(); to NOT_AWAITED: move_await_start()
 *   a success -> FAILED    move_judge_find_late_failure()
 *
 * Threads: any. Memory: the caller's.
 */
#ifndef CALLSIGN_COMMAND_SINGLETONS_MOVE_JUDGE_H
#define CALLSIGN_COMMAND_SINGLETONS_MOVE_JUDGE_H

#include "command/singletons/move_facts.h"

enum move_state {
    MOVE_PLANNED,  /* the cluster has not accepted a request */
    MOVE_STOPPING, /* the former holder was asked to stop */

    /* The move has ended without a successor. */
    MOVE_MISSED, /* the request had no effect, because the holder had restarted */
    MOVE_PAUSED,
    MOVE_VACANT, /* all standbys have left, or are drained */

    /* The successor has the lock, and the command waits for it. */
    MOVE_GRANTED,
    MOVE_AWAITS_REPORT,
    MOVE_AWAITS_SIGN,      /* of life, the first since the grant */
    MOVE_AWAITS_HEARTBEAT, /* one that follows the time in which a bad start usually ends */

    /* The move has succeeded. Only the first state says that the successor works. */
    MOVE_WORKED,
    MOVE_ALIVE,
    MOVE_NOT_DUE,     /* its next heartbeat is too far away */
    MOVE_ENDED,       /* it has already ended, without a failure or a result */
    MOVE_UNREADABLE,  /* the token cannot read its lease */
    MOVE_UNRECORDED,  /* the cluster does not record its work */
    MOVE_NOT_AWAITED, /* --start-wait 0 */

    MOVE_FAILED, /* the successor */
};

/* The holder that was asked to stop. */
struct move_former {
    uint64_t token;
    uint64_t node_id;
    const char *host;
    bool must_leave_host; /* --from */
    bool has_successor;   /* the cluster has chosen a standby */
};

struct move_evidence {
    const struct move_item *item;
    const struct move_holder *successor; /* read after the item */
    const struct move_lease *lease;      /* the successor's, read last */
    bool is_unchanged;                   /* it is the former holder, which was on the wanted host */
};

/* Returns STOPPING, MISSED, PAUSED, VACANT or GRANTED. */
enum move_state move_judge_grant(const struct move_former *former, const struct move_item *item);
/* Returns one of AWAITS_*, a success other than NOT_AWAITED, or FAILED. */
enum move_state move_judge_start(const struct move_evidence *e);
/* Whether an actor has left the lock to the next node without a failure, as by `ignore`. */
bool move_judge_has_declined(const struct move_evidence *e);
/* Whether the successor itself has said that it is a service, by its lease or its ticket. */
bool move_judge_is_own_service(const struct move_evidence *e);
/* For a move that has succeeded with `token`: returns the holder in `item` that has failed since,
 * or NULL. `is_service` is the result of move_judge_is_own_service(). */
const struct move_holder *move_judge_find_late_failure(const struct move_item *item, uint64_t token,
                                                       bool is_service);
bool move_judge_is_success(enum move_state state);

#endif
