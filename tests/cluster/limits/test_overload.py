"""Many requests and connections at the same time: the daemons answer health checks during the load,
and free the memory afterwards. Clients have different addresses, as in production."""

import contextlib
import itertools
import json
import multiprocessing
import os
import random
import resource
import selectors
import socket
import time

import pytest

import api
import cluster as clusters
import watch

PROBE_MS = 100
# Other programs on the machine may delay a few health checks. An overloaded daemon delays more than
# one in twenty.
PROBES_MIN = 20
LATE_ALLOWED = 0.05
CONNECTIONS = 4096
MEMORY_KIB = 48 << 10  # memory that the allocator may keep; it does not grow with the load

pytestmark = pytest.mark.alone


@pytest.fixture(scope="module")
def victim(tmp_path_factory):
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    if hard < 12000:
        pytest.skip(f"12000 open files are needed, the limit is {hard}")
    resource.setrlimit(resource.RLIMIT_NOFILE, (hard, hard))
    calm = ["--election-timeout-ms", "2000", "--heartbeat-ms", "200"]
    flags = [*calm, "--http-connections", str(CONNECTIONS)]
    try:
        with clusters.Cluster(tmp_path_factory.mktemp("overload"), flags=flags) as three:
            three.start().wait_ready()
            leader = three.leader()
            with leader.api() as a:
                assert a.put("n", 1, 1).status == 201
            yield leader
            assert leader.state()["leader"] == leader.id, "it lost its office"
    finally:
        resource.setrlimit(resource.RLIMIT_NOFILE, (soft, hard))


def descriptors(replica):
    return len(os.listdir(f"/proc/{replica.process.pid}/fd"))


def probe(replica, ended, results):
    """Requests /livez until `ended`, each time on a new connection, and often enough for a
    percentile. Writes the duration of each in ms, and every answer other than 200, to `results`."""
    times, failures = [], []
    while not ended.is_set() or len(times) < PROBES_MIN:
        began = time.monotonic()
        try:
            with replica.api(timeout=5) as a:
                status = a.request("GET", "/livez").status
        except (api.NotSent, api.Lost) as error:
            status = repr(error)
        times.append((time.monotonic() - began) * 1000)
        if status != 200:
            failures.append(status)
        ended.wait(0.01)
    results.put((times, failures))


@contextlib.contextmanager
def probed(replica):
    """Requests /livez from a separate process while the context lasts: the load that this process
    makes must not delay it."""
    forked = multiprocessing.get_context("fork")
    ended, results = forked.Event(), forked.Queue()
    process = forked.Process(target=probe, args=(replica, ended, results))
    process.start()
    try:
        yield
    finally:
        ended.set()
        times, failures = results.get(timeout=20)
        process.join()
    late = [t for t in times if t > PROBE_MS]
    ranked = sorted(times)
    print(f"/livez: {len(times)} times, p50 {ranked[len(ranked) // 2]:.1f} ms, "
          f"p99 {ranked[len(ranked) * 99 // 100]:.1f} ms, longest {ranked[-1]:.1f} ms, "
          f"{len(late)} later than {PROBE_MS} ms")
    assert not failures, failures[:5]
    assert len(late) <= LATE_ALLOWED * len(times), sorted(late)[-10:]


def flood(replica, count, message=b"", pace=200):
    """Opens connections from many addresses, `pace` at a time. Returns those that are open at the
    end."""
    addresses = itertools.cycle(f"127.0.{i}.9" for i in range(1, 30))
    opened = []
    for start in range(0, count, pace):
        part = []
        for _ in range(min(pace, count - start)):
            sock = socket.socket()
            sock.setblocking(False)
            sock.setsockopt(socket.IPPROTO_IP, getattr(socket, "IP_BIND_ADDRESS_NO_PORT", 24), 1)
            sock.bind((next(addresses), 0))
            with contextlib.suppress(BlockingIOError):
                sock.connect((api.HOST, replica.http_port))
            part.append(sock)
        with selectors.DefaultSelector() as waiting:
            for sock in part:
                waiting.register(sock, selectors.EVENT_WRITE)
            deadline = time.monotonic() + 5
            while waiting.get_map() and time.monotonic() < deadline:
                for key, _ in waiting.select(1):
                    waiting.unregister(key.fileobj)
                    if message:
                        with contextlib.suppress(OSError):
                            key.fileobj.send(message)
        opened += part
    return opened


def close_all(socks):
    for sock in socks:
        sock.close()


@contextlib.contextmanager
def nothing_stays(replica):
    """Checks that after the load the numbers of descriptors and the memory are as before."""
    files, memory = descriptors(replica), replica.memory_kib()
    with probed(replica):
        yield
    clusters.eventually("all descriptors are closed", lambda: descriptors(replica) <= files + 8)
    clusters.eventually(f"memory is back at {memory} KiB",
                        lambda: replica.memory_kib() <= memory + MEMORY_KIB)


def check_works(replica):
    with replica.api() as a:
        assert a.get("n").status == 200
        assert a.put("n", 1, random.randrange(2**32)).status == 200


def test_ten_thousand_idle_connections(victim):
    """More connections than allowed: new ones replace the oldest idle ones, and every client gets
    an answer."""
    with nothing_stays(victim):
        idle = flood(victim, 10000)
        try:
            check_works(victim)
            with victim.api() as a:
                assert a.metric("callsign_http_connections") <= CONNECTIONS + 64
                assert a.metric("callsign_http_connections_pushed_total") > 0
        finally:
            close_all(idle)


def test_a_thousand_slow_clients(victim):
    """Each client sends a byte now and then and never completes its request."""
    head = b"GET /api/registry/n HTTP/1.1\r\nX: "
    with nothing_stays(victim):
        slow = flood(victim, 1000, head)
        ended = set()
        try:
            until = time.monotonic() + 20
            while len(ended) < 1000 and time.monotonic() < until:
                for sock in set(slow) - ended:
                    try:
                        sock.send(b"a")
                    except BlockingIOError:
                        pass
                    except OSError:
                        ended.add(sock)
                time.sleep(0.2)
                check_works(victim)
            assert len(ended) == 1000, "all are cut after ten seconds"
        finally:
            close_all(slow)


def test_more_slow_clients_than_there_may_be(victim):
    """Slow clients cannot keep others out: the slowest one is disconnected."""
    with nothing_stays(victim):
        slow = flood(victim, CONNECTIONS + 1000, b"GET /api/registry/n HTTP/1.1\r\nX: ")
        try:
            check_works(victim)
        finally:
            close_all(slow)


MALFORMED = [
    b"\r\n\r\n\r\n", b"GET\r\n\r\n", b"GET / HTTP/9.9\r\nHost: localhost\r\n\r\n",
    b"POST /api/registry HTTP/1.1\r\nHost: localhost\r\nContent-Length: -1\r\n\r\n",
    b"POST /api/registry HTTP/1.1\r\nHost: localhost\r\nContent-Length: 2\r\n\r\n{]",
    b"POST /api/registry HTTP/1.1\r\nHost: localhost\r\nTransfer-Encoding: chunked\r\n\r\nzz\r\n",
    b"GET /api/registry/%ff HTTP/1.1\r\nHost: localhost\r\n\r\n", os.urandom(2000),
    b"GET /api/registry?env_id=x HTTP/1.1\r\nHost: localhost\r\n\r\n",
    b"GET /" + b"a" * 9000 + b" HTTP/1.1\r\nHost: localhost\r\n\r\n", b"\x16\x03\x01" + bytes(500)]


def test_ten_thousand_malformed_requests(victim):
    with nothing_stays(victim):
        for start in range(0, 10000, 500):
            socks = flood(victim, 500, MALFORMED[start // 500 % len(MALFORMED)])
            check_works(victim)
            close_all(socks)


# --- The core thread ---------------------------------------------------------

NAMES = 100_000
TURN_MS = 15  # processor time of one turn; on an idle machine it is 1 ms
WRITING_TURN_MS = 80  # the same with a full log entry, which is applied in one step of 10 ms


def make_request(method, target, body=None):
    sent = b"" if body is None else json.dumps(body).encode()
    head = f"{method} {target} HTTP/1.1\r\nHost: localhost\r\nContent-Length: {len(sent)}\r\n\r\n"
    return head.encode() + sent


def put_batch(names, first_id):
    ops = [{"op": "put", "name": name, "node_id": 1, "process_id": first_id + i}
           for i, name in enumerate(names)]
    return make_request("POST", "/api/batch", {"ops": ops})


def put_all(replica, first_id):
    """Registers NAMES names of node 1, with rising process ids from `first_id`."""
    batches = [put_batch([f"n/{i:06}" for i in range(start, start + 100)], first_id + start)
               for start in range(0, NAMES, 100)]
    for answer in api.pipeline(replica.http_port, batches, 4):
        assert answer.status == 200, answer


@pytest.fixture(scope="module")
def full(tmp_path_factory):
    """A cluster with many names, all of node 1."""
    calm = ["--election-timeout-ms", "2000", "--heartbeat-ms", "200"]
    with clusters.Cluster(tmp_path_factory.mktemp("full"), flags=calm) as three:
        three.start().wait_ready()
        put_all(three.leader(), 0)
        yield three


def ask_together(replica, requests):
    """Sends all requests on separate connections before it reads the first answer."""
    socks = [api.connect(replica.http_port, 60) for _ in requests]
    try:
        for sock, request in zip(socks, requests):
            sock.sendall(request)
        for sock in socks:
            with sock.makefile("rb") as stream:
                yield api.read_answer(stream)
    finally:
        close_all(socks)


def longest_turn_ms_after_burst(cluster, target):
    """Sends many requests to each replica, and checks that the leader does not change. Returns
    the longest turn of the leader since its start."""
    leader = cluster.leader()
    term = leader.state()["term"]
    for replica in cluster:
        answers = list(ask_together(replica, [make_request("GET", target)] * 1000))
        assert {a.status for a in answers} == {200}
        assert len({a.body for a in answers}) == 1 or target == "/api/cluster"
    assert leader.state()["term"] == term and cluster.leader() is leader
    with leader.api() as a:
        return a.metric("callsign_loop_cpu_max_seconds") * 1000


@pytest.mark.parametrize("target", ["/api/registry?node_id=999", "/api/registry?limit=1000",
                                    "/api/nodes?limit=1000", "/api/cluster"])
def test_requests_do_not_add_up_to_a_long_turn(full, target):
    """The work of the core thread in one turn does not depend on how many requests wait.

    A pause of a virtual machine can count as processor time, and the maximum never falls. A long
    turn that the requests cause also occurs under another leader."""
    turns_ms = [longest_turn_ms_after_burst(full, target)]
    if turns_ms[0] >= TURN_MS:
        full.lead(full.followers()[0])
        turns_ms.append(longest_turn_ms_after_burst(full, target))
    assert min(turns_ms) < TURN_MS


def test_no_mixture_of_requests_causes_an_election(full):
    leader = full.leader()
    term = leader.state()["term"]
    for replica in full:
        requests = []
        for i in range(200):
            mine = f"z/{replica.id}/{i}"
            requests += [make_request("GET", "/api/registry?node_id=999")] * 3
            requests += [
                make_request("GET", "/api/registry?limit=1000"),
                make_request("GET", "/metrics"),
                put_batch([f"{mine}/{k}" for k in range(100)], 1),
                make_request("POST", "/api/claims", {"name": mine, "node_id": 1, "ttl_ms": 60000}),
                make_request("PUT", f"/api/nodes/{1000 + i}", {"ttl_ms": 500000 + replica.id}),
                make_request("POST", f"/api/nodes/{1000 + i}/heartbeat"),
            ]
        answers = list(ask_together(replica, requests))
        refused = [(request.split(b" HTTP")[0], answer.body) for request, answer
                   in zip(requests, answers) if answer.status not in (200, 201, 404)]
        assert not refused, f"{len(refused)} were refused, such as {refused[0]}"
    with leader.api() as a:
        assert a.metric("callsign_loop_cpu_max_seconds") * 1000 < WRITING_TURN_MS
    assert leader.state()["term"] == term and full.leader() is leader


# --- Views of the registry ---------------------------------------------------

SLOW_WATCHES = 70  # more than the number of views that watches may use


def test_slow_watches_leave_views_for_backups(full):
    leader = full.leader()
    with contextlib.ExitStack() as watches:
        for _ in range(SLOW_WATCHES):
            # A later watch gets the newest view, which the slow one must not keep.
            leader.ask("HEAD", "/api/snapshot")
            watches.enter_context(slow_watch(leader))
        assert leader.ask("GET", "/api/snapshot").status == 200
        with watch.Stream(leader.http_port, "name=none", timeout=60) as stream:
            stream.until("synced")


def slow_watch(replica):
    """A stream whose client has a small buffer, so that most entries are not sent yet."""
    stream = watch.Stream(replica.http_port, timeout=60)
    stream.connection.sock.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 65536)
    return stream


def all_names(replica):
    found, after = {}, ""
    with replica.api(timeout=60) as a:
        while True:
            page = a.request("GET", f"/api/registry?limit=1000{after}").json()
            found.update({(e["env_id"], e["name"]): watch.owner(e) for e in page["entries"]})
            if "next" not in page:
                return found
            after = f"&cursor={page['next']}"


def change_both_ends(a, node_id):
    """Changes names that a slow watch has already sent, and names that it has not sent yet. For
    some of them the node ends and returns."""
    for name in ("n/000000", "n/000000/new", "n/099999", "n/099999/new"):
        assert a.put(name, 2, node_id).status in (200, 201)
    for name in (f"n/{node_id:06}", f"n/{NAMES - node_id:06}"):
        a.remove(name)
        assert a.put(f"{name}/down", node_id, 1).status in (200, 201)
        assert a.put(f"{name}/back", node_id, 1).status in (200, 201)
    assert a.request("DELETE", f"/api/nodes/{node_id}").status == 200
    assert a.request("PUT", f"/api/nodes/{node_id}", {"ttl_ms": 600000}).status in (200, 201)
    for name in (f"n/{node_id:06}", f"n/{NAMES - node_id:06}"):
        assert a.put(f"{name}/back", node_id, 2).status == 201


@pytest.mark.parametrize("is_history_lost", [False, True])
def test_a_slow_watch_gives_its_view_back(full, is_history_lost):
    """When the client continues to read, the watch continues from a newer view. If the history
    between both views is gone, it sends `reset` and begins again."""
    leader = full.leader()
    copy = watch.Copy()
    with leader.api(timeout=60) as a, slow_watch(leader) as stream:
        before = a.metric("callsign_watch_releases_total")
        for _ in range(1000):
            copy.take(next(stream))
        change_both_ends(a, 10)
        clusters.eventually("its view is released",
                            lambda: a.metric("callsign_watch_releases_total") > before,
                            clusters.LONG_WAIT_S)
        change_both_ends(a, 20)
        if is_history_lost:
            put_all(leader, 1)
            put_all(leader, 2)
        for event in stream.until("synced"):
            if event.kind == "reset":
                copy.lost()  # events before the reset are not used
            copy.take(event)
    assert copy.resets == int(is_history_lost)
    assert copy.names.items() ^ all_names(leader).items() == set()


def test_few_files_are_no_danger(folder):
    """With a low limit of open files, the replica accepts fewer connections and logs this. So
    clients can never use up the files that the storage needs."""
    replica = clusters.Replica(folder, 1)
    replica.wrapper = ["prlimit", "--nofile=400:400"]
    replica.start()
    replica.wait_ready()
    assert "event=file_limit_low files=400" in replica.log
    assert "http_connections=27 watch_streams=54 " in replica.log
    idle = flood(replica, 1000, pace=100)
    try:
        for i in range(100):
            with replica.api() as a:
                assert a.put(f"n{i}", 1, 1).status == 201
        assert descriptors(replica) < 300
    finally:
        close_all(idle)
    assert replica.terminate() == 0


def test_one_address_gets_only_its_share(folder):
    replica = clusters.Replica(folder, 1, ["--http-connections-per-client", "50"])
    replica.start()
    replica.wait_ready()
    mine = [api.connect(replica.http_port) for _ in range(50)]
    try:
        with pytest.raises((api.Lost, api.NotSent)):
            replica.ask("GET", "/livez")
        other = flood(replica, 1, b"GET /livez HTTP/1.1\r\nHost: localhost\r\n\r\n")
        other[0].settimeout(5)
        assert other[0].recv(4096).startswith(b"HTTP/1.1 200")
        close_all(other)
    finally:
        close_all(mine)
    replica.kill()
