/*
 * progress.h - shows the progress of long commands in a line on standard error, if that is a
 * terminal.
 *
 * Threads: one. Memory: none.
 */
#ifndef CALLSIGN_COMMAND_PROGRESS_H
#define CALLSIGN_COMMAND_PROGRESS_H

#include <stdbool.h>
#include <stdint.h>

struct progress {
    bool shown;
    bool drawn;       /* the line is on the screen */
    const char *unit; /* what is counted, such as "names" or "bytes" */
    uint64_t count;
    uint64_t next_ms; /* time of the next update */
};

/* Shows nothing if `wanted` is false. */
void progress_begin(struct progress *p, const char *unit, bool wanted);
void progress_add(struct progress *p, uint64_t count);
/* Replaces the line with `text` immediately. */
void progress_say(struct progress *p, const char *text);
/* Erases the progress line. A later progress_add() draws it again. */
void progress_end(struct progress *p);

#endif
