/*
 * peer.h - connections to the other replicas, over libuv TCP.
 *
 * There is one connection per direction and pair. What this replica sends to peer P
 * uses the connection that it opened to P; what P sends uses the one that P opened.
 * The side that connects begins with HELLO: magic, protocol version, cluster id, own
 * id, the id it expects at the other end, and its own addresses. Both sides say to
 * which cluster they belong (greeting.h), and nothing else is sent before WELCOME. If
 * something is wrong, the response is REFUSED with a reason, which both sides log (at a
 * limited rate), and the connection is closed.
 *
 * Invariants
 *   1. Frames given to on_frame come from a peer that was added, has identified
 *      itself, and belongs to this cluster: greeting_judge() found no fault. They
 *      arrive in the order sent, each with a correct checksum.
 *   2. At most PEER_QUEUE_BYTES_MAX bytes wait for one peer. A frame that does not fit
 *      is refused.
 *   3. No callback runs inside a function of this header. A callback may call any of
 *      them.
 *   4. Connections that have not identified themselves ("strangers") are limited to
 *      PEER_STRANGERS_MAX, and each to PEER_HANDSHAKE_MS and 6 KiB. A new one replaces
 *      the oldest.
 *   5. A newer connection from the process of a peer replaces the older one. Another
 *      process with the same id is refused until the first one has been silent for
 *      PEER_DEAD_MS.
 *   6. For each id and direction, the events up and down alternate, beginning with up.
 *   7. With TLS, a peer has a certificate of this cluster with the id that it claims or
 *      that was dialled. When a certificate expires, its connections are closed within a
 *      minute.
 *   8. If file descriptors run out, the port is closed, and opened again a second later.
 *      The number of connections accepted per loop iteration is limited.
 *   9. With TLS, a peer that cannot be reached by its host name is also dialled at a "hint":
 *      the IP address from which it is connected, or else the one at which it was last reached.
 *      Invariant 7 makes a wrong hint harmless.
 *
 * Threads: the core thread. After a failure the peer is dialled again after 100 ms, then
 * after pauses that double up to 0.5 s, and after a refusal 1 s later; each is shortened at
 * random by up to a half. If a name has several addresses, each failure is followed by an
 * attempt at the next one. TCP_USER_TIMEOUT and pings close a dead connection within 3 s.
 */
#ifndef CALLSIGN_PEER_H
#define CALLSIGN_PEER_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <uv.h>

#include "base/err.h"
#include "base/link_fault.h"
#include "peer/frame.h"
#include "peer/greeting.h"

enum {
    PEER_QUEUE_BYTES_MAX = 64 << 20,
    PEER_HANDSHAKE_MS = 6000, /* with TLS, it takes up to four round trips */
    PEER_STRANGERS_MAX = 32,
    PEER_PING_MS = 1000,
    PEER_DEAD_MS = 3000,
    PEER_ADDRESS_MAX = 256, /* bytes with NUL */
    PEER_TROUBLE_MAX = 128, /* bytes with NUL */
};

struct peers;
struct peertls;

/* All callbacks run in the core thread, from the loop. Each may be NULL. */
struct peers_events {
    void (*on_frame)(void *data, uint64_t from, const struct frame *f);
    /* The outgoing link to `id` is ready (up) or was lost (down). Frames that were queued on a lost
     * link are lost. */
    void (*on_link)(void *data, uint64_t id, bool up);
    /* The incoming link from `id` was opened (up) or lost (down). */
    void (*on_inbound)(void *data, uint64_t id, bool up);
    /* Peer `id`, which is connected or about to be, has said which cluster it belongs to. */
    void (*on_greeting)(void *data, uint64_t id, const struct greeting *g);
    /* Peer `id` was dialled, and has said which cluster it belongs to. It may still be refused. */
    void (*on_dialled)(void *data, uint64_t id, const struct greeting *g);
    /* A replica of this cluster that is not yet a peer has connected. `address` is its peer address
     * ("": unknown). Return true after calling peers_add() for it. */
    bool (*admit)(void *data, uint64_t id, const char *address);
    /* Index of the committed configuration. Replicas that are not members are told this index when
     * they are refused. */
    uint64_t (*configuration)(void *data);
    /* Returns the index of the committed configuration if replica `id` is in it, otherwise 0. The
     * result is sent to `id` when it is dialled. */
    uint64_t (*member_at)(void *data, uint64_t id);
    /* A replica with the same cluster id has connected, and its committed configuration, at log
     * index `index`, contains this replica. Called whether or not the sender is admitted. `apart`
     * means that the sender is refused, because it belongs to another cluster or its program is too
     * old. */
    void (*on_member)(void *data, uint64_t from, uint64_t index, bool apart);
    /* Peer `by` of this cluster refused this replica as a non-member. `index` is the log index of
     * the peer's committed configuration. */
    void (*on_stranger)(void *data, uint64_t by, uint64_t index);
    void *data;
};

struct peers_config {
    uint64_t id; /* the id of this replica */
    uint8_t cluster_id[16];
    const char *listen_address; /* "127.0.0.1:7101", "[::1]:7101", "host:7101"; NULL: only dial */
    const char *http_address;   /* sent to the peers */
    /* The address at which the peers reach this replica, or NULL if unknown. It is sent to them. */
    const char *peer_address;
    struct peertls *tls;  /* see peer_tls.h; NULL for plain TCP */
    bool fixed_addresses; /* dial only the addresses from peers_add(), not announced ones */
    bool keeps_links; /* a link stays when the certificate of its handshake is no longer accepted */
    struct peers_events events;
};

/* Starts to listen for peers. Returns the errors of listen_start(); errmsg has the reason. After a
 * failure the loop must run once more to close the handles. */
enum err peers_start(uv_loop_t *loop, const struct peers_config *config, char *errmsg,
                     size_t errmsg_len, struct peers **ret_peers);

/* Sets what this replica says about itself and the feature level that the cluster requires. Closes
 * links that are no longer permitted and informs the other peers. Until the first call, this
 * replica appears as a program without identities, at level 1. */
void peers_introduce(struct peers *p, const struct greeting *own, unsigned cluster_level);
/* Gets the cluster identity that this replica has adopted from its configured peers while it has
 * none of its own. Returns false if there is none. */
bool peers_adopted(const struct peers *p, uint8_t ret_identity[COMMAND_IDENTITY_BYTES]);

/* Adds a peer and starts to dial it, or changes its address. ERR_CONFIG: the address is invalid, or
 * the id is 0 or that of this replica. */
enum err peers_add(struct peers *p, uint64_t id, const char *address);
/* Records that the host name in `address` once resolved to `numeric`; both include a port. Peer
 * `id` is dialled there while no name server responds. Has no effect unless `address` is the peer's
 * configured address. */
void peers_remember(struct peers *p, uint64_t id, const char *address, const char *numeric);
/* Records that another peer has just reached `id` at `numeric`, an IP address with a port. */
void peers_hint(struct peers *p, uint64_t id, const char *numeric);
/* Removes a peer: no more frames are sent to it or accepted from it. Its links are still reported
 * as down, a moment later. */
void peers_remove(struct peers *p, uint64_t id);

/* Removes all peers that `wanted` does not want. */
void peers_retain(struct peers *p, bool (*wanted)(void *data, uint64_t id), void *data);

/* Takes a reference to `tls` and uses it for new links. TLS must already be on. Closes links whose
 * peer `tls` does not accept, unless keeps_links is set. */
void peers_set_tls(struct peers *p, struct peertls *tls);

/* Queues one frame; all frames of a loop iteration are sent in one write. ERR_AGAIN: no link is up;
 * ERR_OVERLOADED: the queue is full. After an error the frame is definitely not sent. */
enum err peers_send(struct peers *p, uint64_t to, const struct frame *f);

/* Returns the number of bytes that are queued for peer `to`. */
size_t peers_queued(const struct peers *p, uint64_t to);

/* Whether the links in both directions are up. */
bool peers_connected(const struct peers *p, uint64_t id);
/* Loop time (uv_now) of the last bytes from `id`; 0: none yet. */
uint64_t peers_last_heard_ms(const struct peers *p, uint64_t id);
/* Returns the HTTP address of the peer, or "" if it is unknown. */
const char *peers_http_address(const struct peers *p, uint64_t id);
/* Returns the address at which the peer is dialled, or "" if it is unknown. */
const char *peers_address(const struct peers *p, uint64_t id);
/* Returns why the last attempt to connect to `id` failed, in the words of the log. Returns "" if
 * the attempt succeeded or none was made yet. */
const char *peers_trouble(const struct peers *p, uint64_t id);
/* Returns the kind of that failure. */
enum link_fault peers_fault(const struct peers *p, uint64_t id);

/* Writes the IP address and port of `id` to `ret_address`, which has PEER_ADDRESS_MAX bytes. They
 * come from the connection that this replica opened to `id` or, for this replica's own id, from a
 * connection that a peer opened. Returns false if there is no such connection. */
bool peers_numeric_address(const struct peers *p, uint64_t id, char *ret_address);

struct peers_stats {
    uint64_t connected, bytes_in, bytes_out, frames_dropped, refused;
};
void peers_get_stats(const struct peers *p, struct peers_stats *ret_stats);

/* Closes everything without further events. Queued frames are sent as far as the kernel takes them
 * immediately. When all handles are closed, frees p and calls `cb`, which may be NULL. */
void peers_stop(struct peers *p, void (*cb)(void *data), void *data);

#endif
