#include "client/c/net/numbering.h"

#include <inttypes.h>
#include <stdio.h>
#include <sys/param.h>

#include "client/c/net/jitter.h"
#include "client/c/text.h"

/* Each "write_superseded" puts the new numbers of a call this much further ahead of those of new
 * calls. Otherwise a series of calls that are abandoned quickly could pass a slow one again and
 * again. */
enum { LEAD_STEP = 1 << 20 };

void numbering_init(struct numbering *n)
{
    uint64_t id = 0;

    while (id == 0) {
        jitter_fill(&id, sizeof(id));
    }
    *n = (struct numbering){.last = 0};
    list_init(&n->running);
    (void)snprintf(n->id, sizeof(n->id), "%016" PRIx64, id);
    (void)pthread_mutex_init(&n->lock, NULL);
}

void numbering_fini(struct numbering *n)
{
    (void)pthread_mutex_destroy(&n->lock);
}

/* Gives a call that is in no list the next number. With the lock held. */
static void assign_number(struct numbering *n, struct numbering_call *call)
{
    n->last = MAX(n->last + 1, n->wanted);
    call->base = n->last;
    call->number = call->base + call->lead;
    if (call->has_key) {
        list_push_back(&n->running, &call->link);
    }
}

/* Raises the floor as far as it passes no running call. With the lock held. */
static void advance_floor(struct numbering *n)
{
    uint64_t limit = n->wanted;

    if (!list_empty(&n->running)) {
        const struct numbering_call *oldest =
            LIST_ENTRY(n->running.next, struct numbering_call, link);

        limit = MIN(limit, oldest->base);
    }
    n->floor = MAX(n->floor, limit);
}

void numbering_begin(struct numbering *n, bool has_key, struct numbering_call *ret_call)
{
    *ret_call = (struct numbering_call){.numbering = n, .has_key = has_key};
    list_init(&ret_call->link);
    (void)pthread_mutex_lock(&n->lock);
    assign_number(n, ret_call);
    (void)pthread_mutex_unlock(&n->lock);
}

void numbering_put_header(struct numbering_call *call, struct text_buf *out)
{
    struct numbering *n = call->numbering;
    uint64_t number, floor;

    (void)pthread_mutex_lock(&n->lock);
    advance_floor(n);
    if (call->number < n->floor) {
        list_remove(&call->link);
        assign_number(n, call);
    }
    number = call->number;
    floor = n->floor;
    (void)pthread_mutex_unlock(&n->lock);

    text_put_string(out, "Callsign-Writer: ");
    text_put_string(out, n->id);
    text_put_string(out, " ");
    text_put_u64(out, number);
    text_put_string(out, " ");
    text_put_u64(out, floor);
    text_put_string(out, "\r\n");
}

void numbering_note_superseded(struct numbering_call *call)
{
    (void)pthread_mutex_lock(&call->numbering->lock);
    call->lead += LEAD_STEP;
    (void)pthread_mutex_unlock(&call->numbering->lock);
}

uint64_t numbering_current(const struct numbering_call *call)
{
    uint64_t number;

    (void)pthread_mutex_lock(&call->numbering->lock);
    number = call->number;
    (void)pthread_mutex_unlock(&call->numbering->lock);
    return number;
}

bool numbering_has_passed(struct numbering *n, uint64_t number)
{
    bool has_passed;

    (void)pthread_mutex_lock(&n->lock);
    has_passed = n->floor > number;
    (void)pthread_mutex_unlock(&n->lock);
    return has_passed;
}

void numbering_end(struct numbering_call *call, enum numbering_outcome outcome)
{
    struct numbering *n = call->numbering;

    (void)pthread_mutex_lock(&n->lock);
    list_remove(&call->link);
    if (outcome != NUMBERING_SETTLED) {
        n->wanted = MAX(n->wanted, call->number + 1);
    }
    if (outcome == NUMBERING_UNDECIDED) {
        n->floor = MAX(n->floor, call->number + 1);
    }
    (void)pthread_mutex_unlock(&n->lock);
}
