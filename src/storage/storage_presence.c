/*
 * storage_presence.c - whether the files of a storage are still where a restart
 * would look for them; see storage.h.
 *
 * The newest snapshot has its own check, because the replica can write that file again. The one
 * before it is only a reserve, and is not checked.
 */
#include <errno.h>
#include <stdarg.h>
#include <stdio.h>
#include <sys/stat.h>

#include "base/file.h"
#include "storage/storage_state.h"

__attribute__((format(printf, 3, 4))) static enum err say_lost(char *why, size_t why_len,
                                                               const char *format, ...)
{
    va_list args;

    va_start(args, format);
    (void)vsnprintf(why, why_len, format, args);
    va_end(args);
    return ERR_STORAGE;
}

static enum err say_unknown(char *why, size_t why_len, const char *path, int error)
{
    (void)snprintf(why, why_len, "cannot look at %s: %s", path, strerror(error));
    return ERR_AGAIN;
}

static enum err check_directory(const struct storage *s, char *why, size_t why_len)
{
    switch (file_match(s->path, s->dir)) {
    case FILE_MATCH_SAME:
        return ERR_OK;
    case FILE_MATCH_MISSING:
        return say_lost(why, why_len, "%s was deleted, moved or unmounted", s->path);
    case FILE_MATCH_OTHER:
        return say_lost(why, why_len, "%s is another directory now, not the one in use", s->path);
    default:
        return say_unknown(why, why_len, s->path, errno);
    }
}

static enum err check_files(struct storage *s, char *why, size_t why_len)
{
    const struct pair *pairs[] = {&s->ballot, &s->writer.mark};
    char name[DISK_NAME_MAX];
    int rv;

    for (size_t i = 0; i < sizeof pairs / sizeof pairs[0]; i++) {
        if (!disk_is_linked(s->dir, pairs[i]->name, pairs[i]->fd)) {
            return say_lost(why, why_len, "%s/%s was deleted or replaced", s->path, pairs[i]->name);
        }
    }
    rv = writer_find_missing(&s->writer, name);
    if (rv == ENOENT) {
        return say_lost(why, why_len, "%s/%s was deleted", s->path, name);
    }
    if (rv != 0) {
        return say_unknown(why, why_len, s->path, rv);
    }
    if (writer_is_unlinked(&s->writer)) {
        return say_lost(why, why_len, "the last file of the log in %s was replaced", s->path);
    }
    return ERR_OK;
}

enum err storage_presence_check(struct storage *s, char *why, size_t why_len)
{
    enum err err = check_directory(s, why, why_len);

    if (err != ERR_OK || !s->has_writer) {
        return err;
    }
    return check_files(s, why, why_len);
}

struct log_end storage_newest_snapshot(const struct storage *s)
{
    return (struct log_end){.term = s->snapshot_term, .index = s->snapshot_index};
}

bool storage_lacks_snapshot(const struct storage *s, struct log_end snapshot)
{
    char name[DISK_NAME_MAX];
    struct stat st;

    if (snapshot.index == 0) {
        return false;
    }
    snapfile_name(snapshot.term, snapshot.index, name);
    if (fstatat(s->dir, name, &st, 0) != 0) {
        return errno == ENOENT;
    }
    return st.st_size == 0;
}
