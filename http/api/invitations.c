#include "http/api/invitations.h"

#include "http/server/exchange.h"
#include "http/server/exchange_call.h"
#include "http/token_vault.h"

/* The expiry time that marks a revoked invitation. */
enum { REVOKED_S = 1 };

bool invitations_next(const struct exchange *x, size_t *at, struct invitations_entry *ret_entry)
{
    struct vault_record record;

    while (vault_next(&x->host->vault, VAULT_INVITATION, at, &record)) {
        *ret_entry = (struct invitations_entry){
            .id = vault_get_id(&record), .version = record.version, .expires_s = record.expires_s};
        if (invitation_decode(record.value, record.value_len, &ret_entry->record)) {
            return true;
        }
    }
    return false;
}

bool invitations_find(const struct exchange *x, uint64_t id, struct invitations_entry *ret_entry)
{
    for (size_t at = 0; invitations_next(x, &at, ret_entry);) {
        if (ret_entry->id == id) {
            return true;
        }
    }
    return false;
}

/* Whether the CA has changed since the invitation was made. Old records have no CA step. Such a
 * record predates the CA if its version is lower. */
static bool has_ca_changed(const struct exchange *x, const struct invitations_entry *entry)
{
    struct ca ca;
    bool has_changed;

    if (!ca_find(&x->host->vault, &ca)) {
        return true;
    }
    if (entry->record.author == INVITATION_BY_UNKNOWN) {
        has_changed = entry->version < ca.version;
    } else {
        has_changed = ca_has_changed_since(&ca, entry->record.ca_step);
    }
    ca_fini(&ca);
    return has_changed;
}

enum invitations_end invitations_find_end(const struct exchange *x,
                                          const struct invitations_entry *entry)
{
    const struct invitation_record *record = &entry->record;

    if (entry->expires_s == REVOKED_S) {
        return INVITATIONS_REVOKED;
    }
    if (record->author == INVITATION_BY_CLUSTER_TOKEN &&
        !token_vault_has(&x->host->vault, record->token)) {
        return INVITATIONS_TOKEN_REVOKED;
    }
    if (has_ca_changed(x, entry)) {
        return INVITATIONS_CA_CHANGED;
    }
    if (service_time_s(x->host->service) >= entry->expires_s) {
        return INVITATIONS_EXPIRED;
    }
    return INVITATIONS_VALID;
}

void invitations_revoke(struct invitations_entry *entry)
{
    entry->expires_s = REVOKED_S;
}

struct vault_record invitations_change(struct exchange *x, struct invitations_entry *entry)
{
    struct buf *value = &x->call->texts;

    vault_put_id(entry->id, entry->key);
    buf_reset(value);
    invitation_encode(&entry->record, value);
    return (struct vault_record){.kind = VAULT_INVITATION,
                                 .key = entry->key,
                                 .key_len = sizeof(entry->key),
                                 .value = value->data,
                                 .value_len = value->len,
                                 .version = entry->version,
                                 .expires_s = entry->expires_s};
}
