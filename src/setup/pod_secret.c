/* Makes and reads the directory that all pods of a set share. */
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/random.h>
#include <sys/stat.h>

#include "base/check.h"
#include "base/hex.h"
#include "base/mem.h"
#include "daemon/keystore.h"
#include "daemon/replica.h"
#include "http/token_vault.h"
#include "setup/pod.h"
#include "setup/pod_internal.h"

#define ADMIN_TOKEN "admin.token"

/* --- Making -------------------------------------------------------------------------- */

static void renew_seed(struct setup *s)
{
    const ssize_t got = getrandom(s->seed, sizeof s->seed, 0);

    CHECK(got == sizeof s->seed);
}

/* Adds a token that is named after its role, and writes it to ROLE.token in `dir`. */
static bool make_role_token(struct pod *p, enum role role, const char *dir)
{
    struct token token = {.role = role};
    char file[TOKEN_NAME_MAX + sizeof ".token"];
    struct buf text;
    bool is_done;

    (void)snprintf(token.name, sizeof token.name, "%s", token_role(&token));
    (void)snprintf(file, sizeof file, "%s.token", token.name);
    renew_seed(&p->setup);
    buf_init(&text, TOKEN_LINE_MAX);
    is_done = setup_add_token(&p->setup, &token, &p->shared.vault, &text);
    buf_put_char(&text, '\0');
    if (is_done) {
        is_done = pod_volume_write(p, dir, file, (const char *)text.data);
    }
    buf_fini(&text);
    return is_done;
}

static void make_ca(struct pod *p)
{
    renew_seed(&p->setup);
    setup_add_ca(&p->setup, &p->shared.vault);
    p->shared.ca = p->setup.welcome.ca;
    ca_fini(&p->setup.welcome.ca);
    memcpy(p->shared.name, p->setup.cluster, sizeof p->shared.name);
}

bool pod_secret_create(struct pod *p)
{
    make_ca(p);
    return make_role_token(p, ROLE_ADMIN, p->given.data_dir);
}

/* The vault is written last, so a directory that has it is complete. */
static bool make_credentials(struct pod *p)
{
    static const enum role roles[] = {ROLE_ADMIN, ROLE_WRITE, ROLE_METRICS, ROLE_BACKUP};

    if (mkdir(p->shared_dir, 0700) != 0 && errno != EEXIST) {
        return setup_fail(&p->setup, "cannot create %s: %s", p->shared_dir, strerror(errno));
    }
    if (!setup_sync_new_directory(&p->setup, p->shared_dir)) {
        return false;
    }
    if (keystore_read(p->shared_dir, &p->shared.vault, p->setup.why) != ERR_OK) {
        return false;
    }
    if (p->shared.vault.version != 0) {
        return true;
    }
    for (size_t i = 0; i < sizeof roles / sizeof roles[0]; i++) {
        if (!make_role_token(p, roles[i], p->shared_dir)) {
            return false;
        }
    }
    make_ca(p);
    if (!pod_volume_write(p, p->shared_dir, KEYSTORE_TRUSTED, p->shared.ca.signer.certificate)) {
        return false;
    }
    return keystore_write(p->shared_dir, &p->shared.vault, p->setup.why) == ERR_OK;
}

int pod_secret_make(const char *dir)
{
    struct pod *p = mem_zalloc(1, sizeof *p);
    int rc = REPLICA_EXIT_OK;

    p->shared_dir = dir;
    if (!make_credentials(p)) {
        fprintf(stderr, "callsignd pod-secret: %s\n", p->setup.why);
        rc = REPLICA_EXIT_CONFIG;
    }
    vault_fini(&p->shared.vault);
    ca_fini(&p->shared.ca);
    free(p);
    return rc;
}

/* --- Reading ------------------------------------------------------------------------- */

static bool parse_recovery(const char *line, struct pod_shared *s)
{
    const char *blank = strchr(line, ' ');
    uint8_t id[DATADIR_CLUSTER_ID_BYTES];
    uint64_t number;

    if (blank == NULL || strlen(blank + 1) != 2 * sizeof id) {
        return false;
    }
    if (!decimal_parse(line, (size_t)(blank - line), &number) || number >= CONFIG_MEMBERS_MAX) {
        return false;
    }
    if (!hex_parse(blank + 1, sizeof id, id)) {
        return false;
    }
    s->survivor = number + 1;
    hex_format(id, sizeof id, s->retired);
    return true;
}

static bool load_orders(struct pod *p)
{
    struct pod_shared *s = &p->shared;
    char line[POD_LINE_MAX];

    if (!pod_volume_read(p, p->shared_dir, "recover", line, sizeof line)) {
        return false;
    }
    if (line[0] != '\0' && !parse_recovery(line, s)) {
        return setup_fail(&p->setup, "%s/recover must have the number of a pod and a cluster id",
                          p->shared_dir);
    }
    if (!pod_volume_read(p, p->shared_dir, "replicas", line, sizeof line)) {
        return false;
    }
    (void)decimal_parse(line, strlen(line), &s->replicas);
    if (s->replicas == 0 || s->replicas > CONFIG_MEMBERS_MAX) {
        return setup_fail(&p->setup, "%s/replicas must have a number from 1 to %d", p->shared_dir,
                          CONFIG_MEMBERS_MAX);
    }
    return true;
}

/* It is no failure if `dir` has no vault. */
static bool load_vault(struct pod *p, const char *dir)
{
    struct pod_shared *s = &p->shared;
    struct vault all = {.version = 0};

    if (keystore_read(dir, &all, p->setup.why) != ERR_OK) {
        return false;
    }
    if (all.version == 0) {
        return true;
    }
    vault_copy_credentials(&s->vault, &all);
    vault_fini(&all);
    if (!ca_find(&s->vault, &s->ca) || !ca_get_cluster(&s->ca, s->name) ||
        !ca_get_pin(&s->ca, p->setup.invitation.pin)) {
        return setup_fail(&p->setup, "%s must have a vault with a CA", dir);
    }
    return true;
}

static bool load_token(struct pod *p)
{
    struct pod_shared *s = &p->shared;
    const bool is_own = !p->state.has_data || strcmp(p->state.name, s->name) == 0;
    char copy[POD_LINE_MAX] = "";

    if (!pod_volume_read(p, p->shared_dir, ADMIN_TOKEN, s->token, sizeof s->token)) {
        return false;
    }
    (void)pod_volume_read(p, p->given.data_dir, ADMIN_TOKEN, copy, sizeof copy);
    if (s->token[0] == '\0') {
        memcpy(s->token, copy, sizeof copy);
    } else if (p->state.is_known && is_own && strcmp(s->token, copy) != 0) {
        /* A full disk must not stop the pod, and the next call tries again. */
        (void)pod_volume_write(p, p->given.data_dir, ADMIN_TOKEN, s->token);
    }
    if (s->token[0] == '\0') {
        return setup_fail(&p->setup, "%s must have " ADMIN_TOKEN, p->shared_dir);
    }
    return true;
}

bool pod_secret_load(struct pod *p)
{
    vault_fini(&p->shared.vault);
    memset(&p->shared, 0, sizeof p->shared);
    if (!load_orders(p)) {
        return false;
    }
    if (!load_vault(p, p->shared_dir)) {
        return false;
    }
    if (!pod_secret_has_ca(p) && !load_vault(p, p->data_dir)) {
        return false;
    }
    if (!pod_secret_has_ca(p)) {
        return true;
    }
    return load_token(p);
}

bool pod_secret_has_ca(const struct pod *p)
{
    return p->shared.name[0] != '\0';
}

bool pod_secret_retires(const struct pod *p, const char *cluster)
{
    return cluster[0] != '\0' && strcmp(cluster, p->shared.retired) == 0;
}
