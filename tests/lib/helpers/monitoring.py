"""Reads the files in deploy/, and the metrics and alerts that they name."""

import os
import re
import shutil

import pytest

import cluster as clusters

ALERTS = (clusters.TOP / "docs/operations/alerts.md").read_text(encoding="utf-8")
DEPLOY = clusters.TOP / "deploy"
RULES = DEPLOY / "prometheus/callsign.rules.yaml"


def blocks(language: str, page: str) -> list[str]:
    return re.findall(rf"^```{language}\n(.*?)^```$", page, re.M | re.S)


def needs(program):
    """Returns the path of a program that tools/install-deps installs, or skips the test."""
    path = shutil.which(program, path=f"{os.environ['PATH']}:/usr/sbin:{clusters.TOP}/build/tools")
    return path or pytest.skip(f"{program} is not installed: tools/install-deps test")


def read_all_metrics(connection):
    """Those of the replica, and those of a lock that is held."""
    assert connection.request("PUT", "/api/nodes/4711", {"ttl_ms": 600_000}).status == 200
    acquire = {"node_id": 4711, "acquire": [{"name": "watched", "process_id": 1}]}
    assert connection.request("POST", "/api/locks", acquire).status == 200
    return "".join(connection.request("GET", path).body.decode()
                   for path in ("/metrics", "/metrics/locks?name=watched"))


def names_in(text):
    return set(re.findall(r"\b(?:callsign|process)_[a-z_]+", text))


def names_exposed(page):
    """Includes metrics that have samples only at times."""
    return set(re.findall(r"^(?:# TYPE )?((?:callsign|process)_[a-z_]+)", page, re.M))
