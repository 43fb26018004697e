#include "consul/services/service_file.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/file.h"
#include "consul/services/service_table.h"
#include "consul/task/task.h"

/* Changes of status make a full table slightly longer. */
enum { SAVED_BYTES_MAX = 2 * SERVICE_TABLE_BYTES_MAX };

static bool lock_file(struct service_file *file, struct task *t)
{
    const char *path = task_format(t, "%s.lock", file->path);

    file->lock_fd = open(path, O_RDWR | O_CREAT | O_NOFOLLOW | O_CLOEXEC, 0600);
    if (file->lock_fd < 0) {
        return task_fail(t, 500, "cannot create %s: %s", path, strerror(errno));
    }
    if (flock(file->lock_fd, LOCK_EX | LOCK_NB) == 0) {
        return true;
    }
    if (errno == EWOULDBLOCK) {
        return task_fail(t, 500, "another gateway uses it");
    }
    return task_fail(t, 500, "cannot lock %s: %s", path, strerror(errno));
}

static bool read_table(struct task *t, const char *path, size_t size,
                       struct service_table *ret_table)
{
    char *text = task_alloc(t, size);
    FILE *stream = fopen(path, "re");

    if (stream == NULL) {
        return task_fail(t, 500, "%s", strerror(errno));
    }
    size = fread(text, 1, size, stream);
    if (ferror(stream)) {
        task_fail(t, 500, "%s", strerror(errno));
    } else if (!service_table_parse(t, text, size, ret_table)) {
        service_spec_explain(t, 500,
                             ". Repair the file, or remove it and register the services again");
    }
    (void)fclose(stream);
    return !t->failed;
}

bool service_file_open(struct service_file *file, struct task *t, const char *path,
                       struct service_table *ret_table)
{
    struct stat st;

    *file = (struct service_file){.path = path, .lock_fd = -1};
    if (path == NULL) {
        return true;
    }
    if (!lock_file(file, t)) {
        return false;
    }
    if (lstat(path, &st) != 0) {
        if (errno == ENOENT) {
            return true;
        }
        return task_fail(t, 500, "%s", strerror(errno));
    }
    /* A write would replace a link or a device. */
    if (!S_ISREG(st.st_mode) || st.st_size > SAVED_BYTES_MAX) {
        return task_fail(t, 500, "it must be a regular file of at most %d bytes", SAVED_BYTES_MAX);
    }
    if (st.st_size == 0) {
        return true;
    }
    return read_table(t, path, (size_t)st.st_size, ret_table);
}

void service_file_close(struct service_file *file)
{
    if (file->lock_fd >= 0) {
        (void)close(file->lock_fd);
    }
}

bool service_file_write(const struct service_file *file, struct task *t,
                        const struct text_buf *text)
{
    const char *name;
    int dir_fd;

    if (text->failed) {
        return task_fail(t, 500, "no memory for the list of services");
    }
    if (file->path == NULL) {
        return true;
    }
    dir_fd = file_open_parent(file->path, &name);
    if (dir_fd < 0) {
        return task_fail(t, 500, "cannot open the directory of %s: %s", file->path,
                         strerror(errno));
    }
    if (!file_replace(dir_fd, name, text->data, text->len, 0600)) {
        task_fail(t, 500, "cannot write the services file %s: %s", file->path, strerror(errno));
    }
    (void)close(dir_fd);
    return !t->failed;
}
