"""Replicas are downgraded to the last release. This works until the feature level is raised.
Later the old program ends or is refused, logs the reason, and does not disturb the others.
A version without a new level can always go back."""

import shutil
import time

import pytest

import cluster as clusters
from command import DONE, callsign
from contents import Contents
from helpers.upgrades import HAS_NEW_LEVEL, upgrade, wait_switched

TOO_OLD = "a program that is too old for this cluster: start a newer one"


def go_back(replica, released):
    """Starts the replica with the last release. Returns a function that returns its log since then.
    """
    if replica.running:
        assert replica.terminate() == 0
    before = len(replica.log)
    replica.daemon = released.DAEMON
    replica.start()
    return lambda: replica.log[before:]


@pytest.fixture
def upgraded(released_cluster):
    """A cluster of the release that now uses all features of this version."""
    cluster = released_cluster().start().wait_ready()
    cluster.contents = Contents(cluster)
    for replica in cluster:
        upgrade(replica)
    wait_switched(cluster)
    return cluster


def check_ended(replica, log):
    assert replica.wait_exit() == 3
    assert "a version this program does not know" in log()


def check_all(cluster):
    cluster.wait_ready().wait_same()
    for replica in cluster:
        cluster.contents.check(replica)


@pytest.mark.parametrize("who", ["leader", "follower"])
def test_before_all_are_upgraded(released, released_cluster, who):
    cluster = released_cluster(flags=["--snapshot-threshold", "20", "--snapshot-trailing", "5"])
    cluster.contents = Contents(cluster.start().wait_ready())
    replica = cluster.leader() if who == "leader" else cluster.followers()[0]
    for _ in range(2):
        upgrade(replica)
        check_all(cluster)
        go_back(replica, released)
        check_all(cluster)


def check_is_refused(replica, upgraded, released):
    leader = upgraded.leader()
    other, = (one for one in upgraded.followers() if one is not replica)
    term = leader.state()["term"]
    log = go_back(replica, released)
    clusters.eventually("it ends or is refused", lambda: not replica.running or TOO_OLD in log())
    assert not replica.is_ready()
    if replica.running:
        replica.kill()
    else:
        check_ended(replica, log)
    # With an empty data directory it would behave like a replica that lost its disk.
    shutil.rmtree(replica.data_dir)
    log = go_back(replica, released)
    clusters.eventually("both others refuse it", lambda: log().count(TOO_OLD) >= 2)
    assert replica.ask("GET", "/api/registry/once?env_id=2").status == 503
    assert not replica.is_ready()
    for one in leader, other:
        assert one.running and one.state()["term"] == term
        upgraded.contents.check(one)


def test_after_all_are_upgraded(released, upgraded):
    replica = upgraded.followers()[0]
    if HAS_NEW_LEVEL:
        check_is_refused(replica, upgraded, released)
    else:
        go_back(replica, released)
        check_all(upgraded)
    upgrade(replica)
    check_all(upgraded)


def test_all_go_back_and_return(released, upgraded):
    for replica in upgraded:
        assert replica.terminate() == 0
    logs = {replica: go_back(replica, released) for replica in upgraded}
    if HAS_NEW_LEVEL:
        clusters.eventually("a majority ends", lambda: len(upgraded.running()) <= 1,
                            clusters.LONG_WAIT_S)
    else:
        check_all(upgraded)
    upgraded.stop()
    for replica, log in logs.items():
        assert ("event=ready" not in log()) == HAS_NEW_LEVEL
        replica.daemon = clusters.DAEMON
    check_all(upgraded.start())


def test_while_the_last_one_is_upgraded(released, released_cluster, rng):
    """The replica is downgraded at a random time. It then works or refuses to start, and damages
    nothing."""
    cluster = released_cluster().start().wait_ready()
    cluster.contents = Contents(cluster)
    replica = cluster.followers()[0]
    for other in cluster:
        if other is not replica:
            upgrade(other)
    for _ in range(8):
        replica.terminate()
        replica.daemon = clusters.DAEMON
        replica.start()
        time.sleep(rng.random() * 0.4)  # a random moment, so there is no condition to wait for
        replica.kill()
        log = go_back(replica, released)
        clusters.eventually("it is taken or refused", lambda: (
            not replica.running or replica.is_ready() or TOO_OLD in log()))
        if not replica.running:
            check_ended(replica, log)
        if not replica.running or not replica.is_ready():
            break
    if replica.running:
        replica.kill()
    replica.daemon = clusters.DAEMON
    replica.start()
    check_all(cluster)


def test_backups_go_back_only_at_the_same_level(released, released_cluster, upgraded, tmp_path):
    """The command of the last release can save and read the backups. Replicas of the last release
    refuse to restore those of a higher level, and keep their names."""
    path = tmp_path / "backup"
    saved = callsign("snapshot", "save", path, program=released.COMMAND, endpoints=upgraded)
    assert saved.returncode == DONE, saved.stderr
    inspected = callsign("snapshot", "inspect", path, program=released.COMMAND)
    assert inspected.returncode == DONE, inspected.stderr
    old = released_cluster(name="old").start().wait_ready()
    contents = Contents(old)
    done = old[1].ask("PUT", "/api/snapshot?replace=true", path.read_bytes())
    if HAS_NEW_LEVEL:
        assert (done.status, done.code) == (400, "bad_backup")
        for replica in old:
            contents.check(replica)
    else:
        assert done.status == 200, done
        old.wait_same()
        for replica in old:
            upgraded.contents.check_names(replica, done.json()["revision"])
