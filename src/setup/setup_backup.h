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

/* Verifies the whole file, and reads its tokens and its CA into an empty vault. Sets s->cluster
 * and s->welcome.ca. On failure, returns false and sets s->why. The caller always frees the
 * vault. */
bool setup_backup_read(struct setup *s, struct vault *ret_vault);

/* Checks that the backup belongs to s->cluster, for which the directory is already prepared.
 * Returns false if it belongs to another cluster or cannot be read. */
bool setup_backup_check_prepared(struct setup *s);

#endif
