/*
 * callsign kubernetes publish: runs beside each replica, and makes the Secrets, the volume and the
 * members agree with each other and with the ConfigMap. Each round begins from what it finds, so
 * the process can be killed at any point. It trusts the ca.crt of its replica, and therefore cannot
 * miss a rotation.
 */
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <poll.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/clock.h"
#include "base/file.h"
#include "client/c/call.h"
#include "command/kubernetes/publish.h"

/* A kubelet changes this directory when the ConfigMap or the Secret has changed. */
#define SHARED_DIR "/etc/callsignd/shared"

enum {
    LOOK_MS = 1000,     /* between two looks at the pod */
    REFRESH_MS = 20000, /* between two rounds, while nothing changes in the pod */
    REPLICA_TIMEOUT_MS = 5000,
    PIECE_BYTES = 4096,
};

/* What can be seen without the API server. A change begins a round. */
struct publish_look {
    struct kube_cluster cluster;
    uint64_t vault_ns, shared_ns; /* when these were last written */
};

struct publish_loop {
    bool is_connected;        /* r->c has the credentials of the volume */
    struct publish_look look; /* before the last complete round */
    uint64_t refresh_at_ms;
};

/* --- Files of the volume --------------------------------------------------------------------- */

static bool fail_on_file(struct publisher *p, const char *name, int failure)
{
    char message[CALLSIGN_MESSAGE_MAX];

    (void)snprintf(message, sizeof(message), "%s/%s: %s", p->volume, name, strerror(failure));
    (void)call_finish(&p->r->answer, CALLSIGN_FAILED, "file", message);
    return false;
}

bool publish_read(struct publisher *p, const char *name)
{
    const int fd = openat(p->volume_fd, name, O_RDONLY | O_CLOEXEC);
    int failure = errno;
    char piece[PIECE_BYTES];
    ssize_t got;

    text_clear(&p->file);
    if (fd < 0 && failure == ENOENT) {
        return true;
    }
    if (fd < 0) {
        return fail_on_file(p, name, failure);
    }
    while ((got = read(fd, piece, sizeof(piece))) > 0) {
        text_put(&p->file, piece, (size_t)got);
    }
    failure = got < 0 ? errno : EFBIG;
    (void)close(fd);
    if (got < 0 || p->file.failed) {
        return fail_on_file(p, name, failure);
    }
    return true;
}

bool publish_write(struct publisher *p, const char *name, const char *content)
{
    if (!publish_read(p, name)) {
        return false;
    }
    if (strcmp(text_string(&p->file), content) == 0) {
        return true;
    }
    if (content[0] == '\0' && unlinkat(p->volume_fd, name, 0) != 0) {
        return fail_on_file(p, name, errno);
    }
    if (content[0] != '\0' && !file_replace(p->volume_fd, name, content, strlen(content), 0600)) {
        return fail_on_file(p, name, errno);
    }
    return true;
}

/* --- A round --------------------------------------------------------------------------------- */

/* The Secret has each decision before the volume, and before anything follows from it. */
static bool decide(struct publisher *p)
{
    struct kube_release *k = &p->release;
    char permission[PUBLISH_PERMISSION_MAX];

    if (!kube_release_load(k, &p->r->answer)) {
        return false;
    }
    if (!publish_read(p, KUBE_SEED_NOTES)) {
        return false;
    }
    kube_release_merge(k, text_string(&p->file));
    if (!publish_seed(p)) {
        return false;
    }
    publish_review(p);
    if (!publish_choose_permission(p, permission)) {
        return false;
    }
    if (!kube_release_save(k, &p->r->answer)) {
        return false;
    }
    if (!publish_write(p, KUBE_SEED_NOTES, text_string(&k->notes))) {
        return false;
    }
    return publish_write(p, KUBE_SEED_PERMISSION, permission);
}

static bool run_round(struct publisher *p)
{
    if (!decide(p)) {
        return false;
    }
    if (!publish_labels(p, &p->release.seed)) {
        return false;
    }
    if (p->cluster.leads && !publish_clients(p)) {
        return false;
    }
    if (!p->cluster.is_ready) {
        return true;
    }
    return publish_carry_out(p);
}

/* --- The loop -------------------------------------------------------------------------------- */

/* Fails until the replica has written its ca.crt. */
static bool connect_to_replica(struct publisher *p)
{
    struct callsign_config config = *p->r->config;
    char ca_file[PATH_MAX], token_file[PATH_MAX];

    (void)snprintf(ca_file, sizeof(ca_file), "%s/" PUBLISH_DATA KUBE_SEED_CA, p->volume);
    (void)snprintf(token_file, sizeof(token_file), "%s/" KUBE_SEED_ADMIN, p->volume);
    config.ca_file = ca_file;
    config.timeout_ms = REPLICA_TIMEOUT_MS;
    if (config.token_file == NULL) {
        config.token_file = token_file;
    }
    return callsign_new(&config, NULL, &p->r->c) == CALLSIGN_DONE;
}

/* Returns 0 if there is no such file. */
static uint64_t written_ns(int dir_fd, const char *path)
{
    struct stat status;

    if (fstatat(dir_fd, path, &status, 0) != 0) {
        return 0;
    }
    return (uint64_t)status.st_mtim.tv_sec * 1000000000 + (uint64_t)status.st_mtim.tv_nsec;
}

static bool has_changed(const struct publish_look *before, const struct publish_look *now)
{
    const struct kube_cluster *a = &before->cluster, *b = &now->cluster;

    if (before->vault_ns != now->vault_ns || before->shared_ns != now->shared_ns) {
        return true;
    }
    if (strcmp(a->id, b->id) != 0 || b->revision > a->revision + PUBLISH_REVISION_STEP) {
        return true;
    }
    return a->is_ready != b->is_ready || a->leads != b->leads || a->connected != b->connected;
}

static bool look_and_act(struct publisher *p, struct publish_loop *loop)
{
    struct publish_look look = {.vault_ns = 0};

    if (!loop->is_connected) {
        loop->is_connected = connect_to_replica(p);
    }
    if (loop->is_connected && !kube_cluster_read(p->r, &look.cluster) &&
        strcmp(p->r->answer.code, "unauthorized") == 0) {
        return false;
    }
    look.vault_ns = written_ns(p->volume_fd, PUBLISH_DATA KUBE_SEED_VAULT);
    look.shared_ns = written_ns(AT_FDCWD, SHARED_DIR);
    if (!has_changed(&loop->look, &look) && clock_now_ms() < loop->refresh_at_ms) {
        return true;
    }
    p->cluster = look.cluster;
    if (!run_round(p)) {
        return false;
    }
    loop->look = look;
    loop->refresh_at_ms = clock_now_ms() + REFRESH_MS;
    return true;
}

/* Does not exit on a failure, because the pod of the replica would no longer be ready. */
static _Noreturn void publish_forever(struct publisher *p)
{
    const char *message = p->r->answer.message;
    struct publish_loop loop = {.is_connected = false};
    char warned[CALLSIGN_MESSAGE_MAX] = "";

    for (;;) {
        if (look_and_act(p, &loop)) {
            warned[0] = '\0';
        } else if (strcmp(warned, message) != 0) {
            cli_warn("this pod cannot update the Secrets or the members now", message);
            memcpy(warned, message, sizeof(warned));
        }
        (void)fflush(stdout);
        (void)poll(NULL, 0, LOOK_MS);
    }
}

enum callsign_result cli_kubernetes_publish(struct cli_state *r)
{
    struct publisher p = {.r = r, .volume = r->o->names[1]};

    p.volume_fd = open(p.volume, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (p.volume_fd < 0) {
        return cli_fail_here(r, p.volume, strerror(errno));
    }
    kube_release_init(&p.release, r->o->name);
    text_init(&p.file, KUBE_API_BYTES_MAX);
    publish_forever(&p);
}
