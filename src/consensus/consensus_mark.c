#include "consensus/consensus_mark.h"

#include <sys/param.h>

#include "consensus/consensus.h"
#include "raft_fsm/commands/command.h"
#include "raft_fsm/table/siphash.h"

/* Returns a different history mark for each replica, process start and term. */
static uint64_t derive_mark(const struct consensus *c)
{
    const uint64_t words[] = {c->config.id, c->life, c->raft.current_term};
    static const uint8_t key[16] = "callsign marks";
    uint64_t mark = siphash_1_3(key, words, sizeof words / sizeof words[0], "", 0);

    return MAX(mark, 1);
}

bool consensus_mark_due(struct consensus *c, const struct command *next, struct command *ret_mark)
{
    const uint64_t term = c->raft.current_term;

    if (command_originates(next->op) && next->op != COMMAND_RAISE) {
        return false;
    }
    if (c->marked_term == term) {
        return false;
    }
    c->marked_term = term;
    *ret_mark = (struct command){.op = COMMAND_MARK, .origin.mark = derive_mark(c)};
    return true;
}
