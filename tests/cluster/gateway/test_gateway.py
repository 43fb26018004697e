"""Keys, transactions and blocking reads of `callsign gateway`."""

import concurrent.futures
import contextlib

import pytest

import api
from cluster import eventually
from helpers.gateway_keys import op, stored

LARGEST = 512 << 10


@pytest.fixture
def gateway(shared, new_gateway):
    return new_gateway(shared)


@pytest.mark.essential
def test_a_key_is_an_ordinary_value(shared, gateway):
    assert gateway.ask("GET", "kv/plain").status == 404
    assert gateway.put("plain", b"\0\xff") is True
    assert shared[1].ask("GET", "/api/values/plain").body == b"\0\xff"
    shared[1].ask("PUT", "/api/values/plain", b"other")
    assert gateway.ask("GET", "kv/plain?raw").body == b"other"

    assert gateway.put(f"plain?flags={2**64 - 1}", b"x") is True
    before = gateway.pair("plain")
    assert before["Flags"] == 2**64 - 1
    assert gateway.put(f"plain?flags={2**64 - 1}", b"x") is True
    assert gateway.pair("plain") == before
    assert gateway.call("DELETE", "kv/plain") is True
    assert stored(shared, "plain") == []


@pytest.mark.essential
def test_an_outdated_guess_decides_nothing(shared, gateway, new_gateway):
    other = new_gateway(shared)
    gateway.put("guess", b"1")
    other.put("guess", b"2")
    gateway.put("guess", b"1")
    assert other.pair("guess")["Value"] == b"1"
    old = other.index("kv/guess")
    other.put("guess", b"3")
    assert gateway.put(f"guess?cas={old}") is False
    other.call("DELETE", "kv/guess")
    assert gateway.put("guess?cas=0") is True


def test_no_key_has_the_index_one(new_cluster, new_gateway):
    gateway = new_gateway(new_cluster(1).start().wait_ready())
    assert gateway.put("first") is True
    assert gateway.put("first?cas=1") is False


def test_concurrent_clients_lose_no_update_and_read_their_writes(shared, gateway, new_gateway):
    def count(through):
        done = 0
        while done < 8:
            pair = through.pair("counter")
            number = int(pair["Value"]) + 1
            if through.put(f"counter?cas={pair['ModifyIndex']}", str(number)):
                assert int(gateway.pair("counter")["Value"]) >= number
                done += 1

    gateway.put("counter", b"0")
    with concurrent.futures.ThreadPoolExecutor(6) as pool:
        list(pool.map(count, [gateway, new_gateway(shared)] * 3))
    assert gateway.pair("counter")["Value"] == b"48"


@pytest.mark.essential
def test_large_values_leave_no_parts(shared, gateway, rng):
    for size, values in (LARGEST, 17), (32769, 3), (32768, 1):
        data = rng.randbytes(size)
        assert gateway.put("large", data) is True
        assert gateway.pair("large")["Value"] == data
        assert gateway.pair("large?recurse")["Value"] == data
        assert gateway.call("GET", "kv/large?keys") == ["large"]
        assert len(stored(shared, "large")) == values
    assert stored(shared, "\x1e") == []


def test_the_parts_of_a_killed_gateway_are_invisible_and_removed(new_cluster, new_gateway):
    cluster = new_cluster(1).start().wait_ready()

    def interrupt_upload():
        victim = new_gateway(cluster)
        victim.put("big", b"old")
        with concurrent.futures.ThreadPoolExecutor(1) as pool:
            write = pool.submit(victim.put, "big", bytes(LARGEST))
            while not write.done() and not stored(cluster, "big\x1f"):
                pass
            victim.kill()
        return 0 < len(stored(cluster, "big\x1f")) < 16

    eventually("an upload is interrupted", interrupt_upload)
    gateway = new_gateway(cluster)
    assert gateway.pair("?recurse")["Value"] == b"old"
    eventually("the parts are removed", lambda: stored(cluster) == ["big"], timeout=60)


def test_a_missing_part_is_an_error_until_the_key_is_set(shared, gateway):
    gateway.put("torn", bytes(40000))
    shared[1].ask("DELETE", "/api/values?key=" + api.quote(stored(shared, "torn")[-1]))
    assert gateway.ask("GET", "kv/torn").status == 500
    gateway.put("torn", b"new")
    assert gateway.pair("torn")["Value"] == b"new"


def test_trees_of_several_pages_and_long_keys(shared, gateway):
    keys = [f"tree/{i // 50:02}/{i:03}".ljust(1000 if i < 50 else 0, "x") for i in range(550)]
    for at in range(0, len(keys), 50):
        gateway.call("PUT", "txn", [op("set", key, Flags=7) for key in keys[at:at + 50]])
    pairs = gateway.call("GET", "kv/tree/?recurse")
    assert [(p["Key"], p["Flags"]) for p in pairs] == [(key, 7) for key in keys]
    assert gateway.call("GET", "kv/tree/?keys&separator=/") == [f"tree/{i:02}/" for i in range(11)]
    assert gateway.call("DELETE", "kv/tree/?recurse") is True
    assert stored(shared, "tree/") == []


@pytest.mark.essential
def test_a_transaction_is_applied_whole_or_not_at_all(gateway):
    writes = [op("set", "txn/a", b"1"), op("set", "txn/b", b"2")]
    refused = gateway.ask("PUT", "txn", [*writes, op("check-not-exists", "txn/a")])
    assert (refused.status, [e["OpIndex"] for e in refused.json()["Errors"]]) == (409, [2])
    too_large = [op("set", f"txn/{i}", bytes(30000)) for i in range(3)]
    assert gateway.ask("PUT", "txn", too_large).status == 413
    assert gateway.ask("GET", "kv/txn/?recurse").status == 404

    results = gateway.call("PUT", "txn", [*writes, op("get-tree", "txn/")])["Results"]
    assert [r["KV"] for r in results[2:]] == gateway.call("GET", "kv/txn/?recurse")


@pytest.mark.essential
def test_blocking_reads_see_writes_and_earlier_deletions(new_cluster, new_gateway):
    gateway = new_gateway(new_cluster(1).start().wait_ready())
    index = gateway.index("kv/w/a")
    with concurrent.futures.ThreadPoolExecutor(8) as pool:
        reads = [pool.submit(gateway.pair, f"{path}index={index}")
                 for path in ["w/a?", "w/?recurse&"] * 4]
        assert gateway.index(f"kv/w/a?index={index}&wait=200ms") == index
        gateway.put("w/a", b"first")
        assert {read.result()["Value"] for read in reads} == {b"first"}

    gateway.put("w/b")
    index = gateway.index("kv/w/?keys")
    gateway.put("unrelated")
    assert gateway.index(f"kv/w/?keys&index={index}&wait=100ms") == index
    gateway.call("DELETE", "kv/w/b")
    assert gateway.call("GET", f"kv/w/?keys&index={index}") == ["w/a"]
    gateway.stop()
    assert gateway.start().call("GET", f"kv/w/?keys&index={index}") == ["w/a"]


@pytest.mark.parametrize("end", ["disconnect", "stop"])
def test_blocked_reads_end_with_their_connection(gateway, end):
    request = b"GET /v1/kv/idle?index=%d HTTP/1.1\r\nHost: localhost\r\n\r\n"
    request %= gateway.index("kv/idle")
    with contextlib.ExitStack() as clients:
        for _ in range(40):
            clients.enter_context(api.connect(gateway.port)).sendall(request)
        eventually("the reads have begun", lambda: gateway.count_threads() > 40)
        if end == "stop":
            gateway.stop()
        else:
            clients.close()
            eventually("the reads have ended", lambda: gateway.count_threads() < 20)
