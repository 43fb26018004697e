#include "command/run/run_signals.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <semaphore.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdint.h>
#include <unistd.h>

#include "base/thread.h"
#include "command/shell.h"

enum {
    STATE_QUEUEING = -1,
    STATE_WAITING = 0,
    /* Some terminals send SIGHUP before they close, so the check is repeated for a second. */
    HANGUP_CHECKS_N = 50,
    HANGUP_CHECK_MS = 20,
    JOB_CONTROLS_N = 3,
};

/* Signals about this process itself, such as SIGSEGV and SIGXCPU, are in none of these lists. */
static const int stops[] = {SIGALRM, SIGINT, SIGPWR, SIGQUIT, SIGTERM};
static const int reloads[] = {SIGHUP, SIGUSR1, SIGUSR2, SIGWINCH};
static const int job_controls[JOB_CONTROLS_N] = {SIGCHLD, SIGCONT, SIGTSTP};

static struct {
    atomic_int state; /* a STATE_ constant, or the signal that has caused the withdrawal */
    sem_t alert;      /* wakes the thread, which does what a handler must not do */
    int queue[2];     /* a pipe of signal numbers, and 0 from run_signals_wake() */
    int stop_signal;  /* that of --stop-signal, or 0 */
    bool had_terminal;
    void (*on_withdraw)(void);
    struct sigaction without_job[JOB_CONTROLS_N];
} signals;

static bool has_terminal(void)
{
    const int fd = open("/dev/tty", O_RDONLY | O_NONBLOCK | O_CLOEXEC);

    if (fd < 0) {
        return false;
    }
    (void)close(fd);
    return true;
}

static bool is_listed(int number, const int *list, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        if (list[i] == number) {
            return true;
        }
    }
    return false;
}

bool run_signals_may_stop(int number)
{
    const bool is_real_time = number >= SIGRTMIN && number <= SIGRTMAX;

    return is_real_time || is_listed(number, stops, sizeof(stops) / sizeof(stops[0])) ||
           is_listed(number, reloads, sizeof(reloads) / sizeof(reloads[0]));
}

static bool is_stop(int number)
{
    /* The sender does not tell a hangup from a reload, because shells pass one on by kill(). */
    if (number == SIGHUP) {
        return signals.had_terminal && !has_terminal();
    }
    return is_listed(number, stops, sizeof(stops) / sizeof(stops[0]));
}

/* Returns false if the process was not waiting. */
static bool leave_waiting(int next_state)
{
    int expected = STATE_WAITING;

    return atomic_compare_exchange_strong(&signals.state, &expected, next_state);
}

static void queue_signal(uint8_t number)
{
    const ssize_t n = write(signals.queue[1], &number, 1);

    (void)n; /* a full pipe wakes the reader as well */
}

static void on_signal(int number)
{
    const int error = errno;

    if (atomic_load(&signals.state) == STATE_QUEUEING) {
        queue_signal((uint8_t)number);
    } else if (number == signals.stop_signal && number != SIGINT) {
        /* An end by SIGQUIT would dump core. One by SIGINT stays, because it ends a shell's
         * loop. */
        (void)leave_waiting(SIGTERM);
        (void)sem_post(&signals.alert);
    } else if (is_stop(number)) {
        (void)leave_waiting(number);
        (void)sem_post(&signals.alert);
    } else if (number == SIGHUP && signals.had_terminal) {
        (void)sem_post(&signals.alert);
    }
    errno = error;
}

/* Notices a terminal that closes shortly after its SIGHUP. */
static void check_hangup(void)
{
    for (int i = 0; i < HANGUP_CHECKS_N && !run_signals_is_withdrawing(); i++) {
        if (!has_terminal()) {
            /* The job may have begun since the signal, if the holder had the same terminal. */
            if (!leave_waiting(SIGHUP)) {
                queue_signal(SIGHUP);
            }
            return;
        }
        (void)poll(NULL, 0, HANGUP_CHECK_MS);
    }
}

static void *await_withdrawal(void *data)
{
    (void)data;
    while (!run_signals_is_withdrawing()) {
        if (sem_wait(&signals.alert) == 0) {
            check_hangup();
        }
    }
    signals.on_withdraw();
    (void)poll(NULL, 0, RUN_SIGNALS_WITHDRAW_MS);
    run_signals_exit();
}

void run_signals_catch(int number)
{
    struct sigaction action = {.sa_handler = on_signal, .sa_flags = SA_RESTART}, before;

    (void)sigemptyset(&action.sa_mask);
    (void)sigaction(number, NULL, &before);
    if (before.sa_handler != SIG_IGN || number == SIGCHLD || number == signals.stop_signal) {
        (void)sigaction(number, &action, NULL);
    }
}

void run_signals_init(int stop_signal)
{
    signals.stop_signal = stop_signal;
    signals.had_terminal = has_terminal();
    (void)sem_init(&signals.alert, 0, 0);
    for (size_t i = 0; i < sizeof(reloads) / sizeof(reloads[0]); i++) {
        run_signals_catch(reloads[i]);
    }
    for (int number = SIGRTMIN; number <= SIGRTMAX; number++) {
        run_signals_catch(number);
    }
    if (stop_signal != 0) {
        run_signals_catch(stop_signal);
    }
}

void run_signals_reset_stop(void)
{
    if (signals.stop_signal != 0) {
        (void)signal(signals.stop_signal, SIG_DFL);
    }
}

bool run_signals_start(void (*on_withdraw)(void))
{
    pthread_t thread;
    int error;

    signals.on_withdraw = on_withdraw;
    if (pipe2(signals.queue, O_CLOEXEC | O_NONBLOCK) != 0) {
        return false;
    }
    error = thread_create(&thread, NULL, await_withdrawal, NULL);
    if (error != 0) {
        errno = error;
        return false;
    }
    (void)pthread_detach(thread);
    for (size_t i = 0; i < sizeof(stops) / sizeof(stops[0]); i++) {
        run_signals_catch(stops[i]);
    }
    return true;
}

bool run_signals_is_withdrawing(void)
{
    return atomic_load(&signals.state) > STATE_WAITING;
}

_Noreturn void run_signals_exit(void)
{
    const int number = atomic_load(&signals.state);
    sigset_t only;

    (void)signal(number, SIG_DFL);
    (void)sigemptyset(&only);
    (void)sigaddset(&only, number);
    (void)pthread_sigmask(SIG_UNBLOCK, &only, NULL);
    (void)raise(number);
    _exit(SHELL_SIGNALED + number); /* the kernel drops the signal for process 1 */
}

bool run_signals_begin_job(void)
{
    if (!leave_waiting(STATE_QUEUEING)) {
        return false;
    }
    for (size_t i = 0; i < JOB_CONTROLS_N; i++) {
        (void)sigaction(job_controls[i], NULL, &signals.without_job[i]);
        run_signals_catch(job_controls[i]);
    }
    return true;
}

void run_signals_end_job(void)
{
    for (size_t i = 0; i < JOB_CONTROLS_N; i++) {
        (void)sigaction(job_controls[i], &signals.without_job[i], NULL);
    }
    atomic_store(&signals.state, STATE_WAITING);
}

int run_signals_fd(void)
{
    return signals.queue[0];
}

void run_signals_wake(void)
{
    queue_signal(0);
}

int run_signals_take(void)
{
    uint8_t number;

    while (read(signals.queue[0], &number, 1) == 1) {
        if (number != 0) {
            return number;
        }
    }
    return 0;
}
