#include "client/c/net/members/endpoints.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "client/c/net/attempt.h"
#include "client/c/net/host.h"

static char token[] = "secret";
static struct channel_config config;
static struct learning l;
static struct endpoints *set;

static void give(const char *url, const char *self)
{
    struct learning_given *given = &l.given[l.given_count++];

    given->host = host_new(url);
    given->is_direct = true;
    (void)snprintf(given->self, sizeof(given->self), "%s", self);
}

/* Makes the next set. */
static void announce(const char *first, const char *second)
{
    struct endpoints *before = set;

    l.list.count = 2;
    (void)snprintf(l.list.addresses[0], ADDRESS_TEXT_MAX, "%s", first);
    (void)snprintf(l.list.addresses[1], ADDRESS_TEXT_MAX, "%s", second);
    set = endpoints_new(&l, &config, before);
    assert_non_null(set);
    endpoints_release(before);
}

static int release_all(void **state)
{
    (void)state;
    endpoints_release(set);
    set = NULL;
    for (size_t i = 0; i < l.given_count; i++) {
        host_release(l.given[i].host);
    }
    memset(&l, 0, sizeof(l));
    memset(&config, 0, sizeof(config));
    return 0;
}

static void one_https_endpoint_decides_the_scheme(void **state)
{
    (void)state;
    give("http://a:1", "a:1");
    give("https://b:1", "b:1");
    announce("a:1", "c:1");
    assert_int_equal(set->count, 3);
    assert_string_equal(set->at[2].url, "https://c:1");
}

static void a_token_stays_on_loopback(void **state)
{
    (void)state;
    give("http://127.0.0.1:1", "10.0.0.1:1");
    announce("10.0.0.1:1", "127.0.0.1:2");
    assert_int_equal(set->count, 3);
    config.token = token;
    announce("10.0.0.1:1", "127.0.0.1:2");
    assert_int_equal(set->count, 2);
    assert_string_equal(set->at[1].url, "http://127.0.0.1:2");
    config.insecure_token = true;
    announce("10.0.0.1:1", "b:1");
    assert_int_equal(set->count, 1);
}

static void an_insecure_token_follows_a_remote_endpoint(void **state)
{
    (void)state;
    config = (struct channel_config){.token = token, .insecure_token = true};
    give("http://10.0.0.1:1", "10.0.0.1:1");
    announce("10.0.0.1:1", "b:1");
    assert_int_equal(set->count, 2);
}

static void the_home_is_learned_only_without_a_given_member(void **state)
{
    (void)state;
    give("http://a:1", "a:1");
    give("http://b:1", "b:1");
    announce("b:1", "c:1");
    assert_int_equal(set->home.candidates, 2);
    assert_int_equal(set->home.index, 1);
    announce("c:1", "d:1");
    assert_int_equal(set->counts[ENDPOINT_FORMER], 2);
    assert_int_equal(set->at[set->home.index].kind, ENDPOINT_LEARNED);
    assert_int_equal(set->at[atomic_load(&set->current)].kind, ENDPOINT_LEARNED);
}

static void a_remaining_endpoint_keeps_its_addresses_and_sessions(void **state)
{
    const struct host *host;

    (void)state;
    give("http://a:1", "a:1");
    announce("a:1", "b:1");
    host = set->at[1].host;
    home_move(&set->home, 1, 1000, 1);
    for (unsigned i = 0; i < 100; i++) {
        announce("b:1", i % 2 == 0 ? "c:1" : "d:1");
        assert_int_equal(set->count, 3);
        assert_ptr_equal(set->at[set->home.at].host, host);
    }
    assert_int_equal(atomic_load(&host->references), 1);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_teardown(one_https_endpoint_decides_the_scheme, release_all),
        cmocka_unit_test_teardown(a_token_stays_on_loopback, release_all),
        cmocka_unit_test_teardown(an_insecure_token_follows_a_remote_endpoint, release_all),
        cmocka_unit_test_teardown(the_home_is_learned_only_without_a_given_member, release_all),
        cmocka_unit_test_teardown(a_remaining_endpoint_keeps_its_addresses_and_sessions,
                                  release_all),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
