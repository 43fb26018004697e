"""Trees of keys in `callsign gateway`: transactions, folders, indexes, and what they cost."""

import concurrent.futures
import contextlib
import threading
import time
import types

import pytest

import api
import links
from cluster import eventually
from helpers.gateway_keys import op, stored

PREFIX_MAX = 10000


class TappedLink(links.Link):
    """Calls `on_data` before it forwards data, in both directions."""

    def __init__(self, replica, on_data):
        self.on_data = on_data
        super().__init__((api.HOST, 0), (api.HOST, replica.http_port))

    def _pass(self, source, target, is_inbound=False):
        def send(data):
            self.on_data(data)
            target.sendall(data)

        super()._pass(source, types.SimpleNamespace(sendall=send, shutdown=target.shutdown))


@pytest.fixture
def alone(new_cluster):
    return new_cluster(1).start().wait_ready()


@pytest.fixture
def gateway(alone, new_gateway):
    return new_gateway(alone)


@pytest.fixture
def tapped(alone, new_gateway):
    with contextlib.ExitStack() as stack:
        def start(on_data):
            link = TappedLink(alone[1], on_data)
            stack.callback(link.close)
            front = types.SimpleNamespace(access=alone[1].access, http_port=link.port)
            return new_gateway([front], "--fixed-endpoints")

        yield start


def fill(gateway, keys, data=b"", **more):
    for at in range(0, len(keys), 64):
        gateway.call("PUT", "txn", [op("set", key, data, **more) for key in keys[at:at + 64]])


def numbered(prefix, count):
    return [f"{prefix}{i:05}" for i in range(count)]


@contextlib.contextmanager
def repeating(step, workers):
    done = threading.Event()

    def work(number):
        while not done.is_set():
            step(number)

    with concurrent.futures.ThreadPoolExecutor(workers) as pool:
        results = pool.map(work, range(workers))
        try:
            yield
        finally:
            done.set()
        list(results)


def test_writes_that_check_one_lock_run_concurrently(tapped):
    keys = numbered("secret/", 8)
    arrived = set()

    def hold_until_all_have_arrived(data):
        if found := [key for key in keys if key.encode() in data]:
            arrived.update(found)
            eventually("all writes are in progress", lambda: len(arrived) == len(keys))

    gateway = tapped(hold_until_all_have_arrived)
    session = gateway.session()
    assert gateway.put(f"lock?acquire={session}") is True
    check = op("check-session", "lock", Session=session)
    with concurrent.futures.ThreadPoolExecutor(len(keys)) as pool:
        list(pool.map(lambda key: gateway.call("PUT", "txn", [check, op("set", key)]), keys))
    assert gateway.call("GET", "kv/secret/?keys") == keys


def test_writes_that_share_a_batch_have_their_own_results(tapped):
    batch_sizes = []

    def slow_down(data):
        batch_sizes.append(data.count(b'"op":"set"'))
        time.sleep(0.02)

    def race(number):
        won = gateway.put(f"race/{number // 2}?cas=0", str(number)) if number % 16 < 2 else None
        result, = gateway.call("PUT", "txn", [op("set", f"own/{number}")])["Results"]
        return won, result["KV"]

    gateway = tapped(slow_down)
    # Three times the gateway's senders. More threads would slow the link, which is in this process.
    with concurrent.futures.ThreadPoolExecutor(24) as pool:
        results = list(pool.map(race, range(640)))
    assert max(batch_sizes) > 1
    written = sorted((pair for _, pair in results), key=lambda pair: pair["Key"])
    assert gateway.call("GET", "kv/own/?recurse") == written
    winners = [number for number, (won, _) in enumerate(results) if won]
    assert winners == [int(gateway.pair(f"race/{i}")["Value"]) for i in range(0, 320, 8)]


@pytest.mark.parametrize("flags", [0, 7])
@pytest.mark.parametrize("verb", ["get-tree", "delete-tree"])
def test_a_transaction_notices_a_key_that_is_added_to_its_tree(gateway, tapped, verb, flags):
    added = []

    def add_key_before_commit(data):
        if b"check_prefix" in data and len(added) < 2:
            added.append(f"t/late{len(added)}")
            gateway.put(f"{added[-1]}?flags={flags}")

    old = numbered("t/", 200)
    fill(gateway, old, Flags=flags)
    response = tapped(add_key_before_commit).call("PUT", "txn", [op(verb, "t/"), op("set", "t/z")])
    expected = [*old, *added, "t/z"] if verb == "get-tree" else ["t/z"]
    assert added
    assert [result["KV"]["Key"] for result in response["Results"]] == expected
    assert gateway.call("GET", "kv/t/?keys") == expected


def test_a_deleted_tree_frees_its_locks_and_takes_a_large_key(alone, gateway, rng):
    data = rng.randbytes(40000)
    fill(gateway, numbered("t/", 100))
    gateway.put("t/large", bytes(70000))
    assert gateway.put(f"t/lock?acquire={gateway.session(LockDelay='15s')}") is True
    gateway.call("PUT", "txn", [op("delete-tree", "t/"), op("set", "t/00001", data)])
    assert gateway.pair("t/?recurse")["Value"] == data
    assert len(stored(alone, "t/")) == 3
    assert alone[1].ask("GET", "/api/registry/t/lock").status == 404


def test_deleting_everything_spares_an_upload_and_the_catalog(gateway, tapped, rng):
    data, deletions = rng.randbytes(100000), []

    def delete_before_last_parts(request):
        if b'/2"' in request and not deletions:
            deletions.append(gateway.call("DELETE", "kv/?recurse"))

    assert gateway.ask("PUT", "agent/service/register", {"Name": "shop"}).status == 200
    before = eventually("it is published", lambda: gateway.call("GET", "catalog/service/shop"))
    fill(gateway, ["large", "other"])
    assert tapped(delete_before_last_parts).put("large", data) is True
    assert deletions == [True]
    assert gateway.pair("?recurse")["Value"] == data
    assert gateway.call("GET", "catalog/service/shop") == before


def test_a_large_tree_is_listed_and_deleted_without_being_read(alone, gateway, tapped):
    fill(gateway, numbered("t/a/", PREFIX_MAX) + numbered("t/b/", 2000))
    gateway.put("t/a/!large", bytes(40000))
    gateway.put("t/c?flags=1")
    eventually("the first gateway sweeps",
               lambda: alone[1].ask("GET", "/api/registry/%1esweeper").status == 200)
    traffic = []
    metered = tapped(traffic.append)
    assert metered.ask("PUT", "txn", [op("delete-tree", "t/")]).status == 413
    assert metered.call("GET", "kv/t/?keys&separator=/") == ["t/a/", "t/b/", "t/c"]
    assert metered.call("DELETE", "kv/t/?recurse") is True
    assert sum(map(len, traffic)) < 50000
    assert stored(alone) == []


def test_a_blocked_read_receives_no_other_contents(gateway, tapped):
    traffic = []
    idle = tapped(traffic.append)
    with concurrent.futures.ThreadPoolExecutor(1) as pool:
        read = pool.submit(idle.pair, f"last?index={idle.index('kv/last')}")
        eventually("the watch has begun", lambda: b"/api/watch" in b"".join(traffic))
        gateway.put("state", bytes(400000))
        gateway.put("last", b"x")
        assert read.result()["Value"] == b"x"
    assert sum(map(len, traffic)) < 100000


def test_a_large_value_goes_directly_to_the_leader(cluster, new_gateway):
    traffic = []
    follower = cluster.followers()[0]
    with contextlib.closing(TappedLink(follower, traffic.append)) as link:
        front = types.SimpleNamespace(access=follower.access, http_port=link.port)
        assert new_gateway([front, cluster.leader()]).put("state", bytes(400000)) is True
    assert 0 < sum(map(len, traffic)) < 100000


def test_a_folder_is_listed_only_if_it_has_a_key(alone, gateway):
    session = gateway.session(Behavior="delete")
    for key in "ended/a", "mixed/a":
        assert gateway.put(f"{key}?acquire={session}") is True
    gateway.put("mixed/b")
    gateway.put("large", bytes(40000))
    alone[1].ask("PUT", "/api/values/uploading/a%1f4000000000000000/0", b"x")
    gateway.call("PUT", f"session/destroy/{session}")
    assert gateway.call("GET", "kv/?keys&separator=/") == ["large", "mixed/"]


def test_reads_of_a_tree_finish_while_it_changes(gateway):
    def cycle(number):
        session = gateway.session()
        for verb in "lock", "unlock":
            twins = [op("set", key, f"{verb}{session}".encode()) for key in ("a", "z")]
            gateway.call("PUT", "txn", [op(verb, f"job/{number}", Session=session), *twins])
        gateway.call("PUT", f"session/destroy/{session}")

    fill(gateway, ["a", "z", *numbered("m/", 3000)])
    with repeating(cycle, 4):
        for _ in range(5):
            assert len(gateway.call("GET", "kv/?recurse")) > 3000
            assert "m/" in gateway.call("GET", "kv/?keys&separator=/")
            first, *_, last = gateway.call("PUT", "txn", [op("get-tree", "")])["Results"]
            assert first["KV"]["Value"] == last["KV"]["Value"]


@pytest.mark.parametrize("path", ["kv/c/?recurse", "kv/c/?keys&separator=/", "session/list?"])
def test_an_unchanged_result_keeps_its_index(gateway, path):
    fill(gateway, ["c/a", "c/b/c"])
    session = gateway.session()
    index = gateway.index(path)
    with concurrent.futures.ThreadPoolExecutor(1) as pool:
        read = pool.submit(gateway.pair, f"last?index={index}")
        fill(gateway, [*numbered("other/", 9000), "last"])  # more than the gateway's log has
        read.result()
    assert gateway.index(f"{path}&index={index}&wait=100ms") == index
    assert gateway.index(path) == index
    gateway.call("DELETE", "kv/c/a")
    gateway.call("PUT", f"session/destroy/{session}")
    assert gateway.index(f"{path}&index={index}") > index


def test_the_index_of_another_gateway_hides_no_deletion(alone, gateway, new_gateway):
    other = new_gateway(alone)
    gateway.put("c/a")
    gateway.index("kv/c/?keys")
    other.put("c/brief")
    index = other.index("kv/c/?keys")
    other.call("DELETE", "kv/c/brief")
    assert gateway.index(f"kv/c/?keys&index={index}") > index


def test_blocking_on_the_highest_index_of_the_keys_is_no_busy_loop(gateway):
    fill(gateway, ["c/a", "c/b"])
    gateway.call("DELETE", "kv/c/a")
    path = f"kv/c/?keys&index={gateway.index('kv/c/b')}"
    begun = time.monotonic()
    for _ in range(6):
        assert gateway.call("GET", path) == ["c/b"]
    assert time.monotonic() - begun > 1


def test_a_session_that_ends_before_the_last_scan_is_noticed(alone, tapped):
    """Blocked reads wait for changes after that scan, so they need the removal of its key."""
    sessions = []

    def end_one_session(data):
        if data.startswith(b"GET /api/values?") and b"prefix=job" in data and sessions:
            gateway.call("PUT", f"session/destroy/{sessions.pop()}")

    gateway = tapped(end_one_session)
    for number in range(3):
        sessions.append(gateway.session(Behavior="delete"))
        assert gateway.put(f"job/{number}?acquire={sessions[-1]}") is True
    assert gateway.ask("GET", "kv/job/?recurse").status in (200, 404)
    assert [key for key in stored(alone) if not key.endswith("\x1f")] == [
        f"job/{number}" for number in range(len(sessions))]
    assert len(sessions) < 3


def test_a_slow_replica_is_not_reported_as_a_missing_leader(tapped):
    resumed = threading.Event()
    response = tapped(lambda _data: resumed.wait()).ask("GET", "kv/?recurse")
    resumed.set()
    assert response.status == 500
    assert b"leader" not in response.body
