/* The first records in the vault of a new cluster, for `callsignd init` and `callsignd pod`. */
#include <stdio.h>
#include <time.h>

#include "base/hex.h"
#include "http/token_vault.h"
#include "setup/setup_internal.h"

enum { NAME_BYTES = 6 }; /* random bytes in the name of a cluster */

void setup_add_ca(struct setup *s, struct vault *vault)
{
    uint8_t number[SETUP_SEED_BYTES];
    char digits[2 * NAME_BYTES + 1];
    struct buf value;

    setup_derive(s, "name", number);
    hex_format(number, NAME_BYTES, digits);
    (void)snprintf(s->cluster, sizeof s->cluster, SETUP_CLUSTER_PREFIX "%s", digits);
    ca_init(&s->welcome.ca, s->cluster);
    buf_init(&value, VAULT_VALUE_MAX);
    setup_add_record(vault, ca_change(&s->welcome.ca, &value));
    buf_fini(&value);
}

bool setup_add_token(struct setup *s, struct token *token, struct vault *vault, struct buf *text)
{
    uint8_t secret[SETUP_SEED_BYTES];
    struct vault_record change;
    struct buf value;
    enum err err;

    setup_derive(s, "token", secret);
    token_put_text(secret, text);
    token_hash((const char *)text->data, text->len, token->digest);
    token->created_s = (uint64_t)time(NULL);
    buf_init(&value, VAULT_VALUE_MAX);
    change = token_vault_change(token, &value);
    err = vault_set(vault, &change);
    buf_fini(&value);
    if (err != ERR_OK) {
        return setup_fail(s, "cannot add the token %s: %s", token->name, err_text(err));
    }
    return true;
}

void setup_add_restore_due(struct vault *vault)
{
    static const uint8_t present = 1;
    const struct vault_record due = {
        .kind = VAULT_RESTORE_DUE, .value = &present, .value_len = sizeof present};

    setup_add_record(vault, due);
}
