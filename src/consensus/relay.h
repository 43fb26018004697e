/*
 * relay.h - sends requests that only the leader can answer to the leader.
 *
 * A replica gathers its requests and sends them in frames. The leader answers a frame when all
 * of its requests have an outcome; a replica that does not lead refuses them. There is one relay
 * for each kind of request: writes (forward.c), requests about leases (leases_ask.c) and changes
 * of the members (members.c).
 *
 *   queue --relay_flush--> sent --result--> answered()
 *     ^                     |
 *     +---does not lead-----+--link lost--> lost()
 *
 * Invariants
 *   1. A request that was sent is sent again only if a replica refused it because it does not
 *      lead, so that it definitely had no effect, or if its kind repeats requests.
 *   2. At most RELAY_WINDOW frames to one replica are unanswered. What a former leader has not
 *      answered, perhaps because it is suspended, does not count for the present one.
 *   3. A frame is forgotten after its response, with its link, or when no caller waits for it any
 *      more, so a lost response does not use up the window.
 *
 * Threads: the core thread. Memory: requests of this replica are the callers';
 * RELAY_INBOUND_BYTES_MAX for the frames of others.
 */
#ifndef CALLSIGN_RELAY_H
#define CALLSIGN_RELAY_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/buf.h"
#include "base/err.h"
#include "base/list.h"
#include "peer/frame.h"

struct consensus;
struct net;

enum {
    RELAY_WINDOW = 8,
    RELAY_COUNT_MAX = 4096,              /* requests in a frame */
    RELAY_BYTES_MAX = 512 * 1024,        /* size of a frame with requests */
    RELAY_INBOUND_BYTES_MAX = 256 << 20, /* memory for frames that are being answered */
};

/* A request of this replica, part of the caller's memory. */
struct relay_item {
    struct list link; /* in the queue, or in the frame that carries it */
    unsigned place;   /* position in that frame, counted from 1; 0 if the request is not sent */
};

/* A frame of another replica that is being answered. */
struct relay_batch {
    struct list link;
    struct relay *relay;
    uint64_t from;
    uint64_t id;
    uint64_t life; /* random id of the sender's process start; only with has_life */
    size_t memory; /* bytes of this struct, `jobs` and `bytes` */
    unsigned count, left;
    uint8_t *bytes;  /* owned copy of the payload; the requests may point into it */
    uint64_t jobs[]; /* `count` jobs of kind->job_bytes bytes each */
};

/* A request of another replica. Each kind embeds this as the first member of its own struct. */
struct relay_job {
    struct relay_batch *batch;
    enum err err;
};

/* The properties and functions of one kind of request. `pos` counts the requests of a frame from 0.
 */
struct relay_kind {
    enum frame_type request, result;
    bool has_life; /* frames begin with the random id of the sender's process start */
    bool single;   /* each frame has exactly one request, and no count field */
    size_t job_bytes;
    /* Maps outcomes to their numbers on the wire. 0 is ERR_OK; an unlisted number is an unknown
     * outcome. */
    struct {
        uint8_t wire;
        enum err err;
    } outcomes[12];

    /* Appends a request to a frame. Returns false if it does not fit; the first always fits. */
    bool (*put)(void *owner, const struct relay_item *i, unsigned pos, struct buf *out);
    /* Reads the data after outcome `e`, and completes request `i` unless `i` is NULL. If the
     * data is malformed, returns false and leaves `i` unchanged. */
    bool (*answered)(void *owner, struct relay_item *i, enum err e, struct cursor *in);
    /* Reports that the outcome is unknown. NULL for idempotent requests, which are retried. */
    void (*lost)(void *owner, struct relay_item *i);

    /* Reads a request of another replica. Returns false if it is malformed. */
    bool (*take)(void *owner, struct relay_job *j, unsigned pos, struct cursor *in);
    /* Decides whether to execute a frame. Returns ERR_OK to execute it, ERR_AGAIN to drop a
     * duplicate, or an error that becomes the outcome of all its requests. May be NULL. */
    enum err (*admit)(void *owner, const struct relay_batch *b);
    /* Executes a request on the leader. Must call relay_finish() once, now or later. */
    void (*begin)(void *owner, struct relay_job *j);
    /* Appends what follows the outcome j->err, and frees what the request holds. */
    void (*put_answer)(void *owner, struct relay_job *j, struct buf *out);
};

struct relay {
    const struct relay_kind *kind;
    void *owner;
    const struct consensus *consensus;
    const struct net *net;
    unsigned retry_ms; /* delay before asking a non-leader again; set by the owner */
    struct list queue; /* unsent requests (relay_item.link); the owner may remove them */
    struct list flights;
    uint64_t last_id;
    uint64_t sent; /* number of requests sent */
    uint64_t turn_ms;
    uint64_t refused_by, refused_ms; /* the last replica that refused as a non-leader, and when */
    struct list inbound; /* frames of other replicas that await a response (relay_batch.link) */
    size_t inbound_bytes;
    struct buf frame;
};

/* consensus->life must already be set. */
void relay_init(struct relay *r, const struct relay_kind *kind, void *owner,
                const struct consensus *consensus, const struct net *net);
/* All local requests must have been completed or withdrawn. */
void relay_fini(struct relay *r);

/* Queues a request. `answered` or `lost` will be called, unless the request is taken back. */
void relay_submit(struct relay *r, struct relay_item *i);
/* Withdraws a request. Returns true if it definitely had no effect. */
bool relay_take_back(struct relay_item *i);

/* Sends the queued requests to `leader`, unless that is 0. Call it once per loop iteration. */
void relay_flush(struct relay *r, uint64_t leader, uint64_t now_ms);

/* Sets the outcome of another replica's request. This may free `j`. */
void relay_finish(struct relay_job *j, enum err err);

/* Handles a frame of requests or responses. Returns ERR_MALFORMED if it is invalid. */
enum err relay_on_frame(struct relay *r, uint64_t from, const struct frame *f);
/* Ends the wait for responses from `id`. Call it when a link to or from `id` was lost. */
void relay_link_down(struct relay *r, uint64_t id);

#endif
