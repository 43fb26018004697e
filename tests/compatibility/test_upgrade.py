"""A cluster of a release is upgraded to this version, without losing anything."""

import json

import pytest

import cluster as clusters
from command import DONE, callsign
from contents import Contents
from helpers.upgrades import WITHOUT_SNAPSHOTS, Load, check_not_switched, upgrade, wait_switched


@pytest.mark.parametrize("first", ["leader", "followers"])
def test_under_load(released_cluster, rng, first):
    """Whichever replica is the leader."""
    cluster = released_cluster(flags=WITHOUT_SNAPSHOTS).start().wait_ready()
    contents = Contents(cluster)
    with Load(cluster, rng) as load:
        leader, followers = cluster.leader(), cluster.followers()
        for replica in [leader, *followers] if first == "leader" else [*followers, leader]:
            load.wait_progress()
            check_not_switched(cluster)
            upgrade(replica)
            if first == "leader":
                # A leader with the new version, and followers with the last release.
                cluster.lead(leader)
        wait_switched(cluster)
        load.wait_progress()
        load.check()
        cluster.wait_same()
        for replica in cluster:
            contents.check(replica)
        contents.confirm(cluster)


def test_with_certificates_and_tokens(released_cluster):
    cluster = released_cluster().secure().start().wait_ready()
    contents = Contents(cluster)
    for replica in cluster:
        upgrade(replica)
        contents.check(replica)
    wait_switched(cluster)
    cluster.wait_same()


def test_backups(released, released_cluster, new_cluster, tmp_path):
    """The command of either version and the route give the same backup, and a new cluster can
    restore it."""
    old = released_cluster().start().wait_ready()
    contents = Contents(old)
    files = [tmp_path / name for name in ("released", "new", "route")]
    for path, program in zip(files, (released.COMMAND, clusters.COMMAND)):
        saved = callsign("snapshot", "save", path, endpoints=old, program=program)
        assert saved.returncode == DONE, saved.stderr
    files[2].write_bytes(old[3].ask("GET", "/api/snapshot").body)
    assert len({path.read_bytes() for path in files}) == 1
    told = [json.loads(callsign("snapshot", "inspect", files[0], "--json", program=program).stdout)
            for program in (released.COMMAND, clusters.COMMAND)]
    assert told[0].items() <= told[1].items() and told[0]["names"] == old[1].state()["names"]
    new = new_cluster(name="new").start().wait_ready()
    done = callsign("snapshot", "restore", files[0], "--json", endpoints=new)
    assert done.returncode == DONE, done.stderr
    new.wait_same()
    for replica in new:
        contents.check_names(replica, json.loads(done.stdout)["revision"])
