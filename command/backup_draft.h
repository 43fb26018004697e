/*
 * backup_draft.h - a backup file while it is written, and the step that puts it in its place.
 *
 * Invariants
 *   1. Each draft has a name of its own in the directory of its target. So a command renames only
 *      its own bytes, whatever other commands do, also on other hosts.
 *   2. A draft is abandoned after a day without a change, and the next command removes it. A lock
 *      could not show that, because many shared file systems have none across hosts.
 *   3. A draft is renamed only after its storage has accepted it.
 *
 * Functions that return false have set errno.
 *
 * Threads: one. Memory: none of its own.
 */
#ifndef CALLSIGN_COMMAND_BACKUP_DRAFT_H
#define CALLSIGN_COMMAND_BACKUP_DRAFT_H

#include <limits.h>
#include <stdbool.h>

struct backup_draft {
    int fd;                /* open for reading and writing; only the owner has access */
    char path[PATH_MAX];   /* "" once it is renamed */
    char target[PATH_MAX]; /* not a symbolic link */
};

/* Finds the name that `path` finally leads to, which need not exist. Gives "" if that is an open
 * file of a process, as for /dev/stdout: its holder would not see a file that replaces it. */
bool backup_draft_find_target(const char *path, char ret_target[PATH_MAX]);

/* Creates an empty draft for `target`. After a success, call backup_draft_fini(). */
bool backup_draft_init(struct backup_draft *d, const char *target);
/* Commits the draft (file.h), and replaces the target by it atomically. */
bool backup_draft_publish(struct backup_draft *d);
/* Closes the draft, and removes it unless it was published. */
void backup_draft_fini(struct backup_draft *d);

#endif
