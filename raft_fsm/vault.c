/*
 * All numbers little-endian:
 *
 *   a record:  u8 kind, u8 key_len, u16 value_len, u64 version, u64 expires_s, key, value
 *   a vault:   u64 version, the records
 */
#include "raft_fsm/vault.h"

#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "base/mem.h"
#include "raft_fsm/findings.h"
#include "raft_fsm/table/siphash.h"

enum { RECORD_HEAD_BYTES = 20 };

/* This hash key is not secret. It is part of the format and must not change. */
static const uint8_t digest_key[16] = "callsign vault";

/* --- Records ------------------------------------------------------------------- */

void vault_code_record(struct codec x, struct vault_record *record)
{
    record->kind = (enum vault_kind)codec_u8(x, record->kind);
    record->key_len = codec_u8(x, record->key_len);
    record->value_len = codec_u16(x, record->value_len);
    record->version = codec_u64(x, record->version);
    record->expires_s = codec_u64(x, record->expires_s);
    record->key = codec_bytes(x, record->key, record->key_len);
    record->value = codec_bytes(x, record->value, record->value_len);
}

bool vault_record_valid(const struct vault_record *record)
{
    return record->kind >= VAULT_TOKEN && record->kind <= VAULT_RESTORE_DUE &&
           record->key_len <= VAULT_KEY_MAX && record->value_len <= VAULT_VALUE_MAX;
}

void vault_put_id(uint64_t id, uint8_t ret_key[VAULT_ID_BYTES])
{
    for (unsigned i = VAULT_ID_BYTES; i > 0; i--, id >>= 8) {
        ret_key[i - 1] = (uint8_t)id;
    }
}

uint64_t vault_get_id(const struct vault_record *record)
{
    uint64_t id = 0;

    for (unsigned i = 0; record->key_len == VAULT_ID_BYTES && i < VAULT_ID_BYTES; i++) {
        id = id << 8 | record->key[i];
    }
    return id;
}

static int compare_records(const struct vault_record *a, const struct vault_record *b)
{
    if (a->kind != b->kind) {
        return a->kind < b->kind ? -1 : 1;
    }
    if (a->key_len != b->key_len) {
        return a->key_len < b->key_len ? -1 : 1;
    }
    if (a->key_len == 0) {
        return 0;
    }
    return memcmp(a->key, b->key, a->key_len);
}

/* Returns the offset of the next record. */
static size_t read_at(const struct vault *v, size_t at, struct vault_record *ret_record)
{
    struct cursor in;

    *ret_record = (struct vault_record){.kind = VAULT_TOKEN};
    cursor_init(&in, v->bytes + at, v->len - at);
    vault_code_record(codec_reader(&in), ret_record);
    CHECK(!in.bad);
    return v->len - cursor_left(&in);
}

/* --- Lookups ------------------------------------------------------------------- */

bool vault_next(const struct vault *v, enum vault_kind kind, size_t *at,
                struct vault_record *ret_record)
{
    while (*at < v->len) {
        struct vault_record record;

        *at = read_at(v, *at, &record);
        if (record.kind == kind) {
            *ret_record = record;
            return true;
        }
    }
    return false;
}

/* Where a record is, or belongs. */
struct vault_place {
    size_t from, to; /* byte offsets, which are equal if there is no such record */
    struct vault_record record;
};

static struct vault_place locate(const struct vault *v, const struct vault_record *wanted)
{
    struct vault_place place = {.from = 0};

    while (place.from < v->len) {
        const size_t next = read_at(v, place.from, &place.record);
        const int order = compare_records(&place.record, wanted);

        if (order == 0) {
            place.to = next;
            return place;
        }
        if (order > 0) {
            break;
        }
        place.from = next;
    }
    return (struct vault_place){.from = place.from, .to = place.from};
}

bool vault_find(const struct vault *v, struct vault_record *record)
{
    const struct vault_place place = locate(v, record);

    if (place.to > place.from) {
        *record = place.record;
    }
    return place.to > place.from;
}

bool vault_find_missing(const struct vault *v, const struct vault *other, enum vault_kind kind,
                        struct vault_record *ret_record)
{
    struct vault_record record, known;
    size_t other_at = 0;
    bool has_known = vault_next(other, kind, &other_at, &known);

    for (size_t at = 0; vault_next(v, kind, &at, &record);) {
        while (has_known && compare_records(&known, &record) < 0) {
            has_known = vault_next(other, kind, &other_at, &known);
        }
        if (!has_known || compare_records(&known, &record) > 0) {
            *ret_record = record;
            return true;
        }
    }
    return false;
}

/* --- Changing ------------------------------------------------------------------ */

void vault_fini(struct vault *v)
{
    if (v->bytes != NULL) {
        explicit_bzero(v->bytes, v->len);
        free(v->bytes);
    }
    *v = (struct vault){.version = 0};
}

static void replace(struct vault *v, uint64_t version, const uint8_t *bytes, size_t len)
{
    struct vault_record due = {.kind = VAULT_RESTORE_DUE};

    vault_fini(v);
    v->version = version;
    if (len > 0) {
        v->bytes = mem_copy(bytes, len);
    }
    v->len = len;
    if (version != 0) {
        /* siphash_1_3() needs a valid pointer even for 0 bytes. */
        const uint8_t *hashed = len > 0 ? bytes : digest_key;

        v->digest = siphash_1_3(digest_key, &version, 1, hashed, len);
    }
    v->is_restore_due = vault_find(v, &due);
}

void vault_copy(struct vault *to, const struct vault *from)
{
    vault_fini(to);
    *to = *from;
    to->bytes = NULL;
    if (from->len > 0) {
        to->bytes = mem_copy(from->bytes, from->len);
    }
}

void vault_copy_credentials(struct vault *to, const struct vault *from)
{
    struct buf out;

    buf_init(&out, VAULT_BYTES_MAX);
    for (size_t at = 0; at < from->len;) {
        struct vault_record record;

        at = read_at(from, at, &record);
        if (record.kind == VAULT_TOKEN || record.kind == VAULT_CA) {
            vault_code_record(codec_writer(&out), &record);
        }
    }
    CHECK(!out.overflow);
    replace(to, from->version, out.data, out.len);
    buf_fini(&out);
}

enum err vault_set(struct vault *v, const struct vault_record *change)
{
    const struct vault_place place = locate(v, change);
    const size_t before = place.to - place.from;
    size_t after = 0;
    const size_t max = change->kind == VAULT_TOKEN ? VAULT_TOKENS_BYTES_MAX : VAULT_BYTES_MAX;
    struct vault_record made = *change;
    struct buf out;

    DCHECK(vault_record_valid(change));
    if (place.record.version != change->version || v->version == UINT64_MAX) {
        return ERR_PRECONDITION_FAILED;
    }
    if (change->value_len > 0) {
        after = RECORD_HEAD_BYTES + change->key_len + change->value_len;
    }
    if (after > before && v->len - before + after > max) {
        return ERR_VAULT_FULL;
    }
    made.version = v->version + 1;
    buf_init(&out, VAULT_BYTES_MAX);
    buf_put(&out, v->bytes, place.from);
    if (after > 0) {
        vault_code_record(codec_writer(&out), &made);
    }
    if (place.to < v->len) {
        buf_put(&out, v->bytes + place.to, v->len - place.to);
    }
    CHECK(!out.overflow);
    replace(v, made.version, out.data, out.len);
    buf_fini(&out);
    return ERR_OK;
}

void vault_note_restore(struct vault *v)
{
    struct vault_record due = {.kind = VAULT_RESTORE_DUE};

    if (vault_find(v, &due)) {
        due.value_len = 0;
        (void)vault_set(v, &due);
    }
}

/* --- Snapshots ----------------------------------------------------------------- */

void vault_write(const struct vault *v, struct buf *out)
{
    buf_put_u64(out, v->version);
    buf_put(out, v->bytes, v->len);
}

enum err vault_read(struct cursor *in, struct vault *ret_vault)
{
    const uint64_t version = cursor_u64(in);
    const uint8_t *bytes = in->at;
    const size_t len = cursor_left(in);
    struct vault_record last = {.version = 0};

    if (in->bad || version == 0 || len > VAULT_BYTES_MAX) {
        return ERR_MALFORMED;
    }
    while (cursor_left(in) > 0) {
        struct vault_record record = {.kind = VAULT_TOKEN};

        vault_code_record(codec_reader(in), &record);
        if (in->bad || !vault_record_valid(&record) || record.value_len == 0 ||
            record.version == 0 || record.version > version ||
            compare_records(&last, &record) >= 0) {
            return ERR_MALFORMED;
        }
        last = record;
    }
    replace(ret_vault, version, bytes, len);
    return ERR_OK;
}

void vault_verify(const struct vault *vault, struct findings *f)
{
    struct vault rebuilt = {.version = 0};

    replace(&rebuilt, vault->version, vault->bytes, vault->len);
    findings_expect(f, rebuilt.digest == vault->digest, "vault: the digest matches the records");
    findings_expect(f, rebuilt.is_restore_due == vault->is_restore_due,
                    "vault: is_restore_due matches the records");
    vault_fini(&rebuilt);
}
