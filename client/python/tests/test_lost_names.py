"""A session reports the names that other programs replace or remove, and no others."""

import queue
import subprocess
from concurrent.futures import ThreadPoolExecutor

import pytest
from support import LIMIT, command, end_lease, holder, relay, until, warnings_of

from callsign import Client, Conflict, NotFound, Remove


def is_lookup(request):
    return request.path.startswith("/api/lookup")


def count_heartbeats(server):
    return sum("/heartbeat" in request.path for request in server.requests)


def await_heartbeats(server, count=3):
    goal = count_heartbeats(server) + count
    until(lambda: count_heartbeats(server) >= goal)


class Scene:
    """A session behind a relay, with the losses that it reports."""

    def __init__(self, server, session, lost):
        self.server, self.session, self.lost = server, session, lost

    def delay_check(self, client):
        """Lets the session begin a check, and returns its lookup, which is not forwarded yet."""
        self.session.put("trigger")
        self.server.delays = is_lookup
        client.remove("trigger")
        return self.server.delayed.get(timeout=LIMIT)

    def next_loss(self):
        return self.lost.get(timeout=LIMIT)

    def assert_no_further_loss(self, client):
        """Reports are in order, so the loss of a new name must be the next one."""
        await_heartbeats(self.server)
        self.session.put("last")
        client.remove("last")
        assert self.next_loss()[0] == "last"


@pytest.fixture
def scene(shared, env_id):
    lost = queue.Queue()
    with (relay(shared, lambda _: False) as server,
          Client(server.url, env_id=env_id, timeout=LIMIT) as own,
          own.session(ttl=3, on_lost=lambda *loss: lost.put(loss)) as session):
        yield Scene(server, session, lost)


def test_a_lost_name_is_reported_once_and_not_taken_back(shared, client, scene, caplog):
    for name in "replaced", "removed", "other process", "kept":
        scene.session.put(name, 1)
    entry = client.put("replaced", 7, 1)
    name, error = scene.next_loss()
    assert (name, type(error), error.current) == ("replaced", Conflict, entry)
    client.remove("removed")
    name, error = scene.next_loss()
    assert (name, type(error)) == ("removed", NotFound)
    client.put("kept", scene.session.node_id, 1)
    client.put("other process", scene.session.node_id, 2)
    assert scene.next_loss()[0] == "other process"

    client.remove("replaced")
    end_lease(shared, scene.session.node_id)
    until(lambda: holder(client, "kept"))
    scene.assert_no_further_loss(client)
    assert {entry.name for entry in client.list()} == scene.session.names == {"kept"}
    assert len(warnings_of(caplog, "has lost the name 'replaced'")) == 1


def test_own_changes_cause_no_lookup(scene):
    scene.session.put("a", 1)
    scene.session.put("a", 2)
    scene.session.put("b")
    scene.session.remove("b")
    scene.session.confirm(scene.session.claim("c"))
    await_heartbeats(scene.server)
    assert not any(map(is_lookup, scene.server.requests)) and scene.lost.empty()


def test_names_that_need_several_lookups(client, scene):
    names = [f"short/{i}" for i in range(300)] + [f"{i:ä>500}" for i in range(70)]
    with ThreadPoolExecutor(8) as pool:
        list(pool.map(scene.session.put, names))
    removed = set(names[::4])
    client.batch(map(Remove, removed))
    assert {scene.next_loss()[0] for _ in removed} == removed
    assert scene.session.names == set(names) - removed


def test_a_name_that_is_registered_again_during_the_check_is_not_lost(client, scene):
    lookup = scene.delay_check(client)
    lookup.forward()
    scene.session.put("trigger")
    scene.server.delays = lambda _: False
    lookup.deliver()
    scene.assert_no_further_loss(client)
    assert scene.session.names == {"trigger"}


def test_a_name_that_is_replaced_before_its_put_returns(client, scene):
    scene.server.delays = lambda request: request.path.startswith("/api/registry")
    with ThreadPoolExecutor() as pool:
        put = pool.submit(scene.session.put, "a")
        request = scene.server.delayed.get(timeout=LIMIT)
        request.forward()
        client.put("a", 7, 1)
        await_heartbeats(scene.server)
        request.deliver()
        put.result()
    assert scene.next_loss()[0] == "a"


def test_names_of_a_lease_that_ends_during_the_check_return(shared, client, scene):
    scene.session.put("a")
    lookup = scene.delay_check(client)
    scene.server.delays = lambda _: False
    end_lease(shared, scene.session.node_id)
    lookup.deliver()
    until(lambda: holder(client, "a"))
    assert "a" in scene.session.names


@pytest.mark.callsign_sandbox(replicas=1)
def test_names_that_a_restore_removes_during_the_check_return(sandbox, own_client, tmp_path):
    with (relay(sandbox, lambda _: False) as server, Client(server.url, timeout=LIMIT) as client,
          client.session(ttl=6) as session):
        subprocess.run(command("snapshot", "save", tmp_path / "backup"), check=True)
        session.put("a")
        lookup = Scene(server, session, None).delay_check(own_client)
        subprocess.run(command("snapshot", "restore", tmp_path / "backup", "--replace"), check=True)
        server.delays = lambda _: False
        lookup.deliver()
        until(lambda: holder(own_client, "a"))


def test_a_failed_check_is_retried(client, scene):
    lookup = scene.delay_check(client)
    await_heartbeats(scene.server)  # the check delays none
    scene.server.delays = lambda _: False
    for request in filter(is_lookup, scene.server.requests):
        request.finished.set()  # closes its connection
    assert scene.next_loss()[0] == "trigger" and lookup.response is None
