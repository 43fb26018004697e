#include "http/watch/stream_queue.h"

#include <stdlib.h>
#include <string.h>
#include <sys/param.h>

#include "base/check.h"
#include "base/mem.h"
#include "http/watch/event.h"

enum {
    EVENTS_MIN = 4,
    EVENTS_KEPT = 16, /* a larger array is freed when it is empty */
};

static struct stream_queued *at(const struct stream_queue *q, unsigned i)
{
    return &q->events[(q->first + i) & (q->capacity - 1)];
}

static void grow(struct stream_queue *q)
{
    unsigned capacity = MAX(2 * q->capacity, (unsigned)EVENTS_MIN);
    struct stream_queued *events = mem_alloc(capacity * sizeof(events[0]));

    for (unsigned i = 0; i < q->count; i++) {
        events[i] = *at(q, i);
    }
    free(q->events);
    q->events = events;
    q->capacity = capacity;
    q->first = 0;
}

void stream_queue_push(struct stream_queue *q, struct event *e, bool with_id)
{
    if (q->count == q->capacity) {
        grow(q);
    }
    q->count++;
    *at(q, q->count - 1) = (struct stream_queued){e, with_id};
    q->unsent += e->len;
}

static void pop(struct stream_queue *q)
{
    struct event *e = at(q, 0)->event;

    q->unsent -= e->len;
    q->sent = 0;
    q->first = (q->first + 1) & (q->capacity - 1);
    q->count--;
    event_release(e);
    if (q->count == 0 && q->capacity > EVENTS_KEPT) {
        free(q->events);
        q->events = NULL;
        q->capacity = 0;
        q->first = 0;
    }
}

static void drop_last(struct stream_queue *q)
{
    struct event *e = at(q, q->count - 1)->event;

    q->unsent -= e->len;
    q->count--;
    event_release(e);
}

static unsigned count_untouched(const struct stream_queue *q)
{
    return q->sent > 0 ? q->count - 1 : q->count;
}

void stream_queue_retract(struct stream_queue *q, unsigned count)
{
    CHECK(count <= count_untouched(q));
    for (unsigned i = 0; i < count; i++) {
        drop_last(q);
    }
}

void stream_queue_drop_untouched(struct stream_queue *q)
{
    stream_queue_retract(q, count_untouched(q));
}

void stream_queue_drop(struct stream_queue *q)
{
    while (q->count > 0) {
        drop_last(q);
    }
    q->sent = 0;
    free(q->events);
    q->events = NULL;
    q->capacity = 0;
    q->first = 0;
}

bool stream_queue_give_id(struct stream_queue *q, uint64_t revision, bool with_id)
{
    if (q->count == 0 || at(q, q->count - 1)->event->revision != revision) {
        return false;
    }
    at(q, q->count - 1)->with_id = with_id;
    return true;
}

size_t stream_queue_bytes(const struct stream_queue *q)
{
    return q->unsent + (size_t)q->count * STREAM_QUEUE_END_MAX;
}

/* Writes what follows the text of an event: its id and the empty line that ends it. */
static size_t put_end(const struct stream_queue *q, char ret_text[STREAM_QUEUE_END_MAX])
{
    static const char id[] = {'i', 'd', ':', ' '};
    const struct stream_queued *e = at(q, 0);
    const struct position place = {e->event->revision, q->ids_are_positions ? e->event->mark : 0};
    size_t len = 0;

    if (e->with_id) {
        memcpy(ret_text, id, sizeof(id));
        len = sizeof(id) + position_format(&place, ret_text + sizeof(id));
        ret_text[len++] = '\n';
    }
    ret_text[len++] = '\n';
    return len;
}

/* A part of the first event in the queue: `len` bytes, beginning at its byte `start`. */
struct part {
    size_t start;
    const char *from;
    size_t len;
};

/* Copies the bytes that were not sent yet, as far as there is room; returns their number. */
static size_t move_part(struct stream_queue *q, const struct part *part, char *to, size_t room)
{
    size_t skip = q->sent - part->start;
    size_t n = MIN(part->len - skip, room);

    memcpy(to, part->from + skip, n);
    q->sent += n;
    return n;
}

size_t stream_queue_take(struct stream_queue *q, char *to, size_t room)
{
    size_t taken = 0;

    while (q->count > 0 && taken < room) {
        const struct stream_queued *e = at(q, 0);
        char end_text[STREAM_QUEUE_END_MAX];
        const struct part body = {0, e->event->text, e->event->len};
        const struct part end = {body.len, end_text, put_end(q, end_text)};

        if (q->sent < body.len) {
            taken += move_part(q, &body, to + taken, room - taken);
        }
        if (q->sent >= body.len) {
            taken += move_part(q, &end, to + taken, room - taken);
        }
        if (q->sent == body.len + end.len) {
            pop(q);
        }
    }
    return taken;
}
