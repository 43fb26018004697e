/*
 * /api/cluster/invitations: makes, lists and revokes invitations (trust/invitation.h).
 */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <sys/param.h>
#include <sys/random.h>

#include "base/check.h"
#include "base/decimal.h"
#include "http/api/api.h"
#include "http/api/invitations.h"
#include "http/api/vault_call.h"
#include "http/control/step_call.h"
#include "http/cursor.h"
#include "http/json.h"
#include "http/server/exchange.h"
#include "http/token_vault.h"
#include "http/write.h"

enum { TTL_DEFAULT_S = 3600, TTL_MAX_S = 30 * 86400 };

struct invitations_call {
    struct vault_call call;
    /* When listing, entry.id is the last id of the previous page. */
    struct invitations_entry entry;
    struct invitation invitation; /* the invitation that is being created */
    uint64_t ttl_s;
};

/* --- Inviting ---------------------------------------------------------------------- */

static uint64_t last_id(const struct vault *v, enum vault_kind kind)
{
    struct vault_record record;
    uint64_t id = 0;

    for (size_t at = 0; vault_next(v, kind, &at, &record);) {
        id = vault_get_id(&record);
    }
    return id;
}

/* The highest id of an invitation, a member or a former member. */
static uint64_t highest_id(const struct exchange *x)
{
    const struct service_cluster *k = x->request.cluster;
    const uint64_t invited = last_id(&x->host->vault, VAULT_INVITATION);
    const uint64_t holder = last_id(&x->host->vault, VAULT_CA_STEP);
    uint64_t id = MAX(invited, holder);

    for (unsigned i = 0; i < k->members_count; i++) {
        if (k->members[i].id > id) {
            id = k->members[i].id;
        }
    }
    return id;
}

static void add_address(struct invitation *i, const struct service_member *m)
{
    struct address http;

    if (i->count == INVITATION_ADDRESSES_MAX || !address_parse(m->http_address, &http)) {
        return;
    }
    (void)snprintf(i->addresses[i->count], ADDRESS_TEXT_MAX, "%s", m->http_address);
    i->count++;
}

/* Chooses the replicas that the invitation names. If the inviting token is from a file, other
 * replicas may not know that token, and would refuse the joining host. */
static void choose_addresses(const struct exchange *x, struct invitations_call *c)
{
    const struct service_cluster *k = x->request.cluster;
    const bool is_local = c->entry.record.author == INVITATION_BY_FILE_TOKEN;

    c->invitation.count = 0;
    for (unsigned i = 0; i < k->members_count; i++) {
        const struct service_member *m = &k->members[i];

        if (!m->connected || m->id == c->entry.record.replaces) {
            continue;
        }
        if (!is_local || m->id == k->replica_id) {
            add_address(&c->invitation, m);
        }
    }
}

/* Records which token made the invitation. */
static void note_author(const struct exchange *x, const struct ca *ca,
                        struct invitation_record *record)
{
    if (x->token == NULL) {
        return;
    }
    record->author = INVITATION_BY_FILE_TOKEN;
    if (x->token->is_replicated) {
        record->author = INVITATION_BY_CLUSTER_TOKEN;
    }
    memcpy(record->token, x->token->digest, sizeof(record->token));
    record->ca_step = ca->step;
}

/* Returns when the invitation expires, which is never later than the token that makes it. */
static uint64_t choose_expiry(const struct exchange *x, uint64_t ttl_s)
{
    const uint64_t expires_s = service_time_s(x->host->service) + ttl_s + 1;

    if (x->token == NULL || x->token->expires_s == 0) {
        return expires_s;
    }
    return MIN(x->token->expires_s, expires_s);
}

static void invite(struct exchange *x)
{
    struct invitations_call *c = x->call->state;
    const uint64_t replaces = c->entry.record.replaces, highest = highest_id(x);
    struct vault_record change;
    struct ca ca;
    bool has_pin;

    if (!vault_call_find_ca(x, &ca)) {
        return;
    }
    has_pin = ca_get_pin(&ca, c->invitation.pin);
    note_author(x, &ca, &c->entry.record);
    ca_fini(&ca);
    choose_addresses(x, c);
    if (replaces != 0 && vault_call_find_member(x, replaces) == NULL) {
        exchange_refuse(x, ERR_MEMBER_NOT_FOUND, NULL);
    } else if (c->invitation.count == 0) {
        exchange_refuse(x, ERR_MEMBER_ALIVE, NULL); /* this replica itself is to be replaced */
    } else if (!has_pin || highest >= INT64_MAX) {
        exchange_refuse(x, ERR_NOT_MANAGED, "the CA is damaged, or no id is left");
    } else if (vault_call_check_time(x)) {
        c->invitation.id = highest + 1;
        c->entry.id = c->invitation.id;
        c->entry.expires_s = choose_expiry(x, c->ttl_s);
        change = invitations_change(x, &c->entry);
        vault_call_change(x, &change);
    }
}

static void on_invited(struct exchange *x)
{
    const struct invitations_call *c = x->call->state;

    buf_printf(&x->out, "{\"id\":%" PRIu64 ",\"expires\":", c->entry.id);
    json_put_time(&x->out, c->entry.expires_s * 1000);
    buf_put_string(&x->out, ",\"invitation\":\"");
    invitation_format(&c->invitation, &x->out);
    buf_put_string(&x->out, "\"}\n");
    exchange_reply(x, MHD_HTTP_CREATED, "application/json");
}

void api_invitations_post(struct exchange *x)
{
    enum { HAS_REPLACE = 1 };
    static const struct json_member members[] = {
        {"replace", JSON_ID, offsetof(struct invitations_call, entry.record.replaces)},
        {"ttl_s", JSON_ID, offsetof(struct invitations_call, ttl_s)}};
    static const struct json_schema schema = {members, 2};
    struct invitations_call c = {.call = {invite, on_invited}, .ttl_s = TTL_DEFAULT_S};
    uint8_t *secret = c.invitation.secret;
    ssize_t random_bytes;
    uint32_t seen;

    if (!vault_call_read_body(x, &schema, &c, &seen)) {
        return;
    }
    if (c.ttl_s == 0 || c.ttl_s > TTL_MAX_S) {
        exchange_refuse(x, ERR_BAD_REQUEST, "an invitation can be valid for one second to 30 days");
        return;
    }
    if ((seen & HAS_REPLACE) != 0 && c.entry.record.replaces == 0) {
        exchange_refuse(x, ERR_MEMBER_NOT_FOUND, NULL);
        return;
    }
    random_bytes = getrandom(secret, INVITATION_SECRET_BYTES, 0);
    CHECK(random_bytes == INVITATION_SECRET_BYTES);
    token_hash((const char *)secret, INVITATION_SECRET_BYTES, c.entry.record.secret);
    vault_call_begin(x, &c.call, sizeof(c));
}

/* --- Listing ----------------------------------------------------------------------- */

static const char *state_name(const struct invitations_entry *entry, enum invitations_end end)
{
    if (entry->record.state == INVITATION_ADMITTED) {
        return "used";
    }
    switch (end) {
    case INVITATIONS_VALID:
        return entry->record.state == INVITATION_OPEN ? "open" : "joining";
    case INVITATIONS_EXPIRED:
        return "expired";
    case INVITATIONS_REVOKED:
    case INVITATIONS_TOKEN_REVOKED:
    case INVITATIONS_CA_CHANGED:
        break;
    }
    return "revoked";
}

/* Appends the invitation as a JSON object without its closing brace. */
static void put_invitation(struct exchange *x, const struct invitations_entry *entry)
{
    const enum invitations_end end = invitations_find_end(x, entry);
    struct buf *out = &x->out;

    buf_printf(out, "{\"id\":%" PRIu64 ",\"state\":\"%s\"", entry->id, state_name(entry, end));
    if (end != INVITATIONS_REVOKED) {
        buf_put_string(out, ",\"expires\":");
        json_put_time(out, entry->expires_s * 1000);
    }
    if (entry->record.replaces != 0) {
        buf_printf(out, ",\"replace\":%" PRIu64, entry->record.replaces);
    }
    if (entry->record.author != INVITATION_BY_UNKNOWN) {
        char fingerprint[TOKEN_FINGERPRINT_MAX];

        token_vault_fingerprint(entry->record.token, fingerprint);
        buf_printf(out, ",\"token_fingerprint\":\"%s\"", fingerprint);
    }
}

static void list_invitations(struct exchange *x)
{
    const struct invitations_call *c = x->call->state;
    const unsigned limit = query_limit(&x->query);
    struct invitations_entry entry;
    char last[DECIMAL_MAX] = "";
    unsigned count = 0;
    bool has_more = false;

    buf_put_string(&x->out, "{\"invitations\":[");
    for (size_t at = 0; invitations_next(x, &at, &entry);) {
        if (entry.id <= c->entry.id) {
            continue;
        }
        if (count == limit) {
            has_more = true;
            break;
        }
        if (count > 0) {
            buf_put_char(&x->out, ',');
        }
        put_invitation(x, &entry);
        buf_put_char(&x->out, '}');
        decimal_format(entry.id, last);
        count++;
    }
    buf_put_char(&x->out, ']');
    if (has_more) {
        buf_put_string(&x->out, ",\"next\":\"");
        cursor_text_put(&x->out, last, strlen(last));
        buf_put_char(&x->out, '"');
    }
    buf_put_string(&x->out, "}\n");
    exchange_reply(x, MHD_HTTP_OK, "application/json");
}

void api_invitations_get(struct exchange *x)
{
    const struct query *q = &x->query;
    struct invitations_call c = {.call = {list_invitations, NULL}};

    if ((q->seen & QUERY_CURSOR) != 0 && !decimal_parse(q->after, q->after_len, &c.entry.id)) {
        exchange_refuse(x, ERR_BAD_QUERY,
                        "cursor= is not the `next` of a response of this version");
        return;
    }
    vault_call_begin(x, &c.call, sizeof(c));
}

/* --- Revoking ---------------------------------------------------------------------- */

static void reply_revoked(struct exchange *x, const struct invitations_entry *entry)
{
    put_invitation(x, entry);
    if (entry->record.state == INVITATION_ADMITTED) {
        buf_put_string(&x->out, ",\"warning\":\"a host has already joined with this invitation, "
                                "and has the key of the CA: to shut it out, remove that member "
                                "and rotate the CA\"");
    }
    buf_put_string(&x->out, "}\n");
    exchange_reply(x, MHD_HTTP_OK, "application/json");
}

/* Revokes the invitation. A host that has begun to join may be a member already, but does not have
 * the key of the CA yet. */
static void revoke_invitation(struct exchange *x)
{
    struct invitations_call *c = x->call->state;
    const uint64_t id = c->invitation.id;
    struct vault_record change;

    if (!invitations_find(x, id, &c->entry)) {
        exchange_refuse(x, ERR_INVITATION_NOT_FOUND, NULL);
    } else if (invitations_find_end(x, &c->entry) != INVITATIONS_REVOKED) {
        invitations_revoke(&c->entry);
        change = invitations_change(x, &c->entry);
        vault_call_change(x, &change);
    } else if (c->entry.record.state == INVITATION_TAKEN && vault_call_find_member(x, id) != NULL) {
        vault_call_remove_member(x, id);
    } else {
        reply_revoked(x, &c->entry);
    }
}

void api_invitations_delete(struct exchange *x)
{
    const struct invitations_call c = {.call = {revoke_invitation, NULL},
                                       .invitation.id = x->path_id};

    if (write_take_no_conditions(x)) {
        vault_call_begin(x, &c.call, sizeof(c));
    }
}
