/*
 * callsignd recover: after the loss of a majority, makes the surviving replica the only member of
 * its cluster, which gets a new id.
 *
 * The new id is written first. With it, the replicas of the old cluster refuse this one, whatever
 * happens next. So after an interruption, the same command can simply be repeated. The loss is
 * stored before the configuration, so the replica never leads without raising the revision.
 *
 * A true recovery keeps the identity, by which clients know their cluster. A separate cluster from
 * a copy gets its own (replica_copy.h).
 */
#include <inttypes.h>
#include <stdlib.h>
#include <sys/random.h>
#include <unistd.h>

#include "base/check.h"
#include "base/hex.h"
#include "base/mem.h"
#include "daemon/keystore.h"
#include "daemon/replica_copy.h"
#include "daemon/replica_internal.h"

enum recover_kind {
    RECOVER_UNDECIDED,
    RECOVER_SAME_CLUSTER,
    RECOVER_SEPARATE,
    RECOVER_FOUND_ORIGINAL, /* separate, although the operator did not say so */
};

struct recover_job {
    struct replica replica;
    const struct replica_recovery *how;
    enum recover_kind kind;
};

static enum err bootstrap_alone(struct consensus *k, char *errmsg, size_t errmsg_len)
{
    return consensus_bootstrap(k, &k->config.id, 1, errmsg, errmsg_len);
}

static enum err create_log(struct replica *r, uint64_t used_revision, char *errmsg,
                           size_t errmsg_len)
{
    const char *path = datadir_bootstrap_path(r->datadir);
    enum err e = replica_change_log(r, path, bootstrap_alone, errmsg, errmsg_len);

    if (e != ERR_OK) {
        return e;
    }
    e = datadir_bootstrap_commit(r->datadir);
    if (e == ERR_OK) {
        e = replica_write_number(r, REPLICA_MARKER_USED, used_revision);
    }
    if (e != ERR_OK) {
        (void)snprintf(errmsg, errmsg_len, "%s", datadir_why(r->datadir));
    }
    return e;
}

static enum recover_kind decide_kind(struct replica *r, enum recover_kind wanted)
{
    if (replica_copy_is_unfinished(r)) {
        return RECOVER_SEPARATE;
    }
    if (wanted != RECOVER_UNDECIDED) {
        return wanted;
    }
    /* A damaged id does not prevent the recovery, which replaces it. */
    if (replica_read_cluster_id(r) == ERR_OK && replica_copy_has_live_original(r)) {
        return RECOVER_FOUND_ORIGINAL;
    }
    return RECOVER_SAME_CLUSTER;
}

static enum err write_cluster_id(struct replica *r, const char *id)
{
    const bool is_valid = hex_parse(id, sizeof r->cluster_id, r->cluster_id);

    CHECK(is_valid);
    return datadir_marker_write(r->datadir, REPLICA_MARKER_GENERATION, r->cluster_id,
                                sizeof r->cluster_id);
}

/* Writes the new cluster id, and makes this replica the only member. The log is already open, so
 * nothing is written if it is damaged. */
static enum err recover_log(struct consensus *k, char *errmsg, size_t errmsg_len)
{
    struct replica *r = k->data;
    struct recover_job *job = LIST_ENTRY(r, struct recover_job, replica);
    enum err e = ERR_OK;

    if (storage_last_change(r->storage) == NULL &&
        storage_snapshot_configuration(r->storage) == NULL) {
        (void)snprintf(errmsg, errmsg_len,
                       "there is no log to recover: this replica has received nothing since it "
                       "joined; use another survivor, or a backup");
        return ERR_CONFIG;
    }
    job->kind = decide_kind(r, job->kind);
    if (job->kind != RECOVER_SAME_CLUSTER) {
        e = replica_copy_begin(r);
    }
    if (e == ERR_OK) {
        e = write_cluster_id(r, job->how->cluster_id);
    }
    if (e == ERR_OK) {
        e = replica_write_loss(r, storage_log_end(r->storage));
    }
    if (e == ERR_OK) {
        /* This replica votes from now on, as no replica is left that could remember an earlier
         * vote. */
        e = replica_write_number(r, REPLICA_MARKER_VOTER, 0);
    }
    if (e == ERR_OK) {
        e = datadir_marker_remove(r->datadir, REPLICA_MARKER_SECOND);
    }
    if (e != ERR_OK) {
        (void)snprintf(errmsg, errmsg_len, "%s", datadir_why(r->datadir));
        return ERR_STORAGE;
    }
    return consensus_recover(k, errmsg, errmsg_len);
}

static int recover_datadir(struct recover_job *job)
{
    const struct replica_recovery *how = job->how;
    struct replica *r = &job->replica;
    char why[STORAGE_WHY_MAX] = "";
    enum err e;

    if (access(r->config->data_dir, F_OK) != 0) {
        return replica_refuse(r, "data_directory", ERR_CONFIG, "there is none");
    }
    e = replica_open_datadir(r, why, sizeof why);
    if (e == ERR_OK && how->bootstraps && datadir_is_fresh(r->datadir)) {
        e = create_log(r, how->used_revision, why, sizeof why);
    }
    if (e != ERR_OK) {
        return replica_refuse(r, "data_directory", e, why);
    }
    if (datadir_is_fresh(r->datadir)) {
        return replica_refuse(r, "data_directory", ERR_CONFIG, "there is no log to recover");
    }
    e = replica_change_log(r, datadir_log_path(r->datadir), recover_log, why, sizeof why);
    if (e == ERR_OK && job->kind != RECOVER_SAME_CLUSTER) {
        e = replica_copy_finish(r, why, sizeof why);
    }
    if (e != ERR_OK) {
        return replica_refuse(r, "log", e, why);
    }
    return REPLICA_EXIT_OK;
}

static void print_kind(enum recover_kind kind, FILE *out)
{
    if (kind == RECOVER_SAME_CLUSTER) {
        fprintf(out, "this is a recovery: the cluster keeps its identity, and so its clients\n"
                     "the replicas of the old cluster must not serve clients any more\n"
                     "if this is a copy and the original continues, run the command again with "
                     "--separate\n");
        return;
    }
    if (kind == RECOVER_FOUND_ORIGINAL) {
        fprintf(out, "a majority of the original cluster still responds, so --separate applies\n");
    }
    fprintf(out, "this is a separate cluster with a new identity: clients do not take it for the "
                 "original\n");
}

static void print_next_steps(const struct config *config, FILE *out)
{
    char peer[ADDRESS_TEXT_MAX];

    if (!config->managed) {
        fprintf(out, "start it with its previous options, then add other replicas with empty data "
                     "directories\n");
        return;
    }
    fprintf(out,
            "start it with its previous options, then add hosts with empty data directories by\n"
            "`callsign member invite`\n"
            "clients keep their tokens, and the CA is in %s/" KEYSTORE_TRUSTED "\n"
            "without an admin token, make one before the start:\n"
            "    callsignd token new %s rescue admin\n",
            config->data_dir, config->token_file);
    config_peer_address(config, peer);
    if (peer[0] == '\0') {
        fprintf(out, "it listens on all interfaces: set advertise-peer, or no host can join it\n");
    }
}

/* Replaces *kind by the kind that was carried out. */
static int run_recovery(const struct config *config, const struct replica_recovery *how,
                        enum recover_kind *kind)
{
    struct recover_job *job = mem_zalloc(1, sizeof *job);
    struct replica *r = &job->replica;
    int rc;
    int rv;

    job->how = how;
    job->kind = *kind;
    r->config = config;
    rv = uv_loop_init(&r->loop);
    CHECK(rv == 0);
    rc = recover_datadir(job);
    datadir_close(r->datadir);
    rv = uv_loop_close(&r->loop);
    CHECK(rv == 0);
    *kind = job->kind;
    free(job);
    return rc;
}

int replica_recover_as(const struct config *config, const struct replica_recovery *how)
{
    enum recover_kind kind = RECOVER_SAME_CLUSTER;

    return run_recovery(config, how, &kind);
}

int replica_recover(const struct config *config, bool is_separate, FILE *out)
{
    enum recover_kind kind = is_separate ? RECOVER_SEPARATE : RECOVER_UNDECIDED;
    uint8_t bytes[DATADIR_CLUSTER_ID_BYTES];
    char id[2 * sizeof bytes + 1];
    const ssize_t got = getrandom(bytes, sizeof bytes, 0);
    int rc;

    CHECK(got == sizeof bytes);
    hex_format(bytes, sizeof bytes, id);
    rc = run_recovery(config, &(struct replica_recovery){.cluster_id = id}, &kind);
    if (rc == REPLICA_EXIT_OK) {
        fprintf(out, "replica %" PRIu64 " is the only member of its cluster now, whose id is %s\n",
                config->id, id);
        print_kind(kind, out);
        print_next_steps(config, out);
    }
    return rc;
}
