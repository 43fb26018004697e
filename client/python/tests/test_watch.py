"""Watches miss no change and repeat none."""

import json
import os
import subprocess

import pytest
from support import LIMIT, command, scripted, take, until, warnings_of

from callsign import Client, Put, Remove, Unavailable
from callsign._stream import Stream

SYNCED = ("synced", "")


@pytest.fixture
def tried(monkeypatch):
    """The replicas to which watches have tried to connect."""
    replicas, connect = [], Stream._connect

    async def record(stream, index, begin):
        replicas.append(index + 1)
        return await connect(stream, index, begin)

    monkeypatch.setattr(Stream, "_connect", record)
    return replicas


def test_current_names_and_changes(client):
    client.put("w/a", 1, 1)
    with client.watch("w/") as watch, client.watch(name="w/b") as single:
        assert take(watch, 2) == [("put", "w/a"), SYNCED] and take(single, 1) == [SYNCED]
        with pytest.raises(TimeoutError):
            watch.next(0.01)
        client.batch([Put("w/b", 1, 2), Remove("w/a"), Put("other", 1, 1)])
        assert take(watch, 2) == [("put", "w/b"), ("remove", "w/a")]
        assert take(single, 1) == [("put", "w/b")]
        assert list(watch.entries.values()) == client.list("w/")
    assert list(watch) == []


def test_names_of_a_dead_node_are_removed(client):
    with client.watch() as watch:
        take(watch, 1)
        with client.session(ttl=600) as session:
            for name in "abc":
                session.put(name)
            client.put("b", 1, 1)
        assert take(watch, 6)[4:] == [("remove", "a"), ("remove", "c")]
        assert list(watch.entries) == ["b"]


def test_slow_reader_misses_nothing(client):
    names = [f"{i:04}" for i in range(2560)]
    with client.watch() as watch:
        take(watch, 1)
        for start in range(0, len(names), 128):
            client.batch(Put(name, 1, 1) for name in names[start : start + 128])
        assert take(watch, len(names)) == [("put", name) for name in names]


@pytest.mark.parametrize("fault", ["kill", "pause", "isolate"])
def test_resumes_on_another_replica(sandbox, own_client, tried, fault):
    own_client.put("old", 1, 1)
    with sandbox.client() as watcher, watcher.watch() as watch:
        take(watch, 2)
        getattr(sandbox, fault)(tried[-1])
        own_client.put("brief", 1, 1)
        own_client.remove("brief")
        own_client.remove("old")
        assert take(watch, 3) == [("put", "brief"), ("remove", "brief"), ("remove", "old")]


def test_waits_during_an_outage(sandbox, own_client):
    with own_client.watch() as watch:
        take(watch, 1)
        sandbox.lose_quorum()
        until(lambda: not watch.connected)
        sandbox.heal()
        own_client.put("a", 1, 1)
        while watch.next(LIMIT).kind == "synced":
            pass
        assert list(watch.entries) == ["a"]


@pytest.mark.callsign_sandbox(replicas=1)
def test_restore_is_reported_as_a_difference(sandbox, own_client, tmp_path):
    own_client.put("a", 1, 1)
    subprocess.run(command("snapshot", "save", tmp_path / "backup"), check=True)
    own_client.put("b", 1, 1)
    with own_client.watch() as watch:
        take(watch, 3)
        subprocess.run(command("snapshot", "restore", tmp_path / "backup", "--replace"), check=True)
        assert take(watch, 3) == [("remove", "b"), ("put", "a"), SYNCED]


def event(kind, revision, name=None, last=True):
    data = {"revision": revision, "mark": f"{revision:016}"}
    data |= {"name": name, "node_id": 1, "process_id": 1} if name else {}
    return f"event: {kind}\ndata: {json.dumps(data)}\n" + (f"id: {revision}\n\n" if last else "\n")


def stream(*events):
    return 200, "".join(events), {"Content-Type": "text/event-stream"}


def test_stream_that_ends_within_a_listing_or_a_revision():
    a, b, c = event("put", 1, "a", False), event("put", 3, "b", False), event("put", 3, "c")
    with scripted(
        stream("id: 0\n\n", event("put", 1, "gone", False)),
        stream(a, event("synced", 2), b, c[:-1]),
        stream(event("later", 3, last=False), b, c, event("reset", 9, last=False)),
        stream(a, b, event("synced", 9), event("put", 9, "not-after-9")),
        stream(event("put", 10, "d")),
    ) as server, Client(server.url) as client, client.watch() as watch:
        assert take(watch, 7) == [("put", "a"), SYNCED, ("put", "b"), ("put", "c"),
                                  ("remove", "c"), SYNCED, ("put", "d")]
        places = [(path.partition("after=")[2], headers["Callsign-Mark"])
                  for path, headers in server.requests[:4]]
        assert places == [("", None), ("", None), ("2", f"{2:016}"), ("", None)]


def test_other_server_ends_the_watch():
    with scripted((200, "<html>")) as server, Client(server.url) as client:
        with client.watch() as watch, pytest.raises(Unavailable, match="bad_answer"):
            watch.next(LIMIT)


@pytest.mark.callsign_sandbox(replicas=1)
def test_outage_is_reported_and_its_events_are_optional(sandbox, own_client, caplog):
    with own_client.watch("a", outages=True) as told, own_client.watch("ab") as plain:
        assert take(told, 1) == take(plain, 1) == [SYNCED]
        sandbox.kill(1)
        event = told.next(LIMIT)
        assert (event.kind, event.entry) == ("disconnected", None) and event.error.code
        until(lambda: "Cannot connect" in str(plain.error))
        with pytest.raises(TimeoutError, match="Cannot connect"):
            plain.next(0.01)
        sandbox.restart(1)
        assert take(told, 1) == [("reconnected", "")] and told.error is None
        own_client.put("abc", 1, 1)
        while not plain.entries:
            assert plain.next(LIMIT).kind in ("put", "synced")
    until(lambda: warnings_of(caplog, "'ab' works again"))
    assert len(warnings_of(caplog, "'ab'")) == 2


def test_streams_without_events_are_one_outage():
    with scripted(*[stream()] * 3, stream(event("synced", 2))) as server:
        with Client(server.url) as client, client.watch(outages=True) as watch:
            assert [kind for kind, _ in take(watch, 3)] == ["disconnected", "reconnected", "synced"]


def test_exact_name(client):
    client.batch([Put("leader", 1, 1), Put("leaderboard", 1, 1)])
    with client.watch("leader", exact=True) as watch:
        assert take(watch, 2) == [("put", "leader"), SYNCED]


def test_addresses_and_their_changes(client):
    def values(count):
        entries = [watch.next(LIMIT).entry for _ in range(count)]
        return [(entry.name, entry.address, entry.attributes) for entry in entries]

    with client.session(address="host:1", attributes={"zone": "a"}) as session:
        first = session.put("w/a")
        with client.watch("w/", addresses=True) as watch, client.watch("w/") as plain:
            assert values(1) == [("w/a", "host:1", {"zone": "a"})] and take(watch, 1) == [SYNCED]
            take(plain, 2)
            session.put("other")
            session.put("w/b")
            session.set_attributes({"zone": "b"})
            client.put("w/c", 1, 1)
            assert values(4) == [("w/b", "host:1", {"zone": "a"}), ("w/a", "host:1", {"zone": "b"}),
                                 ("w/b", "host:1", {"zone": "b"}), ("w/c", "", {})]
            assert watch.entries["w/a"].revision == first.revision
            assert take(plain, 2) == [("put", "w/b"), ("put", "w/c")]
            assert plain.entries["w/a"] == first


def test_holder_that_takes_a_lease_gets_an_address(shared, client, env_id):
    node_id = 1000 + env_id
    client.put("a", node_id, 1)
    with client.watch(addresses=True) as watch:
        take(watch, 2)
        subprocess.run(command("node", "up", node_id, "--address", "host:2"), check=True,
                       env=os.environ | shared.environ)
        assert watch.next(LIMIT).entry.address == "host:2"


def test_watch_returns_to_its_home(sandbox, own_client, tried, monkeypatch):
    monkeypatch.setattr("callsign._stream._RETURN", (0.1, 0.2))
    with own_client.watch() as watch:
        assert take(watch, 1) == [SYNCED]
        home = tried[0]
        sandbox.kill(home)
        own_client.put("a", 1, 1)
        assert take(watch, 1) == [("put", "a")]
        sandbox.restart(home)
        until(lambda: tried[-1] == home)
        own_client.put("b", 1, 1)
        assert take(watch, 1) == [("put", "b")]
