"""The rule about the order of writes in docs/internals/clients.md, in all clients."""

import contextlib

import drivers
import gateway as gateways
import pytest
from lock_scene import LockScene

import cluster as clusters

SHORT_MS = 1500  # for calls that end at their deadline
LONG_MS = clusters.WAIT_S * 1000
OLD, NEW = 1001, 2002  # no other part of a request ends like this, or has it as a process

each_writer = pytest.mark.parametrize(("client", "verb"), [
    *((client, "put") for client in (*drivers.ALL, *drivers.SMALL)),
    *((client, "set") for client in (*drivers.WITH_LEASES, *drivers.SMALL))])


class Scene(LockScene):
    """A client that writes the name or key "a" through a relay."""

    def start_writer(self, client):
        running = drivers.Writer(client, self.environment(), self.folder / "writer")
        writer = self.stack.enter_context(running)
        writer.wait_for("ready")
        return writer

    def stored(self, verb):
        """The value, or the process of the name. None if there is none."""
        response = self.replica.ask("GET", "/api/values/a" if verb == "set" else "/api/registry/a")
        if response.status == 404:
            return None
        return int(response.body) if verb == "set" else response.json()["process_id"]

    def delay(self, number):
        pattern = rf'(?:"process_id": ?|HTTP/1\.1){number}\b'
        self.gateway.set(gateways.DELAY, pattern)
        return pattern


@pytest.fixture
def scene(folder):
    with contextlib.ExitStack() as stack:
        yield Scene(stack, folder)


def abandon(scene, writer, verb):
    """Leaves a copy of a write in the relay."""
    pattern = scene.delay(OLD)

    def is_sent():
        assert not writer.succeeds(verb, "a", OLD, SHORT_MS)
        return scene.gateway.seen(pattern)

    clusters.eventually("the write is sent before its deadline", is_sent)


@each_writer
def test_an_abandoned_write_does_not_replace_a_later_one(scene, client, verb):
    writer = scene.start_writer(client)
    abandon(scene, writer, verb)
    assert writer.succeeds(verb, "a", NEW, LONG_MS)
    scene.gateway.release()
    assert scene.stored(verb) == NEW


@pytest.mark.parametrize("client", [*drivers.ALL, *drivers.SMALL])
def test_an_abandoned_put_does_not_undo_a_later_removal(scene, client):
    writer = scene.start_writer(client)
    assert writer.succeeds("put", "a", NEW, LONG_MS)
    abandon(scene, writer, "put")
    assert writer.succeeds("remove", "a", LONG_MS)
    scene.gateway.release()
    assert scene.stored("put") is None


@each_writer
def test_the_copy_of_a_finished_write_does_not_replace_a_later_one(scene, client, verb):
    scene.gateway.evicts_keys = True
    writer = scene.start_writer(client)
    pattern = scene.delay(OLD)
    writer.begin(verb, "a", OLD, LONG_MS)
    scene.wait_requests(pattern, 1)
    scene.gateway.set(gateways.PASS)
    assert writer.has_succeeded()
    assert writer.succeeds(verb, "a", NEW, LONG_MS)
    scene.gateway.release()
    assert scene.stored(verb) == NEW


@each_writer
def test_a_late_write_is_applied_if_nothing_has_followed(scene, client, verb):
    """So the other tests pass because of the later write, and not because the relay fails."""
    writer = scene.start_writer(client)
    abandon(scene, writer, verb)
    scene.gateway.release()
    assert scene.stored(verb) == OLD
