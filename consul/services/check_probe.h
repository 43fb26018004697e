/*
 * check_probe.h - one run of an HTTP or TCP check.
 *
 * Invariants
 *   1. It connects only to addresses that check_guard_allows(), after resolving the host name.
 *   2. There are no proxies. Only the status code of a response is kept.
 *   3. The headers of a check do not follow a redirect to another host, or from HTTPS to HTTP.
 *
 * Threads: each probe has its own, so that a slow name server delays no other check.
 * Memory: a handle of libcurl.
 */
#ifndef CALLSIGN_CONSUL_CHECK_PROBE_H
#define CALLSIGN_CONSUL_CHECK_PROBE_H

#include "consul/services/checkup.h"

struct check_guard;

struct check_result {
    enum checkup_status status;
    char output[CHECKUP_OUTPUT_SIZE];
};

/* Copies what it needs of the check, and borrows the guard. NULL: no memory or no thread. */
struct check_probe *check_probe_new(const struct checkup *c, const struct check_guard *guard);

/* A probe that waits for a name server outlasts its deadline, because libcurl cannot cancel a
 * lookup. If the deadline has passed, this gives up the probe's own result, and returns that of a
 * timeout, also in later calls. Otherwise it returns NULL. */
const struct check_result *check_probe_expire(struct check_probe *p, uint64_t now_ms);

bool check_probe_has_ended(const struct check_probe *p);

/* The result of a probe that has ended. NULL if it has expired. */
const struct check_result *check_probe_result(const struct check_probe *p);

/* Ends the probe within about a second, unless it waits for a name server. */
void check_probe_cancel(struct check_probe *p);

/* Waits for its end. */
void check_probe_free(struct check_probe *p);

#endif
