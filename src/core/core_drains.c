#include "core/core_drains.h"

#include <sys/param.h>

#include "base/mem.h"
#include "core/core.h"
#include "core/core_internal.h"
#include "raft_fsm/registry/registry_drains.h"
#include "service.h"

enum {
    SCAN_MS = 100,
    RETRY_MS = 1000,  /* a lost command is proposed again after this time */
    EXPIRIES_MAX = 4, /* commands that one scan proposes */
    /* A replica that has just started learns the clocks of the others within this time. */
    CLOCKS_KNOWN_MS = 3000,
};

/* --- Reading ----------------------------------------------------------------------- */

static struct service_drains *allocate_drains(unsigned total, unsigned limit)
{
    struct service_drains *copy = mem_alloc(service_drains_bytes(MIN(total, limit)));

    copy->total = total;
    copy->count = 0;
    return copy;
}

struct service_drains *core_drains_copy(const struct registry *registry, struct singleton_text host,
                                        unsigned limit)
{
    const struct drain_span span = registry_drains_list(registry, host);
    struct service_drains *copy = allocate_drains(span.count, limit);

    for (; copy->count < MIN(span.count, limit); copy->count++) {
        copy->at[copy->count] = span.at[copy->count];
    }
    return copy;
}

struct service_drains *core_drains_copy_latest(const struct registry *registry, unsigned limit)
{
    const struct drain_span all = registry_drains_list(registry, (struct singleton_text){.len = 0});
    struct service_drains *copy = allocate_drains(all.count, limit);

    for (unsigned first = 0; first < all.count && copy->count < limit; copy->count++) {
        const struct singleton_text host = drain_key_of(&all.at[first]).host;
        const struct drain_span span = registry_drains_list(registry, host);
        const struct host_drain *latest = span.at;

        for (unsigned i = 1; i < span.count; i++) {
            if (span.at[i].until_ms > latest->until_ms) {
                latest = &span.at[i];
            }
        }
        copy->at[copy->count] = *latest;
        first += span.count;
    }
    return copy;
}

/* --- The leader's clock ---------------------------------------------------------- */

struct drain_scan {
    uint64_t now_ms;
    uint64_t time_ms; /* of the cluster */
    uint64_t term;
    bool is_first; /* of this term, so the drains are from earlier leaders */
};

static void start_drain_clock(const struct drain_scan *s, struct host_drain *d)
{
    uint64_t left_ms = d->ttl_ms;

    if (s->is_first) {
        left_ms = d->until_ms - MIN(s->time_ms, d->until_ms);
        left_ms = MAX(left_ms, (uint64_t)CLOCKS_KNOWN_MS);
        left_ms = MIN(left_ms, d->ttl_ms);
    }
    d->clock = (struct drain_clock){
        .term = s->term, .earliest_ms = s->now_ms + left_ms, .latest_ms = s->now_ms + d->ttl_ms};
}

static bool is_drain_due(const struct drain_scan *s, const struct host_drain *d)
{
    if (s->now_ms < d->clock.earliest_ms) {
        return false;
    }
    return s->time_ms >= d->until_ms || s->now_ms >= d->clock.latest_ms;
}

static void expire_drains(struct core *c, uint64_t now_ms)
{
    const struct drain_span all =
        registry_drains_list(c->consensus.fsm.registry, (struct singleton_text){.len = 0});
    struct drain_scan s = {.now_ms = now_ms, .term = consensus_term(&c->consensus)};
    unsigned expiries = 0;

    s.is_first = c->drains.term != s.term;
    c->drains.term = s.term;
    if (all.count > 0) {
        s.time_ms = c->env.time_ms(c->env.data);
    }
    for (unsigned i = 0; i < all.count; i++) {
        struct host_drain *d = &all.at[i];

        if (d->clock.term != s.term) {
            start_drain_clock(&s, d);
        }
        if (expiries < EXPIRIES_MAX && is_drain_due(&s, d)) {
            const struct command expiry = {.op = COMMAND_DRAIN_EXPIRE,
                                           .drain_revision = d->revision};

            (void)core_decree(c, &expiry);
            d->clock.earliest_ms = now_ms + RETRY_MS;
            expiries++;
        }
    }
}

/* Proposes the next step only when the last one may have been applied. */
static void wake_waiters(struct core *c, uint64_t now_ms)
{
    const struct registry *registry = c->consensus.fsm.registry;
    const uint64_t version = registry_locks_version(registry);
    struct core_drains *k = &c->drains;

    if (now_ms < k->wake_again_ms && version == k->wake_version) {
        return;
    }
    k->wake_again_ms = 0;
    if (registry_drains_can_wake(registry)) {
        (void)core_decree(c, &(struct command){.op = COMMAND_DRAIN_WAKE});
        k->wake_again_ms = now_ms + RETRY_MS;
        k->wake_version = version;
    }
}

void core_drains_turn(struct core *c)
{
    const uint64_t now_ms = c->env.now_ms(c->env.data);
    const bool is_due = now_ms >= c->drains.next_scan_ms;

    if ((!is_due && c->drains.wake_again_ms == 0) || !consensus_leads_for_sure(&c->consensus)) {
        return;
    }
    if (is_due) {
        c->drains.next_scan_ms = now_ms + SCAN_MS;
        expire_drains(c, now_ms);
    }
    wake_waiters(c, now_ms);
}
