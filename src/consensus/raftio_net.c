#include "consensus/raftio_net.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>

#include "base/check.h"
#include "base/mem.h"
#include "consensus/raftio.h"
#include "consensus/raftio_election.h"
#include "consensus/raftio_gate.h"
#include "consensus/raftio_wire.h"
#include "peer/frame.h"
#include "peer/net.h"

struct completion {
    struct list link;
    struct raft_io_send *req;
    int status;
};

void raftio_address(uint64_t id, char *ret_address)
{
    snprintf(ret_address, RAFTIO_ADDRESS_MAX, "replica-%" PRIu64, id);
}

static struct raftio_peer *peer_of(struct raftio *x, raft_id id)
{
    struct raftio_peer *free_slot = NULL;

    for (unsigned i = 0; i < RAFTIO_PEERS_MAX; i++) {
        if (x->peers[i].id == id) {
            return &x->peers[i];
        }
        if (x->peers[i].id == 0 && free_slot == NULL) {
            free_slot = &x->peers[i];
        }
    }
    if (free_slot != NULL) {
        free_slot->id = id;
        free_slot->catchup = (struct catchup){.raftio = x, .id = id};
    }
    return free_slot;
}

/* --- Sending ------------------------------------------------------------- */

static void complete(struct raftio *x, struct raft_io_send *req, int status)
{
    struct completion *c = mem_alloc(sizeof *c);

    c->req = req;
    c->status = status;
    list_push_back(&x->sent, &c->link);
}

static enum err send_frame(struct raftio *x, raft_id to, enum frame_type type, uint64_t id)
{
    struct frame f = {
        .type = type, .id = id, .payload = x->frame.data, .payload_len = x->frame.len};

    CHECK(!x->frame.overflow);
    return x->net->send(x->net->impl, to, &f);
}

enum err raftio_net_send_chunk(struct raftio *x, raft_id to, uint64_t transfer,
                               const struct wire_chunk *chunk)
{
    buf_reset(&x->frame);
    wire_put_chunk(&x->frame, chunk);
    return send_frame(x, to, FRAME_INSTALL_SNAPSHOT, transfer);
}

enum err raftio_net_send_entries(struct raftio *x, raft_id to, const struct raft_append_entries *a)
{
    struct raftio_peer *p = peer_of(x, to);
    unsigned from = 0;
    enum err e;

    do {
        buf_reset(&x->frame);
        wire_put_append_entries(&x->frame, a, &from);
        e = send_frame(x, to, FRAME_APPEND_ENTRIES, 0);
    } while (e == ERR_OK && from < a->n_entries);
    if (e == ERR_OK && p != NULL) {
        raft_index compared = a->prev_log_index + a->n_entries;

        p->commit_sent = MIN(a->leader_commit, compared);
    }
    return e;
}

static enum err send_append_entries(struct raftio *x, const struct raft_message *m)
{
    struct raftio_peer *p = peer_of(x, m->server_id);

    if (p != NULL && catchup_update(&p->catchup)) {
        catchup_heartbeat(&p->catchup);
        return ERR_OK;
    }
    return raftio_net_send_entries(x, m->server_id, &m->append_entries);
}

static enum err send_small(struct raftio *x, const struct raft_message *m)
{
    enum frame_type type;

    buf_reset(&x->frame);
    type = wire_put_message(&x->frame, m);
    return send_frame(x, m->server_id, type, 0);
}

static void note_verified(struct raftio *x, const struct raft_append_entries_result *r)
{
    if (r->rejected != 0 || r->term != x->raft->current_term) {
        return;
    }
    if (x->verified_term != r->term) {
        x->verified_term = r->term;
        x->verified_index = 0;
    }
    if (r->last_log_index > x->verified_index) {
        x->verified_index = r->last_log_index;
    }
}

/* A follower that rejects AppendEntries also acknowledges its own snapshot. The snapshot contains
 * only committed entries, which every leader of this or a later term has. Without this message, a
 * leader whose snapshot was installed, but which missed the confirmation, might send another
 * one. */
static void acknowledge_snapshot(struct raftio *x, const struct raft_message *rejection)
{
    const struct raft *r = x->raft;
    struct raft_message m = *rejection;

    if (r->state != RAFT_FOLLOWER || r->log.snapshot.last_index == 0 || x->guard.installing) {
        return;
    }
    m.append_entries_result.rejected = 0;
    m.append_entries_result.last_log_index = r->log.snapshot.last_index;
    note_verified(x, &m.append_entries_result);
    /* If the send fails, the acknowledgement is sent again with the next rejection. */
    (void)send_small(x, &m);
}

/* The leader would conclude from a rejection that its snapshot was lost. So a follower that holds
 * it back responds as during the installation: it accepts, but acknowledges no entry. */
static void report_held_snapshot(struct raftio *x, struct raft_message *m)
{
    const struct raftio_peer *p = peer_of(x, m->server_id);
    struct raft_append_entries_result *result = &m->append_entries_result;

    if (p == NULL || !p->incoming.held) {
        return;
    }
    if (result->rejected == p->incoming.message.install_snapshot.last_index) {
        result->rejected = 0;
        result->last_log_index = 0;
    }
}

/* libraft 0.15 frees the entries of a request before it sends the result, and frees them again if
 * send fails. So for results the failure is reported later. */
static int refuse_send(struct raftio *x, struct raft_io_send *req, const struct raft_message *m)
{
    if (m->type != RAFT_IO_APPEND_ENTRIES_RESULT) {
        return RAFT_NOCONNECTION;
    }
    complete(x, req, RAFT_NOCONNECTION);
    return 0;
}

int raftio_net_send(struct raft_io *io, struct raft_io_send *req,
                    const struct raft_message *message, raft_io_send_cb cb)
{
    struct raftio *x = io->impl;
    struct raft_message m = *message;
    enum err e;

    req->cb = cb;
    if (!raftio_gate_sends(&x->gate, &m) || !guard_adjust_outgoing(&x->guard, &m)) {
        return refuse_send(x, req, &m);
    }
    if (m.type == RAFT_IO_APPEND_ENTRIES_RESULT) {
        note_verified(x, &m.append_entries_result);
        report_held_snapshot(x, &m);
    }
    if (m.type == RAFT_IO_APPEND_ENTRIES) {
        e = send_append_entries(x, &m);
    } else {
        e = send_small(x, &m);
    }
    if (e != ERR_OK) {
        return refuse_send(x, req, &m);
    }
    if (m.type == RAFT_IO_APPEND_ENTRIES_RESULT && m.append_entries_result.rejected != 0) {
        acknowledge_snapshot(x, &m);
    }
    complete(x, req, 0);
    return 0;
}

void raftio_push_commit(struct raftio *x, uint64_t to)
{
    struct raft *r = x->raft;
    struct raftio_peer *p = peer_of(x, to);
    struct raft_message m = {.type = RAFT_IO_APPEND_ENTRIES, .server_id = to};
    raft_index match = guard_match_index(r, to);

    if (match == 0 || p == NULL || p->commit_sent >= r->commit_index) {
        return;
    }
    /* The message commits only what the follower has acknowledged (GUARD_COMMIT_ONLY_COMPARED). */
    if (match < r->commit_index) {
        p->commit_owed = r->commit_index;
    }
    if (match <= p->commit_sent) {
        return;
    }
    m.append_entries.term = r->current_term;
    m.append_entries.prev_log_index = match;
    m.append_entries.prev_log_term = guard_term_of(r, match);
    m.append_entries.leader_commit = r->commit_index;
    if (m.append_entries.prev_log_term != 0) {
        (void)raftio_net_send_entries(x, to, &m.append_entries);
    }
}

/* Sends the commit index that was held back until this follower acknowledged the entries. */
static void push_owed_commit(struct raftio *x, uint64_t to)
{
    struct raftio_peer *p = peer_of(x, to);
    raft_index owed;

    if (p == NULL) {
        return;
    }
    owed = p->commit_owed;
    p->commit_owed = 0;
    if (p->commit_sent < owed) {
        raftio_push_commit(x, to);
    }
}

/* --- Receiving ----------------------------------------------------------- */

static void free_message(struct raft_message *m)
{
    if (m->type == RAFT_IO_APPEND_ENTRIES) {
        wire_free_entries(&m->append_entries);
    } else if (m->type == RAFT_IO_INSTALL_SNAPSHOT) {
        raft_configuration_close(&m->install_snapshot.conf);
        raft_free(m->install_snapshot.data.base);
    }
}

/* Whether the guard delays or drops this message. */
static bool guard_keeps(struct raftio *x, struct raft_message *m)
{
    struct guard *g = &x->guard;

    switch (m->type) {
    case RAFT_IO_REQUEST_VOTE:
        return guard_refuse_disruption(g, m) || guard_refuse_second_vote(g, m);
    case RAFT_IO_TIMEOUT_NOW:
        return guard_refuse_disruption(g, m);
    case RAFT_IO_APPEND_ENTRIES_RESULT:
        return guard_park_result(g, m);
    default:
        return false;
    }
}

static void receive(struct raftio *x, struct raft_message *m)
{
    struct guard *g = &x->guard;
    const struct raft *r = x->raft;
    raft_id from = m->server_id;
    struct guard_role real_role;

    if (m->type == RAFT_IO_REQUEST_VOTE) {
        guard_make_voter(g, x->gate.log_floor_term != 0, &real_role);
        x->recv(&x->io, m);
        guard_restore_role(g, &real_role);
        return;
    }
    x->recv(&x->io, m);
    if (r->state == RAFT_FOLLOWER && r->follower_state.current_leader.id == from) {
        raftio_election_heard(x, x->disk->time(x->disk));
    }
}

/* Gives libraft a message that passed all checks; libraft owns its memory from now on. */
void raftio_net_hand_over(struct raftio *x, struct raft_message *m)
{
    struct guard *g = &x->guard;
    char address[RAFTIO_ADDRESS_MAX];

    if (m->type == RAFT_IO_APPEND_ENTRIES_RESULT) {
        struct raftio_peer *p = peer_of(x, m->server_id);

        if (p != NULL && !catchup_on_result(&p->catchup, &m->append_entries_result)) {
            return;
        }
    }
    raftio_address(m->server_id, address);
    m->server_address = address;
    if (m->type == RAFT_IO_APPEND_ENTRIES) {
        struct raft_append_entries *a = &m->append_entries;

        guard_trim_entries(g, a);
        guard_rollback_configuration(g, a);
        guard_clamp_commit(g, a);
        g->context = GUARD_RECEIVING;
        g->context_term = a->term;
        g->context_max = a->prev_log_index + a->n_entries;
    } else if (m->type == RAFT_IO_INSTALL_SNAPSHOT) {
        g->context = GUARD_RECEIVING;
        g->context_term = m->install_snapshot.term;
        g->context_max = m->install_snapshot.last_index;
    } else if (m->type == RAFT_IO_APPEND_ENTRIES_RESULT) {
        guard_advance_commit(g, m);
    }
    receive(x, m);
    g->context = GUARD_NONE;
    guard_track_configuration(g);
    guard_start_leadership(g);
    if (m->type == RAFT_IO_APPEND_ENTRIES_RESULT) {
        push_owed_commit(x, m->server_id);
    }
}

static void deliver(struct raftio *x, struct raft_message *m)
{
    if (m->type == RAFT_IO_APPEND_ENTRIES_RESULT) {
        guard_forget_follower(&x->guard, m);
    }
    if (!raftio_gate_takes(&x->gate, m) || guard_keeps(x, m)) {
        free_message(m);
        return;
    }
    raftio_net_hand_over(x, m);
}

static void drop_incoming(struct raftio_incoming *in)
{
    if (in->id != 0) {
        free_message(&in->message);
    }
    memset(in, 0, sizeof *in);
}

static enum err begin_incoming(struct raftio_incoming *in, uint64_t from, uint64_t id,
                               const struct wire_chunk *c)
{
    struct raft_install_snapshot *s = &in->message.install_snapshot;
    struct raft_configuration conf;
    enum err e;

    e = wire_get_configuration(c->conf, c->conf_len, &conf);
    if (e != ERR_OK) {
        return e;
    }
    in->id = id;
    in->message.type = RAFT_IO_INSTALL_SNAPSHOT;
    in->message.server_id = from;
    s->term = c->term;
    s->last_index = c->last_index;
    s->last_term = c->last_term;
    s->conf_index = c->conf_index;
    s->conf = conf;
    s->data.len = c->total;
    s->data.base = raft_malloc(c->total);
    CHECK(s->data.base != NULL);
    return ERR_OK;
}

/* Delivers a complete snapshot as soon as libraft can take it. */
static void deliver_whole(struct raftio *x, struct raftio_incoming *in)
{
    struct raft_message whole;

    if (in->received != in->message.install_snapshot.data.len) {
        return;
    }
    if (in->held) {
        in->held = guard_busy_with_snapshot(&x->guard);
    } else {
        in->held = guard_refuse_install(&x->guard);
    }
    if (in->held) {
        return;
    }
    whole = in->message;
    memset(in, 0, sizeof *in);
    deliver(x, &whole);
}

static enum err receive_chunk(struct raftio *x, uint64_t from, const struct frame *f)
{
    struct raftio_peer *p = peer_of(x, from);
    struct raftio_incoming *in;
    struct raft_install_snapshot *s;
    struct wire_chunk c;
    enum err e;

    e = wire_get_chunk(f, &c);
    if (e != ERR_OK || p == NULL || f->id == 0) {
        return ERR_MALFORMED;
    }
    in = &p->incoming;
    s = &in->message.install_snapshot;
    if (c.offset == 0) {
        drop_incoming(in);
        e = begin_incoming(in, from, f->id, &c);
        if (e != ERR_OK) {
            return e;
        }
        x->incoming_bytes = c.total;
        x->incoming_ms = x->disk->time(x->disk);
    } else if (in->id != f->id || in->received != c.offset || s->data.len != c.total) {
        /* A piece was lost with its connection; the leader restarts the transfer. */
        drop_incoming(in);
        return ERR_OK;
    }
    memcpy((uint8_t *)s->data.base + c.offset, c.data, c.data_len);
    in->received += c.data_len;
    deliver_whole(x, in);
    return ERR_OK;
}

/* Whether the sender has lost its leadership, or this replica has caught up in another way. */
static bool is_obsolete(const struct raftio *x, const struct raftio_incoming *in)
{
    const struct raft_install_snapshot *s = &in->message.install_snapshot;

    return s->term < x->raft->current_term || s->last_index <= x->raft->commit_index;
}

void raftio_net_turn(struct raftio *x)
{
    for (unsigned i = 0; i < RAFTIO_PEERS_MAX; i++) {
        struct raftio_peer *p = &x->peers[i];

        if (p->id == 0) {
            continue;
        }
        (void)catchup_update(&p->catchup);
        if (p->incoming.id == 0) {
            continue;
        }
        if (is_obsolete(x, &p->incoming)) {
            drop_incoming(&p->incoming);
        } else {
            deliver_whole(x, &p->incoming);
        }
    }
    raftio_net_complete(x, false);
}

enum err raftio_receive(struct raftio *x, uint64_t from, const struct frame *f)
{
    struct raft_message m = {.server_id = from};
    enum err e;

    if (f->type == FRAME_INSTALL_SNAPSHOT) {
        return receive_chunk(x, from, f);
    }
    e = wire_get_message(f, &m);
    if (e != ERR_OK) {
        return e;
    }
    /* A candidate may only request votes for itself. */
    if (m.type == RAFT_IO_REQUEST_VOTE && m.request_vote.candidate_id != from) {
        return ERR_MALFORMED;
    }
    deliver(x, &m);
    return ERR_OK;
}

void raftio_link_down(struct raftio *x, uint64_t id)
{
    struct raftio_peer *p = peer_of(x, id);

    if (p == NULL) {
        return;
    }
    p->commit_sent = 0;
    catchup_on_link_down(&p->catchup);
}

void raftio_forget(struct raftio *x, unsigned slot)
{
    struct raftio_peer *p = &x->peers[slot];

    catchup_cancel(&p->catchup);
    drop_incoming(&p->incoming);
    memset(p, 0, sizeof *p);
}

static void describe_incoming(const struct raftio *x, struct catchup_report *ret)
{
    for (unsigned i = 0; i < RAFTIO_PEERS_MAX; i++) {
        const struct raftio_incoming *in = &x->peers[i].incoming;

        if (in->id != 0) {
            ret->phase = in->held ? CATCHUP_INSTALLING : CATCHUP_SENDING;
            ret->done_bytes = in->received;
        }
    }
    if (x->guard.installing) {
        ret->phase = CATCHUP_INSTALLING;
        ret->done_bytes = x->incoming_bytes;
    }
    if (ret->phase != CATCHUP_NONE) {
        ret->total_bytes = x->incoming_bytes;
        ret->elapsed_ms = x->disk->time(x->disk) - x->incoming_ms;
    }
}

void raftio_describe_catchup(const struct raftio *x, uint64_t id, struct catchup_report *ret)
{
    *ret = (struct catchup_report){.phase = CATCHUP_NONE};
    if (id == x->raft->id) {
        describe_incoming(x, ret);
        return;
    }
    for (unsigned i = 0; i < RAFTIO_PEERS_MAX; i++) {
        if (x->peers[i].id == id) {
            catchup_describe(&x->peers[i].catchup, ret);
        }
    }
}

void raftio_net_complete(struct raftio *x, bool closing)
{
    struct list done;

    list_init(&done);
    list_splice_back(&done, &x->sent);
    while (!list_empty(&done)) {
        struct list *link = list_pop_front(&done);
        struct completion *c = LIST_ENTRY(link, struct completion, link);

        /* libraft passes no callback with a TimeoutNow message. */
        if (c->req->cb != NULL) {
            c->req->cb(c->req, closing ? RAFT_CANCELED : c->status);
        }
        free(c);
    }
}

void raftio_net_close(struct raftio *x)
{
    for (unsigned i = 0; i < RAFTIO_PEERS_MAX; i++) {
        catchup_cancel(&x->peers[i].catchup);
        drop_incoming(&x->peers[i].incoming);
    }
}
