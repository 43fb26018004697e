/*
 * cursor.h - access to the history of changes in a replica (raft_fsm/state/history.h) for files
 * that include the history of the simulation (history.h). The two headers use the same names.
 */
#ifndef CALLSIGN_TESTS_SIM_CURSOR_H
#define CALLSIGN_TESTS_SIM_CURSOR_H

#include <stdbool.h>
#include <stdint.h>

#include "raft_fsm/registry/registry.h"

struct cursor_change {
    bool put, node_down, node_up; /* node_up: also a new address; all false: the name was removed */
    bool last, has_previous;
    uint64_t revision;
    struct entry entry; /* its name is valid until the next call */
    struct owner previous;
    uint64_t node_id, names_removed;
};

enum cursor_next { CURSOR_CHANGE, CURSOR_END, CURSOR_GONE };

struct sim_cursor;

/* `history` is that of a struct fsm. NULL: it no longer has all changes after revision `after`. */
struct sim_cursor *sim_cursor_open(void *history, uint64_t after);
enum cursor_next sim_cursor_next(struct sim_cursor *c, struct cursor_change *ret);
void sim_cursor_close(struct sim_cursor *c);

/* Returns the mark that forms a position with any revision read before (raft_fsm/state/marks.h). */
uint64_t sim_cursor_mark(void *history);

#endif
