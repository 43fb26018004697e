#include "consensus/raftio_guard.h"

#include <string.h>
#include <sys/param.h>

#include "base/check.h"
#include "consensus/raftio_wire.h"

/* A snapshot that takes longer will not finish (GUARD_EXIT_DURING_SNAPSHOT), and the log would
 * never be compacted again without a restart. */
enum { SNAPSHOT_STUCK_MS = 5 * 60 * 1000 };

void guard_init(struct guard *g, struct raft *raft, guard_fatal_cb fatal, void *data)
{
    memset(g, 0, sizeof *g);
    g->raft = raft;
    g->fatal = fatal;
    g->data = data;
    raft_configuration_init(&g->committed);
}

void guard_fini(struct guard *g)
{
    raft_configuration_close(&g->committed);
}

unsigned guard_server_at(const struct raft *r, raft_id id)
{
    unsigned i = 0;

    while (i < r->configuration.n && r->configuration.servers[i].id != id) {
        i++;
    }
    return i;
}

unsigned guard_voters(const struct raft *r)
{
    unsigned n = 0;

    for (unsigned i = 0; i < r->configuration.n; i++) {
        if (r->configuration.servers[i].role == RAFT_VOTER) {
            n++;
        }
    }
    return n;
}

raft_index guard_match_index(const struct raft *r, raft_id id)
{
    unsigned i = guard_server_at(r, id);

    if (r->state != RAFT_LEADER || i >= r->configuration.n) {
        return 0;
    }
    return r->leader_state.progress[i].match_index;
}

const struct raft_entry *guard_entry_of(const struct raft *r, raft_index index)
{
    const struct raft_log *l = &r->log;
    size_t n;

    if (l->front <= l->back) {
        n = l->back - l->front;
    } else {
        n = l->size - l->front + l->back;
    }
    if (index <= l->offset || index > l->offset + n) {
        return NULL;
    }
    return &l->entries[(l->front + (size_t)(index - 1 - l->offset)) % l->size];
}

raft_term guard_term_of(const struct raft *r, raft_index index)
{
    const struct raft_entry *e;

    if (index != 0 && index == r->log.snapshot.last_index) {
        return r->log.snapshot.last_term;
    }
    e = guard_entry_of(r, index);
    if (e == NULL) {
        return 0;
    }
    return e->term;
}

/* --- R1: the own-term barrier ------------------------------------------ */

static void on_barrier(struct raft_barrier *b, int status)
{
    struct guard *g = b->data;

    g->barrier_busy = false;
    if (status == 0 && g->raft->state == RAFT_LEADER && g->barrier_term == g->raft->current_term) {
        g->committed_term = g->raft->current_term;
    }
}

/* R16. The only voter becomes leader without an election, when it starts or its timer expires, in
 * the current term. In that term this replica, or an earlier leader, may have sent entries to
 * learners that its own disk never stored. New entries would then have the same index and term as
 * those (Raft, figure 3, Log Matching). As leader, this replica has not appended or sent anything
 * yet. */
void guard_start_own_term(struct guard *g)
{
    struct raft *r = g->raft;

    if (!guard_on(g, GUARD_SOLE_VOTER_NEW_TERM) || guard_voters(r) != 1) {
        return;
    }
    /* If set_term or set_vote fails, the process exits (GUARD_EXIT_ON_ERROR). */
    if (r->io->set_term(r->io, r->current_term + 1) != 0) {
        return;
    }
    r->current_term++;
    r->voted_for = 0;
    if (r->io->set_vote(r->io, r->id) == 0) {
        r->voted_for = r->id;
    }
    guard_hit(g, GUARD_SOLE_VOTER_NEW_TERM);
}

void guard_start_leadership(struct guard *g)
{
    struct raft *r = g->raft;
    int rv;

    if (r->state != RAFT_LEADER || g->barrier_term == r->current_term || g->barrier_busy) {
        return;
    }
    guard_start_own_term(g);
    memset(g->parked, 0, sizeof g->parked);
    g->barrier.data = g;
    g->barrier_busy = true;
    g->barrier_term = r->current_term;
    rv = raft_barrier(r, &g->barrier, on_barrier);
    if (rv != 0) {
        g->barrier_busy = false;
        g->barrier_term = 0;
        if (rv != RAFT_NOTLEADER) {
            g->fatal(g->data, ERR_STORAGE, raft_strerror(rv));
        }
        return;
    }
    guard_hit(g, GUARD_OWN_TERM_BARRIER);
}

bool guard_park_result(struct guard *g, const struct raft_message *m)
{
    struct raft *r = g->raft;
    int at = -1;

    if (!guard_on(g, GUARD_OWN_TERM_BARRIER) || r->state != RAFT_LEADER ||
        g->durable_term == r->current_term || m->append_entries_result.term != r->current_term) {
        return false;
    }
    for (int i = 0; i < GUARD_PARKED_MAX; i++) {
        if (g->parked[i].id == m->server_id) {
            at = i;
            break;
        }
        if (at < 0 && g->parked[i].id == 0) {
            at = i;
        }
    }
    if (at >= 0) {
        g->parked[at].id = m->server_id;
        g->parked[at].result = m->append_entries_result;
    }
    /* If all slots are taken, the result is dropped. The follower sends a new result in response
     * to the next heartbeat. */
    return true;
}

bool guard_next_parked(struct guard *g, struct raft_message *ret_message)
{
    struct raft *r = g->raft;

    if (r->state != RAFT_LEADER || g->durable_term != r->current_term) {
        return false;
    }
    for (int i = 0; i < GUARD_PARKED_MAX; i++) {
        if (g->parked[i].id == 0) {
            continue;
        }
        ret_message->type = RAFT_IO_APPEND_ENTRIES_RESULT;
        ret_message->server_id = g->parked[i].id;
        ret_message->append_entries_result = g->parked[i].result;
        g->parked[i].id = 0;
        return true;
    }
    return false;
}

/* --- R14: followers that lost their log ---------------------------------- */

void guard_forget_follower(struct guard *g, const struct raft_message *m)
{
    const struct raft_append_entries_result *a = &m->append_entries_result;
    struct raft *r = g->raft;
    struct raft_progress *p;

    if (!guard_on(g, GUARD_RESET_LOST_PROGRESS) || a->term != r->current_term || a->rejected == 0 ||
        a->last_log_index >= guard_match_index(r, m->server_id)) {
        return;
    }
    p = &r->leader_state.progress[guard_server_at(r, m->server_id)];
    p->match_index = 0;
    p->next_index = a->last_log_index + 1;
    /* A follower that installs a snapshot also reports an empty log. raftio_catchup.c handles
     * both. */
    if (p->state != GUARD_PROGRESS_SNAPSHOT) {
        p->state = GUARD_PROGRESS_PROBE;
    }
    guard_hit(g, GUARD_RESET_LOST_PROGRESS);
}

/* --- R18: commits while further entries are in flight ---------------------- */

/* Raft, figure 2, last rule for leaders. As in libraft, the local disk must have the entry too:
 * probation.h and consent.h rely on that. */
void guard_advance_commit(struct guard *g, const struct raft_message *m)
{
    const struct raft_append_entries_result *a = &m->append_entries_result;
    const raft_index index = a->last_log_index;
    struct raft *r = g->raft;
    unsigned holders = 0;

    if (!guard_on(g, GUARD_ADVANCE_COMMIT) || r->state != RAFT_LEADER ||
        a->term != r->current_term || a->rejected != 0 || index <= r->commit_index ||
        index >= r->last_stored || guard_server_at(r, m->server_id) == r->configuration.n ||
        index <= guard_match_index(r, m->server_id) || guard_term_of(r, index) != r->current_term) {
        return;
    }
    for (unsigned i = 0; i < r->configuration.n; i++) {
        const struct raft_server *s = &r->configuration.servers[i];

        if (s->role != RAFT_VOTER) {
            continue;
        }
        if (s->id == m->server_id || r->leader_state.progress[i].match_index >= index) {
            holders++;
        }
    }
    if (holders > guard_voters(r) / 2) {
        r->commit_index = index;
        guard_hit(g, GUARD_ADVANCE_COMMIT);
    }
}

/* --- R4, R7: storage that failed ---------------------------------------- */

void guard_stop_on_error(struct guard *g, const char *what, int status)
{
    if (status == 0 || status == RAFT_CANCELED || !guard_on(g, GUARD_EXIT_ON_ERROR)) {
        return;
    }
    guard_hit(g, GUARD_EXIT_ON_ERROR);
    g->fatal(g->data, ERR_STORAGE, what);
}

void guard_watch_snapshot(struct guard *g, raft_time now_ms)
{
    if (g->snapshotting && now_ms - g->snapshot_started_ms > SNAPSHOT_STUCK_MS) {
        guard_hit(g, GUARD_EXIT_DURING_SNAPSHOT);
        g->fatal(g->data, ERR_STORAGE, "a snapshot is being written for more than five minutes");
    }
}

/* --- Pauses of this replica ---------------------------------------------- */

static raft_time later(raft_time at_ms, raft_time gap_ms, raft_time now_ms)
{
    return MIN(at_ms + gap_ms, now_ms);
}

void guard_leave_out_pause(struct guard *g, raft_time gap_ms, raft_time now_ms)
{
    g->raft->election_timer_start = later(g->raft->election_timer_start, gap_ms, now_ms);
    g->leader_heard_ms = later(g->leader_heard_ms, gap_ms, now_ms);
    g->snapshot_started_ms = later(g->snapshot_started_ms, gap_ms, now_ms);
}

/* --- R5, R6: votes ------------------------------------------------------- */

static bool unpersisted(const struct guard *g)
{
    return g->appends > 0 || g->installing;
}

void guard_hold_elections(struct guard *g, raft_time now_ms)
{
    struct raft *r = g->raft;

    if (!guard_on(g, GUARD_STORE_BEFORE_ELECTION) || !unpersisted(g)) {
        return;
    }
    if (r->state == RAFT_FOLLOWER || r->state == RAFT_CANDIDATE) {
        r->election_timer_start = now_ms;
        guard_hit(g, GUARD_STORE_BEFORE_ELECTION);
    }
}

bool guard_refuse_second_vote(struct guard *g, const struct raft_message *m)
{
    const struct raft_request_vote *v = &m->request_vote;
    struct raft *r = g->raft;

    if (!guard_on(g, GUARD_ONE_VOTE_PER_TERM) || r->transfer == NULL || v->pre_vote ||
        v->term != r->current_term || r->voted_for == 0 || r->voted_for == v->candidate_id) {
        return false;
    }
    guard_hit(g, GUARD_ONE_VOTE_PER_TERM);
    return true;
}

bool guard_refuse_disruption(struct guard *g, const struct raft_message *m)
{
    bool refuse;

    if (!guard_on(g, GUARD_STORE_BEFORE_ELECTION)) {
        return false;
    }
    if (m->type == RAFT_IO_TIMEOUT_NOW) {
        refuse = unpersisted(g);
    } else {
        refuse = g->installing;
    }
    if (refuse) {
        guard_hit(g, GUARD_STORE_BEFORE_ELECTION);
    }
    if (refuse && m->type == RAFT_IO_TIMEOUT_NOW) {
        g->held_id = m->server_id;
        g->held = m->timeout_now;
    }
    return refuse;
}

/* A late TimeoutNow is harmless: libraft accepts it only from its current leader, in the current
 * term, and if the log still ends at the given entry. */
bool guard_next_held(struct guard *g, struct raft_message *ret_message)
{
    if (g->held_id == 0 || unpersisted(g)) {
        return false;
    }
    ret_message->type = RAFT_IO_TIMEOUT_NOW;
    ret_message->server_id = g->held_id;
    ret_message->timeout_now = g->held;
    g->held_id = 0;
    return true;
}

/* --- R15: members that may be voters without knowing it ------------------- */

enum { NO_ROLE = -1 };

static struct raft_server *self(struct raft *r)
{
    unsigned i = guard_server_at(r, r->id);

    if (i >= r->configuration.n) {
        return NULL;
    }
    return &r->configuration.servers[i];
}

/* A voter forgets its leader when its election timer expires. Other members have no such timer in
 * libraft. */
void guard_forget_leader(struct guard *g, raft_time now_ms, bool waits)
{
    struct raft *r = g->raft;
    const struct raft_server *s = self(r);

    if (!guard_on(g, GUARD_NONVOTER_VOTES) || r->state != RAFT_FOLLOWER ||
        r->follower_state.current_leader.id == 0 ||
        (s != NULL && s->role == RAFT_VOTER && !waits) ||
        now_ms - g->leader_heard_ms < 2 * (raft_time)r->election_timeout) {
        return;
    }
    r->follower_state.current_leader.id = 0;
    guard_hit(g, GUARD_NONVOTER_VOTES);
}

void guard_raise_term(struct guard *g, raft_term term)
{
    struct raft *r = g->raft;

    CHECK(r->state == RAFT_FOLLOWER);
    /* If this fails, the process exits (GUARD_EXIT_ON_ERROR). */
    if (r->current_term < term && r->io->set_term(r->io, term) == 0) {
        r->current_term = term;
        r->voted_for = 0;
    }
}

/* The candidate counts this vote only if its own, newer configuration has this replica as a voter
 * (Raft, section 4.2.2: servers answer requests without consulting their configuration). */
void guard_make_voter(struct guard *g, bool even_if_absent, struct guard_role *ret_role)
{
    struct raft *r = g->raft;
    struct raft_server *s = self(r);
    const bool is_voter = s != NULL && s->role == RAFT_VOTER;
    const bool is_eligible = s != NULL || even_if_absent;

    *ret_role = (struct guard_role){.role = NO_ROLE};
    if (!guard_on(g, GUARD_NONVOTER_VOTES) || is_voter || !is_eligible) {
        return;
    }
    guard_hit(g, GUARD_NONVOTER_VOTES);
    if (s != NULL) {
        ret_role->role = s->role;
        s->role = RAFT_VOTER;
        return;
    }
    ret_role->role = RAFT_SPARE;
    ret_role->kept = r->configuration;
    ret_role->voter = (struct raft_server){r->id, ret_role->address, RAFT_VOTER};
    r->configuration = (struct raft_configuration){.servers = &ret_role->voter, .n = 1};
}

void guard_restore_role(struct guard *g, const struct guard_role *real_role)
{
    struct raft *r = g->raft;

    if (real_role->role == NO_ROLE) {
        return;
    }
    if (r->configuration.servers == &real_role->voter) {
        r->configuration = real_role->kept;
    } else {
        self(r)->role = real_role->role;
    }
}

/* --- R12, R13: incoming AppendEntries ------------------------------------ */

void guard_clamp_commit(struct guard *g, struct raft_append_entries *a)
{
    raft_index compared = a->prev_log_index + a->n_entries;

    if (guard_on(g, GUARD_COMMIT_ONLY_COMPARED) && a->leader_commit > compared) {
        a->leader_commit = compared;
        guard_hit(g, GUARD_COMMIT_ONLY_COMPARED);
    }
}

void guard_trim_entries(struct guard *g, struct raft_append_entries *a)
{
    const struct raft_log *l = &g->raft->log;
    raft_index snapshot = l->snapshot.last_index;
    raft_index last = a->prev_log_index + a->n_entries;

    if (!guard_on(g, GUARD_TRIM_BELOW_SNAPSHOT) || a->term < g->raft->current_term ||
        snapshot == 0 || a->prev_log_index >= l->offset) {
        return;
    }
    /* Everything up to the snapshot is committed, so the leader of this term has it as well and the
     * comparison may begin there. */
    if (last <= snapshot) {
        wire_free_entries(a);
    } else {
        unsigned skip = (unsigned)(snapshot - a->prev_log_index);

        a->n_entries -= skip;
        memmove(a->entries, a->entries + skip, a->n_entries * sizeof *a->entries);
    }
    a->prev_log_index = snapshot;
    a->prev_log_term = l->snapshot.last_term;
    guard_hit(g, GUARD_TRIM_BELOW_SNAPSHOT);
}

/* --- R2, R3, R6, R11, R17: outgoing ------------------------------------------- */

static bool adjust_result(struct guard *g, struct raft_message *m)
{
    struct raft_append_entries_result *result = &m->append_entries_result;
    enum guard_rule rule =
        g->context == GUARD_RECEIVING ? GUARD_ACK_ONLY_COMPARED : GUARD_DROP_STALE_RESULTS;

    /* The leader's address is unknown, and libraft would dereference NULL. */
    if (guard_on(g, GUARD_DROP_STALE_RESULTS) && (m->server_id == 0 || m->server_address == NULL)) {
        guard_hit(g, GUARD_DROP_STALE_RESULTS);
        return false;
    }
    if (g->context == GUARD_NONE) {
        return true;
    }
    if (g->context != GUARD_RECEIVING && guard_on(g, GUARD_DROP_STALE_RESULTS) &&
        g->raft->current_term != g->context_term) {
        guard_hit(g, GUARD_DROP_STALE_RESULTS);
        return false;
    }
    if (guard_on(g, rule) && result->rejected == 0 && result->last_log_index > g->context_max) {
        result->last_log_index = g->context_max;
        guard_hit(g, rule);
    }
    return true;
}

/* R17. Ensures that if any replica has the newest configuration, the leader that made it has it as
 * well. So a voter that knows of no change, and has never led since, can rely on that (consent.h).
 * libraft sends the entry again with the tick that follows the write (raftio.c). */
static bool carries_unsafe_change(const struct guard *g, const struct raft_append_entries *a)
{
    /* libraft sets configuration_uncommitted_index only after its first attempt to send. */
    for (unsigned i = 0; i < a->n_entries; i++) {
        const raft_index index = a->prev_log_index + 1 + i;

        if (index > g->raft->last_stored && a->entries[i].type == RAFT_CHANGE) {
            return true;
        }
    }
    return false;
}

bool guard_adjust_outgoing(struct guard *g, struct raft_message *m)
{
    struct raft_request_vote_result *vote = &m->request_vote_result;

    switch (m->type) {
    case RAFT_IO_APPEND_ENTRIES:
        if (guard_on(g, GUARD_STORE_CHANGE_FIRST) && carries_unsafe_change(g, &m->append_entries)) {
            guard_hit(g, GUARD_STORE_CHANGE_FIRST);
            return false;
        }
        return true;
    case RAFT_IO_APPEND_ENTRIES_RESULT:
        return adjust_result(g, m);
    case RAFT_IO_REQUEST_VOTE:
        if (guard_on(g, GUARD_STORE_BEFORE_ELECTION) && unpersisted(g)) {
            guard_hit(g, GUARD_STORE_BEFORE_ELECTION);
            return false;
        }
        return true;
    case RAFT_IO_REQUEST_VOTE_RESULT:
        if (guard_on(g, GUARD_REJECT_WITH_OWN_TERM) && vote->pre_vote == raft_tribool_true &&
            !vote->vote_granted && vote->term < g->raft->current_term) {
            vote->term = g->raft->current_term;
            guard_hit(g, GUARD_REJECT_WITH_OWN_TERM);
        }
        return true;
    default:
        return true;
    }
}
