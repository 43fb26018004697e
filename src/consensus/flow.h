/*
 * flow.h - limits the bytes of a long transfer that are in flight.
 *
 * TCP alone fills every queue on its path, and the leader's other messages wait in these queues.
 * So the window of a flow grows only while a round trip takes little longer than the shortest one,
 * and shrinks otherwise. The link stays busy, but its queues stay short.
 *
 * Threads: any one. No clock: the caller passes the time.
 */
#ifndef CALLSIGN_FLOW_H
#define CALLSIGN_FLOW_H

#include <stdbool.h>
#include <stdint.h>

enum {
    FLOW_WINDOW_BYTES_MIN = 64 << 10,
    FLOW_WINDOW_BYTES_MAX = 16 << 20, /* 1 Gbit/s at a round trip of 130 ms */
    FLOW_QUEUE_MS = 4,                /* the delay that a flow may cause */
    /* The delay that a flow may cause while it sends less than twice as fast as the log grows. */
    FLOW_URGENT_QUEUE_MS = 100,
};

struct flow {
    uint64_t sent_bytes; /* the caller adds what it sends */
    uint64_t done_bytes; /* what the receiver has confirmed */
    uint64_t window_bytes;
    uint64_t shortest_ms;
    bool was_delayed;
    /* A round lasts until all bytes that were in flight at its beginning are confirmed. */
    struct flow_round {
        uint64_t began_ms, sent_bytes, done_bytes, log_bytes;
    } round;
};

/* Begins with nothing in flight, and with `done_bytes` already transferred. */
void flow_init(struct flow *f, uint64_t done_bytes);

/* The size of the next piece to send, or 0 if the window is full. */
uint64_t flow_piece_bytes(const struct flow *f);

/* Call it after sending. `log_bytes` counts all bytes that were ever appended to the log. */
void flow_begin_round(struct flow *f, uint64_t now_ms, uint64_t log_bytes);

/* Records that the first `done_bytes` have arrived, and adapts the window. */
void flow_confirm(struct flow *f, uint64_t done_bytes, uint64_t now_ms, uint64_t log_bytes);

#endif
