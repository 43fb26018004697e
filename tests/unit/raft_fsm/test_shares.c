#include "raft_fsm/shares.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "testrandom.h"

static const uint8_t hash_key[16] = "test_shares....";

enum { USERS = 300, STEPS = 100000 };

static bool is_larger(const struct share *a, const struct share *b)
{
    return a->count > b->count || (a->count == b->count && a->oldest < b->oldest);
}

/* A table of all, which is searched. */
static void the_largest_comes_first(void **state)
{
    struct share table[USERS] = {{0}};
    struct testrandom random;
    struct shares s;

    (void)state;
    testrandom_init(&random);
    shares_init(&s, hash_key);
    for (uint64_t step = 1; step <= STEPS; step++) {
        const uint64_t user = testrandom_below(&random, USERS);
        struct share share = shares_of(&s, user);
        const struct share *largest = &table[0];
        size_t users = 0;

        assert_memory_equal(&share.count, &table[user].count, sizeof share.count);
        assert_true(share.user == user && share.oldest == table[user].oldest);
        if (share.count > 0 && testrandom_below(&random, 2) == 0) {
            share.count -= 1 + testrandom_below(&random, share.count);
        } else {
            share.count += 1 + testrandom_below(&random, 3);
        }
        share.oldest = share.count > 0 ? step : 0;
        table[user] = share;
        shares_set(&s, &share);
        for (size_t i = 0; i < USERS; i++) {
            users += table[i].count > 0;
            largest = is_larger(&table[i], largest) ? &table[i] : largest;
        }
        assert_true(s.count == users);
        assert_true(users == 0 || s.rows[0].user == largest->user);
    }
    shares_fini(&s);
}

static void nobody_has_anything(void **state)
{
    struct shares s;

    (void)state;
    shares_init(&s, hash_key);
    assert_true(shares_of(&s, 7).user == 7 && shares_of(&s, 7).count == 0);
    shares_fini(&s);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_largest_comes_first),
        cmocka_unit_test(nobody_has_anything),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
