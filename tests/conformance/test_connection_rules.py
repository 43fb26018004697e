"""The rules of docs/internals/clients.md about connections, in all clients.

CALLSIGN_CONFORMANCE_PROGRAMS is the number of programs behind the balancer.
"""

import contextlib
import itertools
import os
import subprocess
import time

import drivers
import gateway as gateways
import pytest
from drivers import DEFAULT_TTL_S
from lock_scene import HEARTBEAT, LIST, POLL, RIVAL, LockScene, let_pass, make_crowd

import api
import cluster as clusters
import links
import sandboxes

PROGRAMS = int(os.environ.get("CALLSIGN_CONFORMANCE_PROGRAMS", "15"))
TTL_S = 4
WATCH = r"^GET /api/watch"
LOOKUP = r"^GET /api/registry|^POST /api/lookup"

each_client = pytest.mark.parametrize("client", drivers.WITH_LOCKS)
each_client_also_small = pytest.mark.parametrize("client", [*drivers.WITH_LOCKS, *drivers.SMALL])
each_client_with_endpoints = pytest.mark.parametrize("client", drivers.WITH_LEASES)
each_client_with_watches = pytest.mark.parametrize("client", [*drivers.COMPLETE, *drivers.SMALL])
each_client_that_shares = pytest.mark.parametrize("client", ["go", "python", "erlang"])


@pytest.fixture
def scene(folder):
    with contextlib.ExitStack() as stack:
        yield LockScene(stack, folder)


def start_driver(scene, client, *words):
    driver = drivers.Concurrent(client, scene.environment(), scene.folder / words[0], *words)
    return scene.stack.enter_context(driver)


def start_holder(scene, client):
    """Returns the driver, and a pattern for its heartbeats."""
    locker = scene.start(client, TTL_S)
    name = locker.path.name
    locker.lock(name)
    return locker, f"^POST /api/nodes/{scene.node_of(name)}/heartbeat"


def gateway_of(scene, pattern):
    """The gateway that has passed the last such request, or None."""
    passed = {one.arrived: gateway for gateway in scene.gateways for one in gateway.seen(pattern)
              if one.status == 200}
    return passed[max(passed)] if passed else None


@each_client
def test_an_idle_session_uses_one_connection(scene, client):
    locker = scene.start(client, TTL_S)
    for name in "abcd":
        locker.tell("lock", name)
    scene.queue(locker, "awaited")

    def is_cheap():
        streams = {one.connection for one in scene.gateway.seen(WATCH)}
        last = scene.gateway.exchanges[-6:]
        duties = scene.gateway.seen(f"{HEARTBEAT}|{POLL}")
        if not all(one in duties for one in last):
            return False
        active = {one.connection for one in last}
        return len(active) == 1 and len(scene.gateway.connections - streams) <= 2

    clusters.eventually("heartbeats and polls alternate on one connection", is_cheap)


@each_client_with_watches
def test_an_idle_watch_sends_no_probes(scene, client):
    start_driver(scene, client, "watch", "a").wait_for("synced")
    clusters.eventually("no request arrives for 5 s",
                        lambda: not scene.gateway.seen("", since=time.monotonic() - 5))


def start_holder_at(scene, client, home):
    """Starts holders until one has that home. Returns it as start_holder() does."""
    for _ in range(30):
        locker, heartbeat = start_holder(scene, client)
        since = time.monotonic()
        clusters.eventually("a heartbeat arrives", lambda pattern=heartbeat, since=since: any(
            one.seen(pattern, since) for one in scene.gateways))
        if home.seen(heartbeat) and not scene.gateway.seen(heartbeat, since):
            return locker, heartbeat
        locker.close()
    raise AssertionError("all sessions use the first endpoint")


@each_client_with_endpoints
def test_sessions_spread_and_return(scene, client):
    home = scene.add_gateway()
    scene.gateway.latency_s = 0.1  # so that a busy machine cannot make the home seem distant
    locker, heartbeat = start_holder_at(scene, client, home)
    home.set(gateways.LOSE_REQUEST)
    clusters.eventually("the session moves", lambda: gateway_of(scene, heartbeat) is scene.gateway)
    home.set(gateways.PASS)
    clusters.eventually("the session returns", lambda: gateway_of(scene, heartbeat) is home)
    assert locker.news(locker.path.name) == []


@each_client_with_endpoints
def test_sessions_leave_a_distant_replica(scene, client):
    distant = [scene.add_gateway(), scene.add_gateway()]
    for gateway in distant:
        gateway.latency_s = 0.15  # less than a silence
    for _ in range(2):
        start_holder(scene, client)
    let_pass(TTL_S / 2, time.monotonic())

    def all_have_left():
        return not any(one.seen(HEARTBEAT, time.monotonic() - TTL_S / 2) for one in distant)

    clusters.eventually("the distant replicas get no heartbeats", all_have_left,
                        clusters.LONG_WAIT_S)


class SlowLink(links.Link):
    """Each new connection is silent for a second."""

    def _connect(self, client):
        time.sleep(1)
        super()._connect(client)


@each_client
def test_a_slow_handshake_is_used(folder, client):
    secure = [] if client == "rust" else ["--secure"]  # that driver is built without TLS
    with contextlib.ExitStack() as stack:
        sandbox = stack.enter_context(sandboxes.Sandbox(folder, "--replicas", "1", *secure))
        origin, _, port = sandbox.endpoints[0].rpartition(":")
        link = SlowLink((api.HOST, 0), (api.HOST, int(port)))
        stack.callback(link.close)
        env = {**sandbox.env, "CALLSIGN_ENDPOINTS": f"{origin}:{link.port}",
               "DRIVER_TIMEOUT_MS": "400"}
        driver = stack.enter_context(drivers.Concurrent(client, env, folder / "out", "lookups"))
        names = map(str, itertools.count())

        def succeeds():
            name = next(names)
            driver.tell(name)
            results = clusters.eventually("the lookup returns", lambda: driver.news(name))
            return results[0][0] == "not_found"

        clusters.eventually("a lookup succeeds", succeeds)


@each_client_also_small
def test_a_slow_replica_gets_few_attempts(scene, client):
    locker = scene.start(client, DEFAULT_TTL_S)
    locker.lock("a")
    scene.gateway.latency_s = 1.2
    began = time.monotonic()
    let_pass(DEFAULT_TTL_S, began)
    assert locker.news("a") == []
    # A fast replica gets up to six heartbeats and six polls in this time.
    assert len(scene.gateway.seen("", began)) <= 16


@each_client_with_watches
def test_a_refused_watch_backs_off(scene, client):
    scene.gateway.set(gateways.LOSE_REQUEST)
    watcher = start_driver(scene, client, "watch", "a")
    scene.wait_requests(WATCH, 1)
    began = time.monotonic()
    let_pass(5, began)
    assert len(scene.gateway.seen("", began + 2)) <= 6
    scene.gateway.set(gateways.PASS)
    watcher.wait_for("synced")


@each_client_also_small
@pytest.mark.parametrize("fault", [gateways.LOSE_REQUEST, gateways.IGNORE])
def test_a_session_in_a_crowd_moves_and_polls_again(scene, client, fault):
    make_crowd(scene.replica, 200)
    scene.add_gateway()
    scene.add_gateway()
    locker = scene.start(client, DEFAULT_TTL_S)
    locker.lock("a")
    home = clusters.eventually("a heartbeat passes", lambda: gateway_of(scene, HEARTBEAT))
    home.interrupt(fault, POLL)
    failed = time.monotonic()
    for pattern in HEARTBEAT, POLL:
        clusters.eventually("the session continues", lambda pattern=pattern: any(
            one.seen(pattern, failed) for one in scene.gateways))
    scene.remove("a")
    assert locker.expect_loss("a").cause == "removed"


@each_client_also_small
def test_forgotten_connections_cost_no_lock(scene, client):
    locker = scene.start(client, DEFAULT_TTL_S)
    scene.gateway.latency_s = 0.1  # so that the requests overlap, and fill a pool
    for name in "abcdef":
        locker.tell("lock", name)
    for name in "abcdef":
        locker.expect_grant(name)
    scene.gateway.forget_connections()
    forgotten = time.monotonic()
    locker.release("b")
    scene.wait_states("b")
    let_pass(DEFAULT_TTL_S, forgotten)
    assert locker.news("a") == []


@contextlib.contextmanager
def balancer(cluster):
    """A plain TCP balancer, which takes a frozen replica for healthy. Gives its port."""
    port = clusters.free_port()
    lines = ["global", "maxconn 4000", "defaults", "mode tcp", "timeout connect 5s",
             "timeout client 50s", "timeout server 50s", "listen callsign",
             f"bind {api.HOST}:{port}"]
    lines += [f"server s{one.id} {api.HOST}:{one.http_port} check" for one in cluster]
    path = cluster.folder / "haproxy.cfg"
    path.write_text("\n".join(lines) + "\n")

    def listens():
        with contextlib.suppress(api.NotSent), api.Api(port) as connection:
            return connection.request("GET", "/livez")

    with subprocess.Popen(["/usr/sbin/haproxy", "-db", "-f", path]) as process:
        try:
            clusters.eventually("the balancer listens", listens)
            yield port
        finally:
            process.kill()


def test_a_frozen_follower_behind_a_balancer_costs_no_lock(folder):
    with contextlib.ExitStack() as stack:
        cluster = stack.enter_context(clusters.Cluster(folder)).start().wait_ready()
        port = stack.enter_context(balancer(cluster))
        env = {**sandboxes.environment(folder), "CALLSIGN_ENDPOINTS": f"http://{api.HOST}:{port}"}
        holders = {}
        for number, client in zip(range(PROGRAMS), itertools.cycle(drivers.WITH_LOCKS)):
            name = f"{client}-{number}"
            holder = drivers.Locker(client, env, folder / name, DEFAULT_TTL_S)
            holders[name] = stack.enter_context(holder)
            holder.lock(name)
        leader = cluster.leader()
        cluster.followers()[0].pause()
        let_pass(2 * DEFAULT_TTL_S, time.monotonic())
        assert [name for name, holder in holders.items() if holder.news(name)] == []
        assert leader.metric("callsign_locks_held") == PROGRAMS


@each_client
def test_a_proof_lists_only_changes(scene, client):
    locker = scene.start(client, TTL_S)
    names = [f"kept-{number}" for number in range(50)]
    for name in "removed", *names:
        locker.tell("lock", name)
    for name in "removed", *names:
        locker.expect_grant(name)
    scene.wait_heartbeats(3)
    began = time.monotonic()
    scene.remove("removed")
    locker.expect_loss("removed")
    while time.monotonic() < began + TTL_S:
        locker.lock("busy")
        locker.release("busy")
    assert [one for one in scene.gateway.seen(LIST, began) if b"kept" in one.body] == []
    assert [line[1] for line in locker.lines() if line[0] == "lost"] == ["removed"]


def register(scene, name):
    body = {"node_id": RIVAL, "process_id": 1}
    assert scene.replica.ask("PUT", f"/api/registry/{name}", body).status == 201


@each_client_that_shares
def test_concurrent_lookups_share_requests(scene, client):
    driver = start_driver(scene, client, "lookups")
    driver.wait_for("ready")
    register(scene, "n50")
    scene.gateway.latency_s = 0.1
    names = [f"n{number}" for number in range(100)]
    driver.tell("\n".join(names))
    for name in names:
        driver.expect("found" if name == "n50" else "not_found", name)
    assert len(scene.gateway.seen(LOOKUP)) < len(names) / 2


@each_client_that_shares
def test_a_lookup_joins_no_earlier_request(scene, client):
    scene.gateway.set(gateways.LOSE_REQUEST, WATCH)  # Erlang would find the name in its memory
    scene.gateway.add(gateways.DELAY_RESPONSE, LOOKUP)
    driver = start_driver(scene, client, "lookups")
    driver.tell("a")
    clusters.eventually("the replica has responded",
                        lambda: any(one.status for one in scene.gateway.seen(LOOKUP)))
    register(scene, "a")
    driver.tell("a")
    scene.wait_requests(LOOKUP, 2)
    scene.gateway.release()
    clusters.eventually("both lookups return", lambda: len(driver.news("a")) == 2)
    assert ["found", "a"] in driver.news("a")
