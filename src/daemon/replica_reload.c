/*
 * Reads the certificates for the links: at the start, for --check-config, on SIGHUP, and when their
 * files change. A reload happens in libuv's thread pool, as the core must not wait for a disk; then
 * the core's thread starts to use them. The front reads its own files on its own threads.
 */
#include <errno.h>
#include <libgen.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/check.h"
#include "base/log.h"
#include "base/mem.h"
#include "daemon/replica_internal.h"
#include "peer/peer_tls.h"

static struct peertls_files files_of(const struct config *c)
{
    return (struct peertls_files){
        .cert = c->peer_cert,
        .key = c->peer_key[0] == '\0' ? NULL : c->peer_key,
        .ca = c->peer_ca,
        .cluster_name = c->cluster_name,
        .id = c->id,
        .ignores_dates = c->managed,
    };
}

enum err replica_load_tls(const struct config *config, char *errmsg, size_t errmsg_len,
                          struct peertls **ret_tls)
{
    struct peertls_files files = files_of(config);

    if (config->peer_cert[0] == '\0') {
        *ret_tls = NULL;
        return ERR_OK;
    }
    return peertls_load(&files, errmsg, errmsg_len, ret_tls);
}

/* Checks that the parent of the data directory exists, because a replica does not create it. */
static enum err check_parent(const struct config *config, char *errmsg, size_t errmsg_len)
{
    char *path = mem_string(config->data_dir);
    const char *parent = dirname(path); /* changes `path` */
    enum err err = ERR_OK;

    if (access(parent, F_OK) != 0 && errno == ENOENT) {
        (void)snprintf(errmsg, errmsg_len, "cannot create the data directory %s: %s: %s",
                       config->data_dir, parent, strerror(ENOENT));
        err = ERR_CONFIG;
    }
    free(path);
    return err;
}

enum err replica_check(const struct config *config, char *errmsg, size_t errmsg_len)
{
    struct datadir_identity identity = {.replica_id = config->id};
    struct peertls *tls = NULL;
    enum err err = ERR_OK;
    bool found;

    /* A managed replica gets a new certificate when it starts. */
    if (!config->managed) {
        err = replica_load_tls(config, errmsg, errmsg_len, &tls);
    }
    if (err != ERR_OK) {
        return err;
    }
    peertls_release(tls);
    config_cluster_id(config, identity.cluster_id);
    err = datadir_check(config->data_dir, &identity, &found, errmsg, errmsg_len);
    if (err != ERR_OK || found) {
        return err;
    }
    return check_parent(config, errmsg, errmsg_len);
}

/* Runs in the thread pool. Until it is done, no other thread uses r->reload. */
static void load(uv_work_t *work)
{
    struct replica *r = work->data;

    r->reload.tls = NULL;
    if (r->reload.is_automatic && !filewatch_is_settled(&r->reload.files)) {
        r->reload.err = ERR_AGAIN;
        return;
    }
    filewatch_begin(&r->reload.files);
    r->reload.err =
        replica_load_tls(r->config, r->reload.why, sizeof r->reload.why, &r->reload.tls);
    if (r->reload.err == ERR_OK && peertls_is_early(r->reload.tls)) {
        (void)snprintf(r->reload.why, sizeof r->reload.why, "%s: the certificate is not valid yet",
                       r->config->peer_cert);
        r->reload.err = ERR_CONFIG;
    }
}

static void use_loaded(struct replica *r)
{
    r->peer_reload_failed = r->reload.err != ERR_OK;
    filewatch_end(&r->reload.files, r->reload.err == ERR_OK);
    if (r->reload.is_automatic && r->reload.files.failures > 1) {
        return; /* a failed retry is not logged */
    }
    if (r->reload.err != ERR_OK) {
        log_event(LOG_ERROR, "peer_reload_failed", "why=%s action=%s", LOG_Q(r->reload.why),
                  LOG_Q("correct the file; until then the previous one is used"));
    } else if (r->peers != NULL) {
        r->peer_cert_not_after = peertls_not_after(r->reload.tls);
        peers_set_tls(r->peers, r->reload.tls);
        r->vault.loaded_step = r->reload.ca_step;
        log_event(LOG_INFO, "peer_reloaded", "not_after=%s", log_utc(r->peer_cert_not_after));
    }
}

static void on_loaded(uv_work_t *work, int status)
{
    struct replica *r = work->data;

    (void)status;
    r->reload.running = false;
    if (r->reload.err != ERR_AGAIN) {
        use_loaded(r);
    }
    peertls_release(r->reload.tls);
    if (r->reload.again) {
        replica_reload(r);
    }
}

static void queue_load(struct replica *r, bool is_automatic)
{
    int rv;

    r->reload.running = true;
    r->reload.is_automatic = is_automatic;
    r->reload.ca_step = r->vault.issued_step;
    r->reload.work.data = r;
    rv = uv_queue_work(&r->loop, &r->reload.work, load, on_loaded);
    CHECK(rv == 0);
}

void replica_reload(struct replica *r)
{
    if (r->state != RUNNING) {
        return;
    }
    r->reload.again = r->reload.running;
    if (r->reload.running) {
        return; /* the running load may have read the old files */
    }
    r->front->reload(r->front->front);
    if (r->config->peer_cert[0] != '\0') {
        queue_load(r, false);
    }
}

void replica_watch_files(struct replica *r)
{
    const struct peertls_files files = files_of(r->config);
    const char *const paths[FILEWATCH_FILES_MAX] = {files.cert, files.key, files.ca};

    /* A managed replica writes these files itself, and then reloads them. */
    if (r->config->managed || files.cert[0] == '\0') {
        return;
    }
    r->reload.files.watch = filewatch_new(paths, FILEWATCH_POLL_MS);
    filewatch_begin(&r->reload.files);
    filewatch_end(&r->reload.files, true); /* otherwise the start fails */
}

void replica_reload_beat(struct replica *r)
{
    if (r->state == RUNNING && !r->reload.running && filewatch_is_due(&r->reload.files)) {
        queue_load(r, true);
    }
}
