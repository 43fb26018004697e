/*
 * cli_move.h - the steps of one move, which `callsign move --from` takes for each singleton.
 *
 *   move_choose_standby -> move_request -> move_await_grant -> move_await_work -> move_report
 *
 * Each step leaves its result in r->answer.
 *
 * Threads: one. Memory: that of a few responses.
 */
#ifndef CALLSIGN_COMMAND_SINGLETONS_CLI_MOVE_H
#define CALLSIGN_COMMAND_SINGLETONS_CLI_MOVE_H

#include "command/singletons/cli_handover.h"

enum {
    MOVE_STANDBYS_LISTED = 8, /* by /api/singletons */
    MOVE_RETRIES_MAX = 20,    /* for a holder that restarts */
    MOVE_NODES_KEPT = 256,
};

struct move_node {
    uint64_t node_id;
    uint64_t read_ms;
    uint64_t overdue_since_ms; /* when the command first saw that; 0 if it is not overdue */
    uint64_t silent_ms;
    bool is_up; /* false if it could not be read */
};

/* What is known of the heartbeats of standbys. Many shards share a few nodes. Begins zeroed. */
struct move_heartbeats {
    struct move_node nodes[MOVE_NODES_KEPT]; /* a ring */
    unsigned count;
    bool is_forbidden; /* the token cannot read nodes */
};

/* Notes the present holder of the item as the one that has to stop. */
void move_take_former(struct handover *h, const struct json_doc *doc, unsigned item);
/* Writes the host that the request must name to avoid an overdue standby, or "". If all are
 * overdue, waits briefly for a heartbeat. Returns false if the move must not begin. */
bool move_choose_standby(struct cli_state *r, const struct handover *h,
                         struct move_heartbeats *known, char ret_to[CLI_HOST_BYTES]);
/* Reads when a node has sent its last heartbeat. If that fails, it does not become overdue. */
const struct move_node *move_read_heartbeat(const struct cli_state *r,
                                            struct move_heartbeats *known, uint64_t node_id);
/* Sends the request. If the cluster accepts it, `h` is pending. */
void move_request(struct cli_state *r, struct handover *h, const char *to);
/* Waits until `h` is granted, missed or has failed. At `until_ms`, it stays pending. */
void move_await_grant(struct cli_state *r, struct handover *h, uint64_t until_ms);
/* Waits until the holder that got the lock has worked, or has ended without that. */
void move_await_work(struct cli_state *r, struct handover *h, uint64_t until_ms);
/* Looks again at the item of a move that has worked. Refuses if the successor has failed since. */
void move_check_again(struct cli_state *r, const struct handover *h, const struct json_doc *doc,
                      unsigned item);
/* Explains `is_unproven`. */
void move_warn_unproven(void);
/* Prints a move that has ended with a holder. Returns the exit status. */
enum callsign_result move_report(const struct cli_state *r, const struct handover *h);

/* Runs `callsign move --from`, and returns its exit status. */
enum callsign_result move_from_host(struct cli_state *r);

#endif
