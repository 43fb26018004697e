"""What an HTTPS connection costs a replica: handshakes that wait, sessions, and records."""

import concurrent.futures
import contextlib
import signal
import socket
import ssl
import subprocess

import pytest

import api
import certs
import cluster as clusters
import faults

REQUEST = b"GET /api/registry/n HTTP/1.1\r\nHost: localhost\r\n\r\n"


@pytest.fixture
def secure(tmp_path):
    """One replica with HTTPS on two threads, and the folder with its certificates."""
    certs.make(tmp_path, "http", "localhost", api.HOST)
    flags = [*certs.http_flags(tmp_path), "--http-threads", "2"]
    with clusters.Cluster(tmp_path, count=1, flags=flags) as one:
        one[1].access = certs.access(tmp_path)
        one.start()[1].wait_ready()
        with one[1].api() as a:
            assert a.put("n", 1, 2).status == 201
        yield one[1], tmp_path


class Client:
    """A TLS connection whose handshake advances step by step, and which sees the records."""

    def __init__(self, replica, context, session=None):
        self.sock = socket.create_connection((api.HOST, replica.http_port), timeout=30)
        self.sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.wire = self.sock.makefile("rb")
        self.incoming, self.outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
        self.tls = context.wrap_bio(self.incoming, self.outgoing, server_hostname=api.HOST,
                                    session=session)
        self.step()

    def close(self):
        self.wire.close()
        self.sock.close()

    def step(self):
        """Sends the next messages of the handshake. True: it is complete."""
        try:
            self.tls.do_handshake()
        except ssl.SSLWantReadError:
            return False
        finally:
            self.sock.sendall(self.outgoing.read())
        return True

    def take_record(self):
        head = self.wire.read(5)
        assert len(head) == 5, "the replica has closed the connection"
        self.incoming.write(head + self.wire.read(int.from_bytes(head[3:], "big")))

    def finish(self):
        while not self.step():
            self.take_record()
        return self

    def ask(self):
        """Returns the first record of the response."""
        self.tls.write(REQUEST)
        self.sock.sendall(self.outgoing.read())
        while True:
            self.take_record()
            with contextlib.suppress(ssl.SSLWantReadError):
                return self.tls.read(1 << 16)


def context_for(folder, version):
    context = certs.client(folder)
    context.minimum_version = context.maximum_version = ssl.TLSVersion[version]
    return context


def reads_until(replica, action):
    """The number of times that the replica reads from a socket during `action`."""
    log = replica.folder / "reads"
    with subprocess.Popen(["strace", "-f", "-e", "trace=recvfrom", "-o", log, "-p",
                           str(replica.process.pid)], stderr=subprocess.PIPE, text=True) as tracer:
        assert "attached" in tracer.stderr.readline()
        action()
        tracer.terminate()
    return log.read_text().count("recvfrom(")


@pytest.mark.parametrize("version", ["TLSv1_2", "TLSv1_3"])
def test_a_handshake_that_waits_is_not_polled(secure, version):
    if not faults.strace_works():
        pytest.skip("strace does not work here")
    replica, folder = secure
    context = context_for(folder, version)
    waiting = [Client(replica, context) for _ in range(40)]
    for client in waiting:
        client.take_record()
    with contextlib.closing(Client(replica, context).finish()) as other:
        reads = reads_until(replica, lambda: [other.ask() for _ in range(50)])
    assert reads <= 4 * 50 + 2 * len(waiting)
    for client in waiting:
        assert client.finish().ask().startswith(b"HTTP/1.1 200 ")
        client.close()


def test_a_replica_stops_while_handshakes_wait(secure):
    replica, folder = secure
    waiting = [Client(replica, certs.client(folder)) for _ in range(40)]
    waiting[0].take_record()
    assert replica.terminate() == 0
    for client in waiting:
        client.close()


@pytest.mark.parametrize("version", ["TLSv1_2", "TLSv1_3"])
def test_a_small_response_is_one_record(secure, version):
    replica, folder = secure
    with contextlib.closing(Client(replica, context_for(folder, version)).finish()) as client:
        for _ in range(100):
            assert client.ask().endswith(b"}\n")


def test_responses_that_are_read_late_are_complete(secure):
    """They exceed the buffers of the sockets."""
    replica, folder = secure
    count = 30_000
    with contextlib.closing(Client(replica, certs.client(folder)).finish()) as client:
        client.tls.write(REQUEST.replace(b"/n ", b"/n?consistency=stale ") * count)
        with concurrent.futures.ThreadPoolExecutor(1) as pool:
            sending = pool.submit(client.sock.sendall, client.outgoing.read())
            served = [-1]

            def has_stopped():
                served.append(replica.metric("callsign_reads_local_total"))
                return served[-1] == served[-2] > 100
            clusters.eventually("the replica waits for the client", has_stopped)
            bodies = 0
            while bodies < count:
                client.take_record()
                with contextlib.suppress(ssl.SSLWantReadError):
                    bodies += client.tls.read(1 << 16).count(b"}\n")
            sending.result()


def resumes(replica, context, session):
    with contextlib.closing(Client(replica, context, session).finish()) as client:
        assert client.ask().startswith(b"HTTP/1.1 200 ")
        return client.tls.session_reused, client.tls.session


def test_sessions_are_resumed_until_the_certificate_changes(secure):
    replica, folder = secure
    context = context_for(folder, "TLSv1_3")
    _, session = resumes(replica, context, None)
    for _ in range(20):  # by either thread
        assert resumes(replica, context, session)[0]
    certs.make(folder, "http", "localhost", api.HOST)
    replica.signal(signal.SIGHUP)
    clusters.eventually("the session is not resumed",
                        lambda: not any(resumes(replica, context, session)[0] for _ in range(20)))


def test_sessions_without_a_new_key_exchange_are_not_resumed(secure):
    replica, folder = secure
    context = context_for(folder, "TLSv1_2")
    _, session = resumes(replica, context, None)
    assert not session.has_ticket
    assert not resumes(replica, context, session)[0]
