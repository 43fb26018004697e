"""A job for callsign run that prints the signals that its three processes get, with the senders."""

import os
import signal

PING = signal.SIGRTMIN + 1  # the command sends PONG to its parent, which passes it back
PONG = signal.SIGRTMIN + 2
ROLES = ("command", "child", "daemon")  # the daemon has left the process group


def say(*words: object) -> None:
    os.write(1, (" ".join(map(str, words)) + "\n").encode())


def main() -> None:
    reported = signal.valid_signals() - {signal.SIGCHLD, signal.SIGCONT, signal.SIGTSTP}
    signal.pthread_sigmask(signal.SIG_BLOCK, reported)
    role = "command"
    if os.fork() == 0:
        role = "child"
    elif os.fork() == 0:
        role = "daemon"
        os.setsid()
    say(role, os.getpid(), os.getppid())
    while True:
        info = signal.sigwaitinfo(reported)
        if info.si_signo == PING:
            os.kill(os.getppid(), PONG)
        else:
            say(role, info.si_signo, info.si_pid)


if __name__ == "__main__":
    main()
