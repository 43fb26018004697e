/* Claims above FEATURE_CLAIM_OFFERS: one that falls to a ticket that waits is offered first. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

#include "base/buf.h"
#include "raft_fsm/commands/command.h"
#include "raft_fsm/feature.h"
#include "raft_fsm/registry/registry.h"
#include "raft_fsm/registry/registry_claims.h"
#include "raft_fsm/registry/registry_internal.h"
#include "raft_fsm/snapshots/snapshot.h"
#include "testrandom.h"
#include "testsnapshot.h"

static const uint8_t hash_key[16] = "claims offers..";

static uint64_t last_nonce;

static struct verdict apply(struct registry *r, const struct command *c)
{
    struct verdict v;

    assert_int_equal(command_check(c), ERR_OK);
    registry_apply(r, c, 0, &v);
    return v;
}

static void raise_level(struct registry *r)
{
    const struct command c = {.op = COMMAND_LEVEL,
                              .origin.level = feature_level(FEATURE_CLAIM_OFFERS)};

    apply(r, &c);
}

static struct registry *new_registry(void)
{
    struct registry *r = registry_new(hash_key);

    raise_level(r);
    return r;
}

static struct verdict claim(struct registry *r, const char *name, bool wait)
{
    const struct command c = {
        .op = COMMAND_CLAIM,
        .env_id = 1,
        .name = name,
        .name_len = strlen(name),
        .node_id = 1,
        .claim = {.nonce = ++last_nonce, .ttl_ms = COMMAND_TTL_MIN_MS, .wait = wait}};

    return apply(r, &c);
}

static enum err tell(struct registry *r, enum command_op op, struct verdict_claim ticket,
                     uint64_t by)
{
    const struct command c = {.op = op,
                              .process_id = op == COMMAND_CLAIM_CONFIRM ? 77 : 0,
                              .claim = {.id = ticket.id, .nonce = ticket.nonce, .by = by}};
    struct verdict v = apply(r, &c);
    enum err err = v.err;

    verdict_clear(&v);
    return err;
}

static enum err put(struct registry *r, const char *name, unsigned flags)
{
    const struct command c = {.op = COMMAND_PUT,
                              .flags = flags,
                              .env_id = 1,
                              .name = name,
                              .name_len = strlen(name),
                              .node_id = 9,
                              .process_id = 9};

    return apply(r, &c).err;
}

static int stage(const struct registry *r, struct verdict_claim ticket)
{
    struct claim_info info;

    return registry_claims_find(r, ticket.id, ticket.nonce, &info) ? (int)info.stage : -1;
}

/* Three tickets on "a"; the first one holds, and then ends. */
static void hand_over(struct registry *r, struct verdict_claim tickets[3])
{
    for (unsigned i = 0; i < 3; i++) {
        tickets[i] = claim(r, "a", true).claim;
    }
    assert_int_equal(stage(r, tickets[0]), CLAIM_HOLDS);
    assert_int_equal(tell(r, COMMAND_CLAIM_ABORT, tickets[0], 0), ERR_OK);
}

static void an_offer_is_taken(void **state)
{
    struct registry *r = new_registry();
    struct verdict_claim t[3];

    (void)state;
    hand_over(r, t);
    assert_int_equal(stage(r, t[1]), CLAIM_OFFERED);
    assert_int_equal(stage(r, t[2]), CLAIM_WAITS);
    assert_int_equal(claim(r, "a", false).err, ERR_CLAIM_HELD);
    assert_int_equal(put(r, "a", COMMAND_IF_ABSENT), ERR_NAME_CLAIMED);
    assert_int_equal(tell(r, COMMAND_CLAIM_CONFIRM, t[1], 0), ERR_CLAIM_NOT_FOUND);
    assert_int_equal(tell(r, COMMAND_CLAIM_TAKE, t[2], 5), ERR_CLAIM_HELD);
    assert_int_equal(tell(r, COMMAND_CLAIM_TAKE, t[1], 6), ERR_OK);
    assert_int_equal(stage(r, t[1]), CLAIM_HOLDS);
    assert_int_equal(tell(r, COMMAND_CLAIM_OPEN, t[1], 0), ERR_CLAIM_HELD);
    assert_int_equal(tell(r, COMMAND_CLAIM_CONFIRM, t[1], 0), ERR_OK);
    assert_true(registry_claims(r) == 0);
    registry_free(r);
}

static void an_offer_that_nobody_takes_is_for_all(void **state)
{
    struct registry *r = new_registry();
    struct verdict_claim t[3], late;

    (void)state;
    hand_over(r, t);
    assert_int_equal(tell(r, COMMAND_CLAIM_OPEN, t[2], 0), ERR_CLAIM_HELD);
    assert_int_equal(tell(r, COMMAND_CLAIM_OPEN, t[1], 0), ERR_OK);
    assert_int_equal(stage(r, t[1]), CLAIM_OPEN);
    assert_int_equal(tell(r, COMMAND_CLAIM_TAKE, t[2], 5), ERR_OK);
    assert_int_equal(stage(r, t[1]), CLAIM_WAITS);
    /* The first one keeps its place, and is the next. */
    assert_int_equal(tell(r, COMMAND_CLAIM_TAKE, t[1], 6), ERR_CLAIM_HELD);
    assert_int_equal(tell(r, COMMAND_CLAIM_ABORT, t[2], 0), ERR_OK);
    assert_int_equal(stage(r, t[1]), CLAIM_OFFERED);
    /* Whoever comes now is served at once. */
    assert_int_equal(tell(r, COMMAND_CLAIM_OPEN, t[1], 0), ERR_OK);
    late = claim(r, "a", false).claim;
    assert_int_equal(stage(r, late), CLAIM_HOLDS);
    assert_int_equal(stage(r, t[1]), CLAIM_WAITS);
    assert_int_equal(tell(r, COMMAND_CLAIM_ABORT, late, 0), ERR_OK);
    assert_int_equal(tell(r, COMMAND_CLAIM_OPEN, t[1], 0), ERR_OK);
    assert_int_equal(put(r, "a", COMMAND_IF_ABSENT), ERR_OK);
    assert_int_equal(stage(r, t[1]), -1);
    registry_free(r);
}

static void nothing_is_left_of_the_last_ticket(void **state)
{
    struct registry *r = new_registry();
    struct verdict_claim t[3];

    (void)state;
    hand_over(r, t);
    assert_int_equal(tell(r, COMMAND_CLAIM_WITHDRAW, t[1], 0), ERR_CLAIM_HELD);
    assert_int_equal(tell(r, COMMAND_CLAIM_WITHDRAW, t[2], 0), ERR_CLAIM_HELD);
    assert_true(registry_claims(r) == 0);
    assert_int_equal(claim(r, "a", false).err, ERR_OK);
    registry_free(r);
}

static void who_took_a_claim_gives_it_back(void **state)
{
    struct registry *r = new_registry();
    struct verdict_claim t[3];

    (void)state;
    hand_over(r, t);
    assert_int_equal(tell(r, COMMAND_CLAIM_TAKE, t[1], 5), ERR_OK);
    assert_int_equal(tell(r, COMMAND_CLAIM_TAKE, t[1], 5), ERR_OK);
    assert_int_equal(tell(r, COMMAND_CLAIM_OPEN, t[1], 6), ERR_CLAIM_HELD);
    assert_int_equal(tell(r, COMMAND_CLAIM_OPEN, t[1], 5), ERR_OK);
    assert_int_equal(stage(r, t[2]), CLAIM_OPEN);
    registry_free(r);
}

/* The client came again through another replica, and either of them may have told it. */
static void what_two_replicas_took_is_not_given_back(void **state)
{
    struct registry *r = new_registry();
    struct verdict_claim t[3];

    (void)state;
    hand_over(r, t);
    assert_int_equal(tell(r, COMMAND_CLAIM_TAKE, t[1], 5), ERR_OK);
    assert_int_equal(tell(r, COMMAND_CLAIM_TAKE, t[1], 6), ERR_OK);
    assert_int_equal(tell(r, COMMAND_CLAIM_OPEN, t[1], 5), ERR_CLAIM_HELD);
    assert_int_equal(stage(r, t[1]), CLAIM_HOLDS);
    assert_int_equal(tell(r, COMMAND_CLAIM_OPEN, t[1], 6), ERR_CLAIM_HELD);
    assert_int_equal(stage(r, t[1]), CLAIM_HOLDS);
    registry_free(r);
}

/* It was told by a replica that asked nobody. */
static void what_held_before_the_feature_is_not_given_back(void **state)
{
    struct registry *r = registry_new(hash_key);
    struct verdict_claim t[3];

    (void)state;
    hand_over(r, t);
    assert_int_equal(stage(r, t[1]), CLAIM_HOLDS);
    raise_level(r);
    assert_int_equal(tell(r, COMMAND_CLAIM_TAKE, t[1], 5), ERR_OK);
    assert_int_equal(tell(r, COMMAND_CLAIM_OPEN, t[1], 5), ERR_CLAIM_HELD);
    assert_int_equal(tell(r, COMMAND_CLAIM_ABORT, t[1], 0), ERR_OK);
    assert_int_equal(stage(r, t[2]), CLAIM_OFFERED);
    registry_free(r);
}

/* --- Against a table -------------------------------------------------------------- */

enum { TICKETS = 6000, NAMES = 6, STEPS = 60000, LEVEL_AT = 3000 };

struct ticket {
    struct verdict_claim id;
    unsigned name;
    bool open;
    int stage;
    uint64_t by;
    bool shared; /* taken by another one before */
};

struct run {
    struct testrandom random;
    struct registry *registry;
    struct ticket tickets[TICKETS];
    unsigned made, first; /* all before `first` have ended */
    bool offers;
};

static struct ticket *lowest(struct run *run, unsigned name)
{
    for (unsigned i = run->first; i < run->made; i++) {
        if (run->tickets[i].open && run->tickets[i].name == name) {
            return &run->tickets[i];
        }
    }
    return NULL;
}

static void set_all(struct run *run, unsigned name, int to)
{
    for (unsigned i = run->first; i < run->made; i++) {
        if (run->tickets[i].name == name) {
            run->tickets[i].stage = to;
            run->tickets[i].by = 0;
        }
    }
}

/* Whether nobody has the name's claim, or may have it alone. */
static bool is_free(struct run *run, unsigned name)
{
    const struct ticket *t = lowest(run, name);

    return t == NULL || t->stage == CLAIM_OPEN;
}

static void close_ticket(struct run *run, struct ticket *t)
{
    struct ticket *next;

    t->open = false;
    next = lowest(run, t->name);
    if (next != NULL && t->stage == CLAIM_HOLDS) {
        next->stage = run->offers ? CLAIM_OFFERED : CLAIM_HOLDS;
    } else if (next != NULL && t->stage == CLAIM_OFFERED) {
        next->stage = CLAIM_OFFERED;
    }
}

static void step_claim(struct run *run, unsigned name, const char *text)
{
    bool wait = testrandom_below(&run->random, 4) != 0, free = is_free(run, name);
    struct verdict v = claim(run->registry, text, wait);

    assert_int_equal(v.err, free ? ERR_OK : ERR_CLAIM_HELD);
    assert_int_equal(v.claim.id != 0, free || wait);
    if (free) {
        set_all(run, name, CLAIM_WAITS);
    }
    if (v.claim.id != 0) {
        run->tickets[run->made++] =
            (struct ticket){v.claim, name, true, free ? CLAIM_HOLDS : CLAIM_WAITS, 0, false};
    }
}

static void step_take(struct run *run, struct ticket *t, uint64_t by)
{
    enum err err = tell(run->registry, COMMAND_CLAIM_TAKE, t->id, by);

    if (!t->open) {
        assert_int_equal(err, ERR_CLAIM_NOT_FOUND);
        return;
    }
    assert_int_equal(err, t->stage == CLAIM_WAITS ? ERR_CLAIM_HELD : ERR_OK);
    if (t->stage == CLAIM_OPEN) {
        set_all(run, t->name, CLAIM_WAITS);
        t->stage = CLAIM_OPEN;
    }
    if (t->stage != CLAIM_WAITS && (t->stage != CLAIM_HOLDS || t->by != 0)) {
        t->shared = t->stage == CLAIM_HOLDS && (t->shared || t->by != by);
        t->stage = CLAIM_HOLDS;
        t->by = by;
    }
}

static void step_open(struct run *run, struct ticket *t, uint64_t by)
{
    bool may =
        by == 0 ? t->stage == CLAIM_OFFERED : t->stage == CLAIM_HOLDS && t->by == by && !t->shared;
    enum err err = tell(run->registry, COMMAND_CLAIM_OPEN, t->id, by);

    assert_int_equal(err, !t->open ? ERR_CLAIM_NOT_FOUND : may ? ERR_OK : ERR_CLAIM_HELD);
    if (t->open && may) {
        set_all(run, t->name, CLAIM_OPEN);
    }
}

static void step_end(struct run *run, struct ticket *t)
{
    bool withdraw = testrandom_below(&run->random, 2);
    bool ends = t->open && !(withdraw && t->stage == CLAIM_HOLDS);
    enum err err =
        tell(run->registry, withdraw ? COMMAND_CLAIM_WITHDRAW : COMMAND_CLAIM_ABORT, t->id, 0);

    assert_int_equal(err, !t->open           ? ERR_CLAIM_NOT_FOUND
                          : ends && withdraw ? ERR_CLAIM_HELD
                                             : ERR_OK);
    if (ends) {
        close_ticket(run, t);
    }
}

static void step(struct run *run)
{
    unsigned name = (unsigned)testrandom_below(&run->random, NAMES);
    uint64_t chance = testrandom_below(&run->random, 100);
    uint64_t recent = run->made - run->first;
    struct ticket *t = &run->tickets[run->first + testrandom_below(&run->random, recent)];
    uint64_t by = testrandom_below(&run->random, 3);
    char text[] = {(char)('a' + (int)name), '\0'};

    if (chance < 35) {
        step_claim(run, name, text);
    } else if (chance < 65) {
        step_end(run, t);
    } else if (chance < 80 && run->offers) {
        step_take(run, t, by + 1);
    } else if (chance < 99 && run->offers) {
        step_open(run, t, by);
    } else {
        const struct command c = {.op = COMMAND_REMOVE, .env_id = 1, .name = text, .name_len = 1};

        put(run->registry, text, 0);
        apply(run->registry, &c);
        for (t = lowest(run, name); t != NULL; t = lowest(run, name)) {
            t->open = false;
        }
    }
    while (run->first + 1 < run->made && !run->tickets[run->first].open) {
        run->first++;
    }
}

static void compare(const struct run *run)
{
    for (unsigned i = run->first; i < run->made; i++) {
        const struct ticket *t = &run->tickets[i];

        assert_int_equal(stage(run->registry, t->id), t->open ? t->stage : -1);
    }
}

/* From a view that was taken some steps ago, whose bytes were made then. */
static void restart(struct run *run, struct registry_view **view, struct buf *before)
{
    struct registry *restored;
    struct buf bytes;

    if (*view != NULL) {
        testsnapshot_of_view(*view, &bytes);
        assert_int_equal(bytes.len, before->len);
        assert_memory_equal(bytes.data, before->data, bytes.len);
        buf_fini(&bytes);
        buf_fini(before);
        registry_view_free(*view);
    }
    testsnapshot_of(run->registry, &bytes);
    assert_int_equal(snapshot_read(bytes.data, bytes.len, hash_key, &restored), ERR_OK);
    assert_true(registry_digest(restored) == registry_digest(run->registry));
    buf_fini(&bytes);
    registry_free(run->registry);
    run->registry = restored;
    *view = registry_view_new(restored);
    testsnapshot_of_view(*view, before);
}

static void agrees_with_a_table(void **state)
{
    static struct run run;
    struct registry_view *view = NULL;
    struct buf before;

    (void)state;
    testrandom_init(&run.random);
    run.registry = registry_new(hash_key);
    run.tickets[run.made++] = (struct ticket){{UINT64_MAX, 0}, 0, false, CLAIM_WAITS, 0, false};
    for (unsigned i = 0; i < STEPS && run.made < TICKETS; i++) {
        if (i == LEVEL_AT) {
            raise_level(run.registry);
            run.offers = true;
        }
        step(&run);
        compare(&run);
        if (testrandom_below(&run.random, 50) == 0) {
            restart(&run, &view, &before);
            compare(&run);
        }
    }
    assert_true(run.made > TICKETS / 2);
    buf_fini(&before);
    registry_view_free(view);
    registry_free(run.registry);
}

/* What a turn says has to be true of the tickets. */
static void a_turn_without_its_tickets_is_damage(void **state)
{
    const struct claim_info ticket = {
        .id = 3, .env_id = 1, .ttl_ms = COMMAND_TTL_MIN_MS, .name = "a", .name_len = 1};
    const struct claim_turn turns[] = {
        {1, 0, 0, "b", 1}, {1, 4, 9, "a", 1}, {2, CLAIM_TURN_OPEN, 0, "a", 1}, {1, 3, 9, "a", 1}};

    (void)state;
    for (unsigned i = 0; i < 4; i++) {
        struct registry *r = registry_new(hash_key);

        assert_int_equal(claims_load(&r->claims, &ticket), ERR_OK);
        assert_int_equal(claims_load_turn(&r->claims, &turns[i]), ERR_OK);
        assert_int_equal(claims_load_turn(&r->claims, &turns[i]), ERR_MALFORMED);
        assert_int_equal(claims_load_end(&r->claims, 3), i < 3 ? ERR_MALFORMED : ERR_OK);
        registry_free(r);
    }
}

static void commands_have_one_encoding(void **state)
{
    const struct command take = {.op = COMMAND_CLAIM_TAKE, .claim = {.id = 1, .nonce = 2, .by = 3}};
    const struct command open = {.op = COMMAND_CLAIM_OPEN, .claim = {.id = 1, .nonce = 2}};
    const struct command *commands[] = {&take, &open};
    struct command got, bad = take;
    struct buf b;

    (void)state;
    bad.claim.by = 0;
    assert_int_equal(command_check(&bad), ERR_MALFORMED);
    buf_init(&b, COMMAND_ENCODED_MAX);
    for (unsigned i = 0; i < 2; i++) {
        buf_reset(&b);
        command_encode(commands[i], &b);
        assert_int_equal(b.len, 3 + 3 * 8);
        assert_int_equal(command_decode(b.data, b.len, &got), ERR_OK);
        assert_true(got.op == commands[i]->op && got.claim.id == 1 && got.claim.nonce == 2 &&
                    got.claim.by == commands[i]->claim.by);
        assert_int_equal(command_decode(b.data, b.len - 1, &got), ERR_MALFORMED);
    }
    buf_fini(&b);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(an_offer_is_taken),
        cmocka_unit_test(an_offer_that_nobody_takes_is_for_all),
        cmocka_unit_test(nothing_is_left_of_the_last_ticket),
        cmocka_unit_test(who_took_a_claim_gives_it_back),
        cmocka_unit_test(what_two_replicas_took_is_not_given_back),
        cmocka_unit_test(what_held_before_the_feature_is_not_given_back),
        cmocka_unit_test(agrees_with_a_table),
        cmocka_unit_test(commands_have_one_encoding),
        cmocka_unit_test(a_turn_without_its_tickets_is_damage),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
