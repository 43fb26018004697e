#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "base/buf.h"
#include "vault.h"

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

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_change_needs_the_version_that_was_read),
        cmocka_unit_test(records_rise_by_id_also_after_they_were_written_and_read),
        cmocka_unit_test(tokens_leave_room_for_invitations),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
