/* peer_internal.h - shared by peer.c (start, stop, timers), peer_out.c (outgoing connections),
 * peer_in.c (incoming ones) and peer_identity.c. Only these and their tests include it. */
#ifndef CALLSIGN_PEER_INTERNAL_H
#define CALLSIGN_PEER_INTERNAL_H

#include <stdbool.h>
#include <stdint.h>
#include <uv.h>

#include "base/clock.h"
#include "base/list.h"
#include "base/listen.h"
#include "peer/peer.h"
#include "peer/peer_link.h"

enum {
    PEER_REDIAL_MIN_MS = 100,
    PEER_REDIAL_MAX_MS = 500,
    PEER_REDIAL_REFUSED_MS = 1000, /* pause after a refusal, whose reason rarely changes soon */
};

/* Values of a link's `phase`. */
enum peer_phase { PEER_STRANGER, PEER_REFUSED, PEER_DIALLING, PEER_GREETING, PEER_UP };
/* State of the outgoing side. */
enum peer_dial { PEER_IDLE, PEER_RESOLVING, PEER_LINKED };

struct peer {
    struct list list;
    struct peers *peers;
    uint64_t id;
    char address[PEER_ADDRESS_MAX];
    char told[PEER_ADDRESS_MAX]; /* the address that the peer announced; "": unknown */
    bool elsewhere;              /* the peer is dialled at `told`, not at `address` */
    /* The resolvers of the hosts in `address` and in `told`. Each is NULL until it is needed. */
    struct resolver *resolvers[2];
    struct sockaddr_storage reached; /* where the peer was last reached; AF_UNSPEC: unknown */
    bool hint_is_due;                /* the next attempt uses the hint, if the last one failed */
    bool at_hint;                    /* in state LINKED, the hint was dialled */
    char http_address[PEER_ADDRESS_MAX];
    bool removed;   /* the peer is freed once nothing refers to it */
    unsigned users; /* links that refer to this peer */
    enum peer_dial dial;
    uint64_t dial_at_ms;
    uint64_t asked_ms;          /* in state RESOLVING, when the lookup began */
    struct sockaddr_storage to; /* in state LINKED, the address that was dialled */
    unsigned redial_ms;
    struct peer_link *out, *in;
    char trouble[PEER_TROUBLE_MAX]; /* why the last attempt to connect failed; "" after success */
    enum link_fault fault;          /* the kind of `trouble` */
    struct greeting greeting;       /* the newest greeting from a link that is up */
    uint64_t in_life;               /* random number of the process that opened `in` */
    uv_connect_t connect;
    uint64_t last_heard_ms;
    /* When each kind of warning was last logged, so that one kind does not suppress another. */
    uint64_t complained_ms, in_complained_ms, refused_ms, in_refused_ms;
};

/* Listens on one address. */
struct peer_port {
    struct peers *peers;
    uv_poll_t poll;
    int fd;
    bool open;           /* also true while the handle is closing */
    uint64_t open_at_ms; /* when to open it again, if it is closed */
};

struct peers {
    uv_loop_t *loop;
    uint64_t id, life;
    uint8_t cluster_id[16];
    char http_address[PEER_ADDRESS_MAX];
    char peer_address[PEER_ADDRESS_MAX];
    bool fixed_addresses, keeps_links;
    struct peers_events events;
    struct greeting own, adopted; /* see peer_identity.c */
    uint64_t own_version;         /* counts the changes of `own` */
    unsigned cluster_level;
    struct peertls *tls; /* holds a reference; NULL: no TLS */
    uint64_t judged_ms;  /* last check of the certificates of open links */
    struct list peers;
    struct list strangers; /* accepted links that are not admitted yet */
    unsigned strangers_count;
    struct listen listen;
    struct peer_port ports[LISTEN_MAX];
    uv_timer_t timer;
    uv_prepare_t prepare;
    uv_check_t check;
    uv_idle_t idle;   /* active while a link has something to send immediately */
    unsigned handles; /* open handles and links */
    bool stopping;
    void (*stopped)(void *data);
    void *stopped_data;
    struct clock_pause pause;
    uint64_t complained_ms, stranger_complained_ms, port_complained_ms, two_complained_ms;
    uint32_t seed;
    struct peers_stats stats;
};

/* The peer with this id, or NULL. */
struct peer *peer_find(const struct peers *p, uint64_t id);
/* Whether a warning may be logged: once per 30 seconds for each *complained_ms. */
bool peer_may_complain(const struct peers *p, uint64_t *complained_ms);
/* Call when a handle of `p` was closed. The call for the last handle completes peers_stop(). */
void peer_release(struct peers *p);
/* Like peer_release(), for a closed link that referred to `q`. */
void peer_unref(struct peer *q);
/* Sends a frame of the handshake and releases its payload. */
enum err peer_send_handshake(struct peer_link *l, enum frame_type type, struct buf *payload);

/* Starts to connect. */
void peer_out_dial(struct peer *q);
/* Call in state RESOLVING. Connects once an address is known, or gives up. */
void peer_out_resolve(struct peer *q);
/* Changes the address and gives up the connection to the old one. */
void peer_out_set_address(struct peer *q, const char *address);
/* Records that the host in `address` was reached at `numeric` earlier. */
void peer_out_remember(struct peer *q, const char *address, const char *numeric);
/* Records that another peer has just reached `q` at `numeric`. */
void peer_out_hint(struct peer *q, const char *numeric);
/* Frees what only the outgoing side uses. */
void peer_out_fini(struct peer *q);
/* `q` connected and says that it accepts peers at `address` ("": unknown). After a failed attempt,
 * this address and the configured one are tried alternately. */
void peer_out_set_told(struct peer *q, const char *address);
/* The address that is dialled or connected. */
const char *peer_out_address(const struct peer *q);

/* Sends this replica's greeting, without an identity that is only adopted. */
void peer_identity_send(struct peers *p, struct peer_link *l);
/* Responds to the greeting of a replica that this one has dialled. */
void peer_identity_respond(struct peers *p, struct peer_link *l, const struct greeting *theirs);
/* Sends the greeting again if the link is up and has carried an older one. NULL-safe. */
void peer_identity_update(struct peers *p, struct peer_link *l);
/* Calls greeting_judge() with this replica's greeting and the feature level of its cluster. */
const char *peer_identity_judge(const struct peers *p, const struct greeting *theirs);
/* Whether this replica does not know its cluster yet. */
bool peer_identity_unknown(const struct peers *p);
/* Stores the greeting that arrived on q->out. The sender is the replica at the address of `q`,
 * which is not necessarily `q`. */
void peer_identity_dialled(struct peer *q, const struct greeting *theirs);
void peer_identity_lost(struct peers *p);
/* Handles a new IDENTITY that `q` sent over an established link. */
void peer_identity_changed(struct peer *q, struct peer_link *l, const struct frame *f);

/* Accepts connections at this address. Returns the errors of listen_start(); the reason is in
 * p->listen.why. */
enum err peer_in_start(struct peers *p, const char *address);
/* Closes the ports that are open. */
void peer_in_stop(struct peers *p);
/* Called on each tick: times out handshakes, admits waiting links and reopens closed ports. */
void peer_in_tick(struct peers *p);

#endif
