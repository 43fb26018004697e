"""A running replica whose data directory is deleted, moved, unmounted or replaced:
docs/operations/recovery.md, "A lost data directory"."""

import contextlib
import functools
import os
import re
import shutil

import pytest

import api
import cluster as clusters
import faults
import writers

EXIT_LOST = 5
# So that every kind of file exists and changes.
FLAGS = ["--snapshot-threshold", "20", "--snapshot-trailing", "5"]
PRIVATE_MOUNT = ["unshare", "--mount", "--propagation", "private", "sh", "-c",
                 'mount -t tmpfs -o size=200m tmpfs "$0" && exec "$@"']

needs_mounts = pytest.mark.skipif(
    os.geteuid() != 0 or clusters.run("unshare", "--mount", "true").returncode != 0,
    reason="a mount namespace of its own needs root")


def expect_lost(replica, says):
    """Checks that the replica ends by itself and logs the reason."""
    status = replica.wait_exit()
    lost = faults.events(replica.log, "data_dir_lost")
    assert status == EXIT_LOST and lost, f"exit status {status}: {replica.log[-800:]}"
    assert re.search(says, lost[-1]), lost[-1]
    assert str(replica.data_dir) in lost[-1] and "docs/operations/recovery.md" in lost[-1]


def in_mount(replica, *command):
    done = clusters.run("nsenter", "--mount", "--target", replica.process.pid, *command)
    assert done.returncode == 0, done.stderr


def delete(replica):
    # The replica continues to create files during this.
    while replica.data_dir.exists():
        shutil.rmtree(replica.data_dir, ignore_errors=True)


def rename(replica):
    replica.data_dir.rename(f"{replica.data_dir}.away")


def replace(replica):
    """Replaces the directory by a copy, like a restored backup of the disk."""
    copy = f"{replica.data_dir}.copy"
    # files are created and deleted during the copy
    clusters.run("cp", "-a", replica.data_dir, copy)
    rename(replica)
    os.rename(copy, replica.data_dir)


def unmount(replica):
    in_mount(replica, "umount", "--lazy", replica.data_dir)


def cover(replica):
    in_mount(replica, "mount", "-t", "tmpfs", "tmpfs", replica.data_dir)


LOSSES = [
    pytest.param(delete, r"was deleted", id="deleted"),
    pytest.param(rename, r"was deleted, moved or unmounted", id="renamed"),
    pytest.param(replace, r"is another directory", id="replaced"),
    pytest.param(unmount, r"is another directory", id="unmounted", marks=needs_mounts),
    pytest.param(cover, r"is another directory", id="covered", marks=needs_mounts),
]


@pytest.mark.parametrize("role", ["leader", "follower"])
@pytest.mark.parametrize("lose, says", LOSSES)
def test_the_others_go_on(new_cluster, lose, says, role):
    cluster = new_cluster(flags=["--disk-low-mib", "1", *FLAGS])
    if lose in (unmount, cover):
        for replica in cluster:
            replica.data_dir.mkdir()
            replica.wrapper = [*PRIVATE_MOUNT, replica.data_dir]
    cluster.start().wait_ready()
    victim = cluster.leader() if role == "leader" else cluster.followers()[0]
    others = [r for r in cluster if r is not victim]
    with writers.Writers(cluster, per_replica=1) as load:
        load.wait_progress(50)
        lose(victim)
        expect_lost(victim, says)
        load.wait_progress(50, others)
    load.check(others)
    if lose is rename:
        os.rename(f"{victim.data_dir}.away", victim.data_dir)
    if lose in (delete, rename):
        # The replica starts again with all its data, or as one that lost its disk.
        victim.start()
        victim.wait_ready()
        cluster.wait_same()
        load.check(cluster)


def wait_for_spare(replica):
    """Waits until the next segment of the log is prepared: then no file is created or renamed
    without a write."""
    raft = replica.data_dir / "raft"
    clusters.eventually("the next segment is prepared", lambda: len(
        list(raft.glob("log-*"))) == 2 and not list(raft.glob("tmp-*")))


def without(name):
    def remove(replica):
        path = next(replica.data_dir.glob(name))
        if path.is_dir():
            shutil.rmtree(path)
        else:
            path.unlink()
    return remove


def with_copy_of(name):
    """Replaces a file by one with the same content. A program that opens it gets another file than
    the replica has open."""
    def swap(replica):
        path = next(replica.data_dir.glob(name))
        copy = path.with_name("copy")
        (shutil.copytree if path.is_dir() else shutil.copy)(path, copy)
        if path.is_dir():
            path.rename(replica.folder / "away")
        copy.rename(path)
    return swap


def with_identity_of_another(replica):
    other = clusters.Replica(replica.folder, 2)
    other.start()
    other.wait_ready()
    other.kill()
    os.rename(other.data_dir / "identity", replica.data_dir / "identity")


@pytest.mark.parametrize("lose, says", [
    pytest.param(without("LOCK"), r"LOCK was deleted or replaced", id="no-lock"),
    pytest.param(with_copy_of("LOCK"), r"LOCK was deleted or replaced", id="other-lock"),
    pytest.param(without("identity"), r"identity was deleted", id="no-identity"),
    pytest.param(with_identity_of_another, r"identity says replica 2", id="other-identity"),
    pytest.param(without("raft"), r"raft.* was deleted", id="no-raft"),
    pytest.param(with_copy_of("raft"), r"raft is another directory", id="other-raft"),
    pytest.param(without("raft/log-*1"), r"raft/log-\w+ was deleted", id="no-segment"),
    pytest.param(without("raft/ballot"), r"raft/ballot was deleted", id="no-ballot"),
    pytest.param(with_copy_of("raft/ballot"), r"raft/ballot was deleted or replaced",
                 id="other-ballot"),
])
def test_a_part_is_lost_while_nothing_is_written(folder, lose, says):
    """The segment of the log that is in use is deleted. The next one has no data yet."""
    replica = clusters.Replica(folder, 1)
    replica.start()
    replica.wait_ready()
    with replica.api() as a:
        assert a.put("name", 1, 1).status == 201
    wait_for_spare(replica)
    lose(replica)
    expect_lost(replica, says)


def test_a_write_to_a_replaced_segment_is_not_acknowledged(folder):
    """A file with this name exists, so only the write can detect the replacement."""
    replica = clusters.Replica(folder, 1)
    replica.start()
    replica.wait_ready()
    with replica.api() as a:
        assert a.put("before", 1, 1).status == 201
        with_copy_of("raft/log-*1")(replica)
        with pytest.raises(api.Lost):
            a.put("after", 1, 1)
    expect_lost(replica, r"the last file of the log .* was replaced")
    replica.start()
    replica.wait_ready()
    with replica.api() as a:
        assert a.get("before").status == 200
        assert a.get("after").status == 404


# --- What is no loss ------------------------------------------------------------


def wait_checks(replica, count=5):
    """Waits until the replica has checked its directory this many times without a problem."""
    said = re.compile(r"event=data_dir_check state=ok")
    target = len(said.findall(replica.log)) + count

    def looked():
        assert replica.running, replica.log[-800:]
        return len(said.findall(replica.log)) >= target
    clusters.eventually("it looks at its directory", looked)


def test_the_life_of_a_log_is_no_loss(new_cluster):
    """New segments, deleted segments, and snapshots are no loss of data."""
    cluster = new_cluster(flags=["--log-level", "debug", *FLAGS]).start().wait_ready()
    late = cluster.followers()[0]
    late.kill()
    padding = "x" * 1000
    first = {r: faults.segments(r)[0] for r in cluster.running()}
    serial = iter(range(10**6))

    def turned_over():
        names = [f"fill/{padding}/{next(serial) % 5000}" for _ in range(2000)]
        writers.bulk(cluster.running(), [api.post_bytes(name, 1, 1) for name in names])
        return not any(path.exists() for path in first.values())
    clusters.eventually("the first segments are gone", turned_over, clusters.LONG_WAIT_S)
    late.start()
    cluster.wait_ready()
    cluster.wait_same()
    for replica in cluster:
        wait_checks(replica)
        assert "state=unknown" not in replica.log


def test_another_way_to_the_same_directory_is_no_loss(folder):
    """A relative path below a folder that is renamed, and a link that is replaced by another one to
    the same directory."""
    home, data = folder / "home", folder / "data"
    home.mkdir()
    data.mkdir()
    (home / "link").symlink_to(data)
    replica = clusters.Replica(folder, 1, ["--log-level", "debug"], data_dir="link")
    replica.wrapper = ["sh", "-c", 'cd "$0" && exec "$@"', home]
    replica.start()
    replica.wait_ready()
    home.rename(folder / "moved")
    (folder / "moved/new").symlink_to("../data")
    (folder / "moved/new").rename(folder / "moved/link")
    wait_checks(replica)
    assert replica.ask("POST", "/api/registry",
                       {"name": "a", "node_id": 1, "process_id": 1}).status == 201
    # Proves that the replica checks this path.
    (folder / "moved/link").unlink()
    assert replica.wait_exit() == EXIT_LOST


def test_a_check_that_fails_is_no_loss(folder):
    """The failure is logged and the check is repeated. The replica continues to work."""
    if not faults.strace_works():
        pytest.skip("strace is missing or not allowed")
    replica = clusters.Replica(folder, 1, ["--log-level", "debug"])
    replica.start()
    replica.wait_ready()
    wait_checks(replica, 1)
    for error in ("EACCES", "ESTALE"):
        before = len(replica.log)
        with faults.injected(replica, "newfstatat", f"error={error}"):
            clusters.eventually(f"{error} is told", lambda b=before: "state=unknown" in (
                replica.log[b:]))
            assert replica.ask("POST", "/api/registry", {
                "name": error, "node_id": 1, "process_id": 1}).status == 201
            clusters.eventually("it asks again", lambda b=before: (
                replica.log[b:].count("state=unknown") >= 5))
        wait_checks(replica)


def empty(path):
    os.truncate(path, 0)


@pytest.mark.parametrize(("count", "lose"), [(1, os.unlink), (1, empty), (3, os.unlink)])
def test_lost_snapshots_are_written_again(new_cluster, count, lose):
    """The log no longer reaches back to the first entry, and no client writes afterwards."""
    cluster = new_cluster(count, FLAGS).start().wait_healthy()
    for replica in cluster.replicas:
        faults.outgrow_first_segment(replica)
    assert cluster.leader().ask("PUT", "/api/values/kept", b"1").status == 201
    cluster.wait_same()
    for replica in cluster.replicas:
        assert not faults.events(replica.log, "snapshot_missing")

    def is_noticed(replica):
        if faults.events(replica.log, "snapshot_missing"):
            return True
        # A snapshot may still be under way, and may delete an older one.
        for path in faults.snapshots(replica):
            with contextlib.suppress(FileNotFoundError):
                lose(path)
        return False

    def has_snapshot(replica):
        with contextlib.suppress(FileNotFoundError):
            return any(path.stat().st_size > 0 for path in faults.snapshots(replica))
        return False

    for replica in cluster.replicas:
        clusters.eventually("the replica logs the loss", functools.partial(is_noticed, replica))
        clusters.eventually("there is a new snapshot", functools.partial(has_snapshot, replica))
    for replica in cluster.replicas:
        replica.kill()
    cluster.start().wait_healthy().wait_same()
    assert cluster.leader().ask("GET", "/api/values/kept").status == 200
