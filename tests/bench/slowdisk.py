"""A disk that can be made slow: ext4 on a loop device, on a file that FUSE serves from
memory. It works for any program, however that writes. Needs root."""

import contextlib
import ctypes
import errno
import mmap
import multiprocessing
import os
import pathlib
import struct
import subprocess
import time

from network import libc, must

SIZE = 1 << 30
BURST_S = 0.005  # the idle time that a disk can make up for, because sleeps are inexact
CLONE_NEWNS = 0x20000
FORGET, GETATTR, SETATTR, OPEN, READ, WRITE = 2, 3, 4, 14, 15, 16
RELEASE, FSYNC, FLUSH, INIT, INTERRUPT, BATCH_FORGET = 18, 20, 25, 26, 36, 42


class Disk(ctypes.Structure):
    """The settings and counters, in shared memory. Requests are served in order. A read or write
    takes `byte_s` for each byte, and at least `request_s`."""

    _fields_ = (("flush_s", ctypes.c_double), ("request_s", ctypes.c_double),
                ("byte_s", ctypes.c_double), ("free_at", ctypes.c_double),
                ("read_bytes", ctypes.c_uint64), ("written_bytes", ctypes.c_uint64))

    def transfer(self, size: int) -> None:
        now = time.monotonic()
        self.free_at = max(self.free_at, now - BURST_S) + max(self.request_s, size * self.byte_s)
        if self.free_at > now:
            time.sleep(self.free_at - now)


def is_possible():
    return os.geteuid() == 0 and all(map(os.path.exists, ("/dev/fuse", "/dev/loop-control")))


def answer(request, data, disk):
    """The body of the response to a request of the kernel; None: it is not supported."""
    operation, = struct.unpack_from("4xI", request)
    if operation in (READ, WRITE):
        at, size = struct.unpack_from("QI", request, 48)
        disk.transfer(size)
        if operation == READ:
            disk.read_bytes += size
            return data[at:at + size]
        data[at:at + size] = memoryview(request)[80:80 + size]
        disk.written_bytes += size
        return struct.pack("I4x", size)
    if operation == FSYNC:
        time.sleep(disk.flush_s)
    attributes = struct.pack("Q8x3Q36x2I20x", 9999, 1, len(data), len(data) >> 9, 0o100600, 1)
    return {INIT: struct.pack("4I2HI40x", 7, 31, 0, 32, 16, 12, 1 << 17), GETATTR: attributes,
            SETATTR: attributes, OPEN: bytes(16), FSYNC: b"", FLUSH: b"", RELEASE: b"",
            }.get(operation)


def serve(device, disk, size, apart):
    # Otherwise it might have to unmount what it serves when it ends.
    must(libc.unshare(CLONE_NEWNS))
    apart.set()
    data = mmap.mmap(-1, size)
    while True:
        try:
            request = os.read(device, 1 << 18)
        except PermissionError:  # not mounted yet
            time.sleep(0.01)
            continue
        except OSError:  # unmounted
            return
        operation, unique = struct.unpack_from("4xIQ", request)
        if operation not in (FORGET, INTERRUPT, BATCH_FORGET):
            body = answer(request, data, disk)
            error, body = (-errno.ENOSYS, b"") if body is None else (0, body)
            os.write(device, struct.pack("IiQ", 16 + len(body), error, unique) + body)


@contextlib.contextmanager
def mounted(folder, size=SIZE):
    """Mounts the disk on `folder`, and yields its Disk, which has no delays yet."""
    processes = multiprocessing.get_context("fork")
    disk, apart = processes.RawValue(Disk), processes.Event()
    image = folder.with_suffix(".image")
    folder.mkdir(parents=True)
    image.touch()
    with contextlib.ExitStack() as stack:
        device = os.open("/dev/fuse", os.O_RDWR)
        server = processes.Process(target=serve, args=(device, disk, size, apart), daemon=True)
        server.start()
        stack.callback(server.kill)
        apart.wait()
        must(libc.mount(b"slowdisk", bytes(image), b"fuse", 0,
                        b"fd=%d,rootmode=100000,user_id=0,group_id=0" % device))
        os.close(device)
        stack.callback(subprocess.run, ["umount", "--lazy", image], check=True)
        subprocess.run(["mkfs.ext4", "-qF", "-N", "4096", "-E", "nodiscard,lazy_journal_init=1",
                        image], check=True)
        subprocess.run(["mount", "-o", "loop,noinit_itable", image, folder], check=True)
        stack.callback(subprocess.run, ["umount", folder], check=True)
        stack.callback(setattr, disk, "flush_s", 0)
        yield disk


def bypass_cache(folder: pathlib.Path) -> None:
    """Lets each request of the mounted disk reach FUSE, without a second page cache in between."""
    device = subprocess.check_output(["findmnt", "-no", "SOURCE", folder], text=True).strip()
    subprocess.run(["losetup", "--direct-io=on", device], check=True)
