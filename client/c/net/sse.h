/*
 * sse.h - parses a stream of server-sent events (text/event-stream of the HTML standard),
 * in pieces as they arrive.
 *
 * Invariants
 *   1. Events are reported in the order of the stream, each when its empty line arrives.
 *   2. An event without an empty line at its end is never reported.
 *
 * Threads: none of its own. Memory: at most 2 * SSE_LINE_MAX.
 */
#ifndef CALLSIGN_CLIENT_NET_SSE_H
#define CALLSIGN_CLIENT_NET_SSE_H

#include <stdbool.h>
#include <stddef.h>

#include "client/c/text.h"

enum {
    SSE_LINE_MAX = 64 << 10, /* a name of 1024 bytes takes 6 KiB in JSON */
    SSE_TYPE_MAX = 32,
    SSE_ID_MAX = 32,
};

struct sse_event {
    const char *type; /* default: "message" */
    const char *data;
    const char *id; /* NULL: the event has none */
};

/* Returns false to stop. */
typedef bool (*sse_event_cb)(void *data, const struct sse_event *event);

struct sse {
    struct text_buf line;
    struct text_buf body;
    char type[SSE_TYPE_MAX];
    char id[SSE_ID_MAX];
    bool has_id;
    bool has_body;
    bool after_cr; /* a line feed that follows belongs to the same line end */
    sse_event_cb on_event;
    void *data;
};

void sse_init(struct sse *s, sse_event_cb on_event, void *data);
void sse_fini(struct sse *s);

/* Drops an incomplete event, for a new connection. */
void sse_restart(struct sse *s);

/* Returns false if the callback returned false, a line is too long, or there is no memory. */
bool sse_feed(struct sse *s, const char *bytes, size_t n);

#endif
