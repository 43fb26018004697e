#include "http/spool.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/buf.h"
#include "base/check.h"
#include "base/pace.h"
#include "base/thread.h"

enum {
    PATH_BYTES_MAX = 4096,
    INTERVAL_MS = 1000,  /* a file that is closed sooner never reaches the disk */
    PAUSE_PERCENT = 150, /* at 125 MB/s, this writes 1 GB before the kernel would begin */
};

static bool is_spool_closing(void *data, uint64_t offset)
{
    struct spool *s = data;

    (void)offset;
    return atomic_load(&s->closing);
}

/* Sends the whole pieces after `offset` to the disk. Returns the offset after them. */
static uint64_t push_from(struct spool *s, uint64_t offset)
{
    struct pace pace;
    struct stat st;

    pace_init(&pace, PAUSE_PERCENT, s, is_spool_closing);
    pace.pushed = offset;
    while (fstat(s->fd, &st) == 0 && offset + PACE_PIECE_BYTES <= (uint64_t)st.st_size) {
        offset += PACE_PIECE_BYTES;
        if (atomic_load(&s->closing) || pace_push(&pace, s->fd, offset) != 0) {
            break;
        }
    }
    return offset;
}

static void *run_spool(void *data)
{
    struct spool *s = data;
    struct pollfd closed = {.fd = s->wake.fd, .events = POLLIN};
    uint64_t offset = 0;

    (void)pthread_setname_np(pthread_self(), "callsign-spool");
    while (!atomic_load(&s->closing)) {
        (void)poll(&closed, 1, INTERVAL_MS);
        offset = push_from(s, offset);
    }
    return NULL;
}

static int open_unnamed(const char *directory)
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

int spool_open(struct spool *s, const char *directory)
{
    int failure;

    atomic_init(&s->closing, false);
    s->fd = open_unnamed(directory);
    if (s->fd < 0) {
        return errno;
    }
    if (!wakeup_open(&s->wake)) {
        failure = errno;
        goto close_file;
    }
    failure = thread_create(&s->thread, NULL, run_spool, s);
    if (failure == 0) {
        return 0;
    }
    wakeup_close(&s->wake);
close_file:
    (void)close(s->fd);
    return failure;
}

void spool_close(struct spool *s)
{
    int rv;

    atomic_store(&s->closing, true);
    wakeup_send(&s->wake);
    rv = pthread_join(s->thread, NULL);
    CHECK(rv == 0);
    wakeup_close(&s->wake);
    (void)close(s->fd);
}
