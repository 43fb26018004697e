/*
 * What is lost, and why nothing else is
 *
 * Terms
 *   A   the replicas in doubt that accept the loss
 *   V   the voters with persistent state (probation.h)
 *   b   the best of all logs in Raft's order: the highest term of the last entry, then the highest
 *       index
 *
 * Assumptions
 *   - A replica in doubt has lost its last write and nothing else. Its term and vote are intact, so
 *     it does not vote twice in a term. Its log is a prefix of what it acknowledged.
 *   - A configuration is made only after the one before it is committed
 *     (GUARD_BARRIER_BEFORE_CHANGE), and one voter changes at a time.
 *
 * 1. Which replicas are asked
 *
 * A lost write may have contained a change of the members, so the logs may end in different
 * configurations. Each response contains the newest configuration of the sender's log. All members
 * of all these configurations are asked, voters or not. There is one exception: if a member of a
 * configuration knows that it is committed, older configurations do not count. Everything committed
 * before is in the log of that member.
 *
 * No other replica matters. Let K be the newest committed configuration that any of the asked
 * replicas holds. Suppose that C1 and then C2 were committed after K.
 *   1. A majority of C1 had C1 on the disk before C2 was made. A majority of C2 wrote C2 later. One
 *      voter changes at a time, so these two majorities have a replica in common.
 *   2. This replica is a voter of C1. So it is a member of K, because a new member is not a voter
 *      at first, and it was asked.
 *   3. C1 was not in its last write, because it wrote C2 later. So it would report C1, and K would
 *      not be the newest.
 * So at most one change, C1, can be missing. All voters of C1 are members of K. So everything that
 * a majority of them holds is held by replicas that are asked.
 *
 * 2. Which replicas can lead afterwards
 *
 * A replica of A votes only for candidates whose log is at least as good as b, and becomes a
 * candidate only if its own log is. A candidate counts votes by the newest configuration in its own
 * log.
 *   - In no such configuration do the voters of V whose logs are not better than the candidate's
 *     form a majority. Otherwise V could elect a leader alone, and A would rejoin without any loss,
 *     as in probation.c.
 *   - So each majority that elects a leader contains a replica of A, which may be the candidate
 *     itself. Every leader elected from then on has a log at least as good as b.
 *   - Leaders of earlier terms may lack entries that others hold. They are ignored, because their
 *     terms are below the floor of the gate. A leader of the latest term is not ignored, but its
 *     log is the best one anyway.
 *   - Requests for votes in terms below the floor still pass. From the responses the replica with
 *     the best log learns the current term.
 *   - A replica with the best log must be able to lead. If none is a voter in its own
 *     configuration, nothing is decided, because its entries would be lost.
 *
 * 3. What is lost
 *
 * Each log is a prefix of a log that Raft's own rules allowed. So the best one holds every
 * committed entry that any of them holds (Raft, 5.4.3). Exactly those committed entries are lost
 * that every replica which held them had only in its last, damaged write.
 *
 * 4. Which replicas cannot accept
 *
 * A voter without persistent state has also lost its term and vote. It cannot accept, because it
 * might vote twice in a term. The file "doubt" in the data directory distinguishes the two cases. A
 * member that is not a voter in any configuration has no vote to give, and only has to answer.
 */
#include "membership/doubt.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <sys/param.h>

#include "base/buf.h"
#include "base/check.h"
#include "consensus/consensus.h"
#include "peer/frame.h"
#include "peer/net.h"

enum { RESULT_BYTES_MAX = 16 << 10 };
enum { RESULT_VOTES = 1, RESULT_ACCEPTS = 2, RESULT_SETTLED = 4, RESULT_NOTED = 8 };

void doubt_init(struct doubt *d, struct probation *probation, const struct doubt_config *config)
{
    *d = (struct doubt){
        .consensus = probation->consensus,
        .probation = probation,
        .net = probation->net,
        .id = config->id,
        .in_doubt = config->in_doubt,
        .accepts = config->in_doubt && config->accepts,
        .vote_floor = config->vote_floor,
    };
    d->consensus->loss = config->loss;
}

static enum err note_loss(struct doubt *d, struct log_end loss)
{
    enum err e;

    if (!log_end_is_after(loss, d->consensus->loss)) {
        return ERR_OK;
    }
    e = d->write_loss(d->probation->data, loss);
    if (e == ERR_OK) {
        d->consensus->loss = loss;
    }
    return e;
}

/* --- Asking and answering ----------------------------------------------------- */

static bool is_settled(const struct consensus *c)
{
    uint64_t index = consensus_configuration_index(c);

    return index != 0 && index == consensus_committed_configuration_index(c);
}

static void ask(struct doubt *d)
{
    struct frame question = {.type = FRAME_DOUBT, .id = ++d->round};
    struct buf b;

    buf_init(&b, LOG_END_BYTES);
    if (d->loss.term != 0) {
        log_end_code(codec_writer(&b), &d->loss);
        question.payload = b.data;
        question.payload_len = b.len;
    }
    d->asked_ms = d->probation->now_ms(d->probation->data);
    for (unsigned i = 0; i < d->others_count; i++) {
        /* If there is no link yet, doubt_turn() asks again. */
        (void)d->net->send(d->net->impl, d->others[i].id, &question);
    }
    buf_fini(&b);
}

static void send_doubt_result(struct doubt *d, uint64_t to, uint64_t round, uint8_t flags)
{
    struct consensus *c = d->consensus;
    struct frame result = {.type = FRAME_DOUBT_RESULT, .id = round};
    struct buf b;

    if (consensus_last_term(c) == 0 && consensus_last_index(c) != 0) {
        return; /* the log is being truncated; the other replica asks again */
    }
    if (probation_over(d->probation)) {
        flags |= RESULT_VOTES;
    }
    if (d->accepts) {
        flags |= RESULT_ACCEPTS;
    }
    if (is_settled(c)) {
        flags |= RESULT_SETTLED;
    }
    buf_init(&b, RESULT_BYTES_MAX);
    buf_put_u8(&b, flags);
    buf_put_u64(&b, consensus_term(c));
    buf_put_u64(&b, consensus_last_term(c));
    buf_put_u64(&b, consensus_last_index(c));
    consensus_put_configuration(c, false, &b);
    result.payload = b.data;
    result.payload_len = b.len;
    (void)d->net->send(d->net->impl, to, &result);
    buf_fini(&b);
}

static enum err on_question(struct doubt *d, uint64_t from, const struct frame *f)
{
    struct log_end loss = {0};
    struct cursor in;
    uint8_t flags = 0;

    if (f->payload_len > 0) {
        cursor_init(&in, f->payload, f->payload_len);
        log_end_code(codec_reader(&in), &loss);
        if (in.bad) {
            return ERR_MALFORMED;
        }
        if (note_loss(d, loss) == ERR_OK) { /* otherwise the sender asks again */
            flags = RESULT_NOTED;
        }
    }
    send_doubt_result(d, from, f->id, flags);
    return ERR_OK;
}

static enum err get_answer(const struct frame *f, struct doubt_answer *ret)
{
    struct member_set members;
    struct cursor c;
    uint8_t flags;

    cursor_init(&c, f->payload, f->payload_len);
    flags = cursor_u8(&c);
    ret->votes = (flags & RESULT_VOTES) != 0;
    ret->accepts = (flags & RESULT_ACCEPTS) != 0;
    ret->settled = (flags & RESULT_SETTLED) != 0;
    ret->noted = (flags & RESULT_NOTED) != 0;
    ret->term = cursor_u64(&c);
    ret->last_term = cursor_u64(&c);
    ret->last_index = cursor_u64(&c);
    if (consensus_take_configuration(&c, &members) != ERR_OK || cursor_left(&c) != 0) {
        return ERR_MALFORMED;
    }
    consensus_get_ids(&members, &ret->members);
    ret->answered = true;
    return ERR_OK;
}

enum err doubt_on_frame(struct doubt *d, uint64_t from, const struct frame *f)
{
    struct doubt_answer answer = {.id = from};
    enum err e;

    if (f->type == FRAME_DOUBT) {
        return on_question(d, from, f);
    }
    e = get_answer(f, &answer);
    for (unsigned i = 0; i < d->others_count && e == ERR_OK; i++) {
        if (d->others[i].id == from) {
            d->others[i] = answer;
        }
    }
    return e;
}

/* --- Which replicas have to answer --------------------------------------------------- */

static bool has_member(const struct member_ids *m, uint64_t id)
{
    for (unsigned i = 0; i < m->count; i++) {
        if (m->ids[i] == id) {
            return true;
        }
    }
    return false;
}

static uint64_t settled_index(const struct doubt *d)
{
    struct member_set committed;
    uint64_t index = 0;

    /* Configurations before the newest committed one no longer count. */
    consensus_get_committed_members(d->consensus, &committed);
    if (consensus_find_member(&committed, d->id) != NULL) {
        index = committed.index;
    }
    for (unsigned i = 0; i < d->others_count; i++) {
        const struct doubt_answer *a = &d->others[i];

        if (a->answered && a->settled && a->members.index > index &&
            has_member(&a->members, a->id)) {
            index = a->members.index;
        }
    }
    return index;
}

static void count_in(struct doubt *d, const struct member_ids *m)
{
    for (unsigned i = 0; i < m->count; i++) {
        unsigned k = 0;

        while (k < d->others_count && d->others[k].id != m->ids[i]) {
            k++;
        }
        if (m->ids[i] == d->id) {
            continue;
        }
        if (k == DOUBT_OTHERS_MAX) {
            d->too_many = true;
            continue;
        }
        if (k == d->others_count) {
            d->others[d->others_count++] = (struct doubt_answer){.id = m->ids[i]};
        }
        d->others[k].counts = true;
        d->others[k].elects = d->others[k].elects || m->voters[i];
    }
}

/* Marks the replicas that have to answer, according to the responses so far. */
static void survey(struct doubt *d)
{
    struct member_set own;
    uint64_t settled;

    consensus_get_members(d->consensus, &own);
    consensus_get_ids(&own, &d->own);
    settled = settled_index(d);
    d->too_many = false;
    for (unsigned i = 0; i < d->others_count; i++) {
        d->others[i].counts = d->others[i].elects = false;
    }
    if (d->own.index >= settled) {
        count_in(d, &d->own);
    }
    /* The loop also reaches replicas that count_in() adds. They have not answered yet. */
    for (unsigned i = 0; i < d->others_count; i++) {
        struct member_ids m = d->others[i].members;

        if (d->others[i].answered && m.index >= settled) {
            count_in(d, &m);
        }
    }
}

/* --- Deciding ------------------------------------------------------------------- */

static bool ready(const struct doubt_answer *a)
{
    return !a->counts || (a->answered && (a->votes || a->accepts || !a->elects));
}

static bool is_better(const struct doubt_answer *a, uint64_t term, uint64_t index)
{
    return a->last_term > term || (a->last_term == term && a->last_index > index);
}

/* Whether the voters with persistent state could elect the candidate alone, by the configuration in
 * its log. */
static bool intact_voters_elect(const struct doubt *d, const struct doubt_answer *candidate)
{
    const struct member_ids *m = &candidate->members;
    unsigned voters = 0, votes = 0;

    for (unsigned i = 0; i < m->count; i++) {
        if (m->voters[i]) {
            voters++;
        }
    }
    for (unsigned i = 0; i < d->others_count; i++) {
        const struct doubt_answer *a = &d->others[i];
        const bool can_vote = a->votes && consensus_ids_vote(m, a->id);

        if (can_vote && !is_better(a, candidate->last_term, candidate->last_index)) {
            votes++;
        }
    }
    return votes >= voters / 2 + 1;
}

/* Whether the sender of `a` has the best log and is a voter in its own configuration. */
static bool may_lead(const struct doubt_answer *a, const struct raftio_gate *best)
{
    return a->counts && a->last_term == best->log_floor_term &&
           a->last_index == best->log_floor_index && consensus_ids_vote(&a->members, a->id);
}

/* Sets the conditions under which this replica votes. Returns false if no replica with the best log
 * is a voter. */
static bool find_best(const struct doubt *d, struct raftio_gate *ret)
{
    const struct consensus *c = d->consensus;
    bool leads = consensus_is_voter(c, d->id);

    *ret = (struct raftio_gate){
        .floor = consensus_term(c),
        .vote_floor = d->vote_floor,
        .log_floor_term = consensus_last_term(c),
        .log_floor_index = consensus_last_index(c),
    };
    for (unsigned i = 0; i < d->others_count; i++) {
        const struct doubt_answer *a = &d->others[i];

        if (!a->counts) {
            continue;
        }
        ret->floor = MAX(a->term, ret->floor);
        if (is_better(a, ret->log_floor_term, ret->log_floor_index)) {
            ret->log_floor_term = a->last_term;
            ret->log_floor_index = a->last_index;
            leads = false; /* unless may_lead() is true for a replica with this log */
        }
    }
    for (unsigned i = 0; i < d->others_count; i++) {
        leads = leads || may_lead(&d->others[i], ret);
    }
    return leads;
}

static bool all_ready(const struct doubt *d)
{
    if (d->too_many) {
        return false;
    }
    for (unsigned i = 0; i < d->others_count; i++) {
        const struct doubt_answer *a = &d->others[i];

        if (!ready(a) || (a->counts && a->votes && intact_voters_elect(d, a))) {
            return false;
        }
    }
    return true;
}

/* Returns a member that has not stored the loss yet, or 0. */
static uint64_t find_untold(const struct doubt *d)
{
    for (unsigned i = 0; i < d->others_count; i++) {
        if (d->others[i].counts && !d->others[i].noted) {
            return d->others[i].id;
        }
    }
    return 0;
}

/* Accepts the loss, as soon as all members have stored it. */
static enum err accept_loss(struct doubt *d, const struct raftio_gate *gate)
{
    enum err e;

    if (d->loss.term == 0) {
        d->loss = (struct log_end){gate->log_floor_term, gate->log_floor_index};
        ask(d);
    }
    e = note_loss(d, d->loss);
    if (e == ERR_OK && find_untold(d) == 0) {
        d->accepted = true;
        probation_accept(d->probation, gate);
    }
    return e;
}

enum err doubt_turn(struct doubt *d)
{
    const struct probation *p = d->probation;
    struct raftio_gate gate;

    if (!d->accepts || probation_over(p)) {
        d->accepts = false;
        d->in_doubt = d->in_doubt && !probation_over(p);
        return ERR_OK;
    }
    if (d->accepted) {
        if (consensus_leads_for_sure(d->consensus)) {
            return probation_lead(d->probation, d->vote_floor);
        }
        return ERR_OK; /* the probation of a follower ends in probation_turn() */
    }
    if (p->state != PROBATION_FORMING) {
        return ERR_OK; /* this replica rejoins without any loss */
    }
    survey(d);
    if (all_ready(d) && consensus_last_term(d->consensus) != 0 && find_best(d, &gate)) {
        const enum err e = accept_loss(d, &gate);

        if (e != ERR_OK || d->accepted) {
            return e;
        }
    }
    if (d->asked_ms == 0 || p->now_ms(p->data) - d->asked_ms >= p->retry_ms) {
        ask(d);
    }
    return ERR_OK;
}

/* --- Telling the operator -------------------------------------------------------- */

static void why_not_decided(const struct doubt *d, char *ret_why, unsigned n)
{
    struct raftio_gate gate;

    if (!all_ready(d)) {
        snprintf(ret_why, n,
                 "--accept-data-loss: replicas with persistent state could still elect a leader by "
                 "one of the configurations");
    } else if (!find_best(d, &gate)) {
        snprintf(ret_why, n,
                 "--accept-data-loss: a member without a vote holds more entries than any voter; "
                 "run callsignd recover on that member to continue with its data");
    } else if (find_untold(d) != 0) {
        snprintf(ret_why, n,
                 "--accept-data-loss: waiting for replica %" PRIu64
                 " to store the loss; it needs free disk space",
                 find_untold(d));
    }
}

enum service_trouble doubt_why(const struct doubt *d, char *ret_why, unsigned n)
{
    bool waits = false;
    size_t used;

    ret_why[0] = '\0';
    if (!d->in_doubt || d->accepted || d->probation->state != PROBATION_FORMING) {
        return SERVICE_NO_TROUBLE;
    }
    if (!d->accepts) {
        snprintf(ret_why, n,
                 "too many replicas lost their data, so the committed state is unknown; see "
                 "docs/operations/recovery.md, \"All replicas in doubt\"");
        return SERVICE_DATA_LOST;
    }
    used = (size_t)snprintf(ret_why, n,
                            "--accept-data-loss is not enough on its own; waiting for that option, "
                            "or persistent state, on replica");
    for (unsigned i = 0; i < d->others_count && used < n; i++) {
        if (!ready(&d->others[i])) {
            waits = true;
            used += (size_t)snprintf(ret_why + used, n - used, " %" PRIu64, d->others[i].id);
        }
    }
    if (!waits) {
        why_not_decided(d, ret_why, n);
    }
    return SERVICE_DATA_LOST;
}
