/*
 * cluster_probe.h - finds out whether some addresses lead to another cluster than the chosen one.
 *
 * All addresses and the chosen endpoints are asked concurrently for the identity of their cluster.
 *
 * Invariants
 *   1. No token is sent. Only the chosen endpoints get the client's certificate.
 *   2. The certificates of the addresses are not verified, because another cluster usually has
 *      another CA. So the result may prevent a command, but must never be used to trust an address.
 *
 * Threads: one; the function blocks for up to 2 s. Memory: a connection for each request.
 */
#ifndef CALLSIGN_COMMAND_CLUSTER_PROBE_H
#define CALLSIGN_COMMAND_CLUSTER_PROBE_H

#include <stdbool.h>
#include <stddef.h>

struct options;

/* Returns true if the `addresses` and the endpoints of `o` both report identities, and have none in
 * common. An address that is malformed, fails or reports no identity is ignored, and so is the path
 * of a URL. `count` is at most CALLSIGN_ENDPOINTS_MAX. */
bool cluster_probe_finds_other(const struct options *o, const char *const *addresses, size_t count);

#endif
