#include "peer/peer.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include <sys/random.h>

#include "base/address.h"
#include "base/check.h"
#include "base/log.h"
#include "base/mem.h"
#include "peer/peer_internal.h"
#include "peer/peer_tls.h"

enum {
    TICK_MS = 50,
    /* The longest round trip at which replicas connect. TCP resends a lost SYN after 1 s. So even
     * with the longest pause between attempts, a repaired network is detected within 1.2 s. */
    CONNECT_MS = 1500,
    CERTIFICATE_CHECK_MS = 60000, /* interval for checking the certificates of open links */
    COMPLAIN_MS = 30000,          /* pause before the same warning is logged again */
};

static uint64_t now(const struct peers *p)
{
    return uv_now(p->loop);
}

struct peer *peer_find(const struct peers *p, uint64_t id)
{
    for (struct list *l = p->peers.next; l != &p->peers; l = l->next) {
        struct peer *q = LIST_ENTRY(l, struct peer, list);

        if (q->id == id && !q->removed) {
            return q;
        }
    }
    return NULL;
}

static bool is_up(const struct peer_link *l)
{
    return l != NULL && l->phase == PEER_UP && !l->closing;
}

bool peer_may_complain(const struct peers *p, uint64_t *complained_ms)
{
    return log_due(complained_ms, now(p), COMPLAIN_MS);
}

/* --- Releasing ------------------------------------------------------------------- */

static void forget(struct peer *q)
{
    list_remove(&q->list);
    peer_out_fini(q);
    free(q);
}

void peer_release(struct peers *p)
{
    void (*stopped)(void *data) = p->stopped;
    void *data = p->stopped_data;

    CHECK(p->handles > 0);
    p->handles--;
    if (!p->stopping || p->handles != 0) {
        return;
    }
    while (!list_empty(&p->peers)) {
        forget(LIST_ENTRY(p->peers.next, struct peer, list));
    }
    peertls_release(p->tls);
    free(p);
    if (stopped != NULL) {
        stopped(data);
    }
}

void peer_unref(struct peer *q)
{
    struct peers *p = q->peers;

    CHECK(q->users > 0);
    q->users--;
    if (q->removed && q->users == 0) {
        forget(q);
    }
    peer_release(p);
}

enum err peer_send_handshake(struct peer_link *l, enum frame_type type, struct buf *payload)
{
    struct frame f = {.type = type, .payload = payload->data, .payload_len = payload->len};
    enum err e = peer_link_send(l, &f);

    buf_fini(payload);
    return e;
}

static void on_handle_closed(uv_handle_t *handle)
{
    peer_release(handle->data);
}

/* --- Timers ---------------------------------------------------------------------------- */

static void check_link(struct peers *p, struct peer_link *l, uint64_t late_ms)
{
    static const struct frame ping = {.type = FRAME_PING};

    if (l == NULL || l->closing || !l->begun) {
        return;
    }
    /* This process was suspended for `late_ms`. What the other side sent meanwhile is not read
     * yet. */
    l->heard_ms = MIN(l->heard_ms + late_ms, now(p));
    if (now(p) - l->heard_ms > PEER_DEAD_MS) {
        peer_link_close(l, "silent for too long");
    } else if (l->phase == PEER_UP && now(p) - l->sent_ms >= PEER_PING_MS &&
               peer_link_queued(l) == 0) {
        (void)peer_link_send(l, &ping); /* cannot fail, as the queue is empty */
    }
}

static void check_peer(struct peer *q, uint64_t late_ms)
{
    struct peers *p = q->peers;

    if (q->dial == PEER_IDLE && now(p) >= q->dial_at_ms && !q->removed) {
        peer_out_dial(q);
    } else if (q->dial == PEER_RESOLVING && !q->removed) {
        peer_out_resolve(q);
    }
    if (q->out != NULL && q->out->phase == PEER_DIALLING &&
        now(p) - q->out->since_ms > CONNECT_MS) {
        peer_link_close(q->out, "connecting timed out");
    }
    if (q->out != NULL && q->out->phase == PEER_GREETING &&
        now(p) - q->out->since_ms > PEER_HANDSHAKE_MS) {
        peer_link_close(q->out, "no response to HELLO");
    }
    check_link(p, q->out, late_ms);
    check_link(p, q->in, late_ms);
}

/* --- Certificates ----------------------------------------------------------------------- */

static void judge_certificate(const struct peers *p, struct peer_link *l)
{
    if (l != NULL && l->tls != NULL && !l->closing && !peertls_trusts(p->tls, l->tls)) {
        peer_link_close(l, "the certificate is not accepted any more");
    }
}

/* Checks the certificates of open links again, because a link may outlast its certificate. */
static void judge_certificates(struct peers *p)
{
    p->judged_ms = now(p);
    for (struct list *l = p->peers.next; l != &p->peers && !p->keeps_links; l = l->next) {
        struct peer *q = LIST_ENTRY(l, struct peer, list);

        judge_certificate(p, q->out);
        judge_certificate(p, q->in);
    }
}

void peers_set_tls(struct peers *p, struct peertls *tls)
{
    CHECK(p->tls != NULL && tls != NULL);
    peertls_release(p->tls);
    p->tls = peertls_hold(tls);
    judge_certificates(p);
}

static void on_timer(uv_timer_t *timer)
{
    struct peers *p = timer->data;
    const uint64_t late_ms = clock_note_pause(&p->pause, now(p), PEER_PING_MS + 1);

    for (struct list *l = p->peers.next; l != &p->peers; l = l->next) {
        check_peer(LIST_ENTRY(l, struct peer, list), late_ms);
    }
    if (p->tls != NULL && now(p) - p->judged_ms > CERTIFICATE_CHECK_MS) {
        judge_certificates(p);
    }
    peer_in_tick(p);
}

static void on_idle(uv_idle_t *idle)
{
    (void)idle; /* only keeps the loop from sleeping */
}

/* Sends all frames of a loop iteration, in one write per link. Frames that remain are sent
 * in the next iteration, which then starts immediately. */
static void flush(struct peers *p)
{
    bool has_more = false;

    for (struct list *l = p->peers.next; l != &p->peers; l = l->next) {
        struct peer *q = LIST_ENTRY(l, struct peer, list);

        peer_link_flush(q->out);
        peer_link_flush(q->in);
        has_more = has_more || (q->out != NULL && peer_link_has_more(q->out));
    }
    if (has_more) {
        (void)uv_idle_start(&p->idle, on_idle);
    } else {
        (void)uv_idle_stop(&p->idle);
    }
}

static void on_prepare(uv_prepare_t *prepare)
{
    flush(prepare->data);
}

static void on_check(uv_check_t *check)
{
    flush(check->data);
}

/* --- Start and stop ----------------------------------------------------------------------- */

static void fill_random(void *bytes, size_t n)
{
    const ssize_t filled = getrandom(bytes, n, 0);

    CHECK(filled == (ssize_t)n);
}

enum err peers_start(uv_loop_t *loop, const struct peers_config *config, char *errmsg,
                     size_t errmsg_len, struct peers **ret_peers)
{
    struct peers *p = mem_zalloc(1, sizeof *p);
    enum err e = ERR_OK;
    int rv;

    p->loop = loop;
    p->id = config->id;
    p->events = config->events;
    p->tls = peertls_hold(config->tls);
    memcpy(p->cluster_id, config->cluster_id, sizeof p->cluster_id);
    p->fixed_addresses = config->fixed_addresses;
    p->keeps_links = config->keeps_links;
    snprintf(p->http_address, sizeof p->http_address, "%s", config->http_address);
    if (config->peer_address != NULL) {
        snprintf(p->peer_address, sizeof p->peer_address, "%s", config->peer_address);
    }
    fill_random(&p->seed, sizeof p->seed);
    fill_random(&p->life, sizeof p->life);
    list_init(&p->peers);
    list_init(&p->strangers);
    rv = uv_timer_init(loop, &p->timer);
    CHECK(rv == 0);
    rv = uv_prepare_init(loop, &p->prepare);
    CHECK(rv == 0);
    rv = uv_check_init(loop, &p->check);
    CHECK(rv == 0);
    rv = uv_idle_init(loop, &p->idle);
    CHECK(rv == 0);
    p->timer.data = p;
    p->prepare.data = p;
    p->check.data = p;
    p->idle.data = p;
    p->handles = 4;
    if (config->listen_address != NULL) {
        e = peer_in_start(p, config->listen_address);
    }
    if (e != ERR_OK) {
        (void)snprintf(errmsg, errmsg_len, "%s", p->listen.why);
        peers_stop(p, NULL, NULL);
        return e;
    }
    rv = uv_timer_start(&p->timer, on_timer, 0, TICK_MS);
    CHECK(rv == 0);
    rv = uv_prepare_start(&p->prepare, on_prepare);
    CHECK(rv == 0);
    rv = uv_check_start(&p->check, on_check);
    CHECK(rv == 0);
    *ret_peers = p;
    return ERR_OK;
}

enum err peers_add(struct peers *p, uint64_t id, const char *address)
{
    struct peer *q = peer_find(p, id);
    struct address ignored;

    if (id == 0 || id == p->id || strlen(address) >= PEER_ADDRESS_MAX ||
        !address_parse(address, &ignored)) {
        return ERR_CONFIG;
    }
    if (q == NULL) {
        q = mem_zalloc(1, sizeof *q);
        q->peers = p;
        q->id = id;
        q->redial_ms = PEER_REDIAL_MIN_MS;
        list_push_back(&p->peers, &q->list);
    }
    if (strcmp(q->address, address) != 0) {
        peer_out_set_address(q, address);
    }
    return ERR_OK;
}

void peers_remember(struct peers *p, uint64_t id, const char *address, const char *numeric)
{
    struct peer *q = peer_find(p, id);

    if (q != NULL) {
        peer_out_remember(q, address, numeric);
    }
}

void peers_hint(struct peers *p, uint64_t id, const char *numeric)
{
    struct peer *q = peer_find(p, id);

    if (q != NULL) {
        peer_out_hint(q, numeric);
    }
}

static void remove_peer(struct peer *q)
{
    q->removed = true; /* a new peer with this id may be added immediately */
    peer_link_close(q->in, "removed from the cluster");
    /* The last frames may tell the peer that its removal succeeded. */
    peer_link_finish(q->out, "removed from the cluster");
    if (q->users == 0) {
        forget(q);
    }
}

void peers_remove(struct peers *p, uint64_t id)
{
    struct peer *q = peer_find(p, id);

    if (q != NULL) {
        remove_peer(q);
    }
}

void peers_retain(struct peers *p, bool (*wanted)(void *data, uint64_t id), void *data)
{
    struct list *l = p->peers.next;

    while (l != &p->peers) {
        struct peer *q = LIST_ENTRY(l, struct peer, list);

        l = l->next;
        if (!q->removed && !wanted(data, q->id)) {
            remove_peer(q);
        }
    }
}

enum err peers_send(struct peers *p, uint64_t to, const struct frame *f)
{
    struct peer *q = peer_find(p, to);
    enum err e;

    if (q == NULL || !is_up(q->out)) {
        return ERR_AGAIN;
    }
    e = peer_link_send(q->out, f);
    if (e != ERR_OK) {
        p->stats.frames_dropped++;
    }
    return e;
}

size_t peers_queued(const struct peers *p, uint64_t to)
{
    const struct peer *q = peer_find(p, to);

    if (q == NULL || q->out == NULL) {
        return 0;
    }
    return peer_link_queued(q->out);
}

bool peers_connected(const struct peers *p, uint64_t id)
{
    const struct peer *q = peer_find(p, id);

    return q != NULL && is_up(q->out) && is_up(q->in);
}

uint64_t peers_last_heard_ms(const struct peers *p, uint64_t id)
{
    const struct peer *q = peer_find(p, id);

    return q == NULL ? 0 : q->last_heard_ms;
}

const char *peers_http_address(const struct peers *p, uint64_t id)
{
    const struct peer *q = peer_find(p, id);

    return q == NULL ? "" : q->http_address;
}

const char *peers_address(const struct peers *p, uint64_t id)
{
    const struct peer *q = peer_find(p, id);

    if (q == NULL) {
        return "";
    }
    return peer_out_address(q);
}

const char *peers_trouble(const struct peers *p, uint64_t id)
{
    const struct peer *q = peer_find(p, id);

    return q == NULL ? "" : q->trouble;
}

enum link_fault peers_fault(const struct peers *p, uint64_t id)
{
    const struct peer *q = peer_find(p, id);

    return q == NULL ? LINK_FAULT_NONE : q->fault;
}

static bool format_address(const struct sockaddr_storage *from, char *ret_address)
{
    const struct sockaddr *any = (const struct sockaddr *)(const void *)from;
    char host[INET6_ADDRSTRLEN];

    if (uv_ip_name(any, host, sizeof host) != 0) {
        return false;
    }
    if (from->ss_family == AF_INET6) {
        const struct sockaddr_in6 *v6 = (const void *)from;

        snprintf(ret_address, PEER_ADDRESS_MAX, "[%s]:%u", host, ntohs(v6->sin6_port));
    } else {
        const struct sockaddr_in *v4 = (const void *)from;

        snprintf(ret_address, PEER_ADDRESS_MAX, "%s:%u", host, ntohs(v4->sin_port));
    }
    return true;
}

/* Any connection that a peer opened to this replica. */
static const struct peer_link *find_incoming_link(const struct peers *p)
{
    for (const struct list *l = p->peers.next; l != &p->peers; l = l->next) {
        const struct peer *q = LIST_ENTRY(l, const struct peer, list);

        if (is_up(q->in)) {
            return q->in;
        }
    }
    return NULL;
}

bool peers_numeric_address(const struct peers *p, uint64_t id, char *ret_address)
{
    struct sockaddr_storage at;
    int len = sizeof at;
    int rv;

    if (id == p->id) {
        const struct peer_link *l = find_incoming_link(p);

        if (l == NULL) {
            return false;
        }
        rv = uv_tcp_getsockname(&l->tcp, (struct sockaddr *)&at, &len);
    } else {
        const struct peer *q = peer_find(p, id);

        if (q == NULL || !is_up(q->out)) {
            return false;
        }
        rv = uv_tcp_getpeername(&q->out->tcp, (struct sockaddr *)&at, &len);
    }
    if (rv != 0) {
        return false;
    }
    return format_address(&at, ret_address);
}

void peers_get_stats(const struct peers *p, struct peers_stats *ret_stats)
{
    *ret_stats = p->stats;
    ret_stats->connected = 0;
    for (struct list *l = p->peers.next; l != &p->peers; l = l->next) {
        const struct peer *q = LIST_ENTRY(l, struct peer, list);

        if (is_up(q->out) && is_up(q->in)) {
            ret_stats->connected++;
        }
    }
}

void peers_stop(struct peers *p, void (*cb)(void *data), void *data)
{
    struct list *l;

    p->stopping = true;
    p->stopped = cb;
    p->stopped_data = data;
    peer_in_stop(p);
    uv_close((uv_handle_t *)&p->timer, on_handle_closed);
    uv_close((uv_handle_t *)&p->prepare, on_handle_closed);
    uv_close((uv_handle_t *)&p->check, on_handle_closed);
    uv_close((uv_handle_t *)&p->idle, on_handle_closed);
    for (l = p->peers.next; l != &p->peers; l = l->next) {
        struct peer *q = LIST_ENTRY(l, struct peer, list);

        peer_link_finish(q->out, "stopping");
        peer_link_finish(q->in, "stopping");
    }
    for (l = p->strangers.next; l != &p->strangers; l = l->next) {
        peer_link_close(LIST_ENTRY(l, struct peer_link, list), "stopping");
    }
}
