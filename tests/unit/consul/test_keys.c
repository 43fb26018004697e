/* Keys without the replicas: pair.c, parts.c, cache.c, indexes.c and txn_parse.c. */
#include <string.h>

#include "consul/keys/indexes.h"
#include "consul/keys/parts.h"
#include "consul/keys/txn.h"
#include "consul/store/cache.h"
#include "consul/store/pair.h"
#include "consul/store/records.h"
#include "tests/unit/consul/task_fixture.h"

#define HOLDER        "00000000-0000-0007-0000-000000000000"
#define DIGEST_OF_ABC "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad"

static bool read_note(struct task *t, struct pair *p, const char *json)
{
    return pair_read_note(t, p, task_fixture_json(t, json), strlen(json));
}

static bool is_own_note(struct task *t, const char *note)
{
    struct pair p = pair_absent("k");

    assert_true(pair_read_note(t, &p, note, strlen(note)));
    return pair_is_own_note(t, &p, note, strlen(note));
}

static void clients_cannot_name_hidden_keys_or_notes(void **state)
{
    struct task *t = *state;

    assert_true(pair_check_key(t, "", true));
    assert_true(pair_check_key(t, task_fixture_repeat(t, "k", PAIR_KEY_MAX), false));
    assert_false(pair_check_key(t, task_fixture_repeat(t, "k", PAIR_KEY_MAX + 1), false));
    task_fixture_failed(t, 400, "1000 bytes");
    assert_false(pair_check_key(t, "k" PAIR_NOTE, false));
    task_fixture_failed(t, 400, "control characters");
    assert_false(pair_check_key(t, PAIR_HIDDEN, true));
    task_fixture_failed(t, 400, "control characters");

    assert_true(pair_is_below("ab", ""));
    assert_true(pair_is_below("ab", "ab"));
    assert_false(pair_is_below("ab", "ab/"));
    assert_false(pair_is_below(PAIR_HIDDEN "session", ""));
    assert_true(pair_is_below(PAIR_HIDDEN "session", PAIR_HIDDEN));
}

static void the_stored_format_is_that_of_release_0_6_0(void **state)
{
    struct task *t = *state;
    static const char note[] = "{'flags':18446744073709551615,'locks':2,'created':3,"
                               "'session':'" HOLDER "','ephemeral':true,"
                               "'upload':255,'parts':16,'sha256':'" DIGEST_OF_ABC "'}";
    struct pair p = pair_absent("k");
    uint8_t digest[PAIR_DIGEST_SIZE];

    assert_null(pair_format_note(t, &p));
    assert_true(read_note(t, &p, note));
    assert_int_equal(p.flags, UINT64_MAX);
    assert_int_equal(p.lock_index, 2);
    assert_int_equal(p.created, 3);
    assert_string_equal(p.session, HOLDER);
    cache_digest("abc", 3, digest);
    assert_memory_equal(p.digest, digest, sizeof(digest));
    assert_string_equal(pair_note_key(t, "k"), "k\x1f");
    assert_string_equal(pair_part_key(t, &p, 15), "k" PAIR_NOTE "00000000000000ff/15");

    assert_string_equal(pair_format_note(t, &p), task_fixture_json(t, note));
}

static void a_note_may_have_spaces_and_unknown_members(void **state)
{
    struct task *t = *state;
    struct pair p = pair_absent("k");

    assert_true(read_note(t, &p, "{'later':[1],'flags':5}    "));
    assert_int_equal(p.flags, 5);
    assert_false(pair_is_held(&p));
}

static void a_malformed_note_changes_nothing(void **state)
{
    struct task *t = *state;
    static const char *const notes[] = {
        "{'flags':1",
        "[1]",
        "{'flags':1,'locks':'2'}",
        "{'flags':1,'session':'other'}",
        ("{'flags':1,'session':'" HOLDER "0'}"),
        "{'flags':1,'parts':2,'sha256':'ba78'}",
        ("{'flags':1,'parts':17,'sha256':'" DIGEST_OF_ABC "'}"),
    };
    struct pair p = pair_absent("k");

    for (size_t i = 0; i < ROWS(notes); i++) {
        assert_false(read_note(t, &p, notes[i]));
        assert_int_equal(p.flags, 0);
    }
    assert_false(t->failed);
}

static void the_note_of_a_lock_keeps_its_quota(void **state)
{
    struct task *t = *state;
    const struct pair held = {
        .key = "k", .session = HOLDER, .lock_index = 1, .value_cost = 200, .note_size = 300};
    const struct pair released = {.key = "k", .session = "", .lock_index = 1, .value_cost = 150};
    struct pair absent = pair_absent("k");
    const char *empty = pair_pad_note(t, &held, &absent, 0);

    assert_int_equal(strlen(pair_pad_note(t, &absent, &held, 9)),
                     strlen(pair_format_note(t, &held)) + 9);
    assert_int_equal(strlen(pair_pad_note(t, &held, &held, 9)), 300);
    assert_int_equal(strlen(pair_pad_note(t, &held, &released, 0)), 350);
    assert_null(pair_pad_note(t, &released, &absent, 0));

    assert_int_equal(strlen(empty), 500);
    assert_true(read_note(t, &absent, empty));
    assert_false(pair_is_held(&absent));
    assert_true(is_own_note(t, empty));
    assert_true(is_own_note(t, pair_format_note(t, &held)));
    assert_false(is_own_note(t, task_fixture_json(t, "{'flags':1}")));
    assert_false(is_own_note(t, task_fixture_json(t, "{'flags':1,'locks':2,'doors':3}")));
    assert_false(is_own_note(t, "{}"));
}

static void only_the_key_of_a_part_names_an_upload(void **state)
{
    struct task *t = *state;
    const struct pair p = {.key = "a/b", .upload = INT64_MAX};
    uint64_t upload = 0;

    assert_false(parts_parse_key("00000000000000ff/0", &upload));
    assert_false(parts_parse_key("k" PAIR_NOTE, &upload));
    assert_false(parts_parse_key("k" PAIR_NOTE "00000000000000ff", &upload));
    assert_false(parts_parse_key("k" PAIR_NOTE "00000000000000fg/0", &upload));
    assert_false(parts_parse_key("k" PAIR_NOTE "00000000000000ff/0", &upload));
    assert_false(parts_parse_key("k" PAIR_NOTE "40000000000000FF/0", &upload));
    assert_false(parts_parse_key("k" PAIR_NOTE "40000000000000ff/01", &upload));
    assert_false(parts_parse_key("k" PAIR_NOTE "40000000000000ff/16", &upload));
    assert_false(parts_parse_key("k" PAIR_NOTE "40000000000000ff/", &upload));
    assert_true(parts_parse_key(pair_part_key(t, &p, 15), &upload));
    assert_int_equal(upload, INT64_MAX);
}

static void missing_or_overwritten_parts_are_not_joined(void **state)
{
    struct task *t = *state;
    struct pair p = {.key = "k", .upload = 1, .parts = 2};
    struct records_item parts[] = {
        {.key = pair_part_key(t, &p, 0), .bytes = "ab", .size = 2},
        {.key = pair_part_key(t, &p, 1), .bytes = "x", .size = 1},
    };
    struct records_list list = {.items = parts, .count = 1};

    cache_digest("abc", 3, p.digest);
    parts_join(t, &p, &list);
    assert_null(p.bytes);
    list.count = 2;
    parts_join(t, &p, &list);
    assert_null(p.bytes);
    parts[1].bytes = "c";
    parts_join(t, &p, &list);
    assert_string_equal(p.bytes, "abc");
}

static void a_pair_has_the_json_of_consul(void **state)
{
    struct task *t = *state;
    struct pair p = {
        .key = "k", .session = "", .lock_index = 1, .flags = 2, .created = 3, .modified = 4};

    pair_put(t, &p);
    assert_string_equal(task_fixture_take(t),
                        task_fixture_json(t, "{'LockIndex':1,'Key':'k','Flags':2,'Value':null,"
                                             "'CreateIndex':3,'ModifyIndex':4}"));
    p.bytes = "\0\xff";
    p.size = 2;
    p.session = HOLDER;
    pair_put(t, &p);
    assert_non_null(strstr(task_fixture_take(t),
                           task_fixture_json(t, ",'Value':'AP8=','Session':'" HOLDER "',")));
}

static void a_cache_never_confuses_the_keys_of_a_slot(void **state)
{
    struct cache *c = cache_new(1, sizeof(int));
    int found = 0;

    (void)state;
    assert_false(cache_get(c, "a", &found));
    cache_put(c, "a", &(int){1});
    cache_put(c, "b", &(int){2});
    assert_false(cache_get(c, "a", &found));
    assert_int_equal(found, 0);
    assert_true(cache_get(c, "b", &found));
    assert_int_equal(found, 2);
    cache_free(c);
}

static void a_cached_pair_borrows_no_memory(void **state)
{
    struct task *t = *state;
    struct cache *c = cache_new_for_pairs();
    char key[] = "k", session[] = HOLDER;
    const struct pair stored = {.key = key,
                                .session = session,
                                .bytes = "abc",
                                .size = 3,
                                .digest = {9},
                                .value_revision = 5};
    struct pair p = pair_absent("k");

    assert_false(cache_get_pair(c, t, &p));
    cache_put_pair(c, &stored);
    key[0] = 'x';
    session[0] = 'x';
    assert_true(cache_get_pair(c, t, &p));
    cache_free(c);
    assert_string_equal(p.key, "k");
    assert_string_equal(p.session, HOLDER);
    assert_null(p.bytes);
    assert_int_equal(p.digest[0], 9);
    assert_int_equal(p.value_revision, 5);
}

/* A list that was read at `revision`. Each letter is a key with the index 5. */
static const struct indexes_result *listed(struct task *t, const char *keys, uint64_t revision)
{
    struct indexes_result *r = task_alloc(t, sizeof(*r));

    *r = (struct indexes_result){.task = t, .query = "q", .revision = revision, .modified = 5};
    for (; *keys != '\0'; keys++) {
        indexes_mix(&r->fingerprint, task_copy(t, keys, 1), r->modified);
    }
    return r;
}

static void a_list_keeps_its_index_until_it_changes(void **state)
{
    struct task *t = *state;
    struct indexes *x = indexes_new();

    assert_int_equal(indexes_assign(x, listed(t, "ab", 10), 0), 10);
    assert_int_equal(indexes_assign(x, listed(t, "ab", 20), 0), 10);
    assert_true(indexes_is_current(x, listed(t, "ab", 20), 10));
    assert_false(indexes_is_current(x, listed(t, "a", 30), 10));
    assert_int_equal(indexes_assign(x, listed(t, "a", 30), 0), 30);

    /* A slow read does not replace the latest result. */
    assert_int_equal(indexes_assign(x, listed(t, "ab", 25), 0), 25);
    assert_int_equal(indexes_assign(x, listed(t, "a", 40), 29), 30);
    assert_int_equal(indexes_assign(x, listed(t, "a", 40), 30), 40);
    indexes_free(x);
}

static void an_unknown_or_ambiguous_index_is_not_current(void **state)
{
    struct task *t = *state;
    struct indexes *x = indexes_new();

    assert_false(indexes_is_current(x, listed(t, "", 10), 7));
    indexes_confirm(x, listed(t, "a", 10), 7);
    assert_true(indexes_is_current(x, listed(t, "a", 10), 7));
    assert_false(indexes_is_current(x, listed(t, "b", 10), 7));

    (void)indexes_assign(x, listed(t, "ab", 20), 0);
    (void)indexes_assign(x, listed(t, "a", 20), 0);
    assert_false(indexes_is_current(x, listed(t, "ab", 30), 20));
    assert_false(indexes_is_current(x, listed(t, "a", 30), 20));
    indexes_free(x);
}

static void repeated_reads_slow_down_until_the_list_changes(void **state)
{
    struct task *t = *state;
    const struct indexes_result *r = listed(t, "ab", 10);
    struct indexes *x = indexes_new();

    assert_int_equal(indexes_pace(x, r, 1000), 0);
    assert_int_equal(indexes_pace(x, r, 1001), 0);
    assert_int_equal(indexes_pace(x, r, 1002), INDEXES_DELAY_MIN_MS);
    assert_int_equal(indexes_pace(x, r, 4000), 3000);
    assert_int_equal(indexes_pace(x, r, 99000), INDEXES_DELAY_MAX_MS);
    assert_int_equal(indexes_pace(x, listed(t, "a", 11), 99001), 0);
    indexes_free(x);
}

static void a_transaction_is_read_in_order(void **state)
{
    struct task *t = *state;
    struct txn txn;

    (void)task_fixture_body(
        t, "[{'KV':{'Verb':'delete-tree'},'Node':null},"
           "{'kv':{'verb':'cas','key':'k','value':'AP8=','flags':1,'index':2,'session':'s'}}]");
    assert_true(txn_parse(t, &txn));
    assert_int_equal(txn.count, 2);
    assert_int_equal(txn.ops[0].verb, TXN_DELETE_TREE);
    assert_string_equal(txn.ops[0].key, "");
    assert_int_equal(txn.ops[1].verb, TXN_CAS);
    assert_int_equal(txn.ops[1].size, 2);
    assert_memory_equal(txn.ops[1].bytes, "\0\xff", 2);
    assert_int_equal(txn.ops[1].flags, 1);
    assert_int_equal(txn.ops[1].index, 2);
    assert_string_equal(txn.ops[1].session, "s");
}

static void invalid_transactions_are_refused(void **state)
{
    struct task *t = *state;
    static const struct task_refusal rows[] = {
        {"", 400, "an array"},
        {"{}", 400, "an array"},
        {"[{'Node':{'Verb':'get'}}]", 400, "Node"},
        {"[{'KV':{'Verb':'swap','Key':'k'}}]", 400, "swap"},
        {"[{'KV':{'Verb':'get'}}]", 400, "Missing key"},
        {"[{'KV':{'Verb':'delete-tree','Key':'\\u001e'}}]", 400, "control characters"},
        {"[{'KV':{'Verb':'set','Key':'k','Value':'!'}}]", 400, "base64"},
    };
    struct txn txn = {.count = 99};

    for (size_t i = 0; i < ROWS(rows); i++) {
        (void)task_fixture_body(t, rows[i].input);
        assert_false(txn_parse(t, &txn));
        task_fixture_failed(t, rows[i].status, rows[i].words);
    }
    assert_int_equal(txn.count, 99);
}

/* Parses some reads, and a write whose value has PAIR_SIZE_MAX - 2 bytes and then `tail`. */
static bool parse_large(struct task *t, size_t reads, const char *tail)
{
    const char *first = task_fixture_repeat(t, "{'KV':{'Verb':'get','Key':'k'}},", reads);
    const char *value = task_fixture_repeat(t, "AAAA", PAIR_SIZE_MAX / 3);
    struct txn txn;

    (void)task_fixture_body(t, task_format(t, "[%s{'KV':{'Verb':'set','Key':'k','Value':'%s%s'}}]",
                                           first, value, tail));
    return txn_parse(t, &txn);
}

static void the_limits_of_a_transaction_are_exact(void **state)
{
    struct task *t = *state;

    assert_true(parse_large(t, TXN_OPS_MAX - 1, "AAA="));
    assert_false(parse_large(t, TXN_OPS_MAX, ""));
    task_fixture_failed(t, 413, "too many operations");
    assert_false(parse_large(t, 0, "AAAA"));
    task_fixture_failed(t, 413, "too large");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        TASK_TEST(clients_cannot_name_hidden_keys_or_notes),
        TASK_TEST(the_stored_format_is_that_of_release_0_6_0),
        TASK_TEST(a_note_may_have_spaces_and_unknown_members),
        TASK_TEST(a_malformed_note_changes_nothing),
        TASK_TEST(the_note_of_a_lock_keeps_its_quota),
        TASK_TEST(only_the_key_of_a_part_names_an_upload),
        TASK_TEST(missing_or_overwritten_parts_are_not_joined),
        TASK_TEST(a_pair_has_the_json_of_consul),
        TASK_TEST(a_cache_never_confuses_the_keys_of_a_slot),
        TASK_TEST(a_cached_pair_borrows_no_memory),
        TASK_TEST(a_list_keeps_its_index_until_it_changes),
        TASK_TEST(an_unknown_or_ambiguous_index_is_not_current),
        TASK_TEST(repeated_reads_slow_down_until_the_list_changes),
        TASK_TEST(a_transaction_is_read_in_order),
        TASK_TEST(invalid_transactions_are_refused),
        TASK_TEST(the_limits_of_a_transaction_are_exact),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
