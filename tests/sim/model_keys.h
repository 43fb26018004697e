/*
 * model_keys.h - a second implementation of idempotency keys, which shares no code with the state
 * machine. It keeps a table of all keys that were ever used, the newest last.
 */
#ifndef CALLSIGN_TESTS_SIM_MODEL_KEYS_H
#define CALLSIGN_TESTS_SIM_MODEL_KEYS_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "raft_fsm/commands/verdict.h"

struct command;

/* The owner of a key. Keys of different owners may be equal. */
struct model_owner {
    enum { MODEL_ENV, MODEL_CLAIMS, MODEL_NODE, MODEL_RESTORES } kind;
    uint64_t id; /* id of the environment or the node */
};

struct model_key {
    struct model_owner owner;
    uint64_t key;     /* hash of its text */
    uint64_t request; /* hash of the command without the key */
    uint64_t at_ms;
    struct verdict verdict;
};

struct model_keys {
    struct model_key *rows;
    size_t count, capacity;
    uint64_t now_ms; /* time according to the log */
    bool scoped;     /* FEATURE_KEY_SCOPES: keys also belong to other owners than environments */
};

void model_keys_fini(struct model_keys *k);
/* Removes all keys. */
void model_keys_forget(struct model_keys *k);

/* Sets the time to that of the entry that is applied next. */
void model_keys_advance(struct model_keys *k, uint64_t now_ms);

/* Whether the key of `c` was used before, and so decides the result: *ret_verdict is a copy of the
 * stored verdict, or an error. */
bool model_keys_decide(const struct model_keys *k, const struct command *c,
                       struct verdict *ret_verdict);

/* Stores the verdict `v` of a command whose key was not used before. */
void model_keys_add(struct model_keys *k, const struct command *c, const struct verdict *v);

#endif
