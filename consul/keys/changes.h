/*
 * changes.h - the one watch that all blocked reads share.
 *
 * The watch covers the keys of the environment, without their contents, and runs only while reads
 * block. Its latest changes are kept in a log, which reveals the deletions since an unknown index,
 * and all changes between a read and its wait.
 *
 * Invariant: each change after the start of the log is in it, or the watch will still report
 * it. A wait for changes since an earlier revision ends immediately.
 *
 * Threads: any, and one for the watch. Memory: 8192 keys; a descriptor for each blocked read.
 */
#ifndef CALLSIGN_CONSUL_CHANGES_H
#define CALLSIGN_CONSUL_CHANGES_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

struct changes;
struct store;
struct task;

/* What a read has found, and what would change that. */
struct changes_view {
    const char *key; /* a key, or the name of a session; it must outlive the read's memory */
    bool is_prefix;
    const char *separator; /* the read has only one key of each folder; NULL: it has all */
    uint64_t fingerprint;  /* a hash of what was found, from indexes_mix() */
    uint64_t revision;     /* of the read */
    uint64_t modified;     /* the highest index of what was found; 0: nothing was found */
    uint64_t *nodes;       /* those of the sessions on which the result depends */
    size_t nodes_count;
    bool any_node;         /* it depends on all sessions */
    bool ignores_rewrites; /* it does not depend on rewrites (see below) */
    bool ignores_copies;   /* nor on the copies that outlast the entries of the catalog */
    const char *query;     /* tells apart reads of one key with different results; or NULL */
};

/* The keys that were rewritten, up to a revision; each appears once. A rewrite sets the bytes of a
 * key, but not the second value that has its flags and holder. */
struct changes_rewrites {
    const char **keys;
    size_t count;
    uint64_t revision;
};

/* Reads, and fills in the view, which is zeroed. */
typedef bool (*changes_read_cb)(struct task *t, void *data, struct changes_view *view);

struct changes *changes_start(struct store *store, unsigned waiters_max);
/* The store's client must be cancelled, and no read may be blocked. */
void changes_stop(struct changes *c);

/* Carries out a read with Consul's rules for `index` and `wait`, and sets t->index. It may call
 * `read` several times, and frees the memory and the output of all but the last. Fails with 429 if
 * too many reads are blocked. */
bool changes_read(struct task *t, void *data, changes_read_cb read);

/* Finds the rewrites that concern the view after its revision. Returns false if there were other
 * changes too, or if the log cannot tell. */
bool changes_find_rewrites(struct task *t, const struct changes_view *view,
                           struct changes_rewrites *ret_rewrites);

/* Counts the watches that have ended. A revision from another epoch may belong to a history that
 * a restore or a rebuild has replaced. */
uint64_t changes_epoch(const struct changes *c);

/* If reads are blocked, checks that the cluster works, and otherwise fails them. The watch alone
 * would notice an outage too late. Also notices the end of an outage. Call it every
 * CHANGES_PROBE_MS; it skips most checks while all blocked reads accept stale results. */
enum { CHANGES_PROBE_MS = 400 };
void changes_probe(struct task *t);

#endif
