#include "http/backup.h"

#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/check.h"
#include "base/file.h"
#include "base/mem.h"
#include "base/thread.h"
#include "base/wakeup.h"
#include "http/spool.h"
#include "raft_fsm/registry/registry.h"
#include "raft_fsm/snapshots/snapshot.h"

struct backup {
    pthread_t thread;
    struct registry_view *view; /* owned; only the backup thread uses it until it is done */
    unsigned with;              /* SNAPSHOT_WITH_* */
    const struct wakeup *wake;  /* borrowed */
    struct spool file;
    int fd; /* a copy of its descriptor; owned; -1 after backup_take_fd() */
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

struct backup *backup_start(const struct backup_options *options, const struct wakeup *wake,
                            int *ret_errno)
{
    struct backup *b = mem_zalloc(1, sizeof *b);
    int failure;

    b->view = options->view;
    b->with = options->with;
    b->wake = wake;
    failure = spool_open(&b->file, options->directory);
    if (failure != 0) {
        *ret_errno = failure;
        registry_view_free(options->view);
        free(b);
        return NULL;
    }
    b->fd = fcntl(b->file.fd, F_DUPFD_CLOEXEC, 0);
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
        spool_close(&b->file);
        free(b);
    }
}
