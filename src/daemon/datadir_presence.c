/*
 * datadir_presence.c - see datadir_presence.h.
 *
 * LOCK decides: if the path leads to the file that this process has locked, it leads to the
 * directory of this process, and no other process can use it. The whole path is followed, so that
 * bind mounts, links and a renamed working directory make no difference.
 */
#include "daemon/datadir_presence.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/file.h"
#include "base/mem.h"
#include "daemon/datadir_file.h"
#include "daemon/datadir_identity.h"

struct datadir_presence {
    struct datadir dir; /* path and descriptors are borrowed */
};

struct datadir_presence *datadir_presence_new(const struct datadir *d)
{
    struct datadir_presence *p = mem_zalloc(1, sizeof *p);

    p->dir.path = d->path;
    p->dir.fd = d->fd;
    p->dir.lock_fd = d->lock_fd;
    p->dir.identity = d->identity;
    return p;
}

void datadir_presence_free(struct datadir_presence *p)
{
    free(p);
}

static enum err fail_unknown(struct datadir *d, const char *name)
{
    (void)datadir_file_fail_errno(d, "look at", name);
    return ERR_AGAIN;
}

/* LOCK is not at its path any more. Checks the directory itself for a more precise reason. */
static enum err fail_lost(struct datadir *d)
{
    switch (file_match(d->path, d->fd)) {
    case FILE_MATCH_MISSING:
        return datadir_file_fail(d, "%s was deleted, moved or unmounted", d->path);
    case FILE_MATCH_OTHER:
        return datadir_file_fail(
            d,
            "%s is another directory now: the one in use was replaced, unmounted or mounted over",
            d->path);
    default:
        return datadir_file_fail(
            d, "%s/LOCK was deleted or replaced, so that another process could use the directory",
            d->path);
    }
}

static enum err check_lock(struct datadir *d)
{
    char lock[DATADIR_PATH_BYTES_MAX + sizeof "/LOCK"];

    (void)snprintf(lock, sizeof lock, "%s/LOCK", d->path);
    switch (file_match(lock, d->lock_fd)) {
    case FILE_MATCH_SAME:
        return ERR_OK;
    case FILE_MATCH_UNKNOWN:
        return fail_unknown(d, "LOCK");
    default:
        return fail_lost(d);
    }
}

/* Compares the content of `identity`, not its inode, because the replica itself replaces the file.
 * Damage is ignored here: it matters only at the next start. */
static enum err check_identity(struct datadir *d)
{
    char text[DATADIR_IDENTITY_BYTES_MAX + 1];
    ssize_t len = -1;

    if (datadir_file_read(d, "identity", text, sizeof text - 1, &len) != ERR_OK) {
        return ERR_AGAIN;
    }
    if (len < 0) {
        return datadir_file_fail(d, "%s/identity was deleted", d->path);
    }
    text[len] = '\0';
    if (datadir_identity_judge(d, text, (size_t)len) == ERR_IDENTITY) {
        return ERR_STORAGE;
    }
    return ERR_OK;
}

enum err datadir_presence_check(struct datadir_presence *p, char *why, size_t why_len)
{
    enum err err = check_lock(&p->dir);

    if (err == ERR_OK) {
        err = check_identity(&p->dir);
    }
    if (err != ERR_OK) {
        (void)snprintf(why, why_len, "%s", p->dir.why);
    }
    return err;
}
