#include "command/run/helper.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <unistd.h>

pid_t helper_fork(int *ret_fd, sigset_t *ret_mask)
{
    sigset_t all;
    int fds[2], error;
    pid_t pid;

    if (socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0, fds) != 0) {
        return -1;
    }
    (void)prctl(PR_SET_CHILD_SUBREAPER, 1);
    (void)fflush(stdout);
    (void)sigfillset(&all);
    (void)sigprocmask(SIG_SETMASK, &all, ret_mask);
    pid = fork();
    error = errno;
    if (pid == 0) {
        (void)close(fds[0]);
        *ret_fd = fds[1];
        return 0;
    }
    (void)sigprocmask(SIG_SETMASK, ret_mask, NULL);
    (void)close(fds[1]);
    if (pid < 0) {
        (void)close(fds[0]);
        errno = error;
        return -1;
    }
    *ret_fd = fds[0];
    return pid;
}

bool helper_receive(int *fd, bool waits, void *ret_message, size_t size)
{
    ssize_t n;

    if (*fd < 0) {
        return false;
    }
    /* ECONNRESET means that the other side exited with unread messages. The next recv() still
     * returns the messages that it sent. */
    do {
        n = recv(*fd, ret_message, size, waits ? 0 : MSG_DONTWAIT);
    } while (n < 0 && (errno == EINTR || errno == ECONNRESET));
    if (n == 0 || (n < 0 && errno != EAGAIN)) {
        (void)close(*fd);
        *fd = -1;
    }
    return n == (ssize_t)size;
}

bool helper_export(const char *name, uint64_t value)
{
    char text[sizeof("18446744073709551615")];

    (void)snprintf(text, sizeof(text), "%" PRIu64, value);
    return setenv(name, text, 1) == 0;
}

bool helper_leave_pipeline(void)
{
    const int null = open("/dev/null", O_RDWR | O_CLOEXEC);

    if (null < 0) {
        return false;
    }
    (void)dup2(null, STDIN_FILENO);
    (void)dup2(null, STDOUT_FILENO);
    (void)close(null);
    return true;
}

void helper_continue(pid_t pid)
{
    siginfo_t child = {.si_pid = 0};

    if (waitid(P_PID, (id_t)pid, &child, WSTOPPED | WNOHANG) == 0 && child.si_pid != 0) {
        (void)kill(pid, SIGCONT);
    }
}

bool helper_finish(pid_t pid, int *fd)
{
    int status = 0;

    if (*fd >= 0) {
        (void)close(*fd);
        *fd = -1;
        (void)kill(pid, SIGCONT);
    }
    while (waitpid(pid, &status, 0) < 0 && errno == EINTR) {
    }
    return status == 0;
}
