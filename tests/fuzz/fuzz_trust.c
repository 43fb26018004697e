/*
 * fuzz_trust.c - invitations, the response to a join, the file `vault`, and its records.
 *
 * The first byte selects the format. Checksums are added here, or hardly any input would pass them.
 */
#include <gnutls/gnutls.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "base/crc32c.h"
#include "daemon/keystore.h"
#include "http/token_vault.h"
#include "setup/setup_internal.h"
#include "trust/invitation.h"

enum { BYTES_MAX = 4 << 20 };

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

/* What was read is written as a text that gives the same again. */
static void try_text(struct buf *text)
{
    struct invitation first, second;

    buf_put_char(text, '\0');
    if (invitation_parse((const char *)text->data, &first)) {
        buf_reset(text);
        invitation_format(&first, text);
        buf_put_char(text, '\0');
        CHECK(invitation_parse((const char *)text->data, &second));
        CHECK(first.id == second.id && first.count == second.count &&
              memcmp(first.pin, second.pin, sizeof first.pin) == 0);
    }
}

static void try_invitation(const uint8_t *data, size_t size, struct buf *b)
{
    gnutls_datum_t text;

    buf_put(b, data, size);
    buf_put_u32(b, crc32c(0, data, size));
    CHECK(gnutls_base64_encode2(&(gnutls_datum_t){b->data, (unsigned)b->len}, &text) == 0);
    buf_reset(b);
    buf_put_string(b, INVITATION_PREFIX);
    for (unsigned i = 0; i < text.size && text.data[i] != '='; i++) {
        buf_put_u8(b, text.data[i] == '+' ? '-' : text.data[i] == '/' ? '_' : text.data[i]);
    }
    gnutls_free(text.data);
    try_text(b);
}

static void try_record(const struct vault_record *record, struct buf *b)
{
    struct invitation_record invitation;
    char cluster[CERTIFY_CLUSTER_MAX];
    struct token token;
    struct ca ca;

    buf_reset(b);
    if (token_vault_read(record, &token)) {
        const struct vault_record again = token_vault_change(&token, b);
        struct token_creator creator;
        struct token same;

        token_vault_read_creator(record, &creator);
        CHECK(token_vault_read(&again, &same) && same.role == token.role);
    } else if (invitation_decode(record->value, record->value_len, &invitation)) {
        invitation_encode(&invitation, b);
        CHECK(b->len == record->value_len && memcmp(b->data, record->value, b->len) == 0);
    } else if (ca_decode(record->value, record->value_len, &ca)) {
        (void)ca_get_cluster(&ca, cluster);
        ca_encode(&ca, b);
        CHECK(b->len == record->value_len && memcmp(b->data, record->value, b->len) == 0);
    }
}

static void try_vault(const uint8_t *data, size_t size, struct buf *b)
{
    struct vault vault = {.version = 0};
    struct vault_record record;

    buf_put_string(b, "CSVAULT1");
    buf_put_u32(b, crc32c(0, data, size));
    buf_put(b, data, size);
    if (keystore_parse(b->data, b->len, &vault) != ERR_OK) {
        return;
    }
    for (enum vault_kind kind = VAULT_TOKEN; kind <= VAULT_CA_STEP; kind++) {
        for (size_t at = 0; vault_next(&vault, kind, &at, &record);) {
            try_record(&record, b);
        }
    }
    vault_fini(&vault);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static struct setup_welcome welcome;
    char why[SETUP_WHY_MAX];
    struct buf b;

    if (size == 0 || size > BYTES_MAX / 2) {
        return 0;
    }
    buf_init(&b, BYTES_MAX);
    if (data[0] == 'H') {
        int64_t date_s;

        (void)setup_read_date((const char *)data, size, &date_s);
        CHECK(setup_read_response((const char *)data, size, &welcome, why) != 200 ||
              welcome.join[0] != '\0');
    } else if (data[0] == 'v') {
        try_vault(data + 1, size - 1, &b);
    } else if (data[0] == 'i') {
        try_invitation(data + 1, size - 1, &b);
    } else {
        buf_put(&b, data, size);
        try_text(&b);
    }
    buf_fini(&b);
    return 0;
}
