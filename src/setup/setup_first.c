/*
 * The credentials of the first replica of a new cluster: new ones, or those of a backup. Both get a
 * new admin token, because the old ones may be lost with the hosts.
 */
#include <stdio.h>
#include <string.h>

#include "base/file.h"
#include "base/hex.h"
#include "daemon/keystore.h"
#include "http/token_vault.h"
#include "setup/setup_backup.h"
#include "setup/setup_internal.h"

enum { SUFFIX_BYTES = 2 }; /* random bytes that make the name of a token or profile unique */

/* Adds an admin token to the vault, and appends its secret to `text` as one line. */
static bool add_admin(struct setup *s, const char *name, struct vault *vault, struct buf *text)
{
    struct token admin = {.role = ROLE_ADMIN};

    (void)snprintf(admin.name, sizeof admin.name, "%s", name);
    if (!setup_add_token(s, &admin, vault, text)) {
        return false;
    }
    buf_put_char(text, '\n');
    return true;
}

static bool write_keys(struct setup *s, const struct vault *vault)
{
    if (!setup_check_settings(s)) {
        return false;
    }
    return setup_write_keys(s, vault);
}

/* --- New credentials ---------------------------------------------------------------- */

static bool begin_cluster(struct setup *s, struct vault *vault, struct buf *token)
{
    if (!add_admin(s, "admin", vault, token)) {
        return false;
    }
    setup_add_ca(s, vault);
    if (!write_keys(s, vault)) {
        return false;
    }
    return setup_write_profile(s, token);
}

/* --- Credentials from a backup ------------------------------------------------------ */

/* Whether this user has a profile with another token under the name of the cluster. */
static bool has_earlier_profile(struct setup *s, const struct buf *token)
{
    char dir[PATH_MAX], path[PATH_MAX + CERTIFY_CLUSTER_MAX + sizeof "/.token"];
    char why[KEYSTORE_WHY_MAX];
    struct file_content old;
    bool is_other;

    if (!setup_user_directory(s, "XDG_CONFIG_HOME", ".config", "callsign", dir)) {
        return false;
    }
    (void)snprintf(path, sizeof path, "%s/%s.token", dir, s->cluster);
    if (file_read(path, false, &old, why, sizeof why) != ERR_OK) {
        return false;
    }
    is_other = old.len != token->len || memcmp(old.bytes, token->data, old.len) != 0;
    file_free(&old);
    return is_other;
}

/* Writes a profile without replacing an existing one of the same cluster. If this restore is only a
 * test, the original cluster still runs. */
static bool write_further_profile(struct setup *s, const struct buf *token, const char *suffix)
{
    char cluster[CERTIFY_CLUSTER_MAX], option[sizeof " --profile " + CERTIFY_CLUSTER_MAX] = "";
    bool is_done;

    memcpy(cluster, s->cluster, sizeof cluster);
    if (has_earlier_profile(s, token)) {
        (void)snprintf(s->cluster, sizeof s->cluster, "%.50s-%s", cluster, suffix);
    }
    is_done = setup_write_profile(s, token);
    if (!s->is_default_profile) {
        (void)snprintf(option, sizeof option, " --profile %s", s->cluster);
    }
    (void)snprintf(s->advice, sizeof s->advice,
                   "Clients get 503 until the names are restored, from this backup or a later "
                   "one:\n    callsign%s snapshot restore FILE\n"
                   "Tokens that were revoked after the backup are valid again, and the lost disks "
                   "have\nthe key of the CA: check `callsign token list`, and rotate the CA.",
                   option);
    memcpy(s->cluster, cluster, sizeof cluster);
    return is_done;
}

/* If the backup was saved during a CA rotation, the rotation resumes at the same step. */
static bool continue_cluster(struct setup *s, struct vault *vault, struct buf *token)
{
    uint8_t number[SETUP_SEED_BYTES];
    char suffix[2 * SUFFIX_BYTES + 1], name[TOKEN_NAME_MAX + 1];

    if (!setup_backup_read(s, vault)) {
        return false;
    }
    setup_derive(s, "name", number);
    hex_format(number, SUFFIX_BYTES, suffix);
    (void)snprintf(name, sizeof name, "admin-%s", suffix);
    if (!add_admin(s, name, vault, token)) {
        return false;
    }
    setup_add_restore_due(vault);
    if (!write_keys(s, vault)) {
        return false;
    }
    return write_further_profile(s, token, suffix);
}

bool setup_first(struct setup *s)
{
    struct vault vault = {.version = 0};
    struct buf token;
    bool is_done;

    buf_init(&token, TOKEN_LINE_MAX);
    if (s->backup != NULL) {
        is_done = continue_cluster(s, &vault, &token);
    } else {
        is_done = begin_cluster(s, &vault, &token);
    }
    buf_fini(&token);
    vault_fini(&vault);
    return is_done;
}
