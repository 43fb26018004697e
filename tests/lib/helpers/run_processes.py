"""Looks at the processes under `callsign run`."""

import contextlib
import os
import pathlib
import subprocess

import cluster as clusters
from command import url

# It prints its id, and only SIGKILL ends it.
STUBBORN = "sh -c 'trap \"\" TERM HUP; echo $$; exec sleep 600'"
AS_PROCESS_1 = ["unshare", "--user", "--map-root-user", "--pid", "--fork", "--kill-child",
                "--mount", "--mount-proc"]


@contextlib.contextmanager
def started(*command):
    with subprocess.Popen(command, text=True, stdin=subprocess.PIPE,
                          stdout=subprocess.PIPE) as process:
        try:
            yield process
        finally:
            process.kill()


def words(replica, name, script, ttl=10):
    return [clusters.COMMAND, "run", name, "--endpoint", url(replica), "--ttl", str(ttl), "--",
            "sh", "-c", script]


def children(pid):
    found = []
    for stat in pathlib.Path("/proc").glob("[0-9]*/stat"):
        with contextlib.suppress(OSError):
            if int(stat.read_text().rpartition(")")[2].split()[1]) == pid:
                found.append(int(stat.parent.name))
    return found


def exists(pid):
    return os.path.exists(f"/proc/{pid}")
