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

void overtaken_note_refusal(struct overtaken *o, struct overtaken_id id, uint64_t sequence,
                            uint64_t now_ms)
{
    struct overtaken_change *change = find_change(o, id);

    if (change == NULL) {
        if (o->count < OVERTAKEN_MAX) {
            o->changes[o->count++] = (struct overtaken_change){
                .id = id, .sequence = sequence, .first_ms = now_ms, .last_ms = now_ms};
        }
        return;
    }
    if (sequence <= change->sequence) {
        return; /* another copy of an earlier attempt */
    }
    if (now_ms - change->first_ms >= OVERTAKEN_STARVING_MS) {
        const uint64_t round_trip_ms = now_ms - change->last_ms;
        const uint64_t wait_ms = 2 * round_trip_ms + OVERTAKEN_SLACK_MS;

        change->priority_end_ms = now_ms + MIN(wait_ms, OVERTAKEN_MEMORY_MS);
    }
    change->sequence = sequence;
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
