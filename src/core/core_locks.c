/*
 * States of a SERVICE_LOCKS_WAIT after the read gate:
 *
 *   WAITING   It is in the bucket of its node.
 *     -> answered  when there is news or a new ticket, the lease has ended, or its time is over
 *     -> TELLING   when its client has gone, or the node is marked as away although it has not
 *   TELLING   COMMAND_LOCKS_AWAY, COMMAND_LOCKS_BACK or COMMAND_LOCKS_HEARD is on its way.
 *     -> answered  after an AWAY, or if the command has failed
 *     -> WAITING   after the other two
 *
 * The client may already wait at another replica, or be about to. So an AWAY only begins a roll
 * call: each replica sees it, and one that has a request of the node proposes a BACK. If none comes
 * within ROLL_CALL_MS, the leader proposes COMMAND_LOCKS_SKIP.
 *
 * A grant completes all polls that do not know of it. So a poll that waits shows that its client
 * has received its grants, and it proposes a HEARD if one of them ends a move. All released clients
 * poll again immediately, however long their lease is. For other programs, the next heartbeat or
 * PUT of the lease counts.
 */
#include "core/core_locks.h"

#include "core/core.h"
#include "core/core_internal.h"
#include "raft_fsm/commands/command.h"
#include "raft_fsm/locks/locks.h"
#include "raft_fsm/registry/registry.h"
#include "raft_fsm/registry/registry_locks.h"
#include "raft_fsm/registry/registry_nodes.h"
#include "raft_fsm/registry/registry_singletons.h"

enum {
    BUCKETS = 1 << CORE_LOCKS_BUCKET_BITS,
    SCAN_MS = 25,
    ROLL_CALL_MS = 1000, /* time for a client to send its next poll, and for the BACK */
    RETRY_MS = 1000,     /* a lost command is proposed again after this time */
    ENDS_MAX = 16,       /* maximum number of commands that one scan proposes */
    /* A poll looks for new tickets at this interval. Its client usually knows them already, so an
     * immediate response would only cost a poll for each acquire. */
    LOOK_MS = 500,
};

static uint64_t now(const struct core *c)
{
    return c->env.now_ms(c->env.data);
}

static struct registry *registry(const struct core *c)
{
    return c->consensus.fsm.registry;
}

void core_locks_init(struct core_locks *k)
{
    *k = (struct core_locks){.seen_news = 0};
    for (unsigned i = 0; i < BUCKETS; i++) {
        list_init(&k->waiting[i]);
    }
}

/* --- Requests ------------------------------------------------------------------- */

static struct list *find_bucket(struct core *c, uint64_t node_id)
{
    const uint64_t spread = node_id * UINT64_C(0x9e3779b97f4a7c15);

    return &c->locks.waiting[spread >> (64 - CORE_LOCKS_BUCKET_BITS)];
}

static bool is_gone(const struct service_request *r)
{
    return atomic_load_explicit(&r->gone, memory_order_relaxed);
}

static bool on_new_ticket(void *data, const struct lock_info *info)
{
    bool *is_found = data;

    (void)info;
    *is_found = true;
    return false;
}

/* Whether the page of a poll would have a ticket. */
static bool has_changes(const struct core *c, const struct service_request *r)
{
    bool is_found = false;

    if (r->locks_after < registry_locks_version(registry(c))) {
        registry_locks_walk_node(registry(c), r->command.node_id, r->locks_after, on_new_ticket,
                                 &is_found);
    }
    return is_found;
}

static void finish(struct core *c, struct service_request *r, enum err err)
{
    const bool has_page = r->op == SERVICE_LOCKS || r->command.name_len > 0 || !has_changes(c, r);

    list_remove(&r->waiter.link);
    r->lock_state = CORE_LOCK_NONE;
    if (err == ERR_OK && has_page) {
        r->locks = core_locks_page(registry(c), r);
    }
    r->revision = registry_revision(registry(c));
    core_answer(c, r, err);
}

static enum err judge_lease(const struct core *c, const struct service_request *r)
{
    const struct command *k = &r->command;
    const enum err err = registry_nodes_judge(registry(c), k->node_id, k->incarnation);
    struct node_info lease;

    if (err != ERR_OK) {
        return err;
    }
    if (registry_nodes_clock(registry(c), k->node_id, &lease) == NULL) {
        return ERR_NODE_NOT_FOUND;
    }
    if (registry_tenant_is_foreign(registry(c), &r->tenant, k->node_id)) {
        return ERR_FORBIDDEN;
    }
    return ERR_OK;
}

static bool has_news(const struct core *c, const struct service_request *r,
                     const struct lock_standing *standing)
{
    const struct command *k = &r->command;
    const struct entry ticket = {k->env_id, k->name, k->name_len, {k->node_id, k->process_id, 0}};
    struct lock_info info;

    if (k->name_len == 0) {
        return standing->news > r->locks_after;
    }
    return !registry_locks_find(registry(c), &ticket, &info) || info.state != LOCK_STATE_WAITING;
}

/* Proposes AWAY, BACK or HEARD. These commands encode no name, so the fields of r->command that
 * describe the wait can keep their values. */
static void propose_presence(struct core *c, struct service_request *r, enum command_op op)
{
    list_remove(&r->waiter.link);
    r->lock_state = CORE_LOCK_TELLING;
    r->command.op = op;
    r->command.flags = 0;
    core_propose(c, r);
}

/* Completes a waiting request if its lease has ended or its tickets have changed. */
static void check_waiter(struct core *c, struct service_request *r)
{
    const struct lock_standing standing = registry_locks_standing(registry(c), r->command.node_id);
    const enum err err = judge_lease(c, r);
    const bool is_poll = r->command.name_len == 0;

    if (err == ERR_OK && is_gone(r)) {
        return; /* core_locks_check_wait() will report the node as away */
    }
    if (err != ERR_OK || has_news(c, r, &standing)) {
        finish(c, r, err);
    } else if (standing.is_away) {
        propose_presence(c, r, COMMAND_LOCKS_BACK);
    } else if (is_poll && registry_singletons_await(registry(c), r->command.node_id)) {
        r->command.heard_revision = registry_revision(registry(c));
        propose_presence(c, r, COMMAND_LOCKS_HEARD);
    }
}

void core_locks_note_renewal(struct leases *l, uint64_t node_id, uint64_t revision)
{
    struct core *c = LIST_ENTRY(l, struct core, leases);

    if (registry_singletons_await(registry(c), node_id)) {
        const struct command heard = {
            .op = COMMAND_LOCKS_HEARD, .node_id = node_id, .heard_revision = revision};

        (void)core_decree(c, &heard); /* the next renewal tries again */
    }
}

static void begin_wait(struct core *c, struct service_request *r)
{
    r->lock_state = CORE_LOCK_WAITING;
    r->locks_look_ms = now(c) + LOOK_MS;
    list_push_back(find_bucket(c, r->command.node_id), &r->waiter.link);
}

void core_locks_read(struct core *c, struct service_request *r)
{
    list_init(&r->waiter.link);
    /* A version above the current one comes from another cluster, so start from the beginning. */
    if (r->locks_after > registry_locks_version(registry(c))) {
        r->locks_after = 0;
    }
    if (r->op == SERVICE_LOCKS && r->command.name_len > 0) {
        finish(c, r, ERR_OK);
    } else if (r->op == SERVICE_LOCKS_WAIT) {
        begin_wait(c, r);
        check_waiter(c, r);
    } else {
        finish(c, r, judge_lease(c, r));
    }
}

/* Whether a connected client of that node waits here. */
static bool is_connected(struct core *c, uint64_t node_id)
{
    const struct list *bucket = find_bucket(c, node_id);

    for (struct list *at = bucket->next; at != bucket; at = at->next) {
        const struct service_request *r = LIST_ENTRY(at, struct service_request, waiter.link);

        if (r->command.node_id == node_id && !is_gone(r)) {
            return true;
        }
    }
    return false;
}

static void lose_client(struct core *c, struct service_request *r)
{
    const uint64_t node_id = r->command.node_id;

    if (registry_locks_standing(registry(c), node_id).has_waiters && !is_connected(c, node_id)) {
        propose_presence(c, r, COMMAND_LOCKS_AWAY);
    } else {
        finish(c, r, ERR_OK);
    }
}

static bool lacks_members(const struct core *c, const struct service_request *r)
{
    return r->learns_members && c->addresses_version != 0 &&
           c->addresses_version != r->members_version;
}

/* Completes a poll if its response would have news. This is how a client learns of a ticket that a
 * late copy of an acquire has made, and of changed members. */
static void look_for_news(struct core *c, struct service_request *r)
{
    r->locks_look_ms = now(c) + LOOK_MS;
    if (has_changes(c, r) || lacks_members(c, r)) {
        finish(c, r, judge_lease(c, r));
    }
}

void core_locks_check_wait(struct core *c, struct service_request *r)
{
    if (is_gone(r)) {
        lose_client(c, r);
    } else if (c->draining) {
        finish(c, r, ERR_SHUTTING_DOWN);
    } else if (core_confirm_has_failed(c)) {
        finish(c, r, ERR_NO_LEADER);
    } else if (now(c) >= r->wait_end_ms) {
        finish(c, r, judge_lease(c, r));
    } else if (r->command.name_len == 0 && now(c) >= r->locks_look_ms) {
        look_for_news(c, r);
    }
}

/* After a BACK or HEARD, the request passes the gate again: this replica may not have applied the
 * command yet, and would propose it once more. */
void core_locks_told(struct core *c, struct service_request *r, enum err err)
{
    if (err != ERR_OK) {
        finish(c, r, ERR_NO_LEADER);
    } else if (r->command.op == COMMAND_LOCKS_AWAY) {
        finish(c, r, ERR_OK);
    } else {
        r->lock_state = CORE_LOCK_NONE;
        r->consistency = SERVICE_LINEARIZABLE;
        core_reads_begin(c, r);
    }
}

/* --- News ------------------------------------------------------------------------ */

/* Checks the waiting requests of one node, or of all nodes if node_id is NULL. */
static void check_bucket(struct core *c, struct list *bucket, const uint64_t *node_id)
{
    struct list *next;

    for (struct list *at = bucket->next; at != bucket; at = next) {
        struct service_request *r = LIST_ENTRY(at, struct service_request, waiter.link);

        next = at->next;
        if (node_id == NULL || r->command.node_id == *node_id) {
            check_waiter(c, r);
        }
    }
}

static void spread_news(struct core *c)
{
    struct core_locks *k = &c->locks;
    const uint64_t news = registry_locks_news(registry(c));

    if (news == k->seen_news) {
        return;
    }
    core_commits_push(c); /* the next write may be that of the new holder, so do not wait for it */
    if (news - k->seen_news > REGISTRY_LOCKS_NEWS_MAX) {
        for (unsigned i = 0; i < BUCKETS; i++) {
            check_bucket(c, &k->waiting[i], NULL);
        }
        k->seen_news = news;
    }
    for (; k->seen_news < news; k->seen_news++) {
        const uint64_t node_id = registry_locks_news_node(registry(c), k->seen_news);

        check_bucket(c, find_bucket(c, node_id), &node_id);
    }
}

/* --- The leader's clock ---------------------------------------------------------- */

struct session_scan {
    struct core *core;
    uint64_t now_ms;
    uint64_t term;
    unsigned ends; /* commands proposed in this scan */
};

/* Proposes the command when the clock has run for `delay_ms` in this term. */
static void propose_when_due(struct session_scan *s, struct lock_clock *clock, uint32_t delay_ms,
                             const struct command *command)
{
    if (clock->term != s->term) {
        clock->term = s->term;
        clock->due_ms = s->now_ms + delay_ms;
    }
    if (s->now_ms >= clock->due_ms && s->ends < ENDS_MAX && core_decree(s->core, command)) {
        clock->due_ms = s->now_ms + RETRY_MS;
        s->ends++;
    }
}

static void on_closing(void *data, struct lock_session *session)
{
    const bool lingers = session->terms.state == LOCK_SESSION_LINGERS;
    const struct command end = {.op = COMMAND_LOCKS_END,
                                .node_id = session->terms.node_id,
                                .session = session->terms.number};

    propose_when_due(data, &session->clock, lingers ? session->terms.ttl_ms : 0, &end);
}

static void on_missed(void *data, struct lock_session *session)
{
    const struct command skip = {.op = COMMAND_LOCKS_SKIP, .node_id = session->terms.node_id};

    propose_when_due(data, &session->clock, ROLL_CALL_MS, &skip);
}

/* Ends the sessions and roll calls that are due. One END removes a limited number of
 * tickets and resets the session's timer, so the next command follows immediately. */
static void end_sessions(struct core *c)
{
    struct core_locks *k = &c->locks;
    const uint64_t sweeps = registry_locks_sweeps(registry(c));
    struct session_scan s = {.core = c, .now_ms = now(c), .term = consensus_term(&c->consensus)};

    if (s.now_ms < k->next_scan_ms && sweeps == k->seen_sweeps) {
        return;
    }
    k->seen_sweeps = sweeps;
    registry_locks_walk_closing(registry(c), on_closing, &s);
    registry_locks_walk_missed(registry(c), on_missed, &s);
    k->next_scan_ms = s.now_ms;
    if (s.ends != ENDS_MAX) {
        k->next_scan_ms += SCAN_MS;
    }
}

void core_locks_turn(struct core *c)
{
    spread_news(c);
    if (consensus_leads_for_sure(&c->consensus)) {
        end_sessions(c);
    }
}
