"""Sends signals to `callsign run`."""

import os
import pathlib
import pty
import signal
import subprocess
import sys
from collections.abc import Sequence

import cluster as clusters
import signal_job
from cluster import Replica, eventually
from command import DONE, callsign
from helpers.run_candidates import tickets
from helpers.run_processes import children
from signal_job import PING, PONG, ROLES

JOB = ("--", sys.executable, "-S", signal_job.__file__)


def proc_status(pid: int, key: str) -> str:
    return pathlib.Path(f"/proc/{pid}/status").read_text().split(f"\n{key}:")[1].split()[0]


def await_paused(pids: Sequence[int], paused: bool) -> None:
    eventually(f"paused is {paused}",
               lambda: all((proc_status(pid, "State") == "T") == paused for pid in pids))


class Run(subprocess.Popen):
    """Unless `options` say otherwise, the lease outlasts the test."""

    def __init__(self, endpoint: str, name: str, *options: str, wrapper: Sequence[str] = (),
                 on_terminal: bool = False, stderr: int | None = None) -> None:
        master, slave = pty.openpty()
        self.terminal = os.fdopen(master, "wb", buffering=0)
        self.job: dict[str, int] = {}
        self.reaper = 0
        session = ["setsid", "--ctty"] if on_terminal else []
        lease = [] if "--ttl" in options else ["--ttl", "600"]
        super().__init__(
            ["prlimit", "--core=0", "env", "--default-signal", *session, *wrapper, clusters.COMMAND,
             "run", name, "--endpoint", endpoint, "--restart", *lease, *options, *JOB],
            text=True, stdin=slave, stdout=subprocess.PIPE, stderr=stderr,
            process_group=None if on_terminal else 0)
        os.close(slave)

    def __exit__(self, *failure: object) -> None:
        self.kill()
        self.terminal.close()
        super().__exit__(*failure)

    def read_reports(self, count: int) -> list[tuple[str, int, int]]:
        lines = [self.stdout.readline().split() for _ in range(count)]
        return [(role, int(first), int(second)) for role, first, second in lines]

    def await_job(self) -> None:
        for role, pid, parent in self.read_reports(len(ROLES)):
            self.job[role] = pid
            if role == "command":
                self.reaper = parent

    def end_job(self) -> None:
        for pid in self.job.values():
            os.kill(pid, signal.SIGKILL)
        self.job.clear()

    def deliver(self, number: int) -> None:
        self.send_signal(number)
        eventually("it has handled the signal", lambda: all(
            int(proc_status(self.pid, key), 16) == 0 for key in ("ShdPnd", "SigBlk")))

    def expect(self, number: int, roles: Sequence[str]) -> set[int]:
        """Returns the senders."""
        reports = self.read_reports(len(roles))
        assert sorted(report[:2] for report in reports) == sorted((r, number) for r in roles)
        return {report[2] for report in reports}

    def expect_no_more(self) -> None:
        """The ping passes through run and its reaper, after anything that they had to send."""
        self.send_signal(PING)
        self.expect(PONG, ["command"])
        for pid in self.job.values():
            os.kill(pid, signal.SIGRTMAX)
        self.expect(signal.SIGRTMAX, ROLES)


def occupy(replica: Replica, name: str) -> None:
    assert callsign("put", name, 987654, 1, endpoints=[replica]).returncode == DONE


def own_tickets(replica: Replica, name: str) -> list[dict]:
    return [ticket for ticket in tickets(replica, name) if ticket["state"] != "registered"]


def checker_of(pid: int) -> int:
    (checker,) = (child for child in children(pid)
                  if pathlib.Path(f"/proc/{child}/comm").read_text() == "run-checker\n")
    return checker


def health_options(state: str) -> list[str]:
    """Each check lasts until the test kills it."""
    if state not in ("checking", "unhealthy", "resting"):
        return []
    return ["--health-cmd", "exec sleep 600", "--health-interval", "0.1", "--health-timeout", "1h",
            "--health-retries", "1"]
