#include "command/backup_series.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <fnmatch.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

static int is_of_series(const struct dirent *e)
{
    return fnmatch("callsign-[0-9]*T[0-9]*Z.backup", e->d_name, 0) == 0;
}

/* Returns false if the file no longer exists, because a rotation has removed it. */
static bool read_item(int dir_fd, struct backup_series_item *item, enum backup_series_depth depth)
{
    const int fd = openat(dir_fd, item->name, O_RDONLY | O_NONBLOCK | O_CLOEXEC);
    const int error = errno;
    struct backup_file file;
    bool is_known;

    if (fd < 0 && faccessat(dir_fd, item->name, F_OK, AT_SYMLINK_NOFOLLOW) != 0 &&
        errno == ENOENT) {
        return false;
    }
    if (fd < 0) {
        item->is_forbidden = error == EACCES;
        (void)snprintf(item->why, sizeof(item->why), "%s", strerror(error));
        return true;
    }
    is_known = backup_file_identify(fd, item->identity, item->why);
    if (is_known && depth == BACKUP_SERIES_WHOLE && backup_file_read(fd, -1, &file, item->why)) {
        backup_file_fini(&file);
    }
    (void)close(fd);
    return true;
}

static void add_item(struct backup_series *s, const char *name, enum backup_series_depth depth)
{
    struct backup_series_item *item = &s->items[s->count];

    (void)snprintf(item->name, sizeof(item->name), "%s", name);
    if (read_item(s->dir_fd, item, depth)) {
        s->count++;
    }
}

static bool read_items(struct backup_series *s, const char *directory,
                       enum backup_series_depth depth)
{
    struct dirent **found = NULL;
    const int count = scandir(directory, &found, is_of_series, alphasort);

    if (count < 0) {
        return false;
    }
    s->items = calloc((size_t)count + 1, sizeof(s->items[0]));
    for (int i = count - 1; i >= 0; i--) {
        if (s->items != NULL) {
            add_item(s, found[i]->d_name, depth);
        }
        free(found[i]);
    }
    free(found);
    return s->items != NULL;
}

bool backup_series_init(struct backup_series *s, const char *directory,
                        enum backup_series_depth depth)
{
    int error;

    *s = (struct backup_series){.dir_fd = open(directory, O_RDONLY | O_DIRECTORY | O_CLOEXEC)};
    if (s->dir_fd < 0) {
        return false;
    }
    if (read_items(s, directory, depth)) {
        return true;
    }
    error = errno;
    (void)close(s->dir_fd);
    errno = error;
    return false;
}

void backup_series_fini(struct backup_series *s)
{
    free(s->items);
    (void)close(s->dir_fd);
}

bool backup_series_verify(const struct backup_series *s, struct backup_series_item *item)
{
    return read_item(s->dir_fd, item, BACKUP_SERIES_WHOLE);
}

/* Two hosts whose timers fire together would soon choose the same millisecond. */
void backup_series_name(char ret_name[NAME_MAX + 1])
{
    struct timespec now;
    struct tm tm;
    size_t len;

    (void)clock_gettime(CLOCK_REALTIME, &now);
    len = strftime(ret_name, NAME_MAX, "callsign-%Y%m%dT%H%M%S", gmtime_r(&now.tv_sec, &tm));
    (void)snprintf(ret_name + len, NAME_MAX - len, ".%09ldZ.backup", now.tv_nsec);
}

const struct backup_series_item *backup_series_newest(const struct backup_series *s,
                                                      const char *identity)
{
    for (size_t i = 0; i < s->count; i++) {
        if (s->items[i].why[0] == '\0' && strcmp(s->items[i].identity, identity) == 0) {
            return &s->items[i];
        }
    }
    return NULL;
}
