"""Follows a `callsign move`."""

import contextlib
import subprocess

import cluster as clusters
from cluster import eventually
from command import url


@contextlib.contextmanager
def started(replica, *words):
    with subprocess.Popen([clusters.COMMAND, *words, "--endpoint", url(replica)], text=True,
                          stdout=subprocess.PIPE, stderr=subprocess.PIPE) as process:
        try:
            yield process
        finally:
            process.kill()


def finish(process, status, replica=None):
    """With a replica, its nodes send heartbeats until the command exits."""
    def has_exited():
        for node in replica.ask("GET", "/api/nodes?state=up").json()["nodes"]:
            replica.ask("POST", f"/api/nodes/{node['node_id']}/heartbeat")
        return process.poll() is not None

    if replica:
        eventually("the command exits", has_exited)
    out, err = process.communicate(timeout=clusters.WAIT_S)
    assert process.returncode == status, (out, err)
    return out, err


def await_notice(process, words):
    assert any(words in line for line in process.stderr)
