#include "consensus/pipeline.h"

#include "base/check.h"
#include "raft_fsm/commands/command.h"

enum {
    US_PER_MS = 1000,
    /* If the average commit is faster than this, only one entry is in flight at a time. */
    SLOW_US = 2500,
    /* A commit changes the average by 1/WEIGHT of the difference. */
    WEIGHT = 4,
    /* An entry is overdue after this many average commits. */
    OVERDUE_COMMITS = 2,
    /* Upper bound for an entry's header with a history mark, and also for the length field and
     * padding of a command. */
    OVERHEAD_BYTES = 256,
};

static const struct pipeline_entry *newest(const struct pipeline *w)
{
    return &w->entries[(w->first + w->count - 1) % PIPELINE_ENTRIES_MAX];
}

static uint64_t age_us(const struct pipeline_entry *e, uint64_t now_ms)
{
    if (now_ms <= e->submitted_ms) {
        return 0;
    }
    return (now_ms - e->submitted_ms) * US_PER_MS;
}

enum pipeline_state pipeline_state(const struct pipeline *w, uint64_t now_ms)
{
    if (w->count == 0) {
        return PIPELINE_OPEN;
    }
    /* An open pipeline has room for any command, and for a mark before it. */
    if (w->count == PIPELINE_ENTRIES_MAX || w->commit_us < SLOW_US ||
        w->tickets >= PIPELINE_TICKETS_MAX ||
        !pipeline_fits(w, 2, COMMAND_ENCODED_MAX + OVERHEAD_BYTES) ||
        age_us(&w->entries[w->first], now_ms) > OVERDUE_COMMITS * w->commit_us) {
        return PIPELINE_CLOSED;
    }
    /* The entries are spread over the time of a commit. */
    if (age_us(newest(w), now_ms) * PIPELINE_ENTRIES_MAX < w->commit_us) {
        return PIPELINE_SOON;
    }
    return PIPELINE_OPEN;
}

bool pipeline_fits(const struct pipeline *w, unsigned commands, size_t bytes)
{
    return w->commands + commands <= COMMAND_BATCH_COUNT_MAX &&
           w->bytes + bytes + OVERHEAD_BYTES <= COMMAND_BATCH_BYTES_MAX;
}

unsigned pipeline_next(const struct pipeline *w)
{
    CHECK(w->count < PIPELINE_ENTRIES_MAX);
    return (w->first + w->count) % PIPELINE_ENTRIES_MAX;
}

void pipeline_add(struct pipeline *w, const struct pipeline_entry *e)
{
    w->entries[pipeline_next(w)] = *e;
    w->count++;
    w->commands += e->commands;
    w->bytes += e->bytes;
    w->tickets += e->tickets;
}

void pipeline_remove(struct pipeline *w, bool applied, uint64_t now_ms)
{
    const struct pipeline_entry *e = &w->entries[w->first];

    CHECK(w->count > 0);
    if (applied) {
        w->commit_us = (w->commit_us * (WEIGHT - 1) + age_us(e, now_ms)) / WEIGHT;
    }
    w->commands -= e->commands;
    w->bytes -= e->bytes;
    w->tickets -= e->tickets;
    w->count--;
    /* With one entry at a time, the same place is used again, and its memory stays in the cache. */
    if (w->count == 0) {
        w->first = 0;
    } else {
        w->first = (w->first + 1) % PIPELINE_ENTRIES_MAX;
    }
}
