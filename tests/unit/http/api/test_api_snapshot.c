/* Backups over real HTTP. */
#include <semaphore.h>
#include <setjmp.h>
#include <signal.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>
#include <sys/resource.h>

#include <cmocka.h>

#include "raft_fsm/commands/command.h"
#include "raft_fsm/registry/registry.h"
#include "raft_fsm/snapshots/restore_floor.h"
#include "raft_fsm/snapshots/snapshot.h"
#include "service.h"
#include "tests/lib/httpfixture.h"

static struct rawhttp_answer answer;

static void get(const struct httpfixture *f, const char *query, int status, const char *code)
{
    char target[64];
    const struct rawhttp_call call = {"GET", target, "", NULL};

    (void)snprintf(target, sizeof(target), "/api/snapshot%s", query);
    httpfixture_expect(f, &call, status, code, &answer);
}

static void a_backup_is_a_whole_snapshot(void **state)
{
    static const uint8_t hash_key[16] = "any";
    const struct rawhttp_call put = {"PUT", "/api/registry/a", "",
                                     "{\"node_id\":3,\"process_id\":42}"};
    struct registry *r;
    struct owner owner;

    httpfixture_expect(*state, &put, 201, NULL, &answer);
    get(*state, "", 200, NULL);
    assert_non_null(strstr(answer.head, "Content-Type: application/octet-stream\r\n"));
    assert_non_null(strstr(answer.head, "attachment"));
    assert_non_null(strstr(answer.head, "Callsign-Revision: 1\r\n"));
    assert_int_equal(snapshot_read(answer.body, answer.body_len, hash_key, &r), ERR_OK);
    assert_true(registry_find(r, 1, "a", 1, &owner));
    assert_int_equal(owner.process_id, 42);
    registry_free(r);
}

static void on_answered(void *data)
{
    assert_int_equal(sem_post(data), 0);
}

/* Applies a command as another client of the core. */
static void apply(const struct httpfixture *f, const struct command *c)
{
    struct service_request r = {.op = SERVICE_WRITE, .command = *c, .timeout_ms = 10000};
    struct service_port *port;
    struct list answered;
    sem_t woken;

    assert_int_equal(sem_init(&woken, 0, 0), 0);
    port = service_attach(testcore_service(f->core), on_answered, &woken);
    service_submit(port, &r);
    service_flush(port);
    list_init(&answered);
    while (list_empty(&answered)) {
        assert_int_equal(sem_wait(&woken), 0);
        service_collect(port, &answered);
    }
    assert_int_equal(r.err, ERR_OK);
    verdict_clear(&r.verdict);
    service_detach(port);
    assert_int_equal(sem_destroy(&woken), 0);
}

static bool has_secret(void)
{
    return memmem(answer.body, answer.body_len, "a private key", 13) != NULL;
}

static void the_authority_may_be_left_out(void **state)
{
    const struct command level = {.op = COMMAND_LEVEL,
                                  .origin.level = feature_level(FEATURE_CONTROL)};
    const struct command authority = {
        .op = COMMAND_AUTHORITY_SET,
        .control.authority = {
            .kind = AUTHORITY_KEY, .secret = {1}, .key = "a private key", .key_len = 13}};

    apply(*state, &level);
    apply(*state, &authority);
    get(*state, "", 200, NULL);
    assert_true(has_secret());
    get(*state, "?authority=true", 200, NULL);
    assert_true(has_secret());
    get(*state, "?authority=false", 200, NULL);
    assert_false(has_secret());
}

/* The first one is out of the way once its client has it. */
static void backups_may_follow_each_other(void **state)
{
    for (unsigned i = 0; i < 100; i++) {
        get(*state, i % 2 == 0 ? "" : "?consistency=stale", 200, NULL);
    }
    assert_non_null(strstr(answer.head, "Callsign-Staleness-Ms: "));
}

static void nonsense_is_refused(void **state)
{
    get(*state, "?env_id=1", 400, "bad_query");
    get(*state, "?consistency=some", 400, "bad_query");
    get(*state, "?authority=no", 400, "bad_query");
}

static void an_unwritable_folder_is_reported(void **state)
{
    struct http_config config = httpfixture_config();
    struct httpfixture f;

    (void)state;
    config.data_dir = "/nonexistent";
    httpfixture_start(&f, &config);
    get(&f, "", 503, "backup_failed");
    assert_non_null(strstr(answer.body, "No such file"));
    assert_non_null(strstr(answer.head, "Retry-After: "));
    get(&f, "", 503, "backup_failed");
    httpfixture_stop(&f, 0);
}

/* As a full disk does; what was written of it is gone with the file. */
static void a_failed_write_is_reported(void **state)
{
    const struct httpfixture *f = *state;
    const struct rawhttp_call call = {"GET", "/api/snapshot", "", NULL};
    struct rlimit before, none;

    assert_int_equal(getrlimit(RLIMIT_FSIZE, &before), 0);
    none = (struct rlimit){.rlim_cur = 0, .rlim_max = before.rlim_max};
    (void)signal(SIGXFSZ, SIG_IGN);
    assert_int_equal(setrlimit(RLIMIT_FSIZE, &none), 0);
    rawhttp_call(f->port, &call, &answer);
    assert_int_equal(setrlimit(RLIMIT_FSIZE, &before), 0);
    assert_int_equal(answer.status, 503);
    assert_non_null(strstr(answer.body, "backup_failed"));
    assert_non_null(strstr(answer.body, "File too large"));
    get(f, "", 200, NULL);
}

/* --- The revision of a restore ------------------------------------------------------- */

static uint64_t year_ms(unsigned year)
{
    return UINT64_C(31557600000) * (year - 1970);
}

static uint64_t restored(struct restore_floor f)
{
    uint64_t revision = 0;

    assert_int_equal(restore_floor_choose(&f, &revision), ERR_OK);
    revision += RESTORE_REVISIONS;
    assert_true(revision >= f.cluster_revision + RESTORE_REVISIONS);
    assert_true(revision >= f.backup_revision + RESTORE_REVISIONS);
    assert_true(revision >= f.above + RESTORE_REVISIONS);
    assert_true(revision < UINT64_C(1) << 53);
    return revision;
}

static void the_revision_is_the_time(void **state)
{
    struct restore_floor f = {.backup_revision = 77, .now_ms = year_ms(2030)};

    (void)state;
    assert_int_equal(restored(f), year_ms(2030) * 1000);
    f.backup_time_ms = year_ms(2200);
    assert_int_equal(restored(f), year_ms(2030) * 1000);
    f.above = year_ms(2040) * 1000;
    assert_int_equal(restored(f), f.above + RESTORE_REVISIONS);
}

/* Also if the backup was made right after a restore. In the end the clock decides again. */
static void a_later_restore_of_a_backup_is_higher(void **state)
{
    const uint64_t saved_ms = year_ms(2030);
    struct restore_floor f = {.backup_revision = saved_ms * 1000, .backup_time_ms = saved_ms};
    uint64_t last = 0;

    (void)state;
    for (uint64_t age_ms = 1; age_ms < 86400000; age_ms *= 2) {
        f.now_ms = saved_ms + age_ms;
        assert_true(restored(f) > last);
        last = restored(f);
    }
    assert_int_equal(last, f.now_ms * 1000);
}

static void no_clock_uses_up_the_revisions(void **state)
{
    const uint64_t wrong_ms[] = {0, 1000, year_ms(2113), year_ms(2200), year_ms(9999), UINT64_MAX};
    struct restore_floor f = {.cluster_revision = 5, .backup_revision = 77};

    (void)state;
    for (size_t i = 0; i < sizeof wrong_ms / sizeof wrong_ms[0]; i++) {
        f.now_ms = wrong_ms[i];
        assert_int_equal(restored(f), 77 + RESTORE_REVISIONS);
    }
    f.now_ms = year_ms(2112);
    f.cluster_revision = restored(f);
    f.now_ms = year_ms(2030);
    assert_int_equal(restored(f), f.cluster_revision + RESTORE_REVISIONS);
}

static void the_revision_stays_exact_in_json(void **state)
{
    const uint64_t last = (UINT64_C(1) << 53) - 1 - RESTORE_REVISIONS;
    const struct restore_floor refused[] = {
        {.backup_revision = last + 1},
        {.cluster_revision = last + 1},
        {.backup_revision = UINT64_MAX, .now_ms = year_ms(2030)},
    };
    uint64_t revision = 0;

    (void)state;
    (void)restored((struct restore_floor){.backup_revision = last, .now_ms = year_ms(2030)});
    (void)restored((struct restore_floor){.above = RESTORE_FLOOR_ABOVE_MAX});
    for (size_t i = 0; i < sizeof refused / sizeof refused[0]; i++) {
        assert_int_equal(restore_floor_choose(&refused[i], &revision), ERR_REVISION_EXHAUSTED);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_backup_is_a_whole_snapshot),
        cmocka_unit_test(the_authority_may_be_left_out),
        cmocka_unit_test(backups_may_follow_each_other),
        cmocka_unit_test(nonsense_is_refused),
        cmocka_unit_test(a_failed_write_is_reported),
        cmocka_unit_test(an_unwritable_folder_is_reported),
        cmocka_unit_test(the_revision_is_the_time),
        cmocka_unit_test(a_later_restore_of_a_backup_is_higher),
        cmocka_unit_test(no_clock_uses_up_the_revisions),
        cmocka_unit_test(the_revision_stays_exact_in_json),
    };

    return cmocka_run_group_tests(tests, httpfixture_setup, httpfixture_teardown);
}
