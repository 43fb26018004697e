/*
 * The value of a record, little-endian: u64 step that the replica has installed (0: none), and for
 * a former member u64 step at which it left.
 */
#include "trust/keyholders.h"

#include <string.h>

#include "base/buf.h"

static bool is_member(const struct keyholders *k, uint64_t id)
{
    for (unsigned i = 0; i < k->count; i++) {
        if (k->members[i] == id) {
            return true;
        }
    }
    return false;
}

/* Returns the CA step at which the replica left the cluster, or 0 if the record has none. */
static uint64_t left_step(const struct vault_record *record)
{
    struct cursor in;
    uint64_t step;

    cursor_init(&in, record->value, record->value_len);
    (void)cursor_u64(&in);
    step = cursor_u64(&in);
    return in.bad ? 0 : step;
}

static bool has_newest_key(const struct keyholders *k, const struct vault_record *record)
{
    const uint64_t left = left_step(record);

    return left == 0 || ca_generation(left) >= ca_generation(k->ca->step);
}

/* During a rotation, every replica with a record holds the old key (invariant 2). */
static bool has_trusted_key(const struct keyholders *k, const struct vault_record *record)
{
    return k->ca->phase != CA_STEADY || has_newest_key(k, record);
}

/* --- Changes ------------------------------------------------------------------------- */

/* Builds the change that replaces `version` of the record of replica `id`. `left` is the CA step at
 * which the replica left the cluster, or 0 if it is a member. */
static void make_change(uint64_t id, uint64_t version, uint64_t left,
                        struct keyholders_change *ret_change)
{
    struct buf value;

    buf_init(&value, sizeof ret_change->value);
    buf_put_u64(&value, 0);
    if (left != 0) {
        buf_put_u64(&value, left);
    }
    memcpy(ret_change->value, value.data, value.len);
    vault_put_id(id, ret_change->key);
    ret_change->record = (struct vault_record){.kind = VAULT_CA_STEP,
                                               .key = ret_change->key,
                                               .key_len = sizeof ret_change->key,
                                               .value = ret_change->value,
                                               .value_len = value.len,
                                               .version = version};
    buf_fini(&value);
}

static bool find_new_member(const struct keyholders *k, struct keyholders_change *ret_change)
{
    for (unsigned i = 0; i < k->count; i++) {
        uint8_t key[VAULT_ID_BYTES];
        struct vault_record record = {.kind = VAULT_CA_STEP, .key = key, .key_len = sizeof key};

        vault_put_id(k->members[i], key);
        if (!vault_find(k->vault, &record) || left_step(&record) != 0) {
            make_change(k->members[i], record.version, 0, ret_change);
            return true;
        }
    }
    return false;
}

static bool find_former_member(const struct keyholders *k, struct keyholders_change *ret_change)
{
    struct vault_record record;

    for (size_t at = 0; vault_next(k->vault, VAULT_CA_STEP, &at, &record);) {
        const uint64_t id = vault_get_id(&record);

        if (id == 0 || is_member(k, id)) {
            continue;
        }
        if (left_step(&record) == 0) {
            make_change(id, record.version, k->ca->step, ret_change);
            return true;
        }
        if (!has_trusted_key(k, &record)) {
            make_change(id, record.version, 0, ret_change);
            ret_change->record.value_len = 0;
            return true;
        }
    }
    return false;
}

bool keyholders_find_change(const struct keyholders *k, struct keyholders_change *ret_change)
{
    if (find_new_member(k, ret_change)) {
        return true;
    }
    return find_former_member(k, ret_change);
}

/* --- Former members ------------------------------------------------------------------ */

static bool is_former(const struct keyholders *k, const struct vault_record *record)
{
    const uint64_t id = vault_get_id(record);

    return id != 0 && !is_member(k, id);
}

bool keyholders_next_former(const struct keyholders *k, size_t *at, uint64_t *ret_id)
{
    struct vault_record record;

    while (vault_next(k->vault, VAULT_CA_STEP, at, &record)) {
        if (is_former(k, &record) && has_trusted_key(k, &record)) {
            *ret_id = vault_get_id(&record);
            return true;
        }
    }
    return false;
}

bool keyholders_former_has_newest(const struct keyholders *k)
{
    struct vault_record record;

    for (size_t at = 0; vault_next(k->vault, VAULT_CA_STEP, &at, &record);) {
        if (is_former(k, &record) && has_newest_key(k, &record)) {
            return true;
        }
    }
    return false;
}
