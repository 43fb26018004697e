#include "client/c/cluster_switch.h"

#include "client/c/call.h"

void cluster_switch_add_listener(const struct callsign *c, struct switch_listener *listener)
{
    if (c->transport != NULL) {
        transport_add_listener(c->transport, listener);
    }
}

void cluster_switch_remove_listener(const struct callsign *c, struct switch_listener *listener)
{
    if (c->transport != NULL && !call_is_inherited(c)) {
        transport_remove_listener(c->transport, listener);
    }
}

unsigned cluster_switch_count(const struct callsign *c)
{
    if (c->transport == NULL) {
        return 0;
    }
    return transport_switches(c->transport);
}

uint64_t cluster_switch_quiet_ms(const struct callsign *c, uint32_t ttl_ms)
{
    if (cluster_switch_count(c) == 0) {
        return 0;
    }
    return transport_moved_ms(c->transport) + ttl_ms;
}

bool cluster_switch_check_guard(const struct callsign *c, const struct switch_listener_grant *guard,
                                struct callsign_answer *a)
{
    if (cluster_switch_count(c) == 0 || !transport_has_former_grant(c->transport, guard)) {
        return true;
    }
    (void)call_finish(a, CALLSIGN_REFUSED, "lock_not_held",
                      "the lock was lost when this program moved to another cluster");
    return false;
}
