#include "core/core.h"
#include "core/core_internal.h"
#include "core/core_singletons.h"

#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "core/core_space.h"
#include "peer/frame.h"
#include "raft_fsm/commands/command.h"
#include "raft_fsm/registry/registry.h"
#include "raft_fsm/registry/registry_nodes.h"
#include "raft_fsm/registry/registry_quota.h"

/* Interval between two scans of the deadlines. */
enum { SCAN_MS = 20 };
/* Interval between two scans of the waits for locks. The polls that one scan ends, and the
 * heartbeats that follow them, share wake-ups and rounds of the read gate. */
enum { POLLS_SCAN_MS = 50 };
/* A scan costs a cache miss for each poll, so many are scanned less often. */
enum { MANY_POLLS = 256, MANY_POLLS_SCAN_MS = 100 };
/* Requests whose deadlines are checked in one iteration: about 0.2 ms. */
enum { SCAN_REQUESTS = 4096 };
/* Entries of dead nodes that are freed in one iteration: about a millisecond. */
enum { RECLAIM_RECORDS = 400 };
/* A gap of this many heartbeats between two iterations is a pause, in which no message was
 * received. */
enum { PAUSE_HEARTBEATS = 5 };

static void on_written(struct proposal *p, enum err err, const struct verdict *v);

static uint64_t now(const struct core *c)
{
    return c->env.now_ms(c->env.data);
}

static struct registry *registry(const struct core *c)
{
    return c->consensus.fsm.registry;
}

static struct core_requests *requests_of(struct core *c, const struct service_request *r)
{
    return service_op_class(r->op) == SERVICE_CLASS_POLL ? &c->polls : &c->requests;
}

/* --- Answering --------------------------------------------------------------- */

void core_answer(struct core *c, struct service_request *r, enum err e)
{
    r->err = e;
    /* Only command results and reads can have revision 0. */
    if (r->revision == 0 && err_class(e) != ERR_CLASS_OK && err_class(e) != ERR_CLASS_CALLER) {
        r->revision = registry_revision(registry(c));
    }
    r->leader_id = consensus_leader(&c->consensus);
    list_remove(&r->link);
    requests_of(c, r)->count--;
    c->live_count--;
    if (e == ERR_NO_LEADER) {
        c->stats.refused_no_leader++;
    } else if (e == ERR_OVERLOADED) {
        c->stats.refused_overloaded++;
    }
    c->env.answer(c->env.data, r);
}

/* --- Writes -------------------------------------------------------------------- */

bool core_leader_wait_expired(const struct core *c)
{
    return now(c) - c->leader_seen_ms > (uint64_t)CORE_LEADER_PATIENCE * c->election_timeout_ms;
}

static void park(struct core *c, struct proposal *p)
{
    p->place = PROPOSAL_PARKED;
    p->slot = NULL;
    list_push_back(&c->parked, &p->link);
}

/* Gives a write to the log of this leader, sends it to another leader, or keeps it until there is
 * one. */
static void route(struct core *c, struct proposal *p)
{
    uint64_t leader = consensus_leader(&c->consensus);
    enum err e;

    if (p->done == on_written) {
        LIST_ENTRY(p, struct service_request, proposal)->proposed_ms = now(c);
    }
    if (consensus_leads(&c->consensus)) {
        p->place = PROPOSAL_CONSENSUS;
        e = consensus_propose(&c->consensus, p);
    } else if (p->forwarded) {
        e = ERR_NO_LEADER; /* a write is forwarded only once */
    } else if (leader != 0 && leader != c->id) {
        p->place = PROPOSAL_FORWARD;
        forward_submit(&c->forward, p);
        return;
    } else if (!core_leader_wait_expired(c)) {
        park(c, p);
        return;
    } else {
        e = ERR_NO_LEADER;
    }
    if (e != ERR_OK) {
        p->done(p, e, NULL);
    }
}

static void on_verdict(struct core *c, struct service_request *r, const struct verdict *v)
{
    verdict_clear(&r->verdict);
    verdict_copy(&r->verdict, v);
    r->revision = v->revision;
    if (r->claim_state == CORE_CLAIM_WITHDRAWING) {
        core_claims_withdrawn(c, r);
    } else if (r->claim_state == CORE_CLAIM_TAKING) {
        core_claims_taken(c, r);
    } else if (!core_claims_wait(c, r)) {
        core_answer(c, r, v->err);
    }
}

static void on_written(struct proposal *p, enum err err, const struct verdict *v)
{
    struct service_request *r = LIST_ENTRY(p, struct service_request, proposal);
    struct core *c = r->core;

    if (err == ERR_SHUTTING_DOWN && !c->draining) {
        err = ERR_NO_LEADER; /* it is the leader that shuts down, not this replica */
    }
    if (err == ERR_NO_LEADER && !c->draining && !core_leader_wait_expired(c) &&
        now(c) < r->deadline_ms) {
        /* The write was definitely not applied, and there is time for another attempt. */
        park(c, p);
    } else if (r->lock_state == CORE_LOCK_TELLING) {
        core_locks_told(c, r, err);
    } else if (err == ERR_OK) {
        on_verdict(c, r, v);
    } else if (r->claim_state == CORE_CLAIM_TAKING) {
        core_claims_retry(c, r);
    } else if (r->claim_state != CORE_CLAIM_NONE) {
        /* The ticket may still get the claim, whether its withdrawal was applied or not. */
        core_answer(c, r, ERR_OUTCOME_UNKNOWN);
    } else {
        core_answer(c, r, err);
    }
}

void core_propose(struct core *c, struct service_request *r)
{
    r->is_ordered = command_has_writer(&r->command);
    r->proposal.command = &r->command;
    r->proposal.done = on_written;
    r->proposal.forwarded = false;
    r->proposal.slot = NULL;
    route(c, &r->proposal);
}

/* --- The limits of a token ------------------------------------------------------ */

static bool exceeds_quota(struct core *c, const struct service_request *r, struct verdict *v)
{
    return r->names_max != 0 && registry_quota_exceeds(registry(c), &r->command, r->names_max, v);
}

/* Stores the quotas in a COMMAND_LOCKS instead of refusing it, so that its releases are always
 * applied. A COMMAND_VALUES gets its quota too. Returns true if the token's quota affects one of
 * its operations. */
static bool add_limits(struct core *c, struct service_request *r)
{
    if (r->command.op == COMMAND_VALUES) {
        r->command.limits.bytes_max = c->consensus.config.values_bytes_max;
    }
    if (r->command.op != COMMAND_LOCKS) {
        return false;
    }
    r->command.limits.bytes_max = c->consensus.config.names_bytes_max;
    if (r->names_max == 0) {
        return false;
    }
    return registry_quota_mark_crowded(registry(c), &r->command, r->names_max);
}

/* After a start, this replica knows neither the number of names nor the cluster's level. */
static bool must_catch_up(const struct core *c, const struct service_request *r)
{
    if (!registry_may_serve(registry(c)) || !registry_permits(registry(c), &r->command)) {
        return true;
    }
    if (r->command.op == COMMAND_LOCKS_STEER) {
        return true; /* this replica may not know the last keys of the gateway */
    }
    if (r->tenant.is_guest) {
        return true; /* this replica may not know the last tickets of the node */
    }
    return !c->was_caught_up && r->names_max != 0;
}

/* A write is refused only after it has passed the read gate. Until then, this replica may not
 * know that names were removed or that the command was already applied. */
void core_write_begin(struct core *c, struct service_request *r)
{
    const bool is_crowded = add_limits(c, r);
    struct verdict v;

    if (!is_crowded && !must_catch_up(c, r) && !exceeds_quota(c, r, &v)) {
        core_yield_propose(c, r);
        return;
    }
    r->proposal.place = PROPOSAL_PARKED;
    list_init(&r->proposal.link);
    r->waiter.from = 0;
    readgate_submit(&c->readgate, &r->waiter);
}

static void refuse_by_quota(struct core *c, struct service_request *r, const struct verdict *v)
{
    if (!registry_quota_must_log(registry(c), &r->command)) {
        on_verdict(c, r, v);
        return;
    }
    command_ensure_context(&r->command)->refusal = registry_quota_make_refusal(v);
    core_yield_propose(c, r);
}

static void submit_write_confirmed(struct core *c, struct service_request *r)
{
    struct verdict v;

    (void)add_limits(c, r);
    if (!registry_permits(registry(c), &r->command)) {
        core_answer(c, r, ERR_UPGRADE_IN_PROGRESS);
    } else if (!registry_tenant_permits(registry(c), &r->tenant)) {
        core_answer(c, r, ERR_FORBIDDEN);
    } else if (core_singletons_steers_gateway(registry(c), &r->command)) {
        core_answer(c, r, ERR_NOT_A_LOCK);
    } else if (exceeds_quota(c, r, &v)) {
        refuse_by_quota(c, r, &v);
    } else {
        core_yield_propose(c, r);
    }
}

/* --- A new leader ------------------------------------------------------------------ */

/* Sends proposals that wait for a leader, or whose leader was replaced. */
static void reroute(struct core *c)
{
    uint64_t leader = consensus_leader(&c->consensus);
    struct list queue;

    list_init(&queue);
    if (!consensus_leads(&c->consensus)) {
        consensus_take_queue(&c->consensus, &queue);
    }
    if (leader == 0 || leader == c->id) {
        forward_take_queue(&c->forward, &queue);
    }
    if (leader != 0 || core_leader_wait_expired(c)) {
        list_splice_back(&queue, &c->parked);
    }
    while (!list_empty(&queue)) {
        struct list *link = list_pop_front(&queue);

        route(c, LIST_ENTRY(link, struct proposal, link));
    }
}

/* Withdraws a write. Returns true if it never reached libraft on any replica, and never will. */
static bool take_back(struct core *c, struct proposal *p)
{
    switch (p->place) {
    case PROPOSAL_CONSENSUS:
        return consensus_take_back(&c->consensus, p);
    case PROPOSAL_FORWARD:
        return forward_take_back(&c->forward, p);
    default:
        list_remove(&p->link);
        return true;
    }
}

/* --- Reads ------------------------------------------------------------------------ */

static void on_majority(void *data)
{
    struct core *c = data;

    leases_note_majority(&c->leases);
}

/* SERVICE_CATCH_UP checks the token for a change of the members. */
bool core_has_level_for(const struct core *c, const struct service_request *r)
{
    return registry_may_serve(registry(c)) || r->op == SERVICE_MEMBERS ||
           r->op == SERVICE_CATCH_UP || r->op == SERVICE_HEARTBEAT;
}

static void on_gate_open(void *data, struct readgate_waiter *w)
{
    struct core *c = data;
    struct service_request *r = LIST_ENTRY(w, struct service_request, waiter);

    if (w == &c->confirm.waiter) {
        core_confirm_passed(c);
        return;
    }
    if (w == &c->leases.waiter) {
        leases_confirmed(&c->leases);
        return;
    }
    if (!core_has_level_for(c, r)) {
        list_push_back(&c->awaiting_level, &w->link);
    } else if (service_op_reads(r->op)) {
        core_reads_open(c, r);
    } else if (r->op == SERVICE_HEARTBEAT) {
        core_nodes_caught_up(c, r);
    } else if (r->claim_state == CORE_CLAIM_NONE) {
        submit_write_confirmed(c, r);
    } else {
        core_claims_caught_up(c, r);
    }
}

/* Continues the requests that have passed the read gate before the cluster could serve them. */
static void open_awaiting_level(struct core *c)
{
    while (!list_empty(&c->awaiting_level) && registry_may_serve(registry(c))) {
        struct list *link = list_pop_front(&c->awaiting_level);

        on_gate_open(c, LIST_ENTRY(link, struct readgate_waiter, link));
    }
}

/* --- Requests ----------------------------------------------------------------------- */

/* Runs the first step of a request. */
static void begin(struct core *c, struct service_request *r)
{
    if (service_op_reports(r->op)) {
        core_kinds_serve(c, r);
    } else if (c->draining) {
        core_answer(c, r, ERR_SHUTTING_DOWN);
    } else if (service_op_reads(r->op)) {
        core_reads_begin(c, r);
    } else {
        core_kinds_serve(c, r);
    }
}

void core_submit(struct core *c, struct service_request *r)
{
    uint64_t now_ms = now(c);
    const uint64_t since_ms = r->since_ms != 0 ? r->since_ms : now_ms;
    struct core_requests *q = requests_of(c, r);

    r->core = c;
    r->revision = 0;
    r->is_foreign = false;
    r->claim_state = CORE_CLAIM_NONE;
    r->lock_state = CORE_LOCK_NONE;
    r->lane = CORE_LANE_NONE;
    r->deadline_ms = since_ms + r->timeout_ms;
    r->wait_end_ms = now_ms + r->wait_ms;
    list_push_back(&q->live, &r->link);
    q->count++;
    c->live_count++;
    if (r->op == SERVICE_HEARTBEAT && q->count <= CORE_REQUESTS_MAX + CORE_HEARTBEATS_RESERVE) {
        core_lanes_add(c, r, CORE_LANE_BEAT);
    } else if (q->count > CORE_REQUESTS_MAX) {
        core_answer(c, r, ERR_OVERLOADED);
    } else {
        core_lanes_add(c, r, CORE_LANE_NEW);
    }
}

/* --- Timeouts ----------------------------------------------------------------------- */

static void expire_read(struct core *c, struct service_request *r, enum err why)
{
    list_remove(&r->waiter.link);
    core_answer(c, r, r->consistency == SERVICE_AT_LEAST ? ERR_NOT_CAUGHT_UP : why);
}

static void expire_write(struct core *c, struct service_request *r, enum err why)
{
    list_remove(&r->waiter.link);
    if (!take_back(c, &r->proposal)) {
        why = ERR_OUTCOME_UNKNOWN;
    }
    core_answer(c, r, why);
}

static void expire_heartbeat(struct core *c, struct service_request *r, enum err why)
{
    list_remove(&r->waiter.link);
    leases_take_back(&r->ask);
    core_answer(c, r, why);
}

/* A page that waits only for the leader is sent without the remaining times of the leases. */
static void expire_nodes(struct core *c, struct service_request *r, enum err why)
{
    if (core_nodes_take_back(r)) {
        core_answer(c, r, ERR_OK);
    } else {
        expire_read(c, r, why);
    }
}

static void expire_members(struct core *c, struct service_request *r, enum err why)
{
    if (!members_take_back(&c->members, r)) {
        why = ERR_OUTCOME_UNKNOWN;
    }
    core_answer(c, r, why);
}

typedef void (*expire_cb)(struct core *c, struct service_request *r, enum err why);

static const expire_cb expiries[] = {
#define KIND(op, class, lane, serve, expire, bytes) [op] = (expire),
    SERVICE_KINDS(KIND)
#undef KIND
};

/* Completes a request that has timed out. The error is `why` if the request had no effect. */
static void expire(struct core *c, struct service_request *r, enum err why)
{
    if (r->lane != CORE_LANE_NONE) {
        core_lanes_remove(r);
        core_answer(c, r, why == ERR_SHUTTING_DOWN ? why : ERR_OVERLOADED);
        return;
    }
    if (r->claim_state != CORE_CLAIM_NONE) {
        /* The request's ticket stays in the queue of the claim. */
        if (r->claim_state == CORE_CLAIM_WITHDRAWING || r->claim_state == CORE_CLAIM_TAKING) {
            (void)take_back(c, &r->proposal);
        }
        list_remove(&r->waiter.link);
        core_answer(c, r, ERR_OUTCOME_UNKNOWN);
        return;
    }
    if (r->lock_state == CORE_LOCK_TELLING) {
        (void)take_back(c, &r->proposal);
        core_answer(c, r, why);
        return;
    }
    expiries[r->op](c, r, why);
}

static bool is_past_deadline(const struct service_request *r, uint64_t now_ms)
{
    return now_ms >= r->deadline_ms && !service_op_reports(r->op);
}

static bool waits_for_missing_leader(const struct core *c, const struct service_request *r)
{
    return r->lane == CORE_LANE_NONE && service_op_class(r->op) != SERVICE_CLASS_CHANGE &&
           r->consistency == SERVICE_LINEARIZABLE && c->seen_leader == 0 &&
           core_leader_wait_expired(c);
}

static enum err cause_of_expiry(const struct core *c, const struct service_request *r)
{
    if (c->is_caught_up && !core_has_level_for(c, r)) {
        return ERR_NOT_CAUGHT_UP;
    }
    return ERR_NO_LEADER;
}

/* Checks the requests at an interval, over several iterations if there are many. Checked ones move
 * to the end of the list. */
static void scan_deadlines(struct core *c, struct core_requests *q, unsigned interval_ms)
{
    uint64_t now_ms = now(c);

    if (q->unscanned == 0 && now_ms >= q->next_scan_ms) {
        q->next_scan_ms = now_ms - now_ms % interval_ms + interval_ms;
        q->unscanned = q->count;
        core_note_leading(c);
    }
    for (unsigned left = SCAN_REQUESTS; left > 0 && q->unscanned > 0; left--) {
        struct list *link = list_pop_front(&q->live);
        struct service_request *r;

        if (link == NULL) {
            q->unscanned = 0;
            return;
        }
        q->unscanned--;
        list_push_back(&q->live, link);
        r = LIST_ENTRY(link, struct service_request, link);
        if (is_past_deadline(r, now_ms) || waits_for_missing_leader(c, r) ||
            core_claims_must_leave(c, r)) {
            expire(c, r, cause_of_expiry(c, r));
        } else if (r->lock_state == CORE_LOCK_WAITING) {
            core_locks_check_wait(c, r);
        }
    }
}

/* --- Events ---------------------------------------------------------------------------- */

static void on_members_answer(void *data, struct service_request *r)
{
    core_answer(data, r, r->err);
}

static void flush(struct core *c)
{
    const uint64_t last = consensus_last_index(&c->consensus);

    c->busy |= consensus_flush(&c->consensus);
    if (consensus_last_index(&c->consensus) != last) {
        disklag_follow(&c->disklag, last + 1, now(c));
        core_commits_note_entry(c);
    }
}

/* Decides whether this replica may vote, and continues the changes of the members. */
static void turn_membership(struct core *c)
{
    enum err e;

    /* Collect the responses to the probation first, because doubt_turn() depends on its state. */
    e = probation_turn(&c->probation);
    if (e == ERR_OK) {
        e = doubt_turn(&c->doubt);
    }
    if (e != ERR_OK) {
        c->env.fatal(c->env.data, e, "cannot store a marker in the data directory");
    }
    consent_turn(&c->consent);

    /* Pass on the result. On probation, a replica confirms no leader's term, and knows the members
     * from what the others have named. */
    c->readgate.no_answers = !probation_over(&c->probation);
    members_learn(&c->members, probation_over(&c->probation) ? NULL : &c->probation.learned);

    /* Continue the changes of the members, and then free the records of removed ones. */
    members_turn(&c->members);
    core_links_turn(c);
}

/* Gives each request the step that is due. */
static void turn_requests(struct core *c)
{
    /* Continue the writes that have waited, so that they are queued before the new ones. */
    reroute(c);
    core_yield_turn(c);
    open_awaiting_level(c);

    /* Begin the new requests. Heartbeats come first, because a late one can cost a lease. */
    core_lanes_run(c, CORE_LANE_BEAT, begin);
    core_lanes_run(c, CORE_LANE_NEW, begin);

    /* Exchange requests about leases with the leader, including the heartbeats that just began. */
    leases_turn(&c->leases, c->seen_leader);

    /* Run the read gate after the steps above, so that their requests can share a round. Then
     * serve the reads that have passed it, and drop a view that is too old to be shared. */
    c->busy = readgate_turn(&c->readgate);
    core_reads_turn(c);
    core_view_turn(&c->view, registry(c), now(c));

    /* Answer the waits whose tickets have changed. A leader also ends expired claims, lock
     * sessions and drains here, in time for the proposals of this iteration. */
    core_claims_turn(c);
    core_locks_turn(c);
    core_drains_turn(c);

    /* As the leader, queue the drains whose voters have responded. */
    core_survey_turn(c);

    /* Check the deadlines last, so that they do not end a request that was just answerable. */
    scan_deadlines(c, &c->requests, SCAN_MS);
    scan_deadlines(c, &c->polls, c->polls.count < MANY_POLLS ? POLLS_SCAN_MS : MANY_POLLS_SCAN_MS);
}

void core_turn(struct core *c)
{
    /* Notice a pause of the process first, because it makes what is known of the others old. */
    if (core_note_turn(c)) {
        c->seen_leader = 0; /* confirm the leader again, even if it is unchanged */
        members_after_pause(&c->members);
    }

    /* Take in what libraft has done since the last iteration, and adjust its bound on the log. All
     * later steps depend on its leader and its commit index. */
    consensus_observe(&c->consensus);
    core_commits_observe(c);
    consensus_bound_log(&c->consensus);

    /* Update the membership before the requests, because it decides what the read gate confirms. */
    turn_membership(c);

    /* Propose the commands about the cluster itself, ahead of this iteration's new writes. */
    preamble_turn(&c->preamble);

    /* Notice a new leader, and ask the read gate to confirm it. The requests use seen_leader. */
    core_confirm_turn(c);

    /* Offer the leadership to another replica if this one is leaving or its disk is unfit. */
    core_space_turn(c);

    /* Measure for how long this leader and those before it have been unable to commit writes. */
    core_condition_turn(c);

    /* Serve the clients, now that the leader is known. Their writes are only queued here. */
    turn_requests(c);

    /* Do a bounded part of the background work, after the requests: free memory, and publish
     * the runtime list, which needs the result of leases_turn(). */
    c->busy |= registry_nodes_reclaim(registry(c), RECLAIM_RECORDS) == RECLAIM_RECORDS;
    c->busy |= fsm_reclaim(&c->consensus.fsm);
    c->busy |= core_runtimes_turn(c);

    /* Tell the loop whether the steps above have left work for the next iteration. */
    c->busy |= c->requests.unscanned > 0 || c->polls.unscanned > 0;
    c->hurried = core_lanes_wait(&c->lanes);

    /* During a pause of this replica another one may have become leader, and links may have been
     * lost. Until a leader is confirmed, writes wait here: their outcome would be unknown. */
    if (c->before_pause_ms != 0) {
        /* No leader is confirmed before the raise, and no write of a client can precede it. */
        if (consensus_must_raise(&c->consensus)) {
            flush(c);
        }
        return;
    }

    /* Propose the queued writes last, so that they share log entries. A new entry also carries the
     * commit index, which otherwise needs a message of its own. */
    flush(c);
    c->busy |= core_commits_turn(c);

    /* A follower sends its queued writes to the leader instead, also together. */
    if (c->seen_leader != c->id) {
        relay_flush(&c->forward.relay, c->seen_leader, now(c));
    }
}

/* --- Lifecycle ----------------------------------------------------------------------------- */

enum err core_init(struct core *c, const struct core_config *config, const struct core_env *env,
                   char *errmsg, size_t errmsg_len)
{
    struct consensus_env cenv = {
        .disk = env->disk,
        .net = env->net,
        .fatal = env->fatal,
        .wall_ms = env->wall_ms,
        .progress = env->progress,
        .data = env->data,
    };
    uint64_t id = config->consensus.id;
    unsigned heartbeat_ms = config->consensus.heartbeat_ms;
    enum err e;

    memset(c, 0, sizeof *c);
    c->env = *env;
    c->id = id;
    c->election_timeout_ms = config->consensus.election_timeout_ms;
    list_init(&c->requests.live);
    list_init(&c->polls.live);
    list_init(&c->parked);
    core_space_set(c, false);
    core_lanes_init(&c->lanes);
    core_claims_init(&c->claims, config->life);
    core_locks_init(&c->locks);
    core_runtimes_init(&c->runtimes);
    list_init(&c->catching);
    list_init(&c->awaiting_level);
    list_init(&c->confirm.waiter.link);
    e = consensus_init(&c->consensus, &config->consensus, &cenv, errmsg, errmsg_len);
    if (e != ERR_OK) {
        return e;
    }
    c->consensus.life = config->life;
    core_yield_init(c);
    core_survey_init(c, config);
    readgate_init(&c->readgate, &c->consensus, env->net, id, heartbeat_ms);
    c->readgate.now_ms = env->now_ms;
    c->readgate.round = c->readgate.ended = config->life >> 1;
    c->readgate.ready = on_gate_open;
    c->readgate.confirmed = on_majority;
    c->readgate.clock = env->data;
    c->readgate.data = c;
    forward_init(&c->forward, &c->consensus, &c->members, env->net);
    c->forward.relay.retry_ms = heartbeat_ms;
    leases_init(&c->leases, &c->consensus, &c->readgate, env->net);
    c->leases.now_ms = env->now_ms;
    c->leases.clock = env->data;
    c->leases.on_renewed = core_locks_note_renewal;
    c->leases.relay.retry_ms = heartbeat_ms;
    c->leases.pause_ms = heartbeat_ms * PAUSE_HEARTBEATS;
    probation_init(&c->probation, &c->consensus, &c->consent, env->net, heartbeat_ms * 4);
    c->probation.now_ms = env->now_ms;
    c->probation.write_voter = env->write_voter;
    c->probation.store_identity = env->store_identity;
    c->probation.data = env->data;
    doubt_init(&c->doubt, &c->probation, &config->doubt);
    c->doubt.write_loss = env->write_loss;
    core_links_init(c, config, on_members_answer);
    preamble_init(&c->preamble, &c->consensus, config->identity);
    c->preamble.time_ms = env->time_ms;
    c->preamble.data = env->data;
    return ERR_OK;
}

enum err core_start(struct core *c, const struct core_config *config, char *errmsg,
                    size_t errmsg_len)
{
    struct probation_start start = {
        .voter = config->voter,
        .vote_floor = config->vote_floor,
        .joining = config->joining,
        .needs_confirmation = config->needs_confirmation,
        .voters = config->members,
        .voters_count = config->members_count,
    };
    enum err e;

    probation_begin(&c->probation, &start);
    c->leader_seen_ms = now(c);
    c->pause.seen_ms = now(c);
    e = consensus_start(&c->consensus, errmsg, errmsg_len);
    if (e != ERR_OK) {
        return e;
    }
    return probation_resume(&c->probation, config->doubt.in_doubt);
}

void core_leave(struct core *c)
{
    c->is_leaving = true;
    c->hand_over_ms = now(c);
}

void core_drain(struct core *c)
{
    c->draining = true;
    if (consensus_leads(&c->consensus) && consensus_voters(&c->consensus) > 1) {
        /* If no voter can take over, an election follows. */
        (void)consensus_transfer(&c->consensus, 0);
    }
}

bool core_idle(const struct core *c)
{
    return c->live_count == 0 && !c->consensus.transferring;
}

static void expire_all(struct core *c, struct core_requests *q)
{
    while (!list_empty(&q->live)) {
        expire(c, LIST_ENTRY(q->live.next, struct service_request, link), ERR_SHUTTING_DOWN);
    }
}

void core_close(struct core *c, void (*closed)(void *data))
{
    c->draining = true;
    expire_all(c, &c->requests);
    expire_all(c, &c->polls);
    list_remove(&c->confirm.waiter.link);
    core_view_drop(&c->view);
    leases_close(&c->leases);
    consensus_close(&c->consensus, closed);
}

void core_fini(struct core *c)
{
    readgate_fini(&c->readgate);
    members_fini(&c->members);
    forward_fini(&c->forward);
    leases_fini(&c->leases);
    core_survey_fini(c);
    consensus_fini(&c->consensus);
}
