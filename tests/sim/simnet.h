/*
 * simnet.h - the links of a simulated world. Each pair of replicas has one connection per
 * direction, as in src/peer/peer.h.
 *
 *   DOWN -> dial, both ends run, no cut                      -> UP
 *   UP   -> reset, an end stops, or a cut lasts too long     -> DEAD
 *   DEAD -> sender and receiver are notified                 -> DOWN
 *
 * A connection delivers in order and without gaps until it ends. Then the frames in flight are
 * lost, both ends are notified at different times, and the sender dials again. A cut delays frames
 * silently, and they are delivered after the cut, as TCP retransmits them, unless one end closes
 * the connection before. The faults of the world can do more than TCP: single frames may be lost,
 * sent twice or overtaken.
 */
#ifndef CALLSIGN_TESTS_SIM_SIMNET_H
#define CALLSIGN_TESTS_SIM_SIMNET_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/err.h"
#include "base/list.h"
#include "peer/frame.h"

struct node;
struct world;

enum { SIMNET_NODES_MAX = 7 };

struct simnet_frame {
    struct list link;
    uint64_t arrive_us;
    uint64_t from;
    enum frame_type type;
    uint64_t id;
    size_t n;
    uint8_t *payload; /* exactly n bytes, so that a sanitizer detects reads behind the end */
};

enum simnet_state { LINE_DOWN, LINE_UP, LINE_DEAD };

/* The connection from one replica to another one. */
struct simnet_line {
    struct world *world;
    unsigned from, to;
    enum simnet_state state;
    unsigned epoch;     /* number of the connection */
    bool inbound;       /* the receiver considers the connection open */
    struct list frames; /* in flight, by time of arrival */
    size_t bytes;
    unsigned sent; /* number of frames so far */
    unsigned held; /* number of frames that wait for the end of a cut */
    uint64_t last_arrival_us;
    bool cut;             /* no frame passes */
    bool lame;            /* frames pass without acknowledgement, so the connection will time out */
    unsigned cuts;        /* number of cuts so far */
    uint64_t extra_us;    /* additional delay */
    uint64_t bytes_per_s; /* 0: unlimited */
    uint64_t busy_until_us; /* when the frames so far have left at that rate */
    uint64_t sent_bytes;
    bool dialling;
};

struct simnet {
    struct simnet_line lines[SIMNET_NODES_MAX][SIMNET_NODES_MAX];
    /* Faults, per million frames. */
    uint64_t loss, doubled, late;
};

void simnet_init(struct world *w);

/* The process of `n` has started, or ended. */
void simnet_node_up(struct node *n);
void simnet_node_down(struct node *n);

/* Ends the connections of `n` with replicas that are no longer members. */
void simnet_look(struct node *n);
/* `n` closes both links with the replica of this index. */
void simnet_disconnect(struct node *n, unsigned other);

struct simnet_line *simnet_line(struct world *w, unsigned from, unsigned to);

/* Begins a silent cut. simnet_mend ends it. */
void simnet_cut(struct simnet_line *l);
/* Frames pass, but the acknowledgements are cut. */
void simnet_lame(struct simnet_line *l);
void simnet_mend(struct simnet_line *l);
void simnet_cut_pair(struct world *w, unsigned a, unsigned b);
/* Limits the rate of all links to `n`; 0 ends the limit. */
void simnet_limit(struct node *n, uint64_t bytes_per_s);
void simnet_mend_all(struct world *w);
void simnet_reset(struct simnet_line *l);

/* The functions of struct net; impl is the struct node of the replica. */
enum err simnet_send(void *impl, uint64_t to, const struct frame *f);
size_t simnet_queued(void *impl, uint64_t to);

#endif
