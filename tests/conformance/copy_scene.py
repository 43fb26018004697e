"""Compares the copies of all clients with a list: copy_scene.py FOLDER SEED [SMALL-CLIENT]

In each round, the handlers block, a large revision follows, and a fault hits the streams in the
middle of it. The seed chooses the changes and the order of the faults. This needs a network of its
own, in which sockets get small buffers, so that little data stops a stream.
"""

import base64
import contextlib
import os
import pathlib
import random
import select
import signal
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from typing import Any

import drivers

import api
import cluster as clusters
import contents

NODES = (1, 2, 3, 4)
BATCH_OPS = 128
PIPE_BYTES = 4096
PYTHON_QUEUE = 1000  # events that this client reads ahead of its handler
KEPT_CONTENTS = 32 << 20
LARGEST_VALUE = bytes(32 << 10)

Op = dict[str, Any]
Table = dict[str, list[str]]  # the words that a driver prints after a name or key


class Watcher:
    """A driver and its copy. Its handler blocks while its output is not read."""

    def __init__(self, client: str, env: dict[str, str], *options: str) -> None:
        self.label = " ".join([client, *options])
        self.has_values = "values" in options
        self.names: Table = {}
        self.values: Table = {}
        self.unparsed = b""
        self.process = subprocess.Popen(
            [clusters.BUILD / "drivers" / client, "watch", "w/", *options], env=env, bufsize=0,
            stdin=subprocess.PIPE, stdout=subprocess.PIPE, pipesize=PIPE_BYTES)

    def close(self) -> None:
        self.process.kill()
        self.process.wait()

    def stall(self) -> None:
        """A full pipe suffices."""

    def apply(self, line: list[str]) -> None:
        match line:
            case ["put", name, *holder]:
                self.names[name] = holder
            case ["remove", name, _]:
                assert name in self.names, f"{self.label} has missed the name {name}"
                del self.names[name]
            case ["set", key, *value]:
                self.values[key] = value
            case ["unset", key, _]:
                assert key in self.values, f"{self.label} has missed the value {key}"
                del self.values[key]
            case ["node_down", node]:
                self.names = {name: at for name, at in self.names.items() if at[0] != node}
            case ["reset"]:
                self.names, self.values = {}, {}

    def read_until(self, names: Table, values: Table) -> None:
        deadline = time.monotonic() + clusters.LONG_WAIT_S
        while (self.names, self.values) != (names, values):
            left_s = deadline - time.monotonic()
            has_output = left_s > 0 and select.select([self.process.stdout], [], [], left_s)[0]
            assert has_output, (f"{self.label} has {count_wrong(self.names, names)} wrong names "
                                f"and {count_wrong(self.values, values)} wrong values")
            data = self.process.stdout.read(PIPE_BYTES)
            assert data, f"{self.label} has exited"
            *lines, self.unparsed = (self.unparsed + data).split(b"\n")
            for line in lines:
                self.apply(line.decode().split())

    def expect(self, names: Table, values: Table) -> None:
        self.read_until(names, values if self.has_values else {})


class ErlangMirror(Watcher):
    """It has no handler. After its first event, the driver is asked for one copy after another."""

    is_asked = False

    def stall(self) -> None:
        self.process.send_signal(signal.SIGSTOP)

    def apply(self, line: list[str]) -> None:
        if line[0] == "copy":
            self.names = {name: [node] for name, node in zip(line[1::2], line[2::2], strict=True)}
            self.is_asked = False
        if not self.is_asked:
            self.process.stdin.write(b"\n")
            self.is_asked = True

    def expect(self, names: Table, values: Table) -> None:
        self.process.send_signal(signal.SIGCONT)
        super().expect({name: holder[:1] for name, holder in names.items()}, values)


def count_wrong(copy: Table, listed: Table) -> int:
    return sum(copy.get(key) != listed.get(key) for key in copy | listed)


class Scene:
    def __init__(self, cluster: clusters.Cluster, watchers: list[Watcher], seed: int) -> None:
        self.cluster = cluster
        self.watchers = watchers
        self.rng = random.Random(seed)
        self.comparisons = 0
        self.large_revision = 0
        self.backup = b""  # from before the large revision

    def ask(self, method: str, target: str, body: Any = None) -> api.Answer:
        answer = self.cluster[1].ask(method, target, body)
        assert answer.status in (200, 201), answer
        return answer

    def batch(self, *ops: Op) -> int:
        return self.ask("POST", "/api/batch", {"ops": ops}).json()["revision"]

    def put_op(self, name: str) -> Op:
        return {"op": "put", "name": name, "node_id": self.rng.choice(NODES),
                "process_id": self.rng.randrange(1, 1000)}

    def set_op(self, key: str) -> Op:
        text = self.rng.randbytes(4).hex()
        return {"op": "set", "key": key, "value": base64.b64encode(text.encode()).decode()}

    def draw_ops(self, count: int) -> list[Op]:
        ops = []
        for number in self.rng.sample(range(200), count):
            name = f"w/{number}"
            choices = [self.put_op(name), {"op": "remove", "name": name},
                       self.set_op(name), {"op": "unset", "key": name}]
            ops.append(self.rng.choice(choices))
        return ops

    def fill(self, prefix: str, count: int) -> Op:
        """Sets values, and returns the operation that removes them."""
        ops = [self.set_op(f"{prefix}{number}") for number in range(count)]
        for at in range(0, count, BATCH_OPS):
            self.batch(*ops[at:at + BATCH_OPS])
        return {"op": "unset_prefix", "prefix": prefix}

    def take_leases(self) -> None:
        """The Erlang client copies only the names of nodes with this attribute."""
        for node in NODES:
            lease = {"ttl_ms": contents.LEASE_MS, "attributes": {"erlang.vm": "another"}}
            self.ask("PUT", f"/api/nodes/{node}", lease)

    def change_names_and_values(self) -> None:
        self.ask("DELETE", f"/api/nodes/{self.rng.choice(NODES)}")
        self.take_leases()
        for _ in range(self.rng.randint(1, 4)):
            self.batch(*self.draw_ops(self.rng.randint(1, BATCH_OPS)))

    def compare(self) -> None:
        self.comparisons += 1
        self.batch(self.put_op(f"w/comparison/{self.comparisons}"))  # no earlier copy is equal
        names = {e["name"]: [str(e["node_id"]), str(e["process_id"]), str(e["revision"])]
                 for e in contents.names(self.cluster[1], 1)}
        values = {v["key"]: [base64.b64decode(v["value"]).decode(), str(v["revision"])]
                  for v in contents.listed(self.cluster[1], "/api/values?prefix=w/&", "values")}
        for watcher in self.watchers:
            watcher.expect(names, values)

    def keep_streams(self) -> None:
        """The handlers are only slow."""

    def outrun_history(self) -> None:
        """Ends when the history has lost only the beginning of the large revision. A client that
        takes that revision for complete can then resume after it."""
        ops = [self.set_op(f"other/{number}") for number in range(BATCH_OPS)]
        requests = [api.post_json("/api/batch", {"ops": ops})] * 8
        while self.cluster[1].metric("callsign_history_begin") < self.large_revision:
            for answer in api.pipeline(self.cluster[1].http_port, requests):
                assert answer.status == 200, answer

    def overwrite_contents(self) -> None:
        for _ in range(KEPT_CONTENTS // len(LARGEST_VALUE) + 1):
            self.ask("PUT", "/api/values/other", LARGEST_VALUE)

    def restore_backup(self) -> None:
        self.ask("PUT", "/api/snapshot?replace=true", self.backup)

    def kill_replicas(self) -> None:
        for replica in self.rng.sample(self.cluster.replicas, 3):
            replica.restart()
        self.cluster.wait_ready()

    def play_round(self, fault: Callable[[], None]) -> None:
        print(fault.__name__, flush=True)  # shown if the test fails
        fills_queue = self.fill("w/short/", PYTHON_QUEUE + 100)
        fills_sockets = self.fill(f"w/{'long' * 75}/", self.rng.randint(2500, 3000))
        fills_pipe = [self.put_op(f"w/{number:01000}") for number in range(8)]
        self.backup = self.ask("GET", "/api/snapshot").body
        self.compare()

        for watcher in self.watchers:
            watcher.stall()
        self.batch(fills_queue, *fills_pipe)
        self.large_revision = self.batch(*self.draw_ops(20), fills_sockets, *self.draw_ops(20))
        self.change_names_and_values()
        fault()
        self.change_names_and_values()
        self.compare()

    def has_prefixes(self) -> bool:
        ops = [{"op": "unset_prefix", "prefix": "w/"}]
        return self.cluster[1].ask("POST", "/api/batch", {"ops": ops}).status == 200

    def play(self) -> None:
        faults = [self.keep_streams, self.outrun_history, self.overwrite_contents,
                  self.restore_backup, self.kill_replicas]
        self.rng.shuffle(faults)
        clusters.eventually("the cluster has raised its feature level", self.has_prefixes)
        self.take_leases()
        for fault in faults:
            self.play_round(fault)


def prepare_network() -> None:
    assert os.getpid() == 1, "this process must be started with UNSHARE"
    subprocess.run(["ip", "link", "set", "lo", "up", "mtu", "9000"], check=True)
    for name in ("tcp_rmem", "tcp_wmem"):
        pathlib.Path("/proc/sys/net/ipv4", name).write_text("4096 65536 131072")


def start_watchers(env: dict[str, str], small_client: str | None) -> Iterator[Watcher]:
    if small_client:
        yield Watcher(small_client, env)
        return
    yield ErlangMirror("erlang", env)
    for client in drivers.COMPLETE:
        yield Watcher(client, env)
        yield Watcher(client, env, "values")


def main(folder: pathlib.Path, seed: int, small_client: str | None = None) -> None:
    prepare_network()
    with clusters.Cluster(folder) as cluster, contextlib.ExitStack() as stack:
        cluster.start().wait_ready()
        endpoints = ",".join(f"http://{api.HOST}:{replica.http_port}" for replica in cluster)
        env = {**os.environ, "CALLSIGN_ENDPOINTS": endpoints}
        watchers = [stack.enter_context(contextlib.closing(watcher))
                    for watcher in start_watchers(env, small_client)]
        Scene(cluster, watchers, seed).play()


if __name__ == "__main__":
    main(pathlib.Path(sys.argv[1]), int(sys.argv[2]), *sys.argv[3:])
