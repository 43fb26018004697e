"""The rule about lost names in docs/internals/clients.md."""

import contextlib
import signal

import drivers
import gateway as gateways
import pytest
from lock_scene import LockScene

import cluster as clusters

TTL_MS = 6000
HEARTBEAT = r"/heartbeat"
LOOKUP = r"^(GET /api/registry|POST /api/lookup)"

pytestmark = pytest.mark.parametrize("client", [*drivers.COMPLETE, *drivers.SMALL])


class Scene(LockScene):
    def start_session(self, client, *names, path="session"):
        running = drivers.Session(client, self.environment(), self.folder / path, TTL_MS)
        session = self.stack.enter_context(running)
        session.wait_for("node")
        for name in names:
            assert session.call("put", name, 1) == "ok"
        return session

    def names(self):
        entries = self.ask("GET", "/api/registry").json()["entries"]
        return {entry["name"]: str(entry["node_id"]) for entry in entries}

    def process_of(self, name):
        return self.ask("GET", f"/api/registry/{name}").json()["process_id"]

    def wait_more_heartbeats(self, count):
        self.wait_requests(HEARTBEAT, len(self.gateway.seen(HEARTBEAT)) + count)


@pytest.fixture
def scene(folder):
    with contextlib.ExitStack() as stack:
        yield Scene(stack, folder)


def test_a_session_reports_a_lost_name_and_does_not_take_it_back(scene, client):
    session = scene.start_session(client, "kept", "removed", "replaced", "same-node")
    scene.ask("DELETE", "/api/registry/removed")
    scene.ask("PUT", "/api/registry/replaced", {"node_id": 7, "process_id": 7})
    scene.ask("DELETE", "/api/registry/replaced")
    scene.ask("PUT", "/api/registry/same-node", {"node_id": int(session.node), "process_id": 7})
    lost = ["removed", "replaced", "same-node"]
    clusters.eventually("it reports them", lambda: sorted(session.told("lost")) == lost)

    scene.ask("DELETE", f"/api/nodes/{session.node}")
    clusters.eventually("it registers again", lambda: "kept" in scene.names())
    scene.wait_more_heartbeats(1)
    assert scene.names() == {"kept": session.node}
    assert sorted(session.told("lost")) == lost


def test_a_failed_check_of_the_names_is_retried(scene, client):
    session = scene.start_session(client, "a")
    scene.gateway.set(gateways.LOSE_REQUEST, LOOKUP)
    scene.ask("DELETE", "/api/registry/a")
    scene.wait_requests(LOOKUP, 1)
    scene.wait_more_heartbeats(2)
    assert session.told("lost") == []
    scene.gateway.set(gateways.PASS)
    assert session.wait_for("lost") == ["lost", "a"]


def test_own_changes_cause_no_report_and_no_lookup(scene, client):
    session = scene.start_session(client, "removed", "replaced")
    assert session.call("remove", "removed", 1) == "ok"
    assert session.call("put", "replaced", 2) == "ok"
    scene.wait_more_heartbeats(2)
    assert session.told("lost") == []
    assert scene.gateway.seen(LOOKUP) == []


def test_a_restore_revives_no_closed_session(scene, client):
    former = scene.start_session(client, "a")
    backup = scene.backup()
    former.close()
    session = scene.start_session(client, "a", path="successor")
    scene.restore(backup)
    clusters.eventually("it registers again", lambda: scene.names() == {"a": session.node})
    assert session.told("lost") == []


def test_a_session_replaces_its_restored_process_but_no_later_one(scene, client):
    session = scene.start_session(client, "restored", "replaced")
    backup = scene.backup()
    assert session.call("put", "restored", 2) == "ok"
    session.process.send_signal(signal.SIGSTOP)  # so that it notices both changes together
    scene.restore(backup)
    scene.ask("PUT", "/api/registry/replaced", {"node_id": int(session.node), "process_id": 7})
    session.process.send_signal(signal.SIGCONT)
    session.wait_for("lost")
    clusters.eventually("it registers again", lambda: scene.process_of("restored") == 2)
    scene.wait_more_heartbeats(1)
    assert session.told("lost") == ["replaced"]
    assert scene.process_of("replaced") == 7
