"""With many clients, the replicas give them time to move."""

import collections
import contextlib
import signal
import socket
import ssl
import time
from collections.abc import Callable

import pytest

import api
import cluster as clusters
import faults
import watch
from cluster import Cluster, Replica


def take_leases(replica, node_ids):
    with replica.api() as connection:
        for node_id in node_ids:
            response = connection.request("PUT", f"/api/nodes/{node_id}", {"ttl_ms": 600000})
            assert response.status == 200


def test_heartbeats_have_a_spread_from_200_leases_on(new_cluster):
    replica = new_cluster(1).start().wait_ready()[1]
    take_leases(replica, range(1, 200))
    assert replica.ask("POST", "/api/nodes/1/heartbeat").json() == {"ttl_ms": 600000}
    take_leases(replica, [200])
    assert replica.ask("POST", "/api/nodes/1/heartbeat").json()["spread_ms"] == 400


@pytest.fixture
def stack():
    with contextlib.ExitStack() as opened:
        yield opened


def open_watches(stack, replica, count):
    streams = [stack.enter_context(watch.Stream(replica.http_port, access=replica.access))
               for _ in range(count)]
    for stream in streams:
        stream.until("synced")
    return streams


def open_sessions(stack, replica, count):
    take_leases(replica, [1])
    connections = [stack.enter_context(replica.api()) for _ in range(count)]
    assert {heartbeat(c).status for c in connections} == {200}
    return connections


def heartbeat(connection):
    return connection.request("POST", "/api/nodes/1/heartbeat")


def begin_drain(replica):
    replica.signal(signal.SIGTERM)
    clusters.eventually("the replica drains", lambda: faults.events(replica.log, "draining"))


def test_a_draining_leader_steps_down_and_serves_the_remaining_watches(cluster, stack):
    leader = cluster.wait_healthy().leader()
    streams = open_watches(stack, leader, 900)
    begin_drain(leader)
    response = leader.ask("GET", "/readyz")
    assert (response.status, response.json()["code"]) == (503, "stopping")
    clusters.eventually("another replica leads",
                        lambda: leader.state()["leader"] not in (None, leader.id))
    assert list(streams[0]) == []
    with leader.api() as connection:
        assert connection.put("meanwhile", 1, 1).status == 201
    assert leader.wait_exit() == 0
    kinds = [[event.kind for event in stream] for stream in streams[1:]]
    assert kinds[-1] == ["put"]
    assert all(one in ([], ["put"]) for one in kinds)


def test_a_dismissed_client_that_returns_is_served(cluster, stack):
    replica = cluster.wait_healthy().followers()[0]
    session = open_sessions(stack, replica, 300)[0]
    plain = stack.enter_context(replica.api())
    assert plain.get("absent").status == 404
    begin_drain(replica)

    def is_told_to_close():
        response = plain.get("absent")
        assert response.status == 404
        return response.headers.get("connection") == "close"

    clusters.eventually("a plain client is dismissed", is_told_to_close)
    clusters.eventually("a session is dismissed",
                        lambda: heartbeat(session).code == "shutting_down")
    with replica.api() as returned:
        assert [heartbeat(returned).status for _ in range(10)] == [200] * 10
    assert replica.wait_exit() == 0, "silent sessions must not keep the replica"


def test_a_second_signal_ends_the_watches_as_an_outage(cluster, stack):
    replica = cluster.wait_healthy().followers()[0]
    streams = open_watches(stack, replica, 900)
    begin_drain(replica)
    assert replica.terminate() == 0
    assert [event.data["code"] for event in streams[-1]] == ["shutting_down"]


@pytest.mark.parametrize("replicas, watches", [(3, 100), (1, 200), (2, 200)])
def test_no_drain_with_few_clients_or_without_another_majority(new_cluster, stack, replicas,
                                                               watches):
    replica = new_cluster(replicas).start().wait_healthy()[1]
    open_watches(stack, replica, watches)
    assert replica.terminate() == 0
    assert not faults.events(replica.log, "draining")


@pytest.mark.parametrize("wait_s", ["0", "600"])
def test_a_draining_voter_waits_for_one_that_fails_meanwhile(new_cluster, stack, wait_s):
    cluster = new_cluster(flags=["--stop-wait-s", wait_s]).start().wait_healthy()
    stopped, failing = cluster.followers()
    open_sessions(stack, stopped, 200)
    begin_drain(stopped)
    failing.kill()
    clusters.eventually("the voter waits", lambda: faults.events(stopped.log, "stop_waits"))
    with cluster.leader().api() as connection:
        assert connection.put("meanwhile", 1, 1).status == 201
    failing.start()
    assert stopped.wait_exit() == 0


def was_cut_short(stream: watch.Stream) -> bool:
    """Whether the replica exited without completing a drain. Pass its last watch."""
    return [event.data["code"] for event in stream] == ["shutting_down"]


def signal_together(replicas: list[Replica]) -> None:
    for replica in replicas:
        replica.pause()
    for replica in replicas:
        replica.signal(signal.SIGTERM)
    for replica in replicas:
        replica.resume()


@pytest.mark.parametrize("count", [2, 3])
def test_a_majority_that_stops_together_does_not_drain(
        cluster: Cluster, stack: contextlib.ExitStack, count: int) -> None:
    stopped = list(cluster.wait_healthy())[:count]
    last_watches = [open_watches(stack, replica, 300)[-1] for replica in stopped]
    signal_together(stopped)
    assert [replica.wait_exit() for replica in stopped] == [0] * count
    assert all(map(was_cut_short, last_watches))


def test_two_of_five_drain_together(new_cluster: Callable[..., Cluster],
                                    stack: contextlib.ExitStack) -> None:
    stopped = new_cluster(5).start().wait_healthy().followers()[:2]
    last_watches = [open_watches(stack, replica, 300)[-1] for replica in stopped]
    signal_together(stopped)
    assert [replica.wait_exit() for replica in stopped] == [0, 0]
    assert [list(stream) for stream in last_watches] == [[], []]


def test_a_drain_does_not_bring_two_exits_closer_together(
        cluster: Cluster, stack: contextlib.ExitStack) -> None:
    first, second = cluster.wait_healthy().followers()
    streams = open_watches(stack, first, 900)
    begin_drain(first)
    assert list(streams[450]) == []  # 1.5 s after the signal
    signalled = time.monotonic()
    second.signal(signal.SIGTERM)
    assert second.wait_exit() == 0
    assert time.monotonic() - signalled > 1
    assert first.wait_exit() == 0


def test_watches_leave_before_sessions(cluster: Cluster, stack: contextlib.ExitStack) -> None:
    replica = cluster.wait_healthy().followers()[0]
    open_watches(stack, replica, 300)
    session = open_sessions(stack, replica, 200)[0]
    begin_drain(replica)
    clusters.eventually("the session is dismissed", lambda: heartbeat(session).status == 503)
    assert replica.metric("callsign_watches") < 100


def congest(replica: Replica, seconds: float, once_congested: Callable[[], None]) -> None:
    """Keeps 200 handshakes waiting."""
    outgoing = ssl.MemoryBIO()
    client = replica.access.context.wrap_bio(ssl.MemoryBIO(), outgoing, server_hostname=api.HOST)
    with contextlib.suppress(ssl.SSLWantReadError):
        client.do_handshake()
    hello = outgoing.read()

    def greet() -> socket.socket:
        sock = api.connect(replica.http_port)
        sock.sendall(hello)
        return sock

    waiting = collections.deque(greet() for _ in range(200))
    once_congested()
    end = time.monotonic() + seconds
    while waiting:
        with waiting.popleft() as oldest:
            assert oldest.recv(1)
        if time.monotonic() < end:
            waiting.append(greet())


def test_a_drain_pauses_while_handshakes_queue_at_another_replica(
        new_cluster: Callable[..., Cluster], stack: contextlib.ExitStack) -> None:
    stopped, congested = new_cluster().secure().start().wait_healthy().followers()
    streams = open_watches(stack, stopped, 750)  # they would leave within 2.5 s
    congest(congested, 3, lambda: stopped.signal(signal.SIGTERM))
    assert stopped.metric("callsign_watches") > 128
    assert stopped.wait_exit() == 0
    assert list(streams[-1]) == []


def test_a_replica_drains_among_those_of_a_release(released_cluster: Callable[..., Cluster],
                                                   stack: contextlib.ExitStack) -> None:
    cluster = released_cluster(3)
    cluster[3].daemon = clusters.DAEMON
    streams = open_watches(stack, cluster.start().wait_ready()[3], 300)
    clusters.eventually("both are connected",
                        lambda: cluster[3].metric("callsign_peers_connected") == 2)
    begin_drain(cluster[3])
    assert cluster[3].wait_exit() == 0
    assert list(streams[-1]) == []
