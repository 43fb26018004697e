/*
 * stream_queue.h - the events that a stream has to send, in order. A part of the first one may have
 * been sent.
 *
 * Threads: one. Memory: 16 bytes for each event; the events are shared with other streams. A zeroed
 * struct is an empty queue.
 */
#ifndef CALLSIGN_HTTP_STREAM_QUEUE_H
#define CALLSIGN_HTTP_STREAM_QUEUE_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "web/position.h"

struct event;

/* Bytes after the text of an event: its id and an empty line. */
enum { STREAM_QUEUE_END_MAX = sizeof("id: \n\n") - 1 + POSITION_MAX };

struct stream_queued {
    struct event *event; /* holds a reference */
    bool with_id;
};

struct stream_queue {
    struct stream_queued *events; /* a ring */
    unsigned capacity, first, count;
    size_t unsent; /* bytes of the events' strings */
    size_t sent;   /* bytes of the first event that were taken */
    bool ids_are_positions;
};

/* Takes over the caller's reference to the event. */
void stream_queue_push(struct stream_queue *q, struct event *e, bool with_id);

/* If the last event belongs to this revision, sets whether it is sent with its id, and returns
 * true. */
bool stream_queue_give_id(struct stream_queue *q, uint64_t revision, bool with_id);

/* The maximum number of bytes that the queue takes when it is sent. */
size_t stream_queue_bytes(const struct stream_queue *q);

/* Moves up to `room` bytes to `to`; returns their number. */
size_t stream_queue_take(struct stream_queue *q, char *to, size_t room);

/* Drops the last `count` events, of which nothing may have been sent. */
void stream_queue_retract(struct stream_queue *q, unsigned count);
/* Drops all events except a partly sent one. */
void stream_queue_drop_untouched(struct stream_queue *q);
/* Drops everything and frees the memory. */
void stream_queue_drop(struct stream_queue *q);

#endif
