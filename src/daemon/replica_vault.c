/*
 * Follows the vault (raft_fsm/vault.h): gives it to the HTTP threads, keeps its file (keystore.h),
 * and renews the certificate of a managed replica.
 *
 * After a start the registry is that of an old snapshot, in which a revoked token may still be
 * valid. So the file is used until the replica has caught up. The HTTP threads get it with
 * version 0, which tells them that it is not a basis for changes.
 *
 * Files are written in libuv's thread pool. A full disk delays them, but not a revocation.
 */
#include <inttypes.h>
#include <sys/param.h>
#include <time.h>

#include "base/check.h"
#include "base/log.h"
#include "daemon/replica_internal.h"
#include "raft_fsm/registry/registry.h"

enum { AGAIN_MS = 1000, COMPLAIN_MS = 60000, SET_BACK_S = 5 };

static void log_failure(struct replica *r, const char *why)
{
    if (log_due(&r->vault.logged_ms, uv_now(&r->loop), COMPLAIN_MS)) {
        log_event(LOG_ERROR, "keystore_failed", "why=%s action=%s", LOG_Q(why),
                  LOG_Q("remove the cause; the replica keeps trying"));
    }
}

/* --- Starting ---------------------------------------------------------------------- */

int replica_read_vault(struct replica *r)
{
    struct replica_vault *v = &r->vault;
    char why[KEYSTORE_WHY_MAX] = "";
    const enum err err = keystore_read(r->config->data_dir, &v->known, why);

    if (!r->config->managed) {
        if (err != ERR_OK) {
            log_failure(r, why); /* not fatal, because the Raft log also has the tokens */
        }
        return REPLICA_EXIT_OK;
    }
    if (err != ERR_OK) {
        return replica_refuse(r, "data_directory", ERR_CONFIG, why);
    }
    if (!ca_find(&v->known, &v->ca)) {
        return replica_refuse(r, "data_directory", ERR_CONFIG,
                              "the replica is managed, but has no CA: if its data is lost, run "
                              "callsign member invite --replace ID, and callsignd join here");
    }
    return REPLICA_EXIT_OK;
}

/* Issues a new certificate, because the previous one may have expired while the replica was off. If
 * that fails, the replica starts with the previous one. */
void replica_issue_first(struct replica *r)
{
    struct replica_vault *v = &r->vault;
    char why[KEYSTORE_WHY_MAX] = "";

    if (!r->config->managed) {
        return;
    }
    v->issued_s = time(NULL);
    if (keystore_install(r->config, &v->ca, v->issued_s, why) == ERR_OK) {
        v->issued_step = v->loaded_step = v->ca.step;
    } else {
        log_failure(r, why);
    }
}

void replica_start_vault(struct replica *r)
{
    r->vault.known.version = 0;
    service_set_vault(r->service, &r->vault.known);
}

void replica_free_vault(struct replica *r)
{
    char why[KEYSTORE_WHY_MAX] = "";

    if (r->vault.is_unsaved &&
        keystore_write(r->config->data_dir, &r->vault.known, why) != ERR_OK) {
        log_failure(r, why);
    }
    vault_fini(&r->vault.known);
    ca_fini(&r->vault.ca);
}

/* --- Following ----------------------------------------------------------------------- */

void replica_sync_vault(struct replica *r)
{
    const struct vault *now = registry_vault(r->core.consensus.fsm.registry);
    struct replica_vault *v = &r->vault;

    if (!r->core.was_caught_up || (v->is_replicated && now->digest == v->known.digest)) {
        return;
    }
    if (r->config->managed) {
        struct ca ca;

        if (!ca_find(now, &ca)) {
            return; /* replica_duties.c has not stored the CA yet */
        }
        v->ca = ca;
        ca_fini(&ca);
    }
    v->is_unsaved = v->is_unsaved || now->digest != v->known.digest;
    v->is_replicated = true;
    vault_copy(&v->known, now);
    service_set_vault(r->service, now);
    replica_vault_beat(r);
}

/* Runs in the thread pool. Until it is done, no other thread uses the job. */
static void write_files(uv_work_t *work)
{
    struct replica *r = work->data;
    struct replica_vault *v = &r->vault;

    v->job.saved = v->job.issued = ERR_OK;
    if (v->job.vault.version != 0) {
        v->job.saved = keystore_write(r->config->data_dir, &v->job.vault, v->job.why);
    }
    if (v->job.ca.step != 0) {
        v->job.issued = keystore_install(r->config, &v->job.ca, v->job.now_s, v->job.why);
    }
}

static void use_certificate(struct replica *r)
{
    struct replica_vault *v = &r->vault;
    const struct ca *ca = &v->job.ca;

    if (ca->step == v->issued_step || v->issued_step == 0) {
        log_event(LOG_INFO, "certificate_renewed", "ca_step=%" PRIu64, ca->step);
    } else if (ca->phase == CA_TRUSTING) {
        log_event(LOG_INFO, "ca_trusted", "ca_step=%" PRIu64, ca->step);
    } else if (ca->phase == CA_SWITCHING) {
        log_event(LOG_INFO, "ca_switched", "ca_step=%" PRIu64, ca->step);
    } else {
        log_event(LOG_INFO, "ca_rotated", "ca_step=%" PRIu64, ca->step);
    }
    v->issued_step = v->job.ca.step;
    v->issued_s = v->job.now_s;
    replica_reload(r);
}

static void on_written(uv_work_t *work, int status)
{
    struct replica *r = work->data;
    struct replica_vault *v = &r->vault;

    (void)status;
    v->job.running = false;
    if (v->job.saved != ERR_OK || v->job.issued != ERR_OK) {
        log_failure(r, v->job.why);
        v->is_unsaved = v->is_unsaved || v->job.saved != ERR_OK;
        v->again_ms = uv_now(&r->loop) + AGAIN_MS;
    }
    if (v->job.ca.step != 0 && v->job.issued == ERR_OK) {
        use_certificate(r);
    }
    vault_fini(&v->job.vault);
    ca_fini(&v->job.ca);
}

/* Returns the later of the cluster's time and the local time. A certificate must be valid for the
 * clients, and also for the HTTP threads, which check it against the local clock. */
static int64_t time_of_issue(const struct replica *r)
{
    const int64_t own_s = time(NULL), cluster_s = (int64_t)replica_time_s(r);

    return MAX(own_s, cluster_s);
}

static bool is_renewal_due(const struct replica *r, int64_t now_s)
{
    const struct replica_vault *v = &r->vault;
    const int64_t age_s = now_s - v->issued_s;

    if (!r->config->managed) {
        return false;
    }
    return v->ca.step != v->issued_step || age_s < -SET_BACK_S ||
           age_s >= r->config->certificate_lifetime_s / 2;
}

void replica_vault_beat(struct replica *r)
{
    struct replica_vault *v = &r->vault;
    const int64_t now_s = time_of_issue(r);
    const bool renews = is_renewal_due(r, now_s);
    int rv;

    if (r->state != RUNNING || v->job.running || uv_now(&r->loop) < v->again_ms ||
        !(v->is_unsaved || renews)) {
        return;
    }
    if (v->is_unsaved) {
        vault_copy(&v->job.vault, &v->known);
        v->is_unsaved = false;
    }
    if (renews) {
        v->job.ca = v->ca;
        v->job.now_s = now_s;
    }
    v->job.running = true;
    v->job.work.data = r;
    rv = uv_queue_work(&r->loop, &v->job.work, write_files, on_written);
    CHECK(rv == 0);
}
