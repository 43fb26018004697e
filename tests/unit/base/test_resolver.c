#include "base/resolver.h"

#include <arpa/inet.h>
#include <netinet/in.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>

#include <cmocka.h>

#include "tests/lib/fakedns.h"
#include "tests/lib/wait.h"

enum { PORT = 7101 };

/* Address number i as text; "": there is none. */
static const char *address(struct resolver *r, unsigned i)
{
    static char text[INET_ADDRSTRLEN];
    struct sockaddr_storage at;
    struct sockaddr_in v4;

    text[0] = '\0';
    if (resolver_get(r, i, &at)) {
        memcpy(&v4, &at, sizeof v4);
        assert_int_equal(ntohs(v4.sin_port), PORT);
        assert_non_null(inet_ntop(AF_INET, &v4.sin_addr, text, sizeof text));
    }
    return text;
}

static void ask(struct resolver *r)
{
    resolver_ask(r);
    assert_true(resolver_wait(r, WAIT_MS));
}

static void prefers_what_works(void **state)
{
    struct resolver *r = resolver_new("three.example", PORT);
    struct sockaddr_storage first;

    (void)state;
    fakedns_set("three.example", "127.0.0.1 127.0.0.2 127.0.0.3");
    assert_string_equal(address(r, 0), "");
    ask(r);
    assert_int_equal(resolver_count(r), 3);
    assert_string_equal(address(r, 0), "127.0.0.1");
    assert_string_equal(address(r, 2), "127.0.0.3");
    assert_string_equal(address(r, 3), "");
    assert_true(resolver_get(r, 0, &first));
    resolver_avoid(r, &first);
    resolver_avoid(r, &first); /* of another user that had the same failure */
    assert_string_equal(address(r, 0), "127.0.0.2");
    assert_string_equal(address(r, 2), "127.0.0.1");
    fakedns_set("three.example", "127.0.0.4 127.0.0.2");
    ask(r);
    assert_string_equal(address(r, 0), "127.0.0.2");
    assert_string_equal(address(r, 1), "127.0.0.4");
    resolver_free(r);
}

static void keeps_addresses_without_a_name_server(void **state)
{
    struct resolver *r = resolver_new("away.example", PORT);
    char why[RESOLVER_WHY_MAX];
    struct sockaddr_in earlier = {
        .sin_family = AF_INET, .sin_port = htons(PORT), .sin_addr = {htonl(INADDR_LOOPBACK)}};
    struct sockaddr_storage at = {0};

    (void)state;
    memcpy(&at, &earlier, sizeof earlier);
    fakedns_set("away.example", "");
    ask(r);
    resolver_get_why(r, why);
    assert_string_not_equal(why, "");
    assert_int_equal(resolver_count(r), 0);
    resolver_remember(r, &at);
    ask(r);
    assert_string_equal(address(r, 0), "127.0.0.1");
    fakedns_set("away.example", "127.0.0.9");
    ask(r);
    resolver_get_why(r, why);
    assert_string_equal(why, "");
    assert_string_equal(address(r, 0), "127.0.0.9");
    resolver_remember(r, &at); /* the current address is better */
    assert_int_equal(resolver_count(r), 1);
    resolver_free(r);
}

static void a_silent_name_server_blocks_no_thread(void **state)
{
    struct resolver *r = resolver_new("silent.example", PORT);

    (void)state;
    fakedns_set("silent.example", NULL);
    resolver_ask(r);
    resolver_ask(r);
    assert_false(resolver_wait(r, 0));
    assert_false(resolver_wait(r, 20));
    resolver_free(r);
    fakedns_set("silent.example", "127.0.0.1"); /* ends the thread, which frees the resolver */
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(prefers_what_works),
        cmocka_unit_test(keeps_addresses_without_a_name_server),
        cmocka_unit_test(a_silent_name_server_blocks_no_thread),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
