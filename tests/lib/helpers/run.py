"""Starts `callsign run`."""

import contextlib
import os
import subprocess

import cluster as clusters
from command import callsign, url

STARTED = 'echo "$CALLSIGN_REVISION"; '


def run(replica, name, *command):
    """Runs callsign and waits for its end. The command that it starts uses the same replica."""
    return callsign("run", name, *command, env={"CALLSIGN_ENDPOINTS": url(replica)})


class Run(subprocess.Popen):
    """A failed test does not wait for its command, whose grace period may last an hour."""

    def __exit__(self, kind, error, traceback):
        if error is not None:
            self.kill()
        super().__exit__(kind, error, traceback)


def start(replica, name, script, *options, wrapper=()):
    return Run([*wrapper, clusters.COMMAND, "run", name, "--endpoint", url(replica), *options,
                "--", "sh", "-c", script], text=True, stdin=subprocess.PIPE,
               stdout=subprocess.PIPE, stderr=subprocess.PIPE)


@contextlib.contextmanager
def stuck_reader():
    """Returns a pipe that is full, and that nobody reads."""
    reader, full = os.pipe()
    os.set_blocking(full, False)
    with contextlib.suppress(BlockingIOError):
        while True:
            os.write(full, bytes(4096))
    os.set_blocking(full, True)
    yield full
    os.close(reader)
    os.close(full)
