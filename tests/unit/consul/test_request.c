/* How the gateway reads a request: duration.c, task.c, fields.c and session_parse.c. */
#include <string.h>

#include "consul/sessions/session.h"
#include "consul/task/duration.h"
#include "tests/unit/consul/task_fixture.h"

static void durations_have_the_notation_of_go(void **state)
{
    static const struct {
        const char *text;
        uint64_t ns;
    } rows[] = {
        {"0", 0},
        {"7ns", 7},
        {"1us1\u00b5s1\u03bcs", 3000},
        {"1.5ms", 1500000},
        {".5s", 500 * DURATION_MS},
        {"10.s", 10 * DURATION_S},
        {"1h1m30s", 3690 * DURATION_S},
        {"1.9ns", 1},
        {"2562047h47m16.854775807s", INT64_MAX},
    };

    (void)state;
    for (size_t i = 0; i < ROWS(rows); i++) {
        uint64_t ns = 99;

        assert_true(duration_parse(rows[i].text, &ns));
        assert_int_equal(ns, rows[i].ns);
    }
}

static void malformed_and_huge_durations_are_refused(void **state)
{
    static const char *const malformed[] = {"",   "1",  "s",   ".s",   "-1s",
                                            "1S", "1d", "1s ", "1m30", "1.2.3s"};
    uint64_t ns = 99;

    (void)state;
    for (size_t i = 0; i < ROWS(malformed); i++) {
        assert_false(duration_parse(malformed[i], &ns));
    }
    assert_false(duration_parse("2562047h47m16.854775808s", &ns));
    assert_false(duration_parse("18446744073709551617ns", &ns));
    assert_false(duration_parse("5124096h", &ns));
    assert_int_equal(ns, 99);
}

static void the_first_failure_replaces_the_response(void **state)
{
    struct task *t = *state;

    task_put_number(t, "[", 1);
    assert_false(task_fail(t, 413, "first %d", 1));
    assert_false(task_fail(t, 500, "second"));
    task_put_string(t, ",", "later");
    assert_string_equal(text_string(&t->out), "first 1");
    assert_int_equal(t->status, 413);
}

static void commas_stand_only_between_elements(void **state)
{
    struct task *t = *state;

    text_put_string(&t->out, "[");
    task_put_comma(t);
    task_put_number(t, "", UINT64_MAX);
    task_put_comma(t);
    task_put_string(t, "", "\"[");
    task_put_comma(t);
    assert_string_equal(task_fixture_take(t), "[18446744073709551615,\"\\\"[\",");
}

static void arrays_grow_and_a_rewind_frees_them(void **state)
{
    struct task *t = *state;
    const char *kept = task_copy(t, "kept!", 4);
    const struct task_block *mark = t->blocks;
    const size_t charged = t->charged;
    size_t *array = NULL;

    for (size_t i = 0; i < 100; i++) {
        array = task_grow(t, array, i, sizeof(*array));
        array[i] = i;
    }
    for (size_t i = 0; i < 100; i++) {
        assert_int_equal(array[i], i);
    }
    task_rewind(t, mark);
    assert_int_equal(t->charged, charged);
    assert_string_equal(kept, "kept");
}

static void only_small_tasks_pass_a_full_budget(void **state)
{
    struct task *t = *state;
    struct task large;

    task_init(&large, NULL);
    assert_true(task_charge(&large, 256 << 20));
    assert_true(task_has_memory(t, 1000));
    assert_false(task_charge(t, 1 << 20));
    task_fixture_failed(t, 429, "256 MiB");
    task_fini(&large);
    assert_true(task_charge(t, 256 << 20));
}

static void a_target_is_decoded(void **state)
{
    struct task *t = *state;

    assert_true(task_read_target(t, "/v1/kv/a+b%20c?Raw&tag=x+%26&tag=y&index=17"));
    assert_string_equal(t->path, "/v1/kv/a+b c");
    assert_string_equal(task_parameter(t, "raw"), "");
    assert_string_equal(task_parameter(t, "tag"), "x &");
    assert_null(task_parameter(t, "cas"));
    assert_int_equal(task_number(t, "cas"), 0);
    assert_int_equal(t->after, 17);
    assert_int_equal(t->wait_ms, 300000);
}

static void a_wait_lasts_at_most_ten_minutes(void **state)
{
    struct task *t = *state;

    assert_true(task_read_target(t, "/?index=&wait=1h"));
    assert_int_equal(t->after, 0);
    assert_int_equal(t->wait_ms, 600000);
}

static void malformed_targets_are_refused(void **state)
{
    struct task *t = *state;
    static const struct task_refusal rows[] = {
        {"/a%2", 400, "malformed"},        {"/a%00", 400, "URL"},
        {"/?a=%ff", 400, "UTF-8"},         {"/?index=-1", 400, "Invalid index"},
        {"/?wait=5", 400, "Invalid wait"},
    };

    for (size_t i = 0; i < ROWS(rows); i++) {
        assert_false(task_read_target(t, rows[i].input));
        task_fixture_failed(t, rows[i].status, rows[i].words);
    }
    assert_false(task_read_target(
        t, task_format(t, "/?%sb", task_fixture_repeat(t, "a&", TASK_PARAMETERS_MAX))));
    task_fixture_failed(t, 400, "32 parameters");
}

static void the_last_spelling_of_a_field_counts(void **state)
{
    struct task *t = *state;
    const struct fields body =
        task_fixture_body(t, "{'ab':1,'A\\u0042':2,'aB':null,'abc':{'ab':3}}");

    assert_int_equal(fields_number(fields_get(body, "Ab")), 2);
    assert_false(fields_get(body, "a").present);
}

static void absent_fields_have_defaults(void **state)
{
    struct task *t = *state;
    const struct fields absent = fields_get(task_fixture_body(t, ""), "a");
    struct fields *children;

    assert_string_equal(fields_string(absent), "");
    assert_int_equal(fields_number(absent), 0);
    assert_false(fields_bool(absent));
    assert_int_equal(fields_duration_ns(absent, 7), 7);
    assert_int_equal(fields_elements(absent, &children), 0);
    assert_int_equal(fields_members(absent, &children), 0);
    assert_false(t->failed);
}

static void nested_fields_keep_their_order(void **state)
{
    struct task *t = *state;
    struct fields *members, *elements;
    size_t size;

    assert_int_equal(
        fields_members(task_fixture_body(t, "{'z':[[1,2],999,1000],'a':'AP8\\u003d'}"), &members),
        2);
    assert_string_equal(members[0].name, "z");
    assert_int_equal(fields_elements(members[0], &elements), 3);
    assert_int_equal(fields_duration_ns(elements[1], 0), 999 * DURATION_S);
    assert_int_equal(fields_duration_ns(elements[2], 0), 1000);
    assert_memory_equal(fields_bytes(members[1], &size), "\0\xff", 2);
    assert_int_equal(size, 2);
}

static void fields_of_another_type_are_refused(void **state)
{
    struct task *t = *state;
    static const char *const numbers[] = {"{'n':'1'}", "{'n':-1}", "{'n':1.5}",
                                          "{'n':18446744073709551616}"};

    for (size_t i = 0; i < ROWS(numbers); i++) {
        assert_int_equal(fields_number(fields_get(task_fixture_body(t, numbers[i]), "n")), 0);
        task_fixture_failed(t, 400, "n must be");
    }
    assert_string_equal(fields_string(fields_get(task_fixture_body(t, "{'s':'a\\u0000'}"), "s")),
                        "");
    task_fixture_failed(t, 400, "without NUL");
    assert_false(fields_bool(fields_get(task_fixture_body(t, "{'b':1}"), "b")));
    task_fixture_failed(t, 400, "true or false");
    assert_false(task_fixture_body(t, "{'a':").present);
    task_fixture_failed(t, 400, "valid JSON");
}

static void unknown_fields_must_be_empty(void **state)
{
    struct task *t = *state;

    assert_true(fields_allow(task_fixture_body(t, "{'port':1,'x':{'y':[0,'','0s',false,null,{}]}}"),
                             "Name Port"));
    assert_false(fields_allow(task_fixture_body(t, "{'Nam':{'y':[0,true]}}"), "Name Port"));
    task_fixture_failed(t, 400, "\"Nam\"");
}

static void a_session_has_the_defaults_of_consul(void **state)
{
    struct task *t = *state;
    struct session s;

    assert_true(session_parse(t, &s));
    assert_int_equal(s.delay_ns, 15 * DURATION_S);
    assert_int_equal(session_ttl_ms(&s), 0);
    assert_false(s.ephemeral);
    assert_false(s.unchecked);
}

static void a_session_rounds_its_ttl_up_and_limits_its_delay(void **state)
{
    struct task *t = *state;
    struct session s;

    (void)task_fixture_body(
        t, "{'Name':'a','TTL':'1s1ns','LockDelay':'2m','Behavior':'delete','Checks':[]}");
    assert_true(session_parse(t, &s));
    assert_string_equal(s.name, "a");
    assert_int_equal(session_ttl_ms(&s), 1001);
    assert_int_equal(s.delay_ns, 60 * DURATION_S);
    assert_true(s.ephemeral);
    assert_true(s.unchecked);
}

static void invalid_sessions_are_refused(void **state)
{
    struct task *t = *state;
    static const struct task_refusal rows[] = {
        {"{'TTL':'999ms'}", 500, "must be between"},
        {"{'TTL':'24h1ns'}", 500, "must be between"},
        {"{'TTL':'10'}", 500, "invalid"},
        {"{'Behavior':'keep'}", 500, "keep"},
        {"{'NodeChecks':['serfHealth','web']}", 500, "web"},
        {"{'ServiceChecks':[{'ID':'a'}]}", 500, "ServiceChecks"},
        {"{'Name':'a\\nb'}", 400, "control characters"},
        {"{'LockDelay':'soon'}", 400, "duration"},
        {"{'Namespace':'a'}", 400, "Namespace"},
    };
    struct session s = {.index = 99};

    for (size_t i = 0; i < ROWS(rows); i++) {
        (void)task_fixture_body(t, rows[i].input);
        assert_false(session_parse(t, &s));
        task_fixture_failed(t, rows[i].status, rows[i].words);
    }
    assert_int_equal(s.index, 99);
}

static void a_session_id_consists_of_its_nodes(void **state)
{
    static const struct {
        const char *id;
        struct session_nodes nodes;
    } rows[] = {
        {"01234567-89ab-cdef-f000-000000000002", {0x0123456789abcdef, 0xf000000000000002}},
        {"00000000-0000-0007-0000-000000000000", {7, 7}},
        {"00000000-0000-0007-0000-0000000000000", {0, 0}},
        {"00000000-0000-0007-0000-00000000000", {0, 0}},
        {"00000000-0000-0007-0000-00000000000.", {0, 0}},
        {"00000000-0000-000700000-000000000000", {0, 0}},
        {"", {0, 0}},
    };

    (void)state;
    for (size_t i = 0; i < ROWS(rows); i++) {
        assert_int_equal(session_nodes(rows[i].id).own, rows[i].nodes.own);
        assert_int_equal(session_nodes(rows[i].id).holder, rows[i].nodes.holder);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        TASK_TEST(durations_have_the_notation_of_go),
        TASK_TEST(malformed_and_huge_durations_are_refused),
        TASK_TEST(the_first_failure_replaces_the_response),
        TASK_TEST(commas_stand_only_between_elements),
        TASK_TEST(arrays_grow_and_a_rewind_frees_them),
        TASK_TEST(only_small_tasks_pass_a_full_budget),
        TASK_TEST(a_target_is_decoded),
        TASK_TEST(a_wait_lasts_at_most_ten_minutes),
        TASK_TEST(malformed_targets_are_refused),
        TASK_TEST(the_last_spelling_of_a_field_counts),
        TASK_TEST(absent_fields_have_defaults),
        TASK_TEST(nested_fields_keep_their_order),
        TASK_TEST(fields_of_another_type_are_refused),
        TASK_TEST(unknown_fields_must_be_empty),
        TASK_TEST(a_session_has_the_defaults_of_consul),
        TASK_TEST(a_session_rounds_its_ttl_up_and_limits_its_delay),
        TASK_TEST(invalid_sessions_are_refused),
        TASK_TEST(a_session_id_consists_of_its_nodes),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
