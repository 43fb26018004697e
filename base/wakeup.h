/*
 * wakeup.h - wakes a thread that sleeps in an event loop.
 *
 * An eventfd that the loop watches. uv_async_t of libuv does the same, but there the woken thread
 * spins until the other thread has left uv_async_send(). On a busy machine both may share a core;
 * then it spins until its time slice ends.
 *
 * Several wake-ups before the thread runs count as one.
 *
 * Threads: wakeup_send() any; the rest the owner's.
 */
#ifndef CALLSIGN_BASE_WAKEUP_H
#define CALLSIGN_BASE_WAKEUP_H

#include <stdbool.h>

struct wakeup {
    int fd; /* readable after wakeup_send() */
};

/* Creates the eventfd. Returns false and sets errno if no descriptor is available. */
bool wakeup_open(struct wakeup *w);
/* Closes the descriptor. All threads must have stopped calling wakeup_send(), and no loop may still
 * watch the descriptor. */
void wakeup_close(struct wakeup *w);

void wakeup_send(const struct wakeup *w);
/* Resets the descriptor. The woken thread must call this before it checks for work. */
void wakeup_take(const struct wakeup *w);

#endif
