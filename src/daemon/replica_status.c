/* Completes the responses about the cluster's status and the metrics. */
#include <inttypes.h>
#include <stdio.h>
#include <sys/param.h>
#include <time.h>

#include "base/buf.h"
#include "base/hex.h"
#include "base/log.h"
#include "daemon/replica_internal.h"
#include "modules/modstore.h"
#include "raft_fsm/registry/registry_nodes.h"

static void fill_member(struct replica *r, struct service_member *m)
{
    uint64_t heard_ms;

    replica_fill_addresses(r, m);
    if (m->id == r->config->id) {
        m->connected = true;
        m->last_contact_ms = 0;
        return;
    }
    m->last_contact_ms = UINT64_MAX;
    m->clock_known = replica_clock_offset(r, m->id, &m->clock_offset_ms);
    if (r->peers == NULL) {
        return;
    }
    heard_ms = peers_last_heard_ms(r->peers, m->id);
    m->connected = peers_connected(r->peers, m->id);
    if (heard_ms != 0) {
        m->last_contact_ms = uv_now(&r->loop) - heard_ms;
    }
    (void)snprintf(m->why, sizeof m->why, "%s", peers_trouble(r->peers, m->id));
    m->fault = peers_fault(r->peers, m->id);
}

/* Explains why there is no leader. A replica that lost its data waits for all others, so the number
 * of reachable voters is not the reason there. */
static void explain_no_leader(const struct replica *r, struct service_cluster *k)
{
    bool waits = !probation_over(&r->core.probation);
    unsigned reachable = 0, voters = 0;

    for (unsigned i = 0; i < k->members_count; i++) {
        if (k->members[i].role != SERVICE_ROLE_VOTER) {
            continue;
        }
        voters++;
        if (k->members[i].connected) {
            reachable++;
        }
    }
    if (waits && r->stranger) {
        const struct config_member *own = config_find_member(&r->config->members, r->config->id);

        k->trouble = SERVICE_NOT_A_MEMBER;
        snprintf(k->details.peer_address, sizeof k->details.peer_address, "%s", own->address);
        snprintf(k->details.http_address, sizeof k->details.http_address, "%s",
                 config_http_address(r->config));
        snprintf(k->why, sizeof k->why,
                 "the cluster does not count this replica as a member: callsign member add %" PRIu64
                 " %s %s",
                 k->replica_id, own->address, config_http_address(r->config));
    } else if (k->trouble == SERVICE_NO_TROUBLE || (!waits && reachable <= voters / 2)) {
        k->trouble = SERVICE_NO_LEADER;
        snprintf(k->why, sizeof k->why,
                 "no leader is known; %u of %u voters are reachable, %u are needed", reachable,
                 voters, voters / 2 + 1);
    }
}

static void judge_health(const struct replica *r, struct service_cluster *k)
{
    for (unsigned i = 0; i < k->members_count; i++) {
        if (!k->members[i].connected && k->health == SERVICE_OK) {
            k->health = SERVICE_DEGRADED;
            k->trouble = SERVICE_MEMBER_UNREACHABLE;
            snprintf(k->why, sizeof k->why, "replica %" PRIu64 " is not reachable",
                     k->members[i].id);
        }
    }
    for (unsigned i = 0; i < k->catchups.count; i++) {
        const struct catchup_report *report = &k->catchups.at[i].report;

        if (report->is_too_slow && k->health == SERVICE_OK) {
            k->health = SERVICE_DEGRADED;
            k->trouble = SERVICE_MEMBER_TOO_SLOW;
            snprintf(k->why, sizeof k->why, "replica %" PRIu64 " cannot catch up: %s",
                     k->catchups.at[i].id, service_catchup_cause(report->cause)->action);
        }
    }
    if (k->leader_id == 0) {
        k->health = SERVICE_NO_QUORUM;
        explain_no_leader(r, k);
    } else if (k->trouble == SERVICE_LEVEL_TOO_LOW) {
        k->health = SERVICE_NO_QUORUM; /* no write succeeds until further members take part */
    }
}

/* Appends `heading` and the voters whose condition has `flag`. Returns false if there are none. */
static bool list_voters_with(const struct replica *r, const struct service_cluster *k, uint8_t flag,
                             const char *heading, struct buf *why)
{
    const char *separator = heading;

    for (unsigned i = 0; i < k->members_count; i++) {
        const struct service_member *m = &k->members[i];

        if (m->role == SERVICE_ROLE_VOTER && (core_condition_of(&r->core, m->id) & flag) != 0) {
            buf_printf(why, "%sreplica %" PRIu64, separator, m->id);
            separator = ", ";
        }
    }
    return separator != heading;
}

static void judge_commits(const struct replica *r, struct service_cluster *k)
{
    bool is_any_short, does_any_hang;
    struct buf why;

    if (k->leader_id == 0 || !core_condition_cannot_commit(&r->core)) {
        return;
    }
    buf_init(&why, sizeof k->why_blocked);
    buf_printf(&why, "the cluster has been unable to commit writes for at least %d s",
               CORE_BLOCKED_MS / 1000);
    is_any_short = list_voters_with(r, k, CORE_SHORT_OF_SPACE, "; short of disk space: ", &why);
    does_any_hang = list_voters_with(r, k, CORE_DISK_HANGS, "; the disk stores nothing: ", &why);
    if (!is_any_short && !does_any_hang) {
        buf_put_string(&why, "; the leader or too many other voters do not store the log");
    }
    k->health = SERVICE_NO_QUORUM;
    snprintf(k->why_blocked, sizeof k->why_blocked, "%.*s", (int)why.len, (const char *)why.data);
    buf_fini(&why);
}

static void fill_cluster(struct replica *r, struct service_cluster *k)
{
    hex_format(r->cluster_id, sizeof r->cluster_id, k->cluster_id);
    k->health = k->trouble == SERVICE_NO_TROUBLE ? SERVICE_OK : SERVICE_DEGRADED;
    for (unsigned i = 0; i < k->members_count; i++) {
        fill_member(r, &k->members[i]);
    }
    replica_list_catchups(r, &k->catchups);
    judge_health(r, k);
    replica_explain_held(r, k);
    judge_commits(r, k);
}

static void fill_clocks(const struct replica *r, struct service_metrics *m)
{
    const struct consensus *c = &r->core.consensus;

    m->clocks_count = 0;
    for (unsigned i = 0; i < consensus_members(c); i++) {
        struct service_clock *clock = &m->clocks[m->clocks_count];
        int role;

        clock->id = consensus_member(c, i, &role);
        if (replica_clock_offset(r, clock->id, &clock->offset_ms)) {
            m->clocks_count++;
        }
    }
}

static void fill_metrics(const struct replica *r, struct service_metrics *m)
{
    struct peers_stats stats = {0};
    struct storage_stats storage;
    struct modstore_stats modules;

    modstore_get_stats(r->modules, &modules);
    m->modules = modules.modules;
    m->modules_bytes = modules.bytes;
    m->modules_missing = modules.missing;
    m->modules_fetched = modules.fetched;
    m->modules_damaged = modules.damaged;
    storage_stats(r->storage, &storage);
    if (r->held_by != 0) {
        m->is_leader = m->has_leader = m->cannot_commit = 0;
    }
    m->voters = consensus_voters(&r->core.consensus);
    m->is_voter = consensus_is_voter(&r->core.consensus, r->config->id);
    m->storage_records = storage.records;
    m->storage_bytes = storage.bytes;
    m->storage_log_bytes = storage.log_bytes;
    m->storage_segments = storage.segments;
    m->storage_space = (uint64_t)r->space;
    m->storage_write = storage.write;
    if (r->peers != NULL) {
        peers_get_stats(r->peers, &stats);
    }
    m->peer_cert_not_after = (uint64_t)r->peer_cert_not_after;
    m->peer_reload_failed = r->peer_reload_failed;
    m->peers_connected = stats.connected;
    m->peer_bytes_in = stats.bytes_in;
    m->peer_bytes_out = stats.bytes_out;
    m->peer_frames_dropped = stats.frames_dropped;
    m->loop_stall_max_us = r->stall_max_us;
    m->loop_cpu_max_us = r->turn_cpu_max_us;
}

void replica_answer(void *data, struct service_request *request)
{
    struct replica *r = data;

    if (request->op == SERVICE_CLUSTER) {
        fill_cluster(r, request->cluster);
    } else if (request->op == SERVICE_METRICS) {
        fill_metrics(r, request->metrics);
        fill_clocks(r, request->metrics);
        replica_list_catchups(r, &request->metrics->catchups);
    }
    service_answer(request);
}

/* --- The duration of iterations --- */

/* Measures how long the loop was busy without sleeping. libuv gives the start of the iteration in
 * milliseconds; a more precise time would need two more system calls per iteration. */
static void measure_stall(struct replica *r)
{
    uint64_t now_us = uv_hrtime() / 1000;
    uint64_t woken_us = r->woken_ms * 1000;
    uint64_t busy_us = now_us - MAX(woken_us, r->turn_end_us);

    /* The first iteration is skipped, because its start is unknown. */
    if (r->turn_end_us != 0 && busy_us > r->stall_max_us) {
        r->stall_max_us = busy_us;
    }
    r->turn_end_us = now_us;
}

static uint64_t thread_cpu_us(void)
{
    struct timespec t;

    clock_gettime(CLOCK_THREAD_CPUTIME_ID, &t);
    return (uint64_t)t.tv_sec * 1000000 + (uint64_t)t.tv_nsec / 1000;
}

/* Measures the CPU time of an iteration. Together with the elapsed time, it distinguishes too much
 * work from an overloaded machine. Sleeping needs no CPU time, so the difference between the ends
 * of two iterations belongs to the second. */
static void measure_cpu(struct replica *r)
{
    uint64_t now_us = thread_cpu_us();

    if (r->cpu_us != 0 && now_us - r->cpu_us > r->turn_cpu_max_us) {
        r->turn_cpu_max_us = now_us - r->cpu_us;
    }
    r->cpu_us = now_us;
}

void replica_measure_turn(struct replica *r)
{
    measure_stall(r);
    measure_cpu(r);
}

/* --- Lunatic nodes --- */

void replica_publish_runtime_list(void *data, struct runtime_list *made)
{
    const struct replica *r = data;

    service_set_runtime_list(r->service, made);
}

void replica_log_rivals(struct replica *r)
{
    const struct leases *l = &r->core.leases;
    char address[COMMAND_ADDRESS_MAX + 1];
    struct node_info node;

    if (l->rivals == r->seen_rivals) {
        return;
    }
    r->seen_rivals = l->rivals;
    if (registry_nodes_find(r->core.consensus.fsm.registry, l->rival, &node)) {
        (void)snprintf(address, sizeof address, "%.*s", (int)node.address_len, node.address);
        log_event(LOG_WARN, "address_shared", "node=%" PRIu64 " address=%s action=%s", l->rival,
                  LOG_Q(address),
                  LOG_Q("another lunatic node reports the same address, and both run; start each "
                        "with a --bind-socket that the other nodes can reach"));
    }
}
