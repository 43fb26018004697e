"""Singletons and their standbys on lunatic nodes."""

import urllib.parse

import pytest
from applications import PREFIX, process

import cluster as clusters
from command import DONE, callsign

NAME = PREFIX + "job"
ENDLESS_LEASE = {"CALLSIGN_LEASE_MS": "600000"}  # a test fails if it has to wait for one
LOCKS = {"CALLSIGN_STANDBY": "job*", "CALLSIGN_LOCAL": "parent"}  # locks are the default
NAMES = {**LOCKS, "CALLSIGN_SINGLETONS": "names"}
BOTH_WAYS = pytest.mark.parametrize("settings", [NAMES, LOCKS], ids=["names", "locks"])
JOB = urllib.parse.urlencode({"name": PREFIX + "job"})


def operate(cluster, *arguments):
    """A move is refused until the standby counts as connected."""
    def attempt():
        done = callsign(*arguments, endpoints=[cluster[1]])
        return "connected standby" not in done.stdout + done.stderr and done
    done = clusters.eventually("a standby is connected", attempt)
    assert done.returncode == DONE, (done.stdout, done.stderr)
    return done.stdout


def wait_for_queue(cluster, *nodes):
    def waiters():
        tickets = cluster[1].ask("GET", f"/api/locks?{JOB}").json()["locks"]
        return sorted(one["node_id"] for one in tickets
                      if one["state"] == "waiting" and one.get("connected", True))
    clusters.eventually("the standbys queue", lambda: waiters() == sorted(n.id for n in nodes),
                        clusters.LONG_WAIT_S)


def wait_for_holder(cluster, *nodes):
    """Waits until one of these nodes has the lock, and returns it."""
    def find():
        ids = [int(holder.partition("/")[0]) for holder in lock_holders(cluster)]
        return [node for node in nodes if node.id in ids]
    return clusters.eventually("the lock is granted", find, clusters.LONG_WAIT_S)[0]


def runs(node, found):
    return node(f"id-runs {process(found)}") == "true"


def registered(cluster, name):
    """The entry as the cluster has it, or None."""
    entries = cluster[1].ask("GET", "/api/registry").json()["entries"]
    return {one["name"]: f"{one['node_id']}/{one['process_id']}" for one in entries}.get(
        PREFIX + name)


def lock_holders(cluster):
    tickets = cluster[1].ask("GET", f"/api/locks?{JOB}").json()["locks"]
    return [f"{one['node_id']}/{one['process_id']}" for one in tickets if one["state"] == "held"]


def save(cluster):
    return cluster[1].ask("GET", "/api/snapshot").body


def restore(cluster, backup):
    assert cluster[1].ask("PUT", "/api/snapshot?replace=true", backup).status == 200
