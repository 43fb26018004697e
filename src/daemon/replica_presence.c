/*
 * replica_presence.c - ends the process when its data directory is gone.
 *
 * Anything that such a replica writes may be lost after a restart, and its path may lead to
 * another log by then. So it must not acknowledge anything more. This is detected in two ways:
 *
 *   each write     the file of the log or of the vote has no name any more, so the write
 *                  fails (storage/), and the replica calls replica_presence_explain()
 *   each CHECK_MS  path and descriptors are compared in libuv's thread pool; see on_checked()
 *
 * Ending a healthy replica is worse than ending a little late. So only definite answers of the
 * file system count, and only after CONFIRMATIONS in a row. Errors and timeouts of the check are
 * only logged.
 *
 * The periodic check also looks for the newest snapshot. Its loss does not end the process, which
 * may have the only copy of the state in its memory. The replica writes a new snapshot instead.
 */
#include <inttypes.h>
#include <stdio.h>
#include <unistd.h>

#include "base/log.h"
#include "daemon/replica_internal.h"

enum {
    CHECK_MS = 500,
    CONFIRMATIONS = 3, /* consecutive checks, 100 ms apart, that must report the loss */
    SILENCE_MS = 10000,
    EXPLAIN_S = 5,
};

static enum err check(struct replica *r, struct datadir_presence *datadir, char *why)
{
    enum err err = datadir_presence_check(datadir, why, DATADIR_WHY_MAX);

    if (err != ERR_OK) {
        return err;
    }
    return storage_presence_check(r->storage, why, DATADIR_WHY_MAX);
}

static void exit_as_lost(const struct replica *r, const char *why)
{
    log_event(LOG_ERROR, "data_dir_lost", "why=%s data_dir=%s action=%s", LOG_Q(why),
              LOG_Q(r->config->data_dir),
              LOG_Q("this replica exits, the others continue; restore the same directory or mount "
                    "its disk before you start it again; if the directory is lost, see "
                    "docs/operations/recovery.md, \"A lost data directory\""));
    log_stop();
    _exit(REPLICA_EXIT_LOST);
}

/* Logs the result of a check that found no loss. Only changes are logged above the level debug. */
static void log_check(struct replica *r, bool unknown, const char *why)
{
    enum log_level level = unknown ? LOG_WARN : LOG_INFO;

    if (unknown == r->presence.unknown) {
        level = LOG_DEBUG;
    }
    r->presence.unknown = unknown;
    log_event(level, "data_dir_check", "state=%s why=%s", unknown ? "unknown" : "ok", LOG_Q(why));
}

/* --- Periodically ------------------------------------------------------------------ */

/* The snapshot that must be on the disk. There is none while a replacement is scheduled. */
static struct log_end expected_snapshot(const struct replica *r)
{
    if (r->core.consensus.raftio.retake.is_needed) {
        return (struct log_end){.index = 0};
    }
    return storage_newest_snapshot(r->storage);
}

static void replace_missing_snapshot(struct replica *r)
{
    const uint64_t index = r->presence.snapshot.index;

    if (index != expected_snapshot(r).index) {
        return; /* it was replaced during the check */
    }
    log_event(LOG_ERROR, "snapshot_missing", "data_dir=%s index=%" PRIu64 " action=%s",
              LOG_Q(r->config->data_dir), index,
              LOG_Q("find what deletes or empties the files snap-*; this replica tries to write a "
                    "new snapshot, so do not stop it before it has one"));
    retake_request(&r->core.consensus.raftio);
}

/* Runs in the thread pool. */
static int run_check(struct raft_io_async_work *work)
{
    struct replica *r = work->data;

    r->presence.err = check(r, r->presence.datadir, r->presence.why);
    r->presence.lacks_snapshot = storage_lacks_snapshot(r->storage, r->presence.snapshot);
    return 0;
}

static void on_checked(struct raft_io_async_work *work, int status)
{
    struct replica *r = work->data;

    (void)status;
    datadir_presence_free(r->presence.datadir);
    r->presence.datadir = NULL;
    if (r->presence.err == ERR_STORAGE) {
        r->presence.lost++;
        if (r->presence.lost == CONFIRMATIONS) {
            exit_as_lost(r, r->presence.why);
        }
        return;
    }
    r->presence.lost = 0;
    if (r->presence.lacks_snapshot) {
        replace_missing_snapshot(r);
    }
    if (r->presence.err == ERR_OK) {
        log_check(r, false, "");
    } else {
        log_check(r, true, r->presence.why);
    }
}

void replica_presence_beat(struct replica *r)
{
    struct raft_io *io = storage_raft_io(r->storage);
    uint64_t now_ms = uv_now(&r->loop);

    if (r->presence.off || (r->state != RUNNING && r->state != DRAINING)) {
        return;
    }
    if (r->presence.datadir != NULL) {
        if (now_ms - r->presence.began_ms >= SILENCE_MS) {
            log_check(r, true, "the file system has not answered for 10 s");
        }
        return;
    }
    if (r->presence.lost == 0 && now_ms - r->presence.began_ms < CHECK_MS) {
        return;
    }
    r->presence.began_ms = now_ms;
    r->presence.snapshot = expected_snapshot(r);
    r->presence.datadir = datadir_presence_new(r->datadir);
    r->presence.work = (struct raft_io_async_work){.data = r, .work = run_check};
    if (io->async_work(io, &r->presence.work, on_checked) != 0) {
        datadir_presence_free(r->presence.datadir); /* the storage is closing */
        r->presence.datadir = NULL;
    }
}

/* --- On demand ------------------------------------------------------------------------- */

static enum err check_now(struct replica *r, char *why)
{
    struct datadir_presence *datadir = datadir_presence_new(r->datadir);
    enum err err = check(r, datadir, why);

    datadir_presence_free(datadir);
    return err;
}

void replica_presence_start(struct replica *r)
{
    /* The directory was opened just now. If the check reports a loss, it does not work on this file
     * system. */
    r->presence.off = check_now(r, r->presence.why) == ERR_STORAGE;
    if (r->presence.off) {
        log_check(r, true, r->presence.why);
    }
}

void replica_presence_explain(struct replica *r)
{
    /* Do not use r->presence.why here, because a check in the thread pool may be writing it. */
    char why[DATADIR_WHY_MAX];

    if (r->state == STARTING || r->storage == NULL || r->presence.off) {
        return;
    }
    /* If the disk does not respond, SIGALRM ends this replica, which is broken anyway. */
    (void)alarm(EXPLAIN_S);
    if (check_now(r, why) == ERR_STORAGE) {
        exit_as_lost(r, why);
    }
    (void)alarm(0);
}
