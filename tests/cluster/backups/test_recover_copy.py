"""A separate cluster from a copy of a disk gets its own identity. A true recovery keeps it."""

import itertools
import json
import shutil
import signal

import pytest

import cluster as clusters
from helpers.data_directories import killed_at
from helpers.replicas import await_list
from members import Grown, join

OWNER = {"node_id": 1, "process_id": 1}
SEPARATE = "this is a separate cluster"
RECOVERY = "this is a recovery"


def recover(replica: clusters.Replica, *flags: str) -> str:
    done = clusters.run(clusters.DAEMON, "recover", *replica.command()[1:], *flags)
    assert done.returncode == 0 and "peer_" not in done.stderr, done.stderr
    return done.stdout


def start(replica: clusters.Replica) -> str:
    """Returns the identity, which must be the same from the first response on."""
    replica.start()
    first = clusters.eventually("it responds", replica.state)["identity"]
    replica.wait_ready()
    assert await_list(replica)["cluster"] == first
    return first


def fill(cluster: clusters.Cluster) -> str:
    """Registers names, and returns the identity."""
    for n in range(20):
        assert cluster[1].ask("PUT", f"/api/registry/{n}", OWNER).status == 201
    cluster.wait_same()
    return cluster[1].state()["identity"]


def check_is_separate(replica: clusters.Replica, original: str) -> None:
    assert replica.ask("GET", f"/api/registry/0?cluster={original}").status == 421
    assert replica.ask("GET", "/api/registry/0", None, {"Callsign-Cluster": original}).status == 421
    assert {replica.ask("GET", f"/api/registry/{n}").status for n in range(20)} == {200}


@pytest.mark.parametrize("threshold", [8, 10_000], ids=["snapshot", "log"])
def test_a_separate_cluster_has_its_own_identity_everywhere(folder, threshold: int) -> None:
    flags = ["--snapshot-threshold", str(threshold), "--snapshot-trailing", "4"]
    with Grown(folder, count=1, flags=flags) as cluster:
        original = fill(cluster.start().wait_ready())
        copy = cluster[1]
        copy.kill()
        assert SEPARATE in recover(copy, "--separate")
        own = start(copy)
        check_is_separate(copy, original)
        assert copy.ask("GET", "/api/registry/0").revision > 10**9
        copy.kill()
        assert start(copy) == own

        backup = folder / "backup"
        backup.write_bytes(copy.ask("GET", "/api/snapshot").body)
        described = clusters.run(clusters.COMMAND, "snapshot", "inspect", backup, "--json")
        assert json.loads(described.stdout)["identity"] == own

        added = cluster.another(2, [copy])
        join(cluster, added, copy)
        check_is_separate(added, original)
        cluster.wait_same()
        cluster.stop()
        assert RECOVERY in recover(added)
        assert start(added) == own


def test_a_copy_is_recognized_while_its_original_runs(cluster, folder) -> None:
    original = fill(cluster)
    source = cluster.followers()[0]
    source.kill()
    copy = clusters.Replica(folder / "drill", source.id)
    copy.members = source.members.replace(source.peer_address, copy.peer_address)
    shutil.copytree(source.data_dir, copy.data_dir)
    start(source)
    assert SEPARATE in recover(copy)
    cluster.wait_healthy()
    cluster.replicas.append(copy)
    start(copy)
    check_is_separate(copy, original)


@pytest.mark.parametrize("replica_id", [1, 3])
def test_a_copy_of_a_managed_replica_is_recognized(managed, replica_id: int) -> None:
    original = fill(managed)
    copy = managed[replica_id]
    copy.kill()
    assert SEPARATE in recover(copy)
    start(copy)
    check_is_separate(copy, original)


def test_a_recovery_from_a_copy_keeps_the_identity_beside_a_minority(cluster, folder) -> None:
    original = fill(cluster)
    cluster[1].kill()
    cluster[2].kill()
    cluster[1].data_dir = shutil.copytree(cluster[1].data_dir, folder / "image")
    assert RECOVERY in recover(cluster[1])
    assert start(cluster[1]) == original


def test_another_cluster_at_the_old_addresses_is_not_the_original(cluster, folder) -> None:
    original = fill(cluster)
    cluster.stop()
    for replica in cluster:
        replica.data_dir.rename(folder / f"old-{replica.id}")
    assert fill(cluster.start().wait_ready()) != original
    cluster[1].kill()
    cluster[1].data_dir = folder / "old-1"
    assert RECOVERY in recover(cluster[1])
    assert start(cluster[1]) == original


def test_an_interrupted_separation_must_be_finished(new_cluster, folder) -> None:
    cluster = new_cluster(1).start().wait_ready()
    original = fill(cluster)
    copy = cluster[1]
    source = copy.data_dir
    copy.kill()
    for count in itertools.count(2):  # nothing has changed before the first rename
        copy.data_dir = shutil.copytree(source, folder / "copy")
        done = clusters.run(*killed_at("/^rename", count, folder), copy.daemon, "recover",
                            "--separate", *copy.command()[1:])
        if done.returncode != -signal.SIGKILL:
            break
        assert "run it again" in clusters.run(*copy.command()).stderr
        assert SEPARATE in recover(copy)
        start(copy)
        check_is_separate(copy, original)
        copy.kill()
        shutil.rmtree(copy.data_dir)
    assert count > 4
