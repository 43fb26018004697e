#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include <cmocka.h>

#include "web/head.h"
#include "web/site.h"

#define NAMES "registry.example,b"

static void test_hosts(void **state)
{
    static const char *const own[] = {
        "",
        "127.0.0.1",
        "127.0.0.1:8101",
        "10.1.2.3",
        "127.1:8101",
        "0x7f000001",
        "2130706433",
        "[::1]",
        "[::1]:8101",
        "::1",
        "localhost",
        "LocalHost:8101",
        "localhost.:8101",
        "registry.example",
        "Registry.Example.:1",
        "b",
        " b\t",
    };
    static const char *const others[] = {
        "evil.example",
        "localhost.evil.example",
        "127.0.0.1.evil.example",
        "evil.example:8101",
        "xlocalhost",
        "registry.example.evil",
        "registry",
        "a.b",
        "b,evil",
        "registry.example,b",
        "0xevil",
        ".",
        "127.0.0.1 evil.example",
        "[evil.example]",
        "1.2.3.4.5",
        "256.1.1.1",
        "user@localhost",
    };

    (void)state;
    assert_true(site_is_own_host(NULL, NULL));
    for (size_t i = 0; i < sizeof(own) / sizeof(own[0]); i++) {
        if (!site_is_own_host(NAMES, own[i])) {
            fail_msg("'%s' is refused", own[i]);
        }
    }
    for (size_t i = 0; i < sizeof(others) / sizeof(others[0]); i++) {
        if (site_is_own_host(NAMES, others[i])) {
            fail_msg("'%s' is taken", others[i]);
        }
    }
    assert_false(site_is_own_host(NULL, "b"));
    assert_false(site_is_own_host("", "b"));
}

static void test_the_machine(void **state)
{
    char name[300] = "", text[400];

    (void)state;
    assert_int_equal(gethostname(name, sizeof(name) - 1), 0);
    assert_true(site_is_own_host(NULL, name));
    (void)snprintf(text, sizeof(text), "%s:8101", name);
    assert_true(site_is_own_host(NULL, text));
    (void)snprintf(text, sizeof(text), "%s.evil.example", name);
    assert_false(site_is_own_host(NULL, text));
    name[strcspn(name, ".")] = '\0';
    assert_true(site_is_own_host(NULL, name));
}

static void test_pages(void **state)
{
    static const struct {
        const char *origin, *host, *forwarded, *site;
        bool own;
    } cases[] = {
        {NULL, "a:1", NULL, NULL, true}, /* no browser */
        {"http://a:1", "a:1", NULL, NULL, true},
        {"http://a:1", "A:1", NULL, "same-origin", true},
        {"HTTP://A", "a:80", NULL, NULL, true},
        {"http://a", "a", NULL, NULL, true},
        {"https://a", "a:443", NULL, NULL, true},
        {"https://a", "a", NULL, NULL, true},
        {"http://[::1]:1", "[::1]:1", NULL, NULL, true},
        {"https://a", "a:80", NULL, NULL, false},
        {"http://a:2", "a:1", NULL, NULL, false},
        {"http://a:2", "a:1", NULL, "same-site", false},
        {"http://a", "a:1", NULL, NULL, false},
        {"http://[::2]:1", "[::1]:1", NULL, NULL, false},
        {"http://evil", "a:1", NULL, NULL, false},
        {"http://evil", "a:1", NULL, "cross-site", false},
        {"http://a.evil:1", "a:1", NULL, NULL, false},
        {"http://evil", NULL, NULL, NULL, false},
        {"null", "a:1", NULL, NULL, false},
        {"null", "null", NULL, NULL, false},
        {"", "", NULL, NULL, false},
        {"http://", "", NULL, NULL, false},
        {"file://", "a:1", NULL, NULL, false},
        /* Proxies. */
        {"https://site:8", "a:1", "site:8", NULL, true},
        {"https://site", "a:1", "x, site ,y", NULL, true},
        {"https://site", "a:1", "x", NULL, false},
        {"https://site", "a:1", NULL, "same-origin", true},
        {"https://registry.example", "a:1", NULL, NULL, true},
        {"https://registry.example:8443", "registry.example", NULL, NULL, true},
    };

    (void)state;
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        const struct head h = {.origin = cases[i].origin,
                               .host = cases[i].host,
                               .forwarded_host = cases[i].forwarded,
                               .fetch_site = cases[i].site};

        if (site_is_own_page(NAMES, &h) != cases[i].own) {
            fail_msg("case %zu: Origin '%s'", i, cases[i].origin ? cases[i].origin : "(none)");
        }
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_hosts),
        cmocka_unit_test(test_the_machine),
        cmocka_unit_test(test_pages),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
