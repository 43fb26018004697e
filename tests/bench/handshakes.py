"""What new HTTPS connections cost, one at a time and thousands at once: ./bench handshakes."""

import contextlib
import multiprocessing
import resource
import selectors
import socket
import ssl
import sys
import time

import report
import systems

CONNECTIONS = 500
NODES = 4000
TTL_S = 10
PROBE_S = 0.02
P99_MAX_MS = 50


def client_context(member, group="X25519"):
    """The group is named because a system's configuration of OpenSSL may prefer another one."""
    context = ssl.create_default_context(cafile=member.ca)
    context.set_ecdh_curve(group)
    return context


def cpu_ms(system, path, group, resume):
    """CPU time of all members for a connection with one request that needs no other member."""
    member, session = system.follower(), None
    context = client_context(member, group)
    before = system.cpu_s()
    for _ in range(CONNECTIONS):
        raw = socket.create_connection((member.host, member.port))
        raw.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        with context.wrap_socket(raw, server_hostname=member.host, session=session) as tls:
            tls.sendall(f"GET {path} HTTP/1.1\r\nHost: localhost\r\n\r\n".encode())
            response = tls.recv(4096)
            assert response.startswith(b"HTTP/1.1 200 "), response
            assert tls.session_reused == (session is not None)
            session = tls.session if resume else None
    return (system.cpu_s() - before) * 1000 / CONNECTIONS


def until_done(tls, call, *arguments):
    """For run_all(): repeats a call on a socket that does not block."""
    while True:
        try:
            return call(*arguments)
        except ssl.SSLWantReadError:
            yield tls, selectors.EVENT_READ
        except ssl.SSLWantWriteError:
            yield tls, selectors.EVENT_WRITE


def run_all(tasks):
    """Runs generators that yield what they wait for. asyncio would take more CPU time than the
    replica."""
    with selectors.DefaultSelector() as selector:
        ready = list(tasks)
        while ready:
            for task in ready:
                if wanted := next(task, None):
                    selector.register(*wanted, task)
            events = selector.select(60) if selector.get_map() else []
            ready = [selector.unregister(key.fileobj).data for key, _ in events]
        assert not selector.get_map(), "a client has no response"


class Node:
    """Has a lease, and a connection to a member."""

    def __init__(self, number, context):
        self.path = f"/api/nodes/{number}"
        self.context = context
        self.tls = self.status = None

    def connect(self, member):
        self.headers = "".join(f"{name}: {value}\r\n" for name, value in member.headers.items())
        raw = socket.socket()
        raw.setblocking(False)
        raw.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        raw.connect_ex((member.host, member.port))
        if not self.is_connected(raw):
            yield raw, selectors.EVENT_WRITE
        self.tls = self.context.wrap_socket(raw, server_hostname=member.host,
                                            do_handshake_on_connect=False)
        yield from until_done(self.tls, self.tls.do_handshake)

    @staticmethod
    def is_connected(raw):
        with contextlib.suppress(OSError):
            return raw.getpeername()

    def ask(self, method, suffix, body=""):
        self.tls.send(f"{method} {self.path}{suffix} HTTP/1.1\r\nHost: localhost\r\n"
                      f"{self.headers}Content-Length: {len(body)}\r\n\r\n{body}".encode())
        response = b""
        while not response.endswith(b"}\n"):
            part = yield from until_done(self.tls, self.tls.recv, 4096)
            assert part, "the replica has closed a connection"
            response += part
        self.status = int(response.split()[1])

    def take_lease(self, member):
        if self.tls is None:
            yield from self.connect(member)
        yield from self.ask("PUT", "", f'{{"ttl_ms":{TTL_S * 1000}}}')

    def move(self, spare):
        self.tls.close()
        yield from self.connect(spare)
        yield from self.ask("POST", "/heartbeat")


def probe(member, started, over, results):
    """Lookups on an open connection, each measured from the moment at which it was due."""
    connection, took = systems.connection(member, 30), []

    def look_up(query="?consistency=stale"):
        connection.request("GET", f"/api/registry/bench%2F1{query}", None, member.headers)
        with connection.getresponse() as response:
            response.read()
            assert response.status == 200
    look_up("")  # the member has the name afterwards
    started.set()
    due = time.monotonic()
    while not over.wait(max(0, due - time.monotonic())):
        look_up()
        took.append((due, time.monotonic() - due))
        due += PROBE_S
    results.put(took)


def storm(system, count):
    leader, spare = system.leader(), system.follower()
    processes = multiprocessing.get_context("fork")
    started, over, results = processes.Event(), processes.Event(), processes.Queue()
    processes.Process(target=probe, args=(spare, started, over, results), daemon=True).start()
    assert started.wait(30)
    context = client_context(leader)
    nodes = [Node(number, context) for number in range(1, count + 1)]
    for _ in range(2):  # the second time is quick, so that all leases are fresh
        run_all(node.take_lease(leader) for node in nodes)
    assert {node.status for node in nodes} == {200}
    began = time.monotonic()
    leader.kill()
    run_all(node.move(spare) for node in nodes)
    seconds = time.monotonic() - began
    over.set()
    took = sorted(seconds for due, seconds in results.get() if due >= began)
    return {"nodes": count, "lost": sum(node.status != 200 for node in nodes), "seconds": seconds,
            "p99_ms": 1000 * took[len(took) * 99 // 100]}


def run(options, folder):
    page = report.Report(options.results, "handshakes", "New connections")
    _, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (min(hard, 1 << 16), hard))
    kinds = {"X25519": ("X25519", False), "X25519, resumed": ("X25519", True),
             "P-384": ("secp384r1", False)}
    flags = ("--http-connections", 2 * NODES)
    with systems.Etcd(folder, secured=True) as system:
        theirs = {what: cpu_ms(system, "/version", *how) for what, how in kinds.items()}
    with systems.Callsign(folder, flags=flags, secured=True) as system:
        ours = {what: cpu_ms(system, "/livez", *how) for what, how in kinds.items()}
        system.fill(10)
        moved = storm(system, NODES)
    page.say(report.table(["CPU ms of a new connection, by key exchange", "callsign", "etcd"],
                          [[what, report.figure(ours[what]), report.figure(theirs[what])]
                           for what in kinds]))
    page.say(f"When the leader is killed, {NODES:,} nodes move to one other replica within "
             f"{moved['seconds']:.1f} s, and lose {moved['lost']} of their leases of {TTL_S} s. "
             f"Meanwhile the p99 latency of an open connection there is {moved['p99_ms']:.0f} ms.")
    page.end({"callsign_ms": ours, "etcd_ms": theirs, "storm": moved})
    if moved["lost"] or moved["p99_ms"] > P99_MAX_MS:
        print(f"handshakes: a lease was lost, or the p99 exceeds {P99_MAX_MS} ms", file=sys.stderr)
