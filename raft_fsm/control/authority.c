/*
 * The encoding in commands and snapshots, all numbers little-endian:
 *
 *   u8 kind, 32 bytes of secret, u16 key_len, key
 */
#include "raft_fsm/control/authority.h"

#include <string.h>

#include "base/check.h"
#include "raft_fsm/table/siphash.h"

static const uint8_t digest_key[16] = "callsign author";

bool authority_terms_valid(const struct authority_terms *t)
{
    static const uint8_t zero[AUTHORITY_SECRET_BYTES];

    if (memcmp(t->secret, zero, sizeof zero) == 0) {
        return false;
    }
    if (t->kind == AUTHORITY_FINGERPRINT) {
        return t->key_len == AUTHORITY_FINGERPRINT_BYTES;
    }
    return t->kind == AUTHORITY_KEY && t->key_len > 0 && t->key_len <= AUTHORITY_KEY_MAX;
}

void authority_code(struct codec x, struct authority_terms *t)
{
    t->kind = codec_u8(x, t->kind);
    codec_array(x, t->secret, sizeof t->secret);
    t->key_len = codec_u16(x, t->key_len);
    t->key = codec_bytes(x, t->key, t->key_len);
}

bool authority_set(struct authority_record *a, const struct authority_terms *t)
{
    if (a->kind != AUTHORITY_NONE) {
        return false;
    }
    CHECK(authority_terms_valid(t));
    a->kind = t->kind;
    memcpy(a->secret, t->secret, sizeof a->secret);
    a->key_len = (uint16_t)t->key_len;
    memcpy(a->key, t->key, t->key_len);
    return true;
}

struct authority_terms authority_terms_of(const struct authority_record *a)
{
    struct authority_terms t = {.kind = a->kind, .key = a->key, .key_len = a->key_len};

    CHECK(a->kind != AUTHORITY_NONE);
    memcpy(t.secret, a->secret, sizeof t.secret);
    return t;
}

uint64_t authority_digest(const struct authority_record *a)
{
    const uint64_t kind = a->kind;
    uint8_t text[AUTHORITY_SECRET_BYTES + AUTHORITY_KEY_MAX];

    if (a->kind == AUTHORITY_NONE) {
        return 0;
    }
    memcpy(text, a->secret, sizeof a->secret);
    memcpy(text + sizeof a->secret, a->key, a->key_len);
    return siphash_1_3(digest_key, &kind, 1, text, sizeof a->secret + a->key_len);
}
