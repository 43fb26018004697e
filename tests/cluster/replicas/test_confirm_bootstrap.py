"""With --confirm-bootstrap, empty replicas start a cluster only after the operator's decision."""

import shutil

import pytest

from cluster import COMMAND, eventually, run

FLAGS = ["--confirm-bootstrap=yes"]


def wait_code(code, *replicas):
    eventually(code, lambda: all(r.state().get("code") == code for r in replicas))


def confirm(*replicas):
    wait_code("cluster_unknown", *replicas)
    for replica in replicas:
        (replica.data_dir / "bootstrap").touch()


def lose_disks(*replicas):
    for replica in replicas:
        replica.kill()
        shutil.rmtree(replica.data_dir)
    for replica in replicas:
        replica.start()


def register(cluster):
    """Registers a name that must be free, and returns the revision."""
    leader = cluster.leader()
    with leader.api() as a:
        assert a.put("printer", 1, 1).status == 201
    return leader.state()["revision"]


def assert_no_cluster(cluster):
    done = run(COMMAND, "doctor", "--json",
               *[f"--endpoint=http://127.0.0.1:{r.http_port}" for r in cluster])
    assert '"bootstrap_unconfirmed"' in done.stdout
    with cluster[1].api() as a:
        assert a.put("printer", 2, 2).status == 503


@pytest.fixture
def three(new_cluster):
    cluster = new_cluster(flags=FLAGS).start()
    confirm(*cluster)
    return cluster.wait_ready()


def test_a_new_start_needs_a_confirmed_majority_and_raises_the_revision(three):
    before = register(three)
    lose_disks(*three)
    wait_code("cluster_unknown", *three)
    assert_no_cluster(three)
    confirm(three[1])
    wait_code("no_leader", three[1])
    three[1].restart()
    wait_code("no_leader", three[1])
    eventually("it is connected", lambda: all(m["connected"] for m in three[2].state()["members"]))
    assert_no_cluster(three)
    confirm(three[2])
    assert register(three.wait_ready()) > before


def test_one_lost_disk_and_restarts_need_no_confirmation(three):
    revision = register(three)
    for replica in three:
        lose_disks(replica)
        three.wait_ready()
    three.stop()
    assert three.start().wait_ready().leader().state()["revision"] == revision


def test_a_confirmation_is_discarded_while_a_replica_has_data(three):
    lose_disks(three[1], three[2])
    wait_code("data_lost", three[1], three[2])
    files = [three[i].data_dir / "bootstrap" for i in (1, 2)]
    for file in files:
        file.touch()
    eventually("the files are removed", lambda: not any(file.exists() for file in files))
    lose_disks(three[3])
    wait_code("cluster_unknown", *three)
    assert_no_cluster(three)


def test_a_single_replica_refuses_the_option(new_cluster):
    (alone,) = new_cluster(1, flags=FLAGS)
    done = run(*alone.command())
    assert done.returncode == 2
    assert "needs at least two replicas" in done.stderr
