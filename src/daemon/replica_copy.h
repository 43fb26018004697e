/*
 * replica_copy.h - makes a separate cluster, with its own identity, from a copy of a data
 * directory. This is a part of `callsignd recover`.
 *
 * Invariant: from replica_copy_begin() until replica_copy_finish() has succeeded, the directory
 * has a marker, with which no replica starts. Afterwards neither the state nor the log has the old
 * identity.
 *
 * Threads: one. The functions block, and need the open data directory.
 */
#ifndef CALLSIGN_REPLICA_COPY_H
#define CALLSIGN_REPLICA_COPY_H

#include <stdbool.h>
#include <stddef.h>

#include "base/err.h"

struct replica;

/* Whether a majority of the voters in the log responds with the identity of this directory. Takes
 * up to 2 s, and needs the open storage. */
bool replica_copy_has_live_original(struct replica *r);

/* Whether the marker exists, or cannot be read. */
bool replica_copy_is_unfinished(struct replica *r);

/* Writes the marker. Errors as in datadir_marker_write(). */
enum err replica_copy_begin(struct replica *r);

/* Gives a log that was just recovered a new identity. Errors as in storage_open(). */
enum err replica_copy_finish(struct replica *r, char *errmsg, size_t errmsg_len);

#endif
