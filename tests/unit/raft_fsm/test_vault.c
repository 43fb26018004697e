#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "base/buf.h"
#include "raft_fsm/vault.h"

static const uint8_t value[VAULT_VALUE_MAX] = "a value";

static enum err set(struct vault *v, enum vault_kind kind, uint64_t id, size_t len,
                    uint64_t version)
{
    uint8_t key[VAULT_ID_BYTES];

    vault_put_id(id, key);
    return vault_set(v, &(struct vault_record){kind, key, sizeof key, value, len, version, 0});
}

static void a_change_needs_the_version_that_was_read(void **state)
{
    struct vault v = {.version = 0};

    (void)state;
    assert_int_equal(set(&v, VAULT_TOKEN, 1, 7, 0), ERR_OK);
    assert_int_equal(set(&v, VAULT_TOKEN, 1, 7, 0), ERR_PRECONDITION_FAILED);
    assert_int_equal(set(&v, VAULT_TOKEN, 1, 0, 1), ERR_OK);
    assert_int_equal(v.len, 0);
    /* A late removal does not hit the next record with that key. */
    assert_int_equal(set(&v, VAULT_TOKEN, 1, 7, 0), ERR_OK);
    assert_int_equal(set(&v, VAULT_TOKEN, 1, 0, 1), ERR_PRECONDITION_FAILED);
    assert_int_equal(v.version, 3);
    vault_fini(&v);
}

static void records_rise_by_id_also_after_they_were_written_and_read(void **state)
{
    static const uint64_t added[] = {256, 3, 1, 70000}, rising[] = {1, 3, 256, 70000};
    struct vault v = {.version = 0}, read = {.version = 0};
    struct vault_record record;
    struct cursor in;
    struct buf bytes;
    size_t at = 0;

    (void)state;
    for (unsigned i = 0; i < 4; i++) {
        assert_int_equal(set(&v, VAULT_INVITATION, added[i], 7, 0), ERR_OK);
        assert_int_equal(set(&v, VAULT_TOKEN, added[i], 7, 0), ERR_OK);
    }
    buf_init(&bytes, VAULT_BYTES_MAX);
    vault_write(&v, &bytes);
    cursor_init(&in, bytes.data, bytes.len);
    assert_int_equal(vault_read(&in, &read), ERR_OK);
    assert_int_equal(read.digest, v.digest);
    for (unsigned i = 0; i < 4; i++) {
        assert_true(vault_next(&read, VAULT_INVITATION, &at, &record));
        assert_int_equal(vault_get_id(&record), rising[i]);
    }
    assert_false(vault_next(&read, VAULT_INVITATION, &at, &record));
    vault_fini(&read);
    cursor_init(&in, bytes.data, bytes.len - 1);
    assert_int_equal(vault_read(&in, &read), ERR_MALFORMED);
    buf_fini(&bytes);
    vault_fini(&v);
}

static void tokens_leave_room_for_invitations(void **state)
{
    struct vault v = {.version = 0};
    uint64_t id = 1;

    (void)state;
    while (set(&v, VAULT_TOKEN, id, VAULT_VALUE_MAX, 0) == ERR_OK) {
        id++;
    }
    assert_int_equal(set(&v, VAULT_TOKEN, id, VAULT_VALUE_MAX, 0), ERR_VAULT_FULL);
    assert_int_equal(set(&v, VAULT_INVITATION, 1, VAULT_VALUE_MAX, 0), ERR_OK);
    assert_int_equal(set(&v, VAULT_TOKEN, 1, 0, 1), ERR_OK);
    vault_fini(&v);
}

static void credentials_are_the_tokens_and_the_ca(void **state)
{
    struct vault v = {.version = 0}, copy = {.version = 0};
    struct vault_record record;

    (void)state;
    for (enum vault_kind kind = VAULT_TOKEN; kind <= VAULT_RESTORE_DUE; kind++) {
        assert_int_equal(set(&v, kind, 1, 7, 0), ERR_OK);
    }
    vault_copy_credentials(&copy, &v);
    for (enum vault_kind kind = VAULT_TOKEN; kind <= VAULT_RESTORE_DUE; kind++) {
        const bool is_credential = kind == VAULT_TOKEN || kind == VAULT_CA;

        assert_int_equal(vault_find_missing(&v, &copy, kind, &record), !is_credential);
    }
    vault_fini(&copy);
    vault_fini(&v);
}

static void missing_records_are_found_in_order(void **state)
{
    struct vault v = {.version = 0}, other = {.version = 0};
    struct vault_record record;

    (void)state;
    for (uint64_t id = 1; id <= 5; id++) {
        assert_int_equal(set(&v, VAULT_TOKEN, 2 * id, 7, 0), ERR_OK);
        assert_int_equal(set(&other, VAULT_TOKEN, 2 * id - 1, 7, 0), ERR_OK);
    }
    for (uint64_t id = 2; id <= 10; id += 2) {
        assert_true(vault_find_missing(&v, &other, VAULT_TOKEN, &record));
        assert_int_equal(vault_get_id(&record), id);
        assert_int_equal(set(&other, VAULT_TOKEN, id, 7, 0), ERR_OK);
    }
    assert_false(vault_find_missing(&v, &other, VAULT_TOKEN, &record));
    vault_fini(&other);
    vault_fini(&v);
}

static void only_a_restore_that_was_due_changes_the_vault(void **state)
{
    const struct vault_record due = {.kind = VAULT_RESTORE_DUE, .value = value, .value_len = 1};
    struct vault v = {.version = 0};

    (void)state;
    assert_int_equal(vault_set(&v, &due), ERR_OK);
    assert_int_equal(set(&v, VAULT_TOKEN, 1, 7, 0), ERR_OK);
    assert_true(v.is_restore_due);
    for (unsigned i = 0; i < 2; i++) {
        vault_note_restore(&v);
        assert_false(v.is_restore_due);
        assert_int_equal(v.version, 3);
    }
    vault_fini(&v);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_change_needs_the_version_that_was_read),
        cmocka_unit_test(records_rise_by_id_also_after_they_were_written_and_read),
        cmocka_unit_test(tokens_leave_room_for_invitations),
        cmocka_unit_test(credentials_are_the_tokens_and_the_ca),
        cmocka_unit_test(missing_records_are_found_in_order),
        cmocka_unit_test(only_a_restore_that_was_due_changes_the_vault),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
