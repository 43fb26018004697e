"""Replicas of the last release and of this version in one cluster, which may last for any time."""

import shutil

import pytest

import cluster as clusters
from contents import Contents
from helpers.upgrades import check_not_switched, upgrade, wait_switched
from members import Grown, join, members, remove_member
from writers import Writers

# So that a replica that was down needs a snapshot.
FLAGS = ["--snapshot-threshold", "64", "--snapshot-trailing", "16"]


@pytest.fixture
def mixed(folder, released, request):
    """Three replicas with every kind of record. The leader runs the last release and the followers
    this version, or the other way round."""
    with Grown(folder, flags=FLAGS) as cluster:
        for replica in cluster:
            replica.daemon = released.DAEMON
        cluster.start().wait_ready()
        cluster.contents = Contents(cluster)
        leader = cluster.leader()
        for replica in [leader] if request.param == "new" else cluster.followers():
            upgrade(replica)
        cluster.lead(leader)
        yield cluster


def snapshots_installed(replica):
    with replica.api() as one:
        return one.metric("callsign_snapshots_restored_total")


@pytest.mark.parametrize("mixed", ["released", "new"], indirect=True)
def test_snapshots_and_writes_cross(mixed):
    """The followers run the other version than the leader. One was down and one lost its disk: both
    get a snapshot from the leader. Writes through the followers reach the leader."""
    leader, (away, wiped) = mixed.leader(), mixed.followers()
    with Writers(mixed, per_replica=1) as writers:
        writers.wait_progress(20)
        away.kill()
        writers.wait_progress(300, [leader, wiped])
        away.start()
        away.wait_ready()
        assert snapshots_installed(away) > 0
        wiped.kill()
        shutil.rmtree(wiped.data_dir)
        wiped.start()
        wiped.wait_ready()
        assert snapshots_installed(wiped) > 0
        writers.wait_progress(20)
        assert mixed.leader() is leader
    writers.check(mixed)
    mixed.wait_same()
    for replica in mixed:
        mixed.contents.check(replica)


@pytest.mark.parametrize("mixed", ["released", "new"], indirect=True)
def test_members_come_and_go(mixed, released):
    """Replicas of both versions are added, and the first members are removed."""
    leader = mixed.leader()
    with Writers(list(mixed), per_replica=1) as writers:
        for replica_id, daemon in (4, released.DAEMON), (5, clusters.DAEMON):
            added = mixed.another(replica_id, list(mixed))
            added.daemon = daemon
            join(mixed, added, leader)
        writers.wait_progress(20)
    writers.check(mixed)
    mixed.wait_same()
    left = mixed.followers()[2:]
    for gone in [r for r in mixed if r not in left]:
        remove_member(left[0], gone.id)
    clusters.eventually("two are left", lambda: all(
        members(r) == sorted(x.id for x in left) for r in left))
    assert {gone.wait_exit() for gone in mixed if gone not in left} == {4}
    for replica in left:
        if replica.daemon == released.DAEMON:
            upgrade(replica)
        mixed.contents.check(replica)
    wait_switched(left)
    mixed.wait_same()


def test_one_replica_is_down_during_the_upgrade(released_cluster):
    """The other replicas are upgraded first. They use no new features until the last one is
    upgraded too."""
    cluster = released_cluster(flags=FLAGS)
    contents = Contents(cluster.start().wait_ready())
    away = cluster.followers()[0]
    away.kill()
    for replica in cluster.running():
        upgrade(replica)
        replica.restart()
        replica.wait_ready()
    with Writers(cluster.running(), per_replica=1) as writers:
        writers.wait_progress(100)
        away.start()
        away.wait_ready()
    writers.check(cluster)
    cluster.wait_same()
    check_not_switched(cluster)
    upgrade(away)
    wait_switched(cluster)
    for replica in cluster:
        contents.check(replica)
