/*
 * When the leader tells the followers of a commit.
 *
 * libraft sends the commit index only with entries and heartbeats. Until then, a follower cannot
 * serve the streams, long polls and reads that wait for the change. So the leader sends it
 * immediately, unless the next entry is about to carry it. It expects that while clients write
 * concurrently, or if the last entry closely followed the commit before it.
 */
#include "core/core.h"
#include "core/core_internal.h"

/* How long a commit waits for the next entry. The clock counts whole milliseconds, so the real
 * times are up to 1 ms shorter. */
enum {
    SERIES_PATIENCE_MS = 2,
    CROWD_PATIENCE_MS = 8, /* busy clients need longer for their next requests */
};
/* This many writes in flight show a crowd of writers, which is then assumed for a while. */
enum { CROWD_COMMANDS = 8, CROWD_LASTS_MS = 20 };

void core_commits_push(struct core *c)
{
    c->commits.is_unsent = false;
    if (!consensus_leads_for_sure(&c->consensus)) {
        return;
    }
    for (unsigned i = 0; i < consensus_members(&c->consensus); i++) {
        int role;
        const uint64_t id = consensus_member(&c->consensus, i, &role);

        if (id != c->id) {
            raftio_push_commit(&c->consensus.raftio, id);
        }
    }
}

void core_commits_observe(struct core *c)
{
    struct core_commits *k = &c->commits;
    const uint64_t index = consensus_commit_index(&c->consensus);

    if (index == k->seen_index) {
        return;
    }
    k->seen_index = index;
    if (!k->is_unsent && consensus_leads(&c->consensus)) {
        k->is_unsent = true;
        k->committed_ms = c->env.now_ms(c->env.data);
    }
}

static uint64_t commit_age_ms(const struct core *c)
{
    return c->env.now_ms(c->env.data) - c->commits.committed_ms;
}

void core_commits_note_entry(struct core *c)
{
    struct core_commits *k = &c->commits;
    const uint64_t now_ms = c->env.now_ms(c->env.data);

    k->is_unsent = false;
    if (c->consensus.pipeline.commands >= CROWD_COMMANDS) {
        k->crowd_until_ms = now_ms + CROWD_LASTS_MS;
    }
    if (now_ms < k->crowd_until_ms) {
        k->patience_ms = CROWD_PATIENCE_MS;
    } else if (commit_age_ms(c) < SERIES_PATIENCE_MS) {
        k->patience_ms = SERIES_PATIENCE_MS;
    } else {
        k->patience_ms = 0;
    }
}

bool core_commits_turn(struct core *c)
{
    if (!c->commits.is_unsent) {
        return false;
    }
    if (commit_age_ms(c) < c->commits.patience_ms) {
        return true;
    }
    core_commits_push(c);
    return false;
}
