"""callsign run between a watchdog and its command. tests/systemd has the real service manager."""

import contextlib
import os
import re
import socket
import subprocess
import sys
import textwrap

import pytest

import cluster as clusters
from command import DONE, UNHEALTHY, url
from helpers.run_services import Manager
from helpers.run_signals import Run, occupy

pytestmark = pytest.mark.manual

PING = "WATCHDOG=1"
NOBODY = 65534
# It prints its socket, and sends each line of its input there. "|" stands for a newline.
JOB = r"""
import os, socket, sys
assert int(os.environ["WATCHDOG_PID"]) == os.getpid()
print(os.environ["NOTIFY_SOCKET"], os.environ["WATCHDOG_USEC"], flush=True)
notify = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
notify.connect("\0" + os.environ["NOTIFY_SOCKET"][1:])
for line in sys.stdin:
    if line.strip().isdecimal():
        os.setuid(int(line))
        continue
    notify.send(line.replace("|", "\n").encode())
    reader, writer = os.pipe()
    socket.send_fds(notify, [b"BARRIER=1"], [writer])
    os.close(writer)
    os.read(reader, 1)
    os.close(reader)
    print("sent", flush=True)
"""


class Watchdog(Manager):
    def __init__(self, seconds):
        super().__init__()
        self.us = int(seconds * 1e6)
        self.wrapper = ["sh", "-c", 'WATCHDOG_PID=$$ exec env "$@"', "sh",
                        f"NOTIFY_SOCKET={self.address}", f"WATCHDOG_USEC={self.us}"]

    def read_until(self, text):
        lines = []
        while not any(text in line for line in lines):
            lines += self.recv(4096).decode().splitlines()
        return lines

    def await_pings(self, status):
        self.read_until(status)
        for _ in range(4):
            self.read_until(PING)


@contextlib.contextmanager
def watched(watchdog, replica, name, *options):
    words = [*watchdog.wrapper, clusters.COMMAND, "run", name, "--endpoint", url(replica), *options,
             "--", sys.executable, "-S", "-c", JOB]
    with subprocess.Popen(words, text=True, stdin=subprocess.PIPE, stdout=subprocess.PIPE,
                          stderr=subprocess.PIPE) as process:
        try:
            process.address, us = process.stdout.readline().split()
            assert process.address != watchdog.address and int(us) == watchdog.us
            yield process
        finally:
            process.kill()


def send(process, message):
    print(message, file=process.stdin, flush=True)
    return process.stdout.readline()


def test_run_pings_in_every_state(new_cluster):
    replica = new_cluster(1).start().wait_ready()[1]
    occupy(replica, "a")
    replica.pause()
    options = ("--timeout", "1", "--health-start-period", "1h")
    with Watchdog(0.3) as watchdog, Run(url(replica), "a", *options,
                                        wrapper=watchdog.wrapper) as run:
        watchdog.await_pings("Cannot reach the cluster")
        replica.resume()
        watchdog.await_pings("Waits")
        assert replica.ask("DELETE", "/api/registry/a").status == 200
        watchdog.await_pings("Holds")
        run.await_job()
        run.terminate()
        watchdog.await_pings("Stopping")


def test_a_command_lives_as_long_as_it_pings(shared, name):
    """It shortens its period, starts slowly, pings for two periods, and hangs."""
    job = r"""
        import os, socket, time
        notify = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
        notify.connect("\0" + os.environ["NOTIFY_SOCKET"][1:])
        notify.send(b"WATCHDOG_USEC=3000000")
        time.sleep(4)
        for _ in range(60):
            notify.send(b"WATCHDOG=1")
            time.sleep(0.1)
        print("hangs", flush=True)
        time.sleep(600)"""
    with Watchdog(600) as watchdog:
        done = clusters.run(*watchdog.wrapper, clusters.COMMAND, "run", name,
                            "--endpoint", url(shared[1]), "--health-start-period", "1h",
                            "--", sys.executable, "-c", textwrap.dedent(job))
        assert (done.returncode, done.stdout) == (UNHEALTHY, "hangs\n")
        watchdog.read_until("Stopping; the watchdog got no ping for 3 s")


def test_a_command_that_never_pings(shared, name):
    with Watchdog(0.3) as watchdog:
        done = clusters.run(*watchdog.wrapper, clusters.COMMAND, "run", name,
                            "--endpoint", url(shared[1]), "--", "sleep", "600")
    assert done.returncode == UNHEALTHY and "never sent WATCHDOG=1" in done.stderr
    assert "UnsetEnvironment=WATCHDOG_PID" in done.stderr


def test_without_watchdog_pid_a_program_behind_a_wrapper_is_watched(shared, name):
    job = """
        import ctypes, signal
        library = ctypes.CDLL("libsystemd.so.0")
        assert library.sd_watchdog_enabled(0, None) > 0
        library.sd_notify(0, b"WATCHDOG=1\\nWATCHDOG_USEC=1000")
        signal.pause()"""
    with Watchdog(600) as watchdog:
        done = clusters.run(*watchdog.wrapper, "env", "-u", "WATCHDOG_PID", clusters.COMMAND, "run",
                            name, "--endpoint", url(shared[1]), "--", "sh", "-c", '"$@"; exit',
                            "sh", sys.executable, "-c", textwrap.dedent(job))
    assert done.returncode == UNHEALTHY and "never sent" not in done.stderr, done.stderr


@pytest.mark.parametrize("message, reason", [("WATCHDOG=trigger", "WATCHDOG=trigger"),
                                             ("WATCHDOG_USEC=1000", "no ping for 0.001 s")])
def test_a_message_ends_only_its_own_start(shared, name, message, reason):
    with Watchdog(600) as watchdog, watched(watchdog, shared[1], name, "--restart") as process:
        print(message, file=process.stdin, flush=True)
        assert any(line.startswith("@") for line in process.stdout)
        assert send(process, PING) == "sent\n"
        errors = process.communicate(timeout=clusters.WAIT_S)[1]
        assert (process.returncode, errors.count(reason)) == (DONE, 1)


def test_only_harmless_messages_are_passed_on(shared, name):
    with Watchdog(600) as watchdog, watched(watchdog, shared[1], name) as process:
        watchdog.read_until("Holds")
        send(process, "MAINPID=1|STOPPING=1|READY=1|RELOADING=1|NOTIFYACCESS=all|ERRNO=2")
        send(process, "EXTEND_TIMEOUT_USEC=5 MAINPID=1|EXTEND_TIMEOUT_USEC=9000000")
        send(process, "STATUS=busy\rMAINPID=1")
        lines = [line for line in watchdog.read_until("busy") if line != PING]
    assert lines == ["READY=1", "EXTEND_TIMEOUT_USEC=9000000",
                     rf"STATUS=Holds the lock {name}; busy\x0DMAINPID=1"]


def test_another_user_is_heard_only_as_a_descendant(shared, name):
    if os.geteuid() != 0:
        pytest.skip("only root can become another user")
    with Watchdog(600) as watchdog, watched(watchdog, shared[1], name) as process:
        stranger = clusters.run(*watchdog.wrapper, f"NOTIFY_SOCKET={process.address}",
                                sys.executable, "-c", JOB, input=f"{NOBODY}\nSTATUS=stranger\n")
        assert stranger.stdout.endswith("sent\n"), stranger.stderr
        send(process, f"{NOBODY}\nSTATUS=unprivileged")
        assert "stranger" not in str(watchdog.read_until("; unprivileged"))


def test_the_recipe_for_libraries_stops_pinging_in_a_hung_step():
    page = (clusters.TOP / "docs/locks.md").read_text(encoding="utf-8")
    recipe = re.search(r"## If the work hangs\n.*?```python\n(.*?)```", page, re.S)[1]
    # The thread reports each round, and waits for the test instead of for a second.
    before = "import time; time.sleep = lambda _: (done.release(), begin.acquire())\n" \
             "from threading import Semaphore; done, begin = Semaphore(0), Semaphore(0)\n"
    after = "def once(): begin.release(); done.acquire()\n" \
            "done.acquire()\nwith step(): once()\nwith step(-1): once()\nonce()\n"
    with Watchdog(10) as watchdog:
        done = clusters.run(*watchdog.wrapper, sys.executable, "-c", before + recipe + after)
        assert (done.returncode, done.stderr) == (DONE, "")
        with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as own:
            own.sendto(b"end", watchdog.getsockname())
        assert watchdog.read_until("end") == [PING, PING, PING, "end"]
