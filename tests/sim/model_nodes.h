/*
 * model_nodes.h - the nodes of the model, and how long their clients may rely on their leases.
 *
 * The model computes the verdicts of commands about nodes. It also knows until when each client may
 * rely on its lease: ttl after the client sent its latest successful heartbeat or PUT, in simulated
 * time. These are failures:
 *   - a leader's command ends a lease before that time, even if this is found out later;
 *   - an expiry gives a last sign of life that is not the time of the last heartbeat;
 *   - a heartbeat succeeds although the node was down all the time;
 *   - a heartbeat is refused although the node was up all the time;
 *   - an answer is not true at the revision that it names, also about the incarnation of the node.
 *
 * Some nodes are lunatic nodes. These are failures too:
 *   - two of them have the same id;
 *   - a runtime list (src/runtime_list.h) has a node that did not join, or one that is up although
 *     it was removed, or was not up at that revision.
 */
#ifndef CALLSIGN_TESTS_SIM_MODEL_NODES_H
#define CALLSIGN_TESTS_SIM_MODEL_NODES_H

#include <stdbool.h>
#include <stdint.h>

#include "raft_fsm/commands/command_singleton.h"

#include "raft_fsm/commands/verdict.h"

struct command;
struct runtime_list;
struct service_request;
struct world;

enum {
    MODEL_NODES_MAX = 16,     /* node ids are below this */
    MODEL_NODES_LEASED = 3,   /* ids from 1 to this one take leases */
    MODEL_NODES_DECLARED = 7, /* the id of the node that takes locks as `callsign run` does */
    MODEL_NODES_SPARE = 12,   /* the id of the node that takes long and other spare leases */
    MODEL_NODES_TTL_MAX_MS = 3000,
    MODEL_NODES_TURNS_MAX = 64, /* changes kept of each node */
    MODEL_RUNTIMES_MAX = 32,    /* lunatic nodes */
    MODEL_RUNTIMES_FROM = 32,   /* their ids are above this */
};

/* A change of a node to up or down, or to another incarnation. */
struct model_node_turn {
    uint64_t revision;
    uint64_t incarnation;
    bool up;
};

struct model_node {
    bool leased, up;
    uint64_t revision;
    uint64_t incarnation; /* 0: it never began one */
    uint64_t ended;       /* the one before, if any */
    enum singleton_kind kind;
    bool is_checked;
    uint32_t ttl_ms;
    uint32_t longest_ms;  /* the longest ttl that a holder may count with */
    uint64_t began_us;    /* since when it has had a lease without a break, in one incarnation */
    bool leads;           /* it has the attribute callsign.lead */
    uint64_t host, pid;   /* model_singletons_hash() of these attributes */
    uint64_t parent;      /* likewise */
    uint64_t client;      /* model_singletons_hash() of the author with which the lease began */
    uint64_t changed_us;  /* when the first replica applied its last change to up or down */
    uint64_t taken_us;    /* when its lease was granted or replaced */
    uint64_t taken;       /* revision of that change */
    uint64_t expired_us;  /* when a leader last ended a lease of it */
    uint64_t expired;     /* revision of that change */
    uint64_t promised_us; /* a client relies on its names until then */
    uint64_t renewed_us;  /* when a client last asked for a ttl that it was promised */
    uint64_t answered_us; /* when a heartbeat or registration last succeeded */
    unsigned
        beats_open;    /* heartbeats that a leader may have seen, or may see, without a response */
    uint64_t address;  /* hash of its address; 0: none */
    uint64_t rival_us; /* when another lunatic node last started with this address */
    uint64_t id;       /* of a lunatic node; 0: it is none */
    bool removed;      /* a lunatic node that never comes back */
    uint64_t turns_count; /* number of changes so far; `turns` is a ring with the last ones */
    struct model_node_turn turns[MODEL_NODES_TURNS_MAX];
};

struct model_nodes {
    struct world *world;
    struct model_node rows[MODEL_NODES_MAX + MODEL_RUNTIMES_MAX]; /* by id, then in the order in
                                                                     which they joined */
    unsigned runtimes;
    uint64_t term, term_us; /* the last term with a committed entry, and since when it has one */
    bool control;           /* the cluster has FEATURE_CONTROL */
    bool authority;         /* it was set */
    bool incarnations;      /* the cluster has FEATURE_INCARNATIONS */
    bool long_leases;       /* the cluster has FEATURE_LONG_LEASES */
    bool clients;           /* the cluster has FEATURE_CLIENTS */
};

/* NULL: the id is too high, and not that of a lunatic node. */
const struct model_node *model_nodes_find(const struct model_nodes *m, uint64_t id);

/* Forgets the ttl of earlier incarnations, unless the present one has replaced its lease. */
void model_nodes_forget_inherited(struct model_nodes *m, uint64_t id);

/* The simulated time that surely passes while a replica measures ttl_ms. */
uint64_t model_nodes_sure_us(const struct world *w, uint64_t ttl_ms);
/* Until when a client may rely on the answer that it gets now, to a request of since_us. */
uint64_t model_nodes_until_us(const struct world *w, uint64_t since_us, uint64_t ttl_ms);

/* The cluster begins to support locks, and does not know the ttls that leases had before. */
void model_nodes_forget_ttls(struct model_nodes *m);

/* Whether the lease of node `id` has ended, or the node was removed. */
bool model_nodes_down(const struct model_nodes *m, uint64_t id);

/* Whether the command begins a new incarnation. */
bool model_nodes_begins(const struct command *c);

/* Judges the incarnation that the command names, if any. */
enum err model_nodes_judge(const struct model_nodes *m, const struct command *c);

/* Returns a lunatic node; NULL: there is none with that id. */
const struct model_node *model_nodes_runtime(const struct model_nodes *m, uint64_t id);

/* Applies a command that sets the authority, or by which a lunatic node joins. */
struct verdict model_nodes_join(struct model_nodes *m, const struct command *c, uint64_t *revision);

/* Checks a runtime list that a replica has made. */
void model_nodes_judge_runtime_list(struct model_nodes *m, const struct runtime_list *made);

/* Applies a command about a node. `names` is the number of names that the node holds. *revision
 * increases if the command changes anything. */
struct verdict model_nodes_apply(struct model_nodes *m, const struct command *c, uint64_t names,
                                 uint64_t *revision);

/* What a backup says of a node. */
struct model_lease {
    uint32_t ttl_ms; /* 0: it had no lease */
    uint64_t incarnation;
    bool has_names;
};

/* Whether a restore brings back nothing of the node, because its incarnation in the backup ended.
 */
bool model_nodes_outlived(const struct model_nodes *m, uint64_t id, const struct model_lease *l);

/* Whether the node has a lease after a restore, and the same incarnation and client as before. */
bool model_nodes_continues(const struct model_nodes *m, uint64_t id, const struct model_lease *l);

/* A backup was restored: these leases begin. */
void model_nodes_restore(struct model_nodes *m, const struct model_lease leases[MODEL_NODES_MAX],
                         uint64_t revision);

/* The lease that the command `c` requested at since_us was granted at `revision`. */
void model_nodes_taken(struct model_nodes *m, const struct command *c, uint64_t revision,
                       uint64_t since_us);
/* A client sends a heartbeat. */
void model_nodes_beat_sent(struct model_nodes *m, uint64_t id);
/* Checks the answer to a heartbeat that was sent at since_us. */
void model_nodes_beat(struct model_nodes *m, const struct service_request *r, uint64_t since_us);

/* Whether all leases have ended, except long ones. */
bool model_nodes_all_ended(const struct model_nodes *m);

#endif
