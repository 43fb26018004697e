/*
 * backup_series.h - the backups in a directory of `snapshot save --keep`.
 *
 * The name of a backup gives its time, and only its content gives its cluster. Several clusters may
 * share the directory. A file that this user may not open counts as a backup of another cluster.
 *
 * Threads: one. Memory: about 600 bytes for each backup.
 */
#ifndef CALLSIGN_COMMAND_BACKUP_SERIES_H
#define CALLSIGN_COMMAND_BACKUP_SERIES_H

#include <limits.h>
#include <stdbool.h>
#include <stddef.h>

#include "command/backup_file.h"

struct backup_series_item {
    char name[NAME_MAX + 1];
    char identity[BACKUP_IDENTITY_MAX]; /* "" if it has none, or that cannot be read */
    char why[BACKUP_WHY_MAX];           /* the fault in what was read so far, or "" */
    bool is_forbidden;                  /* this user may not open it */
};

/* How much of a backup is read and checked. */
enum backup_series_depth { BACKUP_SERIES_IDENTITY, BACKUP_SERIES_WHOLE };

struct backup_series {
    int dir_fd;                       /* owned */
    struct backup_series_item *items; /* owned; the newest first */
    size_t count;
};

/* Reads each backup in the directory. Returns false and sets errno if that cannot be listed. After
 * a success, call backup_series_fini(). */
bool backup_series_init(struct backup_series *s, const char *directory,
                        enum backup_series_depth depth);
void backup_series_fini(struct backup_series *s);

/* Checks the whole backup, and sets its `why` if it is damaged. Returns false if the file no longer
 * exists. */
bool backup_series_verify(const struct backup_series *s, struct backup_series_item *item);

/* The name for a backup that begins now. */
void backup_series_name(char ret_name[NAME_MAX + 1]);

/* Returns the newest readable backup with that identity, or NULL. */
const struct backup_series_item *backup_series_newest(const struct backup_series *s,
                                                      const char *identity);

#endif
