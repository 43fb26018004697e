#include "http/server/tls_link.h"

#include <errno.h>
#include <gnutls/gnutls.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/param.h>
#include <sys/socket.h>
#include <unistd.h>

#include "base/mem.h"
#include "http/watch/direct.h"
#include "web/tls.h"

enum {
    AHEAD_BYTES = 1024,
    EVENTS_MAX = 64,
    HELD_BODY_MAX = 1024,
    /* The approximate size of a response's headers. An estimate is enough, because direct_fits()
     * has a wide margin. */
    HEAD_BYTES = 512,
    /* One check of the socket's free space covers this many bytes of held responses. */
    CREDIT_BYTES = DIRECT_BYTES_MAX,
};

enum state { RUNNING, WAITING, QUEUED, OPEN };

struct tls_link {
    struct list link; /* in one list of `all`, or in none */
    struct tls_links *all;
    struct MHD_Connection *connection;
    gnutls_session_t session;
    int fd;
    enum state state;
    bool has_step; /* RUNNING: the handshake may read until the socket is empty */
    bool has_read; /* bytes of the handshake were read */
    bool holds;
    uint32_t window; /* see direct_window(); 0: not known yet */
    size_t credit;   /* bytes that definitely fit into the socket */
    size_t ahead_at, ahead_len;
    uint8_t ahead[AHEAD_BYTES];
};

/* --- Reading ------------------------------------------------------------------- */

/* Reads through the buffer `ahead`, which saves a system call: GnuTLS asks for the 5 bytes of a
 * record's header first. libmicrohttpd reads until it gets EAGAIN, so no data is left in
 * `ahead`. */
static ssize_t read_ahead(struct tls_link *l, void *to, size_t len)
{
    if (l->ahead_len == 0) {
        ssize_t got;

        if (len >= sizeof l->ahead) {
            return recv(l->fd, to, len, 0);
        }
        got = recv(l->fd, l->ahead, sizeof l->ahead, 0);
        if (got <= 0) {
            return got;
        }
        l->ahead_at = 0;
        l->ahead_len = (size_t)got;
    }
    len = MIN(len, l->ahead_len);
    memcpy(to, l->ahead + l->ahead_at, len);
    l->ahead_at += len;
    l->ahead_len -= len;
    return (ssize_t)len;
}

/* Whether the client has closed its side before it got a message, so the handshake cannot end. */
static bool is_abandoned(const struct tls_link *l)
{
    struct pollfd p = {.fd = l->fd, .events = POLLRDHUP};

    if (l->has_read) {
        return false;
    }
    return poll(&p, 1, 0) == 1;
}

static ssize_t read_handshake(struct tls_link *l, void *to, size_t len)
{
    struct tls_links *all = l->all;
    ssize_t got = -1;

    if (is_abandoned(l)) {
        return 0;
    }
    if (l->state == RUNNING && !l->has_step && all->steps > 0) {
        all->steps--;
        l->has_step = true;
    }
    errno = EAGAIN;
    if (l->has_step) {
        got = read_ahead(l, to, len);
        l->has_read = l->has_read || got > 0;
    }
    if (got < 0 && errno == EAGAIN && l->state == RUNNING) {
        l->state = l->has_step ? WAITING : QUEUED;
        l->has_step = false;
        list_push_back(&all->stopped, &l->link);
    }
    return got;
}

static ssize_t on_pull(gnutls_transport_ptr_t data, void *to, size_t len)
{
    struct tls_link *l = data;

    if (l->state == OPEN) {
        return read_ahead(l, to, len);
    }
    return read_handshake(l, to, len);
}

/* If a timeout is set, GnuTLS calls this before it reads. Reads never block, so always report
 * data. */
static int on_pull_timeout(gnutls_transport_ptr_t data, unsigned ms)
{
    (void)data;
    (void)ms;
    return 1;
}

/* Marks the link as OPEN. The client's Finished is the last message that a server reads in any
 * handshake. */
static int on_finished(gnutls_session_t session, unsigned type, unsigned when, unsigned incoming,
                       const gnutls_datum_t *message)
{
    gnutls_transport_ptr_t for_pull, for_push;

    (void)type;
    (void)when;
    (void)message;
    if (incoming) {
        gnutls_transport_get_ptr2(session, &for_pull, &for_push);
        ((struct tls_link *)for_pull)->state = OPEN;
    }
    return 0;
}

/* --- Handshakes ---------------------------------------------------------------- */

/* Removes the first link of a list that is not empty. */
static struct tls_link *pop(struct list *list)
{
    struct list *link = list_pop_front(list);

    return LIST_ENTRY(link, struct tls_link, link);
}

static void resume(struct tls_link *l)
{
    l->state = RUNNING;
    l->has_step = true;
    MHD_resume_connection(l->connection);
}

/* libmicrohttpd documents suspending only for its callbacks, because other threads could interfere.
 * This is its own thread, between two runs. */
void tls_links_after_run(struct tls_links *all)
{
    while (!list_empty(&all->stopped)) {
        struct tls_link *l = pop(&all->stopped);
        struct epoll_event event = {.events = EPOLLIN, .data.ptr = l};

        MHD_suspend_connection(l->connection);
        if (l->state == WAITING && epoll_ctl(all->fd, EPOLL_CTL_ADD, l->fd, &event) == 0) {
            list_push_back(&all->waiting, &l->link);
        } else {
            l->state = QUEUED;
            list_push_back(&all->queued, &l->link);
        }
    }
}

void tls_links_on_event(struct tls_links *all)
{
    struct epoll_event events[EVENTS_MAX];
    const int n = epoll_wait(all->fd, events, EVENTS_MAX, 0);

    for (int i = 0; i < n; i++) {
        struct tls_link *l = events[i].data.ptr;

        (void)epoll_ctl(all->fd, EPOLL_CTL_DEL, l->fd, NULL);
        list_remove(&l->link);
        l->state = QUEUED;
        /* Handshakes in progress take priority over new ones. */
        list_push_front(&all->queued, &l->link);
    }
}

bool tls_links_turn(struct tls_links *all)
{
    unsigned resumed = 0;

    all->steps = TLS_LINK_STEPS + all->extra_steps;
    while (all->steps > 0 && resumed < EVENTS_MAX && !list_empty(&all->queued)) {
        struct tls_link *l = pop(&all->queued);

        if (!is_abandoned(l)) {
            all->steps--;
        }
        resume(l);
        resumed++;
    }
    if (list_empty(&all->queued)) {
        all->extra_steps = 0;
    } else if (TLS_LINK_STEPS + all->extra_steps < TLS_LINK_STEPS_MAX) {
        all->extra_steps++;
    }
    return resumed > 0;
}

bool tls_link_has_begun(const struct tls_link *l)
{
    return l != NULL && (l->has_read || l->state == QUEUED);
}

bool tls_links_have_work(const struct tls_links *all)
{
    return !list_empty(&all->queued);
}

bool tls_links_are_congested(const struct tls_links *all)
{
    return TLS_LINK_STEPS + all->extra_steps == TLS_LINK_STEPS_MAX;
}

static void resume_list(const struct tls_links *all, struct list *list)
{
    while (!list_empty(list)) {
        struct tls_link *l = pop(list);

        (void)epoll_ctl(all->fd, EPOLL_CTL_DEL, l->fd, NULL);
        resume(l);
    }
}

void tls_links_resume_all(struct tls_links *all)
{
    resume_list(all, &all->waiting);
    resume_list(all, &all->queued);
}

/* --- Responses ----------------------------------------------------------------- */

/* A held response must fit into the socket, because a remainder could not be sent later
 * (direct.h). */
void tls_link_hold(struct tls_link *l, size_t body_bytes)
{
    size_t bytes;

    if (l == NULL) {
        return;
    }
    if (body_bytes > HELD_BODY_MAX) {
        l->credit = 0;
        return;
    }
    bytes = HEAD_BYTES + body_bytes;
    if (l->credit < bytes) {
        if (l->window == 0) {
            l->window = direct_window(l->fd);
        }
        l->credit = MIN(l->window / 2, (uint32_t)CREDIT_BYTES);
        if (!direct_fits(l->fd, l->window, l->credit)) {
            l->credit = 0;
        }
    }
    l->holds = l->credit >= bytes;
    if (l->holds) {
        l->credit -= bytes;
        gnutls_record_cork(l->session);
    }
}

bool tls_link_flush(struct tls_link *l)
{
    const int off = 0;

    if (l == NULL || !l->holds) {
        return true;
    }
    l->holds = false;
    /* libmicrohttpd corks the socket for the head, and believes that it has sent everything. */
    (void)setsockopt(l->fd, IPPROTO_TCP, TCP_CORK, &off, sizeof off);
    if (gnutls_record_uncork(l->session, 0) < 0) {
        return false;
    }
    return gnutls_record_check_corked(l->session) == 0;
}

/* --- Lifetime ------------------------------------------------------------------ */

struct tls_link *tls_link_new(struct tls_links *all, struct MHD_Connection *connection, int fd)
{
    const union MHD_ConnectionInfo *info =
        MHD_get_connection_info(connection, MHD_CONNECTION_INFO_GNUTLS_SESSION);
    const int on = 1;
    gnutls_transport_ptr_t for_pull, for_push;
    struct tls_link *l;

    if (info == NULL || info->tls_session == NULL) {
        return NULL;
    }
    l = mem_alloc(sizeof *l);
    *l = (struct tls_link){
        .all = all, .connection = connection, .session = info->tls_session, .fd = fd};
    list_init(&l->link);
    gnutls_transport_get_ptr2(l->session, &for_pull, &for_push);
    gnutls_transport_set_ptr2(l->session, l, for_push);
    gnutls_transport_set_pull_function(l->session, on_pull);
    gnutls_transport_set_pull_timeout_function(l->session, on_pull_timeout);
    gnutls_handshake_set_hook_function(l->session, GNUTLS_HANDSHAKE_FINISHED, GNUTLS_HOOK_POST,
                                       on_finished);
    tls_allow_resumption(l->session);
    /* GnuTLS sends a group of handshake messages in several writes. Without TCP_NODELAY, the second
     * write would wait for a round trip. */
    (void)setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &on, sizeof on);
    return l;
}

void tls_link_free(struct tls_link *l)
{
    if (l != NULL) {
        list_remove(&l->link);
        free(l);
    }
}

bool tls_links_init(struct tls_links *all)
{
    *all = (struct tls_links){.fd = epoll_create1(EPOLL_CLOEXEC)};
    list_init(&all->stopped);
    list_init(&all->waiting);
    list_init(&all->queued);
    return all->fd >= 0;
}

void tls_links_fini(struct tls_links *all)
{
    (void)close(all->fd);
}
