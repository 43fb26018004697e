"""Runs `callsign doctor`."""

import json

import api
import cluster as clusters

HEALTHY, WARNING, BROKEN = 0, 1, 4


def url(replica, scheme="http"):
    return f"{scheme}://{api.HOST}:{replica.http_port}"


def ask(*endpoints, more=(), form="--json", timeout_s=10):
    """Returns the exit status, the findings by code, and the whole output. Doctor waits for paused
    replicas until the timeout."""
    command = [clusters.COMMAND, "doctor", "--timeout", timeout_s, form, *more]
    for endpoint in endpoints:
        command += ["--endpoint", endpoint if isinstance(endpoint, str) else url(endpoint)]
    asked = clusters.run(*command)
    assert asked.stderr == "", asked.stderr
    shown = json.loads(asked.stdout)
    assert shown["verdict"] == {HEALTHY: "healthy", WARNING: "warning", BROKEN: "broken"}[
        asked.returncode]
    for finding in shown["findings"]:
        assert all(finding[part] for part in ("what", "why", "advice", "command")), finding
    return asked.returncode, {f["code"]: f for f in shown["findings"]}, shown
