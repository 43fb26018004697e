#include "client/c/net/members/tour.h"

#include <sys/param.h>

#include "base/clock.h"
#include "client/c/net/members/scouts.h"

/* Callers may be waiting for a socket, so they poll for the results of scouts. The interval is a
 * part of the time that these have taken so far. */
enum { WAIT_PARTS = 2, WAIT_MIN_MS = 1, WAIT_MAX_MS = 50 };

static uint32_t bit_of(size_t index)
{
    return UINT32_C(1) << index;
}

void tour_visit(struct tour *t, size_t index)
{
    t->visited |= bit_of(index);
}

bool tour_has_visited(const struct tour *t, size_t index)
{
    return (t->visited & bit_of(index)) != 0;
}

void tour_trust(struct tour *t, size_t index)
{
    t->trusted |= bit_of(index);
}

static bool is_due(const struct tour *t, size_t index)
{
    const bool is_trusted = (t->trusted & bit_of(index)) != 0;

    return !tour_has_visited(t, index) && (is_trusted || t->set->at[index].kind == ENDPOINT_GIVEN);
}

static bool needs_scout(const struct tour *t, size_t index)
{
    return !tour_has_visited(t, index) && !is_due(t, index);
}

static bool is_reached(const struct endpoint *e)
{
    const uint64_t reached_ms = atomic_load(&e->reached_ms);

    return reached_ms != 0 && clock_now_ms() < reached_ms + SCOUTS_VALID_MS;
}

static size_t find_due(const struct tour *t)
{
    const size_t given = t->set->learning.given_count;

    if (is_due(t, t->first)) {
        return t->first;
    }
    for (size_t i = 0; i < t->set->count; i++) {
        const size_t index = i < given ? (t->first + i * t->step) % given : i;

        if (is_due(t, index)) {
            return index;
        }
    }
    return ENDPOINTS_NONE;
}

static size_t find_reached(const struct tour *t, enum endpoint_kind kind)
{
    for (size_t i = 0; i < t->set->count; i++) {
        if (t->set->at[i].kind == kind && needs_scout(t, i) && is_reached(&t->set->at[i])) {
            return i;
        }
    }
    return ENDPOINTS_NONE;
}

static bool has_head_start(const struct tour *t, enum endpoint_kind kind)
{
    for (size_t i = 0; i < t->set->count; i++) {
        const uint64_t scouted_ms = atomic_load(&t->set->at[i].scouted_ms);
        const bool is_early = scouted_ms != 0 && clock_now_ms() < scouted_ms + t->patience_ms;

        if (t->set->at[i].kind == kind && needs_scout(t, i) && is_early) {
            return true;
        }
    }
    return false;
}

static void send_scouts(struct tour *t)
{
    t->scouted_ms = clock_now_ms();
    for (size_t i = 0; i < t->set->count; i++) {
        if (needs_scout(t, i) && !is_reached(&t->set->at[i])) {
            scouts_send(t->scouts, t->set, i);
        }
    }
}

size_t tour_next(struct tour *t)
{
    size_t index = find_due(t);
    bool must_wait;

    if (index != ENDPOINTS_NONE) {
        return index;
    }
    if (t->scouted_ms == 0 && find_reached(t, ENDPOINT_LEARNED) == ENDPOINTS_NONE) {
        send_scouts(t);
    }
    /* In this order, a scout that succeeds meanwhile is not missed. */
    must_wait = has_head_start(t, ENDPOINT_LEARNED);
    index = find_reached(t, ENDPOINT_LEARNED);
    if (index != ENDPOINTS_NONE || must_wait) {
        return index;
    }
    return find_reached(t, ENDPOINT_FORMER);
}

size_t tour_left_after(const struct tour *t, size_t index)
{
    size_t left = 0;

    for (size_t i = 0; i < t->set->learning.given_count; i++) {
        if (i != index && is_due(t, i)) {
            left++;
        }
    }
    return left;
}

void tour_renew(struct tour *t)
{
    t->scouted_ms = 0;
}

uint64_t tour_wait_ms(const struct tour *t)
{
    const uint64_t part_ms = (clock_now_ms() - t->scouted_ms) / WAIT_PARTS;

    for (size_t i = 0; i < t->set->count; i++) {
        const struct endpoint *e = &t->set->at[i];
        const bool is_open = t->scouted_ms == 0 || atomic_load(&e->scouted_ms) != 0;

        if (needs_scout(t, i) && (is_open || is_reached(e))) {
            return MIN(WAIT_MIN_MS + part_ms, WAIT_MAX_MS);
        }
    }
    return 0;
}

void tour_explain(const struct tour *t, char *why)
{
    for (size_t i = 0; t->scouted_ms != 0 && i < t->set->count; i++) {
        if (needs_scout(t, i)) {
            scouts_explain(t->scouts, &t->set->at[i], why);
        }
    }
}
