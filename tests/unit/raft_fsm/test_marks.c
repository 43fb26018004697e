#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>

#include <cmocka.h>

#include "base/buf.h"
#include "raft_fsm/commands/command.h"
#include "raft_fsm/registry/registry.h"
#include "raft_fsm/snapshots/snapshot.h"
#include "raft_fsm/state/marks.h"
#include "testrandom.h"
#include "testsnapshot.h"

static void test_positions(void **state)
{
    struct marks m;

    (void)state;
    marks_init(&m);
    assert_int_equal(marks_current(&m, 0), 0);
    marks_begin(&m, 7, 0);
    assert_true(marks_cover(&m, 100, 7, 100));
    assert_true(marks_cover(&m, 100, 7, 1));
    assert_false(marks_cover(&m, 100, 7, 101)); /* not yet, or never */
    assert_false(marks_cover(&m, 100, 8, 50));
    assert_true(marks_cover(&m, 100, 8, 0));
    assert_true(marks_cover(&m, 100, 0, 101));

    /* The disks were put back to revision 100 and another leader went on from there. */
    marks_begin(&m, 9, 100);
    assert_true(marks_cover(&m, 160, 7, 100));
    assert_false(marks_cover(&m, 160, 7, 150));
    assert_true(marks_cover(&m, 160, 9, 150));
    assert_true(marks_cover(&m, 160, 9, 50)); /* told together with a later revision */
}

static void test_elections_without_writes_forget_nothing(void **state)
{
    struct marks m;
    struct marks_kept k;

    (void)state;
    marks_init(&m);
    marks_begin(&m, 7, 0);
    for (uint64_t mark = 1000; mark < 2000; mark++) {
        marks_begin(&m, mark, 100);
        assert_int_equal(marks_current(&m, 100), 7);
    }
    assert_true(marks_cover(&m, 100, 7, 100));
    assert_int_equal(marks_current(&m, 101), 1999);
    marks_keep(&m, 100, &k);
    assert_int_equal(k.current.mark, 7);
    assert_int_equal(k.next.mark, 1999);
    marks_keep(&m, 101, &k);
    assert_int_equal(k.current.mark, 1999);
    assert_int_equal(k.next.mark, 0);
}

static void test_revisions_from_before_the_first_mark(void **state)
{
    struct marks m;

    (void)state;
    marks_init(&m);
    assert_int_equal(marks_digest(&m, 100), 0);
    marks_begin(&m, 7, 100);
    assert_int_equal(marks_current(&m, 100), 0);
    assert_int_equal(marks_current(&m, 101), 7);
    assert_int_not_equal(marks_digest(&m, 100), 0);
}

/* As a replica that starts from a snapshot of `revision`. */
static void reload(struct marks *m, uint64_t revision)
{
    struct marks_kept k;
    struct marks read;
    struct cursor in;
    struct buf bytes;

    marks_keep(m, revision, &k);
    if (!marks_kept_any(&k)) {
        return;
    }
    buf_init(&bytes, MARKS_BYTES);
    marks_write(&k, &bytes);
    assert_int_equal(bytes.len, MARKS_BYTES);
    cursor_init(&in, bytes.data, bytes.len);
    assert_int_equal(marks_read(&in, revision, &read), ERR_OK);
    assert_int_equal(marks_digest(&read, revision), marks_digest(m, revision));
    assert_int_equal(marks_current(&read, revision), marks_current(m, revision));
    *m = read;
    buf_fini(&bytes);
}

static void test_damaged_ones_are_refused(void **state)
{
    static const struct {
        uint64_t words[4];
        enum err err;
    } cases[] = {
        {{7, 50, 0, 0}, ERR_OK},           {{7, 50, 8, 100}, ERR_OK},
        {{0, 0, 8, 100}, ERR_OK},          {{0, 0, 0, 0}, ERR_MALFORMED},
        {{7, 101, 0, 0}, ERR_MALFORMED},   {{7, 50, 8, 99}, ERR_MALFORMED},
        {{7, 100, 8, 100}, ERR_MALFORMED}, {{7, 50, 0, 100}, ERR_MALFORMED},
        {{0, 5, 8, 100}, ERR_MALFORMED},
    };
    struct marks m;

    (void)state;
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        struct cursor in;
        struct buf bytes;

        buf_init(&bytes, MARKS_BYTES);
        for (unsigned k = 0; k < 4; k++) {
            buf_put_u64(&bytes, cases[i].words[k]);
        }
        cursor_init(&in, bytes.data, bytes.len);
        assert_int_equal(marks_read(&in, 100, &m), cases[i].err);
        cursor_init(&in, bytes.data, bytes.len - 1);
        assert_int_equal(marks_read(&in, 100, &m), ERR_MALFORMED);
        buf_fini(&bytes);
    }
}

/* --- Any two histories with a common beginning ---------------------------------- */

static struct testrandom numbers;

static uint64_t random_below(uint64_t n)
{
    return testrandom_below(&numbers, n);
}

struct position {
    uint64_t mark;
    uint64_t revision;
};

enum { STEPS = 60, POSITIONS = 3 * STEPS };

struct timeline {
    struct marks marks;
    uint64_t revision;
    uint64_t loaded; /* the history in memory begins there */
    struct position told[POSITIONS];
    unsigned count;
};

static void step(struct timeline *t)
{
    switch (random_below(6)) {
    case 0:
        marks_begin(&t->marks, testrandom_next(&numbers) | 1, t->revision);
        break;
    case 1:
        reload(&t->marks, t->revision);
        t->loaded = t->revision;
        break;
    default:
        t->revision++;
    }
    /* A client is told this revision or, in a stream that is behind, an earlier one. */
    t->told[t->count++] = (struct position){marks_current(&t->marks, t->revision),
                                            t->revision - random_below(3) % (t->revision + 1)};
}

static void test_two_histories(void **state)
{
    (void)state;
    for (unsigned round = 0; round < 20000; round++) {
        struct timeline a = {.revision = 0}, b;
        uint64_t common;

        marks_init(&a.marks);
        marks_begin(&a.marks, testrandom_next(&numbers) | 1, 0);
        for (uint64_t i = random_below(STEPS); i > 0; i--) {
            step(&a);
        }
        b = a;
        common = a.revision;
        for (uint64_t i = random_below(STEPS); i > 0; i--) {
            step(&a);
        }
        /* The images are started again: their leader is a new one. */
        marks_begin(&b.marks, testrandom_next(&numbers) | 1, b.revision);
        for (uint64_t i = random_below(STEPS); i > 0; i--) {
            step(&b);
        }
        for (unsigned i = 0; i < a.count; i++) {
            const struct position *p = &a.told[i];

            if (marks_cover(&b.marks, b.revision, p->mark, p->revision)) {
                assert_true(p->revision <= common);
            }
            if (p->revision >= a.loaded) {
                assert_true(marks_cover(&a.marks, a.revision, p->mark, p->revision));
            }
        }
    }
}

/* --- In the log and in a registry -------------------------------------------------- */

static const uint8_t hash_key[16] = {1};

static void apply(struct registry *r, enum command_op op, uint64_t value)
{
    struct command c = {.op = op};
    struct verdict v;

    if (op == COMMAND_MARK) {
        c.origin.mark = value;
    } else {
        c = (struct command){
            .op = op, .env_id = 1, .name = "n", .name_len = 1, .process_id = value};
    }
    registry_apply(r, &c, 0, &v);
    assert_int_equal(v.err, ERR_OK);
}

static void test_bytes_of_a_command(void **state)
{
    static const uint8_t bytes[] = {2, 34, 0, 0x65, 0x7d, 0x4c, 0x88, 0x81, 0xd0, 0x86, 0x9f};
    const struct command mark = {.op = COMMAND_MARK, .origin.mark = 0x9f86d081884c7d65};
    struct command c;
    struct buf out;

    (void)state;
    buf_init(&out, COMMAND_ENCODED_MAX);
    command_encode(&mark, &out);
    assert_int_equal(out.len, sizeof bytes);
    assert_memory_equal(out.data, bytes, sizeof bytes);
    assert_int_equal(command_decode(bytes, sizeof bytes, &c), ERR_OK);
    assert_true(c.op == COMMAND_MARK && c.origin.mark == mark.origin.mark);
    memset(out.data + 3, 0, 8);
    assert_int_equal(command_decode(out.data, out.len, &c), ERR_MALFORMED);
    buf_fini(&out);
}

/* A snapshot of a cluster without marks is that of the last release. */
static void test_a_snapshot_has_them(void **state)
{
    struct registry *r = registry_new(hash_key);
    struct registry *read;
    struct buf before, after;

    (void)state;
    apply(r, COMMAND_PUT, 1);
    testsnapshot_of(r, &before);
    apply(r, COMMAND_MARK, 7);
    assert_int_equal(registry_revision(r), 1);
    apply(r, COMMAND_PUT, 2);
    apply(r, COMMAND_MARK, 8);
    testsnapshot_of(r, &after);
    assert_int_equal(after.len, before.len + 16 + MARKS_BYTES);
    assert_int_equal(snapshot_read(after.data, after.len, hash_key, &read), ERR_OK);
    assert_int_equal(registry_digest(read), registry_digest(r));
    assert_int_equal(registry_marks_current(read), 7);
    assert_true(registry_marks_cover(read, 7, 2));
    apply(read, COMMAND_PUT, 3);
    assert_int_equal(registry_marks_current(read), 8);
    assert_false(registry_marks_cover(read, 7, 3));
    registry_free(read);
    registry_free(r);
    buf_fini(&before);
    buf_fini(&after);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_positions),
        cmocka_unit_test(test_elections_without_writes_forget_nothing),
        cmocka_unit_test(test_revisions_from_before_the_first_mark),
        cmocka_unit_test(test_damaged_ones_are_refused),
        cmocka_unit_test(test_two_histories),
        cmocka_unit_test(test_bytes_of_a_command),
        cmocka_unit_test(test_a_snapshot_has_them),
    };

    testrandom_init(&numbers);
    return cmocka_run_group_tests(tests, NULL, NULL);
}
