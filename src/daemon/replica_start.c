/*
 * Starts the core: locks and checks the data directory, bootstraps a new one, opens the log, and
 * starts the links.
 */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/random.h>
#include <unistd.h>

#include "base/buf.h"
#include "base/check.h"
#include "base/clock.h"
#include "base/holder_host.h"
#include "base/log.h"
#include "base/mem.h"
#include "consensus/raftio_wire.h"
#include "daemon/replica_copy.h"
#include "daemon/replica_internal.h"
#include "peer/peer_tls.h"
#include "raft_fsm/registry/registry.h"
#include "raft_fsm/state/history.h"

/* This marker keeps the term of REPLICA_MARKER_VOTER while the replica is "in doubt": its log may
 * have lost acknowledged writes. */
#define MARKER_DOUBT "doubt"
/* The end of the log at the last loss of data. It is never removed: the replicated state says
 * whether the revision was raised since. */
#define MARKER_LOSS "loss"

/* --- Environment of the core ---------------------------------------------------- */

static uint64_t loop_ms(void *data)
{
    struct replica *r = data;

    return clock_correct(&r->clock, uv_now(&r->loop));
}

static uint64_t clock_us(void *data)
{
    (void)data;
    return uv_hrtime() / 1000;
}

static uint64_t wall_ms(void *data)
{
    (void)data;
    return clock_wall_ms();
}

static uint64_t time_ms(void *data)
{
    const struct replica *r = data;

    return service_time_ms(r->service);
}

static void fatal(void *data, enum err err, const char *what)
{
    struct replica *r = data;

    replica_presence_explain(r);
    log_event(
        LOG_ERROR, "replica_broken", "why=%s detail=%s data_dir=%s action=%s", LOG_Q(err_text(err)),
        LOG_Q(what), LOG_Q(r->config->data_dir),
        LOG_Q("this replica exits, the others continue; remove the cause and start it again"));
    log_stop();
    _exit(REPLICA_EXIT_BROKEN);
}

enum err replica_write_number(struct replica *r, const char *name, uint64_t number)
{
    struct buf b;
    enum err e;

    buf_init(&b, sizeof number);
    buf_put_u64(&b, number);
    e = datadir_marker_write(r->datadir, name, b.data, b.len);
    buf_fini(&b);
    return e;
}

enum err replica_read_number(struct replica *r, const char *name, bool *ret_found,
                             uint64_t *ret_number)
{
    struct datadir_marker marker;
    struct cursor c;
    enum err e = datadir_marker_read(r->datadir, name, &marker);

    if (e != ERR_OK || !marker.found) {
        return e;
    }
    cursor_init(&c, marker.bytes, marker.len);
    *ret_found = true;
    *ret_number = cursor_u64(&c);
    return c.bad ? ERR_STORAGE : ERR_OK;
}

static enum err write_voter(void *data, uint64_t vote_floor)
{
    struct replica *r = data;
    enum err e = replica_write_number(r, REPLICA_MARKER_VOTER, vote_floor);

    if (e == ERR_OK) {
        e = datadir_marker_remove(r->datadir, MARKER_DOUBT);
    }
    if (e != ERR_OK) {
        log_event(LOG_ERROR, "marker_failed", "why=%s", LOG_Q(datadir_why(r->datadir)));
        return e;
    }
    log_event(LOG_INFO, "votes", "above_term=%" PRIu64, vote_floor);
    return ERR_OK;
}

enum err replica_write_loss(void *data, struct log_end loss)
{
    struct replica *r = data;
    struct buf b;
    enum err e;

    buf_init(&b, LOG_END_BYTES);
    log_end_code(codec_writer(&b), &loss);
    e = datadir_marker_write(r->datadir, MARKER_LOSS, b.data, b.len);
    buf_fini(&b);
    return e;
}

static enum err read_loss(struct replica *r, struct log_end *ret_loss)
{
    struct datadir_marker marker;
    struct cursor c;
    const enum err e = datadir_marker_read(r->datadir, MARKER_LOSS, &marker);

    if (e != ERR_OK || !marker.found) {
        return e;
    }
    if (marker.len != LOG_END_BYTES) {
        return ERR_STORAGE;
    }
    cursor_init(&c, marker.bytes, marker.len);
    log_end_code(codec_reader(&c), ret_loss);
    return ERR_OK;
}

static enum err net_send(void *impl, uint64_t to, const struct frame *f)
{
    struct replica *r = impl;

    if (r->peers == NULL) {
        return ERR_AGAIN; /* the replica is starting or closing */
    }
    return peers_send(r->peers, to, f);
}

static size_t net_queued(void *impl, uint64_t to)
{
    struct replica *r = impl;

    if (r->peers == NULL) {
        return 0;
    }
    return peers_queued(r->peers, to);
}

/* --- Starting -------------------------------------------------------------------------------- */

static void random_bytes(void *to, size_t n)
{
    const ssize_t got = getrandom(to, n, 0);

    CHECK(got == (ssize_t)n);
}

static struct consensus_config consensus_config(const struct config *config)
{
    struct consensus_config k = {
        .id = config->id,
        .election_timeout_ms = config->election_timeout_ms,
        .heartbeat_ms = config->heartbeat_ms,
        .snapshot_threshold = config->snapshot_threshold,
        .snapshot_trailing = config->snapshot_trailing,
        .log_bytes_max = (uint64_t)config->snapshot_log_mib << 20,
        .names_bytes_max = (uint64_t)config->names_max_mib << 20,
        .values_bytes_max = (uint64_t)config->values_max_mib << 20,
        .require_leases = config->require_leases,
    };

    random_bytes(k.hash_key, sizeof k.hash_key);
    return k;
}

int replica_refuse(const struct replica *r, const char *step, enum err e, const char *why)
{
    log_event(LOG_ERROR, "start_failed", "step=%s why=%s detail=%s data_dir=%s", step,
              LOG_Q(err_text(e)), LOG_Q(why), LOG_Q(r->config->data_dir));
    return e == ERR_CONFIG ? REPLICA_EXIT_CONFIG : REPLICA_EXIT_BROKEN;
}

/* The registry of the newest snapshot, which is built while the storage reads the log. */
struct preview {
    const uint8_t *hash_key;
    struct registry *registry; /* owned, or NULL */
};

static void on_preview(void *data, const struct raft_buffer *snapshot)
{
    struct preview *p = data;

    p->registry = fsm_prepare(p->hash_key, snapshot);
}

/* Sets r->storage. `preview` may be NULL. */
static enum err open_storage(struct replica *r, const char *path, struct preview *preview,
                             char *errmsg, size_t errmsg_len)
{
    struct storage_config config = {
        .path = path,
        .replica_id = r->config->id,
        .low_space_bytes = (uint64_t)r->config->disk_low_mib << 20,
        .trailing = r->config->snapshot_trailing,
    };

    if (preview != NULL) {
        config.preview = on_preview;
        config.data = preview;
    }
    config_cluster_id(r->config, config.cluster_id);
    return storage_open(&r->loop, &config, errmsg, errmsg_len, &r->storage);
}

/* Calls `change` on the open storage. In that call, k->data points to the replica. */
static enum err change_log(struct replica *r, replica_change_fn change, char *errmsg,
                           size_t errmsg_len)
{
    struct consensus_config config = consensus_config(r->config);
    struct net net = {.impl = r, .send = net_send, .queued = net_queued}; /* not connected */
    struct consensus_env env = {.disk = storage_raft_io(r->storage),
                                .net = &net,
                                .fatal = fatal,
                                .wall_ms = wall_ms,
                                .data = r};
    struct consensus *k = mem_zalloc(1, sizeof *k);
    enum err e = consensus_init(k, &config, &env, errmsg, errmsg_len);

    if (e == ERR_OK) {
        e = change(k, errmsg, errmsg_len);
        consensus_close(k, NULL);
        uv_run(&r->loop, UV_RUN_DEFAULT);
        consensus_fini(k);
    }
    free(k);
    return e;
}

enum err replica_change_log(struct replica *r, const char *path, replica_change_fn change,
                            char *errmsg, size_t errmsg_len)
{
    enum err e = open_storage(r, path, NULL, errmsg, errmsg_len);

    if (e != ERR_OK) {
        return e;
    }
    if (change != NULL) {
        e = change_log(r, change, errmsg, errmsg_len);
    }
    storage_close(r->storage);
    r->storage = NULL;
    uv_run(&r->loop, UV_RUN_DEFAULT);
    return e;
}

/* Copies the ids of the configured contacts, and returns their number. */
static unsigned get_contacts(const struct config *config, uint64_t ret_ids[CONFIG_MEMBERS_MAX])
{
    const struct config_members *contacts = config_contacts(config);

    for (unsigned i = 0; i < contacts->count; i++) {
        ret_ids[i] = contacts->at[i].id;
    }
    return contacts->count;
}

/* Writes the first configuration, in which all configured members vote. */
static enum err bootstrap(struct consensus *k, char *errmsg, size_t errmsg_len)
{
    const struct replica *r = k->data;
    uint64_t ids[CONFIG_MEMBERS_MAX];

    return consensus_bootstrap(k, ids, get_contacts(r->config, ids), errmsg, errmsg_len);
}

enum err replica_read_cluster_id(struct replica *r)
{
    struct datadir_marker marker;
    enum err e = datadir_marker_read(r->datadir, REPLICA_MARKER_GENERATION, &marker);

    if (e == ERR_OK && marker.found) {
        if (marker.len != sizeof r->cluster_id) {
            return ERR_STORAGE;
        }
        memcpy(r->cluster_id, marker.bytes, sizeof r->cluster_id);
    }
    return e;
}

enum err replica_open_datadir(struct replica *r, char *errmsg, size_t errmsg_len)
{
    struct datadir_identity identity = {.replica_id = r->config->id};

    config_cluster_id(r->config, identity.cluster_id);
    memcpy(r->cluster_id, identity.cluster_id, sizeof r->cluster_id);
    return datadir_open(r->config->data_dir, &identity, errmsg, errmsg_len, &r->datadir);
}

static int open_datadir(struct replica *r)
{
    char why[STORAGE_WHY_MAX] = ""; /* has the same size as DATADIR_WHY_MAX */
    enum err e = replica_open_datadir(r, why, sizeof why);
    uint64_t member = 0;
    int rc;

    if (e != ERR_OK) {
        return replica_refuse(r, "data_directory", e, why);
    }
    replica_issue_first(r);
    if (!datadir_is_fresh(r->datadir)) {
        e = replica_read_cluster_id(r);
        if (e != ERR_OK) {
            return replica_refuse(r, "data_directory", e, datadir_why(r->datadir));
        }
        if (replica_copy_is_unfinished(r)) {
            return replica_refuse(r, "data_directory", ERR_CONFIG,
                                  "callsignd recover was interrupted: run it again");
        }
        return replica_check_second(r);
    }
    if (r->config->cluster_id[0] != '\0' && r->config->join.count == 0) {
        return replica_refuse(r, "bootstrap", ERR_CONFIG,
                              "the data directory is empty, and --cluster-id names a cluster that "
                              "exists: name its members with --join");
    }
    if (r->config->confirm_bootstrap && r->config->join.count == 0 &&
        r->config->members.count == 1) {
        return replica_refuse(r, "bootstrap", ERR_CONFIG,
                              "--confirm-bootstrap needs at least two replicas in "
                              "--initial-cluster");
    }
    rc = replica_listen_first(r, &member);
    if (rc != REPLICA_EXIT_OK) {
        return rc;
    }
    /* A replica that joins starts with an empty log and gets all entries from the others. */
    e = replica_change_log(r, datadir_bootstrap_path(r->datadir),
                           r->config->join.count > 0 ? NULL : bootstrap, why, sizeof why);
    if (e != ERR_OK) {
        return replica_refuse(r, "bootstrap", e, why);
    }
    e = datadir_bootstrap_commit(r->datadir);
    if (e != ERR_OK) {
        return replica_refuse(r, "bootstrap", e, datadir_why(r->datadir));
    }
    if (r->config->join.count > 0) {
        log_event(LOG_INFO, "joining", "named=%u", r->config->join.count);
    } else {
        replica_founded(r, member);
    }
    return REPLICA_EXIT_OK;
}

static enum err read_markers(struct replica *r, struct core_config *config)
{
    enum err e = replica_read_number(r, REPLICA_MARKER_VOTER, &config->voter, &config->vote_floor);

    if (e == ERR_OK) {
        e = replica_read_note(r, &config->note);
    }
    if (e == ERR_OK) {
        e = read_loss(r, &config->doubt.loss);
    }
    if (e == ERR_OK) {
        e = replica_read_number(r, MARKER_DOUBT, &config->doubt.in_doubt,
                                &config->doubt.vote_floor);
    }
    if (e == ERR_OK && config->voter && config->doubt.in_doubt) {
        /* The process ended between the two steps of write_voter. */
        e = datadir_marker_remove(r->datadir, MARKER_DOUBT);
        config->doubt.in_doubt = false;
    }
    return e;
}

/* Writes MARKER_DOUBT and then removes REPLICA_MARKER_VOTER. The order matters, because a replica
 * with neither marker would count as new. */
static enum err note_doubt(struct replica *r, struct core_config *config)
{
    enum err e;

    if (!config->voter) {
        return ERR_OK; /* a new replica, or already in doubt */
    }
    e = replica_write_number(r, MARKER_DOUBT, config->vote_floor);
    if (e == ERR_OK) {
        e = datadir_marker_remove(r->datadir, REPLICA_MARKER_VOTER);
    }
    config->voter = false;
    config->doubt.in_doubt = true;
    config->doubt.vote_floor = config->vote_floor;
    return e;
}

/* Number of other members and voters. */
struct others {
    unsigned members, voters;
};

static void count_others(const struct replica *r, const struct raft_configuration *conf,
                         struct others *ret)
{
    for (unsigned i = 0; i < conf->n; i++) {
        if (conf->servers[i].id == r->config->id) {
            continue;
        }
        ret->members++;
        if (conf->servers[i].role == RAFT_VOTER) {
            ret->voters++;
        }
    }
}

/* Counts the other members by the newest configuration in the log or snapshot. The flags count only
 * if there is none, as they name initial members or contacts. */
static enum err find_others(const struct replica *r, struct others *ret)
{
    const struct raft_entry *change = storage_last_change(r->storage);
    const struct raft_configuration *snapshot = storage_snapshot_configuration(r->storage);
    struct raft_configuration conf;
    enum err e = ERR_OK;

    *ret = (struct others){.members = 0};
    if (change != NULL) {
        e = wire_get_configuration(change->buf.base, change->buf.len, &conf);
        if (e == ERR_OK) {
            count_others(r, &conf, ret);
            raft_configuration_close(&conf);
        }
    } else if (snapshot != NULL) {
        count_others(r, snapshot, ret);
    } else if (r->config->join.count > 0) {
        ret->members = ret->voters = r->config->join.count;
    } else {
        ret->members = ret->voters = r->config->members.count - 1;
    }
    return e;
}

/* Refuses to start the only voter if its log is damaged. It has no other voter to catch up with,
 * and would lead immediately, before it could ask the standbys for their entries. */
static int refuse_alone(const struct replica *r, const struct others *others)
{
    if (others->members > 0) {
        return replica_refuse(
            r, "log", ERR_STORAGE,
            "the end of the log is damaged and may have had acknowledged writes, and no other "
            "member votes: restore a copy of the directory, or continue with the member that has "
            "the longest log; see docs/operations/recovery.md, \"A lost majority\"");
    }
    return replica_refuse(r, "log", ERR_STORAGE,
                          "the end of the log is damaged and may have had acknowledged writes, "
                          "and no other replica has them: restore a copy of the directory, or "
                          "start once with --accept-data-loss to continue without them");
}

/* The end of the log is damaged, or was at an earlier start, and may have had acknowledged writes.
 * The replica must not vote before it has caught up. */
static int give_up_vote(struct replica *r, struct core_config *config)
{
    struct others others;

    if (find_others(r, &others) != ERR_OK) {
        return replica_refuse(r, "log", ERR_STORAGE,
                              "the newest configuration in the log cannot be read");
    }
    if (others.voters == 0 && (others.members > 0 || !r->config->accept_data_loss)) {
        return refuse_alone(r, &others);
    }
    if (note_doubt(r, config) != ERR_OK) {
        return replica_refuse(r, "data_directory", ERR_STORAGE, datadir_why(r->datadir));
    }
    log_event(LOG_WARN, "log_in_doubt", "data_dir=%s action=%s", LOG_Q(r->config->data_dir),
              LOG_Q("none: this replica votes again when it has caught up with the others"));
    return REPLICA_EXIT_OK;
}

static int open_log(struct replica *r, struct core_config *config, struct preview *preview)
{
    char why[STORAGE_WHY_MAX] = "";
    enum err e = read_markers(r, config);

    if (e != ERR_OK) {
        return replica_refuse(r, "data_directory", e, datadir_why(r->datadir));
    }
    e = open_storage(r, datadir_log_path(r->datadir), preview, why, sizeof why);
    if (e != ERR_OK) {
        return replica_refuse(r, "log", e, why);
    }
    config->doubt.accepts = r->config->accept_data_loss;
    if (storage_suspect(r->storage) || config->doubt.in_doubt) {
        return give_up_vote(r, config);
    }
    return REPLICA_EXIT_OK;
}

static int open_core(struct replica *r, struct core_config *config, struct core_env *env)
{
    struct preview preview = {.hash_key = config->consensus.hash_key};
    char why[DATADIR_WHY_MAX] = "";
    const int rc = open_log(r, config, &preview);
    enum err e;

    if (rc != REPLICA_EXIT_OK) {
        registry_free(preview.registry);
        return rc;
    }
    if (!config->voter) {
        /* Reserve space now, because the disk may be full when this replica becomes a voter. */
        datadir_marker_reserve(r->datadir, REPLICA_MARKER_VOTER);
        datadir_reserve_cluster(r->datadir);
    }
    replica_reserve_note(r);
    env->disk = storage_raft_io(r->storage);
    e = core_init(&r->core, config, env, why, sizeof why);
    if (e != ERR_OK) {
        registry_free(preview.registry);
        return replica_refuse(r, "log", e, why);
    }
    fsm_give_prepared(&r->core.consensus.fsm, preview.registry); /* for core_start() */
    r->core_open = true;
    return REPLICA_EXIT_OK;
}

static enum err read_used_revision(struct replica *r)
{
    bool found = false;

    return replica_read_number(r, REPLICA_MARKER_USED, &found, &r->core.preamble.used_revision);
}

/* The only voter of a cluster applies its log in core_start(), before the audit log is open. */
static void hold_history_for_audit(struct replica *r)
{
    struct history *history = r->core.consensus.fsm.history;
    struct history_cursor cursor;

    if (r->config->audit_log[0] != '\0' && history_seek(history, 0, &cursor)) {
        history_park(history, &cursor);
    }
}

/* libraft applies all committed entries in one iteration, however long the log is. A restart would
 * only begin that work again, so the watchdog and /livez must see that the core is alive. */
static void show_progress(void *data)
{
    struct replica *r = data;
    const uint64_t now_ms = clock_awake_ms();

    if (r->state != STARTING) {
        service_beat(r->service, now_ms);
        notify_beat(&r->notify, now_ms);
    }
}

int replica_start_core(struct replica *r)
{
    struct core_env env = {
        .net = &r->net,
        .now_ms = loop_ms,
        .wall_ms = wall_ms,
        .time_ms = time_ms,
        .clock_us = clock_us,
        .fatal = fatal,
        .write_voter = write_voter,
        .store_identity = replica_store_identity,
        .write_note = replica_write_note,
        .write_loss = replica_write_loss,
        .answer = replica_answer,
        .runtime_list = replica_publish_runtime_list,
        .progress = show_progress,
        .places = replica_places,
        .data = r,
    };
    struct core_config config = {
        .consensus = consensus_config(r->config),
        .needs_confirmation = r->config->confirm_bootstrap,
        .doubt.id = r->config->id,
        .request_timeout_ms = r->config->request_timeout_ms,
    };
    uint64_t ids[CONFIG_MEMBERS_MAX];
    char host[HOLDER_HOST_MAX + 1];
    char why[DATADIR_WHY_MAX] = "";
    enum err e;
    /* Read the vault first, so that a managed replica that lost its data leaves the directory
     * empty. */
    int rc = replica_read_vault(r);

    if (rc != REPLICA_EXIT_OK) {
        return rc;
    }
    rc = open_datadir(r);
    if (rc != REPLICA_EXIT_OK) {
        return rc;
    }
    random_bytes(&config.life, sizeof config.life);
    random_bytes(config.identity, sizeof config.identity);
    holder_host_find_for_replica(host, sizeof host);
    config.host = (struct singleton_text){host, strlen(host)};
    config.members = ids;
    config.members_count = get_contacts(r->config, ids);
    config.joining = r->config->join.count > 0;
    r->net = (struct net){.impl = r, .send = net_send, .queued = net_queued};
    rc = open_core(r, &config, &env);
    if (rc != REPLICA_EXIT_OK) {
        return rc;
    }
    e = read_used_revision(r);
    if (e != ERR_OK) {
        return replica_refuse(r, "data_directory", e, datadir_why(r->datadir));
    }
    hold_history_for_audit(r);
    e = core_start(&r->core, &config, why, sizeof why);
    if (e != ERR_OK) {
        return replica_refuse(r, "log", e, why);
    }
    r->started_ms = uv_now(&r->loop);
    return REPLICA_EXIT_OK;
}

int replica_open_links(struct replica *r, const struct peers_events *events,
                       struct peers **ret_peers)
{
    char own_address[ADDRESS_TEXT_MAX];
    struct peers_config config = {
        .id = r->config->id,
        .listen_address = r->config->peer,
        .http_address = config_http_address(r->config),
        .peer_address = own_address,
        .fixed_addresses = r->config->fixed_peers,
        .keeps_links = r->config->managed,
        .events = *events,
    };
    char why[512] = "";
    enum err e = replica_load_tls(r->config, why, sizeof why, &config.tls);

    if (e != ERR_OK) {
        return replica_refuse(r, "peer_certificate", e, why);
    }
    config_peer_address(r->config, own_address);
    r->peer_cert_not_after = 0;
    if (config.tls != NULL) {
        r->peer_cert_not_after = peertls_not_after(config.tls);
    }
    if (config.tls != NULL && peertls_is_early(config.tls)) {
        log_event(LOG_WARN, "clock_behind", "certificate=%s action=%s", LOG_Q(r->config->peer_cert),
                  LOG_Q("set the clock: the certificate is not valid yet at the time of this "
                        "machine; this replica connects to the others once it is"));
    }
    memcpy(config.cluster_id, r->cluster_id, sizeof config.cluster_id);
    e = peers_start(&r->loop, &config, why, sizeof why, ret_peers);
    peertls_release(config.tls); /* the links have their own reference */
    if (e != ERR_OK) {
        return replica_refuse(r, "peer_port", e, why);
    }
    return REPLICA_EXIT_OK;
}

int replica_start_peers(struct replica *r, const struct peers_events *events)
{
    int rc = replica_open_links(r, events, &r->peers);

    datadir_read_hosts(r->datadir, r->hosts);
    replica_sync_identity(r); /* before the first connection is accepted */
    return rc;
}
