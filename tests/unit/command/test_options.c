#include "command/options/options.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

enum { WORDS_MAX = 32 };

static struct options o;
static char why[OPTIONS_WHY_MAX];

/* The words of `line`, which are separated by blanks, after the program's name. */
static enum options_action parse(const char *line)
{
    static char copy[512];
    static char program[] = "callsign";
    static char *words[WORDS_MAX + 1] = {program}; /* the options point into it */
    char *save = NULL;
    int count = 1;

    why[0] = '\0';
    (void)snprintf(copy, sizeof(copy), "%s", line);
    for (char *word = strtok_r(copy, " ", &save); word != NULL; word = strtok_r(NULL, " ", &save)) {
        words[count++] = word;
    }
    words[count] = NULL;
    return options_parse(count, words, &o, why);
}

static void has_defaults(void **state)
{
    (void)state;
    assert_int_equal(parse("get n"), OPTIONS_RUN);
    assert_int_equal(o.command, OPTIONS_GET);
    assert_string_equal(o.name, "n");
    assert_int_equal(o.env_id, 1);
    assert_int_equal(o.timeout_ms, 5000);
    assert_int_equal(o.endpoints_count, 0);
    assert_false(o.json);
}

static void takes_every_option(void **state)
{
    (void)state;
    assert_int_equal(parse("put --env 0 n 18446744073709551615 9007199254740993 --if-absent --json "
                           "--timeout 0.25 --endpoint a:1,c:3 --endpoint=http://b:2"),
                     OPTIONS_RUN);
    assert_int_equal(o.env_id, 0);
    assert_true(o.node_id == UINT64_MAX);
    assert_true(o.process_id == UINT64_C(9007199254740993));
    assert_true(o.if_absent && o.json);
    assert_int_equal(o.timeout_ms, 250);
    assert_int_equal(o.endpoints_count, 3);
    assert_string_equal(o.endpoints[0], "a:1");
    assert_string_equal(o.endpoints[1], "c:3");
    assert_string_equal(o.endpoints[2], "http://b:2");

    assert_int_equal(parse("remove n --if-owner 3:42 --if-revision 7"), OPTIONS_RUN);
    assert_true(o.has_if_owner && o.has_if_revision);
    assert_int_equal(o.if_node_id, 3);
    assert_int_equal(o.if_process_id, 42);
    assert_int_equal(o.if_revision, 7);

    assert_int_equal(parse("get n --consistency stale"), OPTIONS_RUN);
    assert_int_equal(o.consistency, CALLSIGN_STALE);
    assert_int_equal(parse("get n --at-least 7"), OPTIONS_RUN);
    assert_int_equal(o.consistency, CALLSIGN_AT_LEAST);
    assert_int_equal(o.at_least, 7);
    assert_int_equal(parse("list --env 2 --prefix w/ --node 9 --at-least 3"), OPTIONS_RUN);
    assert_int_equal(o.command, OPTIONS_LIST);
    assert_string_equal(o.prefix, "w/");
    assert_true(o.has_node);
    assert_int_equal(o.node_id, 9);
    assert_int_equal(parse("list"), OPTIONS_RUN);
    assert_null(o.prefix);
    assert_false(o.has_node);
    assert_int_equal(parse("get -- -n"), OPTIONS_RUN);
    assert_string_equal(o.name, "-n");
    assert_int_equal(parse("list w/"), OPTIONS_RUN);
    assert_string_equal(o.prefix, "w/");
    assert_int_equal(parse("node up 5 --attribute a=b --attribute c=d --attribute a=x=y"),
                     OPTIONS_RUN);
    assert_int_equal(o.attributes_count, 2);
    assert_string_equal(o.attributes[0], "a");
    assert_string_equal(o.attributes[1], "x=y");
    assert_int_equal(parse("--help"), OPTIONS_HELP);
    assert_int_equal(parse("put --version"), OPTIONS_VERSION);
}

static void hides_secrets_in_errors(void **state)
{
#define TOKEN "callsign_0123456789abcdefghijklmnopqrstuvwxyzABCDE-_"
    (void)state;
    assert_int_equal(parse("get n --password=s3cret"), OPTIONS_USAGE);
    assert_non_null(strstr(why, "'--password' is not an option"));
    assert_int_equal(parse("get n --env " TOKEN), OPTIONS_USAGE);
    assert_non_null(strstr(why, "--env takes N, not '***'"));
    assert_int_equal(parse("get n --env https://u:s3cret@h"), OPTIONS_USAGE);
    assert_non_null(strstr(why, "--env takes N, not 'https://***@h'"));
    assert_int_equal(parse(TOKEN), OPTIONS_USAGE);
    assert_non_null(strstr(why, "'***' is no command"));
}

static void options_can_be_shortened_if_that_is_unambiguous(void **state)
{
    (void)state;
    assert_int_equal(parse("get n --token f --insecure-token"), OPTIONS_RUN);
    assert_string_equal(o.token_file, "f");
    assert_true(o.insecure_token);
    assert_int_equal(parse("list --pre=w/"), OPTIONS_RUN);
    assert_string_equal(o.prefix, "w/");
    assert_int_equal(parse("list --pr=w/"), OPTIONS_USAGE);
    assert_int_equal(parse("get n --to f"), OPTIONS_USAGE);
}

static void only_the_gateway_takes_insecure(void **state)
{
    (void)state;
    assert_int_equal(parse("gateway --insecure"), OPTIONS_RUN);
    assert_true(o.gateway.insecure && o.insecure_token);
    assert_int_equal(parse("get n --insecure"), OPTIONS_USAGE);
}

static void the_commands_of_the_chart_need_its_config_map(void **state)
{
    (void)state;
    assert_int_equal(parse("kubernetes publish n dir a:1 --with-config-map"), OPTIONS_RUN);
    assert_int_equal(parse("kubernetes publish n dir a:1"), OPTIONS_USAGE);
    assert_int_equal(parse("kubernetes restore n file id"), OPTIONS_USAGE);
}

static void takes_the_times_of_docker(void **state)
{
    (void)state;
    assert_int_equal(parse("run n --health-cmd x --health-interval 1m30s --health-timeout 1m0s "
                           "--health-start-period 0s -- true"),
                     OPTIONS_RUN);
    assert_int_equal(o.health.interval_ms, 90000);
    assert_int_equal(o.health.timeout_ms, 60000);
    assert_int_equal(o.health.start_period_ms, 0);
    assert_int_equal(parse("run n --health-cmd x -- true"), OPTIONS_RUN);
    assert_int_equal(o.health.retries * (o.health.interval_ms + o.health.timeout_ms), 24000);
}

static void treats_both_forms_of_a_set_alike(void **state)
{
    const struct options_set ends = {OPTIONS_ON(PUT), OPTIONS_ON(HELP_COMMAND)};
    struct options_set inverted = {OPTIONS_ALL_EXCEPT(OPTIONS_ON(PUT))};
    const struct options_set both = options_set_intersect(&ends, &inverted);
    struct options_set listed = {0};

    (void)state;
    assert_true(options_set_is_only(&both, OPTIONS_HELP_COMMAND));
    assert_false(options_set_is_only(&ends, OPTIONS_HELP_COMMAND));
    assert_false(options_set_includes(&inverted, &ends));
    assert_true(options_set_is_empty(&listed));
    for (int i = 0; i < OPTIONS_COMMANDS_N; i++) {
        options_set_add(&listed, i);
    }
    assert_false(options_set_equals(&listed, &inverted));
    options_set_add(&inverted, OPTIONS_PUT);
    assert_true(options_set_equals(&listed, &inverted));
    assert_true(options_set_is_all(&listed));
}

static void helps_with_one_command(void **state)
{
    static const struct {
        const char *line;
        struct options_set shown;
    } lines[] = {
        {"help", {OPTIONS_ALL}},
        {"-h", {OPTIONS_ALL}},
        {"help put", {OPTIONS_ON(PUT)}},
        {"put -h", {OPTIONS_ON(PUT)}},
        {"--endpoint a:1 put a --help", {OPTIONS_ON(PUT)}},
        {"help claim take", {OPTIONS_ON(CLAIM)}},
        {"claim --help", {OPTIONS_ON(CLAIM), OPTIONS_ON(CLAIM_CONFIRM), OPTIONS_ON(CLAIM_ABORT)}},
    };

    (void)state;
    for (size_t i = 0; i < sizeof(lines) / sizeof(lines[0]); i++) {
        assert_int_equal(parse(lines[i].line), OPTIONS_HELP);
        assert_true(options_set_equals(&o.shown, &lines[i].shown));
    }
    assert_int_equal(parse("-V"), OPTIONS_VERSION);
    assert_int_equal(parse("help frob"), OPTIONS_USAGE);
}

/* Returns the help of a command, to be freed. */
static char *help_of(enum options_command command)
{
    struct options_set shown = {0};
    char *text = NULL;
    size_t size;
    FILE *out = open_memstream(&text, &size);

    assert_non_null(out);
    options_set_add(&shown, command);
    options_help(out, &shown);
    assert_int_equal(fclose(out), 0);
    return text;
}

/* What follows "--" belongs to the command that `run` starts. */
static void shows_where_the_options_of_run_are(void **state)
{
    char *text = help_of(OPTIONS_RUN_JOB);

    (void)state;
    assert_non_null(strstr(text, "callsign run [OPTION]... NAME -- COMMAND...\n"));
    free(text);
}

static void leaves_out_what_concerns_other_commands(void **state)
{
    static const enum options_command commands[] = {OPTIONS_PUT, OPTIONS_NODE_UP};

    (void)state;
    for (int i = 0; i < 2; i++) {
        char *text = help_of(commands[i]);

        assert_non_null(strstr(text, "the node's current incarnation"));
        assert_int_equal(strstr(text, "\"new\" begins one") != NULL, i == 1);
        assert_int_equal(strstr(text, "node keep") != NULL, i == 1);
        free(text);
    }
}

static void explains_an_option_for_one_command(void **state)
{
    static const struct {
        enum options_command command;
        const char *own;
    } waits[] = {{OPTIONS_GET, "until the names are registered"},
                 {OPTIONS_CLAIM, "for the claim of another client"},
                 {OPTIONS_RUN_JOB, "for the name (default"}};

    (void)state;
    for (int i = 0; i < 3; i++) {
        char *text = help_of(waits[i].command);

        for (int other = 0; other < 3; other++) {
            assert_int_equal(strstr(text, waits[other].own) != NULL, i == other);
        }
        assert_null(strstr(text, "claim: "));
        assert_null(strstr(text, "watch: "));
        /* The outcome of the registration by `run` may be unknown. */
        assert_int_equal(strstr(text, "\n  5  unknown") != NULL, waits[i].command != OPTIONS_GET);
        free(text);
    }
}

static void suggests_what_was_meant(void **state)
{
    static const char *const lines[][2] = {
        {"lst", "did you mean 'list'?"},
        {"ls w/", "did you mean 'list'?"},
        {"del n", "did you mean 'remove'?"},
        {"GET n", "did you mean 'get'?"},
        {"DEL n", "did you mean 'remove'?"},
        {"txn", "did you mean 'batch'?"},
        {"list --namespace 2", "did you mean '--env'?"},
        {"rm n", "did you mean 'remove'?"},
        {"stop n", "did you mean 'pause'?"},
        {"stauts", "did you mean 'status'?"},
        {"members", "did you mean 'member list'?"},
        {"help ptu", "did you mean 'put'?"},
        {"list --prefx w/", "'--prefx' is not an option: did you mean '--prefix'?"},
        {"list --endpoints=a:1", "did you mean '--endpoint'?"},
        {"frobnicate", "is no command: put, get"},
        {"get n --json=1", "--json takes no value"},
        {"get -n", "'-n' is not an option: write -- before"},
    };

    (void)state;
    for (size_t i = 0; i < sizeof(lines) / sizeof(lines[0]); i++) {
        assert_int_equal(parse(lines[i][0]), OPTIONS_USAGE);
        if (strstr(why, lines[i][1]) == NULL) {
            fail_msg("%s: %s", lines[i][0], why);
        }
    }
}

static void times_have_units(void **state)
{
    static const struct {
        const char *value;
        uint32_t ms;
    } times[] = {{"10", 10000},  {"10s", 10000},   {"1.5", 1500},   {"1500ms", 1500},
                 {"2m", 120000}, {"2min", 120000}, {"0.1h", 360000}};
    char line[64];

    (void)state;
    for (size_t i = 0; i < sizeof(times) / sizeof(times[0]); i++) {
        (void)snprintf(line, sizeof(line), "node up 1 --ttl %s", times[i].value);
        assert_int_equal(parse(line), OPTIONS_RUN);
        assert_int_equal(o.ttl_ms, times[i].ms);
    }
}

static void says_what_a_value_has_to_be(void **state)
{
    (void)state;
    assert_int_equal(parse("node up 3 --ttl 0"), OPTIONS_USAGE);
    assert_non_null(strstr(why, "--ttl takes TIME, not '0'"));
    assert_non_null(strstr(why, "1s to 10m"));
}

static void takes_second_words(void **state)
{
    (void)state;
    assert_int_equal(parse("claim take n 3 --ttl 1.5 --wait 30"), OPTIONS_RUN);
    assert_int_equal(o.command, OPTIONS_CLAIM);
    assert_int_equal(o.node_id, 3);
    assert_int_equal(o.ttl_ms, 1500);
    assert_int_equal(o.wait_ms, 30000);
    assert_int_equal(parse("claim confirm c-1 42"), OPTIONS_RUN);
    assert_int_equal(o.command, OPTIONS_CLAIM_CONFIRM);
    assert_string_equal(o.name, "c-1");
    assert_int_equal(o.process_id, 42);
    assert_int_equal(parse("member add 4 h:1 h:2"), OPTIONS_RUN);
    assert_int_equal(o.node_id, 4);
    assert_string_equal(o.peer_address, "h:1");
    assert_string_equal(o.http_address, "h:2");
    assert_int_equal(parse("node down 18446744073709551615"), OPTIONS_RUN);
    assert_true(o.node_id == UINT64_MAX);
    assert_int_equal(parse("watch"), OPTIONS_RUN);
    assert_null(o.name);
    assert_int_equal(parse("watch n --after 7"), OPTIONS_RUN);
    assert_string_equal(o.name, "n");
    assert_true(o.has_after && o.after == 7);
    assert_int_equal(parse("claim"), OPTIONS_USAGE);
    assert_non_null(strstr(why, "take, confirm, abort"));
    assert_int_equal(parse("node up 1 --ttl 0.5"), OPTIONS_USAGE);
    assert_int_equal(parse("node list x"), OPTIONS_USAGE);
    assert_int_equal(parse("snapshot save"), OPTIONS_USAGE);
}

static void takes_groups_and_environments(void **state)
{
    (void)state;
    assert_int_equal(parse("group join w 3 42 --env 2"), OPTIONS_RUN);
    assert_int_equal(o.command, OPTIONS_GROUP_JOIN);
    assert_string_equal(o.name, "w");
    assert_true(o.node_id == 3 && o.process_id == 42 && o.env_id == 2);
    assert_int_equal(parse("group list w --node 3"), OPTIONS_RUN);
    assert_int_equal(parse("group leave w 3"), OPTIONS_USAGE);
    assert_int_equal(parse("env remove 18446744073709551615"), OPTIONS_RUN);
    assert_true(o.env_id == UINT64_MAX);
    assert_int_equal(parse("env remove x"), OPTIONS_USAGE);
    assert_non_null(strstr(why, "ENV_ID 'x'"));
    assert_int_equal(parse("list --unleased"), OPTIONS_RUN);
    assert_true(o.unleased && !o.has_env);
    assert_int_equal(parse("list --unleased --env 1"), OPTIONS_RUN);
    assert_true(o.has_env);
}

/* The options behind -- belong to the command that is run. */
static void takes_a_command(void **state)
{
    (void)state;
    assert_int_equal(parse("run n --ttl 5 -- ls --json -l"), OPTIONS_RUN);
    assert_int_equal(o.command, OPTIONS_RUN_JOB);
    assert_int_equal(o.ttl_ms, 5000);
    assert_false(o.json);
    assert_int_equal(o.names_count, 4);
    assert_string_equal(o.names[1], "ls");
    assert_string_equal(o.names[3], "-l");
    assert_int_equal(parse("run n"), OPTIONS_USAGE);
}

/* A replica waits for up to 30 seconds; where the command can ask again, there is no such limit. */
static void takes_waits(void **state)
{
    (void)state;
    assert_int_equal(parse("get a b --wait 2m"), OPTIONS_RUN);
    assert_int_equal(o.wait_ms, 120000);
    assert_int_equal(parse("run n --wait 1h -- true"), OPTIONS_RUN);
    assert_int_equal(parse("get a --after 7 --wait 30"), OPTIONS_RUN);
    assert_int_equal(parse("get a --after 7 --wait 31"), OPTIONS_USAGE);
    assert_int_equal(parse("claim take n 3 --wait 31"), OPTIONS_USAGE);
    assert_non_null(strstr(why, "up to 30 seconds for a claim"));
}

static void takes_several_names(void **state)
{
    (void)state;
    assert_int_equal(parse("get a b c --consistency stale"), OPTIONS_RUN);
    assert_int_equal(o.names_count, 3);
    assert_string_equal(o.names[2], "c");
    assert_int_equal(parse("remove a b"), OPTIONS_RUN);
    assert_int_equal(o.names_count, 2);
    assert_int_equal(parse("get a b --after 7"), OPTIONS_USAGE);
}

static void refuses_the_rest(void **state)
{
    static const char *const bad[] = {
        "",
        "frob n",
        "get",
        "list a b",
        "list a --prefix b",
        "watch a b",
        "put n 1",
        "put n 1 2 3",
        "status n",
        "put n x 2",
        "put n 1 2.0",
        "put n 18446744073709551616 1",
        "get n --env -1",
        "get n --env",
        "get n --bogus",
        "get n --json=1",
        "get n --if-absent",
        "status --env 2",
        "put n 1 2 --if-owner 1:2",
        "remove n --if-owner 1",
        "remove n --if-owner 1:",
        "remove n --if-owner :2",
        "put n 1 2 --if-absent --if-revision 3",
        "put n 1 2 --if-revision 3 --if-revision 4",
        "remove n --if-owner 1:2 --if-owner 1:3",
        "get n --at-least 7 --consistency stale",
        "list --consistency linearizable --at-least 7",
        "get n --consistency eventual",
        "get n --timeout 0",
        "get n --timeout 0.000",
        "get n --timeout 1.",
        "get n --timeout .5",
        "get n --timeout 1.2345",
        "get n --timeout 3601",
        "get n --timeout 3600.001",
        "get n --timeout 1.-5",
        "get n --timeout 1.2.3",
        "get n --timeout 10x",
        "get n --timeout s",
        "get n --timeout 2h",
        "get n --timeout 0.1ms",
        "get n --endpoint ,",
        "get n --endpoint a,b,c,d,e,f,g,h,i,j,k,l,m,n,o,p,q",
        "get n --endpoint 8101", /* would be the address 0.0.31.165 */
    };

    (void)state;
    for (size_t i = 0; i < sizeof(bad) / sizeof(bad[0]); i++) {
        if (parse(bad[i]) != OPTIONS_USAGE) {
            fail_msg("accepted: %s", bad[i]);
        }
        assert_true(strlen(why) > 0);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(has_defaults),
        cmocka_unit_test(takes_every_option),
        cmocka_unit_test(takes_second_words),
        cmocka_unit_test(takes_several_names),
        cmocka_unit_test(takes_groups_and_environments),
        cmocka_unit_test(takes_a_command),
        cmocka_unit_test(takes_waits),
        cmocka_unit_test(times_have_units),
        cmocka_unit_test(refuses_the_rest),
        cmocka_unit_test(says_what_a_value_has_to_be),
        cmocka_unit_test(hides_secrets_in_errors),
        cmocka_unit_test(options_can_be_shortened_if_that_is_unambiguous),
        cmocka_unit_test(only_the_gateway_takes_insecure),
        cmocka_unit_test(the_commands_of_the_chart_need_its_config_map),
        cmocka_unit_test(takes_the_times_of_docker),
        cmocka_unit_test(treats_both_forms_of_a_set_alike),
        cmocka_unit_test(helps_with_one_command),
        cmocka_unit_test(shows_where_the_options_of_run_are),
        cmocka_unit_test(leaves_out_what_concerns_other_commands),
        cmocka_unit_test(explains_an_option_for_one_command),
        cmocka_unit_test(suggests_what_was_meant),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
