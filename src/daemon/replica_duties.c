/*
 * Changes of the vault (raft_fsm/vault.h) that no client asks for:
 *
 *   the first replica   stores the records that `callsignd init` has written
 *   each replica        reports which step of a rotation (trust/ca.h) it has installed
 *   the leader          takes the next step when all members have reported the last one
 *   the leader          removes tokens and invitations a day after they have expired
 *
 * Each beat derives the next change from the state, so the outcome of a proposal does not matter.
 */
#include <string.h>
#include <time.h>

#include "daemon/replica_internal.h"
#include "registry.h"

enum {
    PROPOSAL_MS = 3000,
    KEEP_EXPIRED_S = 86400, /* until then, a refusal can give the reason */
};

static void on_stored(uv_timer_t *handle)
{
    replica_duties_beat(handle->loop->data);
}

/* The next beat collects the response. The tokens of a backup are too many to store one a beat. */
static void on_answered(void *data)
{
    struct replica *r = data;

    if (r->state == RUNNING && !r->vault.is_replicated && r->duties.request.err == ERR_OK) {
        uv_timer_start(&r->more, on_stored, 0, 0);
    }
}

static void collect(struct replica_duties *d)
{
    struct list answered;

    list_init(&answered);
    service_collect(d->port, &answered);
    if (list_pop_front(&answered) != NULL) {
        verdict_clear(&d->request.verdict);
        d->proposing = false;
    }
}

/* The texts of `change` are copied. Returns true. */
static bool propose(struct replica *r, const struct vault_record *change)
{
    struct replica_duties *d = &r->duties;
    struct vault_record *record = &d->request.command.record;

    if (d->port == NULL) {
        d->port = service_attach(r->service, on_answered, r);
        buf_init(&d->value, VAULT_VALUE_MAX);
    }
    d->request = (struct service_request){.op = SERVICE_WRITE,
                                          .command = {.op = COMMAND_VAULT_SET, .record = *change},
                                          .timeout_ms = PROPOSAL_MS};
    if (change->key_len > 0) {
        record->key = memcpy(d->key, change->key, change->key_len);
    }
    buf_reset(&d->value);
    buf_put(&d->value, change->value, change->value_len);
    record->value = d->value.data;
    d->proposing = true;
    service_submit(d->port, &d->request);
    service_flush(d->port);
    return true;
}

/* --- The duties. Each returns whether it has proposed something. -------------------- */

/* The CA comes last: with it, the replicated vault replaces that of the file. */
static bool store_first(struct replica *r)
{
    const struct vault *replicated = registry_vault(r->core.consensus.fsm.registry);
    static const enum vault_kind kinds[] = {VAULT_RESTORE_DUE, VAULT_TOKEN, VAULT_CA};

    for (size_t i = 0; i < sizeof kinds / sizeof kinds[0]; i++) {
        struct vault_record record;

        if (vault_find_missing(&r->vault.known, replicated, kinds[i], &record)) {
            record.version = 0;
            return propose(r, &record);
        }
    }
    return false;
}

/* A restart must not undo what is reported, so the vault has to be on disk. */
static bool report_step(struct replica *r)
{
    const struct replica_vault *v = &r->vault;
    uint8_t key[VAULT_ID_BYTES];
    struct vault_record record = {.kind = VAULT_CA_STEP, .key = key, .key_len = sizeof key};
    struct buf value;

    if (v->loaded_step != v->ca.step || v->is_unsaved || v->job.running ||
        ca_is_installed(&v->ca, &v->known, r->config->id)) {
        return false;
    }
    vault_put_id(r->config->id, key);
    (void)vault_find(&v->known, &record);
    buf_init(&value, sizeof v->ca.step);
    buf_put_u64(&value, v->ca.step);
    record.value = value.data;
    record.value_len = value.len;
    (void)propose(r, &record);
    buf_fini(&value);
    return true;
}

static bool advance(struct replica *r)
{
    const struct consensus *c = &r->core.consensus;
    struct vault_record change;
    struct buf value;
    struct ca next;
    int role;

    for (unsigned i = 0; i < consensus_members(c); i++) {
        if (!ca_is_installed(&r->vault.ca, &r->vault.known, consensus_member(c, i, &role))) {
            return false;
        }
    }
    if ((uint64_t)time(NULL) < r->vault.ca.switch_s) {
        return false;
    }
    next = r->vault.ca;
    ca_advance(&next);
    buf_init(&value, VAULT_VALUE_MAX);
    change = ca_change(&next, &value);
    (void)propose(r, &change);
    buf_fini(&value);
    ca_fini(&next);
    return true;
}

static bool is_obsolete(const struct replica *r, const struct vault_record *record, size_t next_at)
{
    const uint64_t now_s = (uint64_t)time(NULL);
    struct vault_record next;

    if (record->kind == VAULT_CA_STEP) {
        return r->config->managed && r->vault.ca.phase == CA_STEADY;
    }
    /* The last invitation shows which ids were used. */
    return record->expires_s != 0 && record->expires_s < now_s - KEEP_EXPIRED_S &&
           (record->kind == VAULT_TOKEN ||
            vault_next(&r->vault.known, VAULT_INVITATION, &next_at, &next));
}

static bool remove_obsolete(struct replica *r)
{
    for (enum vault_kind kind = VAULT_TOKEN; kind <= VAULT_CA_STEP; kind++) {
        struct vault_record record;

        for (size_t at = 0; vault_next(&r->vault.known, kind, &at, &record);) {
            if (is_obsolete(r, &record, at)) {
                record.value_len = 0;
                return propose(r, &record);
            }
        }
    }
    return false;
}

/* --- Turns ------------------------------------------------------------------------- */

void replica_duties_beat(struct replica *r)
{
    const bool rotates = r->vault.ca.phase != CA_STEADY;

    if (r->duties.proposing) {
        collect(&r->duties);
    }
    if (r->state != RUNNING || r->duties.proposing || !r->core.was_caught_up) {
        return;
    }
    replica_sync_vault(r);
    if (!r->vault.is_replicated) {
        (void)(r->config->join.count == 0 && store_first(r));
    } else if (!(rotates && report_step(r)) && consensus_leads_for_sure(&r->core.consensus)) {
        (void)((rotates && advance(r)) || remove_obsolete(r));
    }
}

void replica_end_duties(struct replica *r)
{
    if (r->duties.port != NULL) {
        collect(&r->duties);
        service_detach(r->duties.port);
        buf_fini(&r->duties.value);
    }
}
