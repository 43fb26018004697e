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

static bool make_directories(struct setup *s, const char *path, mode_t mode)
{
    char part[PATH_MAX];

    for (size_t len = 1; len <= strlen(path); len++) {
        if (path[len] != '/' && path[len] != '\0') {
            continue;
        }
        (void)snprintf(part, sizeof part, "%.*s", (int)len, path);
        if (mkdir(part, mode) != 0 && errno != EEXIST) {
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

static bool choose_paths(struct setup *s)
{
    char dir[PATH_MAX], real[PATH_MAX];

    if (s->dir == NULL && geteuid() == 0) {
        (void)snprintf(s->config_path, sizeof s->config_path, "/etc/callsignd/callsignd.conf");
        (void)snprintf(s->data_dir, sizeof s->data_dir, "/var/lib/callsignd");
        s->is_service = getpwnam(SERVICE_USER) != NULL;
        /* The service has to read it, whatever the umask is. */
        return mkdir("/etc/callsignd", 0755) != 0 || chmod("/etc/callsignd", 0755) == 0 ||
               setup_fail(s, "/etc/callsignd: %s", strerror(errno));
    }
    if (s->dir != NULL
            ? !make_directories(s, s->dir, 0700)
            : !setup_user_directory(s, "XDG_STATE_HOME", ".local/state", "callsignd", dir)) {
        return false;
    }
    if (realpath(s->dir != NULL ? s->dir : dir, real) == NULL) {
        return setup_fail(s, "%s: %s", s->dir != NULL ? s->dir : dir, strerror(errno));
    }
    return ((size_t)snprintf(s->data_dir, sizeof s->data_dir, "%s/data", real) <
                sizeof s->data_dir &&
            snprintf(s->config_path, sizeof s->config_path, "%s/callsignd.conf", real) <
                PATH_MAX) ||
           setup_fail(s, "the path of the directory is too long");
}

static bool lock_directory(struct setup *s)
{
    const struct passwd *user;
    struct stat st;

    if (mkdir(s->data_dir, 0700) != 0 && errno != EEXIST) {
        return fail_file(s, "create", "");
    }
    s->data_fd = open(s->data_dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (s->data_fd < 0 || fstat(s->data_fd, &st) != 0) {
        return fail_file(s, "open", "");
    }
    if (flock(s->data_fd, LOCK_EX | LOCK_NB) != 0) {
        return setup_fail(s, "another init or join is using %s", s->data_dir);
    }
    user =
        s->is_service && st.st_uid == 0 && !has_file(s, "identity") ? getpwnam(SERVICE_USER) : NULL;
    return user == NULL ||
           (fchown(s->data_fd, user->pw_uid, user->pw_gid) == 0 && fchmod(s->data_fd, 0700) == 0) ||
           fail_file(s, "change the owner of", "");
}

/* --- What is there already ----------------------------------------------------------- */

/* Whether the directory has a CA. */
static bool read_ca(const struct setup *s, struct ca *ret_ca, char ret_cluster[CERTIFY_CLUSTER_MAX])
{
    char why[KEYSTORE_WHY_MAX];
    struct vault vault = {.version = 0};
    const bool has_ca = keystore_read(s->data_dir, &vault, why) == ERR_OK &&
                        ca_find(&vault, ret_ca) && ca_get_cluster(ret_ca, ret_cluster);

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

/* Whether the CA in the directory is the one that this command is about. */
static bool has_own_ca(struct setup *s)
{
    uint8_t pin[CA_PIN_BYTES];

    return read_ca(s, &s->welcome.ca, s->cluster) &&
           (!s->joins ||
            (ca_get_pin(&s->welcome.ca, pin) && memcmp(pin, s->invitation.pin, sizeof pin) == 0));
}

bool setup_open_directory(struct setup *s)
{
    bool is_same = false, has_run;

    if (!choose_paths(s) || !setup_read_config(s, &is_same) || !lock_directory(s)) {
        return false;
    }
    has_run = has_file(s, "identity") || has_file(s, "raft");
    if (!has_run && !has_file(s, KEYSTORE_VAULT)) {
        return true;
    }
    /* The configuration is written last. */
    s->is_prepared = is_same && has_own_ca(s) && (has_run || !has_file(s, SEED_FILE));
    if (s->is_prepared) {
        return setup_remove_seed(s);
    }
    /* A join must not take the place of a member for a directory that it will not write to. */
    return (!has_run && has_file(s, SEED_FILE) && (!s->joins || has_own_ca(s))) || refuse_data(s);
}

/* --- Writing ------------------------------------------------------------------------- */

bool setup_take_seed(struct setup *s)
{
    const int fd = openat(s->data_fd, SEED_FILE, O_RDONLY | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC);
    bool is_read;

    if (fd < 0 && errno == ENOENT) {
        CHECK(getrandom(s->seed, sizeof s->seed, 0) == sizeof s->seed);
        return file_replace(s->data_fd, SEED_FILE, s->seed, sizeof s->seed, 0600) ||
               fail_file(s, "write", SEED_FILE);
    }
    if (fd < 0) {
        return fail_file(s, "read", SEED_FILE);
    }
    if (s->joins) {
        s->membership = SETUP_PERHAPS_ADDED; /* by the earlier attempt */
    }
    is_read = file_read_up_to(fd, s->seed, sizeof s->seed) == (ssize_t)sizeof s->seed;
    (void)close(fd);
    return is_read ||
           setup_fail(s, "%s/" SEED_FILE " is damaged: empty the directory", s->data_dir);
}

bool setup_remove_seed(struct setup *s)
{
    return ((unlinkat(s->data_fd, SEED_FILE, 0) == 0 || errno == ENOENT) &&
            file_sync(s->data_fd)) ||
           fail_file(s, "remove", SEED_FILE);
}

/* A join has the present state of the CA, which replaces that of an earlier attempt. */
bool setup_write_keys(struct setup *s, const struct vault *vault)
{
    char cluster[CERTIFY_CLUSTER_MAX], why[KEYSTORE_WHY_MAX];
    const bool keeps = !s->joins && has_file(s, KEYSTORE_VAULT);

    if (keeps && !(read_ca(s, &s->welcome.ca, cluster) && strcmp(cluster, s->cluster) == 0)) {
        return refuse_data(s);
    }
    if ((!keeps && keystore_write(s->data_dir, vault, why) != ERR_OK) ||
        keystore_install(&s->config, &s->welcome.ca, time(NULL), why) != ERR_OK) {
        s->status = REPLICA_EXIT_BROKEN;
        return setup_fail(s, "%s", why);
    }
    return has_file(s, KEYSTORE_TOKENS) || file_replace(s->data_fd, KEYSTORE_TOKENS, "", 0, 0600) ||
           fail_file(s, "write", KEYSTORE_TOKENS);
}
