#include "consensus/window.h"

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

static const struct window_entry *newest(const struct window *w)
{
    return &w->entries[(w->first + w->count - 1) % WINDOW_ENTRIES_MAX];
}

static uint64_t age_us(const struct window_entry *e, uint64_t now_ms)
{
    if (now_ms <= e->submitted_ms) {
        return 0;
    }
    return (now_ms - e->submitted_ms) * US_PER_MS;
}

enum window_state window_state(const struct window *w, uint64_t now_ms)
{
    if (w->count == 0) {
        return WINDOW_OPEN;
    }
    /* An open window has room for any command, and for a mark before it. */
    if (w->count == WINDOW_ENTRIES_MAX || w->commit_us < SLOW_US ||
        w->tickets >= WINDOW_TICKETS_MAX ||
        !window_fits(w, 2, COMMAND_ENCODED_MAX + OVERHEAD_BYTES) ||
        age_us(&w->entries[w->first], now_ms) > OVERDUE_COMMITS * w->commit_us) {
        return WINDOW_CLOSED;
    }
    /* The entries are spread over the time of a commit. */
    if (age_us(newest(w), now_ms) * WINDOW_ENTRIES_MAX < w->commit_us) {
        return WINDOW_SOON;
    }
    return WINDOW_OPEN;
}

bool window_fits(const struct window *w, unsigned commands, size_t bytes)
{
    return w->commands + commands <= COMMAND_BATCH_COUNT_MAX &&
           w->bytes + bytes + OVERHEAD_BYTES <= COMMAND_BATCH_BYTES_MAX;
}

unsigned window_next(const struct window *w)
{
    CHECK(w->count < WINDOW_ENTRIES_MAX);
    return (w->first + w->count) % WINDOW_ENTRIES_MAX;
}

void window_add(struct window *w, const struct window_entry *e)
{
    w->entries[window_next(w)] = *e;
    w->count++;
    w->commands += e->commands;
    w->bytes += e->bytes;
    w->tickets += e->tickets;
}

void window_remove(struct window *w, bool applied, uint64_t now_ms)
{
    const struct window_entry *e = &w->entries[w->first];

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
        w->first = (w->first + 1) % WINDOW_ENTRIES_MAX;
    }
}
