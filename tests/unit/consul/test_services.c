/* service_spec.c, checkup.c, service_table.c, catalog_entry.c and check_guard.c. Nothing here
 * connects to an address. */
#include <arpa/inet.h>
#include <string.h>

#include "consul/catalog/catalog_entry.h"
#include "consul/config.h"
#include "consul/services/check_guard.h"
#include "tests/unit/consul/task_fixture.h"

static struct service_table two_services(struct task *t)
{
    static const char web[] =
        "{'Name':'Web','ID':'w1','Port':80,'Check':{'CheckID':'page','Status':'passing',"
        "'HTTP':'http://localhost/secret','Header':{'A':['secret']},'Interval':'5s'}}";
    static const char db[] = "{'Name':'db','Check':{'CheckID':'beat','TTL':'1h'}}";
    struct service_table table = {0};

    assert_true(service_table_register(&table, task_fixture_body(t, web), false));
    assert_true(service_table_register(&table, task_fixture_body(t, db), false));
    return table;
}

static void a_service_needs_only_a_name(void **state)
{
    struct task *t = *state;
    struct service_spec s;

    assert_true(service_spec_parse(task_fixture_body(t, "{'Name':'web'}"), &s));
    assert_string_equal(s.id, "web");
    assert_int_equal(s.passing_weight, 1);
    assert_int_equal(s.warning_weight, 1);
}

static void a_definition_is_written_as_it_was_read(void **state)
{
    struct task *t = *state;
    static const char definition[] =
        "{'Name':'web','ID':'w1','Address':'host','Port':65535,'Tags':['b','a'],"
        "'Meta':{'x':'1','y':''},'TaggedAddresses':{'lan':{'Address':'inner','Port':1}},"
        "'Weights':{'Passing':3,'Warning':0},'EnableTagOverride':true}";
    struct service_spec s;

    assert_true(service_spec_allow(task_fixture_body(t, definition)));
    assert_true(service_spec_parse(task_fixture_body(t, definition), &s));
    service_spec_put_definition(t, &s);
    assert_string_equal(task_fixture_take(t), task_fixture_json(t, definition));
}

static void invalid_services_are_refused(void **state)
{
    struct task *t = *state;
    static const struct task_refusal rows[] = {
        {"{'ID':'a'}", 400, "Missing service name"},
        {"{'Name':'a/b'}", 400, "\"/\""},
        {"{'Name':'a','ID':'\\u001f'}", 400, "control characters"},
        {"{'Name':'a','Port':65536}", 400, "65535"},
        {"{'Name':'a','Weights':{'Warning':1}}", 400, "Passing"},
        {"{'Name':'a','Tags':[1]}", 400, "Tags"},
    };
    struct service_spec s;
    const char *tags;

    for (size_t i = 0; i < ROWS(rows); i++) {
        assert_false(service_spec_parse(task_fixture_body(t, rows[i].input), &s));
        task_fixture_failed(t, rows[i].status, rows[i].words);
    }
    tags = task_format(t, "{'Name':'a','Tags':[%s'b']}",
                       task_fixture_repeat(t, "'a',", SERVICE_TAGS_MAX));
    assert_false(service_spec_parse(task_fixture_body(t, tags), &s));
    task_fixture_failed(t, 413, "Tags");
    assert_false(service_spec_allow(task_fixture_body(t, "{'Connect':{'SidecarService':{}}}")));
    task_fixture_failed(t, 400, "Connect");
}

static void a_switch_can_be_false(void **state)
{
    struct task *t = *state;

    assert_true(task_read_target(t, "/?a&b=True&c=0&d=yes"));
    assert_true(service_spec_switch(t, "a"));
    assert_true(service_spec_switch(t, "b"));
    assert_false(service_spec_switch(t, "c"));
    assert_false(service_spec_switch(t, "absent"));
    assert_false(service_spec_switch(t, "d"));
    task_fixture_failed(t, 400, "?d");
}

static void a_check_has_the_defaults_and_minimums_of_consul(void **state)
{
    struct task *t = *state;
    static const char definition[] =
        "{'TCP':':80','Interval':'1ms','DeregisterCriticalServiceAfter':'1s'}";
    struct checkup c;

    assert_true(checkup_parse(task_fixture_body(t, definition), &c));
    assert_string_equal(c.target, "localhost:80");
    assert_int_equal(c.period_ms, 1000);
    assert_int_equal(c.timeout_ms, 10000);
    assert_int_equal(c.deregister_ms, 60000);
    assert_int_equal(c.state.status, CHECKUP_CRITICAL);
}

static void invalid_checks_are_refused(void **state)
{
    struct task *t = *state;
    static const struct task_refusal rows[] = {
        {"{'HTTP':'http://localhost'}", 400, "Interval"},
        {"{'HTTP':'ftp://localhost','Interval':1}", 400, "http://"},
        {"{'HTTP':'http://localhost','Interval':1,'Method':'A B'}", 400, "Method"},
        {"{'HTTP':'http://localhost','Interval':1,'Header':{'A':['\\r\\n']}}", 400, "Header"},
        {"{'TCP':'localhost','Interval':1}", 400, "HOST:PORT"},
        {"{'Args':['true'],'Interval':1}", 400, "Args"},
        {"{'TTL':1,'Status':'fine'}", 400, "fine"},
    };
    struct checkup c;

    for (size_t i = 0; i < ROWS(rows); i++) {
        assert_false(checkup_parse(task_fixture_body(t, rows[i].input), &c));
        task_fixture_failed(t, rows[i].status, rows[i].words);
    }
}

static void an_update_begins_a_period_and_keeps_whole_characters(void **state)
{
    struct task *t = *state;
    struct checkup c = {.period_ms = 1000};

    assert_true(checkup_update(&c, CHECKUP_PASSING, "", 10));
    assert_false(checkup_update(&c, CHECKUP_PASSING,
                                task_fixture_repeat(t, "\u00e4", CHECKUP_OUTPUT_SIZE), 20));
    assert_int_equal(c.state.since_ms, 10);
    assert_int_equal(c.state.due_ms, 1020);
    assert_int_equal(strlen(c.state.output), CHECKUP_OUTPUT_SIZE - 2);
}

static void checks_leave_with_their_service_or_on_request(void **state)
{
    struct task *t = *state;
    const struct service_table original = two_services(t);
    struct service_table table = service_table_copy(t, &original);
    const struct fields db = task_fixture_body(t, "{'Name':'db'}");

    service_table_remove(&table, "w1");
    assert_null(service_table_find_check(&table, "page"));
    assert_non_null(service_table_find_check(&original, "page"));
    assert_true(service_table_register(&table, db, false));
    assert_int_equal(table.checks_count, 1);
    assert_true(service_table_register(&table, db, true));
    assert_int_equal(table.checks_count, 0);
    assert_int_equal(table.services_count, 1);
}

static void a_services_file_is_read_only_if_it_is_complete(void **state)
{
    struct task *t = *state;
    const struct service_table table = two_services(t);
    struct service_table read;
    const char *text;

    service_table_put(t, &table);
    text = task_fixture_take(t);
    assert_true(service_table_parse(t, text, strlen(text), &read));
    assert_int_equal(read.services_count, 2);
    assert_int_equal(read.checks_count, 2);
    assert_string_equal(read.checks[0].headers[0].value, "secret");
    assert_int_equal(read.checks[1].period_ms, 3600000);
    for (size_t size = 1; size < strlen(text) - 1; size++) {
        struct task parser;

        task_init(&parser, NULL);
        assert_false(service_table_parse(&parser, text, size, &read));
        task_fini(&parser);
    }
}

static void an_entry_has_its_own_checks_without_their_secrets(void **state)
{
    struct task *t = *state;
    const struct consul_config config = {.node_name = "Node", .advertise = "host"};
    const struct service_table table = two_services(t);
    const struct pair_list list = catalog_entry_format_all(t, &table, &config);
    struct catalog_entry e;

    assert_int_equal(list.count, 2);
    assert_string_equal(list.items[0].key, PAIR_HIDDEN "service/web/Node/w1");
    assert_null(strstr(list.items[0].bytes, "secret"));
    assert_true(catalog_entry_parse(t, &list.items[0], &e));
    assert_string_equal(e.node, "Node");
    assert_string_equal(e.address, "host");
    assert_string_equal(e.service.name, "Web");
    assert_int_equal(e.checks_count, 1);
    assert_string_equal(e.checks[0].summary.type, "http");
    assert_string_equal(e.checks[0].summary.status, "passing");
}

static void an_entry_may_have_unknown_members_but_no_damage(void **state)
{
    struct task *t = *state;
    struct pair p = {.key = "k",
                     .bytes = task_fixture_json(t, "{'Later':1,'Service':{'Name':'a','Later':1}}")};
    struct catalog_entry e;

    p.size = strlen(p.bytes);
    assert_true(catalog_entry_parse(t, &p, &e));
    p.size--;
    assert_false(catalog_entry_parse(t, &p, &e));
    task_fixture_failed(t, 500, "in the stored value k");
}

static bool guard_allows(const char *list, const char *address)
{
    struct sockaddr_in v4 = {.sin_family = AF_INET};
    struct sockaddr_in6 v6 = {.sin6_family = AF_INET6};
    struct check_guard guard;

    assert_true(check_guard_parse(list, &guard));
    if (inet_pton(AF_INET, address, &v4.sin_addr) == 1) {
        return check_guard_allows(&guard, (const struct sockaddr *)&v4);
    }
    assert_int_equal(inet_pton(AF_INET6, address, &v6.sin6_addr), 1);
    return check_guard_allows(&guard, (const struct sockaddr *)&v6);
}

/* The foreign addresses are reserved for documentation. */
static void the_guard_allows_this_host_and_the_listed_networks(void **state)
{
    static const char list[] = "203.0.113.64/27,2001:db8::77";

    (void)state;
    assert_true(guard_allows(NULL, "127.1.2.3"));
    assert_true(guard_allows(NULL, "::1"));
    assert_false(guard_allows(NULL, "203.0.113.64"));
    assert_false(guard_allows(list, "203.0.113.63"));
    assert_true(guard_allows(list, "203.0.113.64"));
    assert_true(guard_allows(list, "::ffff:203.0.113.95"));
    assert_false(guard_allows(list, "203.0.113.96"));
    assert_true(guard_allows(list, "2001:db8::77"));
    assert_false(guard_allows(list, "2001:db8::76"));
    assert_false(guard_allows("::/0", "::ffff:203.0.113.64"));
}

static void invalid_networks_are_refused(void **state)
{
    struct task *t = *state;
    static const char *const lists[] = {"",        "localhost", "::1,",         "::1/",
                                        "::1/129", "::1/+8",    "127.0.0.0/33", "127.0.0.0/8x"};
    const char *more = task_fixture_repeat(t, ",::1", CHECK_GUARD_NETWORKS_MAX);
    struct check_guard guard;

    for (size_t i = 0; i < ROWS(lists); i++) {
        assert_false(check_guard_parse(lists[i], &guard));
    }
    assert_true(check_guard_parse(more + 1, &guard));
    assert_false(check_guard_parse(task_format(t, "::1%s", more), &guard));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        TASK_TEST(a_service_needs_only_a_name),
        TASK_TEST(a_definition_is_written_as_it_was_read),
        TASK_TEST(invalid_services_are_refused),
        TASK_TEST(a_switch_can_be_false),
        TASK_TEST(a_check_has_the_defaults_and_minimums_of_consul),
        TASK_TEST(invalid_checks_are_refused),
        TASK_TEST(an_update_begins_a_period_and_keeps_whole_characters),
        TASK_TEST(checks_leave_with_their_service_or_on_request),
        TASK_TEST(a_services_file_is_read_only_if_it_is_complete),
        TASK_TEST(an_entry_has_its_own_checks_without_their_secrets),
        TASK_TEST(an_entry_may_have_unknown_members_but_no_damage),
        TASK_TEST(the_guard_allows_this_host_and_the_listed_networks),
        TASK_TEST(invalid_networks_are_refused),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
