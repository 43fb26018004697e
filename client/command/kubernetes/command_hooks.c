/* The commands that the hooks of the Helm chart run. Each of them can be repeated. */
#include <inttypes.h>
#include <poll.h>
#include <stdio.h>
#include <string.h>

#include "base/clock.h"
#include "base/decimal.h"
#include "client/c/call.h"
#include "client/command/command_state.h"
#include "client/command/kubernetes/kube_seed.h"

enum { RETRY_MS = 1000, CODE_BYTES_MAX = 32 };

static enum callsign_result refuse_argument(struct command_state *r, const char *why)
{
    (void)call_finish(&r->answer, CALLSIGN_INVALID, "bad_request", why);
    return command_fail(r);
}

/* Runs `step` with the Secret of the replicas. */
static enum callsign_result
run_with_seed(struct command_state *r, bool (*step)(struct command_state *, struct kube_secret *))
{
    struct kube_secret seed;
    bool is_done;

    kube_secret_init(&seed, r->o->name, KUBE_SEED_SUFFIX);
    is_done = kube_secret_load(&seed, &r->answer);
    if (is_done) {
        is_done = step(r, &seed);
    }
    kube_secret_fini(&seed);
    if (!is_done) {
        return command_fail(r);
    }
    return CALLSIGN_DONE;
}

/* A missing StatefulSet has no pods. The whole object is nested too deeply for json_doc.h. */
static bool count_pods(struct command_state *r, uint64_t *ret_count)
{
    char scale[KUBE_API_NAME_MAX];
    struct kube_object set;
    bool is_found;

    *ret_count = 0;
    (void)snprintf(scale, sizeof(scale), "%s/scale", r->o->name);
    kube_api_init(&set, "/apis/apps/v1", "statefulsets", scale);
    is_found = kube_api_get(&set, &r->answer);
    if (is_found) {
        (void)json_doc_u64(&set.doc, json_doc_member(&set.doc, 0, "spec"), "replicas", ret_count);
    }
    kube_api_fini(&set);
    return is_found || r->answer.result == CALLSIGN_NOT_FOUND;
}

/* --- prepare --------------------------------------------------------------------------------- */

static bool store_client(struct command_state *r, struct kube_secret *secret,
                         const char *token_file)
{
    const char *dir = r->o->names[1];

    if (!kube_secret_load(secret, &r->answer)) {
        return false;
    }
    if (!kube_seed_copy(secret, "token", dir, token_file, &r->answer)) {
        return false;
    }
    if (!kube_seed_copy(secret, KUBE_SEED_CA, dir, KUBE_SEED_CA, &r->answer)) {
        return false;
    }
    return kube_secret_save(secret, &r->answer);
}

/* The seed is saved last, so the next attempt replaces all that an interrupted one has stored. */
static bool add_credentials(struct command_state *r, struct kube_secret *seed)
{
    static const char *const keys[] = {KUBE_SEED_VAULT, KUBE_SEED_CA, KUBE_SEED_ADMIN};

    for (size_t i = 0; i < sizeof(keys) / sizeof(keys[0]); i++) {
        if (!kube_seed_copy(seed, keys[i], r->o->names[1], keys[i], &r->answer)) {
            return false;
        }
    }
    for (size_t i = 0; i < KUBE_SEED_CLIENTS_N; i++) {
        struct kube_secret secret;
        bool is_stored;

        kube_secret_init(&secret, r->o->name, kube_seed_clients[i].suffix);
        is_stored = store_client(r, &secret, kube_seed_clients[i].file);
        kube_secret_fini(&secret);
        if (!is_stored) {
            return false;
        }
    }
    return true;
}

/* Returns the id of the argument KIND=ID, or NULL. */
static const char *find_request(const struct options *o, const char *kind)
{
    const size_t len = strlen(kind);

    for (int i = 2; i < o->names_count; i++) {
        if (strncmp(o->names[i], kind, len) == 0 && o->names[i][len] == '=') {
            return o->names[i] + len + 1;
        }
    }
    return NULL;
}

/* GitOps tools render every upgrade as an install, so the StatefulSet is checked too. */
static bool check_first_install(struct command_state *r)
{
    const bool has_files = strcmp(r->o->names[1], "-") != 0;
    uint64_t pods;

    if (!count_pods(r, &pods)) {
        return false;
    }
    if (has_files && pods == 0) {
        return true;
    }
    (void)call_finish(&r->answer, CALLSIGN_REFUSED, "kubernetes",
                      "the Secret of the replicas is lost: a running leader makes it again; if the "
                      "volumes are lost too, uninstall the chart and install it again");
    return false;
}

static bool prepare_seed(struct command_state *r, struct kube_secret *seed)
{
    /* If both are requested, the restore wins. */
    static const char *const kinds[] = {"new", "restore"};
    const char *permission = NULL;

    if (!kube_secret_has(seed, KUBE_SEED_VAULT)) {
        if (!check_first_install(r)) {
            return false;
        }
        if (!add_credentials(r, seed)) {
            return false;
        }
        permission = "new";
    }
    for (size_t i = 0; i < sizeof(kinds) / sizeof(kinds[0]); i++) {
        const char *id = find_request(r->o, kinds[i]);

        if (id != NULL && kube_seed_use(seed, kinds[i], id)) {
            permission = kinds[i];
        }
    }
    if (permission == NULL) {
        (void)puts("nothing has changed");
        return true;
    }
    kube_secret_set_string(seed, KUBE_SEED_PERMISSION, permission);
    if (!kube_secret_save(seed, &r->answer)) {
        return false;
    }
    (void)printf("empty replicas may bootstrap a cluster: %s\n", permission);
    return true;
}

enum callsign_result command_kubernetes_prepare(struct command_state *r)
{
    const bool has_new = find_request(r->o, "new") != NULL;
    const bool has_restore = find_request(r->o, "restore") != NULL;

    if (r->o->names_count != 2 + (int)has_new + (int)has_restore) {
        return refuse_argument(r,
                               "a request must be new=ID or restore=ID, and each may occur once");
    }
    return run_with_seed(r, prepare_seed);
}

/* --- shrink ---------------------------------------------------------------------------------- */

/* Needs no cluster unless pods are to go, so that an upgrade can repair one that is down. */
enum callsign_result command_kubernetes_shrink(struct command_state *r)
{
    const char *word = r->o->names[1];
    uint64_t wanted, pods;

    if (!decimal_parse(word, strlen(word), &wanted) || wanted == 0) {
        return refuse_argument(r, "COUNT must be a positive integer");
    }
    if (!count_pods(r, &pods)) {
        return command_fail(r);
    }
    for (uint64_t id = pods; id > wanted; id--) {
        const enum callsign_result result = callsign_member_remove(r->c, id, &r->answer);

        if (result != CALLSIGN_DONE && strcmp(r->answer.code, "member_not_found") != 0) {
            return command_fail(r);
        }
        (void)printf("replica %" PRIu64 " is no longer a member\n", id);
    }
    return CALLSIGN_DONE;
}

/* --- restore --------------------------------------------------------------------------------- */

/* Waits for a majority, and finds out whether the cluster waits for a backup. */
static bool await_cluster(struct command_state *r, bool *ret_is_due)
{
    const uint64_t until_ms = clock_now_ms() + r->o->timeout_ms;

    while (clock_now_ms() < until_ms) {
        char code[CODE_BYTES_MAX] = "";
        struct command_body body;
        bool is_ready = false;

        if (command_fetch(r, "/api/cluster", &body)) {
            (void)json_doc_bool(&body.doc, 0, "ready", &is_ready);
            (void)json_doc_string(&body.doc, 0, "code", code, sizeof(code));
        }
        command_free_body(&body);
        if (is_ready) {
            *ret_is_due = strcmp(code, "restore_due") == 0;
            return true;
        }
        if (r->answer.result != CALLSIGN_DONE && r->answer.result != CALLSIGN_UNAVAILABLE) {
            return false;
        }
        (void)poll(NULL, 0, RETRY_MS);
    }
    (void)call_finish(&r->answer, CALLSIGN_UNAVAILABLE, "timeout", "no replica has become ready");
    return false;
}

static bool note_restore(struct command_state *r, struct kube_secret *seed, const char *action)
{
    if (!kube_secret_load(seed, &r->answer)) {
        return false;
    }
    (void)kube_seed_use(seed, action, r->o->names[2]);
    kube_secret_remove(seed, KUBE_SEED_PERMISSION);
    return kube_secret_save(seed, &r->answer);
}

/* Permits another attempt if this one has definitely changed nothing. */
static void abandon_restore(struct command_state *r, struct kube_secret *seed)
{
    struct callsign_answer ignored;

    (void)snprintf(r->answer.message, sizeof(r->answer.message),
                   "the restore %s has no confirmation", r->o->names[2]);
    if (r->answer.result != CALLSIGN_UNKNOWN && kube_secret_load(seed, &ignored)) {
        kube_seed_forget(seed, "restore-begun", r->o->names[2]);
        (void)kube_secret_save(seed, &ignored);
    }
}

static bool send_backup(struct command_state *r, bool replace)
{
    const struct options *given = r->o;
    struct options restore = *given;
    enum callsign_result result;

    restore.name = given->names[1];
    restore.replace = replace;
    r->o = &restore;
    result = command_snapshot_restore(r);
    r->o = given;
    return result == CALLSIGN_DONE;
}

/* A request replaces the names of a working cluster at most once, because a later attempt would
 * discard the writes since then. A cluster that waits for a backup has no writes to lose. */
static bool restore_once(struct command_state *r, struct kube_secret *seed)
{
    const char *id = r->o->names[2];
    bool is_first, is_due;

    if (!kube_seed_use(seed, "restore-done", id)) {
        (void)printf("the restore %s was done earlier\n", id);
        return true;
    }
    is_first = kube_seed_use(seed, "restore-begun", id);
    if (!await_cluster(r, &is_due)) {
        return false;
    }
    if (!is_first && !is_due) {
        (void)call_finish(&r->answer, CALLSIGN_UNKNOWN, "outcome_unknown",
                          "an earlier attempt may have restored the backup; clear restore.id, or "
                          "change it to restore again");
        return false;
    }
    if (!note_restore(r, seed, "restore-begun")) {
        return false;
    }
    if (!send_backup(r, !is_due)) {
        abandon_restore(r, seed);
        return false;
    }
    /* The leader changes the Secret after a restore too, which may cause a conflict. */
    while (!note_restore(r, seed, "restore-done")) {
        command_warn("the backup is restored, but that is not noted yet", r->answer.message);
        (void)poll(NULL, 0, RETRY_MS);
    }
    return true;
}

enum callsign_result command_kubernetes_restore(struct command_state *r)
{
    return run_with_seed(r, restore_once);
}
