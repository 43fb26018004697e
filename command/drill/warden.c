#include "command/drill/warden.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <poll.h>
#include <spawn.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/signalfd.h>
#include <sys/socket.h>
#include <termios.h>
#include <unistd.h>

#include "command/descendants.h"
#include "command/run/helper.h"
#include "command/sandbox/port.h"
#include "command/sandbox/sandbox.h"
#include "command/shell.h"

enum { KILL_MS = 10000, ENDPOINTS_BYTES = 512 };

/* The processes that get a signal. */
enum warden_target { WARDEN_ALL, WARDEN_FIRST, WARDEN_OTHERS };

struct warden_order {
    int signal; /* 0 to start the command */
    enum warden_target target;
    char endpoints[ENDPOINTS_BYTES];
    char dir[PATH_MAX];
};

struct warden_report {
    bool is_response; /* to an order; otherwise the first or the last process has exited */
    int error;
    pid_t pid; /* of the first process, or 0 if it does not run */
    int status;
    bool has_processes;
};

/* --- The warden, whose standard input is the socket --------------------------------- */

/* No setting for another cluster may reach the instance. */
static void clear_variables(void)
{
    char **kept = environ;

    for (char **variable = environ; *variable != NULL; variable++) {
        if (strncmp(*variable, "CALLSIGN_", strlen("CALLSIGN_")) != 0) {
            *kept++ = *variable;
        }
    }
    *kept = NULL;
}

/* Returns 0 or an errno value. */
static int spawn_instance(char **command, const struct warden_order *order, pid_t *ret_pid)
{
    posix_spawn_file_actions_t files;
    posix_spawnattr_t attributes;
    sigset_t none, all;
    int error;

    if (setenv("CALLSIGN_ENDPOINTS", order->endpoints, 1) != 0) {
        return errno;
    }
    if (setenv("CALLSIGN_SANDBOX", order->dir, 1) != 0) {
        return errno;
    }
    (void)sigemptyset(&none);
    (void)sigfillset(&all);
    (void)posix_spawnattr_init(&attributes);
    (void)posix_spawnattr_setsigmask(&attributes, &none);
    (void)posix_spawnattr_setsigdefault(&attributes, &all);
    (void)posix_spawnattr_setflags(&attributes, POSIX_SPAWN_SETSIGMASK | POSIX_SPAWN_SETSIGDEF |
                                                    POSIX_SPAWN_SETPGROUP);
    (void)posix_spawn_file_actions_init(&files);
    error = posix_spawn_file_actions_addopen(&files, STDIN_FILENO, "/dev/null", O_RDONLY, 0);
    if (error == 0) {
        error = posix_spawnp(ret_pid, command[0], &files, &attributes, command, environ);
    }
    (void)posix_spawn_file_actions_destroy(&files);
    (void)posix_spawnattr_destroy(&attributes);
    return error;
}

/* Returns 0 or an errno value. */
static int signal_first(const struct warden_report *state, int number)
{
    if (state->pid != 0 && kill(state->pid, number) != 0) {
        return errno;
    }
    return 0;
}

/* Returns 0 or an errno value. */
static int signal_all(struct warden_report *state, int number, pid_t spared)
{
    const struct descendants_order order = {.number = number, .spared = spared};

    if (descendants_signal_some(&order) != DESCENDANTS_SIGNALLED) {
        return EPERM;
    }
    if (number == SIGSTOP) {
        (void)descendants_signal_some(&order); /* for those forked meanwhile */
    }
    if (number == SIGKILL) {
        (void)descendants_kill(KILL_MS);
        state->pid = 0;
        state->has_processes = false;
    }
    return 0;
}

static void report_exits(struct warden_report *state)
{
    bool has_news = false;
    int status;
    pid_t pid;

    while ((pid = waitpid(-1, &status, WNOHANG)) > 0) {
        if (pid == state->pid) {
            state->pid = 0;
            state->status = shell_status(status);
            has_news = true;
        }
    }
    if (pid < 0 && state->has_processes) {
        state->has_processes = false;
        has_news = true;
    }
    if (has_news) {
        state->is_response = false;
        (void)send(STDIN_FILENO, state, sizeof(*state), MSG_NOSIGNAL);
    }
}

static void serve_orders(char **command, int children)
{
    struct pollfd fds[] = {{.fd = STDIN_FILENO, .events = POLLIN},
                           {.fd = children, .events = POLLIN}};
    struct warden_report state = {.pid = 0};

    while (fds[0].fd >= 0) {
        struct signalfd_siginfo ignored;
        struct warden_order order;

        (void)poll(fds, 2, -1);
        (void)!read(children, &ignored, sizeof(ignored));
        report_exits(&state);
        if (!helper_receive(&fds[0].fd, false, &order, sizeof(order))) {
            continue;
        }
        if (order.signal == 0) {
            state.error = spawn_instance(command, &order, &state.pid);
            state.has_processes = state.error == 0;
        } else if (order.target == WARDEN_FIRST) {
            state.error = signal_first(&state, order.signal);
        } else if (order.target == WARDEN_OTHERS) {
            state.error = signal_all(&state, order.signal, state.pid);
        } else {
            state.error = signal_all(&state, order.signal, 0);
        }
        state.is_response = true;
        (void)send(STDIN_FILENO, &state, sizeof(state), MSG_NOSIGNAL);
    }
}

static _Noreturn void become_warden(int socket, int terminal, char **command, unsigned number)
{
    sigset_t child;
    int children;

    (void)prctl(PR_SET_NAME, "drill-warden"); /* so that it outlives `pkill -9 callsign` */
    (void)prctl(PR_SET_CHILD_SUBREAPER, 1);
    (void)setsid();
    (void)dup2(socket, STDIN_FILENO);
    (void)dup2(terminal, STDOUT_FILENO);
    (void)dup2(terminal, STDERR_FILENO);
    sandbox_close_inherited();
    clear_variables();
    (void)sigemptyset(&child);
    (void)sigaddset(&child, SIGCHLD);
    children = signalfd(-1, &child, SFD_NONBLOCK | SFD_CLOEXEC);
    if (children < 0 || !helper_export("CALLSIGN_INSTANCE", number)) {
        _exit(EXIT_FAILURE);
    }
    serve_orders(command, children);
    (void)descendants_kill(KILL_MS);
    _exit(EXIT_SUCCESS);
}

/* --- The owner ---------------------------------------------------------------------- */

/* Returns the other side of a pseudoterminal, which passes bytes unchanged, or -1. */
static int open_terminal(int master)
{
    struct termios modes;
    char path[PATH_MAX];
    int fd;

    if (unlockpt(master) != 0 || ptsname_r(master, path, sizeof(path)) != 0) {
        return -1;
    }
    fd = open(path, O_RDWR | O_NOCTTY | O_CLOEXEC);
    if (fd < 0 || tcgetattr(fd, &modes) != 0) {
        return port_close(fd);
    }
    cfmakeraw(&modes);
    if (tcsetattr(fd, TCSANOW, &modes) != 0) {
        return port_close(fd);
    }
    return fd;
}

bool warden_init(struct warden *w, char **command, unsigned number)
{
    sigset_t mask;
    int terminal;
    pid_t pid;

    *w = (struct warden){.socket = -1};
    w->output = posix_openpt(O_RDWR | O_NOCTTY | O_NONBLOCK | O_CLOEXEC);
    if (w->output < 0) {
        return false;
    }
    terminal = open_terminal(w->output);
    if (terminal < 0) {
        return false;
    }
    pid = helper_fork(&w->socket, &mask);
    if (pid == 0) {
        become_warden(w->socket, terminal, command, number);
    }
    (void)port_close(terminal);
    return pid > 0;
}

static bool take_reports(struct warden *w, bool awaits_response)
{
    struct warden_report report;

    while (helper_receive(&w->socket, awaits_response, &report, sizeof(report))) {
        w->runs = report.pid != 0;
        w->status = report.status;
        w->has_processes = report.has_processes;
        if (report.is_response) {
            errno = report.error;
            return report.error == 0;
        }
    }
    errno = EPIPE;
    return w->socket >= 0;
}

static bool give_order(struct warden *w, const struct warden_order *order)
{
    if (send(w->socket, order, sizeof(*order), MSG_NOSIGNAL) < 0) {
        return false;
    }
    return take_reports(w, true);
}

bool warden_start(struct warden *w, const char *endpoints, const char *dir)
{
    struct warden_order order = {.signal = 0};

    (void)snprintf(order.endpoints, sizeof(order.endpoints), "%s", endpoints);
    (void)snprintf(order.dir, sizeof(order.dir), "%s", dir);
    return give_order(w, &order);
}

bool warden_signal(struct warden *w, int number)
{
    const enum warden_target target = number == SIGTERM ? WARDEN_FIRST : WARDEN_ALL;
    const struct warden_order order = {.signal = number, .target = target};

    return give_order(w, &order);
}

bool warden_kill_first(struct warden *w)
{
    const struct warden_order order = {.signal = SIGKILL, .target = WARDEN_FIRST};

    return give_order(w, &order);
}

bool warden_freeze_others(struct warden *w)
{
    const struct warden_order order = {.signal = SIGSTOP, .target = WARDEN_OTHERS};

    return give_order(w, &order);
}

bool warden_poll(struct warden *w)
{
    return take_reports(w, false);
}
