/* The names of a mirror against a plain array, and with readers in other threads. */
#include "client/c/mirror/mirror_store.h"

#include <pthread.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stdatomic.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

#include "tests/unit/raft_fsm/testrandom.h"

enum {
    NAMES = 700, /* more than the first table takes */
    NODES = 40,
    REVISIONS = 60000,
    CHANGES_MAX = 5, /* of one revision */
    RESET_EVERY = 500,
    BYTES_PER_NAME_MAX = 150,
    SLOT_BYTES = 64,
};

static void name_of(size_t i, char ret_name[32])
{
    (void)snprintf(ret_name, 32, "name/%zu", i);
}

/* --- One thread --------------------------------------------------------------------- */

struct model {
    struct mirror_owner owners[NAMES]; /* of node 0: none */
    uint64_t revision;
};

static void expect_same(const struct mirror_store *s, const struct model *m, size_t i)
{
    struct mirror_found f;
    char name[32];

    name_of(i, name);
    if (m->owners[i].node_id == 0) {
        assert_int_equal(mirror_store_find(s, name, &f), MIRROR_MISS);
    } else {
        assert_int_equal(mirror_store_find(s, name, &f), MIRROR_HIT);
        assert_memory_equal(&f.owner, &m->owners[i], sizeof(f.owner));
    }
    assert_int_equal(f.revision, m->revision);
}

static void put(struct mirror_store *s, struct model *m, size_t i, const struct mirror_owner *owner)
{
    char name[32];

    name_of(i, name);
    m->owners[i] = *owner;
    assert_true(owner->node_id != 0 ? mirror_store_put(s, name, owner)
                                    : mirror_store_remove(s, name, owner->revision));
}

static void end_node(struct mirror_store *s, struct model *m, uint64_t node_id, uint64_t revision)
{
    for (size_t i = 0; i < NAMES; i++) {
        if (m->owners[i].node_id == node_id) {
            m->owners[i] = (struct mirror_owner){.revision = revision};
        }
    }
    assert_true(mirror_store_end_node(s, node_id, revision));
}

static void change(struct testrandom *t, struct mirror_store *s, struct model *next)
{
    const uint64_t revision = next->revision;

    if (testrandom_below(t, 10) == 0) {
        end_node(s, next, 1 + testrandom_below(t, NODES), revision);
        return;
    }
    for (uint64_t n = testrandom_below(t, CHANGES_MAX); n < CHANGES_MAX; n++) {
        const struct mirror_owner owner = {
            .revision = revision,
            .node_id = testrandom_below(t, 3) == 0 ? 0 : 1 + testrandom_below(t, NODES),
            .process_id = testrandom_next(t)};

        put(s, next, testrandom_below(t, NAMES), &owner);
    }
}

/* All names are read again: each has the revision of its last change. */
static void fill(struct mirror_store *s, struct model *next)
{
    assert_true(mirror_store_begin(s));
    for (size_t i = 0; i < NAMES; i++) {
        if (next->owners[i].node_id != 0) {
            const struct mirror_owner owner = next->owners[i];

            put(s, next, i, &owner);
        }
    }
}

/* Readers see the last complete revision while the next one is applied, and while all names are
 * read again. */
static void shows_whole_revisions(void **state)
{
    static struct model shown, next;
    struct mirror_store s;
    struct mirror_found f;
    struct testrandom t;

    (void)state;
    testrandom_init(&t);
    mirror_store_init(&s);
    assert_int_equal(mirror_store_find(&s, "name/1", &f), MIRROR_NONE);
    assert_true(mirror_store_begin(&s));
    assert_int_equal(mirror_store_find(&s, "name/1", &f), MIRROR_NONE);
    mirror_store_complete(&s, 0);
    for (unsigned n = 1; n <= REVISIONS; n++) {
        const bool is_reset = testrandom_below(&t, RESET_EVERY) == 0;

        next.revision++;
        if (is_reset) {
            fill(&s, &next);
        }
        change(&t, &s, &next);
        expect_same(&s, &shown, testrandom_below(&t, NAMES));
        if (is_reset) {
            mirror_store_complete(&s, next.revision);
        } else {
            mirror_store_commit(&s, next.revision);
        }
        shown = next;
        expect_same(&s, &shown, testrandom_below(&t, NAMES));
    }
    for (size_t i = 0; i < NAMES; i++) {
        expect_same(&s, &shown, i);
    }
    mirror_store_drop(&s);
    assert_int_equal(mirror_store_find(&s, "name/1", &f), MIRROR_NONE);
    mirror_store_fini(&s);
}

static void takes_little_memory(void **state)
{
    (void)state;
    for (size_t names = 1000; names < 100000000; names += names / 50) {
        assert_in_range(mirror_table_size(names) * SLOT_BYTES / names, 0, BYTES_PER_NAME_MAX);
    }
}

/* --- With readers --------------------------------------------------------------------- */

enum { READERS = 3, GROUP = 8, ROUNDS = 30000, PASSING = 400 };

struct reader {
    pthread_t thread;
    struct mirror_store *store;
    atomic_bool *stop;
    uint64_t found, bad;
};

/* Each revision gives all names of the group a process with the number of the revision. */
static void *read_group(void *data)
{
    struct reader *r = data;
    uint64_t last = 0;

    for (size_t n = 0; !atomic_load(r->stop); n++) {
        struct mirror_found f;
        char name[32];

        name_of(n % GROUP, name);
        if (mirror_store_find(r->store, name, &f) != MIRROR_HIT) {
            r->bad++;
            continue;
        }
        r->bad += f.owner.process_id != f.revision || f.owner.revision != f.revision ||
                  f.owner.node_id != f.revision + 1 || f.revision < last;
        last = f.revision;
        r->found++;
    }
    return NULL;
}

static void put_group(struct mirror_store *s, uint64_t revision)
{
    const struct mirror_owner owner = {
        .revision = revision, .node_id = revision + 1, .process_id = revision};

    for (size_t i = 0; i < GROUP; i++) {
        char name[32];

        name_of(i, name);
        assert_true(mirror_store_put(s, name, &owner));
    }
}

/* Other names come and go, so that tables are replaced. */
static void write_rounds(struct mirror_store *s)
{
    for (uint64_t revision = 2; revision < ROUNDS; revision++) {
        const struct mirror_owner owner = {.revision = revision, .node_id = 1};
        const bool is_reset = revision % PASSING == 0;
        char name[32];

        if (is_reset) {
            assert_true(mirror_store_begin(s));
        }
        (void)snprintf(name, sizeof(name), "passing/%llu", (unsigned long long)revision);
        assert_true(mirror_store_put(s, name, &owner));
        /* The group held by this node has been replaced in the same revision. */
        assert_true(mirror_store_end_node(s, revision, revision));
        put_group(s, revision);
        if (is_reset) {
            mirror_store_complete(s, revision);
        } else {
            mirror_store_commit(s, revision);
        }
    }
}

static void readers_see_one_revision(void **state)
{
    struct reader readers[READERS];
    struct mirror_store s;
    atomic_bool stop = false;

    (void)state;
    mirror_store_init(&s);
    assert_true(mirror_store_begin(&s));
    put_group(&s, 1);
    mirror_store_complete(&s, 1);
    for (unsigned i = 0; i < READERS; i++) {
        readers[i] = (struct reader){.store = &s, .stop = &stop};
        assert_int_equal(pthread_create(&readers[i].thread, NULL, read_group, &readers[i]), 0);
    }
    write_rounds(&s);
    atomic_store(&stop, true);
    for (unsigned i = 0; i < READERS; i++) {
        assert_int_equal(pthread_join(readers[i].thread, NULL), 0);
        assert_int_equal(readers[i].bad, 0);
    }
    mirror_store_fini(&s);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(shows_whole_revisions),
        cmocka_unit_test(takes_little_memory),
        cmocka_unit_test(readers_see_one_revision),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
