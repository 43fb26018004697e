#include "modules/modfile.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <gnutls/crypto.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#include "base/check.h"
#include "base/file.h"
#include "base/hex.h"
#include "base/mem.h"

enum { BLOCK_BYTES = 64 * 1024 };

#define UNFINISHED "new-"

static void put_path(const char *folder, const char *name, char ret_path[MODFILE_PATH_MAX])
{
    int n = snprintf(ret_path, MODFILE_PATH_MAX, "%s/%s", folder, name);

    CHECK(n > 0 && n < MODFILE_PATH_MAX); /* the length of the data directory is limited */
}

static void put_hash_path(const char *folder, const uint8_t hash[MODULE_HASH_BYTES],
                          char ret_path[MODFILE_PATH_MAX])
{
    char name[2 * MODULE_HASH_BYTES + 1];

    hex_format(hash, MODULE_HASH_BYTES, name);
    put_path(folder, name, ret_path);
}

/* --- The directory ----------------------------------------------------------------- */

/* Calls `visit` for each name. */
static int each_name(const char *folder, void (*visit)(void *data, int dir_fd, const char *name),
                     void *data)
{
    DIR *dir = opendir(folder);

    if (dir == NULL) {
        return errno;
    }
    for (struct dirent *entry = readdir(dir); entry != NULL; entry = readdir(dir)) {
        visit(data, dirfd(dir), entry->d_name);
    }
    (void)closedir(dir);
    return 0;
}

static void remove_unfinished(void *data, int dir_fd, const char *name)
{
    (void)data;
    if (strncmp(name, UNFINISHED, strlen(UNFINISHED)) == 0) {
        (void)unlinkat(dir_fd, name, 0);
    }
}

int modfile_prepare(const char *folder)
{
    int failure = each_name(folder, remove_unfinished, NULL);

    return failure == ENOENT ? 0 : failure;
}

struct sweep {
    time_t before;
    bool (*wanted)(void *data, const uint8_t hash[MODULE_HASH_BYTES]);
    void *data;
};

static void remove_unwanted(void *data, int dir_fd, const char *name)
{
    const struct sweep *s = data;
    uint8_t hash[MODULE_HASH_BYTES];
    struct stat st;

    if (strlen(name) != 2 * sizeof hash || !hex_parse(name, sizeof hash, hash)) {
        return;
    }
    if (s->wanted(s->data, hash)) {
        return;
    }
    if (fstatat(dir_fd, name, &st, 0) == 0 && st.st_mtime < s->before) {
        (void)unlinkat(dir_fd, name, 0);
    }
}

int modfile_sweep(const char *folder, unsigned age_s,
                  bool (*wanted)(void *data, const uint8_t hash[MODULE_HASH_BYTES]), void *data)
{
    struct sweep s = {time(NULL) - (time_t)age_s, wanted, data};

    return each_name(folder, remove_unwanted, &s);
}

/* --- Receiving ------------------------------------------------------------------- */

int modfile_new(const char *folder, struct modfile *ret)
{
    ret->fd = -1;
    if (mkdir(folder, 0700) != 0 && errno != EEXIST) {
        return errno;
    }
    put_path(folder, UNFINISHED "XXXXXX", ret->path);
    ret->fd = mkostemp(ret->path, O_CLOEXEC);
    if (ret->fd < 0) {
        return errno;
    }
    return 0;
}

bool modfile_fits(const struct modfile *f, size_t n, uint64_t spare)
{
    return file_space(f->fd) >= spare + n;
}

int modfile_write(const struct modfile *f, const void *bytes, size_t n, uint64_t spare)
{
    if (!modfile_fits(f, n, spare)) {
        return ENOSPC;
    }
    if (!file_write_all(f->fd, bytes, n)) {
        return errno;
    }
    return 0;
}

int modfile_keep(struct modfile *f, const char *folder, const uint8_t hash[MODULE_HASH_BYTES])
{
    char path[MODFILE_PATH_MAX];

    put_hash_path(folder, hash, path);
    if (!file_sync(f->fd)) {
        return errno;
    }
    if (rename(f->path, path) != 0) {
        return errno;
    }
    (void)close(f->fd);
    f->fd = -1;
    if (!file_sync_parent(path)) {
        return errno;
    }
    /* modfile_new() may have created the directory. */
    if (!file_sync_parent(folder)) {
        return errno;
    }
    return 0;
}

void modfile_drop(struct modfile *f)
{
    if (f->fd >= 0) {
        (void)close(f->fd);
        (void)unlink(f->path);
        f->fd = -1;
    }
}

/* --- Reading --------------------------------------------------------------------- */

static uint64_t count_digits(const uint8_t *bytes, size_t n)
{
    uint64_t digits = n;

    /* This loop has no branches, because it runs over up to 50 MiB of unpredictable bytes. */
    for (size_t i = 0; i < n; i++) {
        digits += (uint64_t)(bytes[i] >= 10) + (uint64_t)(bytes[i] >= 100);
    }
    return digits;
}

int modfile_read(int fd, struct modfile_sum *ret)
{
    struct modfile_sum sum = {.size = 0};
    uint8_t *block = mem_alloc(BLOCK_BYTES);
    gnutls_hash_hd_t hash;
    int failure = 0;
    int rv;

    if (lseek(fd, 0, SEEK_SET) != 0) {
        failure = errno;
    }
    rv = gnutls_hash_init(&hash, GNUTLS_DIG_SHA256);
    CHECK(rv == 0);
    while (failure == 0) {
        const ssize_t n = file_read_up_to(fd, block, BLOCK_BYTES);

        if (n < 0) {
            failure = errno;
        }
        if (n <= 0) {
            break;
        }
        rv = gnutls_hash(hash, block, (size_t)n);
        CHECK(rv == 0);
        sum.digits += count_digits(block, (size_t)n);
        sum.size += (uint32_t)n;
        if (sum.size > MODULE_SIZE_MAX) {
            failure = EFBIG;
        }
    }
    gnutls_hash_deinit(hash, sum.hash);
    free(block);
    if (failure == 0) {
        *ret = sum;
    }
    return failure;
}

int modfile_open(const char *folder, const uint8_t hash[MODULE_HASH_BYTES], int *ret_fd,
                 struct modfile_sum *ret_sum)
{
    char path[MODFILE_PATH_MAX];
    int fd, failure;

    put_hash_path(folder, hash, path);
    fd = open(path, O_RDONLY | O_CLOEXEC);
    if (fd < 0) {
        return errno;
    }
    failure = modfile_read(fd, ret_sum);
    /* A sector that cannot be read is damage too: another replica has the content. */
    if (failure == EIO || failure == EFBIG ||
        (failure == 0 && memcmp(ret_sum->hash, hash, MODULE_HASH_BYTES) != 0)) {
        failure = EBADMSG;
        if (unlink(path) != 0) {
            failure = errno;
        }
    }
    if (failure != 0) {
        (void)close(fd);
        return failure;
    }
    *ret_fd = fd;
    return 0;
}

int modfile_read_part(const char *folder, const uint8_t hash[MODULE_HASH_BYTES], uint32_t offset,
                      void *bytes, size_t n)
{
    char path[MODFILE_PATH_MAX];
    ssize_t got = -1;
    int fd, failure;

    put_hash_path(folder, hash, path);
    fd = open(path, O_RDONLY | O_CLOEXEC);
    if (fd < 0) {
        return errno;
    }
    if (lseek(fd, (off_t)offset, SEEK_SET) >= 0) {
        got = file_read_up_to(fd, bytes, n);
    }
    if (got < 0) {
        failure = errno;
    } else if ((size_t)got < n) {
        failure = ENOENT;
    } else {
        failure = 0;
    }
    (void)close(fd);
    return failure;
}

bool modfile_exists(const char *folder, const struct module *m)
{
    char path[MODFILE_PATH_MAX];
    struct stat st;

    put_hash_path(folder, m->hash, path);
    return stat(path, &st) == 0 && st.st_size == (off_t)m->size;
}
