#include "command/settings.h"

#include <limits.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cmocka.h>

static char home[] = "/tmp/test_settings_XXXXXX";
static char config[80];
static struct options o;
static char why[OPTIONS_WHY_MAX];

static const char FILE_TEXT[] = "\xef\xbb\xbf# clusters\r\n"
                                "[default]\r\n"
                                "endpoint = a:1, b:2   # both\r\n"
                                "token-file = \"my token\"\r\n"
                                "ca = ~/ca.crt\r\n"
                                "\r\n"
                                "[test]\r\n"
                                "endpoint = c:3\r\n"
                                "cert = /etc/test.pem\r\n"
                                "insecure-token = Yes\r\n"
                                "timeout = 10s\r\n"
                                "[empty]\r\n"
                                "[bad]\r\n"
                                "endpoints = c:3\r\n";

static void save(const char *text, size_t len)
{
    FILE *file = fopen(config, "w");

    assert_non_null(file);
    assert_int_equal(fwrite(text, 1, len, file), len);
    assert_int_equal(fclose(file), 0);
}

static int begin(void **state)
{
    static const char *const names[] = {
        "CALLSIGN_ENDPOINTS", "CALLSIGN_TOKEN_FILE",     "CALLSIGN_CA",      "CALLSIGN_CERT",
        "CALLSIGN_KEY",       "CALLSIGN_INSECURE_TOKEN", "CALLSIGN_PROFILE", "XDG_CONFIG_HOME"};

    (void)state;
    for (size_t i = 0; i < sizeof(names) / sizeof(names[0]); i++) {
        assert_int_equal(unsetenv(names[i]), 0);
    }
    save(FILE_TEXT, sizeof(FILE_TEXT) - 1);
    return 0;
}

/* Completes "status", with up to two more words. */
static bool complete(const char *word, const char *value)
{
    static char words[4][64];
    char *argv[5] = {words[0], words[1], words[2], words[3], NULL};
    int argc = word == NULL ? 2 : value == NULL ? 3 : 4;

    (void)snprintf(words[0], sizeof(words[0]), "callsign");
    (void)snprintf(words[1], sizeof(words[1]), "status");
    (void)snprintf(words[2], sizeof(words[2]), "%s", word != NULL ? word : "");
    (void)snprintf(words[3], sizeof(words[3]), "%s", value != NULL ? value : "");
    argv[argc] = NULL;
    assert_int_equal(options_parse(argc, argv, &o, why), OPTIONS_RUN);
    return settings_complete(&o, why);
}

static void without_a_file(void **state)
{
    (void)state;
    assert_int_equal(unlink(config), 0);
    assert_true(complete(NULL, NULL));
    assert_int_equal(o.endpoints_count, 1);
    assert_string_equal(o.endpoints[0], "127.0.0.1:8101");
    assert_false(complete("--profile", "test"));
    assert_non_null(strstr(why, "callsign/config: No such file"));
}

static void default_section(void **state)
{
    char path[PATH_MAX];

    (void)state;
    assert_true(complete(NULL, NULL));
    assert_int_equal(o.endpoints_count, 2);
    assert_string_equal(o.endpoints[1], "b:2");
    (void)snprintf(path, sizeof(path), "%s/.config/callsign/my token", home);
    assert_string_equal(o.token_file, path);
    (void)snprintf(path, sizeof(path), "%s/ca.crt", home);
    assert_string_equal(o.ca_file, path);
    assert_int_equal(o.timeout_ms, 5000);
}

/* Neither a token nor a write goes to another cluster than before the file existed. */
static void default_is_only_for_commands_without_an_endpoint(void **state)
{
    (void)state;
    assert_true(complete("--endpoint", "d:4"));
    assert_int_equal(o.endpoints_count, 1);
    assert_null(o.token_file);
    assert_int_equal(setenv("CALLSIGN_ENDPOINTS", "e:5,f:6", 1), 0);
    assert_true(complete(NULL, NULL));
    assert_int_equal(o.endpoints_count, 2);
    assert_string_equal(o.endpoints[0], "e:5");
    assert_null(o.token_file);
}

static void named_section_replaces_the_environment(void **state)
{
    (void)state;
    assert_int_equal(setenv("CALLSIGN_TOKEN_FILE", "/elsewhere", 1), 0);
    assert_int_equal(setenv("CALLSIGN_ENDPOINTS", "e:5", 1), 0);
    assert_true(complete("--profile", "test"));
    assert_int_equal(o.endpoints_count, 1);
    assert_string_equal(o.endpoints[0], "c:3");
    assert_string_equal(o.cert_file, "/etc/test.pem");
    assert_null(o.token_file);
    assert_true(o.insecure_token);
    assert_int_equal(o.timeout_ms, 10000);

    assert_int_equal(setenv("CALLSIGN_PROFILE", "test", 1), 0);
    assert_false(complete(NULL, NULL));
    assert_non_null(strstr(why, "CALLSIGN_PROFILE and CALLSIGN_ENDPOINTS are both set"));
    assert_int_equal(unsetenv("CALLSIGN_ENDPOINTS"), 0);
    assert_true(complete("--timeout", "2"));
    assert_string_equal(o.endpoints[0], "c:3");
    assert_int_equal(o.timeout_ms, 2000);
    assert_true(complete("--endpoint", "d:4"));
    assert_int_equal(o.endpoints_count, 1);
    assert_string_equal(o.endpoints[0], "d:4");
    assert_string_equal(o.cert_file, "/etc/test.pem");
}

static void environment(void **state)
{
    (void)state;
    assert_int_equal(setenv("CALLSIGN_CERT", "c.pem", 1), 0);
    assert_int_equal(setenv("CALLSIGN_KEY", "k.pem", 1), 0);
    assert_int_equal(setenv("CALLSIGN_CA", "", 1), 0);
    assert_int_equal(setenv("CALLSIGN_INSECURE_TOKEN", "true", 1), 0);
    assert_true(complete("--key", "mine.pem"));
    assert_string_equal(o.cert_file, "c.pem");
    assert_string_equal(o.key_file, "mine.pem");
    assert_null(o.ca_file);
    assert_true(o.insecure_token);
    assert_string_equal(o.endpoints[0], "127.0.0.1:8101");
    assert_int_equal(setenv("CALLSIGN_ENDPOINTS", "1,2,3,4,5,6,7,8,9,10,11,12,13,14,15,16,17", 1),
                     0);
    assert_false(complete(NULL, NULL));
    assert_non_null(strstr(why, "CALLSIGN_ENDPOINTS: "));
}

static void says_what_is_wrong_with_the_file(void **state)
{
    static const char *const texts[][2] = {
        {"endpoint\n", "config:1: a setting must be NAME = VALUE"},
        {"\n[default\n", "config:2: a section name must end with ]"},
        {"endpoint = a:1\njson = yes\n",
         "config:2: there is no setting 'json': it is only for the command line"},
        {"insecure-token = maybe\n", "config:1: insecure-token must be yes or no, not 'maybe'"},
        {"timeout = soon\n", "config:1: timeout needs TIME"},
        {"ca = \"x\n", "config:1: "},
        {"endpoint = a:1 ; b:2\n", "config:1: endpoints must be separated by commas"},
    };

    (void)state;
    assert_false(complete("--profile", "bad"));
    assert_non_null(
        strstr(why, "config:14: there is no setting 'endpoints': did you mean 'endpoint'?"));
    assert_false(complete("--profile", "empty"));
    assert_non_null(strstr(why, "[empty] has no endpoint"));
    assert_false(complete("--profile", "none"));
    assert_non_null(strstr(why, "has no section [none]"));
    for (size_t i = 0; i < sizeof(texts) / sizeof(texts[0]); i++) {
        save(texts[i][0], strlen(texts[i][0]));
        assert_false(complete(NULL, NULL));
        if (strstr(why, texts[i][1]) == NULL) {
            fail_msg("%s: %s", texts[i][0], why);
        }
    }
    save("\xff\xfe[\0d\0", 6);
    assert_false(complete(NULL, NULL));
    assert_non_null(strstr(why, "UTF-16"));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup(without_a_file, begin),
        cmocka_unit_test_setup(default_section, begin),
        cmocka_unit_test_setup(default_is_only_for_commands_without_an_endpoint, begin),
        cmocka_unit_test_setup(named_section_replaces_the_environment, begin),
        cmocka_unit_test_setup(environment, begin),
        cmocka_unit_test_setup(says_what_is_wrong_with_the_file, begin),
    };
    char folder[64];
    int failed;

    if (mkdtemp(home) == NULL || setenv("HOME", home, 1) != 0) {
        return 1;
    }
    (void)snprintf(folder, sizeof(folder), "%s/.config", home);
    (void)mkdir(folder, 0700);
    (void)snprintf(folder, sizeof(folder), "%s/.config/callsign", home);
    (void)mkdir(folder, 0700);
    (void)snprintf(config, sizeof(config), "%s/config", folder);
    failed = cmocka_run_group_tests(tests, NULL, NULL);
    (void)unlink(config);
    (void)rmdir(folder);
    *strrchr(folder, '/') = '\0';
    (void)rmdir(folder);
    (void)rmdir(home);
    return failed;
}
