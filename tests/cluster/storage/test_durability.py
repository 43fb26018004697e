"""Everything on which an acknowledgement or a vote depends is synced first. These tests only lead
real daemons through their file operations; tests/lib/durability.py has the rules."""

import itertools
import types

import pytest

import cluster as clusters
import durability
import faults
import managed
from helpers.modules import add, content
from helpers.upgrades import wait_switched

pytestmark = pytest.mark.essential

FLAGS = ["--snapshot-threshold", "40", "--snapshot-trailing", "5"]
NAMES = (f"durable-{i:04}" for i in itertools.count())


@pytest.fixture
def trace(folder):
    return durability.Trace(folder, faults.build_library("synctrace", folder))


def register(replica):
    with replica.api() as client:
        for _ in range(5):
            clusters.eventually("a name is registered",
                                lambda: client.put(next(NAMES), 1, 1).status in (200, 201))


def stop(*replicas):
    for replica in replicas:
        assert replica.terminate() == 0


@pytest.mark.parametrize("aio", [True, False], ids=["io_submit", "pwrite"])
def test_a_replica_that_is_alone(new_cluster, folder, trace, aio):
    cluster = new_cluster(count=1, flags=FLAGS)
    replica = cluster[1]
    if aio:
        replica.wrapper = trace.wrapper(replica)
    else:
        shim = faults.build_library("diskshim", folder)
        replica.wrapper = [*trace.wrapper(replica, shim), "DISKSHIM_NO_AIO=1"]
    wait_switched(cluster.start().wait_ready())
    register(replica)
    faults.outgrow_first_segment(replica)
    register(replica)
    add(replica, content())
    stop(replica)

    cluster.start().wait_ready()
    register(replica)
    stop(replica)
    trace.check("^acknowledged", "rename .*/identity", "rename .*/raft.new$", "delete .*/snap-",
                "delete .*/log-0+1$", "rename .*/modules/")


def test_votes_doubt_and_an_installed_snapshot(new_cluster, trace):
    cluster = new_cluster(flags=FLAGS)
    for replica in cluster:
        replica.wrapper = trace.wrapper(replica)
    wait_switched(cluster.start().wait_healthy())
    victim, other = cluster.followers()
    register(victim)
    stop(victim)

    # Bytes after the end of its log put the victim in doubt, and the others leave it behind.
    segment = faults.segments(victim)[-1]
    faults.flip(segment, faults.batches(segment)[-1] + faults.BLOCK)
    for _ in range(25):
        register(other)
    cluster.lead(other)  # the old leader may wait 10 s before it sends a snapshot again
    victim.start()
    cluster.wait_ready().lead(victim)
    register(victim)
    stop(*cluster)
    trace.check("^acknowledged", "^appended", "^candidacy", "^vote", "rename .*/voter.marker",
                "delete .*/doubt.marker", f"delete .*/{victim.data_dir.name}/raft/{segment.name}")


def test_keys_of_init_and_join(folder, trace):
    with managed.Managed(folder) as cluster:
        cluster[1].wrapper = trace.wrapper(cluster[1])
        cluster.init(wrapper=cluster[1].wrapper)
        invitation = cluster.invite()
        host = cluster.new_host()
        host.wrapper = trace.wrapper(host)
        done = host.prepare("join", invitation, wrapper=host.wrapper)
        assert done.returncode == 0, done.stderr
        cluster.start_joined(host)
        stop(*cluster)
    trace.check("rename .*/host-1/data/vault", "rename .*/host-2/data/vault")


@pytest.mark.parametrize("ending", ["", "/"])
def test_the_secret_of_pods(folder, trace, ending):
    secret = types.SimpleNamespace(data_dir=folder / "secret")
    path = f"{secret.data_dir}{ending}"
    done = clusters.run(*trace.wrapper(secret), clusters.DAEMON, "pod-secret", path)
    assert done.returncode == 0, done.stderr
    trace.check("rename .*/secret/vault")
