"""Faults of one replica: damaged files, a file system that turns read-only, a power failure, and
a crash at a chosen system call."""

import contextlib
import fcntl
import os
import pathlib
import re
import shutil
import struct
import subprocess
import threading

import pytest

import cluster as clusters

EXIT_BROKEN = 3  # the data directory cannot be used as it is
BLOCK = 4096
BATCH_HEAD = 64

# _IOR('X', 125, __u32): ext4 discards all data that it has not written yet, also that of its
# journal, and every later operation fails.
EXT4_IOC_SHUTDOWN = 0x8004587D
SHUTDOWN_NOLOGFLUSH = 2


# --- Faults at a system call ------------------------------------------------------


def strace_works():
    if shutil.which("strace") is None:
        return False
    return clusters.run("strace", "-f", "-o", "/dev/null", "-e",
                        "inject=getppid:error=EPERM", "true").returncode == 0


needs_strace = pytest.mark.skipif(not strace_works(), reason="strace is missing or not allowed")


def wrapper_killing_at(calls, when):
    """A command to run a daemon with. It kills the daemon when one of its threads makes one of the
    system calls `calls` for the `when`-th time."""
    return ["strace", "-f", "-qq", "-o", "/dev/null", "-e", f"trace={calls}", "-e",
            f"inject={calls}:signal=SIGKILL:when={when}"]


def killing_at(replica, calls, when):
    """The same for a daemon that runs already; the calls are counted from now on."""
    return injected(replica, calls, f"signal=SIGKILL:when={when}")


def _is_dead(pid):
    """Whether all threads of the process have ended."""
    states = []
    for status in pathlib.Path(f"/proc/{pid}/task").glob("*/status"):
        with contextlib.suppress(OSError):
            states.append(re.search(r"^State:\s+(\w)", status.read_text(), re.M)[1])
    return set(states) <= {"Z", "X"}


def _kill_stuck_strace(tracer, pid, over):
    """Kills strace when the daemon has died. strace 6.1 may not notice this if all threads died at
    the same time, and until it ends, the parent of the daemon cannot wait() for it."""
    seen_dead = 0
    while seen_dead < 10 and not over.wait(0.1):
        seen_dead = seen_dead + 1 if _is_dead(pid) else 0
    if seen_dead and tracer.poll() is None:
        tracer.kill()


@contextlib.contextmanager
def injected(replica, calls, what, path=None):
    """Changes system calls of a running daemon while the context lasts. `what` is in the syntax of
    strace's inject, such as error=EIO:when=3, which counts for each thread. With `path`, only the
    calls for that file are changed."""
    only = ["-P", path] if path else []
    said = replica.folder / f"strace-{replica.id}"
    with open(said, "wb") as errors:
        tracer = subprocess.Popen(
            ["strace", "-f", "-o", "/dev/null", "-e", f"trace={calls}", "-e",
             f"inject={calls}:{what}", *only, "-p", str(replica.process.pid)],
            stdin=subprocess.DEVNULL, stdout=errors, stderr=errors)
    over = threading.Event()
    watcher = threading.Thread(target=_kill_stuck_strace,
                               args=(tracer, replica.process.pid, over))
    watcher.start()
    try:
        clusters.eventually("strace is attached", lambda: "attached" in said.read_text()
                            or tracer.poll() is not None)
        yield
    finally:
        over.set()
        watcher.join()
        if tracer.poll() is None:
            tracer.terminate()
        tracer.wait()


def build_library(name, folder):
    """Compiles tests/lib/NAME.c for preloading(), and returns the path of the library."""
    library = folder / f"{name}.so"
    source = pathlib.Path(__file__).with_name(f"{name}.c")
    subprocess.run(["cc", "-std=c2x", "-shared", "-fPIC", "-o", library, source, "-ldl"],
                   check=True)
    return library


def preloading(*libraries):
    """A command to run a daemon with. Further variables can be appended to it."""
    return ["env", f"LD_PRELOAD={':'.join(map(str, libraries))}",
            f"ASAN_OPTIONS={os.environ.get('ASAN_OPTIONS', '')}:verify_asan_link_order=0"]


# --- Files of the storage ---------------------------------------------------------


def raft_folder(replica):
    return replica.data_dir / "raft"


def segments(replica):
    """The segments of the log that have batches, oldest first."""
    found = sorted(raft_folder(replica).glob("log-*"))
    return [p for p in found if batches(p)]


def snapshots(replica):
    return sorted(raft_folder(replica).glob("snap-*"))


def outgrow_first_segment(replica):
    """Writes until the log is in a new segment, and snapshots have replaced the first one."""
    first = segments(replica)[0]
    with replica.api() as client:
        def is_deleted():
            for _ in range(20):
                client.request("PUT", "/api/values/filler", b"x" * 32768)
            return not first.exists()
        clusters.eventually(f"{first} is deleted", is_deleted, clusters.LONG_WAIT_S)


def batches(segment):
    """The offsets of the batches in a segment."""
    data = segment.read_bytes()
    return [at for at in range(BLOCK, len(data), BLOCK) if data[at:at + 4] == b"BTCH"]


def sequence(segment, at):
    """The sequence number of the batch at this offset."""
    return struct.unpack_from("<Q", segment.read_bytes(), at + 16)[0]


def marked(replica):
    """The sequence number in the file `mark`: batches up to this one were certainly synced."""
    data = (raft_folder(replica) / "mark").read_bytes()
    copies = [struct.unpack_from("<QQ", data, at + 40) for at in (0, BLOCK)]
    return max(copies)[1]


def flip(path, offset):
    """Inverts one bit."""
    with open(path, "r+b") as file:
        file.seek(offset)
        byte = file.read(1)[0]
        file.seek(offset)
        file.write(bytes([byte ^ 0x10]))


def damage_last_write(replica):
    """Inverts a bit in the last batch of a replica that was killed while it wrote: it is then
    unclear whether the batch was ever complete. Returns False, and changes nothing, if the mark
    proves that it was: then the replica would report a damaged disk instead."""
    segment = segments(replica)[-1]
    at = batches(segment)[-1]
    if sequence(segment, at) <= marked(replica):
        return False
    flip(segment, at + BATCH_HEAD + 33)
    return True


def inspect(path):
    """Runs `callsignd inspect`. Returns the exit status and the output."""
    done = clusters.run(clusters.DAEMON, "inspect", path)
    return done.returncode, done.stdout + done.stderr


# --- Disks ------------------------------------------------------------------------


class Disk:
    """A new ext4 file system on a loop device."""

    def __init__(self, image, folder, mib=96):
        self.image = pathlib.Path(image)
        self.folder = pathlib.Path(folder)
        self.folder.mkdir(parents=True, exist_ok=True)
        with open(self.image, "wb") as file:
            file.truncate(mib << 20)
        self.mounted = False
        assert clusters.run("mkfs.ext4", "-q", "-F", self.image).returncode == 0

    def mount(self):
        done = clusters.run("mount", "-o", "loop,errors=remount-ro", self.image, self.folder)
        self.mounted = done.returncode == 0
        return self.mounted

    def umount(self):
        """Waits until no file is open there: after a kill this takes a moment."""
        clusters.run("sync", "--file-system", self.folder)  # changes nothing after cut_power()
        clusters.eventually(f"{self.folder} is unmounted", lambda: clusters.run(
            "umount", self.folder).returncode == 0)
        self.mounted = False
        self._leave_other_mounts()

    def _leave_other_mounts(self):
        """Another test that has its own mount namespace may keep the file system mounted. Then the
        next mount() would return the same file system, with its errors. So use a copy of the disk
        from now on. The copy is not made from the loop device, whose cache has old blocks where the
        journal was written."""
        if clusters.run("losetup", "--associated", self.image).stdout != "":
            copy = self.image.with_suffix(".copy")
            done = clusters.run("cp", "--sparse=always", self.image, copy)
            assert done.returncode == 0, done.stderr
            copy.replace(self.image)

    def cut_power(self):
        """Data that was not synced is lost, and every later write fails."""
        folder = os.open(self.folder, os.O_RDONLY | os.O_DIRECTORY)
        try:
            fcntl.ioctl(folder, EXT4_IOC_SHUTDOWN, struct.pack("I", SHUTDOWN_NOLOGFLUSH))
        finally:
            os.close(folder)

    def turn_read_only(self):
        """Makes the kernel believe that the file system is damaged: it becomes read-only, also for
        files that are open for writing."""
        device = clusters.run("findmnt", "-n", "-o", "SOURCE", self.folder).stdout.strip()
        trigger = pathlib.Path("/sys/fs/ext4") / pathlib.Path(device).name / "trigger_fs_error"
        if not trigger.exists():
            pytest.skip("this kernel has no trigger_fs_error for ext4")
        trigger.write_text("x")


@contextlib.contextmanager
def disks(replicas, mib=96):
    """Mounts a separate disk for each of these replicas, which must not run yet. Yields
    {replica id: Disk}."""
    if os.geteuid() != 0 or shutil.which("mkfs.ext4") is None:
        pytest.skip("mounting disks needs root and mkfs.ext4")
    made = {}
    try:
        for replica in replicas:
            disk = Disk(replica.folder / f"disk-{replica.id}", replica.data_dir, mib)
            made[replica.id] = disk
            if not disk.mount():
                pytest.skip("mounting loop devices is not allowed here")
        yield made
    finally:
        for replica in replicas:
            if replica.running:
                replica.kill()
        for disk in made.values():
            if disk.mounted:
                disk.umount()


# --- Messages of a daemon -----------------------------------------------------------


def events(text, name):
    """The lines of a daemon's log with this event."""
    return re.findall(rf"(?m)^.*\bevent={name}\b.*$", text)


def refuses(replica, *says):
    """Checks that the replica does not start, and that its message matches all these patterns."""
    before = len(replica.log)
    replica.start()
    status = replica.wait_exit()
    message = replica.log[before:]
    assert status == EXIT_BROKEN, f"exit status {status}: {message}"
    for text in says:
        assert re.search(str(text), message), f"{text!r} is not in: {message}"
