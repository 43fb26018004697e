/* Commands for backups. */
#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <fnmatch.h>
#include <inttypes.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/mman.h>
#include <time.h>
#include <unistd.h>

#include "base/file.h"
#include "client/c/call.h"
#include "command/backup_file.h"
#include "command/cli_state.h"

enum {
    PATH_BYTES_MAX = 64 << 10,
    COPY_BYTES = 16 << 10,
    PAUSE_JSON_MAX = 32 << 10,
    WHY_MAX = 256,
    WHEN_MAX = 32,
    US_PER_S = 1000000,
    RESTORE_BEGIN_MS = 10000,     /* the timeout for finding a replica that accepts the backup */
    APPLY_BYTES_PER_MS_MIN = 500, /* replicas that are 130 ms apart restore at this rate */
    LARGE_BYTES = 1 << 20,        /* restoring more takes a noticeable time */
    /* The restored revision may differ this much from the clock without a warning. This allows for
     * the duration of a restore, and for the revision jumps of a few restores in a row. */
    CLOCK_SLACK_S = 3 * 3600,
};

/* --- save ------------------------------------------------------------------------------- */

struct backup_target {
    int fd;
    bool once;   /* the target may be a pipe, which cannot be rewritten */
    bool begun;  /* bytes were written */
    int failure; /* the errno of a failed operation, or 0 */
    struct progress *progress;
};

static bool rewind_target(struct backup_target *out)
{
    if (out->once && out->begun) {
        out->failure = EPIPE;
        return false;
    }
    if (out->once) {
        return true;
    }
    if (ftruncate(out->fd, 0) != 0 || lseek(out->fd, 0, SEEK_SET) != 0) {
        out->failure = errno;
        return false;
    }
    return true;
}

static bool on_bytes(void *data, const char *bytes, size_t n)
{
    struct backup_target *out = data;

    if (bytes == NULL) {
        out->progress->count = 0;
        return rewind_target(out);
    }
    progress_add(out->progress, n);
    out->begun = true;
    if (!file_write_all(out->fd, bytes, n)) {
        out->failure = errno;
        return false;
    }
    return true;
}

static const char *choose_path(const struct options *o)
{
    if (o->with_credentials && o->without_authority) {
        return "/api/snapshot?credentials=true&authority=false";
    }
    if (o->with_credentials) {
        return "/api/snapshot?credentials=true";
    }
    if (o->without_authority) {
        return "/api/snapshot?authority=false";
    }
    return "/api/snapshot";
}

/* Adds the required release to the message. An older replica only reports an unknown parameter. */
static void explain_old_replica(struct cli_state *r, const char *option)
{
    struct callsign_answer *a = &r->answer;
    const size_t len = strlen(a->message);

    if (strcmp(a->code, "bad_query") == 0) {
        (void)snprintf(a->message + len, sizeof(a->message) - len,
                       " (%s needs a replica of release 0.4.0 or later)", option);
    }
}

/* Like callsign_fetch(), but does not time out while bytes arrive. */
static void download(struct cli_state *r, struct backup_target *out)
{
    struct call call;

    if (!call_check(r->c, &r->answer, NULL, 0) || !call_begin(&call, r->c, 0, &r->answer)) {
        return;
    }
    text_put_string(call.target, choose_path(r->o));
    call.request.http.sink = on_bytes;
    call.request.http.data = out;
    call.request.http.renews = true;
    (void)call_send(&call, "GET", TRANSPORT_READ, NULL, NULL);
    (void)call_end(&call);
}

/* Writes the snapshot of a replica to out->fd. */
static enum callsign_result fetch(struct cli_state *r, struct backup_target *out)
{
    out->progress = &r->progress;
    progress_begin(&r->progress, "bytes", r->form != PRINT_JSON);
    download(r, out);
    progress_end(&r->progress);
    if (out->failure != 0) {
        return cli_fail_here(r, r->o->name, strerror(out->failure));
    }
    if (r->o->with_credentials) {
        explain_old_replica(r, "--with-credentials");
    }
    return cli_finish_quietly(r);
}

/* Checks that the backup is complete, and has what was asked for: a proxy may drop the query. */
static enum callsign_result verify(struct cli_state *r, int fd, struct backup_file *ret_file)
{
    char why[WHY_MAX] = "";

    if (lseek(fd, 0, SEEK_SET) != 0 || !backup_file_read(fd, ret_file, why, sizeof(why))) {
        return cli_fail_here(r, "the replica sent an incomplete backup", why);
    }
    backup_file_fini(ret_file);
    if (r->o->with_credentials && !ret_file->has_credentials) {
        return cli_fail_here(r, "the replica sent a backup without credentials",
                             "nothing was saved");
    }
    return CALLSIGN_DONE;
}

/* Checks and syncs the backup, and renames it from `part` to its final name. */
static enum callsign_result keep(struct cli_state *r, int fd, const char *part)
{
    struct backup_file file = {.bytes = 0};
    const enum callsign_result result = verify(r, fd, &file);

    if (result != CALLSIGN_DONE) {
        return result;
    }
    if (!file_sync(fd) || rename(part, r->o->name) != 0 || !file_sync_parent(r->o->name)) {
        return cli_fail_here(r, r->o->name, strerror(errno));
    }
    return cli_finish(r,
                      "saved %" PRIu64 " names and %" PRIu64 " values at revision %" PRIu64
                      ", %" PRIu64 " bytes",
                      file.names, file.values, file.revision, file.bytes);
}

/* Saves a backup. The file has the suffix ".part" until it is complete and synced. */
static enum callsign_result save_file(struct cli_state *r)
{
    struct backup_target out = {.fd = -1};
    enum callsign_result result;
    struct text_buf part;

    text_init(&part, PATH_BYTES_MAX);
    text_put_string(&part, r->o->name);
    text_put_string(&part, ".part");
    /* Do not reuse a leftover file, because other users may be able to read it. */
    (void)unlink(text_string(&part));
    out.fd = open(text_string(&part), O_RDWR | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
    if (out.fd < 0) {
        result = cli_fail_here(r, text_string(&part), strerror(errno));
        text_fini(&part);
        return result;
    }
    result = fetch(r, &out);
    if (result == CALLSIGN_DONE) {
        result = keep(r, out.fd, text_string(&part));
    }
    (void)close(out.fd);
    if (result != CALLSIGN_DONE) {
        (void)unlink(text_string(&part));
    }
    text_fini(&part);
    return result;
}

/* Copies the file to standard output. On failure, returns false and sets errno. */
static bool copy_to_output(int fd)
{
    char bytes[COPY_BYTES];
    ssize_t got;

    if (lseek(fd, 0, SEEK_SET) != 0) {
        return false;
    }
    while ((got = read(fd, bytes, sizeof(bytes))) > 0) {
        if (!file_write_all(STDOUT_FILENO, bytes, (size_t)got)) {
            return false;
        }
    }
    return got == 0;
}

/* The credentials are at the end of the backup. It is kept in memory until they are seen, so that
 * the key of the CA reaches no disk on its way to a program that encrypts it. */
static enum callsign_result print_verified(struct cli_state *r)
{
    struct backup_target out = {.fd = memfd_create("backup", MFD_CLOEXEC)};
    struct backup_file file = {.bytes = 0};
    enum callsign_result result;

    if (out.fd < 0) {
        return cli_fail_here(r, "memfd_create", strerror(errno));
    }
    result = fetch(r, &out);
    if (result == CALLSIGN_DONE) {
        result = verify(r, out.fd, &file);
    }
    if (result == CALLSIGN_DONE && !copy_to_output(out.fd)) {
        result = cli_fail_here(r, r->o->name, strerror(errno));
    }
    (void)close(out.fd);
    return result;
}

/* --- save --keep ------------------------------------------------------------------------ */

#define SERIES "callsign-[0-9]*T[0-9]*Z.backup"

static int is_of_series(const struct dirent *e)
{
    return fnmatch(SERIES, e->d_name, 0) == 0 || fnmatch(SERIES ".part", e->d_name, 0) == 0;
}

/* Removes all backups except the newest `keep`, and the partial files of interrupted commands. The
 * backup `newest` stays even if the clock was set back. */
static void remove_old(const char *dir, int dir_fd, const char *newest, uint64_t keep)
{
    struct dirent **found = NULL;
    uint64_t kept = 1;

    for (int i = scandir(dir, &found, is_of_series, alphasort); i > 0; i--) {
        const char *name = found[i - 1]->d_name;
        const bool is_newest = strcmp(name, newest) == 0;
        const bool is_complete = fnmatch(SERIES, name, 0) == 0;

        if (!is_newest && is_complete && kept < keep) {
            kept++;
        } else if (!is_newest && unlinkat(dir_fd, name, 0) != 0) {
            cli_warn("an old backup cannot be removed", strerror(errno));
        }
        free(found[i - 1]);
    }
    free(found);
}

/* Older backups are removed only when the new one is verified and on disk. */
static enum callsign_result save_in_series(struct cli_state *r)
{
    const struct options *given = r->o;
    const int fd = open(given->name, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    char name[NAME_MAX], path[PATH_MAX + NAME_MAX + 1];
    struct options one = *given;
    enum callsign_result result;
    struct timespec now;
    struct tm tm;
    size_t len;

    if (fd < 0) {
        return cli_fail_here(r, given->name, strerror(errno));
    }
    /* Without the lock, a concurrent `snapshot save` would remove our partial file. */
    (void)flock(fd, LOCK_EX);
    (void)clock_gettime(CLOCK_REALTIME, &now);
    len = strftime(name, sizeof(name), "callsign-%Y%m%dT%H%M%S", gmtime_r(&now.tv_sec, &tm));
    (void)snprintf(name + len, sizeof(name) - len, ".%03dZ.backup", (int)(now.tv_nsec / 1000000));
    (void)snprintf(path, sizeof(path), "%s/%s", given->name, name);
    one.name = path;
    r->o = &one;
    result = save_file(r);
    r->o = given;
    if (result == CALLSIGN_DONE) {
        remove_old(given->name, fd, name, given->keep);
    }
    (void)close(fd);
    return result;
}

enum callsign_result cli_snapshot_save(struct cli_state *r)
{
    struct backup_target out = {.fd = STDOUT_FILENO, .once = true};

    if (r->o->keep != 0) {
        return save_in_series(r);
    }
    if (strcmp(r->o->name, "-") != 0) {
        return save_file(r);
    }
    if (isatty(STDOUT_FILENO) != 0) {
        (void)call_finish(&r->answer, CALLSIGN_INVALID, "usage",
                          "a backup is binary data: name a file, or redirect standard output");
        return cli_fail(r);
    }
    if (r->o->with_credentials) {
        return print_verified(r);
    }
    return fetch(r, &out);
}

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
                 "a clock is wrong, or the replica has an older release; if a lost cluster may "
                 "have used higher revisions, restore again with --above");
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

static int is_complete_backup(const struct dirent *e)
{
    return fnmatch(SERIES, e->d_name, 0) == 0;
}

/* Opens a file, or the newest backup in a directory of `save --keep`. Returns -1 with errno. */
static int open_newest(const char *path)
{
    struct dirent **found = NULL;
    const int count = scandir(path, &found, is_complete_backup, alphasort);
    char newest[PATH_MAX + NAME_MAX + 1];

    if (count == 0) {
        cli_warn("the directory has no backup of `snapshot save --keep`", path);
    } else if (count > 0) {
        (void)snprintf(newest, sizeof(newest), "%s/%s", path, found[count - 1]->d_name);
        cli_warn("the newest backup", newest);
        path = newest;
    }
    for (int i = 0; i < count; i++) {
        free(found[i]);
    }
    free(found);
    return open(path, O_RDONLY | O_CLOEXEC);
}

/* A damaged backup is not sent. */
enum callsign_result cli_restore_file(struct cli_state *r, const struct restore_terms *how)
{
    struct backup_file file;
    enum callsign_result result;
    char why[WHY_MAX];
    int fd = open_newest(how->path);

    if (fd < 0) {
        return cli_fail_here(r, how->path, strerror(errno));
    }
    if (backup_file_read(fd, &file, why, sizeof(why))) {
        result = send_file(r, how, fd, &file);
        backup_file_fini(&file);
    } else {
        result = cli_fail_here(r, how->path, why);
    }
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
    char why[WHY_MAX];
    int fd = open(r->o->name, O_RDONLY | O_CLOEXEC);
    bool whole;

    if (fd < 0) {
        return cli_fail_here(r, r->o->name, strerror(errno));
    }
    whole = backup_file_read(fd, &file, why, sizeof(why));
    (void)close(fd);
    if (!whole) {
        return cli_fail_here(r, r->o->name, why);
    }
    print_file(r, &file);
    backup_file_fini(&file);
    return CALLSIGN_DONE;
}
