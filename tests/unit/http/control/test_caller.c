#include <setjmp.h>
#include <stdarg.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "http/control/caller.h"
#include "http/control/node_token.h"
#include "runtime_list.h"

/* A node with id 5 that lives, and one with id 9 that was removed. */
static struct runtime_list *make_runtime_list(void)
{
    struct runtime_list *r = calloc(1, sizeof(*r) + 2 * sizeof(r->at[0]));

    assert_non_null(r);
    atomic_init(&r->references, 1);
    r->revision = 10;
    r->enabled = true;
    r->authority.kind = AUTHORITY_KEY;
    memset(r->authority.secret, 7, sizeof(r->authority.secret));
    r->count = 2;
    r->at[0].runtime = (struct runtime){.id = 5, .uuid = {1, 2, 3}, .state = RUNTIME_STARTED};
    r->at[1].runtime = (struct runtime){.id = 9, .uuid = {4, 5, 6}, .state = RUNTIME_REMOVED};
    return r;
}

/* Looks for the caller with the token that a node with this id and name has. */
static enum err find(const struct runtime_list *r, uint64_t id, const uint8_t uuid[NODE_NAME_BYTES],
                     bool named)
{
    char token[NODE_TOKEN_MAX], name[NODE_NAME_DIGITS + 1];
    uint64_t found = 0;
    enum err err;

    node_token_format(r->authority.secret, uuid, id, token);
    node_name_format(uuid, name);
    assert_true(caller_is_node(token, strlen(token)));
    err = caller_find(r, token, strlen(token), named ? name : NULL, &found);
    assert_int_equal(found, err == ERR_OK ? id : 0);
    return err;
}

static void test_nodes_that_the_runtime_list_shows(void **state)
{
    const uint8_t alive[NODE_NAME_BYTES] = {1, 2, 3}, removed[NODE_NAME_BYTES] = {4, 5, 6};
    struct runtime_list *r = make_runtime_list();

    (void)state;
    assert_int_equal(find(r, 5, alive, false), ERR_OK);
    /* The name of the record counts, not that of the request. */
    assert_int_equal(find(r, 5, removed, true), ERR_UNAUTHORIZED);
    assert_int_equal(find(r, 9, removed, true), ERR_UNAUTHORIZED);
    /* A record that was forgotten, or never was. */
    assert_int_equal(find(r, 7, alive, true), ERR_UNAUTHORIZED);
    runtime_list_release(r);
}

static void test_a_node_that_the_runtime_list_does_not_show_yet(void **state)
{
    const uint8_t uuid[NODE_NAME_BYTES] = {8};
    struct runtime_list *r = make_runtime_list();

    (void)state;
    assert_int_equal(find(r, 11, uuid, true), ERR_OK);
    assert_int_equal(find(r, 11, uuid, false), ERR_NOT_CAUGHT_UP);
    /* A replica that has just started knows no secret. */
    r->authority.kind = AUTHORITY_NONE;
    assert_int_equal(find(r, 11, uuid, true), ERR_NOT_CAUGHT_UP);
    runtime_list_release(r);
}

static void test_forged_tokens(void **state)
{
    const uint8_t alive[NODE_NAME_BYTES] = {1, 2, 3};
    struct runtime_list *r = make_runtime_list();
    char token[NODE_TOKEN_MAX];
    uint64_t found = 0;

    (void)state;
    node_token_format(r->authority.secret, alive, 11, token);
    assert_int_equal(
        caller_find(r, token, strlen(token), "00000000-0000-0000-0000-000000000000", &found),
        ERR_UNAUTHORIZED);
    node_token_format(r->authority.secret, alive, 5, token);
    token[strlen(token) - 1] ^= 1;
    assert_int_equal(caller_find(r, token, strlen(token), NULL, &found), ERR_UNAUTHORIZED);
    assert_int_equal(found, 0);
    runtime_list_release(r);
}

static void test_other_tokens(void **state)
{
    static const char *const others[] = {
        "",
        ".",
        "5",
        "5.abc",
        "callsign_0123456789012345678901234567890123456789012345678901234567890123",
        ".0123456789012345678901234567890123456789012345678901234567890123",
        "x.0123456789012345678901234567890123456789012345678901234567890123",
    };

    (void)state;
    for (size_t i = 0; i < sizeof(others) / sizeof(others[0]); i++) {
        assert_false(caller_is_node(others[i], strlen(others[i])));
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_nodes_that_the_runtime_list_shows),
        cmocka_unit_test(test_a_node_that_the_runtime_list_does_not_show_yet),
        cmocka_unit_test(test_forged_tokens),
        cmocka_unit_test(test_other_tokens),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
