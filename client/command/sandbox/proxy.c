#include "client/command/sandbox/proxy.h"

#include <arpa/inet.h>
#include <errno.h>
#include <inttypes.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/eventfd.h>
#include <sys/socket.h>
#include <unistd.h>

#include "base/clock.h"
#include "base/thread.h"

enum {
    READ_BYTES = 64 << 10,
    ACCEPT_PAUSE_MS = 100, /* when there are no file descriptors left */
    LINE_BYTES = 128,      /* of a request line, as far as it matters here */
};

/* The end that has connected, and the target. */
enum { NEAR, FAR, ENDS };

struct proxy_chunk {
    struct proxy_chunk *next;
    uint64_t due_ms;
    size_t size, sent;
    char bytes[];
};

/* What one end has sent. */
struct proxy_flow {
    struct proxy_chunk *first, *last;
    size_t size;
    bool ended;  /* nothing follows */
    bool passed; /* the other end was told so */
};

struct proxy_connection {
    unsigned route;
    int fds[ENDS];
    struct proxy_flow flows[ENDS];
    bool loses_response;
};

struct proxy {
    pthread_t thread;
    int wake;
    pthread_mutex_t lock; /* of all below; the thread releases it only while it waits */
    bool stops;
    uint64_t losing; /* proxy_lose_response() */
    uint64_t accept_at_ms;
    struct proxy_route routes[PROXY_ROUTES_MAX];
    int listeners[PROXY_ROUTES_MAX];
    unsigned count;
    struct proxy_connection connections[PROXY_CONNECTIONS_MAX];
    struct pollfd polled[1 + PROXY_ROUTES_MAX + ENDS * PROXY_CONNECTIONS_MAX];
};

/* --- Sockets ------------------------------------------------------------------------ */

static struct sockaddr_in loopback_at(uint16_t port)
{
    return (struct sockaddr_in){
        .sin_family = AF_INET, .sin_port = htons(port), .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
}

/* Closes the socket, and returns -1. Keeps errno. */
static int give_up(int fd)
{
    const int saved = errno;

    if (fd >= 0) {
        (void)close(fd);
    }
    errno = saved;
    return -1;
}

static int new_socket(void)
{
    const int fd = socket(AF_INET, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0), on = 1;

    /* Accepted sockets inherit TCP_NODELAY. */
    return fd >= 0 && setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &on, sizeof(on)) == 0 ? fd
                                                                                     : give_up(fd);
}

static int bind_to(uint16_t port)
{
    const struct sockaddr_in address = loopback_at(port);
    const int fd = new_socket(), on = 1;

    if (fd < 0 || setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &on, sizeof(on)) != 0 ||
        bind(fd, (const struct sockaddr *)&address, sizeof(address)) != 0) {
        return give_up(fd);
    }
    return fd;
}

static int connect_to(uint16_t port)
{
    const struct sockaddr_in address = loopback_at(port);
    const int fd = new_socket();

    if (fd < 0 || (connect(fd, (const struct sockaddr *)&address, sizeof(address)) != 0 &&
                   errno != EINPROGRESS)) {
        return give_up(fd);
    }
    return fd;
}

uint16_t proxy_reserve_port(int *ret_fd)
{
    struct sockaddr_in address = {0};
    socklen_t len = sizeof(address);
    const int fd = bind_to(0);

    if (fd < 0 || getsockname(fd, (struct sockaddr *)&address, &len) != 0) {
        (void)give_up(fd);
        return 0;
    }
    *ret_fd = fd;
    return ntohs(address.sin_port);
}

/* --- Faults of HTTP ----------------------------------------------------------------- */

static bool begins_with(const char *line, const char *text)
{
    return strncmp(line, text, strlen(text)) == 0;
}

/* Whether the line begins with this request for the node, and not for one with a longer id. */
static bool is_about_node(const char *line, const char *method, uint64_t node)
{
    char start[LINE_BYTES];
    const int len = snprintf(start, sizeof(start), "%s /api/nodes/%" PRIu64, method, node);

    return begins_with(line, start) && strchr("/? ", line[len]) != NULL;
}

/* Clients send a request only after the last response, so a request begins a chunk. False: the
 * connection has to be closed. */
static bool examine(struct proxy *p, struct proxy_connection *c, int from, const char *bytes,
                    size_t n)
{
    const struct proxy_route *route = &p->routes[c->route];
    const uint64_t bit = c->route < 64 ? UINT64_C(1) << c->route : 0;
    char line[LINE_BYTES] = "";

    memcpy(line, bytes, n < sizeof(line) ? n : sizeof(line) - 1);
    line[strcspn(line, "\r\n")] = '\0';
    if (from == FAR) {
        if (c->loses_response && begins_with(line, "HTTP/1.1 503")) {
            c->loses_response = false;
            p->losing |= bit;
        }
        return !c->loses_response || begins_with(line, "HTTP/1.1 100");
    }
    if (route->has_muted_node && (is_about_node(line, "POST", route->muted_node) ||
                                  is_about_node(line, "PUT", route->muted_node))) {
        return false;
    }
    if ((p->losing & bit) != 0 && strstr(line, "/heartbeat") == NULL &&
        (begins_with(line, "POST /") || begins_with(line, "PUT /") ||
         begins_with(line, "DELETE /"))) {
        c->loses_response = true;
        p->losing = 0;
    }
    return true;
}

/* --- Connections -------------------------------------------------------------------- */

static bool may_receive(const struct proxy_flow *flow)
{
    return !flow->ended && flow->size < PROXY_QUEUE_MAX;
}

/* False: the connection has to be closed. */
static bool receive(struct proxy *p, struct proxy_connection *c, int from)
{
    struct proxy_flow *flow = &c->flows[from];
    struct proxy_chunk *chunk;
    char bytes[READ_BYTES];
    const ssize_t n = recv(c->fds[from], bytes, sizeof(bytes), 0);

    if (n <= 0) {
        flow->ended = n == 0 || errno != EAGAIN;
        /* Across a cut, neither the last bytes nor a half-closed connection are of use. */
        return !flow->ended || !p->routes[c->route].cut;
    }
    if (!examine(p, c, from, bytes, (size_t)n) ||
        (chunk = malloc(sizeof(*chunk) + (size_t)n)) == NULL) {
        return false;
    }
    *chunk = (struct proxy_chunk){.due_ms = clock_now_ms() + p->routes[c->route].delay_ms,
                                  .size = (size_t)n};
    memcpy(chunk->bytes, bytes, (size_t)n);
    *(flow->first == NULL ? &flow->first : &flow->last->next) = chunk;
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

/* Sends what is due. False: the connection has to be closed. */
static bool forward(struct proxy_connection *c, int from, uint64_t now_ms)
{
    struct proxy_flow *flow = &c->flows[from];
    const int to = c->fds[1 - from];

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

/* The last connection takes its place. */
static void close_connection(struct proxy *p, struct proxy_connection *c)
{
    for (int end = 0; end < ENDS; end++) {
        (void)close(c->fds[end]);
        while (c->flows[end].first != NULL) {
            drop_first(&c->flows[end]);
        }
    }
    *c = p->connections[--p->count];
}

static void accept_one(struct proxy *p, unsigned route)
{
    const int near = accept4(p->listeners[route], NULL, NULL, SOCK_NONBLOCK | SOCK_CLOEXEC);
    const int far = near >= 0 ? connect_to(p->routes[route].target) : -1;

    if (far >= 0) {
        p->connections[p->count++] = (struct proxy_connection){.route = route, .fds = {near, far}};
        return;
    }
    if (errno == EMFILE || errno == ENFILE) {
        p->accept_at_ms = clock_now_ms() + ACCEPT_PAUSE_MS;
    }
    (void)give_up(near);
}

/* --- The thread --------------------------------------------------------------------- */

static struct pollfd *polled_ends(struct proxy *p, unsigned connection)
{
    return &p->polled[1 + PROXY_ROUTES_MAX + ENDS * connection];
}

/* Fills in p->polled. Returns when the wait has to end; UINT64_MAX: only with an event. */
static uint64_t prepare_wait(struct proxy *p)
{
    const uint64_t now_ms = clock_now_ms();
    const bool accepts = p->count < PROXY_CONNECTIONS_MAX && now_ms >= p->accept_at_ms;
    uint64_t until_ms = now_ms < p->accept_at_ms ? p->accept_at_ms : UINT64_MAX;

    p->polled[0] = (struct pollfd){.fd = p->wake, .events = POLLIN};
    for (unsigned i = 0; i < PROXY_ROUTES_MAX; i++) {
        p->polled[1 + i] = (struct pollfd){.fd = accepts ? p->listeners[i] : -1, .events = POLLIN};
    }
    for (unsigned i = 0; i < p->count; i++) {
        const struct proxy_connection *c = &p->connections[i];

        for (int end = 0; end < ENDS; end++) {
            const struct proxy_chunk *next =
                p->routes[c->route].cut ? NULL : c->flows[1 - end].first;
            const bool is_due = next != NULL && next->due_ms <= now_ms;
            const int events = (may_receive(&c->flows[end]) ? POLLIN : 0) | (is_due ? POLLOUT : 0);

            polled_ends(p, i)[end] =
                (struct pollfd){.fd = events != 0 ? c->fds[end] : -1, .events = (short)events};
            until_ms = next != NULL && !is_due && next->due_ms < until_ms ? next->due_ms : until_ms;
        }
    }
    return until_ms;
}

static void relay(struct proxy *p)
{
    /* Downwards, because a closed connection is replaced by the last one. */
    for (unsigned i = p->count; i-- > 0;) {
        struct proxy_connection *c = &p->connections[i];
        bool stays = true;

        for (int end = 0; end < ENDS && stays; end++) {
            if (polled_ends(p, i)[end].revents != 0 && may_receive(&c->flows[end])) {
                stays = receive(p, c, end);
            }
            if (stays && !p->routes[c->route].cut) {
                stays = forward(c, end, clock_now_ms());
            }
        }
        if (!stays) {
            close_connection(p, c);
        }
    }
    for (unsigned i = 0; i < PROXY_ROUTES_MAX && p->count < PROXY_CONNECTIONS_MAX; i++) {
        if (p->polled[1 + i].revents != 0 && p->listeners[i] >= 0) {
            accept_one(p, i);
        }
    }
}

static void *run(void *data)
{
    struct proxy *p = data;
    eventfd_t ignored;

    (void)pthread_mutex_lock(&p->lock);
    while (!p->stops) {
        const uint64_t until_ms = prepare_wait(p), now_ms = clock_now_ms();
        const nfds_t n = 1 + PROXY_ROUTES_MAX + (nfds_t)ENDS * p->count;
        const int wait_ms = until_ms == UINT64_MAX ? -1
                            : until_ms > now_ms    ? (int)(until_ms - now_ms)
                                                   : 0;

        (void)pthread_mutex_unlock(&p->lock);
        if (poll(p->polled, n, wait_ms) > 0 && p->polled[0].revents != 0) {
            (void)eventfd_read(p->wake, &ignored);
        }
        (void)pthread_mutex_lock(&p->lock);
        relay(p);
    }
    (void)pthread_mutex_unlock(&p->lock);
    return NULL;
}

/* --- The other thread --------------------------------------------------------------- */

struct proxy *proxy_start(void)
{
    struct proxy *p = calloc(1, sizeof(*p));

    if (p == NULL) {
        return NULL;
    }
    for (unsigned i = 0; i < PROXY_ROUTES_MAX; i++) {
        p->listeners[i] = -1;
    }
    (void)pthread_mutex_init(&p->lock, NULL);
    p->wake = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
    if (p->wake < 0 || (errno = thread_create(&p->thread, NULL, run, p)) != 0) {
        (void)give_up(p->wake);
        free(p);
        return NULL;
    }
    return p;
}

bool proxy_set(struct proxy *p, unsigned index, const struct proxy_route *route)
{
    int *listener = &p->listeners[index];
    bool is_set;

    (void)pthread_mutex_lock(&p->lock);
    p->routes[index] = *route;
    if (route->open && *listener < 0) {
        *listener = bind_to(route->port);
        *listener =
            *listener >= 0 && listen(*listener, SOMAXCONN) == 0 ? *listener : give_up(*listener);
    } else if (!route->open && *listener >= 0) {
        /* After close() alone it would listen until the thread's poll() returns. */
        (void)shutdown(*listener, SHUT_RDWR);
        *listener = give_up(*listener);
    }
    is_set = !route->open || *listener >= 0;
    (void)pthread_mutex_unlock(&p->lock);
    (void)eventfd_write(p->wake, 1);
    return is_set;
}

void proxy_lose_response(struct proxy *p, uint64_t routes)
{
    (void)pthread_mutex_lock(&p->lock);
    p->losing = routes;
    (void)pthread_mutex_unlock(&p->lock);
}

void proxy_stop(struct proxy *p)
{
    if (p == NULL) {
        return;
    }
    (void)pthread_mutex_lock(&p->lock);
    p->stops = true;
    (void)pthread_mutex_unlock(&p->lock);
    (void)eventfd_write(p->wake, 1);
    (void)pthread_join(p->thread, NULL);
    while (p->count > 0) {
        close_connection(p, &p->connections[p->count - 1]);
    }
    for (unsigned i = 0; i < PROXY_ROUTES_MAX; i++) {
        (void)give_up(p->listeners[i]);
    }
    (void)close(p->wake);
    (void)pthread_mutex_destroy(&p->lock);
    free(p);
}
