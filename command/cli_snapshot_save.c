/* callsign snapshot save */
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/file.h"
#include "client/c/call.h"
#include "command/backup_draft.h"
#include "command/backup_file.h"
#include "command/backup_series.h"
#include "command/cli_state.h"

enum { COPY_BYTES = 16 << 10 };

/* --- The download ----------------------------------------------------------------------- */

struct backup_target {
    int fd;
    bool is_stream;      /* it may be a pipe, which cannot be rewritten */
    bool has_begun;      /* bytes were written */
    const char *failure; /* why it cannot take the backup, or NULL */
    struct backup_reader *reader;
    struct progress *progress;
};

/* Prepares the target for another attempt. */
static bool rewind_target(struct backup_target *out)
{
    backup_reader_restart(out->reader);
    out->progress->count = 0;
    if (!out->has_begun) {
        return true;
    }
    if (out->is_stream) {
        out->failure = "the download broke off, so the output is no complete backup";
        return false;
    }
    if (ftruncate(out->fd, 0) != 0 || lseek(out->fd, 0, SEEK_SET) != 0) {
        out->failure = strerror(errno);
        return false;
    }
    return true;
}

static bool on_bytes(void *data, const char *bytes, size_t n)
{
    struct backup_target *out = data;

    if (bytes == NULL) {
        return rewind_target(out);
    }
    progress_add(out->progress, n);
    if (!backup_reader_take(out->reader, bytes, n)) {
        return true; /* fetch() reports the fault */
    }
    out->has_begun = true;
    if (!file_write_all(out->fd, bytes, n)) {
        out->failure = strerror(errno);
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

/* Checks that the backup is complete, and has what was asked for: a proxy may drop the query. */
static enum callsign_result verify(struct cli_state *r, const struct backup_target *out,
                                   struct backup_file *ret_file)
{
    char why[BACKUP_WHY_MAX];

    if (out->failure != NULL) {
        return cli_fail_here(r, r->o->name, out->failure);
    }
    if (r->answer.result != CALLSIGN_DONE) {
        return cli_fail(r);
    }
    if (!backup_reader_end(out->reader, ret_file, why)) {
        return cli_fail_here(r, "the replica sent an incomplete backup", why);
    }
    backup_file_fini(ret_file);
    if (r->o->with_credentials && !ret_file->has_credentials) {
        return cli_fail_here(r, "the replica sent a backup without credentials",
                             "nothing was saved");
    }
    return CALLSIGN_DONE;
}

/* Writes the backup of a replica to `fd`, and verifies it on its way. Prints failures. */
static enum callsign_result fetch(struct cli_state *r, int fd, bool is_stream,
                                  struct backup_file *ret_file)
{
    struct backup_target out = {
        .fd = fd, .is_stream = is_stream, .reader = backup_reader_new(), .progress = &r->progress};
    enum callsign_result result;

    if (out.reader == NULL) {
        return cli_fail_here(r, r->o->name, "out of memory");
    }
    progress_begin(&r->progress, "bytes", r->form != PRINT_JSON);
    download(r, &out);
    progress_end(&r->progress);
    result = verify(r, &out, ret_file);
    backup_reader_free(out.reader);
    return result;
}

/* --- To a file --------------------------------------------------------------------------- */

/* `target` is not a symbolic link. */
static enum callsign_result save_file(struct cli_state *r, const char *target,
                                      struct backup_file *ret_file)
{
    struct backup_draft draft;
    enum callsign_result result;

    if (!backup_draft_init(&draft, target)) {
        return cli_fail_here(r, target, strerror(errno));
    }
    result = fetch(r, draft.fd, false, ret_file);
    if (result == CALLSIGN_DONE && !backup_draft_publish(&draft)) {
        result = cli_fail_here(r, target, strerror(errno));
    }
    backup_draft_fini(&draft);
    if (result != CALLSIGN_DONE) {
        return result;
    }
    return cli_finish(r,
                      "saved %" PRIu64 " names and %" PRIu64 " values at revision %" PRIu64
                      ", %" PRIu64 " bytes",
                      ret_file->names, ret_file->values, ret_file->revision, ret_file->bytes);
}

/* --- To a pipe, a device or an open file ------------------------------------------------- */

/* On failure, returns false and sets errno. */
static bool copy_file(int from, int to)
{
    char bytes[COPY_BYTES];
    ssize_t got;

    if (lseek(from, 0, SEEK_SET) != 0) {
        return false;
    }
    while ((got = read(from, bytes, sizeof(bytes))) > 0) {
        if (!file_write_all(to, bytes, (size_t)got)) {
            return false;
        }
    }
    return got == 0;
}

/* The credentials are at the end of the backup. It is kept in memory until they are seen, so that
 * the key of the CA reaches no disk on its way to a program that encrypts it. */
static enum callsign_result fetch_through_memory(struct cli_state *r, int fd)
{
    const int copy = memfd_create("backup", MFD_CLOEXEC);
    struct backup_file file = {.bytes = 0};
    enum callsign_result result;

    if (copy < 0) {
        return cli_fail_here(r, "memfd_create", strerror(errno));
    }
    result = fetch(r, copy, false, &file);
    if (result == CALLSIGN_DONE && !copy_file(copy, fd)) {
        result = cli_fail_here(r, r->o->name, strerror(errno));
    }
    (void)close(copy);
    return result;
}

static enum callsign_result save_stream(struct cli_state *r, int fd)
{
    struct backup_file file = {.bytes = 0};
    enum callsign_result result;

    if (isatty(fd) != 0) {
        (void)call_finish(&r->answer, CALLSIGN_INVALID, "usage",
                          "a backup is binary data: name a file, or redirect standard output");
        return cli_fail(r);
    }
    if (r->o->with_credentials) {
        result = fetch_through_memory(r, fd);
    } else {
        result = fetch(r, fd, true, &file);
    }
    /* Storage reports some errors only now. */
    if (result == CALLSIGN_DONE && !file_commit(fd)) {
        return cli_fail_here(r, r->o->name, strerror(errno));
    }
    return result;
}

static enum callsign_result save_in_place(struct cli_state *r, int flags)
{
    const int fd = open(r->o->name, O_WRONLY | O_NOCTTY | O_CLOEXEC | flags);
    enum callsign_result result;

    if (fd < 0) {
        return cli_fail_here(r, r->o->name, strerror(errno));
    }
    result = save_stream(r, fd);
    (void)close(fd);
    return result;
}

/* --- To a directory, with --keep ---------------------------------------------------------- */

static void mention_others(size_t count)
{
    char text[CALLSIGN_MESSAGE_MAX];

    (void)snprintf(text, sizeof(text),
                   "--keep has left %zu %s of another cluster, or without a readable identity",
                   count, count == 1 ? "backup" : "backups");
    cli_warn(text, "");
}

static void mention_damage(const char *outcome, const struct backup_series_item *item)
{
    char text[CALLSIGN_MESSAGE_MAX];

    (void)snprintf(text, sizeof(text), "--keep has %s: %s", outcome, item->name);
    cli_warn(text, item->why);
}

static bool is_of_cluster(const struct backup_series_item *item, const char *identity)
{
    return item->identity[0] != '\0' && strcmp(item->identity, identity) == 0;
}

/* Returns the newest backup that may be of the cluster `identity`, after verifying it, or NULL. */
static const struct backup_series_item *verify_newest(struct backup_series *s, const char *identity)
{
    for (size_t i = 0; i < s->count; i++) {
        struct backup_series_item *item = &s->items[i];

        if (item->why[0] != '\0' && !item->is_forbidden) {
            return item;
        }
        if (is_of_cluster(item, identity) && backup_series_verify(s, item)) {
            return item;
        }
    }
    return NULL;
}

static void remove_if_intact(const struct backup_series *s, const struct backup_series_item *item)
{
    if (item->why[0] != '\0') {
        mention_damage("left a damaged backup", item);
    } else if (unlinkat(s->dir_fd, item->name, 0) != 0 && errno != ENOENT) {
        cli_warn("an old backup cannot be removed", strerror(errno));
    }
}

/* Removes the earlier backups of the cluster `identity`, except the newest `keep`. Storage that has
 * damaged the last backup may do the same to the new one, so then all of them stay. */
static void remove_old(struct backup_series *earlier, const char *identity, uint64_t keep)
{
    const struct backup_series_item *newest = verify_newest(earlier, identity);
    size_t others = 0;

    if (newest != NULL && newest->why[0] != '\0') {
        mention_damage("removed nothing, because the previous backup is damaged", newest);
        return;
    }
    for (size_t i = 0; i < earlier->count; i++) {
        struct backup_series_item *item = &earlier->items[i];

        if (!is_of_cluster(item, identity)) {
            others++;
        } else if (keep > 0) {
            keep--;
        } else if (item == newest || backup_series_verify(earlier, item)) {
            remove_if_intact(earlier, item);
        }
    }
    if (others > 0) {
        mention_others(others);
    }
}

/* Backups are removed only when the new one is verified and on disk. Only those count that were
 * complete before it began, so two commands never remove each other's, whatever their clocks show.
 */
static enum callsign_result add_to_series(struct cli_state *r)
{
    char name[NAME_MAX + 1], path[PATH_MAX];
    struct backup_file file = {.bytes = 0};
    struct backup_series earlier;
    enum callsign_result result;

    if (!backup_series_init(&earlier, r->o->name, BACKUP_SERIES_IDENTITY)) {
        return cli_fail_here(r, r->o->name, strerror(errno));
    }
    backup_series_name(name);
    if ((size_t)snprintf(path, sizeof(path), "%s/%s", r->o->name, name) >= sizeof(path)) {
        result = cli_fail_here(r, r->o->name, strerror(ENAMETOOLONG));
    } else {
        result = save_file(r, path, &file);
    }
    if (result == CALLSIGN_DONE) {
        remove_old(&earlier, file.identity, r->o->keep - 1);
    }
    backup_series_fini(&earlier);
    return result;
}

/* --- The command --------------------------------------------------------------------------- */

enum callsign_result cli_snapshot_save(struct cli_state *r)
{
    struct backup_file file = {.bytes = 0};
    char target[PATH_MAX];
    struct stat st;
    bool exists;

    if (r->o->keep != 0) {
        return add_to_series(r);
    }
    if (strcmp(r->o->name, "-") == 0) {
        return save_stream(r, STDOUT_FILENO);
    }
    /* This also fails for another user's link in /tmp, which the kernel refuses to follow. */
    exists = stat(r->o->name, &st) == 0;
    if (!exists && errno != ENOENT) {
        return cli_fail_here(r, r->o->name, strerror(errno));
    }
    if (exists && !S_ISREG(st.st_mode)) {
        return save_in_place(r, 0);
    }
    if (!backup_draft_find_target(r->o->name, target)) {
        return cli_fail_here(r, r->o->name, strerror(errno));
    }
    if (target[0] == '\0') {
        return save_in_place(r, O_APPEND);
    }
    return save_file(r, target, &file);
}
