#include "consensus/consensus.h"

#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "base/mem.h"
#include "consensus/consensus_heap.h"
#include "consensus/consensus_stats.h"
#include "consensus/raftio_election.h"
#include "raft_fsm/commands/command.h"
#include "raft_fsm/registry/registry.h"
#include "raft_fsm/state/origin.h"

enum {
    CATCH_UP_ROUNDS_MAX = 10,
    CATCH_UP_ROUND_MS = 10000,
};

static void on_fsm_fatal(void *data, enum err err, const char *what)
{
    struct consensus *c = data;

    c->fatal(c->data, err, what);
}

static bool on_may_snapshot(void *data)
{
    struct consensus *c = data;

    return retake_may_snapshot(&c->raftio);
}

/* --- Start and stop -------------------------------------------------------- */

static void tune(struct consensus *c)
{
    const struct consensus_config *k = &c->config;

    raft_set_election_timeout(&c->raft, k->election_timeout_ms);
    raft_set_heartbeat_timeout(&c->raft, k->heartbeat_ms);
    consensus_bound_log(c);
    raft_set_install_snapshot_timeout(&c->raft, UINT_MAX); /* see raftio_catchup.h */
    raft_set_max_catch_up_rounds(&c->raft, CATCH_UP_ROUNDS_MAX);
    raft_set_max_catch_up_round_duration(&c->raft, CATCH_UP_ROUND_MS);
    raft_set_pre_vote(&c->raft, true);
}

enum err consensus_init(struct consensus *c, const struct consensus_config *config,
                        const struct consensus_env *env, char *errmsg, size_t errmsg_len)
{
    struct raftio_env rio = {
        .disk = env->disk, .net = env->net, .fsm = &c->fsm, .fatal = env->fatal, .data = env->data};
    char address[RAFTIO_ADDRESS_MAX];
    int rv;

    consensus_heap_set();
    memset(c, 0, sizeof *c);
    c->config = *config;
    c->fatal = env->fatal;
    c->wall_ms = env->wall_ms;
    c->progress = env->progress;
    c->data = env->data;
    list_init(&c->queue);
    list_init(&c->held);
    buf_init(&c->encoded, COMMAND_BATCH_BYTES_MAX + COMMAND_ENCODED_MAX);
    fsm_init(&c->fsm, config->hash_key, on_fsm_fatal, on_may_snapshot, c);
    consensus_stats_init(c);
    raftio_init(&c->raftio, &c->raft, &rio);
    raftio_address(config->id, address);
    rv = raft_init(&c->raft, &c->raftio.io, &c->timed_fsm, config->id, address);
    if (rv != 0) {
        const char *why = c->raft.errmsg;

        if (why[0] == '\0') {
            why = raft_strerror(rv);
        }
        snprintf(errmsg, errmsg_len, "%s", why);
        consensus_fini(c);
        return ERR_STORAGE;
    }
    /* This program reads libraft's structures. Refuse to run with a library that has another
     * layout. */
    CHECK(c->raft.state == raft_state(&c->raft));
    CHECK(c->raft.last_applied == raft_last_applied(&c->raft));
    c->raft.data = c;
    tune(c);
    return ERR_OK;
}

enum err consensus_start(struct consensus *c, char *errmsg, size_t errmsg_len)
{
    int rv = raft_start(&c->raft);

    if (rv != 0) {
        snprintf(errmsg, errmsg_len, "%s", raft_errmsg(&c->raft));
        return ERR_STORAGE;
    }
    c->started = true;
    raftio_started(&c->raftio);
    return ERR_OK;
}

static void on_closed(struct raft *raft)
{
    struct consensus *c = raft->data;

    /* libraft has freed the members, but keeps their number. Timers may still ask for them. */
    raft_configuration_init(&c->raft.configuration);
    if (c->closed != NULL) {
        c->closed(c->data);
    }
}

void consensus_close(struct consensus *c, void (*closed)(void *data))
{
    struct list queue;

    c->closing = true;
    c->closed = closed;
    list_init(&queue);
    consensus_take_queue(c, &queue);
    while (!list_empty(&queue)) {
        struct list *link = list_pop_front(&queue);
        struct proposal *p = LIST_ENTRY(link, struct proposal, link);

        p->done(p, ERR_SHUTTING_DOWN, NULL);
    }
    raft_close(&c->raft, on_closed);
}

void consensus_fini(struct consensus *c)
{
    for (unsigned i = 0; i < PIPELINE_ENTRIES_MAX; i++) {
        free(c->flights[i].slots);
    }
    buf_fini(&c->encoded);
    raftio_fini(&c->raftio);
    fsm_fini(&c->fsm);
}

/* --- Proposing --------------------------------------------------------------- */

/* Returns why a command that is not about the cluster itself must be refused, or ERR_OK. */
static enum err judge_ordinary(const struct consensus *c)
{
    if (c->refusal != ERR_OK) {
        return c->refusal;
    }
    if (!registry_may_serve(c->fsm.registry)) {
        return ERR_NO_LEADER; /* its sender retries, and the level is usually raised by then */
    }
    if (c->queued >= CONSENSUS_QUEUE_MAX) {
        return ERR_OVERLOADED;
    }
    return ERR_OK;
}

enum err consensus_propose(struct consensus *c, struct proposal *p)
{
    enum err refusal;

    if (c->closing) {
        return ERR_SHUTTING_DOWN;
    }
    if (!consensus_leads(c)) {
        return ERR_NO_LEADER;
    }
    refusal = p->first ? ERR_OK : judge_ordinary(c);
    if (refusal != ERR_OK) {
        return refusal;
    }
    p->slot = NULL;
    p->refusal.reason = COMMAND_NOT_REFUSED;
    if (p->first) {
        list_push_front(&c->queue, &p->link);
    } else if (command_drain_needs_voters(p->command)) {
        p->survey.round = 0;
        list_push_back(&c->held, &p->link);
    } else {
        list_push_back(&c->queue, &p->link);
    }
    c->queued++;
    return ERR_OK;
}

bool consensus_take_back(struct consensus *c, struct proposal *p)
{
    if (p->slot != NULL) {
        *p->slot = NULL;
        p->slot = NULL;
        c->stats.outcomes_unknown++;
        return false;
    }
    CHECK(list_linked(&p->link));
    list_remove(&p->link);
    c->queued--;
    return true;
}

void consensus_take_queue(struct consensus *c, struct list *ret_queue)
{
    list_splice_back(ret_queue, &c->queue);
    list_splice_back(ret_queue, &c->held);
    c->queued = 0;
}

void consensus_bound_log(struct consensus *c)
{
    struct logbound *l = &c->raftio.log_bound;

    l->threshold = c->config.snapshot_threshold;
    l->trailing = c->config.snapshot_trailing;
    l->bytes_max = c->config.log_bytes_max;
    l->applied_ops = c->fsm.replay_ops;
    if (retake_is_due(&c->raftio)) {
        raft_set_snapshot_threshold(&c->raft, 1);
    } else {
        raft_set_snapshot_threshold(&c->raft, logbound_threshold(l));
    }
}

void consensus_observe(struct consensus *c)
{
    uint64_t leader;

    raftio_turn(&c->raftio);
    if (c->raft.state == RAFT_UNAVAILABLE && !c->closing) {
        guard_stop_on_error(&c->raftio.guard, "libraft cannot continue", RAFT_SHUTDOWN);
    }
    leader = consensus_leader(c);
    if (leader != 0 && leader != c->seen_leader) {
        c->stats.leader_changes++;
        c->seen_leader = leader;
    }
    if (c->raft.current_term != c->seen_term) {
        c->seen_term = c->raft.current_term;
        c->stats.elections++;
    }
    consensus_stats_observe(c);
}

/* --- Transfer of leadership --------------------------------------------------- */

static void on_transferred(struct raft_transfer *req)
{
    struct consensus *c = req->data;

    c->transferring = false;
}

enum err consensus_transfer(struct consensus *c, uint64_t to)
{
    if (!consensus_leads(c) || c->transferring) {
        return ERR_NO_LEADER;
    }
    c->transfer.data = c;
    c->transferring = true;
    if (raft_transfer(&c->raft, &c->transfer, to, on_transferred) != 0) {
        c->transferring = false;
        return ERR_NO_LEADER;
    }
    return ERR_OK;
}

/* --- Elections ------------------------------------------------------------------ */

void consensus_on_link_lost(struct consensus *c, uint64_t id)
{
    if (c->started && !c->closing) {
        raftio_election_link_lost(&c->raftio, id);
    }
}

void consensus_on_founded(struct consensus *c)
{
    raftio_election_founded(&c->raftio);
}

/* --- State ---------------------------------------------------------------------- */

bool consensus_leads(const struct consensus *c)
{
    return c->started && c->raft.state == RAFT_LEADER && c->raft.transfer == NULL;
}

bool consensus_has_barrier(const struct consensus *c)
{
    return c->started && c->raft.state == RAFT_LEADER &&
           c->raftio.guard.committed_term == c->raft.current_term;
}

bool consensus_must_raise(const struct consensus *c)
{
    return log_end_is_after(c->loss, registry_origin(c->fsm.registry)->raised);
}

bool consensus_leads_for_sure(const struct consensus *c)
{
    return consensus_has_barrier(c) && !consensus_must_raise(c);
}

uint64_t consensus_leader(struct consensus *c)
{
    const char *address;
    raft_id id;

    if (!c->started || c->closing) {
        return 0;
    }
    raft_leader(&c->raft, &id, &address);
    return id;
}

uint64_t consensus_term(const struct consensus *c)
{
    return c->raft.current_term;
}

uint64_t consensus_commit_index(const struct consensus *c)
{
    return c->raft.commit_index;
}

uint64_t consensus_applied_index(const struct consensus *c)
{
    return c->raft.last_applied;
}

uint64_t consensus_last_index(const struct consensus *c)
{
    return c->raftio.next_index - 1;
}

uint64_t consensus_last_term(const struct consensus *c)
{
    return c->raftio.last_term;
}

uint64_t consensus_stored_index(const struct consensus *c)
{
    return c->raft.last_stored;
}

uint64_t consensus_snapshot_index(const struct consensus *c)
{
    return c->raftio.snapshot_index;
}

const char *consensus_state(const struct consensus *c)
{
    switch (c->raft.state) {
    case RAFT_LEADER:
        return "leader";
    case RAFT_CANDIDATE:
        return "candidate";
    case RAFT_FOLLOWER:
        return "follower";
    default:
        return "unavailable";
    }
}

bool consensus_pristine(const struct consensus *c)
{
    return c->raft.current_term <= 1 && c->raft.voted_for == 0 && consensus_last_index(c) <= 1;
}

unsigned consensus_members(const struct consensus *c)
{
    return c->raft.configuration.n;
}

uint64_t consensus_member(const struct consensus *c, unsigned i, int *ret_role)
{
    CHECK(i < c->raft.configuration.n);
    *ret_role = c->raft.configuration.servers[i].role;
    return c->raft.configuration.servers[i].id;
}

unsigned consensus_voters(const struct consensus *c)
{
    return guard_voters(&c->raft);
}

bool consensus_is_voter(const struct consensus *c, uint64_t id)
{
    const struct raft_configuration *conf = &c->raft.configuration;
    unsigned i = guard_server_at(&c->raft, id);

    return i < conf->n && conf->servers[i].role == RAFT_VOTER;
}

uint64_t consensus_match_index(const struct consensus *c, uint64_t id)
{
    if (!c->started) {
        return 0;
    }
    return guard_match_index(&c->raft, id);
}

void consensus_catchup(const struct consensus *c, uint64_t id, struct catchup_report *ret)
{
    raftio_describe_catchup(&c->raftio, id, ret);
}
