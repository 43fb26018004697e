#include "command/run/checker.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/signalfd.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/clock.h"
#include "command/descendants.h"
#include "command/options/options.h"
#include "command/run/health_url.h"
#include "command/run/helper.h"
#include "command/shell.h"

enum {
    LINE_BYTES = 200,
    OUTPUT_BYTES = 64 << 10, /* the capacity of a pipe */
    KILL_WAIT_MS = 1000,     /* a process that waits for a dead disk cannot be killed */
    NOT_EXECUTABLE = 126,    /* an exit status of the shell */
    ORDER_CANCEL = 0,        /* any other order is the fencing token for a new check */
};

/* The state of the checker itself. */
struct checker_process {
    const struct options_health *o;
    int owner;     /* the socket to `callsign run` */
    int exits;     /* a signalfd for SIGCHLD */
    sigset_t mask; /* the signals that a check blocks */
};

struct checker_attempt {
    pid_t pid;
    bool has_exited;
    int status;
    int output;            /* a pipe, or -1 after its end */
    char line[LINE_BYTES]; /* the beginning of the last line that is not blank */
    size_t column;         /* 0 until the current line replaces it */
};

/* --- In the check ---------------------------------------------------------------------------- */

static _Noreturn void exec_check(const struct checker_process *p, int output)
{
    (void)setpgid(0, 0);
    (void)prctl(PR_SET_PDEATHSIG, SIGKILL);
    (void)dup2(output, STDOUT_FILENO);
    (void)dup2(output, STDERR_FILENO);
    if (p->o->url != NULL) {
        _exit((int)health_url_fetch(p->o->url));
    }
    (void)signal(SIGPIPE, SIG_DFL);
    (void)sigprocmask(SIG_SETMASK, &p->mask, NULL);
    (void)execl("/bin/sh", "sh", "-c", p->o->command, (char *)NULL);
    perror("/bin/sh");
    _exit(SHELL_NOT_FOUND);
}

/* --- In the checker -------------------------------------------------------------------------- */

/* Returns 0, or an error number. */
static int fork_check(const struct checker_process *p, uint64_t token, struct checker_attempt *a)
{
    int fds[2], error;

    if (!helper_export("CALLSIGN_REVISION", token)) {
        return errno;
    }
    if (pipe2(fds, O_CLOEXEC) != 0) {
        return errno;
    }
    a->pid = fork();
    error = errno;
    if (a->pid == 0) {
        exec_check(p, fds[1]);
    }
    (void)close(fds[1]);
    if (a->pid < 0) {
        (void)close(fds[0]);
        return error;
    }
    (void)setpgid(a->pid, a->pid); /* either process may run first */
    (void)fcntl(fds[0], F_SETFL, O_NONBLOCK);
    a->output = fds[0];
    return 0;
}

static void note_byte(struct checker_attempt *a, char byte)
{
    const bool is_indent = a->column == 0 && (byte == ' ' || byte == '\t');

    if (byte == '\n' || byte == '\r') {
        a->column = 0;
    } else if (byte != '\0' && !is_indent && a->column < LINE_BYTES - 1) {
        a->line[a->column++] = byte;
        a->line[a->column] = '\0';
    }
}

static void close_output(struct checker_attempt *a)
{
    if (a->output >= 0) {
        (void)close(a->output);
        a->output = -1;
    }
}

static void read_output(struct checker_attempt *a)
{
    static char bytes[OUTPUT_BYTES];
    ssize_t n;

    if (a->output < 0) {
        return;
    }
    n = read(a->output, bytes, sizeof(bytes));
    for (ssize_t i = 0; i < n; i++) {
        note_byte(a, bytes[i]);
    }
    if (n == 0) {
        close_output(a);
    }
}

static void reap_check(const struct checker_process *p, struct checker_attempt *a)
{
    struct signalfd_siginfo info;
    int status;
    pid_t pid;

    if (read(p->exits, &info, sizeof(info)) < 0) {
        return;
    }
    while ((pid = waitpid(-1, &status, WNOHANG)) > 0) {
        if (pid == a->pid) {
            a->has_exited = true;
            a->status = status;
        }
    }
}

/* Waits until the check exits, its time is over, or `callsign run` cancels it or dies. The end of
 * the output says nothing, because descendants share the pipe. */
static void await_check(const struct checker_process *p, struct checker_attempt *a)
{
    uint64_t now_ms = clock_awake_ms();
    const uint64_t end_ms = now_ms + p->o->timeout_ms;

    while (!a->has_exited && now_ms < end_ms) {
        struct pollfd in[] = {{.fd = p->owner, .events = POLLIN},
                              {.fd = p->exits, .events = POLLIN},
                              {.fd = a->output, .events = POLLIN}};

        (void)poll(in, 3, (int)(end_ms - now_ms));
        if (in[0].revents != 0) {
            return;
        }
        now_ms = clock_awake_ms();
        read_output(a);
        reap_check(p, a);
    }
}

static void describe_failure(const struct options_health *o, const struct checker_attempt *a,
                             struct checker_result *result)
{
    char how[CHECKER_WHY_BYTES - LINE_BYTES - sizeof(": ")] = "";
    const char *separator = "";

    if (!a->has_exited) {
        (void)snprintf(how, sizeof(how), "timed out after %g s", (double)o->timeout_ms / 1000);
    } else if (WIFSIGNALED(a->status)) {
        (void)snprintf(how, sizeof(how), "killed by signal %d", WTERMSIG(a->status));
    } else if (o->url == NULL) {
        (void)snprintf(how, sizeof(how), "exit status %d", WEXITSTATUS(a->status));
    }
    if (how[0] != '\0' && a->line[0] != '\0') {
        separator = ": ";
    }
    (void)snprintf(result->why, sizeof(result->why), "%s%s%s", how, separator, a->line);
    if (how[0] != '\0') {
        (void)snprintf(result->how, sizeof(result->how), "%s", how);
    } else {
        /* The line is that of health_url_fetch(). */
        (void)snprintf(result->how, sizeof(result->how), "%.*s", (int)strcspn(a->line, ":"),
                       a->line);
    }
}

static enum health_outcome classify_check(const struct options_health *o,
                                          const struct checker_attempt *a)
{
    const int status = WEXITSTATUS(a->status);

    if (!a->has_exited) {
        return HEALTH_TIMED_OUT;
    }
    if (!WIFEXITED(a->status)) {
        return HEALTH_FAILED;
    }
    if (o->url != NULL) {
        return (enum health_outcome)status;
    }
    if (status == EXIT_SUCCESS) {
        return HEALTH_PASSED;
    }
    if (status == NOT_EXECUTABLE || status == SHELL_NOT_FOUND) {
        return HEALTH_NOT_STARTED;
    }
    if (strstr(o->command, "curl ") != NULL) {
        return health_url_classify(status);
    }
    return HEALTH_FAILED;
}

static struct checker_result run_check(const struct checker_process *p, uint64_t token)
{
    struct checker_attempt a = {.output = -1};
    struct checker_result result = {.outcome = HEALTH_NOT_STARTED};
    const int error = fork_check(p, token, &a);

    if (error != 0) {
        (void)snprintf(result.why, sizeof(result.why), "it cannot be started: %s", strerror(error));
        memcpy(result.how, result.why, sizeof(result.how));
        return result;
    }
    await_check(p, &a);

    /* Read first: a shell may report the death of its child before it is killed itself. */
    read_output(&a);
    (void)kill(-a.pid, SIGKILL); /* unlike a scan of /proc, this cannot be outrun by forks */
    (void)descendants_kill(KILL_WAIT_MS);
    close_output(&a);

    result.outcome = classify_check(p->o, &a);
    describe_failure(p->o, &a, &result);
    return result;
}

/* Leaves the terminal, the pipeline and the service manager of `callsign run` to its command. */
static bool detach_checker(void)
{
    if (!helper_leave_pipeline()) {
        return false;
    }
    (void)setsid();
    (void)unsetenv("NOTIFY_SOCKET");
    (void)unsetenv("WATCHDOG_USEC");
    (void)unsetenv("WATCHDOG_PID");
    return true;
}

static bool prepare_checker(struct checker_process *p)
{
    sigset_t exits;

    (void)prctl(PR_SET_NAME, CHECKER_NAME);
    (void)signal(SIGCHLD, SIG_DFL); /* if SIGCHLD is ignored, waitpid() gets no status */
    (void)sigemptyset(&exits);
    (void)sigaddset(&exits, SIGCHLD);
    p->exits = signalfd(-1, &exits, SFD_NONBLOCK | SFD_CLOEXEC);
    if (p->exits < 0) {
        return false;
    }
    if (prctl(PR_SET_CHILD_SUBREAPER, 1) != 0) {
        return false;
    }
    return detach_checker();
}

/* The main loop of the checker. All signals are blocked. */
static _Noreturn void serve_checks(struct checker_process *p)
{
    uint64_t order;

    if (!prepare_checker(p)) {
        perror("callsign: the health check cannot be supervised");
        _exit(EXIT_FAILURE);
    }
    while (recv(p->owner, &order, sizeof(order), 0) == sizeof(order)) {
        if (order != ORDER_CANCEL) {
            const struct checker_result result = run_check(p, order);

            (void)send(p->owner, &result, sizeof(result), MSG_NOSIGNAL);
        }
    }
    _exit(EXIT_SUCCESS);
}

/* --- In callsign run ------------------------------------------------------------------------- */

bool checker_start(struct checker *c, const struct options_health *o, int foreign_fd)
{
    struct checker_process own = {.o = o};

    c->pid = helper_fork(&c->fd, &own.mask);
    if (c->pid == 0) {
        (void)close(foreign_fd);
        own.owner = c->fd;
        serve_checks(&own);
    }
    return c->pid > 0;
}

static void send_order(const struct checker *c, uint64_t order)
{
    (void)send(c->fd, &order, sizeof(order), MSG_NOSIGNAL | MSG_DONTWAIT);
}

void checker_begin(const struct checker *c, uint64_t token)
{
    send_order(c, token);
}

void checker_cancel(const struct checker *c)
{
    send_order(c, ORDER_CANCEL);
}

bool checker_receive(struct checker *c, struct checker_result *ret_result)
{
    helper_continue(c->pid);
    return helper_receive(&c->fd, false, ret_result, sizeof(*ret_result));
}

void checker_finish(struct checker *c)
{
    const bool was_killed = c->fd < 0;

    if (c->pid == 0) {
        return;
    }
    if (!helper_finish(c->pid, &c->fd) || was_killed) {
        (void)descendants_kill(KILL_WAIT_MS);
    }
    c->pid = 0;
}
