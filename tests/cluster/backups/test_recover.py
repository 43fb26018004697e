"""Revisions after `callsignd recover` (docs/operations/recovery.md)."""

import shutil

import pytest

import clocks
import cluster as clusters
from helpers.data_directories import JUMP, recover
from helpers.locks import Node, entry, queue

OWNER = {"node_id": 1_000_000, "process_id": 1}


def start(replica: clusters.Replica) -> int:
    """Returns the revision of the first lookup that the replica serves."""
    replica.start()
    replica.wait_ready()
    return entry(replica, "any").revision


def test_no_fencing_token_of_the_lost_majority_returns(cluster: clusters.Cluster) -> None:
    leader = cluster.leader()
    survivor = cluster.followers()[0]
    holder, waiter = Node(leader), Node(leader)
    holder.acquire("job")
    waiter.acquire("job")
    assert entry(leader, "plain", "PUT", OWNER).status == 201
    cluster.wait_same()
    survivor.kill()
    holder.release("job")
    lost = waiter.wait("job")["token"]
    cluster.stop()

    recover(survivor)
    assert start(survivor) > lost + JUMP
    holder.replica = waiter.replica = survivor
    assert holder.acquire("job")["state"] == "lost"
    assert queue(survivor, "job") == [(holder.id, "lost"), (waiter.id, "waiting")]
    polled = survivor.ask("GET", f"/api/registry/plain?after={lost}&wait=5")
    assert polled.status == 200 and polled.json()["revision"] > lost + JUMP
    holder.release("job")
    assert waiter.wait("job")["token"] > lost + JUMP


@pytest.mark.parametrize("threshold", [8, 10_000], ids=["snapshot", "log"])
def test_each_recovery_raises_once(new_cluster, threshold: int) -> None:
    flags = ["--snapshot-threshold", str(threshold), "--snapshot-trailing", "4"]
    replica = new_cluster(1, flags=flags).start().wait_ready()[1]
    revision = 0
    for process_id in 1, 2:
        replica.kill()
        recover(replica)
        assert start(replica) > revision + JUMP
        for n in range(20):
            revision = entry(replica, str(n), "PUT", {**OWNER, "process_id": process_id}).revision
        assert replica.terminate() == 0
        assert start(replica) == revision


def test_one_copy_is_recovered_twice(new_cluster, folder) -> None:
    """The copy is from just after a recovery, so a jump takes it ahead of the clock."""
    replica = new_cluster(1).start().wait_ready()[1]
    replica.kill()
    recover(replica)
    revision = start(replica)
    replica.kill()
    shutil.copytree(replica.data_dir, folder / "copy")
    for _ in range(2):
        shutil.rmtree(replica.data_dir)
        shutil.copytree(folder / "copy", replica.data_dir)
        recover(replica)
        assert start(replica) > revision
        revision = Node(replica).acquire("job")["token"]
        replica.kill()


@pytest.mark.parametrize("offset", ["-20y", "+200y"])
def test_a_wrong_clock(new_cluster, offset: str) -> None:
    replica = new_cluster(1).start().wait_ready()[1]
    replica.kill()
    recover(replica)
    revision = start(replica)
    replica.kill()
    recover(replica)
    replica.wrapper = clocks.faked(f"FAKETIME={offset}")
    assert revision + JUMP < start(replica) < 2**53


def test_values_get_a_new_revision(cluster: clusters.Cluster) -> None:
    survivor = cluster.leader()
    etag = survivor.ask("PUT", "/api/values/a", b"kept").headers["ETag"]
    cluster.stop()
    recover(survivor)
    revision = start(survivor)
    found = survivor.ask("GET", "/api/values/a")
    assert (found.body, found.headers["ETag"]) == (b"kept", f'"{revision}"')
    assert survivor.ask("PUT", "/api/values/a", b"", {"If-Match": etag}).status == 412
