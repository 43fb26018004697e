/*
 * States of a request
 *   WAITING      -> this replica leads and has applied its barrier: judge() -> done, CHANGING or
 *                   HANDING_OVER
 *                -> another replica leads: relay_submit() -> ASKING
 *                -> there is no leader: waits until the request times out
 *   ASKING       -> result -> done, or WAITING again if that replica does not lead
 *                -> link lost -> done, outcome unknown
 *   CHANGING     -> the change of the configuration ends -> done
 *   HANDING_OVER -> another replica leads -> done
 *
 * GUARD_BARRIER_BEFORE_CHANGE alone makes a change safe. H1 and H2 are needed in addition, because
 * after a safe change the cluster may still be unable to commit. A member answers if its results of
 * AppendEntries arrive; there is one per heartbeat.
 */
#include "membership/members.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>

#include "base/buf.h"
#include "base/check.h"
#include "base/mem.h"
#include "membership/consent.h"
#include "membership/members_known.h"
#include "membership/probation.h"

enum {
    /* A member that sends nothing for this many election timeouts counts as unreachable. A new
     * leader waits equally long before it reports a member as unreachable. */
    SILENCE = 2,
    /* A new leader delays membership changes by this time, or by SILENCE if that is shorter, so
     * that the members of a new cluster first learn its identity. A removed member without the
     * identity would be refused as an unknown peer, and never learn of its removal. */
    SETTLE_MS = 800,
    SHORT_TRANSFER_MS = 1000, /* a change waits this long for a snapshot to arrive */
    /* A change waits this long for missing entries to arrive. Under heavy writes, a healthy
     * follower always lacks some, so only the time shows whether it is far behind. */
    LAG_MS = 3000,
    /* A request with less time left is not probed again, because a healthy voter could be late. */
    PROBE_AGAIN_MIN_MS = 1500,
    PROMOTE_AGAIN_MS = 1000,
    /* A standby that lacks at most this many entries is promoted. libraft then waits until it has
     * the rest. */
    PROMOTE_LAG_MAX = 64,
};

/* A request that another replica sent to this one as the leader. */
struct inbound_change {
    struct relay_job job; /* must be the first member */
    struct service_members ask;
};

static uint64_t now(const struct members *m)
{
    return m->config.now_ms(m->config.clock);
}

/* --- Requests --------------------------------------------------------------------- */

static void finish(struct members *m, struct service_members *ask, enum err e)
{
    list_remove(&ask->link);
    m->waiting_count--;
    if (ask->request == NULL) {
        relay_finish(&LIST_ENTRY(ask, struct inbound_change, ask)->job, e);
    } else {
        ask->request->err = e;
        m->config.answer(m->config.data, ask->request);
    }
}

static void add(struct members *m, struct service_members *ask, struct service_request *r)
{
    ask->request = r;
    ask->step = MEMBERS_WAITING;
    ask->why[0] = '\0';
    ask->awaited_ms = 0;
    list_push_back(&m->waiting, &ask->link);
    m->waiting_count++;
    if (m->waiting_count > MEMBERS_WAITING_MAX) {
        finish(m, ask, ERR_OVERLOADED);
    }
}

void members_submit(struct members *m, struct service_request *r)
{
    add(m, r->members, r);
}

bool members_take_back(struct members *m, struct service_request *r)
{
    struct service_members *ask = r->members;

    list_remove(&ask->link);
    m->waiting_count--;
    if (ask->step == MEMBERS_ASKING) {
        return relay_take_back(&ask->item);
    }
    return ask->step == MEMBERS_WAITING;
}

/* --- Judging, as the leader --------------------------------------------------------- */

static bool answers(const struct members *m, uint64_t id)
{
    uint64_t heard_ms = m->config.heard(m->config.data, id);

    return id == m->config.id ||
           (heard_ms != 0 &&
            now(m) - heard_ms <= (uint64_t)SILENCE * m->config.election_timeout_ms);
}

static enum members_space space_of(const struct members *m, uint64_t id)
{
    return m->config.space_of(m->config.data, id);
}

/* Whether members that are reachable may not have answered this leader yet. */
static bool is_new_leader(const struct members *m)
{
    return now(m) - m->leads_since_ms < (uint64_t)SILENCE * m->config.election_timeout_ms;
}

/* Refuses a request with `e` because a member does not answer. A new leader waits instead. */
static enum err refuse_for_silence(const struct members *m, struct service_members *ask, enum err e)
{
    if (is_new_leader(m)) {
        ask->why[0] = '\0';
        return ERR_AGAIN;
    }
    return e;
}

static uint64_t deadline_of(const struct service_members *ask)
{
    return ask->request != NULL ? ask->request->deadline_ms : ask->until_ms;
}

/* Half of the request's time is left for the change itself, or for the refusal to arrive. */
static bool has_waited_enough(const struct members *m, const struct service_members *ask)
{
    const uint64_t half_time_ms = (ask->awaited_ms + deadline_of(ask)) / 2;

    return now(m) >= MIN(ask->awaited_ms + LAG_MS, half_time_ms);
}

/* Notes which entries the members need in order to keep up, unless this leader has done so. */
static void begin_awaiting(const struct members *m, struct service_members *ask)
{
    if (ask->awaited_ms >= m->leads_since_ms) {
        return;
    }
    ask->awaited_ms = now(m);
    if (ask->op == SERVICE_MEMBERS_REMOVE) {
        /* In an idle cluster, a member whose disk hangs has all committed entries too. */
        ask->awaited_index = consensus_probe(m->config.consensus);
    } else {
        ask->awaited_index = consensus_commit_index(m->config.consensus);
    }
}

/* H1: a member that is far behind answers, but cannot acknowledge a new entry. */
static bool keeps_up(const struct members *m, const struct service_members *ask, uint64_t id)
{
    const struct consensus *c = m->config.consensus;
    struct catchup_report report;

    if (id == m->config.id) {
        return consensus_stored_index(c) >= ask->awaited_index;
    }
    consensus_catchup(c, id, &report);
    if (report.phase != CATCHUP_NONE && report.phase != CATCHUP_ENTRIES) {
        return false; /* it may have lost entries that it had acknowledged */
    }
    return consensus_match_index(c, id) >= ask->awaited_index;
}

/* Lets a request wait for member `id`, which does not keep up. Returns `refusal` if that takes too
 * long, and ask->why says why. */
static enum err await_member(const struct members *m, struct service_members *ask, uint64_t id,
                             enum err refusal)
{
    const char *activity = "still lacks entries of the log";
    bool is_late = has_waited_enough(m, ask);
    struct catchup_report report;

    consensus_catchup(m->config.consensus, id, &report);
    if (report.phase >= CATCHUP_READING && report.phase <= CATCHUP_INSTALLING) {
        activity = "is receiving a snapshot";
        is_late |= report.elapsed_ms >= SHORT_TRANSFER_MS;
    }
    if (!is_late) {
        return ERR_AGAIN;
    }
    snprintf(ask->why, sizeof ask->why, "replica %" PRIu64 " %s; retry when it has caught up", id,
             activity);
    return refusal;
}

/* H1: whether voter `id` does not count because of a drain. The removal of a silent or drained
 * voter takes nothing from the majority that the drain has left. */
static bool is_lost_to_drain(const struct members *m, const struct service_members *ask,
                             uint64_t id)
{
    const struct members_config *k = &m->config;

    if (!consensus_is_voter(k->consensus, ask->id) || !answers(m, ask->id)) {
        return false;
    }
    return k->drain_of(k->data, id) != MEMBERS_UNDRAINED &&
           k->drain_of(k->data, ask->id) != MEMBERS_DRAINED;
}

/* H1: whether a majority of the voters that remain without ask->id answers. H3: if only one voter
 * remains, ask->id has to answer too. If the result is false, ask->why says why. */
static bool may_lose(const struct members *m, struct service_members *ask)
{
    const struct consensus *c = m->config.consensus;
    unsigned voters = 0, there = 0;
    uint64_t away = 0, drained = 0;
    int role;

    for (unsigned i = 0; i < consensus_members(c); i++) {
        uint64_t id = consensus_member(c, i, &role);

        if (role != RAFT_VOTER || id == ask->id) {
            continue;
        }
        voters++;
        if (!answers(m, id)) {
            away = id;
        } else if (is_lost_to_drain(m, ask, id)) {
            drained = id;
        } else {
            there++;
        }
    }
    if (consensus_is_voter(c, ask->id) && voters == 1 && !answers(m, ask->id) &&
        consent_applies(m->config.consent)) {
        snprintf(ask->why, sizeof ask->why,
                 "replica %" PRIu64
                 " is one of two voters and does not answer; bring it back, with "
                 "an empty directory if its disk is lost, and then remove it",
                 ask->id);
        return false;
    }
    if (!consensus_is_voter(c, ask->id) || there > voters / 2) {
        return true;
    }
    if (voters == 0) {
        snprintf(ask->why, sizeof ask->why,
                 "replica %" PRIu64 " is the only voter; add another one first", ask->id);
    } else if (drained != 0) {
        const bool is_known = m->config.drain_of(m->config.data, drained) == MEMBERS_DRAINED;

        snprintf(ask->why, sizeof ask->why,
                 "without replica %" PRIu64 " %u of %u voters would remain and %u are needed, "
                 "because replica %" PRIu64 " %s on a drained host; end the drain first",
                 ask->id, there, voters, voters / 2 + 1, drained,
                 is_known ? "is" : "needs CALLSIGN_HOLDER_HOST, and may be");
    } else {
        snprintf(ask->why, sizeof ask->why,
                 "without replica %" PRIu64 " %u of %u voters answer and %u are needed; bring "
                 "replica %" PRIu64 " back or remove it first, or add another one",
                 ask->id, there, voters, voters / 2 + 1, away);
    }
    return false;
}

/* H1: whether voter `id` does not count because of its disk. It still stores entries for a while.
 * That is enough to remove a member which is of no more use, so that an operator can replace it. */
static bool is_too_full(const struct members *m, const struct service_members *ask, uint64_t id)
{
    const struct members_config *k = &m->config;

    if (!consensus_is_voter(k->consensus, ask->id) || !answers(m, ask->id)) {
        return false;
    }
    if (has_waited_enough(m, ask) && !keeps_up(m, ask, ask->id)) {
        return false; /* its disk hangs */
    }
    return space_of(m, id) == MEMBERS_DISK_FULL && space_of(m, ask->id) != MEMBERS_DISK_FULL;
}

/* H4: whether ask->id is the only voter that answers and has the space to lead. */
static bool is_last_with_space(const struct members *m, const struct service_members *ask)
{
    const struct consensus *c = m->config.consensus;
    bool can_lead = false;
    int role;

    for (unsigned i = 0; i < consensus_members(c); i++) {
        const uint64_t id = consensus_member(c, i, &role);

        if (role != RAFT_VOTER || !answers(m, id) || space_of(m, id) != MEMBERS_HAS_SPACE) {
            continue;
        }
        if (id != ask->id) {
            return false;
        }
        can_lead = true;
    }
    return can_lead;
}

/* H1: returns a voter that a majority of the voters without ask->id needs, and that does not keep
 * up or else is too full. Returns 0 if there is none. */
static uint64_t find_needed_laggard(const struct members *m, const struct service_members *ask)
{
    const struct consensus *c = m->config.consensus;
    unsigned voters = 0, acknowledging = 0;
    uint64_t laggard = 0, full = 0;
    int role;

    for (unsigned i = 0; i < consensus_members(c); i++) {
        const uint64_t id = consensus_member(c, i, &role);

        if (role != RAFT_VOTER || id == ask->id) {
            continue;
        }
        voters++;
        if (!answers(m, id) || is_lost_to_drain(m, ask, id)) {
            continue;
        }
        if (is_too_full(m, ask, id)) {
            full = id;
        } else if (keeps_up(m, ask, id)) {
            acknowledging++;
        } else {
            laggard = id;
        }
    }
    if (acknowledging > voters / 2) {
        return 0;
    }
    if (laggard != 0) {
        return laggard;
    }
    return full;
}

/* H2: whether `id` may become a voter. */
static bool may_vote(const struct members *m, uint64_t id)
{
    const struct consensus *c = m->config.consensus;
    int role;

    for (unsigned i = 0; i < consensus_members(c); i++) {
        uint64_t other = consensus_member(c, i, &role);

        if (role == RAFT_VOTER && !answers(m, other)) {
            return false;
        }
    }
    return answers(m, id) && probation_has_passed(m->config.probation, id) &&
           consensus_match_index(c, id) + PROMOTE_LAG_MAX >= consensus_last_index(c);
}

/* Whether voter `id` would be a better leader than voter `other`. One that catches up would stop
 * all writes for an election timeout, and then not take over. */
static bool is_fitter(const struct members *m, uint64_t id, uint64_t other)
{
    const struct consensus *c = m->config.consensus;
    struct catchup_report ours, theirs;

    consensus_catchup(c, id, &ours);
    consensus_catchup(c, other, &theirs);
    if ((ours.phase == CATCHUP_NONE) != (theirs.phase == CATCHUP_NONE)) {
        return ours.phase == CATCHUP_NONE;
    }
    if (space_of(m, id) != space_of(m, other)) {
        return space_of(m, id) > space_of(m, other);
    }
    return consensus_match_index(c, id) > consensus_match_index(c, other);
}

uint64_t members_best_successor(const struct members *m)
{
    const struct consensus *c = m->config.consensus;
    uint64_t best = 0;
    int role;

    for (unsigned i = 0; i < consensus_members(c); i++) {
        uint64_t id = consensus_member(c, i, &role);

        if (role == RAFT_VOTER && id != m->config.id && answers(m, id) &&
            (best == 0 || is_fitter(m, id, best))) {
            best = id;
        }
    }
    return best;
}

static enum err judge_add(struct members *m, struct service_members *ask)
{
    struct consensus *c = m->config.consensus;
    struct member_set set;
    const struct member *known;
    char address[CONSENSUS_ADDRESS_MAX];

    consensus_get_members(c, &set);
    known = consensus_find_member(&set, ask->id);
    snprintf(address, sizeof address, "%s %s", ask->peer_address, ask->http_address);
    if (known != NULL) {
        return strcmp(known->address, address) == 0 ? ERR_OK : ERR_MEMBER_EXISTS;
    }
    /* libraft refuses the same address twice with an error that ends the process
     * (GUARD_EXIT_ON_ERROR). */
    if (members_find_taken(m, &set, ask)) {
        return ERR_MEMBER_EXISTS;
    }
    if (set.count >= CONSENSUS_MEMBERS_MAX) {
        return ERR_TOO_MANY_MEMBERS;
    }
    if (consensus_add(c, ask->id, address) == ERR_OK) {
        ask->step = MEMBERS_CHANGING;
    }
    return ERR_AGAIN;
}

/* H3: if there are two voters, whether the other one agrees to a change of the voters. Asks it if
 * necessary. */
static bool other_voter_agrees(struct members *m)
{
    const struct consensus *c = m->config.consensus;
    uint64_t other = members_best_successor(m);

    if (consensus_voters(c) != 2) {
        return true;
    }
    if (other == 0) {
        return false;
    }
    return consent_given(m->config.consent, other);
}

/* H1 and H4: refuses a removal after which the disks of the others would stop all writes. Returns
 * ERR_OK if they would not. */
static enum err judge_remaining_disks(struct members *m, struct service_members *ask)
{
    const uint64_t laggard = find_needed_laggard(m, ask);

    if (laggard != 0 && is_too_full(m, ask, laggard)) {
        if (!keeps_up(m, ask, ask->id)) {
            return ERR_AGAIN;
        }
        snprintf(ask->why, sizeof ask->why,
                 "the disk of replica %" PRIu64 " is full; free some space, or remove it first",
                 laggard);
        return ERR_WOULD_LOSE_QUORUM;
    }
    if (laggard != 0) {
        return await_member(m, ask, laggard, ERR_WOULD_LOSE_QUORUM);
    }
    if (!is_last_with_space(m, ask)) {
        return ERR_OK;
    }
    if (!keeps_up(m, ask, ask->id)) {
        return has_waited_enough(m, ask) ? ERR_OK : ERR_AGAIN; /* its disk may hang */
    }
    snprintf(ask->why, sizeof ask->why,
             "replica %" PRIu64 " is the only voter with enough disk space to lead; free space "
             "on the others, or add another one first",
             ask->id);
    return ERR_WOULD_LOSE_QUORUM;
}

/* H3: the voter to remove has not agreed yet. With a full disk, it may be unable to note that. */
static enum err await_consent(const struct members *m, struct service_members *ask)
{
    if (space_of(m, ask->id) != MEMBERS_DISK_FULL || !has_waited_enough(m, ask)) {
        return ERR_AGAIN;
    }
    snprintf(ask->why, sizeof ask->why,
             "replica %" PRIu64 " is one of two voters, and its disk is too full to store its "
             "consent; free some space there",
             ask->id);
    return ERR_WOULD_LOSE_QUORUM;
}

static enum err judge_remove(struct members *m, struct service_members *ask)
{
    struct consensus *c = m->config.consensus;
    struct member_set set;
    enum err e;

    consensus_get_members(c, &set);
    if (consensus_find_member(&set, ask->id) == NULL) {
        return ERR_MEMBER_NOT_FOUND;
    }
    if (!may_lose(m, ask)) {
        return refuse_for_silence(m, ask, ERR_WOULD_LOSE_QUORUM);
    }
    begin_awaiting(m, ask);
    e = judge_remaining_disks(m, ask);
    if (e != ERR_OK) {
        return e;
    }
    e = ERR_AGAIN;
    if (ask->id == m->config.id) {
        /* The next leader removes this one: the request is sent to it. */
        (void)consensus_transfer(c, members_best_successor(m));
    } else if (consensus_is_voter(c, ask->id) && !other_voter_agrees(m)) {
        e = await_consent(m, ask);
    } else if (consensus_remove(c, ask->id) == ERR_OK) {
        ask->step = MEMBERS_CHANGING;
    }
    if (has_waited_enough(m, ask) && now(m) + PROBE_AGAIN_MIN_MS <= deadline_of(ask)) {
        ask->awaited_ms = 0; /* if the removal has not begun, the result is too old to reuse */
    }
    return e;
}

static enum err judge_transfer(struct members *m, struct service_members *ask)
{
    struct consensus *c = m->config.consensus;

    if (ask->id == m->config.id) {
        return ERR_OK;
    }
    if (!consensus_is_voter(c, ask->id)) {
        return ERR_NOT_A_VOTER;
    }
    if (!answers(m, ask->id)) {
        return refuse_for_silence(m, ask, ERR_TRANSFER_FAILED);
    }
    /* The attempt would stop all writes for an election timeout. */
    begin_awaiting(m, ask);
    if (!keeps_up(m, ask, ask->id)) {
        return await_member(m, ask, ask->id, ERR_TRANSFER_FAILED);
    }
    if (consensus_transfer(c, ask->id) == ERR_OK) {
        ask->step = MEMBERS_HANDING_OVER;
    }
    return ERR_AGAIN;
}

static bool may_judge(const struct members *m)
{
    return m->leads_since_ms != 0 && (!is_new_leader(m) || now(m) - m->leads_since_ms >= SETTLE_MS);
}

/* Decides about a request as the leader. Returns ERR_AGAIN if a change has begun, or the decision
 * has to wait for the next iteration. */
static enum err judge(struct members *m, struct service_members *ask)
{
    switch (ask->op) {
    case SERVICE_MEMBERS_ADD:
        return judge_add(m, ask);
    case SERVICE_MEMBERS_REMOVE:
        return judge_remove(m, ask);
    default:
        return judge_transfer(m, ask);
    }
}

/* --- Promoting ------------------------------------------------------------------------ */

static void promote(struct members *m)
{
    struct consensus *c = m->config.consensus;
    int role;

    if (now(m) < m->promote_at_ms || c->changing) {
        return;
    }
    for (unsigned i = 0; i < consensus_members(c); i++) {
        uint64_t id = consensus_member(c, i, &role);

        if (role == RAFT_SPARE ||
            (role == RAFT_STANDBY && may_vote(m, id) && other_voter_agrees(m))) {
            (void)consensus_promote(c, id); /* after an error, a later iteration tries again */
            return;
        }
    }
}

/* --- Asking the leader ----------------------------------------------------------------- */

static void get_text(struct cursor *in, char *ret_text, size_t size)
{
    size_t n = cursor_u16(in);
    const uint8_t *bytes = cursor_bytes(in, n);

    if (in->bad || n >= size || memchr(bytes, 0, n) != NULL) {
        in->bad = true;
        return;
    }
    memcpy(ret_text, bytes, n);
    ret_text[n] = '\0';
}

static struct service_members *ask_of(const struct relay_item *i)
{
    return LIST_ENTRY(i, struct service_members, item);
}

static bool put(void *owner, const struct relay_item *i, unsigned pos, struct buf *out)
{
    const struct service_members *ask = ask_of(i);

    (void)owner;
    (void)pos;
    buf_put_u8(out, (uint8_t)ask->op);
    buf_put_u64(out, ask->id);
    buf_put_u32(out, ask->request->timeout_ms);
    buf_put_text(out, ask->peer_address);
    buf_put_text(out, ask->http_address);
    return true;
}

static bool answered(void *owner, struct relay_item *i, enum err e, struct cursor *in)
{
    char why[SERVICE_MEMBERS_WHY_MAX];

    get_text(in, why, sizeof why);
    if (i != NULL && !in->bad) {
        memcpy(ask_of(i)->why, why, sizeof why);
        finish(owner, ask_of(i), e);
    }
    return !in->bad;
}

static void lost(void *owner, struct relay_item *i)
{
    finish(owner, ask_of(i), ERR_OUTCOME_UNKNOWN);
}

static struct service_members *change_of(struct relay_job *job)
{
    return &LIST_ENTRY(job, struct inbound_change, job)->ask;
}

static bool take(void *owner, struct relay_job *job, unsigned pos, struct cursor *in)
{
    struct service_members *ask = change_of(job);
    uint8_t op = cursor_u8(in);

    (void)pos;
    ask->op = (enum service_members_op)op;
    ask->id = cursor_u64(in);
    ask->until_ms = now(owner) + cursor_u32(in);
    get_text(in, ask->peer_address, sizeof ask->peer_address);
    get_text(in, ask->http_address, sizeof ask->http_address);
    return !in->bad && op <= SERVICE_MEMBERS_TRANSFER && service_members_valid(ask);
}

static void begin(void *owner, struct relay_job *job)
{
    add(owner, change_of(job), NULL);
}

static void put_answer(void *owner, struct relay_job *job, struct buf *out)
{
    (void)owner;
    buf_put_text(out, change_of(job)->why);
}

static const struct relay_kind kind = {
    .request = FRAME_MEMBERS,
    .result = FRAME_MEMBERS_RESULT,
    .single = true,
    .job_bytes = sizeof(struct inbound_change),
    .outcomes = {{1, ERR_MEMBER_NOT_FOUND},
                 {2, ERR_MEMBER_EXISTS},
                 {3, ERR_TOO_MANY_MEMBERS},
                 {4, ERR_WOULD_LOSE_QUORUM},
                 {5, ERR_NOT_A_VOTER},
                 {64, ERR_NO_LEADER},
                 {65, ERR_OVERLOADED},
                 {66, ERR_SHUTTING_DOWN},
                 {67, ERR_TRANSFER_FAILED},
                 {128, ERR_OUTCOME_UNKNOWN}},
    .put = put,
    .answered = answered,
    .lost = lost,
    .take = take,
    .begin = begin,
    .put_answer = put_answer,
};

/* --- Turns ----------------------------------------------------------------------------- */

static void turn_waiting(struct members *m, struct service_members *ask, uint64_t leader)
{
    enum err e = ERR_AGAIN;

    if (ask->request == NULL && now(m) >= ask->until_ms) {
        e = ERR_NO_LEADER; /* the request has timed out */
    } else if (may_judge(m)) {
        e = judge(m, ask);
    } else if (ask->request == NULL && !consensus_leads(m->config.consensus)) {
        e = ERR_NO_LEADER;
    } else if (ask->request != NULL && leader != 0 && leader != m->config.id) {
        ask->step = MEMBERS_ASKING;
        relay_submit(&m->relay, &ask->item);
    }
    if (e != ERR_AGAIN) {
        finish(m, ask, e);
    }
}

static void turn_handing_over(struct members *m, struct service_members *ask, uint64_t leader)
{
    if (leader == ask->id) {
        finish(m, ask, ERR_OK);
    } else if (!m->config.consensus->transferring && leader != 0) {
        finish(m, ask, ERR_TRANSFER_FAILED);
    }
}

static void turn_changing(struct members *m, struct service_members *ask)
{
    enum err e = m->config.consensus->change_end;

    if (!m->config.consensus->changing) {
        finish(m, ask, e == ERR_AGAIN ? ERR_OUTCOME_UNKNOWN : e);
    }
}

static void note_leading(struct members *m)
{
    struct consensus *c = m->config.consensus;

    if (!consensus_leads_for_sure(c) || !consensus_leads(c)) {
        m->leads_since_ms = 0;
    } else if (m->leads_since_ms == 0) {
        m->leads_since_ms = now(m);
    }
    if (m->was_changing && !c->changing && c->change_end != ERR_OK) {
        m->promote_at_ms = now(m) + PROMOTE_AGAIN_MS;
    }
    m->was_changing = c->changing;
}

void members_after_pause(struct members *m)
{
    m->leads_since_ms = 0; /* like a new leader, it waits until the members answer */
    m->leader_ms = now(m);
    m->refused_ms = now(m);
}

void members_turn(struct members *m)
{
    uint64_t leader = consensus_leader(m->config.consensus);
    struct list *l;

    members_known_turn(m);
    note_leading(m);
    /* Requests that were not sent yet begin again, because the leader may have changed. */
    while (!list_empty(&m->relay.queue)) {
        l = list_pop_front(&m->relay.queue);
        ask_of(LIST_ENTRY(l, struct relay_item, link))->step = MEMBERS_WAITING;
    }
    l = m->waiting.next;
    while (l != &m->waiting) {
        struct service_members *ask = LIST_ENTRY(l, struct service_members, link);

        l = l->next;
        switch (ask->step) {
        case MEMBERS_WAITING:
            turn_waiting(m, ask, leader);
            break;
        case MEMBERS_CHANGING:
            turn_changing(m, ask);
            break;
        case MEMBERS_HANDING_OVER:
            turn_handing_over(m, ask, leader);
            break;
        case MEMBERS_ASKING:
            break; /* the relay completes the request */
        }
    }
    relay_flush(&m->relay, leader != m->config.id ? leader : 0, now(m));
    if (m->leads_since_ms != 0) {
        promote(m);
    }
}

/* --- Lifecycle ------------------------------------------------------------------------- */

void members_init(struct members *m, const struct members_config *config)
{
    memset(m, 0, sizeof *m);
    m->config = *config;
    list_init(&m->waiting);
    relay_init(&m->relay, &kind, m, config->consensus, config->net);
    m->relay.retry_ms = config->election_timeout_ms / 8;
}

void members_fini(struct members *m)
{
    relay_fini(&m->relay);
}
