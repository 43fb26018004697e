"""The chat under seeded faults, while users keep connecting to each of its three nodes.

CALLSIGN_LUNATIC_ROUNDS is the number of faults. Each test has up to five, all of different kinds.
"""

import collections
import concurrent.futures
import contextlib
import itertools
import os
import threading
import time
import urllib.parse
from random import Random

import pytest
from chat_users import LEASE_S, SETTINGS, User

import api
import cluster as clusters
import links
from lunatic_node import Node

ROUNDS = int(os.environ.get("CALLSIGN_LUNATIC_ROUNDS", "2"))
FAULTS = ("kill", "pause", "partition", "remove", "restore")
REPORT = r"(\d+\.\d+): coordinator (\d+) has had \d+ visitors"
# A coordinator that was frozen may run for a moment before its node kills it.
MOMENT_S = 2


class Host:
    """A node that is started again when it has exited, as by its unit."""

    def __init__(self, new_node, proxy: str) -> None:
        self.link = links.Link((api.HOST, 0), (api.HOST, urllib.parse.urlsplit(proxy).port))
        url, port = f"http://{api.HOST}:{self.link.port}/", clusters.free_port()
        self.new_node = lambda: new_node("chat", url, {**SETTINGS, "REPORT_MS": "50"}, port)
        self.runs: list[Node] = [self.new_node()]
        self.pauses: list[tuple[float, float]] = []

    @property
    def node(self) -> Node:
        return self.runs[-1]

    def keep_running(self, done: threading.Event) -> None:
        while not done.wait(0.5):
            if not self.node.running:
                self.runs.append(self.new_node())

    def keep_connecting(self, done: threading.Event) -> None:
        """One user at a time. More users than the lobby can announce would delay it for ever."""
        while not done.wait(0.2):
            with contextlib.suppress(OSError, AssertionError):
                with contextlib.closing(User(self.node)) as user:
                    user.enter()

    def terms(self) -> list[tuple[float, float, str]]:
        """The first and the last report of each coordinator, and its id."""
        times = collections.defaultdict(list)
        for node in self.runs:
            for text, coordinator in node.printed(REPORT):
                times[coordinator].append(float(text))
        terms = []
        for coordinator, reports in times.items():
            first, last = reports[0], reports[-1]
            for paused, resumed in reversed(self.pauses):
                if first < paused < last < resumed + MOMENT_S:
                    last = paused
            terms.append((first, last, coordinator))
        return terms


class Chat:
    def __init__(self, cluster: clusters.Cluster, hosts: list[Host], rng: Random) -> None:
        self.cluster, self.hosts, self.rng = cluster, hosts, rng
        self.backups: list[bytes] = []

    def talk(self, hosts: list[Host]) -> Host | None:
        """The host of the coordinator, if it is one of these and their users hear each other."""
        with contextlib.ExitStack() as stack, contextlib.suppress(OSError, AssertionError):
            users = [stack.enter_context(contextlib.closing(User(host.node))) for host in hosts]
            for user in users:
                user.enter()
            users[0].say("hello")
            for user in users:
                user.expect(f"{users[0].nick}: hello")
            for host in hosts:
                if f"node {users[0].coordinator} has joined callsign" in host.node.log:
                    return host
        return None

    def wait_for_service(self, without: Host | None = None) -> Host:
        hosts = [host for host in self.hosts if host is not without]
        return clusters.eventually("the nodes serve one chat", lambda: self.talk(hosts),
                                   clusters.LONG_WAIT_S)

    def terms(self) -> list[tuple[float, float, str]]:
        return sorted(term for host in self.hosts for term in host.terms())

    def let_fault_last(self, victim: Host) -> None:
        """For any time up to just beyond the lease, and mostly until the others serve."""
        time.sleep(self.rng.uniform(0.1, 1.3) * LEASE_S)
        if self.rng.random() < 0.7:
            self.wait_for_service(without=victim)

    def replace_coordinator(self, method: str, target: str, body: bytes | None = None) -> None:
        began = time.time()
        status = self.cluster[1].ask(method, target, body).status
        # A holder may have lost its name just now, as a late effect of the last fault.
        assert status in (200, 204) or (method, status) == ("DELETE", 404)
        clusters.eventually("the next coordinator begins", lambda: self.terms()[-1][0] > began,
                            clusters.LONG_WAIT_S)

    def entries(self) -> list[dict]:
        return self.cluster[1].ask("GET", "/api/registry?env_id=1").json()["entries"]

    def disturb(self, fault: str) -> None:
        holder = self.wait_for_service()
        self.backups.append(self.cluster[1].ask("GET", "/api/snapshot").body)
        victim = self.rng.choice([holder] * 3 + self.hosts)
        print(f"{time.time():.3f}: {fault}, victim {victim.node.log_path.name}, "
              f"holder {holder.node.log_path.name}")
        match fault:
            case "kill":
                victim.node.kill()
            case "pause":
                node = victim.node
                node.pause()
                paused = time.time()
                self.let_fault_last(victim)
                node.resume()
                victim.pauses.append((paused, time.time()))
            case "partition":
                victim.link.cut()
                self.let_fault_last(victim)
                victim.link.mend()
            case "remove":
                (entry,) = clusters.eventually("the name is registered", self.entries)
                query = urllib.parse.urlencode({"env_id": 1, "name": entry["name"]})
                self.replace_coordinator("DELETE", f"/api/registry?{query}")
            case "restore":
                backup = self.rng.choice(self.backups)
                self.replace_coordinator("PUT", "/api/snapshot?replace=true", backup)


@pytest.mark.parametrize("first_round", range(0, ROUNDS, len(FAULTS)))
def test_every_node_serves_again(cluster, proxy, new_node, examples, rng, first_round):
    print(f"CALLSIGN_SEED={os.environ['CALLSIGN_SEED']}")
    hosts = [Host(new_node, proxy) for _ in range(3)]
    chat, done = Chat(cluster, hosts, rng), threading.Event()
    with concurrent.futures.ThreadPoolExecutor(2 * len(hosts)) as pool:
        jobs = [pool.submit(job, done)
                for host in hosts for job in (host.keep_running, host.keep_connecting)]
        try:
            for fault in rng.sample(FAULTS, len(FAULTS))[:ROUNDS - first_round]:
                chat.disturb(fault)
            chat.wait_for_service()
        finally:
            done.set()
            for host in hosts:
                host.link.close()
    for job in jobs:
        job.result()
    terms = chat.terms()
    assert terms
    for earlier, later in itertools.pairwise(terms):
        assert earlier[1] < later[0], f"two coordinators have run together: {earlier}, {later}"
    statuses = [node.process.returncode for host in hosts for node in host.runs[:-1]]
    print(f"{len(terms)} coordinators; nodes have exited with {statuses}")
    assert set(statuses) <= {1, -9}
