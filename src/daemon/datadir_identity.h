/* datadir_identity.h - the file with the owner of a data directory. Used by datadir*.c only; see
 * datadir.h. */
#ifndef CALLSIGN_DATADIR_IDENTITY_H
#define CALLSIGN_DATADIR_IDENTITY_H

#include <stdbool.h>
#include <stddef.h>

#include "base/err.h"

struct datadir;

/* A file of version 2 has at most 210 bytes. Later versions may be longer. */
enum { DATADIR_IDENTITY_BYTES_MAX = 512 };

/* Reads the file, compares it with d->identity, and reads the identity of the cluster. *ret_found
 * is false if there is no file. Errors as in datadir_open(). */
enum err datadir_identity_read(struct datadir *d, bool *ret_found);
/* Checks the content of the file: `len` bytes, followed by a NUL, that must match d->identity.
 * Errors as in datadir_open(). */
enum err datadir_identity_judge(struct datadir *d, const char *text, size_t len);
/* Replaces the file. */
enum err datadir_identity_write(struct datadir *d);

#endif
