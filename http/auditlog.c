#include "http/auditlog.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <poll.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/buf.h"
#include "base/check.h"
#include "base/clock.h"
#include "base/decimal.h"
#include "base/log.h"
#include "base/mem.h"
#include "base/thread.h"
#include "base/wakeup.h"
#include "history.h"
#include "http/change.h"
#include "service.h"

enum {
    PAUSE_MS = 100,
    STOP_S = 2,
    COMPLAIN_MS = 60000,
    WRITE_BYTES = 256 << 10,   /* no further revision is added to as many */
    LINES_BYTES_MAX = 2 << 20, /* with the largest batch */
    TAIL_BYTES = 32 << 10,     /* more than two lines */
};

struct auditlog {
    pthread_t thread;
    struct wakeup wake;
    atomic_bool reopens, stops;
    pthread_mutex_t mutex;   /* held while `service` is used */
    struct service *service; /* NULL: the thread was given up */

    /* The thread's. */
    char *path;
    int fd;
    struct history_cursor cursor;
    uint64_t revision; /* of the last change in `lines` or the file */
    bool is_compared;  /* that revision, with the one of the cluster */
    struct buf lines;
    size_t written; /* of `lines` */
    uint64_t logged_ms;
};

/* --- The file ---------------------------------------------------------------------- */

/* For reading too: the last line is needed, and a pipe then opens without a reader. */
static int open_file(const char *path)
{
    return open(path, O_RDWR | O_APPEND | O_CREAT | O_NONBLOCK | O_NOCTTY | O_CLOEXEC, 0600);
}

/* Finds the revision of the last complete line. If a part of a line follows, that revision may be
 * incomplete, and is repeated. In names, quotes are escaped. */
static void find_end(struct auditlog *a)
{
    static const char member[] = ",\"revision\":";
    const off_t size = lseek(a->fd, 0, SEEK_END);
    char *tail = mem_zalloc(TAIL_BYTES + 1, 1), *end, *found = NULL;
    const ssize_t len =
        size > 0 ? pread(a->fd, tail, TAIL_BYTES, size > TAIL_BYTES ? size - TAIL_BYTES : 0) : 0;
    const bool is_cut = len > 0 && tail[len - 1] != '\n';

    end = len > 0 ? memrchr(tail, '\n', (size_t)len) : NULL;
    if (end != NULL) {
        const char *before = memrchr(tail, '\n', (size_t)(end - tail));

        *end = '\0';
        found = strstr(before != NULL ? before : tail, member);
    }
    if (found != NULL) {
        found += strlen(member);
        (void)decimal_parse(found, strspn(found, "0123456789"), &a->revision);
    }
    if (is_cut) {
        a->revision -= a->revision > 0;
        buf_put_char(&a->lines, '\n');
    }
    free(tail);
}

static void complain(struct auditlog *a)
{
    const int error = errno;

    if (log_due(&a->logged_ms, clock_now_ms(), COMPLAIN_MS)) {
        log_event(
            LOG_ERROR, "audit_log_failed", "path=%s why=%s action=%s", LOG_Q(a->path),
            LOG_Q(error == EAGAIN ? "its reader is too slow" : strerror(error)),
            LOG_Q("remove the cause; the replica keeps trying, and reports what it has missed"));
    }
}

static void reopen(struct auditlog *a)
{
    const int fd = open_file(a->path);

    if (fd < 0) {
        complain(a);
        return;
    }
    (void)close(a->fd);
    a->fd = fd;
    while (a->written > 0 && a->lines.data[a->written - 1] != '\n') {
        a->written--; /* the new file begins with a whole line */
    }
}

/* False: some of the lines remain. */
static bool write_lines(struct auditlog *a)
{
    while (a->written < a->lines.len) {
        const ssize_t n = write(a->fd, a->lines.data + a->written, a->lines.len - a->written);

        if (n < 0 && errno == EAGAIN &&
            poll(&(struct pollfd){.fd = a->fd, .events = POLLOUT}, 1, PAUSE_MS) == 1) {
            continue;
        }
        if (n < 0) {
            complain(a);
            return false;
        }
        a->written += (size_t)n;
    }
    buf_reset(&a->lines);
    a->written = 0;
    return true;
}

/* --- The history -------------------------------------------------------------------- */

static void put_change(struct buf *out, const struct history_change *c)
{
    size_t brace;

    buf_printf(out, "{\"event\":\"%s\"", change_type(c));
    brace = out->len;
    change_put(out, c);
    buf_put_string(out, "}\n");
    CHECK(!out->overflow);
    out->data[brace] = ',';
}

/* Opens the cursor, and reports what is missing before it. `is_complete`: all changes before the
 * history was replaced were read. */
static void seek(struct auditlog *a, struct history *h, bool is_complete)
{
    while (!history_seek(h, a->revision, &a->cursor)) {
        struct history_start start;

        history_get_start(h, &start);
        if (!is_complete || !start.is_restore) {
            buf_printf(&a->lines,
                       "{\"event\":\"gap\",\"after\":%" PRIu64 ",\"revision\":%" PRIu64 "}\n",
                       a->revision, start.revision);
        }
        if (start.is_restore) {
            buf_printf(&a->lines, "{\"event\":\"restore\",\"revision\":%" PRIu64, start.revision);
            change_put_start(&a->lines, &start);
            buf_put_string(&a->lines, "}\n");
        }
        a->revision = start.revision;
        is_complete = false;
    }
}

/* The file may be that of an earlier cluster, whose revisions were higher. */
static void compare_revisions(struct auditlog *a, struct history *h)
{
    a->is_compared = service_confirmed_ms(a->service) != 0;
    if (a->is_compared && history_revision(h) < a->revision) {
        buf_put_string(&a->lines, "{\"event\":\"reset\",\"revision\":0}\n");
        history_close(&a->cursor);
        a->revision = 0;
    }
}

/* Adds whole revisions to the lines. */
static void read_history(struct auditlog *a, struct history *h)
{
    struct history_change c = {.last = true};
    enum history_next next = HISTORY_CHANGE;

    if (!a->is_compared) {
        compare_revisions(a, h);
    }
    if (a->cursor.chunk == NULL) {
        seek(a, h, false);
    }
    while (next != HISTORY_END && (!c.last || a->lines.len < WRITE_BYTES)) {
        next = history_next(&a->cursor, &c);
        if (next == HISTORY_CHANGE) {
            put_change(&a->lines, &c);
            a->revision = c.last ? c.revision : a->revision;
        } else if (next == HISTORY_GONE) {
            history_close(&a->cursor);
            seek(a, h, true);
        }
    }
}

/* --- The thread --------------------------------------------------------------------- */

/* Whether there are new lines. */
static bool take_lines(struct auditlog *a)
{
    CHECK(pthread_mutex_lock(&a->mutex) == 0);
    if (a->service != NULL) {
        read_history(a, service_history(a->service));
    }
    CHECK(pthread_mutex_unlock(&a->mutex) == 0);
    return a->lines.len > 0;
}

static void *run(void *data)
{
    struct auditlog *a = data;
    bool stops = false;

    (void)pthread_setname_np(pthread_self(), "callsign-audit");
    find_end(a);
    while (!stops) {
        stops = atomic_load(&a->stops);
        if (atomic_exchange(&a->reopens, false)) {
            reopen(a);
        }
        while (write_lines(a) && take_lines(a)) {
            history_close(&a->cursor); /* while a write hangs, it would keep all further changes */
        }
        (void)poll(&(struct pollfd){.fd = a->wake.fd, .events = POLLIN}, 1, stops ? 0 : PAUSE_MS);
        wakeup_take(&a->wake);
    }
    history_close(&a->cursor);
    return NULL;
}

enum err auditlog_start(const char *path, struct service *service, char *errmsg, size_t errmsg_len,
                        struct auditlog **ret_log)
{
    const int fd = open_file(path);
    struct auditlog *a;

    if (fd < 0) {
        (void)snprintf(errmsg, errmsg_len, "cannot open the audit log %s: %s", path,
                       strerror(errno));
        return ERR_CONFIG;
    }
    a = mem_zalloc(1, sizeof(*a));
    a->service = service;
    a->path = mem_string(path);
    a->fd = fd;
    buf_init(&a->lines, LINES_BYTES_MAX);
    CHECK(wakeup_open(&a->wake) && pthread_mutex_init(&a->mutex, NULL) == 0);
    thread_start(&a->thread, run, a);
    *ret_log = a;
    return ERR_OK;
}

void auditlog_reopen(struct auditlog *a)
{
    if (a != NULL) {
        atomic_store(&a->reopens, true);
        wakeup_send(&a->wake);
    }
}

void auditlog_stop(struct auditlog *a)
{
    struct timespec limit;

    if (a == NULL) {
        return;
    }
    atomic_store(&a->stops, true);
    wakeup_send(&a->wake);
    (void)clock_gettime(CLOCK_REALTIME, &limit);
    limit.tv_sec += STOP_S;
    if (pthread_timedjoin_np(a->thread, NULL, &limit) != 0) {
        /* The thread keeps its memory until the process ends. */
        CHECK(pthread_mutex_lock(&a->mutex) == 0);
        a->service = NULL;
        CHECK(pthread_mutex_unlock(&a->mutex) == 0);
        (void)pthread_detach(a->thread);
        return;
    }
    CHECK(pthread_mutex_destroy(&a->mutex) == 0);
    wakeup_close(&a->wake);
    (void)close(a->fd);
    buf_fini(&a->lines);
    free(a->path);
    free(a);
}
