/*
 * /api/cluster/join: lets a host with an invitation join a managed cluster (trust/invitation.h).
 *
 * Each step of a join is derived from the replicated state, so a host can retry its request at any
 * replica. A new member does not vote before it runs and has caught up (membership/members.h).
 */
#include <gnutls/gnutls.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "base/hex.h"
#include "http/api/api.h"
#include "http/api/invitations.h"
#include "http/api/vault_call.h"
#include "http/auth.h"
#include "http/control/step_call.h"
#include "http/json.h"
#include "http/server/exchange.h"
#include "http/token.h"
#include "trust/keyholders.h"

struct join_call {
    struct vault_call call;
    struct service_members member; /* the joining member */
    uint64_t existing_id;          /* the id in the body of the request */
    /* `secret` and `host` are hashes of the values that the joining host has sent. */
    uint8_t secret[INVITATION_SECRET_BYTES];
    uint8_t host[INVITATION_SECRET_BYTES];
    struct invitations_entry entry;
    struct keyholders_change keyholder;
};

static bool can_be_dialled(const struct service_member *m)
{
    struct address peer;

    return address_parse(m->peer_address, &peer) && !address_is_wildcard(&peer);
}

/* Writes the members that the new one can connect to into x->call->texts. Returns false if there is
 * none. */
static bool list_contacts(struct exchange *x)
{
    const struct service_cluster *k = x->request.cluster;
    const struct join_call *c = x->call->state;
    struct buf *list = &x->call->texts;

    buf_reset(list);
    for (unsigned i = 0; i < k->members_count; i++) {
        const struct service_member *m = &k->members[i];
        const bool stays = m->id != c->entry.record.replaces;

        if (m->id != c->member.id && stays && can_be_dialled(m)) {
            if (list->len > 0) {
                buf_put_char(list, ',');
            }
            buf_printf(list, "%" PRIu64 "=%s", m->id, m->peer_address);
        }
    }
    return list->len > 0;
}

/* Sends the CA and the contacts. The host is a member by now, so a CA rotation can advance by at
 * most one step without it. */
static void reply_joined(struct exchange *x, const struct ca *ca)
{
    const struct join_call *c = x->call->state;
    struct buf *bytes = &x->call->texts;
    char digits[2 * VAULT_VALUE_MAX + 1];

    (void)ca_change(ca, bytes);
    hex_format(bytes->data, bytes->len, digits);
    buf_printf(&x->out,
               "{\"id\":%" PRIu64
               ",\"cluster_id\":\"%s\",\"certificate_lifetime_s\":%u,\"ca\":\"%s\",\"join\":",
               c->member.id, x->request.cluster->cluster_id,
               (unsigned)x->host->config->certificate_lifetime_s, digits);
    (void)list_contacts(x);
    json_put_text(&x->out, (const char *)bytes->data, bytes->len);
    buf_put_string(&x->out, "}\n");
    exchange_reply(x, MHD_HTTP_OK, "application/json");
}

/* The vault must record the host as a key holder before the host receives the key of the CA. */
static void hand_over_ca(struct exchange *x)
{
    struct join_call *c = x->call->state;
    struct keyholders k;
    struct ca ca;

    if (!vault_call_find_ca(x, &ca)) {
        return;
    }
    vault_call_get_keyholders(x, &ca, &k);
    if (keyholders_find_change(&k, &c->keyholder)) {
        vault_call_change(x, &c->keyholder.record);
    } else {
        reply_joined(x, &ca);
    }
    ca_fini(&ca);
}

/* --- Checking the invitation --------------------------------------------------------- */

/* Reads c->entry, and checks that it is for this host. */
static enum err find_own_invitation(const struct exchange *x)
{
    struct join_call *c = x->call->state;
    const struct invitation_record *stored = &c->entry.record;

    if (!invitations_find(x, c->member.id, &c->entry)) {
        return ERR_INVITATION_UNKNOWN;
    }
    if (gnutls_memcmp(stored->secret, c->secret, sizeof(c->secret)) != 0) {
        return ERR_INVITATION_UNKNOWN;
    }
    if (stored->state == INVITATION_OPEN) {
        return ERR_OK;
    }
    if (gnutls_memcmp(stored->host, c->host, sizeof(c->host)) != 0) {
        return ERR_INVITATION_USED;
    }
    if (stored->state == INVITATION_ADMITTED && vault_call_find_member(x, c->member.id) == NULL) {
        return ERR_INVITATION_USED;
    }
    return ERR_OK;
}

static bool lacks_file_token(const struct exchange *x, const struct invitation_record *record)
{
    struct token author = {.role = ROLE_ADMIN};

    if (record->author != INVITATION_BY_FILE_TOKEN) {
        return false;
    }
    memcpy(author.digest, record->token, sizeof(author.digest));
    return x->host->tokens == NULL || tokens_find_again(x->host->tokens, &author) == NULL;
}

/* Returns why the invitation has ended, if it has. A host that was admitted before the expiry may
 * retry after it. */
static enum invitations_end find_end(const struct exchange *x)
{
    const struct join_call *c = x->call->state;
    const enum invitations_end end = invitations_find_end(x, &c->entry);

    if (lacks_file_token(x, &c->entry.record)) {
        return INVITATIONS_TOKEN_REVOKED;
    }
    if (end == INVITATIONS_EXPIRED && c->entry.record.state == INVITATION_ADMITTED) {
        return INVITATIONS_VALID;
    }
    return end;
}

static void refuse_ended(struct exchange *x, enum invitations_end end)
{
    const struct join_call *c = x->call->state;
    char detail[AUTH_DETAIL_MAX];
    const char *why = "the invitation was revoked";

    switch (end) {
    case INVITATIONS_EXPIRED:
        auth_describe_expiry(x, "invitation", c->entry.expires_s, detail);
        auth_refuse_invitation(x, ERR_INVITATION_EXPIRED, detail);
        return;
    case INVITATIONS_TOKEN_REVOKED:
        why = "the invitation was revoked with the token that made it";
        break;
    case INVITATIONS_CA_CHANGED:
        why = "the invitation was revoked by a rotation of the CA";
        break;
    case INVITATIONS_VALID:
    case INVITATIONS_REVOKED:
        break;
    }
    if (c->entry.record.state == INVITATION_ADMITTED) {
        (void)snprintf(detail, sizeof(detail),
                       "%s; an earlier attempt has added this host, so get a new one with "
                       "`callsign member invite --replace %" PRIu64 "`",
                       why, c->member.id);
        why = detail;
    }
    auth_refuse_invitation(x, ERR_INVITATION_REVOKED, why);
}

/* Refuses the host. If an earlier attempt has added it as a member, removes that member first,
 * because it would never run. */
static void end_join(struct exchange *x, enum invitations_end end)
{
    const struct join_call *c = x->call->state;
    const bool is_member = vault_call_find_member(x, c->member.id) != NULL;

    if (end == INVITATIONS_EXPIRED && !vault_call_check_time(x)) {
        return;
    }
    if (is_member && c->entry.record.state == INVITATION_TAKEN) {
        vault_call_remove_member(x, c->member.id);
    } else {
        refuse_ended(x, end);
    }
}

/* --- Joining ------------------------------------------------------------------------- */

static void store_state(struct exchange *x, enum invitation_state state)
{
    struct join_call *c = x->call->state;
    struct vault_record change;

    c->entry.record.state = state;
    memcpy(c->entry.record.host, c->host, sizeof(c->host));
    change = invitations_change(x, &c->entry);
    vault_call_change(x, &change);
}

/* Takes the next step of the join. A dead member is removed first: while it is a voter, no other
 * replica can become one. */
static void take_next_step(struct exchange *x)
{
    struct join_call *c = x->call->state;
    const enum invitation_state state = c->entry.record.state;
    const struct service_member *own = vault_call_find_member(x, c->member.id);
    const struct service_member *replaced = NULL;

    if (state != INVITATION_ADMITTED) {
        replaced = vault_call_find_member(x, c->entry.record.replaces);
    }
    if (replaced != NULL && replaced->connected) {
        exchange_refuse(x, ERR_MEMBER_ALIVE, NULL);
    } else if (own != NULL && strcmp(own->peer_address, c->member.peer_address) != 0) {
        exchange_refuse(
            x, ERR_MEMBER_EXISTS,
            "an earlier attempt has added this replica with another address: use that one");
    } else if (!list_contacts(x)) {
        exchange_refuse(x, ERR_NOT_CAUGHT_UP,
                        "this replica knows no address at which the host could reach a member: "
                        "set advertise-peer");
    } else if (state == INVITATION_OPEN) {
        store_state(x, INVITATION_TAKEN);
    } else if (replaced != NULL) {
        vault_call_remove_member(x, replaced->id);
    } else if (own == NULL) {
        vault_call_change_members(x, &c->member);
    } else if (state == INVITATION_TAKEN) {
        store_state(x, INVITATION_ADMITTED);
    } else {
        hand_over_ca(x);
    }
}

static void join(struct exchange *x)
{
    const enum err err = find_own_invitation(x);
    enum invitations_end end;

    if (err != ERR_OK) {
        auth_refuse_invitation(x, err, NULL);
        return;
    }
    end = find_end(x);
    if (end == INVITATIONS_VALID) {
        take_next_step(x);
    } else {
        end_join(x, end);
    }
}

/* Tells a host that already has a replica whether it is a member. Does not use the invitation. */
static void tell_membership(struct exchange *x)
{
    const struct join_call *c = x->call->state;
    const struct service_member *own = vault_call_find_member(x, c->existing_id);
    enum invitations_end end;

    if (find_own_invitation(x) == ERR_INVITATION_UNKNOWN) {
        auth_refuse_invitation(x, ERR_INVITATION_UNKNOWN, NULL);
        return;
    }
    end = find_end(x);
    if (end != INVITATIONS_VALID) {
        refuse_ended(x, end);
    } else if (own == NULL || (own->id == c->entry.record.replaces && !own->connected)) {
        exchange_refuse(x, ERR_MEMBER_NOT_FOUND,
                        "that replica is no member, or is to be replaced; to join, a host names "
                        "itself by a random Idempotency-Key");
    } else {
        exchange_refuse(x, ERR_MEMBER_EXISTS, "that replica is a member already");
    }
}

static bool read_invitation(const struct exchange *x, struct invitation *ret_invitation)
{
    const char *bearer = auth_bearer(x);
    char text[INVITATION_TEXT_MAX + 1];
    size_t len;

    if (bearer == NULL) {
        return false;
    }
    len = (size_t)snprintf(text, sizeof(text), "%.*s", (int)head_value_len(bearer), bearer);
    if (len >= sizeof(text)) {
        return false;
    }
    return invitation_parse(text, ret_invitation);
}

void api_join_post(struct exchange *x)
{
    const char *host = x->head.idempotency_key;
    struct join_call c = {.call = {join, NULL}};
    struct invitation invitation;

    if (!read_invitation(x, &invitation)) {
        auth_refuse_invitation(x, ERR_INVITATION_UNKNOWN, NULL);
        return;
    }
    if (!api_members_read(x, &c.member)) {
        return;
    }
    c.existing_id = c.member.id;
    c.member.id = invitation.id;
    token_hash((const char *)invitation.secret, INVITATION_SECRET_BYTES, c.secret);
    if (host == NULL) {
        c.call.decide = tell_membership;
    } else {
        token_hash(host, head_value_len(host), c.host);
    }
    vault_call_begin(x, &c.call, sizeof(c));
}
