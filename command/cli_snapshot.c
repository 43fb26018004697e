/* callsign snapshot restore, and snapshot inspect */
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#include "client/c/call.h"
#include "command/backup_file.h"
#include "command/cli_state.h"

enum {
    PAUSE_JSON_MAX = 32 << 10,
    WHEN_MAX = 32,
    US_PER_S = 1000000,
    RESTORE_BEGIN_MS = 10000,     /* the timeout for finding a replica that accepts the backup */
    APPLY_BYTES_PER_MS_MIN = 500, /* replicas that are 130 ms apart restore at this rate */
    LARGE_BYTES = 1 << 20,        /* restoring more takes a noticeable time */
    /* The restored revision may differ this much from the clock without a warning. This allows for
     * the duration of a restore, and for the revision jumps of a few restores in a row. */
    CLOCK_SLACK_S = 3 * 3600,
};

/* --- restore --------------------------------------------------------------------------- */

struct backup_source {
    const struct restore_terms *how;
    int fd;
    uint64_t bytes;
    int failure; /* the errno of a failed read, or 0 */
    struct progress *progress;
};

static size_t on_source(void *data, char *bytes, size_t n)
{
    struct backup_source *in = data;
    ssize_t got;

    if (bytes == NULL) {
        if (in->how->may_send != NULL && !in->how->may_send(in->how->data)) {
            return SIZE_MAX;
        }
        if (lseek(in->fd, 0, SEEK_SET) != 0) {
            return SIZE_MAX;
        }
        progress_end(in->progress);
        in->progress->count = 0;
        return 0;
    }
    do {
        got = read(in->fd, bytes, n);
    } while (got < 0 && errno == EINTR);
    if (got < 0) {
        in->failure = errno;
        return SIZE_MAX;
    }
    progress_add(in->progress, (uint64_t)got);
    if (in->progress->count == in->bytes && in->bytes > LARGE_BYTES) {
        progress_say(in->progress, "sent; the cluster is restoring the backup");
    }
    return (size_t)got;
}

/* Like callsign_restore(), but with --above and a key, and does not time out while it advances. */
static void upload(struct cli_state *r, struct backup_source *in)
{
    struct call call;

    if (!call_check(r->c, &r->answer, NULL, 0) ||
        !call_begin(&call, r->c, RESTORE_BEGIN_MS, &r->answer)) {
        return;
    }
    call_hold(&call, r->c->timeout_ms);
    text_put_string(call.target, "/api/snapshot");
    if (in->how->replace) {
        text_put_string(call.target, "?replace=true");
    }
    if (r->o->above != 0) {
        call_put_number(call.target, in->how->replace ? "&above=" : "?above=", r->o->above);
    }
    call.request.http.key = in->how->key;
    call.request.http.source = on_source;
    call.request.http.source_bytes = in->bytes;
    call.request.http.data = in;
    call.request.http.renews = in->how->may_send == NULL; /* a Job keeps its time limit */
    call.request.http.apply_ms = in->bytes / APPLY_BYTES_PER_MS_MIN;
    (void)call_send(&call, "PUT", TRANSPORT_KEYED, NULL, NULL);
    (void)call_end(&call);
}

/* Warns if the restored revision is far from the time in microseconds (restore_floor.h). A
 * lower one may repeat revisions of a lost cluster; a later restore may not exceed a higher one. */
static void compare_with_clock(const struct cli_state *r)
{
    const int64_t ahead_s = (int64_t)(r->answer.revision / US_PER_S) - time(NULL);

    if (ahead_s < -CLOCK_SLACK_S && r->o->above == 0) {
        cli_warn("the new revision is behind this machine's clock",
                 "a clock is wrong; if a lost cluster may have used higher revisions, restore "
                 "again with --above");
    } else if (ahead_s > CLOCK_SLACK_S) {
        cli_warn("the new revision is ahead of this machine's clock",
                 "after a loss of this cluster, restore with --above");
    }
}

static void print_pauses(FILE *out, const char *before, const struct backup_file *file)
{
    for (const struct backup_pause *p = file->pauses; p != NULL; p = p->next) {
        const char *by = p->by[0] != '\0' ? p->by : CLI_UNNAMED_AUTHOR;
        const char *reason = p->reason[0] != '\0' ? p->reason : "no reason was given";

        (void)fputs(before, out);
        print_say(out, "%s in environment %" PRIu64 ", by %s: %s", p->name, p->env_id, by, reason);
    }
}

/* Prints the member "pauses", if there are any. */
static void print_pauses_json(const struct backup_file *file)
{
    for (const struct backup_pause *p = file->pauses; p != NULL; p = p->next) {
        struct text_buf json;

        text_init(&json, PAUSE_JSON_MAX);
        text_put_string(&json, p == file->pauses ? ",\"pauses\":[" : ",");
        call_put_number(&json, "{\"env_id\":", p->env_id);
        text_put_string(&json, ",\"name\":");
        text_put_json(&json, p->name);
        print_put_member(&json, ",\"by\":", p->by);
        print_put_member(&json, ",\"reason\":", p->reason);
        text_put_string(&json, p->next == NULL ? "}]" : "}");
        print_foreign_json(stdout, text_string(&json));
        text_fini(&json);
    }
}

static enum callsign_result send_file(struct cli_state *r, const struct restore_terms *how, int fd,
                                      const struct backup_file *file)
{
    struct backup_source in = {
        .how = how, .fd = fd, .bytes = file->bytes, .progress = &r->progress};
    char unit[sizeof("of 18446744073709551615 bytes sent")];

    (void)snprintf(unit, sizeof(unit), "of %" PRIu64 " bytes sent", file->bytes);
    progress_begin(&r->progress, unit, r->form != PRINT_JSON);
    upload(r, &in);
    progress_end(&r->progress);
    if (in.failure != 0) {
        return cli_fail_here(r, how->path, strerror(in.failure));
    }
    if (r->answer.result != CALLSIGN_DONE) {
        return cli_fail(r);
    }
    if (r->form == PRINT_JSON) {
        (void)printf("{\"revision\":%" PRIu64 ",\"names\":%" PRIu64, r->answer.revision,
                     file->names);
        print_pauses_json(file);
        print_end_with_count(stdout, "values", file->values);
    } else {
        (void)printf("revision\t%" PRIu64 "\nnames\t%" PRIu64 "\n", r->answer.revision,
                     file->names);
        if (file->values > 0) {
            (void)printf("values\t%" PRIu64 "\n", file->values);
        }
    }
    print_pauses(stderr, "callsign: warning: paused until 'callsign resume': ", file);
    compare_with_clock(r);
    return CALLSIGN_DONE;
}

/* Opens a path, or "-" for standard input. Returns -1 after it has printed a failure. */
static int open_input(struct cli_state *r, const char *path)
{
    int fd;

    if (strcmp(path, "-") == 0) {
        fd = fcntl(STDIN_FILENO, F_DUPFD_CLOEXEC, 0);
    } else {
        fd = open(path, O_RDONLY | O_NOCTTY | O_CLOEXEC);
    }
    if (fd < 0) {
        (void)cli_fail_here(r, path, strerror(errno));
        return -1;
    }
    if (isatty(fd) != 0) {
        (void)close(fd);
        (void)call_finish(&r->answer, CALLSIGN_INVALID, "usage",
                          "a backup is binary data: name a file, or redirect standard input");
        (void)cli_fail(r);
        return -1;
    }
    return fd;
}

/* A damaged backup is not sent. If `copy` is not -1, it gets the bytes and is sent instead. */
static enum callsign_result verify_and_send(struct cli_state *r, const struct restore_terms *how,
                                            int fd, int copy)
{
    struct backup_file file;
    enum callsign_result result;
    char why[BACKUP_WHY_MAX];

    if (!backup_file_read(fd, copy, &file, why)) {
        return cli_fail_here(r, how->path, why);
    }
    result = send_file(r, how, copy >= 0 ? copy : fd, &file);
    backup_file_fini(&file);
    return result;
}

/* A pipe can be read only once. Its copy is in memory, so that decrypted secrets reach no disk. */
static enum callsign_result restore_from(struct cli_state *r, const struct restore_terms *how,
                                         int fd)
{
    enum callsign_result result;
    struct stat st;
    int copy;

    if (fstat(fd, &st) == 0 && S_ISREG(st.st_mode) && lseek(fd, 0, SEEK_CUR) == 0) {
        return verify_and_send(r, how, fd, -1);
    }
    copy = memfd_create("backup", MFD_CLOEXEC);
    if (copy < 0) {
        return cli_fail_here(r, "memfd_create", strerror(errno));
    }
    result = verify_and_send(r, how, fd, copy);
    (void)close(copy);
    return result;
}

static bool is_directory(const char *path)
{
    struct stat st;

    return strcmp(path, "-") != 0 && stat(path, &st) == 0 && S_ISDIR(st.st_mode);
}

enum callsign_result cli_restore_file(struct cli_state *r, const struct restore_terms *how)
{
    struct restore_terms chosen = *how;
    char newest[PATH_MAX + NAME_MAX + 1];
    enum callsign_result result;
    int fd;

    if (is_directory(how->path)) {
        if (!cli_choose_backup(r, how->path, newest, sizeof(newest))) {
            return r->answer.result;
        }
        cli_warn("the newest backup", newest);
        chosen.path = newest;
    }
    fd = open_input(r, chosen.path);
    if (fd < 0) {
        return r->answer.result;
    }
    result = restore_from(r, &chosen, fd);
    (void)close(fd);
    return result;
}

enum callsign_result cli_snapshot_restore(struct cli_state *r)
{
    const struct restore_terms how = {.path = r->o->name, .replace = r->o->replace};

    return cli_restore_file(r, &how);
}

/* --- inspect ----------------------------------------------------------------------------- */

static void format_when(uint64_t ms, char ret_when[WHEN_MAX])
{
    time_t seconds = (time_t)(ms / 1000);
    struct tm tm;

    if (ms == 0 || gmtime_r(&seconds, &tm) == NULL ||
        strftime(ret_when, WHEN_MAX, "%Y-%m-%dT%H:%M:%SZ", &tm) == 0) {
        (void)snprintf(ret_when, WHEN_MAX, "-");
    }
}

static void print_file(const struct cli_state *r, const struct backup_file *f)
{
    const bool has_identity = f->identity[0] != '\0';
    char when[WHEN_MAX];

    format_when(f->log_time_ms, when);
    if (r->form == PRINT_JSON) {
        char identity[sizeof(f->identity) + 2] = "null";

        if (has_identity) {
            (void)snprintf(identity, sizeof(identity), "\"%s\"", f->identity);
        }
        (void)printf("{\"revision\":%" PRIu64 ",\"last_change\":\"%s\",\"names\":%" PRIu64
                     ",\"nodes\":%" PRIu64 ",\"claims\":%" PRIu64 ",\"keys\":%" PRIu64
                     ",\"digest\":\"%016" PRIx64 "\",\"bytes\":%" PRIu64 ",\"identity\":%s"
                     ",\"level\":%" PRIu64 ",\"credentials\":%s,\"values\":%" PRIu64,
                     f->revision, when, f->names, f->nodes, f->claims, f->keys, f->digest, f->bytes,
                     identity, f->level, f->has_credentials ? "true" : "false", f->values);
        print_pauses_json(f);
        (void)puts("}");
        return;
    }
    (void)printf("revision\t%" PRIu64 "\nlast change\t%s\nnames\t%" PRIu64 "\nnodes\t%" PRIu64
                 "\nclaims\t%" PRIu64 "\nkeys\t%" PRIu64 "\ndigest\t%016" PRIx64 "\nbytes\t%" PRIu64
                 "\nidentity\t%s\nlevel\t%" PRIu64 "\ncredentials\t%s\nvalues\t%" PRIu64 "\n",
                 f->revision, when, f->names, f->nodes, f->claims, f->keys, f->digest, f->bytes,
                 has_identity ? f->identity : "-", f->level, f->has_credentials ? "yes" : "no",
                 f->values);
    print_pauses(stdout, "paused\t", f);
}

enum callsign_result cli_snapshot_inspect(struct cli_state *r)
{
    struct backup_file file;
    char why[BACKUP_WHY_MAX];
    const int fd = open_input(r, r->o->name);
    bool whole;

    if (fd < 0) {
        return r->answer.result;
    }
    whole = backup_file_read(fd, -1, &file, why);
    (void)close(fd);
    if (!whole) {
        return cli_fail_here(r, r->o->name, why);
    }
    print_file(r, &file);
    backup_file_fini(&file);
    return CALLSIGN_DONE;
}
