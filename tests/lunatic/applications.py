"""Starts and finds the processes of applications on lunatic nodes."""

import contextlib

import cluster as clusters

SHORT_LEASE = {"CALLSIGN_LEASE_MS": "3000"}
FIXED = {"CALLSIGN_FIXED_ENDPOINTS": "1"}  # the node depends on the replica in its URL
PREFIX = "puppet::Sum/lunatic::serializer::Bincode/ProcessRef/"


def place(answer):
    verb, _, found = answer.partition(" ")
    assert verb == "started", answer
    return found


def process(found):
    return found.partition("/")[2]


def wait_until_free(puppet, name):
    clusters.eventually(f"{name} is free", lambda: puppet(f"lookup {name}") == "none")


def wait_for_other(puppet, name, last):
    """The next holder of the name."""
    return clusters.eventually(f"{name} has another process", lambda: (
        found := puppet(f"lookup {name}")) not in ("none", last) and found)


@contextlib.contextmanager
def outage(cluster):
    for replica in cluster:
        replica.pause()
    try:
        yield
    finally:
        for replica in cluster:
            replica.resume()
