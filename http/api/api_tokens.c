/*
 * /api/tokens: creates, lists and revokes the tokens of the whole cluster.
 */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <sys/random.h>

#include "base/check.h"
#include "base/hex.h"
#include "http/api/api.h"
#include "http/api/invitations.h"
#include "http/api/vault_call.h"
#include "http/control/step_call.h"
#include "http/cursor.h"
#include "http/json.h"
#include "http/server/exchange.h"
#include "http/token_vault.h"
#include "http/write.h"
#include "raft_fsm/feature.h"

enum {
    TTL_MAX_S = 3650 * 86400,
};

struct token_call {
    struct vault_call call;
    struct token token;
    uint8_t secret[TOKEN_SECRET_BYTES];  /* the secret of a new token */
    uint64_t ttl_s;                      /* the lifetime of a new token, or 0 for no limit */
    struct invitations_entry invitation; /* an invitation that is revoked with the token */
};

/* Appends the token as a JSON object without its closing brace. */
static void put_token(struct buf *out, const struct token *t)
{
    char fingerprint[TOKEN_FINGERPRINT_MAX];

    token_vault_fingerprint(t->digest, fingerprint);
    buf_printf(out, "{\"fingerprint\":\"%s\",\"name\":\"%s\",\"role\":\"%s\",\"bindings\":\"",
               fingerprint, t->name, token_role(t));
    token_vault_put_bindings(t, out);
    buf_put_string(out, "\",\"created\":");
    json_put_time(out, t->created_s * 1000);
    if (t->expires_s != 0) {
        buf_put_string(out, ",\"expires\":");
        json_put_time(out, t->expires_s * 1000);
    }
}

/* --- Creating ---------------------------------------------------------------------- */

struct token_body {
    struct json_text name, role, bindings;
    uint64_t ttl_s;
};

static const struct json_member token_members[] = {
    {"name", JSON_TEXT, offsetof(struct token_body, name)},
    {"role", JSON_TEXT, offsetof(struct token_body, role)},
    {"bindings", JSON_TEXT, offsetof(struct token_body, bindings)},
    {"ttl_s", JSON_ID, offsetof(struct token_body, ttl_s)},
};

enum {
    HAS_NAME = 1 << 0,
    HAS_ROLE = 1 << 1,
    HAS_BINDINGS = 1 << 2,
    HAS_TTL = 1 << 3,
    HAS_NAME_AND_ROLE = HAS_NAME | HAS_ROLE,
};

/* Appends the string and a space to `line`. Returns false if the string is too long, contains a
 * NUL, or is not one word although `is_one` is set. */
static bool add_words(const struct json_text *text, bool is_one, char line[TOKEN_LINE_MAX])
{
    const size_t at = strlen(line);
    size_t len;

    if (at + 2 >= TOKEN_LINE_MAX ||
        !json_text_copy(text, line + at, TOKEN_LINE_MAX - at - 2, &len)) {
        return false;
    }
    memcpy(line + at + len, " ", 2);
    if (is_one) {
        return len > 0 && strcspn(line + at, " \t") == len;
    }
    return strlen(line + at) == len + 1;
}

/* Writes NAME ROLE [BINDING...] to `line`. Returns false if a member is missing or malformed. */
static bool join_words(const struct token_body *body, uint32_t seen, char line[TOKEN_LINE_MAX])
{
    if ((seen & HAS_NAME_AND_ROLE) != HAS_NAME_AND_ROLE) {
        return false;
    }
    if (!add_words(&body->name, true, line) || !add_words(&body->role, true, line)) {
        return false;
    }
    if ((seen & HAS_BINDINGS) == 0) {
        return true;
    }
    return add_words(&body->bindings, false, line);
}

/* Reads the token that the body describes. Returns what is wrong with it, or NULL. */
static const char *read_token(const struct token_body *body, uint32_t seen, struct token *t)
{
    char line[TOKEN_LINE_MAX] = "";
    const char *why;

    if (!join_words(body, seen, line)) {
        return "a token needs a name and a role of one word each, and may have bindings";
    }
    if ((seen & HAS_TTL) != 0 && (body->ttl_s == 0 || body->ttl_s > TTL_MAX_S)) {
        return "a token can be valid for one second to ten years, or without a limit";
    }
    why = token_parse(line, t);
    if (why == NULL && t->role == ROLE_JOIN && t->names_max != 0) {
        return "a token with the role join cannot limit the names of the nodes that it admits";
    }
    return why;
}

static void create(struct exchange *x)
{
    struct token_call *c = x->call->state;
    struct vault_record change;

    if (c->ttl_s != 0 && !vault_call_check_time(x)) {
        return;
    }
    c->token.created_s = service_time_s(x->host->service);
    c->token.expires_s = 0;
    if (c->ttl_s != 0) {
        c->token.expires_s = c->token.created_s + c->ttl_s + 1;
    }
    change = token_vault_change(&c->token, &x->call->texts);
    if (x->token != NULL) {
        token_vault_add_creator(&change, x->token, &x->call->texts);
    }
    vault_call_change(x, &change);
}

static void on_created(struct exchange *x)
{
    struct token_call *c = x->call->state;

    put_token(&x->out, &c->token);
    buf_put_string(&x->out, ",\"token\":\"");
    token_put_text(c->secret, &x->out);
    buf_put_string(&x->out, "\"}\n");
    explicit_bzero(c->secret, sizeof(c->secret));
    exchange_reply(x, MHD_HTTP_CREATED, "application/json");
}

void api_tokens_post(struct exchange *x)
{
    static const struct json_schema schema = {token_members,
                                              sizeof(token_members) / sizeof(token_members[0])};
    struct token_call c = {.call = {create, on_created}};
    struct token_body body = {.ttl_s = 0};
    struct buf text;
    ssize_t random_bytes;
    const char *why;
    uint32_t seen;

    if (!vault_call_read_body(x, &schema, &body, &seen)) {
        return;
    }
    /* Without authentication, any client could create a token that stays valid after tokens are
     * enabled. */
    if (x->host->tokens == NULL) {
        exchange_refuse(x, ERR_TOKENS_UNUSED, NULL);
        return;
    }
    why = read_token(&body, seen, &c.token);
    if (why != NULL) {
        exchange_refuse(x, ERR_BAD_REQUEST, why);
        return;
    }
    c.ttl_s = body.ttl_s;
    random_bytes = getrandom(c.secret, sizeof(c.secret), 0);
    CHECK(random_bytes == sizeof(c.secret));
    buf_init(&text, TOKEN_LINE_MAX);
    token_put_text(c.secret, &text);
    token_hash((const char *)text.data, text.len, c.token.digest);
    buf_fini(&text);
    vault_call_begin(x, &c.call, sizeof(c));
}

/* --- Listing ----------------------------------------------------------------------- */

static void put_creator(struct buf *out, const struct vault_record *record)
{
    struct token_creator creator;

    token_vault_read_creator(record, &creator);
    if (creator.name[0] != '\0') {
        buf_put_string(out, ",\"created_by\":");
        json_put_string(out, creator.name);
        buf_printf(out, ",\"created_by_fingerprint\":\"%s\"", creator.fingerprint);
    }
}

/* Responds with a page of tokens. The cursor is the hash of the last token on the previous page.
 * c->token.digest holds it. */
static void list(struct exchange *x)
{
    const struct token_call *c = x->call->state;
    const unsigned limit = query_limit(&x->query);
    char last[2 * TOKEN_DIGEST_LEN + 1];
    struct vault_record record;
    unsigned count = 0;
    bool more = false;
    struct token t;

    buf_put_string(&x->out, "{\"tokens\":[");
    for (size_t at = 0; vault_next(&x->host->vault, VAULT_TOKEN, &at, &record);) {
        if (!token_vault_read(&record, &t) ||
            memcmp(t.digest, c->token.digest, sizeof(t.digest)) <= 0) {
            continue;
        }
        if (count == limit) {
            more = true;
            break;
        }
        if (count > 0) {
            buf_put_char(&x->out, ',');
        }
        put_token(&x->out, &t);
        put_creator(&x->out, &record);
        buf_put_char(&x->out, '}');
        hex_format(t.digest, sizeof(t.digest), last);
        count++;
    }
    buf_put_char(&x->out, ']');
    if (more) {
        buf_put_string(&x->out, ",\"next\":\"");
        cursor_text_put(&x->out, last, strlen(last));
        buf_put_char(&x->out, '"');
    }
    buf_put_string(&x->out, "}\n");
    exchange_reply(x, MHD_HTTP_OK, "application/json");
}

void api_tokens_get(struct exchange *x)
{
    const struct query *q = &x->query;
    struct token_call c = {.call = {list, NULL}};

    if ((q->seen & QUERY_CURSOR) != 0 && (q->after_len != (size_t)2 * TOKEN_DIGEST_LEN ||
                                          !hex_parse(q->after, TOKEN_DIGEST_LEN, c.token.digest))) {
        exchange_refuse(x, ERR_BAD_QUERY,
                        "cursor= is not the `next` of a response of this version");
        return;
    }
    vault_call_begin(x, &c.call, sizeof(c));
}

/* --- Revoking ---------------------------------------------------------------------- */

static bool is_named(const struct exchange *x, const char *text)
{
    return strlen(text) == x->name_len && memcmp(text, x->name, x->name_len) == 0;
}

/* Finds an invitation that has no known author and is not revoked. It dates from before
 * FEATURE_KEY_HOLDERS, so any admin token may have made it. */
static bool find_anonymous_invitation(const struct exchange *x, struct invitations_entry *ret_entry)
{
    for (size_t at = 0; invitations_next(x, &at, ret_entry);) {
        const bool is_anonymous = ret_entry->record.author == INVITATION_BY_UNKNOWN;

        if (is_anonymous && invitations_find_end(x, ret_entry) != INVITATIONS_REVOKED) {
            return true;
        }
    }
    return false;
}

static void revoke_token(struct exchange *x)
{
    struct token_call *c = x->call->state;
    struct vault_record record,
        change = {.kind = VAULT_TOKEN, .key = c->token.digest, .key_len = TOKEN_DIGEST_LEN};
    unsigned count = 0;
    struct token t;

    for (size_t at = 0; vault_next(&x->host->vault, VAULT_TOKEN, &at, &record);) {
        char fingerprint[TOKEN_FINGERPRINT_MAX];

        if (!token_vault_read(&record, &t)) {
            continue;
        }
        token_vault_fingerprint(t.digest, fingerprint);
        if (is_named(x, fingerprint) || is_named(x, t.name)) {
            c->token = t;
            change.version = record.version;
            count++;
        }
    }
    if (count == 0) {
        exchange_refuse(x, ERR_TOKEN_NOT_FOUND, NULL);
    } else if (count > 1) {
        exchange_refuse(x, ERR_TOKEN_AMBIGUOUS, NULL);
    } else if (c->token.role == ROLE_ADMIN && find_anonymous_invitation(x, &c->invitation)) {
        invitations_revoke(&c->invitation);
        change = invitations_change(x, &c->invitation);
        vault_call_prepare(x, &change);
    } else {
        vault_call_change(x, &change);
    }
}

/* Whether the vault has a valid admin token other than `revoked`. */
static bool has_other_admin(const struct exchange *x, const struct token *revoked)
{
    const uint64_t now_s = service_time_s(x->host->service);
    struct vault_record record;
    struct token t;

    for (size_t at = 0; vault_next(&x->host->vault, VAULT_TOKEN, &at, &record);) {
        if (!token_vault_read(&record, &t) || t.role != ROLE_ADMIN) {
            continue;
        }
        if (t.expires_s != 0 && t.expires_s <= now_s) {
            continue;
        }
        if (memcmp(t.digest, revoked->digest, sizeof(t.digest)) != 0) {
            return true;
        }
    }
    return false;
}

static void on_revoked(struct exchange *x)
{
    const struct token_call *c = x->call->state;

    put_token(&x->out, &c->token);
    if (c->token.role == ROLE_ADMIN && !has_other_admin(x, &c->token)) {
        buf_put_string(&x->out,
                       ",\"warning\":\"that was the last admin token of the cluster; unless a file "
                       "of tokens has one, run `callsignd token new` on the host of a replica: see "
                       "'A lost admin token' in docs/operations/security.md\"");
    }
    buf_put_string(&x->out, "}\n");
    exchange_reply(x, MHD_HTTP_OK, "application/json");
}

void api_tokens_delete(struct exchange *x)
{
    const struct token_call c = {.call = {revoke_token, on_revoked}};

    if (write_take_no_conditions(x)) {
        vault_call_begin(x, &c.call, sizeof(c));
    }
}
