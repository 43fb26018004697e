/* Makes and reads the directory that all pods of a set share. */
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/random.h>
#include <sys/stat.h>
#include <time.h>

#include "base/check.h"
#include "base/hex.h"
#include "base/mem.h"
#include "daemon/keystore.h"
#include "daemon/replica.h"
#include "http/token_vault.h"
#include "setup/pod.h"
#include "setup/pod_internal.h"

enum { NAME_BYTES = 6 }; /* random bytes in the name of a cluster */

/* --- Making -------------------------------------------------------------------------- */

/* Adds a token that is named after its role, and writes it to ROLE.token. */
static bool make_role_token(struct pod *p, enum role role)
{
    struct token token = {.role = role, .created_s = (uint64_t)time(NULL)};
    char file[TOKEN_NAME_MAX + sizeof ".token"];
    uint8_t secret[TOKEN_SECRET_BYTES];
    const ssize_t got = getrandom(secret, sizeof secret, 0);
    struct buf text;
    bool is_done;

    CHECK(got == sizeof secret);
    (void)snprintf(token.name, sizeof token.name, "%s", token_role(&token));
    (void)snprintf(file, sizeof file, "%s.token", token.name);
    buf_init(&text, VAULT_VALUE_MAX);
    token_put_text(secret, &text);
    token_hash((const char *)text.data, text.len, token.digest);
    buf_put_char(&text, '\0');
    is_done = pod_volume_write(p, p->shared_dir, file, (const char *)text.data);
    setup_add_record(&p->shared.vault, token_vault_change(&token, &text));
    buf_fini(&text);
    return is_done;
}

static bool make_ca(struct pod *p)
{
    struct pod_shared *s = &p->shared;
    char digits[2 * NAME_BYTES + 1];
    uint8_t number[NAME_BYTES];
    const ssize_t got = getrandom(number, sizeof number, 0);
    struct buf value;

    CHECK(got == sizeof number);
    hex_format(number, sizeof number, digits);
    (void)snprintf(s->name, sizeof s->name, SETUP_CLUSTER_PREFIX "%s", digits);
    ca_init(&s->ca, s->name);
    buf_init(&value, VAULT_VALUE_MAX);
    setup_add_record(&s->vault, ca_change(&s->ca, &value));
    buf_fini(&value);
    return pod_volume_write(p, p->shared_dir, KEYSTORE_TRUSTED, s->ca.signer.certificate);
}

/* The vault is written last, so a directory that has it is complete. */
static bool make_credentials(struct pod *p)
{
    static const enum role roles[] = {ROLE_ADMIN, ROLE_WRITE, ROLE_METRICS, ROLE_BACKUP};

    if (mkdir(p->shared_dir, 0700) != 0 && errno != EEXIST) {
        return setup_fail(&p->setup, "cannot create %s: %s", p->shared_dir, strerror(errno));
    }
    if (keystore_read(p->shared_dir, &p->shared.vault, p->setup.why) != ERR_OK) {
        return false;
    }
    if (p->shared.vault.version != 0) {
        return true;
    }
    for (size_t i = 0; i < sizeof roles / sizeof roles[0]; i++) {
        if (!make_role_token(p, roles[i])) {
            return false;
        }
    }
    if (!make_ca(p)) {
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

bool pod_secret_load(struct pod *p)
{
    struct pod_shared *s = &p->shared;
    struct vault all = {.version = 0};

    vault_fini(&s->vault);
    memset(s, 0, sizeof *s);
    if (!load_orders(p)) {
        return false;
    }
    if (keystore_read(p->shared_dir, &all, p->setup.why) != ERR_OK) {
        return false;
    }
    vault_copy_credentials(&s->vault, &all);
    vault_fini(&all);
    if (!ca_find(&s->vault, &s->ca) || !ca_get_cluster(&s->ca, s->name) ||
        !ca_get_pin(&s->ca, p->setup.invitation.pin)) {
        return setup_fail(&p->setup, "%s must have a vault with a CA", p->shared_dir);
    }
    if (!pod_volume_read(p, p->shared_dir, "admin.token", s->token, sizeof s->token)) {
        return false;
    }
    if (s->token[0] == '\0') {
        return setup_fail(&p->setup, "%s must have admin.token", p->shared_dir);
    }
    return true;
}

bool pod_secret_retires(const struct pod *p, const char *cluster)
{
    return cluster[0] != '\0' && strcmp(cluster, p->shared.retired) == 0;
}
