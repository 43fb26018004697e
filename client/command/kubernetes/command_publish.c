/*
 * callsign kubernetes publish: runs beside each replica, and on the leader keeps the Secrets of the
 * Helm chart current. It trusts the ca.crt of its replica, so it cannot miss a rotation.
 * In pod 0, it also passes on the permission to bootstrap.
 */
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <limits.h>
#include <poll.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/clock.h"
#include "base/decimal.h"
#include "base/file.h"
#include "client/c/call.h"
#include "client/c/token_file.h"
#include "client/command/command_state.h"
#include "client/command/kubernetes/kube_seed.h"

#define DATA_DIR "data/" /* in the volume */

enum {
    LOOK_MS = 1000,     /* between two looks at the replica */
    REFRESH_MS = 20000, /* between two looks at the Secrets, while the vault does not change */
    REVISION_STEP = 100000000, /* how far the revision in the Secret may lag */
    PEM_BYTES_MAX = 8192,
};

/* The Secret for one kind of client. */
struct publish_client {
    const struct kube_seed_client *kind;
    char token[TOKEN_FILE_MAX]; /* created but not stored yet, so that a retry makes no other one */
};

struct publisher {
    struct command_state *r;
    const char *volume;
    bool is_connected; /* r->c trusts the CAs of the replica */
    const char *endpoints;
    struct publish_client clients[KUBE_SEED_CLIENTS_N];
    struct timespec published; /* when the vault that was published last had been written */
    uint64_t revision, published_revision;
    uint64_t refresh_at_ms;
    char pem[PEM_BYTES_MAX];
    char warned[CALLSIGN_MESSAGE_MAX];
};

/* The read is linearizable, so it fails on a former leader. */
static bool fetch_certificates(struct publisher *p)
{
    struct command_body body;

    if (command_fetch(p->r, "/api/cluster/ca", &body) &&
        !json_doc_string(&body.doc, 0, "certificates", p->pem, sizeof(p->pem))) {
        command_refuse_body(p->r);
    }
    command_free_body(&body);
    return p->r->answer.result == CALLSIGN_DONE;
}

/* Reads the Secret before the cluster, so that a delayed update cannot replace a newer one. */
static bool begin_update(struct publisher *p, struct kube_secret *secret)
{
    if (!kube_secret_load(secret, &p->r->answer)) {
        return false;
    }
    if (!fetch_certificates(p)) {
        return false;
    }
    kube_secret_set_string(secret, KUBE_SEED_CA, p->pem);
    return true;
}

static bool update_seed(struct publisher *p, struct kube_secret *seed)
{
    char token[TOKEN_FILE_MAX];

    if (!begin_update(p, seed)) {
        return false;
    }
    if (!kube_seed_copy(seed, KUBE_SEED_VAULT, p->volume, DATA_DIR KUBE_SEED_VAULT,
                        &p->r->answer)) {
        return false;
    }
    /* If the Secret was deleted, this pod still has its files. */
    if (!kube_secret_has(seed, KUBE_SEED_ADMIN) &&
        token_file_read(p->r->o->token_file, token) == NULL) {
        kube_secret_set_string(seed, KUBE_SEED_ADMIN, token);
    }
    if (p->revision > kube_secret_number(seed, KUBE_SEED_REVISION) + REVISION_STEP) {
        char revision[DECIMAL_MAX];

        decimal_format(p->revision, revision);
        kube_secret_set_string(seed, KUBE_SEED_REVISION, revision);
    }
    kube_secret_remove(seed, KUBE_SEED_PERMISSION);
    return kube_secret_save(seed, &p->r->answer);
}

static bool create_token(struct command_state *r, struct publish_client *client)
{
    char request[KUBE_API_NAME_MAX];
    struct command_body body;

    if (client->token[0] != '\0') {
        return true;
    }
    (void)snprintf(request, sizeof(request), "{\"name\":\"%s\",\"role\":\"%s\"}",
                   client->kind->role, client->kind->role);
    if (command_change(r, "POST", "/api/tokens", request, &body) &&
        !json_doc_string(&body.doc, 0, "token", client->token, sizeof(client->token))) {
        command_refuse_body(r);
    }
    command_free_body(&body);
    return r->answer.result == CALLSIGN_DONE;
}

static bool update_client(struct publisher *p, struct publish_client *client,
                          struct kube_secret *secret)
{
    if (!begin_update(p, secret)) {
        return false;
    }
    if (!kube_secret_has(secret, "token")) {
        if (!create_token(p->r, client)) {
            return false;
        }
        kube_secret_set_string(secret, "token", client->token);
    }
    kube_secret_set_string(secret, "endpoints", p->endpoints);
    if (!kube_secret_save(secret, &p->r->answer)) {
        return false;
    }
    client->token[0] = '\0';
    return true;
}

static bool update_secrets(struct publisher *p)
{
    struct kube_secret secret;
    bool is_done;

    kube_secret_init(&secret, p->r->o->name, KUBE_SEED_SUFFIX);
    is_done = update_seed(p, &secret);
    kube_secret_fini(&secret);
    for (size_t i = 0; is_done && i < KUBE_SEED_CLIENTS_N; i++) {
        kube_secret_init(&secret, p->r->o->name, p->clients[i].kind->suffix);
        is_done = update_client(p, &p->clients[i], &secret);
        kube_secret_fini(&secret);
    }
    return is_done;
}

static bool publish_if_due(struct publisher *p)
{
    const bool has_jumped = p->revision > p->published_revision + REVISION_STEP;
    struct stat vault = {.st_size = 0};
    char path[PATH_MAX];
    bool is_unchanged;

    (void)snprintf(path, sizeof(path), "%s/" DATA_DIR KUBE_SEED_VAULT, p->volume);
    (void)stat(path, &vault);
    is_unchanged = vault.st_mtim.tv_sec == p->published.tv_sec &&
                   vault.st_mtim.tv_nsec == p->published.tv_nsec;
    if (is_unchanged && !has_jumped && clock_now_ms() < p->refresh_at_ms) {
        return true;
    }
    if (!update_secrets(p)) {
        return false;
    }
    p->published_revision = p->revision;
    p->published = vault.st_mtim;
    p->refresh_at_ms = clock_now_ms() + REFRESH_MS;
    return true;
}

/* Removes the permission from the Secret first, so that it can be lost, but never used twice. */
static bool move_permission(struct publisher *p, struct kube_secret *seed, int volume_fd)
{
    const char *kind = "restore";
    char line[sizeof("restore ") + DECIMAL_MAX];

    if (!kube_secret_load(seed, &p->r->answer)) {
        return false;
    }
    if (!kube_secret_has(seed, KUBE_SEED_PERMISSION)) {
        return true;
    }
    if (kube_secret_equals(seed, KUBE_SEED_PERMISSION, "new", strlen("new"))) {
        kind = "new";
    }
    kube_secret_remove(seed, KUBE_SEED_PERMISSION);
    if (!kube_secret_save(seed, &p->r->answer)) {
        return false;
    }
    (void)snprintf(line, sizeof(line), "%s %" PRIu64, kind,
                   kube_secret_number(seed, KUBE_SEED_REVISION));
    while (!file_replace(volume_fd, KUBE_SEED_PERMISSION, line, strlen(line), 0600)) {
        command_warn("cannot write the permission to bootstrap", strerror(errno));
        (void)poll(NULL, 0, LOOK_MS);
    }
    return true;
}

static bool pass_permission(struct publisher *p)
{
    const int fd = open(p->volume, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    struct kube_secret seed;
    bool is_done;

    if (fd < 0) {
        (void)call_finish(&p->r->answer, CALLSIGN_FAILED, "file", "cannot open the volume");
        return false;
    }
    kube_secret_init(&seed, p->r->o->name, KUBE_SEED_SUFFIX);
    is_done = move_permission(p, &seed, fd);
    kube_secret_fini(&seed);
    (void)close(fd);
    return is_done;
}

static bool is_first_pod(void)
{
    char host[HOST_NAME_MAX + 1] = "";
    const char *dash;

    (void)gethostname(host, sizeof(host) - 1);
    dash = strrchr(host, '-');
    return dash != NULL && strcmp(dash, "-0") == 0;
}

/* The replica writes its ca.crt when it starts, and a handle cannot be made before that. */
static bool read_replica(struct publisher *p, struct callsign_cluster *ret_cluster)
{
    struct command_state *r = p->r;

    if (!p->is_connected) {
        struct callsign_config config = *r->config;
        char ca_file[PATH_MAX];

        (void)snprintf(ca_file, sizeof(ca_file), "%s/" DATA_DIR KUBE_SEED_CA, p->volume);
        config.ca_file = ca_file;
        if (callsign_new(&config, r->answer.message, &r->c) != CALLSIGN_DONE) {
            return false;
        }
        p->is_connected = true;
    }
    return callsign_status(r->c, ret_cluster, &r->answer) == CALLSIGN_DONE;
}

static bool publish_once(struct publisher *p)
{
    static struct callsign_cluster cluster;

    if (!read_replica(p, &cluster)) {
        const bool is_refused = strcmp(p->r->answer.code, "unauthorized") == 0;

        if (is_refused || !is_first_pod()) {
            return false;
        }
        return pass_permission(p);
    }
    if (cluster.ready && cluster.leader_id == cluster.replica_id) {
        p->revision = cluster.revision;
        return publish_if_due(p);
    }
    if (!cluster.ready && is_first_pod()) {
        return pass_permission(p);
    }
    return true;
}

/* Does not exit on a failure, because the pod of the replica would no longer be ready. */
static _Noreturn void publish_forever(struct publisher *p)
{
    const char *message = p->r->answer.message;

    for (;;) {
        if (publish_once(p)) {
            p->warned[0] = '\0';
        } else if (strcmp(p->warned, message) != 0) {
            command_warn("this pod cannot update the Secrets now", message);
            memcpy(p->warned, message, sizeof(p->warned));
        }
        (void)poll(NULL, 0, LOOK_MS);
    }
}

enum callsign_result command_kubernetes_publish(struct command_state *r)
{
    struct publisher p = {.r = r, .volume = r->o->names[1], .endpoints = r->o->names[2]};

    if (r->o->token_file == NULL) {
        (void)call_finish(&r->answer, CALLSIGN_INVALID, "bad_request",
                          "this command needs an admin token: give it with --token-file FILE");
        return command_fail(r);
    }
    for (size_t i = 0; i < KUBE_SEED_CLIENTS_N; i++) {
        p.clients[i].kind = &kube_seed_clients[i];
    }
    publish_forever(&p);
}
