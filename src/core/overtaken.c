#include "core/overtaken.h"

#include <stddef.h>
#include <sys/param.h>

static bool has_same_lock(struct overtaken_id a, struct overtaken_id b)
{
    return a.token == b.token && a.name_crc == b.name_crc;
}

static struct overtaken_change *find_change(struct overtaken *o, struct overtaken_id id)
{
    for (unsigned i = 0; i < o->count; i++) {
        struct overtaken_change *change = &o->changes[i];

        if (has_same_lock(change->id, id) && change->id.key_crc == id.key_crc) {
            return change;
        }
    }
    return NULL;
}

static void remove_change(struct overtaken *o, struct overtaken_change *change)
{
    o->count--;
    *change = o->changes[o->count];
}

/* Returns the position of a change in the window around `middle`; outside: OVERTAKEN_WINDOW. */
static unsigned find_position(const struct overtaken_change *change,
                              const struct overtaken_change *middle)
{
    const uint64_t position = change->sequence - middle->sequence + OVERTAKEN_WINDOW / 2;

    if (position >= OVERTAKEN_WINDOW || !has_same_lock(change->id, middle->id)) {
        return OVERTAKEN_WINDOW;
    }
    return (unsigned)position;
}

static unsigned count_numbers_around(const struct overtaken *o,
                                     const struct overtaken_change *middle)
{
    bool is_counted[OVERTAKEN_WINDOW] = {false};
    unsigned count = 0;

    for (unsigned i = 0; i < o->count; i++) {
        const unsigned position = find_position(&o->changes[i], middle);

        if (position < OVERTAKEN_WINDOW && !is_counted[position]) {
            is_counted[position] = true;
            count++;
        }
    }
    return count;
}

static void mark_crowd(struct overtaken *o, const struct overtaken_change *middle)
{
    if (count_numbers_around(o, middle) < OVERTAKEN_CROWD) {
        return;
    }
    for (unsigned i = 0; i < o->count; i++) {
        if (find_position(&o->changes[i], middle) < OVERTAKEN_WINDOW) {
            o->changes[i].is_in_crowd = true;
        }
    }
}

void overtaken_note_refusal(struct overtaken *o, struct overtaken_id id, uint64_t sequence,
                            uint64_t now_ms)
{
    struct overtaken_change *change = find_change(o, id);

    if (change == NULL) {
        if (o->count < OVERTAKEN_MAX) {
            o->changes[o->count++] = (struct overtaken_change){
                .id = id, .sequence = sequence, .first_ms = now_ms, .last_ms = now_ms};
            mark_crowd(o, &o->changes[o->count - 1]);
        }
        return;
    }
    if (sequence <= change->sequence) {
        return; /* another copy of an earlier attempt */
    }
    change->sequence = sequence;
    mark_crowd(o, change);
    if (now_ms - change->first_ms >= OVERTAKEN_STARVING_MS && !change->is_in_crowd) {
        const uint64_t round_trip_ms = now_ms - change->last_ms;
        const uint64_t wait_ms = 2 * round_trip_ms + OVERTAKEN_SLACK_MS;

        change->priority_end_ms = now_ms + MIN(wait_ms, OVERTAKEN_MEMORY_MS);
    }
    change->last_ms = now_ms;
}

bool overtaken_forget(struct overtaken *o, struct overtaken_id id)
{
    struct overtaken_change *change = find_change(o, id);
    bool had_priority;

    if (change == NULL) {
        return false;
    }
    had_priority = change->priority_end_ms != 0;
    remove_change(o, change);
    return had_priority;
}

void overtaken_expire(struct overtaken *o, uint64_t now_ms)
{
    for (unsigned i = o->count; i > 0; i--) {
        struct overtaken_change *change = &o->changes[i - 1];

        if (now_ms - change->last_ms >= OVERTAKEN_MEMORY_MS) {
            remove_change(o, change);
        }
    }
}

enum overtaken_priority overtaken_find_priority(const struct overtaken *o, struct overtaken_id id,
                                                uint64_t now_ms)
{
    enum overtaken_priority found = OVERTAKEN_NONE;

    for (unsigned i = 0; i < o->count; i++) {
        const struct overtaken_change *change = &o->changes[i];

        if (now_ms >= change->priority_end_ms || !has_same_lock(change->id, id)) {
            continue;
        }
        if (change->id.key_crc == id.key_crc) {
            return OVERTAKEN_OWN;
        }
        found = OVERTAKEN_OTHER;
    }
    return found;
}
