"""Ten times the usual size, one load after the other on the same replicas: ./bench scale."""

import concurrent.futures
import itertools
import resource
import selectors
import socket
import subprocess
import threading
import time
from collections.abc import Callable

import report
import systems

import api  # in tests/lib, which systems adds to the path
import cluster as clusters

BATCH = 128
CLIENTS = 4
TTL_S = 300  # long, because one client sends the heartbeats of all nodes
RENEW_S = 20
TIMEOUT_S = 900
FLAGS = ("--watch-streams", 20000)
HEAD = ("after", "took s", "longest iteration, CPU ms", "elections", "RSS MB", "peak MB")


def put_part(port: int, part: int, names: int, nodes: range) -> None:
    """Registers every fourth batch of the names, which belong to these nodes in turn."""
    with api.Api(port, TIMEOUT_S) as one:
        for at in range(part * BATCH, names, CLIENTS * BATCH):
            ops = ",".join(f'{{"op":"put","name":"{nodes[0]}/{i}","process_id":{i},'
                           f'"node_id":{nodes[i % len(nodes)]}}}'
                           for i in range(at, min(at + BATCH, names)))
            answer = one.request("POST", "/api/batch", f'{{"ops":[{ops}]}}')
            assert answer.status == 200, answer


def put(system: systems.Callsign, names: int, nodes: range) -> None:
    port = system.leader().port
    with concurrent.futures.ProcessPoolExecutor(CLIENTS) as pool:
        for part in [pool.submit(put_part, port, i, names, nodes) for i in range(CLIENTS)]:
            part.result()


def bring_back(system: systems.Callsign) -> None:
    """Saves a backup, and replaces all names by it."""
    endpoint = ["--endpoint", f"http://{system.follower().endpoint}"]
    backup = system.folder / "backup"
    for words in (["save", backup], ["restore", backup, "--replace"]):
        subprocess.run([clusters.COMMAND, *endpoint, "snapshot", *words], check=True,
                       stdout=subprocess.DEVNULL, timeout=TIMEOUT_S)


class Leases:
    """Nodes with leases, which a thread renews until the end."""

    def __init__(self, system: systems.Callsign, nodes: range) -> None:
        self.port = system.follower().port
        self.nodes = nodes
        self.lost = 0
        self.stopping = threading.Event()
        self.thread = threading.Thread(target=self._renew, daemon=True)

    def begin(self) -> None:
        with api.Api(self.port, TIMEOUT_S) as one:
            for node_id in self.nodes:
                answer = one.request("PUT", f"/api/nodes/{node_id}", {"ttl_ms": TTL_S * 1000})
                assert answer.status == 200, answer
        self.thread.start()

    def _renew(self) -> None:
        with api.Api(self.port, TIMEOUT_S) as one:
            for node_id in itertools.cycle(self.nodes):
                if self.stopping.wait(RENEW_S / len(self.nodes)):
                    return
                self.lost += one.request("POST", f"/api/nodes/{node_id}/heartbeat").status != 200


class Watchers:
    """Event streams of a prefix."""

    def __init__(self, system: systems.Callsign, count: int) -> None:
        self.system = system
        self.count = count
        self.socks: list[socket.socket] = []

    def begin(self) -> None:
        port = self.system.follower().port
        request = b"GET /api/watch?prefix=seen/ HTTP/1.1\r\nHost: localhost\r\n\r\n"
        for _ in range(self.count):
            self.socks.append(api.connect(port, TIMEOUT_S))
            self.socks[-1].sendall(request)
        self.await_all(b"event: synced")

    def await_all(self, text: bytes) -> None:
        """Returns when all streams have sent the text."""
        seen = dict.fromkeys(self.socks, b"")
        with selectors.DefaultSelector() as selector:
            for sock in self.socks:
                selector.register(sock, selectors.EVENT_READ)
            while selector.get_map():
                for key, _ in selector.select(TIMEOUT_S):
                    seen[key.fileobj] += key.fileobj.recv(65536)
                    if text in seen[key.fileobj]:
                        selector.unregister(key.fileobj)

    def see(self) -> None:
        """100 changes that all of them get."""
        with api.Api(self.system.leader().port, TIMEOUT_S) as one:
            for i in range(100):
                assert one.put(f"seen/{i}", 1, i).status == 201
        self.await_all(b"seen/99")


def end_node(system: systems.Callsign, node_id: int) -> None:
    with api.Api(system.leader().port, TIMEOUT_S) as one:
        answer = one.request("DELETE", f"/api/nodes/{node_id}")
        assert answer.status == 200, answer


def measured(system: systems.Callsign, what: str, work: Callable[[], None]) -> list[str]:
    """Does the work; the row for it."""
    term = system.state(system.leader())["term"]
    began = time.monotonic()
    work()
    took_s = time.monotonic() - began
    turn_s = max(system.metric(member, "callsign_loop_cpu_max_seconds")
                 for member in system.members)
    row = [what, report.figure(took_s), report.figure(turn_s * 1e3),
           str(system.state(system.leader())["term"] - term), report.figure(system.rss_mb()),
           report.figure(max(member.memory_mb("VmHWM") for member in system.members))]
    print("done:", what, flush=True)
    return row


def run(options, folder) -> None:
    """The mode `scale` of ./bench."""
    page = report.Report(options.results, "scale", "Ten times the usual size")
    names, nodes, crowd = (100_000, 100, 1000) if options.quick else (10_000_000, 10_000, 100_000)
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (max(soft, min(2 * nodes + 100, hard)), hard))
    with systems.Callsign(folder, flags=FLAGS) as system:
        leases = Leases(system, range(1, nodes + 1))
        watchers = Watchers(system, nodes)
        one = nodes + 1
        rows = [measured(system, what, work) for what, work in (
            (f"{nodes:,} nodes take leases, and renew them from now on", leases.begin),
            (f"{nodes:,} event streams are opened", watchers.begin),
            ("100 changes that each of them gets", watchers.see),
            (f"{crowd:,} names of one node", lambda: put(system, crowd, range(one, one + 1))),
            ("this node is removed", lambda: end_node(system, one)),
            (f"{names:,} names of all nodes", lambda: put(system, names, leases.nodes)),
            ("a backup, and its restore", lambda: bring_back(system)))]
        leases.stopping.set()
        leases.thread.join()
    page.say("Three replicas. The longest iteration is that of any replica's core loop since the "
             f"start. {leases.lost} heartbeats were refused.")
    page.say(report.table(HEAD, rows))
    page.end([dict(zip(HEAD, row)) for row in rows])
