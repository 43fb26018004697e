"""A follower catches up under writes, when either it or its leader runs a release."""

import os
import shutil

import pytest

import cluster as clusters
from helpers.values import FULL, read, write
from writers import Writers

VALUES = (6 << 20) // len(FULL)
MISSED_ENTRIES = 2000

pytestmark = pytest.mark.parametrize("newer", ["leader", "follower"])


def start(released_cluster, newer, threshold):
    """Replica 3 is the follower. The others have the same version, so either may lead."""
    cluster = released_cluster(flags=["--snapshot-threshold", str(threshold),
                                      "--snapshot-trailing", "100"])
    for number in (1, 2) if newer == "leader" else (3,):
        cluster[number].daemon = clusters.DAEMON
    cluster.start().wait_ready().wait_healthy()
    return cluster


def miss_writes(cluster):
    """Returns the values, which come before the small entries."""
    assert cluster[3].terminate() == 0
    leader = cluster.leader()
    values = {f"large/{number}": os.urandom(len(FULL)) for number in range(VALUES)}
    for key, data in values.items():
        assert write(leader, key, data).status < 300
    with leader.api() as client:
        for number in range(MISSED_ENTRIES):
            assert client.put(f"missed/{number}", 1, number).status == 201
    return values


def catch_up(cluster, values):
    with Writers(cluster.running(), per_replica=1) as writers:
        writers.wait_progress(10)
        cluster[3].start()

        def is_ready():
            writers.pace.hurry()
            return cluster[3].is_ready()

        clusters.eventually("the follower is ready", is_ready, clusters.LONG_WAIT_S)
        writers.wait_progress(10)
    cluster.wait_same()
    writers.check(list(cluster))
    for key, data in values.items():
        assert read(cluster[3], key).body == data


def test_a_long_run_of_missed_entries(released_cluster, newer):
    cluster = start(released_cluster, newer, threshold=1_000_000)
    catch_up(cluster, miss_writes(cluster))
    assert cluster[3].metric("callsign_snapshots_restored_total") == 0


@pytest.mark.parametrize("disk", ["kept", "empty"])
def test_a_large_snapshot_and_the_entries_after_it(released_cluster, newer, disk):
    cluster = start(released_cluster, newer, threshold=VALUES + MISSED_ENTRIES * 2 // 3)
    values = miss_writes(cluster)
    clusters.eventually("the others have a snapshot of the values", lambda: all(
        replica.metric("callsign_snapshot_index") > VALUES for replica in cluster.running()))
    assert cluster.leader().metric("callsign_snapshot_bytes") > VALUES * len(FULL)
    if disk == "empty":
        shutil.rmtree(cluster[3].data_dir)
    catch_up(cluster, values)
    assert cluster[3].metric("callsign_snapshots_restored_total") >= 1
