/*
 * The two processes of `callsign sandbox start`, `run` and `drill`: see sandbox.h.
 */
#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/param.h>
#include <sys/prctl.h>
#include <sys/signalfd.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/clock.h"
#include "base/decimal.h"
#include "client/c/text.h"
#include "command/descendants.h"
#include "command/sandbox/sandbox.h"
#include "command/sandbox/sandbox_state.h"
#include "command/shell.h"

enum {
    WAIT_MS = 5,
    FILES_MAX = 1 << 20, /* by default, Linux refuses a higher limit of open files */
};

/* The signals that both processes read. */
static sigset_t handled_signals(void)
{
    sigset_t set;

    (void)sigemptyset(&set);
    (void)sigaddset(&set, SIGCHLD);
    (void)sigaddset(&set, SIGHUP);
    (void)sigaddset(&set, SIGINT);
    (void)sigaddset(&set, SIGTERM);
    return set;
}

bool sandbox_fail(struct sandbox *s, const char *format, ...)
{
    va_list args;

    va_start(args, format);
    (void)vsnprintf(s->text, sizeof(s->text), format, args);
    va_end(args);
    return false;
}

/* --- Events ------------------------------------------------------------------------- */

static void on_child(struct sandbox *s, pid_t pid, int status)
{
    const bool has_ended = WIFEXITED(status) || WIFSIGNALED(status);

    if (pid == s->command && has_ended) {
        s->command = 0;
        s->status = shell_status(status);
        s->ends = true;
    }
    for (unsigned id = 1; id <= s->count; id++) {
        if (pid == s->replicas[id].pid) {
            s->replicas[id].paused = WIFSTOPPED(status);
            if (has_ended) {
                s->replicas[id].pid = 0;
            }
            if (has_ended && s->proxy != NULL) {
                (void)sandbox_route(s);
            }
        }
    }
}

static void read_signals(struct sandbox *s)
{
    struct signalfd_siginfo info;
    int status;
    pid_t pid;

    while (read(s->signals, &info, sizeof(info)) == sizeof(info)) {
        if (info.ssi_signo != SIGCHLD && s->command != 0) {
            (void)kill(s->command, (int)info.ssi_signo);
        } else if (info.ssi_signo != SIGCHLD) {
            s->ends = true;
        }
    }
    while ((pid = waitpid(-1, &status, WNOHANG | WUNTRACED | WCONTINUED)) > 0) {
        on_child(s, pid, status);
    }
}

/* Returns whether `listener`, which may be -1, has a connection. */
static bool handle_events(struct sandbox *s, int listener, int wait_ms)
{
    struct pollfd fds[] = {{.fd = listener, .events = POLLIN},
                           {.fd = s->parent, .events = POLLIN},
                           {.fd = s->o->until_eof ? STDIN_FILENO : -1, .events = POLLIN},
                           {.fd = s->signals, .events = POLLIN}};
    char ignored[256];

    (void)poll(fds, sizeof(fds) / sizeof(fds[0]), wait_ms);
    if (fds[1].revents != 0) {
        s->ends = true;
    }
    if (fds[2].revents != 0 && read(STDIN_FILENO, ignored, sizeof(ignored)) <= 0) {
        s->ends = true;
    }
    read_signals(s);
    return fds[0].revents != 0;
}

uint64_t sandbox_deadline(const struct sandbox *s)
{
    return clock_now_ms() + s->o->timeout_ms;
}

bool sandbox_wait(struct sandbox *s, uint64_t deadline_ms, const char *what)
{
    (void)handle_events(s, -1, WAIT_MS);
    if (s->is_local) {
        sandbox_local_refresh(s);
    }
    if (s->ends) {
        return sandbox_fail(s, "the sandbox has ended");
    }
    if (clock_now_ms() >= deadline_ms) {
        return sandbox_fail(s, "%s after %g s", what, (double)s->o->timeout_ms / 1000);
    }
    return true;
}

/* --- Beginning ---------------------------------------------------------------------- */

bool sandbox_set_directory(struct sandbox *s, const char *dir)
{
    char path[PATH_MAX];

    if (realpath(dir, path) == NULL) {
        return sandbox_fail(s, "%.1000s: %s", dir, strerror(errno));
    }
    if (!text_copy(s->dir, sizeof(s->dir), path, strlen(path))) {
        return sandbox_fail(s, "the directory must be at most %d bytes long", SANDBOX_DIR_MAX - 1);
    }
    (void)snprintf(s->ca_file, sizeof(s->ca_file), "%s/certs/ca.crt", s->dir);
    (void)snprintf(s->token_file, sizeof(s->token_file), "%s/admin.token", s->dir);
    return true;
}

void sandbox_close_inherited(void)
{
    DIR *files = opendir("/proc/self/fd");
    const struct dirent *file;

    while (files != NULL && (file = readdir(files)) != NULL) {
        uint64_t fd = 0;

        if (decimal_parse(file->d_name, strlen(file->d_name), &fd) && fd > STDERR_FILENO &&
            (int)fd != dirfd(files)) {
            (void)close((int)fd);
        }
    }
    if (files != NULL) {
        (void)closedir(files);
    }
}

/* The proxy needs two descriptors for each connection of each program. */
static void raise_file_limit(struct sandbox *s)
{
    struct rlimit raised;

    (void)getrlimit(RLIMIT_NOFILE, &s->files);
    raised = s->files;
    raised.rlim_cur = MIN(raised.rlim_max, (rlim_t)FILES_MAX);
    if (raised.rlim_cur > s->files.rlim_cur) {
        (void)setrlimit(RLIMIT_NOFILE, &raised);
    }
}

/* Creates the directory, and locks it until the process exits. */
static bool open_directory(struct sandbox *s)
{
    const char *temporary = getenv("TMPDIR");
    char wanted[PATH_MAX];
    bool exists;
    int lock;

    if (s->o->dir != NULL) {
        (void)snprintf(wanted, sizeof(wanted), "%s", s->o->dir);
        exists = mkdir(wanted, 0700) == 0 || errno == EEXIST;
    } else {
        if (temporary == NULL || temporary[0] == '\0') {
            temporary = "/tmp";
        }
        (void)snprintf(wanted, sizeof(wanted), "%s/callsign-sandbox-XXXXXX", temporary);
        exists = mkdtemp(wanted) != NULL;
    }
    if (!exists) {
        return sandbox_fail(s, "%.1000s: %s", wanted, strerror(errno));
    }
    if (!sandbox_set_directory(s, wanted)) {
        return false;
    }
    if (sandbox_is_local(s->dir)) {
        return sandbox_fail(s, "%s has a cluster of deploy/local-cluster", s->dir);
    }
    lock = open(s->dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (lock < 0 || flock(lock, LOCK_EX | LOCK_NB) != 0) {
        if (errno == EWOULDBLOCK) {
            return sandbox_fail(s, "%s: another sandbox runs there", s->dir);
        }
        return sandbox_fail(s, "%s: %s", s->dir, strerror(errno));
    }
    return true;
}

/* Appends the endpoints, separated by commas, with `quote` around each. */
static void put_endpoints(const struct sandbox *s, struct text_buf *t, const char *quote)
{
    for (unsigned id = 1; id <= s->count; id++) {
        char url[SANDBOX_URL_MAX];

        sandbox_endpoint(s, id, url);
        if (id > 1) {
            text_put_string(t, ",");
        }
        text_put_string(t, quote);
        text_put_string(t, url);
        text_put_string(t, quote);
    }
}

static void put_json(const struct sandbox *s, struct text_buf *t)
{
    text_put_string(t, "{\"dir\":");
    text_put_json(t, s->dir);
    text_put_string(t, ",\"endpoints\":[");
    put_endpoints(s, t, "\"");
    if (s->o->secure) {
        text_put_string(t, "],\"ca\":");
        text_put_json(t, s->ca_file);
        text_put_string(t, ",\"token_file\":");
        text_put_json(t, s->token_file);
    } else {
        text_put_string(t, "],\"ca\":null,\"token_file\":null");
    }
    text_put_string(t, "}\n");
}

void sandbox_put_quoted(struct text_buf *t, const char *word)
{
    text_put_string(t, "'");
    for (const char *at = word; *at != '\0'; at++) {
        if (*at == '\'') {
            text_put_string(t, "'\\''");
        } else {
            text_put(t, at, 1);
        }
    }
    text_put_string(t, "'");
}

/* Appends the shell command that does the same as set_variable(). */
static void put_variable(struct text_buf *t, const char *name, const char *value)
{
    if (value[0] == '\0' && getenv(name) == NULL) {
        return; /* scripts may expect only lines with "export" */
    }
    if (value[0] == '\0') {
        text_put_string(t, "unset ");
        text_put_string(t, name);
        text_put_string(t, "\n");
        return;
    }
    text_put_string(t, "export ");
    text_put_string(t, name);
    text_put_string(t, "=");
    sandbox_put_quoted(t, value);
    text_put_string(t, "\n");
}

/* An empty value unsets the variable, so that no setting for another cluster is inherited. */
static bool set_variable(const char *name, const char *value)
{
    if (value[0] == '\0') {
        return unsetenv(name) == 0;
    }
    return setenv(name, value, 1) == 0;
}

/* Appends the variables for clients to `out`. If that is NULL, sets them, which can fail. */
static bool pass_variables(const struct sandbox *s, struct text_buf *out)
{
    struct text_buf endpoints;
    bool is_done = true;

    text_init(&endpoints, SANDBOX_TEXT_MAX);
    put_endpoints(s, &endpoints, "");
    const char *const variables[][2] = {{"CALLSIGN_ENDPOINTS", text_string(&endpoints)},
                                        {"CALLSIGN_SANDBOX", s->dir},
                                        {"CALLSIGN_CA", s->o->secure ? s->ca_file : ""},
                                        {"CALLSIGN_TOKEN_FILE", s->o->secure ? s->token_file : ""},
                                        {"CALLSIGN_PROFILE", ""}};

    for (size_t i = 0; i < sizeof(variables) / sizeof(variables[0]); i++) {
        const char *name = variables[i][0], *value = variables[i][1];

        if (out != NULL) {
            put_variable(out, name, value);
        } else if (!set_variable(name, value)) {
            is_done = false;
        }
    }
    text_fini(&endpoints);
    return is_done;
}

/* Prints how clients reach the cluster. The command of `run` gets variables instead. */
static bool announce(struct sandbox *s)
{
    struct text_buf out;
    bool is_done = true;

    text_init(&out, (size_t)8 * SANDBOX_TEXT_MAX);
    if (s->o->json) {
        put_json(s, &out);
    } else if (!s->o->runs) {
        (void)pass_variables(s, &out);
    }
    if (fputs(text_string(&out), stdout) < 0 || fflush(stdout) != 0) {
        is_done = false;
    }
    text_fini(&out);
    if (!is_done) {
        return sandbox_fail(s, "cannot print the endpoints: %s", strerror(errno));
    }
    return true;
}

static void note_inherited(struct sandbox *s)
{
    FD_ZERO(&s->inherited);
    for (int fd = 0; fd < FD_SETSIZE; fd++) {
        if (fcntl(fd, F_GETFD) >= 0) {
            FD_SET(fd, &s->inherited);
        }
    }
}

/* libcurl 7.88 opens a socket pair without close-on-exec for each connection. The supervisor has
 * far fewer than FD_SETSIZE descriptors when the command starts. */
static void close_own_descriptors(const struct sandbox *s)
{
    for (int fd = 0; fd < FD_SETSIZE; fd++) {
        if (!FD_ISSET(fd, &s->inherited)) {
            (void)close(fd);
        }
    }
}

/* The command joins `group`, the process group of the supervisor's parent, to share its
 * terminal. */
static bool start_command(struct sandbox *s, pid_t group, const sigset_t *mask)
{
    const pid_t supervisor = getpid(), pid = fork();

    if (pid == 0) {
        if (prctl(PR_SET_PDEATHSIG, SIGKILL) != 0 || getppid() != supervisor) {
            _exit(SANDBOX_RUN_FAILED);
        }
        /* Not in the supervisor, whose other threads may read the environment. */
        if (!pass_variables(s, NULL)) {
            (void)dprintf(STDERR_FILENO, "callsign: cannot export the endpoints\n");
            _exit(SANDBOX_RUN_FAILED);
        }
        close_own_descriptors(s);
        (void)setpgid(0, group);
        (void)setrlimit(RLIMIT_NOFILE, &s->files);
        (void)signal(SIGPIPE, SIG_DFL);
        (void)sigprocmask(SIG_SETMASK, mask, NULL);
        (void)execvp(s->o->rest[0], s->o->rest);
        const int why = errno;

        (void)dprintf(STDERR_FILENO, "callsign: %s: %s\n", s->o->rest[0], strerror(why));
        _exit(why == ENOENT ? SHELL_NOT_FOUND : SHELL_NOT_EXECUTABLE);
    }
    if (pid < 0) {
        return sandbox_fail(s, "cannot start the command: %s", strerror(errno));
    }
    s->command = pid;
    return true;
}

/* Lets the supervisor's parent exit. Also closes the output, because the caller may wait for
 * EOF. */
static void detach(struct sandbox *s)
{
    const int nothing = open("/dev/null", O_RDWR | O_CLOEXEC);

    for (int fd = STDIN_FILENO; fd <= STDERR_FILENO; fd++) {
        (void)dup2(nothing, fd);
    }
    (void)send(s->parent, "", 1, MSG_NOSIGNAL);
    (void)close(s->parent);
    s->parent = -1;
}

/* --- The supervisor ----------------------------------------------------------------- */

static void serve(struct sandbox *s, int listener, struct sandbox_schedule *schedule)
{
    while (!s->ends) {
        const uint64_t now_ms = clock_now_ms(), next_ms = schedule->next_ms;
        int wait_ms = -1;

        if (next_ms <= now_ms) {
            sandbox_step(s, schedule);
            continue;
        }
        if (next_ms != UINT64_MAX) {
            wait_ms = (int)(next_ms - now_ms);
        }
        if (handle_events(s, listener, wait_ms) && !s->ends) {
            sandbox_serve(s, listener);
        }
    }
}

/* Kills all descendants. Replicas lose no data through SIGKILL, and a command that still runs is no
 * longer needed. */
static void end_descendants(struct sandbox *s)
{
    for (unsigned id = 1; id <= s->count; id++) {
        if (s->replicas[id].pid != 0 && kill(s->replicas[id].pid, SIGKILL) == 0) {
            (void)waitpid(s->replicas[id].pid, NULL, 0);
        }
    }
    while (waitpid(-1, NULL, WNOHANG) >= 0) {
        if (descendants_signal(SIGKILL) != DESCENDANTS_SIGNALLED) {
            break;
        }
        if (waitpid(-1, NULL, 0) <= 0) {
            break;
        }
    }
}

static bool prepare_supervisor(struct sandbox *s)
{
    const sigset_t handled = handled_signals();

    note_inherited(s);
    raise_file_limit(s);
    s->signals = signalfd(-1, &handled, SFD_NONBLOCK | SFD_CLOEXEC);
    if (s->signals < 0) {
        return sandbox_fail(s, "signalfd: %s", strerror(errno));
    }
    return open_directory(s);
}

static bool start_for_driver(struct sandbox *s)
{
    if (!s->o->driver->prepare(s)) {
        return false;
    }
    if (!prepare_supervisor(s)) {
        return false;
    }
    return sandbox_open(s);
}

/* Starts the cluster, and the command of `run`. */
static bool start_sandbox(struct sandbox *s, pid_t group, const sigset_t *mask, int *ret_listener)
{
    if (!prepare_supervisor(s)) {
        return false;
    }
    *ret_listener = sandbox_listen(s);
    if (*ret_listener < 0) {
        return false;
    }
    if (!sandbox_open(s) || !announce(s)) {
        return false;
    }
    if (!s->o->runs) {
        return true;
    }
    if (!sandbox_record(s)) {
        return false;
    }
    return start_command(s, group, mask);
}

static int supervise(struct sandbox *s, struct sandbox_schedule *schedule, const sigset_t *mask)
{
    const pid_t group = getpgrp();
    int listener = -1;

    if (s->o->detach) {
        (void)setsid();
    } else {
        (void)setpgid(0, 0);
    }
    (void)prctl(PR_SET_CHILD_SUBREAPER, 1);
    if (s->o->driver != NULL) {
        const bool is_ready = start_for_driver(s);

        s->o->driver->run(s, is_ready);
    } else if (start_sandbox(s, group, mask, &listener)) {
        s->status = s->o->runs ? SANDBOX_RUN_FAILED : SANDBOX_DONE;
        if (s->o->detach) {
            detach(s);
        }
        serve(s, listener, schedule);
        sandbox_report(s);
        sandbox_warn(s, schedule);
    } else {
        (void)fprintf(stderr, "callsign: %s\n", s->text);
        s->status = s->o->runs ? SANDBOX_RUN_FAILED : SANDBOX_FAILED;
        sandbox_report(s);
    }
    end_descendants(s);
    sandbox_close(s);
    if (s->o->dir == NULL && s->dir[0] != '\0' && !sandbox_remove(s, s->dir)) {
        (void)fprintf(stderr, "callsign: %s\n", s->text);
    }
    if (s->o->driver != NULL) {
        return s->o->driver->finish(s);
    }
    return s->status;
}

/* --- The first process -------------------------------------------------------------- */

/* Passes signals on until the supervisor has ended or detached. */
static int await_supervisor(const struct sandbox_options *o, pid_t supervisor, int link)
{
    const sigset_t handled = handled_signals();
    struct pollfd fds[] = {{.fd = link, .events = POLLIN},
                           {.fd = signalfd(-1, &handled, SFD_CLOEXEC), .events = POLLIN}};
    const bool shares_terminal = o->runs && o->driver == NULL;
    struct signalfd_siginfo info;
    int status = 0;
    char detached;

    while (fds[0].revents == 0) {
        (void)poll(fds, 2, -1);
        if (fds[1].revents == 0 || read(fds[1].fd, &info, sizeof(info)) != sizeof(info)) {
            continue;
        }
        /* Do not forward signals of the terminal: the command of `run` gets them directly. */
        if (info.ssi_signo != SIGCHLD && !(shares_terminal && info.ssi_code == SI_KERNEL)) {
            (void)kill(supervisor, (int)info.ssi_signo);
        }
    }
    if (read(link, &detached, 1) == 1) {
        return SANDBOX_DONE;
    }
    if (waitpid(supervisor, &status, 0) <= 0) {
        return SANDBOX_FAILED;
    }
    return shell_status(status);
}

int sandbox_supervise(const struct sandbox_options *o)
{
    static struct sandbox s;
    const sigset_t handled = handled_signals();
    struct sandbox_schedule schedule;
    sigset_t mask, blocked = handled;
    int link[2];
    pid_t pid = -1;

    if (!sandbox_plan(o, &schedule)) {
        return SANDBOX_USAGE;
    }
    if (o->detach) {
        sandbox_close_inherited();
    }
    (void)signal(SIGCHLD, SIG_DFL);
    /* The supervisor uses the terminal from the background. */
    (void)sigaddset(&blocked, SIGTTOU);
    (void)sigaddset(&blocked, SIGTTIN);
    (void)sigprocmask(SIG_BLOCK, &blocked, &mask);
    if (socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, link) == 0) {
        pid = fork();
    }
    if (pid < 0) {
        perror("callsign: cannot start the sandbox");
        return o->runs ? SANDBOX_RUN_FAILED : SANDBOX_FAILED;
    }
    if (pid != 0) {
        (void)close(link[1]);
        return await_supervisor(o, pid, link[0]);
    }
    (void)close(link[0]);
    s = (struct sandbox){.o = o, .count = (unsigned)o->replicas, .parent = link[1]};
    return supervise(&s, &schedule, &mask);
}
