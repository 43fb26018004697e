#include "consensus/consensus_stats.h"

#include <time.h>

#include "consensus/consensus.h"

uint64_t consensus_stats_now_ns(void)
{
    struct timespec t;

    clock_gettime(CLOCK_MONOTONIC, &t);
    return (uint64_t)t.tv_sec * 1000000000 + (uint64_t)t.tv_nsec;
}

/* Measures the state machine's apply function, as the state machine has no clock. */
static int apply(struct raft_fsm *raft_fsm, const struct raft_buffer *buffer, void **ret_result)
{
    struct consensus *c = LIST_ENTRY(raft_fsm, struct consensus, timed_fsm);
    uint64_t began_ns = consensus_stats_now_ns();
    int rv = c->fsm.raft_fsm.apply(&c->fsm.raft_fsm, buffer, ret_result);

    c->raftio.log_bound.applied_bytes += buffer->len;
    histogram_add(&c->stats.apply, consensus_stats_now_ns() - began_ns);
    if (c->progress != NULL) {
        c->progress(c->data);
    }
    return rv;
}

void consensus_stats_init(struct consensus *c)
{
    c->timed_fsm = c->fsm.raft_fsm;
    c->timed_fsm.apply = apply;
}

/* libraft does not report its snapshots, so this function polls. A snapshot lasts many loop
 * iterations, because the thread pool serialises and writes it. */
void consensus_stats_observe(struct consensus *c)
{
    bool busy = c->raft.snapshot.pending.term != 0;

    if (busy && c->stats.snapshot_began_ns == 0) {
        c->stats.snapshot_began_ns = consensus_stats_now_ns();
    } else if (!busy && c->stats.snapshot_began_ns != 0) {
        histogram_add(&c->stats.snapshots, consensus_stats_now_ns() - c->stats.snapshot_began_ns);
        c->stats.snapshot_began_ns = 0;
    }
}
