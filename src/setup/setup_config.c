/* The configuration of a replica that is being prepared, and the profile of its first client. */
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include "base/file.h"
#include "base/mem.h"
#include "daemon/config_file.h"
#include "daemon/config_value.h"
#include "daemon/keystore.h"
#include "daemon/replica.h"
#include "setup/setup_internal.h"

enum { SETTINGS_N = 12, FLAG_BYTES_MAX = 16 << 10, FILE_NAME_MAX = CERTIFY_CLUSTER_MAX + 8 };

/* The free disk space needed to write the configuration or the keys, with a margin. */
enum { FREE_BYTES_MIN = 256 << 10 };

/* The settings to write to the configuration file. A value of "" removes the setting's line, and
 * NULL leaves it unchanged. */
struct setup_settings {
    struct {
        const char *name, *value;
    } at[SETTINGS_N];
    char id[DECIMAL_MAX], lifetime[DECIMAL_MAX];
};

static const char *advertised(const char *address, const char *listen)
{
    return strcmp(address, listen) == 0 ? "" : address;
}

static void list_settings(const struct setup *s, struct setup_settings *ret)
{
    const struct setup_welcome *w = &s->welcome;
    const char *lifetime = s->lifetime;

    if (lifetime == NULL && w->lifetime_s != 0) {
        lifetime = ret->lifetime;
    }
    *ret = (struct setup_settings){
        .at =
            {
                {"id", ret->id},
                {"data-dir", s->data_dir},
                {"peer", s->listen_peer},
                {"http", s->listen_http},
                {"advertise-peer", advertised(s->peer, s->listen_peer)},
                {"advertise-http", advertised(s->http, s->listen_http)},
                {"managed", "yes"},
                {"cluster-name", s->cluster},
                {"cluster-id", w->cluster_id},
                {"join", w->join},
                {"http-name", s->names},
                {"certificate-lifetime-s", lifetime},
            },
    };
    decimal_format(s->invitation.id, ret->id);
    decimal_format(w->lifetime_s, ret->lifetime);
}

static bool fail_path(struct setup *s, const char *path)
{
    s->status = REPLICA_EXIT_BROKEN;
    return setup_fail(s, "cannot write %s: %s", path, strerror(errno));
}

/* --- The replica -------------------------------------------------------------------- */

bool setup_check_settings(struct setup *s)
{
    static char flags[SETTINGS_N + 1][FLAG_BYTES_MAX];
    char *argv[SETTINGS_N + 2] = {flags[0]}, *const envp[] = {NULL};
    struct setup_settings settings;
    unsigned count = 1;

    list_settings(s, &settings);
    for (unsigned i = 0; i < SETTINGS_N; i++) {
        const char *value = settings.at[i].value;

        if (value != NULL && value[0] != '\0') {
            (void)snprintf(flags[count], FLAG_BYTES_MAX, "--%s=%s", settings.at[i].name, value);
            argv[count] = flags[count];
            count++;
        }
    }
    config_fini(&s->config);
    return config_parse(argv, envp, &s->config, s->why, sizeof s->why) == CONFIG_RUN;
}

/* With --insecure, a file is accepted whose addresses need the certificate that is yet to come. */
bool setup_read_config(struct setup *s)
{
    char name[] = "callsignd", flag[] = "--config", insecure[] = "--insecure";
    char *const argv[] = {name, flag, s->config_path, insecure, NULL}, *const envp[] = {NULL};

    if (access(s->config_path, F_OK) != 0 && errno == ENOENT) {
        return true;
    }
    if (config_parse(argv, envp, &s->existing, s->why, sizeof s->why) != CONFIG_RUN) {
        return false;
    }
    if (s->existing.sources[CONFIG_OPTION_data_dir] == CONFIG_FILE) {
        (void)snprintf(s->data_dir, sizeof s->data_dir, "%s", s->existing.data_dir);
    }
    return true;
}

bool setup_check_existing(struct setup *s)
{
    const struct config *c = &s->existing;
    bool has_certificates;

    if (c->id == 0) {
        return true; /* there is no file */
    }
    has_certificates = c->peer_cert[0] != '\0' || c->peer_key[0] != '\0' || c->peer_ca[0] != '\0' ||
                       c->http_cert[0] != '\0' || c->http_key[0] != '\0';
    if (has_certificates || c->sources[CONFIG_OPTION_members] == CONFIG_FILE) {
        return setup_fail(s,
                          "%s has certificates or initial-cluster, and nothing was changed: "
                          "remove these lines, or use --dir",
                          s->config_path);
    }
    return true;
}

/* Returns false and sets errno if no file can be written in the directory. */
static bool is_writable(int dir_fd)
{
    struct statvfs fs;
    uint64_t blocks;

    if (faccessat(dir_fd, ".", W_OK, 0) != 0) {
        return false;
    }
    if (fstatvfs(dir_fd, &fs) != 0 || fs.f_blocks == 0) {
        return true; /* the file system does not tell its size */
    }
    blocks = geteuid() == 0 ? fs.f_bfree : fs.f_bavail;
    errno = ENOSPC;
    return blocks * fs.f_frsize >= FREE_BYTES_MIN;
}

bool setup_check_writable(struct setup *s)
{
    const char *name = NULL;
    bool is_usable;
    int fd;

    if (!is_writable(s->data_fd)) {
        return fail_path(s, s->data_dir);
    }
    fd = file_open_parent(s->config_path, &name);
    if (fd < 0) {
        return fail_path(s, s->config_path);
    }
    is_usable = is_writable(fd);
    if (!is_usable) {
        (void)fail_path(s, s->config_path);
    }
    (void)close(fd);
    return is_usable;
}

static void put_setting(struct buf *out, const char *name, const char *value)
{
    if (value != NULL && value[0] != '\0') {
        buf_printf(out, "%s = ", name);
        config_file_quote(value, out);
        buf_put_char(out, '\n');
    }
}

/* Returns the option that a line sets, in any accepted spelling, or CONFIG_VALUES_N. */
static enum config_option find_line_option(const char *line)
{
    const char *start = line + strspn(line, " \t");
    const size_t len = strcspn(start, " \t=\n");
    char *name = mem_copy(start, len + 1);
    enum config_option option;

    name[len] = '\0';
    option = config_value_find(name);
    free(name);
    return option;
}

/* Copies the line, or replaces it by its new value; further lines of that setting are dropped. */
static void put_line(struct buf *out, const char *line, size_t len, struct setup_settings *settings)
{
    const enum config_option option = find_line_option(line);

    for (unsigned i = 0; i < SETTINGS_N; i++) {
        if (settings->at[i].value != NULL && config_value_find(settings->at[i].name) == option) {
            put_setting(out, settings->at[i].name, settings->at[i].value);
            settings->at[i].value = "";
            return;
        }
    }
    buf_put(out, line, len);
    buf_put_char(out, '\n');
}

static void put_lines(struct buf *out, const char *text, struct setup_settings *settings)
{
    while (*text != '\0') {
        const size_t len = strcspn(text, "\n");

        put_line(out, text, len, settings);
        text += len;
        if (*text == '\n') {
            text++;
        }
    }
}

static bool replace_config(struct setup *s, const struct buf *text)
{
    const char *name = NULL;
    const int fd = file_open_parent(s->config_path, &name);
    bool is_done;

    if (fd < 0) {
        return fail_path(s, s->config_path);
    }
    is_done = file_replace(fd, name, text->data, text->len, 0644);
    if (!is_done) {
        (void)fail_path(s, s->config_path);
    }
    (void)close(fd);
    return is_done;
}

/* An existing file keeps its link, owner and mode, unless the service could not read it then. */
static bool store_config(struct setup *s, const struct buf *text)
{
    struct stat st;
    bool is_for_root;

    if (text->len > CONFIG_FILE_BYTES_MAX) {
        return setup_fail(s, "%s would be longer than %d bytes: shorten it", s->config_path,
                          CONFIG_FILE_BYTES_MAX);
    }
    if (stat(s->config_path, &st) != 0) {
        return replace_config(s, text);
    }
    is_for_root = st.st_uid == 0 && st.st_gid == 0 && (st.st_mode & S_IROTH) == 0;
    if (s->is_service && is_for_root && !s->is_prepared) {
        return replace_config(s, text);
    }
    if (!file_rewrite(s->config_path, text->data, text->len)) {
        return fail_path(s, s->config_path);
    }
    return true;
}

bool setup_write_config(struct setup *s)
{
    struct setup_settings settings;
    char *old = NULL;
    struct buf out;
    bool is_done;

    if (access(s->config_path, F_OK) == 0) {
        old = config_file_read(s->config_path, s->why, sizeof s->why);
        if (old == NULL) {
            return false;
        }
    }
    if (s->is_prepared) {
        settings = (struct setup_settings){
            .at = {{"http-name", s->names}, {"certificate-lifetime-s", s->lifetime}}};
    } else {
        list_settings(s, &settings);
    }
    buf_init(&out, (size_t)2 * CONFIG_FILE_BYTES_MAX);
    if (old != NULL) {
        put_lines(&out, old, &settings);
    } else {
        buf_put_string(&out, "# One replica of callsign: see callsignd --help.\n");
    }
    for (unsigned i = 0; i < SETTINGS_N; i++) {
        put_setting(&out, settings.at[i].name, settings.at[i].value);
    }
    is_done = store_config(s, &out);
    buf_fini(&out);
    free(old);
    return is_done;
}

/* --- The client ---------------------------------------------------------------------- */

static bool append_profile(struct setup *s, int dir_fd, const struct buf *text)
{
    const int fd = openat(dir_fd, "config", O_WRONLY | O_APPEND | O_CREAT | O_CLOEXEC, 0600);

    if (fd < 0) {
        return fail_path(s, s->profile);
    }
    if (!file_write_all(fd, text->data, text->len)) {
        goto close_file;
    }
    if (!file_sync(fd)) {
        goto close_file;
    }
    if (!file_sync(dir_fd)) {
        goto close_file;
    }
    (void)close(fd);
    return true;

close_file:
    (void)fail_path(s, s->profile);
    (void)close(fd);
    return false;
}

/* Adds this cluster's profile and keeps all others. The first profile becomes the default. */
static bool add_section(struct setup *s, int dir_fd, const char *token_file)
{
    char section[CERTIFY_CLUSTER_MAX + 2];
    bool is_there = false, is_done;
    char *old = NULL;
    struct buf text;

    if (access(s->profile, F_OK) == 0) {
        old = config_file_read(s->profile, s->why, sizeof s->why);
        if (old == NULL) {
            return false;
        }
        is_there = strstr(old, token_file) != NULL;
    }
    (void)snprintf(section, sizeof section, "[%s]", s->cluster);
    s->is_default_profile =
        old == NULL || old[0] == '\0' || (is_there && strstr(old, section) == NULL);
    free(old);
    if (is_there) {
        return true;
    }
    buf_init(&text, CONFIG_FILE_BYTES_MAX);
    if (s->is_default_profile) {
        buf_put_string(&text, "[default]\n");
    } else {
        buf_printf(&text, "\n%s\n", section);
    }
    buf_printf(&text, "endpoint = https://%s\ntoken-file = %s\nca = %s.crt\n", s->http, token_file,
               s->cluster);
    is_done = append_profile(s, dir_fd, &text);
    buf_fini(&text);
    return is_done;
}

/* Writes the client's CA file. Its first line tells `callsign` where to find a new CA after a
 * rotation (ca_file.h). On failure, returns false and sets errno. */
static bool write_ca_file(const struct setup *s, int dir_fd, const char *name)
{
    struct buf text;
    bool is_done;

    buf_init(&text, CONFIG_FILE_BYTES_MAX);
    buf_printf(&text, CERTIFY_SOURCE_PREFIX "%s/" KEYSTORE_TRUSTED "\n", s->data_dir);
    ca_put_trusted(&s->welcome.ca, &text);
    is_done = file_replace(dir_fd, name, text.data, text.len, 0644);
    buf_fini(&text);
    return is_done;
}

bool setup_write_profile(struct setup *s, const struct buf *token)
{
    char dir[PATH_MAX], token_file[FILE_NAME_MAX], ca_file[FILE_NAME_MAX];
    bool is_done;
    int fd;

    if (!setup_user_directory(s, "XDG_CONFIG_HOME", ".config", "callsign", dir)) {
        return false;
    }
    (void)snprintf(s->profile, sizeof s->profile, "%.4000s/config", dir);
    (void)snprintf(token_file, sizeof token_file, "%s.token", s->cluster);
    (void)snprintf(ca_file, sizeof ca_file, "%s.crt", s->cluster);
    fd = open(dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (fd < 0) {
        return fail_path(s, dir);
    }
    is_done = file_replace(fd, token_file, token->data, token->len, 0600);
    if (is_done) {
        is_done = write_ca_file(s, fd, ca_file);
    }
    if (is_done) {
        is_done = add_section(s, fd, token_file);
    } else {
        (void)fail_path(s, dir);
    }
    (void)close(fd);
    return is_done;
}
