/*
 * holder.h - the holder of a singleton as JSON, the report that it sends with its release, and
 * the operations that ask it to stop.
 *
 * Threads: pure functions. Memory: none of its own.
 */
#ifndef CALLSIGN_HTTP_HOLDER_H
#define CALLSIGN_HTTP_HOLDER_H

#include "raft_fsm/commands/command.h"
#include "service.h"

struct buf;
struct head;

enum { HOLDER_JSON_BYTES_MAX = 4096 };

/* Reads the report from the headers, and leaves out what is invalid. Its reason is in `storage`. */
struct singleton_report holder_read_report(const struct head *head,
                                           char storage[SINGLETON_REASON_MAX]);

/* Reads Callsign-Role and Callsign-Start, and leaves out what is invalid. */
struct ticket_traits holder_read_traits(const struct head *head);

/* Appends s->holders[index] as a JSON object. */
void holder_put(struct buf *out, const struct service_singleton *s, unsigned index);

/* Append members to a non-empty JSON object. Unknown values are omitted. */
void holder_put_place(struct buf *out, struct singleton_text host, struct singleton_text pid);
void holder_put_report(struct buf *out, const struct singleton_report *report);
void holder_put_action_text(struct buf *out, enum singleton_action action,
                            struct singleton_text text);

/* Return the values of the members `work` and `condition`. */
const char *holder_work_name(enum service_work work);
const char *holder_condition_name(enum service_condition condition);

/* Returns "move", "pause" or "resume". */
const char *holder_action_name(enum singleton_action action);

/* Append a JSON object and a JSON array. */
void holder_put_pause(struct buf *out, const struct singleton_operation *op);
void holder_put_operations(struct buf *out, const struct singleton_operations *ops);

/* Appends the member token_name, by which a client recognizes its own pause or drain. Appends
 * nothing in a cluster without tokens. */
void holder_put_token_name(struct buf *out, const struct command_context *author);

#endif
