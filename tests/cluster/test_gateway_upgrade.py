"""The catalog with gateways and replicas of release 0.6.0, and during failures of the cluster.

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

import cluster as clusters
import pytest
from gateways import Gateway
from test_gateway_services import PASSING, put, register
from test_upgrade import upgrade, wait_switched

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

@pytest.mark.since_release("0.6.0")
@pytest.mark.until_release("0.6.0")
def test_each_version_follows_the_instances_of_the_other(released, new_cluster, new_host):
    cluster = new_cluster(1).start().wait_ready()
    old, new = new_host(cluster, program=released.COMMAND), new_host(cluster)
    fields = {"Port": 80, "Address": "127.0.0.7", "Tags": ["blue"], "Meta": {"k": "é"}}
    for owner, reader in (old, new), (new, old):
        with observed(reader) as view:
            register(owner, "one", Check=PASSING, **fields)
            view.wait(one="passing")
            [entry] = reader.call("GET", f"{ROUTE}?passing&tag=blue")
            assert {name: entry["Service"][name] for name in fields} == fields
            assert entry["Node"]["Node"] == f"node-{owner.port}"
            assert reader.call("GET", "catalog/services") == {"web": ["blue"]}
            assert reader.ask("GET", "kv/?recurse").status == 404
            for verb, status in ("warn", "warning"), ("fail", "critical"), ("pass", "passing"):
                put(owner, f"check/{verb}/service:one")
                view.wait(one=status)
            put(owner, "service/deregister/one")
            view.wait()
        assert reader.call("GET", "catalog/services") == {}


@pytest.mark.since_release("0.6.0")
@pytest.mark.until_release("0.6.0")
@pytest.mark.parametrize("route", ["maintenance", "service/maintenance/one"])
def test_maintenance_never_passes_in_a_released_gateway(released, new_cluster, new_host, route):
    cluster = new_cluster(1).start().wait_ready()
    old, host = new_host(cluster, program=released.COMMAND), new_host(cluster, "one")
    put(host, f"{route}?enable=true")
    with observed(old, one="critical") as view:
        for end in host.kill, host.stop:
            end()
            host.start()
            register(host, "one", Check=PASSING, Tags=[end.__name__])
            put(host, "check/pass/service:one")
            wait_for(lambda: old.call("GET", "catalog/services"), {"web": [end.__name__]})
            view.wait(one="critical")
            assert old.call("GET", f"{ROUTE}?passing") == []
    assert "passing" not in view.history("one")
    put(host, f"{route}?enable=false")
    wait_for(lambda: read_health(old), all_passing("one"))


@pytest.mark.since_release("0.6.0")
@pytest.mark.until_release("0.6.0")
def test_a_dead_instance_never_passes_in_a_released_gateway(released, released_cluster, new_host):
    """The replicas begin with the release too. No new gateway is alive when the sessions end."""
    cluster = released_cluster().start().wait_ready()
    wait_switched(cluster)
    old = new_host(cluster, "alive", program=released.COMMAND)
    dead_old = new_host(cluster, "dead_old", program=released.COMMAND)
    dead = new_host(cluster, "dead")
    register(dead, "unchecked")
    with observed(old, **all_passing("alive", "dead_old", "dead", "unchecked")) as old_view:
        dead.kill()
        dead_old.kill()
        old_view.wait(alive="passing")
        new = new_host(cluster, "new")
        expected = {"alive": "passing", "dead": "critical", "unchecked": "critical"}
        with observed(new, new="passing", **expected) as new_view:
            for replica in cluster:
                upgrade(replica)
            wait_switched(cluster)
            put(new, "check/warn/service:new")
            new_view.wait(new="warning", **expected)
            old_view.wait(alive="passing", new="warning")
    for instance in "dead", "unchecked":
        assert old_view.history(instance) == ["passing", "absent"]
        assert new_view.history(instance) == ["critical"]
    assert old_view.history("alive") == new_view.history("alive") == ["passing"]

    dead.start()
    wait_for(lambda: passing(read_health(old)), {"alive", "dead", "unchecked"})


@pytest.mark.since_release("0.6.0")
@pytest.mark.until_release("0.6.0")
@pytest.mark.parametrize("end", [Gateway.stop, Gateway.kill])
def test_a_host_is_upgraded_and_goes_back(released, new_cluster, new_host, end):
    cluster = new_cluster(1).start().wait_ready()
    old, new = new_host(cluster, program=released.COMMAND), new_host(cluster)
    host = new_host(cluster, "kept", "first", "second", program=released.COMMAND)
    witness = new_host(cluster, "witness", program=released.COMMAND)
    expected = all_passing("kept", "first", "second", "witness")
    with observed(old, **expected) as old_view, observed(new, **expected) as new_view:
        def wait_both() -> None:
            old_view.wait(**expected)
            new_view.wait(**expected)

        for program, dropped, status in ((clusters.COMMAND, "first", "warning"),
                                         (released.COMMAND, "second", "passing")):
            end(host)
            start_as(host, program)
            assert host.call("GET", "agent/checks")["service:kept"]["Status"] == expected["kept"]
            put(host, "check/update/service:kept", {"Status": status})
            expected["kept"] = status
            wait_both()
            put(host, f"service/deregister/{dropped}")
            del expected[dropped]
            wait_both()

        # Once the witness has left, the sessions of the host's earlier processes have ended too.
        end(witness)
        del expected["witness"]
        wait_both()
        host.stop()
        expected.clear()
        wait_both()
    assert old.call("GET", "catalog/services") == new.call("GET", "catalog/services") == {}


@pytest.mark.since_release("0.6.0")
@pytest.mark.until_release("0.6.0")
def test_going_back_keeps_an_instance_in_maintenance(released, new_cluster, new_host):
    host = new_host(new_cluster(1).start().wait_ready(), "alive", "serviced")
    put(host, "service/maintenance/serviced?enable=true")
    put(host, "maintenance?enable=true")
    put(host, "maintenance?enable=false")  # the release refuses a file with a check of the node
    host.stop()
    start_as(host, released.COMMAND)
    wait_for(lambda: read_health(host), {"alive": "passing", "serviced": "critical"})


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
