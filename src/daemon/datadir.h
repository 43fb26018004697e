/*
 * datadir.h - the directory with everything that a replica must keep across restarts.
 *
 *     LOCK           locked with flock() while a process uses the directory; has its pid
 *     identity       the replica and cluster that own the directory (text, checksummed)
 *     NAME.marker    small durable values, one file each (checksummed)
 *     hosts          where the other replicas were reached last; may be missing or old
 *     raft/          the log, once the replica was bootstrapped
 *     raft.new/      the log while it is being bootstrapped
 *
 * Invariants
 *   1. At most one process has the directory open.
 *   2. In a directory of another replica or cluster, nothing except LOCK is read or written.
 *   3. raft/ is absent or complete: it appears by one rename, after all its content is on disk.
 *   4. A marker has the value of the last successful write or the one before it, never a
 *      mixture. It never disappears unnoticed.
 *   5. Whenever the process or the machine dies, the next datadir_open() continues from there.
 *      datadir.c explains why.
 *
 * Errors: ERR_STORAGE for failed system calls and for damage; ERR_IDENTITY, ERR_LOCKED and
 * ERR_VERSION as their names say. Each comes with one line for the operator that names the path
 * and the reason and, where that is not obvious, what to do. The line is in `errmsg` after
 * datadir_open(), and in datadir_why() after the other functions.
 *
 * Threads: one, which may block: every call may wait for the disk.
 * Memory: about 1 KiB per open directory.
 */
#ifndef CALLSIGN_DATADIR_H
#define CALLSIGN_DATADIR_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/err.h"

enum {
    DATADIR_PATH_BYTES_MAX = 880, /* 894 minus the 14 bytes that the log's path adds */
    DATADIR_WHY_MAX = 2048,       /* size of the longest message, with NUL */
    DATADIR_CLUSTER_ID_BYTES = 16,
    DATADIR_MARKER_NAME_MAX = 32, /* bytes without NUL */
    DATADIR_MARKER_BYTES_MAX = 256,
    DATADIR_HOSTS_BYTES_MAX = 8192, /* with NUL */
};

struct datadir_identity {
    uint8_t cluster_id[DATADIR_CLUSTER_ID_BYTES];
    uint64_t replica_id;
};

struct datadir_marker {
    bool found; /* whether the marker exists; if not, the other fields are zero */
    size_t len;
    uint8_t bytes[DATADIR_MARKER_BYTES_MAX];
};

struct datadir;

/*
 * Creates the directory (mode 0700; its parent must exist) if it does not exist, and locks it. A
 * new one is assigned to `identity`; an existing one must belong to it. Removes what an interrupted
 * bootstrap left. A fresh directory has an empty raft.new/ afterwards.
 *
 * ERR_LOCKED    another process uses it; the message has the pid
 * ERR_IDENTITY  it belongs to another replica or cluster; nothing was changed
 * ERR_VERSION   a newer program wrote it; nothing was changed
 * ERR_STORAGE   it cannot be used; `identity` is damaged, or missing although there is a log; or
 *               the log is missing although there is a marker
 */
enum err datadir_open(const char *path, const struct datadir_identity *identity, char *errmsg,
                      size_t errmsg_len, struct datadir **ret);

/* Checks that the directory can belong to `identity`, without changing or locking it. *ret_found is
 * false if it does not exist or has no identity yet. Errors as in datadir_open(). */
enum err datadir_check(const char *path, const struct datadir_identity *identity, bool *ret_found,
                       char *errmsg, size_t errmsg_len);

/* Whether the directory definitely has no identity of a cluster yet (datadir_cluster()). False if
 * it cannot be read or is damaged. Does not change or lock it. */
bool datadir_awaits_cluster(const char *path, const struct datadir_identity *identity);

/* Unlocks the directory and frees `d`; NULL-safe. The files stay. */
void datadir_close(struct datadir *d);

/* Whether there is no log yet. Then bootstrap into datadir_bootstrap_path(), close all files there,
 * and call datadir_bootstrap_commit(). */
bool datadir_is_fresh(const struct datadir *d);

/* The path of raft.new/, which exists and is empty after opening a fresh directory. */
const char *datadir_bootstrap_path(const struct datadir *d);

/* Makes the content of raft.new/ durable and renames it to raft/; the directory is not fresh any
 * more. After ERR_STORAGE it is unknown whether the log exists after a restart: end the process. */
enum err datadir_bootstrap_commit(struct datadir *d);

/* The path of raft/, which exists once the directory is not fresh. */
const char *datadir_log_path(const struct datadir *d);

/* Get and set the identity that the cluster received at its bootstrap (raft_fsm/state/origin.h).
 * datadir_cluster() returns false if none is stored. Setting it requires a directory that is not
 * fresh, and makes release 0.1.0 refuse the directory. After ERR_STORAGE it may or may not be on
 * disk, so set it again. */
bool datadir_cluster(const struct datadir *d, uint8_t ret_identity[DATADIR_CLUSTER_ID_BYTES]);
enum err datadir_set_cluster(struct datadir *d, const uint8_t identity[DATADIR_CLUSTER_ID_BYTES]);
/* Reserves space for datadir_set_cluster(), unless an identity is stored. Errors are ignored. */
void datadir_reserve_cluster(struct datadir *d);

/* The reason of the last failure on `d`, in one line. */
const char *datadir_why(const struct datadir *d);

/* Small durable values. `name` has 1 to DATADIR_MARKER_NAME_MAX letters a to z; `len` is at most
 * DATADIR_MARKER_BYTES_MAX and may be 0. After ERR_OK from write or remove, the change is on disk;
 * after ERR_STORAGE it may be or not. Markers cannot be written while the directory is fresh:
 * datadir_open() reports a marker without a log as a lost log. Reading returns ERR_STORAGE if the
 * marker cannot be read, is damaged, or was written for another name, replica or cluster. */
enum err datadir_marker_write(struct datadir *d, const char *name, const void *bytes, size_t len);
enum err datadir_marker_read(struct datadir *d, const char *name, struct datadir_marker *ret);
enum err datadir_marker_remove(struct datadir *d, const char *name);
/* Reserves space for one later write of this marker, so that it succeeds on a full disk. Errors are
 * ignored. */
void datadir_marker_reserve(struct datadir *d, const char *name);

/* Reads the file `hosts`, or gives "" if it is missing. The file is only a cache, so it is never
 * synced and errors are ignored. */
void datadir_read_hosts(struct datadir *d, char ret_text[DATADIR_HOSTS_BYTES_MAX]);
/* Looks up `address` (a name and a port) in `text`, the content of `hosts`, and copies its last
 * known numeric address. Returns false if there is none. */
bool datadir_find_host(const char *text, const char *address, char *ret_numeric, size_t size);
/* Records in `text` and in the file that the replica at `address` was reached at `numeric`. */
void datadir_note_host(struct datadir *d, char text[DATADIR_HOSTS_BYTES_MAX], const char *address,
                       const char *numeric);

#endif
