/*
 * What a replica tells about itself: the state of the cluster as it sees it,
 * and its counters.
 */
#include <inttypes.h>
#include <stdio.h>

#include "base/hex.h"
#include "base/mem.h"
#include "core/core.h"
#include "core/core_internal.h"
#include "raft_fsm/feature.h"
#include "raft_fsm/registry/registry.h"
#include "raft_fsm/registry/registry_claims.h"
#include "raft_fsm/registry/registry_nodes.h"
#include "raft_fsm/state/history.h"
#include "raft_fsm/state/origin.h"

static enum service_role role_of(int role)
{
    switch (role) {
    case RAFT_VOTER:
        return SERVICE_ROLE_VOTER;
    case RAFT_STANDBY:
        return SERVICE_ROLE_STANDBY;
    default:
        return SERVICE_ROLE_SPARE;
    }
}

/* A replica that has just started knows its cluster from its disk, before it has applied that part
 * of the log. */
void core_format_identity(const struct core *c, char *ret_text)
{
    const struct origin *origin = registry_origin(c->consensus.fsm.registry);
    const struct greeting *own = preamble_find(&c->preamble, c->id);
    const uint8_t *identity = NULL;

    if (origin->founded) {
        identity = origin->identity;
    } else if (own != NULL && own->founded) {
        identity = own->identity;
    }
    if (identity != NULL) {
        hex_format(identity, COMMAND_IDENTITY_BYTES, ret_text);
    }
}

static unsigned level_of(const struct core *c, uint64_t id)
{
    const struct greeting *g = preamble_find(&c->preamble, id);

    if (id == c->id) {
        return FEATURE_LEVEL_MAX;
    }
    return g == NULL ? 0 : g->level;
}

static void fill_host(const struct core *c, struct service_member *m)
{
    const struct singleton_text host = core_survey_host_of(c, m->id);

    snprintf(m->host, sizeof m->host, "%.*s", (int)host.len, host.at);
}

static void fill_unconfirmed(const struct core *c, struct service_cluster *ret_cluster)
{
    if (ret_cluster->trouble != SERVICE_NO_TROUBLE || ret_cluster->leader_id == 0 ||
        !core_confirm_expired(c)) {
        return;
    }
    ret_cluster->trouble = SERVICE_STALE_STATE;
    snprintf(ret_cluster->why, sizeof ret_cluster->why,
             "this replica may have missed the changes of the last %" PRIu64 " s: %s",
             core_confirm_late_ms(c) / 1000,
             list_empty(&c->readgate.applying) ? "no leader confirms that it is up to date"
                                               : "it does not get, store or apply the log in time");
}

static void fill_restore_due(const struct registry *registry, struct service_cluster *ret_cluster)
{
    if (ret_cluster->trouble != SERVICE_NO_TROUBLE || !registry_vault(registry)->is_restore_due) {
        return;
    }
    ret_cluster->trouble = SERVICE_RESTORE_DUE;
    snprintf(ret_cluster->why, sizeof ret_cluster->why,
             "the cluster was started from a backup, and serves no names until one is restored");
}

static void fill_low_level(const struct core *c, struct service_cluster *ret_cluster)
{
    if (ret_cluster->trouble != SERVICE_NO_TROUBLE || !c->is_caught_up ||
        registry_may_serve(c->consensus.fsm.registry)) {
        return;
    }
    ret_cluster->trouble = SERVICE_LEVEL_TOO_LOW;
    snprintf(ret_cluster->why, sizeof ret_cluster->why,
             "the cluster has feature level %u, and this replica serves only from level %d on: "
             "start each member with release 0.12.0 or later, or remove it",
             ret_cluster->level, FEATURE_LEVEL_OLDEST);
}

static void fill_probation(const struct probation *p, struct service_cluster *ret_cluster)
{
    ret_cluster->trouble = probation_why(p, ret_cluster->why, sizeof ret_cluster->why);
    ret_cluster->details.is_unconfirmed = probation_awaits_confirmation(p);
    if (ret_cluster->trouble == SERVICE_DATA_LOST) {
        ret_cluster->details.recover_on = census_get_best_id(&p->census);
    }
}

static void fill_cluster(struct core *c, struct service_cluster *ret_cluster)
{
    const struct consensus *k = &c->consensus;
    const struct registry *registry = k->fsm.registry;
    bool leads = consensus_leads_for_sure(k);
    int role;

    core_format_identity(c, ret_cluster->identity);
    ret_cluster->level = registry_origin(registry)->level;
    ret_cluster->replica_id = c->id;
    ret_cluster->leader_id = consensus_leader(&c->consensus);
    if (probation_over(&c->probation)) {
        ret_cluster->state = consensus_state(k);
    } else {
        ret_cluster->state = "without_a_past";
    }
    ret_cluster->term = consensus_term(k);
    ret_cluster->commit_index = consensus_commit_index(k);
    ret_cluster->applied_index = consensus_applied_index(k);
    ret_cluster->revision = registry_revision(registry);
    ret_cluster->names = registry_count(registry);
    ret_cluster->values = registry_values_count(registry);
    ret_cluster->digest = registry_digest(registry);
    ret_cluster->ready = core_ready(c);
    ret_cluster->trouble = doubt_why(&c->doubt, ret_cluster->why, sizeof ret_cluster->why);
    if (ret_cluster->trouble == SERVICE_NO_TROUBLE) {
        fill_probation(&c->probation, ret_cluster);
    }
    if (c->short_of_space && ret_cluster->trouble == SERVICE_NO_TROUBLE) {
        ret_cluster->trouble = SERVICE_SHORT_OF_SPACE;
        snprintf(ret_cluster->why, sizeof ret_cluster->why, "this replica is short of disk space");
    }
    if (c->is_leaving) {
        ret_cluster->trouble = SERVICE_STOPPING;
        snprintf(ret_cluster->why, sizeof ret_cluster->why, "this replica is stopping");
    }
    fill_unconfirmed(c, ret_cluster);
    fill_low_level(c, ret_cluster);
    fill_restore_due(registry, ret_cluster);
    for (unsigned i = 0; i < consensus_members(k) && i < SERVICE_MEMBERS_MAX; i++) {
        struct service_member *m = &ret_cluster->members[ret_cluster->members_count++];

        m->id = consensus_member(k, i, &role);
        m->role = role_of(role);
        m->level = level_of(c, m->id);
        fill_host(c, m);
        m->lag_known = leads;
        if (leads && m->id != c->id) {
            m->lag = consensus_last_index(k) - consensus_match_index(k, m->id);
        }
    }
}

static void fill_locks(const struct registry *registry, struct service_metrics *m)
{
    struct lock_stats stats;

    registry_locks_get_stats(registry, &stats);
    m->locks_held = stats.held;
    m->locks_waiting = stats.waiting;
    m->locks_blocking = stats.blocking;
    m->locks_granted = stats.granted;
    m->locks_lost = stats.lost;
    m->lock_handover = stats.handover;
}

static void fill_metrics(const struct core *c, struct service_metrics *ret_metrics)
{
    const struct consensus *k = &c->consensus;
    const struct registry *registry = k->fsm.registry;
    struct service_metrics *m = ret_metrics;

    m->term = consensus_term(k);
    m->commit_index = consensus_commit_index(k);
    m->applied_index = consensus_applied_index(k);
    m->revision = registry_revision(registry);
    m->names = registry_count(registry);
    m->names_bytes = registry_entries_bytes(registry);
    m->names_bytes_max = k->config.names_bytes_max;
    m->values = registry_values_count(registry);
    m->values_bytes = registry_values_bytes(registry);
    m->values_bytes_max = k->config.values_bytes_max;
    m->keys = registry_keys(registry);
    m->claims = registry_claims(registry);
    m->claims_expired = c->claims.expired;
    m->is_leader = consensus_leads_for_sure(k);
    m->has_leader = c->seen_leader != 0;
    m->members_count = consensus_members(k);
    m->is_stale = core_confirm_expired(c);
    m->cannot_commit = core_condition_cannot_commit(c);
    m->leader_changes = k->stats.leader_changes;
    m->elections = k->stats.elections;
    m->commands_applied = k->fsm.commands_applied;
    m->entries_proposed = k->stats.entries_proposed;
    m->commands_proposed = k->stats.commands_proposed;
    m->commands_forwarded = c->forward.relay.sent;
    m->reads_linearizable = c->stats.reads_linearizable;
    m->reads_local = c->stats.reads_local;
    m->read_confirmations = c->readgate.stats.confirmations;
    m->outcomes_unknown = k->stats.outcomes_unknown + c->forward.stats.outcomes_unknown;
    m->refused_no_leader = c->stats.refused_no_leader;
    m->refused_overloaded = c->stats.refused_overloaded;
    m->snapshots_taken = k->raftio.snapshots_taken;
    m->snapshots_restored = k->fsm.restores;
    m->snapshot_bytes = k->raftio.log_bound.snapshot_bytes;
    m->snapshot_index = consensus_snapshot_index(k);
    m->snapshots_sent = k->raftio.snapshots_sent;
    m->catchup_bytes = k->raftio.catchup_bytes;
    m->history_changes = history_count(k->fsm.history);
    m->history_begin = history_begin(k->fsm.history);
    m->restoring = restore_is_open(&k->fsm.restore);
    m->backups_restored = k->fsm.backups;
    m->commit = k->stats.commit;
    m->apply = k->stats.apply;
    m->snapshots = k->stats.snapshots;
    for (unsigned i = 0; i < GUARD_RULES; i++) {
        m->guard_hits[i] = k->raftio.guard.hits[i];
    }
    m->requests_waiting = c->live_count;
    m->nodes_up = registry_nodes_up(registry);
    m->nodes_known = registry_nodes_known(registry);
    m->names_gone = registry_nodes_gone(registry);
    m->leases_renewed = c->leases.stats.renewed;
    m->leases_not_found = c->leases.stats.not_found;
    m->leases_expired = c->leases.stats.expired;
    m->leases_asked = c->leases.stats.asked;
    m->leases_deaf = c->leases.stats.deaf;
    fill_locks(registry, m);
}

void core_status_cluster(struct core *c, struct service_request *r)
{
    r->cluster = mem_zalloc(1, sizeof *r->cluster);
    fill_cluster(c, r->cluster);
    r->revision = registry_revision(c->consensus.fsm.registry);
    core_answer(c, r, ERR_OK);
}

void core_status_metrics(struct core *c, struct service_request *r)
{
    r->metrics = mem_zalloc(1, sizeof *r->metrics);
    fill_metrics(c, r->metrics);
    registry_usage_fill(c->consensus.fsm.registry, &r->metrics->usage);
    r->drains = core_drains_copy_latest(c->consensus.fsm.registry, SERVICE_METRICS_HOSTS_MAX);
    r->revision = registry_revision(c->consensus.fsm.registry);
    core_answer(c, r, ERR_OK);
}
