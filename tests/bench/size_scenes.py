"""What happens to a large cluster in ./bench size. Each scene returns its figures."""

import contextlib
import math
import os
import shutil
import subprocess
import time
from collections.abc import Callable, Iterator

import size_load
import size_machines
import slowdisk
from size_load import Figures, Writers
from size_machines import Client, System, snapshot_index
from systems import Member

RATE = 500  # writes per second
SLOW_LINK_RATE = 800
SLOW_LINK_MBIT = 100
HOLDERS = 3
AFTERMATH_S = 3  # for which the writes continue after a scene
SERVE_LIMIT_S = 200
CYCLE_LIMIT_S = 900
STALL_METRIC = "callsign_loop_stall_max_seconds"

# The default rules for a snapshot (docs/decisions/0090-bytes-of-the-log.md).
ENTRIES_MIN = 16384
ENTRY_BYTES = 4096
OPERATIONS_MIN = 262144
OPERATION_BYTES = 256
LOG_BYTES_MIN = 128 << 20
NAME_BYTES = 75  # of an operation in the log, at most
NEARLY = 0.95  # of each limit, for the longest log


def wait(what: str, condition: Callable[[], object], limit_s: float) -> None:
    """Polls rarely, so that it does not delay the writers."""
    deadline = time.monotonic() + limit_s
    while not condition():
        if time.monotonic() > deadline:
            raise TimeoutError(f"waited {limit_s} s for {what}")
        time.sleep(0.1)


def padding_bytes(entries: int) -> int:
    """What the entries count towards the next snapshot, without their contents."""
    return entries * ENTRY_BYTES if entries > NEARLY * ENTRIES_MIN else 0


def has_begun_snapshot(member: Member, after: int) -> bool:
    files = member.folder.glob("data/**/*snap-*")  # also the temporary one
    return size_machines.last_index(files) > after


class Scenes:
    """`length_s` is the time of a reboot, and the least time of the steady scene."""

    def __init__(self, system: System, disks: list[slowdisk.Disk], length_s: float,
                 names: int) -> None:
        self.system = system
        self.disks = disks
        self.length_s = length_s
        self.names = names
        self.is_callsign = system.name == "callsign"
        self.first_index = 0  # the first cycle begins with a snapshot after this entry

    def provoke_snapshot(self) -> None:
        """Overwrites large values until the follower begins a snapshot of the whole fill."""
        follower = self.system.follower()
        _, self.first_index = self.system.position()
        if not self.is_callsign:
            return  # etcd counts only entries, and its cycle is short
        size_load.overwrite(self.system, follower,
                            until=lambda: has_begun_snapshot(follower, self.first_index))

    def wait_snapshot(self, member: Member, after: int) -> None:
        wait("a snapshot", lambda: snapshot_index(self.system, member) > after, CYCLE_LIMIT_S)

    def wait_serving(self, member: Member) -> None:
        client = Client(member)
        wait("a member to serve", lambda: client.call(self.system.read_request), SERVE_LIMIT_S)

    @contextlib.contextmanager
    def loaded(self, figures: Figures, rate: int = RATE) -> Iterator[Writers]:
        """Runs the clients, and adds to `figures` what they notice."""
        first_term, _ = self.system.position()
        with size_load.holders(self.system, HOLDERS if self.is_callsign else 0) as holders:
            with Writers(self.system, rate) as writers:
                yield writers
                time.sleep(AFTERMATH_S)
            figures |= writers.figures()
            if holders:
                figures["locks_lost"] = sum(holder.poll() is not None for holder in holders)
        last_term, _ = self.system.position()
        figures["elections"] = last_term - first_term
        figures["peak_mb"] = max(member.memory_mb("VmHWM") for member in self.system.members)

    def steady(self) -> Figures:
        follower = self.system.follower()
        disk = self.disks[follower.index]
        with Writers(self.system, RATE):
            self.wait_snapshot(follower, self.first_index)
        _, first_index = self.system.position()

        figures: Figures = {"cycles": 0, "seconds": 0}
        with self.loaded(figures) as writers:
            before = disk.written_bytes
            while figures["seconds"] < self.length_s:
                self.wait_snapshot(follower, snapshot_index(self.system, follower))
                figures["cycles"] += 1
                figures["seconds"] = time.monotonic() - writers.began
            figures["disk_kb"] = (disk.written_bytes - before) / 1000 / len(writers.delays_s)
            # The delays include a whole snapshot of each member.
            for member in self.system.members:
                self.wait_snapshot(member, first_index)
        return figures

    def bring_back(self, member: Member) -> Figures:
        """The seconds are infinite if the member does not catch up."""
        size_machines.empty_page_cache(member)
        before = self.system.network.received_bytes(member)
        began = time.monotonic()
        self.system.launch(member)
        try:
            self.wait_serving(member)
            seconds = time.monotonic() - began
        except TimeoutError:
            seconds = math.inf
        received = self.system.network.received_bytes(member) - before
        return {"seconds": seconds, "received_mb": received / 1e6}

    def reboot(self) -> Figures:
        follower = self.system.follower()
        figures: Figures = {}
        with self.loaded(figures):
            follower.process.terminate()
            follower.process.wait()
            time.sleep(self.length_s)
            figures |= self.bring_back(follower)
        return figures

    def snapshot_bytes(self) -> int:
        return max(self.system.leader().folder.glob(self.system.snapshot_files)).stat().st_size

    def count_entries(self, member: Member) -> int:
        """The entries after the member's last snapshot."""
        _, index = self.system.position()
        return index - snapshot_index(self.system, member)

    def overwrite_until_snapshot(self, members: list[Member]) -> None:
        """Waits for snapshots after the present entry.

        Each write gets an entry of its own, so that their number tells the size of the log.
        """
        _, index = self.system.position()
        request = size_load.values_batch(self.system, 0)
        for member in members:
            while snapshot_index(self.system, member) <= index:
                size_load.repeat(self.system, request, 50)

    def shorten_logs(self, entries_max: float) -> Member:
        """Ends cycles until no log has more entries, and returns the member with the longest.

        The members' cycles begin at different times. The writes pause during each snapshot,
        because they would otherwise fill nearly a third of the next cycle.
        """
        request = size_load.values_batch(self.system, 0)
        for _ in range(len(self.system.members) + 1):
            oldest = max(self.system.members, key=self.count_entries)
            if self.count_entries(oldest) <= entries_max:
                return oldest
            index = snapshot_index(self.system, oldest)
            while not has_begun_snapshot(oldest, index):
                size_load.repeat(self.system, request, 50)
            self.wait_snapshot(oldest, index)
        raise RuntimeError("the members' cycles are too far apart to fill all logs together")

    def absence(self) -> Figures:
        leader = self.system.leader()
        follower = self.system.follower()
        request = self.system.values_request(["checkpoint/0"], os.urandom(100))
        with size_machines.fast_disks(self.disks):
            self.overwrite_until_snapshot([follower])
            entries_max = max(self.snapshot_bytes() / ENTRY_BYTES, ENTRIES_MIN)
            while self.count_entries(follower) < NEARLY * entries_max:
                size_load.repeat(self.system, request, 200)
            figures: Figures = {"entries": self.count_entries(follower)}
            follower.kill()
            # A leader keeps some entries before its snapshot, so the first one may not suffice.
            self.overwrite_until_snapshot([leader])
            self.overwrite_until_snapshot([leader])
        with self.loaded(figures):
            figures |= self.bring_back(follower)
        return figures

    def slowest_restart(self) -> Figures:
        """Fills the log nearly to its limit of operations, and then to its limit of bytes."""
        members = self.system.members
        request = size_load.values_batch(self.system, 0)
        request_bytes = size_load.VALUES_PER_BATCH * size_load.VALUE_BYTES
        with size_machines.fast_disks(self.disks):
            self.overwrite_until_snapshot(members)
            bytes_max = NEARLY * max(self.snapshot_bytes(), LOG_BYTES_MIN)
            operations_max = NEARLY * max(self.snapshot_bytes() / OPERATION_BYTES, OPERATIONS_MIN)
            names = int(operations_max - bytes_max / size_load.VALUE_BYTES)
            oldest = self.shorten_logs((bytes_max - names * NAME_BYTES) / request_bytes)
            first_index = snapshot_index(self.system, oldest)
            log_bytes = self.count_entries(oldest) * request_bytes + names * NAME_BYTES
            size_load.overwrite_names(self.system, self.names, names)
            while log_bytes + padding_bytes(self.count_entries(oldest)) < bytes_max:
                size_load.repeat(self.system, request, 50)
                log_bytes += 50 * request_bytes
        figures = self.restart()
        if snapshot_index(self.system, oldest) != first_index:
            raise RuntimeError("a snapshot has shortened the log: compare the rules with this file")
        stall_s = max(self.system.metric(member, STALL_METRIC) for member in members)
        return figures | {"names": names, "log_mb": log_bytes / 1e6, "stall_s": stall_s}

    def backup(self) -> Figures:
        file = self.system.folder.with_name("backup")
        line = size_load.command(self.system, [self.system.leader()], "snapshot", "save", str(file))
        figures: Figures = {}
        with self.loaded(figures) as writers:
            subprocess.run(line, stdout=subprocess.DEVNULL, check=True)
            figures["seconds"] = time.monotonic() - writers.began
        file.unlink()
        return figures

    def restart(self) -> Figures:
        members = self.system.members
        for member in members:
            member.kill()
        files_bytes = 0
        for member in members:
            size_machines.empty_page_cache(member)
            files_bytes += sum(file.stat().st_size for file in size_machines.data_files(member))

        before = sum(disk.read_bytes for disk in self.disks)
        began = time.monotonic()
        for member in members:
            self.system.launch(member)
        for member in members:
            self.wait_serving(member)
        seconds = time.monotonic() - began
        read_bytes = (sum(disk.read_bytes for disk in self.disks) - before) / len(members)
        return {"seconds": seconds, "files_mb": files_bytes / len(members) / 1e6,
                "read_mb": read_bytes / 1e6, "read_s": read_bytes / size_machines.DISK_BYTES_PER_S}

    def replace(self, rate: int = RATE) -> Figures:
        leader = self.system.leader()
        follower = self.system.follower()
        # Without the steady scene, the last snapshot can still lack a part of the fill.
        with Writers(self.system, rate):
            self.wait_snapshot(leader, self.first_index)
        figures = {"snapshot_mb": self.snapshot_bytes() / 1e6}
        with self.loaded(figures, rate):
            follower.kill()
            shutil.rmtree(follower.folder / "data")
            figures |= self.bring_back(follower)
        figures["snapshots"] = figures["received_mb"] / figures["snapshot_mb"]
        return figures

    def slow_link(self) -> Figures:
        self.system.network.limit(SLOW_LINK_MBIT)
        figures = self.replace(SLOW_LINK_RATE)
        self.system.network.limit(size_machines.LINK_MBIT)
        figures["link_s"] = figures["snapshot_mb"] * 8 / SLOW_LINK_MBIT
        return figures
