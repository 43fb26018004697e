"""Sessions of all clients. That of the C library is its keeper, which leaves an undecided change to
the program, and whose attributes are fixed. The same holds for the small clients."""

import contextlib
import signal

import drivers
import gateway as gateways
import pytest

import cluster as clusters
import sandboxes

TTL_MS = 3000  # a session notices a lost lease after a third of it
LONG_TTL_MS = 600_000
SHORT_MS = 3000  # for calls that end at the deadline

each_client = pytest.mark.parametrize("client", [*drivers.COMPLETE, *drivers.SMALL])


class Scene:
    """One replica, and sessions that reach it through a gateway."""

    def __init__(self, stack, folder):
        self.stack, self.folder = stack, folder
        self.sandbox = stack.enter_context(sandboxes.Sandbox(folder, "--replicas", "1"))
        self.gateway = stack.enter_context(gateways.Gateway(self.sandbox.endpoints[0]))

    def start(self, client, ttl_ms=TTL_MS, timeout_ms=clusters.WAIT_S * 1000):
        env = {**self.sandbox.env, "CALLSIGN_ENDPOINTS": self.gateway.endpoint,
               "DRIVER_TIMEOUT_MS": str(timeout_ms)}
        session = self.stack.enter_context(
            drivers.Session(client, env, self.folder / "session", ttl_ms))
        session.wait_for("node")
        return session

    def do(self, *words):
        done = self.sandbox.callsign(*words)
        assert done.returncode == 0, done.stderr
        return done.stdout

    def names(self):
        """(node, process) by name."""
        rows = [line.split("\t") for line in self.do("list").splitlines()]
        return {row[-1]: (row[0], int(row[1])) for row in rows}

    def wait_names(self, expected):
        clusters.eventually(f"the names are {expected}", lambda: self.names() == expected)


@pytest.fixture
def scene(folder):
    with contextlib.ExitStack() as stack:
        yield Scene(stack, folder)


@each_client
def test_closing_releases_only_its_names(scene, client):
    session = scene.start(client, LONG_TTL_MS)
    for name in "kept", "removed", "replaced":
        assert session.call("put", name, 1) == "ok"
    assert session.call("remove", "removed", 1) == "ok"
    scene.do("put", "replaced", 7, 7)
    assert session.call("put", "replaced", 1, "if-absent") == "refused name_taken"
    session.call("remove", "replaced", 1)
    assert scene.names() == {"kept": (session.node, 1), "replaced": ("7", 7)}
    session.close()
    assert scene.names() == {"replaced": ("7", 7)}
    assert session.log() == []


@each_client
def test_names_last_as_long_as_the_program(scene, client):
    session = scene.start(client)
    assert session.call("put", "a", 1) == "ok"
    entry = scene.do("get", "a")
    scene.do("node", "up", 7, "--ttl", f"{TTL_MS}ms")
    scene.do("put", "clock", 7, 7)
    scene.wait_names({"a": (session.node, 1)})
    assert scene.do("get", "a") == entry
    session.process.kill()
    scene.wait_names({})


@each_client
def test_free_names_return_after_a_lost_lease_and_others_are_reported(scene, client):
    session = scene.start(client)
    for process, name in enumerate(("free", "taken", "removed")):
        assert session.call("put", name, process) == "ok"
    assert session.call("remove", "removed", 2) == "ok"
    scene.gateway.set(gateways.LOSE_REQUEST)
    scene.do("node", "down", "--force", session.node)
    scene.do("put", "taken", 7, 7)
    scene.gateway.set(gateways.PASS)
    session.wait_for("lost")
    scene.wait_names({"free": (session.node, 0), "taken": ("7", 7)})
    reader = "c" if client in drivers.SMALL else client  # these cannot read a node
    assert drivers.call(reader, scene.sandbox.env, "node", session.node) == "ok here:1 a"

    # The lost name is forgotten.
    scene.do("remove", "taken")
    scene.do("node", "down", "--force", session.node)
    scene.wait_names({"free": (session.node, 0)})
    session.close()
    assert session.told("lost") == ["taken"]
    changes = scene.sandbox.ask(1, "GET", "/api/history?name=taken").json()["changes"]
    assert [change["node_id"] for change in changes if change["event"] == "put"] == [
        int(session.node), 7]


@pytest.mark.parametrize("client", drivers.COMPLETE)
def test_an_unknown_node_is_not_found(scene, client):
    assert drivers.call(client, scene.sandbox.env, "node", 7) == "not_found"


@pytest.mark.parametrize("client", drivers.GO_AND_PYTHON)
def test_new_attributes_keep_the_names_and_outlast_the_lease(scene, client):
    session = scene.start(client)
    assert session.call("put", "a", 1) == "ok"
    entry = scene.do("get", "a")
    assert session.call("zone", "b") == "ok"
    assert drivers.call(client, scene.sandbox.env, "node", session.node) == "ok here:1 b"
    assert scene.do("get", "a") == entry
    scene.do("node", "down", "--force", session.node)
    scene.wait_names({"a": (session.node, 1)})
    assert drivers.call(client, scene.sandbox.env, "node", session.node) == "ok here:1 b"


@pytest.mark.parametrize("client", [*drivers.GO_AND_PYTHON, *drivers.SMALL])
@pytest.mark.parametrize("later", ["put", "remove"])
def test_a_cancelled_put_that_arrives_late_undoes_no_later_change(scene, client, later):
    session = scene.start(client, LONG_TTL_MS)
    scene.gateway.set(gateways.DELAY, "late")
    session.begin("put", "late", 1)
    clusters.eventually("the put is sent", lambda: scene.gateway.delayed)
    session.process.send_signal(signal.SIGUSR1)
    assert session.result() == "cancelled"
    assert session.call("put", "other", 1) == "ok"  # another name does not wait
    scene.gateway.set(gateways.PASS)
    expected = {"other": (session.node, 1)}
    if later == "put":
        assert session.call("put", "late", 2) == "ok"
        expected["late"] = (session.node, 2)
    else:
        assert session.call("remove", "late", 1) == "ok"
    scene.gateway.release()
    assert scene.names() == expected


@pytest.mark.parametrize("client", drivers.GO_AND_PYTHON)
@pytest.mark.parametrize("fault", [gateways.LOSE_REQUEST, gateways.LOSE_RESPONSE])
def test_an_undecided_put_is_completed_and_kept(scene, client, fault):
    session = scene.start(client, timeout_ms=SHORT_MS)
    scene.gateway.set(fault, "undecided")
    assert session.call("put", "undecided", 1, "if-absent") == "unknown"
    scene.gateway.set(gateways.PASS)
    scene.wait_names({"undecided": (session.node, 1)})
    scene.do("node", "down", "--force", session.node)
    scene.wait_names({"undecided": (session.node, 1)})
    assert session.told("lost") == []


@pytest.mark.parametrize("client", drivers.GO_AND_PYTHON)
def test_an_undecided_put_that_is_refused_is_reported(scene, client):
    session = scene.start(client, timeout_ms=SHORT_MS)
    scene.gateway.set(gateways.LOSE_REQUEST, "undecided")
    assert session.call("put", "undecided", 1, "if-absent") == "unknown"
    scene.do("put", "undecided", 7, 7)
    scene.gateway.set(gateways.PASS)
    assert session.wait_for("lost") == ["lost", "undecided"]
    assert scene.names() == {"undecided": ("7", 7)}


@pytest.mark.parametrize("client", drivers.GO_AND_PYTHON)
def test_an_undecided_remove_is_completed(scene, client):
    session = scene.start(client, timeout_ms=SHORT_MS)
    assert session.call("put", "undecided", 1) == "ok"
    scene.gateway.set(gateways.LOSE_REQUEST, "DELETE")
    assert session.call("remove", "undecided", 1) == "unknown"
    scene.gateway.set(gateways.PASS)
    scene.wait_names({})
