#include "command/run/job_terminal.h"

#include <fcntl.h>
#include <signal.h>
#include <unistd.h>

#include "command/run/run_signals.h"

/* Whether only the command needs the terminal. If it ignores SIGTTIN, as in $(...) of bash, it
 * would not be stopped when it tries to use the terminal, so it counts as alone. */
static bool is_alone(void)
{
    struct sigaction action;

    return (isatty(STDIN_FILENO) && isatty(STDOUT_FILENO)) ||
           (sigaction(SIGTTIN, NULL, &action) == 0 && action.sa_handler == SIG_IGN);
}

void job_terminal_init(struct job_terminal *t, pid_t group)
{
    (void)signal(SIGTTOU, SIG_IGN);
    *t = (struct job_terminal){.fd = open("/dev/tty", O_RDWR | O_CLOEXEC),
                               .group = group,
                               .is_wanted = is_alone(),
                               .continues = true};
}

void job_terminal_fini(struct job_terminal *t)
{
    if (t->fd >= 0) {
        (void)close(t->fd);
    }
}

/* If this program has the terminal, gives it to the command. */
static void lend(struct job_terminal *t)
{
    if (t->is_wanted && tcgetpgrp(t->fd) == getpgrp()) {
        t->is_lent = true;
        (void)tcsetpgrp(t->fd, t->group);
    }
}

void job_terminal_take(struct job_terminal *t)
{
    if (t->is_lent) {
        t->is_lent = false;
        (void)tcsetpgrp(t->fd, getpgrp());
    }
}

/* The cause is Ctrl-Z, or that the command has used the terminal without having it. After a
 * SIGSTOP, the program that has sent it continues the command. */
bool job_terminal_on_stop(struct job_terminal *t, int number)
{
    if ((number == SIGTTIN || number == SIGTTOU) && !t->is_lent) {
        t->is_wanted = true;
        lend(t);
        if (t->is_lent) {
            (void)kill(-t->group, SIGCONT);
            return false;
        }
    }
    if (number == SIGSTOP) {
        return false;
    }
    job_terminal_take(t);
    (void)signal(SIGTSTP, SIG_DFL);
    return true;
}

/* This program does not stop if it was continued meanwhile. It cannot stop if there is no shell to
 * continue it, as with "ssh -t HOST callsign run" or in a container: there Ctrl-Z has no effect. */
void job_terminal_suspend(struct job_terminal *t, int number)
{
    if (!t->continues) {
        (void)kill(0, SIGTSTP);
        t->continues = number == SIGTSTP;
    }
}

void job_terminal_resume(struct job_terminal *t, bool may_work)
{
    t->continues = false;
    run_signals_catch(SIGTSTP);
    /* After a SIGSTOP, the shell has the terminal again. */
    t->is_lent = t->is_lent && tcgetpgrp(t->fd) == t->group;
    if (may_work) {
        lend(t);
        (void)kill(-t->group, SIGCONT);
    }
}
