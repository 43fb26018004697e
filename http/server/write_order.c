#include "http/server/write_order.h"

#include "base/check.h"
#include "base/wakeup.h"

void write_order_init(struct write_order *o)
{
    const int rv = pthread_mutex_init(&o->mutex, NULL);

    CHECK(rv == 0);
    for (unsigned i = 0; i < WRITE_ORDER_BUCKETS; i++) {
        list_init(&o->buckets[i]);
    }
}

void write_order_fini(struct write_order *o)
{
    (void)pthread_mutex_destroy(&o->mutex);
}

static const struct write_place *find_next_write(const struct write_order *o, uint64_t user)
{
    const struct list *bucket = &o->buckets[user % WRITE_ORDER_BUCKETS];

    for (struct list *at = bucket->next; at != bucket; at = at->next) {
        const struct write_place *p = LIST_ENTRY(at, struct write_place, link);

        if (p->user == user) {
            return p;
        }
    }
    return NULL;
}

bool write_order_is_next(struct write_order *o, const struct write_place *p)
{
    const struct write_place *next;

    (void)pthread_mutex_lock(&o->mutex);
    next = find_next_write(o, p->user);
    (void)pthread_mutex_unlock(&o->mutex);
    return next == NULL || next == p;
}

void write_order_join(struct write_order *o, struct write_place *p, const struct wakeup *wake)
{
    (void)pthread_mutex_lock(&o->mutex);
    p->wake = wake;
    list_push_back(&o->buckets[p->user % WRITE_ORDER_BUCKETS], &p->link);
    if (find_next_write(o, p->user) == p) {
        wakeup_send(wake); /* the write before it may have left since the caller has asked */
    }
    (void)pthread_mutex_unlock(&o->mutex);
}

void write_order_leave(struct write_order *o, struct write_place *p)
{
    const struct write_place *next;

    if (p->wake == NULL) {
        return;
    }
    (void)pthread_mutex_lock(&o->mutex);
    list_remove(&p->link);
    next = find_next_write(o, p->user);
    if (next != NULL && next->wake != p->wake) {
        wakeup_send(next->wake);
    }
    p->wake = NULL;
    (void)pthread_mutex_unlock(&o->mutex);
}
