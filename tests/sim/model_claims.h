/*
 * model_claims.h - a second implementation of claims, which shares no code with the state machine.
 * It keeps all tickets that were ever given, in their order.
 */
#ifndef CALLSIGN_TESTS_SIM_MODEL_CLAIMS_H
#define CALLSIGN_TESTS_SIM_MODEL_CLAIMS_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "raft_fsm/commands/verdict.h"

struct command;

enum model_stage { MODEL_WAITS, MODEL_OFFERED, MODEL_OPEN, MODEL_HOLDS };

struct model_ticket {
    uint64_t env_id;
    char *name;
    size_t len;
    uint64_t nonce;
    uint64_t node_id;
    bool open;
    enum model_stage stage;
    uint64_t by; /* MODEL_HOLDS: the replica that took the claim for it; 0: none */
    bool shared; /* another replica had taken the claim for this ticket before */
    bool held;   /* it holds the claim, or held it before */
    bool waited; /* it had to wait for the claim */
    uint64_t ended_us;
    uint64_t told;    /* the command whose client was told to spawn; 0: none */
    uint64_t told_us; /* when the client was last told to spawn */
    uint64_t told_ms; /* time that this answer promised; 0: none */
    bool goes;        /* it is being removed together with its node */
};

/* An answer that told a client to spawn. */
struct model_told {
    uint64_t since_us; /* time of the request */
    uint64_t now_us;
    uint64_t left_ms; /* time left of the claim */
};

struct model_claims {
    struct model_ticket *rows; /* number 1 first */
    size_t count, capacity;
    uint64_t now_us;   /* time of the next command; the caller sets it */
    bool offers;       /* FEATURE_CLAIM_OFFERS */
    bool by_leader;    /* no client sent the next command; the caller sets it */
    const char *wrong; /* describes a violation; NULL: none */
};

void model_claims_fini(struct model_claims *k);

/* Whether a ticket on the name of `c` holds the claim, or is the only one that may take it. */
bool model_claims_claimed(const struct model_claims *k, const struct command *c);
/* Returns the open ticket that `c` refers to, or NULL. */
struct model_ticket *model_claims_find(const struct model_claims *k, const struct command *c);

/* Adds a ticket for the claim `c`, and returns its number. */
uint64_t model_claims_add(struct model_claims *k, const struct command *c);
void model_claims_end(struct model_claims *k, struct model_ticket *t);
/* Gives the claim to `t`. False: another ticket has it. */
bool model_claims_take(struct model_claims *k, struct model_ticket *t, uint64_t by);
/* Opens the claim to all tickets on its name. False: `by` is not the only replica that took the
 * claim for `t`, or, if `by` is 0, the claim is not offered to `t` alone. */
bool model_claims_open(struct model_claims *k, struct model_ticket *t, uint64_t by);
/* Ends all tickets on the name of `c`, because it is registered. */
void model_claims_end_all(struct model_claims *k, const struct command *c);
/* Ends all open tickets. */
void model_claims_clear(struct model_claims *k);
/* Ends the tickets of a node that is down, and returns how many there were. No node of the
 * simulation reaches CLAIMS_NODE_MAX. */
size_t model_claims_end_node(struct model_claims *k, uint64_t node_id);

/* The client of command `key` was told to spawn for this ticket. Returns what is wrong with that
 * answer, or NULL. */
const char *model_claims_tell(struct model_claims *k, const struct verdict_claim *claim,
                              uint64_t key, const struct model_told *how);

#endif
