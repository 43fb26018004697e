/*
 * write_window.h - limits the large writes of one client that are in the core at a time.
 *
 * The log takes writes in order, so what is in the core delays everybody. The rest waits in the
 * client's own queue. The window widens as long as that does not make the writes much slower, so a
 * client keeps its throughput with a slow disk or a distant leader.
 *
 * A batch of checkpoints may pass that queue, as each of them would alone. Such batches have a
 * fixed space of their own beside the window.
 *
 * A window that is all zero is valid. Threads: the HTTP thread.
 */
#ifndef CALLSIGN_HTTP_SERVER_WRITE_WINDOW_H
#define CALLSIGN_HTTP_SERVER_WRITE_WINDOW_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

struct command;

struct write_window {
    size_t used;        /* the cost of the writes in the core */
    size_t widening;    /* what is allowed in addition to the minimum */
    uint64_t least_us;  /* the shortest time of a write since the window was at its minimum */
    size_t checkpoints; /* the cost of the batches of checkpoints in the core; not part of `used` */
};

/* The work of a command, in bytes. It is 0 for small ones, and for leases and locks: those need
 * no space in the window. */
size_t write_window_cost(const struct command *c);

bool write_window_is_open(const struct write_window *w);
void write_window_enter(struct write_window *w, size_t cost);
void write_window_leave(struct write_window *w, size_t cost, uint64_t duration_us);

/* Whether the operations of the batch `c` are small on average, and it fits into the space for
 * checkpoints. */
bool write_window_takes_checkpoints(const struct write_window *w, const struct command *c);
void write_window_enter_checkpoints(struct write_window *w, size_t cost);
void write_window_leave_checkpoints(struct write_window *w, size_t cost);

#endif
