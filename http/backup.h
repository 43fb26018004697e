/*
 * backup.h - writes a copy of the registry to a file, for GET /api/snapshot.
 *
 * A separate thread writes the view. That takes half a second for each million names, and would
 * delay other work in libuv's pool. The file has no name, so it is never left behind.
 *
 *     start --thread--> done --finish--> whole, or failed --> free
 *
 * Threads: the HTTP thread, except for writing. Memory: 1 MiB while it writes. The file takes as
 * much disk space as a snapshot of the log, and there is at most one for each HTTP thread.
 */
#ifndef CALLSIGN_HTTP_BACKUP_H
#define CALLSIGN_HTTP_BACKUP_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

struct backup;
struct registry_view;
struct wakeup;

struct backup_options {
    struct registry_view *view;
    const char *directory; /* where the file is created */
    unsigned with;         /* SNAPSHOT_WITH_* */
};

/* Starts the backup thread, which signals `wake` when it is done. Takes ownership of the view, also
 * on failure. Returns NULL and sets *ret_errno if the file or the thread cannot be created. */
struct backup *backup_start(const struct backup_options *options, const struct wakeup *wake,
                            int *ret_errno);

/* Makes the thread exit soon; the backup then fails. */
void backup_cancel(struct backup *b);

bool backup_done(const struct backup *b);

/* Call once, after backup_done(). Returns 0 or the errno of the failure. */
int backup_finish(struct backup *b);

uint64_t backup_bytes(const struct backup *b);

/* Transfers ownership of the complete file, which is read from its beginning. */
int backup_take_fd(struct backup *b);

/* Call after backup_finish(). NULL-safe. */
void backup_free(struct backup *b);

#endif
