/*
 * A cluster of deploy/local-cluster. It has fixed ports, no proxy and no supervisor, so its
 * replicas do not depend on any other process. Each command reads the state from the
 * directory: cluster.conf has the settings, and replica-N.pid the processes.
 */
#include <errno.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/decimal.h"
#include "client/c/text.h"
#include "command/sandbox/sandbox.h"
#include "command/sandbox/sandbox_state.h"

enum {
    CONF_MAX = 1 << 16,
    FLAGS_MAX = 100,
    STAT_MAX = 1024,
    FIELDS_BEFORE_THREADS = 17, /* fields of /proc/PID/stat from the state to the thread count */
};

/* The strings point into `text`. */
struct sandbox_conf {
    char text[CONF_MAX];
    char *flags[FLAGS_MAX + 1];
    uint64_t base_http, base_peer;
    struct sandbox_options options;
};

/* Reads the beginning of a file into a string. Returns its length, or 0 on failure. */
static size_t read_text(const char *path, char *text, size_t size)
{
    FILE *file = fopen(path, "re");
    size_t len = 0;

    if (file != NULL) {
        len = fread(text, 1, size - 1, file);
        (void)fclose(file);
    }
    text[len] = '\0';
    return len;
}

bool sandbox_is_local(const char *dir)
{
    char path[PATH_MAX];

    (void)snprintf(path, sizeof(path), "%s/cluster.conf", dir);
    return access(path, F_OK) == 0;
}

/* --- Processes ---------------------------------------------------------------------- */

/* Returns the pid of a replica, or 0. The pid may have been reused, so the process must have the
 * replica's data directory among its arguments. */
static pid_t read_pid(const struct sandbox *s, unsigned id)
{
    static char arguments[CONF_MAX];
    char path[SANDBOX_PATH_MAX], digits[32];
    uint64_t pid = 0;
    size_t len;

    sandbox_path(s, id, ".pid", path);
    (void)read_text(path, digits, sizeof(digits));
    if (!decimal_parse(digits, strcspn(digits, "\n"), &pid) || pid > INT_MAX) {
        return 0;
    }
    (void)snprintf(path, sizeof(path), "/proc/%d/cmdline", (int)pid);
    len = read_text(path, arguments, sizeof(arguments));
    sandbox_path(s, id, "", path);
    for (size_t at = 0; at < len; at += strlen(arguments + at) + 1) {
        if (strcmp(arguments + at, path) == 0) {
            return (pid_t)pid;
        }
    }
    return 0;
}

/* Returns the state letter that ps(1) shows, or 0 if the process has exited. A zombie counts as
 * alive until its last thread has exited, because it holds its sockets and locks until then. */
static char read_state(pid_t pid)
{
    char path[SANDBOX_PATH_MAX], line[STAT_MAX];
    const char *state, *threads;

    (void)snprintf(path, sizeof(path), "/proc/%d/stat", (int)pid);
    (void)read_text(path, line, sizeof(line));
    state = strrchr(line, ')');
    if (state == NULL || state[1] == '\0') {
        return 0;
    }
    threads = state + 1;
    for (int i = 0; i < FIELDS_BEFORE_THREADS && threads != NULL; i++) {
        threads = strchr(threads + 1, ' ');
    }
    if (state[2] == 'Z' && (threads == NULL || strncmp(threads, " 1 ", strlen(" 1 ")) == 0)) {
        return 0;
    }
    return state[2];
}

void sandbox_local_refresh(struct sandbox *s)
{
    for (unsigned id = 1; id <= s->count; id++) {
        struct sandbox_replica *r = &s->replicas[id];

        if (r->pid != 0) {
            const char state = read_state(r->pid);

            r->paused = state == 'T';
            if (state == 0) {
                r->pid = 0;
            }
        }
    }
}

bool sandbox_local_remember(struct sandbox *s, unsigned id)
{
    char path[SANDBOX_PATH_MAX];
    FILE *file;

    sandbox_path(s, id, ".pid", path);
    file = fopen(path, "we");
    if (file != NULL) {
        const bool is_written = fprintf(file, "%d\n", (int)s->replicas[id].pid) > 0;

        if (fclose(file) == 0 && is_written) {
            return true;
        }
    }
    (void)sandbox_fail(s, "%s: %s", path, strerror(errno));
    /* Kill the replica, because later commands could not find it without the pid file. */
    (void)kill(s->replicas[id].pid, SIGKILL);
    return false;
}

bool sandbox_local_has_started(const struct sandbox *s, unsigned id)
{
    char path[SANDBOX_PATH_MAX], line[SANDBOX_TEXT_MAX];
    bool has_started = false;
    FILE *log;

    sandbox_path(s, id, ".log", path);
    log = fopen(path, "re");
    if (log == NULL) {
        return false;
    }
    (void)fseeko(log, s->replicas[id].log_start, SEEK_SET);
    while (!has_started && fgets(line, sizeof(line), log) != NULL) {
        has_started = strstr(line, " event=started ") != NULL;
    }
    (void)fclose(log);
    return has_started;
}

static bool stop_replicas(struct sandbox *s)
{
    char path[SANDBOX_PATH_MAX];

    s->ends = false;
    for (unsigned id = 1; id <= s->count; id++) {
        sandbox_signal(s, id, SIGTERM);
    }
    for (unsigned id = 1; id <= s->count; id++) {
        if (!sandbox_end(s, id, 0)) {
            return false;
        }
        sandbox_path(s, id, ".pid", path);
        (void)unlink(path);
    }
    return true;
}

/* --- Settings ----------------------------------------------------------------------- */

/* Returns false if the value is wrong. */
static bool read_setting(struct sandbox_conf *conf, const char *key, char *value)
{
    if (strcmp(key, "replicas") == 0) {
        return decimal_parse(value, strlen(value), &conf->options.replicas);
    }
    if (strcmp(key, "base_http") == 0) {
        return decimal_parse(value, strlen(value), &conf->base_http);
    }
    if (strcmp(key, "base_peer") == 0) {
        return decimal_parse(value, strlen(value), &conf->base_peer);
    }
    if (strcmp(key, "bin") == 0) {
        conf->options.daemon = value;
    } else if (strcmp(key, "secure") == 0) {
        conf->options.secure = strcmp(value, "yes") == 0;
    } else if (strcmp(key, "flag") == 0) {
        size_t count = 0;

        while (conf->flags[count] != NULL) {
            count++;
        }
        if (count >= FLAGS_MAX) {
            return false;
        }
        conf->flags[count] = value;
    }
    return true;
}

static bool are_ports(uint64_t base, uint64_t count)
{
    return base >= 1 && base <= UINT16_MAX - (count - 1);
}

static bool is_complete_conf(const struct sandbox_conf *conf)
{
    const uint64_t count = conf->options.replicas;

    if (count < 1 || count > SANDBOX_REPLICAS_MAX || conf->options.daemon == NULL) {
        return false;
    }
    return are_ports(conf->base_http, count) && are_ports(conf->base_peer, count);
}

static bool read_conf(struct sandbox *s, struct sandbox_conf *conf)
{
    const struct sandbox_options *o = &conf->options;
    char path[SANDBOX_PATH_MAX], *rest = NULL;
    bool is_valid;

    (void)snprintf(path, sizeof(path), "%s/cluster.conf", s->dir);
    is_valid = read_text(path, conf->text, sizeof(conf->text)) < sizeof(conf->text) - 1;
    for (char *line = strtok_r(conf->text, "\n", &rest); line != NULL && is_valid;
         line = strtok_r(NULL, "\n", &rest)) {
        char *equals = strchr(line, '=');

        if (equals != NULL) {
            *equals = '\0';
            is_valid = read_setting(conf, line, equals + 1);
        }
    }
    is_valid = is_valid && is_complete_conf(conf);
    if (is_valid && text_copy(s->daemon, sizeof(s->daemon), o->daemon, strlen(o->daemon))) {
        return true;
    }
    return sandbox_fail(s, "%s must have a daemon, 1 to %d replicas, and valid ports", path,
                        SANDBOX_REPLICAS_MAX);
}

static bool open_local(struct sandbox *s, const char *dir, struct sandbox_conf *conf)
{
    if (!sandbox_set_directory(s, dir) || !read_conf(s, conf)) {
        return false;
    }
    s->count = (unsigned)conf->options.replicas;
    for (unsigned to = 1; to <= s->count; to++) {
        struct sandbox_replica *r = &s->replicas[to];

        r->http = (uint16_t)(conf->base_http + to - 1);
        r->peer = (uint16_t)(conf->base_peer + to - 1);
        r->pid = read_pid(s, to);
        for (unsigned from = 0; from <= s->count; from++) {
            s->routes[from][to] = from == 0 ? r->http : r->peer;
        }
    }
    sandbox_local_refresh(s);
    /* Ignore a failure, so that replicas can be stopped and started even with a bad token or
     * certificate. */
    (void)sandbox_connect(s);
    return true;
}

int sandbox_local_request(const char *dir, uint64_t timeout_ms, const char *line)
{
    static struct sandbox_conf conf;
    static struct sandbox s;
    bool is_done;

    conf.options = (struct sandbox_options){.timeout_ms = timeout_ms, .rest = conf.flags};
    s = (struct sandbox){.o = &conf.options, .is_local = true, .signals = -1, .parent = -1};
    sandbox_close_inherited();
    is_done = open_local(&s, dir, &conf);
    if (is_done) {
        is_done = sandbox_do(&s, line);
    }
    if (is_done && s.ends) {
        is_done = stop_replicas(&s);
    }
    sandbox_close(&s);
    return sandbox_print(is_done, s.text);
}
