/*
 * Commands of the leader for which no request waits, such as the end of a claim.
 */
#include <stdlib.h>

#include "base/mem.h"
#include "core/core.h"
#include "core/core_internal.h"
#include "raft_fsm/commands/command.h"

struct decree {
    struct proposal proposal; /* must be the first member */
    struct command command;
};

static void on_done(struct proposal *p, enum err err, const struct verdict *v)
{
    (void)err;
    (void)v;
    free(p);
}

bool core_decree(struct core *c, const struct command *command)
{
    struct decree *d = mem_zalloc(1, sizeof *d);

    d->command = *command;
    d->proposal.command = &d->command;
    d->proposal.done = on_done;
    /* Another leader decides by its own clock, so the command must not be sent to it. */
    d->proposal.forwarded = true;
    list_init(&d->proposal.link);
    d->proposal.place = PROPOSAL_CONSENSUS;
    if (consensus_propose(&c->consensus, &d->proposal) != ERR_OK) {
        free(d);
        return false;
    }
    return true;
}
