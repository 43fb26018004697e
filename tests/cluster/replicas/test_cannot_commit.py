"""Replicas whose disks are full or hang still respond. The cluster says when that stops its writes,
and no removal makes it depend on such a replica."""

import contextlib
import json
import os
import pathlib
import shutil
from collections.abc import Iterator
from typing import Any

import pytest

import api
import cluster as clusters
from cluster import LONG_WAIT_S, Cluster, Replica, eventually
from command import DONE, REFUSED, UNAVAILABLE, USAGE, callsign
from helpers.data_directories import hanging_disk
from helpers.locks import Node

FLAGS = ["--disk-low-mib", "1"]
BLOCK = "x" * 30000


@contextlib.contextmanager
def on_small_disks(cluster: Cluster) -> Iterator[Cluster]:
    """Starts the cluster, with replica 1 as its leader."""
    with contextlib.ExitStack() as stack:
        for replica in cluster:
            replica.data_dir.mkdir()
            disk = clusters.mounted(replica.data_dir, "-t", "tmpfs", "-o", "size=64m", "none")
            if stack.enter_context(disk) is None:
                pytest.skip("tmpfs cannot be mounted here: needs root")
        stack.callback(cluster.stop)
        cluster.start().wait_ready().lead(cluster[1])
        yield cluster.wait_healthy()


@pytest.fixture
def small(new_cluster: Any) -> Iterator[Cluster]:
    with on_small_disks(new_cluster(flags=FLAGS)) as cluster:
        yield cluster


@pytest.fixture
def demanding(new_cluster: Any) -> Iterator[Cluster]:
    """A cluster in which make_short() has its effect."""
    with on_small_disks(new_cluster(flags=["--disk-low-mib", "35"])) as cluster:
        yield cluster


def ballast(replica: Replica) -> pathlib.Path:
    return replica.data_dir / "ballast"


def fill(*replicas: Replica) -> None:
    for replica in replicas:
        clusters.fill_up(ballast(replica))
    eventually("the full disks are noticed",
               lambda: all(r.metric("callsign_storage_space") == 2 for r in replicas))


def make_short(*replicas: Replica) -> None:
    for replica in replicas:
        free = shutil.disk_usage(replica.data_dir).free
        ballast(replica).write_bytes(bytes(free - (25 << 20)))
        eventually("the low disk is noticed",
                   lambda r=replica: r.metric("callsign_storage_space") == 1)


def write(replica: Replica) -> bool:
    try:
        return replica.ask("PUT", "/api/values/block", json.dumps(BLOCK)).status in (200, 201)
    except api.Lost:
        return False


def wait_for_report(*replicas: Replica) -> None:
    eventually("it is reported",
               lambda: all(r.state()["code"] == "cannot_commit" for r in replicas), LONG_WAIT_S)


def findings(cluster: Cluster) -> dict[str, dict[str, str]]:
    report = json.loads(callsign("doctor", "--json", endpoints=cluster.running()).stdout)
    return {finding["code"]: finding for finding in report["findings"]}


def remove(leader: Replica, replica: Replica) -> Any:
    return callsign("member", "remove", replica.id, endpoints=[leader])


def wait_until_told(full: Replica) -> None:
    """A replica sends its report in the iteration in which it notices the disk. The request for a
    later linearizable read takes the same link to the leader."""
    assert full.ask("GET", "/api/registry/none").status == 404


def test_two_full_followers_are_reported_until_one_has_space(small: Cluster) -> None:
    leader, second, third = small
    Node(leader, ttl_ms=600000).acquire("job")
    fill(second, third)
    eventually("a write fails", lambda: not write(leader), 3 * LONG_WAIT_S)
    wait_for_report(*small)

    for replica in small:
        health = callsign("health", endpoints=[replica])
        assert health.returncode == UNAVAILABLE
        assert health.stdout.startswith("no_quorum")
        assert "short of disk space: replica 2, replica 3" in health.stdout
        assert callsign("health", "--has-leader", endpoints=[replica]).returncode == DONE
        assert replica.metric("callsign_cannot_commit") == 1
        assert replica.metric("callsign_has_leader") == 1
        assert replica.ask("GET", "/livez").status == 200
    ready = leader.ask("GET", "/readyz")
    assert (ready.status, ready.json()["code"]) == (200, "")
    lock = callsign("health", "--lock", "job", endpoints=[leader])
    assert (lock.returncode, lock.stdout.partition(":")[0]) == (UNAVAILABLE, "no_quorum")
    found = findings(small)
    assert set(found) == {"cannot_commit", "disk_full"}
    assert found["cannot_commit"]["severity"] == "broken"
    assert "df -h" in found["cannot_commit"]["command"]

    ballast(second).unlink()
    eventually("all report the recovery",
               lambda: all(r.state()["health"] != "no_quorum" for r in small), LONG_WAIT_S)
    assert write(leader)
    assert callsign("health", "--lock", "job", endpoints=[leader]).stdout.startswith("no_standby")
    assert "cannot_commit" not in findings(small)


def test_a_full_leader_and_a_full_follower_are_reported(small: Cluster) -> None:
    """Writes fail sooner or later, depending on which replica gets the leadership."""
    fill(small[1], small[2])

    def is_reported() -> bool:
        return not write(small[3]) and all(r.state()["code"] == "cannot_commit" for r in small)
    eventually("it is reported", is_reported, 3 * LONG_WAIT_S)
    assert "replica 1, replica 2" in findings(small)["cannot_commit"]["why"]

    ballast(small[1]).unlink()
    eventually("a write succeeds", lambda: write(small[3]), 3 * LONG_WAIT_S)
    eventually("all report the recovery",
               lambda: all(r.state()["health"] != "no_quorum" for r in small))


def test_a_dead_holder_is_not_trusted_if_all_leaders_are_full(small: Cluster) -> None:
    """No entry waits, because each leader refuses all writes, even the end of a lease."""
    Node(small[1], ttl_ms=5000).acquire("job")
    fill(*small)
    wait_for_report(*small)
    eventually("the lock is not judged", lambda: callsign(
        "health", "--lock", "job", endpoints=small.running()).stdout.startswith("no_quorum"))
    assert small[1].ask("GET", "/readyz").json()["code"] in ("short_of_space", "no_leader")

    for replica in small:
        ballast(replica).unlink()
    small.wait_healthy()
    eventually("the lease has expired", lambda: callsign(
        "health", "--lock", "job", endpoints=small.running()).stdout.startswith("no_holder"))


def test_has_leader_fails_without_a_leader(cluster: Cluster) -> None:
    survivor = cluster[1]
    assert callsign("health", "--has-leader", "--lock", "a").returncode == USAGE
    cluster[2].kill()
    cluster[3].kill()
    eventually("the leader is gone", lambda: survivor.state()["leader"] is None)
    assert callsign("health", "--has-leader", endpoints=[survivor]).returncode == UNAVAILABLE
    assert survivor.state()["code"] == "no_leader"


def test_doctor_does_not_take_a_lack_of_space_for_lag(demanding: Cluster) -> None:
    make_short(*demanding)

    def is_reported_without_lag() -> bool:
        write(demanding[1])
        finding = findings(demanding).get("cannot_commit")
        return finding is not None and "not up to date" not in finding["why"]
    eventually("it is reported", is_reported_without_lag, 3 * LONG_WAIT_S)


@pytest.mark.parametrize("healthy_id", [2, 3])
def test_a_leader_without_space_hands_over_to_a_voter_with_space(
        demanding: Cluster, healthy_id: int) -> None:
    leader, healthy, short = demanding[1], demanding[healthy_id], demanding[5 - healthy_id]
    make_short(short)
    wait_until_told(short)
    make_short(leader)
    eventually("it takes over", lambda: healthy.state()["state"] == "leader")
    eventually("a write succeeds", lambda: write(healthy))
    assert f"event=leader_known leader={short.id}" not in healthy.log.rpartition("leader=1")[2]


def test_a_leader_without_space_waits_for_a_voter_with_space(demanding: Cluster) -> None:
    leader, short, healthy = demanding
    healthy.kill()
    make_short(short)
    wait_until_told(short)
    eventually("it is missed", lambda: not leader.state()["members"][2]["connected"])
    term = leader.state()["term"]
    make_short(leader)
    wait_for_report(leader)
    assert leader.state()["term"] == term
    healthy.start()
    eventually("a write succeeds", lambda: write(short))
    assert healthy.state()["state"] == "leader"


def test_the_last_voter_with_space_is_not_removed(demanding: Cluster) -> None:
    leader, second, third = demanding
    make_short(second, third)
    wait_until_told(second)
    wait_until_told(third)
    for remaining in (third, second):
        refused = remove(remaining, leader)
        assert refused.returncode == REFUSED
        assert "replica 1 is the only voter with enough disk space" in refused.stderr
        assert remove(leader, remaining).returncode == DONE
        assert write(leader)


def test_a_leader_is_removed_beside_a_voter_without_space(demanding: Cluster) -> None:
    leader, short, healthy = demanding
    make_short(short)
    wait_until_told(short)
    assert remove(healthy, leader).returncode == DONE
    assert healthy.state()["state"] == "leader" and write(healthy)


def keep_two_voters(cluster: Cluster) -> tuple[Replica, Replica]:
    leader, follower, third = cluster
    assert remove(leader, third).returncode == DONE
    third.kill()
    assert write(leader)
    eventually("the follower knows of it", lambda: len(follower.state()["members"]) == 2)
    wait_until_told(follower)
    return leader, follower


def test_a_full_follower_of_two_voters_is_removed(small: Cluster) -> None:
    leader, follower = keep_two_voters(small)
    fill(follower)
    assert remove(leader, follower).returncode == DONE
    assert write(leader)


def test_a_follower_of_two_that_cannot_consent_is_named(small: Cluster) -> None:
    leader, follower = keep_two_voters(small)
    reserve = follower.data_dir / "consent.marker.new"
    eventually("the space is reserved", reserve.exists)
    reserve.unlink()
    fill(follower)
    wait_until_told(follower)
    refused = remove(leader, follower)
    assert refused.returncode == REFUSED
    assert "replica 2 is one of two voters, and its disk is too full" in refused.stderr


def test_a_removal_does_not_count_on_a_full_disk(small: Cluster) -> None:
    leader, full, healthy = small
    fill(full)
    wait_until_told(full)
    refused = remove(leader, healthy)
    assert refused.returncode == REFUSED
    assert "the disk of replica 2 is full" in refused.stderr
    assert remove(healthy, leader).returncode == REFUSED
    assert "continue" not in findings(small)["disk_full"]["why"]
    assert remove(leader, full).returncode == DONE
    assert write(leader)


def test_a_removal_does_not_count_on_a_full_disk_after_its_restart(small: Cluster) -> None:
    leader, full, healthy = small
    fill(full)
    wait_until_told(full)
    full.kill()
    eventually("it is missed", lambda: not leader.state()["members"][1]["connected"])
    full.start()
    eventually("it is back", lambda: full.log.count("event=leader_known leader=1") >= 2)
    assert remove(leader, healthy).returncode == REFUSED


def test_a_removal_does_not_count_on_a_disk_without_inodes(small: Cluster) -> None:
    leader, full, healthy = small
    space = os.statvfs(full.data_dir)
    inodes = f"remount,nr_inodes={space.f_files - space.f_ffree + 1}"
    assert clusters.run("mount", "-o", inodes, full.data_dir).returncode == 0
    eventually("it is noticed", lambda: full.metric("callsign_storage_space") == 2)
    wait_until_told(full)
    assert "the disk of replica 2 is full" in remove(leader, healthy).stderr


def test_a_dead_replica_is_removed_beside_a_full_one(small: Cluster) -> None:
    leader, full, dead = small
    fill(full)
    wait_until_told(full)
    dead.kill()
    eventually("it is missed", lambda: not leader.state()["members"][2]["connected"])
    assert remove(leader, dead).returncode == DONE


def test_a_full_replica_is_removed_beside_another_one(small: Cluster) -> None:
    leader, second, third = small
    fill(second, third)
    wait_until_told(third)
    assert remove(leader, third).returncode == DONE
    assert write(leader)


def test_a_replica_whose_disk_hangs_is_removed_beside_a_full_one(new_cluster: Any) -> None:
    cluster = new_cluster(flags=FLAGS)
    leader, full, hanging = cluster
    full.data_dir.mkdir()
    with (hanging_disk(hanging) as hang,
          clusters.mounted(full.data_dir, "-t", "tmpfs", "-o", "size=64m", "none"),
          contextlib.ExitStack() as stack):
        stack.callback(cluster.stop)
        cluster.start().wait_ready().lead(leader)
        cluster.wait_healthy()
        fill(full)
        wait_until_told(full)
        with hang():
            assert remove(leader, hanging).returncode == DONE


def test_doctor_names_the_replica_whose_disk_hangs(new_cluster: Any) -> None:
    cluster = new_cluster()
    leader, dead, hanging = cluster
    with hanging_disk(hanging) as hang:
        cluster.start().wait_ready().lead(leader)
        cluster.wait_healthy().wait_same()
        dead.kill()
        with hang():
            assert not write(leader)
            wait_for_report(leader)
            why = findings(cluster)["cannot_commit"]["why"]
    assert "replica 3 is not up to date" in why and "replica 1 is not" not in why


def test_doctor_names_a_leader_whose_disk_hangs(new_cluster: Any) -> None:
    cluster = new_cluster(1)
    with hanging_disk(cluster[1]) as hang:
        assert write(cluster.start().wait_healthy()[1])
        with hang():
            assert not write(cluster[1])
            wait_for_report(cluster[1])
            why = findings(cluster)["cannot_commit"]["why"]
        eventually("a write succeeds", lambda: write(cluster[1]))
    assert "the disk stores nothing: replica 1" in why


def test_a_removal_does_not_count_on_a_disk_that_hangs(new_cluster: Any) -> None:
    """The cluster is idle, so the replica has all entries."""
    cluster = new_cluster()
    leader, healthy, hanging = cluster
    with hanging_disk(hanging) as hang:
        cluster.start().wait_ready().lead(leader)
        cluster.wait_healthy().wait_same()
        with hang():
            refused = remove(leader, healthy)
            assert refused.returncode == REFUSED
            assert "replica 3 still lacks entries" in refused.stderr
            assert remove(leader, hanging).returncode == DONE


@pytest.mark.parametrize("released_ids", [(1,), (2, 3)])
def test_a_full_replica_is_removed_among_released_ones(
        new_cluster: Any, released: Any, released_ids: tuple[int, ...]) -> None:
    cluster = new_cluster(flags=FLAGS)
    for replica_id in released_ids:
        cluster[replica_id].daemon = released.DAEMON
    with on_small_disks(cluster):
        fill(cluster[3])
        assert remove(cluster[1], cluster[3]).returncode == DONE
        owner = {"node_id": 1, "process_id": 1}
        assert cluster[1].ask("PUT", "/api/registry/after", owner).status == 201
        assert not any("peer_nonsense" in replica.log for replica in cluster)
