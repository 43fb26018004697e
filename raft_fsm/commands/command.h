/*
 * command.h - the commands of the registry, and the log entries that contain them.
 *
 * Commands are self-contained: time, ids and conditions are fields. So every replica that applies
 * the same bytes to the same state gets the same new state and the same verdicts.
 * docs/internals/protocol.md describes the bytes.
 *
 * Invariants
 *   1. A decoded command is valid: names, sizes and flags were checked.
 *   2. Each command has exactly one encoding.
 *   3. A version or operation that this program does not know gives ERR_VERSION and is never
 *      skipped.
 *   4. Each operation uses its own members of struct command; the others are ignored and not
 *      encoded.
 *
 * Threads: pure functions. Memory: none of its own; a decoded name, key or list of operations
 * points into the input.
 */
#ifndef CALLSIGN_RAFT_FSM_COMMAND_H
#define CALLSIGN_RAFT_FSM_COMMAND_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/err.h"
#include "raft_fsm/commands/command_claim.h"
#include "raft_fsm/commands/command_control.h"
#include "raft_fsm/commands/command_drain.h"
#include "raft_fsm/commands/command_name.h"
#include "raft_fsm/commands/command_node.h"
#include "raft_fsm/commands/command_origin.h"
#include "raft_fsm/commands/command_range.h"
#include "raft_fsm/commands/command_restore.h"
#include "raft_fsm/commands/command_singleton.h"
#include "raft_fsm/vault.h"

struct buf;

enum {
    COMMAND_KEY_MAX = 64,    /* bytes of an idempotency key */
    COMMAND_AUTHOR_MAX = 64, /* bytes of the name of a token */
    COMMAND_OPS_MAX = 128,   /* operations of one COMMAND_BATCH */
    /* The same if the first one is a guard, with FEATURE_UNCOUNTED_GUARD. */
    COMMAND_GUARDED_OPS_MAX = COMMAND_OPS_MAX + 1,
    /* Limit on the encoded operations of a command. One takes up to 39 bytes, including its length,
     * plus its name. Only values and ranges can exceed this. */
    COMMAND_OPS_BYTES_MAX = COMMAND_OPS_MAX * (39 + COMMAND_NAME_MAX),
    COMMAND_ENCODED_MAX = 136 * 1024,     /* bytes of one command: those operations and its head */
    COMMAND_BATCH_COUNT_MAX = 4096,       /* commands in one log entry */
    COMMAND_BATCH_BYTES_MAX = 512 * 1024, /* bytes of one log entry */
};

/* command.def describes the operations. */
enum command_op {
#define OP(name, number, family, feature, flags) COMMAND_##name = (number),
#include "raft_fsm/commands/command.def"
#undef OP
};

/* The operations of a family share the functions that check, encode and apply them. */
enum command_family {
    COMMAND_FAMILY_UNKNOWN,    /* the number is not in command.def */
    COMMAND_FAMILY_NAME,       /* changes one name, alone or in a batch */
    COMMAND_FAMILY_BATCH,      /* has operations, of which all or none are applied */
    COMMAND_FAMILY_CLAIM,      /* takes or changes a claim */
    COMMAND_FAMILY_NODE,       /* begins or ends a lease */
    COMMAND_FAMILY_RESTORE,    /* is a step of a restore */
    COMMAND_FAMILY_ORIGIN,     /* is about the cluster itself */
    COMMAND_FAMILY_CONTROL,    /* is about lunatic nodes */
    COMMAND_FAMILY_VAULT,      /* changes the vault */
    COMMAND_FAMILY_LOCK_BATCH, /* has operations that acquire and release locks */
    COMMAND_FAMILY_LOCK_NODE,  /* is about the tickets of one node */
    COMMAND_FAMILY_LOCK_NAME,  /* is about the lock of one name */
    COMMAND_FAMILY_DRAIN,      /* is about drained hosts */
    /* The remaining families occur only within a batch. */
    COMMAND_FAMILY_LOOKUP, /* looks up one name */
    COMMAND_FAMILY_GUARD,  /* requires that a lock is held */
    COMMAND_FAMILY_VALUE,  /* is about one value */
    COMMAND_FAMILY_PREFIX, /* is about the values under a prefix */
};

enum {
    COMMAND_IF_ABSENT = 1 << 0,   /* put, get: only if the name is free; restore begin,
                                     commit: only if no name is registered; node down, with
                                     FEATURE_IF_UNLOCKED: only if the lease has no tickets */
    COMMAND_IF_REVISION = 1 << 1, /* only if the entry has the revision if_revision; node
                                     down: only if the running lease has it; module
                                     remove: only if the module was last used at it */
    COMMAND_IF_OWNER = 1 << 2,    /* remove, get: only if (node_id, process_id) holds the name */
    COMMAND_IF_UNUSED = 1 << 2, /* node down, with FEATURE_CLIENTS: only without names and claims */
    COMMAND_BOUND = 1 << 3,     /* claim confirm, abort, with FEATURE_BOUND_CLAIMS: only if
                                     claim.binding permits the claim; put, batch, with
                                     FEATURE_OWN_NAMES: takes no name from another node */
    COMMAND_INCARNATION = 1 << 4, /* put, remove (with IF_OWNER), batch, claim, locks, node up and
                                     down, with FEATURE_INCARNATIONS: only if `incarnation` is the
                                     present one of the node; node up: 0 begins a new one */
    COMMAND_AUTHORED = 1 << 5,    /* with FEATURE_AUTHORS: has an author; not for operations
                                     of a batch */
    COMMAND_EARLY = 1 << 6,       /* node down, with FEATURE_LOCKS: the lease has not expired yet */
    COMMAND_ORDERED = 1 << 6,     /* values, with FEATURE_SEQUENCES: has a sequence number */
    COMMAND_KEYED = 1 << 7,       /* has an idempotency key; not for operations of a batch */
};

/* The encoded operations of a COMMAND_BATCH, each with its length as u16: command_ops_add() writes
 * them, command_ops_next() reads them. */
struct command_ops {
    const uint8_t *bytes; /* borrowed */
    size_t len;
    unsigned count; /* 1 to COMMAND_OPS_MAX or COMMAND_GUARDED_OPS_MAX */
};

/* Limits on the names that a COMMAND_LOCKS registers, or on the values of a COMMAND_VALUES. The
 * replica that takes the request sets them, because the state machine does not know them. */
struct command_limits {
    uint64_t bytes_max; /* on registry_entries_bytes() or registry_values_bytes(); 0: none */
    /* Bit i is set if the environment of operation i has reached the token's limit of names. */
    uint8_t crowded[COMMAND_OPS_MAX / 8];
};

static inline bool command_limits_crowd(const struct command_limits *l, unsigned op)
{
    return (l->crowded[op / 8] >> op % 8 & 1) != 0;
}

struct command_value {
    const void *bytes; /* borrowed */
    size_t size;       /* 0 to VALUE_SIZE_MAX */
};

/* The numbers are part of the format. */
enum command_refusal_reason {
    COMMAND_NOT_REFUSED = 0,
    COMMAND_REFUSED_FULL = 1,     /* names-max-mib */
    COMMAND_REFUSED_UNLEASED = 2, /* require-leases */
    COMMAND_REFUSED_CROWDED = 3,  /* the binding names=N */
};

/* A replica has refused a put, a claim or a batch (registry_quota.h). The command is logged only so
 * that its idempotency key keeps this outcome. */
struct command_refusal {
    uint8_t reason; /* enum command_refusal_reason */
    uint8_t at;     /* the operation of a batch, else 0 */
};

/* The place of a command among those of its client (writers.h). */
struct command_writer {
    uint64_t id;     /* 0: the command has no writer, and the other members are 0 too */
    uint64_t number; /* not 0, and not below `floor` */
    uint64_t floor;  /* the client has given up or renumbered each call with a lower number */
};

struct command_context {
    const char *name;         /* name of the token: printable bytes, not NUL-terminated; borrowed */
    uint8_t name_len;         /* 0 to COMMAND_AUTHOR_MAX */
    bool removes_environment; /* the command is part of removing an environment */
    /* The wall clock of the leader in ms since 1970, or 0 if it is not given. It also applies to
     * the rest of the log entry. It is needed because the time of the entry lags behind after an
     * outage. */
    uint64_t time_ms;
    /* The next members need FEATURE_CLIENTS. */
    bool is_address;           /* the cluster has no tokens, and `name` is the client's address */
    bool own_leases;           /* only leases that were begun under `name` may be changed */
    uint64_t values_bytes_max; /* limit on the values of each environment; 0: none */
    /* The next members need FEATURE_SINGLETONS. */
    struct singleton_report report; /* for the holders that a LOCKS or NODE_DOWN ends */
    uint32_t silence_ms;            /* an expiry: time since the leader saw a sign of life, or 0 */
    struct command_refusal refusal; /* needs FEATURE_KEPT_REFUSALS */
    struct ticket_traits traits;    /* for the acquires of a LOCKS */
    struct command_writer writer;   /* needs FEATURE_WRITERS */
};

struct command {
    enum command_op op;
    unsigned flags; /* COMMAND_IF_* and the others above */

    /* The idempotency key, if COMMAND_KEYED is set. */
    const char *key; /* printable bytes, not NUL-terminated; borrowed */
    size_t key_len;  /* 1 to COMMAND_KEY_MAX */

    struct command_context context; /* with COMMAND_AUTHORED */

    /* Used with COMMAND_INCARNATION. In a batch, it applies to all nodes. */
    uint64_t incarnation;

    /* The environment of the name, if the command has a name. Without FEATURE_KEY_SCOPES it is also
     * the scope of the idempotency key. */
    uint64_t env_id;

    /* PUT, REMOVE and GET use the following members. CLAIM, LOCKS_FORGET and LOCKS_STEER also use
     * the name. */
    const char *name;     /* not NUL-terminated; borrowed */
    size_t name_len;      /* 1 to COMMAND_NAME_MAX */
    uint64_t node_id;     /* put: the new owner; remove, get: the owner with IF_OWNER, else
                             0; NODE_UP, NODE_DOWN, RUNTIME_REMOVE, CLAIM, LOCKS_*: the node */
    uint64_t process_id;  /* the owner's process; CLAIM_CONFIRM uses it for the new owner */
    uint64_t if_revision; /* with COMMAND_IF_REVISION, else 0 */

    union {
        struct {
            struct command_ops ops;       /* BATCH, LOCKS, VALUES */
            struct command_limits limits; /* LOCKS, VALUES */
            uint64_t sequence;            /* VALUES with COMMAND_ORDERED */
        };
        struct command_value value; /* SET */
        struct command_range range; /* CHECK_PREFIX, UNSET_PREFIX */
        uint64_t session;           /* LOCKS_END: the number of the session */
        uint64_t heard_revision;    /* LOCKS_HEARD */
        struct command_node node;   /* NODE_UP */
        struct command_claim claim; /* commands about claims */
        struct command_restore restore;
        struct command_origin origin;     /* LEVEL, FOUND, MARK, RAISE */
        struct command_control control;   /* commands about lunatic nodes */
        struct vault_record record;       /* VAULT_SET */
        struct command_steering steering; /* LOCKS_STEER */
        struct command_drain drain;       /* DRAIN_SET, DRAIN_END, DRAIN_END_ALL */
        uint64_t drain_revision;          /* DRAIN_EXPIRE */
    };
};

/* Returns the family of any number. A number that two rows have does not compile. */
static inline enum command_family command_family_of(unsigned op)
{
    switch (op) {
#define OP(name, number, family, feature, flags)                                                   \
    case (number):                                                                                 \
        return COMMAND_FAMILY_##family;
#include "raft_fsm/commands/command.def"
#undef OP
    default:
        return COMMAND_FAMILY_UNKNOWN;
    }
}

/* Whether the operation is about claims. */
static inline bool command_claims(unsigned op)
{
    return command_family_of(op) == COMMAND_FAMILY_CLAIM;
}

/* Whether the operation belongs to a restore: restore.h applies it, not registry.h. */
static inline bool command_restores(unsigned op)
{
    return command_family_of(op) == COMMAND_FAMILY_RESTORE;
}

/* Whether the operation is about the cluster itself. */
static inline bool command_originates(unsigned op)
{
    return command_family_of(op) == COMMAND_FAMILY_ORIGIN;
}

/* Whether the operation is about locks. */
static inline bool command_locks(unsigned op)
{
    const enum command_family family = command_family_of(op);

    return family == COMMAND_FAMILY_LOCK_BATCH || family == COMMAND_FAMILY_LOCK_NODE ||
           family == COMMAND_FAMILY_LOCK_NAME;
}

/* Whether all operations of the command are applied, or none. */
static inline bool command_is_batch(unsigned op)
{
    return command_family_of(op) == COMMAND_FAMILY_BATCH;
}

static inline bool command_is_of_prefix(unsigned op)
{
    return command_family_of(op) == COMMAND_FAMILY_PREFIX;
}

/* Whether an operation of a batch is about values, and not about a name. */
static inline bool command_is_of_value(unsigned op)
{
    const enum command_family family = command_family_of(op);

    return family == COMMAND_FAMILY_VALUE || family == COMMAND_FAMILY_PREFIX;
}

static inline bool command_is_ordered(const struct command *c)
{
    return c->op == COMMAND_VALUES && (c->flags & COMMAND_ORDERED) != 0;
}

/* Whether an operation is allowed only in a COMMAND_VALUES. */
static inline bool command_needs_values(unsigned op)
{
    const enum command_family family = command_family_of(op);

    return family == COMMAND_FAMILY_GUARD || family == COMMAND_FAMILY_VALUE ||
           family == COMMAND_FAMILY_PREFIX;
}

/* Whether the operation can take a name from another node. Claims and locks get only free names. */
static inline bool command_replaces(unsigned op)
{
    return op == COMMAND_PUT || command_is_batch(op);
}

/* Whether a command with this operation uses the member `ops`. */
static inline bool command_has_ops(unsigned op)
{
    const enum command_family family = command_family_of(op);

    return family == COMMAND_FAMILY_BATCH || family == COMMAND_FAMILY_LOCK_BATCH;
}

/* Whether the command deletes a node on condition that this ends no lock. */
static inline bool command_spares_locks(const struct command *c)
{
    return c->op == COMMAND_NODE_DOWN && (c->flags & COMMAND_IF_ABSENT) != 0;
}

/* Whether the command deletes a node on condition that this ends no name and no claim. */
static inline bool command_spares_names(const struct command *c)
{
    return c->op == COMMAND_NODE_DOWN && (c->flags & COMMAND_IF_UNUSED) != 0;
}

/* Whether the state machine has to enforce a binding of the author's token. */
static inline bool command_has_bound_author(const struct command *c)
{
    return (c->flags & COMMAND_AUTHORED) != 0 &&
           (c->context.own_leases || c->context.values_bytes_max != 0);
}

static inline bool command_has_writer(const struct command *c)
{
    return (c->flags & COMMAND_AUTHORED) != 0 && c->context.writer.id != 0;
}

static inline bool command_is_refused(const struct command *c)
{
    return (c->flags & COMMAND_AUTHORED) != 0 && c->context.refusal.reason != COMMAND_NOT_REFUSED;
}

/* Returns the level of the operation's feature in command.def, or 0 if it has none. Some flags and
 * members need a higher level: see registry_permits(). */
unsigned command_level_of(enum command_op op);

/* Returns the author of the command, after adding an empty one if it has none. */
struct command_context *command_ensure_context(struct command *c);

/* Whether the name of a client has up to 64 printable bytes. */
bool command_author_valid(const char *name, size_t len);

/* Whether an idempotency key has 1 to 64 bytes, each printable ASCII or a space. */
bool command_key_valid(const char *key, size_t len);

/* Whether the command is valid (invariant 1): ERR_OK, ERR_BAD_NAME, ERR_VERSION (a level that only
 * newer programs know) or ERR_MALFORMED. */
enum err command_check(const struct command *c);

/* Appends the bytes of `c`, which must be valid, to `out`. */
void command_encode(const struct command *c, struct buf *out);

/* Decodes a command. Errors: ERR_MALFORMED, ERR_VERSION. ret_command->name points into `bytes`. */
enum err command_decode(const void *bytes, size_t n, struct command *ret_command);

/* Appends a valid operation without an idempotency key to those of a batch. */
void command_ops_add(struct buf *out, const struct command *op);

/* Reads the operation at offset `*at` of a valid command, and moves `*at` to the next operation.
 * Start with offset 0. */
void command_ops_next(const struct command_ops *ops, size_t *at, struct command *ret_op);

/* Whether a valid command has an operation on a prefix. */
bool command_has_prefixes(const struct command *c);

/* A digest of the request without key and author. Two requests with the same digest count as equal.
 * It is the same on every machine. */
struct command_fingerprint {
    uint64_t words[2];
};
struct command_fingerprint command_fingerprint(const struct command *c);

/* Returns a fingerprint that also leaves out the nodes of guards, which come from the token and not
 * from the request. */
struct command_fingerprint command_fingerprint_unbound(const struct command *c);

/* A log entry under construction. Call command_batch_begin(), command_batch_add() for each command,
 * and command_batch_end(). The entry is padded with zeros to a multiple of 8 bytes, because libraft
 * 0.15 loses entries of any other length. */
struct command_batch {
    struct buf *out;
    size_t start;   /* offset of the batch in out */
    unsigned count; /* commands added */
};

void command_batch_begin(struct command_batch *b, struct buf *out);

/* Whether a further command of n encoded bytes still fits the limits. */
bool command_batch_fits(const struct command_batch *b, size_t n);

/* Appends one already encoded command; it must fit. */
void command_batch_add(struct command_batch *b, const void *encoded, size_t n);

/* Completes the entry. `now_ms` is the time of the leader, about milliseconds since 1970
 * (src/consensus/logclock.h). The state machine ignores a time that is lower than the one
 * before. */
void command_batch_end(struct command_batch *b, uint64_t now_ms);

/* Reads a log entry. Opening it checks the count, so `next` gives exactly `count` commands, or an
 * error. */
struct command_reader {
    const uint8_t *at;
    const uint8_t *end;
    unsigned left;
    unsigned count;
    uint64_t now_ms;
};

enum err command_reader_open(struct command_reader *r, const void *bytes, size_t n);
enum err command_reader_next(struct command_reader *r, struct command *ret_command);

#endif
