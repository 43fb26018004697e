/*
 * The volume of a pod:
 *
 *     bootstrap   the permission to bootstrap
 *     admin.token a copy of the shared one
 *     data/       the data directory. Its files pod-* have the fields of struct pod_state
 *     data.new/   the next one, while it is being made
 *     aside-N/    earlier ones
 */
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <sys/param.h>
#include <sys/random.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/file.h"
#include "base/hex.h"
#include "base/log.h"
#include "daemon/keystore.h"
#include "daemon/replica.h"
#include "raft_fsm/snapshots/restore_floor.h"
#include "setup/pod_internal.h"

#define DATA    "data"
#define DRAFT   "data.new"
#define ORIGIN  "pod-origin"
#define CLUSTER "pod-cluster"
#define JOIN    "pod-join"

/* --- Files --------------------------------------------------------------------------- */

static bool fail_on_volume(struct pod *p, const char *verb, const char *name)
{
    return setup_fail(&p->setup, "cannot %s %s/%s: %s", verb, p->given.data_dir, name,
                      strerror(errno));
}

static bool is_absent(int dir_fd, const char *name)
{
    struct stat st;

    return fstatat(dir_fd, name, &st, 0) != 0 && errno == ENOENT;
}

bool pod_volume_read(struct pod *p, const char *dir, const char *name, char *ret_line, size_t size)
{
    char path[PATH_MAX + NAME_MAX];
    struct file_content f;

    (void)snprintf(path, sizeof path, "%s/%s", dir, name);
    if (is_absent(AT_FDCWD, path)) {
        ret_line[0] = '\0';
        return true;
    }
    if (file_read(path, false, &f, p->setup.why, sizeof p->setup.why) != ERR_OK) {
        return false;
    }
    (void)snprintf(ret_line, size, "%.*s", (int)strcspn(f.bytes, "\r\n"), f.bytes);
    file_free(&f);
    return true;
}

bool pod_volume_write(struct pod *p, const char *dir, const char *name, const char *line)
{
    const int fd = open(dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    struct buf text;
    bool is_done;

    if (fd < 0) {
        return setup_fail(&p->setup, "cannot open %s: %s", dir, strerror(errno));
    }
    buf_init(&text, FILE_BYTES_MAX);
    buf_printf(&text, "%s\n", line);
    is_done = file_replace(fd, name, text.data, text.len, 0600);
    if (!is_done) {
        (void)setup_fail(&p->setup, "cannot write %s/%s: %s", dir, name, strerror(errno));
    }
    buf_fini(&text);
    (void)close(fd);
    return is_done;
}

static bool remove_durably(int dir_fd, const char *name)
{
    if (unlinkat(dir_fd, name, 0) != 0) {
        return false;
    }
    return file_sync(dir_fd);
}

bool pod_volume_lock(struct pod *p)
{
    int lock_fd;

    (void)snprintf(p->data_dir, sizeof p->data_dir, "%s/" DATA, p->given.data_dir);
    p->volume_fd = open(p->given.data_dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (p->volume_fd < 0) {
        return fail_on_volume(p, "open", "");
    }
    if (!is_absent(p->volume_fd, "raft")) {
        return setup_fail(&p->setup, "%s must be a volume, but is the data directory of a replica",
                          p->given.data_dir);
    }
    /* The lock lasts until the process exits. Unlike that of flock(), no child inherits it. */
    lock_fd = openat(p->volume_fd, "LOCK", O_RDWR | O_CREAT | O_CLOEXEC, 0600);
    if (lock_fd < 0) {
        return fail_on_volume(p, "open", "LOCK");
    }
    if (lockf(lock_fd, F_TLOCK, 0) != 0) {
        return fail_on_volume(p, "lock", "LOCK");
    }
    return true;
}

bool pod_volume_has_permission(const struct pod *p)
{
    return p->id == 1 && !is_absent(p->volume_fd, POD_PERMISSION);
}

void pod_volume_refuse_permission(const struct pod *p, const char *why)
{
    if (remove_durably(p->volume_fd, POD_PERMISSION)) {
        log_event(LOG_WARN, "pod_permission_refused", "why=%s", LOG_Q(why));
    }
}

/* --- Reading the state --------------------------------------------------------------- */

static bool load_ca(struct pod *p)
{
    struct vault vault = {.version = 0};
    struct ca ca;
    bool is_found;

    if (keystore_read(p->data_dir, &vault, p->setup.why) != ERR_OK) {
        return false;
    }
    is_found = ca_find(&vault, &ca);
    if (is_found) {
        p->state.ca_step = ca.step;
        is_found = ca_get_cluster(&ca, p->state.name);
    }
    ca_fini(&ca);
    vault_fini(&vault);
    if (!is_found) {
        return setup_fail(&p->setup, "%s has no CA: copy the file vault from another pod",
                          p->data_dir);
    }
    return true;
}

static bool load_id(struct pod *p, const char *name, char ret_text[POD_ID_MAX], uint8_t *ret_id)
{
    if (!pod_volume_read(p, p->data_dir, name, ret_text, POD_ID_MAX)) {
        return false;
    }
    if (!hex_parse(ret_text, DATADIR_CLUSTER_ID_BYTES, ret_id)) {
        return setup_fail(&p->setup,
                          "%s/%s has no cluster id: the directory is damaged, or was not made by "
                          "callsignd pod",
                          p->data_dir, name);
    }
    return true;
}

bool pod_volume_load(struct pod *p)
{
    struct datadir_identity identity = {.replica_id = p->id};
    uint8_t cluster[DATADIR_CLUSTER_ID_BYTES];
    struct pod_state *s = &p->state;

    memset(s, 0, sizeof *s);
    if (is_absent(p->volume_fd, DATA)) {
        s->is_known = true;
        return true;
    }
    if (!load_id(p, ORIGIN, s->origin, identity.cluster_id)) {
        return false;
    }
    if (!load_id(p, CLUSTER, s->cluster, cluster)) {
        return false;
    }
    if (!pod_volume_read(p, p->data_dir, JOIN, s->join, sizeof s->join)) {
        return false;
    }
    if (!pod_volume_read(p, p->data_dir, POD_INSTANCE, s->instance, sizeof s->instance)) {
        return false;
    }
    s->is_dismissed = !is_absent(p->volume_fd, DATA "/" POD_DISMISSED);
    s->has_data = s->join[0] == '\0' || !datadir_awaits_cluster(p->data_dir, &identity);
    s->is_known = load_ca(p);
    return s->is_known;
}

/* --- Making a data directory --------------------------------------------------------- */

/* Makes a cluster id above `previous`, which may be "": the time, and then random digits. */
static void make_later_id(const char *previous, char ret_id[POD_ID_MAX])
{
    const uint64_t now_ms = clock_wall_ms();
    uint64_t previous_ms = 0, number;
    const ssize_t got = getrandom(&number, sizeof number, 0);

    CHECK(got == sizeof number);
    (void)hex_parse_u64(previous, strnlen(previous, HEX_U64_DIGITS), &previous_ms);
    hex_format_u64(MAX(now_ms, previous_ms + 1), ret_id);
    hex_format_u64(number, ret_id + HEX_U64_DIGITS);
}

static bool set_aside(struct pod *p, const char *name)
{
    char aside[sizeof "aside-" + DECIMAL_MAX];
    unsigned number = 0;

    if (is_absent(p->volume_fd, name)) {
        return true;
    }
    do {
        number++;
        (void)snprintf(aside, sizeof aside, "aside-%u", number);
    } while (faccessat(p->volume_fd, aside, F_OK, 0) == 0);
    if (renameat(p->volume_fd, name, p->volume_fd, aside) != 0) {
        return fail_on_volume(p, "rename", name);
    }
    log_event(LOG_WARN, "pod_set_aside", "directory=%s action=%s", aside,
              LOG_Q("delete it from the volume when you no longer need its data"));
    return true;
}

/* Writes data.new/ without a log, and gives its path. */
static bool write_draft(struct pod *p, const struct pod_state *s, char ret_dir[PATH_MAX])
{
    const char *const files[][2] = {
        {ORIGIN, s->origin},         {CLUSTER, s->origin},  {JOIN, s->join},
        {POD_INSTANCE, p->instance}, {KEYSTORE_TOKENS, ""},
    };

    (void)snprintf(ret_dir, PATH_MAX, "%s/" DRAFT, p->given.data_dir);
    /* An interrupted bootstrap has left a directory that belongs to another cluster id. */
    if (!is_absent(p->volume_fd, DRAFT "/identity") && !set_aside(p, DRAFT)) {
        return false;
    }
    if (mkdirat(p->volume_fd, DRAFT, 0700) != 0 && errno != EEXIST) {
        return fail_on_volume(p, "create", DRAFT);
    }
    for (size_t i = 0; i < sizeof files / sizeof files[0]; i++) {
        if (!pod_volume_write(p, ret_dir, files[i][0], files[i][1])) {
            return false;
        }
    }
    return keystore_write(ret_dir, &p->shared.vault, p->setup.why) == ERR_OK;
}

static bool commit_draft(struct pod *p)
{
    if (!set_aside(p, DATA)) {
        return false;
    }
    if (renameat(p->volume_fd, DRAFT, p->volume_fd, DATA) != 0) {
        return fail_on_volume(p, "rename", DRAFT);
    }
    if (!file_sync(p->volume_fd)) {
        return fail_on_volume(p, "sync", "");
    }
    return pod_volume_load(p);
}

/* Makes the replica in `dir` the only member of the cluster. Exits if the storage fails, so that
 * the supervisor limits the rate of attempts. */
static bool make_only_member(struct pod *p, const struct pod_state *s, const char *dir,
                             const struct replica_recovery *how)
{
    struct config config;
    int rc;

    if (!pod_options_configure(p, s, dir, &config)) {
        return false;
    }
    rc = replica_recover_as(&config, how);
    config_fini(&config);
    if (rc != REPLICA_EXIT_OK) {
        _exit(rc);
    }
    return true;
}

/* A request stands while the shared file with the name of its purpose has its id. */
static bool check_request(struct pod *p, const char *purpose, const char *id)
{
    char ordered[POD_LINE_MAX];

    if (!pod_volume_read(p, p->shared_dir, purpose, ordered, sizeof ordered)) {
        return false;
    }
    if (strcmp(ordered, id) != 0) {
        return setup_fail(&p->setup, "the permission is for the request %s, which is not in %s/%s",
                          id, p->shared_dir, purpose);
    }
    return true;
}

/* The permission is PURPOSE [REVISION [REQUEST]]. An earlier cluster has used the revision. */
static bool read_permission(struct pod *p, char ret_purpose[POD_LINE_MAX], uint64_t *ret_revision)
{
    uint64_t revision = UINT64_MAX;
    char *rest = ret_purpose;
    const char *digits;

    if (!pod_volume_read(p, p->given.data_dir, POD_PERMISSION, ret_purpose, POD_LINE_MAX)) {
        return false;
    }
    (void)strsep(&rest, " ");
    digits = strsep(&rest, " ");
    if (digits == NULL) {
        return true;
    }
    if (rest != NULL && !check_request(p, ret_purpose, rest)) {
        return false;
    }
    (void)decimal_parse(digits, strlen(digits), &revision);
    if (revision > RESTORE_FLOOR_ABOVE_MAX) {
        return setup_fail(&p->setup, "the revision in the permission must be 0 to %" PRIu64,
                          RESTORE_FLOOR_ABOVE_MAX);
    }
    *ret_revision = revision;
    return true;
}

bool pod_volume_bootstrap(struct pod *p)
{
    char purpose[POD_LINE_MAX], dir[PATH_MAX];
    struct pod_state next = {.has_data = false};
    struct replica_recovery how = {.cluster_id = next.origin, .bootstraps = true};

    if (!read_permission(p, purpose, &how.used_revision)) {
        return false;
    }
    if (strcmp(purpose, "restore") == 0) {
        setup_add_restore_due(&p->shared.vault);
    } else if (strcmp(purpose, "new") != 0) {
        return setup_fail(&p->setup, "the permission to bootstrap must say new or restore");
    }
    if (!pod_secret_has_ca(p) && !pod_secret_create(p)) {
        return false;
    }
    memcpy(next.name, p->shared.name, sizeof next.name);
    make_later_id(p->state.cluster, next.origin);
    if (!write_draft(p, &next, dir)) {
        return false;
    }
    if (!make_only_member(p, &next, dir, &how)) {
        return false;
    }
    if (!commit_draft(p)) {
        return false;
    }
    /* After a crash at this point, the next start finds data, and removes the permission. */
    if (!remove_durably(p->volume_fd, POD_PERMISSION) && errno != ENOENT) {
        return fail_on_volume(p, "remove", POD_PERMISSION);
    }
    log_event(LOG_INFO, "pod_bootstrapped", "cluster_id=%s purpose=%s", next.origin, purpose);
    return true;
}

bool pod_volume_join(struct pod *p, const struct pod_view *view)
{
    struct pod_state next = {.has_data = false};
    const char *comma = "";
    char dir[PATH_MAX];

    memcpy(next.origin, view->cluster, sizeof next.origin);
    for (uint64_t id = 1; id <= CONFIG_MEMBERS_MAX; id++) {
        const bool is_contact = id == view->id || pod_survey_lists(view, id);
        const size_t len = strlen(next.join);
        char peer[ADDRESS_TEXT_MAX];

        if (is_contact && id != p->id) {
            pod_options_address(p, id, p->given.peer, peer);
            (void)snprintf(next.join + len, sizeof next.join - len, "%s%" PRIu64 "=%s", comma, id,
                           peer);
            comma = ",";
        }
    }
    if (!write_draft(p, &next, dir)) {
        return false;
    }
    return commit_draft(p);
}

/* The new id is noted last, so an interrupted recovery is repeated. */
bool pod_volume_recover(struct pod *p)
{
    char cluster[POD_ID_MAX];
    const struct replica_recovery how = {.cluster_id = cluster};

    CHECK(p->state.has_data);
    make_later_id(p->state.cluster, cluster);
    if (!make_only_member(p, &p->state, p->data_dir, &how)) {
        return false;
    }
    if (p->state.is_dismissed && unlinkat(p->volume_fd, DATA "/" POD_DISMISSED, 0) != 0) {
        return fail_on_volume(p, "remove", DATA "/" POD_DISMISSED);
    }
    if (!pod_volume_write(p, p->data_dir, CLUSTER, cluster)) {
        return false;
    }
    log_event(LOG_WARN, "pod_recovered", "cluster_id=%s", cluster);
    return pod_volume_load(p);
}
