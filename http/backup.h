/*
 * backup.h - writes a copy of the registry to a file, for GET /api/snapshot.
 *
 * A thread of its own writes the view: this takes half a second for each million names, and libuv's
 * pool is needed by the log. The file has no name, so it disappears in any case.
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

/* Opens an unnamed file in `folder`. -1: see errno. */
int backup_open_file(const char *folder);

struct backup_wish {
    struct registry_view *view;
    const char *folder; /* for the file */
    unsigned with;      /* SNAPSHOT_WITH_* */
};

/* Takes ownership of the view, also on failure. Signals `wake` when the thread is done. NULL: no
 * file could be created in the folder, or no thread; see *ret_errno. */
struct backup *backup_start(const struct backup_wish *wish, const struct wakeup *wake,
                            int *ret_errno);

/* Ends the thread soon, as a failure. */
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
