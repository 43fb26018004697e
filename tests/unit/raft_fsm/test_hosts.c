/*
 * The known hosts in the state machine. The simulation covers them in random histories.
 */
#include "raft_fsm/findings.h"
#include "raft_fsm/registry/registry_hosts.h"
#include "testlocks.h"

enum { NOW_MS = 777 };
static const uint64_t day_ms = 24 * 60 * 60 * 1000;

static void lease_on(struct registry *r, uint64_t node_id, const char *host, bool leads)
{
    static const char lead[] = "\15\1\0callsign.lead1";
    char address[200];
    struct command up = {.op = COMMAND_NODE_UP, .node_id = node_id};

    up.node.ttl_ms = TESTLOCKS_TTL_MS;
    up.node.address = address;
    up.node.address_len = (size_t)snprintf(address, sizeof address, "%s:1", host);
    if (leads) {
        up.node.attributes = lead;
        up.node.attributes_len = sizeof lead - 1;
    }
    testlocks_apply(r, &up);
}

static void run_once_on(struct registry *r, uint64_t node_id, const char *host)
{
    lease_on(r, node_id, host, true);
    assert_int_equal(testlocks_acquire(r, "once", node_id, 1), ERR_OK);
    assert_int_equal(testlocks_release(r, "once", node_id, 1), ERR_OK);
}

static void advance_to(struct registry *r, uint64_t log_time_ms)
{
    struct verdict v;

    registry_apply(r, &(struct command){.op = COMMAND_DRAIN_WAKE}, log_time_ms, &v);
}

/* `expected` has a space after each host. */
static void assert_known(const struct registry *r, const char *expected)
{
    struct hosts known = registry_hosts_list(r, NOW_MS);
    char text[100] = "";
    size_t len = 0;

    for (unsigned i = 0; i < known.count; i++) {
        len += (size_t)snprintf(text + len, sizeof text - len, "%.*s ", known.at[i].name_len,
                                known.at[i].name);
    }
    assert_string_equal(text, expected);
    hosts_fini(&known);
}

static void a_try_in_vain_counts_but_a_mutex_does_not(void **state)
{
    struct registry *r = testlocks_new(0);
    struct command try = testlocks_put("x", 2, 1);
    struct registry *loaded;

    (void)state;
    lease_on(r, 1, "mutex", false);
    lease_on(r, 2, "loser", true);
    lease_on(r, 3, "idle", true);
    testlocks_acquire(r, "x", 1, 1);
    try.flags = COMMAND_IF_ABSENT;
    assert_int_equal(testlocks_item(r, try).err, ERR_NAME_TAKEN);
    loaded = testlocks_reload(r);
    assert_known(loaded, "loser ");
    registry_free(loaded);
    registry_free(r);
}

static void a_host_expires_unless_it_waits_or_holds(void **state)
{
    struct registry *r = testlocks_new(0);

    (void)state;
    run_once_on(r, 1, "once");
    run_once_on(r, 2, "again");
    lease_on(r, 3, "holder", true);
    lease_on(r, 4, "waiter", true);
    testlocks_acquire(r, "x", 3, 1);
    testlocks_acquire(r, "x", 4, 1);
    advance_to(r, 100 * day_ms);
    assert_known(r, "again holder once waiter ");
    run_once_on(r, 2, "again");
    advance_to(r, 100 * day_ms + 1);
    assert_known(r, "again holder waiter ");
    registry_free(r);
}

static bool is_listed(const struct hosts *known, const char *host)
{
    for (unsigned i = 0; i < known->count; i++) {
        if (singleton_text_equals(hosts_name_of(&known->at[i]),
                                  (struct singleton_text){host, strlen(host)})) {
            return true;
        }
    }
    return false;
}

static void churn_replaces_the_least_recently_seen_host(void **state)
{
    struct registry *r = testlocks_new(0);
    struct hosts known;
    char pod[32];

    (void)state;
    lease_on(r, 1, "holder", true);
    testlocks_acquire(r, "x", 1, 1);
    for (unsigned i = 0; i < HOSTS_MAX + 10; i++) {
        advance_to(r, 10 + i);
        snprintf(pod, sizeof pod, "pod-%u", i);
        run_once_on(r, 2, pod);
        if (i % 1000 == 0) {
            run_once_on(r, 3, "cron");
        }
    }
    registry_free(testlocks_reload(r));
    known = registry_hosts_list(r, NOW_MS);
    assert_int_equal(known.count, HOSTS_MAX);
    assert_true(is_listed(&known, "holder") && is_listed(&known, "cron"));
    assert_false(is_listed(&known, "pod-11"));
    assert_true(is_listed(&known, "pod-12"));
    hosts_fini(&known);
    registry_free(r);
}

static unsigned count_found(const struct registry *r, const char *host)
{
    struct hosts found =
        registry_hosts_find(r, (struct singleton_text){host, strlen(host)}, NOW_MS);
    const unsigned count = found.count;

    hosts_fini(&found);
    return count;
}

static void records_may_name_more_hosts_than_the_list(void **state)
{
    struct registry *r = testlocks_new(0);
    char pod[32];

    (void)state;
    for (unsigned i = 0; i < HOSTS_MAX + 10; i++) {
        advance_to(r, 10 + i);
        snprintf(pod, sizeof pod, "pod-%u", i);
        lease_on(r, 1, pod, true);
        assert_int_equal(testlocks_acquire(r, pod, 1, 1), ERR_OK);
        assert_int_equal(testlocks_release(r, pod, 1, 1), ERR_OK);
    }
    assert_int_equal(count_found(r, "pod-0"), 1);
    assert_int_equal(count_found(r, "pod-100"), 1);
    assert_int_equal(count_found(r, "pod-"), 0);
    registry_free(r);
}

static void an_upgrade_takes_the_hosts_of_tickets_and_records(void **state)
{
    const struct command upgrade = {.op = COMMAND_LEVEL, .origin.level = FEATURE_LEVEL_MAX};
    struct registry *r = testlocks_new_at(feature_level(FEATURE_KNOWN_HOSTS) - 1, 0);

    (void)state;
    run_once_on(r, 1, "former");
    lease_on(r, 2, "mutex", false);
    lease_on(r, 3, "waiter", true);
    testlocks_acquire(r, "x", 2, 1);
    testlocks_acquire(r, "x", 3, 1);
    testsnapshot_assert_invariants(r);
    testlocks_apply(r, &upgrade);
    testlocks_release(r, "x", 3, 1);
    assert_known(r, "former waiter ");
    registry_free(testlocks_reload(r));
    registry_free(r);
}

static void a_name_that_no_drain_can_have_is_left_out(void **state)
{
    struct hosts t = {.count = 0};
    char name[SINGLETON_HOST_MAX + 1];

    (void)state;
    memset(name, 'x', sizeof name);
    assert_false(hosts_see(&t, (struct singleton_text){name, 0}, 1, 1));
    assert_false(hosts_see(&t, (struct singleton_text){name, sizeof name}, 1, 1));
    assert_false(hosts_see(&t, (struct singleton_text){"a\n", 2}, 1, 1));
    assert_true(hosts_see(&t, (struct singleton_text){name, SINGLETON_HOST_MAX}, 1, 1));
    assert_int_equal(t.count, 1);
    hosts_fini(&t);
}

static enum err load_host(struct hosts *t, struct known_host h, size_t missing_bytes)
{
    struct cursor in;
    struct buf bytes;
    enum err err;

    buf_init(&bytes, HOSTS_ITEM_BYTES_MAX);
    hosts_write(&h, &bytes);
    cursor_init(&in, bytes.data, bytes.len - missing_bytes);
    err = hosts_read(t, &in, NOW_MS);
    buf_fini(&bytes);
    return err;
}

static void a_snapshot_must_have_valid_hosts_in_order(void **state)
{
    static const struct known_host invalid[] = {
        {1, 1, 1, "a"}, {1, 1, 1, "b"},          {0, 1, 1, "c"},
        {1, 1, 0, ""},  {1, NOW_MS + 1, 1, "c"}, {1, 1, 2, "c\n"},
    };
    struct findings f = {.broken = NULL};
    struct hosts t = {.count = 0};

    (void)state;
    assert_int_equal(load_host(&t, (struct known_host){1, NOW_MS, 1, "b"}, 0), ERR_OK);
    assert_int_equal(load_host(&t, (struct known_host){1, 1, 1, "c"}, 1), ERR_MALFORMED);
    for (size_t i = 0; i < sizeof invalid / sizeof invalid[0]; i++) {
        assert_int_equal(load_host(&t, invalid[i], 0), ERR_MALFORMED);
    }
    hosts_verify(&t, &f);
    assert_null(f.broken);
    t.at[0].seen_ms++;
    hosts_verify(&t, &f);
    assert_non_null(f.broken);
    hosts_fini(&t);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_try_in_vain_counts_but_a_mutex_does_not),
        cmocka_unit_test(a_host_expires_unless_it_waits_or_holds),
        cmocka_unit_test(churn_replaces_the_least_recently_seen_host),
        cmocka_unit_test(records_may_name_more_hosts_than_the_list),
        cmocka_unit_test(an_upgrade_takes_the_hosts_of_tickets_and_records),
        cmocka_unit_test(a_name_that_no_drain_can_have_is_left_out),
        cmocka_unit_test(a_snapshot_must_have_valid_hosts_in_order),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
