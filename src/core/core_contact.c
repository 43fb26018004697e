/*
 * When this replica last received something from the others, and so how old its state may be.
 */
#include <sys/param.h>

#include "core/core.h"
#include "core/core_internal.h"

static uint64_t now(const struct core *c)
{
    return c->env.now_ms(c->env.data);
}

/* As leader: the latest time since which a majority, including this replica, has answered. */
static uint64_t majority_heard_ms(const struct core *c)
{
    uint64_t times[CONSENSUS_MEMBERS_MAX];
    unsigned n = 0, needed = consensus_voters(&c->consensus) / 2;

    if (needed == 0) {
        return now(c);
    }
    /* Sort the response times of the voters, latest first. There are at most 15. */
    for (unsigned i = 0; i < CONSENSUS_MEMBERS_MAX; i++) {
        unsigned at = n;

        if (c->contacts[i].id == 0 || !consensus_is_voter(&c->consensus, c->contacts[i].id)) {
            continue;
        }
        for (; at > 0 && times[at - 1] < c->contacts[i].ms; at--) {
            times[at] = times[at - 1];
        }
        times[at] = c->contacts[i].ms;
        n++;
    }
    if (n < needed) {
        return 0;
    }
    return times[needed - 1];
}

uint64_t core_staleness_ms(const struct core *c)
{
    const uint64_t late_ms = core_confirm_late_ms(c);
    uint64_t contact_ms = c->leader_contact_ms;
    uint64_t silence_ms;

    if (consensus_leads_for_sure(&c->consensus)) {
        contact_ms = majority_heard_ms(c);
    }
    if (contact_ms == 0) {
        return UINT64_MAX;
    }
    silence_ms = now(c) - contact_ms;
    return MAX(silence_ms, late_ms);
}

void core_note_leading(struct core *c)
{
    if (consensus_leads_for_sure(&c->consensus)) {
        c->leader_contact_ms = majority_heard_ms(c);
    }
}

/* Messages that are read now arrived after the last iteration. After a pause they may be old, and
 * from a replica that no longer leads, so they count as received before the pause. */
static uint64_t heard_ms(const struct core *c)
{
    return c->before_pause_ms != 0 ? c->before_pause_ms : c->pause.seen_ms;
}

bool core_note_turn(struct core *c)
{
    const uint64_t gap_ms = clock_note_pause(&c->pause, now(c), c->election_timeout_ms);

    c->leader_seen_ms += gap_ms; /* a pause does not count as time without a leader */
    if (gap_ms != 0 && c->before_pause_ms == 0) {
        c->before_pause_ms = c->pause.seen_ms - gap_ms;
    }
    return gap_ms != 0;
}

void core_note_leader(struct core *c)
{
    c->leader_contact_ms = heard_ms(c);
}

struct core_contact *core_find_contact(struct core *c, uint64_t id)
{
    for (unsigned i = 0; i < CONSENSUS_MEMBERS_MAX; i++) {
        if (c->contacts[i].id == id) {
            return &c->contacts[i];
        }
    }
    return NULL;
}

void core_note_contact(struct core *c, uint64_t from)
{
    struct core_contact *at = core_find_contact(c, from);

    if (at == NULL) {
        at = core_find_contact(c, 0); /* a free record */
    }
    if (at != NULL) {
        *at = (struct core_contact){.id = from, .ms = heard_ms(c)};
    }
}
