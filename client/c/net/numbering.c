#include "client/c/net/numbering.h"

#include <inttypes.h>
#include <stdio.h>
#include <sys/param.h>

#include "client/c/net/jitter.h"
#include "client/c/text.h"

/* Each new number of a call is this much further ahead of those of new calls. Otherwise a series of
 * calls that are abandoned quickly could pass a slow one again and again. */
enum { RENUMBERING_LEAD = 1 << 20 };

void numbering_init(struct numbering *n)
{
    uint64_t id = 0;

    while (id == 0) {
        jitter_fill(&id, sizeof(id));
    }
    *n = (struct numbering){.last = 0};
    (void)snprintf(n->id, sizeof(n->id), "%016" PRIx64, id);
    (void)pthread_mutex_init(&n->lock, NULL);
}

void numbering_fini(struct numbering *n)
{
    (void)pthread_mutex_destroy(&n->lock);
}

/* With the lock held. */
static uint64_t next_number(const struct numbering *n)
{
    return MAX(n->last + 1, n->floor);
}

void numbering_begin(struct numbering *n, struct numbering_call *ret_call)
{
    (void)pthread_mutex_lock(&n->lock);
    n->last = next_number(n);
    *ret_call = (struct numbering_call){.numbering = n, .number = n->last};
    (void)pthread_mutex_unlock(&n->lock);
}

void numbering_put_header(struct numbering_call *call, struct text_buf *out)
{
    struct numbering *n = call->numbering;
    uint64_t number, floor;

    (void)pthread_mutex_lock(&n->lock);
    if (call->number < n->floor) {
        call->renumberings++;
        call->number = next_number(n) + call->renumberings * RENUMBERING_LEAD;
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

void numbering_abandon(const struct numbering_call *call)
{
    struct numbering *n = call->numbering;

    (void)pthread_mutex_lock(&n->lock);
    n->floor = MAX(n->floor, call->number + 1);
    (void)pthread_mutex_unlock(&n->lock);
}
