"""Values, and the writes that locks guard."""

import pytest
from support import LIMIT

from callsign import (
    CheckValue,
    Conflict,
    LeadershipLost,
    LockLost,
    NotFound,
    Put,
    Refused,
    RemoveValue,
    SetValue,
    Value,
)

FULL = bytes(range(256)) * 128


@pytest.mark.parametrize("data", [b"", b'{"code":"no_leader"}', FULL], ids=len)
def test_conditions(client, data):
    key = "../a b//%41?"
    first = client.set_value(key, data, if_absent=True)
    assert client.get_value(key) == client.get_value(key, stale=True) == Value(key, data, first)
    second = client.set_value(key, data, if_revision=first)
    with pytest.raises(Conflict, match="value_exists"):
        client.set_value(key, b"", if_absent=True)
    with pytest.raises(Conflict, match="precondition_failed"):
        client.remove_value(key, if_revision=first)
    client.remove_value(key, if_revision=second)
    with pytest.raises(NotFound):
        client.get_value(key)


def test_a_list_has_all_pages_and_no_refused_value(client):
    values = [Value(f"{i:02}", FULL, client.set_value(f"{i:02}", FULL)) for i in range(40)]
    with pytest.raises(Refused, match="body_too_large"):
        client.set_value("large", FULL + b"x")
    with pytest.raises(TypeError):
        client.set_value("number", 7)
    assert client.list_values() == values


def test_a_former_holder_cannot_write(client):
    with client.session(ttl=600) as session:
        with session.lock("job") as lock:
            lock.set_value("job", b"first")
        with client.lead("job", ttl=600) as leader:
            assert client.get_value("job").data == b"first"
            leader.set_value("job", b"second")
            with pytest.raises(LockLost):
                lock.set_value("job", b"late")
            with pytest.raises(LockLost):
                client.batch([lock.guard, RemoveValue("job")])
            client.remove("job")
            with pytest.raises(LeadershipLost):
                leader.remove_value("job")
    assert client.get_value("job").data == b"second"


def test_a_watch_has_values_and_names_in_their_order(client):
    def take(count):
        events = [watch.next(LIMIT) for _ in range(count)]
        return [(event.kind, event.name, event.more) for event in events]

    old = client.set_value("a", FULL)
    with client.watch(values=True) as watch:
        assert take(2) == [("set", "a", True), ("synced", "", False)]
        assert watch.values["a"].data == FULL
        done = client.batch([SetValue("b", b""), Put("b", 1, 1), RemoveValue("a"), CheckValue("c")])
        assert done.revisions == (done.revision, done.revision, old, None)
        assert take(3) == [("set", "b", True), ("put", "b", True), ("unset", "a", False)]
        assert watch.values == {"b": Value("b", b"", done.revision)}


def test_a_list_of_names_has_attributes(client):
    with client.session(ttl=600, attributes={"zone": "a"}) as session:
        session.put("worker", 1)
        [entry] = client.list(attributes=True)
    assert entry.attributes["zone"] == "a"


def test_a_check_for_absence_has_no_revision(client):
    done = client.batch([CheckValue("absent", if_absent=True), SetValue("begun", b"")])
    assert done.revisions == (None, done.revision)


def test_single_pages(client):
    revision = client.batch([SetValue("p/a", b"one"), SetValue("p/b", b"two")]).revision
    first = client.list_values_page("p/", limit=1, keys_only=True)
    assert (first.keys, first.sizes, first.values) == (("p/a",), (3,), ())
    last = client.list_values_page("p/", cursor=first.next)
    assert (last.values, last.next) == ((Value("p/b", b"two", revision),), None)
