#include "http/backup.h"

#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/buf.h"
#include "base/check.h"
#include "base/file.h"
#include "base/mem.h"
#include "base/thread.h"
#include "base/wakeup.h"
#include "raft_fsm/registry/registry.h"
#include "raft_fsm/snapshots/snapshot.h"

enum { PATH_BYTES_MAX = 4096 };

struct backup {
    pthread_t thread;
    struct registry_view *view; /* owned; only the backup thread uses it until it is done */
    unsigned with;              /* SNAPSHOT_WITH_* */
    const struct wakeup *wake;  /* borrowed */
    int fd;                     /* owned; -1 after backup_take_fd() */
    uint64_t bytes;
    int failure; /* the errno of the failure, or 0 */
    atomic_bool cancelled;
    atomic_bool done;
};

static enum err on_piece(void *data, const void *bytes, size_t n)
{
    struct backup *b = data;

    if (atomic_load_explicit(&b->cancelled, memory_order_relaxed)) {
        b->failure = ECANCELED;
    } else if (!file_write_all(b->fd, bytes, n)) {
        b->failure = errno;
    }
    b->bytes += n;
    return b->failure == 0 ? ERR_OK : ERR_SYSTEM;
}

static void *run(void *data)
{
    struct backup *b = data;
    const struct wakeup *wake = b->wake;

    (void)pthread_setname_np(pthread_self(), "callsign-backup");
    (void)snapshot_write_backup(b->view, b->with, on_piece, b);
    registry_view_free(b->view);
    b->view = NULL;
    atomic_store_explicit(&b->done, true, memory_order_release);
    wakeup_send(wake);
    return NULL;
}

int backup_open_file(const char *directory)
{
    struct buf path;
    int fd;

    buf_init(&path, PATH_BYTES_MAX);
    buf_put_string(&path, directory);
    buf_put(&path, "/.backup-XXXXXX", sizeof("/.backup-XXXXXX"));
    if (path.overflow) {
        buf_fini(&path);
        errno = ENAMETOOLONG;
        return -1;
    }
    fd = mkostemp((char *)path.data, O_CLOEXEC);
    if (fd >= 0) {
        (void)unlink((const char *)path.data);
    }
    buf_fini(&path);
    return fd;
}

struct backup *backup_start(const struct backup_options *options, const struct wakeup *wake,
                            int *ret_errno)
{
    struct backup *b = mem_zalloc(1, sizeof *b);
    int failure;

    b->view = options->view;
    b->with = options->with;
    b->wake = wake;
    b->fd = backup_open_file(options->directory);
    if (b->fd < 0) {
        failure = errno;
    } else {
        /* The thread writes b->failure from now on. */
        failure = thread_create(&b->thread, NULL, run, b);
    }
    if (failure != 0) {
        *ret_errno = failure;
        registry_view_free(options->view);
        backup_free(b);
        return NULL;
    }
    return b;
}

void backup_cancel(struct backup *b)
{
    atomic_store_explicit(&b->cancelled, true, memory_order_relaxed);
}

bool backup_done(const struct backup *b)
{
    return atomic_load_explicit(&b->done, memory_order_acquire);
}

int backup_finish(struct backup *b)
{
    int rv;

    CHECK(backup_done(b));
    rv = pthread_join(b->thread, NULL);
    CHECK(rv == 0);
    return b->failure;
}

uint64_t backup_bytes(const struct backup *b)
{
    return b->bytes;
}

int backup_take_fd(struct backup *b)
{
    int fd = b->fd;

    CHECK(fd >= 0);
    b->fd = -1;
    return fd;
}

void backup_free(struct backup *b)
{
    if (b != NULL) {
        if (b->fd >= 0) {
            (void)close(b->fd);
        }
        free(b);
    }
}
