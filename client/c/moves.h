/*
 * moves.h - tells the parts of a client that its handle has moved to another cluster. A handle in
 * local mode never moves.
 *
 * Threads: any. Memory: none.
 */
#ifndef CALLSIGN_CLIENT_MOVES_H
#define CALLSIGN_CLIENT_MOVES_H

#include "client/c/net/move_listener.h"

struct callsign;
struct callsign_answer;

/* `listener` is borrowed until moves_remove_listener(). Call neither with a lock that its
 * callbacks take. */
void moves_add_listener(const struct callsign *c, struct move_listener *listener);
void moves_remove_listener(const struct callsign *c, struct move_listener *listener);

/* The number of moves so far. It rises before the listeners are told. */
unsigned moves_count(const struct callsign *c);

/* The time before which no work may begin because of the last move, or 0. */
uint64_t moves_quiet_ms(const struct callsign *c, uint32_t ttl_ms);

/* Returns false, with the response filled in, if the guard is a grant of a former cluster: the
 * present one may have given the same token to another holder. Call it after call_begin(). */
bool moves_check_guard(const struct callsign *c, const struct move_listener_grant *guard,
                       struct callsign_answer *a);

#endif
