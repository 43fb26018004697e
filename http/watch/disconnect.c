#include "http/watch/disconnect.h"

#include <linux/sockios.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/ioctl.h>
#include <sys/socket.h>
#include <time.h>
#include <unistd.h>

#include "base/buf.h"
#include "base/check.h"
#include "http/member_list.h"
#include "http/server/exchange.h"
#include "http/watch/direct.h"

enum {
    EVENTS_MAX = 64,
    PROBE_EVERY_S = 1,
    /* Limit for the head of the response to a claim. Its longest header is the request id. */
    HEAD_BYTES_MAX = 4096 + MEMBER_LIST_BYTES_MAX,
};

/* The prefix of every response. */
static const char opening[] = "HTTP/1.1 ";

void disconnect_table_init(struct disconnect_table *t)
{
    list_init(&t->asked);
    t->fd = epoll_create1(EPOLL_CLOEXEC);
    CHECK(t->fd >= 0);
}

void disconnect_table_fini(struct disconnect_table *t)
{
    CHECK(list_empty(&t->asked));
    close(t->fd);
}

/* TCP probes the client's machine each second. Three unanswered probes end the connection. */
static void enable_keepalive(int fd)
{
    const int on = 1, every_s = PROBE_EVERY_S, count = DISCONNECT_PROBES_S - PROBE_EVERY_S;

    (void)setsockopt(fd, SOL_SOCKET, SO_KEEPALIVE, &on, sizeof(on));
    (void)setsockopt(fd, IPPROTO_TCP, TCP_KEEPIDLE, &every_s, sizeof(every_s));
    (void)setsockopt(fd, IPPROTO_TCP, TCP_KEEPINTVL, &every_s, sizeof(every_s));
    (void)setsockopt(fd, IPPROTO_TCP, TCP_KEEPCNT, &count, sizeof(count));
}

bool disconnect_matters(const struct exchange *x)
{
    return x->query.wait > 0 &&
           (x->route == ROUTE_CLAIMS || x->route == ROUTE_LOCKS || x->route == ROUTE_NODE_LOCKS);
}

void disconnect_watch(struct exchange *x)
{
    struct epoll_event event = {.events = EPOLLRDHUP | EPOLLET, .data.ptr = x};

    if (x->disconnect.watched) {
        return;
    }
    list_init(&x->disconnect.link);
    x->disconnect.watched = true;
    /* A shorter wait is over before the probes could end it. */
    if (!x->conn->has_keepalive && x->query.wait >= DISCONNECT_PROBES_S) {
        x->conn->has_keepalive = true;
        enable_keepalive(x->conn->fd);
    }
    /* If this fails, disconnect_withhold() still detects a disconnect before the grant. */
    (void)epoll_ctl(x->host->disconnect->fd, EPOLL_CTL_ADD, x->conn->fd, &event);
}

void disconnect_forget(struct exchange *x)
{
    if (x->disconnect.watched) {
        x->disconnect.watched = false;
        list_remove(&x->disconnect.link);
        (void)epoll_ctl(x->host->disconnect->fd, EPOLL_CTL_DEL, x->conn->fd, NULL);
    }
}

/* Sends the next byte of the response early, to test the connection. Returns false if the client
 * has gone. */
static bool send_probe_byte(struct exchange *x)
{
    struct exchange_disconnect *p = &x->disconnect;

    if (p->ahead == sizeof(opening) - 1) {
        return true;
    }
    if (!direct_write(x->connection, x->conn->fd, opening + p->ahead, 1)) {
        return false;
    }
    p->ahead++;
    p->asked_ms = x->host->conns.now_ms;
    list_remove(&p->link);
    list_push_back(&x->host->disconnect->asked, &p->link);
    return true;
}

static bool is_closed(short events)
{
    return (events & (POLLERR | POLLHUP | POLLNVAL)) != 0;
}

bool disconnect_withhold(struct exchange *x)
{
    short events = conn_poll_hangup(x->conn);

    if (events == 0) {
        return false;
    }
    disconnect_watch(x);
    x->disconnect.withholds = true;
    if (is_closed(events) || !send_probe_byte(x)) {
        x->host->disconnect->lose(x);
    } else if (!list_linked(&x->disconnect.link)) {
        x->disconnect.withholds = false; /* all bytes that could be sent ahead were sent */
        return false;
    }
    return true;
}

void disconnect_on_event(struct disconnect_table *t)
{
    struct epoll_event events[EVENTS_MAX];
    int count = epoll_wait(t->fd, events, EVENTS_MAX, 0);

    for (int i = 0; i < count; i++) {
        struct exchange *x = events[i].data.ptr;

        if ((events[i].events & (EPOLLERR | EPOLLHUP)) != 0 || !send_probe_byte(x)) {
            t->lose(x);
        }
    }
}

static bool is_acknowledged(const struct exchange *x)
{
    int bytes;

    return ioctl(x->conn->fd, SIOCOUTQ, &bytes) == 0 && bytes == 0;
}

bool disconnect_turn(struct disconnect_table *t)
{
    struct list *next;

    for (struct list *at = t->asked.next; at != &t->asked; at = next) {
        struct exchange *x = LIST_ENTRY(at, struct exchange, disconnect.link);

        next = at->next;
        /* Check for a reset first, because a reset also discards the unacknowledged bytes. Check
         * the timeout last, because this process may have been suspended meanwhile. */
        if (is_closed(conn_poll_hangup(x->conn))) {
            t->lose(x);
        } else if (is_acknowledged(x)) {
            list_remove(&x->disconnect.link);
            if (x->disconnect.withholds) {
                t->deliver(x);
            }
        } else if (x->host->conns.now_ms - x->disconnect.asked_ms >= DISCONNECT_ASK_MS) {
            t->lose(x);
        }
    }
    return !list_empty(&t->asked);
}

void disconnect_end(struct disconnect_table *t)
{
    struct list *next;

    for (struct list *at = t->asked.next; at != &t->asked; at = next) {
        struct exchange *x = LIST_ENTRY(at, struct exchange, disconnect.link);

        next = at->next;
        if (x->disconnect.withholds) {
            t->lose(x);
        }
    }
}

/* --- The response ------------------------------------------------------------- */

static enum MHD_Result on_header(void *data, enum MHD_ValueKind kind, const char *name,
                                 const char *value)
{
    (void)kind;
    buf_printf(data, "%s: %s\r\n", name, value);
    return MHD_YES;
}

static void put_date(struct buf *out)
{
    time_t now = time(NULL);
    char text[64];
    struct tm utc;

    if (gmtime_r(&now, &utc) != NULL &&
        strftime(text, sizeof(text), "Date: %a, %d %b %Y %H:%M:%S GMT\r\n", &utc) > 0) {
        buf_put_string(out, text);
    }
}

enum MHD_Result disconnect_answer(struct exchange *x, struct MHD_Response *r)
{
    struct buf out;
    bool sent = false;

    buf_init(&out, HEAD_BYTES_MAX + x->out.len);
    buf_printf(&out, "%s%d %s\r\n", opening, x->status,
               MHD_get_reason_phrase_for((unsigned)x->status));
    put_date(&out);
    MHD_get_response_headers(r, on_header, &out);
    buf_printf(&out, "Content-Length: %zu\r\n\r\n", x->out.len);
    buf_put(&out, x->out.data, x->out.len);
    if (!out.overflow) {
        sent =
            direct_write(x->connection, x->conn->fd, (const char *)out.data + x->disconnect.ahead,
                         out.len - x->disconnect.ahead);
    }
    buf_fini(&out);
    return sent ? MHD_YES : MHD_NO;
}
