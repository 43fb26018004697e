/*
 * setup_backup.h - the file of `callsignd init --from-backup`; - is standard input.
 *
 * Threads: one, which blocks. Memory: 3 MiB while it reads, and the vault.
 */
#ifndef CALLSIGN_SETUP_SETUP_BACKUP_H
#define CALLSIGN_SETUP_SETUP_BACKUP_H

#include <stdbool.h>

struct setup;
struct vault;

/* Checks all of the file, and reads its tokens and its CA into an empty vault. Sets s->cluster and
 * s->welcome.ca. False: see s->why. The caller frees the vault, also then. */
bool setup_backup_read(struct setup *s, struct vault *ret_vault);

/* For a directory that was already prepared, for the cluster s->cluster. False: the backup is that
 * of another cluster, or cannot be read. */
bool setup_backup_check_prepared(struct setup *s);

#endif
