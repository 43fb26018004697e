/*
 * The replicas of a sandbox: their ports, processes and state.
 */
#include <errno.h>
#include <fcntl.h>
#include <ftw.h>
#include <signal.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <unistd.h>

#include "client/c/text.h"
#include "command/sandbox/port.h"
#include "command/sandbox/proxy.h"
#include "command/sandbox/sandbox_state.h"

enum {
    ASK_MS = 500, /* timeout of a status request to one replica */
    ARGUMENTS_MAX = 128,
    OPEN_DIRECTORIES_MAX = 16,
};

_Static_assert(SANDBOX_PARTIES *SANDBOX_PARTIES <= PROXY_ROUTES_MAX, "a route for each pair");

/* --- Preparation -------------------------------------------------------------------- */

static bool has_daemon(struct sandbox *s, const char *directory, size_t len, const char *name)
{
    const int n = snprintf(s->daemon, sizeof(s->daemon), "%.*s/%s", (int)len, directory, name);

    return len > 0 && (size_t)n < sizeof(s->daemon) && access(s->daemon, X_OK) == 0;
}

/* Finds callsignd, preferably in the same build or installation. Also searches the sbin
 * directories, which a user's PATH often lacks. */
static bool find_daemon(struct sandbox *s)
{
    const char *path = getenv("PATH");
    const char *const lists[] = {path != NULL ? path : "", "/usr/local/sbin:/usr/sbin"};
    char self[PATH_MAX] = "";

    if (s->o->daemon != NULL) {
        if (realpath(s->o->daemon, s->daemon) == NULL) {
            return sandbox_fail(s, "%s: %s", s->o->daemon, strerror(errno));
        }
        return true;
    }
    if (readlink("/proc/self/exe", self, sizeof(self) - 1) > 0 && strrchr(self, '/') != NULL) {
        const size_t len = (size_t)(strrchr(self, '/') - self);

        /* In a self-contained archive, this is the directory of the loader, and its "callsignd" is
         * only a link to the loader. */
        if (has_daemon(s, self, len, "../libexec/callsignd") &&
            has_daemon(s, self, len, "../bin/callsignd")) {
            return true;
        }
        if (has_daemon(s, self, len, "callsignd") ||
            has_daemon(s, self, len, "../sbin/callsignd")) {
            return true;
        }
    }
    for (size_t i = 0; i < sizeof(lists) / sizeof(lists[0]); i++) {
        for (const char *at = lists[i]; *at != '\0'; at += strspn(at, ":")) {
            const size_t len = strcspn(at, ":");

            if (has_daemon(s, at, len, "callsignd")) {
                return true;
            }
            at += len;
        }
    }
    return sandbox_fail(s, "callsignd is not installed; give its location with --daemon PATH");
}

/* The sockets stay open until the process ends, so that no other program gets a port while its
 * replica is down. */
static bool reserve(struct sandbox *s, uint16_t *ret_port)
{
    int fd;

    *ret_port = port_reserve(&fd);
    if (*ret_port == 0) {
        return sandbox_fail(s, "no free port on 127.0.0.1: %s", strerror(errno));
    }
    return true;
}

unsigned sandbox_party_of(const struct sandbox *s, unsigned instance)
{
    return s->count + 1 + instance;
}

static unsigned count_parties(const struct sandbox *s)
{
    return sandbox_party_of(s, s->o->driver != NULL ? s->o->driver->instances : 0);
}

static unsigned group_of(const struct sandbox *s, unsigned party)
{
    if (party > s->count) {
        return SANDBOX_GROUP_INSTANCES + party - sandbox_party_of(s, 0);
    }
    return party == 0 ? SANDBOX_GROUP_CLIENTS : SANDBOX_GROUP_PEERS;
}

static bool reserve_ports(struct sandbox *s)
{
    for (unsigned to = 1; to <= s->count; to++) {
        if (!reserve(s, &s->replicas[to].http) || !reserve(s, &s->replicas[to].peer)) {
            return false;
        }
        for (unsigned from = 0; from < count_parties(s); from++) {
            if (from != to && !reserve(s, &s->routes[from][to])) {
                return false;
            }
        }
    }
    return true;
}

static void format_url(const struct sandbox *s, uint16_t port, char ret_url[SANDBOX_URL_MAX])
{
    (void)snprintf(ret_url, SANDBOX_URL_MAX, "http%s://127.0.0.1:%u", s->o->secure ? "s" : "",
                   port);
}

void sandbox_endpoint(const struct sandbox *s, unsigned id, char ret_url[SANDBOX_URL_MAX])
{
    format_url(s, s->routes[0][id], ret_url);
}

/* Outages are not reported, because the sandbox causes them on purpose. */
static void ignore_trouble(void *data, const struct callsign_trouble *trouble)
{
    (void)data;
    (void)trouble;
}

/* Creates a client for the replicas `first` to `last`. */
static bool new_client(struct sandbox *s, unsigned first, unsigned last, struct callsign **ret)
{
    char urls[SANDBOX_REPLICAS_MAX][SANDBOX_URL_MAX], why[CALLSIGN_MESSAGE_MAX];
    const char *endpoints[SANDBOX_REPLICAS_MAX];
    struct callsign_config config = {.size = sizeof(config),
                                     .endpoints = endpoints,
                                     .endpoints_count = last - first + 1,
                                     .timeout_ms = first == last ? ASK_MS : 0,
                                     .on_trouble = ignore_trouble,
                                     .fixed_endpoints = true};

    if (s->o->secure) {
        config.ca_file = s->ca_file;
        config.token_file = s->token_file;
    }
    for (unsigned id = first; id <= last; id++) {
        format_url(s, s->replicas[id].http, urls[id - first]);
        endpoints[id - first] = urls[id - first];
    }
    if (callsign_new(&config, why, ret) != CALLSIGN_DONE) {
        return sandbox_fail(s, "%s", why);
    }
    return true;
}

bool sandbox_connect(struct sandbox *s)
{
    bool is_made = new_client(s, 1, s->count, &s->client);

    for (unsigned id = 1; is_made && id <= s->count; id++) {
        is_made = new_client(s, id, id, &s->replicas[id].client);
    }
    return is_made;
}

bool sandbox_route(struct sandbox *s)
{
    for (unsigned from = 0; !s->is_local && from < count_parties(s); from++) {
        for (unsigned to = 1; to <= s->count; to++) {
            const struct sandbox_replica *target = &s->replicas[to];
            const bool mutes = from == 0 && s->has_muted_node;
            const struct proxy_route route = {
                .port = s->routes[from][to],
                .target = group_of(s, from) == SANDBOX_GROUP_PEERS ? target->peer : target->http,
                .group = group_of(s, from),
                .open = from != to && target->pid != 0,
                /* With TLS, the proxy cannot recognize heartbeats, so it cuts the whole route. */
                .cut = s->cut[from][to] || (mutes && s->o->secure),
                .delay_ms = s->replicas[from].delay_ms + target->delay_ms,
                .has_muted_node = mutes,
                .muted_node = s->muted_node};

            if (!proxy_set(s->proxy, from * SANDBOX_PARTIES + to, &route)) {
                return sandbox_fail(s, "cannot listen on port %u: %s", route.port, strerror(errno));
            }
        }
    }
    return true;
}

/* --- Processes ---------------------------------------------------------------------- */

/* Appends one argument and a NUL. */
__attribute__((format(printf, 2, 3))) static void put_argument(struct text_buf *t,
                                                               const char *format, ...)
{
    char word[2 * SANDBOX_PATH_MAX];
    va_list args;

    va_start(args, format);
    (void)vsnprintf(word, sizeof(word), format, args);
    va_end(args);
    text_put(t, word, strlen(word) + 1);
}

static void put_arguments(const struct sandbox *s, unsigned id, struct text_buf *t)
{
    const struct sandbox_replica *r = &s->replicas[id];

    text_put(t, s->daemon, strlen(s->daemon) + 1);
    put_argument(t, "--id=%u", id);
    put_argument(t, "--data-dir");
    put_argument(t, "%s/replica-%u", s->dir, id);
    put_argument(t, "--http=127.0.0.1:%u", r->http);
    put_argument(t, "--peer=127.0.0.1:%u", r->peer);
    if (!s->is_local) {
        put_argument(t, "--fixed-peers");
    }
    text_put_string(t, "--initial-cluster=");
    for (unsigned to = 1; to <= s->count; to++) {
        text_put_u64(t, to);
        text_put_string(t, "=127.0.0.1:");
        text_put_u64(t, to == id ? r->peer : s->routes[id][to]);
        text_put(t, to < s->count ? "," : "", 1);
    }
    if (s->o->secure) {
        put_argument(t, "--peer-cert=%s/certs/replica-%u.crt", s->dir, id);
        put_argument(t, "--peer-key=%s/certs/replica-%u.key", s->dir, id);
        put_argument(t, "--peer-ca=%s", s->ca_file);
        put_argument(t, "--http-cert=%s/certs/http.crt", s->dir);
        put_argument(t, "--http-key=%s/certs/http.key", s->dir);
        put_argument(t, "--tokens=%s/tokens", s->dir);
    }
    for (char **word = s->o->rest; !s->o->runs && *word != NULL; word++) {
        text_put(t, *word, strlen(*word) + 1);
    }
}

/* Makes the replica die with its supervisor, or starts a new session if `supervisor` is 0. */
static bool tie_to_supervisor(pid_t supervisor)
{
    if (supervisor == 0) {
        return setsid() > 0;
    }
    if (prctl(PR_SET_PDEATHSIG, SIGKILL) != 0) {
        return false;
    }
    return getppid() == supervisor;
}

static bool redirect_to_log(int log)
{
    int nothing;

    if (dup2(log, STDOUT_FILENO) < 0 || dup2(log, STDERR_FILENO) < 0) {
        return false;
    }
    nothing = open("/dev/null", O_RDONLY | O_CLOEXEC);
    return dup2(nothing, STDIN_FILENO) >= 0;
}

/* Runs in the forked child, so it must not take locks that other threads may have held. */
static void become_replica(char **argv, int log, pid_t supervisor)
{
    static const char failure[] = "the daemon cannot be executed\n";
    sigset_t none;

    (void)sigemptyset(&none);
    if (!tie_to_supervisor(supervisor) || !redirect_to_log(log)) {
        _exit(SANDBOX_FAILED);
    }
    if (sigprocmask(SIG_SETMASK, &none, NULL) == 0) {
        (void)execv(argv[0], argv);
        (void)!write(log, failure, sizeof(failure) - 1);
    }
    _exit(SANDBOX_FAILED);
}

void sandbox_path(const struct sandbox *s, unsigned id, const char *suffix,
                  char ret_path[SANDBOX_PATH_MAX])
{
    (void)snprintf(ret_path, SANDBOX_PATH_MAX, "%s/replica-%u%s", s->dir, id, suffix);
}

static bool spawn(struct sandbox *s, unsigned id, const struct text_buf *arguments)
{
    pid_t supervisor = 0;
    char *argv[ARGUMENTS_MAX + 1] = {NULL}, path[SANDBOX_PATH_MAX];
    size_t at = 0;
    pid_t pid;
    int log;

    for (unsigned i = 0; i < ARGUMENTS_MAX && at < arguments->len; i++) {
        argv[i] = arguments->data + at;
        at += strlen(argv[i]) + 1;
    }
    if (arguments->failed || at == 0 || at < arguments->len) {
        return sandbox_fail(s, "there are too many options for the daemon");
    }
    sandbox_path(s, id, ".log", path);
    log = open(path, O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC, 0644);
    if (log < 0) {
        return sandbox_fail(s, "%s: %s", path, strerror(errno));
    }
    s->replicas[id].log_start = lseek(log, 0, SEEK_END);
    if (!s->is_local) {
        supervisor = getpid();
    }
    pid = fork();
    if (pid == 0) {
        become_replica(argv, log, supervisor);
    }
    (void)close(log);
    if (pid < 0) {
        return sandbox_fail(s, "cannot start replica %u: %s", id, strerror(errno));
    }
    s->replicas[id].pid = pid;
    if (s->is_local) {
        return sandbox_local_remember(s, id);
    }
    return true;
}

/* Reports that a replica has exited. Quotes its last log line, as the log may be temporary. */
static bool fail_ended(struct sandbox *s, unsigned id)
{
    char path[SANDBOX_PATH_MAX], line[SANDBOX_TEXT_MAX / 2], last[sizeof(line)] = "";
    FILE *log;

    sandbox_path(s, id, ".log", path);
    log = fopen(path, "re");
    while (log != NULL && fgets(line, sizeof(line), log) != NULL) {
        if (strncmp(line, "Try ", strlen("Try ")) != 0) {
            (void)text_copy(last, sizeof(last), line, strcspn(line, "\n"));
        }
    }
    if (log != NULL) {
        (void)fclose(log);
    }
    return sandbox_fail(s, "replica %u has exited: %s", id, last);
}

static bool is_listening(struct sandbox *s, unsigned id)
{
    struct callsign_cluster view;

    if (s->is_local) {
        return sandbox_local_has_started(s, id);
    }
    return sandbox_ask(s, id, &view);
}

bool sandbox_start(struct sandbox *s, unsigned id, bool waits)
{
    const uint64_t deadline_ms = sandbox_deadline(s);
    struct text_buf arguments;
    bool is_spawned;

    text_init(&arguments, 1 << 20);
    put_arguments(s, id, &arguments);
    is_spawned = spawn(s, id, &arguments);
    text_fini(&arguments);
    if (!is_spawned) {
        return false;
    }
    while (waits && !is_listening(s, id)) {
        if (s->replicas[id].pid == 0) {
            return fail_ended(s, id);
        }
        if (!sandbox_wait(s, deadline_ms, "the replica does not listen")) {
            return false;
        }
    }
    return sandbox_route(s);
}

void sandbox_signal(const struct sandbox *s, unsigned id, int number)
{
    const pid_t pid = s->replicas[id].pid;

    if (pid != 0) {
        (void)kill(pid, number);
        (void)kill(pid, SIGCONT);
    }
}

bool sandbox_end(struct sandbox *s, unsigned id, int number)
{
    const uint64_t deadline_ms = sandbox_deadline(s);
    char what[CALLSIGN_MESSAGE_MAX];

    (void)snprintf(what, sizeof(what), "replica %u still runs", id);
    sandbox_signal(s, id, number);
    while (s->replicas[id].pid != 0) {
        if (!sandbox_wait(s, deadline_ms, what)) {
            return false;
        }
    }
    return true;
}

bool sandbox_open(struct sandbox *s)
{
    if (!find_daemon(s) || !reserve_ports(s)) {
        return false;
    }
    if (s->o->secure && !sandbox_make_secrets(s)) {
        return false;
    }
    if (!sandbox_connect(s)) {
        return false;
    }
    s->proxy = proxy_start();
    if (s->proxy == NULL) {
        return sandbox_fail(s, "cannot start the proxy: %s", strerror(errno));
    }
    for (unsigned id = 1; id <= s->count; id++) {
        if (!sandbox_start(s, id, false)) {
            return false;
        }
    }
    return sandbox_ready(s);
}

void sandbox_close(struct sandbox *s)
{
    proxy_stop(s->proxy);
    s->proxy = NULL;
    callsign_free(s->client);
    for (unsigned id = 1; id <= s->count; id++) {
        callsign_free(s->replicas[id].client);
    }
}

static int remove_one(const char *path, const struct stat *st, int type, struct FTW *place)
{
    (void)st;
    (void)type;
    (void)place;
    return remove(path);
}

bool sandbox_remove(struct sandbox *s, const char *path)
{
    const int result = nftw(path, remove_one, OPEN_DIRECTORIES_MAX, FTW_DEPTH | FTW_PHYS);

    if (result != 0 && errno != ENOENT) {
        return sandbox_fail(s, "cannot remove %s: %s", path, strerror(errno));
    }
    return true;
}

/* --- State -------------------------------------------------------------------------- */

static bool is_active(const struct sandbox *s, unsigned id)
{
    return s->replicas[id].pid != 0 && !s->replicas[id].paused;
}

bool sandbox_ask(struct sandbox *s, unsigned id, struct callsign_cluster *ret_view)
{
    struct callsign_answer answer;

    return is_active(s, id) && s->replicas[id].client != NULL &&
           callsign_status(s->replicas[id].client, ret_view, &answer) == CALLSIGN_DONE;
}

/* Whether the replica reaches a majority. This check is needed because an isolated leader still
 * reports itself as the leader for a short time. Always true in a local cluster, which has no cut
 * links, and whose members may have changed. */
static bool reaches_majority(const struct sandbox *s, unsigned id)
{
    unsigned reached = 0;

    for (unsigned other = 1; other <= s->count; other++) {
        if (is_active(s, other) && !s->cut[id][other] && !s->cut[other][id]) {
            reached++;
        }
    }
    return s->is_local || reached > s->count / 2;
}

bool sandbox_leader(struct sandbox *s, unsigned *ret_id)
{
    const uint64_t deadline_ms = sandbox_deadline(s);

    do {
        uint64_t term = 0;
        unsigned leader = 0;

        for (unsigned id = 1; id <= s->count; id++) {
            struct callsign_cluster view;

            if (reaches_majority(s, id) && sandbox_ask(s, id, &view) && view.term >= term) {
                const bool leads = view.leader_id == id && (view.ready || s->is_local);

                if (leads) {
                    leader = id;
                } else if (view.term > term) {
                    leader = 0;
                }
                term = view.term;
            }
        }
        if (leader != 0) {
            *ret_id = leader;
            return true;
        }
    } while (sandbox_wait(s, deadline_ms, "the cluster has no leader"));
    return false;
}

bool sandbox_ready(struct sandbox *s)
{
    const uint64_t deadline_ms = sandbox_deadline(s);
    char what[CALLSIGN_MESSAGE_MAX];

    for (unsigned id = 1; id <= s->count;) {
        struct callsign_cluster view = {.why = "it does not answer"};

        if (sandbox_ask(s, id, &view) && view.ready && strcmp(view.health, "ok") == 0) {
            id++;
            continue;
        }
        for (unsigned other = 1; other <= s->count; other++) {
            if (s->replicas[other].pid == 0) {
                return fail_ended(s, other);
            }
        }
        (void)snprintf(what, sizeof(what), "replica %u is not ready (%s)", id, view.why);
        if (!sandbox_wait(s, deadline_ms, what)) {
            return false;
        }
    }
    return true;
}
