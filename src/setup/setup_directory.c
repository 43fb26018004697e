/* The data directory of a replica that is being prepared. */
#include <errno.h>
#include <fcntl.h>
#include <pwd.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/random.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#include "base/check.h"
#include "base/file.h"
#include "daemon/keystore.h"
#include "daemon/replica.h"
#include "setup/setup_internal.h"

#define SEED_FILE    "seed"
#define SERVICE_USER "callsignd"

static bool fail_file(struct setup *s, const char *what, const char *name)
{
    s->status = REPLICA_EXIT_BROKEN;
    return setup_fail(s, "cannot %s %s/%s: %s", what, s->data_dir, name, strerror(errno));
}

static bool has_file(const struct setup *s, const char *name)
{
    struct stat st;

    return fstatat(s->data_fd, name, &st, AT_SYMLINK_NOFOLLOW) == 0 || errno != ENOENT;
}

/* --- Paths ------------------------------------------------------------------------- */

bool setup_sync_new_directory(struct setup *s, const char *path)
{
    char trimmed[PATH_MAX];
    size_t len = strlen(path);

    while (len > 1 && path[len - 1] == '/') {
        len--;
    }
    (void)snprintf(trimmed, sizeof trimmed, "%.*s", (int)len, path);
    if (!file_sync_parent(trimmed) && errno != EACCES) {
        return setup_fail(s, "cannot sync the parent of %s: %s", path, strerror(errno));
    }
    return true;
}

static bool make_directories(struct setup *s, const char *path, mode_t mode)
{
    char part[PATH_MAX];

    for (size_t len = 1; len <= strlen(path); len++) {
        if (path[len] != '/' && path[len] != '\0') {
            continue;
        }
        (void)snprintf(part, sizeof part, "%.*s", (int)len, path);
        if (mkdir(part, mode) == 0) {
            if (!setup_sync_new_directory(s, part)) {
                return false;
            }
        } else if (errno != EEXIST) {
            return setup_fail(s, "cannot create %s: %s", part, strerror(errno));
        }
    }
    return true;
}

bool setup_user_directory(struct setup *s, const char *variable, const char *fallback,
                          const char *name, char ret_path[PATH_MAX])
{
    const char *base = getenv(variable), *home = getenv("HOME");

    if (base != NULL && base[0] != '\0') {
        (void)snprintf(ret_path, PATH_MAX, "%s/%s", base, name);
    } else if (home != NULL && home[0] != '\0') {
        (void)snprintf(ret_path, PATH_MAX, "%s/%s/%s", home, fallback, name);
    } else {
        return setup_fail(s, "neither HOME nor %s is set", variable);
    }
    return make_directories(s, ret_path, 0700);
}

static bool choose_system_paths(struct setup *s)
{
    bool is_new;

    (void)snprintf(s->config_path, sizeof s->config_path, "/etc/callsignd/callsignd.conf");
    (void)snprintf(s->data_dir, sizeof s->data_dir, "/var/lib/callsignd");
    s->is_service = getpwnam(SERVICE_USER) != NULL;
    is_new = mkdir("/etc/callsignd", 0755) == 0;
    if (is_new && !setup_sync_new_directory(s, "/etc/callsignd")) {
        return false;
    }
    /* The service must be able to read the directory, regardless of the umask. */
    if (is_new && chmod("/etc/callsignd", 0755) != 0) {
        return setup_fail(s, "/etc/callsignd: %s", strerror(errno));
    }
    return true;
}

static bool choose_paths_in(struct setup *s, const char *dir)
{
    char real[PATH_MAX];
    int data_len, config_len;

    if (realpath(dir, real) == NULL) {
        return setup_fail(s, "%s: %s", dir, strerror(errno));
    }
    data_len = snprintf(s->data_dir, sizeof s->data_dir, "%s/data", real);
    config_len = snprintf(s->config_path, sizeof s->config_path, "%s/callsignd.conf", real);
    if ((size_t)data_len >= sizeof s->data_dir || config_len >= PATH_MAX) {
        return setup_fail(s, "the path of the directory is too long");
    }
    return true;
}

static bool choose_paths(struct setup *s)
{
    char dir[PATH_MAX];

    if (s->dir != NULL) {
        if (!make_directories(s, s->dir, 0700)) {
            return false;
        }
        return choose_paths_in(s, s->dir);
    }
    if (geteuid() == 0) {
        return choose_system_paths(s);
    }
    if (!setup_user_directory(s, "XDG_STATE_HOME", ".local/state", "callsignd", dir)) {
        return false;
    }
    return choose_paths_in(s, dir);
}

static bool give_to_service_user(struct setup *s)
{
    const struct passwd *user = getpwnam(SERVICE_USER);

    if (user == NULL) {
        return true;
    }
    if (fchown(s->data_fd, user->pw_uid, user->pw_gid) != 0) {
        return fail_file(s, "change the owner of", "");
    }
    if (fchmod(s->data_fd, 0700) != 0) {
        return fail_file(s, "change the owner of", "");
    }
    return true;
}

static bool lock_directory(struct setup *s)
{
    struct stat st;

    s->has_made_directory = mkdir(s->data_dir, 0700) == 0;
    if (!s->has_made_directory && errno != EEXIST) {
        return fail_file(s, "create", "");
    }
    s->data_fd = open(s->data_dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (s->data_fd < 0 || fstat(s->data_fd, &st) != 0) {
        return fail_file(s, "open", "");
    }
    if (flock(s->data_fd, LOCK_EX | LOCK_NB) != 0) {
        s->has_made_directory = false; /* the other command needs it */
        return setup_fail(s, "another init or join is using %s", s->data_dir);
    }
    if (s->has_made_directory && !setup_sync_new_directory(s, s->data_dir)) {
        return false;
    }
    if (s->is_service && st.st_uid == 0 && !has_file(s, "identity")) {
        return give_to_service_user(s);
    }
    return true;
}

/* --- What is there already ----------------------------------------------------------- */

/* Reads the CA and its cluster name from the data directory. Returns false if there is none. */
static bool read_ca(const struct setup *s, struct ca *ret_ca, char ret_cluster[CERTIFY_CLUSTER_MAX])
{
    char why[KEYSTORE_WHY_MAX];
    struct vault vault = {.version = 0};
    bool has_ca = false;

    if (keystore_read(s->data_dir, &vault, why) == ERR_OK) {
        has_ca = ca_find(&vault, ret_ca);
    }
    if (has_ca) {
        has_ca = ca_get_cluster(ret_ca, ret_cluster);
    }
    vault_fini(&vault);
    return has_ca;
}

static bool refuse_data(struct setup *s)
{
    return setup_fail(
        s,
        "%s has the data or keys of another replica, and nothing was changed: if they are "
        "no longer needed, stop that replica and empty the directory",
        s->data_dir);
}

static bool has_invited_ca(const struct setup *s)
{
    uint8_t pin[CA_PIN_BYTES];

    if (!ca_get_pin(&s->welcome.ca, pin)) {
        return false;
    }
    return memcmp(pin, s->invitation.pin, sizeof pin) == 0;
}

/* Accepts a directory that is not empty if it is prepared, or from an interrupted attempt. */
static bool check_content(struct setup *s)
{
    const bool has_ca = read_ca(s, &s->welcome.ca, s->cluster);
    const bool is_interrupted = !s->has_run && has_file(s, SEED_FILE);

    if (!has_ca) {
        return refuse_data(s);
    }
    if (is_interrupted) {
        /* Refuse the keys of another cluster now, before the join adds a member. */
        if (s->joins && !has_invited_ca(s)) {
            return refuse_data(s);
        }
        return true;
    }
    if (!s->existing.managed || strcmp(s->existing.cluster_name, s->cluster) != 0) {
        return setup_fail(s,
                          "%s has a replica of the cluster %s, which %s does not describe, and "
                          "nothing was changed: restore the lines that init or join wrote there, "
                          "or mount the right disk",
                          s->data_dir, s->cluster, s->config_path);
    }
    s->is_prepared = true;
    return setup_remove_seed(s);
}

bool setup_open_directory(struct setup *s)
{
    if (!choose_paths(s)) {
        return false;
    }
    if (!setup_read_config(s)) {
        return false;
    }
    /* A member may have initial-cluster. Other replicas are refused before anything is touched. */
    if (!s->existing.managed && !setup_check_existing(s)) {
        return false;
    }
    if (!lock_directory(s)) {
        return false;
    }
    s->has_run = has_file(s, "identity") || has_file(s, "raft");
    s->has_vault = has_file(s, KEYSTORE_VAULT);
    if (!s->has_run && !s->has_vault) {
        return true;
    }
    return check_content(s);
}

/* --- Writing ------------------------------------------------------------------------- */

bool setup_take_seed(struct setup *s)
{
    const int fd = openat(s->data_fd, SEED_FILE, O_RDONLY | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC);
    bool is_read;

    if (fd < 0 && errno == ENOENT) {
        const ssize_t got = getrandom(s->seed, sizeof s->seed, 0);

        CHECK(got == (ssize_t)sizeof s->seed);
        if (!file_replace(s->data_fd, SEED_FILE, s->seed, sizeof s->seed, 0600)) {
            return fail_file(s, "write", SEED_FILE);
        }
        return true;
    }
    if (fd < 0) {
        return fail_file(s, "read", SEED_FILE);
    }
    if (s->joins) {
        s->membership = SETUP_PERHAPS_ADDED; /* an earlier attempt may have added this host */
    }
    is_read = file_read_up_to(fd, s->seed, sizeof s->seed) == (ssize_t)sizeof s->seed;
    (void)close(fd);
    if (!is_read) {
        return setup_fail(s, "%s/" SEED_FILE " is damaged: empty the directory", s->data_dir);
    }
    return true;
}

bool setup_remove_seed(struct setup *s)
{
    if (unlinkat(s->data_fd, SEED_FILE, 0) != 0 && errno != ENOENT) {
        return fail_file(s, "remove", SEED_FILE);
    }
    if (!file_sync(s->data_fd)) {
        return fail_file(s, "remove", SEED_FILE);
    }
    return true;
}

/* `init` keeps the vault of an earlier attempt. `join` replaces it, because it has just
 * received the current CA. */
bool setup_write_keys(struct setup *s, const struct vault *vault)
{
    char cluster[CERTIFY_CLUSTER_MAX], why[KEYSTORE_WHY_MAX];
    const bool keeps_vault = !s->joins && has_file(s, KEYSTORE_VAULT);
    enum err err = ERR_OK;

    if (!keeps_vault) {
        err = keystore_write(s->data_dir, vault, why);
    } else if (!read_ca(s, &s->welcome.ca, cluster) || strcmp(cluster, s->cluster) != 0) {
        return refuse_data(s);
    }
    if (err == ERR_OK) {
        err = keystore_install(&s->config, &s->welcome.ca, time(NULL), why);
    }
    if (err != ERR_OK) {
        s->status = REPLICA_EXIT_BROKEN;
        return setup_fail(s, "%s", why);
    }
    if (has_file(s, KEYSTORE_TOKENS)) {
        return true;
    }
    if (!file_replace(s->data_fd, KEYSTORE_TOKENS, "", 0, 0600)) {
        return fail_file(s, "write", KEYSTORE_TOKENS);
    }
    return true;
}
