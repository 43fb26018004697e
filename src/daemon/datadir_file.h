/* datadir_file.h - small durable files in a data directory, and the reason of the last failure.
 * Used by datadir*.c only; see datadir.h. File names are relative to the directory. Every function
 * that fails stores one line in d->why and returns ERR_STORAGE. */
#ifndef CALLSIGN_DATADIR_FILE_H
#define CALLSIGN_DATADIR_FILE_H

#include <sys/types.h>

#include "base/buf.h"
#include "base/err.h"
#include "daemon/datadir.h"

enum { DATADIR_FILE_NAME_MAX = DATADIR_MARKER_NAME_MAX + 16 }; /* "NAME.marker.new" and NUL */

struct datadir {
    char *path;           /* owned, as are the next two */
    char *log_path;       /* the path of raft/ */
    char *bootstrap_path; /* the path of raft.new/ */
    int fd;               /* the open directory, or -1 */
    int lock_fd;          /* the open file LOCK, locked with flock(), or -1 */
    bool fresh;           /* there is no raft/ */
    struct datadir_identity identity;
    char created[24]; /* date in the file `identity`; "" before it is written */
    bool founded;     /* `cluster_identity` is known */
    uint8_t cluster_identity[DATADIR_CLUSTER_ID_BYTES];
    char why[DATADIR_WHY_MAX];
};

/* Formats a message into d->why, and returns ERR_STORAGE. */
enum err datadir_file_fail(struct datadir *d, const char *format, ...)
    __attribute__((format(printf, 2, 3)));

/* Stores "cannot WHAT PATH/NAME: " and the text for errno. If `name` is NULL, the message names the
 * directory itself. */
enum err datadir_file_fail_errno(struct datadir *d, const char *what, const char *name);

/* Reports a damaged or missing file: stores "PATH/NAME WHAT: " and advice on the repair. */
enum err datadir_file_fail_lost(struct datadir *d, const char *name, const char *what);

/* Replaces the file `name`. Even after a power failure, a reader finds either the old content or
 * the new. After an error either may be there. */
enum err datadir_file_replace(struct datadir *d, const char *name, const struct buf *content);

/* Tries to reserve the space that datadir_file_replace() will need for the file `name`. */
void datadir_file_reserve(struct datadir *d, const char *name);

/* Reads the first `max` bytes of the file `name`; *ret_len is -1 when there is
 * no such file. */
enum err datadir_file_read(struct datadir *d, const char *name, void *bytes, size_t max,
                           ssize_t *ret_len);

/* Makes every name in the directory durable. */
enum err datadir_file_sync(struct datadir *d);

#endif
