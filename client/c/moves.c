#include "client/c/moves.h"

#include "client/c/call.h"

void moves_add_listener(const struct callsign *c, struct move_listener *listener)
{
    if (c->transport != NULL) {
        transport_add_listener(c->transport, listener);
    }
}

void moves_remove_listener(const struct callsign *c, struct move_listener *listener)
{
    if (c->transport != NULL && !call_is_inherited(c)) {
        transport_remove_listener(c->transport, listener);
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

bool moves_check_guard(const struct callsign *c, const struct move_listener_grant *guard,
                       struct callsign_answer *a)
{
    if (moves_count(c) == 0 || !transport_has_former_grant(c->transport, guard)) {
        return true;
    }
    (void)call_finish(a, CALLSIGN_REFUSED, "lock_not_held",
                      "the lock was lost when this program moved to another cluster");
    return false;
}
