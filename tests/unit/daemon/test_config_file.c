/* Configuration files as people write and save them, and as version 0.1.0 read them. */
#include <fcntl.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cmocka.h>

#include "daemon/config.h"
#include "tests/unit/daemon/datadir_fixture.h"

static char errmsg[CONFIG_WHY_MAX];
static struct config config;

/* --- Helpers ------------------------------------------------------------- */

static enum config_action parse(const char *bytes, size_t n, char *variable)
{
    char name[] = "callsignd", option[] = "--config", path[600];
    char *argv[] = {name, option, path, NULL};
    char *envp[] = {variable, NULL};
    int fd;

    (void)snprintf(path, sizeof path, "%s/c.conf", fixture_root);
    fd = open(path, O_WRONLY | O_CREAT | O_TRUNC, 0600);
    assert_true(fd >= 0);
    assert_int_equal(write(fd, bytes, n), n);
    assert_int_equal(close(fd), 0);
    return config_parse(argv, envp, &config, errmsg, sizeof errmsg);
}

static void assert_runs(const char *text)
{
    if (parse(text, strlen(text), NULL) != CONFIG_RUN) {
        fail_msg("%s: %s", text, errmsg);
    }
}

static void assert_refused(const char *bytes, size_t n, const char *why)
{
    assert_int_equal(parse(bytes, n, NULL), CONFIG_EXIT_USAGE);
    if (strstr(errmsg, why) == NULL || strstr(errmsg, "c.conf") == NULL) {
        fail_msg("%s: \"%s\" does not say \"%s\"", bytes, errmsg, why);
    }
}

/* --- Saved on any system ------------------------------------------------- */

static void test_never_all_defaults(void **state)
{
    static const struct {
        const char *bytes;
        size_t len;
        const char *why;
    } FILES[] = {
#define BYTES(TEXT) TEXT, sizeof(TEXT) - 1
        {BYTES("# one\rid = 2\rdata-dir = /srv/one\r"), "CR alone"},
        {BYTES("\xff\xfe#\0 \0o\0n\0e\0\n\0"), "UTF-16"},
        {BYTES("#\0 \0o\0n\0e\0\n\0"), "UTF-16"},
        {BYTES(""), "has no settings"},
        {BYTES("# id = 2\n"), "has no settings"},
    };
    char variable[] = "CALLSIGN_DATA_DIR=/srv/one";

    (void)state;
    assert_int_equal(chdir(fixture_root), 0); /* there is no callsign-data */
    for (size_t i = 0; i < sizeof FILES / sizeof FILES[0]; i++) {
        assert_refused(FILES[i].bytes, FILES[i].len, FILES[i].why);
    }
    assert_int_equal(parse("", 0, variable), CONFIG_RUN);
    config_fini(&config);
}

/* --- Quotes, comments, units ---------------------------------------------- */

static void test_quotes_and_comments(void **state)
{
    static const char *const FORMS[][2] = {
        {"/srv/one   # the big disk", "/srv/one"},
        {"/srv/one\t;the big disk", "/srv/one"},
        {"/srv/one;2#3", "/srv/one;2#3"},
        {"\"/srv/one\"", "/srv/one"},
        {"'/srv/one # 2' ; the big disk", "/srv/one # 2"},
        {"\"/srv/\\\"one\\\\\\2\" # a \"", "/srv/\"one\\\\2"},
        {"/srv/it's", "/srv/it's"},
        {"'/srv/one\xc2\xa0two'", "/srv/one\xc2\xa0two"},
    };
    char text[200];

    (void)state;
    for (size_t i = 0; i < sizeof FORMS / sizeof FORMS[0]; i++) {
        (void)snprintf(text, sizeof text, "data-dir = %s\n", FORMS[i][0]);
        assert_runs(text);
        assert_string_equal(config.data_dir, FORMS[i][1]);
        assert_false(config.literal[CONFIG_OPTION_data_dir]);
        config_fini(&config);
    }
    assert_runs("http-cert = # none\ninsecure = Yes # really\nlog-level = 'WARN'\n");
    assert_string_equal(config.http_cert, "");
    assert_true(config.insecure);
    assert_int_equal(config.log_level, LOG_WARN);
    config_fini(&config);
    assert_refused(BYTES("data-dir = /srv/one\xc2\xa0# two\n"),
                   "c.conf:1: data-dir has a no-break space");
    assert_refused(BYTES("data-dir\xc2\xa0= /srv/one\n"), "a no-break space");
    assert_refused(BYTES("data-dir = \xe2\x80\x9cone\xe2\x80\x9d\n"), "a typographic quote");
    assert_refused(BYTES("id = \"3\n"), "the closing quote is missing");
    assert_refused(BYTES("id = \"3\" 4\n"), "after the closing quote");
    assert_refused(BYTES("data-dir = # the big disk\n"), "data-dir \"\": must be 1 to 880");
}

/* Neither a directory called "~" nor one called "$STATE_DIRECTORY" was meant. */
static void test_what_only_a_shell_replaces(void **state)
{
    (void)state;
    assert_int_equal(chdir(fixture_root), 0);
    assert_refused(BYTES("data-dir = ~/one\n"), "only a shell replaces ~: write the whole path");
    assert_refused(BYTES("data-dir = \"$STATE_DIRECTORY\"\n"), "replaces $ and a name");
    assert_refused(BYTES("tokens = /srv/${HOST}/tokens\n"), "replaces $ and a name");
    assert_runs("data-dir = /srv/~one$1\n");
    config_fini(&config);
    assert_int_equal(mkdir("$STATE_DIRECTORY", 0700), 0); /* version 0.1.0 made it */
    assert_runs("data-dir = $STATE_DIRECTORY\n");
    assert_string_equal(config.data_dir, "$STATE_DIRECTORY");
    config_fini(&config);
    assert_int_equal(rmdir("$STATE_DIRECTORY"), 0);
}

static void test_identifiers(void **state)
{
    (void)state;
    assert_runs("cluster-id = 58241D03C27E4FF41D75820424E24685\n");
    assert_string_equal(config.cluster_id, "58241d03c27e4ff41d75820424e24685");
    config_fini(&config);
    assert_refused(BYTES("cluster-id = 58241d03-c27e-4ff4-1d75-820424e24685\n"),
                   "must be 32 hexadecimal digits");
}

/* It must not found a cluster of one. */
static void test_a_list_is_never_cut(void **state)
{
    (void)state;
    assert_refused(BYTES("initial-cluster = 1=127.0.0.1:7101 ; 2=b:1\n"), "must be ID=HOST:PORT");
    assert_refused(BYTES("initial-cluster = 1=127.0.0.1:7101, # 2=b:1\n"), "ends with a comma");
    assert_runs("initial-cluster = 1=127.0.0.1:7101, 2=b:1 # two\n");
    assert_int_equal(config.members.count, 2);
    config_fini(&config);
}

static void test_units(void **state)
{
    (void)state;
    assert_runs("request-timeout-ms = 10 S\nheartbeat-ms = 20ms\nnames-max-mib = 256MB\n"
                "modules-max-mib = 2GiB\n");
    assert_int_equal(config.request_timeout_ms, 10000);
    assert_int_equal(config.heartbeat_ms, 20);
    assert_int_equal(config.names_max_mib, 256);
    assert_int_equal(config.modules_max_mib, 2048);
    config_fini(&config);
    assert_refused(BYTES("request-timeout-ms = 61s"), "to 60000, in ms");
    assert_refused(BYTES("request-timeout-ms = 1MB"), "as in 2s");
    assert_refused(BYTES("disk-low-mib = 99999999999999999G"), "as in 1GB");
    assert_refused(BYTES("http-threads = 2s"), "must be an integer");
}

/* --- Files that version 0.1.0 read ----------------------------------------- */

static void test_data_directory_with_a_comment_in_its_name(void **state)
{
    char line[800];
    char why[CONFIG_WHY_MAX];
    const char *literal = fixture_inside("one   # the big disk");

    (void)state;
    assert_int_equal(mkdir(fixture_path, 0700), 0);
    assert_int_equal(mkdir(literal, 0700), 0);
    (void)snprintf(line, sizeof line, "data-dir = %s\n", literal);
    assert_runs(line);
    assert_string_equal(config.data_dir, literal);
    assert_true(config_explain_literal(&config, CONFIG_OPTION_data_dir, why));
    assert_false(config_explain_literal(&config, CONFIG_OPTION_http_cert, why));
    config_fini(&config);

    (void)snprintf(line, sizeof line, "data-dir = '%s'", literal);
    assert_non_null(strstr(why, line)); /* what it advises */
    assert_runs(line);
    assert_string_equal(config.data_dir, literal);
    assert_false(config.literal[CONFIG_OPTION_data_dir]);
    config_fini(&config);
}

static void test_cluster_with_quotes_in_its_name(void **state)
{
    struct datadir_identity identity = {.replica_id = 1};
    struct datadir *d;
    char text[800];

    (void)state;
    assert_runs("cluster-name = '\"prod\"'\n");
    assert_string_equal(config.cluster_name, "\"prod\"");
    config_cluster_id(&config, identity.cluster_id);
    config_fini(&config);

    (void)snprintf(text, sizeof text, "data-dir = %s\ncluster-name = \"prod\"\n", fixture_path);
    assert_runs(text);
    assert_string_equal(config.cluster_name, "prod");
    config_fini(&config);

    assert_int_equal(datadir_open(fixture_path, &identity, errmsg, sizeof errmsg, &d), ERR_OK);
    datadir_close(d);
    assert_runs(text);
    assert_string_equal(config.cluster_name, "\"prod\"");
    assert_true(config_explain_literal(&config, CONFIG_OPTION_cluster_name, errmsg));
    assert_non_null(strstr(errmsg, "write cluster-name = '\"prod\"'"));
    config_fini(&config);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_never_all_defaults),
        cmocka_unit_test(test_quotes_and_comments),
        cmocka_unit_test(test_what_only_a_shell_replaces),
        cmocka_unit_test(test_identifiers),
        cmocka_unit_test(test_a_list_is_never_cut),
        cmocka_unit_test(test_units),
        cmocka_unit_test_setup(test_data_directory_with_a_comment_in_its_name, fixture_fresh_path),
        cmocka_unit_test_setup(test_cluster_with_quotes_in_its_name, fixture_fresh_path),
    };

    return cmocka_run_group_tests_name("config_file", tests, fixture_make_root,
                                       fixture_remove_root);
}
