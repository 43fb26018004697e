/*
 * callsignd recover: after the loss of a majority, makes the surviving replica the only member of
 * its cluster, which gets a new id.
 *
 * The new id is written first. With it, the replicas of the old cluster refuse this one, whatever
 * happens next. So after an interruption, the same command can simply be repeated. The loss is
 * stored before the configuration, so the replica never leads without raising the revision.
 */
#include <inttypes.h>
#include <stdlib.h>
#include <sys/random.h>
#include <unistd.h>

#include "base/check.h"
#include "base/hex.h"
#include "base/mem.h"
#include "daemon/keystore.h"
#include "daemon/replica_internal.h"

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

/* Writes the new cluster id, and makes this replica the only member. The log is already open, so
 * nothing is written if it is damaged. */
static enum err recover_log(struct consensus *k, char *errmsg, size_t errmsg_len)
{
    struct replica *r = k->data;
    enum err e;

    if (storage_last_change(r->storage) == NULL &&
        storage_snapshot_configuration(r->storage) == NULL) {
        (void)snprintf(errmsg, errmsg_len,
                       "there is no log to recover: this replica has received nothing since it "
                       "joined; use another survivor, or a backup");
        return ERR_CONFIG;
    }
    e = datadir_marker_write(r->datadir, REPLICA_MARKER_GENERATION, r->cluster_id,
                             sizeof r->cluster_id);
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

static int recover_datadir(struct replica *r, const struct replica_recovery *how)
{
    char why[STORAGE_WHY_MAX] = "";
    bool is_valid;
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
    is_valid = hex_parse(how->cluster_id, sizeof r->cluster_id, r->cluster_id);
    CHECK(is_valid);
    e = replica_change_log(r, datadir_log_path(r->datadir), recover_log, why, sizeof why);
    if (e != ERR_OK) {
        return replica_refuse(r, "log", e, why);
    }
    return REPLICA_EXIT_OK;
}

static void print_next_steps(const struct config *config, FILE *out)
{
    char peer[ADDRESS_TEXT_MAX];

    if (!config->managed) {
        fprintf(out, "start it with its previous options, then add other replicas with empty data "
                     "directories; the\nreplicas of the old cluster must not serve clients any "
                     "more\n");
        return;
    }
    fprintf(out,
            "start it with its previous options, then add hosts with empty data directories by\n"
            "`callsign member invite`; the replicas of the old cluster must not serve clients any "
            "more\n"
            "clients keep their tokens, and the CA is in %s/" KEYSTORE_TRUSTED "\n"
            "without an admin token, make one before the start:\n"
            "    callsignd token new %s rescue admin\n",
            config->data_dir, config->token_file);
    config_peer_address(config, peer);
    if (peer[0] == '\0') {
        fprintf(out, "it listens on all interfaces: set advertise-peer, or no host can join it\n");
    }
}

int replica_recover_as(const struct config *config, const struct replica_recovery *how)
{
    struct replica *r = mem_zalloc(1, sizeof *r);
    int rc;
    int rv;

    r->config = config;
    rv = uv_loop_init(&r->loop);
    CHECK(rv == 0);
    rc = recover_datadir(r, how);
    datadir_close(r->datadir);
    rv = uv_loop_close(&r->loop);
    CHECK(rv == 0);
    free(r);
    return rc;
}

int replica_recover(const struct config *config, FILE *out)
{
    uint8_t bytes[DATADIR_CLUSTER_ID_BYTES];
    char id[2 * sizeof bytes + 1];
    const ssize_t got = getrandom(bytes, sizeof bytes, 0);
    int rc;

    CHECK(got == sizeof bytes);
    hex_format(bytes, sizeof bytes, id);
    rc = replica_recover_as(config, &(struct replica_recovery){.cluster_id = id});
    if (rc == REPLICA_EXIT_OK) {
        fprintf(out, "replica %" PRIu64 " is the only member of its cluster now, whose id is %s\n",
                config->id, id);
        print_next_steps(config, out);
    }
    return rc;
}
