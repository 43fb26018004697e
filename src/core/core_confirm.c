/*
 * Whether the state of this replica is up to date, and whether it is ready.
 *
 * Messages from a leader do not show that: the leader may have been replaced, or this replica may
 * not be able to apply them. So it passes the read gate every CONFIRM_MS, like a linearizable read.
 * Afterwards its state has everything that was committed before it asked. All streams and waits of
 * the replica share this confirmation.
 */
#include <sys/param.h>

#include "core/core.h"
#include "core/core_internal.h"
#include "raft_fsm/registry/registry.h"

enum {
    CONFIRM_MS = READGATE_CONFIRM_MS,
    /* A confirmation is valid for this long, or for CORE_LEADER_PATIENCE election timeouts if that
     * is longer: an ordinary election must not outlast it. */
    VALID_MIN_MS = 2000,
    /* A replica that has started waits this long for the feature level of its cluster. Longer waits
     * are caused by a member that is down, and the others have to serve without it. */
    LEVEL_WAIT_MS = 5000,
};

static uint64_t now(const struct core *c)
{
    return c->env.now_ms(c->env.data);
}

static void ask(struct core *c)
{
    c->confirm.asked_ms = now(c);
    readgate_submit(&c->readgate, &c->confirm.waiter);
}

void core_confirm_turn(struct core *c)
{
    struct core_confirm *k = &c->confirm;
    const uint64_t leader = consensus_leader(&c->consensus);

    if (leader != 0) {
        c->leader_seen_ms = now(c);
    }
    if (leader != c->seen_leader) {
        c->seen_leader = leader;
        c->is_caught_up = false;
        list_remove(&k->waiter.link);
    }
    if (leader != 0 && !list_linked(&k->waiter.link) &&
        (!c->is_caught_up || now(c) - k->asked_ms >= CONFIRM_MS)) {
        ask(c);
    }
    if (!k->has_level && c->was_caught_up) {
        k->has_level = now(c) >= k->level_until_ms || !preamble_is_due(&c->preamble);
    }
}

void core_confirm_passed(struct core *c)
{
    struct core_confirm *k = &c->confirm;

    if (!c->was_caught_up) {
        k->level_until_ms = now(c) + LEVEL_WAIT_MS;
        k->has_level = !preamble_is_due(&c->preamble);
    }
    k->confirmed_ms = k->asked_ms;
    c->is_caught_up = true;
    c->was_caught_up = true;
    c->before_pause_ms = 0;
}

uint64_t core_confirmed_until_ms(const struct core *c)
{
    const uint64_t elections_ms = (uint64_t)CORE_LEADER_PATIENCE * c->election_timeout_ms;

    if (!c->was_caught_up) {
        return 0;
    }
    return c->confirm.confirmed_ms + MAX(elections_ms, VALID_MIN_MS);
}

bool core_confirm_expired(const struct core *c)
{
    return c->was_caught_up && now(c) >= core_confirmed_until_ms(c);
}

bool core_confirm_has_failed(const struct core *c)
{
    return core_confirm_expired(c) && now(c) - c->pause.woken_ms >= VALID_MIN_MS;
}

uint64_t core_confirm_late_ms(const struct core *c)
{
    const uint64_t age_ms = now(c) - c->confirm.confirmed_ms;

    if (!c->was_caught_up || age_ms <= 2 * CONFIRM_MS) {
        return 0;
    }
    return age_ms;
}

bool core_ready(struct core *c)
{
    return probation_over(&c->probation) && c->seen_leader != 0 && c->is_caught_up &&
           c->confirm.has_level && !core_confirm_expired(c) && !c->is_leaving && !c->draining &&
           !c->short_of_space && registry_may_serve(c->consensus.fsm.registry);
}
