"""Power failures: the disk loses all data that was not synced, and the daemon ends. No acknowledged
write is lost.

CALLSIGN_POWER_CUTS=N makes N power failures of each kind instead of a few.
"""

import contextlib
import os
import sys

import pytest

import cluster as clusters
import faults
import writers

CUTS = int(os.environ.get("CALLSIGN_POWER_CUTS", "0"))
CUTS_PER_CLUSTER = 5  # so that there are snapshots and old segments
FLAGS = ["--disk-low-mib", "1", "--snapshot-threshold", "200", "--snapshot-trailing", "20"]

# Overwrites the first block of the file `direct` with a sync, and the second one without.
WRITE_DIRECTLY = """
import mmap, os
block = mmap.mmap(-1, 4096)
block.write(b"y" * 4096)
for offset, flags in ((0, os.O_DSYNC), (4096, 0)):
    fd = os.open("direct", os.O_RDWR | os.O_DIRECT | flags, dir_fd=os.open(".", os.O_RDONLY))
    os.pwrite(fd, block, offset)
"""


@contextlib.contextmanager
def disks_with_caches(replicas):
    """A loop device keeps every direct write, synced or not. So the daemons get a library that
    leaves the unsynced ones in the page cache, which a cut discards."""
    with faults.disks(replicas) as disks:
        shim = faults.build_library("diskshim", replicas[0].folder)
        for replica in replicas:
            replica.wrapper = [*faults.preloading(shim), "DISKSHIM_CACHE=1"]
        yield disks


def rounds(quick):
    """Returns the number of power failures for each cluster of a test."""
    count = CUTS or quick
    return [min(CUTS_PER_CLUSTER, count - done) for done in range(0, count, CUTS_PER_CLUSTER)]


def cut(victims, disks):
    """Cuts the power of all victims at almost the same time: first the disks, with one system call
    each, and then the processes."""
    for victim in victims:
        disks[victim.id].cut_power()
    for victim in victims:
        if victim.running:
            victim.kill()
        status = victim.process.returncode
        assert status in (-9, 3), f"exit status {status} on a dead disk"


def power_on(victims, disks):
    for victim in victims:
        disks[victim.id].umount()
        assert disks[victim.id].mount()
        victim.start()


def survives(cluster, choose, cuts, rng):
    """Cuts the power repeatedly while clients write. Returns the number of acknowledged writes."""
    acked = 0
    loads = []
    with disks_with_caches(list(cluster)) as disks:
        cluster.start().wait_ready()
        for _ in range(cuts):
            victims = choose()
            with writers.Writers(cluster) as load:
                load.wait_progress(rng.randrange(1, 120))
                cut(victims, disks)
                power_on(victims, disks)
                cluster.wait_ready()
                load.wait_progress(5)
            loads.append(load)
            for one in loads:
                known = one.check(cluster)
            acked += known[0]
        cluster.wait_same()
        doubts = sum(len(faults.events(r.log, "log_in_doubt")) for r in cluster)
        cluster.stop()
    print(f"power: {cuts} cuts, {acked} writes acknowledged, 0 lost, {doubts} times in doubt")


def test_a_cut_loses_what_was_not_synced(folder):
    """Without this, the following tests would prove nothing."""
    replica = clusters.Replica(folder, 1)
    with disks_with_caches([replica]) as disks:
        direct = replica.data_dir / "direct"
        with open(direct, "wb", buffering=0) as file:
            file.write(bytes(2 * faults.BLOCK))
            os.fsync(file.fileno())
        unsynced, synced = replica.data_dir / "unsynced", replica.data_dir / "synced"
        for path in (unsynced, synced):
            with open(path, "wb") as file:
                file.write(b"x" * faults.BLOCK)
                if path is synced:
                    file.flush()
                    os.fsync(file.fileno())
        with open(synced, "ab") as file:
            file.write(b"more")
        done = clusters.run(*replica.wrapper, sys.executable, "-c", WRITE_DIRECTLY,
                            cwd=replica.data_dir)
        assert done.returncode == 0, done.stderr
        disks[1].cut_power()
        disks[1].umount()
        assert disks[1].mount()
        assert not unsynced.exists() or unsynced.stat().st_size == 0
        assert synced.read_bytes() == b"x" * faults.BLOCK
        assert direct.read_bytes() == b"y" * faults.BLOCK + bytes(faults.BLOCK)


def test_after_snapshots_have_replaced_a_segment(new_cluster):
    """The early name is only in snapshots, and the late one only in a new segment."""
    cluster = new_cluster(count=1, flags=FLAGS)
    replica = cluster[1]
    with disks_with_caches([replica]) as disks:
        cluster.start().wait_ready()
        with replica.api() as client:
            assert client.put("early", 1, 1).status in (200, 201)
        faults.outgrow_first_segment(replica)
        with replica.api() as client:
            assert client.put("late", 1, 1).status in (200, 201)
        cut([replica], disks)
        power_on([replica], disks)
        cluster.wait_ready()
        with replica.api() as client:
            assert client.get("early").status == 200
            assert client.get("late").status == 200


@pytest.mark.parametrize("round_", range(len(rounds(2))))
def test_a_replica_that_is_alone(new_cluster, rng, round_):
    cluster = new_cluster(count=1, flags=FLAGS)
    survives(cluster, lambda: list(cluster), rounds(2)[round_], rng)


@pytest.mark.parametrize("round_", range(len(rounds(1))))
def test_one_of_three(new_cluster, rng, round_):
    cluster = new_cluster(flags=FLAGS)
    survives(cluster, lambda: [rng.choice(list(cluster))], rounds(1)[round_], rng)


@pytest.mark.parametrize("round_", range(len(rounds(2))))
def test_all_three_at_the_same_time(new_cluster, rng, round_):
    cluster = new_cluster(flags=FLAGS)
    survives(cluster, lambda: list(cluster), rounds(2)[round_], rng)


@pytest.mark.parametrize("point", [0.0, 0.01, 0.05])
def test_at_the_first_start(new_cluster, point):
    """The replica has no data to lose yet, and joins the cluster at its next start."""
    cluster = new_cluster(flags=FLAGS)
    victim = cluster[2]
    with disks_with_caches(list(cluster)) as disks:
        cluster.start()
        try:
            victim.wait_exit(point)
        except clusters.subprocess.TimeoutExpired:
            pass
        cut([victim], disks)
        power_on([victim], disks)
        cluster.wait_ready()
        with writers.Writers(cluster) as load:
            load.wait_progress(5)
        load.check(cluster)
        cluster.stop()
