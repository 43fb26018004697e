/* Above level 1: what a restore does to idempotency keys and claims (FEATURE_KEYED_RESTORES). */
#include "raft_fsm/snapshots/restore.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

#include "base/buf.h"
#include "raft_fsm/commands/command.h"
#include "raft_fsm/registry/registry.h"
#include "raft_fsm/registry/registry_claims.h"
#include "raft_fsm/snapshots/snapshot.h"
#include "testsnapshot.h"

static const uint8_t hash_key[16] = "restore keyed..";

enum { BYTES_MAX = 1 << 16, NOW_MS = 1000000 };

struct fixture {
    struct registry *registry;
    struct restore restore;
    struct verdict v; /* of the command applied last */
    uint64_t now_ms;
};

static enum err apply(struct fixture *f, const struct command *c)
{
    assert_int_equal(command_check(c), ERR_OK);
    verdict_clear(&f->v);
    if (command_restores(c->op)) {
        (void)restore_apply(&f->restore, &f->registry, c, f->now_ms, &f->v);
    } else {
        registry_apply(f->registry, c, f->now_ms, &f->v);
    }
    restore_pass(&f->restore, f->now_ms);
    return f->v.err;
}

static void setup(struct fixture *f)
{
    const struct command level = {.op = COMMAND_LEVEL, .origin.level = 2};

    *f = (struct fixture){.registry = registry_new(hash_key), .now_ms = NOW_MS};
    restore_init(&f->restore, hash_key);
    assert_int_equal(apply(f, &level), ERR_OK);
}

static void teardown(struct fixture *f)
{
    struct registry *again;
    struct buf bytes;

    /* Whatever happened, the state is one that a snapshot can hold. */
    testsnapshot_of(f->registry, &bytes);
    assert_int_equal(snapshot_read(bytes.data, bytes.len, hash_key, &again), ERR_OK);
    assert_true(registry_digest(again) == registry_digest(f->registry));
    registry_free(again);
    buf_fini(&bytes);
    verdict_clear(&f->v);
    restore_fini(&f->restore);
    registry_free(f->registry);
}

static struct command put_of(const char *name, const char *key)
{
    return (struct command){.op = COMMAND_PUT,
                            .flags = key != NULL ? COMMAND_KEYED : 0,
                            .key = key,
                            .key_len = key != NULL ? strlen(key) : 0,
                            .env_id = 1,
                            .name = name,
                            .name_len = strlen(name),
                            .node_id = 1,
                            .process_id = 7};
}

static enum err put(struct fixture *f, const char *name, const char *key)
{
    const struct command c = put_of(name, key);

    return apply(f, &c);
}

static enum err claim(struct fixture *f, const char *name, uint64_t nonce)
{
    const struct command c = {.op = COMMAND_CLAIM,
                              .env_id = 1,
                              .name = name,
                              .name_len = strlen(name),
                              .node_id = 1,
                              .claim = {.nonce = nonce, .ttl_ms = 1000, .wait = true}};

    return apply(f, &c);
}

static bool is_held(const struct fixture *f, const char *name)
{
    struct owner o;

    return registry_find(f->registry, 1, name, strlen(name), &o);
}

/* --- A backup with one name, "back" -------------------------------------------------- */

static struct command commit_of(const char *key, uint64_t digest, unsigned flags)
{
    struct command c = {.op = COMMAND_RESTORE_COMMIT,
                        .flags = flags | COMMAND_KEYED,
                        .key = key,
                        .key_len = strlen(key),
                        .restore = {.number = 1, .digest = digest}};

    c.restore.id = command_restore_id(&c);
    return c;
}

static enum err begin(struct fixture *f, const struct command *commit)
{
    const struct command c = {.op = COMMAND_RESTORE_BEGIN,
                              .flags = commit->flags & COMMAND_IF_ABSENT,
                              .restore = {.id = commit->restore.id, .revision = 5, .names = 1}};

    return apply(f, &c);
}

static enum err part(struct fixture *f, const struct command *commit)
{
    struct command c = {.op = COMMAND_RESTORE_PART,
                        .restore = {.id = commit->restore.id, .kind = SNAPSHOT_ENTRIES}};
    struct buf items;
    enum err err;

    buf_init(&items, BYTES_MAX);
    buf_put_u16(&items, 4);
    for (unsigned i = 1; i <= 4; i++) {
        buf_put_u64(&items, i); /* environment, node, process, revision */
    }
    buf_put_string(&items, "back");
    c.restore.items = items.data;
    c.restore.items_len = items.len;
    err = apply(f, &c);
    buf_fini(&items);
    return err;
}

static enum err end(struct fixture *f, const struct command *commit)
{
    const struct command c = {.op = COMMAND_RESTORE_ABORT, .restore = {.id = commit->restore.id}};

    return apply(f, &c);
}

/* What a replica asks first. */
static enum err ask(struct fixture *f, const struct command *commit)
{
    struct command c = *commit;

    c.restore.id = 0;
    return apply(f, &c);
}

static enum err restore(struct fixture *f, const struct command *commit)
{
    assert_int_equal(begin(f, commit), ERR_OK);
    assert_int_equal(part(f, commit), ERR_OK);
    return apply(f, commit);
}

/* --- Tests --------------------------------------------------------------------------- */

static void the_first_outcome_stays(void **state)
{
    const struct command c = commit_of("k", 1, COMMAND_IF_ABSENT);
    const struct command other = commit_of("k", 2, COMMAND_IF_ABSENT);
    uint64_t revision;
    struct fixture f;

    (void)state;
    setup(&f);
    /* Nothing yet: asking decides nothing. */
    assert_int_equal(ask(&f, &c), ERR_RESTORE_ENDED);
    assert_int_equal(ask(&f, &c), ERR_RESTORE_ENDED);
    assert_false(f.v.replayed);
    assert_int_equal(restore(&f, &c), ERR_OK);
    revision = f.v.revision;
    /* Names are registered now, and still it is what was done. */
    assert_int_equal(ask(&f, &c), ERR_OK);
    assert_true(f.v.replayed && f.v.revision == revision);
    assert_int_equal(ask(&f, &other), ERR_IDEMPOTENCY_MISMATCH);
    teardown(&f);
}

static void a_refusal_stays_too(void **state)
{
    const struct command c = commit_of("k", 1, COMMAND_IF_ABSENT);
    const struct command remove = {.op = COMMAND_REMOVE, .env_id = 1, .name = "a", .name_len = 1};
    const struct command late = commit_of("late", 1, 0);
    struct fixture f;

    (void)state;
    setup(&f);
    assert_int_equal(put(&f, "a", NULL), ERR_OK);
    assert_int_equal(ask(&f, &c), ERR_NOT_EMPTY);
    assert_false(f.v.replayed);
    assert_int_equal(apply(&f, &remove), ERR_OK);
    assert_int_equal(ask(&f, &c), ERR_NOT_EMPTY);
    assert_true(f.v.replayed);
    assert_int_equal(restore(&f, &c), ERR_NOT_EMPTY);
    assert_int_equal(end(&f, &c), ERR_OK);
    /* One that ended before its commit: whoever comes later is told the same. */
    assert_int_equal(apply(&f, &late), ERR_RESTORE_ENDED);
    assert_int_equal(restore(&f, &late), ERR_RESTORE_ENDED);
    assert_true(f.v.replayed);
    assert_false(is_held(&f, "back"));
    teardown(&f);
}

/* The names came while the backup was loaded. */
static void the_commit_judges_what_is_there(void **state)
{
    const struct command c = commit_of("k", 1, COMMAND_IF_ABSENT);
    struct fixture f;

    (void)state;
    setup(&f);
    assert_int_equal(ask(&f, &c), ERR_RESTORE_ENDED);
    assert_int_equal(put(&f, "a", NULL), ERR_OK);
    assert_int_equal(begin(&f, &c), ERR_OK);
    assert_int_equal(part(&f, &c), ERR_OK);
    assert_int_equal(apply(&f, &c), ERR_NOT_EMPTY);
    assert_true(is_held(&f, "a"));
    assert_int_equal(ask(&f, &c), ERR_NOT_EMPTY);
    assert_true(f.v.replayed);
    teardown(&f);
}

/* One request has reached two replicas, and each drives it. */
static void two_drive_one_restore(void **state)
{
    const struct command a = commit_of("k", 1, 0), b = commit_of("k", 1, 0);
    uint64_t revision;
    struct fixture f;

    (void)state;
    setup(&f);
    assert_int_equal(begin(&f, &a), ERR_OK);
    assert_int_equal(begin(&f, &b), ERR_OK);
    assert_int_equal(part(&f, &a), ERR_OK);
    assert_int_equal(end(&f, &a), ERR_OK); /* its client has gone */
    assert_true(restore_is_open(&f.restore));
    assert_int_equal(begin(&f, &a), ERR_OK); /* and comes again */
    assert_int_equal(part(&f, &b), ERR_OK);
    assert_int_equal(apply(&f, &b), ERR_OK);
    revision = f.v.revision;
    assert_int_equal(part(&f, &a), ERR_RESTORE_ENDED);
    assert_int_equal(apply(&f, &a), ERR_OK);
    assert_true(f.v.replayed && f.v.revision == revision);
    /* The last one ends it. */
    assert_int_equal(begin(&f, &a), ERR_OK);
    assert_int_equal(end(&f, &a), ERR_OK);
    assert_false(restore_is_open(&f.restore));
    teardown(&f);
}

static void other_requests_have_other_ids(void **state)
{
    const struct command c = commit_of("k", 1, 0);
    const struct command others[] = {commit_of("l", 1, 0), commit_of("k", 2, 0),
                                     commit_of("k", 1, COMMAND_IF_ABSENT)};

    (void)state;
    for (unsigned i = 0; i < 3; i++) {
        assert_true(command_restore_id(&others[i]) != command_restore_id(&c));
    }
}

static void a_write_is_not_applied_again(void **state)
{
    struct registry_view *before;
    struct fixture f;
    uint64_t revision;

    (void)state;
    setup(&f);
    assert_int_equal(put(&f, "written", "w"), ERR_OK);
    revision = f.v.revision;
    before = registry_view_new(f.registry);
    assert_int_equal(put(&f, "since", "s"), ERR_OK);
    for (unsigned i = 0; i < 2; i++) {
        const struct command c = commit_of(i == 0 ? "one" : "two", 1, 0);

        assert_int_equal(restore(&f, &c), ERR_OK);
    }
    while (restore_reclaim(&f.restore)) {
    }
    assert_int_equal(put(&f, "written", "w"), ERR_OK);
    assert_true(f.v.replayed && f.v.revision == revision);
    assert_false(is_held(&f, "written"));
    assert_int_equal(put(&f, "other", "w"), ERR_IDEMPOTENCY_MISMATCH);
    assert_int_equal(registry_keys(f.registry), 4);
    /* A view of the registry that was replaced has the keys of its time, until their end too. */
    f.now_ms += KEYS_TTL_MS;
    assert_int_equal(put(&f, "written", "w"), ERR_OK);
    assert_false(f.v.replayed);
    assert_int_equal(registry_view_keys(before), 1);
    registry_view_free(before);
    teardown(&f);
}

static bool holds(const struct fixture *f, uint64_t id, uint64_t nonce)
{
    struct claim_info info;

    return registry_claims_find(f->registry, id, nonce, &info) && info.stage == CLAIM_HOLDS;
}

static void claims_go_on(void **state)
{
    const struct command c = commit_of("k", 1, 0);
    const struct command done = {
        .op = COMMAND_CLAIM_CONFIRM, .process_id = 8, .claim = {.id = 1, .nonce = 11}};
    const struct command gone = {.op = COMMAND_CLAIM_ABORT, .claim = {.id = 3, .nonce = 13}};
    struct claim_info info;
    struct fixture f;
    uint64_t changes;

    (void)state;
    setup(&f);
    assert_int_equal(claim(&f, "x", 11), ERR_OK);
    assert_int_equal(claim(&f, "x", 12), ERR_CLAIM_HELD);
    assert_int_equal(claim(&f, "y", 13), ERR_OK);
    assert_int_equal(claim(&f, "y", 14), ERR_CLAIM_HELD);
    assert_int_equal(claim(&f, "back", 15), ERR_OK);
    assert_int_equal(claim(&f, "back", 16), ERR_CLAIM_HELD);
    changes = registry_claims_changes(f.registry);
    assert_int_equal(restore(&f, &c), ERR_OK);
    assert_true(registry_claims_changes(f.registry) > changes);
    /* A name that came back has no claims. */
    assert_int_equal(registry_claims(f.registry), 4);
    assert_false(registry_claims_find(f.registry, 5, 15, &info));
    assert_false(registry_claims_find(f.registry, 6, 16, &info));
    assert_true(holds(&f, 1, 11) && !holds(&f, 2, 12) && holds(&f, 3, 13));
    assert_int_equal(apply(&f, &done), ERR_OK);
    assert_true(is_held(&f, "x"));
    assert_int_equal(apply(&f, &gone), ERR_OK);
    assert_true(registry_claims_find(f.registry, 4, 14, &info) && info.stage == CLAIM_OFFERED);
    assert_int_equal(claim(&f, "z", 17), ERR_OK);
    assert_int_equal(f.v.claim.id, 7);
    teardown(&f);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_first_outcome_stays),
        cmocka_unit_test(a_refusal_stays_too),
        cmocka_unit_test(the_commit_judges_what_is_there),
        cmocka_unit_test(two_drive_one_restore),
        cmocka_unit_test(other_requests_have_other_ids),
        cmocka_unit_test(a_write_is_not_applied_again),
        cmocka_unit_test(claims_go_on),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
