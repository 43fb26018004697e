/* The commands that only the chart of release 0.5.0 runs. Each of them can be repeated. */
#include <stdio.h>
#include <string.h>

#include "base/decimal.h"
#include "client/c/call.h"
#include "command/kubernetes/kube_cluster.h"
#include "command/kubernetes/kube_seed.h"

static enum callsign_result refuse_argument(struct cli_state *r, const char *why)
{
    (void)call_finish(&r->answer, CALLSIGN_INVALID, "bad_request", why);
    return cli_fail(r);
}

/* Returns whether the API server has asked for a retry within --timeout, and its time has come. */
static bool wait_for_retry(const struct cli_state *r)
{
    return kube_api_wait(r->started_ms + r->o->timeout_ms);
}

/* A missing StatefulSet has no pods. The whole object is nested too deeply for json_doc.h. */
static bool count_pods(struct cli_state *r, uint64_t *ret_count)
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

static bool store_client(struct cli_state *r, struct kube_secret *secret, const char *token_file)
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
static bool add_credentials(struct cli_state *r, struct kube_secret *seed)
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
static bool check_first_install(struct cli_state *r)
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

static bool prepare_seed(struct cli_state *r, struct kube_secret *seed)
{
    /* If both are requested, the restore wins. */
    static const char *const kinds[] = {"new", "restore"};
    const char *permission = NULL;

    if (!kube_secret_load(seed, &r->answer)) {
        return false;
    }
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
    kube_secret_remove(seed, KUBE_SEED_VOLUME);
    if (!kube_secret_save(seed, &r->answer)) {
        return false;
    }
    (void)printf("empty replicas may bootstrap a cluster: %s\n", permission);
    return true;
}

enum callsign_result cli_kubernetes_prepare(struct cli_state *r)
{
    const bool has_new = find_request(r->o, "new") != NULL;
    const bool has_restore = find_request(r->o, "restore") != NULL;
    struct kube_secret seed;
    bool is_done;

    if (r->o->names_count != 2 + (int)has_new + (int)has_restore) {
        return refuse_argument(r,
                               "a request must be new=ID or restore=ID, and each may occur once");
    }
    kube_secret_init(&seed, r->o->name, KUBE_SEED_SUFFIX);
    do {
        is_done = prepare_seed(r, &seed);
    } while (!is_done && wait_for_retry(r));
    kube_secret_fini(&seed);
    if (!is_done) {
        return cli_fail(r);
    }
    return CALLSIGN_DONE;
}

/* --- shrink ---------------------------------------------------------------------------------- */

/* Needs no cluster unless pods are to go, so that an upgrade can repair one that is down. */
enum callsign_result cli_kubernetes_shrink(struct cli_state *r)
{
    const char *word = r->o->names[1];
    uint64_t wanted, pods;

    if (!decimal_parse(word, strlen(word), &wanted) || wanted == 0) {
        return refuse_argument(r, "COUNT must be a positive integer");
    }
    while (!count_pods(r, &pods)) {
        if (!wait_for_retry(r)) {
            return cli_fail(r);
        }
    }
    for (uint64_t id = pods; id > wanted; id--) {
        if (!kube_cluster_remove(r, id)) {
            return cli_fail(r);
        }
    }
    return CALLSIGN_DONE;
}
