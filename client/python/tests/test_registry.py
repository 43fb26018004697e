"""Names, batches and claims."""

import pickle
from concurrent.futures import ThreadPoolExecutor

import pytest
from support import LIMIT, holder

import callsign
from callsign import Claim, Conflict, Get, NotFound, Put, Refused, Remove


@pytest.mark.parametrize("name", ["a", "../a b+c&d=%41?#/", "größe/名前\n", "é" * 512],
                         ids=["plain", "reserved", "unicode", "longest"])
def test_put_get_list_remove(client, name):
    entry = client.put(name, 2**64 - 1, 7)
    assert (entry.name, entry.node_id, entry.process_id) == (name, 2**64 - 1, 7)
    assert client.get(name) == client.get(name, stale=True) == entry
    assert client.list(name) == [entry]
    assert client.remove(name) == entry
    for call in client.get, client.remove:
        with pytest.raises(NotFound):
            call(name)


@pytest.mark.parametrize("name", ["", "a\0", "\ud800", "x" * 1025], ids=range(4))
def test_invalid_name_is_refused(client, name):
    with pytest.raises(Refused, match="bad_name"):
        client.get(name)


def test_conditions(client):
    first = client.put("a", 1, 1, if_absent=True)
    for code, call in [
        ("name_taken", lambda: client.put("a", 2, 2, if_absent=True)),
        ("precondition_failed", lambda: client.put("a", 2, 2, if_revision=first.revision + 1)),
        ("precondition_failed", lambda: client.remove("a", if_revision=first.revision + 1)),
        ("not_owner", lambda: client.remove("a", if_owner=(0, 0))),
    ]:
        with pytest.raises(Conflict) as raised:
            call()
        copy = pickle.loads(pickle.dumps(raised.value))
        assert (copy.code, copy.current) == (code, first)
    for call in lambda: client.put("a", 2, 2, if_revision=0), lambda: client.put("a", -1, 2):
        with pytest.raises(Refused):
            call()
    second = client.put("a", 2, 2, if_revision=first.revision)
    assert client.remove("a", if_revision=second.revision, if_owner=(2, 2)) == second


def test_batch(client):
    old = client.put("old", 1, 1)
    with pytest.raises(Conflict) as raised:
        client.batch([Put("new", 1, 2), Get("old", if_absent=True)])
    assert (raised.value.index, raised.value.reason, raised.value.current) == (1, "name_taken", old)
    assert holder(client, "new") is None
    result = client.batch([Remove("old", if_owner=(1, 1)), Put("new", 1, 2), Get("none")])
    assert result.entries == (old, callsign.Entry("new", 1, 2, result.revision), None)


def test_list_reads_all_pages(client):
    names = [f"n/{i:04}" for i in range(1100)]
    for start in range(0, len(names), 110):
        client.batch(Put(name, 1, 1) for name in names[start : start + 110])
    client.put("other", 1, 1)
    assert [entry.name for entry in client.list("n/")] == names


def test_addresses(client):
    client.put("unleased", 1, 1)
    with client.session(address="host:1", attributes={"zone": "a"}) as session:
        session.put("leased")
        assert [entry.address for entry in client.list(addresses=True)] == ["host:1", ""]
        assert [entry.address for entry in client.list()] == [None, None]
        assert client.get("leased", address=True).address == "host:1"
        assert client.get("leased", addresses=True).attributes == {"zone": "a"}
        assert client.get("unleased", addresses=True).attributes == {}
        assert len({client.get("leased", addresses=True), client.get("leased")}) == 2
        assert client.get("unleased", address=True).address == ""
        assert client.node(session.node_id).attributes == {"zone": "a"}
    assert client.node(123456789) is None


def test_get_waits_for_a_name(client):
    with ThreadPoolExecutor() as pool:
        waiting = pool.submit(client.get, "late", wait=30)
        with pytest.raises(NotFound):
            client.get("late", wait=1)
        entry = client.put("late", 1, 1)
        assert waiting.result(LIMIT) == entry


def test_claims(client):
    first = client.claim("a", 1, ttl=600)
    assert isinstance(first, Claim) and 0 < first.expires_in <= 600
    with pytest.raises(Conflict, match="name_claimed"):
        client.claim("a", 2)
    with ThreadPoolExecutor() as pool:
        waiting = pool.submit(client.claim, "a", 2, ttl=600, wait=30)
        client.abort(first)
        entry = client.confirm(waiting.result(LIMIT), 9)
    assert (entry.node_id, entry.process_id) == (2, 9)
    assert client.claim("a", 3) == entry
    with pytest.raises(Conflict, match="claim_not_found"):
        client.confirm(first, 1)
