/*
 * cli_move.h - the steps of one move, which `callsign move --from` takes for each singleton.
 *
 * Threads: one. Memory: that of a few responses.
 */
#ifndef CALLSIGN_COMMAND_CLI_MOVE_H
#define CALLSIGN_COMMAND_CLI_MOVE_H

#include "command/handover.h"

enum { MOVE_STANDBYS_LISTED = 8 }; /* by /api/singletons */

/* Notes the present holder of the item as the one that has to stop. */
void move_take_former(struct handover *h, const struct json_doc *doc, unsigned item);
/* Sends the request. If the cluster accepts it, `h` is pending. */
void move_request(struct cli_state *r, struct handover *h);
/* The handover_judge_cb of a move. */
bool move_has_ended(struct cli_state *r, struct handover *h, const struct json_doc *doc,
                    unsigned item);
/* Whether a request of --from had no effect, because the host had a newer holder by then. */
bool move_has_missed_holder(const struct cli_state *r, const struct handover *h);
/* Prints a move that has ended with a holder. Returns the exit status. */
enum callsign_result move_report(const struct cli_state *r, const struct handover *h);

/* Runs `callsign move --from`, and returns its exit status. */
enum callsign_result move_from_host(struct cli_state *r);

#endif
