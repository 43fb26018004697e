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

struct options;

enum cluster_probe_result {
    CLUSTER_PROBE_NO_ADDRESS,
    CLUSTER_PROBE_SAME,   /* an address belongs to the handle's cluster */
    CLUSTER_PROBE_OTHER,  /* those that report an identity belong to another one */
    CLUSTER_PROBE_SILENT, /* none reports an identity, and none is an endpoint or a member */
    CLUSTER_PROBE_FAILED, /* the handle's cluster cannot be asked; `ret_answer` says why */
};

/* Asks the addresses concurrently for the identity of their cluster, for up to 5 s, and compares it
 * with that of `c`. If none reports one, compares their hosts and ports with the members of that
 * cluster, and with the endpoints in `o`, from which `c` was made. A malformed address is ignored,
 * and so is the path of a URL. `count` is at most CALLSIGN_ENDPOINTS_MAX. */
enum cluster_probe_result cluster_probe_compare(struct callsign *c, const struct options *o,
                                                const char *const *addresses, size_t count,
                                                struct callsign_answer *ret_answer);

#endif
