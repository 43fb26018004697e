#include "consul/front/lobby.h"

#include <stdlib.h>
#include <sys/socket.h>

#include "base/check.h"
#include "base/clock.h"
#include "consul/task/monitor.h"

enum { WAIT_MAX_MS = 10000 };

struct lobby_connection {
    struct list link;
    int fd;
    uint64_t entered_ms;
};

void lobby_init(struct lobby *l, unsigned connections_max)
{
    *l = (struct lobby){.connections_max = connections_max};
    (void)pthread_mutex_init(&l->lock, NULL);
    list_init(&l->waiting);
    monitor_set(MONITOR_CONNECTIONS_MAX, connections_max);
}

static struct lobby_connection *find_oldest(const struct lobby *l)
{
    return LIST_ENTRY(l->waiting.next, struct lobby_connection, link);
}

/* Needs the lock. The thread of the connection wakes up, and closes it. */
static void cut_oldest(struct lobby *l, const char *why)
{
    struct lobby_connection *c = find_oldest(l);

    list_remove(&c->link);
    l->waiting_count--;
    (void)shutdown(c->fd, SHUT_RDWR);
    monitor_note(MONITOR_CONNECTION_CUT, "why=%s", LOG_Q(why));
}

/* The last eighth of the limit is for new connections, while the threads of those that were cut
 * exit. A few connections may always wait for their request, or good clients that connect at the
 * same time would cut each other. */
static bool is_crowded(const struct lobby *l)
{
    return l->connections > l->connections_max / 8 * 7 &&
           l->waiting_count > l->connections_max / 16;
}

struct lobby_connection *lobby_add(struct lobby *l, int fd)
{
    struct lobby_connection *c = calloc(1, sizeof(*c));

    CHECK(c != NULL);
    c->fd = fd;
    list_init(&c->link);

    (void)pthread_mutex_lock(&l->lock);
    l->connections++;
    monitor_set(MONITOR_CONNECTIONS, l->connections);
    if (is_crowded(l)) {
        cut_oldest(l, "it has no valid request yet, and few connections are left");
    }
    (void)pthread_mutex_unlock(&l->lock);
    lobby_enter(l, c);
    return c;
}

void lobby_remove(struct lobby *l, struct lobby_connection *c)
{
    lobby_leave(l, c);
    (void)pthread_mutex_lock(&l->lock);
    l->connections--;
    monitor_set(MONITOR_CONNECTIONS, l->connections);
    (void)pthread_mutex_unlock(&l->lock);
    free(c);
}

void lobby_enter(struct lobby *l, struct lobby_connection *c)
{
    (void)pthread_mutex_lock(&l->lock);
    if (!list_linked(&c->link)) {
        c->entered_ms = clock_now_ms();
        list_push_back(&l->waiting, &c->link);
        l->waiting_count++;
    }
    (void)pthread_mutex_unlock(&l->lock);
}

void lobby_leave(struct lobby *l, struct lobby_connection *c)
{
    (void)pthread_mutex_lock(&l->lock);
    if (list_linked(&c->link)) {
        list_remove(&c->link);
        l->waiting_count--;
    }
    (void)pthread_mutex_unlock(&l->lock);
}

void lobby_cut_slow(struct lobby *l)
{
    const uint64_t now_ms = clock_now_ms();

    (void)pthread_mutex_lock(&l->lock);
    while (l->waiting_count > 0 && now_ms >= find_oldest(l)->entered_ms + WAIT_MAX_MS) {
        cut_oldest(l, "no valid request has arrived in time");
    }
    (void)pthread_mutex_unlock(&l->lock);
}
