"""The programs in lunatic/examples, built from the published crates."""

import collections
import concurrent.futures
import contextlib
import http.client
import os
import re
import signal
import socket
import subprocess
import threading
import time

import api
import cluster as clusters
import lunatic_node

EXAMPLES = clusters.TOP / "lunatic" / "examples"
OUTAGE_S = 30
SETTINGS = {"CALLSIGN_LEASE_MS": "3000", "CALLSIGN_STANDBY": "counter"}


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
        self.new_node = lambda port: new_node("counter", proxy, SETTINGS, port)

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
    running = set()
    for node in site.nodes.values():
        running.update(node.printed(r".*the counter runs as process (\d+).*"))
        running.difference_update(node.printed(r".*Process (\d+) (?:was killed|failed),.*"))
    assert running == {str(counter[1])}


@contextlib.contextmanager
def run_example(cluster, *words, suffix=""):
    """Runs the script with two nodes, yields their ports, and ends it as Ctrl-C does."""
    proxy, *ports = (clusters.free_port() for _ in range(3))
    env = {**os.environ, "CALLSIGN_LISTEN": f"{api.HOST}:{proxy}", "CALLSIGN_LEASE_MS": "20000",
           **{f"CALLSIGN_REPLICA_{r.id}": f"{api.HOST}:{r.http_port}" for r in cluster}}
    command = ["env", "--default-signal=INT", EXAMPLES / "run", *words,
               *(f"{port}{suffix}" for port in ports)]
    with subprocess.Popen(command, env=env, stdin=subprocess.DEVNULL,
                          start_new_session=True) as script:
        try:
            yield ports
        finally:
            os.killpg(script.pid, signal.SIGINT)
    assert {fetch(port, "/")[0] for port in (proxy, *ports)} == {"ConnectionRefusedError"}
    assert cluster[1].ask("GET", "/api/registry?env_id=1").json()["entries"] == []


def test_run_survives_the_loss_of_any_replica(cluster, runtime, examples, new_proxy):
    with run_example(cluster) as ports:
        counter = wait_for_one_counter(ports)
        for replica in cluster:
            replica.kill()
            cluster.leader()
            # The new counter needs the cluster to register, and both nodes need it to find it.
            assert fetch(ports[0], "/crash", "POST")[0] == 202
            counter = wait_for_one_counter(ports, counter)
            replica.start()
            cluster.wait_ready()


def read_greeting(port):
    try:
        connection = socket.create_connection((api.HOST, port), clusters.WAIT_S)
    except ConnectionRefusedError:
        return None
    with connection, connection.makefile() as lines:
        return lines.readline()


def test_run_starts_the_chat_with_a_given_url(cluster, runtime, examples, new_proxy):
    url = f"http://{api.HOST}:{cluster[1].http_port}/"
    with run_example(cluster, "chat", suffix=f"={url}") as ports:
        for number, port in enumerate(ports, 1):
            greeting = clusters.eventually("the node greets", lambda port=port: read_greeting(port),
                                           clusters.LONG_WAIT_S)
            assert f"you are guest{number}," in greeting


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
