"""The programs in lunatic/examples, built from the published crates."""

import collections
import concurrent.futures
import http.client
import re
import subprocess
import threading
import time

import api
import cluster as clusters
import lunatic_node

EXAMPLES = clusters.TOP / "lunatic" / "examples"
OUTAGE_S = 30


def fetch(port, path, method="GET", timeout=clusters.WAIT_S):
    """The status and the text; without an answer, the name of the error and no text."""
    connection = http.client.HTTPConnection(api.HOST, port, timeout=timeout)
    try:
        connection.request(method, path)
        answer = connection.getresponse()
        return answer.status, answer.read().decode()
    except (OSError, http.client.HTTPException) as error:
        return type(error).__name__, ""
    finally:
        connection.close()


def count(port):
    """The next number and the place of the counter, or None."""
    found = re.fullmatch(r"(\d+) from process (\d+) on node (\d+)\n", fetch(port, "/count")[1])
    return found and (int(found[1]), (int(found[3]), int(found[2])))


def wait_for_one_counter(ports, last=None):
    """The place of the one counter that answers through all these nodes."""
    def agreed():
        places = {answer and answer[1] for answer in map(count, ports)}
        return len(places) == 1 and places != {last} and places.pop()
    return clusters.eventually("one counter answers", agreed, clusters.LONG_WAIT_S)


class Load:
    """Asks each node that is meant to serve for both pages, until it is stopped."""

    def __init__(self):
        self.serving = {}  # by port: a node, while no fault is meant to stop it
        self.failures, self.counts = [], []
        self.served = collections.Counter()
        self.done = threading.Event()

    def ask_home(self, port):
        while not self.done.wait(0.05):
            if node := self.serving.get(port):
                status, _ = fetch(port, "/")
                self.served[port] += status == 200
                if status != 200 and self.serving.get(port) is node:
                    self.failures.append((port, status))

    def ask_count(self, port):
        while not self.done.wait(0.05):
            self.counts += filter(None, [count(port)])

    def wait_until_all_serve(self):
        before = self.served.copy()
        clusters.eventually("all nodes serve", lambda: all(
            self.served[port] > before[port] for port in list(self.serving)))


class Site:
    """The counter on three nodes."""

    def __init__(self, new_node, proxy):
        self.ports = [clusters.free_port() for _ in range(3)]
        self.load, self.nodes, self.ids = Load(), {}, {}
        self.new_node = lambda port: new_node("counter", proxy, {"CALLSIGN_LEASE_MS": "3000"}, port)

    def start(self, *ports):
        self.nodes.update({port: self.new_node(port) for port in ports})
        for port in ports:
            text = clusters.eventually("the node serves", lambda port=port: fetch(port, "/")[1],
                                       clusters.LONG_WAIT_S)
            self.ids[int(text.split()[1])] = port
            self.load.serving[port] = self.nodes[port]

    def counter(self, last=None):
        return wait_for_one_counter(list(self.load.serving), last)

    def take_out(self, counter):
        """The node of the counter, which is not expected to serve any more."""
        return self.load.serving.pop(self.ids[counter[0]])

    def check(self):
        self.load.wait_until_all_serve()
        assert all(node.running for node in self.nodes.values())
        assert self.load.failures == []
        return self.counter()


def disturb_nodes(site):
    counter = site.check()
    assert fetch(site.ports[0], "/crash", "POST")[0] == 202
    site.counter(counter)

    for stop in lunatic_node.Node.kill, lunatic_node.Node.terminate:
        counter = site.check()
        node = site.take_out(counter)
        stop(node)
        site.counter(counter)
        site.start(node.port)

    node = site.take_out(site.check())
    node.kill()
    site.start(node.port)  # while it still has its lease

    counter = site.check()
    node = site.take_out(counter)
    node.pause()
    site.counter(counter)
    node.resume()
    node.wait_for(f".*Process {counter[1]} was killed.*")
    site.load.serving[node.port] = node


def disturb_replicas(site, cluster):
    for replica in cluster:
        site.check()
        replica.kill()
        site.check()
        replica.start()
        cluster.wait_ready()
    site.check()
    for replica in cluster:
        replica.kill()
    end = time.monotonic() + OUTAGE_S
    while time.monotonic() < end:
        site.load.wait_until_all_serve()
    cluster.start().wait_ready()


def test_the_counter_under_faults(cluster, proxy, new_node, examples):
    site = Site(new_node, proxy)
    site.start(*site.ports)
    with concurrent.futures.ThreadPoolExecutor(6) as pool:
        clients = [pool.submit(ask, port)
                   for ask in (site.load.ask_home, site.load.ask_count) for port in site.ports]
        try:
            disturb_nodes(site)
            disturb_replicas(site, cluster)
            counter = site.check()
        finally:
            site.load.done.set()
    for client in clients:
        client.result()
    assert len(set(site.load.counts)) == len(site.load.counts) > 0
    # Of the counters that the living nodes have started, all others have ended.
    for node in site.nodes.values():
        started = len(node.printed(r".*(the counter runs on node).*"))
        ended = len(node.printed(r".*Process \d+ (was killed|failed), notifying: 1 links.*"))
        assert started - ended == (site.ids[counter[0]] == node.port), node.log


def test_one_command_runs_the_counter(cluster, runtime, examples):
    ports = [clusters.free_port() for _ in range(3)]
    nodes = [f"{port}=http://{api.HOST}:{replica.http_port}/"
             for port, replica in zip(ports, cluster, strict=True)]
    with subprocess.Popen([EXAMPLES / "run", *nodes], stdin=subprocess.DEVNULL,
                          stdout=subprocess.DEVNULL) as script:
        try:
            wait_for_one_counter(ports)
        finally:
            script.terminate()
    assert [fetch(port, "/")[0] for port in ports] == ["ConnectionRefusedError"] * 3
    assert cluster[1].ask("GET", "/api/registry").json()["entries"] == []


def test_the_scheduler(cluster, proxy, new_node, examples):
    page = (clusters.TOP / "lunatic" / "guest" / "README.md").read_text()
    source = (EXAMPLES / "src" / "bin" / "scheduler.rs").read_text()
    assert source[source.index("use "):] in page
    nodes = [new_node("scheduler", proxy), new_node("scheduler", proxy)]
    runs = r"job 1 with token (\d+)"
    clusters.eventually("one runs", lambda: any(node.printed(runs) for node in nodes),
                        clusters.LONG_WAIT_S)
    first, second = sorted(nodes, key=lambda node: not node.printed(runs))
    first.interrupt()
    assert int(second.wait_for(runs, timeout=clusters.LONG_WAIT_S)) > int(first.printed(runs)[0])
