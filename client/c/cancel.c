#include "client/c/cancel.h"

#include <stddef.h>

#include "base/clock.h"
#include "base/thread.h"

void cancel_init(struct cancel *c, struct cancel *parent)
{
    c->parent = parent;
    c->root = parent != NULL ? parent->root : c;
    atomic_init(&c->is_set, false);
    (void)pthread_mutex_init(&c->lock, NULL);
    list_init(&c->waiters);
}

void cancel_fini(struct cancel *c)
{
    (void)pthread_mutex_destroy(&c->lock);
}

bool cancel_is_set(const struct cancel *c)
{
    while (c != NULL && !atomic_load(&c->is_set)) {
        c = c->parent;
    }
    return c != NULL;
}

/* Sets the flag with the lock held: a call that sees it may free the tree after cancel_leave(). */
void cancel_set(struct cancel *c)
{
    struct cancel *root = c->root;

    (void)pthread_mutex_lock(&root->lock);
    atomic_store(&c->is_set, true);
    for (struct list *at = root->waiters.next; at != &root->waiters; at = at->next) {
        const struct cancel_waiter *w = LIST_ENTRY(at, struct cancel_waiter, link);

        if (cancel_is_set(w->cancel)) {
            w->wake(w->data);
        }
    }
    (void)pthread_mutex_unlock(&root->lock);
}

void cancel_enter(struct cancel *c, struct cancel_waiter *w, void (*wake)(void *data), void *data)
{
    *w = (struct cancel_waiter){.cancel = c, .wake = wake, .data = data};
    if (c != NULL) {
        (void)pthread_mutex_lock(&c->root->lock);
        list_push_back(&c->root->waiters, &w->link);
        (void)pthread_mutex_unlock(&c->root->lock);
    }
}

void cancel_leave(struct cancel_waiter *w)
{
    if (w->cancel != NULL) {
        (void)pthread_mutex_lock(&w->cancel->root->lock);
        list_remove(&w->link);
        (void)pthread_mutex_unlock(&w->cancel->root->lock);
    }
}

struct sleeper {
    pthread_mutex_t lock;
    pthread_cond_t woken;
};

static void wake_sleeper(void *data)
{
    struct sleeper *s = data;

    (void)pthread_mutex_lock(&s->lock);
    (void)pthread_cond_signal(&s->woken);
    (void)pthread_mutex_unlock(&s->lock);
}

bool cancel_sleep(struct cancel *c, uint64_t ms)
{
    const struct timespec until = clock_deadline(ms * 1000);
    struct sleeper s = {.lock = PTHREAD_MUTEX_INITIALIZER};
    struct cancel_waiter waiter;

    thread_cond_init(&s.woken);
    cancel_enter(c, &waiter, wake_sleeper, &s);
    (void)pthread_mutex_lock(&s.lock);
    while (!cancel_is_set(c) && pthread_cond_timedwait(&s.woken, &s.lock, &until) == 0) {
    }
    (void)pthread_mutex_unlock(&s.lock);
    cancel_leave(&waiter);
    (void)pthread_cond_destroy(&s.woken);
    (void)pthread_mutex_destroy(&s.lock);
    return !cancel_is_set(c);
}
