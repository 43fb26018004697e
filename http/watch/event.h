/*
 * event.h - one event of a stream (text/event-stream), formatted once and shared by all streams
 * that send it.
 *
 * `text` has the lines of the event without `id:` and the empty line at the end. Each stream adds
 * these itself: of the events of one revision, only the last that a stream sends has an id, so that
 * no client resumes in the middle of a revision.
 *
 * Events that may have an id also contain the mark of the history (position.h), which clients send
 * back with the id.
 *
 * Threads: one. Memory: events are reference-counted.
 */
#ifndef CALLSIGN_HTTP_EVENT_H
#define CALLSIGN_HTTP_EVENT_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/err.h"

struct buf;
struct entry;
struct history;
struct history_change;
struct position;
struct registry_view;
struct service_addresses;
struct value;

struct event {
    unsigned holders;
    uint64_t revision;    /* the revision in the id of the event */
    uint64_t mark;        /* the history mark in the id, or 0 if there is none */
    struct event *quoted; /* a reference to the result of event_quote_ids(), or NULL */
    size_t len;
    char text[];
};

enum event_form {
    EVENT_PLAIN,
    EVENT_WITH_NODE,     /* adds the address and the attributes of the change's node */
    EVENT_WITH_CONTENTS, /* adds the bytes of a HISTORY_SET */
    EVENT_FORMS_COUNT,
};

/* The events of one change. Each is NULL until a stream needs it, and then held. */
struct event_forms {
    struct event *at[EVENT_FORMS_COUNT];
};

/* Appends an entry that exists when the stream begins to `scratch`, which is empty or has other
 * entries. Unless `view` is NULL, it has the address and attributes of its node in that view. */
void event_add_entry(struct buf *scratch, const struct entry *e, const struct registry_view *view);

/* These return an event that the caller has to release, and overwrite `scratch`. */

/* Formats a change. Returns NULL if the form needs contents that `h` no longer has. */
struct event *event_of_change(struct buf *scratch, struct history *h,
                              const struct history_change *c, enum event_form form);
/* Returns the entries that event_add_entry() has collected, as one event, which has no id. */
struct event *event_of_entries(const struct buf *scratch);
/* Formats a value that exists when the stream begins. The event has no contents if v->bytes is
 * NULL. */
struct event *event_of_value(struct buf *scratch, const struct value *v);
/* An event that reports the position of the stream; `type` is bookmark, reset or synced. */
struct event *event_of_place(struct buf *scratch, const char *type, const struct position *at);
/* Formats the time that a client waits before it reconnects. Clients do not see it as an event. */
struct event *event_of_retry(struct buf *scratch, unsigned retry_ms);
/* The event `unavailable`. */
struct event *event_of_problem(struct buf *scratch, enum err err, const char *detail);
/* The event `members`, for the client on the socket `fd`. */
struct event *event_of_members(struct buf *scratch, const struct service_addresses *a, int fd);
/* A comment, which clients ignore. */
struct event *event_of_comment(struct buf *scratch);

/* Returns a form of the event whose ids are strings. Releases `e`; the caller must release the
 * result. */
struct event *event_quote_ids(struct buf *scratch, struct event *e);

void event_hold(struct event *e);
/* NULL-safe. */
void event_release(struct event *e);
/* Releases both events, and sets them to NULL. */
void event_forms_clear(struct event_forms *forms);

#endif
