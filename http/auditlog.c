#include "http/auditlog.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <limits.h>
#include <poll.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/param.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/buf.h"
#include "base/check.h"
#include "base/clock.h"
#include "base/decimal.h"
#include "base/file.h"
#include "base/log.h"
#include "base/mem.h"
#include "base/thread.h"
#include "base/utf8.h"
#include "base/wakeup.h"
#include "http/change.h"
#include "http/config.h"
#include "http/holder.h"
#include "raft_fsm/registry/registry_singletons.h"
#include "raft_fsm/state/history.h"
#include "service.h"

enum {
    PAUSE_MS = 100,
    STOP_S = 2, /* a stop waits this long for progress */
    STOP_WAITS_MAX = 5,
    FAILURE_LOG_INTERVAL_MS = 60000,
    WRITE_BYTES = 256 << 10,   /* no further revision is added to a buffer of this size */
    LINES_BYTES_MAX = 2 << 20, /* a revision with more is written in parts */
    TAIL_BYTES = 32 << 10,     /* bytes read from the end of the file: more than two lines */
    POSITION_DIGITS = 20,      /* fixed width, so that one write replaces the number */
};

struct auditlog {
    pthread_t thread;
    struct wakeup wake;
    atomic_bool reopens, stops;
    atomic_bool has_progressed; /* lines were written, and further ones were taken */
    pthread_mutex_t mutex;      /* held while `service` is used */
    struct service *service;    /* NULL once auditlog_stop() has detached the thread */

    /* Only the audit thread uses the following fields. */
    char *path;
    int fd;
    bool is_unsynced; /* the file was empty, and none of its lines is known to be on the disk */
    char position_path[PATH_MAX];
    int position_fd;   /* -1 until the position file is opened */
    uint64_t position; /* the revision that is stored in the position file */
    struct history_cursor cursor;
    struct history_start start; /* of the changes that the cursor reads */
    uint64_t revision;          /* the last complete revision in `lines` or in the log file */
    bool is_partial;            /* `lines` ends within a revision */
    bool is_compared;           /* `revision` was compared with the cluster's revision */
    struct buf lines;
    size_t written; /* bytes of `lines` that are in the file */
    uint64_t logged_ms;
};

static void log_failure(struct auditlog *a, const char *path)
{
    const int error = errno;
    const char *why = "its reader is too slow";

    if (log_due(&a->logged_ms, clock_now_ms(), FAILURE_LOG_INTERVAL_MS)) {
        if (error != EAGAIN) {
            why = strerror(error);
        }
        log_event(
            LOG_ERROR, "audit_log_failed", "path=%s why=%s action=%s", LOG_Q(path), LOG_Q(why),
            LOG_Q("remove the cause; the replica keeps trying, and reports what it has missed"));
    }
}

/* --- The position ------------------------------------------------------------------ */

static bool open_position(struct auditlog *a)
{
    if (a->position_fd < 0) {
        a->position_fd = open(a->position_path, O_RDWR | O_CREAT | O_NOFOLLOW | O_CLOEXEC, 0600);
    }
    return a->position_fd >= 0;
}

/* Reads the position file. Without a valid file the position remains 0: changes may then be
 * repeated, but none is skipped. */
static void load_position(struct auditlog *a)
{
    char text[POSITION_DIGITS];
    size_t zeros = 0;

    if (!open_position(a) || pread(a->position_fd, text, sizeof(text), 0) != POSITION_DIGITS) {
        return;
    }
    while (zeros < POSITION_DIGITS - 1 && text[zeros] == '0') {
        zeros++;
    }
    (void)decimal_parse(text + zeros, POSITION_DIGITS - zeros, &a->position);
}

/* Whether `fd` is a pipe with unread lines. Such lines may be lost when the replica exits. */
static bool has_unread_lines(int fd)
{
    struct stat st;
    int unread = 0;

    if (fstat(fd, &st) == 0 && S_ISFIFO(st.st_mode)) {
        (void)ioctl(fd, FIONREAD, &unread);
    }
    return unread > 0;
}

static void save_position(struct auditlog *a)
{
    char text[POSITION_DIGITS + 2];

    if (a->position == a->revision || a->lines.len > 0 || has_unread_lines(a->fd)) {
        return;
    }
    /* Sync the log file first (invariant 2). EINVAL means a pipe or device, which cannot be
     * synced. */
    if (a->is_unsynced && !file_sync(a->fd) && errno != EINVAL) {
        log_failure(a, a->path);
        return;
    }
    a->is_unsynced = false;
    (void)snprintf(text, sizeof(text), "%0*" PRIu64 "\n", POSITION_DIGITS, a->revision);
    if (!open_position(a) || pwrite(a->position_fd, text, POSITION_DIGITS + 1, 0) < 0) {
        log_failure(a, a->position_path);
        return;
    }
    a->position = a->revision;
}

/* Saves the position durably. Call it before closing the log file: that file may have been renamed,
 * and then the next start needs the position. */
static void sync_position(struct auditlog *a)
{
    (void)file_sync(a->fd);
    save_position(a);
    if (a->position_fd >= 0) {
        (void)file_sync(a->position_fd);
    }
}

/* --- The file ---------------------------------------------------------------------- */

/* Opens the file for reading too: find_end() reads the last line, and a pipe can then be opened
 * without a reader. */
static int open_file(const char *path)
{
    return open(path, O_RDWR | O_APPEND | O_CREAT | O_NONBLOCK | O_NOCTTY | O_CLOEXEC, 0600);
}

/* Reads the revision from the last complete line, and modifies `tail`. A name cannot match the
 * search, because its quotes are escaped. Returns false if there is no such line. */
static bool parse_last_revision(char *tail, size_t len, uint64_t *ret_revision)
{
    static const char member[] = ",\"revision\":";
    char *end = memrchr(tail, '\n', len);
    const char *line, *digits;

    if (end == NULL || end == tail || end[-1] != '}') {
        return false;
    }
    *end = '\0';
    line = memrchr(tail, '\n', (size_t)(end - tail));
    digits = strstr(line != NULL ? line : tail, member);
    if (digits == NULL) {
        return false;
    }
    digits += strlen(member);
    return decimal_parse(digits, strspn(digits, "0123456789"), ret_revision);
}

/* Finds the revision after which the log continues: invariant 1. */
static void find_end(struct auditlog *a)
{
    const off_t size = lseek(a->fd, 0, SEEK_END);
    char *tail = mem_zalloc(TAIL_BYTES + 1, 1);
    ssize_t len = 0;
    bool is_cut;

    if (size > 0) {
        len = pread(a->fd, tail, TAIL_BYTES, MAX(size - TAIL_BYTES, 0));
    }
    is_cut = len > 0 && tail[len - 1] != '\n';
    if (len <= 0 || !parse_last_revision(tail, (size_t)len, &a->revision)) {
        a->revision = a->position;
    }
    /* A partial last line may belong to the last revision. Write that revision again, unless it is
     * known to be complete. */
    if (is_cut && a->revision != a->position && a->revision > 0) {
        a->revision--;
    }
    if (is_cut) {
        buf_put_char(&a->lines, '\n');
    }
    a->is_unsynced = true;
    free(tail);
}

static void reopen(struct auditlog *a)
{
    int fd;

    sync_position(a);
    fd = open_file(a->path);
    if (fd < 0) {
        log_failure(a, a->path);
        return;
    }
    (void)close(a->fd);
    a->fd = fd;
    while (a->written > 0 && a->lines.data[a->written - 1] != '\n') {
        a->written--; /* the new file begins with a whole line */
    }
}

static bool is_deleted(int fd)
{
    struct stat st;

    return fstat(fd, &st) == 0 && S_ISREG(st.st_mode) && st.st_nlink == 0;
}

/* Drops all lines but the last one, which is written except for its line break (invariant 3). */
static void keep_last_line(struct auditlog *a)
{
    const uint8_t *end = memrchr(a->lines.data, '\n', a->written);

    if (end != NULL) {
        const size_t dropped = (size_t)(end + 1 - a->lines.data);

        a->lines.len -= dropped;
        a->written -= dropped;
        memmove(a->lines.data, end + 1, a->lines.len);
    }
}

/* Writes the buffered lines. Returns false if some remain unwritten. */
static bool write_lines(struct auditlog *a)
{
    size_t end = a->lines.len;

    if (a->lines.len == 0) {
        return true;
    }
    if (a->is_partial) {
        end--;
    }
    if (is_deleted(a->fd)) {
        reopen(a);
    }
    if (lseek(a->fd, 0, SEEK_END) == 0) {
        a->is_unsynced = true; /* the file is new, or was truncated */
    }
    while (a->written < end) {
        const ssize_t n = write(a->fd, a->lines.data + a->written, end - a->written);

        if (n < 0 && errno == EAGAIN &&
            poll(&(struct pollfd){.fd = a->fd, .events = POLLOUT}, 1, PAUSE_MS) == 1) {
            continue;
        }
        if (n < 0) {
            log_failure(a, a->path);
            return false;
        }
        a->written += (size_t)n;
    }
    if (a->is_partial) {
        keep_last_line(a);
        return true;
    }
    buf_reset(&a->lines);
    a->written = 0;
    save_position(a);
    return true;
}

/* --- The history -------------------------------------------------------------------- */

/* Escapes the characters after `start` that would control the terminal of the file's reader. */
static void escape_controls(struct buf *out, size_t start)
{
    size_t at = start;

    for (;;) {
        char escape[sizeof("\\u0000")];
        const size_t escape_len = sizeof(escape) - 1;
        size_t n, rest;

        at += utf8_find_json_control(out->data + at, out->len - at);
        if (at == out->len) {
            return;
        }
        n = utf8_sequence(out->data + at, out->len - at);
        (void)snprintf(escape, sizeof(escape), "\\u%04x", (uint16_t)utf8_decode(out->data + at, n));
        rest = out->len - at - n;
        (void)buf_extend(out, escape_len - n);
        CHECK(!out->overflow);
        memmove(out->data + at + escape_len, out->data + at + n, rest);
        memcpy(out->data + at, escape, escape_len);
        at += escape_len;
    }
}

static void put_change(struct buf *out, const struct history_change *c)
{
    const struct singleton_report report = {.outcome = c->stamp.outcome, .reason = c->stamp.reason};
    size_t brace;

    buf_printf(out, "{\"event\":\"%s\"", change_type(c));
    brace = out->len;
    change_put(out, c);
    if (c->node != NULL) {
        const struct singleton_place place = registry_singletons_place(c->node);

        holder_put_place(out, place.host, place.pid);
    }
    if (c->kind == HISTORY_STEER) {
        holder_put_action_text(out, c->action, c->stamp.reason);
    } else {
        holder_put_report(out, &report);
    }
    buf_put_string(out, "}\n");
    CHECK(!out->overflow);
    out->data[brace] = ',';
    escape_controls(out, brace);
}

/* Opens the cursor before the oldest change. */
static void open_cursor(struct auditlog *a, struct history *h)
{
    do {
        history_get_start(h, &a->start);
    } while (!history_seek(h, a->start.revision, &a->cursor));
}

/* Makes the cursor continue after the log, and adds a "gap" line if it starts too late for that.
 * `is_complete` means that the previous history was read to its end before it was replaced. */
static void align_cursor(struct auditlog *a, bool is_complete)
{
    const struct history_start *start = &a->start;

    if (start->revision > a->revision) {
        if (!is_complete || !start->is_restore) {
            buf_printf(&a->lines,
                       "{\"event\":\"gap\",\"after\":%" PRIu64 ",\"revision\":%" PRIu64 "}\n",
                       a->revision, start->revision);
        }
        if (start->is_restore) {
            buf_printf(&a->lines, "{\"event\":\"restore\",\"revision\":%" PRIu64, start->revision);
            change_put_start(&a->lines, start);
            buf_put_string(&a->lines, "}\n");
        }
        a->revision = start->revision;
        a->is_partial = false;
    }
    a->cursor.after = a->revision;
    a->cursor.with_steering = true;
}

/* Adds a "reset" line and restarts at revision 0 if the file is ahead of the cluster. Such a file
 * was written by an earlier cluster, whose revisions were higher. */
static void compare_revisions(struct auditlog *a, struct history *h)
{
    a->is_compared = service_confirmed_ms(a->service) != 0;
    if (a->is_compared && history_revision(h) < a->revision) {
        buf_put_string(&a->lines, "{\"event\":\"reset\",\"revision\":0}\n");
        history_close(&a->cursor);
        a->revision = 0;
        a->is_partial = false;
    }
}

static bool has_room_for_line(const struct auditlog *a)
{
    if (a->is_partial) {
        return a->lines.len <= LINES_BYTES_MAX - TAIL_BYTES;
    }
    return a->lines.len < WRITE_BYTES;
}

/* Appends new changes to a->lines, in whole revisions if they fit. */
static void read_history(struct auditlog *a, struct history *h)
{
    struct history_change c;

    if (!a->is_compared) {
        compare_revisions(a, h);
    }
    if (a->cursor.chunk == NULL) {
        open_cursor(a, h);
    }
    align_cursor(a, false);
    while (has_room_for_line(a)) {
        switch (history_next(&a->cursor, &c)) {
        case HISTORY_CHANGE:
            put_change(&a->lines, &c);
            a->is_partial = !c.last;
            if (c.last) {
                a->revision = c.revision;
            }
            break;
        case HISTORY_GONE:
            history_pass_restart(&a->cursor, &a->start);
            align_cursor(a, true);
            break;
        case HISTORY_END:
            return;
        }
    }
}

/* --- The thread --------------------------------------------------------------------- */

static void lock_service(struct auditlog *a)
{
    const int rv = pthread_mutex_lock(&a->mutex);

    CHECK(rv == 0);
}

static void unlock_service(struct auditlog *a)
{
    const int rv = pthread_mutex_unlock(&a->mutex);

    CHECK(rv == 0);
}

/* Formats new changes into a->lines. Returns whether there are lines to write. */
static bool take_lines(struct auditlog *a)
{
    bool has_lines = false;

    lock_service(a);
    if (a->service != NULL) {
        struct history *h = service_history(a->service);

        history_unpark(h, &a->cursor);
        read_history(a, h);
        history_park(h, &a->cursor);
        has_lines = a->lines.len > 0;
    }
    unlock_service(a);
    return has_lines;
}

static void *run(void *data)
{
    struct auditlog *a = data;
    bool stops = false;

    (void)pthread_setname_np(pthread_self(), "callsign-audit");
    load_position(a);
    find_end(a);
    while (!stops) {
        stops = atomic_load(&a->stops);
        if (atomic_exchange(&a->reopens, false)) {
            reopen(a);
        }
        save_position(a); /* a pipe may have been read meanwhile */
        while (write_lines(a) && take_lines(a)) {
            atomic_store(&a->has_progressed, true);
        }
        (void)poll(&(struct pollfd){.fd = a->wake.fd, .events = POLLIN}, 1, stops ? 0 : PAUSE_MS);
        wakeup_take(&a->wake);
    }
    sync_position(a);
    return NULL;
}

/* The replica may apply its log before the thread has found the end of the file. */
static void hold_history(struct auditlog *a, struct history *h)
{
    history_unpark(h, &a->cursor);
    if (a->cursor.chunk == NULL) {
        open_cursor(a, h);
    }
    history_park(h, &a->cursor);
}

enum err auditlog_start(const struct http_config *config, struct service *service, char *errmsg,
                        size_t errmsg_len, struct auditlog **ret_log)
{
    const char *path = config->audit_log;
    const int fd = open_file(path);
    struct auditlog *a;
    bool is_open;
    int rv;

    if (fd < 0) {
        (void)snprintf(errmsg, errmsg_len, "cannot open the audit log %s: %s", path,
                       strerror(errno));
        return ERR_CONFIG;
    }
    a = mem_zalloc(1, sizeof(*a));
    a->service = service;
    a->path = mem_string(path);
    a->fd = fd;
    (void)snprintf(a->position_path, sizeof(a->position_path), "%s/audit-position",
                   config->data_dir);
    a->position_fd = -1;
    buf_init(&a->lines, LINES_BYTES_MAX);
    is_open = wakeup_open(&a->wake);
    CHECK(is_open);
    rv = pthread_mutex_init(&a->mutex, NULL);
    CHECK(rv == 0);
    hold_history(a, service_history(service));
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

/* Waits for the thread while it makes progress. Returns false if it still runs. */
static bool join_writer(struct auditlog *a)
{
    for (unsigned i = 0; i < STOP_WAITS_MAX; i++) {
        struct timespec limit;

        atomic_store(&a->has_progressed, false);
        (void)clock_gettime(CLOCK_REALTIME, &limit);
        limit.tv_sec += STOP_S;
        if (pthread_timedjoin_np(a->thread, NULL, &limit) == 0) {
            return true;
        }
        if (!atomic_load(&a->has_progressed)) {
            break;
        }
    }
    return false;
}

void auditlog_stop(struct auditlog *a)
{
    int rv;

    if (a == NULL) {
        return;
    }
    atomic_store(&a->stops, true);
    wakeup_send(&a->wake);
    if (!join_writer(a)) {
        /* The thread keeps its memory until the process ends. */
        lock_service(a);
        a->service = NULL;
        unlock_service(a);
        (void)pthread_detach(a->thread);
        return;
    }
    rv = pthread_mutex_destroy(&a->mutex);
    CHECK(rv == 0);
    wakeup_close(&a->wake);
    (void)close(a->fd);
    if (a->position_fd >= 0) {
        (void)close(a->position_fd);
    }
    buf_fini(&a->lines);
    free(a->path);
    free(a);
}
