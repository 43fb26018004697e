"""A replica is killed at the n-th system call of a kind, while clients write and snapshots are
frequent. No acknowledged write is lost.

CALLSIGN_KILL_POINTS=all tests all points instead of some.
"""

import contextlib
import itertools
import os
import shutil

import pytest

import cluster as clusters
import faults
import writers

FLAGS = ["--snapshot-threshold", "20", "--snapshot-trailing", "5"]

# System calls that change files, and at which of these calls to kill the replica. Calls are counted
# for each thread, from when the writes begin. The first list of numbers is always tested.
POINTS = [
    # Only few, because strace makes this call slow, and the daemon then stops using it.
    ("io_submit", (1, 2, 7), (3, 4, 5, 6, 8, 10, 12, 15)),
    ("pwrite64,pwritev", (1, 2, 7, 23, 60),
     (3, 4, 5, 6, 8, 10, 12, 14, 16, 18, 20, 21, 22, 24, 28, 34, 41, 50, 75, 110, 150)),
    ("fsync,fdatasync", (1, 2, 5), (3, 4, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15, 16, 18, 20)),
    ("rename,renameat,renameat2", (1, 2, 3), (4, 5, 6, 7, 8, 9, 10)),
    ("unlink,unlinkat", (1, 2), (3, 4, 5, 6)),
    ("openat", (1, 2, 3), (4, 5, 6, 7, 8, 9, 10)),
    ("close", (2,), (1, 3, 4, 5)),
    ("write", (9,), (3, 40, 90)),
]
ALL = os.environ.get("CALLSIGN_KILL_POINTS") == "all"
# if this many writes are acknowledged after the replica is ready, it does not reach the point
WRITES_MAX = 600


def points():
    for calls, some, more in POINTS:
        for when in sorted(some + (more if ALL else ())):
            yield pytest.param(calls, when, id=f"{calls.partition(',')[0]}-{when}")


def dies_while_written_to(replica, load):
    """Waits until the replica is dead. Returns False if it did not make this many calls."""
    enough = load.acked_count() + WRITES_MAX

    def done():
        if not replica.running:
            return "died"
        written = replica.is_ready() and load.acked_count() >= enough
        return "lives" if written else None
    return clusters.eventually("it dies or has written enough", done,
                               timeout=clusters.LONG_WAIT_S) == "died"


@pytest.fixture(autouse=True)
def one_thread_for_files(monkeypatch):
    """With several threads, it would be random which of them makes a call."""
    monkeypatch.setenv("UV_THREADPOOL_SIZE", "1")


@faults.needs_strace
@pytest.mark.parametrize("calls,when", list(points()))
def test_alone(new_cluster, calls, when):
    """No other replica has the writes that it acknowledged."""
    cluster = new_cluster(count=1, flags=FLAGS).start().wait_ready()
    replica = cluster[1]
    with faults.killing_at(replica, calls, when), writers.Writers(cluster) as load:
        died = dies_while_written_to(replica, load)
        if not died:
            replica.kill()
        acked = load.acked_count()
        replica.start()
        replica.wait_ready()
        load.wait_progress(5)
    load.check(cluster)
    assert not faults.events(replica.log, "log_in_doubt"), "a kill leaves no doubt"
    print(f"kill: {calls} {when}: {'died' if died else 'not reached'}, {acked} acknowledged before")


@faults.needs_strace
@pytest.mark.parametrize("calls,when", [("io_submit", 5), ("pwrite64,pwritev", 3),
                                        ("fsync,fdatasync", 2),
                                        ("rename,renameat,renameat2", 1), ("openat", 20)])
def test_while_it_catches_up_by_snapshot(new_cluster, calls, when):
    cluster = new_cluster(flags=FLAGS).start().wait_ready()
    victim = cluster.followers()[0]
    with writers.Writers(cluster) as first:
        first.wait_progress(20)
    victim.kill()
    with writers.Writers(cluster.running()) as second:
        second.wait_progress(60)
        victim.wrapper = faults.wrapper_killing_at(calls, when)
        victim.start()
        died = dies_while_written_to(victim, second)
        if not died:
            victim.kill_group()
        victim.wrapper = []
        victim.start()
        victim.wait_ready()
    cluster.wait_ready()
    for load in (first, second):
        load.check(cluster)
    cluster.wait_same()
    assert not faults.events(victim.log, "log_in_doubt"), "a kill leaves no doubt"
    print(f"kill: {calls} {when}: {'died' if died else 'not reached'} catching up")


def empty_and_start(replica, wrapper):
    replica.kill()
    shutil.rmtree(replica.data_dir)
    replica.wrapper = wrapper
    replica.start()
    replica.wrapper = []


def write_and_compare(cluster, name):
    """Returns when all have the name, and all vote again."""
    cluster.wait_ready()
    owner = {"node_id": 1, "process_id": 1}
    clusters.eventually("it is written",
                        lambda: cluster[1].ask("PUT", f"/api/registry/{name}", owner).status < 300)
    cluster.wait_same()


@faults.needs_strace
@pytest.mark.parametrize("voters,calls", [
    *itertools.product([2, 3], ["fsync,fdatasync", "rename,renameat,renameat2", "io_submit"]),
    (2, "pwrite64,pwritev")])
def test_at_each_write_while_it_returns_with_an_empty_disk(new_cluster, voters, calls):
    cluster = new_cluster(voters, calm=False).start()
    victim = cluster[2]
    write_and_compare(cluster, 0)
    for when in itertools.count(1):
        empty_and_start(victim, faults.wrapper_killing_at(calls, when))
        clusters.eventually("it dies or serves", lambda: not victim.running or victim.is_ready())
        has_survived = victim.running
        with contextlib.suppress(ProcessLookupError):
            victim.kill_group()
        victim.start()
        write_and_compare(cluster, when)
        assert victim.metric("callsign_names") == when + 1
        if has_survived:
            break
    print(f"kill: {calls}: died at {when - 1} points")


@faults.needs_strace
@pytest.mark.parametrize("voters", [2, 3])
def test_after_a_failed_write_of_the_identity(new_cluster, voters):
    """The first sync of that file belongs to the creation of the directory."""
    cluster = new_cluster(voters, calm=False).start()
    victim = cluster[2]
    write_and_compare(cluster, "before")
    empty_and_start(victim, ["strace", "-o", "/dev/null", "-P", f"{victim.data_dir}/identity.new",
                             "-e", "inject=fsync:error=ENOSPC:when=2+"])
    clusters.eventually("it fails", lambda: faults.events(victim.log, "marker_failed"))
    assert b"not stored the identity" in victim.ask("GET", "/readyz").body
    victim.kill_group()
    victim.start()
    write_and_compare(cluster, "after")


@pytest.mark.parametrize("voters", [2, 3])
def test_no_empty_cluster_starts_under_a_stored_identity(new_cluster, voters):
    """A returning replica has stored only the identity when all other disks are lost."""
    cluster = new_cluster(voters, calm=False).start()
    replicas = cluster.running()
    victim = cluster[2]
    write_and_compare(cluster, "lost")
    clusters.eventually("it is stored", lambda: faults.events(victim.log, "cluster_known"))
    identity = (victim.data_dir / "identity").read_bytes()
    for replica in replicas:
        replica.kill()
        shutil.rmtree(replica.data_dir)
    victim.start()
    clusters.eventually("it has a log", lambda: len(faults.events(victim.log, "started")) == 2)
    victim.kill()
    (victim.data_dir / "identity").write_bytes(identity)

    cluster.start()
    clusters.eventually("all report the loss",
                        lambda: all(each.state().get("code") == "data_lost" for each in replicas))

    empty_and_start(victim, [])
    write_and_compare(cluster, "new")
    assert (victim.data_dir / "identity").read_bytes() != identity
