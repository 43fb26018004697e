/*
 * With --confirm-bootstrap, empty replicas start a cluster only after the operator has confirmed
 * it. They cannot distinguish a first start from the loss of all disks, after which holders of
 * locks may still run.
 *
 * The confirmation is a file in the data directory. It is lost with the data, so unlike an option,
 * it cannot permit a second bootstrap. An election needs a majority of confirmed replicas; the
 * others then catch up as after the loss of one disk.
 */
#include <errno.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "base/log.h"
#include "daemon/replica_internal.h"

enum { COMPLAIN_MS = 60000 };

static void log_unconfirmed(struct replica *r, const char *path, const char *why)
{
    if (!log_due(&r->unconfirmed_ms, uv_now(&r->loop), COMPLAIN_MS)) {
        return;
    }
    log_event(LOG_WARN, "bootstrap_unconfirmed", "file=%s why=%s action=%s", LOG_Q(path),
              LOG_Q(why),
              LOG_Q("all replicas are empty: mount the right disks; or, to start a new cluster, "
                    "create this file on each replica once no holder of a lock runs"));
}

/* Treats the bootstrap as a loss of data, so that the first leader raises the revision above those
 * of an earlier cluster. */
static enum err confirm_bootstrap(struct replica *r)
{
    struct consensus *c = &r->core.consensus;
    const struct log_end loss = {consensus_last_term(c), consensus_last_index(c)};
    const enum err e = replica_write_loss(r, loss);

    if (e != ERR_OK) {
        return e;
    }
    c->loss = loss;
    return probation_confirm(&r->core.probation);
}

void replica_confirm_beat(struct replica *r)
{
    const struct probation *p = &r->core.probation;
    char path[PATH_MAX];

    if (r->state != RUNNING || !r->config->confirm_bootstrap || probation_over(p)) {
        return;
    }
    (void)snprintf(path, sizeof path, "%s/bootstrap", r->config->data_dir);
    if (probation_has_found_data(p)) {
        (void)unlink(path); /* it must not take effect later, when that data is lost too */
        return;
    }
    if (!probation_awaits_confirmation(p)) {
        return;
    }
    if (access(path, F_OK) != 0) {
        log_unconfirmed(r, path, strerror(errno));
        return;
    }
    if (confirm_bootstrap(r) != ERR_OK) {
        log_unconfirmed(r, path, datadir_why(r->datadir));
    }
}
