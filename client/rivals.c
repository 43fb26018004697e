#include "client/rivals.h"

#include <string.h>

#include "base/clock.h"
#include "client/callsign.h"

/* `gone_ms`: how long the rival has been without the name, at least. */
static bool has_ended(struct rival *v, struct callsign *c, uint64_t gone_ms, uint64_t *ret_mark)
{
    struct callsign_node_info node;
    struct callsign_answer a;
    const enum callsign_result result = callsign_node_get(c, v->node_id, &node, &a);

    *ret_mark = a.mark;
    if (result == CALLSIGN_DONE && node.state == CALLSIGN_STATE_DOWN) {
        return true;
    }
    if (result == CALLSIGN_DONE && node.state == CALLSIGN_STATE_UP) {
        v->ttl_ms = node.ttl_ms;
        return callsign_node_attribute(&node, RIVALS_ATTRIBUTE) == NULL && gone_ms >= v->ttl_ms;
    }
    return (result == CALLSIGN_DONE || result == CALLSIGN_NOT_FOUND) && gone_ms >= v->ttl_ms;
}

static void forget_rival(struct rivals *r, size_t i)
{
    r->count--;
    memmove(&r->at[i], &r->at[i + 1], (r->count - i) * sizeof(r->at[0]));
}

bool rivals_have_ended(struct rivals *r, struct callsign *c, uint64_t won_ms)
{
    const uint64_t gone_ms = clock_now_ms() - won_ms;
    uint64_t mark;

    for (size_t i = r->count; i > 0; i--) {
        if (has_ended(&r->at[i - 1], c, gone_ms, &mark)) {
            forget_rival(r, i - 1);
        }
    }
    return r->count == 0;
}

uint64_t rivals_note(struct rivals *r, struct callsign *c, uint64_t node_id)
{
    uint64_t mark;
    size_t i = 0;

    if (r->count == RIVALS_MAX) {
        (void)rivals_have_ended(r, c, clock_now_ms());
    }
    if (r->count == RIVALS_MAX) {
        forget_rival(r, 0);
    }
    while (i < r->count && r->at[i].node_id != node_id) {
        i++;
    }
    if (i == r->count) {
        r->at[r->count++] = (struct rival){.node_id = node_id};
    }
    if (has_ended(&r->at[i], c, 0, &mark)) {
        forget_rival(r, i);
    }
    return mark;
}
