/* Makes the Secrets of the Helm chart from a volume. The leader keeps them current. */
#include <stdio.h>
#include <string.h>

#include "base/decimal.h"
#include "client/c/call.h"
#include "command/kubernetes/publish.h"
#include "trust/certify.h"

enum { PEM_BYTES_MAX = 8192, METADATA_BYTES_MAX = 2048 };

/* Gives "" if `pem` does not begin with the CA of a cluster. */
static void read_cluster_name(const char *pem, char ret_name[CERTIFY_CLUSTER_MAX])
{
    const gnutls_datum_t text = {(unsigned char *)(uintptr_t)pem, (unsigned)strlen(pem)};
    gnutls_x509_crt_t certificate;

    ret_name[0] = '\0';
    if (gnutls_x509_crt_init(&certificate) != 0) {
        return;
    }
    if (gnutls_x509_crt_import(certificate, &text, GNUTLS_X509_FMT_PEM) == 0) {
        (void)certify_get_cluster(certificate, ret_name);
    }
    gnutls_x509_crt_deinit(certificate);
}

/* Whether the Secret has the credentials of another cluster than `pem`. */
static bool is_foreign(const struct kube_secret *secret, const char *pem)
{
    char stored[PEM_BYTES_MAX], own[CERTIFY_CLUSTER_MAX], other[CERTIFY_CLUSTER_MAX];

    kube_secret_text(secret, KUBE_SEED_CA, stored, sizeof(stored));
    read_cluster_name(pem, own);
    read_cluster_name(stored, other);
    return other[0] != '\0' && strcmp(own, other) != 0;
}

/* The read is linearizable, so it fails on a former leader. It follows the read of the Secret, so
 * a delayed update cannot replace a newer one. */
static bool fetch_certificates(struct cli_state *r, char ret_pem[PEM_BYTES_MAX])
{
    struct cli_body body;

    if (cli_fetch(r, "/api/cluster/ca", &body) &&
        !json_doc_string(&body.doc, 0, "certificates", ret_pem, PEM_BYTES_MAX)) {
        cli_refuse_body(r);
    }
    cli_free_body(&body);
    return r->answer.result == CALLSIGN_DONE;
}

bool publish_labels(struct publisher *p, struct kube_secret *secret)
{
    char metadata[METADATA_BYTES_MAX];

    kube_release_text(&p->release, "secret-patch", metadata, sizeof(metadata));
    if (metadata[0] == '\0') {
        return true;
    }
    return kube_secret_label(secret, metadata, &p->r->answer);
}

/* --- The Secret of the replicas -------------------------------------------------------------- */

static bool read_line(struct publisher *p, const char *name, char *ret_line, size_t size)
{
    const char *text;

    if (!publish_read(p, name)) {
        return false;
    }
    text = text_string(&p->file);
    (void)snprintf(ret_line, size, "%.*s", (int)strcspn(text, "\n"), text);
    return true;
}

static bool copy_credentials(struct publisher *p, const char *pem)
{
    struct kube_secret *seed = &p->release.seed;
    char token[TOKEN_FILE_MAX];

    if (!read_line(p, KUBE_SEED_ADMIN, token, sizeof(token))) {
        return false;
    }
    if (token[0] != '\0' && !kube_secret_has(seed, KUBE_SEED_ADMIN)) {
        kube_secret_set_string(seed, KUBE_SEED_ADMIN, token);
    }
    kube_secret_set_string(seed, KUBE_SEED_CA, pem);
    return kube_seed_copy(seed, KUBE_SEED_VAULT, p->volume, PUBLISH_DATA KUBE_SEED_VAULT,
                          &p->r->answer);
}

static void copy_revision(struct publisher *p)
{
    struct kube_secret *seed = &p->release.seed;
    char digits[DECIMAL_MAX];

    if (p->cluster.revision >
        kube_secret_number(seed, KUBE_SEED_REVISION) + PUBLISH_REVISION_STEP) {
        decimal_format(p->cluster.revision, digits);
        kube_secret_set_string(seed, KUBE_SEED_REVISION, digits);
    }
}

static bool update_as_leader(struct publisher *p)
{
    struct kube_release *k = &p->release;
    char pem[PEM_BYTES_MAX];

    if (!fetch_certificates(p->r, pem)) {
        return false;
    }
    if (!p->cluster.is_due) {
        if (!kube_cluster_confirm(p->r, &p->cluster)) {
            return false;
        }
        memcpy(k->cluster, p->cluster.id, sizeof(p->cluster.id));
    }
    kube_secret_remove(&k->seed, KUBE_SEED_PERMISSION);
    kube_secret_remove(&k->seed, KUBE_SEED_VOLUME);
    return copy_credentials(p, pem);
}

bool publish_seed(struct publisher *p)
{
    struct kube_release *k = &p->release;
    const bool has_vault = kube_secret_has(&k->seed, KUBE_SEED_VAULT);
    char pem[PEM_BYTES_MAX];

    if (!publish_read(p, PUBLISH_DATA KUBE_SEED_CA)) {
        return false;
    }
    if (p->file.len == 0) {
        return true; /* no replica has run on this volume */
    }
    (void)snprintf(pem, sizeof(pem), "%s", text_string(&p->file));
    /* Two clusters that took turns would each get some of the clients. */
    if (is_foreign(&k->seed, pem)) {
        (void)call_finish(&p->r->answer, CALLSIGN_REFUSED, "kubernetes",
                          "the Secret of the replicas belongs to another cluster than this volume: "
                          "see \"Lost Secrets\" in docs/operations/kubernetes.md");
        return false;
    }
    if (k->cluster[0] == '\0' && !has_vault) {
        /* The last notes may not have reached this volume. */
        kube_release_note(k, &k->start, "ended", "secret-lost");
        kube_release_note(k, &k->restore, "ended", "secret-lost");
    }
    if (k->cluster[0] == '\0' &&
        !read_line(p, PUBLISH_DATA "pod-cluster", k->cluster, sizeof(k->cluster))) {
        return false;
    }
    copy_revision(p);
    if (p->cluster.leads) {
        return update_as_leader(p);
    }
    if (has_vault) {
        return true;
    }
    return copy_credentials(p, pem);
}

/* --- The Secrets of the clients -------------------------------------------------------------- */

static bool create_token(struct cli_state *r, const char *role, char token[TOKEN_FILE_MAX])
{
    char request[KUBE_API_NAME_MAX];
    struct cli_body body;

    if (token[0] != '\0') {
        return true;
    }
    (void)snprintf(request, sizeof(request), "{\"name\":\"%s\",\"role\":\"%s\"}", role, role);
    if (cli_change(r, "POST", "/api/tokens", request, &body) &&
        !json_doc_string(&body.doc, 0, "token", token, TOKEN_FILE_MAX)) {
        cli_refuse_body(r);
    }
    cli_free_body(&body);
    return r->answer.result == CALLSIGN_DONE;
}

static bool update_client(struct publisher *p, size_t i, struct kube_secret *secret)
{
    char pem[PEM_BYTES_MAX] = "";

    /* Applications start as soon as the Secret exists, so it must never be empty. */
    if (!kube_secret_read(secret, &p->r->answer)) {
        return false;
    }
    if (!fetch_certificates(p->r, pem)) {
        return false;
    }
    if (!kube_secret_has(secret, "token") || is_foreign(secret, pem)) {
        if (!create_token(p->r, kube_seed_clients[i].role, p->tokens[i])) {
            return false;
        }
        kube_secret_set_string(secret, "token", p->tokens[i]);
    }
    kube_secret_set_string(secret, KUBE_SEED_CA, pem);
    kube_secret_set_string(secret, "endpoints", p->r->o->names[2]);
    if (!kube_secret_save(secret, &p->r->answer)) {
        return false;
    }
    p->tokens[i][0] = '\0';
    return publish_labels(p, secret);
}

bool publish_clients(struct publisher *p)
{
    bool is_done = true;

    for (size_t i = 0; is_done && i < KUBE_SEED_CLIENTS_N; i++) {
        struct kube_secret secret;

        kube_secret_init(&secret, p->r->o->name, kube_seed_clients[i].suffix);
        is_done = update_client(p, i, &secret);
        kube_secret_fini(&secret);
    }
    return is_done;
}

bool publish_find_credentials(struct publisher *p, bool *ret_exist)
{
    bool is_known = true;

    *ret_exist = kube_secret_has(&p->release.seed, KUBE_SEED_VAULT);
    for (size_t i = 0; is_known && !*ret_exist && i < KUBE_SEED_CLIENTS_N; i++) {
        struct kube_secret secret;

        kube_secret_init(&secret, p->r->o->name, kube_seed_clients[i].suffix);
        is_known = kube_secret_read(&secret, &p->r->answer);
        *ret_exist = kube_secret_has(&secret, KUBE_SEED_CA);
        kube_secret_fini(&secret);
    }
    return is_known;
}
