"""Programs that hold a lock or watch, for rehearsal.py.

Each has a method `run`, which never returns, and raises an exception at the first fault.
`progress` is the number of its last checkpoint or change.
"""

import base64
import http.client
import itertools
import json
import pathlib
import socket
import subprocess
import threading
import time
from collections.abc import Callable
from typing import Any

import cluster as clusters

PACE_S = 0.7  # between the checkpoints of a holder
DEFAULT_TTL_MS = 10_000
CONSUL_DEFAULT_TTL = "15s"

outage = threading.Event()  # while it is set, a failed request is no fault
crashed_nodes: set[int] = set()  # killed on purpose, so a watch may report their end


class RequestFailed(Exception):
    pass


def retry_in_outage(request: Callable[..., Any], *arguments: object) -> Any:
    while True:
        try:
            return request(*arguments)
        except RequestFailed:
            if not outage.is_set():
                raise
        time.sleep(PACE_S)


class Process:
    """A child that is controlled by lines, as tests/conformance/conftest.py describes."""

    def __init__(self, log: pathlib.Path, env: dict[str, str], *words: object) -> None:
        # Linux may divide the CPU among sessions first, and each daemon has its own.
        with open(log, "wb") as errors:
            self.child = subprocess.Popen([str(word) for word in words], env=env, text=True,
                                          stdin=subprocess.PIPE, stdout=subprocess.PIPE,
                                          stderr=errors, start_new_session=True)

    def tell(self, *words: object) -> None:
        print(*words, file=self.child.stdin, flush=True)

    def read(self) -> str:
        line = self.child.stdout.readline()
        assert line, f"exited with status {self.child.wait()}"
        return line

    def expect(self, kind: str) -> list[str]:
        """Returns the other words of the next line, which must begin with `kind`."""
        line = self.read()
        first, *others = line.split()
        if first in ("unsaved", "unavailable", "unknown"):
            raise RequestFailed(line)
        assert first == kind, f"printed {line!r} instead of {kind!r}"
        return others


class Program:
    progress = 0

    def run(self) -> None:
        raise NotImplementedError


class Holder(Program):
    """Holds a lock, and saves 1, 2, 3 and so on under its name."""

    def __init__(self, process: Process, name: str) -> None:
        self.process = process
        self.name = name

    def acquire(self) -> None:
        self.process.expect("ready")
        self.process.tell("lock", self.name)
        self.process.expect("held")

    def save(self, number: int) -> None:
        self.process.tell("save", self.name, number)
        self.process.expect("saved")

    def run(self) -> None:
        self.acquire()
        for number in itertools.count(1):
            retry_in_outage(self.save, number)
            self.progress = number
            time.sleep(PACE_S)


class Job(Holder):
    """`callsign run` with SCRIPT. Each checkpoint is a new command."""

    SCRIPT = """echo held
                while read -r _ name number; do
                    callsign value set "$name" "$number" --if-held >/dev/null &&
                        echo saved || echo unsaved
                done"""

    def acquire(self) -> None:
        self.process.expect("held")


def ask_gateway(port: int, method: str, path: str, body: str = "") -> tuple[Any, str]:
    """Returns the JSON and the index."""
    connection = http.client.HTTPConnection("127.0.0.1", port)
    connection.request(method, f"/v1/{path}", body)
    response = connection.getresponse()
    text = response.read()
    connection.close()
    if response.status == 500:
        raise RequestFailed(f"{method} {path}: {text!r}")
    assert response.status == 200, f"{method} {path}: {response.status} {text!r}"
    return json.loads(text), response.getheader("X-Consul-Index", "")


class KeyHolder(Holder):
    """A client for Consul. Its process is the gateway."""

    def __init__(self, process: Process, name: str, port: int) -> None:
        super().__init__(process, name)
        self.port = port
        self.session = ""

    def is_listening(self) -> bool:
        with socket.socket() as probe:
            return probe.connect_ex(("127.0.0.1", self.port)) == 0

    def acquire(self) -> None:
        clusters.eventually("the gateway listens", self.is_listening)
        options = json.dumps({"TTL": CONSUL_DEFAULT_TTL})
        created, _ = ask_gateway(self.port, "PUT", "session/create", options)
        self.session = created["ID"]

    def save(self, number: int) -> None:
        ask_gateway(self.port, "PUT", f"session/renew/{self.session}")
        path = f"kv/{self.name}?acquire={self.session}"
        is_held, _ = ask_gateway(self.port, "PUT", path, str(number))
        assert is_held, "the key was refused"


class KeyMonitor(Program):
    """Follows a held key with blocking reads, as Consul's lock does. They may skip values."""

    def __init__(self, holder: KeyHolder) -> None:
        self.holder = holder

    def run(self) -> None:
        holder = self.holder
        clusters.eventually("the key is held", lambda: holder.progress, clusters.LONG_WAIT_S)
        index = "0"
        while True:
            path = f"kv/{holder.name}?index={index}"
            [key], index = retry_in_outage(ask_gateway, holder.port, "GET", path)
            assert key.get("Session") == holder.session, f"the key was lost: {key}"
            assert key["LockIndex"] == 1, f"the key was acquired again: {key}"
            number = int(base64.b64decode(key["Value"]))
            assert number >= self.progress, f"checkpoint {number} follows {self.progress}"
            self.progress = number


class Writer(Program):
    """Gives one name the process ids 1, 2, 3 and so on. So a new list cannot hide a gap."""

    def __init__(self, process: Process, name: str) -> None:
        self.process = process
        self.name = name

    def put(self, number: int) -> None:
        self.process.tell("put", self.name, number)
        self.process.expect("ok")

    def run(self) -> None:
        self.process.expect("node")
        for number in itertools.count(1):
            retry_in_outage(self.put, number)
            self.progress = number
            time.sleep(PACE_S / 3)


def check_order(name: str, last: int, number: int) -> None:
    """A write with an unknown outcome is repeated, which happens only in an outage."""
    is_repeated = number == last and outage.is_set()
    assert is_repeated or number == last + 1, f"{name}: {number} follows {last}"


class Watcher(Program):
    """Must see each change of a Writer once, and in order, from its first one on."""

    def __init__(self, process: Process) -> None:
        self.process = process

    def run(self) -> None:
        while (line := self.process.read()) != "synced\n":
            self.progress = int(line.split()[3])
        while True:
            match self.process.read().split():
                case ["put", name, _node, number, _revision]:
                    check_order(name, self.progress, int(number))
                    self.progress = int(number)
                case ["node_down", node] if int(node) in crashed_nodes:
                    pass
                case words:
                    raise AssertionError(f"unexpected event: {words}")


class Auditor(Program):
    """`callsign watch --values --json`: what the cluster says about locks and checkpoints.

    Its progress is the sum of the last checkpoints."""

    def __init__(self, process: Process) -> None:
        self.process = process
        self.granted: set[str] = set()
        self.checkpoints: dict[str, int] = {}

    def note_grant(self, name: str) -> None:
        """An Erlang singleton passes the name to its child, which is a second grant."""
        has_worked = name in self.granted and name in self.checkpoints
        assert not has_worked, f"{name} was granted again"
        self.granted.add(name)

    def note_checkpoint(self, key: str, number: int) -> None:
        last = self.checkpoints.get(key, number - 1)
        check_order(key, last, number)
        self.checkpoints[key] = number
        self.progress = sum(self.checkpoints.values())

    def run(self) -> None:
        while True:
            event = json.loads(self.process.read())
            match event["event"]:
                case "put":
                    self.note_grant(event["entry"]["name"])
                case "set":
                    self.note_checkpoint(event["key"], int(base64.b64decode(event["value"])))
                case "node_down" if event["node_id"] in crashed_nodes:
                    pass
                case "synced" | "bookmark" | "disconnected" | "node_up" | "node_changed":
                    pass
                case _:
                    raise AssertionError(f"unexpected event: {event}")
