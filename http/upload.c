#include "http/upload.h"

#include <errno.h>
#include <inttypes.h>
#include <poll.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/random.h>
#include <unistd.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/file.h"
#include "base/mem.h"
#include "base/thread.h"
#include "base/wakeup.h"
#include "http/spool.h"
#include "raft_fsm/snapshots/restore_floor.h"
#include "raft_fsm/snapshots/snapshot_scan.h"
#include "service.h"

enum {
    STEP_TIMEOUT_MS = 5000, /* the timeout of one attempt at a command */
    /* How long a command is retried. The restore itself lives longer (RESTORE_IDLE_MS). */
    RETRY_TIMEOUT_MS = 20000,
    PAUSE_MS = 50,
};

struct upload {
    struct spool file;
    int read_errno; /* errno of a read that failed; 0: none did */
    pthread_t thread;
    struct upload_options options;
    char key[COMMAND_KEY_MAX];
    struct wakeup answered;
    struct service_port *port;
    struct service_request request;
    struct command commit; /* the last command; all commands share its restore id */
    uint64_t revision;     /* the revision that the command `begin` carries */
    uint32_t parts;        /* parts counted in the first pass, or sent in the second */
    struct upload_result result;
    atomic_bool cancelled;
    atomic_bool done;
};

struct upload *upload_new(const char *directory, int *ret_errno)
{
    struct upload *u = mem_zalloc(1, sizeof(*u));
    const int failure = spool_open(&u->file, directory);

    if (failure != 0) {
        *ret_errno = failure;
        free(u);
        return NULL;
    }
    return u;
}

int upload_write(struct upload *u, const void *bytes, size_t n)
{
    if (!file_write_all(u->file.fd, bytes, n)) {
        return errno;
    }
    return 0;
}

/* --- One command ---------------------------------------------------------------- */

static void on_answered(void *data)
{
    wakeup_send(data);
}

/* Submits u->request and waits for its response. */
static enum err submit(struct upload *u)
{
    struct service_request *r = &u->request;
    struct pollfd answered = {.fd = u->answered.fd, .events = POLLIN};
    struct list answers;
    const struct list *first;

    r->timeout_ms = STEP_TIMEOUT_MS;
    list_init(&answers);
    service_submit(u->port, r);
    service_flush(u->port);
    while (list_empty(&answers)) {
        (void)poll(&answered, 1, -1);
        wakeup_take(&u->answered);
        service_collect(u->port, &answers);
    }
    first = list_pop_front(&answers);
    CHECK(first == &r->link);
    return r->err;
}

static enum err submit_command(struct upload *u, const struct command *c)
{
    struct service_request *r = &u->request;

    verdict_clear(&r->verdict);
    r->op = SERVICE_WRITE;
    r->command = *c;
    return submit(u);
}

/* Retries a command until it has an outcome, ERR_OK or a refusal, or the time is over. Retrying is
 * safe: the commands of a restore may be applied twice. A low disk is left to the client's retries:
 * an operator who interrupts those and frees some space does not expect the restore any more. */
static enum err submit_with_retries(struct upload *u, const struct command *c)
{
    const uint64_t end_ms = clock_awake_ms() + RETRY_TIMEOUT_MS;
    bool unknown = false;

    for (;;) {
        enum err err = submit_command(u, c);
        enum err_class class = err_class(err);

        if (class == ERR_CLASS_OK || class == ERR_CLASS_CALLER) {
            return err;
        }
        unknown = unknown || err == ERR_OUTCOME_UNKNOWN;
        if (err == ERR_SHUTTING_DOWN || err == ERR_DISK_LOW || clock_awake_ms() >= end_ms ||
            atomic_load_explicit(&u->cancelled, memory_order_relaxed)) {
            return unknown ? ERR_OUTCOME_UNKNOWN : err;
        }
        (void)poll(NULL, 0, PAUSE_MS);
    }
}

/* --- The file -------------------------------------------------------------------- */

static bool on_read(void *data, void *bytes, size_t n)
{
    struct upload *u = data;
    ssize_t got = file_read_up_to(u->file.fd, bytes, n);

    if (got < 0) {
        u->read_errno = errno;
    }
    return got == (ssize_t)n;
}

static bool on_items_checked(void *data, unsigned kind, const uint8_t *items, size_t n)
{
    struct upload *u = data;

    (void)kind;
    (void)items;
    (void)n;
    u->parts++;
    return !atomic_load_explicit(&u->cancelled, memory_order_relaxed);
}

static bool on_items(void *data, unsigned kind, const uint8_t *items, size_t n)
{
    struct upload *u = data;
    const struct command c = {.op = COMMAND_RESTORE_PART,
                              .restore = {.id = u->commit.restore.id,
                                          .number = u->parts,
                                          .kind = (uint8_t)kind,
                                          .items = items,
                                          .items_len = n}};

    u->parts++;
    u->result.err = submit_with_retries(u, &c);
    return u->result.err == ERR_OK;
}

/* --- A whole restore ---------------------------------------------------------------- */

static void fail(struct upload *u, enum err err, const char *why)
{
    u->result.err = err;
    (void)snprintf(u->result.why, sizeof(u->result.why), "%s", why);
}

/* Checks the file. Nothing was changed yet. */
static bool check_file(struct upload *u, struct snapshot_summary *ret_summary)
{
    const struct snapshot_scan scan = {on_read, on_items_checked, u};
    enum err err = snapshot_scan(&scan, ret_summary);
    char why[UPLOAD_WHY_MAX];

    if (u->read_errno != 0) {
        fail(u, ERR_BACKUP_FAILED, strerror(u->read_errno));
    } else if (err == ERR_SYSTEM) {
        fail(u, ERR_SHUTTING_DOWN, "");
    } else if (err == ERR_VERSION) {
        fail(u, ERR_BAD_BACKUP, "the backup was made by a newer version");
    } else if (err != ERR_OK) {
        (void)snprintf(why, sizeof(why),
                       "the body is not a complete backup: what begins at byte %" PRIu64
                       " is damaged or missing; nothing was changed",
                       ret_summary->bytes);
        fail(u, ERR_BAD_BACKUP, why);
    }
    return err == ERR_OK;
}

static unsigned condition_flags(const struct upload *u)
{
    return u->options.replace ? 0 : COMMAND_IF_ABSENT;
}

/* Builds u->commit. The idempotency key, the digest of the backup and above= identify a restore.
 * Requests that agree in them continue the same restore. The time is not included, so a retry gets
 * the same id. */
static void make_commit(struct upload *u, const struct snapshot_summary *s)
{
    const uint64_t digest = s->digest + u->options.above;

    u->commit = (struct command){.op = COMMAND_RESTORE_COMMIT,
                                 .flags = condition_flags(u) | COMMAND_KEYED | COMMAND_AUTHORED,
                                 .context = u->options.context,
                                 .key = u->key,
                                 .key_len = u->options.key_len,
                                 .restore = {.number = u->parts, .digest = digest}};
    u->commit.restore.id = command_restore_id(&u->commit);
    u->parts = 0;
}

/* Whether the outcome is known before anything is sent: an earlier request with this key has one,
 * or registered names prevent the restore. */
static bool is_decided(struct upload *u)
{
    struct command probe = u->commit;

    probe.restore.id = 0;
    u->result.err = submit_with_retries(u, &probe);
    u->result.replayed = u->request.verdict.replayed;
    if (u->result.err == ERR_OUTCOME_UNKNOWN) {
        fail(u, ERR_NO_LEADER, "");
    }
    return u->result.err != ERR_RESTORE_ENDED || u->result.replayed;
}

/* Chooses u->revision. Call it after is_decided(), which gets the revision of the cluster. */
static bool choose_revision(struct upload *u, const struct snapshot_summary *s)
{
    const struct restore_floor floor = {.cluster_revision = u->request.revision,
                                        .backup_revision = s->revision,
                                        .backup_time_ms = s->log_time_ms,
                                        .above = u->options.above,
                                        .now_ms = service_time_ms(u->options.service)};
    const enum err err = restore_floor_choose(&floor, &u->revision);

    if (err != ERR_OK) {
        fail(u, err, "the revision after the restore would not be below 2^53; nothing was changed");
    }
    return err == ERR_OK;
}

/* Reads the file again and sends its parts; u->result.err has the outcome. Returns false only if
 * the file could not be read. */
static bool send_parts(struct upload *u)
{
    const struct snapshot_scan scan = {on_read, on_items, u};
    struct snapshot_summary summary;
    enum err err;

    if (lseek(u->file.fd, 0, SEEK_SET) != 0) {
        return false;
    }
    err = snapshot_scan(&scan, &summary);
    return err == ERR_OK || u->read_errno == 0;
}

/* Sends the parts without the commit: a failure changes nothing. */
static bool load(struct upload *u, const struct snapshot_summary *s)
{
    const struct command c = {.op = COMMAND_RESTORE_BEGIN,
                              .flags = condition_flags(u),
                              .restore = {.id = u->commit.restore.id,
                                          .revision = u->revision,
                                          .names = s->names,
                                          .claims_made = s->claims_made}};

    u->result.err = submit_with_retries(u, &c);
    if (u->result.err == ERR_OK && !send_parts(u)) {
        fail(u, ERR_BACKUP_FAILED, strerror(u->read_errno != 0 ? u->read_errno : errno));
    } else if (u->result.err == ERR_OUTCOME_UNKNOWN) {
        fail(u, ERR_NO_LEADER, "the cluster did not take all of the backup; nothing was changed");
    }
    return u->result.err == ERR_OK;
}

/* The commit is sent even if the restore has ended: another replica may have got the same request
 * and committed it. Then this returns the outcome of that commit, otherwise a refusal. */
static void commit(struct upload *u)
{
    u->result.err = submit_with_retries(u, &u->commit);
    u->result.replayed = u->request.verdict.replayed;
}

static void send_all(struct upload *u, const struct snapshot_summary *s)
{
    const struct command c = {.op = COMMAND_RESTORE_ABORT, .restore = {.id = u->commit.restore.id}};

    if (load(u, s) || u->result.err == ERR_RESTORE_ENDED) {
        commit(u);
    }
    u->result.revision = u->request.revision;
    if (u->result.err != ERR_OK || u->result.replayed) {
        (void)submit_command(u, &c); /* an open restore blocks snapshots until it expires */
    }
}

static void restore(struct upload *u)
{
    struct snapshot_summary summary;

    if (lseek(u->file.fd, 0, SEEK_SET) != 0) {
        fail(u, ERR_BACKUP_FAILED, strerror(errno));
        return;
    }
    if (!check_file(u, &summary)) {
        return;
    }
    u->result.names = summary.names;
    u->result.values = summary.values;
    make_commit(u, &summary);
    if (is_decided(u)) {
        u->result.revision = u->request.revision;
    } else if (choose_revision(u, &summary)) {
        send_all(u, &summary);
    }
    u->result.leader_id = u->request.leader_id;
}

static void *run(void *data)
{
    struct upload *u = data;
    const struct wakeup *wake = u->options.wake;

    (void)pthread_setname_np(pthread_self(), "callsign-upload");
    u->port = service_attach(u->options.service, on_answered, &u->answered);
    restore(u);
    verdict_clear(&u->request.verdict);
    service_detach(u->port);
    atomic_store_explicit(&u->done, true, memory_order_release);
    wakeup_send(wake);
    return NULL;
}

/* Makes a unique key, so that the commit can be repeated. */
static void make_key(struct upload *u)
{
    uint64_t secret[2];
    char text[COMMAND_KEY_MAX + 1];
    const ssize_t random_bytes = getrandom(secret, sizeof(secret), 0);

    CHECK(random_bytes == sizeof(secret));
    u->options.key_len = (size_t)snprintf(text, sizeof(text), "restore %016" PRIx64 "%016" PRIx64,
                                          secret[0], secret[1]);
    memcpy(u->key, text, u->options.key_len);
}

int upload_start(struct upload *u, const struct upload_options *options)
{
    int failure;

    u->options = *options;
    if (options->key != NULL) {
        memcpy(u->key, options->key, options->key_len);
    } else {
        make_key(u);
    }
    list_init(&u->request.link);
    if (!wakeup_open(&u->answered)) {
        return errno;
    }
    failure = thread_create(&u->thread, NULL, run, u);
    if (failure != 0) {
        wakeup_close(&u->answered);
    }
    return failure;
}

void upload_cancel(struct upload *u)
{
    atomic_store_explicit(&u->cancelled, true, memory_order_relaxed);
}

bool upload_done(const struct upload *u)
{
    return atomic_load_explicit(&u->done, memory_order_acquire);
}

void upload_finish(struct upload *u, struct upload_result *ret_result)
{
    int rv;

    CHECK(upload_done(u));
    rv = pthread_join(u->thread, NULL);
    CHECK(rv == 0);
    wakeup_close(&u->answered);
    *ret_result = u->result;
}

void upload_free(struct upload *u)
{
    if (u != NULL) {
        spool_close(&u->file);
        free(u);
    }
}
