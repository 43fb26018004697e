/*
 * /api/snapshot: makes and restores backups of the registry.
 */
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "http/api/api.h"
#include "http/auth.h"
#include "http/backup.h"
#include "http/server/exchange.h"
#include "http/upload.h"
#include "http/write.h"
#include "raft_fsm/registry/registry.h"
#include "raft_fsm/snapshots/snapshot.h"
#include "raft_fsm/vault.h"

enum {
    WHY_MAX = 256,
    UPLOAD_BYTES_PER_MS_MIN = 100, /* a client that sends less than 100 kB/s is disconnected */
    ADMIN_TOKEN_BYTES = 128,       /* maximum size of the record that `callsignd init` adds */
};

static void refuse_concurrent_backup(struct exchange *x)
{
    exchange_refuse(x, ERR_OVERLOADED,
                    "this replica is already making, sending or restoring another backup");
}

static void refuse_failed(struct exchange *x, int failure)
{
    char why[WHY_MAX];

    (void)snprintf(why, sizeof(why), "the backup could not be written to the data directory: %s",
                   strerror(failure));
    exchange_refuse(x, ERR_BACKUP_FAILED, why);
}

/* --- Making a backup -------------------------------------------------------------- */

/* Checks that the request may use credentials=true. Returns false if it was refused. */
static bool may_ask_for_credentials(struct exchange *x)
{
    if (!auth_permit_credentials(x)) {
        return false;
    }
    if (!x->host->config->is_managed) {
        exchange_refuse(x, ERR_NOT_MANAGED, NULL);
        return false;
    }
    /* A replica that is cut off would give the key of the CA to a revoked token. */
    if (x->query.consistency == SERVICE_STALE) {
        exchange_refuse(x, ERR_BAD_QUERY, "credentials=true excludes consistency=stale");
        return false;
    }
    return true;
}

/* Whether `callsignd init` could use the vault of the view. Returns false if the request was
 * refused. */
static bool may_send_credentials(struct exchange *x)
{
    const struct vault *vault = registry_view_vault(x->request.view);
    struct vault_record ca = {.kind = VAULT_CA};

    if (!vault_find(vault, &ca)) {
        exchange_refuse(x, ERR_NOT_CAUGHT_UP, NULL); /* the cluster has no CA yet */
        return false;
    }
    if (!auth_confirm(x, vault)) {
        return false;
    }
    if (vault->len > VAULT_TOKENS_BYTES_MAX - ADMIN_TOKEN_BYTES) {
        exchange_refuse(x, ERR_VAULT_FULL,
                        "a new cluster would have no space for its admin token: revoke some");
        return false;
    }
    x->no_cache = true;
    return true;
}

static unsigned choose_secrets(const struct query *q)
{
    unsigned with = 0;

    if (!q->without_authority) {
        with |= SNAPSHOT_WITH_AUTHORITY;
    }
    if (q->with_credentials) {
        with |= SNAPSHOT_WITH_CREDENTIALS;
    }
    return with;
}

void api_snapshot_get(struct exchange *x)
{
    struct service_request *r = &x->request;

    if (x->query.with_credentials && !may_ask_for_credentials(x)) {
        return;
    }
    if (x->host->backup != NULL) {
        refuse_concurrent_backup(x);
        return;
    }
    r->consistency = x->query.consistency;
    r->fresh = true;
    exchange_prepare(x, SERVICE_WATCH);
}

static bool is_backup_done(const struct exchange *x)
{
    return backup_done(x->backup);
}

static void finish_backup(struct exchange *x)
{
    int failure = backup_finish(x->backup);

    if (x->abandoned) {
        return;
    }
    if (failure != 0) {
        x->has_revision = false;
        x->has_staleness = false;
        refuse_failed(x, failure);
    } else {
        exchange_reply(x, MHD_HTTP_OK, "application/octet-stream");
    }
}

static void cancel_backup(struct exchange *x)
{
    backup_cancel(x->backup);
}

static const struct exchange_job backup_job = {is_backup_done, finish_backup, cancel_backup};

void api_snapshot_get_answer(struct exchange *x)
{
    struct service_request *r = &x->request;
    int failure;

    if (x->query.with_credentials && !may_send_credentials(x)) {
        return;
    }
    x->has_staleness = r->consistency == SERVICE_STALE;
    x->staleness_ms = r->staleness_ms;
    if (x->host->draining) {
        exchange_refuse(x, ERR_SHUTTING_DOWN, NULL);
    } else if (x->is_head) {
        exchange_reply(x, MHD_HTTP_OK, "application/octet-stream");
    } else if (x->host->backup != NULL) {
        refuse_concurrent_backup(x);
    } else {
        const struct backup_options options = {.view = r->view,
                                               .directory = x->host->config->data_dir,
                                               .with = choose_secrets(&x->query)};

        x->backup = backup_start(&options, x->host->wake, &failure);
        r->view = NULL;
        if (x->backup == NULL) {
            refuse_failed(x, failure);
            return;
        }
        x->job = &backup_job;
        x->host->backup = x;
    }
}

/* --- Restoring a backup ----------------------------------------------------------- */

static bool is_upload_done(const struct exchange *x)
{
    return upload_done(x->upload);
}

static void finish_upload(struct exchange *x)
{
    struct upload_result r;

    upload_finish(x->upload, &r);
    if (x->abandoned) {
        return;
    }
    x->has_revision = r.revision != 0;
    x->revision = r.revision;
    x->request.leader_id = r.leader_id;
    x->replayed = r.replayed;
    if (r.err != ERR_OK) {
        exchange_refuse(x, r.err, r.why[0] != '\0' ? r.why : NULL);
        return;
    }
    buf_printf(&x->out, "{\"revision\":%" PRIu64 ",\"names\":%" PRIu64, r.revision, r.names);
    if (r.values > 0) {
        buf_printf(&x->out, ",\"values\":%" PRIu64, r.values);
    }
    buf_put_string(&x->out, "}\n");
    exchange_reply(x, MHD_HTTP_OK, "application/json");
}

static void cancel_upload(struct exchange *x)
{
    upload_cancel(x->upload);
}

static const struct exchange_job upload_job = {is_upload_done, finish_upload, cancel_upload};

void api_snapshot_begin_body(struct exchange *x)
{
    int failure;

    if (x->host->backup != NULL) {
        refuse_concurrent_backup(x);
        return;
    }
    x->upload = upload_new(x->host->config->data_dir, &failure);
    if (x->upload == NULL) {
        refuse_failed(x, failure);
        return;
    }
    x->job = &upload_job;
    x->host->backup = x;
}

void api_snapshot_receive(struct exchange *x, const char *bytes, size_t n)
{
    int failure;

    if (x->upload == NULL) {
        return; /* refused before the body began */
    }
    x->conn->large_ms = x->body_bytes / UPLOAD_BYTES_PER_MS_MIN;
    if (x->status != 0) {
        return;
    }
    failure = upload_write(x->upload, bytes, n);
    if (failure != 0) {
        refuse_failed(x, failure);
    }
}

/* Asks the core whether there is a leader. A restore does not begin without one. */
void api_snapshot_put(struct exchange *x)
{
    if (write_take_no_conditions(x) && write_take_key(x)) {
        exchange_prepare(x, SERVICE_CLUSTER);
    }
}

void api_snapshot_put_answer(struct exchange *x)
{
    const struct command *c = &x->request.command;
    const struct upload_options options = {.service = x->host->service,
                                           .wake = x->host->wake,
                                           .replace = x->query.replace,
                                           .above = x->query.above,
                                           .key = (c->flags & COMMAND_KEYED) != 0 ? c->key : NULL,
                                           .key_len = c->key_len,
                                           .context = exchange_context(x)};
    int failure;

    if (x->host->draining) {
        exchange_refuse(x, ERR_SHUTTING_DOWN, NULL);
        return;
    }
    if (x->request.leader_id == 0) {
        exchange_refuse(x, ERR_NO_LEADER, NULL);
        return;
    }
    failure = upload_start(x->upload, &options);
    if (failure != 0) {
        refuse_failed(x, failure);
    }
}
