/*
 * Which drains keep the majority, and whose they are.
 */
#include "raft_fsm/registry/registry_drains.h"
#include "testlocks.h"

static struct command make_drain(const char *host, const char *by)
{
    return (struct command){.op = COMMAND_DRAIN_SET,
                            .flags = COMMAND_AUTHORED,
                            .context = {.name = by, .name_len = (uint8_t)strlen(by)},
                            .drain = {{.host = {host, 1}}, 500000, 60000}};
}

/* A letter in `voters` is the host of a ready voter, and a capital that of an unreachable one. '?'
 * is an unreachable voter with an unknown host, and '!' a ready one. */
static struct verdict apply_with_voters(struct registry *r, struct command c, const char *voters)
{
    struct buf bytes, encoded;
    struct verdict v, sent;
    struct cursor in;

    buf_init(&bytes, DRAIN_VOTERS_BYTES_MAX);
    for (size_t i = 0; voters[i] != '\0'; i++) {
        const char host = voters[i] | ('a' - 'A');
        const bool is_ready = voters[i] >= 'a' || voters[i] == '!';
        struct drain_voter voter = {i + 1,
                                    is_ready ? DRAIN_VOTER_READY : DRAIN_VOTER_UNREACHABLE,
                                    {&host, voters[i] >= 'A'}};

        command_drain_code_voter(codec_writer(&bytes), &voter);
    }
    c.drain.voters = (struct drain_voters){bytes.data, bytes.len};
    buf_init(&encoded, COMMAND_ENCODED_MAX);
    command_encode(&c, &encoded);
    assert_int_equal(command_decode(encoded.data, encoded.len, &c), ERR_OK);
    registry_apply(r, &c, 1, &v);

    buf_reset(&encoded);
    verdict_encode(&v, &encoded);
    cursor_init(&in, encoded.data, encoded.len);
    assert_true(verdict_decode(&in, &sent));
    verdict_clear(&v);
    buf_fini(&encoded);
    buf_fini(&bytes);
    return sent;
}

static unsigned outcome_of(struct registry *r, struct command c, const char *voters)
{
    const uint64_t revision = registry_revision(r);
    struct verdict v = apply_with_voters(r, c, voters);
    const unsigned outcome = v.majority.outcome;
    const bool is_refused = outcome == VERDICT_MAJORITY_AT_RISK;

    assert_int_equal(v.err, is_refused ? ERR_MAJORITY_AT_RISK : ERR_OK);
    assert_int_equal(registry_revision(r), revision + !is_refused);
    verdict_clear(&v);
    return outcome;
}

static struct registry *new_with_drains(unsigned level, const char *hosts)
{
    struct registry *r = testlocks_new_at(level, 0);

    for (; *hosts != '\0'; hosts++) {
        outcome_of(r, make_drain(hosts, "other"), "");
    }
    return r;
}

static struct drain_span list_drains(struct registry *r)
{
    testsnapshot_assert_invariants(r);
    registry_free(testlocks_reload(r));
    return registry_drains_list(r, (struct singleton_text){.len = 0});
}

static void a_drain_needs_a_majority_of_ready_voters_elsewhere(void **state)
{
    enum {
        KEPT = VERDICT_MAJORITY_KEPT,
        IMPOSSIBLE = VERDICT_MAJORITY_IMPOSSIBLE,
        REFUSED = VERDICT_MAJORITY_AT_RISK
    };
    static const struct {
        const char *voters, *drained;
        unsigned outcome; /* of a drain of "a" */
    } cases[] = {
        {"abc", "", KEPT},        {"abc", "x", KEPT},     {"abc", "a", KEPT},
        {"abc", "b", REFUSED},    {"abc", "ab", REFUSED}, {"aBc", "", REFUSED},
        {"Abc", "", KEPT},        {"Abc", "b", REFUSED},  {"a?c", "", REFUSED},
        {"a!c", "", REFUSED},     {"?bc", "", KEPT},      {"?bc", "b", REFUSED},
        {"bCd", "b", KEPT},       {"abb", "", KEPT},      {"abb", "b", REFUSED},
        {"aaa", "", IMPOSSIBLE},  {"a", "", IMPOSSIBLE},  {"ab", "", REFUSED},
        {"aab", "", REFUSED},     {"aa?", "", REFUSED},   {"b", "", KEPT},
        {"abcd", "", KEPT},       {"abcd", "b", REFUSED}, {"abcde", "b", KEPT},
        {"abcde", "bc", REFUSED}, {"ABcde", "", KEPT},    {"aBcde", "b", KEPT},
        {"aBcde", "c", REFUSED},  {"aabcD", "", REFUSED},
    };

    (void)state;
    for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
        struct registry *r = new_with_drains(FEATURE_LEVEL_MAX, cases[i].drained);

        if (outcome_of(r, make_drain("a", ""), cases[i].voters) != cases[i].outcome) {
            fail_msg("voters %s, drained %s", cases[i].voters, cases[i].drained);
        }
        registry_free(r);
    }
}

static void a_refusal_names_each_drained_host_once(void **state)
{
    struct registry *r = new_with_drains(FEATURE_LEVEL_MAX, "bcx");
    struct verdict v = apply_with_voters(r, make_drain("a", ""), "abbcDef");

    (void)state;
    assert_int_equal(v.name->len, 4);
    assert_memory_equal(v.name->bytes, "b, c", 4);
    assert_int_equal(v.majority.voters, 7);
    assert_int_equal(v.majority.remaining, 2);
    assert_int_equal(v.majority.unfit_id, 5);
    assert_int_equal(v.majority.unfit_state, DRAIN_VOTER_UNREACHABLE);
    verdict_clear(&v);
    registry_free(r);
}

static void a_renewal_is_checked_only_on_request(void **state)
{
    struct registry *r = new_with_drains(FEATURE_LEVEL_MAX, "b");
    struct command c = make_drain("a", "");

    (void)state;
    c.drain.check = DRAIN_CHECK_NEVER;
    assert_int_equal(outcome_of(r, c, "abc"), VERDICT_MAJORITY_UNCHECKED);
    c.drain.check = DRAIN_CHECK_IF_NEW;
    assert_int_equal(outcome_of(r, c, "abc"), VERDICT_MAJORITY_UNCHECKED);
    c.drain.check = DRAIN_CHECK_ALWAYS;
    assert_int_equal(outcome_of(r, c, "abc"), VERDICT_MAJORITY_AT_RISK);
    assert_int_equal(list_drains(r).count, 2);
    registry_free(r);
}

static void invalid_voters_are_not_decoded(void **state)
{
    uint8_t voter[] = {1, 0, 0, 0, 0, 0, 0, 0, DRAIN_VOTER_READY, 1, 'a'};
    struct command c = make_drain("a", "");

    (void)state;
    c.drain.voters = (struct drain_voters){voter, sizeof voter - 1};
    assert_int_equal(command_check(&c), ERR_MALFORMED);
    c.drain.voters.len++;
    assert_int_equal(command_check(&c), ERR_OK);
    voter[8] = DRAIN_VOTER_STATES;
    assert_int_equal(command_check(&c), ERR_MALFORMED);
}

static void a_drain_without_a_reason_belongs_to_its_token(void **state)
{
    struct registry *r = new_with_drains(FEATURE_LEVEL_MAX, "ab");
    struct command c = make_drain("a", "me");

    (void)state;
    assert_true(apply_with_voters(r, c, "").created);
    assert_int_equal(list_drains(r).count, 3);
    c.op = COMMAND_DRAIN_END;
    assert_true(apply_with_voters(r, c, "").changed);
    assert_false(apply_with_voters(r, c, "").changed);
    assert_true(apply_with_voters(r, make_drain("a", "me"), "").created);
    c.op = COMMAND_DRAIN_END_ALL;
    assert_true(apply_with_voters(r, c, "").changed);
    assert_false(apply_with_voters(r, c, "").changed);
    assert_int_equal(list_drains(r).count, 1);
    registry_free(r);
}

static void the_former_level_checks_nothing_and_shares_a_drain(void **state)
{
    struct registry *r = new_with_drains(feature_level(FEATURE_OWN_DRAINS) - 1, "ab");
    struct command c = make_drain("a", "me");

    (void)state;
    assert_false(apply_with_voters(r, c, "").created);
    assert_memory_equal(list_drains(r).at[0].by, "me", 2);
    assert_int_equal(outcome_of(r, make_drain("c", ""), "abc"), VERDICT_MAJORITY_UNCHECKED);
    c.op = COMMAND_DRAIN_END_ALL;
    assert_false(registry_permits(r, &c));
    assert_int_equal(apply_with_voters(r, c, "").err, ERR_PRECONDITION_FAILED);
    assert_int_equal(list_drains(r).count, 3);
    registry_free(r);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_drain_needs_a_majority_of_ready_voters_elsewhere),
        cmocka_unit_test(a_refusal_names_each_drained_host_once),
        cmocka_unit_test(a_renewal_is_checked_only_on_request),
        cmocka_unit_test(invalid_voters_are_not_decoded),
        cmocka_unit_test(a_drain_without_a_reason_belongs_to_its_token),
        cmocka_unit_test(the_former_level_checks_nothing_and_shares_a_drain),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
