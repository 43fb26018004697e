/*
 * /api/cluster/invitations and /api/cluster/join: lets hosts join a managed cluster
 * (trust/invitation.h).
 *
 * Each step of a join is derived from the replicated state, so a host can repeat its request at any
 * replica. A new member does not vote before it runs and has caught up (membership/members.h).
 */
#include <gnutls/gnutls.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <sys/random.h>
#include <time.h>

#include "base/check.h"
#include "base/hex.h"
#include "http/api/api.h"
#include "http/api/vault_call.h"
#include "http/auth.h"
#include "http/control/node_call.h"
#include "http/json.h"
#include "http/server/exchange.h"
#include "http/token.h"
#include "trust/invitation.h"

enum { TTL_DEFAULT_S = 3600, TTL_MAX_S = 30 * 86400 };

struct join_call {
    struct vault_call call;
    struct invitation invitation;
    struct invitation_record record;
    uint8_t key[VAULT_ID_BYTES];
    uint64_t ttl_s, expires_s;
    struct service_members member; /* of a join: the new one */
};

static const struct service_member *find_member(const struct exchange *x, uint64_t id)
{
    const struct service_cluster *k = x->request.cluster;

    for (unsigned i = 0; i < k->members_count; i++) {
        if (k->members[i].id == id) {
            return &k->members[i];
        }
    }
    return NULL;
}

/* Stores c->record instead of the one with that version. */
static void store(struct exchange *x, uint64_t version)
{
    struct join_call *c = x->call->state;
    struct buf *value = &x->call->texts;

    vault_put_id(c->invitation.id, c->key);
    buf_reset(value);
    invitation_encode(&c->record, value);
    vault_call_change(x, &(struct vault_record){.kind = VAULT_INVITATION,
                                                .key = c->key,
                                                .key_len = sizeof(c->key),
                                                .value = value->data,
                                                .value_len = value->len,
                                                .version = version,
                                                .expires_s = c->expires_s});
}

/* --- Inviting ---------------------------------------------------------------------- */

/* Higher than all ids of members and invitations. */
static uint64_t next_id(const struct exchange *x)
{
    const struct service_cluster *k = x->request.cluster;
    struct vault_record record;
    uint64_t id = 0;

    for (size_t at = 0; vault_next(&x->host->vault, VAULT_INVITATION, &at, &record);) {
        id = vault_get_id(&record);
    }
    for (unsigned i = 0; i < k->members_count; i++) {
        id = k->members[i].id > id ? k->members[i].id : id;
    }
    return id + 1;
}

/* A member that listens on all interfaces is reached at the host of its peer address. */
static void add_address(struct invitation *i, const struct service_member *m)
{
    struct address http, peer;
    const struct address *host = &http;

    if (i->count == INVITATION_ADDRESSES_MAX || !address_parse(m->http_address, &http)) {
        return;
    }
    if (address_is_wildcard(&http) && address_parse(m->peer_address, &peer)) {
        host = &peer;
    }
    if (snprintf(i->addresses[i->count], ADDRESS_TEXT_MAX, host->v6 ? "[%s]:%u" : "%s:%u",
                 host->host, http.port) < ADDRESS_TEXT_MAX) {
        i->count++;
    }
}

static void invite(struct exchange *x)
{
    const struct service_cluster *k = x->request.cluster;
    struct join_call *c = x->call->state;
    struct ca ca;
    bool has_pin;

    if (!vault_call_find_ca(x, &ca)) {
        return;
    }
    has_pin = ca_get_pin(&ca, c->invitation.pin);
    ca_fini(&ca);
    c->invitation.id = next_id(x);
    c->invitation.count = 0;
    for (unsigned i = 0; i < k->members_count; i++) {
        if (k->members[i].connected && k->members[i].id != c->record.replaces) {
            add_address(&c->invitation, &k->members[i]);
        }
    }
    c->expires_s = (uint64_t)time(NULL) + c->ttl_s + 1;
    if (c->record.replaces != 0 && find_member(x, c->record.replaces) == NULL) {
        exchange_refuse(x, ERR_MEMBER_NOT_FOUND, NULL);
    } else if (c->invitation.count == 0) {
        exchange_refuse(x, ERR_MEMBER_ALIVE, NULL); /* this replica itself is to be replaced */
    } else if (!has_pin || c->invitation.id - 1 >= INT64_MAX) {
        exchange_refuse(x, ERR_NOT_MANAGED, "the CA is damaged, or no id is left");
    } else {
        store(x, 0);
    }
}

static void on_invited(struct exchange *x)
{
    const struct join_call *c = x->call->state;

    buf_printf(&x->out, "{\"id\":%" PRIu64 ",\"expires\":", c->invitation.id);
    json_put_time(&x->out, c->expires_s * 1000);
    buf_put_string(&x->out, ",\"invitation\":\"");
    invitation_format(&c->invitation, &x->out);
    buf_put_string(&x->out, "\"}\n");
    exchange_reply(x, MHD_HTTP_CREATED, "application/json");
}

void api_join_invite(struct exchange *x)
{
    static const struct json_member members[] = {
        {"replace", JSON_ID, offsetof(struct join_call, record.replaces)},
        {"ttl_s", JSON_ID, offsetof(struct join_call, ttl_s)}};
    static const struct json_schema schema = {members, 2};
    struct join_call c = {.call = {invite, on_invited}, .ttl_s = TTL_DEFAULT_S};
    uint8_t *secret = c.invitation.secret;
    uint32_t seen;

    if (!vault_call_read_body(x, &schema, &c, &seen)) {
        return;
    }
    if (c.ttl_s == 0 || c.ttl_s > TTL_MAX_S) {
        exchange_refuse(x, ERR_BAD_REQUEST, "an invitation can be valid for one second to 30 days");
    } else if ((seen & 1) != 0 && c.record.replaces == 0) {
        exchange_refuse(x, ERR_MEMBER_NOT_FOUND, NULL);
    } else {
        CHECK(getrandom(secret, INVITATION_SECRET_BYTES, 0) == INVITATION_SECRET_BYTES);
        token_hash((const char *)secret, INVITATION_SECRET_BYTES, c.record.secret);
        vault_call_begin(x, &c.call, sizeof(c));
    }
}

/* --- Joining ----------------------------------------------------------------------- */

static void put_contacts(struct exchange *x, uint64_t own_id)
{
    const struct service_cluster *k = x->request.cluster;
    struct buf *list = &x->call->texts;

    buf_reset(list);
    for (unsigned i = 0; i < k->members_count; i++) {
        if (k->members[i].id != own_id && k->members[i].peer_address[0] != '\0') {
            buf_printf(list, "%s%" PRIu64 "=%s", list->len > 0 ? "," : "", k->members[i].id,
                       k->members[i].peer_address);
        }
    }
    json_put_text(&x->out, (const char *)list->data, list->len);
}

/* The host is a member, so a rotation cannot take more than one further step without it. */
static void welcome(struct exchange *x)
{
    const struct join_call *c = x->call->state;
    struct buf *bytes = &x->call->texts;
    char digits[2 * VAULT_VALUE_MAX + 1];
    struct ca ca;

    if (!vault_call_find_ca(x, &ca)) {
        return;
    }
    (void)ca_change(&ca, bytes);
    hex_format(bytes->data, bytes->len, digits);
    buf_printf(&x->out,
               "{\"id\":%" PRIu64
               ",\"cluster_id\":\"%s\",\"certificate_lifetime_s\":%u,\"ca\":\"%s\",\"join\":",
               c->invitation.id, x->request.cluster->cluster_id,
               (unsigned)x->host->config->certificate_lifetime_s, digits);
    put_contacts(x, c->invitation.id);
    buf_put_string(&x->out, "}\n");
    ca_fini(&ca);
    exchange_reply(x, MHD_HTTP_OK, "application/json");
}

/* Whether the host may use the invitation. c->record has the hashes of its request. */
static enum err judge_invitation(const struct exchange *x, struct invitation_record *ret_stored,
                                 struct vault_record *ret_record)
{
    struct join_call *c = x->call->state;

    vault_put_id(c->invitation.id, c->key);
    *ret_record =
        (struct vault_record){.kind = VAULT_INVITATION, .key = c->key, .key_len = sizeof(c->key)};
    if (!vault_find(&x->host->vault, ret_record) ||
        !invitation_decode(ret_record->value, ret_record->value_len, ret_stored) ||
        gnutls_memcmp(ret_stored->secret, c->record.secret, sizeof(c->record.secret)) != 0) {
        return ERR_INVITATION_UNKNOWN;
    }
    if (ret_stored->state != INVITATION_OPEN &&
        gnutls_memcmp(ret_stored->host, c->record.host, sizeof(c->record.host)) != 0) {
        return ERR_INVITATION_USED;
    }
    if (ret_stored->state == INVITATION_ADMITTED) {
        return find_member(x, c->invitation.id) != NULL ? ERR_OK : ERR_INVITATION_USED;
    }
    return (uint64_t)time(NULL) < ret_record->expires_s ? ERR_OK : ERR_INVITATION_EXPIRED;
}

/* A dead member is removed first: while it is a voter, no other replica can become one. */
static void join(struct exchange *x)
{
    struct join_call *c = x->call->state;
    const struct service_member *own = find_member(x, c->invitation.id), *replaced;
    struct invitation_record stored;
    struct vault_record record;
    const enum err err = judge_invitation(x, &stored, &record);

    if (err != ERR_OK) {
        auth_refuse_invitation(x, err);
        return;
    }
    c->record.replaces = stored.replaces;
    c->expires_s = record.expires_s;
    replaced = stored.state != INVITATION_ADMITTED ? find_member(x, stored.replaces) : NULL;
    if (replaced != NULL && replaced->connected) {
        exchange_refuse(x, ERR_MEMBER_ALIVE, NULL);
    } else if (own != NULL && strcmp(own->peer_address, c->member.peer_address) != 0) {
        exchange_refuse(
            x, ERR_MEMBER_EXISTS,
            "an earlier attempt has added this replica with another address: use that one");
    } else if (stored.state == INVITATION_OPEN) {
        c->record.state = INVITATION_TAKEN;
        store(x, record.version);
    } else if (replaced != NULL) {
        vault_call_change_members(
            x, &(struct service_members){.op = SERVICE_MEMBERS_REMOVE, .id = replaced->id});
    } else if (own == NULL) {
        vault_call_change_members(x, &c->member);
    } else if (stored.state == INVITATION_TAKEN) {
        c->record.state = INVITATION_ADMITTED;
        store(x, record.version);
    } else {
        welcome(x);
    }
}

static bool read_invitation(const struct exchange *x, struct invitation *ret_invitation)
{
    const char *bearer = auth_bearer(x);
    char text[INVITATION_TEXT_MAX + 1];

    return bearer != NULL &&
           (size_t)snprintf(text, sizeof(text), "%.*s", (int)head_value_len(bearer), bearer) <
               sizeof(text) &&
           invitation_parse(text, ret_invitation);
}

void api_join_post(struct exchange *x)
{
    const char *host = x->head.idempotency_key;
    struct join_call c = {.call = {join, NULL}};

    if (!read_invitation(x, &c.invitation)) {
        auth_refuse_invitation(x, ERR_INVITATION_UNKNOWN);
        return;
    }
    if (host == NULL) {
        exchange_refuse(x, ERR_BAD_HEADER, "a host names itself by a random Idempotency-Key");
        return;
    }
    if (!api_members_read(x, &c.member)) {
        return;
    }
    c.member.id = c.invitation.id;
    token_hash((const char *)c.invitation.secret, INVITATION_SECRET_BYTES, c.record.secret);
    token_hash(host, head_value_len(host), c.record.host);
    vault_call_begin(x, &c.call, sizeof(c));
}
