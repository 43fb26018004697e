/*
 * cli_evacuation.h - what `callsign move --from` and `callsign drain` share to empty r->o->host:
 * the plan, the moves, and the survey of all hosts.
 *
 * Invariants
 *   1. The moves are in the order of /api/singletons, and a singleton has at most one.
 *   2. A failure of one singleton is printed, and noted in `result`. A failure to read a list is
 *      left in r->answer.
 *
 * Threads: one. Memory: about 2 KiB for each move.
 */
#ifndef CALLSIGN_COMMAND_SINGLETONS_CLI_EVACUATION_H
#define CALLSIGN_COMMAND_SINGLETONS_CLI_EVACUATION_H

#include "command/singletons/cli_move.h"

enum { EVACUATION_SCOPE_BYTES = 512 }; /* for the 16 environments of a token */

struct evacuation;

/* Handles one singleton of a list. It may set r->answer to a failure, which ends the list. */
typedef void (*evacuation_item_cb)(struct cli_state *r, struct evacuation *e,
                                   const struct move_item *item);

struct evacuation {
    struct move_terms terms;
    struct move *first;       /* owned: the moves to try or to await */
    unsigned planned, tried;  /* the numbers of moves */
    uint64_t until_ms;        /* the end of --wait */
    struct move_loads *loads; /* borrowed; NULL: the order of the queue chooses the successors */
    struct move_nodes nodes;
    enum callsign_result result;
    bool has_unrecorded; /* a move has ended with MOVE_UNRECORDED */

    /* While a list is read. */
    evacuation_item_cb take;
    struct move **unseen; /* the link to the first move that the list has not passed */

    /* What the lists have shown. */
    bool is_host_known;  /* a holder or standby is there */
    bool is_host_listed; /* or at least a former holder */
    char similar_host[CLI_HOST_BYTES];
    unsigned doubts;                    /* holders that may be on the host */
    bool has_shown_doubts;              /* in an earlier survey */
    char scope[EVACUATION_SCOPE_BYTES]; /* the environments of a bound token, or "" */
};

void evacuation_init(struct evacuation *e, const struct options *o);
void evacuation_fini(struct evacuation *e);

/* --- Lists (cli_evacuation_survey.c) ---------------------------------------------------------- */

/* Calls `take` for each singleton that runs, waits or last ran on the host. Returns false if that
 * fails. */
bool evacuation_list_host(struct cli_state *r, struct evacuation *e, evacuation_item_cb take);
/* Finds what a list of the host does not have: similar hosts, holders without one, the loads, and
 * successors that have failed meanwhile. Returns false if that fails, or the host is misspelt. */
bool evacuation_survey(struct cli_state *r, struct evacuation *e);
/* Warns of what the survey could not see. */
void evacuation_warn_of_limits(const struct evacuation *e);

/* --- The plan --------------------------------------------------------------------------------- */

struct handover evacuation_name(const struct move_item *item);
/* Reads the holder's lease if the verdict depends on it. */
enum move_verdict evacuation_judge(const struct cli_state *r, struct evacuation *e,
                                   const struct move_item *item);
/* Returns the move of the item that is being listed, or NULL. */
struct move *evacuation_find(struct evacuation *e, const struct move_item *item);
/* Plans a move of the item that is being listed. It replaces an earlier one. */
void evacuation_plan(struct cli_state *r, struct evacuation *e, const struct move_item *item);
/* Likewise plans to await the item's holder, if that is starting, and none has worked since a move
 * from the host. A retry must wait for it, because the standby on the host is its fallback. */
void evacuation_plan_unfinished(struct cli_state *r, struct evacuation *e,
                                const struct move_item *item);

/* --- The moves -------------------------------------------------------------------------------- */

/* Requests a planned move, and waits briefly for the grant. Leaves the result in r->answer. */
void evacuation_move(struct cli_state *r, struct evacuation *e, struct move *m);

/* Prints a line about one singleton. */
void evacuation_report(const struct cli_state *r, const struct handover *h, const char *outcome,
                       const char *message);
/* Prints why the singleton remains, which refuses the command. */
void evacuation_report_remaining(const struct cli_state *r, struct evacuation *e,
                                 const struct move_item *item, enum move_verdict verdict);
/* Prints and notes r->answer, if it is a failure. */
void evacuation_report_failure(const struct cli_state *r, struct evacuation *e,
                               const struct move *m);
/* Prints and notes the result of move_await_start(). */
void evacuation_report_start(const struct cli_state *r, struct evacuation *e, const struct move *m);

#endif
