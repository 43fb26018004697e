/*
 * verdict.h - the result of one command, and its bytes. Verdicts are sent to the replica that
 * forwarded the command, and kept with its idempotency key.
 *
 * Invariants
 *   1. Each verdict has exactly one plain encoding, of at most VERDICT_ENCODED_MAX bytes. Its short
 *      encoding, which only idempotency keys use, is never longer.
 *   2. A decoded verdict is one that the state machine can give. An outcome that only newer
 *      programs know is ERR_OUTCOME_UNKNOWN.
 *
 * Threads: pure functions. Memory: `results` and `name` belong to the verdict
 * and are freed by verdict_clear().
 */
#ifndef CALLSIGN_RAFT_FSM_VERDICT_H
#define CALLSIGN_RAFT_FSM_VERDICT_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/err.h"
#include "raft_fsm/state_types.h"

struct buf;
struct cursor;

/* The largest verdict is that of a full batch: 129 results of 26 bytes, and the head. */
enum { VERDICT_ENCODED_MAX = 3400 };
/* The largest one of a single write is that of a confirmed claim, with its name. */
enum { VERDICT_SINGLE_MAX = 1104 };

/* The result of one operation of a batch that was carried out. For those of a COMMAND_LOCKS, see
 * registry_locks_commands.c. */
struct verdict_result {
    enum err err;       /* ERR_OK, PROCESS_NOT_FOUND or VALUE_NOT_FOUND */
    bool created;       /* put: the name was free before */
    bool has_owner;     /* `owner` is set */
    bool is_drained;    /* an acquire: a drain keeps it from a free lock */
    struct owner owner; /* the entry registered, removed or found; of a value only the revision */
    uint32_t removed;   /* UNSET_PREFIX: the number of values; never with an owner */
};

/* A ticket (claims.h): number and nonce. */
struct verdict_claim {
    uint64_t id; /* 0: none */
    uint64_t nonce;
};

/* A name that is not in the command. */
struct verdict_name {
    uint64_t env_id;
    size_t len; /* 1 to COMMAND_NAME_MAX */
    char bytes[];
};

/* The numbers are part of the format. */
enum verdict_majority_outcome {
    VERDICT_MAJORITY_UNCHECKED = 0,
    VERDICT_MAJORITY_KEPT = 1,
    VERDICT_MAJORITY_IMPOSSIBLE = 2,
    VERDICT_MAJORITY_AT_RISK = 3,
};

/* Whether the cluster can do without a host (registry_majority.h). */
struct verdict_majority {
    uint8_t outcome; /* enum verdict_majority_outcome; the other members are only for AT_RISK */
    uint8_t voters;
    uint8_t remaining;   /* the voters that count */
    uint8_t unfit_state; /* enum drain_voter_state; READY if the trouble is an unknown host */
    uint64_t unfit_id;   /* a voter that does not count, although its host has no drain; or 0 */
};

struct verdict_results {
    unsigned count;
    struct verdict_result at[];
};

struct verdict {
    enum err err;       /* ERR_OK or an outcome of class CALLER */
    bool created;       /* put: the name was free before */
    bool changed;       /* the table changed, so the revision rose */
    bool has_owner;     /* `owner` is set */
    bool replayed;      /* the result of an earlier request with the same idempotency key */
    struct owner owner; /* OK: the entry registered or removed;
                           otherwise the entry that caused the refusal, if any */
    uint64_t revision;  /* revision of the registry after the command */

    /* NODE_DOWN: how many names were removed with the node. For LOCKS_FORGET and LOCKS_REPORT,
     * see command.def. */
    uint64_t removed;

    /* With SEQUENCE_TOO_LOW, the number that the command would need. */
    uint64_t sequence;

    /* CLAIM: with OK the granted claim, with CLAIM_HELD the waiting ticket, if any. */
    struct verdict_claim claim;
    /* Owned, or NULL. CLAIM_CONFIRM: the claimed name. MAJORITY_AT_RISK: the drained hosts. */
    struct verdict_name *name;

    struct verdict_majority majority; /* DRAIN_SET */

    /* With BATCH_REFUSED, the index of the refused operation, from 0, and the reason. `owner` is
     * then the owner of that operation's name. */
    unsigned refused_at;
    enum err refused_by;

    /* BATCH, VALUES and LOCKS with ERR_OK: one result for each operation, owned; else NULL.
     * For LOCKS_STEER, see registry_steering.h. */
    struct verdict_results *results;
};

/* Allocates `count` results, all zero. */
struct verdict_results *verdict_results_new(unsigned count);
struct verdict_name *verdict_name_new(uint64_t env_id, const char *bytes, size_t len);
/* Frees v->results and sets it to NULL. */
void verdict_drop_results(struct verdict *v);

/* Frees what the verdict owns; it is all zero then. */
void verdict_clear(struct verdict *v);

/* Copies everything, including `results` and `name`. */
void verdict_copy(struct verdict *to, const struct verdict *from);

/* Whether this program knows all outcomes in the verdict, and so can encode it. */
bool verdict_known(const struct verdict *v);

void verdict_encode(const struct verdict *v, struct buf *out);
/* Leaves out the numbers that the results of a batch repeat. */
void verdict_encode_short(const struct verdict *v, struct buf *out);

/* Takes one verdict off the cursor. Returns false if the bytes are not a verdict; ret_verdict is
 * unchanged. */
bool verdict_decode(struct cursor *in, struct verdict *ret_verdict);
/* Like verdict_decode(), but also takes the short encoding. */
bool verdict_decode_either(struct cursor *in, struct verdict *ret_verdict);

#endif
