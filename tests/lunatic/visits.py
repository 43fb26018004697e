"""Lets lunatic nodes find each other."""

import time

import cluster as clusters

LEASE_S = 20  # of a node
GONE_S = 30  # a killed node and its names are removed within this time


def record(replica, node):
    """What the cluster has of a node."""
    answer = replica.ask("GET", f"/api/nodes/{node.id}")
    return answer.json() if answer.status == 200 else {}


def wait_for_poll(replica, nodes, since):
    """Waits until the nodes have requested the list, which renews their leases, at the time `since`
    of the monotonic clock or later."""
    def polled():
        return all(time.monotonic() + record(replica, node).get("lease_left_ms", 0) / 1000
                   >= since + LEASE_S for node in nodes)
    clusters.eventually("the nodes have polled", polled, since - time.monotonic() + GONE_S)


def revisions(replica, nodes):
    """A node that lost its lease has another revision afterwards."""
    found = [record(replica, node) for node in nodes]
    assert {one.get("state") for one in found} == {"up"}, found
    return [one["revision"] for one in found]


def visit_each_other(nodes, timeout=30):
    """Each spawns a process on each other node, and gets its message."""
    for node in nodes:
        for other in nodes:
            if other is not node:
                node.wait_for_next(f"visited ({other.id})", timeout)
