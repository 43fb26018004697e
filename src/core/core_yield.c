#include "core/core_yield.h"

#include <sys/param.h>

#include "base/crc32c.h"
#include "core/core.h"
#include "core/core_internal.h"
#include "raft_fsm/commands/command.h"
#include "raft_fsm/registry/registry_sequence.h"

/* Interval between two checks of the time limits. */
enum { YIELD_SCAN_MS = 20 };

static struct overtaken_id identify_change(const struct command *change,
                                           const struct command *guard)
{
    struct overtaken_id id = {.token = guard->if_revision};

    id.name_crc = crc32c(0, guard->name, guard->name_len);
    if ((change->flags & COMMAND_KEYED) != 0) {
        id.key_crc = crc32c(0, change->key, change->key_len);
    }
    return id;
}

static void on_ordered(void *data, const struct command *change, const struct verdict *v)
{
    struct core *c = data;
    struct overtaken *o = &c->yield.overtaken;
    const bool is_refused = v->err == ERR_SEQUENCE_TOO_LOW;
    struct command op;
    size_t at = 0;

    if ((change->flags & COMMAND_KEYED) == 0) {
        return; /* its retry cannot be recognized */
    }
    if (!is_refused && o->count == 0) {
        return;
    }
    while (at < change->ops.len) {
        struct overtaken_id id;

        command_ops_next(&change->ops, &at, &op);
        if (registry_sequence_least(c->consensus.fsm.registry, &op) == 0) {
            continue;
        }
        id = identify_change(change, &op);
        if (is_refused) {
            overtaken_note_refusal(o, id, change->sequence, c->env.now_ms(c->env.data));
        } else if (overtaken_forget(o, id)) {
            c->yield.next_scan_ms = 0;
        }
    }
}

/* Whether the change would raise the number of a lock under which only others have priority. */
static bool must_yield(const struct core *c, const struct command *change)
{
    bool overtakes = false;
    struct command op;
    uint64_t now_ms;
    size_t at = 0;

    if (c->yield.overtaken.count == 0 || !command_is_ordered(change) || c->draining) {
        return false;
    }
    now_ms = c->env.now_ms(c->env.data);
    while (at < change->ops.len) {
        uint64_t least;

        command_ops_next(&change->ops, &at, &op);
        least = registry_sequence_least(c->consensus.fsm.registry, &op);
        if (least == 0) {
            continue;
        }
        switch (
            overtaken_find_priority(&c->yield.overtaken, identify_change(change, &op), now_ms)) {
        case OVERTAKEN_NONE:
            break;
        case OVERTAKEN_OWN:
            return false;
        case OVERTAKEN_OTHER:
            overtakes |= change->sequence > least;
            break;
        }
    }
    return overtakes;
}

void core_yield_init(struct core *c)
{
    list_init(&c->yield.waiting);
    c->consensus.fsm.ordered = on_ordered;
    c->consensus.fsm.ordered_data = c;
}

void core_yield_propose(struct core *c, struct service_request *r)
{
    uint64_t now_ms;

    if (!must_yield(c, &r->command)) {
        core_propose(c, r);
        return;
    }
    now_ms = c->env.now_ms(c->env.data);
    r->wait_end_ms = MIN(now_ms + CORE_YIELD_MS_MAX, (now_ms + r->deadline_ms) / 2);
    r->proposal.place = PROPOSAL_PARKED;
    list_push_back(&c->yield.waiting, &r->proposal.link);
}

void core_yield_turn(struct core *c)
{
    struct core_yield *y = &c->yield;
    const uint64_t now_ms = c->env.now_ms(c->env.data);
    struct list unchecked;

    if (now_ms < y->next_scan_ms) {
        return;
    }
    y->next_scan_ms = now_ms + YIELD_SCAN_MS;
    overtaken_expire(&y->overtaken, now_ms);
    list_init(&unchecked);
    list_splice_back(&unchecked, &y->waiting);
    while (!list_empty(&unchecked)) {
        struct list *link = list_pop_front(&unchecked);
        struct service_request *r = LIST_ENTRY(link, struct service_request, proposal.link);

        if (now_ms < r->wait_end_ms && must_yield(c, &r->command)) {
            list_push_back(&y->waiting, link);
        } else {
            core_propose(c, r);
        }
    }
}
