"""Programs of one client that may have to move to another cluster."""

import time

import drivers
from lock_scene import RIVAL
from member_scene import MemberScene, Programs

import cluster as clusters

FOLLOW_S = 60  # a program follows within this time
GONE_S = 20  # after this time without a response, a cluster is gone
RESOLVE_S = 15
WARNING = "another cluster"
ONLY_THERE = "seen-there"


class Movers:
    """A holder, a watcher, and a program that only makes calls."""

    def __init__(self, scene: MemberScene, client: str, ttl_s: int) -> None:
        self.only_here = scene.register()
        self.programs = Programs(scene, client, ttl_s)
        self.lookups = scene.start_lookups(client)
        self.holder = self.programs.holder

    def wait_warning(self, program: drivers.Running) -> None:
        clusters.eventually("the program warns",
                            lambda: any(WARNING in line for line in program.log()), FOLLOW_S)

    def check_stay(self, seconds: float, expected: set[str]) -> None:
        """For that time, the holder keeps its lock, and lookups have the expected results."""
        end = time.monotonic() + seconds
        while time.monotonic() < end:
            assert self.lookups.look_up(self.only_here) in expected
            assert self.holder.news(self.programs.name) == []
            time.sleep(0.5)

    def wait_watcher_and_holder_moved(self) -> None:
        name = self.programs.name
        watcher = self.programs.watcher
        clusters.eventually("the holder is stopped", lambda: self.holder.news(name), FOLLOW_S)
        self.holder.expect_loss(name)
        self.wait_warning(self.holder)
        if watcher is not None:
            clusters.eventually("the watcher has exactly the names of the other cluster",
                                lambda: set(watcher.names()) == {ONLY_THERE}, FOLLOW_S)

    def wait_lookups_moved(self) -> None:
        clusters.eventually("lookups reach the other cluster",
                            lambda: self.lookups.look_up(ONLY_THERE) == "found", FOLLOW_S)
        self.lookups.wait_result("not_found", self.only_here)


def mark(stranger: clusters.Replica) -> None:
    with stranger.api() as connection:
        assert connection.put(ONLY_THERE, RIVAL, 1).status == 201


def check_unused(stranger: clusters.Replica) -> None:
    assert stranger.metric("callsign_nodes_up") == 0
    assert stranger.metric("callsign_watches") == 0
