"""A disk whose flushes can be made slow: ext4 on a loop device, on a file that FUSE serves from
memory. It works for any program, however that writes. Needs root."""

import contextlib
import errno
import mmap
import multiprocessing
import os
import struct
import subprocess
import time

from network import libc, must

SIZE = 1 << 30
CLONE_NEWNS = 0x20000
FORGET, GETATTR, SETATTR, OPEN, READ, WRITE = 2, 3, 4, 14, 15, 16
RELEASE, FSYNC, FLUSH, INIT, INTERRUPT, BATCH_FORGET = 18, 20, 25, 26, 36, 42


def is_possible():
    return os.geteuid() == 0 and all(map(os.path.exists, ("/dev/fuse", "/dev/loop-control")))


def answer(request, data, flush_s):
    """The body of the response to a request of the kernel; None: it is not supported."""
    operation, = struct.unpack_from("4xI", request)
    if operation in (READ, WRITE):
        at, size = struct.unpack_from("QI", request, 48)
        if operation == READ:
            return data[at:at + size]
        data[at:at + size] = request[80:80 + size]
        return struct.pack("I4x", size)
    if operation == FSYNC:
        time.sleep(flush_s.value)
    attributes = struct.pack("Q8x3Q36x2I20x", 9999, 1, SIZE, SIZE >> 9, 0o100600, 1)
    return {INIT: struct.pack("4I2HI40x", 7, 31, 0, 32, 16, 12, 1 << 17), GETATTR: attributes,
            SETATTR: attributes, OPEN: bytes(16), FSYNC: b"", FLUSH: b"", RELEASE: b"",
            }.get(operation)


def serve(device, flush_s, apart):
    # Otherwise it might have to unmount what it serves when it ends.
    must(libc.unshare(CLONE_NEWNS))
    apart.set()
    data = mmap.mmap(-1, SIZE)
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
            body = answer(request, data, flush_s)
            error, body = (-errno.ENOSYS, b"") if body is None else (0, body)
            os.write(device, struct.pack("IiQ", 16 + len(body), error, unique) + body)


@contextlib.contextmanager
def mounted(folder):
    """Mounts the disk on `folder`. Yields an object whose `value` is the seconds of a flush."""
    processes = multiprocessing.get_context("fork")
    flush_s, apart = processes.RawValue("d", 0), processes.Event()
    image = folder.with_suffix(".image")
    folder.mkdir(parents=True)
    image.touch()
    with contextlib.ExitStack() as stack:
        device = os.open("/dev/fuse", os.O_RDWR)
        server = processes.Process(target=serve, args=(device, flush_s, apart), daemon=True)
        server.start()
        stack.callback(server.kill)
        apart.wait()
        must(libc.mount(b"slowdisk", bytes(image), b"fuse", 0,
                        b"fd=%d,rootmode=100000,user_id=0,group_id=0" % device))
        os.close(device)
        stack.callback(subprocess.run, ["umount", "--lazy", image], check=True)
        subprocess.run(["mkfs.ext4", "-qF", "-N", "1024", "-E", "nodiscard,lazy_journal_init=1",
                        image], check=True)
        subprocess.run(["mount", "-o", "loop,noinit_itable", image, folder], check=True)
        stack.callback(subprocess.run, ["umount", folder], check=True)
        stack.callback(setattr, flush_s, "value", 0)
        yield flush_s
