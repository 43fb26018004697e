"""Watches miss no change and repeat none."""

import json
import subprocess

import pytest
from support import LIMIT, command, scripted, take, until

from callsign import Client, Put, Remove, Unavailable

SYNCED = ("synced", "")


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
def test_resumes_on_another_replica(sandbox, own_client, fault):
    own_client.put("old", 1, 1)
    with sandbox.client() as watcher, watcher.watch() as watch:
        take(watch, 2)
        getattr(sandbox, fault)(1)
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
