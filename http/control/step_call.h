/*
 * step_call.h - the state of a request of a lunatic node, or for tokens, invitations, joins or the
 * CA. It may take several steps: requests to the core, and waits until the runtime list shows a
 * change (exchange_call.h).
 *
 * Lunatic nodes have no timeouts: a node whose poll is not answered never polls again. So the whole
 * request has one time limit, STEP_CALL_MS, which is shorter than that of other requests. When it
 * is over, `then` is called with the current runtime list. A response is sent after 1.5 s at the
 * latest.
 *
 * Threads: the HTTP thread of the exchange. Memory: 100 bytes, 5 KiB for a registration, and the
 * strings.
 */
#ifndef CALLSIGN_HTTP_CONTROL_STEP_CALL_H
#define CALLSIGN_HTTP_CONTROL_STEP_CALL_H

#include <stdbool.h>
#include <stdint.h>

#include "base/buf.h"
#include "http/control/bodies.h"

struct exchange;
struct nodelist;
struct runtime_list;

enum {
    STEP_CALL_MS = 900,       /* time limit for all steps together */
    STEP_CALL_SLACK_MS = 100, /* extra wait, in case the core thread is blocked */
};

/* Whether the runtime list shows what a call waits for. */
typedef bool (*step_call_shown_cb)(const struct exchange *x, const struct runtime_list *r);

/* A node that registers. */
struct node_registration {
    struct bodies_registration body;
    char base_url[BODIES_URL_MAX];
    char *certificate;    /* owned; NULL: not signed yet */
    char *ca_certificate; /* owned; the certificate of the CA that signed `certificate` */
};

struct step_call {
    /* The next step: sets the response, or calls exchange_prepare() or exchange_call_wait().
     * x->request.err is what the core answered. */
    void (*then)(struct exchange *x);
    step_call_shown_cb shown;               /* the condition that ends the current wait */
    uint64_t end_ms;                        /* the deadline, on the clock of host->conns.now_ms */
    struct node_registration *registration; /* owned, or NULL */
    struct buf texts;                       /* strings that the command points to */
    /* A reference to the runtime list that the command uses or that a poll saw, or NULL. */
    struct runtime_list *runtime_list;
    struct nodelist *list; /* a reference to the list that is the response, or NULL */
    void *state;           /* owned, one allocation: see api/vault_call.h; or NULL */
};

/* NULL-safe. */
void step_call_free(struct step_call *c);

/* Milliseconds until the deadline of the call, at least 1. */
uint32_t step_call_left_ms(const struct step_call *c, uint64_t now_ms);

#endif
