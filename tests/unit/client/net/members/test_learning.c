#include "client/c/net/members/learning.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "client/c/net/host.h"
#include "client/c/text.h"

#define A          "10.0.0.1:8101"
#define B          "10.0.0.2:8101"
#define C          "[fd00::3]:8101"
#define Q(address) "\"" address "\""

enum { OURS = 1, THEIRS = 2, LEARNED = LEARNING_GIVEN_MAX };

static struct learning l;

static void give(const char *url)
{
    l.given[l.given_count++].host = host_new(url);
}

static int forget_all(void **state)
{
    (void)state;
    for (size_t i = 0; i < l.given_count; i++) {
        host_release(l.given[i].host);
    }
    memset(&l, 0, sizeof(l));
    return 0;
}

static const char *list(unsigned cluster, unsigned version, const char *addresses, const char *self,
                        const char *local)
{
    static char json[1024];

    (void)snprintf(json, sizeof(json),
                   "{\"version\":\"%016x\",\"cluster\":\"%032x\",\"addresses\":[%s],"
                   "\"self\":\"%s\",\"local\":\"%s\"}",
                   version, cluster, addresses, self, local);
    return json;
}

static void a_new_list_replaces_the_old(void **state)
{
    (void)state;
    give("http://" A);
    assert_string_equal(learning_version(&l, 0), "0");
    assert_true(learning_take(&l, 0, list(OURS, 7, Q(A) "," Q(B), A, A)));
    assert_false(learning_take(&l, 0, list(OURS, 7, Q(A) "," Q(B), A, A)));
    assert_true(learning_take(&l, LEARNED, list(OURS, 2, Q(A) "," Q(C), "", B)));
    assert_int_equal(l.list.count, 2);
    assert_string_equal(l.list.addresses[1], C);
    assert_string_equal(learning_version(&l, 0), "0000000000000002");
}

static void a_proxy_teaches_only_its_version(void **state)
{
    (void)state;
    give("http://10.0.0.1:80");
    assert_true(learning_take(&l, 0, list(OURS, 7, Q(A) "," Q(B), A, A)));
    assert_int_equal(l.list.count, 0);
    assert_string_equal(learning_version(&l, 0), "0000000000000007");
}

static void the_members_remain_if_an_endpoint_becomes_a_proxy(void **state)
{
    (void)state;
    give("http://" A);
    assert_true(learning_take(&l, 0, list(OURS, 1, Q(A) "," Q(B), A, A)));
    assert_true(learning_take(&l, 0, list(OURS, 2, Q(B), B, B)));
    assert_int_equal(l.list.count, 2);
    assert_true(learning_take(&l, LEARNED, list(OURS, 2, Q(B), B, B)));
    assert_int_equal(l.list.count, 1);
}

static void another_address_of_a_member_is_direct(void **state)
{
    (void)state;
    give("http://localhost:8101");
    assert_true(learning_take(&l, 0, list(OURS, 1, Q(A) "," Q(B), A, "127.0.0.1:8101")));
    assert_int_equal(l.list.count, 2);
    assert_false(learning_is_former(&l, 0));
    assert_true(learning_take(&l, LEARNED, list(OURS, 2, Q(B), B, B)));
    assert_true(learning_is_former(&l, 0));
}

static void a_name_is_direct_by_its_address(void **state)
{
    struct sockaddr_storage resolved;
    struct address address;

    (void)state;
    give("http://name.invalid:8101");
    assert_true(address_parse(A, &address));
    assert_true(address_to_sockaddr(&address, &resolved));
    resolver_remember(l.given[0].host->resolver, &resolved);
    assert_true(learning_take(&l, 0, list(OURS, 1, Q(A) "," Q(B), A, A)));
    assert_int_equal(l.list.count, 2);
}

static void a_member_behind_nat_reports_its_removal(void **state)
{
    (void)state;
    give("http://" A);
    assert_true(learning_take(&l, 0, list(OURS, 1, Q(A), A, "172.17.0.2:1")));
    assert_true(learning_take(&l, 0, list(OURS, 2, Q(B), "", "172.17.0.2:1")));
    assert_true(learning_is_former(&l, 0));
}

static void an_unused_endpoint_leaves_and_returns(void **state)
{
    (void)state;
    give("http://" A);
    give("http://" C);
    assert_true(learning_take(&l, 0, list(OURS, 1, Q(A) "," Q(C), A, A)));
    assert_true(learning_take(&l, 0, list(OURS, 2, Q(A), A, A)));
    assert_true(learning_is_former(&l, 1));
    assert_true(learning_take(&l, 0, list(OURS, 1, Q(A) "," Q(C), A, A)));
    assert_false(learning_is_former(&l, 1));
}

static void no_list_changes_the_cluster(void **state)
{
    (void)state;
    give("http://" A);
    give("http://10.0.0.9");
    assert_true(learning_take(&l, 0, list(OURS, 1, Q(A) "," Q(B), A, A)));
    assert_false(learning_take(&l, LEARNED, list(THEIRS, 2, Q(B), B, B)));
    assert_false(learning_take(&l, 1, list(THEIRS, 2, Q(C), C, C)));
    assert_true(learning_is_foreign(list(THEIRS, 2, Q(C), C, C), l.own.cluster));
    assert_int_equal(l.list.count, 2);
}

static void malformed_lists_change_nothing(void **state)
{
    static const char *const wrong[] = {"7",        Q(""),      Q("a"),          Q("a:0"),
                                        Q("u@a:1"), Q("a:1/b"), Q("a:1\\u0000"), Q("a\\r\\n:1")};
    struct text_buf many;

    (void)state;
    give("http://" A);
    for (size_t i = 0; i < sizeof(wrong) / sizeof(wrong[0]); i++) {
        assert_false(learning_take(&l, 0, list(OURS, 1, wrong[i], A, A)));
    }
    assert_false(learning_take(&l, 0, "{\"addresses\":[]}"));
    text_init(&many, 512);
    text_put_string(&many, Q(A));
    for (unsigned count = 2; count <= LEARNING_MEMBERS_MAX + 1; count++) {
        text_put_string(&many, "," Q(B));
        (void)learning_take(&l, 0, list(OURS, count, text_string(&many), A, A));
    }
    assert_string_equal(l.list.version, "000000000000000f");
    text_fini(&many);
}

static void the_state_is_restored_only_for_its_endpoints(void **state)
{
    struct text_buf saved;

    text_init(&saved, LEARNING_SAVED_MAX);
    give("https://" A);
    assert_true(learning_take(&l, 0, list(OURS, 1, Q(B), "", A)));
    learning_save(&l, &saved);
    (void)forget_all(state);
    give("http://" A);
    assert_false(learning_restore(&l, text_string(&saved)));
    (void)forget_all(state);
    give("https://" A);
    assert_true(learning_restore(&l, text_string(&saved)));
    assert_string_equal(l.list.addresses[0], B);
    assert_true(learning_is_former(&l, 0));
    text_fini(&saved);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_teardown(a_new_list_replaces_the_old, forget_all),
        cmocka_unit_test_teardown(a_proxy_teaches_only_its_version, forget_all),
        cmocka_unit_test_teardown(the_members_remain_if_an_endpoint_becomes_a_proxy, forget_all),
        cmocka_unit_test_teardown(another_address_of_a_member_is_direct, forget_all),
        cmocka_unit_test_teardown(a_name_is_direct_by_its_address, forget_all),
        cmocka_unit_test_teardown(a_member_behind_nat_reports_its_removal, forget_all),
        cmocka_unit_test_teardown(an_unused_endpoint_leaves_and_returns, forget_all),
        cmocka_unit_test_teardown(no_list_changes_the_cluster, forget_all),
        cmocka_unit_test_teardown(malformed_lists_change_nothing, forget_all),
        cmocka_unit_test_teardown(the_state_is_restored_only_for_its_endpoints, forget_all),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
