/*
 * singletons.h - the table of the records of singletons, with its budget and expiry.
 *
 * registry_recording.h decides what is recorded. A command calls singletons_edit() for each record
 * that it changes, and singletons_settle() at its end. So a handover updates the digest once, and
 * leaves the order of eviction as it is.
 *
 * Invariants, between commands
 *   1. The records are charged at most SINGLETONS_BYTES_MAX.
 *   2. The orders of eviction and expiry follow from the records alone, so they are the same after
 *      a snapshot was loaded.
 *   3. A record that a view can see never changes, except for the members that views do not read.
 *
 * Threads: one changes and finds; any other may walk a view at the same time.
 * Memory: about 1.5 times the charged bytes, and at most 3 times, plus a copy of each unrecorded
 * name.
 */
#ifndef CALLSIGN_RAFT_FSM_SINGLETONS_H
#define CALLSIGN_RAFT_FSM_SINGLETONS_H

#include <stdbool.h>
#include <stdint.h>

#include "base/buf.h"
#include "base/err.h"
#include "raft_fsm/commands/command_singleton.h"
#include "raft_fsm/shares.h"
#include "raft_fsm/table/registry_hash.h"
#include "raft_fsm/table/registry_tree.h"

struct findings;
struct packed_part;

/* All of these are part of the format. */
enum {
    SINGLETONS_BYTES_MAX = 32 << 20,
    SINGLETONS_RECORD_BYTES = 384, /* the charge for a record, plus three times its name */
    SINGLETONS_HOLDER_BYTES = 64,  /* the charge for a holder, plus its strings */
    SINGLETONS_UNDECLARED_DAYS = 7,
    SINGLETONS_DECLARED_DAYS = 100, /* longer than the interval of a quarterly job */
    SINGLETONS_EXPIRIES_MAX = 4,    /* records that expire with one command */
    SINGLETONS_UNREPORTED_MAX = 16, /* holders that one command about a node looks at */
};

/* Within an environment, the lowest class gives way first. */
enum singleton_class {
    SINGLETON_UNRANKED, /* the present command has added it */
    SINGLETON_FREE_UNDECLARED,
    SINGLETON_FREE_ONCE, /* declared, and has had one holder */
    SINGLETON_FREE,
    SINGLETON_HELD_WITH_FORMERS,
    SINGLETON_HELD,
    /* The holder has a kind, or is checked or awaited. Many shards must not displace these. */
    SINGLETON_FOLLOWED_WITH_FORMERS,
    SINGLETON_FOLLOWED,
};

struct singleton_rank {
    enum singleton_class class;
    uint64_t time_ms;
};

struct singleton {
    uint64_t birth; /* must be first (registry_heap.h) */
    struct singleton_head head;
    struct packed_part *holders[SINGLETON_HOLDERS_MAX]; /* owned; the oldest first */
    struct packed_part *operations;                     /* owned; NULL if there are none */
    uint64_t parts_digest;
    uint32_t bytes;
    /* What the totals and indexes of the table have for this record. */
    uint32_t settled_bytes;
    uint64_t settled_digest;
    struct singleton_rank settled_rank;
    struct record record; /* last, because the name follows; linked in singletons.edited */
};

struct singletons {
    struct registry_heap *heap; /* borrowed */
    struct registry_tree tree;
    struct registry_hash hash;
    /* Indexes that views do not see. singletons.c describes their keys. */
    struct registry_tree by_rank;
    struct registry_tree by_expiry;
    struct registry_tree unreported;
    struct registry_tree awaited;
    uint64_t awaited_count;
    /* The names of held singletons whose record was evicted. This is not replicated state: a list
     * uses it to find their tickets. Each name lasts as long as the ticket of its holder. */
    struct registry_tree unrecorded;
    uint64_t unrecorded_count;
    struct list edited;
    struct shares shares; /* the bytes of each environment */
    struct buf scratch;
    uint64_t birth;     /* for new objects: the owner sets it to the revision before each command */
    uint64_t expiry_ms; /* no record expires before this log time */
    uint64_t count;
    uint64_t bytes;
    uint64_t digest;
};

/* shares_init() describes `hash_key`. The records themselves are freed with the heap. */
void singletons_init(struct singletons *t, struct registry_heap *heap, const uint8_t hash_key[16]);
void singletons_fini(struct singletons *t);

/* --- Reading. Strings are valid until their holder changes. ----------------------- */

static inline struct singleton *singletons_of_record(const struct record *r)
{
    return LIST_ENTRY((uintptr_t)r, struct singleton, record);
}

/* Returns NULL if the name has no record. */
struct singleton *singletons_find(const struct singletons *t, const struct record_key *name);

struct singleton_holder singletons_holder(const struct singleton *s, unsigned index);
struct singleton_operations singletons_operations(const struct singleton *s);
void singletons_unpack(const struct singleton *s, struct singleton_item *ret_item);

/* The cause of a holder's loss, without the cost of singletons_holder(). */
enum singleton_cause singletons_cause(const struct singleton *s, unsigned index);
/* The kind of the last holder, if there is one. */
enum singleton_kind singletons_kind(const struct singleton *s);

/* Whether the last holder has no end. */
bool singletons_is_held(const struct singleton *s);

/* Finds the records of the node's newest declared holders that have lost their lease and have no
 * report. Returns the number of these records. */
unsigned singletons_find_unreported(const struct singletons *t, uint64_t node_id,
                                    struct singleton *ret_records[SINGLETONS_UNREPORTED_MAX]);

/* Returns the record of the node's oldest holder that is awaited and has not begun, or NULL. */
struct singleton *singletons_find_awaited(const struct singletons *t, uint64_t node_id);

/* Returns a record of the environment that is free or has former holders, or NULL. */
struct singleton *singletons_find_past(const struct singletons *t, uint64_t env_id);

/* --- Changing ---------------------------------------------------------------------- */

/* Adds a record without holders, ready for changes. The name must have none. */
struct singleton *singletons_add(struct singletons *t, const struct singleton_head *head);

/* Returns the record that takes the place of `s`. The caller may change its times and pass it to
 * the next six functions. */
struct singleton *singletons_edit(struct singletons *t, struct singleton *s);

/* Appends a holder. If the record is full, this drops the oldest one. */
void singletons_push(struct singletons *t, struct singleton *s, const struct singleton_holder *h);
/* Replaces a holder. The strings of `h` may be those of the old one. */
void singletons_set(struct singletons *t, struct singleton *s, unsigned index,
                    const struct singleton_holder *h);
/* Replaces the operations. The strings of `ops` may be those of the old ones. */
void singletons_set_operations(struct singletons *t, struct singleton *s,
                               const struct singleton_operations *ops);
/* Replaces the last two holders with `h`, whose strings may be those of the last one. */
void singletons_fold(struct singletons *t, struct singleton *s, const struct singleton_holder *h);
/* Removes the last holder, which does not count as omitted. */
void singletons_pop(struct singletons *t, struct singleton *s);
/* Drops all holders except the last one. */
void singletons_trim(struct singletons *t, struct singleton *s);

/* The record must be settled. */
void singletons_remove(struct singletons *t, struct singleton *s);

/* Notes that the ticket with this token holds a singleton that has no record. */
void singletons_add_unrecorded(struct singletons *t, const struct record_key *name, uint64_t token);
/* Takes that note back. Returns false if there is none with a token up to `token`. */
bool singletons_remove_unrecorded(struct singletons *t, const struct record_key *name,
                                  uint64_t token);

/* Completes the changes, and evicts about as many bytes as they have added beyond the budget. */
void singletons_settle(struct singletons *t);

/* Removes up to SINGLETONS_EXPIRIES_MAX records that have expired at that log time. */
void singletons_expire(struct singletons *t, uint64_t now_ms);

/* --- Loading ----------------------------------------------------------------------- */

/* Returns ERR_MALFORMED if the record is not valid, does not follow the last one, has a token above
 * `revision`, or exceeds the budget. */
enum err singletons_load(struct singletons *t, const struct singleton_item *item,
                         uint64_t revision);

/* Copies all records of `from`, which replace those of the same names. Settle `t` afterwards. */
void singletons_merge(struct singletons *t, const struct singletons *from);

/* Whether any holder has something that needs FEATURE_REPORTS. */
bool singletons_need_reports(const struct singletons *t);

/* Compares all derived data with the records, for invariants.h. */
void singletons_verify(const struct singletons *t, struct findings *f);

#endif
