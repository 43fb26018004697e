"""The catalog during the upgrade of a gateway, and during failures of the cluster.

The session of a dead gateway takes 20 s to end, so a test that waits for it has several hosts.
"""

import concurrent.futures
import contextlib
import itertools
import pathlib
import signal
import threading
import time
from collections.abc import Callable, Iterator

import pytest

import cluster as clusters
from gateways import Gateway
from helpers.gateway_services import put, register

SESSION_S = 20
POLL_S = 0.05
ROUTE = "health/service/web"
Health = dict[str, str]


def health_of(entries: list[dict]) -> Health:
    """The worst status of each instance. An instance must appear only once."""
    found = {}
    for entry in entries:
        instance = entry["Service"]["ID"]
        assert instance not in found, entries
        statuses = [check["Status"] for check in entry["Checks"]]
        found[instance] = max(statuses, key=("passing", "warning", "critical").index)
    return found


def passing(health: Health) -> set[str]:
    return {instance for instance, status in health.items() if status == "passing"}


def read_health(gateway: Gateway) -> Health | None:
    """None: the gateway cannot reach the cluster."""
    response = gateway.ask("GET", ROUTE)
    if response.status == 500:
        return None
    assert response.status == 200, response
    return health_of(response.json())


def wait_for(read: Callable[[], object], expected: object) -> None:
    """A failure shows the last result."""
    deadline = time.monotonic() + clusters.LONG_WAIT_S
    while (found := read()) != expected and time.monotonic() < deadline:
        time.sleep(POLL_S)
    assert found == expected


class Observer:
    """Follows the service through one gateway, both by polling and by blocking reads."""

    def __init__(self, gateway: Gateway) -> None:
        self.gateway = gateway
        self.polled: list[Health] = []
        self.watched: Health | None = None
        self.stopping = threading.Event()

    def poll(self) -> None:
        while not self.stopping.wait(POLL_S):
            health = read_health(self.gateway)
            if health is not None:
                self.polled.append(health)

    def watch(self) -> None:
        """As Consul's watches do, this ignores a response whose index is unchanged."""
        index = "0"
        while not self.stopping.wait(POLL_S):
            response = self.gateway.ask("GET", f"{ROUTE}?index={index}&wait=2s")
            if response.status == 200 and response.headers["X-Consul-Index"] != index:
                index = response.headers["X-Consul-Index"]
                self.watched = health_of(response.json())

    def wait(self, **expected: str) -> None:
        wait_for(lambda: self.polled[-1:], [expected])
        wait_for(lambda: self.watched, expected)

    def history(self, instance: str) -> list[str]:
        """Its successive statuses."""
        statuses = (health.get(instance, "absent") for health in self.polled)
        return [status for status, _ in itertools.groupby(statuses)]


@contextlib.contextmanager
def observed(gateway: Gateway, **first: str) -> Iterator[Observer]:
    """The observation begins when the instances have the statuses `first`."""
    wait_for(lambda: read_health(gateway), first)
    observer = Observer(gateway)
    with concurrent.futures.ThreadPoolExecutor() as pool:
        threads = [pool.submit(observer.poll), pool.submit(observer.watch)]
        try:
            observer.wait(**first)
            yield observer
        finally:
            observer.stopping.set()
            for thread in threads:
                thread.result()


def start_as(gateway: Gateway, program: pathlib.Path) -> None:
    gateway.command[0] = program
    gateway.start()


@pytest.fixture
def new_host(folder):
    """Starts gateways that have a services file and passing instances of `web`."""
    numbers = itertools.count()
    with contextlib.ExitStack() as made:
        def make(cluster, *instances: str, program: pathlib.Path = clusters.COMMAND) -> Gateway:
            file = folder / f"services-{next(numbers)}"
            gateway = Gateway(folder, cluster, ["--services-file", file])
            made.callback(gateway.stop)
            start_as(gateway, program)
            for instance in instances:
                register(gateway, instance, Check={"TTL": "1h"})
                put(gateway, f"check/pass/service:{instance}")  # only an update survives a restart
            return gateway

        yield make


def all_passing(*instances: str) -> Health:
    return dict.fromkeys(instances, "passing")


# --- Gateways of both versions ---------------------------------------------------------------

@pytest.mark.parametrize("end", [Gateway.stop, Gateway.kill])
def test_an_upgraded_host_keeps_its_lock_and_services(released, new_cluster, new_host, end):
    cluster = new_cluster(1).start().wait_ready()
    host = new_host(cluster, "kept", "dropped", program=released.COMMAND)
    old, new = new_host(cluster, program=released.COMMAND), new_host(cluster)
    session = host.session()
    assert host.put(f"leader?acquire={session}", b"primary") is True
    held = host.pair("leader")

    first = all_passing("kept", "dropped")
    with observed(old, **first) as old_view, observed(new, **first) as new_view:
        end(host)
        start_as(host, clusters.COMMAND)
        assert host.call("GET", "agent/checks")["service:kept"]["Status"] == "passing"
        put(host, "check/warn/service:kept")
        put(host, "service/deregister/dropped")
        old_view.wait(kept="warning")
        new_view.wait(kept="warning")

    assert host.call("PUT", f"session/renew/{session}")[0]["ID"] == session
    assert host.pair("leader") == held
    for rival in old, new:
        assert rival.put(f"leader?acquire={rival.session()}") is False
    assert host.put(f"leader?release={session}") is True
    assert old.put(f"leader?acquire={old.session()}") is True


# --- Failures of the cluster -----------------------------------------------------------------

def test_a_restore_leaves_no_dead_or_removed_instance_passing(new_cluster, new_host):
    cluster = new_cluster(1).start().wait_ready()
    host, dead = new_host(cluster, "failed", "removed"), new_host(cluster, "dead")
    restarted = new_host(cluster, "kept", "dropped")
    first = all_passing("failed", "removed", "dead", "kept", "dropped")
    with observed(new_host(cluster), **first) as view:
        backup = cluster[1].ask("GET", "/api/snapshot").body
        put(host, "check/fail/service:failed")
        put(host, "service/deregister/removed")
        restarted.stop()
        restarted.start()
        put(restarted, "service/deregister/dropped")
        later = new_host(cluster, "later")
        dead.stop()
        expected = {"failed": "critical", "kept": "passing", "later": "passing"}
        view.wait(**expected)

        assert cluster[1].ask("PUT", "/api/snapshot?replace=true", backup).status == 200
        view.wait(dead="critical", **expected)
        assert f"node-{later.port}" in [node["Node"] for node in host.call("GET", "catalog/nodes")]


def test_a_crash_of_the_leader_changes_only_dead_hosts(new_cluster, new_host):
    cluster = new_cluster(calm=False).start().wait_ready()
    host = new_host(cluster, "alive", "failed")
    dead, frozen = new_host(cluster, "dead"), new_host(cluster, "frozen")
    with observed(new_host(cluster), **all_passing("alive", "failed", "dead", "frozen")) as view:
        dead.kill()
        frozen.process.send_signal(signal.SIGSTOP)
        try:
            cluster.leader().kill()
            put(host, "check/fail/service:failed")
            view.wait(alive="passing", failed="critical", dead="critical", frozen="critical")
        finally:
            frozen.process.send_signal(signal.SIGCONT)
        view.wait(alive="passing", failed="critical", dead="critical", frozen="passing")
    assert view.history("alive") == ["passing"]
    assert view.history("dead") == view.history("failed") == ["passing", "critical"]
    assert view.history("frozen") == ["passing", "critical", "passing"]


def test_an_outage_longer_than_a_session_fails_no_live_host(new_cluster, new_host):
    cluster = new_cluster(calm=False).start().wait_ready()
    host, dead = new_host(cluster, "alive", "failed", "removed"), new_host(cluster, "dead")
    reader = new_host(cluster)
    first = all_passing("alive", "failed", "removed", "dead")
    with observed(reader, **first) as view:
        cluster.wait_same()
        lost = [cluster.leader(), cluster.followers()[0]]
        for process in *lost, dead:
            process.kill()
        end = time.monotonic() + SESSION_S + 2
        put(host, "check/fail/service:failed")
        put(host, "service/deregister/removed")
        register(host, "added")
        while time.monotonic() < end:
            assert health_of(reader.call("GET", f"{ROUTE}?stale")) == first
            time.sleep(POLL_S)

        lost[0].start()
        view.wait(alive="passing", added="passing", failed="critical", dead="critical")
    assert view.history("alive") == ["passing"]
    assert view.history("dead") == ["passing", "critical"]


def test_a_full_quota_keeps_only_healthy_instances_passing(new_cluster, new_host):
    cluster = new_cluster(1, ["--values-max-mib", "1"]).start().wait_ready()
    host, dead = new_host(cluster, "alive", "failed", "serviced"), new_host(cluster, "dead")
    drained = new_host(cluster, "drained")
    numbers = itertools.count()

    def fill_quota() -> None:
        for size in 32768, 1024, 32, 0:
            while cluster[1].ask("PUT", f"/api/values/{next(numbers)}", bytes(size)).status == 201:
                pass

    first = all_passing("alive", "failed", "serviced", "dead", "drained")
    with observed(new_host(cluster), **first) as view:
        dead.kill()
        for gateway, change in ((host, "check/fail/service:failed"),
                                (host, "service/maintenance/serviced?enable=true"),
                                (drained, "maintenance?enable=true")):
            fill_quota()
            put(gateway, change)
        fill_quota()
        wait_for(lambda: passing(view.watched), {"alive"})

        assert host.call("DELETE", "kv/?recurse") is True
        dead.start()
        view.wait(alive="passing", dead="passing",
                  failed="critical", serviced="critical", drained="critical")
    assert view.history("alive") == ["passing"]
    for instance in "failed", "serviced", "drained":
        assert "passing" not in view.history(instance)[1:]
