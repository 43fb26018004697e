/* The credentials of the first replica of a new cluster. */
#include <stdio.h>
#include <time.h>

#include "base/hex.h"
#include "http/token_vault.h"
#include "setup/setup_internal.h"

enum { NAME_BYTES = 6 }; /* random ones in the name of a cluster */

bool setup_first(struct setup *s)
{
    struct token admin = {.name = "admin", .role = ROLE_ADMIN, .created_s = (uint64_t)time(NULL)};
    uint8_t secret[SETUP_SEED_BYTES];
    char digits[2 * NAME_BYTES + 1];
    struct vault vault = {.version = 0};
    struct buf text, value;
    bool is_done;

    setup_derive(s, "name", secret);
    hex_format(secret, NAME_BYTES, digits);
    (void)snprintf(s->cluster, sizeof s->cluster, "callsign-%s", digits);
    ca_init(&s->welcome.ca, s->cluster, time(NULL));
    buf_init(&text, TOKEN_LINE_MAX);
    buf_init(&value, VAULT_VALUE_MAX);
    setup_derive(s, "token", secret);
    token_put_text(secret, &text);
    token_hash((const char *)text.data, text.len, admin.digest);
    buf_put_char(&text, '\n');
    setup_add_record(&vault, token_vault_change(&admin, &value));
    setup_add_record(&vault, ca_change(&s->welcome.ca, &value));
    is_done =
        setup_check_settings(s) && setup_write_keys(s, &vault) && setup_write_profile(s, &text);
    buf_fini(&text);
    buf_fini(&value);
    vault_fini(&vault);
    return is_done;
}
