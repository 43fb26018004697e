#include "command/run/reaper.h"

#include <errno.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include <sys/prctl.h>
#include <sys/signalfd.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/clock.h"
#include "command/descendants.h"
#include "command/run/helper.h"
#include "command/run/run_signals.h"
#include "command/shell.h"

enum {
    /* The timeout of poll() pauses while the machine is suspended, but the deadline does not. So
     * the clock is read at this interval. */
    POLL_INTERVAL_MS = 100,
    /* The pause before SIGKILL is sent again. It doubles up to KILL_AGAIN_MAX_MS while descendants
     * are left. */
    KILL_AGAIN_MS = 10,
    KILL_AGAIN_MAX_MS = 1000,
};

static const struct descendants_order KILL_ORDER = {.number = SIGKILL};

/* The state of the reaper itself. */
struct reaping {
    struct reaper owner; /* the process `callsign run`, and the socket to it */
    struct reaper_job job;
    sigset_t mask; /* the signals that the command blocks */
    int signals;   /* a signalfd */
    pid_t command; /* 0 until the command is started */
    bool has_exited;
    bool is_vacated; /* see REAPER_VACATED */
    uint64_t deadline_ms;
    int kill_again_ms;      /* the pause before the next SIGKILL, or 0 until killing begins */
    bool is_late;           /* a scan was given up for the kill */
    bool has_killed;        /* SIGKILL was sent at least once */
    bool has_reported_kill; /* a report for each process could fill the socket */
    bool denied;
    bool must_leave;
    /* The orders that need a scan of /proc, and have not been carried out. */
    sigset_t pending;
};

void reaper_send(const struct reaper *r, enum reaper_word word, uint64_t value)
{
    const struct reaper_message m = {.word = word, .value = value};

    /* Never block, because the receiving process may be stopped. */
    (void)send(r->fd, &m, sizeof(m), MSG_NOSIGNAL | MSG_DONTWAIT);
}

bool reaper_receive(struct reaper *r, bool waits, struct reaper_message *ret)
{
    return helper_receive(&r->fd, waits, ret, sizeof(*ret));
}

/* --- In the command ------------------------------------------------------------------ */

/* Waits for SIGCONT, and executes the command. All signals must be blocked. `callsign run` sends
 * SIGCONT after it has handed over the terminal, if the lease is still valid. */
static _Noreturn void exec_command(const struct reaping *r, pid_t parent)
{
    sigset_t begin;
    int number;

    (void)setpgid(0, 0);
    (void)prctl(PR_SET_PDEATHSIG, SIGKILL);
    if (getppid() != parent) { /* the parent died before prctl() */
        _exit(SHELL_NOT_FOUND);
    }
    (void)sigemptyset(&begin);
    (void)sigaddset(&begin, SIGCONT);
    (void)sigaddset(&begin, SIGTSTP); /* because SIGTSTP discards a pending SIGCONT */
    (void)sigwait(&begin, &number);
    if (number == SIGTSTP) {
        (void)raise(SIGTSTP); /* takes effect when it is no longer blocked */
    }
    if (r->job.is_watched && getenv("WATCHDOG_PID") != NULL) {
        (void)helper_export("WATCHDOG_PID", (uint64_t)getpid());
    }
    (void)signal(SIGPIPE, SIG_DFL);
    run_signals_reset_stop();
    (void)sigprocmask(SIG_SETMASK, &r->mask, NULL);
    (void)execvp(r->job.words[0], r->job.words);
    (void)fprintf(stderr, "callsign: %s: %s\n", r->job.words[0], strerror(errno));
    _exit(SHELL_NOT_FOUND);
}

/* --- In the reaper ------------------------------------------------------------------- */

static void start_command(struct reaping *r, uint64_t token)
{
    const pid_t self = getpid();

    r->command = -1;
    if (helper_export("CALLSIGN_REVISION", token)) {
        r->command = fork();
    }
    if (r->command < 0) {
        perror("callsign: the command cannot be started");
        _exit(EXIT_SUCCESS);
    }
    if (r->command == 0) {
        exec_command(r, self);
    }
    /* The child sets its process group too, because either process may run first. */
    (void)setpgid(r->command, r->command);
    reaper_send(&r->owner, REAPER_STARTED, (uint64_t)r->command);
}

/* Signals all descendants, or else the command's group. Returns false if one is out of reach, and
 * earlier rounds of SIGKILL have not ended it either. */
static bool reach_descendants(const struct reaping *r, const struct descendants_order *order)
{
    switch (descendants_signal_some(order)) {
    case DESCENDANTS_SIGNALLED:
        break;
    case DESCENDANTS_DENIED:
        /* The first refusal may be for a zombie, which goes with its parent. */
        return !r->has_killed;
    case DESCENDANTS_HIDDEN:
        /* After a scan that was given up, enforce_deadline() kills the group. */
        if (r->command > 0 && !r->is_late && !r->is_vacated) {
            (void)kill(-r->command, order->number);
        }
        return r->kill_again_ms < KILL_AGAIN_MAX_MS;
    }
    return true;
}

static void kill_descendants(struct reaping *r)
{
    const bool is_reached = reach_descendants(r, &KILL_ORDER);

    if (!is_reached && !r->denied) {
        r->denied = true;
        reaper_send(&r->owner, REAPER_DENIED, 0);
    }
}

static void take_orders(struct reaping *r)
{
    struct reaper_message m;

    while (reaper_receive(&r->owner, false, &m)) {
        if (m.word == REAPER_DEADLINE) {
            r->deadline_ms = m.value;
        } else if (m.word == REAPER_START) {
            start_command(r, m.value);
        } else if (m.word == REAPER_LEAVE) {
            r->must_leave = true;
        } else if (m.value == SIGKILL) {
            r->kill_again_ms = KILL_AGAIN_MS;
        } else {
            (void)sigaddset(&r->pending, (int)m.value);
        }
    }
}

static bool must_kill(const struct reaping *r, uint64_t now_ms)
{
    return r->is_late || r->kill_again_ms != 0 || r->owner.fd < 0 || now_ms >= r->deadline_ms;
}

/* The guard of a scan. A kill is final, so the signal of a scan that it ends is not missed. */
static bool has_time_to_scan(void *data)
{
    struct reaping *r = data;

    take_orders(r);
    if (must_kill(r, clock_now_ms())) {
        r->is_late = true;
    }
    return !r->is_late;
}

static void send_if_pending(struct reaping *r, int number, const struct descendants_guard *guard)
{
    struct descendants_order order = {.number = number, .guard = guard};

    /* SIGCONT has an order of its own. */
    if (number != SIGCONT) {
        order.first_group = r->command;
    }
    if (sigismember(&r->pending, number) == 1) {
        (void)sigdelset(&r->pending, number);
        (void)reach_descendants(r, &order);
    }
}

static bool has_pending(const struct reaping *r)
{
    return !sigisemptyset(&r->pending);
}

static void send_pending(struct reaping *r)
{
    const struct descendants_guard guard = {.may_continue = has_time_to_scan, .data = r};

    for (int number = 1; number < NSIG; number++) {
        if (number != SIGCONT) {
            send_if_pending(r, number, &guard);
        }
    }
    send_if_pending(r, SIGCONT, &guard);
}

/* Forwards signals that the command sends to its parent to `callsign run`. Other senders, such as
 * systemd, signal both processes anyway. */
static void take_signals(const struct reaping *r)
{
    struct signalfd_siginfo info;

    while (read(r->signals, &info, sizeof(info)) == sizeof(info)) {
        if (info.ssi_code == SI_USER && info.ssi_pid != 0 && r->command != 0 &&
            getpgid((pid_t)info.ssi_pid) == r->command && getppid() == r->owner.pid) {
            (void)kill(r->owner.pid, (int)info.ssi_signo);
        }
    }
}

static void report_kill(struct reaping *r)
{
    /* `callsign run` orders the kill before it kills the group itself. */
    take_orders(r);
    if (r->kill_again_ms != 0 && !r->has_reported_kill) {
        r->has_reported_kill = true;
        reaper_send(&r->owner, REAPER_KILLED, 0);
    }
}

/* Reaps children, and reports the command's status. Returns false if no descendant is left. */
static bool reap(struct reaping *r)
{
    int status;
    pid_t pid;

    while ((pid = waitpid(-1, &status, WNOHANG | WUNTRACED)) > 0) {
        if (pid == r->command && !r->has_exited) {
            r->has_exited = !WIFSTOPPED(status);
            if (r->has_exited && descendants_exist()) {
                reaper_send(&r->owner, REAPER_LEFT, 0);
            }
            reaper_send(&r->owner, REAPER_STATUS, (uint64_t)status);
        } else if (WIFSIGNALED(status) && shell_is_crash(WTERMSIG(status))) {
            reaper_send(&r->owner, REAPER_CRASHED, (uint64_t)WTERMSIG(status));
        } else if (WIFSIGNALED(status) && WTERMSIG(status) == SIGKILL) {
            report_kill(r);
        }
    }
    return pid == 0;
}

/* A daemon that has left the command's group may outlive it for long. */
static void watch_group(struct reaping *r)
{
    if (!r->has_exited || r->is_vacated) {
        return;
    }
    if (kill(-r->command, 0) != 0 && errno == ESRCH) {
        r->is_vacated = true;
        reaper_send(&r->owner, REAPER_VACATED, 0);
    }
}

static void note_kill(struct reaping *r)
{
    r->has_killed = true;
    if (r->kill_again_ms < KILL_AGAIN_MAX_MS) {
        r->kill_again_ms *= 2;
    }
}

/* Kills all descendants if it is time. Returns after how many milliseconds to call this again. */
static int enforce_deadline(struct reaping *r)
{
    const uint64_t now_ms = clock_now_ms();

    if (!must_kill(r, now_ms)) {
        return (int)MIN(r->deadline_ms - now_ms, (uint64_t)POLL_INTERVAL_MS);
    }
    if (r->kill_again_ms == 0) {
        reaper_send(&r->owner, REAPER_EXPIRED, 0);
        r->kill_again_ms = KILL_AGAIN_MS;
    }
    if (!r->has_killed) {
        reaper_send(&r->owner, REAPER_KILLING, 0);
    }
    if (!r->is_vacated) {
        (void)kill(-r->command, SIGKILL); /* reaches most descendants faster than a scan of /proc */
    }
    kill_descendants(r);
    note_kill(r);
    return r->kill_again_ms;
}

/* Reports the end of all descendants, and discards the orders that were meant for them. Returns
 * false if the owner needs no other start. */
static bool await_reset(struct reaping *r)
{
    const struct reaper_message empty = {.word = REAPER_EMPTY};
    struct reaper_message m;

    /* This report must not be dropped, and there is no deadline to enforce while it blocks. */
    if (r->owner.fd < 0 || send(r->owner.fd, &empty, sizeof(empty), MSG_NOSIGNAL) < 0) {
        return false;
    }
    while (reaper_receive(&r->owner, true, &m)) {
        if (m.word == REAPER_RESET) {
            r->command = 0;
            r->has_exited = false;
            r->is_vacated = false;
            r->deadline_ms = 0;
            r->kill_again_ms = 0;
            r->has_killed = false;
            r->has_reported_kill = false;
            r->is_late = false;
            r->denied = false;
            (void)sigemptyset(&r->pending);
            return true;
        }
    }
    return false;
}

/* Reaps children. Returns false if the descendants may stay, or if there is none and the owner has
 * closed its socket. */
static bool keep_serving(struct reaping *r)
{
    if (r->command == 0) {
        return r->owner.fd >= 0;
    }
    if (!reap(r)) {
        return await_reset(r);
    }
    watch_group(r);
    if (r->must_leave && !must_kill(r, clock_now_ms())) {
        reaper_send(&r->owner, REAPER_LEAVES, 0);
        return false;
    }
    return true;
}

/* The main loop of the reaper. All signals are blocked. */
static _Noreturn void serve_owner(struct reaping *r)
{
    sigset_t all;

    (void)setpgid(0, 0);
    (void)prctl(PR_SET_NAME, DESCENDANTS_REAPER_NAME);
    (void)signal(SIGCHLD, SIG_DFL); /* if SIGCHLD is ignored, waitpid() gets no status */
    (void)sigemptyset(&r->pending);
    (void)sigfillset(&all);
    r->signals = signalfd(-1, &all, SFD_NONBLOCK | SFD_CLOEXEC);
    if (r->signals < 0 || prctl(PR_SET_CHILD_SUBREAPER, 1) != 0) {
        perror("callsign: the command cannot be supervised");
        _exit(EXIT_SUCCESS);
    }
    while (keep_serving(r)) {
        struct pollfd in[] = {{.fd = r->owner.fd, .events = POLLIN},
                              {.fd = r->signals, .events = POLLIN}};
        int wait_ms = -1;

        if (r->command != 0) {
            wait_ms = enforce_deadline(r);
        }
        if (has_pending(r)) { /* it was ordered during a scan */
            wait_ms = 0;
        }
        (void)poll(in, 2, wait_ms);
        take_orders(r);
        send_pending(r);
        take_signals(r);
    }
    _exit(EXIT_SUCCESS);
}

/* --- In callsign run ------------------------------------------------------------------- */

bool reaper_start(struct reaper *r, const struct reaper_job *job)
{
    struct reaping own = {.owner.pid = getpid(), .job = *job};

    r->pid = helper_fork(&r->fd, &own.mask);
    if (r->pid == 0) {
        own.owner.fd = r->fd;
        serve_owner(&own);
    }
    return r->pid > 0;
}

void reaper_leave(const struct reaper *r)
{
    /* This process reaps nothing during a hold, and a zombie would look like a running server. */
    (void)prctl(PR_SET_CHILD_SUBREAPER, 0);
    reaper_send(r, REAPER_LEAVE, 0);
}

enum reaper_end reaper_finish(struct reaper *r, pid_t command)
{
    struct reaping orphans = {.command = command, .kill_again_ms = KILL_AGAIN_MS};

    if (helper_finish(r->pid, &r->fd)) {
        return REAPER_END_ORDERLY;
    }
    while (!descendants_kill((uint64_t)orphans.kill_again_ms)) {
        note_kill(&orphans);
        if (!reach_descendants(&orphans, &KILL_ORDER)) {
            return REAPER_END_DENIED;
        }
    }
    return REAPER_END_KILLED;
}
