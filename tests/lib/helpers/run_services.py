"""Runs, stops and steers a service under `callsign run`."""

import contextlib
import socket
import sys
import uuid

import api
import cluster as clusters
from command import DONE, callsign
from helpers.run import STARTED, start
from links import Link

# It prints its id, reports SIGTERM, and exits only at SIGUSR1.
SLOW = ["--", sys.executable, "-Suc", """
import os, signal
signals = signal.SIGTERM, signal.SIGUSR1
signal.pthread_sigmask(signal.SIG_BLOCK, signals)
print(os.getpid())
while signal.sigwait(signals) == signal.SIGTERM:
    print("stopping")
print("saved")
"""]
SERVICE = STARTED + "exec cat"


class Manager(socket.socket):
    def __init__(self) -> None:
        super().__init__(socket.AF_UNIX, socket.SOCK_DGRAM)
        self.address = f"@callsign-test-{uuid.uuid4()}"
        # This watchdog is for another process.
        self.wrapper = ["env", f"NOTIFY_SOCKET={self.address}", "WATCHDOG_USEC=3000",
                        "WATCHDOG_PID=1"]
        self.bind("\0" + self.address[1:])
        self.settimeout(clusters.WAIT_S)

    def await_status(self, start: str) -> str:
        while True:
            message = self.recv(4096).decode()
            assert message.startswith("STATUS=") and "\n" not in message
            if message.startswith(f"STATUS={start}"):
                return message


def steer(replica, verb, name, **members):
    """A move is refused until the standby counts as connected."""
    request = ("POST", f"/api/singletons/{verb}", {"name": name, **members})
    clusters.eventually(verb, lambda: replica.ask(*request).status == 200)


@contextlib.contextmanager
def linked(replica):
    with contextlib.closing(Link((api.HOST, 0), (api.HOST, replica.http_port))) as link:
        link.url = f"http://{api.HOST}:{link.port}"
        yield link


@contextlib.contextmanager
def service(replica, name, script, *options):
    with start(replica, name, script, "--restart", *options) as process:
        try:
            yield process
        finally:
            process.kill()


def remove(replica, name):
    assert callsign("remove", name, endpoints=[replica]).returncode == DONE


def await_message(process, text):
    assert any(text in line for line in process.stderr)
