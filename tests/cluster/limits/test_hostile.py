"""Hostile clients and real daemons: no daemon crashes or hangs, and malformed requests have no
effect.

CALLSIGN_ASAN_BUILDDIR names a build with AddressSanitizer, whose daemon is then tested. The tests
compare the revision of the registry, which every write with an effect increases.
"""

import os
import pathlib
import socket
import struct
import time

import pytest

import api
import cluster as clusters
from malformed import BODY, EVIL, HOST, OWNER, REFUSED, chunk, chunked, converse, post, to

BUILD = os.environ.get("CALLSIGN_ASAN_BUILDDIR")
# to wait for an answer or the end of a connection, from a daemon with sanitizers on a busy machine
PATIENCE_S = 15
ALIVE_S = 5  # for /livez during the attack


@pytest.fixture(scope="module")
def victim(tmp_path_factory):
    """Three replicas. The test attacks a follower, so that the forwarding of requests is tested
    too."""
    folder = tmp_path_factory.mktemp("hostile")
    calm = ["--election-timeout-ms", "2000", "--heartbeat-ms", "200", "--http-connections", "600"]
    with clusters.Cluster(folder, flags=calm) as three:
        for replica in three:
            if BUILD:
                replica.daemon = pathlib.Path(BUILD) / "callsignd"
        three.start().wait_ready()
        follower = three.followers()[0]
        with follower.api() as a:
            assert a.put("evil", 1, 1).status == 201
        yield follower
        assert [r.id for r in three.running()] == [1, 2, 3]
        for replica in three:
            assert replica.terminate() == 0, f"see {replica.log_path}"


def check_alive(replica):
    began = time.monotonic()
    with replica.api(timeout=ALIVE_S) as a:
        assert a.request("GET", "/livez").status == 200
    assert time.monotonic() - began < ALIVE_S


def revision(replica):
    """Returns the current revision, through any replica: a linearizable read."""
    return replica.ask("GET", "/api/registry/evil").revision


@pytest.mark.parametrize("what", REFUSED)
def test_refused(victim, what):
    before = revision(victim)
    statuses = converse(api.connect(victim.http_port, PATIENCE_S), REFUSED[what])
    assert all(400 <= s < 600 and s != 500 for s in statuses), statuses
    assert len(statuses) <= 1, f"what stood behind it was answered: {statuses}"
    assert revision(victim) == before, f"it changed something, and was answered {statuses}"
    check_alive(victim)


def test_pipelined(victim):
    """A thousand requests are sent at once. All are answered in order before the connection ends.
    """
    pair = to(b"/api/registry/evil", b"", b"GET") + to(b"/nowhere", b"", b"GET")
    with api.connect(victim.http_port, PATIENCE_S) as sock:
        sock.sendall(pair * 500)
        with sock.makefile("rb") as stream:
            statuses = [api.read_answer(stream).status for _ in range(1000)]
    assert statuses == [200, 404] * 500


def test_byte_by_byte(victim):
    before = revision(victim)
    with api.connect(victim.http_port, PATIENCE_S) as sock:
        for i in range(len(EVIL)):
            sock.sendall(EVIL[i:i + 1])
        with sock.makefile("rb") as stream:
            assert api.read_answer(stream).status == 200
    assert revision(victim) == before + 1


def test_reset_in_the_middle(victim):
    """The connection is reset at each byte of the body. Such a request has no effect."""
    before = revision(victim)
    reset = struct.pack("ii", 1, 0)
    for cut in range(1, len(EVIL), 3):
        with api.connect(victim.http_port, PATIENCE_S) as sock:
            sock.sendall(EVIL[:cut])
            sock.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, reset)
    assert revision(victim) == before
    check_alive(victim)


def test_never_reads(victim):
    """Fifty clients that send requests continuously and never read an answer do not delay others.
    """
    asked = b"GET /metrics HTTP/1.1\r\n%s\r\n" % HOST * 200
    deaf = [api.connect(victim.http_port, PATIENCE_S) for _ in range(50)]
    try:
        for sock in deaf:
            sock.setblocking(False)
        for _ in range(20):
            for sock in deaf:
                try:
                    sock.send(asked)
                except OSError:
                    # the buffers are full, or the daemon has closed the connection: both are
                    # correct
                    pass
            check_alive(victim)
            assert victim.ask("GET", "/api/registry/evil").status == 200
    finally:
        for sock in deaf:
            sock.close()


def open_descriptors(replica):
    return len(os.listdir(f"/proc/{replica.process.pid}/fd"))


def test_slow_clients(victim):
    """Three hundred clients that never complete their request do not keep others out, and are
    disconnected."""
    def at_rest():
        return open_descriptors(victim)
    before = at_rest()
    slow = [api.connect(victim.http_port, PATIENCE_S) for _ in range(300)]
    try:
        for i, sock in enumerate(slow):
            sock.sendall(EVIL[:30 + i % (len(EVIL) - 30)])  # the request line is complete
        check_alive(victim)
        assert victim.ask("GET", "/api/registry/evil").status == 200
        for sock in slow:
            # Refused or disconnected, with or without an answer.
            while sock.recv(4096):
                pass
            sock.close()
    finally:
        for sock in slow:
            sock.close()
    clusters.eventually("all their descriptors are closed", lambda: at_rest() <= before + 2)


def spoil(rng, message):
    """Changes, removes or repeats some bytes of a valid message."""
    message = bytearray(message)
    for _ in range(rng.randint(1, 6)):
        at = rng.randrange(len(message))
        match rng.randrange(4):
            case 0:
                message[at] = rng.randrange(256)
            case 1:
                del message[at:at + rng.randint(1, 8)]
            case 2:
                message[at:at] = message[at:at + rng.randint(1, 40)]
            case 3:
                message[at:at] = rng.choice([b"\r\n", b"\0", b"%", b'"', b"{", b": ", b"\xff"])
        if not message:
            return b"\n"
    return bytes(message)


def test_mutated_requests(victim, rng):
    """Ten thousand messages with random errors: every answer is valid, and none is 500."""
    good = [EVIL, chunked(chunk(BODY) + b"0\r\n\r\n"),
            b"GET /api/registry/evil?env_id=1&consistency=stale HTTP/1.1\r\n" + HOST + b"\r\n",
            b"DELETE /api/registry?name=evil&node_id=6&process_id=6 HTTP/1.1\r\n" + HOST + b"\r\n",
            post(b"Content-Length: %d" % len(OWNER), b'If-Match: "1"',
                 line=b"PUT /api/registry/ev%69l?env_id=2 HTTP/1.1", body=OWNER),
            b"GET /api/cluster HTTP/1.1\r\n" + HOST + b"If-None-Match: *\r\n\r\n"]
    for _ in range(2500):
        message = b"".join(spoil(rng, rng.choice(good)) for _ in range(4))
        statuses = converse(api.connect(victim.http_port, PATIENCE_S), message)
        assert all(200 <= s < 600 and s != 500 for s in statuses), (message, statuses)
    check_alive(victim)
