#include "core/core_space.h"

#include <sys/param.h>

#include "core/core.h"

/* Bounds of the interval between two attempts to transfer leadership. */
enum { HAND_OVER_MIN_MS = 1000, HAND_OVER_MAX_MS = 60000 };
/* For how long the disk of a leader may store nothing although entries wait. */
enum { STALL_MS = 2000, STALL_ELECTIONS = 2 };

void core_space_set(struct core *c, bool is_short)
{
    c->short_of_space = is_short;
    c->consensus.refusal = is_short ? ERR_DISK_LOW : ERR_OK;
    c->hand_over_ms = c->env.now_ms(c->env.data);
    c->hand_over_wait_ms = HAND_OVER_MIN_MS;
}

/* libraft commits only entries that the disk of the leader has. If this disk does not answer, the
 * cluster would wait for it, because the heartbeats of the leader prevent an election. */
static bool is_stalled(struct core *c)
{
    const uint64_t now_ms = c->env.now_ms(c->env.data);
    const uint64_t stored = consensus_stored_index(&c->consensus);
    const uint64_t elections_ms = (uint64_t)STALL_ELECTIONS * c->election_timeout_ms;

    if (!consensus_leads_for_sure(&c->consensus) || stored != c->stall_stored ||
        stored >= consensus_last_index(&c->consensus) || c->before_pause_ms != 0) {
        c->stall_stored = stored;
        c->stall_ms = now_ms;
    }
    return now_ms - c->stall_ms >= MAX(elections_ms, STALL_MS);
}

/* A voter, and the newest entry that it has acknowledged. */
struct voter {
    uint64_t id, match;
};

static unsigned other_voters(const struct core *c, struct voter ret_voters[CONSENSUS_MEMBERS_MAX])
{
    const struct consensus *k = &c->consensus;
    unsigned count = 0;

    for (unsigned i = 0; i < consensus_members(k) && count < CONSENSUS_MEMBERS_MAX; i++) {
        int role;
        const uint64_t id = consensus_member(k, i, &role);

        if (role == RAFT_VOTER && id != c->id) {
            ret_voters[count++] = (struct voter){.id = id, .match = consensus_match_index(k, id)};
        }
    }
    return count;
}

/* The newest entry that a majority has without this replica; 0: there is no such majority. */
static uint64_t held_by_others(const struct core *c)
{
    struct voter voters[CONSENSUS_MEMBERS_MAX];
    const unsigned count = other_voters(c, voters);
    uint64_t newest = 0;

    for (unsigned i = 0; i < count; i++) {
        unsigned holders = 0;

        for (unsigned j = 0; j < count; j++) {
            if (voters[j].match >= voters[i].match) {
                holders++;
            }
        }
        if (holders > (count + 1) / 2 && voters[i].match > newest) {
            newest = voters[i].match;
        }
    }
    return newest;
}

static bool is_slow(struct core *c, uint64_t now_ms)
{
    if (!consensus_leads_for_sure(&c->consensus) || c->before_pause_ms != 0) {
        c->disklag = (struct disklag){.index = 0};
    }
    if (c->disklag.index == 0) {
        return false;
    }
    return disklag_turn(&c->disklag,
                        &(struct disklag_sight){.now_ms = now_ms,
                                                .stored = consensus_stored_index(&c->consensus),
                                                .others = held_by_others(c)});
}

enum members_space core_space_of(const struct core *c, uint64_t id)
{
    const uint8_t flags = core_condition_of(c, id);

    if ((flags & CORE_DISK_FULL) != 0) {
        return MEMBERS_DISK_FULL;
    }
    if ((flags & CORE_SHORT_OF_SPACE) != 0) {
        return MEMBERS_SHORT_OF_SPACE;
    }
    return MEMBERS_HAS_SPACE;
}

/* Returns the voter to offer the leadership to, or 0 if none would do better. libraft would choose
 * by sent entries, and so might choose one that is unreachable or short of space. */
static uint64_t choose_successor(const struct core *c, bool stalled, bool slow)
{
    const uint64_t best = members_best_successor(&c->members);
    const enum members_space ours = core_space_of(c, c->id);
    enum members_space theirs;

    if (best == 0 || stalled || c->is_leaving) {
        return best;
    }
    theirs = core_space_of(c, best);
    if (theirs > ours || (slow && theirs == ours)) {
        return best;
    }
    return 0;
}

/* The next leader may have the same trouble and hand leadership back, so the time between two
 * offers doubles. */
void core_space_turn(struct core *c)
{
    const uint64_t now_ms = c->env.now_ms(c->env.data);
    const bool stalled = is_stalled(c), slow = is_slow(c, now_ms);
    const bool may_lead = !stalled && !slow && !c->short_of_space && !c->is_leaving;
    uint64_t successor;

    if (may_lead || !consensus_leads_for_sure(&c->consensus) || now_ms < c->hand_over_ms) {
        return;
    }
    successor = choose_successor(c, stalled, slow);
    if (successor == 0) {
        return;
    }
    if (!c->short_of_space && now_ms - c->hand_over_ms > HAND_OVER_MAX_MS) {
        c->hand_over_wait_ms = HAND_OVER_MIN_MS; /* the last trouble was long ago */
    }
    c->hand_over_ms = now_ms + c->hand_over_wait_ms;
    if (c->hand_over_wait_ms < HAND_OVER_MAX_MS) {
        c->hand_over_wait_ms *= 2;
    }
    if (stalled || slow) {
        c->stats.offers_for_disk++;
    }
    /* A failed transfer is retried later. */
    (void)consensus_transfer(&c->consensus, successor);
}
