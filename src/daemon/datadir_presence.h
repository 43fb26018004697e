/*
 * datadir_presence.h - checks that the path of the data directory still leads to the directory
 * that this process has open.
 *
 * This is no longer true after `rm -r`, after a rename of the directory or of one above it, after
 * `umount --lazy`, if something else is mounted over it, or if it was replaced by a copy. After a
 * restart, the replica would then use other data under the same id.
 *
 * Threads: created by the thread that uses the directory, checked in any, and freed before the
 * directory is closed. Memory: 3 KiB.
 */
#ifndef CALLSIGN_DATADIR_PRESENCE_H
#define CALLSIGN_DATADIR_PRESENCE_H

#include <stddef.h>

#include "base/err.h"

struct datadir;
struct datadir_presence;

/* Creates a checker that borrows the path and the descriptors of `d`. */
struct datadir_presence *datadir_presence_new(const struct datadir *d);
/* NULL-safe. */
void datadir_presence_free(struct datadir_presence *p);

/*
 * Runs the check, which may block in the file system. After an error, `why` has one line.
 *
 * ERR_STORAGE   the path leads nowhere or to another directory, or LOCK or identity is missing or
 *               belongs to another replica; this is certain
 * ERR_AGAIN     the file system cannot answer now
 */
enum err datadir_presence_check(struct datadir_presence *p, char *why, size_t why_len);

#endif
