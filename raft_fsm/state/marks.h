/*
 * marks.h - decides whether a revision that a client remembers belongs to this history, or to
 * another one that uses the same revision numbers.
 *
 * Before its first write a leader logs a mark, a random number (COMMAND_MARK). All revisions up to
 * the next mark are made under it. With each revision a client gets the mark of that revision or of
 * a later one. The two numbers together are a position.
 *
 * Invariants
 *   1. Two histories with the same mark are equal up to the last revision that both made under it,
 *      because one leader wrote these revisions in one order.
 *   2. So a position belongs to this history if its mark does and its revision is not above the
 *      last one made here under that mark. The mark alone is not enough: the disks may have been
 *      reset to an image that was made while the mark was in use.
 *   3. A mark without a revision is replaced by the next one; no client has seen it. So elections
 *      without writes do not use up marks.
 *   4. The marks in a snapshot depend only on the log. Older marks are kept in memory for positions
 *      whose changes are still in the history (history.h).
 *
 * Threads: the registry's. Memory: 1 KiB.
 */
#ifndef CALLSIGN_RAFT_FSM_MARKS_H
#define CALLSIGN_RAFT_FSM_MARKS_H

#include <stdbool.h>
#include <stdint.h>

#include "base/err.h"

struct buf;
struct cursor;

enum {
    MARKS_MAX = 64,   /* a position with an older mark counts as one of another history */
    MARKS_BYTES = 32, /* size of the marks in a snapshot */
};

/* Revisions above `after` are made under `mark`, up to the `after` of the next one. */
struct marks_span {
    uint64_t mark; /* 0 if no mark was logged yet */
    uint64_t after;
};

struct marks {
    unsigned count; /* at least 1 */
    struct marks_span spans[MARKS_MAX];
};

/* What a snapshot keeps. */
struct marks_kept {
    struct marks_span current; /* the span that contains the snapshot's revision */
    /* A newer span that has no revision yet; its mark is 0 if there is none. */
    struct marks_span next;
};

void marks_init(struct marks *m);

/* Begins a new mark after the current revision, `revision`. `mark` must not be 0. */
void marks_begin(struct marks *m, uint64_t mark, uint64_t revision);

/* Returns the mark under which the current revision, `revision`, was made, or 0 if there is
 * none. */
uint64_t marks_current(const struct marks *m, uint64_t revision);

/* Whether a mark was ever logged. */
bool marks_any(const struct marks *m);

/* Whether (mark, revision) is definitely a position of this history, whose last revision is
 * `present`. A revision after `present` is not. Always true for revision 0, which all histories
 * share, and for mark 0, which cannot be checked. */
bool marks_cover(const struct marks *m, uint64_t present, uint64_t mark, uint64_t revision);

void marks_keep(const struct marks *m, uint64_t revision, struct marks_kept *ret_kept);
/* Part of the digest of the registry; 0 if no mark was ever logged. */
uint64_t marks_digest(const struct marks *m, uint64_t revision);

/* Test for, write and read the marks in a snapshot of `revision`. A snapshot has them only if a
 * mark was logged. Error: ERR_MALFORMED. */
bool marks_kept_any(const struct marks_kept *k);
void marks_write(const struct marks_kept *k, struct buf *out);
enum err marks_read(struct cursor *in, uint64_t revision, struct marks *ret_marks);

#endif
