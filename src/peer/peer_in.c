/*
 * Incoming connections. A link is a stranger until its HELLO is accepted; then it becomes
 * its peer's `in` and replaces an older one.
 *
 *   port      LISTENING -- accept() fails, no descriptors left --> closed
 *             closed -- open_again, after LISTEN_AGAIN_MS --> LISTENING
 *   link      STRANGER  on_hello -> on_identity, if its program knows identities -> admit
 *             STRANGER  admit -> UP or REFUSED, which is closed; or waits for peer_in_tick
 *                       while this replica does not know its own cluster
 *             STRANGER  too old, or the oldest of too many -> closed
 *             UP        replaced, silent, closed by the peer -> on_inbound(down)
 */
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include "base/check.h"
#include "base/log.h"
#include "base/mem.h"
#include "peer/peer_hello.h"
#include "peer/peer_internal.h"
#include "peer/peer_tls.h"

enum {
    QUEUE_BYTES = 4096, /* only the handshake and pings are sent on incoming connections */
    BACKLOG = 64,
    ACCEPTS_PER_ITERATION = 16, /* many new connections must not block the loop */
    LISTEN_AGAIN_MS = 1000,
};

static const struct peer_link_limits stranger_limits = {
    .queue_max = QUEUE_BYTES,
    .payload_max = HELLO_BYTES_MAX,
};

static uint64_t now(const struct peers *p)
{
    return uv_now(p->loop);
}

/* --- HELLO ------------------------------------------------------------------------- */

/* The handshake of an unknown peer so far; stored in `kept` of its link. */
struct introduction {
    struct hello hello;
    struct greeting greeting;
    bool complete;
};

static const char NOT_A_MEMBER[] = HELLO_NOT_A_MEMBER;
static const char ID_IN_USE[] = HELLO_ID_IN_USE;

/* Sends REFUSED and closes the link. `h` is NULL if the other side has not identified itself. */
static void refuse_link(struct peers *p, struct peer_link *l, const struct hello *h,
                        const char *reason)
{
    uint64_t *complained_ms = &p->complained_ms;
    uint64_t from = 0, not_member_at = 0;
    struct buf b;

    if (h != NULL) {
        struct peer *q = peer_find(p, h->from);

        from = h->from;
        if (q != NULL) {
            complained_ms = &q->in_refused_ms;
        }
    }
    if (reason == NOT_A_MEMBER && p->events.configuration != NULL) {
        not_member_at = p->events.configuration(p->events.data);
    }
    buf_init(&b, HELLO_BYTES_MAX);
    hello_put_refused(&b, reason, not_member_at);
    (void)peer_send_handshake(l, FRAME_REFUSED, &b); /* the link is closed in any case */
    if (peer_may_complain(p, complained_ms)) {
        log_event(LOG_WARN, "peer_refused", "claims_to_be=%" PRIu64 " why=%s", from, LOG_Q(reason));
    }
    l->phase = PEER_REFUSED;
    peer_link_finish(l, reason);
}

static const char *fault_of(const struct peer_link *l, const struct hello *h, const struct peer *q)
{
    const struct peers *p = l->data;

    if (l->tls != NULL && peertls_peer_id(l->tls) != h->from) {
        return HELLO_CERTIFICATE_ID;
    }
    if (h->version_min > HELLO_VERSION || h->version_max < HELLO_VERSION) {
        return HELLO_NO_VERSION;
    }
    if (memcmp(h->cluster_id, p->cluster_id, sizeof h->cluster_id) != 0) {
        return HELLO_OTHER_CLUSTER_ID;
    }
    if (h->to != p->id) {
        return HELLO_OTHER_ID;
    }
    if (h->from == p->id) {
        return HELLO_SAME_ID;
    }
    if (q == NULL) {
        return NOT_A_MEMBER;
    }
    /* Two processes with the same id would both vote, each without knowing the votes of the other.
     * A dead process counts as connected for at most PEER_DEAD_MS. */
    if (q->in != NULL && q->in_life != h->life) {
        return ID_IN_USE;
    }
    return NULL;
}

/* Closes the incoming link of the peer. The callback on_inbound may add or remove any peer. */
static void detach_incoming(struct peer *q, const char *why)
{
    struct peers *p = q->peers;
    struct peer_link *l = q->in;

    q->in = NULL;
    peer_link_close(l, why);
    if (!p->stopping && p->events.on_inbound != NULL) {
        p->events.on_inbound(p->events.data, q->id, false);
    }
}

/* Closes older links of this id, so that its events alternate. A peer that was removed and added
 * again may still have one. */
static void detach_older(struct peers *p, uint64_t id)
{
    struct list *l = p->peers.next;

    while (l != &p->peers) {
        struct peer *q = LIST_ENTRY(l, struct peer, list);

        l = l->next;
        if (q->id == id && q->in != NULL) {
            detach_incoming(q, "replaced by a newer connection");
            l = p->peers.next; /* the event may have removed any peer */
        }
    }
}

static void welcome(struct peers *p, struct peer_link *l)
{
    struct buf b;
    enum err e;

    buf_init(&b, HELLO_BYTES_MAX);
    hello_put_welcome(&b, p->http_address);
    e = peer_send_handshake(l, FRAME_WELCOME, &b);
    CHECK(e == ERR_OK);
}

static void remove_stranger(struct peers *p, struct peer_link *l)
{
    list_remove(&l->list);
    p->strangers_count--;
}

/* HELLO and greeting were accepted: the link now belongs to its peer. */
static void accept_peer(struct peer_link *l, const struct introduction *i)
{
    const struct hello *h = &i->hello;
    struct peers *p = l->data;
    struct peer *q;

    detach_older(p, h->from);
    q = peer_find(p, h->from);
    if (q == NULL || l->closing) {
        peer_link_close(l, "removed from the cluster");
        return;
    }
    remove_stranger(p, l);
    welcome(p, l);
    peer_link_admit(l, FRAME_PAYLOAD_MAX);
    memcpy(q->http_address, h->http_address, sizeof q->http_address);
    l->phase = PEER_UP;
    l->data = q;
    q->users++;
    q->in = l;
    peer_identity_update(p, l);
    if (q->in_life != h->life) {
        q->hint_is_due = true; /* a new process may have a new address */
    }
    q->in_life = h->life;
    q->greeting = i->greeting;
    q->last_heard_ms = now(p);
    peer_out_set_told(q, h->peer_address);
    if (q->dial == PEER_IDLE) {
        q->dial_at_ms = now(p); /* dial now: the peer has probably restarted */
    }
    if (p->events.on_greeting != NULL) {
        p->events.on_greeting(p->events.data, q->id, &i->greeting);
    }
    if (p->events.on_inbound != NULL) {
        p->events.on_inbound(p->events.data, q->id, true);
    }
}

/* Admits or refuses an unknown peer whose handshake is complete. Its statements about this replica
 * count only if it belongs to the same cluster. */
static void admit(struct peer_link *l)
{
    const struct introduction *i = l->kept;
    const struct hello *h = &i->hello;
    struct peers *p = l->data;
    const char *fault = fault_of(l, h, peer_find(p, h->from));
    const char *identity_fault = peer_identity_judge(p, &i->greeting);

    if ((fault == NULL || fault == NOT_A_MEMBER) && h->member_at != 0 &&
        p->events.on_member != NULL) {
        p->events.on_member(p->events.data, h->from, h->member_at, identity_fault != NULL);
    }
    if (identity_fault != NULL) {
        refuse_link(p, l, h, identity_fault);
        return;
    }
    if (fault == NOT_A_MEMBER && p->events.admit != NULL &&
        p->events.admit(p->events.data, h->from, h->peer_address)) {
        fault = fault_of(l, h, peer_find(p, h->from));
    }
    if (fault != NULL) {
        refuse_link(p, l, h, fault);
        return;
    }
    accept_peer(l, i);
}

/* Admits or refuses the unknown peers that waited until this replica knew its cluster. */
static void admit_waiting(struct peers *p)
{
    struct list *next = p->strangers.next;

    while (next != &p->strangers && !peer_identity_unknown(p)) {
        struct peer_link *l = LIST_ENTRY(next, struct peer_link, list);
        const struct introduction *i = l->kept;

        next = next->next;
        if (i != NULL && i->complete && !l->closing && l->phase == PEER_STRANGER) {
            admit(l);
            next = p->strangers.next; /* the events may have closed any link */
        }
    }
}

static void on_hello(struct peer_link *l, const struct frame *f)
{
    struct peers *p = l->data;
    struct introduction i = {.greeting = greeting_released};
    const char *fault;

    if (f->type != FRAME_HELLO || hello_get(f, &i.hello) != ERR_OK) {
        refuse_link(p, l, NULL, HELLO_MISSING);
        return;
    }
    fault = fault_of(l, &i.hello, peer_find(p, i.hello.from));
    /* NOT_A_MEMBER and ID_IN_USE are reported only after the greeting, which may show the real
     * cause: the peer belongs to another cluster. */
    if (fault != NULL && fault != NOT_A_MEMBER && fault != ID_IN_USE) {
        refuse_link(p, l, &i.hello, fault);
        return;
    }
    i.complete = i.hello.version_max == HELLO_VERSION || p->own.level <= HELLO_VERSION;
    l->kept = mem_alloc(sizeof i);
    memcpy(l->kept, &i, sizeof i);
    if (i.complete) {
        admit(l);
    } else {
        peer_identity_send(p, l);
        peer_link_flush(l); /* the loop flushes only the links of admitted peers */
    }
}

static void on_identity(struct peer_link *l, const struct frame *f)
{
    struct introduction *i = l->kept;
    struct peers *p = l->data;

    if (i->complete || f->type != FRAME_IDENTITY || hello_get_identity(f, &i->greeting) != ERR_OK) {
        refuse_link(p, l, &i->hello, "the second frame is not a valid IDENTITY");
        return;
    }
    i->complete = true;
    if (!peer_identity_unknown(p) || !i->greeting.founded) {
        admit(l);
    }
}

/* --- Links -------------------------------------------------------------------------- */

static void on_in_frame(struct peer_link *l, const struct frame *f)
{
    struct peer *q;

    if (l->phase == PEER_STRANGER) {
        if (l->kept == NULL) {
            on_hello(l, f);
        } else {
            on_identity(l, f);
        }
        return;
    }
    q = l->data;
    q->last_heard_ms = now(q->peers);
    if (f->type == FRAME_PING) {
        return;
    }
    if (f->type == FRAME_IDENTITY) {
        peer_identity_changed(q, l, f);
        return;
    }
    if (f->type < FRAME_APPEND_ENTRIES) {
        peer_link_close(l, "a handshake frame arrived after the handshake");
        return;
    }
    if (q->peers->events.on_frame != NULL) {
        q->peers->events.on_frame(q->peers->events.data, q->id, f);
    }
}

static void on_stranger_closed(struct peer_link *l)
{
    struct peers *p = l->data;

    if (list_linked(&l->list)) {
        remove_stranger(p, l);
    }
    if (!p->stopping) {
        p->stats.refused++;
        if (l->phase == PEER_STRANGER && peer_may_complain(p, &p->stranger_complained_ms)) {
            log_event(LOG_WARN, "peer_stranger_closed", "why=%s", LOG_Q(l->why));
        }
    }
    peer_release(p);
}

static void on_in_closed(struct peer_link *l)
{
    struct peers *p;
    struct peer *q;

    if (l->phase != PEER_UP) {
        on_stranger_closed(l);
        return;
    }
    q = l->data;
    p = q->peers;
    if (!p->stopping && !q->removed && peer_may_complain(p, &q->in_complained_ms)) {
        log_event(LOG_WARN, "peer_inbound_closed", "peer=%" PRIu64 " why=%s", q->id, LOG_Q(l->why));
    }
    if (q->in == l) {
        detach_incoming(q, l->why);
    }
    peer_unref(q);
}

static const struct peer_link_events in_events = {
    .frame = on_in_frame,
    .closed = on_in_closed,
};

/* --- Accepting ---------------------------------------------------------------------- */

/* Closes the oldest link of an unknown peer if their limit is reached. A real peer needs only a
 * moment to be admitted. */
static void make_room(struct peers *p)
{
    struct peer_link *oldest;

    if (p->strangers_count < PEER_STRANGERS_MAX) {
        return;
    }
    oldest = LIST_ENTRY(p->strangers.next, struct peer_link, list);
    remove_stranger(p, oldest);
    peer_link_close(oldest, "too many unknown peers at once");
}

/* Takes ownership of `fd`. */
static void add_stranger(struct peers *p, int fd)
{
    struct peer_link *l;

    make_room(p);
    l = peer_link_new(p->loop, &in_events, &stranger_limits);
    p->handles++;
    l->data = p;
    l->phase = PEER_STRANGER;
    l->since_ms = now(p);
    l->bytes_in = &p->stats.bytes_in;
    l->bytes_out = &p->stats.bytes_out;
    list_push_back(&p->strangers, &l->list);
    p->strangers_count++;
    if (uv_tcp_open(&l->tcp, fd) != 0) {
        (void)close(fd);
        peer_link_close(l, "accepting failed");
        return;
    }
    if (p->tls != NULL) {
        peer_link_secure(l, peertls_open(p->tls, 0));
    }
    peer_link_begin(l);
}

static void on_port_closed(uv_handle_t *handle)
{
    struct peer_port *port = handle->data;

    port->open = false;
    peer_release(port->peers);
}

static void close_port(struct peer_port *port)
{
    if (port->open && !uv_is_closing((uv_handle_t *)&port->poll)) {
        uv_close((uv_handle_t *)&port->poll, on_port_closed);
        (void)close(port->fd);
    }
}

void peer_in_stop(struct peers *p)
{
    for (unsigned i = 0; i < p->listen.count; i++) {
        close_port(&p->ports[i]);
    }
}

/* Closes the port for a while. The socket stays readable after an error, so the loop would spin if
 * the port remained open. */
static void suspend_port(struct peer_port *port, int uv_error)
{
    struct peers *p = port->peers;

    if (peer_may_complain(p, &p->port_complained_ms)) {
        log_event(LOG_ERROR, "peer_port_closed", "why=%s action=%s", LOG_Q(uv_strerror(uv_error)),
                  LOG_Q("raise the limit of open files; the port is opened again automatically"));
    }
    port->open_at_ms = now(p) + LISTEN_AGAIN_MS;
    close_port(port);
}

/* Accepts new connections. uv_listen() is not used because, since 1.45, libuv does not report
 * errors of accept(), and retries forever. */
static void on_connections(uv_poll_t *poll, int status, int events)
{
    struct peer_port *port = poll->data;

    (void)events;
    for (unsigned i = 0; status == 0 && i < ACCEPTS_PER_ITERATION; i++) {
        int fd = accept4(port->fd, NULL, NULL, SOCK_NONBLOCK | SOCK_CLOEXEC);

        if (fd >= 0) {
            add_stranger(port->peers, fd);
        } else if (errno == EAGAIN) {
            return;
        } else if (errno != ECONNABORTED && errno != EINTR) {
            status = uv_translate_sys_error(errno);
        }
    }
    if (status < 0) {
        suspend_port(port, status);
    }
}

/* Accepts connections from a listening socket, and takes ownership of it. */
static void open_port(struct peers *p, struct peer_port *port, int fd)
{
    int rv;

    CHECK(!port->open);
    rv = uv_poll_init(p->loop, &port->poll, fd);
    CHECK(rv == 0);
    port->poll.data = port;
    port->fd = fd;
    port->peers = p;
    port->open = true;
    p->handles++;
    rv = uv_poll_start(&port->poll, UV_READABLE, on_connections);
    CHECK(rv == 0);
}

enum err peer_in_start(struct peers *p, const char *address)
{
    enum err e = listen_start(&p->listen, address, BACKLOG);

    if (e != ERR_OK) {
        return e;
    }
    for (unsigned i = 0; i < p->listen.count; i++) {
        open_port(p, &p->ports[i], p->listen.fds[i]);
    }
    if (p->listen.absent) {
        log_event(LOG_WARN, "peer_address_absent", "address=%s action=%s", LOG_Q(address),
                  LOG_Q("none if this machine gets the address later; otherwise correct --peer"));
    }
    return ERR_OK;
}

/* Opens the ports again that were closed because no descriptor was left. */
static void open_again(struct peers *p)
{
    for (unsigned i = 0; i < p->listen.count; i++) {
        struct peer_port *port = &p->ports[i];
        int fd;

        if (port->open || now(p) < port->open_at_ms) {
            continue;
        }
        fd = listen_again(&p->listen, i, BACKLOG);
        if (fd >= 0) {
            open_port(p, port, fd);
        } else {
            port->open_at_ms = now(p) + LISTEN_AGAIN_MS;
        }
    }
}

void peer_in_tick(struct peers *p)
{
    for (struct list *l = p->strangers.next; l != &p->strangers; l = l->next) {
        struct peer_link *s = LIST_ENTRY(l, struct peer_link, list);

        if (now(p) - s->since_ms <= PEER_HANDSHAKE_MS) {
            continue;
        }
        if (s->kept == NULL) {
            peer_link_close(s, "no HELLO in time");
        } else {
            peer_link_close(s, "its cluster is not confirmed; add a member of that cluster to "
                               "--initial-cluster or --join");
        }
    }
    admit_waiting(p);
    open_again(p);
}
