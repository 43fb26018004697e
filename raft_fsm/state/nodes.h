/*
 * nodes.h - the nodes: their leases, and the entries that end with a node.
 *
 * Each record is in the list of its node. The node also has the number and the digest of its
 * entries. So the death of a node takes the same time, however many names it holds: both are
 * subtracted from those of the registry, and the whole list is moved to `gone`. From then on, the
 * records of this node with a revision up to `gone_revision` do not count as entries. Their memory
 * is freed later, a few records at a time.
 *
 * A lease is replicated state, but the time at which it ends is not (src/core/leases.h). One
 * command grants or replaces the lease, and another one ends it. The revision of a lease is that of
 * the last of these commands, and distinguishes it from other leases of the node. `clock` has what
 * the leader needs to end the lease in time; it is not part of the state.
 *
 * Invariants
 *   1. A node exists as long as it has a lease, running or ended, or holds a name, or has records
 *      in `gone`.
 *   2. A record is in a list of its node: in `records` while it is an entry, in `gone` after the
 *      death of the node. A record that was retired is in neither.
 *   3. A node that is down holds no entry.
 *   4. `leases` is in rising order of node_id. `down` and `down_spare` are in the order in
 *      which the leases ended.
 *   5. A lease never changes, except for its clock and its hint. A changed lease is a new object,
 *      so that a view can keep the old one (registry_heap.h).
 *
 * Threads: one; the copy in a view may be read in any other.
 * Memory: 120 bytes for each node, 16 for each record, and up to 1.4 KiB for each lease, of which
 * there are at most NODES_PLACES. No call takes more than 5 ms.
 */
#ifndef CALLSIGN_RAFT_FSM_NODES_H
#define CALLSIGN_RAFT_FSM_NODES_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/list.h"
#include "raft_fsm/shares.h"
#include "raft_fsm/state/history.h"
#include "raft_fsm/table/record.h"

struct findings;
struct registry_heap;

enum {
    /* Limit on the number of leases, including those that ended. At this limit, a new lease
     * replaces the one that ended first. */
    NODES_LEASES_MAX = 65536,
    NODES_SPARE_MAX = NODES_LEASES_MAX / 2,  /* the limit of running leases for a spare one */
    NODES_PLACES = NODES_LEASES_MAX + 16384, /* with the reserve for clients that have few */
    NODES_SHARDS = 1024,
};

/* Measures the time of a lease, by the clock of the leader. Other replicas do not use it. */
struct node_clock {
    uint64_t term;       /* the Raft term in which the clock was set */
    uint64_t granted_ms; /* the lease expires ttl_ms after this time */
    uint64_t heard_ms;   /* the last sign of life in this term, or 0; a pause does not move it */
    /* The time when another node with the same address started, or 0 if none has started since the
     * last heartbeat of this node. */
    uint64_t rival_ms;
    bool ending; /* the command that ends the lease was proposed */
};

struct node_lease {
    uint64_t revision; /* first, because it is also the birth for registry_heap.h */
    struct node_clock clock;
    struct history_hint hint; /* for the registry's history; not part of the state */
    uint64_t node_id;
    uint64_t incarnation; /* revision at which the incarnation began; 0 if there was none */
    uint32_t ttl_ms;      /* 0: the node was declared down and never had a lease */
    bool up;
    uint8_t address_len;
    uint16_t attributes_len;
    uint8_t client_len;
    char text[]; /* the address, the attributes (command.h), then the client */
};

struct node {
    uint64_t id;
    struct node *next;        /* next node in the same bucket */
    struct list records;      /* its entries, by record.link */
    uint64_t count;           /* number of these entries */
    uint64_t digest;          /* the sum of their hashes, modulo 2^64 */
    uint64_t names_bytes;     /* the sum of the lengths of their names */
    struct node_lease *lease; /* NULL if the node never had a lease, or it was forgotten */
    struct list down;         /* in nodes.down or nodes.down_spare, if the lease has ended */
    struct list gone;         /* records that ended with the node and are not freed yet */
    uint64_t gone_revision;   /* revision at which the last record in `gone` ended */
    struct list gone_link;    /* link in nodes.gone_nodes, unless `gone` is empty */
    /* The next two are for registry_nodes_names_changed(), and are not part of the state. */
    uint64_t names_changed;
    uint64_t writer; /* of the command that last gave it a name, or 0 */
};

struct nodes_shard {
    struct node **buckets; /* owned; NULL while the shard is empty */
    uint32_t capacity;     /* a power of two, or 0 */
    uint32_t used;
};

struct nodes {
    struct registry_heap *heap; /* borrowed */
    uint8_t key[16];
    uint64_t names_bytes; /* the sum of the lengths of all entries' names */
    uint64_t unleased;    /* number of entries of nodes without a lease */
    struct node_lease **leases;
    unsigned leases_count;
    unsigned leases_capacity;
    unsigned up_count;
    struct shares clients;  /* their running leases; `first` is the name, an owned string */
    uint64_t version;       /* counts the changes of leases; not part of the state */
    struct list down;       /* nodes whose ordinary leases have ended, by node.down */
    struct list down_spare; /* nodes whose spare leases have ended, by node.down */
    uint64_t digest;        /* the sum of the leases' hashes, modulo 2^64 */
    struct list gone_nodes; /* nodes with records in `gone`, by node.gone_link */
    unsigned gone_nodes_count;
    uint64_t gone_count; /* records to be freed */
    struct nodes_shard shards[NODES_SHARDS];
};

/* `key` consists of random bytes of this process, so that no client can choose node ids that
 * collide. */
void nodes_init(struct nodes *n, struct registry_heap *heap, const uint8_t key[16]);
/* Frees the indexes. The nodes themselves are freed with the heap. */
void nodes_fini(struct nodes *n);

/* Sets `names_changed` of each node with a lease, because the earlier changes are unknown. */
void nodes_note_all_names_changed(struct nodes *n, uint64_t revision);

/* Returns NULL if there is no such node. */
struct node *nodes_find(const struct nodes *n, uint64_t id);

/* Returns the lease of the node, whether it runs or has ended, or NULL if there is none. */
const struct node_lease *nodes_find_lease(const struct nodes *n, uint64_t id);

/* Returns the lease of the node if it is running, otherwise NULL. */
const struct node_lease *nodes_find_running_lease(const struct nodes *n, uint64_t id);

/* --- Records -------------------------------------------------------------- */

/* Adds an entry to the node r->node_id; `mix` is its part of the digest. Returns the node. */
struct node *nodes_add(struct nodes *n, struct record *r, uint64_t mix);
/* Removes an entry from its node. */
void nodes_remove(struct nodes *n, struct record *r, uint64_t mix);

bool nodes_gone_slow(const struct nodes *n, const struct record *r);

/* Whether the lease of the node has ended, so that it may not register. */
bool nodes_is_down(const struct nodes *n, uint64_t id);

/* Whether the record was removed with its node, and only waits to be freed. */
static inline bool nodes_gone(const struct nodes *n, const struct record *r)
{
    return n->gone_nodes_count > 0 && nodes_gone_slow(n, r);
}

/* Ends all entries of the node, at that revision. */
void nodes_end_entries(struct nodes *n, struct node *node, uint64_t revision);

/* Returns any record that ended with its node and is not freed yet, or NULL if there is none. */
struct record *nodes_first_gone(const struct nodes *n);
/* Removes a record from the list `gone` of its node. The caller frees the record. */
void nodes_remove_gone(struct nodes *n, struct record *r);

/* --- Leases ----------------------------------------------------------------- */

/* The replicated fields of a lease. The strings are borrowed. */
struct nodes_terms {
    uint64_t node_id;
    uint64_t revision;
    uint64_t incarnation;
    uint32_t ttl_ms;
    bool up;
    const char *address; /* not NUL-terminated */
    size_t address_len;
    const void *attributes;
    size_t attributes_len;
    const char *client; /* who began the lease; empty if unknown */
    size_t client_len;
};

/* shares_user_of() the client of the lease. */
uint64_t nodes_client_of(const struct node_lease *l);

/* Whether the client has so few running leases that it may begin this one beyond the limit. */
bool nodes_reserve_takes(const struct nodes *n, const struct nodes_terms *terms);

/* Whether the lease is long, or has the attribute callsign.spare. Such leases are easily abandoned,
 * and must not displace the others. */
bool nodes_is_spare(const struct nodes_terms *terms);

/* From NODES_LEASES_MAX on, forgets the lease that ended first, unless the node has a lease. */
void nodes_make_room(struct nodes *n, uint64_t id, bool is_spare_first);

/* Gives the node this lease in place of its present one. If it has none, fewer than NODES_PLACES
 * leases must be running. */
void nodes_set_lease(struct nodes *n, const struct nodes_terms *terms);
/* Like nodes_set_lease(), but does not call nodes_make_room() first. */
void nodes_store_lease(struct nodes *n, const struct nodes_terms *terms);

/* To be called after all leases were loaded in rising order of node_id: sorts the ended ones. */
void nodes_load_end(struct nodes *n);

struct nodes_terms nodes_terms_of(const struct node_lease *l);

/* Returns the first index in `leases` whose node_id is not below `id`, or leases_count if there is
 * none. */
unsigned nodes_locate(const struct nodes *n, uint64_t id);

/* --- What a view keeps --------------------------------------------------------- */

/* A node with records in `gone`. */
struct nodes_gone_node {
    uint64_t node_id;
    uint64_t revision; /* its gone_revision */
};

struct nodes_view {
    const struct node_lease **leases;
    unsigned leases_count;
    struct nodes_gone_node *gone_nodes;
    unsigned gone_nodes_count;
};

/* Bytes of memory for a view. The memory must be aligned to 8 bytes. */
size_t nodes_view_bytes(const struct nodes *n);
void nodes_view_init(const struct nodes *n, struct nodes_view *view, void *memory);
/* Returns NULL if the node had no lease, running or ended, when the view was taken. */
const struct node_lease *nodes_view_find(const struct nodes_view *view, uint64_t id);
/* As nodes_gone(), at the time when the view was taken. */
bool nodes_view_gone(const struct nodes_view *view, const struct record *r);

/* Compares all derived data with the leases, for invariants.h. */
void nodes_verify_leases(const struct nodes *n, struct findings *f);

#endif
