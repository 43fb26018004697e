/*
 * testcore.h - a core thread for tests of http/: it has the real service port and the real
 * registry, but no Raft log.
 */
#ifndef CALLSIGN_TESTS_TESTCORE_H
#define CALLSIGN_TESTS_TESTCORE_H

#include <stdbool.h>
#include <stdint.h>

#include "base/err.h"

struct service;
struct testcore;

enum {
    TESTCORE_REPLICA_ID = 7,
    TESTCORE_HISTORY_MIN = 100, /* the history has at least this many changes */
};

struct testcore *testcore_new(void);
/* All ports have to be detached before. */
void testcore_free(struct testcore *core);

struct service *testcore_service(struct testcore *core);

/* From now on requests are answered with this error; ERR_OK: by the registry. */
void testcore_fail(struct testcore *core, enum err err);

/* Like testcore_fail(), but the next `passes` requests are still answered by the registry. */
void testcore_fail_after(struct testcore *core, unsigned passes, enum err err);

/* While `hold` is true, the core takes requests but does not answer them. */
void testcore_hold(struct testcore *core, bool hold);

/* Waits until the core holds `count` requests. Aborts after 10 s. */
void testcore_await_held(struct testcore *core, unsigned count);

/* Drops the history of changes, as a replica does that gets a snapshot. */
void testcore_forget(struct testcore *core);

/* Sets what /api/cluster and /readyz report. */
void testcore_set_ready(struct testcore *core, bool ready);

/* Sets whether the replica knows that it is up to date. */
void testcore_set_confirmed(struct testcore *core, bool confirmed);

/* While `beating` is false, the core does not call service_beat(), as if its loop were blocked. */
void testcore_set_beating(struct testcore *core, bool beating);

/* Returns the number of requests that the core has answered. */
uint64_t testcore_answered(struct testcore *core);

#endif
