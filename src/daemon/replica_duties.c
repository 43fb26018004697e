/*
 * Changes of the vault (raft_fsm/vault.h) that no client asks for:
 *
 *   the first replica   stores the records that `callsignd init` has written
 *   each replica        reports which step of a rotation (trust/ca.h) it has installed
 *   the leader          takes the next step when all members have reported the last one
 *   the leader          notes which replicas have a key of the CA (trust/keyholders.h)
 *   the leader          removes tokens and invitations a day after they have expired
 *
 * Each beat derives the next change from the state, so the outcome of a proposal does not matter.
 */
#include <string.h>

#include "base/log.h"
#include "daemon/replica_internal.h"
#include "raft_fsm/registry/registry.h"
#include "trust/keyholders.h"

enum {
    PROPOSAL_MS = 3000,
    KEEP_EXPIRED_S = 86400, /* while a token is kept, a refusal can say that it expired */
    COMPLAIN_MS = 60000,
};

_Static_assert((int)CONSENSUS_MEMBERS_MAX <= (int)KEYHOLDERS_MEMBERS_MAX, "all members fit");

static void on_stored(uv_timer_t *handle)
{
    replica_duties_beat(handle->loop->data);
}

/* Normally the next beat collects the response. The initial records may include all tokens of a
 * backup, so while they are being stored, the next one is proposed immediately. */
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

/* Proposes `change`, whose key and value are copied. Always returns true. */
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

/* Proposes the next initial record that the replicated vault lacks. The CA comes last, because once
 * it is stored, the replicated vault replaces the one from the file. */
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

/* Whether the newest CA is valid now; logs an error if not. Clients would refuse the certificates
 * of an invalid CA. */
static bool can_use_newest(struct replica *r)
{
    if (ca_newest_is_valid(&r->vault.ca, (int64_t)replica_time_s(r))) {
        return true;
    }
    if (log_due(&r->duties.logged_ms, uv_now(&r->loop), COMPLAIN_MS)) {
        log_event(LOG_ERROR, "ca_unusable", "action=%s",
                  LOG_Q("the new CA is not valid at this time, so the rotation waits: check the "
                        "clocks, and run callsign ca rotate again"));
    }
    return false;
}

/* Reports the rotation step that this replica has installed. Waits until the vault is on disk, so
 * that a restart cannot undo a reported step. */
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
    if (!can_use_newest(r)) {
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
    const uint64_t switch_s = r->vault.ca.switch_s;
    struct vault_record change;
    struct buf value;
    struct ca next;
    int role;

    for (unsigned i = 0; i < consensus_members(c); i++) {
        if (!ca_is_installed(&r->vault.ca, &r->vault.known, consensus_member(c, i, &role))) {
            return false;
        }
    }
    if (switch_s != 0 && !clocks_has_passed(&r->clocks.time, switch_s, clock_now_ms())) {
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

static bool note_keyholders(struct replica *r)
{
    const struct consensus *c = &r->core.consensus;
    struct keyholders k = {.vault = &r->vault.known, .ca = &r->vault.ca};
    struct keyholders_change change;
    int role;

    if (!r->config->managed) {
        return false;
    }
    for (k.count = 0; k.count < consensus_members(c); k.count++) {
        k.members[k.count] = consensus_member(c, k.count, &role);
    }
    if (!keyholders_find_change(&k, &change)) {
        return false;
    }
    return propose(r, &change.record);
}

static bool is_obsolete(const struct replica *r, const struct vault_record *record, size_t next_at)
{
    struct vault_record next;

    if (record->expires_s == 0 || record->expires_s + KEEP_EXPIRED_S >= replica_time_s(r)) {
        return false;
    }
    /* The last invitation is kept, because it shows which ids were used. */
    return record->kind == VAULT_TOKEN ||
           vault_next(&r->vault.known, VAULT_INVITATION, &next_at, &next);
}

/* Removes one expired token or invitation. This cannot be undone, so it waits until the cluster's
 * time has been stable for a while. */
static bool remove_obsolete(struct replica *r)
{
    if (!clocks_is_settled(&r->clocks.time, clock_now_ms())) {
        return false;
    }
    for (enum vault_kind kind = VAULT_TOKEN; kind <= VAULT_INVITATION; kind++) {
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

/* Does the first duty that is due. */
static void do_next_duty(struct replica *r)
{
    const bool rotates = r->vault.ca.phase != CA_STEADY;

    if (rotates && report_step(r)) {
        return;
    }
    if (!consensus_leads_for_sure(&r->core.consensus)) {
        return;
    }
    if (note_keyholders(r)) {
        return;
    }
    if (rotates && advance(r)) {
        return;
    }
    (void)remove_obsolete(r);
}

/* --- Turns ------------------------------------------------------------------------- */

void replica_duties_beat(struct replica *r)
{
    if (r->duties.proposing) {
        collect(&r->duties);
    }
    if (r->state != RUNNING || r->duties.proposing || !r->core.was_caught_up) {
        return;
    }
    replica_sync_vault(r);
    if (r->vault.is_replicated) {
        do_next_duty(r);
    } else if (r->config->join.count == 0) {
        (void)store_first(r);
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
