/*
 * Why no lease ends early
 *
 * A heartbeat for the lease with revision e arrives at some replica at time t. The leader L of term
 * T answers that the lease is extended. Now the client relies on its names until t + ttl.
 *
 * Assumptions
 *   - Clocks only measure how long something took on one machine.
 *   - The client's clock does not run slower than the leader's. Otherwise the client has to leave
 *     room for the difference.
 *
 * What could end lease e before t + ttl, and why it does not:
 *
 *   1. A command that was proposed before the heartbeat was answered, and that ends the lease if
 *      its revision is still e.
 *      - It was proposed in an earlier term, and is in L's log before the barrier of T. L had
 *        applied that barrier, so the lease would have been missing in L's state.
 *      - It was proposed in an earlier term, and is not in L's log. Then it is never committed.
 *      - It was proposed in term T, so by L itself. After L has proposed the end of a lease, it
 *        answers no heartbeat for this lease until it knows the outcome (`ending`, `held`).
 *   2. L itself, later in term T. It proposes the end only after granted_ms + ttl, and granted_ms
 *      is not before t: L subtracts the time that the heartbeat waited at the other replica, but
 *      not the time on the network.
 *   3. A leader of a later term T'. A majority has answered "my term is T" to a request that was
 *      asked after t (readgate.c), so no election in T' was complete at t. The new leader starts
 *      the clock of each lease when it first sees the lease in T', after it has applied the barrier
 *      of T' (`begin_clock`). So the lease does not end before t + ttl.
 *   4. A leader of an earlier term that was paused and continues. It proposes commands of its old
 *      term, which no majority accepts. Proposals that wait in its queue are not forwarded and not
 *      kept for a new term (`withdraw`), whatever its clock says.
 *   5. DELETE /api/nodes. This does end the lease, because a client asked for it.
 *   6. A lunatic node that started with the same address (leases_note_rival). Two processes of one
 *      machine cannot have one address, so the old node has usually ended. If it runs, on another
 *      machine, its next heartbeat proves that in time. Its locks linger (COMMAND_EARLY), at least
 *      until the lease would have expired (`limit_lingering`).
 *
 * A PUT grants a lease with a new revision. Commands that end the lease only at revision e then
 * fail.
 *
 * Why no lease lasts too long
 *
 * A lease ends at most ttl, one scan and one commit after the latest of these events:
 *   - its last heartbeat that reached the leader;
 *   - the last change of the leader;
 *   - the end of the last pause of the leader. Time in which the leader did not run, and so could
 *     not receive heartbeats, is added to every lease (`turn_as_leader`);
 *   - the end of the last time in which the leader lacked a majority (`leases_note_majority`).
 *
 * Pauses and the lack of a majority only move granted_ms forward, and never beyond the present.
 * Each confirmed round lets the leases advance by up to LEASES_UNCONFIRMED_MS. The rounds overlap,
 * so a long round trip does not stop the leases; only a gap between the responses does.
 *
 *   waiting --turn--> confirming --gate--> done, or held --end settled--> waiting
 *
 * leases_ask.c has the frames between replicas.
 */
#include "core/leases.h"

#include <stdlib.h>
#include <string.h>
#include <sys/param.h>

#include "base/check.h"
#include "base/mem.h"
#include "consensus/consensus.h"
#include "consensus/proposal.h"
#include "core/readgate.h"
#include "raft_fsm/commands/command.h"
#include "raft_fsm/commands/command_restore.h"
#include "raft_fsm/locks/locks.h"
#include "raft_fsm/registry/registry.h"
#include "raft_fsm/registry/registry_locks.h"
#include "raft_fsm/registry/registry_nodes.h"
#include "raft_fsm/state/nodes.h"

enum {
    /* Maximum number of lease expiries that one scan proposes. */
    ENDS_MAX = 1024,
};

/* The proposed end of a lease. */
struct lease_end {
    struct proposal proposal; /* must be the first member */
    struct command command;
    struct list link;
    struct leases *leases;
    uint64_t heard_ms; /* the last sign of life, or 0 if the command does not give it */
    /* Only with COMMAND_EARLY: */
    uint64_t session;         /* the number of the lease's session of locks, or 0 */
    uint32_t ttl_ms;          /* of the lease */
    struct lock_clock expiry; /* when the lease would have expired */
};

static uint64_t now(const struct leases *l)
{
    return l->now_ms(l->clock);
}

static struct registry *registry(const struct leases *l)
{
    return l->consensus->fsm.registry;
}

/* Whether a client has requested the lease since the last scan. A restore also gives leases a new
 * revision, which says nothing about their nodes. */
static bool is_newly_registered(const struct leases *l, const struct node_info *lease)
{
    if (lease->revision <= l->scanned_revision) {
        return false;
    }
    /* The jump counts from the start of the restore, so changes during it make the step smaller. */
    return lease->revision - l->scanned_revision < RESTORE_REVISIONS / 2;
}

/* Grants the lease its full time if this leader sees it for the first time in this term. */
static void begin_clock(const struct leases *l, const struct node_info *lease,
                        struct node_clock *clock)
{
    if (clock->term == l->term) {
        return;
    }
    *clock = (struct node_clock){.term = l->term, .granted_ms = now(l)};
    if (is_newly_registered(l, lease)) {
        clock->heard_ms = l->scanned_ms; /* too early rather than too late */
    }
}

/* Returns the clock of the node's lease, and starts it if this leader sees the lease for the first
 * time. Returns NULL if the node has no lease. */
static struct node_clock *find_clock(const struct leases *l, uint64_t node_id,
                                     struct node_info *ret_info)
{
    struct node_clock *clock = registry_nodes_clock(registry(l), node_id, ret_info);

    if (clock != NULL) {
        begin_clock(l, ret_info, clock);
    }
    return clock;
}

static uint64_t end_of(const struct node_clock *clock, const struct node_info *lease)
{
    const uint64_t end_ms = clock->granted_ms + lease->ttl_ms;
    const uint64_t rival_end_ms = clock->rival_ms + LEASES_RIVAL_MS;

    if (clock->rival_ms == 0) {
        return end_ms;
    }
    return MIN(rival_end_ms, end_ms);
}

static uint64_t left_ms(const struct leases *l, const struct node_clock *clock,
                        const struct node_info *lease)
{
    uint64_t now_ms = now(l), end_ms = end_of(clock, lease);

    if (end_ms <= now_ms) {
        return 0;
    }
    return end_ms - now_ms;
}

/* --- Answering ------------------------------------------------------------ */

/* Answers a request that is in one of the leader's lists. */
static void answer(struct lease_ask *a, enum err err)
{
    list_remove(&a->item.link);
    a->done(a, err);
}

static struct lease_ask *first_of(const struct list *queue)
{
    return LIST_ENTRY(queue->next, struct lease_ask, item.link);
}

/* Counts the lease from the arrival of a heartbeat. This never shortens it, so it needs no
 * confirmation. */
static void restart_clock(struct leases *l, struct node_clock *clock, const struct lease_ask *a)
{
    clock->granted_ms = MAX(clock->granted_ms, a->arrived_ms);
    if (clock->rival_ms != 0 && a->arrived_ms > clock->rival_ms) {
        clock->rival_ms = 0;
        l->rivals++;
        l->rival = a->node_id;
    }
}

/* Answers a request after this replica was confirmed as leader (invariant 1). */
static void settle(struct leases *l, struct lease_ask *a)
{
    const enum err err = registry_nodes_judge(registry(l), a->node_id, a->incarnation);
    struct node_info lease;
    struct node_clock *clock = find_clock(l, a->node_id, &lease);

    a->revision = registry_revision(registry(l));
    if (clock == NULL || err != ERR_OK) {
        if (a->renew) {
            l->stats.not_found++;
        }
        answer(a, err == ERR_INCARNATION_ENDED ? err : ERR_NODE_NOT_FOUND);
        return;
    }
    if (a->renew && clock->ending) {
        list_remove(&a->item.link);
        list_push_back(&l->held, &a->item.link);
        return;
    }
    if (a->renew) {
        clock->heard_ms = MAX(clock->heard_ms, a->arrived_ms);
        restart_clock(l, clock, a);
        a->locks = registry_locks_proof(registry(l), a->node_id);
        if (registry_has(registry(l), FEATURE_NAMES_CHANGED)) {
            a->names_changed = registry_nodes_names_changed(registry(l), a->node_id);
        }
        l->stats.renewed++;
        if (l->on_renewed != NULL) {
            l->on_renewed(l, a->node_id, a->revision);
        }
    }
    a->ttl_ms = lease.ttl_ms;
    a->left_ms = left_ms(l, clock, &lease);
    answer(a, ERR_OK);
}

void leases_confirmed(struct leases *l)
{
    if (l->term == 0 || l->term != consensus_term(l->consensus) ||
        !consensus_leads_for_sure(l->consensus)) {
        list_splice_back(&l->waiting, &l->confirming); /* leases_turn() sends them to the leader */
        return;
    }
    while (!list_empty(&l->confirming)) {
        settle(l, first_of(&l->confirming));
    }
}

/* --- Ends ------------------------------------------------------------ */

/* Lets the locks of a lease that has ended early pass on when its expiry would have freed them. No
 * heartbeat has been answered since the end was proposed. If the lease was once longer, or the term
 * changes, the session lingers for its whole ttl. */
static void limit_lingering(void *data, struct lock_session *s)
{
    const struct lease_end *e = data;
    const bool lingers = s->terms.state == LOCK_SESSION_LINGERS;

    if (s->terms.number == e->session && lingers && s->terms.ttl_ms == e->ttl_ms) {
        s->clock = e->expiry;
    }
}

static void on_ended(struct proposal *p, enum err err, const struct verdict *v)
{
    struct lease_end *e = (struct lease_end *)(void *)p;
    struct leases *l = e->leases;
    struct node_info lease;
    struct node_clock *clock = registry_nodes_clock(registry(l), e->command.node_id, &lease);

    if (err == ERR_OK && v->err == ERR_OK) {
        l->stats.expired++;
        if (e->session != 0) {
            registry_locks_walk_closing(registry(l), limit_lingering, e);
        }
    }
    /* If the outcome is unknown, heartbeats for this lease are not answered until the term
     * changes. */
    if (clock != NULL && lease.revision == e->command.if_revision && err != ERR_OUTCOME_UNKNOWN) {
        clock->ending = false;
        l->next_end_ms = 0;
    }
    list_splice_back(&l->waiting, &l->held);
    list_remove(&e->link);
    free(e);
}

static void propose_end(struct leases *l, const struct node_info *lease, struct node_clock *clock)
{
    const uint64_t expiry_ms = clock->granted_ms + lease->ttl_ms;
    struct lease_end *e = mem_zalloc(1, sizeof *e);

    e->command.op = COMMAND_NODE_DOWN;
    e->command.flags = COMMAND_IF_REVISION;
    if (now(l) < expiry_ms) {
        e->command.flags |= COMMAND_EARLY;
        e->session = registry_locks_session_number(registry(l), lease->node_id);
        e->ttl_ms = lease->ttl_ms;
        e->expiry = (struct lock_clock){.term = l->term, .due_ms = expiry_ms};
    }
    if (clock->heard_ms != 0) {
        e->command.flags |= COMMAND_AUTHORED;
        e->heard_ms = clock->heard_ms;
    }
    e->command.node_id = lease->node_id;
    e->command.if_revision = lease->revision;
    e->leases = l;
    e->proposal.command = &e->command;
    e->proposal.done = on_ended;
    e->proposal.forwarded = true; /* never forward it to another replica (invariant 2) */
    e->proposal.place = PROPOSAL_CONSENSUS;
    list_init(&e->proposal.link);
    if (consensus_propose(l->consensus, &e->proposal) != ERR_OK) {
        free(e); /* the next scan tries again */
        return;
    }
    list_push_back(&l->ending, &e->link);
    clock->ending = true;
}

/* The silence is subtracted from the time of the log entry, so it has to grow while an expiry waits
 * in the queue. */
static void update_silences(struct leases *l, uint64_t now_ms)
{
    for (struct list *link = l->ending.next; link != &l->ending; link = link->next) {
        struct lease_end *e = LIST_ENTRY(link, struct lease_end, link);

        if (e->heard_ms != 0) {
            e->command.context.silence_ms = (uint32_t)MIN(now_ms - e->heard_ms, UINT32_MAX);
        }
    }
}

/* Withdraws proposed expiries that have not reached libraft yet (invariant 2). */
static void withdraw(struct leases *l)
{
    struct list *link = l->ending.next;

    while (link != &l->ending) {
        struct lease_end *e = LIST_ENTRY(link, struct lease_end, link);

        link = link->next;
        if (e->proposal.slot == NULL && consensus_take_back(l->consensus, &e->proposal)) {
            list_remove(&e->link);
            free(e);
        }
    }
}

struct lease_scan {
    struct leases *leases;
    uint64_t horizon_ms;
    unsigned ends; /* expiries proposed in this scan */
};

static void on_lease(void *data, const struct node_info *lease, struct node_clock *clock)
{
    struct lease_scan *s = data;
    uint64_t end_ms;

    begin_clock(s->leases, lease, clock);
    if (s->leases->on_renewed != NULL && is_newly_registered(s->leases, lease)) {
        s->leases->on_renewed(s->leases, lease->node_id, lease->revision);
    }
    end_ms = end_of(clock, lease);
    if (!clock->ending && s->horizon_ms >= end_ms && s->ends < ENDS_MAX) {
        propose_end(s->leases, lease, clock);
        s->ends++;
    }
    if (!clock->ending && end_ms < s->leases->next_end_ms) {
        s->leases->next_end_ms = end_ms;
    }
}

/* Lets the heartbeats in `queue` delay the ends of their leases (invariant 5). */
static void count_unconfirmed(struct leases *l, const struct list *queue)
{
    for (struct list *link = queue->next; link != queue; link = link->next) {
        const struct lease_ask *a = LIST_ENTRY(link, struct lease_ask, item.link);
        struct node_info lease;
        struct node_clock *clock = find_clock(l, a->node_id, &lease);

        if (!a->renew || clock == NULL || clock->ending) {
            continue;
        }
        if (registry_nodes_judge(registry(l), a->node_id, a->incarnation) == ERR_OK) {
            restart_clock(l, clock, a);
        }
    }
}

uint64_t leases_horizon_ms(const struct leases *l)
{
    const uint64_t now_ms = now(l);

    if (now_ms < l->resume_ms) {
        return 0;
    }
    return MIN(now_ms, l->confirmed_ms + LEASES_UNCONFIRMED_MS);
}

/* Proposes the end of leases that have expired. Scans the leases only if one may have expired or is
 * new. Heartbeats need no scan, because they never make a lease end earlier. */
static void end_due(struct leases *l, uint64_t now_ms)
{
    struct lease_scan s = {.leases = l, .horizon_ms = leases_horizon_ms(l)};
    uint64_t version = registry_nodes_version(registry(l));

    if (now_ms - l->scanned_ms < LEASES_SCAN_MS) {
        return;
    }
    if (s.horizon_ms >= l->next_end_ms || version != l->seen_version) {
        count_unconfirmed(l, &l->confirming);
        count_unconfirmed(l, &l->waiting);
        l->seen_version = version;
        l->next_end_ms = UINT64_MAX;
        registry_nodes_walk_clocks(registry(l), on_lease, &s);
    }
    l->scanned_ms = now_ms;
    l->scanned_revision = registry_revision(registry(l));
}

/* --- The leader's turns ------------------------------------------------------------ */

static void begin_leading(struct leases *l)
{
    list_splice_back(&l->waiting, &l->held);
    l->term = consensus_term(l->consensus);
    l->scanned_revision = registry_revision(registry(l));
    l->next_end_ms = 0;
    l->confirmed_ms = now(l);
    l->resume_ms = 0;
}

struct lease_delay {
    uint64_t gap_ms;
    uint64_t now_ms;
};

static void on_delay(void *data, const struct node_info *lease, struct node_clock *clock)
{
    const struct lease_delay *d = data;

    (void)lease;
    clock->granted_ms = MIN(clock->granted_ms + d->gap_ms, d->now_ms);
    if (clock->rival_ms != 0) {
        clock->rival_ms = MIN(clock->rival_ms + d->gap_ms, d->now_ms);
    }
}

/* Adds time in which no heartbeat could succeed to every lease. */
static void delay_leases(struct leases *l, uint64_t gap_ms)
{
    struct lease_delay d = {.gap_ms = gap_ms, .now_ms = now(l)};

    l->stats.deaf++;
    registry_nodes_walk_clocks(registry(l), on_delay, &d);
}

void leases_note_majority(struct leases *l)
{
    const uint64_t stopped_ms = l->confirmed_ms + LEASES_UNCONFIRMED_MS;
    uint64_t gap_ms;

    l->confirmed_ms = now(l);
    if (!leases_leads(l) || l->confirmed_ms <= stopped_ms) {
        return;
    }
    gap_ms = l->confirmed_ms - stopped_ms;
    delay_leases(l, gap_ms);
    l->stalled_ms += gap_ms;
    if (gap_ms >= LEASES_OUTAGE_MS) {
        l->resume_ms = l->confirmed_ms + LEASES_OUTAGE_MS;
    }
}

/* Time in which this replica did not run, gap_ms, is added to every lease (invariant 3). */
static void turn_as_leader(struct leases *l, uint64_t now_ms, uint64_t gap_ms)
{
    if (l->term == 0) {
        begin_leading(l);
    } else if (gap_ms != 0) {
        delay_leases(l, gap_ms);
        l->confirmed_ms = MIN(l->confirmed_ms + gap_ms, now_ms); /* do not add the pause twice */
    }
    end_due(l, now_ms);
    update_silences(l, now_ms);
    if (list_empty(&l->confirming) && !list_empty(&l->waiting)) {
        list_remove(&l->waiter.link);
        list_splice_back(&l->confirming, &l->waiting);
        readgate_submit(l->readgate, &l->waiter);
    }
}

/* Refuses requests of other replicas. Requests of this replica are sent to the new leader. */
static void stop_leading(struct leases *l)
{
    struct list open;

    withdraw(l);
    l->term = 0;
    list_remove(&l->waiter.link);
    list_init(&open);
    list_splice_back(&open, &l->confirming);
    list_splice_back(&open, &l->held);
    list_splice_back(&open, &l->waiting);
    while (!list_empty(&open)) {
        struct lease_ask *a = first_of(&open);

        if (a->remote) {
            answer(a, ERR_NO_LEADER);
        } else {
            list_remove(&a->item.link);
            relay_submit(&l->relay, &a->item);
        }
    }
}

/* --- Turns ------------------------------------------------------------ */

void leases_turn(struct leases *l, uint64_t leader)
{
    uint64_t now_ms = now(l);
    const uint64_t gap_ms = clock_note_pause(&l->pause, now_ms, l->pause_ms);

    /* Discard the expiries of an earlier term, even if this replica was elected again. */
    if (l->term != 0 && l->term != consensus_term(l->consensus)) {
        withdraw(l);
        l->term = 0;
    }
    if (consensus_leads_for_sure(l->consensus)) {
        relay_flush(&l->relay, 0, now_ms); /* requeues requests sent to the previous leader */
        if (leases_leads(l)) {
            count_unconfirmed(l, &l->relay.queue); /* they may be taken back before a scan */
        }
        list_splice_back(&l->waiting, &l->relay.queue);
        turn_as_leader(l, now_ms, gap_ms);
    } else if (!consensus_leads(l->consensus)) {
        stop_leading(l);
        relay_flush(&l->relay, leader, now_ms);
    }
}

/* --- Requests of this replica ------------------------------------------------------------ */

void leases_submit(struct leases *l, struct lease_ask *a)
{
    a->remote = false;
    l->stats.asked++;
    relay_submit(&l->relay, &a->item);
}

void leases_take_back(struct lease_ask *a)
{
    list_remove(&a->item.link);
}

bool leases_leads(const struct leases *l)
{
    return l->term != 0 && l->term == consensus_term(l->consensus);
}

bool leases_left(struct leases *l, uint64_t node_id, uint64_t *ret_left_ms)
{
    const struct node_clock *clock;
    struct node_info lease;

    if (!leases_leads(l)) {
        return false;
    }
    clock = find_clock(l, node_id, &lease);
    if (clock == NULL) {
        return false;
    }
    *ret_left_ms = left_ms(l, clock, &lease);
    return true;
}

void leases_note_rival(struct leases *l, uint64_t node_id)
{
    struct node_info lease;
    struct node_clock *clock;

    CHECK(leases_leads(l));
    clock = find_clock(l, node_id, &lease);
    if (clock != NULL) {
        clock->rival_ms = now(l);
        l->next_end_ms = 0;
    }
}

/* --- Lifecycle ------------------------------------------------------- */

void leases_init(struct leases *l, struct consensus *consensus, struct readgate *readgate,
                 const struct net *net)
{
    memset(l, 0, sizeof *l);
    l->consensus = consensus;
    l->readgate = readgate;
    list_init(&l->ending);
    list_init(&l->waiting);
    list_init(&l->confirming);
    list_init(&l->held);
    list_init(&l->waiter.link);
    relay_init(&l->relay, &leases_asks, l, consensus, net);
}

void leases_close(struct leases *l)
{
    withdraw(l);
    list_remove(&l->waiter.link);
    list_splice_back(&l->waiting, &l->confirming);
    list_splice_back(&l->waiting, &l->held);
    while (!list_empty(&l->waiting)) {
        answer(first_of(&l->waiting), ERR_NO_LEADER);
    }
}

void leases_fini(struct leases *l)
{
    CHECK(list_empty(&l->ending) && list_empty(&l->relay.inbound));
    relay_fini(&l->relay);
}
