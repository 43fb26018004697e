/*
 * frame.h - the unit of the peer protocol: header, checksum, payload.
 *
 *   offset size
 *        0    4  length of the payload in bytes, at most FRAME_PAYLOAD_MAX
 *        4    4  CRC32C over bytes 8 to the end of the payload
 *        8    1  type (enum frame_type)
 *        9    1  version of the payload's layout, FRAME_VERSION
 *       10    2  zero
 *       12    4  zero
 *       16    8  id: matches a response to its request; 0 where there is none
 *       24    n  payload
 * All integers are little-endian.
 *
 * Threads: pure functions.
 */
#ifndef CALLSIGN_FRAME_H
#define CALLSIGN_FRAME_H

#include <stddef.h>
#include <stdint.h>

#include "base/err.h"

struct buf;

enum {
    FRAME_VERSION = 1,
    FRAME_HEADER_BYTES = 24,
    FRAME_LENGTH_BYTES = 4, /* the first field */
    FRAME_PAYLOAD_MAX = 4 << 20,
};

enum frame_type {
    /* Handshake and pings; never passed on by peer.c. */
    FRAME_HELLO = 1,
    FRAME_WELCOME = 2,
    FRAME_REFUSED = 3,
    FRAME_PING = 4,
    FRAME_IDENTITY = 5, /* to which cluster the sender belongs */
    /* The six Raft messages. */
    FRAME_APPEND_ENTRIES = 16,
    FRAME_APPEND_ENTRIES_RESULT = 17,
    FRAME_REQUEST_VOTE = 18,
    FRAME_REQUEST_VOTE_RESULT = 19,
    FRAME_INSTALL_SNAPSHOT = 20, /* one chunk */
    FRAME_TIMEOUT_NOW = 21,
    /* The messages of callsign itself. */
    FRAME_FORWARD = 32,        /* writes for the leader */
    FRAME_FORWARD_RESULT = 33, /* the outcomes of forwarded writes */
    FRAME_READ_INDEX = 34,     /* "which commit index must my read wait for?" */
    FRAME_READ_INDEX_RESULT = 35,
    FRAME_TERM_QUESTION = 36, /* "is your current term still T?" */
    FRAME_TERM_ANSWER = 37,
    FRAME_PROBE = 38, /* "what is in your log?", asked by a replica that may have lost its data */
    FRAME_PROBE_RESULT = 39,
    FRAME_LEASE_ASK = 40, /* heartbeats of nodes, and requests for the time left of their leases */
    FRAME_LEASE_RESULT = 41,
    FRAME_DOUBT = 42, /* "how long is your log?", asked by a replica whose log is damaged */
    FRAME_DOUBT_RESULT = 43,
    FRAME_MEMBERS = 48, /* a change of the members, for the leader */
    FRAME_MEMBERS_RESULT = 49,
    /* One of two voters permits the other to commit alone (consent.h). */
    FRAME_CONSENT = 50,
    FRAME_CONSENT_RESULT = 51,
    FRAME_CLOCK = 52, /* "what time is it?" (daemon/replica_clocks.c) */
    FRAME_CLOCK_RESULT = 53,
    FRAME_HOST = 54,        /* where the sender has reached a member (daemon/replica_hosts.c) */
    FRAME_STOP = 55,        /* whether the sender serves or stops (daemon/replica_stop.c) */
    FRAME_MODULE_READ = 56, /* modules of lunatic nodes: "send me a part" (modstore_fetch.c) */
    FRAME_MODULE_PART = 57,
    FRAME_MODULE_KEEP = 58, /* "have this module on disk, and say so" */
    FRAME_MODULE_KEPT = 59,
    FRAME_USAGE = 60,  /* what the clients use at the sender (daemon/replica_usage.c) */
    FRAME_SURVEY = 61, /* "where are you, and are you ready?" (core/core_survey.c) */
    FRAME_SURVEY_RESULT = 62,
};

struct frame {
    enum frame_type type;
    uint64_t id;
    const uint8_t *payload; /* borrowed */
    size_t payload_len;
};

/* Appends header and payload to `out`. */
void frame_encode(struct buf *out, const struct frame *f);

/* These do the work of frame_encode() in two steps, for payloads that are written directly into
 * `out`. frame_begin returns the offset that frame_end needs. */
size_t frame_begin(struct buf *out, enum frame_type type, uint64_t id);
void frame_end(struct buf *out, size_t offset);

/* Total length of a frame, header included, according to its first FRAME_LENGTH_BYTES bytes.
 * Nothing is checked yet. */
size_t frame_claimed_bytes(const void *bytes);

/* Decodes the first frame in n received bytes. ERR_AGAIN: it is incomplete. ERR_MALFORMED:
 * checksum, length, version or reserved bytes are wrong, and the connection must be closed; an
 * unknown type is no error. ret_frame->payload points into `bytes`. *ret_used, if not NULL, is the
 * length of the frame. */
enum err frame_decode(const void *bytes, size_t n, struct frame *ret_frame, size_t *ret_used);

#endif
