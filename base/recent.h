/*
 * recent.h - the last lines of the log in memory, so that operators can read them over HTTP.
 *
 * Lines about single requests are not kept: there may be many, and they name what other clients
 * register. Threads: any. Memory: RECENT_BYTES.
 */
#ifndef CALLSIGN_BASE_RECENT_H
#define CALLSIGN_BASE_RECENT_H

#include <stddef.h>

struct buf;

enum { RECENT_BYTES = 16 * 1024 }; /* about 100 lines */

/* Stores a log line, and drops the oldest lines if space is needed. `line` must end with a newline,
 * and `event` is the name of its event. */
void recent_keep(const char *event, const char *line, size_t len);

/* Appends all lines that are kept, oldest first. */
void recent_put(struct buf *out);

#endif
