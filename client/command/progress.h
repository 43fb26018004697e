/*
 * progress.h - shows the progress of long commands in a line on standard error, if that is a
 * terminal.
 *
 * Threads: one. Memory: none.
 */
#ifndef CALLSIGN_CLIENT_PROGRESS_H
#define CALLSIGN_CLIENT_PROGRESS_H

#include <stdbool.h>
#include <stdint.h>

struct progress {
    bool shown;
    bool drawn;       /* the line is on the screen */
    const char *unit; /* "names", "bytes" */
    uint64_t count;
    uint64_t next_ms; /* time of the next update */
};

/* Shows nothing if `wanted` is false. */
void progress_begin(struct progress *p, const char *unit, bool wanted);
void progress_add(struct progress *p, uint64_t count);
/* Removes the line, until more is added. */
void progress_end(struct progress *p);

#endif
