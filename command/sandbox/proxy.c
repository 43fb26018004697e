#include "command/sandbox/proxy.h"

#include <errno.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/eventfd.h>
#include <sys/param.h>
#include <sys/socket.h>
#include <unistd.h>

#include "base/clock.h"
#include "base/list.h"
#include "base/thread.h"
#include "command/sandbox/port.h"
#include "command/sandbox/proxy_http.h"

enum {
    READ_BYTES = 64 << 10,
    ACCEPT_PAUSE_MS = 100, /* the pause in accepting when no file descriptors are left */
    EVENTS_MAX = 256,      /* events handled in one iteration */
};

/* NEAR is the end that opened the connection, FAR is the target of the route. */
enum { NEAR, FAR, ENDS };

struct proxy_chunk {
    struct proxy_chunk *next;
    uint64_t due_ms;
    size_t size, sent;
    char bytes[];
};

/* The bytes that one end has sent, and that are not forwarded yet. */
struct proxy_flow {
    struct proxy_chunk *first, *last;
    size_t size;
    bool ended;  /* the sender has closed its side */
    bool passed; /* the close was forwarded to the other end */
};

/* What an event of epoll points to. */
struct proxy_socket {
    int fd;                              /* -1 if the socket is closed */
    uint32_t watched;                    /* the epoll events, or 0 if not in the epoll set */
    bool has_event;                      /* epoll reported an event in this iteration */
    struct proxy_connection *connection; /* NULL if the socket is a listener */
};

struct proxy_connection {
    struct list link;      /* in proxy.connections */
    struct list work_link; /* in proxy.ready or proxy.delayed; in neither while it is idle */
    uint64_t due_ms;       /* when the next chunk is due; valid while in proxy.delayed */
    unsigned route;
    struct proxy_socket ends[ENDS];
    struct proxy_flow flows[ENDS];
    struct proxy_http_connection http;
};

struct proxy {
    pthread_t thread;
    int epoll, wake;
    int fd_max;           /* the highest descriptor that a connection may get */
    pthread_mutex_t lock; /* protects all below; the thread releases it only to wait */
    bool stops;
    bool has_new_routes;   /* routes have changed, and the thread has not applied that yet */
    bool has_warned;       /* the warning about descriptors was printed */
    uint64_t accept_at_ms; /* the end of the pause in accepting, or 0 without a pause */
    struct proxy_http http;
    struct proxy_route routes[PROXY_ROUTES_MAX];
    struct proxy_socket listeners[PROXY_ROUTES_MAX];
    struct list connections;
    struct list ready;   /* connections to serve in this iteration */
    struct list delayed; /* connections with a chunk that is not due yet */
};

/* --- Sockets ------------------------------------------------------------------------ */

/* If `events` is 0, removes the socket from epoll, which would otherwise repeat a hangup event. */
static bool watch_socket(struct proxy *p, struct proxy_socket *s, uint32_t events)
{
    struct epoll_event event = {.events = events, .data.ptr = s};
    int op = EPOLL_CTL_MOD;

    if (events == s->watched) {
        return true;
    }
    if (events == 0) {
        op = EPOLL_CTL_DEL;
    } else if (s->watched == 0) {
        op = EPOLL_CTL_ADD;
    }
    if (epoll_ctl(p->epoll, op, s->fd, &event) != 0) {
        return false;
    }
    s->watched = events;
    return true;
}

/* close() alone would leave the socket in the epoll set while a forked child has a copy. */
static void close_socket(struct proxy *p, struct proxy_socket *s)
{
    (void)watch_socket(p, s, 0);
    s->fd = port_close(s->fd);
}

/* --- Connections -------------------------------------------------------------------- */

static bool is_cut(const struct proxy *p, const struct proxy_connection *c)
{
    const bool is_freed = c->http.had_late_write && c->http.group->frees_late_writes;

    return p->routes[c->route].cut || (c->http.group->fault == PROXY_CUT && !is_freed);
}

static bool may_receive(const struct proxy_flow *flow)
{
    return !flow->ended && flow->size < PROXY_QUEUE_MAX;
}

/* Applies the HTTP faults. Returns false if the connection has to be closed. */
static bool examine(struct proxy *p, struct proxy_connection *c, int from, const char *bytes,
                    size_t n)
{
    if (from == FAR) {
        return proxy_http_pass_response(&p->http, &c->http, bytes, n);
    }
    return proxy_http_pass_request(&p->http, &c->http, &p->routes[c->route], bytes, n);
}

/* Reads and queues bytes from one end. Returns false if the connection has to be closed. */
static bool receive(struct proxy *p, struct proxy_connection *c, int from)
{
    struct proxy_flow *flow = &c->flows[from];
    struct proxy_chunk *chunk;
    char bytes[READ_BYTES];
    /* NOLINTNEXTLINE(clang-analyzer-unix.BlockInCriticalSection): the socket does not block */
    const ssize_t n = recv(c->ends[from].fd, bytes, sizeof(bytes), 0);

    if (n <= 0) {
        flow->ended = n == 0 || errno != EAGAIN;
        /* If one end of a cut route closes, drop the connection with its queued bytes. */
        return !flow->ended || !is_cut(p, c) || c->http.has_late_write;
    }
    if (!examine(p, c, from, bytes, (size_t)n)) {
        return false;
    }
    chunk = malloc(sizeof(*chunk) + (size_t)n);
    if (chunk == NULL) {
        return false;
    }
    *chunk = (struct proxy_chunk){.due_ms = clock_now_ms() + p->routes[c->route].delay_ms,
                                  .size = (size_t)n};
    if (from == FAR) {
        chunk->due_ms += c->http.lag_ms;
    }
    memcpy(chunk->bytes, bytes, (size_t)n);
    if (flow->first == NULL) {
        flow->first = chunk;
    } else {
        flow->last->next = chunk;
    }
    flow->last = chunk;
    flow->size += (size_t)n;
    return true;
}

static void drop_first(struct proxy_flow *flow)
{
    struct proxy_chunk *chunk = flow->first;

    flow->first = chunk->next;
    flow->size -= chunk->size;
    free(chunk);
}

static void drop_all(struct proxy_flow *flow)
{
    while (flow->first != NULL) {
        drop_first(flow);
    }
}

/* Sends what is due. Returns false if the connection has to be closed. */
static bool forward(struct proxy_connection *c, int from, uint64_t now_ms)
{
    struct proxy_flow *flow = &c->flows[from];
    const int to = c->ends[1 - from].fd;

    while (flow->first != NULL && flow->first->due_ms <= now_ms) {
        struct proxy_chunk *chunk = flow->first;
        const ssize_t n =
            send(to, chunk->bytes + chunk->sent, chunk->size - chunk->sent, MSG_NOSIGNAL);

        if (n < 0 && errno == EAGAIN) {
            return true;
        }
        /* If the other end has closed, what it sent before is still delivered. */
        chunk->sent = n < 0 ? chunk->size : chunk->sent + (size_t)n;
        if (chunk->sent == chunk->size) {
            drop_first(flow);
        }
        if (n < 0 && c->flows[1 - from].passed) {
            return false;
        }
    }
    if (flow->first == NULL && flow->ended && !flow->passed) {
        flow->passed = true;
        (void)shutdown(to, SHUT_WR);
    }
    return !c->flows[NEAR].passed || !c->flows[FAR].passed;
}

/* Whether the target has seen the end of the client's stream, and may still respond. Only a reset
 * can tell it then that the client has gone. */
static bool is_half_closed(const struct proxy_connection *c)
{
    return c->flows[NEAR].passed && !c->flows[FAR].ended;
}

static bool awaits_reset(const struct proxy *p, const struct proxy_connection *c)
{
    return is_half_closed(c) && !is_cut(p, c);
}

static bool was_reset(const struct proxy_socket *s)
{
    struct pollfd hangup = {.fd = s->fd};

    return poll(&hangup, 1, 0) == 1;
}

static void close_connection(struct proxy *p, struct proxy_connection *c)
{
    if (is_half_closed(c)) {
        const struct linger reset = {.l_onoff = 1, .l_linger = 0};

        (void)setsockopt(c->ends[FAR].fd, SOL_SOCKET, SO_LINGER, &reset, sizeof(reset));
    }
    for (int end = 0; end < ENDS; end++) {
        close_socket(p, &c->ends[end]);
        drop_all(&c->flows[end]);
    }
    proxy_http_connection_fini(&c->http);
    list_remove(&c->link);
    list_remove(&c->work_link);
    free(c);
}

static void make_ready(struct proxy *p, struct proxy_connection *c)
{
    list_remove(&c->work_link);
    list_push_back(&p->ready, &c->work_link);
}

/* Schedules the next work of the connection. Returns false if it has to be closed. */
static bool await_work(struct proxy *p, struct proxy_connection *c, uint64_t now_ms)
{
    c->due_ms = UINT64_MAX;
    for (int end = 0; end < ENDS; end++) {
        const struct proxy_chunk *next = c->flows[1 - end].first;
        const bool may_send = next != NULL && !is_cut(p, c);
        uint32_t events = 0;

        if (may_receive(&c->flows[end])) {
            events |= EPOLLIN;
        }
        if (end == NEAR && awaits_reset(p, c)) {
            events |= EPOLLHUP;
        }
        if (may_send && next->due_ms <= now_ms) {
            events |= EPOLLOUT;
        } else if (may_send && next->due_ms < c->due_ms) {
            c->due_ms = next->due_ms;
        }
        if (!watch_socket(p, &c->ends[end], events)) {
            return false;
        }
    }
    if (c->due_ms != UINT64_MAX) {
        list_push_back(&p->delayed, &c->work_link);
    }
    return true;
}

/* Gives a late write a new connection, because the target closes those that stay idle. */
static bool reconnect(struct proxy *p, struct proxy_connection *c)
{
    c->http.has_late_write = false;
    close_socket(p, &c->ends[FAR]);
    drop_all(&c->flows[FAR]);
    c->flows[FAR] = (struct proxy_flow){.first = NULL};
    c->ends[FAR] = (struct proxy_socket){.fd = port_new_socket(), .connection = c};
    return port_connect(c->ends[FAR].fd, p->routes[c->route].target);
}

/* Relays bytes in both directions. Returns false if the connection has to be closed. */
static bool relay(struct proxy *p, struct proxy_connection *c)
{
    if (c->http.has_late_write && !is_cut(p, c) && !reconnect(p, c)) {
        return false;
    }
    for (int end = 0; end < ENDS; end++) {
        const bool receives = c->ends[end].has_event && may_receive(&c->flows[end]);

        c->ends[end].has_event = false;
        if (receives && !receive(p, c, end)) {
            return false;
        }
        if (!is_cut(p, c) && !forward(c, end, clock_now_ms())) {
            return false;
        }
    }
    if (awaits_reset(p, c) && was_reset(&c->ends[NEAR])) {
        return false;
    }
    return await_work(p, c, clock_now_ms());
}

/* --- Listeners ---------------------------------------------------------------------- */

/* Sets the epoll events of all listeners. Returns false if that fails for one of them. */
static bool watch_listeners(struct proxy *p, uint32_t events)
{
    bool is_done = true;

    for (unsigned i = 0; i < PROXY_ROUTES_MAX; i++) {
        if (p->listeners[i].fd >= 0 && !watch_socket(p, &p->listeners[i], events)) {
            is_done = false;
        }
    }
    return is_done;
}

/* New connections stay in the backlog during the pause. */
static void pause_accepting(struct proxy *p)
{
    p->accept_at_ms = clock_now_ms() + ACCEPT_PAUSE_MS;
    (void)watch_listeners(p, 0);
}

static void resume_accepting(struct proxy *p)
{
    p->accept_at_ms = 0;
    if (!watch_listeners(p, EPOLLIN)) {
        pause_accepting(p);
    }
}

/* Without this warning, the delay would look like a fault of the program under test. */
static void warn_of_descriptors(struct proxy *p)
{
    if (!p->has_warned) {
        p->has_warned = true;
        (void)dprintf(STDERR_FILENO,
                      "callsign: the sandbox has no file descriptors left, so new connections "
                      "wait. It needs two for each connection; raise 'ulimit -Hn'\n");
    }
}

/* Takes ownership of both descriptors. */
static void add_connection(struct proxy *p, unsigned route, int near, int far)
{
    struct proxy_connection *c = calloc(1, sizeof(*c));

    if (c == NULL) {
        (void)close(near);
        (void)close(far);
        return;
    }
    c->route = route;
    proxy_http_connection_init(&c->http, route, &p->http.groups[p->routes[route].group]);
    c->ends[NEAR] = (struct proxy_socket){.fd = near, .connection = c};
    c->ends[FAR] = (struct proxy_socket){.fd = far, .connection = c};
    list_init(&c->work_link);
    list_push_back(&p->connections, &c->link);
    make_ready(p, c);
}

/* Creates the socket for the target first, so that no client is accepted only to be closed. */
static void accept_one(struct proxy *p, unsigned route)
{
    const int far = port_new_socket();
    int near;

    if (far < 0 || far > p->fd_max) {
        (void)port_close(far);
        warn_of_descriptors(p);
        pause_accepting(p);
        return;
    }
    near = accept4(p->listeners[route].fd, NULL, NULL, SOCK_NONBLOCK | SOCK_CLOEXEC);
    if (near < 0) {
        if (errno == EMFILE || errno == ENFILE) {
            pause_accepting(p);
        }
        (void)close(far);
        return;
    }
    if (!port_connect(far, p->routes[route].target)) {
        (void)close(near);
        (void)close(far);
        return;
    }
    add_connection(p, route, near, far);
}

/* --- The thread --------------------------------------------------------------------- */

/* The timeout for epoll_wait(). */
static int next_wait_ms(const struct proxy *p)
{
    const uint64_t now_ms = clock_now_ms();
    uint64_t until_ms = UINT64_MAX;

    if (p->accept_at_ms != 0) {
        until_ms = p->accept_at_ms;
    }
    for (struct list *link = p->delayed.next; link != &p->delayed; link = link->next) {
        const struct proxy_connection *c = LIST_ENTRY(link, struct proxy_connection, work_link);

        until_ms = MIN(until_ms, c->due_ms);
    }
    if (until_ms == UINT64_MAX) {
        return -1;
    }
    return until_ms > now_ms ? (int)(until_ms - now_ms) : 0;
}

/* Closes no connection, because later events of the iteration may point to it. `s` is NULL for
 * p->wake. */
static void take_event(struct proxy *p, struct proxy_socket *s)
{
    eventfd_t ignored;

    if (s == NULL) {
        (void)eventfd_read(p->wake, &ignored);
    } else if (s->connection != NULL) {
        s->has_event = true;
        make_ready(p, s->connection);
    } else if (s->watched != 0) {
        accept_one(p, (unsigned)(s - p->listeners));
    }
}

static void take_timers(struct proxy *p)
{
    const uint64_t now_ms = clock_now_ms();
    struct list *next;

    if (p->accept_at_ms != 0 && p->accept_at_ms <= now_ms) {
        resume_accepting(p);
    }
    for (struct list *link = p->delayed.next; link != &p->delayed; link = next) {
        struct proxy_connection *c = LIST_ENTRY(link, struct proxy_connection, work_link);

        next = link->next;
        if (c->due_ms <= now_ms) {
            make_ready(p, c);
        }
    }
}

static void serve_ready(struct proxy *p)
{
    struct list *link;

    if (p->has_new_routes) {
        p->has_new_routes = false;
        for (link = p->connections.next; link != &p->connections; link = link->next) {
            make_ready(p, LIST_ENTRY(link, struct proxy_connection, link));
        }
    }
    while ((link = list_pop_front(&p->ready)) != NULL) {
        struct proxy_connection *c = LIST_ENTRY(link, struct proxy_connection, work_link);

        if (!relay(p, c)) {
            close_connection(p, c);
        }
    }
}

static void *run(void *data)
{
    struct proxy *p = data;
    struct epoll_event events[EVENTS_MAX];

    (void)pthread_mutex_lock(&p->lock);
    while (!p->stops) {
        const int wait_ms = next_wait_ms(p);
        int count;

        (void)pthread_mutex_unlock(&p->lock);
        count = epoll_wait(p->epoll, events, EVENTS_MAX, wait_ms);
        (void)pthread_mutex_lock(&p->lock);
        for (int i = 0; i < count; i++) {
            take_event(p, events[i].data.ptr);
        }
        take_timers(p);
        serve_ready(p);
    }
    (void)pthread_mutex_unlock(&p->lock);
    return NULL;
}

/* --- The other thread --------------------------------------------------------------- */

/* On failure, returns false and sets errno. */
static bool start_thread(struct proxy *p)
{
    struct epoll_event event = {.events = EPOLLIN, .data.ptr = NULL};

    p->epoll = epoll_create1(EPOLL_CLOEXEC);
    p->wake = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
    if (p->epoll < 0 || p->wake < 0) {
        return false;
    }
    if (epoll_ctl(p->epoll, EPOLL_CTL_ADD, p->wake, &event) != 0) {
        return false;
    }
    errno = thread_create(&p->thread, NULL, run, p);
    return errno == 0;
}

/* Frees the proxy without changing errno. */
static void free_proxy(struct proxy *p)
{
    (void)port_close(p->epoll);
    (void)port_close(p->wake);
    (void)pthread_mutex_destroy(&p->lock);
    free(p);
}

struct proxy *proxy_start(void)
{
    struct proxy *p = calloc(1, sizeof(*p));

    if (p == NULL) {
        return NULL;
    }
    p->fd_max = getdtablesize() - PROXY_FILES_SPARED;
    for (unsigned i = 0; i < PROXY_ROUTES_MAX; i++) {
        p->listeners[i].fd = -1;
    }
    list_init(&p->connections);
    list_init(&p->ready);
    list_init(&p->delayed);
    (void)pthread_mutex_init(&p->lock, NULL);
    if (!start_thread(p)) {
        free_proxy(p);
        return NULL;
    }
    return p;
}

/* On failure, returns false and sets errno. */
static bool open_listener(struct proxy *p, struct proxy_socket *listener, uint16_t port)
{
    listener->fd = port_listen(port);
    if (listener->fd < 0) {
        return false;
    }
    if (!watch_socket(p, listener, EPOLLIN)) {
        close_socket(p, listener);
        return false;
    }
    return true;
}

bool proxy_set(struct proxy *p, unsigned index, const struct proxy_route *route)
{
    struct proxy_socket *listener = &p->listeners[index];
    bool is_set = true;

    (void)pthread_mutex_lock(&p->lock);
    p->routes[index] = *route;
    p->has_new_routes = true;
    if (route->open && listener->fd < 0) {
        is_set = open_listener(p, listener, route->port);
    } else if (!route->open && listener->fd >= 0) {
        /* close() alone would leave the port open while a forked child has a copy. */
        (void)shutdown(listener->fd, SHUT_RDWR);
        close_socket(p, listener);
    }
    (void)pthread_mutex_unlock(&p->lock);
    (void)eventfd_write(p->wake, 1);
    return is_set;
}

void proxy_lose_response(struct proxy *p, uint64_t routes)
{
    (void)pthread_mutex_lock(&p->lock);
    proxy_http_lose_response(&p->http, routes);
    (void)pthread_mutex_unlock(&p->lock);
}

uint64_t proxy_count_lost(struct proxy *p)
{
    uint64_t lost;

    (void)pthread_mutex_lock(&p->lock);
    lost = p->http.lost;
    (void)pthread_mutex_unlock(&p->lock);
    return lost;
}

void proxy_set_fault(struct proxy *p, unsigned group, enum proxy_fault fault)
{
    (void)pthread_mutex_lock(&p->lock);
    p->http.groups[group].fault = fault;
    p->http.groups[group].hits = 0;
    p->http.groups[group].frees_late_writes = false;
    p->has_new_routes = true;
    (void)pthread_mutex_unlock(&p->lock);
    (void)eventfd_write(p->wake, 1);
}

void proxy_free_late_writes(struct proxy *p, unsigned group)
{
    (void)pthread_mutex_lock(&p->lock);
    p->http.groups[group].frees_late_writes = true;
    p->has_new_routes = true;
    (void)pthread_mutex_unlock(&p->lock);
    (void)eventfd_write(p->wake, 1);
}

void proxy_delay_renewal(struct proxy *p, unsigned group, uint64_t node_id, uint32_t delay_ms)
{
    (void)pthread_mutex_lock(&p->lock);
    p->http.groups[group].lag_node_id = node_id;
    p->http.groups[group].lag_ms = delay_ms;
    (void)pthread_mutex_unlock(&p->lock);
    proxy_set_fault(p, group, PROXY_LAG);
}

struct proxy_group proxy_get_group(struct proxy *p, unsigned group)
{
    struct proxy_group copy;

    (void)pthread_mutex_lock(&p->lock);
    copy = p->http.groups[group];
    (void)pthread_mutex_unlock(&p->lock);
    return copy;
}

bool proxy_find_renewal(struct proxy *p, uint64_t node_id, struct proxy_renewal *ret_renewal)
{
    struct proxy_renewal last;

    (void)pthread_mutex_lock(&p->lock);
    last = p->http.renewals[node_id % PROXY_HTTP_RENEWALS];
    (void)pthread_mutex_unlock(&p->lock);
    if (last.at_ms == 0 || last.node_id != node_id) {
        return false;
    }
    *ret_renewal = last;
    return true;
}

bool proxy_take_removal(struct proxy *p, unsigned group, struct callsign_entry *ret_entry)
{
    bool is_taken;

    (void)pthread_mutex_lock(&p->lock);
    is_taken = proxy_http_take_removal(&p->http, group, ret_entry);
    (void)pthread_mutex_unlock(&p->lock);
    return is_taken;
}

void proxy_stop(struct proxy *p)
{
    struct list *link;

    if (p == NULL) {
        return;
    }
    (void)pthread_mutex_lock(&p->lock);
    p->stops = true;
    (void)pthread_mutex_unlock(&p->lock);
    (void)eventfd_write(p->wake, 1);
    (void)pthread_join(p->thread, NULL);
    while ((link = list_pop_front(&p->connections)) != NULL) {
        close_connection(p, LIST_ENTRY(link, struct proxy_connection, link));
    }
    for (unsigned i = 0; i < PROXY_ROUTES_MAX; i++) {
        close_socket(p, &p->listeners[i]);
    }
    free_proxy(p);
}
