/*
 * gateway.h - `callsign gateway`: Consul's HTTP API, translated to calls of callsign.h.
 *
 * Threads: one for each connection, and a few for the watch, sessions and services.
 */
#ifndef CALLSIGN_CONSUL_GATEWAY_H
#define CALLSIGN_CONSUL_GATEWAY_H

#include "client/callsign.h"

enum { GATEWAY_TIMEOUT_MS = 3500 }; /* the timeout that `client` must have */

struct consul_config;

/* Keeps SIGHUP pending until the gateway serves. Call it early, in the main thread. */
void gateway_defer_reloads(void);

/* The `on_trouble` of `client`: logs the state of the watch, and warnings of another cluster. */
void gateway_on_trouble(void *data, const struct callsign_trouble *trouble);

/* Serves until SIGTERM or SIGINT, and returns DONE. If it cannot start, prints the reason and
 * returns INVALID or FAILED. The process must have no other thread that accepts these signals. */
enum callsign_result gateway_run(struct callsign *client, uint64_t env_id,
                                 const struct consul_config *config);

#endif
