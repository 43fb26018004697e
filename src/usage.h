/*
 * usage.h - what the largest clients use, and the board on which this is collected.
 *
 * Each HTTP thread posts its table on the board of its replica. The replicas send each other their
 * sums, so that any of them can report on the whole cluster without waiting.
 *
 * Threads: any may use a board. Memory: 13 KiB for each HTTP thread and each other replica.
 */
#ifndef CALLSIGN_USAGE_H
#define CALLSIGN_USAGE_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/codec.h"
#include "raft_fsm/commands/command.h"

/* Stands for the clients of leases from before FEATURE_CLIENTS. */
#define USAGE_UNKNOWN_CLIENT "(unknown)"

enum {
    USAGE_ROWS_MAX = 100,
    USAGE_PERIOD_MS = 2000, /* between two posts */
};

/* The order is part of the protocol between replicas. */
enum usage_column {
    USAGE_REQUESTS, /* in the last minute */
    USAGE_REFUSALS, /* in the last minute */
    USAGE_STREAMS,
    USAGE_CONNECTIONS,
    USAGE_LEASES,
    USAGE_REQUESTS_TOTAL,
    USAGE_REFUSALS_TOTAL,
    USAGE_COLUMNS,
};

struct usage_row {
    char client[COMMAND_AUTHOR_MAX + 1];
    uint64_t counts[USAGE_COLUMNS];
};

struct usage {
    bool is_truncated; /* smaller clients are left out, or lack the counts of some threads */
    unsigned count;
    struct usage_row rows[USAGE_ROWS_MAX];
};

/* Selects the rows that have the greatest part of any column, and sorts them by that part. */
void usage_select(const struct usage_row *rows, size_t count, struct usage *ret_usage);

/* Adds the counts of `more` to those of `sum`, and selects again. */
void usage_add(struct usage *sum, const struct usage *more);

/* Writes or reads a table. One that is read must be all zero before. */
void usage_code(struct codec x, struct usage *u);

enum usage_source { USAGE_THREAD, USAGE_PEER };

struct usage_board;

struct usage_board *usage_board_new(void);
void usage_board_free(struct usage_board *b);

/* Replaces the table of the thread or the peer with that id. */
void usage_post(struct usage_board *b, enum usage_source source, uint64_t id,
                const struct usage *u);

/* Adds the recent tables of all threads, or of all peers, to `sum`. Returns their number. */
unsigned usage_collect(struct usage_board *b, enum usage_source source, struct usage *sum);

#endif
