#include "http/server/pages.h"

#include <sys/param.h>

enum {
    REST_FACTOR = 7,        /* a backlog gets about an eighth of the time */
    REST_NS_MAX = 20000000, /* the turn may have been long for other reasons */
};

void pages_init(struct pages *p)
{
    *p = (struct pages){.taken_ns = 0};
    list_init(&p->prompt);
    list_init(&p->backlog);
}

bool pages_are_waiting(const struct pages *p)
{
    return !list_empty(&p->prompt) || !list_empty(&p->backlog);
}

void pages_take(struct pages *p, uint64_t now_ns, struct list *ret_taken)
{
    if (!list_empty(&p->prompt)) {
        list_push_back(ret_taken, list_pop_front(&p->prompt));
    }
    if (!list_empty(&p->backlog) && p->taken_ns == 0 && now_ns >= p->due_ns) {
        list_push_back(ret_taken, list_pop_front(&p->backlog));
        p->taken_ns = now_ns;
    }
}

void pages_take_all(struct pages *p, struct list *ret_taken)
{
    list_splice_back(ret_taken, &p->prompt);
    list_splice_back(ret_taken, &p->backlog);
}

void pages_end_turn(struct pages *p, uint64_t now_ns, bool has_work)
{
    const uint64_t rest_ns = REST_FACTOR * (now_ns - p->taken_ns);

    if (p->taken_ns != 0 && (!has_work || rest_ns >= REST_NS_MAX)) {
        p->due_ns = now_ns + MIN(rest_ns, (uint64_t)REST_NS_MAX);
        p->taken_ns = 0;
    }
}
