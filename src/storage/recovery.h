/*
 * recovery.h - reads a directory of the storage, decides whether it still has all acknowledged
 * data, and loads the log and the snapshot with which libraft starts.
 *
 * The results (docs/internals/files.md has the reasons):
 *
 *   intact    all acknowledged data is provably there
 *   suspect   the last write is dropped although it may have been acknowledged, or the watermark is
 *             lost. The replica may start, but must not vote or lead until it has caught up
 *   refused   acknowledged data is missing or damaged, or the directory belongs to another replica
 *             or a newer release; `why` names the file, the offset and what to do
 *
 * Invariants
 *   1. recovery_run() changes nothing in the directory. Its result says what has to be repaired,
 *      and recovery_settle() does it.
 *   2. Entries have the same content and index as when they were appended.
 *
 * Threads: one, and another reads the log into the page cache during `preview`; functions block.
 * Memory: the records that are read, without padding, and the snapshot, once each, from
 * raft_malloc, and the largest segment while reading.
 */
#ifndef CALLSIGN_STORAGE_RECOVERY_H
#define CALLSIGN_STORAGE_RECOVERY_H

#include <raft.h>

#include "base/err.h"
#include "storage/logfmt.h"
#include "storage/pair.h"
#include "storage/snapfile.h"

#define RECOVERY_BALLOT_NAME  "ballot"
#define RECOVERY_BALLOT_MAGIC "callsbal"
#define RECOVERY_MARK_NAME    "mark"
#define RECOVERY_MARK_MAGIC   "callshwm"

/* Indexes into the values of the files `ballot` (term and vote) and `mark` (durable watermark). */
enum { RECOVERY_BALLOT_TERM, RECOVERY_BALLOT_VOTE };
enum {
    RECOVERY_MARK_SEQUENCE,   /* this batch and all before it are on the disk */
    RECOVERY_MARK_GENERATION, /* the generation of that batch, or of the snapshot after it */
    RECOVERY_MARK_BALLOT,     /* lower bound for the change counter of term and vote */
};

/* Describe the files `ballot` and `mark` of a directory for the functions of pair.h. */
struct pair_file recovery_ballot_file(int dir, const struct sector_owner *owner);
struct pair_file recovery_mark_file(int dir, const struct sector_owner *owner);

enum { RECOVERY_WHY_MAX = 2048 };

struct recovery_segment {
    uint64_t number;
    uint64_t nonce;
    uint64_t bytes;
    uint64_t generation;
    /* The lowest log index in this segment. Entries from this index on are in this segment or a
     * later one. It may be too high in a segment that was skipped, which only delays deletions. */
    uint64_t low;
    bool blank; /* the segment is prepared, but has no batch yet */
};

struct recovery_options {
    /* Entries to read although the snapshot has them; at least 1. Earlier segments are only listed.
     * With UINT64_MAX, all are read. */
    uint64_t trailing;
    /* See storage_config. */
    void (*preview)(void *data, const struct raft_buffer *snapshot);
    void *data;
};

struct recovery {
    const char *path;                 /* for messages; borrowed */
    int dir;                          /* borrowed */
    const struct sector_owner *owner; /* borrowed; NULL: accepts the files of any replica */
    struct recovery_options options;
    bool fresh; /* the directory has none of our files */
    struct pair_state ballot;
    struct pair_state mark;

    bool has_snapshot;
    struct snapfile_head snapshot_head;
    struct raft_snapshot snapshot;
    unsigned n_snapshots_damaged;   /* newer snapshots that could not be used */
    char damaged[SNAPFILE_WHY_MAX]; /* the fault of the newest damaged snapshot, or "" */

    /* The segments in ascending order: first those of the log, then blank ones. */
    struct recovery_segment *segments;
    size_t n_segments;
    size_t n_obsolete;  /* files of the log that are not needed any more */
    uint64_t *obsolete; /* the segment numbers of those files */
    struct logfmt_position position;
    uint64_t ballot_seen; /* the highest counter of the ballot in the batches */
    uint64_t end_offset;  /* where the next batch goes in the last segment in use */
    bool torn;            /* the last write was not finished and is dropped */
    bool doubtful;        /* the last write is dropped, but may have been acknowledged */
    uint64_t cut_segment; /* segment of the dropped write; 0: there is none */
    uint64_t cut_offset;  /* that segment is ignored from this offset on */
    bool mark_lost;
    bool bootstrap_undone; /* the bootstrap was not finished and is undone */

    uint64_t start_index;       /* the index of the first entry */
    struct raft_entry *entries; /* each is a batch of its own: `batch` equals `buf.base` */
    size_t n_entries;
    size_t capacity;

    char why[RECOVERY_WHY_MAX];
};

/*
 * Reads the newest intact snapshot and the log. On ERR_OK the caller frees the result with
 * recovery_fini(). On failure there is nothing to free, and `r->why` has the reason.
 *
 * ERR_STORAGE   damaged, or reading failed
 * ERR_IDENTITY  of another cluster or replica
 * ERR_VERSION   written by a newer release, or by raft_uv
 */
enum err recovery_run(struct recovery *r, int dir, const char *path,
                      const struct sector_owner *owner, const struct recovery_options *options);

void recovery_fini(struct recovery *r);

/* Whether the replica must not vote or lead until it has caught up. */
bool recovery_suspect(const struct recovery *r);

/* Repairs the directory as the result says: creates missing files in a fresh one, overwrites a
 * dropped write with zeros, repairs copies, and removes files that are not needed. All of it is on
 * the disk on return. Returns 0, or an errno with the reason in `why`. */
int recovery_settle(struct recovery *r);

/* Returns the index in r->segments of the last segment with a batch, or n_segments if there is
 * none. */
size_t recovery_active(const struct recovery *r);

void recovery_segment_name(uint64_t number, char *ret_name);
bool recovery_segment_parse(const char *name, uint64_t *ret_number);
/* Deletes a segment. Returns 0 or an errno; a missing file is not an error. */
int recovery_segment_remove(int dir, uint64_t number);

#endif
