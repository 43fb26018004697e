/*
 * cli_move.h - the steps of one move, which cli_evacuation.h takes for each singleton of a host.
 *
 *   move_choose_standby -> move_request -> move_await_grant -> move_await_start -> move_report
 *
 * Each step leaves its result in r->answer. move_judge.h has the states.
 *
 * Threads: one. Memory: that of a few responses.
 */
#ifndef CALLSIGN_COMMAND_SINGLETONS_CLI_MOVE_H
#define CALLSIGN_COMMAND_SINGLETONS_CLI_MOVE_H

#include "command/singletons/cli_handover.h"
#include "command/singletons/move_judge.h"
#include "command/singletons/move_plan.h"

enum {
    MOVE_RETRIES_MAX = 20, /* for a holder that restarts */
    MOVE_NODES_KEPT = 256,
};

enum move_gap { MOVE_GAP_UNKNOWN, MOVE_GAP_MEASURED, MOVE_GAP_SINCE_REQUEST };

/* The move of one singleton. A number that is not known is 0. */
struct move {
    struct handover handover; /* must be the first member */
    struct move *next;
    enum move_state state;
    /* The former holder. */
    char from[CLI_HOST_BYTES];
    uint64_t node_id;
    int64_t former_start_ms;
    /* The standby that the cluster has chosen. */
    bool has_choice;
    uint64_t chosen_node_id;
    /* The holder afterwards. */
    bool is_unchanged;       /* it is the former one, which was on the wanted host */
    bool is_service;         /* by its own lease or ticket */
    uint64_t declined_token; /* of the last one that has left the lock to another standby */
    uint64_t new_token;
    uint64_t new_node_id;
    char to[CLI_HOST_BYTES];
    enum move_gap gap;
    uint64_t gap_ms;
    /* Within an evacuation. */
    unsigned plans;   /* this one, and the earlier ones for the singleton */
    bool is_over;     /* a drain no longer follows it */
    bool is_surveyed; /* move_check_again() has seen it */
};

struct move_node {
    uint64_t node_id;
    uint64_t read_ms;
    uint64_t overdue_since_ms; /* when the command first saw that; 0 if it is not overdue */
    struct move_lease lease;   /* at read_ms */
};

/* What is known of the leases of standbys. Many shards share a few nodes. Begins zeroed. */
struct move_nodes {
    struct move_node nodes[MOVE_NODES_KEPT]; /* a ring */
    unsigned count;
    bool is_forbidden; /* the token cannot read nodes */
};

/* When the wait for a successor ends, on the monotonic clock. */
struct move_limits {
    uint64_t outage_ms; /* if the cluster cannot be read: the end of --wait */
    uint64_t start_ms;  /* in any case: the end of --start-wait */
};

/* Reads the singleton of `m`. Returns false if that fails. */
bool move_fetch_item(struct cli_state *r, const struct move *m, struct move_item *ret_item);
/* Notes the holder that has to stop. */
void move_take_former(struct move *m, const struct move_holder *holder);
/* Writes the host that the request must name to avoid an overdue standby, or "". With `loads`,
 * that is the host with the fewest services. If all are overdue, waits briefly for a heartbeat.
 * Returns false if the move must not begin, for example because the holder is a job. */
bool move_choose_standby(struct cli_state *r, const struct handover *h, struct move_nodes *known,
                         const struct move_loads *loads, char ret_to[CLI_HOST_BYTES]);
/* Reads the lease of a node, unless that was done a moment ago. If that fails, the node does not
 * become overdue. The result is valid until the next call. */
const struct move_node *move_read_node(const struct cli_state *r, struct move_nodes *known,
                                       uint64_t node_id);
/* Sends the request. If the cluster accepts it, the state becomes MOVE_STOPPING. */
void move_request(struct cli_state *r, struct move *m, const char *to);
/* Waits until the state is no longer MOVE_STOPPING, or until `until_ms`. */
void move_await_grant(struct cli_state *r, struct move *m, uint64_t until_ms);
/* Returns the limits of a wait for successors that begins now. `until_ms` is the end of --wait. */
struct move_limits move_begin_limits(const struct options *o, uint64_t until_ms);
/* Waits until the move has succeeded or failed. At a limit, the result is unknown. Returns false if
 * the cluster could not be read then. */
bool move_await_start(struct cli_state *r, struct move *m, struct move_nodes *known,
                      const struct move_limits *limits);
/* Looks again at the item of a move that has succeeded. Refuses if the successor has failed. */
void move_check_again(struct cli_state *r, struct move *m, const struct move_item *item);
/* Explains MOVE_UNRECORDED. */
void move_warn_unrecorded(void);
/* Prints a move that has succeeded. Returns the exit status. */
enum callsign_result move_report(const struct cli_state *r, const struct move *m);

#endif
