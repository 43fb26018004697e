/*
 * change.h - a change of the history as JSON: for events, the history of a name, and the audit log.
 *
 * Threads: pure functions. Memory: none.
 */
#ifndef CALLSIGN_HTTP_CHANGE_H
#define CALLSIGN_HTTP_CHANGE_H

struct buf;
struct history_change;
struct history_stamp;
struct history_start;

/* Returns the type of the change: "put", "remove", "node_down" and so on. */
const char *change_type(const struct history_change *c);

/* Appends the change as a JSON object without its closing brace. The first member called "revision"
 * is that of the change. */
void change_put(struct buf *out, const struct history_change *c);

/* Append "time", "cause" and "by" to a non-empty JSON object. Unknown values are omitted. */
void change_put_stamp(struct buf *out, const struct history_stamp *stamp);
void change_put_start(struct buf *out, const struct history_start *start);

#endif
