"""Callsign-Writer: a write that its client has given up is refused after a later one.

tests/conformance/test_write_order.py has the side of the clients.
"""

import secrets

import pytest

from helpers.locks import Node
from helpers.upgrades import upgrade, wait_switched
from helpers.values import read, set_op, start, write

pytestmark = pytest.mark.essential

OWNER = {"node_id": 1, "process_id": 1}


class Writer:
    def __init__(self):
        self.id = secrets.token_hex(8)

    def headers(self, number, floor=0, key=None):
        return {"Callsign-Writer": f"{self.id} {number} {floor}",
                "Idempotency-Key": key or secrets.token_hex(8)}


@pytest.fixture
def writer():
    return Writer()


def test_a_number_below_the_floor_changes_nothing(shared, name, writer):
    later = write(shared[1], name, b"new", writer.headers(6, floor=5))
    assert (later.status, later.headers["callsign-ordered"]) == (201, "true")
    batch = {"ops": [{"op": "put", "name": name, **OWNER}, set_op(name, b"old")]}
    for replica in shared:
        for request in (("PUT", f"/api/values/{name}", b"old"),
                        ("DELETE", f"/api/values/{name}", None),
                        ("PUT", f"/api/registry/{name}", OWNER),
                        ("PUT", "/api/nodes/77", {"ttl_ms": 1000}),
                        ("POST", "/api/claims", {"name": name, "node_id": 1, "ttl_ms": 1000}),
                        ("POST", "/api/batch", batch)):
            refused = replica.ask(*request, writer.headers(4))
            assert (refused.status, refused.code) == (409, "write_superseded")
    assert read(shared[2], name).body == b"new"
    assert shared[2].ask("GET", f"/api/registry/{name}").status == 404
    assert write(shared[2], name, b"concurrent", writer.headers(5)).status == 200
    assert write(shared[2], name, b"another writer", Writer().headers(1)).status == 200


def test_a_retry_with_a_higher_number_is_applied_once(shared, name, writer):
    write(shared[1], name, b"first", writer.headers(5, floor=5))
    assert write(shared[1], name, b"second", writer.headers(4, key="k")).code == "write_superseded"
    applied = write(shared[2], name, b"second", writer.headers(9, floor=5, key="k"))
    assert applied.status == 200
    for number in 4, 10:
        repeated = write(shared[3], name, b"second", writer.headers(number, key="k"))
        assert repeated.body == applied.body


def test_a_refused_change_raises_the_floor(shared, name, writer):
    removal = shared[1].ask("DELETE", f"/api/values/{name}", None, writer.headers(2, floor=2))
    assert removal.code == "value_not_found"
    assert write(shared[2], name, b"late", writer.headers(1)).code == "write_superseded"


def test_an_acquire_raises_the_floor_and_is_never_refused(shared, name, writer):
    node = Node(shared[1])
    for suffix, number, floor in ("", 5, 5), ("/late", 1, 0):
        body = {"node_id": node.id, "acquire": [{"name": name + suffix, "process_id": 1}]}
        headers = {"Callsign-Writer": f"{writer.id} {number} {floor}"}
        assert shared[1].ask("POST", "/api/locks", body, headers).status == 200
    late = shared[2].ask("PUT", f"/api/registry/{name}", OWNER, writer.headers(4))
    assert late.code == "write_superseded"


@pytest.mark.parametrize("text", [
    "", "{id}", "{id} 1", "{id} 0 0", "{id} 1 2", "{id}  1 0", "{id} 1 0 0", "{id} -1 0", "ab 1 0",
    "0000000000000000 1 0", f"{{id}} {2**53} 0"])
def test_an_invalid_header_is_refused(shared, writer, text):
    headers = {"Callsign-Writer": text.format(id=writer.id)}
    assert write(shared[1], "a", b"", headers).code == "bad_header"


def test_the_floor_outlasts_snapshots_restarts_and_a_restore(new_cluster, writer):
    cluster = start(new_cluster, 3, ["--snapshot-threshold", "16", "--snapshot-trailing", "4"])
    leader, behind = cluster.leader(), cluster.followers()[0]
    behind.kill()
    write(leader, "a", b"new", writer.headers(5, floor=5))
    backup = leader.ask("GET", "/api/snapshot").body
    assert bytes.fromhex(writer.id)[::-1] not in backup
    for number in range(50):
        write(leader, number, b"")
    behind.start()
    cluster.wait_ready().wait_same()
    for replica in cluster:
        replica.kill()
    cluster.start().wait_ready()
    assert write(behind, "a", b"old", writer.headers(4)).code == "write_superseded"
    assert behind.ask("PUT", "/api/snapshot?replace=true", backup).status == 200
    assert write(behind, "a", b"old", writer.headers(4)).code == "write_superseded"
    cluster.wait_same()


def test_writes_stay_ordered_throughout_an_upgrade(released_cluster, writer):
    cluster = released_cluster().start().wait_ready()
    assert "callsign-ordered" in write(cluster[1], "a", b"", writer.headers(5, floor=5)).headers
    for upgraded in cluster:
        upgrade(upgraded)
        for replica in cluster.wait_ready():
            assert write(replica, "a", b"", writer.headers(4)).code == "write_superseded"
            assert "callsign-ordered" in write(replica, "a", b"", writer.headers(5)).headers
    wait_switched(cluster)
    assert write(cluster[2], "a", b"", writer.headers(4)).code == "write_superseded"
