/*
 * Why a read that passed the gate is linearizable
 *
 * A read arrives at time t. Let w be any write that was answered before t. A leader of some term
 * T_w committed it at some index i. The read has to see w.
 *
 *   1. The round. The leader L of term T has applied the barrier of its own term. It notes its
 *      commit index c. Then it asks every voter "is your current term still T?", and waits until a
 *      majority, including itself, has said yes to a request that was asked after t.
 *   2. No leader of a newer term had committed anything before t. To be elected in a term T' > T, a
 *      leader needs the votes of a majority, and each of these voters persists T' before it votes.
 *      This majority and the one of step 1 have a voter in common. That voter was still in term T
 *      after t, so no election in T' was complete at t.
 *   3. So T_w <= T, and in both cases i <= c:
 *      - T_w < T: w is in the log before L's barrier, which L has applied (leader completeness).
 *      - T_w = T: L itself committed w before t, and noted c after t.
 *   4. The read is answered from a state that has applied c, and so also i.
 *
 * A follower asks the leader for c after t (READ_INDEX), and waits until its own state has applied
 * c. Steps 1 to 4 hold for this request.
 *
 * If answers are slow, further rounds begin before the first one has ended. The response to a round
 * also counts for the reads of earlier ones, because its request was asked after their t as well.
 * A leader also retries with a new round, so that each response shows that its majority still runs.
 *
 * No clock is trusted. A replica without persistent state (probation.h) does not confirm
 * its term (`no_answers`), because it may have persisted T' before it lost its disk.
 *
 * Changes of the configuration
 *
 * L asks and counts the voters of C, the newest configuration in its log, committed or not. Suppose
 * that a leader of a newer term was elected before t. Let T' be the first such term, L' its leader,
 * and C' the newest configuration in the log of L'. L' was elected by a majority of C'. Step 2
 * needs a voter that is in this majority and in the one of step 1. Let B be the configuration that
 * L had when it was elected. The barrier of T was committed by a majority of B or of a later
 * configuration. Two configurations are neighbours if they differ by one voter. Majorities of
 * neighbours always have a voter in common.
 *
 *   - C' was made by L, or was in the log of L. L changes one voter at a time, and only after the
 *     previous change is committed. The log of L' has everything that was committed when L' was
 *     elected. So C' is C itself, or its neighbour before or after it, and the two majorities have
 *     a voter in common.
 *   - C' was made by a leader of an earlier term, and is not in the log of L. That leader made C'
 *     after its own barrier was applied (GUARD_BARRIER_BEFORE_CHANGE), and on top of a committed
 *     configuration. So C' is a neighbour of B, and each majority of C' has a voter that holds the
 *     barrier of T. The log of L' has no entry of term T, because it would then also have the
 *     entries before it in the log of L, and not C'. So it is older than the log of that voter,
 *     which does not vote for L'. L' cannot have been elected.
 *
 * A voter that is added during a round is asked in the next round. One that is removed is
 * no longer counted. A leader is never removed, because it transfers leadership first (members.h).
 *
 *   pending --begin_round--> confirming --majority--> applying --applied--> ready
 *      ^                         |
 *      +------ leadership lost --+
 *   pending --ask_leader---> confirming --READ_INDEX_RESULT--> applying
 */
#include "core/readgate.h"

#include <stdlib.h>
#include <string.h>
#include <sys/param.h>

#include "base/buf.h"
#include "base/mem.h"
#include "consensus/consensus.h"
#include "peer/frame.h"
#include "peer/net.h"

enum {
    MESSAGE_BYTES_MAX = 64,
    /* A round begins while others are open only if the last one began this long ago. So a fast
     * network has one round at a time, which all reads share. */
    OVERLAP_MS = 5,
    OPEN_ROUNDS_MAX = 64, /* beyond this, reads wait for the next retry */
};

void readgate_init(struct readgate *g, struct consensus *consensus, const struct net *net,
                   uint64_t id, unsigned retry_ms)
{
    memset(g, 0, sizeof *g);
    g->consensus = consensus;
    g->net = net;
    g->id = id;
    g->retry_ms = retry_ms;
    list_init(&g->pending);
    list_init(&g->confirming);
    list_init(&g->applying);
}

void readgate_submit(struct readgate *g, struct readgate_waiter *w)
{
    list_push_back(&g->pending, &w->link);
}

static enum err send_to_peer(struct readgate *g, uint64_t to, enum frame_type type, uint64_t id,
                             const struct buf *payload)
{
    struct frame f = {
        .type = type, .id = id, .payload = payload->data, .payload_len = payload->len};

    return g->net->send(g->net->impl, to, &f);
}

static void answer_remote(struct readgate *g, struct readgate_waiter *w, bool ok)
{
    struct buf b;

    buf_init(&b, MESSAGE_BYTES_MAX);
    buf_put_u8(&b, ok);
    buf_put_u64(&b, consensus_term(g->consensus));
    buf_put_u64(&b, w->index);
    /* If the response cannot be sent, the follower notices the lost link and asks again. */
    (void)send_to_peer(g, w->from, FRAME_READ_INDEX_RESULT, w->id, &b);
    buf_fini(&b);
    if (ok) {
        g->stats.questions++;
        raftio_push_commit(&g->consensus->raftio, w->from);
    }
    list_remove(&w->link);
    g->remote--;
    free(w);
}

/* --- Rounds -------------------------------------------------------------------- */

static bool is_busy(const struct readgate *g)
{
    return g->ended != g->round;
}

static bool is_open(const struct readgate *g, uint64_t round)
{
    return g->ended < round && round <= g->round;
}

static bool wants_round(const struct readgate *g)
{
    return !list_empty(&g->pending) && g->round - g->ended < OPEN_ROUNDS_MAX;
}

static bool may_begin(const struct readgate *g)
{
    return wants_round(g) && (!is_busy(g) || g->now_ms(g->clock) - g->round_began_ms >= OVERLAP_MS);
}

/* Moves the pending reads into a new round. On the leader, `index` is the commit index that
 * they must see. */
static void begin_round(struct readgate *g, uint64_t index)
{
    g->round++;
    g->round_began_ms = g->now_ms(g->clock);
    for (struct list *link = g->pending.next; link != &g->pending; link = link->next) {
        struct readgate_waiter *w = LIST_ENTRY(link, struct readgate_waiter, link);

        w->round = g->round;
        w->index = index;
    }
    list_splice_back(&g->confirming, &g->pending);
}

/* The oldest read that waits for `round` or an earlier one; NULL: there is none. */
static struct readgate_waiter *first_up_to(struct readgate *g, uint64_t round)
{
    struct readgate_waiter *w = LIST_ENTRY(g->confirming.next, struct readgate_waiter, link);

    if (list_empty(&g->confirming) || w->round > round) {
        return NULL;
    }
    return w;
}

/* Abandons the open rounds. Their reads wait for a new round. */
static void abandon_rounds(struct readgate *g)
{
    g->ended = g->round;
    g->asked = 0;
    list_splice_back(&g->confirming, &g->pending);
    list_splice_back(&g->pending, &g->confirming);
}

/* --- As leader ----------------------------------------------------------------- */

static void ask_terms(struct readgate *g)
{
    struct consensus *c = g->consensus;
    struct buf b;
    int role;

    buf_init(&b, MESSAGE_BYTES_MAX);
    buf_put_u64(&b, g->round_term);
    for (unsigned i = 0; i < consensus_members(c); i++) {
        uint64_t id = consensus_member(c, i, &role);

        if (id != g->id && consensus_is_voter(c, id)) {
            (void)send_to_peer(g, id, FRAME_TERM_QUESTION, g->round, &b);
        }
    }
    buf_fini(&b);
}

static bool majority_said_yes(const struct readgate *g, uint64_t round)
{
    unsigned n = 0;

    if (consensus_is_voter(g->consensus, g->id)) {
        n++;
    }
    for (unsigned i = 0; i < READGATE_VOTERS_MAX; i++) {
        const bool has_confirmed = g->yes[i].id != 0 && g->yes[i].round >= round;

        if (has_confirmed && consensus_is_voter(g->consensus, g->yes[i].id)) {
            n++;
        }
    }
    return n > consensus_voters(g->consensus) / 2;
}

static void end_confirmed_rounds(struct readgate *g)
{
    struct readgate_waiter *w;

    while (is_busy(g) && majority_said_yes(g, g->ended + 1)) {
        g->ended++;
        g->stats.confirmations++;
        g->confirmed(g->data);
    }
    for (w = first_up_to(g, g->ended); w != NULL; w = first_up_to(g, g->ended)) {
        if (w->from != 0) {
            answer_remote(g, w, true);
        } else {
            list_remove(&w->link);
            list_push_back(&g->applying, &w->link);
        }
    }
}

static void on_answer(struct readgate *g, uint64_t from, uint64_t round, uint64_t term, bool yes)
{
    unsigned at = READGATE_VOTERS_MAX;

    if (!yes || g->asked != 0 || !is_open(g, round) || term != g->round_term) {
        return;
    }
    /* Find this voter's slot, or else a slot whose round has ended. */
    for (unsigned i = 0; i < READGATE_VOTERS_MAX; i++) {
        if (g->yes[i].id == from) {
            at = i;
            break;
        }
        if (g->yes[i].round <= g->ended) {
            at = i;
        }
    }
    if (at < READGATE_VOTERS_MAX && g->yes[at].round < round) {
        g->yes[at].id = from;
        g->yes[at].round = round;
    }
}

static bool is_leader_retry_due(const struct readgate *g)
{
    const unsigned interval_ms = MIN(g->retry_ms, READGATE_CONFIRM_MS);

    return is_busy(g) && g->now_ms(g->clock) - g->round_began_ms >= interval_ms;
}

static void turn_as_leader(struct readgate *g)
{
    struct consensus *c = g->consensus;

    end_confirmed_rounds(g);
    if (!consensus_leads_for_sure(c)) {
        return;
    }
    if (may_begin(g) || is_leader_retry_due(g)) {
        g->round_term = consensus_term(c);
        begin_round(g, consensus_commit_index(c));
        ask_terms(g);
        end_confirmed_rounds(g); /* the only voter confirms the round immediately */
    }
}

/* --- As follower ----------------------------------------------------------------- */

/* A repeated request keeps its id, so that a response that takes longer than the retry time is
 * still accepted. */
static void ask_leader(struct readgate *g)
{
    struct buf b;
    enum err e;

    buf_init(&b, MESSAGE_BYTES_MAX);
    buf_put_u64(&b, consensus_term(g->consensus));
    e = send_to_peer(g, g->asked, FRAME_READ_INDEX, g->round, &b);
    buf_fini(&b);
    if (e == ERR_OK) {
        g->round_asked_ms = g->now_ms(g->clock);
    } else {
        g->round_asked_ms = 0;
    }
}

static void turn_as_follower(struct readgate *g)
{
    uint64_t leader = consensus_leader(g->consensus);
    uint64_t now_ms = g->now_ms(g->clock);

    if (is_busy(g) && leader != g->asked) {
        abandon_rounds(g);
    }
    if (leader == 0 || leader == g->id) {
        return;
    }
    if (may_begin(g) && now_ms - g->refused_ms >= g->retry_ms) {
        g->asked = leader;
        begin_round(g, 0);
        ask_leader(g);
    } else if (is_busy(g) && now_ms - g->round_asked_ms >= g->retry_ms) {
        ask_leader(g);
    }
}

static void on_read_index_result(struct readgate *g, uint64_t from, uint64_t id, bool ok,
                                 uint64_t index)
{
    struct readgate_waiter *w;

    if (g->asked != from || !is_open(g, id)) {
        return;
    }
    if (!ok) {
        g->refused_ms = g->now_ms(g->clock);
        abandon_rounds(g);
        return;
    }
    g->ended = id;
    if (!is_busy(g)) {
        g->asked = 0;
    }
    for (w = first_up_to(g, id); w != NULL; w = first_up_to(g, id)) {
        w->index = index;
        list_remove(&w->link);
        list_push_back(&g->applying, &w->link);
    }
}

/* --- Frames ------------------------------------------------------------------------ */

static void on_question(struct readgate *g, uint64_t from, uint64_t round, uint64_t term)
{
    struct buf b;

    if (g->no_answers) {
        return;
    }
    buf_init(&b, MESSAGE_BYTES_MAX);
    buf_put_u8(&b, consensus_term(g->consensus) == term);
    buf_put_u64(&b, term);
    (void)send_to_peer(g, from, FRAME_TERM_ANSWER, round, &b);
    buf_fini(&b);
}

/* Whether the same request of this follower is already in the queue. */
static bool asked_already(const struct list *queue, uint64_t from, uint64_t id)
{
    for (const struct list *link = queue->next; link != queue; link = link->next) {
        const struct readgate_waiter *w = LIST_ENTRY(link, struct readgate_waiter, link);

        if (w->from == from && w->id == id) {
            return true;
        }
    }
    return false;
}

static void on_read_index(struct readgate *g, uint64_t from, uint64_t id)
{
    struct readgate_waiter *w;

    if (asked_already(&g->pending, from, id) || asked_already(&g->confirming, from, id)) {
        return;
    }
    w = mem_zalloc(1, sizeof *w);
    w->from = from;
    w->id = id;
    g->remote++;
    list_push_back(&g->pending, &w->link);
    if (!consensus_leads(g->consensus) || g->remote > READGATE_REMOTE_MAX) {
        answer_remote(g, w, false);
    }
}

enum err readgate_on_frame(struct readgate *g, uint64_t from, const struct frame *f)
{
    struct cursor c;
    uint64_t term, index = 0;
    bool ok;

    cursor_init(&c, f->payload, f->payload_len);
    switch (f->type) {
    case FRAME_TERM_QUESTION:
    case FRAME_READ_INDEX:
        term = cursor_u64(&c);
        if (c.bad || cursor_left(&c) != 0) {
            return ERR_MALFORMED;
        }
        if (f->type == FRAME_READ_INDEX) {
            on_read_index(g, from, f->id);
        } else {
            on_question(g, from, f->id, term);
        }
        return ERR_OK;
    case FRAME_TERM_ANSWER:
    case FRAME_READ_INDEX_RESULT:
        ok = cursor_u8(&c) != 0;
        term = cursor_u64(&c);
        if (f->type == FRAME_READ_INDEX_RESULT) {
            index = cursor_u64(&c);
        }
        if (c.bad || cursor_left(&c) != 0) {
            return ERR_MALFORMED;
        }
        if (f->type == FRAME_READ_INDEX_RESULT) {
            on_read_index_result(g, from, f->id, ok, index);
        } else {
            on_answer(g, from, f->id, term, ok);
        }
        return ERR_OK;
    default:
        return ERR_MALFORMED;
    }
}

void readgate_link_down(struct readgate *g, uint64_t id)
{
    if (g->asked == id) {
        g->round_asked_ms = 0; /* ask again in the next iteration */
    }
}

/* --- Turns --------------------------------------------------------------------------- */

/* Refuses the requests of followers in this queue, because this replica no longer leads. */
static void refuse_remote(struct readgate *g, struct list *queue)
{
    struct list *link = queue->next;

    while (link != queue && g->remote > 0) {
        struct readgate_waiter *w = LIST_ENTRY(link, struct readgate_waiter, link);

        link = link->next;
        if (w->from != 0) {
            answer_remote(g, w, false);
        }
    }
}

static void open_applied(struct readgate *g)
{
    uint64_t applied = consensus_applied_index(g->consensus);
    struct list waiting;

    list_init(&waiting);
    list_splice_back(&waiting, &g->applying);
    while (!list_empty(&waiting)) {
        struct list *link = list_pop_front(&waiting);
        struct readgate_waiter *w = LIST_ENTRY(link, struct readgate_waiter, link);

        if (w->index <= applied) {
            g->ready(g->data, w);
        } else {
            list_push_back(&g->applying, link);
        }
    }
}

bool readgate_turn(struct readgate *g)
{
    bool leads = consensus_leads(g->consensus);
    const bool asked_as_leader = g->asked == 0;
    const bool leads_new_term = leads && g->round_term != consensus_term(g->consensus);

    /* Open rounds become invalid when this replica gains or loses leadership, or is re-elected. */
    if (is_busy(g) && (asked_as_leader != leads || leads_new_term)) {
        abandon_rounds(g);
    }
    if (leads) {
        turn_as_leader(g);
    } else {
        refuse_remote(g, &g->pending);
        refuse_remote(g, &g->confirming);
        turn_as_follower(g);
    }
    open_applied(g);
    return is_busy(g) && wants_round(g);
}

void readgate_fini(struct readgate *g)
{
    refuse_remote(g, &g->pending);
    refuse_remote(g, &g->confirming);
}
