#include "client/c/moves.h"

#include "client/c/call.h"

void moves_follow(const struct callsign *c, struct follower_hooks *f)
{
    if (c->transport != NULL) {
        transport_follow(c->transport, f);
    }
}

void moves_unfollow(const struct callsign *c, struct follower_hooks *f)
{
    if (c->transport != NULL && !call_is_inherited(c)) {
        transport_unfollow(c->transport, f);
    }
}

unsigned moves_count(const struct callsign *c)
{
    if (c->transport == NULL) {
        return 0;
    }
    return transport_moves(c->transport);
}

uint64_t moves_quiet_ms(const struct callsign *c, uint32_t ttl_ms)
{
    if (moves_count(c) == 0) {
        return 0;
    }
    return transport_moved_ms(c->transport) + ttl_ms;
}

bool moves_check_guard(const struct callsign *c, const struct follower_grant *guard,
                       struct callsign_answer *a)
{
    if (moves_count(c) == 0 || !transport_has_former_grant(c->transport, guard)) {
        return true;
    }
    (void)call_finish(a, CALLSIGN_REFUSED, "lock_not_held",
                      "the lock was lost when this program moved to another cluster");
    return false;
}
