/*
 * storage.h - the part of struct raft_io that uses the disk: log, snapshots, term and vote. After a
 * crash it either proves that all acknowledged data is there, or refuses to start.
 *
 * storage_open() reads a directory, checks all of its data and changes nothing. storage_raft_io()
 * returns a struct raft_io with all methods, which behave as libraft 0.15 expects of raft_uv. The
 * network is missing: start only runs the tick timer, and send returns RAFT_NOCONNECTION.
 *
 * Invariants
 *   1. Once append, snapshot_put, set_term or set_vote has reported success, every later
 *      storage_open() finds the data, refuses, or calls the replica suspect. Entries never get
 *      another index.
 *   2. Callbacks of append come in the order of the calls, never inside the call.
 *   3. While a snapshot that replaces the log is being written, later appends wait.
 *   4. After the first failed write everything fails. The caller then ends the process.
 *   5. A full disk is not a failure: appends, and snapshots that replace the log, wait until there
 *      is space. Term and vote wait for up to 3 s.
 *
 * Entries and truncations are written at the end of the loop iteration in which libraft
 * submitted them. The prepare handles that were started after load() run before this, so the
 * entries can first be sent to the other replicas.
 *
 * Threads: one, the core thread. It blocks for two synced writes in set_term and set_vote (about
 * 0.2 ms), in storage_open(), load and bootstrap, and otherwise only as long as io_submit does
 * (docs/decisions/0031-aio.md). Internal threads write the log (writer.h) and prepare segments
 * (spare.h); snapshots use the pool of libuv.
 * Memory: the log and the newest snapshot from storage_open() until load; then about 2 MiB.
 * Disk: the log back to the older snapshot, rounded up to segments, one more segment, two
 * snapshots, and a third while it is written.
 */
#ifndef CALLSIGN_STORAGE_STORAGE_H
#define CALLSIGN_STORAGE_STORAGE_H

#include <raft.h>
#include <stdbool.h>
#include <stdint.h>
#include <stdio.h>
#include <uv.h>

#include "base/err.h"
#include "base/histogram.h"
#include "base/log_end.h"

enum { STORAGE_CLUSTER_ID_BYTES = 16, STORAGE_WHY_MAX = 2048 };

#define STORAGE_SEGMENT_BYTES   (UINT64_C(8) << 20) /* default */
#define STORAGE_LOW_SPACE_BYTES (UINT64_C(256) << 20)

struct storage_config {
    const char *path; /* an existing directory that is locked by the caller */
    uint8_t cluster_id[STORAGE_CLUSTER_ID_BYTES];
    uint64_t replica_id;
    uint64_t segment_bytes;   /* multiple of 4096, at least 64 KiB; 0: default */
    uint64_t low_space_bytes; /* less free space than this counts as low; 0: default */
    uint64_t trailing;        /* entries to load although the snapshot has them; 0: default */
    bool thread_only;         /* do not use io_submit, as if the kernel refused it; for tests */
    /* Optional. storage_open() calls it in the calling thread while the log is being read, with the
     * payload that load will return, if there is a snapshot. The open may still fail. */
    void (*preview)(void *data, const struct raft_buffer *snapshot);
    void *data;
};

/* What storage_open found. */
struct storage_found {
    uint64_t term;
    uint64_t vote;
    uint64_t snapshot_index; /* 0 if there is no snapshot */
    uint64_t first_index;
    uint64_t last_index; /* first_index - 1 if there are no entries */
    bool torn;      /* the last write was not finished and is dropped; it was never acknowledged */
    bool doubtful;  /* the last write is damaged and is dropped; it may have been acknowledged */
    bool mark_lost; /* the watermark is missing or damaged */
    /* The number of damaged snapshots that are newer than the one used. The log has their
     * entries. */
    unsigned snapshots_damaged;
};

enum storage_space {
    STORAGE_SPACE_ENOUGH,
    STORAGE_SPACE_LOW,  /* less than low_space_bytes is free */
    STORAGE_SPACE_FULL, /* the free space is less than two segments, or appends wait for space */
};

struct storage_stats {
    uint64_t batches;           /* synced writes to the log */
    uint64_t aio_batches;       /* batches written by io_submit */
    uint64_t records;           /* records in all batches */
    uint64_t bytes;             /* bytes in all batches, padding included */
    uint64_t marks;             /* writes of the watermark */
    uint64_t log_bytes;         /* total size of the files of the log */
    uint64_t segments;          /* number of these files */
    uint64_t write_us_max;      /* longest synced write */
    struct histogram write;     /* durations of all synced writes */
    uint64_t busy_us;           /* how long the write under way has taken, or 0 */
    uint64_t appends_in_flight; /* unfinished appends, including truncations */
};

struct storage;

/*
 * On failure `errmsg` has one line for the operator: file, offset, reason and what to do.
 *
 * ERR_STORAGE   acknowledged data is damaged or missing, or a system call failed
 * ERR_IDENTITY  the directory is of another cluster or replica
 * ERR_VERSION   it was written by a newer release, or holds a log of raft_uv
 */
enum err storage_open(uv_loop_t *loop, const struct storage_config *config, char *errmsg,
                      size_t errmsg_len, struct storage **ret);

/* Returns the interface for libraft, which is valid until the storage is closed. */
struct raft_io *storage_raft_io(struct storage *s);

/* Frees the storage. NULL-safe. If raft_io->init was called, the close callback must have run. */
void storage_close(struct storage *s);

/*
 * Whether the replica may have lost acknowledged data. If so, it must not vote or lead until
 * it has caught up with a leader. After load or bootstrap the files no longer show this, so the
 * caller stores it on disk before raft_start.
 */
bool storage_suspect(const struct storage *s);

/* These find the newest stored configuration. It is the last entry of type RAFT_CHANGE in the log
 * or, without such an entry, the configuration of the snapshot. Each returns NULL if it finds none.
 * The result is borrowed, and valid until load is called. */
const struct raft_entry *storage_last_change(const struct storage *s);
const struct raft_configuration *storage_snapshot_configuration(const struct storage *s);

/* The last stored entry. Valid until load is called. */
struct log_end storage_log_end(const struct storage *s);

/* Whether nothing was ever stored, so that raft_bootstrap is possible. */
bool storage_pristine(const struct storage *s);

void storage_found(const struct storage *s, struct storage_found *ret);

/*
 * Checks that the directory is still at its path and contains the files of the log. On failure
 * `why` has one line. Blocks as long as the file system does; any thread, while the storage is
 * open.
 *
 * ERR_STORAGE   the directory or a file was deleted, moved away, unmounted or replaced
 * ERR_AGAIN     the file system cannot tell now
 */
enum err storage_presence_check(struct storage *s, char *why, size_t why_len);

/* The last entry of the newest snapshot, after load. The index is 0 if there is no snapshot. */
struct log_end storage_newest_snapshot(const struct storage *s);

/* Whether the file of a snapshot that storage_newest_snapshot() has returned is definitely missing
 * or empty. That is normal once there are newer ones. Blocks, and may be called in any thread, like
 * storage_presence_check(). */
bool storage_lacks_snapshot(const struct storage *s, struct log_end snapshot);

enum storage_space storage_space(struct storage *s);

void storage_stats(struct storage *s, struct storage_stats *ret);

/*
 * Prints the content of the directory, file by file, and what is wrong with it. Changes nothing.
 * Returns what storage_open() would, without a check of the identity, if it read the whole log.
 */
enum err storage_inspect(const char *path, FILE *out);

#endif
