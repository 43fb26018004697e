/*
 * Why this is safe
 *
 * Terms
 *   N   the number of voters, Z included if it is one
 *   m   a majority of them: N/2 + 1
 *   Z   a replica without persistent state (probation.h): its former self is the replica of the
 *       same id that ran before the disk was lost
 *   W   all voters without persistent state, Z included
 *
 * Assumptions
 *   - At any time at most f = N - m voters are without persistent state. census_suffices() checks
 *     it.
 *   - While Z waits for answers, no other voter loses its disk. This is not checked.
 *   - GUARD_BARRIER_BEFORE_CHANGE and GUARD_STORE_CHANGE_FIRST (consensus/raftio_guard.h) hold.
 *
 * 1. A new cluster
 *
 * A replica is pristine while its disk holds only what the bootstrap wrote: no term above 1, no
 * vote, one entry, no identity of a cluster. It leaves this state before its first vote, and
 * returns to it only if the disk is lost. If a leader was ever elected, a majority has left this
 * state. So if all voters are pristine, one of two cases holds:
 *   - No leader was ever elected, and nothing was committed.
 *   - Every replica that had left the state has lost its disk. No replica holds an entry or a vote
 *     that a vote of Z could contradict.
 * In both cases Z may vote.
 *
 * 2. Rejoining a cluster
 *
 * Z lets no message pass until all other voters have answered. `floor` is the highest term in these
 * responses.
 *
 * Votes of the former self. Suppose that it voted for a candidate in term T.
 *   - The candidate won before Z asked. Then a majority knew T before. As |W| <= f < m, one replica
 *     of that majority still has its persistent state and reported T. So T <= floor.
 *   - The candidate had not won by then, and still has its persistent state. Then it reported T
 *     itself, and T <= floor.
 *   - The candidate lost its persistent state before it won. Then it has also forgotten its
 *     candidacy.
 * So the old votes matter only in terms up to floor. Z takes no entries from leaders of terms below
 * floor.
 *
 * Entries that the former self acknowledged. Such an entry, if it is committed, is held by at least
 * m - |W| replicas with persistent state. While Z is silent, a leader is elected by m replicas with
 * persistent state, out of N - |W|. The two groups have a replica in common, because
 * (m - |W|) + m > N - |W|. So every leader elected since then holds the entry.
 *
 * The end of the probation. After all have answered, a leader L of a term T >= floor, which has
 * applied the barrier of T, reports the last index of its log. When Z has acknowledged everything
 * up to that index to L in term T, Z holds every entry that its former self acknowledged and that
 * is committed or may still be committed:
 *   - entries of earlier terms, because L's log had all of them;
 *   - entries of term T, because the former self received them from L before that report.
 * From then on Z votes, but only in terms above T, because its former self may have voted in T.
 *
 * 3. Changes of the configuration
 *
 * "All other voters", N and m refer to the newest committed configuration, and also to each newer
 * one that may still be committed. census.c explains how Z knows them. Z counts in N if it is a
 * voter there.
 *
 * A replica that joins is not a voter in any of these configurations, and has nothing to remember.
 * If it was a voter earlier, its removal was committed before it was added again
 * (GUARD_BARRIER_BEFORE_CHANGE, one change at a time). Another replica may still count its old
 * vote, as a candidate, or its old acknowledgement, as a leader. That replica does not have the
 * removal in its log, but a majority of the other voters has. To win or to commit, it needs so many
 * of the old voters other than Z that one of them belongs to that majority. This voter rejects it.
 *
 * 4. Two voters, Z and S
 *
 * Here f is 0, so by section 2 neither replica could return. But if S has its persistent state, S
 * alone can be enough, because it is in every majority.
 *
 * S holds every committed entry:
 *   - In the configuration of Z and S nothing is committed without S.
 *   - What was committed in earlier configurations is in the log before the configuration of Z and
 *     S. S has all of it: its note (consent.h) says that S knows this configuration to be
 *     committed, not only that it is in the log.
 *   - In a later configuration that Z made as the leader, entries could be committed without S. But
 *     before Z makes such a change, S agrees to it (consent.h), and is then no longer a witness.
 *   - A later configuration that S made as the leader is on the disk of S before it is sent to
 *     others (GUARD_STORE_CHANGE_FIRST). So S reports it, and it counts here.
 *
 * Z is needed, because S has no majority alone. So Z votes before it has caught up, but only
 *   - in terms above floor. Its former self gave no vote there, because every member has answered.
 *     Z first raises its own term to floor, as it may become a candidate later;
 *   - for a candidate whose log is not behind b, the best log of the voters with persistent state.
 *     b is not behind the log of S, so it has every committed entry (Raft, 5.4.3), and so has every
 *     log that is not behind b.
 * From then on the votes and acknowledgements of Z are on its disk. Z does not become a candidate
 * until its own log has reached b: while it catches up, it passes through older configurations, and
 * may be the only voter in one of them.
 *
 * If another configuration with more voters also counts, the same rules are safe there: Z does
 * nothing that a voter which holds b would not do.
 *
 * The probation of Z ends when it has caught up, as in section 2, or when it leads. If it leads, it
 * holds b. Everything committed since is held by Z or by S, and S has voted for Z.
 *
 * If S is not a witness, Z does not continue, and reports which replica has the data.
 *
 * The cost of these rules: a replica that lost its disk returns under its old id only after all
 * other members were reachable once. Otherwise it has to be replaced by a replica with a new id.
 */
#include "membership/probation.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "base/buf.h"
#include "base/check.h"
#include "consensus/consensus.h"
#include "membership/consent.h"
#include "peer/frame.h"
#include "peer/net.h"

enum { RESULT_BYTES_MAX = 16 << 10 };
enum { RESULT_PRISTINE = 1, RESULT_PROBATION = 2, RESULT_SURE_LEADER = 4, RESULT_WHOLE = 8 };
/* A PROBE with this byte asks also for the end of the log. The first release sends an empty PROBE,
 * and ignores the byte. */
enum { PROBE_LOG = 1 };

static struct raftio_gate *gate(struct probation *p)
{
    return &p->consensus->raftio.gate;
}

void probation_init(struct probation *p, struct consensus *consensus, const struct consent *consent,
                    const struct net *net, unsigned retry_ms)
{
    memset(p, 0, sizeof *p);
    p->consensus = consensus;
    p->consent = consent;
    p->net = net;
    p->id = consensus->config.id;
    p->retry_ms = retry_ms;
}

static void vote_from(struct probation *p, uint64_t vote_floor)
{
    p->state = PROBATION_VOTING;
    *gate(p) = (struct raftio_gate){.vote_floor = vote_floor};
}

static enum err end_probation(struct probation *p, uint64_t vote_floor)
{
    enum err e = p->write_voter(p->data, vote_floor);

    if (e == ERR_OK) {
        vote_from(p, vote_floor);
    }
    return e;
}

void probation_begin(struct probation *p, const struct probation_start *start)
{
    p->joining = start->joining;
    p->needs_confirmation = start->needs_confirmation;
    census_init(&p->census, p->id, !start->joining);
    for (unsigned i = 0; i < start->voters_count; i++) {
        census_name(&p->census, start->voters[i]);
    }
    if (start->voter) {
        vote_from(p, start->vote_floor);
        return;
    }
    p->state = PROBATION_FORMING;
    /* The only member of a new cluster leads it from its start. */
    *gate(p) =
        (struct raftio_gate){.closed = true, .no_votes = start->joining || p->census.count > 0};
}

/* Uses the configuration in the local log instead of the members from the options. It only
 * determines which replicas to ask first, because it may be outdated or uncommitted. */
static void take_own_configuration(struct probation *p)
{
    const struct consensus *c = p->consensus;
    int role;

    census_init(&p->census, p->id, consensus_is_voter(c, p->id));
    for (unsigned i = 0; i < consensus_members(c); i++) {
        /* The others may use a later configuration, in which this replica is not the only voter. */
        census_name(&p->census, consensus_member(c, i, &role));
    }
}

enum err probation_resume(struct probation *p, bool in_doubt)
{
    if (p->state == PROBATION_VOTING) {
        return ERR_OK;
    }
    if (!gate(p)->no_votes && !in_doubt) {
        return end_probation(p, 0); /* the only voter of a new cluster */
    }
    if (consensus_configuration_index(p->consensus) != 0) {
        take_own_configuration(p);
    }
    return ERR_OK;
}

/* --- Asking and answering ----------------------------------------------------- */

/* A stored identity proves that the cluster has existed, even if no term or entry followed it. */
static bool is_pristine(const struct probation *p)
{
    return !p->has_identity && consensus_pristine(p->consensus);
}

static void ask(struct probation *p)
{
    static const uint8_t what = PROBE_LOG;
    struct frame probe = {
        .type = FRAME_PROBE, .id = ++p->round, .payload = &what, .payload_len = sizeof what};

    p->asked_ms = p->now_ms(p->data);
    for (unsigned i = 0; i < p->census.count; i++) {
        /* If there is no link yet, probation_turn() asks again. */
        (void)p->net->send(p->net->impl, p->census.rows[i].id, &probe);
    }
}

/* As the leader: asks the standbys whether their probation is over. */
static void ask_standbys(struct probation *p)
{
    const struct frame probe = {.type = FRAME_PROBE, .id = p->round};
    const uint64_t now_ms = p->now_ms(p->data);

    if (now_ms - p->asked_ms < p->retry_ms) {
        return;
    }
    p->passed_count = 0;
    for (unsigned i = 0; i < consensus_members(p->consensus); i++) {
        int role;
        const uint64_t id = consensus_member(p->consensus, i, &role);

        if (role == RAFT_STANDBY) {
            p->asked_ms = now_ms;
            (void)p->net->send(p->net->impl, id, &probe); /* after an error, it is asked again */
        }
    }
}

bool probation_has_passed(const struct probation *p, uint64_t id)
{
    for (unsigned i = 0; i < p->passed_count; i++) {
        if (p->passed[i] == id) {
            return true;
        }
    }
    return false;
}

static void send_probe_result(struct probation *p, uint64_t to, const struct frame *probe)
{
    struct consensus *c = p->consensus;
    struct frame result = {.type = FRAME_PROBE_RESULT, .id = probe->id};
    uint8_t flags = 0;
    struct buf b;

    if (is_pristine(p)) {
        flags |= RESULT_PRISTINE;
    }
    if (p->state != PROBATION_VOTING) {
        flags |= RESULT_PROBATION;
    }
    if (consensus_leads_for_sure(c)) {
        flags |= RESULT_SURE_LEADER;
    }
    if (consent_is_whole(p->consent)) {
        flags |= RESULT_WHOLE;
    }
    buf_init(&b, RESULT_BYTES_MAX);
    buf_put_u8(&b, flags);
    buf_put_u64(&b, consensus_term(c));
    buf_put_u64(&b, consensus_last_index(c));
    consensus_put_configuration(c, false, &b);
    consensus_put_configuration(c, true, &b);
    if (probe->payload_len > 0) {
        buf_put_u64(&b, consensus_stored_term(c));
        buf_put_u64(&b, consensus_stored_index(c));
    }
    result.payload = b.data;
    result.payload_len = b.len;
    (void)p->net->send(p->net->impl, to, &result);
    buf_fini(&b);
}

static bool same_members(const struct member_set *a, const struct member_set *b)
{
    bool same = a->count == b->count;

    for (unsigned i = 0; i < a->count && same; i++) {
        same = a->at[i].id == b->at[i].id && strcmp(a->at[i].address, b->at[i].address) == 0;
    }
    return same;
}

/* Updates `learned` to the members that the responses name. */
static void learn_members(struct probation *p)
{
    struct member_set set;

    census_get_members(&p->census, &set);
    if (!same_members(&set, &p->learned)) {
        set.index = p->learned.index + 1;
        p->learned = set;
    }
}

/* Sets how far this replica has to catch up: to the end of the log that a leader had after all
 * voters had answered. */
static void set_catch_up_target(struct probation *p, const struct census_answer *a,
                                uint64_t last_index)
{
    if (p->state == PROBATION_REJOINING && a->term >= p->floor &&
        (p->target_index == 0 || a->term > p->target_term)) {
        p->target_term = a->term;
        p->target_index = last_index;
    }
}

static enum err on_result(struct probation *p, uint64_t from, const struct frame *f)
{
    struct census_answer a = {0};
    struct cursor c;
    uint64_t last_index;
    uint8_t flags;

    cursor_init(&c, f->payload, f->payload_len);
    flags = cursor_u8(&c);
    a.pristine = (flags & RESULT_PRISTINE) != 0;
    a.without_past = (flags & RESULT_PROBATION) != 0;
    a.term = cursor_u64(&c);
    last_index = cursor_u64(&c);
    if (consensus_take_configuration(&c, &a.newest) != ERR_OK) {
        return ERR_MALFORMED;
    }
    if (consensus_take_configuration(&c, &a.committed) != ERR_OK) {
        return ERR_MALFORMED;
    }
    if (cursor_left(&c) != 0) { /* only in response to PROBE_LOG */
        a.stored_term = cursor_u64(&c);
        a.stored_index = cursor_u64(&c);
        a.whole = (flags & RESULT_WHOLE) != 0 && a.stored_term != 0;
    }
    if (c.bad || cursor_left(&c) != 0) {
        return ERR_MALFORMED;
    }
    if (p->state != PROBATION_VOTING) {
        census_take(&p->census, from, &a);
        learn_members(p);
        if ((flags & RESULT_SURE_LEADER) != 0) {
            set_catch_up_target(p, &a, last_index);
        }
    } else if (!a.without_past && p->passed_count < CONSENSUS_MEMBERS_MAX) {
        p->passed[p->passed_count++] = from;
    }
    return ERR_OK;
}

enum err probation_on_frame(struct probation *p, uint64_t from, const struct frame *f)
{
    if (f->type == FRAME_PROBE) {
        send_probe_result(p, from, f);
        return ERR_OK;
    }
    return on_result(p, from, f);
}

/* --- Deciding ------------------------------------------------------------------- */

static bool all_pristine(const struct probation *p)
{
    for (unsigned i = 0; i < p->census.count; i++) {
        if (p->census.rows[i].counts && !p->census.rows[i].pristine) {
            return false;
        }
    }
    return !p->joining && is_pristine(p);
}

static enum err begin_cluster(struct probation *p)
{
    consensus_on_founded(p->consensus);
    return end_probation(p, 0);
}

bool probation_has_found_data(const struct probation *p)
{
    for (unsigned i = 0; i < p->census.count; i++) {
        if (p->census.rows[i].answered && !p->census.rows[i].pristine) {
            return true;
        }
    }
    return false;
}

bool probation_awaits_confirmation(const struct probation *p)
{
    return p->needs_confirmation && p->state == PROBATION_FORMING && census_complete(&p->census) &&
           all_pristine(p);
}

enum err probation_confirm(struct probation *p)
{
    CHECK(probation_awaits_confirmation(p));
    return begin_cluster(p);
}

static void rejoin(struct probation *p)
{
    uint64_t best_term, best_index;

    /* The others would refuse a replica that has a term or entries without the identity. */
    if (p->store_identity != NULL && !p->store_identity(p->data)) {
        return;
    }
    for (unsigned i = 0; i < p->census.count; i++) {
        const struct census_row *r = &p->census.rows[i];

        if (r->counts && r->term > p->floor) {
            p->floor = r->term;
        }
    }
    p->state = PROBATION_REJOINING;
    p->asked_ms = 0;
    p->needed = census_is_needed(&p->census);
    if (!p->needed) {
        *gate(p) = (struct raftio_gate){.no_votes = true, .floor = p->floor};
        return;
    }
    census_get_best(&p->census, &best_term, &best_index);
    guard_raise_term(&p->consensus->raftio.guard, p->floor);
    *gate(p) = (struct raftio_gate){.floor = p->floor,
                                    .vote_floor = p->floor,
                                    .log_floor_term = best_term,
                                    .log_floor_index = best_index};
}

static bool caught_up(const struct probation *p)
{
    const struct raftio *x = &p->consensus->raftio;

    return p->target_index != 0 && x->verified_term == p->target_term &&
           consensus_term(p->consensus) == p->target_term && x->verified_index >= p->target_index;
}

/* Tells the leader, so that it can promote a standby without waiting for its next probe. */
static enum err end_after_catching_up(struct probation *p)
{
    const struct frame probe = {.type = FRAME_PROBE};
    const uint64_t leader = consensus_leader(p->consensus);
    const enum err e = end_probation(p, p->target_term);

    if (e == ERR_OK && leader != 0 && leader != p->id) {
        send_probe_result(p, leader, &probe);
    }
    return e;
}

enum err probation_turn(struct probation *p)
{
    if (p->state == PROBATION_VOTING) {
        if (consensus_leads_for_sure(p->consensus)) {
            ask_standbys(p);
        }
        return ERR_OK;
    }
    if (p->state == PROBATION_FORMING && census_complete(&p->census) &&
        !probation_awaits_confirmation(p)) {
        if (all_pristine(p)) {
            return begin_cluster(p);
        }
        if (census_suffices(&p->census)) {
            rejoin(p);
        }
    }
    if (p->state == PROBATION_REJOINING && caught_up(p)) {
        return end_after_catching_up(p);
    }
    if (p->state == PROBATION_REJOINING && p->needed && consensus_leads_for_sure(p->consensus)) {
        return end_probation(p, p->floor);
    }
    if (p->asked_ms == 0 || p->now_ms(p->data) - p->asked_ms >= p->retry_ms) {
        ask(p);
    }
    return ERR_OK;
}

void probation_accept(struct probation *p, const struct raftio_gate *accepted)
{
    CHECK(p->state == PROBATION_FORMING);
    p->state = PROBATION_REJOINING;
    p->floor = accepted->floor;
    p->asked_ms = 0;
    *gate(p) = *accepted;
}

enum err probation_lead(struct probation *p, uint64_t vote_floor)
{
    CHECK(p->state == PROBATION_REJOINING && consensus_leads_for_sure(p->consensus));
    return end_probation(p, vote_floor);
}

bool probation_over(const struct probation *p)
{
    return p->state == PROBATION_VOTING;
}

static void why_not_enough(const struct probation *p, char *ret_why, unsigned n)
{
    uint64_t best_id = census_get_best_id(&p->census);

    if (best_id == 0) {
        snprintf(ret_why, n,
                 "too many replicas lost their data, so the committed state is unknown");
    } else {
        snprintf(ret_why, n,
                 "too many replicas lost their data, so the committed state is unknown; callsignd "
                 "recover on replica %" PRIu64 " continues with that replica's data",
                 best_id);
    }
}

enum service_trouble probation_why(const struct probation *p, char *ret_why, unsigned n)
{
    size_t used;

    ret_why[0] = '\0';
    if (p->state == PROBATION_REJOINING) {
        snprintf(ret_why, n,
                 "this replica has no persistent state and is catching up before it votes");
        return SERVICE_CATCHING_UP;
    }
    if (p->state == PROBATION_VOTING) {
        return SERVICE_NO_TROUBLE;
    }
    if (probation_awaits_confirmation(p)) {
        snprintf(ret_why, n,
                 "all replicas are empty; with --confirm-bootstrap, a new cluster needs a file "
                 "named bootstrap in each data directory");
        return SERVICE_CLUSTER_UNKNOWN;
    }
    if (census_complete(&p->census) && census_suffices(&p->census)) {
        snprintf(ret_why, n,
                 "this replica has no persistent state, and has not stored the identity of the "
                 "cluster yet");
        return SERVICE_CATCHING_UP;
    }
    if (census_complete(&p->census)) {
        why_not_enough(p, ret_why, n);
        return SERVICE_DATA_LOST;
    }
    if (census_finds_no_cluster(&p->census)) {
        snprintf(ret_why, n,
                 "this replica has no persistent state, nor do the replicas in "
                 "--initial-cluster or --join: name a member of the cluster in --join");
        return SERVICE_CLUSTER_UNKNOWN;
    }
    used = (size_t)snprintf(ret_why, n,
                            "this replica has no persistent state; waiting once for replica");
    for (unsigned i = 0; i < p->census.count && used < n; i++) {
        const struct census_row *r = &p->census.rows[i];

        if (census_waits_for(&p->census, r)) {
            used += (size_t)snprintf(ret_why + used, n - used, " %" PRIu64, r->id);
        }
    }
    return SERVICE_WAITS_FOR_REPLICAS;
}
