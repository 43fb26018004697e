/*
 * callsign kubernetes restore: carries out one request, however often it is killed and repeated.
 *
 * It notes the revision of the cluster before the first attempt. A restore raises that by a
 * billion, so a later run can tell from the cluster whether there is anything left to do.
 */
#include <limits.h>
#include <poll.h>
#include <stdio.h>
#include <string.h>

#include "base/clock.h"
#include "base/decimal.h"
#include "client/c/call.h"
#include "command/kubernetes/kube_cluster.h"
#include "command/kubernetes/kube_release.h"

#define SENT_TO "sent-to-"

enum {
    RETRY_MS = 1000,
    LOOK_TIMEOUT_MS = 5000,
    RESTORE_RAISE_MIN = 1000000000, /* docs/api/backups.md */
};

struct restore_job {
    struct cli_state *r;
    struct cli_state look; /* like `r`, with a short timeout; has the result of each step */
    struct kube_release release;
    struct kube_order order;
    struct kube_cluster cluster;
    bool is_restored;
};

static bool fail_job(struct restore_job *j, enum callsign_result result, const char *why)
{
    (void)call_finish(&j->look.answer, result, "kubernetes", why);
    return false;
}

/* Helm does not stop a Job whose values have changed. */
static bool is_ordered(const struct restore_job *j)
{
    const struct kube_release *k = &j->release;
    char file[PATH_MAX];

    kube_release_text(k, "restore-file", file, sizeof(file));
    return strcmp(k->restore.id, j->order.id) == 0 && strcmp(file, j->r->o->names[1]) == 0 &&
           kube_release_number(k, "restore-above") == j->r->o->above;
}

static bool fail_as_ended(struct restore_job *j, const char *reason)
{
    char why[CALLSIGN_MESSAGE_MAX];

    (void)snprintf(why, sizeof(why),
                   "this request has ended (%s), and has no record of a restore; clear the value "
                   "restore, or give it another id",
                   reason);
    return fail_job(j, CALLSIGN_REFUSED, why);
}

static bool check_order(struct restore_job *j)
{
    const struct kube_release *k = &j->release;
    char value[KUBE_WORD_MAX];

    if (kube_release_find(k, &j->order, "ended", value)) {
        return fail_as_ended(j, value);
    }
    if (!kube_release_find(k, &j->order, "replaces", value)) {
        return fail_job(j, CALLSIGN_UNAVAILABLE, "no pod has seen the request");
    }
    if (j->cluster.serves && strcmp(value, j->cluster.id) != 0) {
        return fail_as_ended(j, "another-cluster");
    }
    return true;
}

static bool read_cluster(struct restore_job *j)
{
    if (!kube_cluster_read(&j->look, &j->cluster)) {
        return false;
    }
    if (!j->cluster.is_ready) {
        return fail_job(j, CALLSIGN_UNAVAILABLE, "no replica has become ready");
    }
    if (j->cluster.is_due) {
        return true;
    }
    return kube_cluster_confirm(&j->look, &j->cluster);
}

/* Notes the attempt, unless the cluster shows that an earlier one has succeeded. */
static bool note_attempt(struct restore_job *j)
{
    struct kube_release *k = &j->release;
    char fact[KUBE_WORD_MAX], digits[KUBE_WORD_MAX];
    uint64_t before = j->cluster.revision;

    (void)snprintf(fact, sizeof(fact), SENT_TO "%s", j->cluster.id);
    (void)kube_release_find(k, &j->order, fact, digits);
    (void)decimal_parse(digits, strlen(digits), &before);
    if (j->cluster.serves && j->cluster.revision >= before + RESTORE_RAISE_MIN) {
        j->is_restored = true;
        return true;
    }
    if (!check_order(j)) {
        return false;
    }
    decimal_format(before, digits);
    kube_release_note(k, &j->order, fact, digits);
    return kube_release_save(k, &j->look.answer);
}

/* Succeeds if the backup is restored already, or may be sent now. */
static bool prepare_attempt(struct restore_job *j)
{
    struct kube_release *k = &j->release;
    char value[KUBE_WORD_MAX];

    if (!kube_release_load(k, &j->look.answer)) {
        return false;
    }
    if (kube_release_find(k, &j->order, "restored", value) ||
        kube_seed_is_used(&k->seed, "restore-done", j->order.id)) {
        j->is_restored = true;
        return true;
    }
    if (!is_ordered(j)) {
        return fail_job(j, CALLSIGN_REFUSED, "this request was withdrawn or changed");
    }
    (void)kube_release_find(k, &j->order, "ended", value);
    if (strcmp(value, KUBE_RELEASE_EMPTIED) == 0) {
        return fail_as_ended(j, value);
    }
    if (!read_cluster(j)) {
        return false;
    }
    return note_attempt(j);
}

static bool note_success(struct restore_job *j)
{
    if (!kube_release_load(&j->release, &j->look.answer)) {
        return false;
    }
    kube_release_note(&j->release, &j->order, "restored", "yes");
    kube_release_note(&j->release, &j->order, "ended", "done");
    return kube_release_save(&j->release, &j->look.answer);
}

static bool repeat_step(struct restore_job *j, bool (*step)(struct restore_job *))
{
    const uint64_t until_ms = clock_now_ms() + j->r->o->timeout_ms;

    while (!step(j)) {
        const enum callsign_result result = j->look.answer.result;
        const bool may_pass = result == CALLSIGN_UNAVAILABLE || result == CALLSIGN_UNKNOWN;

        if (!may_pass || clock_now_ms() >= until_ms) {
            return false;
        }
        (void)poll(NULL, 0, RETRY_MS);
    }
    return true;
}

/* The client retries for minutes, in which the request or its cluster may end. */
static bool on_attempt(void *data)
{
    struct restore_job *j = data;

    if (!repeat_step(j, prepare_attempt)) {
        cli_warn("the backup is not sent again", j->look.answer.message);
        return false;
    }
    return !j->is_restored;
}

static enum callsign_result run_job(struct restore_job *j)
{
    /* The key covers an attempt of a killed Job that has not been applied yet. */
    struct restore_terms how = {
        .path = j->r->o->names[1], .key = j->order.id, .may_send = on_attempt, .data = j};

    if (!repeat_step(j, prepare_attempt)) {
        return cli_fail(&j->look);
    }
    if (!j->is_restored) {
        enum callsign_result result;

        how.replace = j->cluster.serves;
        result = cli_restore_file(j->r, &how);
        if (result != CALLSIGN_DONE && !j->is_restored) {
            return result;
        }
    }
    if (j->is_restored) {
        (void)printf("the cluster has been restored since the request %s began\n", j->order.id);
    }
    if (!repeat_step(j, note_success)) {
        cli_warn("the backup is restored, but that is not noted", j->look.answer.message);
    }
    return CALLSIGN_DONE;
}

enum callsign_result cli_kubernetes_restore(struct cli_state *r)
{
    struct restore_job j = {.r = r, .look = *r, .order.kind = "restore"};
    struct callsign_config config = *r->config;
    const char *id = r->o->names[2];
    char why[CALLSIGN_MESSAGE_MAX];
    enum callsign_result result;

    if (id[0] == '\0' || strchr(id, ' ') != NULL || !text_is_line(id) ||
        !text_copy(j.order.id, sizeof(j.order.id), id, strlen(id))) {
        (void)fail_job(&j, CALLSIGN_INVALID, "ID must be a word of 1 to 63 bytes");
        return cli_fail(&j.look);
    }
    config.timeout_ms = LOOK_TIMEOUT_MS;
    if (callsign_new(&config, why, &j.look.c) != CALLSIGN_DONE) {
        return cli_fail_here(r, "the settings of the client", why);
    }
    (void)setvbuf(stdout, NULL, _IOLBF, 0);
    kube_release_init(&j.release, r->o->name);
    result = run_job(&j);
    kube_release_fini(&j.release);
    callsign_free(j.look.c);
    return result;
}
