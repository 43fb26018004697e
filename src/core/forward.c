/*
 * FORWARD          u64 life, u32 count, u32 0, count times { u32 length, command }
 * FORWARD_RESULT   u32 count, u32 0, count times one outcome:
 *                  u8 0 and a command result (verdict.h), or a number below alone
 */
#include "core/forward.h"

#include <string.h>

#include "base/check.h"
#include "consensus/consensus.h"
#include "membership/members.h"
#include "raft_fsm/commands/command.h"
#include "raft_fsm/commands/verdict.h"
#include "raft_fsm/registry/registry.h"

enum {
    /* No outcome has more than twice the bytes of its command (with its length field) plus one. The
     * removal of a name of one byte comes closest: 18 and 37 bytes. Only the outcomes of a confirm
     * and of a refused drain may be longer. Such a drain counts as a confirm. */
    CONFIRM_BYTES_MAX = 1100, /* size of the outcome of a confirm, including the name */
    CONFIRMS_MAX = RELAY_BYTES_MAX / CONFIRM_BYTES_MAX, /* confirm commands in one frame */
};

_Static_assert(4 * RELAY_BYTES_MAX < (int)FRAME_PAYLOAD_MAX, "a result fits into a frame");

/* Whether the results still fit into one frame if this command is added. */
static bool result_fits(struct forward *f, unsigned pos, const struct command *c)
{
    if (pos == 0) {
        f->confirms = 0;
    }
    if (c->op == COMMAND_CLAIM_CONFIRM || command_drain_needs_voters(c)) {
        f->confirms++;
    }
    return f->confirms <= CONFIRMS_MAX;
}

/* --- The leader's side ----------------------------------------------------------- */

/* A write that another replica has forwarded. */
struct inbound_write {
    struct relay_job job; /* must be the first member */
    struct proposal proposal;
    struct command command; /* points into the frame */
    struct verdict verdict;
};

static struct inbound_write *write_of(struct relay_job *job)
{
    return LIST_ENTRY(job, struct inbound_write, job);
}

static void on_done(struct proposal *p, enum err err, const struct verdict *v)
{
    struct inbound_write *w = LIST_ENTRY(p, struct inbound_write, proposal);

    if (v != NULL) {
        verdict_copy(&w->verdict, v);
    }
    relay_finish(&w->job, err);
}

static bool take(void *owner, struct relay_job *job, unsigned pos, struct cursor *in)
{
    struct inbound_write *w = write_of(job);
    uint32_t n = cursor_u32(in);
    const uint8_t *bytes = cursor_bytes(in, n);

    if (in->bad || command_decode(bytes, n, &w->command) != ERR_OK) {
        return false;
    }
    w->proposal.command = &w->command;
    w->proposal.done = on_done;
    w->proposal.forwarded = true;
    list_init(&w->proposal.link);
    return result_fits(owner, pos, &w->command);
}

/* Returns the record of sender `from`, or a free record if `from` is 0. Returns NULL if there is no
 * such record. */
static struct forward_sender *find_sender(struct forward *f, uint64_t from)
{
    for (unsigned i = 0; i < FORWARD_SENDERS_MAX; i++) {
        if (f->senders[i].from == from) {
            return &f->senders[i];
        }
    }
    return NULL;
}

/* Returns a record for a new sender, or NULL if all are in use. Removed members keep their record
 * until another sender needs it, because a late frame of theirs must not be applied twice. */
static struct forward_sender *make_place(struct forward *f)
{
    struct forward_sender *s = find_sender(f, 0);

    for (unsigned i = 0; i < FORWARD_SENDERS_MAX && s == NULL; i++) {
        if (!members_knows(f->members, f->senders[i].from)) {
            s = &f->senders[i];
        }
    }
    return s;
}

/* Accepts each frame of a sender only once (invariant 2). */
static enum err admit(void *owner, const struct relay_batch *b)
{
    struct forward *f = owner;
    struct forward_sender *s = find_sender(f, b->from);

    if (s != NULL && s->life == b->life && b->id <= s->last_id) {
        f->stats.duplicates++;
        return ERR_AGAIN;
    }
    if (s == NULL) {
        s = make_place(f);
    }
    if (s == NULL) {
        return ERR_OVERLOADED;
    }
    *s = (struct forward_sender){.from = b->from, .life = b->life, .last_id = b->id};
    return ERR_OK;
}

static void begin(void *owner, struct relay_job *job)
{
    struct forward *f = owner;
    enum err e = consensus_propose(f->consensus, &write_of(job)->proposal);

    if (e != ERR_OK) {
        relay_finish(job, e);
    }
}

static void put_answer(void *owner, struct relay_job *job, struct buf *out)
{
    struct inbound_write *w = write_of(job);

    (void)owner;
    if (job->err == ERR_OK) {
        verdict_encode(&w->verdict, out);
    }
    verdict_clear(&w->verdict);
}

/* --- The follower's side ------------------------------------------------------------ */

static struct proposal *proposal_of(const struct relay_item *i)
{
    return LIST_ENTRY(i, struct proposal, forward);
}

void forward_submit(struct forward *f, struct proposal *p)
{
    relay_submit(&f->relay, &p->forward);
}

bool forward_take_back(struct forward *f, struct proposal *p)
{
    bool not_sent = relay_take_back(&p->forward);

    if (!not_sent) {
        f->stats.outcomes_unknown++;
    }
    return not_sent;
}

void forward_take_queue(struct forward *f, struct list *ret_queue)
{
    while (!list_empty(&f->relay.queue)) {
        struct list *link = list_pop_front(&f->relay.queue);

        list_push_back(ret_queue, &proposal_of(LIST_ENTRY(link, struct relay_item, link))->link);
    }
}

static bool put(void *owner, const struct relay_item *i, unsigned pos, struct buf *out)
{
    const struct command *c = proposal_of(i)->command;
    size_t at = out->len;

    buf_put_u32(out, 0);
    command_encode(c, out);
    buf_patch_u32(out, at, (uint32_t)(out->len - at - 4));
    return result_fits(owner, pos, c);
}

static bool answered(void *owner, struct relay_item *i, enum err e, struct cursor *in)
{
    struct verdict v = {0};

    (void)owner;
    if (e == ERR_OK && !verdict_decode(in, &v)) {
        return false;
    }
    if (i != NULL) {
        struct proposal *p = proposal_of(i);

        if (v.err == ERR_OUTCOME_UNKNOWN) {
            e = ERR_OUTCOME_UNKNOWN;
        }
        p->done(p, e, e == ERR_OK ? &v : NULL);
    }
    verdict_clear(&v);
    return true;
}

static void lost(void *owner, struct relay_item *i)
{
    struct forward *f = owner;
    struct proposal *p = proposal_of(i);

    f->stats.outcomes_unknown++;
    p->done(p, ERR_OUTCOME_UNKNOWN, NULL);
}

/* --- Lifecycle ------------------------------------------------------------------------- */

static const struct relay_kind kind = {
    .request = FRAME_FORWARD,
    .result = FRAME_FORWARD_RESULT,
    .has_life = true,
    .job_bytes = sizeof(struct inbound_write),
    .outcomes = {{64, ERR_NO_LEADER},
                 {65, ERR_OVERLOADED},
                 {66, ERR_SHUTTING_DOWN},
                 {67, ERR_DISK_LOW},
                 {128, ERR_OUTCOME_UNKNOWN}},
    .put = put,
    .answered = answered,
    .lost = lost,
    .take = take,
    .admit = admit,
    .begin = begin,
    .put_answer = put_answer,
};

void forward_init(struct forward *f, struct consensus *consensus, const struct members *members,
                  const struct net *net)
{
    memset(f, 0, sizeof *f);
    f->consensus = consensus;
    f->members = members;
    relay_init(&f->relay, &kind, f, consensus, net);
}

void forward_fini(struct forward *f)
{
    CHECK(list_empty(&f->relay.inbound));
    relay_fini(&f->relay);
}
