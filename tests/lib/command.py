"""Runs the callsign command."""

import os
import pty
import subprocess

import api
import cluster as clusters

# Exit statuses: the values of enum callsign_result, where USAGE is called CALLSIGN_INVALID.
DONE, NOT_FOUND, USAGE, REFUSED, UNAVAILABLE, UNKNOWN, FAILED, UNCHANGED = range(8)
UNHEALTHY = 8  # only from callsign run


def url(replica):
    scheme = "http" if replica.access.context is None else "https"
    return f"{scheme}://{api.HOST}:{replica.http_port}"


def callsign(*arguments, endpoints=(), env=None, timeout=40, program=clusters.COMMAND):
    """Runs the command with these replicas as its endpoints, and waits for its end."""
    for replica in endpoints:
        arguments += ("--endpoint", url(replica))
    clean = {k: v for k, v in os.environ.items() if not k.startswith("CALLSIGN_")}
    return clusters.run(program, *arguments, timeout=timeout, env={**clean, **(env or {})})


def script(text, folder, **variables):
    """Runs a script that calls the command, and returns its output. Each step must succeed."""
    env = {k: v for k, v in os.environ.items() if not k.startswith("CALLSIGN_")}
    env["PATH"] = f"{clusters.COMMAND.resolve().parent}:{env['PATH']}"
    done = clusters.run("bash", "-eo", "pipefail", "-c", text, cwd=folder, env={**env, **variables})
    assert done.returncode == DONE, (text, done.stdout, done.stderr)
    return done.stdout


def wait_renewed(replica, node_id, times=1):
    """Waits until heartbeats have renewed the lease of the node."""
    left = [replica.ask("GET", f"/api/nodes/{node_id}").json()["lease_left_ms"]]

    def is_renewed():
        left.append(replica.ask("GET", f"/api/nodes/{node_id}").json()["lease_left_ms"])
        return left[-1] > left[-2]
    for _ in range(times):
        clusters.eventually("a heartbeat", is_renewed)


def on_terminal(replica, *arguments, status=DONE):
    """Runs the command in a terminal and returns the lines that it prints."""
    parent, child = pty.openpty()
    with subprocess.Popen([clusters.COMMAND, *arguments, "--endpoint", url(replica)],
                          stdout=child, stdin=child, stderr=child) as process:
        os.close(child)
        shown = b""
        try:
            while chunk := os.read(parent, 4096):
                shown += chunk
        except OSError:  # the command has closed the terminal, and everything was read
            pass
        assert process.wait(clusters.WAIT_S) == status
    os.close(parent)
    return shown.decode().splitlines()
