/*
 * datadir.c - see datadir.h.
 *
 * The first start creates the following, in this order:
 *
 *   step                                  on disk if the process dies after it
 *   1 mkdir PATH                          an empty directory
 *   2 open and flock LOCK, write the pid  LOCK, not locked
 *   3 fsync the parent of PATH            the same
 *   4 write and fsync identity.new        identity.new, complete or not
 *   5 rename it to identity, fsync PATH   the identity
 *   6 mkdir raft.new, fsync PATH          an empty raft.new/
 *   7 the caller bootstraps into it       an incomplete raft.new/
 *   8 fsync its files and itself          a complete raft.new/
 *   9 rename it to raft, fsync PATH       the log
 *  10 markers                             the log and some of them
 *
 * The next start can continue from each of these states.
 *
 * If only the process dies, the kernel keeps everything that was written. Steps 1 to 3 are
 * repeated as they are. identity.new is overwritten, and never read. raft.new/ is
 * deleted with its content before a new one is created. Nothing depends on that content, because
 * the replica does not take part in the cluster before step 9. identity and raft/ appear by
 * rename, so they are either absent or complete.
 *
 * If the machine dies, everything that was not fsynced may be lost as well. Files are fsynced
 * before they are renamed, so a file with its final name is complete. A rename may be lost until
 * its directory is fsynced, and a process that dies between the two leaves a name that the next
 * process sees, but that may not be on disk. Therefore datadir_open() always fsyncs PATH before it
 * relies on what it found. It fsyncs the parent while there is no identity, that is, before
 * anything in PATH matters. So only the last of the steps above can be lost, never an earlier one
 * alone.
 *
 * A raft/ without an identity, or a marker without a raft/, is none of these states: the missing
 * part was deleted or lost by the disk, and the directory is refused. datadir_identity.c has the
 * format of the identity.
 */
#include "daemon/datadir.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <ftw.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/check.h"
#include "base/file.h"
#include "base/mem.h"
#include "daemon/datadir_file.h"
#include "daemon/datadir_identity.h"

enum {
    PID_TEXT_BYTES = 20, /* fixed length, so that rewriting it never needs more disk space */
    REMOVE_FDS_MAX = 8,
};

/* --- The lock ------------------------------------------------------------ */

/* Names the process that holds the lock. The holder writes its pid just after locking, so the file
 * may briefly have the pid of the previous holder. */
static enum err fail_locked(struct datadir *d)
{
    char text[PID_TEXT_BYTES + 1] = "";
    long pid = 0;

    if (pread(d->lock_fd, text, sizeof text - 1, 0) > 0) {
        pid = strtol(text, NULL, 10);
    }
    if (pid > 0) {
        (void)datadir_file_fail(
            d, "%s is locked by process %ld: stop it first, or use another data directory", d->path,
            pid);
    } else {
        (void)datadir_file_fail(
            d, "%s is locked by another process: stop it first, or use another data directory",
            d->path);
    }
    return ERR_LOCKED;
}

static enum err lock(struct datadir *d)
{
    char text[PID_TEXT_BYTES + 1];

    d->lock_fd = openat(d->fd, "LOCK", O_RDWR | O_CREAT | O_CLOEXEC | O_NOFOLLOW, 0600);
    if (d->lock_fd < 0) {
        return datadir_file_fail_errno(d, "open", "LOCK");
    }
    if (flock(d->lock_fd, LOCK_EX | LOCK_NB) != 0) {
        if (errno == EWOULDBLOCK) {
            return fail_locked(d);
        }
        return datadir_file_fail_errno(d, "lock", "LOCK");
    }
    /* The pid only improves an error message. If it cannot be written because the disk is full, the
     * replica still starts. */
    (void)snprintf(text, sizeof text, "%-*ld\n", PID_TEXT_BYTES - 1, (long)getpid());
    if (pwrite(d->lock_fd, text, PID_TEXT_BYTES, 0) != PID_TEXT_BYTES) {
        (void)!ftruncate(d->lock_fd, 0);
    }
    return ERR_OK;
}

/* --- Ownership ----------------------------------------------------------- */

/* Makes the name of the directory durable in its parent. */
static enum err sync_parent(struct datadir *d)
{
    int fd = openat(d->fd, "..", O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    enum err err = ERR_OK;

    if (fd < 0 && errno == EACCES) {
        /* A parent without read permission cannot be fsynced by itself. */
        if (syncfs(d->fd) != 0) {
            return datadir_file_fail_errno(d, "sync the file system of", NULL);
        }
        return ERR_OK;
    }
    if (fd < 0) {
        return datadir_file_fail_errno(d, "open the parent of", NULL);
    }
    if (!file_sync(fd)) {
        err = datadir_file_fail_errno(d, "fsync the parent of", NULL);
    }
    (void)close(fd);
    return err;
}

static enum err check_or_write_identity(struct datadir *d)
{
    bool found;
    enum err err = datadir_identity_read(d, &found);

    if (err != ERR_OK || found) {
        return err;
    }
    if (!d->fresh) {
        return datadir_file_fail_lost(d, "identity", "is missing although there is a log");
    }
    err = sync_parent(d);
    if (err != ERR_OK) {
        return err;
    }
    return datadir_identity_write(d);
}

/* --- Opening and closing ------------------------------------------------- */

static enum err open_directory(struct datadir *d)
{
    if (mkdir(d->path, 0700) != 0 && errno != EEXIST) {
        return datadir_file_fail_errno(d, "create the data directory", NULL);
    }
    d->fd = open(d->path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (d->fd < 0) {
        return datadir_file_fail_errno(d, "open the data directory", NULL);
    }
    return ERR_OK;
}

static enum err look_for_log(struct datadir *d)
{
    struct stat st;

    d->fresh = fstatat(d->fd, "raft", &st, AT_SYMLINK_NOFOLLOW) != 0;
    if (d->fresh) {
        if (errno == ENOENT) {
            return ERR_OK;
        }
        return datadir_file_fail_errno(d, "look at", "raft");
    }
    /* raft may be a link to another disk. If its target is missing, that disk is not mounted, and
     * the directory must not be treated as new. */
    if (fstatat(d->fd, "raft", &st, 0) != 0) {
        return datadir_file_fail_errno(d, "look at", "raft");
    }
    if (!S_ISDIR(st.st_mode)) {
        return datadir_file_fail(d, "%s/raft is not a directory: use another data directory",
                                 d->path);
    }
    return ERR_OK;
}

/* Called for each name in a directory except "..", and finally for ".". */
typedef enum err (*visit_fn)(struct datadir *d, int dir_fd, const char *name);

static enum err visit_names(struct datadir *d, const char *path, visit_fn visit)
{
    DIR *dir = opendir(path);
    struct dirent *entry;
    enum err err = ERR_OK;

    if (dir == NULL) {
        return datadir_file_fail(d, "cannot open %s: %s", path, strerror(errno));
    }
    while (err == ERR_OK) {
        errno = 0;
        entry = readdir(dir);
        if (entry == NULL) {
            break;
        }
        if (strcmp(entry->d_name, ".") != 0 && strcmp(entry->d_name, "..") != 0) {
            err = visit(d, dirfd(dir), entry->d_name);
        }
    }
    if (err == ERR_OK && errno != 0) {
        err = datadir_file_fail(d, "cannot read %s: %s", path, strerror(errno));
    }
    if (err == ERR_OK) {
        err = visit(d, dirfd(dir), ".");
    }
    (void)closedir(dir);
    return err;
}

/*
 * Markers are only written when there is a log. A marker without a log means that the log was
 * lost. The replica must not start as a new one then, because a marker may say that it votes.
 */
static enum err refuse_marker(struct datadir *d, int dir_fd, const char *name)
{
    static const char SUFFIX[] = ".marker";
    char what[NAME_MAX + 64];
    size_t len = strlen(name);

    (void)dir_fd;
    if (len < strlen(SUFFIX) || strcmp(name + len - strlen(SUFFIX), SUFFIX) != 0) {
        return ERR_OK;
    }
    (void)snprintf(what, sizeof what, "is missing although %s is there", name);
    return datadir_file_fail_lost(d, "raft", what);
}

static int remove_one(const char *path, const struct stat *st, int type, struct FTW *where)
{
    (void)st;
    (void)type;
    (void)where;
    return remove(path);
}

/* Removes raft.new/ with its content, if it exists. */
static enum err remove_bootstrap(struct datadir *d)
{
    if (nftw(d->bootstrap_path, remove_one, REMOVE_FDS_MAX, FTW_DEPTH | FTW_PHYS) != 0 &&
        errno != ENOENT) {
        return datadir_file_fail_errno(d, "remove what an interrupted bootstrap left in",
                                       "raft.new");
    }
    return ERR_OK;
}

static enum err prepare_bootstrap(struct datadir *d)
{
    enum err err = ERR_OK;

    if (d->fresh) {
        err = visit_names(d, d->path, refuse_marker);
    }
    if (err == ERR_OK) {
        err = remove_bootstrap(d);
    }
    if (err == ERR_OK && d->fresh && mkdirat(d->fd, "raft.new", 0700) != 0) {
        err = datadir_file_fail_errno(d, "create", "raft.new");
    }
    return err;
}

static enum err open_all(struct datadir *d)
{
    enum err err = open_directory(d);

    if (err == ERR_OK) {
        err = lock(d);
    }
    if (err == ERR_OK) {
        err = look_for_log(d);
    }
    if (err == ERR_OK) {
        err = check_or_write_identity(d);
    }
    if (err == ERR_OK) {
        err = prepare_bootstrap(d);
    }
    if (err == ERR_OK) {
        err = datadir_file_sync(d);
    }
    return err;
}

static char *join(const char *path, const char *name)
{
    size_t size = strlen(path) + 1 + strlen(name) + 1;
    char *joined = mem_alloc(size);

    (void)snprintf(joined, size, "%s/%s", path, name);
    return joined;
}

/* Allocates the object without opening anything. `path` has 1 to DATADIR_PATH_BYTES_MAX bytes. */
static struct datadir *new_datadir(const char *path, const struct datadir_identity *identity)
{
    struct datadir *d = mem_zalloc(1, sizeof *d);

    d->path = mem_string(path);
    d->log_path = join(path, "raft");
    d->bootstrap_path = join(path, "raft.new");
    d->fd = -1;
    d->lock_fd = -1;
    d->identity = *identity;
    return d;
}

enum err datadir_open(const char *path, const struct datadir_identity *identity, char *errmsg,
                      size_t errmsg_len, struct datadir **ret)
{
    struct datadir *d;
    enum err err;

    if (strlen(path) == 0 || strlen(path) > DATADIR_PATH_BYTES_MAX) {
        (void)snprintf(errmsg, errmsg_len,
                       "the path of a data directory must be 1 to %d bytes long, not %zu",
                       DATADIR_PATH_BYTES_MAX, strlen(path));
        return ERR_STORAGE;
    }
    d = new_datadir(path, identity);
    err = open_all(d);
    if (err != ERR_OK) {
        (void)snprintf(errmsg, errmsg_len, "%s", d->why);
        datadir_close(d);
        return err;
    }
    *ret = d;
    return ERR_OK;
}

enum err datadir_check(const char *path, const struct datadir_identity *identity, bool *ret_found,
                       char *errmsg, size_t errmsg_len)
{
    struct datadir *d = new_datadir(path, identity);
    enum err err = ERR_OK;

    *ret_found = false;
    d->fd = open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (d->fd >= 0) {
        err = datadir_identity_read(d, ret_found);
    } else if (errno != ENOENT) {
        err = datadir_file_fail_errno(d, "open the data directory", NULL);
    }
    if (err != ERR_OK) {
        (void)snprintf(errmsg, errmsg_len, "%s", d->why);
    }
    datadir_close(d);
    return err;
}

bool datadir_awaits_cluster(const char *path, const struct datadir_identity *identity)
{
    struct datadir *d = new_datadir(path, identity);
    enum err err = ERR_STORAGE;
    bool found = false;
    bool awaits;

    d->fd = open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (d->fd >= 0) {
        err = look_for_log(d);
    }
    if (err == ERR_OK) {
        err = datadir_identity_read(d, &found);
    }
    awaits = err == ERR_OK && !d->founded && (found || d->fresh);
    datadir_close(d);
    return awaits;
}

void datadir_close(struct datadir *d)
{
    if (d == NULL) {
        return;
    }
    if (d->lock_fd >= 0) {
        (void)close(d->lock_fd);
    }
    if (d->fd >= 0) {
        (void)close(d->fd);
    }
    free(d->path);
    free(d->log_path);
    free(d->bootstrap_path);
    free(d);
}

bool datadir_is_fresh(const struct datadir *d)
{
    return d->fresh;
}

const char *datadir_bootstrap_path(const struct datadir *d)
{
    return d->bootstrap_path;
}

const char *datadir_log_path(const struct datadir *d)
{
    return d->log_path;
}

bool datadir_cluster(const struct datadir *d, uint8_t ret_identity[DATADIR_CLUSTER_ID_BYTES])
{
    if (d->founded) {
        memcpy(ret_identity, d->cluster_identity, sizeof d->cluster_identity);
    }
    return d->founded;
}

enum err datadir_set_cluster(struct datadir *d, const uint8_t identity[DATADIR_CLUSTER_ID_BYTES])
{
    enum err err;

    CHECK(!d->fresh);
    d->founded = true;
    memcpy(d->cluster_identity, identity, sizeof d->cluster_identity);
    err = datadir_identity_write(d);
    d->founded = err == ERR_OK;
    return err;
}

void datadir_reserve_cluster(struct datadir *d)
{
    if (!d->founded) {
        datadir_file_reserve(d, "identity");
    }
}

const char *datadir_why(const struct datadir *d)
{
    return d->why;
}

/* --- Bootstrapping ------------------------------------------------------- */

static enum err sync_entry(struct datadir *d, int dir_fd, const char *name)
{
    int fd = openat(dir_fd, name, O_RDONLY | O_CLOEXEC | O_NOFOLLOW);
    enum err err = ERR_OK;

    if (fd < 0 || !file_sync(fd)) {
        err = datadir_file_fail(d, "cannot fsync %s/%s: %s", d->bootstrap_path, name,
                                strerror(errno));
    }
    if (fd >= 0) {
        (void)close(fd);
    }
    return err;
}

enum err datadir_bootstrap_commit(struct datadir *d)
{
    enum err err;

    CHECK(d->fresh);
    err = visit_names(d, d->bootstrap_path, sync_entry);
    if (err != ERR_OK) {
        return err;
    }
    if (renameat(d->fd, "raft.new", d->fd, "raft") != 0) {
        return datadir_file_fail_errno(d, "rename raft.new to", "raft");
    }
    err = datadir_file_sync(d);
    if (err == ERR_OK) {
        d->fresh = false;
    }
    return err;
}
