/*
 * cluster_probe.h - finds out whether some addresses lead to another cluster than a handle does.
 *
 * Invariants
 *   1. The addresses get neither a token nor the client's certificate.
 *   2. Their certificates are not verified, because another cluster usually has another CA. So the
 *      result may prevent a command, but must never be used to trust an address.
 *
 * Threads: one; the function blocks. Memory: a connection for each request.
 */
#ifndef CALLSIGN_COMMAND_CLUSTER_PROBE_H
#define CALLSIGN_COMMAND_CLUSTER_PROBE_H

#include <stddef.h>

#include "client/callsign.h"

enum cluster_probe_result {
    CLUSTER_PROBE_SILENT, /* no address reports an identity */
    CLUSTER_PROBE_SAME,   /* one of them reports that of the handle's cluster */
    CLUSTER_PROBE_OTHER,
    CLUSTER_PROBE_FAILED, /* the handle's cluster cannot be asked; `ret_answer` says why */
};

/* Asks the addresses concurrently for the identity of their cluster, for up to 5 s. If any reports
 * one, then asks `c`. A malformed address is ignored, and so is the path of a URL. `count` is at
 * most CALLSIGN_ENDPOINTS_MAX. */
enum cluster_probe_result cluster_probe_compare(struct callsign *c, const char *const *addresses,
                                                size_t count, struct callsign_answer *ret_answer);

#endif
