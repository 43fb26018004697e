"""Machines for the members of a system, with a network that can drop their packets.

Each machine is a network namespace with one TUN device, and a process passes the packets on. So the
faults are those of a real network, with TCP's retransmissions, and need no netem. Machine 0 has the
clients. Needs root.
"""

import contextlib
import ctypes
import fcntl
import mmap
import multiprocessing
import os
import select
import struct
import subprocess

CLONE_NEWNET = 0x40000000
TUNSETIFF, IFF_TUN_NO_PI = 0x400454CA, 0x1001
FIRST_HOST = 10  # the last byte of the address of machine 0
MACHINES = 4
LINKS = MACHINES * MACHINES  # `state` has a byte for each, which is 1 if it is cut

libc = ctypes.CDLL(None, use_errno=True)


def must(result):
    if result != 0:
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))


def is_possible():
    return os.geteuid() == 0 and os.path.exists("/dev/net/tun")


def address(machine):
    return f"10.77.0.{FIRST_HOST + machine}"


def own_namespace():
    return os.open("/proc/thread-self/ns/net", os.O_RDONLY)


def route(devices, state):
    while True:
        for device in select.select(devices, [], [])[0]:
            packet = os.read(device, 2048)
            source, target = devices.index(device), packet[19] - FIRST_HOST
            if packet[0] >> 4 != 4 or not 0 <= target < MACHINES:
                continue
            if state[source * MACHINES + target]:
                continue
            os.write(devices[target], packet)


class Namespaces:
    """Machines without links. Within this context, the calling thread and those that it starts are
    on machine 0."""

    def __enter__(self):
        self.outside = own_namespace()
        self.namespaces = []
        for _ in range(MACHINES):
            must(libc.unshare(CLONE_NEWNET))
            self.namespaces.append(own_namespace())
            subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
        must(libc.setns(self.namespaces[0], CLONE_NEWNET))
        return self

    def __exit__(self, *_):
        must(libc.setns(self.outside, CLONE_NEWNET))
        for descriptor in (self.outside, *self.namespaces):
            os.close(descriptor)

    @contextlib.contextmanager
    def on(self, machine):
        """Programs that are started within this context run on the machine."""
        must(libc.setns(self.namespaces[machine], CLONE_NEWNET))
        try:
            yield
        finally:
            must(libc.setns(self.namespaces[0], CLONE_NEWNET))


class Network(Namespaces):
    """Machines whose links can be cut."""

    def __enter__(self):
        super().__enter__()
        self.devices = []
        self.state = mmap.mmap(-1, LINKS)
        for machine in range(MACHINES):
            with self.on(machine):
                device = os.open("/dev/net/tun", os.O_RDWR)
                self.devices.append(device)
                fcntl.ioctl(device, TUNSETIFF, struct.pack("16sH22x", b"tun", IFF_TUN_NO_PI))
                subprocess.run(["ip", "-batch", "-"], check=True, text=True, input=(
                    f"address add {address(machine)}/24 dev tun\n"
                    "link set dev tun up txqueuelen 10000\n"))
        self.router = multiprocessing.get_context("fork").Process(
            target=route, args=(self.devices, self.state), daemon=True)
        self.router.start()
        return self

    def __exit__(self, *_):
        self.router.kill()
        self.router.join()
        for device in self.devices:
            os.close(device)
        super().__exit__()

    def cut(self, machine, others):
        for other in others:
            self.state[machine * MACHINES + other] = self.state[other * MACHINES + machine] = 1

    def mend(self):
        self.state[:] = bytes(LINKS)
