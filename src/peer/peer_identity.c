/*
 * The cluster to which this replica belongs: what it tells its peers and expects of them
 * (greeting.h).
 *
 * A replica without data and identity (a new one, or one that lost its disk) adopts the
 * identity of the replicas that it dials at the addresses in its own configuration. It does
 * not adopt it from replicas that connect to it, because they may belong to another cluster
 * that had this address before. Connections from replicas with an identity wait until a
 * configured replica has answered.
 *
 * The adopted identity is dropped when the last link to a replica with this identity ends. It
 * becomes permanent when it is written to the data directory (replica_identity.c). Until then it is
 * not passed on: empty replicas would keep it alive among themselves after all data is lost, and
 * wait forever to be admitted by one that has dropped it.
 */
#include <inttypes.h>
#include <string.h>

#include "base/log.h"
#include "base/mem.h"
#include "peer/peer_hello.h"
#include "peer/peer_internal.h"

static void get_with_adopted(const struct peers *p, struct greeting *ret_own)
{
    *ret_own = p->own;
    if (!p->own.founded && p->adopted.founded) {
        ret_own->founded = true;
        memcpy(ret_own->identity, p->adopted.identity, sizeof ret_own->identity);
    }
}

const char *peer_identity_judge(const struct peers *p, const struct greeting *theirs)
{
    struct greeting own;

    get_with_adopted(p, &own);
    return greeting_judge(&own, p->cluster_level, theirs);
}

bool peer_identity_unknown(const struct peers *p)
{
    return !p->own.has_data && !p->own.founded && !p->adopted.founded;
}

static void send_greeting(const struct peers *p, struct peer_link *l, const struct greeting *g)
{
    struct buf b;

    buf_init(&b, HELLO_BYTES_MAX);
    hello_put_identity(&b, g);
    /* If the queue is full, the handshake of the next link carries the identity. */
    (void)peer_send_handshake(l, FRAME_IDENTITY, &b);
    l->greeting_version = p->own_version;
}

void peer_identity_send(struct peers *p, struct peer_link *l)
{
    send_greeting(p, l, &p->own);
}

void peer_identity_respond(struct peers *p, struct peer_link *l, const struct greeting *theirs)
{
    struct greeting own = p->own;

    if (theirs->founded) {
        get_with_adopted(p, &own); /* so that another cluster refuses this replica */
    }
    send_greeting(p, l, &own);
}

void peer_identity_update(struct peers *p, struct peer_link *l)
{
    if (l == NULL || l->phase != PEER_UP || l->closing) {
        return;
    }
    if (l->greeting_version != 0 && l->greeting_version != p->own_version) {
        peer_identity_send(p, l);
    }
}

static bool same_identity(const struct greeting *a, const struct greeting *b)
{
    return a->founded && b->founded && memcmp(a->identity, b->identity, sizeof a->identity) == 0;
}

/* A peer that is linked, or about to be, and has the adopted identity; or NULL. */
static const struct peer *find_adopted(const struct peers *p)
{
    for (struct list *l = p->peers.next; l != &p->peers; l = l->next) {
        const struct peer *q = LIST_ENTRY(l, struct peer, list);

        if (q->out != NULL && q->out->kept != NULL && same_identity(q->out->kept, &p->adopted)) {
            return q;
        }
    }
    return NULL;
}

/* Logs that the configuration names replicas of two clusters. Only the operator knows which is
 * right. This replica does not start to serve while one of them is refused (census.h). */
static void complain_of_two(struct peer *q)
{
    struct peers *p = q->peers;
    const struct peer *other = find_adopted(p);

    if (other != NULL && peer_may_complain(p, &p->two_complained_ms)) {
        log_event(LOG_ERROR, "two_clusters",
                  "peer=%" PRIu64 " address=%s other_peer=%" PRIu64 " other_address=%s action=%s",
                  other->id, LOG_Q(peer_out_address(other)), q->id, LOG_Q(peer_out_address(q)),
                  LOG_Q("these two belong to different clusters: correct the addresses in "
                        "--initial-cluster or --join; this replica waits until then"));
    }
}

void peer_identity_dialled(struct peer *q, const struct greeting *theirs)
{
    struct peers *p = q->peers;
    /* A hint stands for the configured name, and comes only from peers that were admitted. */
    const bool is_configured = q->at_hint || !q->elsewhere;

    if (q->out->kept == NULL) {
        q->out->kept = mem_alloc(sizeof *theirs);
    }
    memcpy(q->out->kept, theirs, sizeof *theirs);
    if (peer_identity_unknown(p) && theirs->founded && is_configured) {
        p->adopted = *theirs;
    } else if (!p->own.founded && theirs->founded && !same_identity(theirs, &p->adopted)) {
        complain_of_two(q);
    }
}

void peer_identity_changed(struct peer *q, struct peer_link *l, const struct frame *f)
{
    struct peers *p = q->peers;
    struct greeting theirs;
    const char *fault;

    if (hello_get_identity(f, &theirs) != ERR_OK) {
        peer_link_close(l, "its IDENTITY is malformed");
        return;
    }
    if (l == q->out) {
        peer_identity_dialled(q, &theirs);
    }
    fault = peer_identity_judge(p, &theirs);
    if (fault != NULL) {
        peer_link_close(l, fault);
        return;
    }
    q->greeting = theirs;
    if (p->events.on_greeting != NULL) {
        p->events.on_greeting(p->events.data, q->id, &theirs);
    }
}

void peer_identity_lost(struct peers *p)
{
    if (p->adopted.founded && find_adopted(p) == NULL) {
        p->adopted.founded = false;
    }
}

/* Closes links that were admitted before this replica knew its own cluster. */
static void judge_identities(struct peers *p)
{
    for (struct list *l = p->peers.next; l != &p->peers; l = l->next) {
        struct peer *q = LIST_ENTRY(l, struct peer, list);
        const char *fault = peer_identity_judge(p, &q->greeting);

        if (fault == NULL) {
            continue;
        }
        peer_link_close(q->in, fault);
        if (q->out != NULL && q->out->phase == PEER_UP) {
            peer_link_close(q->out, fault);
        }
    }
}

void peers_introduce(struct peers *p, const struct greeting *own, unsigned cluster_level)
{
    bool changed = !greeting_same(&p->own, own);

    if (!changed && p->cluster_level == cluster_level) {
        return;
    }
    if (changed) {
        p->own = *own;
        p->own_version++;
    }
    p->cluster_level = cluster_level;
    judge_identities(p);
    for (struct list *l = p->peers.next; l != &p->peers; l = l->next) {
        struct peer *q = LIST_ENTRY(l, struct peer, list);

        peer_identity_update(p, q->out);
        /* Send the identity on incoming links too. A peer without an identity adopts one only from
         * replicas that it dialled, and it may have dialled them before they had one. */
        peer_identity_update(p, q->in);
    }
}

bool peers_adopted(const struct peers *p, uint8_t ret_identity[COMMAND_IDENTITY_BYTES])
{
    if (p->adopted.founded) {
        memcpy(ret_identity, p->adopted.identity, sizeof p->adopted.identity);
    }
    return p->adopted.founded;
}
