/*
 * cluster_switch.h - tells the parts of a client that its handle has moved to another cluster. A
 * handle in local mode never moves.
 *
 * Threads: any. Memory: none.
 */
#ifndef CALLSIGN_CLIENT_CLUSTER_SWITCH_H
#define CALLSIGN_CLIENT_CLUSTER_SWITCH_H

#include "client/c/net/switch_listener.h"

struct callsign;
struct callsign_answer;

/* `listener` is borrowed until cluster_switch_remove_listener(). Call neither with a lock that its
 * callbacks take. */
void cluster_switch_add_listener(const struct callsign *c, struct switch_listener *listener);
void cluster_switch_remove_listener(const struct callsign *c, struct switch_listener *listener);

/* The number of moves so far. It rises before the listeners are told. */
unsigned cluster_switch_count(const struct callsign *c);

/* The time before which no work may begin because of the last move, or 0. */
uint64_t cluster_switch_quiet_ms(const struct callsign *c, uint32_t ttl_ms);

/* Returns false, with the response filled in, if the guard is a grant of a former cluster: the
 * present one may have given the same token to another holder. Call it after call_begin(). */
bool cluster_switch_check_guard(const struct callsign *c, const struct switch_listener_grant *guard,
                                struct callsign_answer *a);

#endif
