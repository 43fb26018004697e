/*
 * peer_link.h - one TCP connection that carries frames in both directions. It does not
 * know which replica is at the other end.
 *
 *   NEW -> (accept or connect by the owner) -> peer_link_begin -> OPEN
 *   any -> peer_link_close -> CLOSING -> closed() -> freed
 *
 * Invariants
 *   1. `frame` is called with whole frames of correct checksum, in order, and never
 *      after peer_link_close. A frame longer than the limit closes the link before memory is
 *      allocated for it.
 *   2. At most `queue_max` bytes wait to be written.
 *   3. `closed` is called exactly once, from the loop, never inside a peer_link_ function.
 *      The link is freed directly after it.
 *   4. Events may call any function of this header, also peer_link_close of the same link.
 *   5. On a link with TLS no frame is sent or accepted before the other side's
 *      certificate was verified (peer_tls.h).
 *
 * Threads: the loop's. Memory for sending: at most two buffers of queue_max bytes, one
 * being written and one being filled. For receiving: one frame of payload_max and what
 * is read in one call, which is 64 KiB or, with a small payload_max, a second frame.
 * Large buffers are freed when they are empty. TLS adds its own state, 64 KiB for
 * received bytes, and about PIECE_BYTES of encrypted ones.
 */
#ifndef CALLSIGN_PEER_LINK_H
#define CALLSIGN_PEER_LINK_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <uv.h>

#include "base/buf.h"
#include "base/err.h"
#include "base/link_fault.h"
#include "base/list.h"
#include "peer/frame.h"

struct peer_link;
struct peertls_session;

/* Limits for what is stored on behalf of the other end. */
struct peer_link_limits {
    size_t queue_max;   /* bytes that wait to be written */
    size_t payload_max; /* limit for the payload of a received frame */
};

struct peer_link_events {
    void (*frame)(struct peer_link *l, const struct frame *f);
    void (*closed)(struct peer_link *l);
};

struct peer_link {
    struct list list; /* for use by the owner */
    uv_tcp_t tcp;
    uv_write_t write;
    const struct peer_link_events *events;
    void *data;        /* for use by the owner */
    void *kept;        /* data of the owner, from malloc(); freed with the link */
    unsigned phase;    /* for use by the owner */
    uint64_t since_ms; /* for use by the owner */
    /* For use by the owner: the version of the last greeting sent, or 0. */
    uint64_t greeting_version;
    bool begun, closing, writing;
    const char *why;       /* why the link was closed; a static string */
    enum link_fault fault; /* the kind of `why` */
    struct peer_link_limits limits;
    struct buf out;      /* collected frames that are not being written yet */
    struct buf written;  /* frames that are being written */
    size_t written_from; /* bytes of `written` given to the kernel; of these, libuv may still hold
                            the last `piece` */
    size_t piece;
    struct peertls_session *tls; /* owned; NULL: no TLS */
    struct buf sealed;           /* with TLS: encrypted bytes that are being written */
    uint8_t *raw;                /* with TLS: received, not decrypted yet */
    size_t raw_capacity;
    uint8_t *in; /* received, not decoded yet */
    size_t in_len, in_capacity;
    uint64_t heard_ms, sent_ms;     /* loop time of the last bytes in and out */
    uint64_t *bytes_in, *bytes_out; /* the owner's counters */
};

struct peer_link *peer_link_new(uv_loop_t *loop, const struct peer_link_events *events,
                                const struct peer_link_limits *limits);

/* Uses TLS; called before peer_link_begin. The link owns `session` from now on. The side that
 * connected starts the handshake in peer_link_begin. */
void peer_link_secure(struct peer_link *l, struct peertls_session *session);

/* Accepts frames up to `payload_max` from now on. */
void peer_link_admit(struct peer_link *l, size_t payload_max);

/* The connection is established: sets socket options and starts to read. */
void peer_link_begin(struct peer_link *l);

/* Queues a frame; calls no event. ERR_AGAIN: the link is closing; ERR_OVERLOADED: the queue is
 * full. */
enum err peer_link_send(struct peer_link *l, const struct frame *f);
/* Sends the queued frames; calls no event. NULL-safe. */
void peer_link_flush(struct peer_link *l);
/* Whether peer_link_flush must be called again immediately, because frames are still queued: the
 * loop must not sleep. */
bool peer_link_has_more(const struct peer_link *l);
/* Bytes that are queued or being written. */
size_t peer_link_queued(const struct peer_link *l);

/* Closes the link. `why` is a static string for the log. A second call does not change the reason.
 * NULL-safe. */
void peer_link_close(struct peer_link *l, const char *why);
/* Like peer_link_close(), but first sends queued frames as far as the kernel takes them
 * immediately. Calls no event. NULL-safe. */
void peer_link_finish(struct peer_link *l, const char *why);

#endif
