/*
 * history.h - records what the replicas applied and what the clients were answered, and checks
 * both.
 *
 * The first replica that applies an entry writes it into the history. Every other replica, also
 * after a restart, must apply the same bytes at the same index, with the same verdicts, and reach
 * the same revision and digest. In addition a model of the registry (model.h), which shares no code
 * with it, computes each verdict a second time and keeps the state of every revision.
 *
 * A command is identified by a hash of its bytes. For each command the history counts how often it
 * was submitted, definitely refused, acknowledged and applied. So it detects writes that were lost,
 * applied twice, or applied although they were refused.
 *
 * It also keeps the term of each committed entry and the hash of each snapshot, by index.
 */
#ifndef CALLSIGN_TESTS_SIM_HISTORY_H
#define CALLSIGN_TESTS_SIM_HISTORY_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/buf.h"
#include "base/err.h"
#include "model_claims.h"
#include "model_drains.h"
#include "model_hosts.h"
#include "model_keys.h"
#include "model_locks.h"
#include "model_nodes.h"
#include "model_restore.h"
#include "model_singletons.h"
#include "model_spare.h"
#include "model_steering.h"
#include "model_vault.h"
#include "model_writers.h"
#include "raft_fsm/commands/command.h"
#include "raft_fsm/registry/registry.h"

struct node;
struct world;

/* One entry of the log in which a command was applied. */
struct history_call {
    struct verdict verdict;
    uint64_t at_us;
    uint64_t index;
    bool claimed;              /* an answer to a client belongs to it */
    struct history_call *next; /* previous application of the same command */
};

struct history_command {
    uint64_t key; /* 0: free */
    unsigned submitted, refused, acknowledged, applied;
    bool by_replicas;           /* replicas propose it too, uncounted */
    struct history_call *calls; /* the latest first */
};

struct history_entry {
    bool known;
    uint64_t hash, revision, digest;
};

struct history_commit {
    uint64_t term;      /* term of the entry; 0: unknown */
    uint64_t seen_term; /* term of the first replica that knew it to be committed */
};

struct history_change {
    uint64_t revision;
    bool held;
    struct owner owner;
};

/* One name of the model, with all its changes. */
struct history_name {
    uint64_t env_id;
    char *name;
    size_t len;
    struct history_change *changes; /* by rising revision */
    size_t count, capacity;
    uint64_t guard_token;    /* of the last lock on it that has guarded a numbered batch */
    uint64_t guard_sequence; /* the highest number under that lock */
    bool had_tickets;        /* of locks */
    bool queue_changed;      /* the present command has added or removed one */
    struct model_singleton singleton;
    struct model_pause pause;
};

struct history_table {
    void *rows;
    size_t count, capacity;
};

struct history {
    struct world *world;
    struct history_table entries;   /* struct history_entry by index */
    struct history_table commits;   /* struct history_commit by index */
    struct history_table snapshots; /* uint64_t by index: hash of the bytes */
    struct history_name *names;
    size_t names_count, names_capacity;
    struct model_keys keys;
    struct model_writers writers;
    struct model_claims claims;
    struct model_locks locks;
    struct model_drains drains;
    struct model_hosts hosts;
    struct model_singletons singletons;
    struct model_restore restore;
    struct history_command *commands; /* open hash table */
    size_t commands_count, commands_capacity;
    struct model_nodes nodes;
    bool has_reserves; /* FEATURE_RESERVES */
    bool may_serve;    /* the log has reached FEATURE_LEVEL_OLDEST */
    struct model_spare spare;
    struct model_vault vault;
    uint64_t revision;      /* of the model */
    uint64_t last_index;    /* of the newest entry with commands */
    uint64_t last_commit;   /* highest index known to be committed */
    uint64_t seen_revision; /* highest revision in an answer to a client */
    struct buf scratch;
};

void history_init(struct history *h, struct world *w);
void history_fini(struct history *h);

/* Call it when `n` has applied entry `index`. */
void history_applied(struct history *h, struct node *n, uint64_t index, const void *bytes,
                     size_t len);
/* Checks that `n` has the revision and the digest of the state after `index`. */
void history_check_state(struct history *h, struct node *n, uint64_t index);
void history_committed(struct history *h, struct node *n, uint64_t index, uint64_t term);
void history_snapshot(struct history *h, struct node *n, uint64_t index, uint64_t hash);

/* The hash that identifies a command. Call the functions below when a client submits the command,
 * and when it receives the answer. */
uint64_t history_key(struct history *h, const struct command *c);
void history_submitted(struct history *h, uint64_t key);
void history_refused(struct history *h, uint64_t key);
/* The command was submitted at `since_us`, and its client received the verdict `v`. */
void history_acknowledged(struct history *h, uint64_t key, const struct verdict *v,
                          uint64_t since_us);
/* The client of a claim was told to spawn the process. */
void history_told_to_spawn(struct history *h, uint64_t key, const struct verdict_claim *claim,
                           const struct model_told *how);
/* A read was answered with `found`, or NULL if the name was free, at `revision`. */
void history_read(struct history *h, const struct command *c, const struct owner *found,
                  uint64_t revision);

/* At the end of a run: checks that every acknowledged write was applied. */
void history_check_end(struct history *h);

uint64_t history_hash(const void *bytes, size_t n);

#endif
