#include "raft_fsm/registry/registry_majority.h"

#include <string.h>

#include "base/buf.h"
#include "base/check.h"
#include "raft_fsm/commands/verdict.h"
#include "raft_fsm/locks/drains.h"

enum { NAMED_HOSTS_MAX = 4 }; /* in a refusal; part of the format */

struct voter_tally {
    struct verdict_majority majority;
    unsigned on_host; /* voters that are known to be on the host */
    unsigned unknown; /* voters that may be there */
    struct singleton_text drained[NAMED_HOSTS_MAX];
    unsigned drained_count;
};

static void note_drained_host(struct voter_tally *t, struct singleton_text host)
{
    for (unsigned i = 0; i < t->drained_count; i++) {
        if (singleton_text_equals(t->drained[i], host)) {
            return;
        }
    }
    if (t->drained_count < NAMED_HOSTS_MAX) {
        t->drained[t->drained_count++] = host;
    }
}

static void tally_voter(struct voter_tally *t, const struct drains *drains,
                        struct singleton_text host, const struct drain_voter *voter)
{
    const bool is_known = voter->host.len > 0;

    t->majority.voters++;
    if (!is_known) {
        t->unknown++;
    }
    if (singleton_text_equals(voter->host, host)) {
        t->on_host++;
    } else if (drains_have_host(drains, voter->host)) {
        note_drained_host(t, voter->host);
    } else if (is_known && voter->state == DRAIN_VOTER_READY) {
        t->majority.remaining++;
    } else if (t->majority.unfit_id == 0) {
        t->majority.unfit_id = voter->id;
        t->majority.unfit_state = (uint8_t)voter->state;
    }
}

/* Returns NULL if there are none. */
static struct verdict_name *list_drained_hosts(const struct voter_tally *t)
{
    char list[NAMED_HOSTS_MAX * (SINGLETON_HOST_MAX + 2)];
    size_t len = 0;

    if (t->drained_count == 0) {
        return NULL;
    }
    for (unsigned i = 0; i < t->drained_count; i++) {
        if (i > 0) {
            list[len++] = ',';
            list[len++] = ' ';
        }
        memcpy(list + len, t->drained[i].at, t->drained[i].len);
        len += t->drained[i].len;
    }
    return verdict_name_new(0, list, len);
}

void registry_majority_judge(const struct drains *drains, const struct command_drain *wish,
                             struct verdict *v)
{
    struct voter_tally t = {.on_host = 0};
    struct drain_voter voter = {.id = 0};
    struct cursor in;
    unsigned needed;

    cursor_init(&in, wish->voters.bytes, wish->voters.len);
    while (cursor_left(&in) > 0) {
        command_drain_code_voter(codec_reader(&in), &voter);
        CHECK(!in.bad);
        tally_voter(&t, drains, wish->key.host, &voter);
    }
    needed = t.majority.voters / 2U + 1;
    if (t.majority.remaining >= needed || t.on_host + t.unknown == 0) {
        v->majority.outcome = VERDICT_MAJORITY_KEPT;
    } else if (t.on_host == t.majority.voters) {
        v->majority.outcome = VERDICT_MAJORITY_IMPOSSIBLE;
    } else {
        v->err = ERR_MAJORITY_AT_RISK;
        v->majority = t.majority;
        v->majority.outcome = VERDICT_MAJORITY_AT_RISK;
        v->name = list_drained_hosts(&t);
    }
}
