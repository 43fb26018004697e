/*
 * registry_internal.h - the structs behind registry.h, for registry*.c, restore.c and snapshot*.c.
 *
 * A command is first judged, which changes nothing, and then carried out, which cannot fail. The
 * caller of registry_carry_out() raises the revision, once for the whole command.
 */
#ifndef CALLSIGN_RAFT_FSM_REGISTRY_INTERNAL_H
#define CALLSIGN_RAFT_FSM_REGISTRY_INTERNAL_H

#include "raft_fsm/control/control.h"
#include "raft_fsm/locks/claims.h"
#include "raft_fsm/locks/drains.h"
#include "raft_fsm/locks/hosts.h"
#include "raft_fsm/locks/pauses.h"
#include "raft_fsm/locks/singletons.h"
#include "raft_fsm/registry/registry.h"
#include "raft_fsm/registry/registry_locks_internal.h"
#include "raft_fsm/registry/registry_recording.h"
#include "raft_fsm/shares.h"
#include "raft_fsm/state/keys.h"
#include "raft_fsm/state/marks.h"
#include "raft_fsm/state/nodes.h"
#include "raft_fsm/state/origin.h"
#include "raft_fsm/state/writers.h"
#include "raft_fsm/table/record.h"
#include "raft_fsm/table/registry_hash.h"
#include "raft_fsm/table/registry_heap.h"
#include "raft_fsm/table/registry_tree.h"
#include "raft_fsm/values/values.h"
#include "raft_fsm/vault.h"

/* Each command frees up to this many objects that views no longer need, in a few microseconds. A
 * command on one name retires fewer: a path of the tree, two neighbours and a record. */
enum { REGISTRY_SWEEP_OBJECTS = 16 };

/* Each command frees this many records of dead nodes, which is more than it can add. */
enum { REGISTRY_RECLAIM_RECORDS = 2 };

/* Limit on the loaded entries that are not yet in the hash table. Their slots are prefetched
 * meanwhile, because cache misses took a third of the time. */
enum { REGISTRY_LOADING_MAX = 16 };

struct registry_loading {
    uint64_t hash;
    struct record *record;
};

struct registry {
    struct registry_heap heap; /* the memory of the table */
    /* Owned. The memory of keys, claims and locks, which are kept when a backup replaces the
     * table. */
    struct registry_heap *kept;
    struct registry_tree tree;
    struct registry_hash hash;
    struct values values;
    struct nodes nodes;
    struct keys keys;
    struct writers *writers; /* owned */
    struct claims claims;
    struct locks *locks; /* owned */
    struct registry_locking locking;
    struct singletons singletons;
    struct pauses pauses;
    struct drains drains;
    struct hosts hosts;
    struct registry_recording recording;
    struct origin origin;
    struct marks marks;
    struct vault vault;
    struct control control;
    uint64_t control_version; /* counts the changes of `control`; not part of the state */
    struct history *history;  /* borrowed; NULL: none */
    struct registry *next;    /* in the list of registries that restore.h frees */
    uint64_t revision;
    uint64_t log_time_ms;
    uint64_t count;
    /* Number of records in each environment, for registry_environments.c. */
    struct shares environments;
    struct shares environments_bytes; /* their size, as in registry_entries_bytes() */
    uint64_t counted_env;    /* the environment whose last changes are not in its share yet */
    int64_t counted_change;  /* the sum of those pending changes */
    int64_t counted_bytes;   /* the sum of the pending changes of its size */
    uint64_t entries_digest; /* the sum of the entries' hashes, modulo 2^64 */
    uint64_t loaded_max;     /* the highest revision of anything loaded */
    /* registry_load_end() builds the whole hash table. That is faster, but too long a pause for the
     * restore of a backup. */
    bool loads_in_bulk;
    /* A ring of loaded entries that are not in the hash table yet. */
    struct registry_loading loading[REGISTRY_LOADING_MAX];
    unsigned loading_at; /* index of the oldest entry in `loading` */
};

struct registry_view {
    struct registry_pin pin; /* first, because the view is freed with it */
    /* The pin of the heap `kept`. Each owner of the view holds both pins. */
    struct registry_pin *kept;
    const struct registry_node *root;
    const struct registry_node *values_root;
    const struct registry_node *singletons_root;
    const struct registry_node *pauses_root;
    struct keys_view keys;
    struct writers_view writers;
    struct claims_view claims;
    struct locks_view locks;
    struct drains drains; /* its array is in the memory of the view */
    struct hosts hosts;   /* likewise */
    struct nodes_view nodes;
    struct origin origin;
    struct marks_kept marks;
    struct control_view control;
    struct vault vault; /* its bytes are in the memory of the view */
    uint64_t log_time_ms;
    uint64_t count;
    uint64_t digest;
};

/* A command on one name and the present entry. */
struct registry_change {
    const struct command *command; /* a put, a remove or a get */
    struct record_key key;
    uint64_t hash;
    struct record *held; /* the entry of that name, or NULL */
    struct record *gone; /* the record of that name if its node is dead, or NULL */
};

static inline struct owner registry_owner_of(const struct record *r)
{
    return (struct owner){r->node_id, r->process_id, r->revision};
}

static inline struct entry registry_entry_of(const struct record *r)
{
    return (struct entry){r->env_id, r->name, r->name_len, registry_owner_of(r)};
}

/* To be called before each command: frees some old objects and advances the log time. */
void registry_begin(struct registry *r, const struct command *c, uint64_t now_ms);

/* Describes the use of the key of `c` at the present time and level. */
struct keys_use registry_key_use(const struct registry *r, const struct command *c);

/* Whether the key of a command was used before; *v is then the result of the command. */
bool registry_key_decides(const struct registry *r, const struct keys_use *use, struct verdict *v);

struct record *registry_make_record(struct registry *r, const struct record_key *k,
                                    const struct owner *owner);
uint64_t registry_mix_entry(const struct entry *e);
uint64_t registry_mix_record(const struct record *r);

/* Moves the keys, writers, claims, locks, singletons, pauses, drains and hosts of `old` to `r`,
 * which was loaded and replaces it. Claims on names that are registered in `r` end. */
void registry_keep(struct registry *r, struct registry *old);

/* Looks up the name of the command. */
void registry_change_init(const struct registry *r, const struct command *c,
                          struct registry_change *ret_change);

/* Checks the conditions of `c` on a name with the owner `held`. `held` is NULL if the name is
 * free. */
enum err registry_judge(const struct registry *r, const struct command *c,
                        const struct owner *held);

/* Like registry_judge(), but the registry counts as full once its entries take bytes_max. */
enum err registry_judge_with_limit(const struct registry *r, const struct command *c,
                                   const struct owner *held, uint64_t bytes_max);

/* Whether a command that registry_judge() has accepted changes the table. */
bool registry_changes(const struct command *c, const struct owner *held);

/* Carries out the change; `revision` is that after the whole command. */
void registry_carry_out(struct registry *r, const struct registry_change *change,
                        uint64_t revision);

/* Like registry_carry_out(), but does not mark a lock on the name as lost. Locks use it for their
 * own entries. */
void registry_change_entry(struct registry *r, const struct registry_change *change,
                           uint64_t revision);

/* Removes the record of a dead node (nodes.h) from the indexes; `revision` is the birth of tree
 * nodes that have to be copied. */
void registry_free_gone(struct registry *r, struct record *record, uint64_t revision);

/* Returns the ticket of the held lock that a COMMAND_GUARD names, or NULL. */
struct lock *registry_sequence_find_lock(const struct registry *r, const struct command *guard);

/* Lets the locks that guard `c` remember its sequence number. Returns 0 if `c` may be applied, and
 * otherwise the higher number that it would need. */
uint64_t registry_sequence_advance(struct registry *r, const struct command *c);

/* Applies a batch; sets all of the verdict except its revision. */
void registry_apply_batch(struct registry *r, const struct command *c, struct verdict *v);
/* Computes the result of a batch, except `changed`, without applying it.
 * registry_judge_with_limit() describes `bytes_max`. If the batch has an operation on a prefix, its
 * operations on values are taken to succeed: a leader judges its whole queue in one iteration. */
void registry_judge_batch(struct registry *r, const struct command *c, uint64_t bytes_max,
                          struct verdict *v);

#endif
