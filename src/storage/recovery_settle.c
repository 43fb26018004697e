/*
 * recovery_settle.c - repairs a directory after recovery_run(); see recovery.h.
 *
 * Each step may be interrupted: the next recovery_run() finds the state before or after the step.
 */
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/param.h>
#include <unistd.h>

#include "base/check.h"
#include "base/file.h"
#include "storage/recovery.h"

static int settle_pairs(struct recovery *r)
{
    const struct pair_file ballot_file = recovery_ballot_file(r->dir, r->owner);
    const struct pair_file mark_file = recovery_mark_file(r->dir, r->owner);
    struct pair ballot;
    struct pair_value value;
    int rv = 0;

    if (!r->ballot.found) {
        value = (struct pair_value){.counter = 1};
        rv = pair_create(&ballot_file, &value);
        r->ballot.value = value;
    } else if (r->ballot.unequal || r->ballot.too_short) {
        rv = pair_open(&ballot, &ballot_file, &r->ballot.value);
        if (rv == 0) {
            rv = pair_rewrite(&ballot);
            pair_close(&ballot);
        }
    }
    if (rv == 0 && !r->mark.usable) {
        value = (struct pair_value){.counter = 1};
        value.values[RECOVERY_MARK_SEQUENCE] = r->position.sequence - 1;
        value.values[RECOVERY_MARK_GENERATION] = r->position.generation;
        value.values[RECOVERY_MARK_BALLOT] = r->ballot.value.counter;
        rv = pair_create(&mark_file, &value);
        r->mark.value = value;
    }
    return rv;
}

/* Syncs the last segment in use. If the process was killed during a write, the last batch may have
 * been read from the cache without being on the disk. */
static int sync_active(struct recovery *r)
{
    size_t active = recovery_active(r);
    char name[DISK_NAME_MAX];
    int fd = -1;
    int rv;

    if (active == r->n_segments) {
        return 0;
    }
    recovery_segment_name(r->segments[active].number, name);
    rv = disk_open_direct(r->dir, name, 0, &fd);
    if (rv == 0) {
        rv = disk_sync(fd);
        (void)close(fd);
    }
    return rv;
}

/* Zeroes a part of a file. The write is skipped if that part is already zero, because it would need
 * free space on a copy-on-write file system. */
static int clear(int fd, void *bytes, size_t n, uint64_t offset)
{
    size_t got = 0;
    int rv = disk_read(fd, bytes, n, offset, &got);

    if (rv != 0 || (got == n && disk_is_zero(bytes, n))) {
        return rv;
    }
    memset(bytes, 0, n);
    return disk_write(fd, bytes, n, offset);
}

static int zero_cut(struct recovery *r)
{
    enum { PORTION_BYTES = 128 * 1024 };
    uint64_t end = 0;
    char name[DISK_NAME_MAX];
    void *bytes;
    int fd = -1;
    int rv;

    for (size_t i = 0; i < r->n_segments; i++) {
        if (r->segments[i].number == r->cut_segment) {
            end = r->segments[i].bytes;
        }
    }
    recovery_segment_name(r->cut_segment, name);
    rv = disk_open_direct(r->dir, name, O_DSYNC, &fd);
    if (rv != 0) {
        return rv;
    }
    bytes = disk_alloc(PORTION_BYTES);
    /* Clear from back to front, so that after a crash there is still an unfinished write at
     * the end of the log. */
    for (uint64_t at = end; at > r->cut_offset && rv == 0;) {
        uint64_t len = MIN(at - r->cut_offset, PORTION_BYTES);

        at -= len;
        rv = clear(fd, bytes, (size_t)len, at);
    }
    free(bytes);
    (void)close(fd);
    return rv;
}

/* Deletes what an interrupted write left behind. */
static int remove_temporary(void *data, const char *name)
{
    const struct recovery *r = data;

    if (strncmp(name, "tmp-", 4) != 0) {
        return 0;
    }
    if (unlinkat(r->dir, name, 0) != 0) {
        return errno;
    }
    return 0;
}

/* Removes obsolete segments, and blank ones except the next `n_blank` to be used. */
static int remove_segments(struct recovery *r, size_t n_blank)
{
    size_t active = recovery_active(r);
    size_t keep = n_blank;
    int rv = 0;

    if (active != r->n_segments) {
        keep += active + 1;
    }
    for (size_t i = 0; i < r->n_obsolete && rv == 0; i++) {
        rv = recovery_segment_remove(r->dir, r->obsolete[i]);
    }
    while (r->n_segments > keep && rv == 0) {
        rv = recovery_segment_remove(r->dir, r->segments[--r->n_segments].number);
    }
    return rv;
}

static int repair(struct recovery *r)
{
    int rv = sync_active(r);

    if (rv == 0 && r->cut_segment != 0) {
        rv = zero_cut(r);
    }
    if (rv != 0) {
        return rv;
    }
    return settle_pairs(r);
}

int recovery_settle(struct recovery *r)
{
    int rv = disk_walk(r->dir, remove_temporary, r);

    if (rv == 0) {
        rv = repair(r);
    }
    if (disk_is_full(rv) && remove_segments(r, 0) == 0) {
        rv = repair(r); /* the deleted blank segments have made space */
    }
    if (rv == 0) {
        rv = remove_segments(r, 1);
    }
    if (rv == 0) {
        rv = disk_sync(r->dir);
    }
    if (rv != 0) {
        (void)snprintf(r->why, sizeof r->why, "cannot repair %s: %s", r->path, file_strerror(rv));
    }
    return rv;
}
