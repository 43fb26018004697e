#include "command/run/job_variables.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/file.h"
#include "client/c/text.h"
#include "command/options/options.h"

#define OWN   "CALLSIGN_"
#define LOCK  "CALLSIGN_LOCK_"
#define OUTER "CALLSIGN_OUTER_"

enum { NAME_BYTES_MAX = 64, ENDPOINTS_BYTES_MAX = 64 << 10, COPY_BYTES = 4096 };

static int members_fd = -1; /* what CALLSIGN_LOCK_MEMBERS leads to, in `callsign run` */

static const char *get_prefixed(const char *prefix, const char *name)
{
    char variable[NAME_BYTES_MAX];
    const char *value;

    (void)snprintf(variable, sizeof(variable), "%s%s", prefix, name);
    value = getenv(variable);
    return value != NULL ? value : "";
}

/* Without a value, unsets the variable, so that nothing of an outer `run` remains. */
static bool set_prefixed(const char *prefix, const char *name, const char *value)
{
    char variable[NAME_BYTES_MAX];

    (void)snprintf(variable, sizeof(variable), "%s%s", prefix, name);
    if (value == NULL || value[0] == '\0') {
        return unsetenv(variable) == 0;
    }
    return setenv(variable, value, 1) == 0;
}

/* --- In callsign run ------------------------------------------------------------------- */

static bool export_setting(const char *name, const char *value)
{
    if (!set_prefixed(OUTER, name, get_prefixed(OWN, name))) {
        return false;
    }
    return set_prefixed(LOCK, name, value);
}

/* Whether the job would not find the same content under this path. */
static bool needs_copy(const char *path)
{
    static const char *const descriptors[] = {"/dev/stdin", "/dev/fd/", "/proc/self/fd/"};
    struct stat status;

    if (stat(path, &status) != 0) {
        return false;
    }
    for (size_t i = 0; i < sizeof(descriptors) / sizeof(descriptors[0]); i++) {
        if (strncmp(path, descriptors[i], strlen(descriptors[i])) == 0) {
            return true;
        }
    }
    return S_ISFIFO(status.st_mode);
}

static bool copy_content(const char *path, int to)
{
    FILE *from = fopen(path, "re");
    char bytes[COPY_BYTES];
    bool done = true;

    if (from == NULL) {
        return false;
    }
    for (size_t size = 0; done && feof(from) == 0 && size < FILE_BYTES_MAX; size += COPY_BYTES) {
        const size_t n = fread(bytes, 1, sizeof(bytes), from);

        done = ferror(from) == 0;
        if (done) {
            done = file_write_all(to, bytes, n);
        }
    }
    (void)fclose(from);
    return done;
}

/* Creates a file in memory, and returns its descriptor or -1. Processes of this user can open
 * `ret_path` until this one exits. */
static int create_in_memory(const char *name, char ret_path[PATH_MAX])
{
    char self[NAME_BYTES_MAX] = "";
    int fd;

    /* Unlike getpid(), this is also right if /proc belongs to an outer PID namespace. */
    if (readlink("/proc/self", self, sizeof(self) - 1) < 0) {
        return -1;
    }
    fd = memfd_create(name, MFD_CLOEXEC);
    if (fd >= 0) {
        (void)snprintf(ret_path, PATH_MAX, "/proc/%s/fd/%d", self, fd);
    }
    return fd;
}

/* Copies a file into memory, so that a secret reaches neither a disk nor the environment. */
static bool copy_to_memory(const char *path, char ret_path[PATH_MAX])
{
    const int fd = create_in_memory("credentials", ret_path);

    if (fd < 0) {
        return false;
    }
    if (!copy_content(path, fd)) {
        (void)close(fd);
        return false;
    }
    return true;
}

/* Sets an absolute path. Links are not resolved, because a rotation may replace them. */
static bool set_path(const char *prefix, const char *name, const char *path)
{
    char directory[PATH_MAX];
    char absolute[2 * PATH_MAX];

    if (path == NULL || path[0] == '/') {
        return set_prefixed(prefix, name, path);
    }
    if (getcwd(directory, sizeof(directory)) == NULL) {
        return false;
    }
    (void)snprintf(absolute, sizeof(absolute), "%s/%s", directory, path);
    return set_prefixed(prefix, name, absolute);
}

static bool export_path(const char *name, const char *path)
{
    if (!set_prefixed(OUTER, name, get_prefixed(OWN, name))) {
        return false;
    }
    return set_path(LOCK, name, path);
}

static bool export_files(struct options *o)
{
    const struct {
        const char *name;
        const char **path;
    } files[] = {{"TOKEN_FILE", &o->token_file},
                 {"CA", &o->ca_file},
                 {"CERT", &o->cert_file},
                 {"KEY", &o->key_file}};
    static char copies[sizeof(files) / sizeof(files[0])][PATH_MAX];

    for (size_t i = 0; i < sizeof(files) / sizeof(files[0]); i++) {
        const char **path = files[i].path;

        if (*path != NULL && needs_copy(*path)) {
            if (!copy_to_memory(*path, copies[i])) {
                return false;
            }
            *path = copies[i];
        }
        if (!export_path(files[i].name, *path)) {
            return false;
        }
    }
    return true;
}

static bool export_endpoints(const struct options *o)
{
    struct text_buf list;
    bool done = false;

    text_init(&list, ENDPOINTS_BYTES_MAX);
    for (size_t i = 0; i < o->endpoints_count; i++) {
        if (i > 0) {
            text_put_string(&list, ",");
        }
        text_put_string(&list, o->endpoints[i]);
    }
    if (list.failed) {
        errno = E2BIG;
    } else {
        done = export_setting("ENDPOINTS", text_string(&list));
    }
    text_fini(&list);
    return done;
}

bool job_variables_export(struct options *o, const char *config_path)
{
    const char *const settings[][2] = {{"PROFILE", NULL},
                                       {"INSECURE_TOKEN", o->insecure_token ? "yes" : NULL},
                                       {"TIMEOUT", o->profile_timeout},
                                       {"COLOR", o->profile_color}};

    for (size_t i = 0; i < sizeof(settings) / sizeof(settings[0]); i++) {
        if (!export_setting(settings[i][0], settings[i][1])) {
            return false;
        }
    }
    if (o->fixed_endpoints && !set_prefixed(OWN, "FIXED_ENDPOINTS", "1")) {
        return false;
    }
    if (!set_path(OUTER, "CONFIG", config_path)) {
        return false;
    }
    if (!export_endpoints(o)) {
        return false;
    }
    return export_files(o);
}

void job_variables_export_members(void)
{
    char path[PATH_MAX] = "";

    members_fd = create_in_memory("members", path);
    (void)set_prefixed(LOCK, "MEMBERS", path);
}

void job_variables_share_members(const char *text)
{
    int fd;

    if (members_fd < 0) {
        return;
    }
    fd = memfd_create("members", MFD_CLOEXEC);
    if (fd < 0) {
        return;
    }
    if (file_write_all(fd, text, strlen(text))) {
        (void)dup3(fd, members_fd, O_CLOEXEC);
    }
    (void)close(fd);
}

/* --- In the job ------------------------------------------------------------------------ */

static bool is_changed(const char *name)
{
    return strcmp(get_prefixed(OWN, name), get_prefixed(OUTER, name)) != 0;
}

const char *job_variables_of_lock(const char *name)
{
    return get_prefixed(LOCK, name);
}

/* In another PID namespace, or after `run` has exited, the path may lead to any file. */
void job_variables_read_members(char *ret_text, size_t size)
{
    const int flags = O_RDONLY | O_CLOEXEC | O_NONBLOCK | O_NOCTTY;
    const int fd = open(job_variables_of_lock("MEMBERS"), flags);
    struct stat status;
    ssize_t len = 0;

    ret_text[0] = '\0';
    if (fd < 0) {
        return;
    }
    if (fstat(fd, &status) == 0 && S_ISREG(status.st_mode) && status.st_uid == geteuid()) {
        len = read(fd, ret_text, size - 1);
    }
    if (len > 0) {
        ret_text[len] = '\0';
    }
    (void)close(fd);
}

bool job_variables_apply(void)
{
    const bool is_job = job_variables_of_lock("ENDPOINTS")[0] != '\0';

    return is_job && !is_changed("ENDPOINTS") && !is_changed("PROFILE");
}

bool job_variables_is_other_config(const char *path)
{
    const char *of_run = get_prefixed(OUTER, "CONFIG");
    struct stat own, outer;

    if (of_run[0] == '\0' || strcmp(of_run, path) == 0 || lstat(path, &own) != 0) {
        return false;
    }
    if (stat(path, &own) != 0 || stat(of_run, &outer) != 0) {
        return true;
    }
    return own.st_dev != outer.st_dev || own.st_ino != outer.st_ino;
}

const char *job_variables_get(const char *name)
{
    if (is_changed(name)) {
        return get_prefixed(OWN, name);
    }
    return job_variables_of_lock(name);
}

bool job_variables_share_endpoint(const struct options *o)
{
    const char *at = job_variables_of_lock("ENDPOINTS");

    while (*at != '\0') {
        const size_t len = strcspn(at, ",");

        for (size_t i = 0; i < o->endpoints_count; i++) {
            if (strlen(o->endpoints[i]) == len && strncmp(o->endpoints[i], at, len) == 0) {
                return true;
            }
        }
        at += len;
        at += strspn(at, ",");
    }
    return false;
}
