/*
 * moves.h - tells the parts of a client that its handle has moved to another cluster. A handle in
 * local mode never moves.
 *
 * Threads: any. Memory: none.
 */
#ifndef CALLSIGN_CLIENT_MOVES_H
#define CALLSIGN_CLIENT_MOVES_H

#include "client/c/net/follower.h"

struct callsign;
struct callsign_answer;

/* `f` is borrowed until moves_unfollow(). Call neither with a lock that its callbacks take. */
void moves_follow(const struct callsign *c, struct follower_hooks *f);
void moves_unfollow(const struct callsign *c, struct follower_hooks *f);

/* The number of moves so far. It rises before the followers are told. */
unsigned moves_count(const struct callsign *c);

/* The time before which no work may begin because of the last move, or 0. */
uint64_t moves_quiet_ms(const struct callsign *c, uint32_t ttl_ms);

/* Returns false, with the response filled in, if the guard is a grant of a former cluster: the
 * present one may have given the same token to another holder. Call it after call_begin(). */
bool moves_check_guard(const struct callsign *c, const struct follower_grant *guard,
                       struct callsign_answer *a);

#endif
