"""Judges the file operations and messages of real programs, which synctrace.c records.

A write is durable after a sync of its file, or with O_DSYNC. A new, renamed or deleted name is
durable after a sync of its directory. Except for temporary files, only a sync by the same thread
counts, so that a lucky one by another thread hides nothing.

docs/internals/testing.md lists the rules.
"""

import collections
import os
import re
import struct

import faults

# Nothing depends on these files until they are renamed, nor on `modules` while it is empty.
TEMPORARY = re.compile(r"/(tmp-[^/]*|[^/]*\.new|raft\.new/.*|modules|modules/new-[^/]*)$")
# These may be lost: a process id, and a cache of addresses.
DISPENSABLE = re.compile(r"/(LOCK|hosts|hosts\.new)$")
SEGMENT = re.compile(r"/log-\w{16}$")
SNAPSHOT = re.compile(r"/snap-\w{16}-(\w{16})$")
# All other files are replaced by a rename, so that a crash leaves no mixture.
WRITTEN_IN_PLACE = re.compile(r"/(ballot|mark|log-\w{16}|callsign/config)$")

# Tests register such names. A successful response that contains one acknowledges it.
NAME = re.compile(rb"durable-\d{4}")

# Frames from their type on; see docs/internals/protocol.md.
APPENDED = re.compile(rb"\x11\x01\0{14}(.{8})\0{8}(.{8})", re.S)
CANDIDACY = re.compile(rb"\x12\x01\0{14}(.{8}).{25}\0", re.S)
VOTE = re.compile(rb"\x13\x01\0{14}(.{8})\x01\x02", re.S)
RECORD_HEAD = 32
TRUNCATION = 16

# `needs` is the file or directory whose sync makes the change durable.
Change = collections.namedtuple("Change", "thread event path needs offset data", defaults=(0, b""))


def number(data):
    return int.from_bytes(data, "little")


def is_within(path, top):
    return f"{path}/".startswith(f"{top}/")


def last_index(batch):
    """Where the log ends after this batch; see docs/internals/files.md."""
    at = faults.BATCH_HEAD
    last = number(batch[32:40]) - 1
    for _ in range(number(batch[60:64])):
        length, index, _, kind = struct.unpack_from("<IQQB", batch, at + 4)
        last = index - 1 if kind == TRUNCATION else index
        at += RECORD_HEAD + (length + 7) // 8 * 8
    return last


def require_synced(changes, action):
    missing = sorted({f"{c.event} of {c.path}" for c in changes})
    assert not missing, f"{action} before a sync of: {', '.join(missing)}"


class Disk:
    """What one replica would have after a power failure, and what it could lose."""

    def __init__(self, data_dir):
        self.data_dir = data_dir
        self.unsynced = []
        self.ballots = {0: (0, 0), faults.BLOCK: (0, 0)}  # term and vote of each copy
        self.segments = {}  # the last index of each, by file name
        self.snapshot = 0
        self.names = set()

    def owed(self, thread=None):
        return [c for c in self.unsynced
                if thread in (None, c.thread) and not TEMPORARY.search(c.path)]

    def keep(self, change):
        """The change has become durable."""
        snapshot = SNAPSHOT.search(change.path)
        if snapshot and change.event == "rename":
            self.snapshot = max(self.snapshot, int(snapshot[1], 16))
        elif SEGMENT.search(change.path) and change.data.startswith(b"BTCH"):
            self.segments[os.path.basename(change.path)] = last_index(change.data)
            self.names.update(NAME.findall(change.data))
        elif change.path.endswith("/ballot") and change.data:
            self.ballots[change.offset] = struct.unpack_from("<QQ", change.data, 48)

    def start(self, thread):
        """A daemon cannot know whether its predecessor was killed just before a sync."""
        if self.segments:
            raft = f"{self.data_dir}/raft"
            for path in (self.data_dir, raft, f"{raft}/{max(self.segments)}"):
                self.unsynced.append(Change(thread, "earlier change", path, path))

    def sync(self, thread, path):
        for change in [c for c in self.unsynced if c.needs == path]:
            if change.thread == thread or TEMPORARY.search(change.path):
                self.unsynced.remove(change)
                self.keep(change)

    def change_name(self, thread, event, path):
        self.unsynced.append(Change(thread, event, path, os.path.dirname(path)))

    def write(self, change):
        path = change.path
        assert TEMPORARY.search(path) or WRITTEN_IN_PLACE.search(path), f"{path} is not replaced"
        if change.event == "write":
            self.unsynced.append(change)
            return
        names = [c for c in self.owed() if c.needs != c.path and is_within(path, c.path)]
        require_synced(names, f"{path} is used")
        self.keep(change)

    def rename(self, thread, source, target):
        require_synced([c for c in self.unsynced if is_within(c.needs, source)], "a rename")
        require_synced([c for c in self.owed(thread) if c.event == "rename"], "the next rename")
        for parent in [c for c in self.unsynced if is_within(os.path.dirname(target), c.path)]:
            self.unsynced.append(Change(thread, "the directory", target, parent.needs))
        self.change_name(thread, "delete", source)
        self.change_name(thread, "rename", target)

    def delete(self, thread, path):
        if not TEMPORARY.search(path):
            successors = [c for c in self.owed(thread) if c.event in ("write", "rename")]
            require_synced(successors, f"{path} is deleted")
        needed = self.segments.pop(os.path.basename(path), 0)
        snapshot = SNAPSHOT.search(path)
        if snapshot:
            needed = int(snapshot[1], 16) + 1
        assert needed <= self.snapshot, f"{path} is deleted before a durable snapshot replaces it"
        self.unsynced = [c for c in self.unsynced if c.needs != path]
        self.change_name(thread, "delete", path)

    def require_entries(self, term, index):
        durable = max([self.snapshot, *self.segments.values()])
        assert index <= durable, f"{self.data_dir} acknowledges entry {index}, but has {durable}"
        self.require_ballot(term, 0)

    def require_ballot(self, term, lowest_vote):
        assert min(self.ballots.values()) >= (term, lowest_vote), (
            f"{self.data_dir} votes or acknowledges in term {term}, but has {self.ballots}")


class Trace:
    """Records programs whose files are in `folder`."""

    def __init__(self, folder, library):
        self.folder = folder.resolve()
        self.library = library
        self.path = folder / "synctrace"
        self.disks = {}
        self.files = set()
        self.seen = set()

    def wrapper(self, replica, *more_libraries):
        data_dir = str(replica.data_dir.resolve())
        self.disks[data_dir] = Disk(data_dir)
        return [*faults.preloading(self.library, *more_libraries), f"SYNCTRACE={self.path}",
                f"SYNCTRACE_DATA={data_dir}"]

    def check(self, *expected):
        """Applies the rules, after all programs have exited. Each pattern in `expected` must match
        an event and its path, which shows that the test has reached it."""
        processes = {}
        with open(self.path, "rb") as file:
            for line in file:
                process, thread, event, offset, length, path = line[:-1].decode().split(" ", 5)
                path = path and os.path.realpath(path)
                if event == "start":
                    processes[process] = self.disks[path]
                data = file.read(int(length))
                change = Change(thread, event, path, path, int(offset), data)
                self._apply(processes[process], change)
        for disk in self.disks.values():
            self._require_recorded(disk)
        for pattern in expected:
            assert any(re.search(pattern, one) for one in self.seen), f"not reached: {pattern}"

    def _require_recorded(self, disk):
        for parent, _, names in os.walk(disk.data_dir):
            for path in (f"{parent}/{name}" for name in names):
                is_known = path in self.files or DISPENSABLE.search(path) or TEMPORARY.search(path)
                assert is_known, f"{path} was written by a call that synctrace.c lacks"

    def _apply(self, disk, change):
        thread, event, path = change[:3]
        if path and (not is_within(path, self.folder) or DISPENSABLE.search(path)):
            return
        self.seen.add(f"{event} {path}")
        if event == "start":
            disk.start(thread)
        elif event == "exit":
            require_synced(disk.owed(), "the program exits")
        elif event == "send":
            require_synced(disk.owed(thread), "a message is sent")
            self._check_message(disk, change.data)
        elif event == "sync":
            disk.sync(thread, path)
        elif event == "create":
            disk.change_name(thread, event, path)
            self.files.add(path)
        elif event == "delete":
            disk.delete(thread, path)
        elif event == "rename":
            target = os.path.realpath(change.data.decode())
            disk.rename(thread, path, target)
            self.files |= {target + f[len(path):] for f in self.files if is_within(f, path)}
        else:
            disk.write(change)

    def _check_message(self, disk, data):
        for term, index in APPENDED.findall(data):
            disk.require_entries(number(term), number(index))
            self.seen.add("appended")
        for kind, pattern in (("candidacy", CANDIDACY), ("vote", VOTE)):
            for term in pattern.findall(data):
                disk.require_ballot(number(term), 1)
                self.seen.add(kind)
        if data.startswith(b"HTTP/1.1 20"):
            for name in NAME.findall(data):
                copies = sum(name in one.names for one in self.disks.values())
                assert 2 * copies > len(self.disks), f"{name} is acknowledged with {copies} copies"
                self.seen.add("acknowledged")
