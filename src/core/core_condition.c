#include "core/core_condition.h"

#include <sys/param.h>

#include "core/core.h"

enum { TURN_MAX_MS = 1000 }; /* the rest of a longer gap between two iterations is a pause */

bool core_condition_cannot_commit(const struct core *c)
{
    return c->seen_leader != 0 && c->condition.blocked_ms >= CORE_BLOCKED_MS;
}

static uint8_t own_condition(const struct core *c)
{
    uint8_t flags = 0;

    if (c->short_of_space) {
        flags |= CORE_SHORT_OF_SPACE;
    }
    if (c->condition.is_disk_full) {
        flags |= CORE_DISK_FULL;
    }
    if (core_condition_cannot_commit(c)) {
        flags |= CORE_CANNOT_COMMIT;
    }
    if (c->condition.unstored_ms >= CORE_HANG_MS) {
        flags |= CORE_DISK_HANGS;
    }
    return flags;
}

uint8_t core_condition_of(const struct core *c, uint64_t id)
{
    if (id == c->id) {
        return own_condition(c);
    }
    for (unsigned i = 0; i < CONSENSUS_MEMBERS_MAX; i++) {
        if (c->condition.reports[i].id == id) {
            return c->condition.reports[i].flags;
        }
    }
    return 0;
}

void core_condition_note(struct core *c, uint64_t id, uint8_t flags)
{
    struct core_condition_report *chosen = NULL;

    for (unsigned i = 0; i < CONSENSUS_MEMBERS_MAX; i++) {
        struct core_condition_report *report = &c->condition.reports[i];

        if (report->id == id) {
            chosen = report;
            break;
        }
        if (report->flags == 0 || !core_knows(c, report->id)) {
            chosen = report;
        }
    }
    if (chosen != NULL) {
        *chosen = (struct core_condition_report){.id = id, .flags = flags};
    }
}

void core_condition_note_lost(struct core *c, uint64_t id)
{
    core_condition_note(c, id, core_condition_of(c, id) & (CORE_SHORT_OF_SPACE | CORE_DISK_FULL));
}

static void watch_own_disk(struct core *c, uint64_t elapsed_ms)
{
    struct core_condition *k = &c->condition;
    const uint64_t stored_index = consensus_stored_index(&c->consensus);

    if (stored_index == k->stored_index && stored_index < consensus_last_index(&c->consensus)) {
        k->unstored_ms += elapsed_ms;
    } else {
        k->unstored_ms = 0;
    }
    k->stored_index = stored_index;
}

/* The time adds up over several leaders, because those whose disks fail pass the leadership on. */
void core_condition_turn(struct core *c)
{
    struct core_condition *k = &c->condition;
    const uint64_t now_ms = c->env.now_ms(c->env.data);
    const uint64_t elapsed_ms = MIN(now_ms - k->turn_ms, TURN_MAX_MS);
    const uint64_t commit_index = consensus_commit_index(&c->consensus);
    const bool has_committed = commit_index != k->commit_index;
    const bool leads = c->seen_leader == c->id;
    const bool entries_wait = leads && consensus_last_index(&c->consensus) > commit_index;
    const uint8_t leader_flags = core_condition_of(c, c->seen_leader);

    k->turn_ms = now_ms;
    k->commit_index = commit_index;
    watch_own_disk(c, elapsed_ms);
    if (c->seen_leader == 0) {
        return;
    }
    if (!leads && (leader_flags & CORE_CANNOT_COMMIT) != 0) {
        k->blocked_ms = CORE_BLOCKED_MS;
    } else if ((leader_flags & CORE_SHORT_OF_SPACE) != 0 || (entries_wait && !has_committed)) {
        k->blocked_ms += elapsed_ms;
    } else {
        k->blocked_ms = 0;
    }
}
