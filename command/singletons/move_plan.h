/*
 * move_plan.h - decides what happens to each singleton when a host is emptied, and where it goes.
 * It sends and prints nothing.
 *
 * Threads: any. Memory: the caller's.
 */
#ifndef CALLSIGN_COMMAND_SINGLETONS_MOVE_PLAN_H
#define CALLSIGN_COMMAND_SINGLETONS_MOVE_PLAN_H

#include "command/singletons/move_facts.h"

enum { MOVE_HOSTS_MAX = 1024 }; /* a further host counts as empty */

enum move_verdict {
    MOVE_VERDICT_ABSENT, /* the host does not have the lock */
    MOVE_VERDICT_MOVE,
    MOVE_VERDICT_UNCOVERED, /* a service without a standby that could take it */
    MOVE_VERDICT_STRANDED,  /* a service that is down or moving, and has only this host left */

    /* The lock stays for now, and no request is sent. */
    MOVE_VERDICT_JOB,
    MOVE_VERDICT_HOLD,
    MOVE_VERDICT_STOPPING,
    MOVE_VERDICT_STARTING,
};

struct move_terms {
    const char *from; /* NULL only for move_plan_accepts_host() */
    const char *to;   /* NULL: any other host */
    bool is_drain;    /* only a drain gets STRANDED and STARTING */
};

/* The number of services on each host. Begins zeroed. */
struct move_loads {
    unsigned count;
    struct {
        char host[CLI_HOST_BYTES];
        unsigned services;
    } hosts[MOVE_HOSTS_MAX];
};

/* The standbys that a request can select, one for each host. */
struct move_candidates {
    unsigned count;
    struct move_candidate {
        uint64_t node_id;
        char host[CLI_HOST_BYTES]; /* "" if it has none */
    } standbys[MOVE_STANDBYS_LISTED];
};

/* Whether a singleton may go to `host`. */
bool move_plan_accepts_host(const struct move_terms *terms, const char *host);
/* Whether the holder is a job, and has not only inherited that kind. `lease` is the holder's. */
bool move_plan_is_job(const struct move_item *item, const struct move_lease *lease);
/* Whether the name is not paused, and only `from` has a standby that can take over. */
bool move_plan_has_only_standby_on(const struct move_item *item, const char *from);
/* `is_job` is the result of move_plan_is_job(). */
enum move_verdict move_plan_judge(const struct move_item *item, const struct move_terms *terms,
                                  bool is_job);
/* Whether a response of /api/history has a move from `host` after which no holder has worked. */
bool move_plan_is_unfinished(const struct json_doc *history, const char *host);
/* Whether a response of /api/history has holders on `host`, and on no other. */
bool move_plan_is_only_on(const struct json_doc *history, const char *host);

/* Counts a service for its holder's host or, during a move, for that of the chosen standby. */
void move_plan_count_item(struct move_loads *loads, const struct move_item *item);
void move_plan_count_host(struct move_loads *loads, const char *host);
/* Puts the hosts with the fewest services first, and a standby without a host last. Equal ones keep
 * their order. */
void move_plan_sort(struct move_candidates *c, const struct move_loads *loads);

#endif
