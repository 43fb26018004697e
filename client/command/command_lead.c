/*
 * callsign run: runs a command while its name is registered.
 *
 * The command and all its descendants get SIGTERM when a third of the lease is left, and SIGKILL
 * when a tenth is: the rest is for the kernel to end them. Descendants that outlive the command get
 * the same grace period. The name is released when the last one has ended. They are children of the
 * reaper (reaper.h), which kills them if this program cannot.
 *
 * With --hold, this program then keeps the name for the rest of that time, unless it has got a
 * signal that asks it to end.
 *
 * With --restart, a command that was ended because of the lease is started again with the next
 * grant. Each start is a new job, with a new node.
 *
 * If the terminal stops the command, this program stops as well. So the shell notices it, and
 * others get the name if the shell does not continue both before the end of the lease.
 *
 * The terminal belongs to one process group. In a pipeline, as in "callsign run NAME -- COMMAND |
 * less", another program may need it, so the command gets it only when it tries to use it.
 */
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <poll.h>
#include <signal.h>
#include <string.h>
#include <sys/param.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/clock.h"
#include "client/c/call.h"
#include "client/c/lock/candidate.h"
#include "client/c/lock/lead.h"
#include "client/command/command.h"
#include "client/command/command_state.h"
#include "client/command/reaper.h"
#include "client/command/shell.h"

enum {
    ASK_AT = 3,              /* SIGTERM when a third of the lease is left */
    KILL_AT = LEASE_STOP_AT, /* SIGKILL when a tenth of the lease is left */
    /* The timeout of poll() pauses while the machine is suspended, but the lease does not. So the
     * remaining time of the lease is checked at this interval. */
    POLL_INTERVAL_MS = 500,
};

struct job {
    const struct options *o;
    struct reaper reaper;
    uint32_t ttl_ms;       /* the shortest TTL that the lease has had */
    pid_t pid;             /* the command's process id, or 0 if it was not started */
    int status;            /* the command's status from waitpid() */
    bool has_ended;        /* the command has exited; descendants may be left */
    uint64_t grace_end_ms; /* when the remaining descendants are killed */
    bool has_terminated;   /* SIGTERM was sent to all descendants */
    bool has_asked;        /* SIGTERM was sent because the lease is about to expire */
    bool has_killed;
    bool is_interrupted; /* this program has got a signal that asks it to end */
    bool is_last;        /* the same, except for SIGHUP, which makes many services reload */
    bool is_lost;        /* the command was ended because of the lease */
    int terminal;        /* a descriptor of /dev/tty, or -1 without a terminal */
    bool wants_terminal;
    bool has_terminal;
    bool continues; /* this program was resumed, and has to resume the command */
};

/* --- The wakeup pipe: signal numbers, and 0 from on_lost() -------------------------------- */

static int wakeup_pipe[2] = {-1, -1};

static void send_wakeup(uint8_t what)
{
    ssize_t n = write(wakeup_pipe[1], &what, 1);

    (void)n; /* a full pipe wakes the reader as well */
}

static void on_signal(int number)
{
    int error = errno;

    send_wakeup((uint8_t)number);
    errno = error;
}

static void on_lost(void *data)
{
    (void)data;
    send_wakeup(0);
}

/* Also sends SIGCONT, because a stopped process would not handle SIGTERM. */
static void terminate_all(struct job *j)
{
    j->has_terminated = true;
    reaper_send(&j->reaper, REAPER_SIGNAL, SIGTERM);
    reaper_send(&j->reaper, REAPER_SIGNAL, SIGCONT);
}

/* SIGTERM goes to all descendants, as with systemd. The signals of a terminal go to the process
 * group. Other signals go only to the command, because they would kill its children. */
static void forward_signal(struct job *j, int number)
{
    const bool of_terminal =
        number == SIGHUP || number == SIGINT || number == SIGQUIT || number == SIGTSTP;

    if (number == SIGTERM || (of_terminal && number != SIGTSTP)) {
        j->is_interrupted = true;
    }
    if (number == SIGTERM || number == SIGINT || number == SIGQUIT) {
        j->is_last = true;
    }
    if (number == SIGTERM) {
        terminate_all(j);
    } else if (!j->has_ended) {
        (void)kill(of_terminal ? -j->pid : j->pid, number);
    }
}

/* Waits up to `most_ms` or POLL_INTERVAL_MS for signals and reports, and forwards signals. */
static void await_events(struct job *j, uint64_t most_ms)
{
    struct pollfd in[] = {{.fd = wakeup_pipe[0], .events = POLLIN},
                          {.fd = j->reaper.fd, .events = POLLIN}};
    uint8_t what;

    (void)poll(in, 2, (int)MIN(most_ms, (uint64_t)POLL_INTERVAL_MS));
    while (read(wakeup_pipe[0], &what, 1) == 1) {
        if (what == SIGCONT) {
            j->continues = true;
        } else if (what != 0 && what != SIGCHLD) {
            forward_signal(j, what);
        }
    }
}

/* A signal that is ignored, as SIGHUP is with nohup, stays ignored, also by the command. */
static void catch_signal(int number)
{
    struct sigaction action = {.sa_handler = on_signal, .sa_flags = SA_RESTART}, before;

    (void)sigemptyset(&action.sa_mask);
    (void)sigaction(number, NULL, &before);
    if (before.sa_handler != SIG_IGN || number == SIGCHLD) {
        (void)sigaction(number, &action, NULL);
    }
}

/* Catches all signals except those about this process itself, such as SIGSEGV and SIGXCPU. */
static void catch_signals(void)
{
    static const int caught[] = {SIGALRM, SIGCHLD, SIGCONT, SIGHUP,  SIGINT,  SIGPWR,
                                 SIGQUIT, SIGTERM, SIGTSTP, SIGUSR1, SIGUSR2, SIGWINCH};

    for (size_t i = 0; i < sizeof(caught) / sizeof(caught[0]); i++) {
        catch_signal(caught[i]);
    }
    for (int number = SIGRTMIN; number <= SIGRTMAX; number++) {
        catch_signal(number);
    }
}

struct signal_actions {
    struct sigaction of[NSIG];
};

static void save_signals(struct signal_actions *ret_actions)
{
    for (int number = 1; number < NSIG; number++) {
        (void)sigaction(number, NULL, &ret_actions->of[number]);
    }
}

/* Undoes catch_signals(). */
static void restore_signals(const struct signal_actions *actions)
{
    for (int number = 1; number < NSIG; number++) {
        struct sigaction current;

        if (sigaction(number, NULL, &current) == 0 && current.sa_handler == on_signal) {
            (void)sigaction(number, &actions->of[number], NULL);
        }
    }
}

/* --- The terminal ---------------------------------------------------------------------------- */

/* If this program has the terminal, gives it to the command. */
static void lend_terminal(struct job *j)
{
    if (j->wants_terminal && tcgetpgrp(j->terminal) == getpgrp()) {
        j->has_terminal = true;
        (void)tcsetpgrp(j->terminal, j->pid);
    }
}

/* Whether only the command needs the terminal. If it ignores SIGTTIN, as in $(...) of bash, it
 * would not be stopped when it tries to use the terminal, so it counts as alone. */
static bool is_alone(void)
{
    struct sigaction action;

    return (isatty(STDIN_FILENO) && isatty(STDOUT_FILENO)) ||
           (sigaction(SIGTTIN, NULL, &action) == 0 && action.sa_handler == SIG_IGN);
}

static void take_terminal(struct job *j)
{
    if (j->has_terminal) {
        j->has_terminal = false;
        (void)tcsetpgrp(j->terminal, getpgrp());
    }
}

/* The command was stopped by Ctrl-Z, or because it has used the terminal without having it. After a
 * SIGSTOP, the program that has sent it continues the command.
 *
 * This program does not stop if it was continued meanwhile. It cannot stop if there is no shell to
 * continue it, as with "ssh -t HOST callsign run" or in a container: there Ctrl-Z has no effect. */
static void on_stop(struct job *j, int number)
{
    if ((number == SIGTTIN || number == SIGTTOU) && !j->has_terminal) {
        j->wants_terminal = true;
        lend_terminal(j);
        if (j->has_terminal) {
            (void)kill(-j->pid, SIGCONT);
            return;
        }
    }
    if (number == SIGSTOP) {
        return;
    }
    take_terminal(j);
    (void)signal(SIGTSTP, SIG_DFL);
    await_events(j, 0);
    if (!j->continues) {
        (void)kill(0, SIGTSTP);
        j->continues = number == SIGTSTP;
    }
}

/* The shell has continued this program. The command continues if it has time left. */
static void resume(struct job *j)
{
    j->continues = false;
    catch_signal(SIGTSTP);
    /* After a SIGSTOP, the shell has the terminal again. */
    j->has_terminal = j->has_terminal && tcgetpgrp(j->terminal) == j->pid;
    if (!j->has_killed && !j->has_ended) {
        lend_terminal(j);
        (void)kill(-j->pid, SIGCONT);
    }
}

/* --- The command ----------------------------------------------------------------------------- */

static const char *describe_loss(enum callsign_loss loss)
{
    switch (loss) {
    case CALLSIGN_LOSS_REMOVED:
        return "the entry was removed or replaced, so others may get the name";
    case CALLSIGN_LOSS_LEASE_ENDED:
        return "the lease has ended, so others may get the name";
    case CALLSIGN_LOSS_NONE:
    case CALLSIGN_LOSS_NO_PROOF:
    case CALLSIGN_LOSS_STOPPED:
        break;
    }
    return "the lock was not confirmed in time, so others may get the name";
}

static void kill_all(struct job *j, const char *why)
{
    if (!j->has_killed) {
        j->has_killed = true;
        if (!j->has_ended) {
            j->is_lost = true;
        }
        reaper_send(&j->reaper, REAPER_SIGNAL, SIGKILL);
        command_warn(why, j->has_ended ? "what the command left running was killed"
                                       : "the command was killed");
    }
}

/* Ends the command in time. Returns after how many milliseconds to call this again. */
static uint64_t enforce(struct job *j, const struct callsign_leadership *l)
{
    const uint64_t now_ms = clock_now_ms(); /* read first, so that the deadline is not late */
    const uint64_t left_ms = callsign_lead_left_ms(l);
    const uint32_t ttl_ms = keeper_ttl_ms(l->keeper);
    uint64_t ask_ms, kill_ms, rest_ms;

    j->ttl_ms = MIN(j->ttl_ms, ttl_ms);
    ask_ms = j->ttl_ms / ASK_AT;
    kill_ms = j->ttl_ms / KILL_AT;
    if (left_ms <= kill_ms) {
        kill_all(j, describe_loss(callsign_lead_loss(l)));
        return UINT64_MAX;
    }
    reaper_send(&j->reaper, REAPER_DEADLINE, now_ms + left_ms - kill_ms);
    if (left_ms <= ask_ms && !j->has_asked && !j->has_ended) {
        j->has_asked = j->is_lost = true;
        terminate_all(j);
        command_warn("the lease cannot be renewed", "the command must exit");
    }
    /* Wake up early enough to extend the reaper's deadline before it passes. */
    if (left_ms > ask_ms) {
        rest_ms = left_ms - ask_ms;
    } else {
        rest_ms = (left_ms - kill_ms + 1) / 2;
    }
    if (!j->has_ended) {
        return rest_ms;
    }
    if (now_ms >= j->grace_end_ms) {
        kill_all(j, "the grace period is over");
        return UINT64_MAX;
    }
    return MIN(j->grace_end_ms - now_ms, rest_ms);
}

static void on_status(struct job *j, int status)
{
    if (WIFSTOPPED(status)) {
        on_stop(j, WSTOPSIG(status));
        return;
    }
    j->status = status;
    j->has_ended = true;
    j->grace_end_ms = clock_now_ms() + j->o->ttl_ms / ASK_AT - j->o->ttl_ms / KILL_AT;
    take_terminal(j);
    if (!j->has_terminated) {
        terminate_all(j);
    }
}

/* Reaps the orphans that this program inherits as process 1 of a container, and continues the
 * reaper if it was stopped. The reaper itself is reaped by reaper_finish(). */
static void tend_children(const struct job *j)
{
    siginfo_t child = {.si_pid = 0};

    while (waitid(P_ALL, 0, &child, WEXITED | WNOHANG | WNOWAIT) == 0 && child.si_pid != 0 &&
           child.si_pid != j->reaper.pid) {
        (void)waitpid(child.si_pid, NULL, 0);
        child.si_pid = 0;
    }
    child.si_pid = 0;
    if (waitid(P_PID, (id_t)j->reaper.pid, &child, WSTOPPED | WNOHANG) == 0 && child.si_pid != 0) {
        (void)kill(j->reaper.pid, SIGCONT);
    }
}

/* Handles the reports of the reaper. Returns false if it has no descendants, or has exited. */
static bool take_reports(struct job *j)
{
    struct reaper_message m;

    while (reaper_receive(&j->reaper, false, &m)) {
        if (m.word == REAPER_EMPTY) {
            return false;
        }
        if (m.word == REAPER_STATUS) {
            on_status(j, (int)m.value);
        } else if (m.word == REAPER_EXPIRED) {
            kill_all(j, describe_loss(CALLSIGN_LOSS_NO_PROOF));
        } else {
            command_warn("a process of the command belongs to another user and cannot be killed",
                         "waiting for it to exit");
        }
    }
    return j->reaper.fd >= 0;
}

/* Tells the reaper to fork the command, which then waits until the next resume(). */
static bool start(struct job *j, const struct callsign_leadership *l)
{
    struct reaper_message m;

    catch_signals();
    (void)enforce(j, l);
    reaper_send(&j->reaper, REAPER_START, callsign_lead_token(l));
    if (!reaper_receive(&j->reaper, true, &m)) {
        return false;
    }
    j->pid = (pid_t)m.value;
    (void)signal(SIGTTOU, SIG_IGN);
    j->terminal = open("/dev/tty", O_RDWR | O_CLOEXEC);
    j->wants_terminal = is_alone();
    j->continues = true;
    return true;
}

/* Releases standard input and output, so that the other programs of a pipeline do not wait for the
 * end of --hold. */
static void leave_pipeline(void)
{
    const int null = open("/dev/null", O_RDWR | O_CLOEXEC);

    if (null >= 0) {
        (void)dup2(null, STDIN_FILENO);
        (void)dup2(null, STDOUT_FILENO);
        (void)close(null);
    }
}

/* Keeps the name until `until_ms` (--hold), after the command and its descendants have exited. */
static void hold_name(struct job *j, const struct callsign_leadership *l, uint64_t until_ms)
{
    uint64_t now_ms = clock_now_ms();

    if (now_ms >= until_ms || j->is_lost) {
        return;
    }
    /* Stop sending signals to the command's process id, even if the reaper was killed before it
     * could report the exit. */
    j->has_ended = true;
    leave_pipeline();
    for (; now_ms < until_ms && !j->is_interrupted; now_ms = clock_now_ms()) {
        if (callsign_lead_left_ms(l) == 0) {
            command_warn("the name was lost before the end of --hold", "");
            return;
        }
        await_events(j, until_ms - now_ms);
    }
}

static bool wants_restart(const struct job *j)
{
    return j->o->restart && j->is_lost && !j->is_last && j->reaper.fd >= 0;
}

static void work(void *data, const struct callsign_leadership *l)
{
    struct job *j = data;
    const uint64_t hold_end_ms = clock_now_ms() + j->o->hold_ms;

    if (!start(j, l)) {
        return;
    }
    while (take_reports(j)) {
        const uint64_t rest_ms = enforce(j, l);

        if (j->continues) {
            resume(j);
        }
        tend_children(j);
        await_events(j, rest_ms);
    }
    if (wants_restart(j)) {
        return;
    }
    if (!reaper_finish(&j->reaper) && !j->has_ended) {
        j->status = SIGKILL;
        command_warn("the process run-reaper was killed", "the command was killed as well");
    }
    take_terminal(j);
    hold_name(j, l, hold_end_ms);
}

/* Makes `j` the next job, if there is one. Signals then act as they did during the first wait. */
static bool prepare_restart(struct job *j, const struct signal_actions *actions)
{
    if (!wants_restart(j)) {
        return false;
    }
    restore_signals(actions);
    await_events(j, 0); /* a signal may have arrived during the release */
    if (j->is_last) {
        (void)reaper_finish(&j->reaper);
        return false;
    }
    if (j->terminal >= 0) {
        (void)close(j->terminal);
    }
    reaper_send(&j->reaper, REAPER_RESET, 0);
    *j = (struct job){.o = j->o, .reaper = j->reaper, .ttl_ms = j->o->ttl_ms};
    command_warn("the name was lost", "waiting for it to start the command again");
    return true;
}

/* Reports why the command was not started. Writes to standard output only with --json. */
static enum callsign_result report_no_run(struct command_state *r)
{
    struct callsign_answer *a = &r->answer;
    const bool is_taken =
        strcmp(a->code, "name_taken") == 0 || strcmp(a->code, "name_claimed") == 0;
    const bool is_skipped = is_taken && r->o->has_skip_status;

    if (r->form != PRINT_JSON && a->has_entry) {
        const size_t len = strlen(a->message);

        (void)snprintf(a->message + len, sizeof(a->message) - len,
                       " (node %" PRIu64 ", revision %" PRIu64 ")", a->entry.node_id,
                       a->entry.revision);
        a->has_entry = false;
    }
    if (r->form == PRINT_JSON || !is_skipped) {
        (void)command_fail(r);
    }
    if (is_skipped) {
        return (enum callsign_result)r->o->skip_status;
    }
    return a->result;
}

enum callsign_result command_lead(struct command_state *r)
{
    const struct options *o = r->o;
    struct job j = {.o = o, .ttl_ms = o->ttl_ms};
    struct callsign_lead lead = {.env_id = o->env_id,
                                 .name = o->name,
                                 .ttl_ms = o->ttl_ms,
                                 .wait_ms = o->has_wait && o->wait_ms == 0 ? 1 : o->wait_ms,
                                 .address = o->address,
                                 .on_lost = on_lost};
    struct lead_task task = {.work = work, .data = &j};
    static struct signal_actions actions;

    if (!command_export_lock(o) || !reaper_start(&j.reaper, o->names + 1) ||
        pipe2(wakeup_pipe, O_CLOEXEC | O_NONBLOCK) != 0) {
        perror("callsign: the command cannot be started");
        return CALLSIGN_FAILED;
    }
    save_signals(&actions);
    do {
        if (lead_run(r->c, &lead, &task, &r->answer) != CALLSIGN_DONE) {
            (void)reaper_finish(&j.reaper);
            return report_no_run(r);
        }
    } while (prepare_restart(&j, &actions));
    if (j.pid == 0) {
        command_warn("the command was not started", "the process run-reaper has exited");
        return CALLSIGN_FAILED;
    }
    if (j.is_lost) {
        return CALLSIGN_UNAVAILABLE;
    }
    return (enum callsign_result)shell_status(j.status);
}
