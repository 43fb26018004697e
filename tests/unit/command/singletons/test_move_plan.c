/* The tables are written as responses, with ' for ". The host to empty is a. */
#include "command/singletons/move_plan.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

#include "command/singletons/move_judge.h"

enum { TEXT_BYTES = 1024 };

#define HELD(condition, host) "'condition':'" condition "','holder':{'token':5,'host':'" host "'}"
#define RUNS                  HELD("running", "a")
#define DOWN                  "'condition':'down','kind':'service'"
#define UP(host)              "{'host':'" host "','connected':true}"
#define AWAY(host)            "{'host':'" host "','connected':false}"
#define DRAINED(host)         "{'host':'" host "','connected':true,'drained':true}"
#define QUEUE(all, drained, list)                                                                  \
    ",'standby_count':" #all ",'drained_count':" #drained ",'standbys':[" list "]"
#define COVERED          QUEUE(1, 0, UP("b"))
#define MOVED_FROM(host) "{'host':'" host "','cause':'moved','work':'worked'},"
#define ENDED(members)   "{'host':'b','cause':'released'," members "},"
#define STARTS           "{'host':'c','work':'pending'}"

/* The document borrows from a static buffer. */
static void parse(struct json_doc *ret_doc, const char *before, const char *middle,
                  const char *after)
{
    static char text[TEXT_BYTES];

    (void)snprintf(text, sizeof(text), "%s%s%s", before, middle, after);
    for (char *at = strchr(text, '\''); at != NULL; at = strchr(at, '\'')) {
        *at = '"';
    }
    *ret_doc = (struct json_doc){.count = 0};
    if (!json_doc_read(ret_doc, text, strlen(text))) {
        fail_msg("invalid JSON: %s", text);
    }
}

static void read_item(const char *members, struct move_item *ret_item)
{
    struct json_doc doc;

    parse(&doc, "{'item':{", members, "}}");
    move_facts_read_item(&doc, json_doc_member(&doc, 0, "item"), ret_item);
    json_doc_fini(&doc);
}

static enum move_verdict judge(const char *members, const char *to, bool is_drain)
{
    const struct move_terms terms = {.from = "a", .to = to, .is_drain = is_drain};
    struct move_item item;

    read_item(members, &item);
    return move_plan_judge(&item, &terms, item.is_job);
}

static void both_commands_follow_the_table(void **state)
{
    static const struct {
        const char *item, *to;
        enum move_verdict verdict;
    } rows[] = {
        {RUNS COVERED, NULL, MOVE_VERDICT_MOVE},
        {RUNS COVERED, "b", MOVE_VERDICT_MOVE},
        {RUNS COVERED, "c", MOVE_VERDICT_UNCOVERED},
        {RUNS, NULL, MOVE_VERDICT_UNCOVERED},
        {RUNS QUEUE(1, 0, UP("a")), NULL, MOVE_VERDICT_UNCOVERED},
        {RUNS QUEUE(1, 0, AWAY("b")), NULL, MOVE_VERDICT_UNCOVERED},
        {RUNS QUEUE(1, 1, DRAINED("b")), NULL, MOVE_VERDICT_UNCOVERED},
        {RUNS QUEUE(2, 1, UP("c") "," DRAINED("b")), "b", MOVE_VERDICT_UNCOVERED},
        {RUNS QUEUE(9, 0, UP("a")), NULL, MOVE_VERDICT_MOVE},
        {RUNS QUEUE(9, 9, DRAINED("b")), NULL, MOVE_VERDICT_UNCOVERED},
        {RUNS COVERED ",'kind':'job'", NULL, MOVE_VERDICT_JOB},
        {RUNS ",'kind':'job'", NULL, MOVE_VERDICT_JOB},
        {HELD("starting", "a") COVERED ",'kind':'job'", NULL, MOVE_VERDICT_JOB},
        {HELD("starting", "a"), NULL, MOVE_VERDICT_UNCOVERED},
        {HELD("holding", "a") COVERED, NULL, MOVE_VERDICT_HOLD},
        {HELD("stopping", "a") COVERED, NULL, MOVE_VERDICT_MOVE},
        {HELD("stopping", "a"), NULL, MOVE_VERDICT_STOPPING},
        {HELD("stopping", "a") COVERED ",'pause':{}", NULL, MOVE_VERDICT_STOPPING},
        {HELD("running", "b") QUEUE(1, 0, UP("a")), NULL, MOVE_VERDICT_ABSENT},
        {"'condition':'paused'" QUEUE(1, 1, DRAINED("a")), NULL, MOVE_VERDICT_ABSENT},
        {"'condition':'free'" QUEUE(1, 1, DRAINED("a")), NULL, MOVE_VERDICT_ABSENT},
        {DOWN, NULL, MOVE_VERDICT_ABSENT},
        {DOWN QUEUE(1, 0, AWAY("a")), NULL, MOVE_VERDICT_ABSENT},
        {DOWN QUEUE(2, 1, UP("b") "," DRAINED("a")), "c", MOVE_VERDICT_ABSENT},
    };

    (void)state;
    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
        if (judge(rows[i].item, rows[i].to, true) != rows[i].verdict ||
            judge(rows[i].item, rows[i].to, false) != rows[i].verdict) {
            fail_msg("row %zu: %s", i, rows[i].item);
        }
    }
}

static void only_a_drain_awaits_a_start_and_strands_a_service(void **state)
{
    const char *starting = HELD("starting", "a") COVERED;
    const char *down = DOWN QUEUE(1, 1, DRAINED("a"));

    (void)state;
    assert_int_equal(judge(starting, NULL, true), MOVE_VERDICT_STARTING);
    assert_int_equal(judge(starting, NULL, false), MOVE_VERDICT_MOVE);
    assert_int_equal(judge(down, NULL, true), MOVE_VERDICT_STRANDED);
    assert_int_equal(judge(down, NULL, false), MOVE_VERDICT_ABSENT);
}

static void a_move_with_only_drained_standbys_is_vacant(void **state)
{
    const struct move_former former = {.token = 5, .host = "a", .has_successor = true};
    struct move_item item;

    (void)state;
    read_item(DOWN QUEUE(1, 1, DRAINED("a")), &item);
    assert_int_equal(move_judge_grant(&former, &item), MOVE_VACANT);
}

static bool is_job(const char *members, const char *attributes)
{
    struct move_lease lease = {.state = MOVE_LEASE_UNKNOWN};
    struct move_item item;
    struct json_doc doc;

    read_item(members, &item);
    parse(&doc, "{'state':'up','attributes':{", attributes, "}}");
    move_facts_update_lease(&lease, &doc);
    json_doc_fini(&doc);
    return move_plan_is_job(&item, &lease);
}

static void an_inherited_kind_makes_no_job(void **state)
{
    (void)state;
    assert_true(is_job("'kind':'job'", "'callsign.lead':'1','callsign.role':'job'"));
    assert_true(is_job("'kind':'job'", "")); /* its ticket may have the role */
    assert_false(is_job("'kind':'job'", "'callsign.lead':'1'"));
    assert_false(is_job("'kind':'service'", ""));
    assert_false(is_job("", ""));
}

static void the_history_follows_the_table(void **state)
{
    static const struct {
        const char *holders;
        bool is_unfinished, is_only_on_host;
    } rows[] = {
        {"", false, false},
        {MOVED_FROM("a") STARTS, true, false},
        {MOVED_FROM("b") STARTS, false, false},
        {MOVED_FROM("a") MOVED_FROM("b") STARTS, false, false},
        {MOVED_FROM("a") ENDED("'work':'none'") STARTS, true, false},
        {MOVED_FROM("a") ENDED("'work':'unknown','bad':true") STARTS, true, false},
        {MOVED_FROM("a") ENDED("'work':'unknown'") STARTS, false, false},
        {MOVED_FROM("a") ENDED("'work':'worked','bad':true") STARTS, false, false},
        {"{'host':'a'},{'host':'a'}", false, true},
        {"{'host':'a'},{}", false, false},
        {"{'host':'a','several_hosts':true}", false, false},
    };

    (void)state;
    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
        struct json_doc doc;

        parse(&doc, "{'holders':[", rows[i].holders, "]}");
        if (move_plan_is_unfinished(&doc, "a") != rows[i].is_unfinished ||
            move_plan_is_only_on(&doc, "a") != rows[i].is_only_on_host) {
            fail_msg("row %zu: %s", i, rows[i].holders);
        }
        json_doc_fini(&doc);
    }
}

static void the_host_with_the_fewest_services_comes_first(void **state)
{
    static const char *const items[] = {
        HELD("running", "b"),
        HELD("stopping", "d") ",'moving_to':{'host':'b'}",
        HELD("running", "c"),
        HELD("running", "d") ",'kind':'job'",
        HELD("stopping", "d") ",'pause':{}",
    };
    static const char *const order[] = {"d", "e", "c", "b", ""};
    static struct move_loads loads;
    struct move_candidates c = {5, {{1, ""}, {2, "b"}, {3, "c"}, {4, "d"}, {5, "e"}}};

    (void)state;
    for (size_t i = 0; i < sizeof(items) / sizeof(items[0]); i++) {
        struct move_item item;

        read_item(items[i], &item);
        move_plan_count_item(&loads, &item);
    }
    move_plan_sort(&c, &loads);
    for (unsigned i = 0; i < c.count; i++) {
        assert_string_equal(c.standbys[i].host, order[i]);
    }
    move_plan_count_host(&loads, "d");
    move_plan_sort(&c, &loads);
    assert_int_equal(c.standbys[0].node_id, 5);
}

static void further_hosts_are_not_counted(void **state)
{
    static struct move_loads loads;

    (void)state;
    for (unsigned i = 0; i <= MOVE_HOSTS_MAX; i++) {
        char host[CLI_HOST_BYTES];

        (void)snprintf(host, sizeof(host), "%u", i);
        move_plan_count_host(&loads, host);
    }
    assert_int_equal(loads.count, MOVE_HOSTS_MAX);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(both_commands_follow_the_table),
        cmocka_unit_test(only_a_drain_awaits_a_start_and_strands_a_service),
        cmocka_unit_test(a_move_with_only_drained_standbys_is_vacant),
        cmocka_unit_test(an_inherited_kind_makes_no_job),
        cmocka_unit_test(the_history_follows_the_table),
        cmocka_unit_test(the_host_with_the_fewest_services_comes_first),
        cmocka_unit_test(further_hosts_are_not_counted),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
