"""At each shared limit, a modest client is still served (docs/operations/sharing.md)."""

import base64
import contextlib
import json
import select
import socket
import subprocess

import pytest

import api
import cluster as clusters
import teams
from teams import request_bytes

LEASES_MAX = 65_536


@pytest.fixture
def stack():
    with contextlib.ExitStack() as one:
        yield one


def before_and_after_a_crash(cluster):
    yield 1
    cluster.leader().kill()
    cluster.wait_ready()
    yield 2
    cluster.wait_same()


def read_answer(sock):
    with sock.makefile("rb") as stream:
        return api.read_answer(stream)


def read_status(sock):
    return read_answer(sock).status


def is_read(sock):
    """Whether the replica has taken all bytes from its end of the connection."""
    ports = f"sport = {sock.getpeername()[1]} and dport = {sock.getsockname()[1]}"
    return subprocess.check_output(["ss", "-Htn", ports], text=True).split()[1:2] == ["0"]


def are_read(socks):
    """As is_read, for many connections to one replica."""
    port = socks[0].getpeername()[1]
    lines = subprocess.check_output(["ss", "-Htn", f"sport = {port}"], text=True)
    rows = [line.split() for line in lines.splitlines()]
    emptied = {int(row[4].rpartition(":")[2]) for row in rows if row[1] == "0"}
    return all(sock.getsockname()[1] in emptied for sock in socks)


def start_watch(team, stack, env_id=1):
    return read_status(team.send(stack, request_bytes("GET", f"/api/watch?env_id={env_id}")))


def assert_doctor_leads_to_top(admin, code):
    said = admin.callsign("doctor", "--json").stdout
    assert code in said and "callsign top" in said


def restore_own_backup(admin):
    backup = admin.ask("GET", "/api/snapshot").body
    assert admin.ask("PUT", "/api/snapshot?replace=true", backup).status == 200


def test_leases(new_cluster):
    cluster = new_cluster()
    admin, shop, faulty = teams.start(cluster)
    leak = [request_bytes("PUT", f"/api/nodes/{1000 + n}", {"ttl_ms": teams.TTL_MS})
            for n in range(LEASES_MAX + 10)]
    assert faulty.flood(leak, 64).count(200) == LEASES_MAX
    assert_doctor_leads_to_top(admin, "leases_short")
    for node_id in before_and_after_a_crash(cluster):
        assert shop.lease(node_id, attributes={"callsign.spare": ""}).status == 200
        assert shop.callsign("run", "report", "--", "true").returncode == 0
        assert faulty.lease(999).code == "too_many_nodes"
    restore_own_backup(admin)
    assert admin.usage_of("faulty")["leases"] == LEASES_MAX
    assert admin.usage_of("shop")["leases"] == 2


def test_names(new_cluster):
    cluster = new_cluster(flags=["--names-max-mib", "1"])
    admin, shop, faulty = teams.start(cluster)
    owner = {"node_id": 9, "process_id": 1}
    leak = [request_bytes("PUT", f"/api/registry/{n:01000}?env_id=7", owner) for n in range(1200)]
    assert 507 in faulty.flood(leak)
    assert_doctor_leads_to_top(admin, "names_short")
    for number in before_and_after_a_crash(cluster):
        assert shop.ask("PUT", f"/api/registry/cart-{number}", owner).status == 201
        assert faulty.callsign("run", "job", "--env", "7", "--", "true").returncode == 0
        assert faulty.ask("PUT", "/api/registry/more?env_id=7", owner).code == "registry_full"
    mixed = [{"op": "put", "name": "both", "env_id": env_id, **owner} for env_id in (1, 7)]
    assert b"registry_full" in admin.ask("POST", "/api/batch", {"ops": mixed}).body


def test_names_in_many_environments_leave_space_for_locks(new_cluster):
    admin, shop, _ = teams.start(new_cluster(1, flags=["--names-max-mib", "1"]))
    owner = {"node_id": 9, "process_id": 1}
    leak = [request_bytes("PUT", f"/api/registry/{n:01000}?env_id={10 + n}", owner)
            for n in range(4300)]
    assert 507 in admin.flood(leak)
    restore_own_backup(admin)
    assert shop.callsign("run", "job", "--", "true").returncode == 0


def test_leaked_locks_leave_space_for_other_environments(new_cluster):
    _, shop, faulty = teams.start(new_cluster(1, flags=["--names-max-mib", "1"]))
    assert faulty.lease(7).status == 200
    for part in range(110):
        locks = [{"name": f"{part}-{n:01000}", "process_id": 1} for n in range(50)]
        last = faulty.ask("POST", "/api/locks", {"node_id": 7, "env_id": 7, "acquire": locks})
    assert b"registry_full" in last.body
    assert shop.callsign("run", "job", "--", "true").returncode == 0
    assert shop.callsign("put", "cart", "1", "1").returncode == 0


def test_values(new_cluster):
    cluster = new_cluster(flags=["--values-max-mib", "1"])
    admin, shop, faulty = teams.start(cluster)
    assert faulty.ask("PUT", "/api/values/offset?env_id=7", b"").status == 201
    leak = [request_bytes("PUT", f"/api/values/{n}?env_id=7", bytes(1000)) for n in range(1000)]
    assert 507 in faulty.flood(leak)
    assert_doctor_leads_to_top(admin, "values_short")
    for number in before_and_after_a_crash(cluster):
        data = bytes(2000 * number)
        assert shop.ask("PUT", f"/api/values/new-{number}", data).status == 201
        assert faulty.ask("PUT", "/api/values/offset?env_id=7", data).status == 200
        assert faulty.ask("PUT", "/api/values/more?env_id=7", data).code == "values_full"


def test_values_that_fill_one_part_of_the_reserve_leave_the_next(new_cluster):
    admin, shop, _ = teams.start(new_cluster(1, flags=["--values-max-mib", "1"]))
    large = bytes(30_000)

    def write(target, data):
        return admin.flood([request_bytes("PUT", target.format(n), data) for n in range(10, 210)])

    assert set(write("/api/values/{}?env_id=7", b"")) == {201}
    for number, data in enumerate([b""] + [large] * 6):
        assert admin.ask("PUT", f"/api/values/{number}?env_id=2", data).status == 201
    assert 507 in write("/api/values/{}?env_id=7", large)
    assert admin.ask("PUT", "/api/values/0?env_id=2", large).status == 200
    assert shop.ask("PUT", "/api/values/offset", b"").status == 201
    assert 507 in write("/api/values/new?env_id={}", large)
    assert shop.ask("PUT", "/api/values/offset", large).status == 200
    assert 4 << 20 > admin.replica.metric("callsign_values_bytes") - len(large) > 3 << 20


@pytest.mark.parametrize("leaked", [
    "/api/watch?env_id=7",
    "/api/registry/absent?env_id=7&wait=30",
    "/api/nodes/7/locks?wait=30",
])
def test_streams(new_cluster, stack, leaked):
    cluster = new_cluster(1, flags=["--watch-streams", "20", "--http-threads", "1"])
    admin, shop, faulty = teams.start(cluster)
    assert faulty.lease(7).status == 200
    for _ in range(20):
        faulty.send(stack, request_bytes("GET", leaked))
    clusters.eventually("it has all", lambda: admin.usage_of("faulty")["streams"] == 20)
    assert_doctor_leads_to_top(admin, "capacity_short")
    assert [start_watch(shop, stack) for _ in range(4)] == [200] * 3 + [503]
    assert faulty.ask("GET", leaked).code == "overloaded"
    assert [admin.usage_of(name)["streams"] for name in ("shop", "faulty")] == [3, 20]
    assert cluster[1].metric("callsign_http_connections_pushed_total") == 0


def test_a_burst_of_watches_leaves_the_reserve(new_cluster, stack):
    admin, shop, faulty = teams.start(new_cluster(1, flags=["--watch-streams", "20"]))
    admin.replica.pause()
    burst = [faulty.send(stack, request_bytes("GET", "/api/watch?env_id=7")) for _ in range(40)]
    admin.replica.resume()
    assert [read_status(sock) for sock in burst].count(200) == 20
    assert start_watch(shop, stack) == 200


def test_a_leak_does_not_take_the_place_of_a_repeated_poll(new_cluster, stack):
    _, shop, faulty = teams.start(new_cluster(1, flags=["--watch-streams", "20"]))
    poll = "/api/registry/absent?wait=1"
    assert {start_watch(shop, stack) for _ in range(10)} == {200}
    assert shop.ask("GET", poll).status == 404
    assert [start_watch(faulty, stack, 7) for _ in range(11)] == [200] * 10 + [503]
    assert shop.ask("GET", poll).status == 404
    assert [start_watch(shop, stack) for _ in range(2)] == [200, 503]


def test_few_files_reduce_the_reserve_before_the_limits(new_cluster, stack):
    cluster = new_cluster(1, flags=["--watch-streams", "40", "--http-connections", "40"])
    cluster[1].wrapper = ["prlimit", "--nofile=404:404"]
    _, shop, faulty = teams.start(cluster)
    assert "wanted=420 http_connections=40 watch_streams=40 reserve=4 " in cluster[1].log
    assert [start_watch(faulty, stack, 7) for _ in range(41)] == [200] * 40 + [503]
    assert [start_watch(shop, stack) for _ in range(2)] == [200, 503]


def test_streams_without_tokens_count_for_their_address(new_cluster, stack):
    cluster = new_cluster(1, flags=["--watch-streams", "8", "--http-threads", "1"])
    replica = cluster.start().wait_ready()[1]

    def watch_from(host):
        sock = socket.create_connection((api.HOST, replica.http_port), 10, (host, 0))
        stack.enter_context(sock).sendall(request_bytes("GET", "/api/watch"))
        return read_status(sock)

    assert [watch_from("127.0.0.2") for _ in range(9)] == [200] * 8 + [503]
    assert [watch_from(f"127.0.0.{n}") for n in range(3, 7)] == [200, 200, 503, 503]
    assert replica.metric("callsign_http_streams") == 10
    assert replica.metric("callsign_http_connections_pushed_total") == 0


@pytest.mark.parametrize("leaked", ["GET /api/nodes/7", "POST /api/nodes/7/heartbeat"])
def test_connections(new_cluster, stack, leaked):
    cluster = new_cluster(1, flags=["--http-connections", "20", "--http-threads", "1"])
    _, shop, faulty = teams.start(cluster)
    assert faulty.lease(7).status == 200
    for _ in range(3):
        for _ in range(25):
            assert read_status(faulty.send(stack, request_bytes(*leaked.split()))) == 200
        answer = shop.ask("PUT", "/api/values/offset", b"1")
        assert answer.status < 300 and answer.headers["Connection"] != "close"


def test_idle_connections_do_not_displace_the_sessions_of_a_larger_client(new_cluster, stack):
    _, shop, faulty = teams.start(new_cluster(1, flags=["--http-connections", "20"]))
    assert shop.lease(1).status == 200
    sessions = [stack.enter_context(shop.connect()) for _ in range(16)]
    for _ in range(2):
        assert {one.request("POST", "/api/nodes/1/heartbeat").status for one in sessions} == {200}
        for _ in range(25):
            assert read_status(faulty.send(stack, request_bytes("GET", "/api/cluster"))) == 200
        assert shop.ask("GET", "/api/values/offset").status == 404


def test_busy_connections_leave_the_reserve(new_cluster, stack):
    cluster = new_cluster(1, flags=["--http-connections", "20", "--http-threads", "1",
                                    "--request-timeout-ms", "30000"])
    _, shop, faulty = teams.start(cluster)
    read = request_bytes("GET", "/api/registry?env_id=7&at_least=1")
    busy = [faulty.send(stack, read) for _ in range(20)]
    clusters.eventually("all wait", lambda: cluster[1].metric("callsign_requests_waiting") > 20)
    assert faulty.ask("GET", "/api/values/offset?env_id=7").code == "overloaded"
    assert {shop.ask("GET", "/api/values/offset").status for _ in range(30)} == {404}
    assert shop.ask("PUT", "/api/values/offset", b"1").status == 201
    assert {read_status(sock) for sock in busy} == {200}


def test_writes(new_cluster, stack):
    """Nothing commits while the followers are paused, so the backlog does not depend on speed."""
    cluster = new_cluster(flags=["--election-timeout-ms", "8000", "--http-threads", "1"])
    _, shop, faulty = teams.start(cluster)
    cluster.lead(cluster[1])
    for replica in cluster.followers():
        replica.pause()
    writes = [faulty.send(stack, request_bytes("PUT", f"/api/values/{n}?env_id=7", bytes(30_000)))
              for n in range(50)]
    small = faulty.send(stack, request_bytes("PUT", "/api/values/offset?env_id=7", b"1"))
    checkpoint = shop.send(stack, request_bytes("PUT", "/api/values/offset", bytes(30_000)))
    clusters.eventually("the backlog is refused",
                        lambda: len(select.select(writes, [], [], 0)[0]) >= 47)
    for replica in cluster:
        replica.resume()
    # The pause may cause an election, so the outcome of the admitted writes can be unknown.
    assert read_answer(checkpoint).code != "overloaded"
    assert read_answer(small).code != "overloaded"
    refused = {str(n) for n, sock in enumerate(writes) if read_answer(sock).code == "overloaded"}
    assert len(refused) == 47
    cluster.wait_ready()
    stored = faulty.ask("GET", "/api/values?env_id=7&keys_only=true").json()["values"]
    assert not refused & {value["key"] for value in stored}


@pytest.mark.parametrize("end", ["close", "revoke"])
def test_a_queued_write_ends_with_its_connection_or_token(new_cluster, stack, end):
    cluster = new_cluster(flags=["--election-timeout-ms", "8000", "--http-threads", "1",
                                 "--request-timeout-ms", "60000"])
    admin, _, faulty = teams.start(cluster)
    cluster.lead(cluster[1])
    for replica in cluster.followers():
        replica.pause()

    def wait_for(count):
        clusters.eventually("they wait",
                            lambda: admin.usage_of("faulty").get("connections") == count)

    for _ in range(8):
        faulty.send(stack, request_bytes("PUT", "/api/values/bulk?env_id=7", bytes(30_000)))
    wait_for(8)
    queued = faulty.send(stack, request_bytes("PUT", "/api/values/late?env_id=7", bytes(3000)))
    wait_for(9)
    if end == "close":
        queued.shutdown(socket.SHUT_WR)
    else:
        tokens = cluster.folder / "tokens"
        kept = [line for line in tokens.read_text().splitlines(True) if "faulty" not in line]
        tokens.write_text("".join(kept))
        clusters.eventually("it is gone", lambda: faulty.ask("GET", "/api/cluster").status == 401)
    for replica in cluster:
        replica.resume()
    assert read_status(queued) == {"close": 503, "revoke": 401}[end]
    cluster.wait_ready()
    assert admin.ask("GET", "/api/values/late?env_id=7").status == 404


@pytest.mark.parametrize("threads", [1, 4])
def test_writes_keep_their_order_behind_a_backlog(new_cluster, stack, threads):
    cluster = new_cluster(flags=["--election-timeout-ms", "20000", "--http-threads", str(threads),
                                 "--request-timeout-ms", "60000"])
    _, shop, _ = teams.start(cluster)
    cluster.lead(cluster[1])
    assert shop.lease(1).status == 200
    token = shop.lock(1, "job").json()["acquire"][0]["token"]
    for replica in cluster.followers():
        replica.pause()

    def send(request):
        sock = shop.send(stack, request)
        clusters.eventually("the replica has read it", lambda: is_read(sock))
        return sock

    def revision(sock):
        return read_answer(sock).json()["revision"]

    backlog = [send(request_bytes("PUT", "/api/values/bulk", bytes(30_000))) for _ in range(30)]
    old = [send(request_bytes("PUT", f"/api/values/{n}", bytes(4000))) for n in range(8)]
    checkpoint = request_bytes("PUT", f"/api/values/offset?lock=job&token={token}", b"1")
    passing = [send(checkpoint.replace(b"Host:", b"Callsign-Sequence: 1\r\nHost:")),
               send(request_bytes("PUT", "/api/nodes/2", {"ttl_ms": teams.TTL_MS}))]
    new = [send(request_bytes("PUT", f"/api/values/{n}", b"new")) for n in range(8)]
    name = send(request_bytes("PUT", "/api/registry/cart", {"node_id": 9, "process_id": 1}))
    for replica in cluster:
        replica.resume()
    assert max(map(revision, passing)) < revision(backlog[-1]) < revision(name)
    assert [read_status(sock) for sock in old + new] == [201] * 8 + [200] * 8
    assert {shop.ask("GET", f"/api/values/{n}").body for n in range(8)} == {b"new"}


def test_marked_checkpoints_pass_a_backlog_within_their_bound(new_cluster, stack):
    cluster = new_cluster(flags=["--election-timeout-ms", "20000", "--http-threads", "1",
                                 "--request-timeout-ms", "60000"])
    _, shop, _ = teams.start(cluster)
    cluster.lead(cluster[1])
    assert shop.lease(1).status == 200
    token = shop.lock(1, "job").json()["acquire"][0]["token"]
    guard = {"op": "guard", "name": "job", "token": token}
    mark, number = b"Callsign-Checkpoints: 1\r\n", b"Callsign-Sequence: 1\r\n"

    # One wait for each request would freeze the followers for so long that they drop the leader.
    def send(requests):
        socks = [shop.send(stack, request) for request in requests]
        clusters.eventually("the replica has read them", lambda: are_read(socks))
        return socks

    def batch(headers, ops):
        request = request_bytes("POST", "/api/batch", {"ops": ops})
        return request.replace(b"Host:", headers + b"Host:")

    def sets(count, size):
        value = base64.b64encode(bytes(size)).decode()
        return [{"op": "set", "key": f"shard/{n}", "value": value} for n in range(count)]

    def revision(sock):
        return read_answer(sock).json()["revision"]

    for turn in range(2):  # the second round needs the space that the first one has used
        for replica in cluster.followers():
            replica.pause()
        backlog = send([request_bytes("PUT", "/api/values/bulk", bytes(30_000))] * 90)
        waiting = send([
            batch(number, [guard, *sets(4, 1024)]),
            batch(mark, [guard, *sets(4, 1024)]),
            batch(mark, sets(1, 1)),
            batch(mark + number, [guard, *sets(2, 4000)]),
            batch(mark + number, [guard, *sets(20, 1), {"op": "unset_prefix", "prefix": "x"}]),
        ])
        # The most that a Go client has in flight.
        passing = send([batch(mark + number, [guard, *sets(2, 1780)])] * 32)
        waiting += send([batch(mark + number, [guard, *sets(16, 1024)])])
        fence = [{"op": "get", "name": "job"}]
        passing += send([batch(mark + b"Idempotency-Key: %d\r\n" % turn, fence)])
        for replica in cluster:
            replica.resume()
        last = max(map(revision, backlog))
        assert max(map(revision, passing)) < last < min(map(revision, waiting))


def test_memory(new_cluster, stack):
    """Each list reserves its memory, and then waits for a revision that does not exist yet."""
    cluster = new_cluster(1, flags=["--http-threads", "1", "--request-timeout-ms", "60000"])
    admin, shop, faulty = teams.start(cluster)
    for _ in range(100):
        faulty.send(stack, request_bytes("GET", "/api/values?env_id=7&limit=1000&at_least=999"))
    clusters.eventually("all wait", lambda: admin.usage_of("faulty").get("connections") == 100)
    assert cluster[1].metric("callsign_requests_waiting") < 100
    value = base64.b64encode(bytes(30_000)).decode()
    batch = json.dumps({"ops": [{"op": "set", "key": "offset", "value": value}]})
    assert shop.ask("POST", "/api/batch", batch).status == 200
    assert len(shop.ask("GET", "/api/values?limit=1000").json()["values"]) == 1
