/* callsignd: runs a replica with an HTTP server. */
#include <errno.h>
#include <signal.h>
#include <stdbool.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include <sys/resource.h>
#include <unistd.h>

#include "base/log.h"
#include "base/spelling.h"
#include "base/standard.h"
#include "daemon/config.h"
#include "daemon/config_value.h"
#include "daemon/keystore.h"
#include "daemon/replica.h"
#include "http/server/server.h"
#include "http/token.h"
#include "setup/pod.h"
#include "setup/setup.h"
#include "storage/storage.h"

/* FILES_BESIDE_HTTP file descriptors are reserved for links, log segments, snapshots and event
 * loops. */
enum { FILES_BESIDE_HTTP = 256, HTTP_CONNECTIONS_MIN = 16 };
/* The reserves of connections and of streams are this part of their limits. */
enum { HTTP_RESERVE_PART = 4 };
/* Limit for request bodies and answers, over all threads. It is far above normal use and protects
 * against clients that use up the memory. */
enum { HTTP_HELD_BYTES_MAX = 128 << 20 };
/* How long open requests may take once the clients have moved. With the transfer of leadership and
 * the closing of files, the process then exits within 10 s. */
enum { DRAIN_GRACE_MS = 6000, HEADER_TIMEOUT_MS = 10000, IDLE_TIMEOUT_MS = 120000 };
/* This interval plus one sweep gives the documented 5 s between bookmarks on an idle stream. */
enum { BOOKMARK_MS = 4500 };

struct front {
    const struct config *config;
    unsigned connections_max, watch_streams_max;   /* limited by the number of open files */
    unsigned connections_reserve, streams_reserve; /* limited by the open files that remain */
    struct http_server *server;
};

static const char *path_or_null(const char *path)
{
    return path[0] == '\0' ? NULL : path;
}

static struct http_config front_config(const struct front *f)
{
    return (struct http_config){
        .listen_address = f->config->http,
        .threads = f->config->http_threads,
        .connections_max = f->connections_max,
        .watch_streams_max = f->watch_streams_max,
        .connections_reserve = f->connections_reserve,
        .streams_reserve = f->streams_reserve,
        .bookmark_ms = BOOKMARK_MS,
        .connections_per_client = f->config->http_per_client,
        .held_bytes_max = HTTP_HELD_BYTES_MAX / f->config->http_threads,
        .request_timeout_ms = f->config->request_timeout_ms,
        .header_timeout_ms = HEADER_TIMEOUT_MS,
        .idle_timeout_ms = IDLE_TIMEOUT_MS,
        .raft_version = CALLSIGN_RAFT_VERSION,
        .cert_file = path_or_null(f->config->http_cert),
        .key_file = path_or_null(f->config->http_key),
        .token_file = path_or_null(f->config->token_file),
        .is_managed = f->config->managed,
        .certificate_lifetime_s = f->config->certificate_lifetime_s,
        .audit_log = path_or_null(f->config->audit_log),
        .names = f->config->http_names,
        .own_hosts_only = f->config->token_file[0] == '\0' && config_is_loopback(f->config->http),
        .data_dir = f->config->data_dir,
        .advertise_url = path_or_null(f->config->advertise_url),
        .node_ca_key = path_or_null(f->config->node_ca_key),
    };
}

static enum err front_start(void *data, struct service *service, char *errmsg, unsigned errmsg_len)
{
    struct front *f = data;
    struct http_config config = front_config(f);

    return http_server_start(service, &config, errmsg, errmsg_len, &f->server);
}

static bool front_is_congested(void *data)
{
    const struct front *f = data;

    return http_server_is_congested(f->server);
}

static bool front_has_crowd(void *data)
{
    const struct front *f = data;

    return http_server_has_crowd(f->server);
}

static void front_dismiss(void *data)
{
    struct front *f = data;

    http_server_dismiss(f->server);
}

static void front_throttle(void *data, bool is_throttled)
{
    struct front *f = data;

    http_server_throttle(f->server, is_throttled);
}

static bool front_has_dismissed(void *data)
{
    const struct front *f = data;

    return http_server_has_dismissed(f->server);
}

static void front_stop(void *data, void (*stopped)(void *data), void *stopped_data)
{
    struct front *f = data;

    http_server_stop(f->server, DRAIN_GRACE_MS, stopped, stopped_data);
}

static void front_free(void *data)
{
    struct front *f = data;

    http_server_free(f->server);
}

static void front_reload(void *data)
{
    struct front *f = data;

    http_server_reload(f->server);
}

/* Raises the limit of open files, which is often 1024. Returns how many of `wanted` it permits. */
static rlim_t raise_file_limit(rlim_t wanted)
{
    struct rlimit limit;

    if (getrlimit(RLIMIT_NOFILE, &limit) != 0 || limit.rlim_cur >= wanted) {
        return wanted;
    }
    limit.rlim_cur = MIN(wanted, limit.rlim_max);
    (void)setrlimit(RLIMIT_NOFILE, &limit);
    (void)getrlimit(RLIMIT_NOFILE, &limit);
    return limit.rlim_cur;
}

/* Each connection needs a file. If there are too few, first the reserves shrink and then the
 * limits, so that log and links always have enough. Connections and streams keep their proportion.
 * */
static void divide_files(struct front *f)
{
    const struct config *config = f->config;
    const rlim_t fixed = FILES_BESIDE_HTTP + (rlim_t)HTTP_SURPLUS_MAX * config->http_threads;
    const rlim_t open = (rlim_t)config->http_connections + config->watch_streams;
    const rlim_t wanted = fixed + open + open / HTTP_RESERVE_PART;
    const rlim_t files = raise_file_limit(wanted);
    const rlim_t available = MAX(files, fixed + HTTP_CONNECTIONS_MIN) - fixed;

    if (available < open) {
        f->connections_max = (unsigned)(available * config->http_connections / open) + 1;
        f->watch_streams_max = (unsigned)(available * config->watch_streams / open) + 1;
    } else {
        f->streams_reserve = (unsigned)((available - open) * config->watch_streams / open);
        f->connections_reserve = (unsigned)(available - open) - f->streams_reserve;
    }
    if (files < wanted) {
        log_event(f->streams_reserve == 0 ? LOG_WARN : LOG_INFO, "file_limit_low",
                  "files=%ju wanted=%ju http_connections=%u watch_streams=%u reserve=%u action=%s",
                  (uintmax_t)files, (uintmax_t)wanted, f->connections_max, f->watch_streams_max,
                  f->connections_reserve + f->streams_reserve,
                  LOG_Q("raise the hard limit of open files, or lower the options http-connections "
                        "and watch-streams"));
    }
}

/* For --check-config: reads the files that the configuration names. */
static int check_files(const struct front *f)
{
    struct http_config http = front_config(f);
    char why[DATADIR_WHY_MAX] = "";
    int rc = EXIT_SUCCESS;

    if (http_server_check(&http, why, sizeof why) != ERR_OK) {
        rc = REPLICA_EXIT_CONFIG;
    }
    if (why[0] != '\0') {
        fprintf(stderr, "callsignd: %s\n", why);
    }
    if (replica_check(f->config, why, sizeof why) != ERR_OK) {
        fprintf(stderr, "callsignd: %s\n", why);
        rc = REPLICA_EXIT_CONFIG;
    }
    return rc;
}

static void warn_of_literals(const struct config *config)
{
    char why[CONFIG_WHY_MAX];

    for (int i = 0; i < CONFIG_VALUES_N; i++) {
        if (config_explain_literal(config, (enum config_option)i, why)) {
            log_event(LOG_WARN, "config_literal", "action=%s", LOG_Q(why));
        }
    }
}

static void warn_of_misspellings(void)
{
    const char *names[CONFIG_OPTIONS_N + 1] = {NULL};
    size_t count = 0;

    for (int i = 0; i < CONFIG_OPTIONS_N; i++) {
        if (config_specs[i].env[0] != '\0') {
            names[count++] = config_specs[i].env;
        }
    }
    for (char **entry = environ; *entry != NULL; entry++) {
        const char *meant = spelling_find_variable(*entry, names);
        char why[CONFIG_WHY_MAX];

        if (meant != NULL) {
            (void)snprintf(why, sizeof why, "%.*s is ignored: did you mean %s?",
                           (int)strcspn(*entry, "="), *entry, meant);
            log_event(LOG_WARN, "config_variable", "action=%s", LOG_Q(why));
        }
    }
}

static bool asks_for_help(const char *word)
{
    return word != NULL && (strcmp(word, "--help") == 0 || strcmp(word, "-h") == 0);
}

/* Returns the exit status, which is success if the user asked for help. */
static int print_usage(const char *usage, bool asked)
{
    fprintf(asked ? stdout : stderr, "usage: callsignd %s\n", usage);
    return asked ? EXIT_SUCCESS : REPLICA_EXIT_CONFIG;
}

/* Runs `callsignd inspect DIR`. DIR is a data directory, or the log directory inside it. */
static int inspect(char **words)
{
    char log[DATADIR_PATH_BYTES_MAX + sizeof "/raft"];
    const char *dir = words[0];

    if (words[0] == NULL || words[0][0] == '-' || words[1] != NULL) {
        return print_usage("inspect DIR", asks_for_help(words[0]));
    }
    (void)snprintf(log, sizeof log, "%s/raft", words[0]);
    if (access(log, F_OK) == 0) {
        dir = log;
    }
    if (storage_inspect(dir, stdout) != ERR_OK) {
        return REPLICA_EXIT_BROKEN;
    }
    return REPLICA_EXIT_OK;
}

/* callsignd token new FILE NAME ROLE [BINDING...] */
static int make_token(char **words)
{
    char why[CONFIG_WHY_MAX] = "";
    bool is_new = words[0] != NULL && strcmp(words[0], "new") == 0;
    bool asked = asks_for_help(is_new ? words[1] : words[0]);

    if (!is_new || words[1] == NULL || asked) {
        return print_usage(
            "token new FILE NAME metrics|read|write|admin|join|backup " TOKEN_BINDINGS, asked);
    }
    if (token_new(words[1], words + 2, stdout, why, sizeof why) != ERR_OK) {
        fprintf(stderr, "callsignd token new: %s\n", why);
        return REPLICA_EXIT_CONFIG;
    }
    return EXIT_SUCCESS;
}

/* callsignd pod-secret DIR */
static int make_pod_secret(char **words)
{
    if (words[0] == NULL || words[0][0] == '-' || words[1] != NULL) {
        return print_usage("pod-secret DIR", asks_for_help(words[0]));
    }
    return pod_secret_make(words[0]);
}

/* Removes `flag` from the words, and returns whether they had it. */
static bool take_flag(char **words, const char *flag)
{
    char **kept = words;

    for (; *words != NULL; words++) {
        if (strcmp(*words, flag) != 0) {
            *kept++ = *words;
        }
    }
    *kept = NULL;
    return kept != words;
}

/* Must be called before a log is opened. */
static void prepare_process(void)
{
    signal(SIGPIPE, SIG_IGN);
    /* A write beyond the limit of the file size shall fail like other writes. */
    signal(SIGXFSZ, SIG_IGN);
    /* libuv's pool encodes snapshots and does blocking file operations. With the default of 4
     * threads, these jobs could wait for each other. */
    setenv("UV_THREADPOOL_SIZE", "8", 0);
}

static struct replica_front front_port(struct front *f)
{
    return (struct replica_front){
        .start = front_start,
        .stop = front_stop,
        .free = front_free,
        .reload = front_reload,
        .is_congested = front_is_congested,
        .has_crowd = front_has_crowd,
        .dismiss = front_dismiss,
        .throttle = front_throttle,
        .has_dismissed = front_has_dismissed,
        .front = f,
    };
}

int main(int argc, char **argv)
{
    struct config config;
    char why[CONFIG_WHY_MAX] = "";
    struct front front = {.config = &config};
    struct replica_front port = front_port(&front);
    bool recover = argc >= 2 && strcmp(argv[1], "recover") == 0;
    bool is_separate = false;
    enum config_action action;
    int rc;

    standard_occupy();
    if (argc >= 2 && strcmp(argv[1], "inspect") == 0) {
        return inspect(argv + 2);
    }
    if (argc >= 2 && strcmp(argv[1], "token") == 0) {
        return make_token(argv + 2);
    }
    if (argc >= 2 && (strcmp(argv[1], "init") == 0 || strcmp(argv[1], "join") == 0)) {
        return setup_main(argc - 1, argv + 1);
    }
    if (argc >= 2 && strcmp(argv[1], "pod-secret") == 0) {
        return make_pod_secret(argv + 2);
    }
    prepare_process();
    warn_of_misspellings();
    if (argc >= 2 && strcmp(argv[1], "pod") == 0) {
        action = pod_prepare(argv + 1, environ, &config, why, sizeof why);
    } else if (recover) {
        is_separate = take_flag(argv + 2, "--separate");
        action = config_parse(argv + 1, environ, &config, why, sizeof why);
    } else {
        action = config_parse(argv, environ, &config, why, sizeof why);
    }
    switch (action) {
    case CONFIG_EXIT_OK:
        return EXIT_SUCCESS;
    case CONFIG_EXIT_USAGE:
        fprintf(stderr, "callsignd: %s\n", why);
        return REPLICA_EXIT_CONFIG;
    case CONFIG_CHECK:
        keystore_name_files(&config);
        warn_of_literals(&config);
        rc = check_files(&front);
        config_fini(&config);
        return rc;
    case CONFIG_RUN:
        keystore_name_files(&config);
        break;
    }
    log_set_level(config.log_level);
    log_start();
    warn_of_literals(&config);
    front.connections_max = config.http_connections;
    front.watch_streams_max = config.watch_streams;
    divide_files(&front);
    if (recover) {
        rc = replica_recover(&config, is_separate, stdout);
    } else {
        rc = replica_run(&config, &port);
    }
    log_stop();
    config_fini(&config);
    return rc;
}
