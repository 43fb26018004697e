/*
 * account.h - what each client uses in one HTTP thread.
 *
 * A client is the name of a token or, if the replica has no tokens, an address. A connection
 * belongs to the client of its last request.
 *
 * Threads: the HTTP thread. Memory: up to 700 bytes for each client that has a connection or a
 * request, and for ACCOUNT_UNUSED_MAX others.
 */
#ifndef CALLSIGN_HTTP_SERVER_ACCOUNT_H
#define CALLSIGN_HTTP_SERVER_ACCOUNT_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/list.h"
#include "http/server/write_window.h"
#include "raft_fsm/shares.h"
#include "usage.h"

enum {
    ACCOUNT_UNUSED_MAX = 1024,
    ACCOUNT_PERIODS = 6, /* the parts of a minute in which requests are counted */
};

/* Requests that wait in the order of their arrival (exchange_core.h). */
struct account_queue {
    struct list link;      /* in account_table.queues, at least while it has requests */
    struct list exchanges; /* by exchange.queue_link */
};

struct account {
    struct list link; /* in account_table.unused, while it has no references */
    uint64_t user;    /* shares_user_of() its name */
    unsigned references;
    struct usage_row usage;
    uint32_t requests[ACCOUNT_PERIODS];
    uint32_t refusals[ACCOUNT_PERIODS];
    uint32_t most_streams[ACCOUNT_PERIODS];

    size_t held_bytes; /* its part of the host's */
    struct write_window window;
    struct account_queue writes; /* changes of names and values */
    struct account_queue others; /* those that wait only for memory */
};

struct account_table {
    struct shares all;  /* in each share, `first` is the account */
    struct list unused; /* kept for their counters; the oldest first */
    unsigned unused_count;
    struct list queues; /* in the order of their next turn */
    uint64_t period;    /* the number of the present period */
    uint64_t posted_ms;
};

void account_table_init(struct account_table *t, uint64_t now_ms);
/* Requires that all references are released. */
void account_table_fini(struct account_table *t);

/* Both return a reference. */
struct account *account_open(struct account_table *t, const char *client);
struct account *account_hold(struct account *a);
/* NULL-safe. */
void account_release(struct account_table *t, struct account *a);

void account_count_response(const struct account_table *t, struct account *a, int status);

/* `pool` is USAGE_STREAMS or USAGE_CONNECTIONS. */
void account_charge(const struct account_table *t, struct account *a, enum usage_column pool,
                    int change);

/* Whether the client had more streams and long polls in the last minute than it has now. */
bool account_had_more_streams(const struct account *a);

/* Posts the largest clients. Call it at least every USAGE_PERIOD_MS. */
void account_table_post(struct account_table *t, struct usage_board *board, uint64_t now_ms);

#endif
