"""A replica at its limits refuses newcomers, and continues to serve the leases that it has."""

import contextlib
import pathlib
import socket
import ssl
from collections.abc import Iterator

import pytest

import api
import cluster as clusters

CONNECTIONS = 16
STREAMS = 40  # more than the queue to the core takes of other requests
HEARTBEAT = "/api/nodes/1/heartbeat"
LEASE = {"ttl_ms": 600000}
TICKET = {"name": "lock", "process_id": 1}


@pytest.fixture
def limited(folder: pathlib.Path) -> Iterator[clusters.Replica]:
    """A replica with TLS and low limits. Node 1 holds a lock, and node 2 has none."""
    flags = ["--http-connections", str(CONNECTIONS), "--watch-streams", str(STREAMS)]
    with clusters.Cluster(folder, 1, flags).secure() as one:
        one.start().wait_ready()
        with one[1].api() as a:
            assert a.request("PUT", "/api/nodes/1", LEASE).status == 200
            assert a.request("PUT", "/api/nodes/2", LEASE).status == 200
            body = {"node_id": 1, "acquire": [TICKET]}
            clusters.eventually("the lock is held",
                                lambda: a.request("POST", "/api/locks", body).status == 200)
        yield one[1]


@pytest.fixture
def stack(limited: clusters.Replica) -> Iterator[contextlib.ExitStack]:
    """Closes connections before the replica stops."""
    with contextlib.ExitStack() as connections:
        yield connections


def fill_with_polls(replica: clusters.Replica, stack: contextlib.ExitStack) -> None:
    poll = b"GET /api/nodes/2/locks?wait=30 HTTP/1.1\r\nHost: localhost\r\n\r\n"
    for _ in range(STREAMS):
        sock = stack.enter_context(replica.access.socket(replica.http_port, api.TIMEOUT_S))
        sock.sendall(replica.access.sign(poll))
    clusters.eventually("all polls wait",
                        lambda: replica.metric("callsign_http_streams") == STREAMS)


def open_session(replica: clusters.Replica, stack: contextlib.ExitStack) -> api.Api:
    session: api.Api = stack.enter_context(replica.api())
    assert session.request("POST", HEARTBEAT).status == 200
    return session


def check_refused(answer: api.Answer) -> None:
    assert (answer.status, answer.code) == (503, "overloaded")
    assert answer.headers["retry-after"] == "1"


def test_polls_count_as_streams(limited: clusters.Replica, stack: contextlib.ExitStack) -> None:
    fill_with_polls(limited, stack)
    session = open_session(limited, stack)
    check_refused(session.request("GET", "/api/nodes/2/locks?wait=2"))
    check_refused(session.request("GET", "/api/registry/absent?wait=2"))
    check_refused(session.request("GET", "/api/watch"))
    assert session.request("POST", HEARTBEAT).status == 200
    assert limited.ask("PUT", "/api/nodes/3", LEASE).status == 200
    stack.close()
    # The polls end together, and may fill the queue to the core for a moment.
    free = b"\ncallsign_http_streams 0\n"
    clusters.eventually("the places are free", lambda: free in limited.ask("GET", "/metrics").body)


def test_full_replica_serves_leases(limited: clusters.Replica, stack: contextlib.ExitStack) -> None:
    fill_with_polls(limited, stack)
    sessions = [open_session(limited, stack) for _ in range(CONNECTIONS)]
    check_refused(limited.ask("PUT", "/api/nodes/3", LEASE))
    check_refused(limited.ask("POST", "/api/locks", {"node_id": 2, "acquire": [TICKET]}))
    assert limited.ask("GET", "/readyz").status == 200
    assert limited.metric("callsign_http_streams") == STREAMS
    assert limited.ask("POST", HEARTBEAT).status == 200
    assert limited.ask("GET", "/api/nodes/1/locks").status == 200
    released = limited.ask("POST", "/api/locks", {"node_id": 1, "release": [TICKET]})
    assert released.json()["release"] == [{"released": True}]
    for session in sessions:
        assert session.get("absent").status == 404
    assert limited.ask("DELETE", "/api/nodes/1").status == 200


def test_sessions_that_arrive_together_stay(limited: clusters.Replica,
                                            stack: contextlib.ExitStack) -> None:
    """As after a failover, all connect before the first one sends its heartbeat."""
    for _ in range(CONNECTIONS):
        open_session(limited, stack)
    socks = [stack.enter_context(limited.access.socket(limited.http_port, api.TIMEOUT_S))
             for _ in range(8)]
    heartbeat = f"POST {HEARTBEAT} HTTP/1.1\r\nHost: localhost\r\n\r\n".encode()
    for sock in socks * 2:
        sock.sendall(limited.access.sign(heartbeat))
        with sock.makefile("rb") as stream:
            assert api.read_answer(stream).status == 200


def test_abandoned_handshake_is_not_answered(limited: clusters.Replica) -> None:
    hello = ssl.MemoryBIO()
    client = limited.access.context.wrap_bio(ssl.MemoryBIO(), hello, server_hostname=api.HOST)
    with pytest.raises(ssl.SSLWantReadError):
        client.do_handshake()
    limited.pause()
    with api.connect(limited.http_port) as sock:
        sock.sendall(hello.read())
        sock.shutdown(socket.SHUT_WR)
        limited.resume()
        with contextlib.suppress(ConnectionResetError):
            assert sock.recv(1) != b"\x16", "a handshake record"


def test_request_survives_the_trimming_of_its_memory(limited: clusters.Replica) -> None:
    headers = {"X-Padding": "x" * 6000, "X-Request-Id": "kept"}
    with limited.api() as a:
        assert a.request("POST", HEARTBEAT).status == 200
        assert a.request("POST", HEARTBEAT).status == 200
        answer = a.request("GET", "/api/nodes/2/locks?wait=4", headers=headers)
    assert (answer.status, answer.headers["x-request-id"]) == (200, "kept")
