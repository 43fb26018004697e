"""The clusters of ./bench size, on machines whose disks and links have a limited rate."""

import base64
import contextlib
import http.client
import json
import os
import pathlib
import shutil
import socket
import subprocess
import tempfile
import threading
import time
from collections.abc import Iterable, Iterator

import network
import slowdisk
import systems
from systems import Member

DISK_BYTES = 4 << 30
DISK_BYTES_PER_S = 125e6
DISK_REQUESTS_PER_S = 3000
FLUSH_S = 0.001
LINK_MBIT = 1000
WATCHDOG_US = 300_000  # a replica then pings ten times a second

Request = tuple[str, dict | None]  # the path, and the body of a POST


def ip(*commands: str) -> None:
    subprocess.run(["ip", "-batch", "-"], input="\n".join(commands) + "\n", text=True, check=True)


class Lan(network.Namespaces):
    """A bridge on machine 0 connects the others. network.Network is too slow for 1 Gbit/s."""

    def __enter__(self) -> "Lan":
        super().__enter__()
        ip("link add lan0 up type bridge", f"address add {network.address(0)}/24 dev lan0")
        for machine in range(1, network.MACHINES):
            namespace = f"/proc/{os.getpid()}/fd/{self.namespaces[machine]}"
            ip(f"link add port{machine} type veth peer eth0 netns {namespace}",
               f"link set port{machine} master lan0 up")
            with self.on(machine):
                ip(f"address add {network.address(machine)}/24 dev eth0", "link set eth0 up")
        return self

    def limit(self, mbit: int) -> None:
        """Limits what each member sends."""
        for machine in range(1, network.MACHINES):
            with self.on(machine):
                subprocess.run(["tc", "qdisc", "replace", "dev", "eth0", "root", "tbf", "rate",
                                f"{mbit}mbit", "burst", "256kb", "latency", "20ms"], check=True)

    def received_bytes(self, member: Member) -> int:
        """With the headers of the packets."""
        devices = pathlib.Path("/proc/thread-self/net/dev").read_text()
        counters = devices.partition(f"port{member.machine}:")[2].split()
        return int(counters[8])  # what the bridge has sent


class Client:
    """One connection to one member."""

    def __init__(self, member: Member, timeout_s: float = 2) -> None:
        self.connection = systems.connection(member, timeout_s)

    def call(self, request: Request) -> dict:
        """Returns the response, or {} after any failure."""
        path, body = request
        try:
            if body is None:
                self.connection.request("GET", path)
            else:
                self.connection.request("POST", path, json.dumps(body).encode())
            response = self.connection.getresponse()
            text = response.read()
        except (OSError, http.client.HTTPException):
            self.connection.close()
            return {}
        return json.loads(text) if response.status < 300 else {}


class Watchdog:
    """Takes the place of systemd for one member, and measures the time between its pings."""

    def __init__(self, member: Member) -> None:
        self.longest_s = 0.0
        self.directory = tempfile.TemporaryDirectory()  # the path of a socket must be short
        path = f"{self.directory.name}/notify"
        self.socket = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
        self.socket.bind(path)
        member.env |= {"NOTIFY_SOCKET": path, "WATCHDOG_USEC": str(WATCHDOG_US)}
        threading.Thread(target=self.listen, daemon=True).start()

    def listen(self) -> None:
        last = time.monotonic()
        while message := self.socket.recv(4096):
            if b"READY=1" in message:
                last = time.monotonic()  # systemd begins to watch only now
            elif b"WATCHDOG=1" in message:
                now = time.monotonic()
                self.longest_s = max(self.longest_s, now - last)
                last = now


def encoded(data: bytes) -> str:
    return base64.b64encode(data).decode()


class Callsign(systems.Callsign):
    snapshot_files = "data/**/snap-*"
    read_request = "/api/registry?limit=1", None

    def __init__(self, folder: pathlib.Path, network: Lan) -> None:
        super().__init__(folder, network=network)
        self.flags.append("--insecure")
        self.watchdogs = [Watchdog(member) for member in self.members]

    def take_silence_s(self) -> float:
        """The longest time between two pings of any member since the last call."""
        longest_s = max(watchdog.longest_s for watchdog in self.watchdogs)
        for watchdog in self.watchdogs:
            watchdog.longest_s = 0
        return longest_s

    def values_request(self, keys: list[str], value: bytes) -> Request:
        ops = [{"op": "set", "key": key, "value": encoded(value)} for key in keys]
        return "/api/batch", {"ops": ops}

    def names_request(self, names: list[str]) -> Request:
        ops = [{"op": "put", "name": name, "node_id": 1, "process_id": 2} for name in names]
        return "/api/batch", {"ops": ops}

    def position(self) -> tuple[int, int]:
        """The leader's term and commit index."""
        state = self.state(self.leader())
        return state["term"], state["commit_index"]


class Etcd(systems.Etcd):
    snapshot_files = "data/member/snap/*.snap"
    read_request = "/v3/kv/range", {"key": encoded(b"x")}

    def values_request(self, keys: list[str], value: bytes) -> Request:
        puts = [{"key": encoded(key.encode()), "value": encoded(value)} for key in keys]
        return "/v3/kv/txn", {"success": [{"requestPut": put} for put in puts]}

    def names_request(self, names: list[str]) -> Request:
        return self.values_request(names, b"1:2")

    def position(self) -> tuple[int, int]:
        status = Client(self.leader(), 20).call(("/v3/maintenance/status", {}))
        return int(status["raftTerm"]), int(status["raftIndex"])


System = Callsign | Etcd


def last_index(snapshots: Iterable[pathlib.Path]) -> int:
    """Both systems end the name of a snapshot with its index."""
    return max((int(file.stem[-16:], 16) for file in snapshots), default=0)


def snapshot_index(system: System, member: Member) -> int:
    """Of the member's last complete snapshot."""
    return last_index(member.folder.glob(system.snapshot_files))


def data_files(member: Member) -> list[pathlib.Path]:
    return [path for path in member.folder.glob("data/**/*") if path.is_file()]


def empty_page_cache(member: Member) -> None:
    for path in data_files(member):
        with path.open() as file:
            os.fsync(file.fileno())  # dirty pages would stay
            os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)


def limit_disks(disks: list[slowdisk.Disk]) -> None:
    for disk in disks:
        disk.flush_s = FLUSH_S
        disk.request_s = 1 / DISK_REQUESTS_PER_S
        disk.byte_s = 1 / DISK_BYTES_PER_S


@contextlib.contextmanager
def fast_disks(disks: list[slowdisk.Disk]) -> Iterator[None]:
    """Lifts the limits of the disks while a scene is prepared."""
    for disk in disks:
        disk.flush_s = disk.request_s = disk.byte_s = 0
    yield
    limit_disks(disks)


@contextlib.contextmanager
def rented(kind: type[System], folder: pathlib.Path,
           logs: pathlib.Path) -> Iterator[tuple[System, list[slowdisk.Disk]]]:
    """Yields a running cluster and its disks, still without limits. Keeps the logs in `logs`."""
    logs.mkdir(parents=True, exist_ok=True)
    with Lan() as lan, contextlib.ExitStack() as stack:
        system = kind(folder, network=lan)
        disks = []
        for member in system.members:
            member.folder = folder / f"disk-{member.machine}"
            disks.append(stack.enter_context(slowdisk.mounted(member.folder, DISK_BYTES)))
            slowdisk.bypass_cache(member.folder)
        for member in system.members:
            stack.callback(shutil.copy, member.folder / "log", logs / f"{member.machine}.log")
        with system:
            yield system, disks
