#include "consensus/raftio_election.h"

#include <sys/param.h>

#include "consensus/raftio.h"

enum {
    /* Time for an election before the next voter tries, in heartbeats (libraft's ticks). */
    TURN_HEARTBEATS = 3,
    /* An early election requires that the leader's messages have arrived on time for this many
     * election timeouts. The first value applies after the leader's election, and the second after
     * a late message. */
    REGULAR_WHEN_NEW = 10,
    REGULAR_AFTER_DELAY = 150,
};

/* Number of voters that may start an election before this one when `id` is gone. The order is a
 * ring by id that starts after `id`. */
static unsigned voters_before(const struct raft *r, uint64_t id)
{
    unsigned n = 0;

    for (unsigned i = 0; i < r->configuration.n; i++) {
        uint64_t other = r->configuration.servers[i].id;

        if (r->configuration.servers[i].role == RAFT_VOTER && other != id &&
            other - id < r->id - id) {
            n++;
        }
    }
    return n;
}

/* Forgets the leader. The first voter starts its pre-vote after `wait_ms`. */
static void give_up_leader(struct raft *r, raft_time now_ms, raft_time wait_ms)
{
    const raft_time timeout_ms = r->follower_state.randomized_election_timeout;

    wait_ms += (raft_time)voters_before(r, r->follower_state.current_leader.id) * TURN_HEARTBEATS *
               r->heartbeat_timeout;
    r->follower_state.current_leader.id = 0;
    if (wait_ms < timeout_ms && now_ms >= timeout_ms) {
        r->election_timer_start = now_ms - timeout_ms + wait_ms;
    }
}

void raftio_election_link_lost(struct raftio *x, uint64_t id)
{
    if (x->raft->state == RAFT_FOLLOWER && x->raft->follower_state.current_leader.id == id) {
        give_up_leader(x->raft, x->disk->time(x->disk), 0);
    }
}

static void suspend_early_elections(struct raftio *x, raft_time now_ms, unsigned election_timeouts)
{
    const raft_time until_ms = now_ms + (raft_time)election_timeouts * x->raft->election_timeout;

    x->regular_from_ms = MAX(until_ms, x->regular_from_ms);
}

void raftio_election_heard(struct raftio *x, raft_time now_ms)
{
    const struct raft *r = x->raft;
    /* libraft skips a tick if it has sent something since the last one. */
    const raft_time regular_ms = 2 * (raft_time)r->heartbeat_timeout + r->election_timeout / 8;

    if (x->heard_term != r->current_term) {
        x->heard_term = r->current_term;
        suspend_early_elections(x, now_ms, REGULAR_WHEN_NEW);
    } else if (now_ms - x->guard.leader_heard_ms > regular_ms) {
        suspend_early_elections(x, now_ms, REGULAR_AFTER_DELAY);
    }
    x->guard.leader_heard_ms = now_ms;
}

void raftio_election_paused(struct raftio *x, raft_time now_ms)
{
    suspend_early_elections(x, now_ms, REGULAR_AFTER_DELAY);
}

void raftio_election_tick(struct raftio *x, raft_time now_ms)
{
    struct raft *r = x->raft;
    const raft_time heard_ms = x->guard.leader_heard_ms;

    if (r->state == RAFT_FOLLOWER && r->follower_state.current_leader.id != 0 &&
        heard_ms >= x->regular_from_ms && now_ms - heard_ms >= r->election_timeout) {
        /* Wait one tick, so that the other followers also notice the leader's silence. */
        give_up_leader(r, now_ms, r->heartbeat_timeout);
    }
}

void raftio_election_founded(struct raftio *x)
{
    struct raft *r = x->raft;
    const raft_time now_ms = x->disk->time(x->disk);

    if (r->state == RAFT_FOLLOWER && now_ms >= r->election_timeout &&
        now_ms - r->election_timeout < r->election_timer_start) {
        r->election_timer_start = now_ms - r->election_timeout;
    }
}
