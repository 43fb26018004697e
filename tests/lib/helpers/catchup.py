"""Lets a replica fall far behind."""

import contextlib
import os
import shutil
import threading

import pytest

import links
from cluster import LONG_WAIT_S, eventually

VALUE_BYTES = 32768
SLOW = 200_000  # bytes per second
LARGE = 500  # values; their snapshot needs 80 s on a slow link
FREQUENT_SNAPSHOTS = ["--snapshot-threshold", "64", "--snapshot-trailing", "8"]


def write_values(replica, count, size=VALUE_BYTES, prefix="value"):
    with replica.api() as client:
        for i in range(count):
            answer = client.request("PUT", f"/api/values/{prefix}-{i}", os.urandom(size))
            assert answer.status in (200, 201), answer


class Scene:
    """A cluster with a follower `away`, which receives through `link`."""

    def __init__(self, cluster, link_to):
        self.cluster = cluster.start().wait_healthy()
        self.leader = cluster.leader()
        self.away = cluster.followers()[0]
        self.link = link_to[self.away.id]
        self.term = self.leader.state()["term"]

    @contextlib.contextmanager
    def writing(self, size):
        """Writes up to 50 values a second."""
        def run():
            while not stopping.wait(0.02):
                write_values(self.leader, 1, size, "load")

        stopping = threading.Event()
        thread = threading.Thread(target=run)
        thread.start()
        try:
            yield
        finally:
            stopping.set()
            thread.join()

    def await_snapshots(self, count):
        def taken():
            write_values(self.leader, 16, 10, "small")
            return self.leader.metric("callsign_snapshots_taken_total")
        target = taken() + count
        eventually("the leader takes snapshots", lambda: taken() >= target)

    def await_rest(self):
        """Waits until no snapshot of FREQUENT_SNAPSHOTS is due or being written."""
        def has_short_log():
            write_values(self.leader, 1, 10, "small")
            snapshot_index = self.leader.metric("callsign_snapshot_index")
            return self.leader.state()["applied_index"] - snapshot_index < 32
        eventually("the leader's snapshot is new", has_short_log)

    def replace_behind_slow_link(self):
        self.away.kill()
        shutil.rmtree(self.away.data_dir)
        write_values(self.leader, LARGE)
        self.await_snapshots(2)
        self.link.rate = SLOW
        self.link.delivered_bytes = 0
        self.away.start()

    def await_event(self, replica, event, rest=""):
        line = f"event={event} replica={self.away.id} {rest}"
        eventually(f"replica {replica.id} logs {line}", lambda: line in replica.log, LONG_WAIT_S)

    def gauge(self, replica, name):
        return replica.metric(f'callsign_catchup_{name}{{receiver="{self.away.id}"}}')

    def check_caught_up(self):
        self.cluster.wait_healthy().wait_same()
        eventually("no transfer is shown", lambda: not any(map(transfer, self.cluster)))
        assert self.leader.state()["term"] == self.term


@pytest.fixture
def new_scene(new_cluster):
    with contextlib.ExitStack() as stack:
        def make(flags=()):
            cluster = new_cluster(3, ["--fixed-peers", *flags])
            return Scene(cluster, stack.enter_context(links.interposed(cluster)))
        yield make


def transfer(replica):
    return replica.state().get("catchups", [{}])[0]
