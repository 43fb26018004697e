"""Inspects and recovers data directories, and lets their disks hang."""

import contextlib
import shutil

import pytest

import cluster as clusters
import faults

JUMP = 500_000_000  # by which clients notice a restore


def files(directory):
    return {path: path.read_bytes() for path in directory.rglob("*") if path.is_file()}


def killed_at(call, count, folder):
    """A wrapper that kills the program when it makes that system call for the count-th time."""
    if shutil.which("strace") is None:
        pytest.skip("strace is not installed")
    return ["strace", "-qq", "-o", folder / "trace", "-e", f"trace={call}", "-e",
            f"inject={call}:signal=KILL:when={count}"]


def recover(replica: clusters.Replica) -> None:
    done = clusters.run(replica.daemon, "recover", *replica.command()[1:])
    assert done.returncode == 0, done.stderr


@contextlib.contextmanager
def hanging_disk(replica):
    """Gives a context in which the disk of the replica does not answer: the file system that has
    its image is frozen."""
    outer = clusters.Replica(replica.folder, 9)
    with faults.disks([outer], mib=1024):
        replica.folder = outer.data_dir

        @contextlib.contextmanager
        def hang():
            assert clusters.run("fsfreeze", "--freeze", outer.data_dir).returncode == 0
            try:
                yield
            finally:
                clusters.run("fsfreeze", "--unfreeze", outer.data_dir)
        with faults.disks([replica], mib=768):
            yield hang
