/*
 * clients.h - the clients of a simulated world, which read and write.
 *
 * Requests are submitted to random replicas, as an HTTP thread would do it. There are few names, so
 * that requests collide. Every put has an owner of its own. Some writes have an idempotency key,
 * and are sent again through any replica, after an unknown outcome or at random. Claims wait for
 * each other, and are confirmed, aborted or left to expire. Each answer is checked against the
 * history.
 */
#ifndef CALLSIGN_TESTS_SIM_CLIENTS_H
#define CALLSIGN_TESTS_SIM_CLIENTS_H

#include <stdbool.h>
#include <stdint.h>

#include "base/buf.h"
#include "base/list.h"
#include "clients_locks.h"
#include "model_writers.h"
#include "service.h"

struct node;
struct world;

enum {
    CLIENTS_RECENT = 16,
    CLIENTS_NAME_MAX = 1024,
    CLIENTS_KEY_MAX = 24,
    CLIENTS_REPEATS_MAX = 6, /* most attempts for one write */
};

/* One request and what is needed to judge its answer. */
struct client_call {
    struct service_request request;
    struct list link;
    struct node *node;
    uint64_t since_us;
    uint64_t late_us; /* an answer after this time is late, unless the replica was paused */
    uint64_t floor;   /* lowest revision that a linearizable read may return */
    uint64_t key;     /* history_key() of the command */
    bool *ret_done;   /* set to true when the call ends; may be NULL */
    enum err *ret_err;
    bool *ret_replayed;
    struct command asked; /* a copy, because the core may change the one in `request` */
    bool claims;
    bool is_own;               /* a session of clients_locks.h has sent it */
    uint64_t poll;             /* number of a poll whose client disconnects; 0: it does not */
    struct holder_time proves; /* of the heartbeat after which it lists the tickets */
    struct buf ops;            /* operations of a batch */
    unsigned attempts;         /* number of earlier attempts */
    char text[CLIENTS_KEY_MAX];
    char name[CLIENTS_NAME_MAX];
};

/* What a client knows about the order of its writes. */
struct client_writer {
    uint64_t last;
    uint64_t floor;
};

struct clients {
    struct list open;
    struct list repeats;                       /* calls that are sent again */
    unsigned last_text;                        /* number of the last idempotency key */
    uint64_t last_nonce;                       /* nonce of the last claim */
    struct verdict_claim told[CLIENTS_RECENT]; /* claims last told to spawn */
    unsigned told_at;
    struct client_session sessions[CLIENTS_SESSIONS];
    uint64_t last_poll;
    uint64_t last_sequence; /* of a guarded batch */
    struct client_writer writers[MODEL_WRITERS];
    unsigned joins; /* lunatic nodes that were submitted */
    unsigned submitted;
    uint64_t last_process;
    struct owner recent[CLIENTS_RECENT]; /* owners in recent answers */
    struct command last_put;             /* may be sent again */
    char last_name[CLIENTS_NAME_MAX];
};

void clients_init(struct world *w);
void clients_fini(struct world *w);
/* Begins to submit requests, until options.ops are submitted. */
void clients_begin(struct world *w);
bool clients_done(const struct world *w);

/* The process of `n` has ended, so its clients get no answer. */
void clients_node_down(struct node *n);
/* Checks the answers that the core of `n` gave in this step. */
void clients_collect(struct node *n);

/* Submits one request of a directed test. At its end *ret_done and *ret_err are set. Both may be
 * NULL, and must stay valid until then. */
void clients_put(struct node *n, const char *name, uint32_t timeout_ms, bool *ret_done,
                 enum err *ret_err);
void clients_read(struct node *n, const char *name, uint32_t timeout_ms, bool *ret_done,
                  enum err *ret_err);

/* For clients_*.c: creates a request, which the caller fills in and passes to clients_submit. */
struct client_call *clients_call(struct node *n, uint32_t timeout_ms);
void clients_submit(struct client_call *c);
/* Frees a request that was not submitted. */
void clients_drop(struct client_call *c);
/* Sends the same request again later, through any replica, if it has an idempotency key. */
void clients_repeat(struct world *w, const struct client_call *of);

/* Requests a change of the members. operator_answered() is called with the result, unless the
 * replica stops before. */
void clients_ask(struct node *n, const struct service_members *ask, uint32_t timeout_ms);

#endif
