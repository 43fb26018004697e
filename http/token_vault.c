#include "http/token_vault.h"

#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "base/buf.h"
#include "base/check.h"
#include "base/hex.h"
#include "base/mem.h"

enum { FINGERPRINT_BYTES = TOKEN_FINGERPRINT_MAX / 2 };

void token_vault_fingerprint(const uint8_t digest[TOKEN_DIGEST_LEN],
                             char ret_fingerprint[TOKEN_FINGERPRINT_MAX])
{
    hex_format(digest, FINGERPRINT_BYTES, ret_fingerprint);
}

bool token_vault_has(const struct vault *v, const uint8_t digest[TOKEN_DIGEST_LEN])
{
    struct vault_record record = {.kind = VAULT_TOKEN, .key = digest, .key_len = TOKEN_DIGEST_LEN};

    return vault_find(v, &record);
}

void token_vault_put_bindings(const struct token *t, struct buf *out)
{
    const char *separator = "";

    for (unsigned i = 0; i < t->envs_count; i++) {
        buf_printf(out, "%s%" PRIu64, i == 0 ? "env=" : ",", t->envs[i]);
        separator = " ";
    }
    if (t->node_bound) {
        buf_printf(out, "%snode=%" PRIu64, separator, t->node_id);
        separator = " ";
    }
    if (t->names_max != 0) {
        buf_printf(out, "%snames=%" PRIu64, separator, t->names_max);
        separator = " ";
    }
    if (t->bytes_max != 0) {
        buf_printf(out, "%sbytes=%" PRIu64, separator, t->bytes_max);
        separator = " ";
    }
    if (t->own_leases) {
        buf_printf(out, "%sown-leases", separator);
    }
    if (t->leases) {
        buf_printf(out, "%sleases", separator);
    }
    if (t->own_names) {
        buf_put_string(out, " own-names");
    }
}

struct vault_record token_vault_change(const struct token *t, struct buf *value)
{
    buf_reset(value);
    buf_put_u64(value, t->created_s);
    buf_printf(value, "%s %s ", t->name, token_role(t));
    token_vault_put_bindings(t, value);
    CHECK(!value->overflow);
    return (struct vault_record){.kind = VAULT_TOKEN,
                                 .key = t->digest,
                                 .key_len = sizeof(t->digest),
                                 .value = value->data,
                                 .value_len = value->len,
                                 .expires_s = t->expires_s};
}

void token_vault_add_creator(struct vault_record *change, const struct token *creator,
                             struct buf *value)
{
    buf_put_char(value, '\0');
    buf_put(value, creator->digest, FINGERPRINT_BYTES);
    buf_put_string(value, creator->name);
    CHECK(!value->overflow);
    change->value = value->data;
    change->value_len = value->len;
}

void token_vault_read_creator(const struct vault_record *record, struct token_creator *ret_creator)
{
    const uint8_t *fingerprint;
    struct cursor in;

    *ret_creator = (struct token_creator){.name = ""};
    cursor_init(&in, record->value, record->value_len);
    (void)cursor_u64(&in);
    if (in.bad) {
        return;
    }
    (void)cursor_bytes(&in, strnlen((const char *)in.at, cursor_left(&in)) + 1);
    fingerprint = cursor_bytes(&in, FINGERPRINT_BYTES);
    if (in.bad || cursor_left(&in) > TOKEN_NAME_MAX) {
        return;
    }
    hex_format(fingerprint, FINGERPRINT_BYTES, ret_creator->fingerprint);
    memcpy(ret_creator->name, in.at, cursor_left(&in));
}

bool token_vault_read(const struct vault_record *record, struct token *ret_token)
{
    char line[TOKEN_LINE_MAX] = "";
    uint64_t created_s;
    struct cursor in;

    cursor_init(&in, record->value, record->value_len);
    created_s = cursor_u64(&in);
    if (in.bad || record->key_len != TOKEN_DIGEST_LEN || cursor_left(&in) >= sizeof(line)) {
        return false;
    }
    memcpy(line, in.at, cursor_left(&in));
    if (token_parse(line, ret_token) != NULL) {
        return false;
    }
    memcpy(ret_token->digest, record->key, TOKEN_DIGEST_LEN);
    ret_token->is_replicated = true;
    ret_token->created_s = created_s;
    ret_token->expires_s = record->expires_s;
    return true;
}

static void note_expiry(struct token *t, uint64_t now_s, struct token_period *period)
{
    if (t->expires_s == 0) {
        return;
    }
    t->has_expired = t->expires_s <= now_s;
    if (t->has_expired && t->expires_s > period->from_s) {
        period->from_s = t->expires_s;
    }
    if (!t->has_expired && t->expires_s < period->until_s) {
        period->until_s = t->expires_s;
    }
}

struct tokens *token_vault_combine(const struct tokens *file, const struct vault *v, uint64_t now_s,
                                   struct token_period *ret_period)
{
    struct vault_record record;
    struct tokens *combined;
    struct token *more;
    size_t count = 0, at = 0;

    while (vault_next(v, VAULT_TOKEN, &at, &record)) {
        count++;
    }
    more = mem_zalloc(count + 1, sizeof(*more));
    *ret_period = (struct token_period){.until_s = UINT64_MAX};
    for (count = 0, at = 0; vault_next(v, VAULT_TOKEN, &at, &record);) {
        if (token_vault_read(&record, &more[count])) {
            note_expiry(&more[count], now_s, ret_period);
            count++;
        }
    }
    combined = tokens_combine(file, more, count);
    free(more);
    return combined;
}
