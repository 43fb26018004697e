"""Replicas on the file systems that docs/operations/sizing.md names: they start, fill several
segments of the log and restart. With a full disk they vote, write to the log and serve reads."""

import contextlib
import pathlib
import shutil
import threading

import pytest

import cluster as clusters
import writers

MIB = 1 << 20
FLAGS = ["--disk-low-mib", "1"]

# The command that creates the file system in an image, and the options for mounting it.
IMAGES = {
    "ext2": (["mkfs.ext2", "-q", "-F"], "loop"),
    "ext3": (["mkfs.ext3", "-q", "-F"], "loop"),
    "ext4": (["mkfs.ext4", "-q", "-F"], "loop"),
    "xfs": (["mkfs.xfs", "-q"], "loop"),
    "btrfs": (["mkfs.btrfs", "-q"], "loop"),
    "btrfs-zstd": (["mkfs.btrfs", "-q"], "loop,compress=zstd"),
}
MEMORY = {
    "tmpfs": ("tmpfs", "size=300m"),
    "tmpfs-unlimited": ("tmpfs", "size=0"),
    "ramfs": ("ramfs", "mode=700"),
}


@contextlib.contextmanager
def sectors_of_16_kib(image):
    """A loop device whose sectors are larger than a page."""
    made = clusters.run("losetup", "--find", "--show", "--sector-size", 16384, image)
    if made.returncode != 0:
        pytest.skip(f"this kernel has no such disks: {made.stderr}")
    try:
        yield made.stdout.strip()
    finally:
        clusters.run("losetup", "--detach", made.stdout.strip())


@contextlib.contextmanager
def on_image(kind, folder, target):
    make, options = IMAGES[kind]
    image = folder / f"{target.name}.image"
    with open(image, "wb") as file:
        file.truncate(400 * MIB)
    made = clusters.run(*make, image)
    assert made.returncode == 0, made.stderr
    with clusters.mounted(target, "-o", options, image) as mount:
        yield mount


@contextlib.contextmanager
def on_overlay(folder, target):
    """An overlay file system, as in a container without a volume."""
    base = folder / f"{target.name}-disk"
    base.mkdir()
    with on_image("ext4", folder, base) as disk:
        if disk is None:
            yield None
            return
        parts = {name: base / name for name in ("lowerdir", "upperdir", "workdir")}
        for part in parts.values():
            part.mkdir()
        options = ",".join(f"{name}={part}" for name, part in parts.items())
        with clusters.mounted(target, "-t", "overlay", "-o", options, "none") as mount:
            yield mount


@contextlib.contextmanager
def on_large_sectors(folder, target):
    image = folder / f"{target.name}.image"
    with open(image, "wb") as file:
        file.truncate(400 * MIB)
    with sectors_of_16_kib(image) as device:
        made = clusters.run("mkfs.xfs", "-q", "-b", "size=16k", "-s", "size=16k", device)
        assert made.returncode == 0, made.stderr
        with clusters.mounted(target, device) as mount:
            yield mount


@contextlib.contextmanager
def file_system(kind, folder, target):
    """Mounts a new, empty file system of this kind on `target`."""
    target.mkdir()
    if kind in MEMORY:
        name, options = MEMORY[kind]
        mounting = clusters.mounted(target, "-t", name, "-o", options, "none")
    elif kind == "overlay":
        mounting = on_overlay(folder, target)
    elif kind == "16-kib-sectors":
        mounting = on_large_sectors(folder, target)
    else:
        mounting = on_image(kind, folder, target)
    with mounting as mount:
        if mount is None:
            pytest.skip(f"{kind} cannot be mounted here: needs root")
        yield mount


@pytest.mark.parametrize("kind", [*IMAGES, *MEMORY, "overlay", "16-kib-sectors"])
def test_starts_and_restarts(folder, kind):
    replica = clusters.Replica(folder, 1, FLAGS)
    with file_system(kind, folder, replica.data_dir):
        try:
            replica.start()
            replica.wait_ready()
            answers = writers.fill_log([replica], 24000)  # three segments of 8 MiB
            assert {answer.status for answer in answers} == {200}
            with replica.api() as a:
                assert a.put("last", 1, 1).status == 201
            replica.restart()
            replica.wait_ready()
            with replica.api() as a:
                assert a.get("last").status == 200
                assert a.put("next", 1, 1).status == 201
            assert "state=full" not in replica.log and "in_doubt" not in replica.log
        finally:
            if replica.running:
                replica.kill()


class Filler(threading.Thread):
    """Fills a file system, also with space that is freed later, like the growing log file of
    another program. Afterwards, btrfs reports free space only at its next commit, within 30 s."""

    def __init__(self, mount):
        super().__init__(daemon=True)
        self.path = pathlib.Path(mount, "balloon")
        self._is_full = threading.Event()
        self._stopping = threading.Event()

    def run(self):
        with open(self.path, "ab", buffering=0) as file:
            while not self._stopping.wait(0.01):
                if not self._is_full.is_set():
                    self._fill(file, bytes(MIB))
                self._fill(file, bytes(4096))
                self._is_full.set()

    @staticmethod
    def _fill(file, block):
        with contextlib.suppress(OSError):
            while file.write(block):
                pass

    def stop(self):
        self._stopping.set()
        self.join()

    def __enter__(self):
        self.start()
        assert self._is_full.wait(clusters.LONG_WAIT_S)
        return self

    def __exit__(self, *_):
        self.stop()
        self.path.unlink()


def lose_the_leader(cluster, victim, name):
    """Kills the leader. The third replica then needs the vote and the log of `victim`."""
    leader = clusters.eventually("another leads", lambda: (
        None if cluster.leader() is victim else cluster.leader()))
    leader.kill()
    other, = (r for r in cluster.running() if r is not victim)
    clusters.eventually("the other one leads", lambda: cluster.leader() is other)
    with other.api() as a:
        assert a.put(name, 1, 1).status == 201
    with victim.api() as a:
        assert a.get(name, "consistency=stale").status in (200, 404)
        assert a.get(name).status == 200
    assert victim.running, victim.log[-800:]
    leader.start()
    leader.wait_ready()


@pytest.fixture(params=["ext4", "xfs", "btrfs", "tmpfs", "overlay"])
def small_disk(request, new_cluster, folder):
    """A cluster that was not started yet, and where the small disk of its replica 3 is mounted."""
    cluster = new_cluster(flags=FLAGS)
    with file_system(request.param, folder, cluster[3].data_dir) as mount:
        try:
            yield cluster, mount
        finally:
            cluster.stop()


def test_a_full_disk_and_a_dead_leader(small_disk):
    cluster, mount = small_disk
    victim = cluster[3]
    cluster.start().wait_ready()
    with Filler(mount):
        clusters.eventually("it is noticed", lambda: "event=disk_space" in victim.log)
        for round_ in range(3):
            lose_the_leader(cluster, victim, f"full/{round_}")
    victim.wait_ready(clusters.LONG_WAIT_S)
    cluster.wait_same()


def test_a_disk_that_is_full_before_the_first_vote(small_disk):
    """In a new cluster, a replica must note on disk that it votes."""
    cluster, mount = small_disk
    victim = cluster[3]
    victim.start()
    clusters.eventually("it has a log", lambda: "event=started" in victim.log)
    with Filler(mount):
        cluster[1].start()
        cluster[2].start()
        clusters.eventually("all vote", lambda: all("event=votes" in r.log for r in cluster))
        lose_the_leader(cluster, victim, "full")
    cluster.wait_ready(clusters.LONG_WAIT_S)


def test_a_disk_that_is_full_before_the_replica_knows_its_cluster(small_disk):
    """A replica that catches up first stores the identity, as does the last of a new cluster."""
    cluster, mount = small_disk
    victim = cluster[3]
    cluster.start().wait_ready()
    clusters.eventually("it votes", lambda: "event=votes" in victim.log)
    victim.kill()
    for path in victim.data_dir.iterdir():
        if path.is_dir():
            shutil.rmtree(path)
        else:
            path.unlink()
    others = cluster.running()
    for replica in others:
        replica.pause()
    victim.start()
    clusters.eventually("it has a log", lambda: victim.log.count("event=started") == 2)
    with Filler(mount):
        for replica in others:
            replica.resume()
        clusters.eventually("it votes again", lambda: victim.log.count("event=votes") == 2)
        lose_the_leader(cluster, victim, "full")
    cluster.wait_ready(clusters.LONG_WAIT_S)


def test_a_full_disk_that_has_a_copy_of_the_log(new_cluster, folder):
    """The copy shares its blocks with the original, so overwriting them needs space, as every write
    does on ZFS. The replica makes space by deleting the segment that it has prepared."""
    cluster = new_cluster(flags=FLAGS)
    victim = cluster[3]
    with file_system("xfs", folder, victim.data_dir) as mount:
        try:
            cluster.start().wait_ready()
            victim.kill()
            copied = clusters.run("cp", "-a", "--reflink=always", victim.data_dir / "raft",
                                  victim.data_dir / "copy")
            assert copied.returncode == 0, copied.stderr
            # Deleting a segment makes no space while a copy has its blocks.
            max((victim.data_dir / "copy").glob("log-*")).unlink()
            victim.start()
            cluster.wait_ready()
            with Filler(mount) as filler:
                filler.stop()
                clusters.eventually("it is noticed", lambda: "event=disk_space" in victim.log)
                lose_the_leader(cluster, victim, "full")
            victim.wait_ready(clusters.LONG_WAIT_S)
            cluster.wait_same()
        finally:
            cluster.stop()
