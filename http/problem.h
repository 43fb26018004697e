/*
 * problem.h - error responses: application/problem+json (RFC 9457), with the additional members
 * `code` and `message`, as in lunatic's own control server.
 */
#ifndef CALLSIGN_HTTP_PROBLEM_H
#define CALLSIGN_HTTP_PROBLEM_H

#include <stdint.h>

#include "base/err.h"

struct buf;
struct entry;

#define PROBLEM_CONTENT_TYPE "application/problem+json"

struct problem {
    enum err err;                /* must be an error that has an HTTP status */
    const char *detail;          /* in UTF-8; if NULL, err_text(err) is used */
    const struct entry *current; /* the entry that caused the error, or NULL */
    uint64_t current_revision;   /* that of the value that caused the error, or 0 */
    uint64_t sequence;           /* for ERR_SEQUENCE_TOO_LOW: the number that is needed */
    uint64_t leader_id;          /* 0: unknown */
    unsigned index;              /* for ERR_BATCH_REFUSED: the operation that failed */
    enum err reason;             /* for ERR_BATCH_REFUSED: the error of that operation */
};

/* Returns p->detail, or the text of the error if there is no detail. */
const char *problem_detail(const struct problem *p);

/* Appends the JSON object. */
void problem_put(struct buf *out, const struct problem *p);

#endif
