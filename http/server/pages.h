/*
 * pages.h - the order in which an HTTP thread formats long pages that the core has answered.
 *
 * Formatting and sending takes 0.3 ms for 1000 names, and 1 ms for 1 MiB of values. So
 * the thread takes one page at a time, between short responses. While other clients are active,
 * those with a backlog of large pages get only a part of its time.
 *
 * Threads: the HTTP thread. Memory: none.
 */
#ifndef CALLSIGN_HTTP_SERVER_PAGES_H
#define CALLSIGN_HTTP_SERVER_PAGES_H

#include <stdbool.h>
#include <stdint.h>

#include "base/list.h"

struct pages {
    struct list prompt;
    struct list backlog;
    uint64_t taken_ns; /* when the present turn of the backlog began; 0 without one */
    uint64_t due_ns;   /* for the next one */
};

void pages_init(struct pages *p);
bool pages_are_waiting(const struct pages *p);

/* Appends the pages whose turn it is. */
void pages_take(struct pages *p, uint64_t now_ns, struct list *ret_taken);
void pages_take_all(struct pages *p, struct list *ret_taken);

/* Call when an iteration of the loop has ended. Sending takes several, so a turn lasts while the
 * thread `has_work`, up to a limit. */
void pages_end_turn(struct pages *p, uint64_t now_ns, bool has_work);

#endif
