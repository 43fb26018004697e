/*
 * writers.h - the floors of the clients that have given up a write, of which a copy may still
 * arrive (docs/decisions/0151-order-of-writes.md).
 *
 * A row is kept for WRITERS_TTL_MS of log time after the last command with its floor. If there are
 * WRITERS_MAX rows, a new one replaces the oldest of the scope that has the most. A client repeats
 * its floor in each command, so a row that is gone returns with its next write.
 *
 * Invariants
 *   1. The floor of a row never falls.
 *   2. Rows are in the order of their last use, in the whole table and in each scope.
 *   3. Deterministic: the rows depend only on the applied commands and their times.
 *
 * Threads: one; any other may read a view. Memory: about 200 bytes for a row, and 32 in a view.
 */
#ifndef CALLSIGN_RAFT_FSM_WRITERS_H
#define CALLSIGN_RAFT_FSM_WRITERS_H

#include <stddef.h>
#include <stdint.h>

#include "base/err.h"

struct buf;
struct cursor;
struct findings;
struct writers;

enum { WRITERS_MAX = 20000, WRITERS_TTL_MS = 600000, WRITERS_ROW_BYTES = 32 };

struct writers_row {
    uint64_t id;    /* not 0 */
    uint64_t floor; /* not 0 */
    uint64_t scope; /* command_scope() of its last command */
    uint64_t at_ms; /* the log time of that command */
};

struct writers_view {
    const struct writers_row *rows; /* the oldest first */
    size_t count;
    uint64_t digest;
};

/* `hash_key` is 16 random bytes of this process. It affects only the speed. */
struct writers *writers_new(const uint8_t hash_key[16]);
void writers_free(struct writers *t);

size_t writers_count(const struct writers *t);
uint64_t writers_digest(const struct writers *t);

/* Returns 0 if the writer has no row. */
uint64_t writers_floor(const struct writers *t, uint64_t id);

/* Adds the row, or renews it and keeps the higher floor. No row may be newer than `row`. */
void writers_raise(struct writers *t, const struct writers_row *row);

/* Removes a few of the expired rows. */
void writers_expire(struct writers *t, uint64_t now_ms);

/* Copies the rows to `memory`, which has room for writers_count() of them. */
void writers_view_init(const struct writers *t, struct writers_view *view, void *memory);

void writers_write(const struct writers_row *row, struct buf *out);

/* Reads and adds one row. Returns ERR_MALFORMED if it is not valid, is there already, is older than
 * the last one or newer than `log_time_ms`, or is one too many. */
enum err writers_read(struct writers *t, struct cursor *in, uint64_t log_time_ms);

/* Compares all derived data with the rows, for invariants.h. */
void writers_verify(const struct writers *t, struct findings *f);

#endif
