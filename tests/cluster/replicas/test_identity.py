"""Two clusters that were founded separately, both with the default cluster id and the members 1, 2
and 3, get in contact: by an address, a disk or a configuration. Each refuses the other, and both
continue to work."""

import shutil

import pytest

import api
import cluster as clusters
from contents import Contents
from helpers.doctor import ask

APART = "they belong to different clusters, which were founded apart"
TOO_OLD = "a program that is too old for this cluster: start a newer one"


class Two:
    """The clusters "production" and "staging", which have the same cluster id."""

    def __init__(self, new_cluster):
        self.production, self.staging = (
            new_cluster(name=name, calm=False).start().wait_ready()
        for name in ("production", "staging"))
        self.contents = [(c, Contents(c)) for c in (self.production, self.staging)]
        states = [self.production[1].state(), self.staging[1].state()]
        assert states[0]["cluster_id"] == states[1]["cluster_id"]
        assert states[0]["identity"] != states[1]["identity"]

    def check(self, without=()):
        """Checks that both clusters have all their data, and that no replica ended by itself."""
        for cluster, contents in self.contents:
            members = [r for r in cluster if r not in without]
            assert all(r.running for r in members)
            cluster.leader(among=members)
            for replica in members:
                replica.wait_ready()
                contents.check(replica)


@pytest.fixture
def two(new_cluster):
    return Two(new_cluster)


def wait_refused(stranger, others):
    """Waits until both sides have logged the reason."""
    for replica in (stranger, *others):
        clusters.eventually(f"replica {replica.id} of {replica.folder.name} says why",
                            lambda log=replica: APART in log.log)


def start_at_address_of(gone, moved, its_cluster):
    moved.peer_port = gone.peer_port
    moved.members = ",".join(f"{r.id}={r.peer_address}" for r in its_cluster)
    moved.start()


def test_an_address_is_used_again(two):
    """Replica 3 of production has ended. Replica 3 of staging moves to its address, while replica 1
    of staging is down."""
    gone, moved, down = two.production[3], two.staging[3], two.staging[1]
    for replica in gone, moved, down:
        replica.terminate()
    start_at_address_of(gone, moved, two.staging)
    wait_refused(moved, [two.production[1], two.production[2]])
    moved.wait_ready()
    down.start()
    two.check(without=[gone])


def test_another_cluster_is_named_although_the_id_is_connected(two):
    """Replica 2 of production comes back after replica 2 of staging has connected to the replica
    that both dial."""
    gone, moved, late = two.production[3], two.staging[3], two.production[2]
    for replica in gone, moved, late:
        replica.terminate()
    start_at_address_of(gone, moved, two.staging)
    moved.wait_ready()
    late.start()
    wait_refused(moved, [late])


def test_a_copied_disk(two):
    """Replica 3 of production is started with a copy of the disk of replica 3 of staging."""
    replica = two.production[3]
    for stopped in replica, *two.staging:
        stopped.terminate()
    shutil.rmtree(replica.data_dir)
    shutil.copytree(two.staging[3].data_dir, replica.data_dir)
    replica.start()
    wait_refused(replica, [two.production[1], two.production[2]])
    assert replica.state()["identity"] != two.production[1].state()["identity"]
    found = ask(*two.production)[1]
    assert "that of another cluster" in found["stray_replica"]["why"]
    assert not replica.is_ready()
    two.staging.start()
    two.check(without=[replica])
    # Follows the advice of the finding.
    replica.terminate()
    replica.data_dir.rename(replica.folder / "wrong")
    replica.start()
    two.check()


def test_a_configuration_of_another_cluster(two):
    """Replica 3 of staging is started with the options of production, except for --data-dir, while
    replica 3 of production is down."""
    down, wrong = two.production[3], two.staging[3]
    right = wrong.members, wrong.peer_port
    for replica in down, wrong:
        replica.terminate()
    wrong.members, wrong.peer_port = down.members, down.peer_port
    wrong.start()
    wait_refused(wrong, [two.production[1], two.production[2]])
    two.check(without=[down, wrong])
    assert wrong.running
    wrong.terminate()
    wrong.members, wrong.peer_port = right
    wrong.start()
    down.start()
    two.check()


def test_an_empty_replica_between_two_clusters(two):
    """The replica cannot know to which cluster it belongs. So it joins neither until the options
    are corrected. In both clusters, replica 3 is down and its new address is not known."""
    replica = two.production[3]
    two.staging[3].terminate()
    replica.kill()
    shutil.rmtree(replica.data_dir)
    replica.peer_port = clusters.free_port()
    right = ",".join(f"{r.id}={r.peer_address}" for r in two.production)
    replica.members = right.replace(two.production[2].peer_address, two.staging[2].peer_address)
    replica.start()
    told = clusters.eventually("it says so", lambda: next(
        (line for line in replica.log.splitlines() if "event=two_clusters" in line), None))
    assert two.production[1].peer_address in told and two.staging[2].peer_address in told
    assert "--initial-cluster" in told
    two.check(without=[replica, two.staging[3]])
    assert replica.running and not replica.is_ready()
    assert replica.ask("GET", "/api/registry/once?env_id=2").status == 503
    replica.kill()
    replica.members = right
    replica.start()
    two.staging[3].start()
    two.check()


def test_doctor_reports_both(two):
    status, found, _ = ask(two.production[1], two.staging[1])
    assert status == 4 and set(found) == {"two_clusters", "names_unleased"}
    for replica in two.production[1], two.staging[1]:
        assert replica.state()["identity"] in found["two_clusters"]["why"]
        assert f"http://{api.HOST}:{replica.http_port}" in found["two_clusters"]["command"]
