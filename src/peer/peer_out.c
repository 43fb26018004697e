/*
 * The outgoing side of a peer: its state `dial` and, while LINKED, the phase of its link.
 *
 *   IDLE       peer_out_dial when dial_at_ms is reached -> RESOLVING (a name) or DIALLING
 *   RESOLVING  peer_out_resolve -> DIALLING or IDLE
 *   DIALLING   on_connected -> GREETING; after CONNECT_MS -> IDLE
 *   GREETING   IDENTITY -> responds with this replica's identity
 *              WELCOME -> UP, on_link(up); after PEER_HANDSHAKE_MS -> IDLE
 *              REFUSED, or WELCOME from another cluster -> REFUSED
 *   REFUSED    on_out_closed -> IDLE
 *   UP         on_out_closed -> IDLE, on_link(down)
 *
 * The pause before the next attempt doubles each time. It is reset only by a link that
 * lasted. Otherwise two replicas with the same id would replace each other in a fast loop.
 *
 * A name server may return the old address of a moved peer for a long time. So the hint (peer.h)
 * is dialled after each failure of the name, and without a pause when it is new. It never replaces
 * the name: behind NAT or a proxy, a peer connects from an address at which it does not listen.
 */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <sys/param.h>

#include "base/address.h"
#include "base/check.h"
#include "base/log.h"
#include "base/resolver.h"
#include "peer/peer_hello.h"
#include "peer/peer_internal.h"
#include "peer/peer_tls.h"

/* How long to wait for a DNS lookup. After LOOKUP_WAIT_MS, addresses from an earlier lookup are
 * dialled. If there are none, the peer's other address is tried after LOOKUP_WAIT_MAX_MS. The
 * lookup continues in both cases. */
enum { LOOKUP_WAIT_MS = 300, LOOKUP_WAIT_MAX_MS = 2000 };

static uint64_t now(const struct peers *p)
{
    return uv_now(p->loop);
}

static void redial_later(struct peer *q)
{
    struct peers *p = q->peers;
    unsigned jitter;

    p->seed = p->seed * 1664525u + 1013904223u; /* any distribution is good enough */
    jitter = (p->seed >> 16) % (q->redial_ms / 2 + 1);
    q->dial = PEER_IDLE;
    q->dial_at_ms = now(p) + q->redial_ms / 2 + jitter;
    q->redial_ms = MIN(q->redial_ms * 2, PEER_REDIAL_MAX_MS);
}

const char *peer_out_address(const struct peer *q)
{
    return q->elsewhere ? q->told : q->address;
}

static void forget_resolver(struct peer *q, bool elsewhere)
{
    resolver_free(q->resolvers[elsewhere]);
    q->resolvers[elsewhere] = NULL;
    if (q->dial == PEER_RESOLVING && q->elsewhere == elsewhere) {
        q->dial = PEER_IDLE;
        q->dial_at_ms = now(q->peers);
    }
}

void peer_out_fini(struct peer *q)
{
    resolver_free(q->resolvers[0]);
    resolver_free(q->resolvers[1]);
}

void peer_out_set_told(struct peer *q, const char *address)
{
    struct address ignored;

    if (!q->peers->fixed_addresses && address_parse(address, &ignored) &&
        strcmp(q->told, address) != 0) {
        snprintf(q->told, sizeof q->told, "%s", address);
        forget_resolver(q, true);
    }
}

/* Sets the port, and converts an IPv4 address that an IPv6 socket has reported. */
static void complete_hint(struct sockaddr_storage *hint, uint16_t port)
{
    struct sockaddr_in6 *v6 = (void *)hint;
    struct sockaddr_in *v4 = (void *)hint;

    if (hint->ss_family == AF_INET) {
        v4->sin_port = htons(port);
    } else if (IN6_IS_ADDR_V4MAPPED(&v6->sin6_addr)) {
        struct sockaddr_in plain = {.sin_family = AF_INET, .sin_port = htons(port)};

        memcpy(&plain.sin_addr, &v6->sin6_addr.s6_addr[12], sizeof plain.sin_addr);
        memset(hint, 0, sizeof *hint);
        memcpy(hint, &plain, sizeof plain);
    } else {
        v6->sin6_port = htons(port);
    }
}

/* Returns whether the next attempt is at the hint, and gets it. */
static bool get_due_hint(const struct peer *q, struct sockaddr_storage *ret_hint)
{
    const bool uses_hints = q->peers->tls != NULL && !q->peers->fixed_addresses;
    const bool has_failed = q->trouble[0] != '\0';
    struct sockaddr_storage hint = {0};
    int len = sizeof hint;
    struct address name;

    if (!uses_hints || !has_failed || !q->hint_is_due) {
        return false;
    }
    if (!address_parse(q->address, &name) || address_is_numeric(&name)) {
        return false;
    }
    if (q->in == NULL || uv_tcp_getpeername(&q->in->tcp, (struct sockaddr *)&hint, &len) != 0) {
        hint = q->reached;
    }
    if (hint.ss_family == AF_UNSPEC) {
        return false;
    }
    complete_hint(&hint, name.port);
    if (memcmp(&hint, &q->to, sizeof hint) == 0) {
        return false; /* the last attempt was there */
    }
    *ret_hint = hint;
    return true;
}

static void hurry_to_hint(struct peer *q)
{
    struct sockaddr_storage hint;

    if (get_due_hint(q, &hint)) {
        q->dial_at_ms = now(q->peers);
    }
}

void peer_out_hint(struct peer *q, const char *numeric)
{
    struct sockaddr_storage at;
    struct address ip;

    if (!address_parse(numeric, &ip) || !address_to_sockaddr(&ip, &at)) {
        return;
    }
    if (memcmp(&at, &q->reached, sizeof at) != 0) {
        q->reached = at;
        q->hint_is_due = true;
        hurry_to_hint(q);
    }
}

/* After a failed attempt: selects the hint and then the other address, if they exist. */
static void use_other_address(struct peer *q)
{
    q->hint_is_due = true;
    q->elsewhere = !q->elsewhere && q->told[0] != '\0' && strcmp(q->told, q->address) != 0;
}

static void complain(struct peer *q, const char *what, enum link_fault fault, const char *why,
                     uint64_t *complained_ms)
{
    q->fault = fault;
    snprintf(q->trouble, sizeof q->trouble, "%s", why);
    if (peer_may_complain(q->peers, complained_ms)) {
        log_event(LOG_WARN, what, "peer=%" PRIu64 " address=%s why=%s", q->id,
                  LOG_Q(peer_out_address(q)), LOG_Q(why));
    }
}

static void on_refused(struct peer_link *l, struct peer *q, const struct frame *f)
{
    struct peers *p = q->peers;
    struct hello_refusal refusal;
    const struct greeting *theirs = l->kept == NULL ? &greeting_released : l->kept;

    q->redial_ms = PEER_REDIAL_REFUSED_MS;
    peer_link_close(l, "refused");
    if (hello_get_refused(f, &refusal) == ERR_OK) {
        l->phase = PEER_REFUSED;
        complain(q, "peer_refused_us", hello_fault_of(refusal.reason), refusal.reason,
                 &q->refused_ms);
        if (refusal.not_member_at != 0 && p->events.on_stranger != NULL &&
            peer_identity_judge(p, theirs) == NULL) {
            p->events.on_stranger(p->events.data, q->id, refusal.not_member_at);
        }
    }
}

/* The other side sends its IDENTITY first, and this replica answers with its own. Each side judges
 * the other, so that both can log what is wrong. */
static void on_identity(struct peer_link *l, struct peer *q, const struct frame *f)
{
    const struct peers_events *events = &q->peers->events;
    struct greeting theirs;

    if (l->kept != NULL || hello_get_identity(f, &theirs) != ERR_OK) {
        peer_link_close(l, "its IDENTITY is malformed");
        return;
    }
    peer_identity_dialled(q, &theirs);
    peer_identity_respond(q->peers, l, &theirs);
    if (events->on_dialled != NULL) {
        events->on_dialled(events->data, q->id, &theirs);
    }
}

static void on_welcome(struct peer_link *l, struct peer *q, const struct frame *f)
{
    struct peers *p = q->peers;
    char http_address[PEER_ADDRESS_MAX];
    const struct greeting *theirs;
    const char *fault;

    if (f->type != FRAME_WELCOME || hello_get_welcome(f, http_address) != ERR_OK) {
        peer_link_close(l, "the response to HELLO is malformed");
        return;
    }
    theirs = l->kept == NULL ? &greeting_released : l->kept;
    fault = peer_identity_judge(p, theirs);
    if (fault != NULL) {
        q->redial_ms = PEER_REDIAL_REFUSED_MS;
        l->phase = PEER_REFUSED;
        complain(q, "peer_refused", hello_fault_of(fault), fault, &q->refused_ms);
        peer_link_close(l, fault);
        return;
    }
    memcpy(q->http_address, http_address, sizeof q->http_address);
    q->greeting = *theirs;
    l->phase = PEER_UP;
    peer_identity_update(p, l);
    l->since_ms = now(p);
    q->reached = q->to;
    if (q->at_hint) {
        q->elsewhere = false; /* the hint stands for the configured name */
    }
    q->trouble[0] = '\0';
    q->fault = LINK_FAULT_NONE;
    q->complained_ms = q->refused_ms = 0;
    log_event(LOG_INFO, "peer_connected", "peer=%" PRIu64 " address=%s", q->id,
              LOG_Q(peer_out_address(q)));
    if (p->events.on_greeting != NULL) {
        p->events.on_greeting(p->events.data, q->id, &q->greeting);
    }
    if (p->events.on_link != NULL) {
        p->events.on_link(p->events.data, q->id, true);
    }
}

static void on_out_frame(struct peer_link *l, const struct frame *f)
{
    struct peer *q = l->data;

    q->last_heard_ms = now(q->peers);
    if (l->phase == PEER_GREETING && f->type == FRAME_REFUSED) {
        on_refused(l, q, f);
    } else if (l->phase == PEER_GREETING && f->type == FRAME_IDENTITY) {
        on_identity(l, q, f);
    } else if (l->phase == PEER_GREETING) {
        on_welcome(l, q, f);
    } else if (f->type == FRAME_IDENTITY) {
        peer_identity_changed(q, l, f);
    } else if (f->type != FRAME_PING) {
        peer_link_close(l, "a response came over the wrong connection");
    }
}

static void on_out_closed(struct peer_link *l)
{
    struct peer *q = l->data;
    struct peers *p = q->peers;
    bool was_up = l->phase == PEER_UP;

    q->out = NULL;
    peer_identity_lost(p);
    if (was_up && now(p) - l->since_ms >= PEER_REDIAL_MAX_MS) {
        q->redial_ms = PEER_REDIAL_MIN_MS;
    }
    redial_later(q);
    if (was_up && !p->stopping) {
        log_event(LOG_WARN, "peer_disconnected", "peer=%" PRIu64 " why=%s", q->id, LOG_Q(l->why));
        if (p->events.on_link != NULL) {
            p->events.on_link(p->events.data, q->id, false);
        }
    } else if (!p->stopping && l->phase != PEER_REFUSED && !q->at_hint) {
        complain(q, "peer_unreachable", l->fault, l->why, &q->complained_ms);
    }
    if (!was_up && !q->at_hint) {
        if (q->resolvers[q->elsewhere] != NULL) {
            resolver_avoid(q->resolvers[q->elsewhere], &q->to);
        }
        use_other_address(q);
    }
    hurry_to_hint(q);
    peer_unref(q);
}

/* Only WELCOME, REFUSED, IDENTITY and pings are received on outgoing connections. */
static const struct peer_link_limits out_limits = {
    .queue_max = PEER_QUEUE_BYTES_MAX,
    .payload_max = HELLO_BYTES_MAX,
};

static const struct peer_link_events out_events = {
    .frame = on_out_frame,
    .closed = on_out_closed,
};

static void greet(struct peer_link *l, const struct peer *q)
{
    const struct peers *p = q->peers;
    struct hello h = {.version_min = HELLO_VERSION,
                      .version_max = (uint16_t)MAX(p->own.level, HELLO_VERSION),
                      .from = p->id,
                      .to = q->id,
                      .life = p->life};
    struct buf b;
    enum err e;

    if (p->events.member_at != NULL) {
        h.member_at = p->events.member_at(p->events.data, q->id);
    }
    memcpy(h.cluster_id, p->cluster_id, sizeof h.cluster_id);
    snprintf(h.http_address, sizeof h.http_address, "%s", p->http_address);
    snprintf(h.peer_address, sizeof h.peer_address, "%s", p->peer_address);
    buf_init(&b, HELLO_BYTES_MAX);
    hello_put(&b, &h);
    e = peer_send_handshake(l, FRAME_HELLO, &b);
    CHECK(e == ERR_OK);
}

static void on_connected(uv_connect_t *connect, int status)
{
    struct peer_link *l = connect->data;

    if (l->closing) {
        return;
    }
    if (status < 0) {
        peer_link_close(l, uv_strerror(status));
        return;
    }
    l->phase = PEER_GREETING;
    peer_link_begin(l);
    if (!l->closing) {
        greet(l, l->data);
    }
}

static void connect_to(struct peer *q, const struct sockaddr_storage *to)
{
    struct peers *p = q->peers;
    struct peer_link *l = peer_link_new(p->loop, &out_events, &out_limits);
    int rv;

    p->handles++;
    l->data = q;
    l->phase = PEER_DIALLING;
    l->since_ms = now(p);
    l->bytes_in = &p->stats.bytes_in;
    l->bytes_out = &p->stats.bytes_out;
    q->out = l;
    q->users++;
    q->dial = PEER_LINKED;
    q->to = *to;
    q->connect.data = l;
    if (p->tls != NULL) {
        peer_link_secure(l, peertls_open(p->tls, q->id));
    }
    rv = uv_tcp_connect(&q->connect, &l->tcp, (const struct sockaddr *)&q->to, on_connected);
    if (rv != 0) {
        peer_link_close(l, uv_strerror(rv));
    }
}

void peer_out_resolve(struct peer *q)
{
    struct resolver *r = q->resolvers[q->elsewhere];
    bool answered = resolver_wait(r, 0);
    struct sockaddr_storage to;
    bool known = resolver_get(r, 0, &to);
    const uint64_t wait_ms = known ? LOOKUP_WAIT_MS : LOOKUP_WAIT_MAX_MS;
    char why[RESOLVER_WHY_MAX];

    if (!answered && now(q->peers) - q->asked_ms < wait_ms) {
        return;
    }
    if (known) {
        connect_to(q, &to);
        return;
    }
    resolver_get_why(r, why);
    complain(q, "peer_unresolved", LINK_FAULT_UNRESOLVED,
             answered ? why : "no name server has answered yet", &q->complained_ms);
    memset(&q->to, 0, sizeof q->to); /* this attempt dialled no address */
    use_other_address(q);
    redial_later(q);
    hurry_to_hint(q);
}

/* The resolver of the host in `a`, which is the address that is dialled. */
static struct resolver *resolver_of(struct peer *q, bool elsewhere, const struct address *a)
{
    if (q->resolvers[elsewhere] == NULL) {
        q->resolvers[elsewhere] = resolver_new(a->host, a->port);
        CHECK(q->resolvers[elsewhere] != NULL);
    }
    return q->resolvers[elsewhere];
}

void peer_out_dial(struct peer *q)
{
    struct sockaddr_storage to;
    struct address a;
    const bool is_valid = address_parse(peer_out_address(q), &a);

    CHECK(is_valid);
    q->at_hint = get_due_hint(q, &to);
    q->hint_is_due = false;
    if (q->at_hint || address_to_sockaddr(&a, &to)) {
        connect_to(q, &to);
        return;
    }
    resolver_ask(resolver_of(q, q->elsewhere, &a));
    q->dial = PEER_RESOLVING;
    q->asked_ms = now(q->peers);
}

void peer_out_remember(struct peer *q, const char *address, const char *numeric)
{
    struct sockaddr_storage at;
    struct address name, ip;

    if (strcmp(q->address, address) != 0) {
        return;
    }
    if (!address_parse(address, &name) || address_is_numeric(&name)) {
        return;
    }
    if (!address_parse(numeric, &ip) || !address_to_sockaddr(&ip, &at)) {
        return;
    }
    resolver_remember(resolver_of(q, false, &name), &at);
    /* A replica without data could adopt the identity of another cluster at an old address. */
    if (q->reached.ss_family == AF_UNSPEC && q->peers->own.has_data) {
        q->reached = at;
    }
}

void peer_out_set_address(struct peer *q, const char *address)
{
    snprintf(q->address, sizeof q->address, "%s", address);
    forget_resolver(q, false);
    memset(&q->reached, 0, sizeof q->reached);
    if (q->dial == PEER_RESOLVING) {
        q->dial = PEER_IDLE; /* abandon the lookup of the announced address */
    }
    q->elsewhere = false;
    q->redial_ms = PEER_REDIAL_MIN_MS;
    q->dial_at_ms = now(q->peers);
    peer_link_close(q->out, "the address changed");
}
