"""A heartbeat tells whether others have changed the names of its node.

tests/conformance/test_lost_names.py has the side of the clients.
"""

import itertools

import pytest

from helpers.incarnations import begin
from helpers.leases import put_node
from helpers.values import start

pytestmark = pytest.mark.essential

node_ids = itertools.count(100)


class Session:
    def __init__(self, replica, name, has_incarnation=True):
        self.id = next(node_ids)
        if has_incarnation:
            self.incarnation = begin(replica, self.id).json()["incarnation"]
        else:
            put_node(replica, self.id, 60000)
        self.owner = {"node_id": self.id, "process_id": 1}
        assert replica.ask("PUT", f"/api/registry/{name}", self.owner).status == 201

    def changed(self, replica):
        response = replica.ask("POST", f"/api/nodes/{self.id}/heartbeat")
        assert response.status == 200
        return response.json().get("names_changed", 0)


@pytest.mark.parametrize("way", ["put", "same-node", "remove", "remove-if-owner", "batch", "rival"])
def test_a_change_by_another_program_shows(shared, name, way):
    session, rival = Session(shared[1], name), Session(shared[1], f"{name}-rival")
    assert session.changed(shared[1]) == 0
    target = f"/api/registry/{name}"
    changed = shared[2].ask(*{
        "put": ("PUT", target, {"node_id": 7, "process_id": 1}),
        "same-node": ("PUT", target, {"node_id": session.id, "process_id": 2}),
        "remove": ("DELETE", target),
        "remove-if-owner": ("DELETE", f"{target}?node_id={session.id}&process_id=1"),
        "batch": ("POST", "/api/batch", {"ops": [{"op": "remove", "name": name}]}),
        "rival": ("PUT", f"{target}?incarnation={rival.incarnation}", rival.owner),
    }[way])
    assert changed.status == 200
    assert [session.changed(replica) for replica in shared] == [changed.revision] * 3
    assert rival.changed(shared[3]) == 0


def test_own_changes_do_not_show(shared, name):
    session = Session(shared[1], name)
    target = f"/api/registry/{name}?incarnation={session.incarnation}"
    assert shared[1].ask("PUT", target, {**session.owner, "process_id": 2}).status == 200
    assert shared[1].ask("DELETE", f"{target}&node_id={session.id}&process_id=2").status == 200
    assert session.changed(shared[2]) == 0


@pytest.mark.parametrize("has_incarnation", [False, True])
def test_the_writer_identifies_only_a_node_without_an_incarnation(shared, name, has_incarnation):
    session = Session(shared[1], f"{name}-first", has_incarnation)
    own, other = ({"Callsign-Writer": f"{digit * 16} 1 0"} for digit in "12")
    target = f"/api/registry/{name}"
    shared[1].ask("PUT", target, session.owner, own)
    changed = shared[1].ask("PUT", target, {**session.owner, "process_id": 2}, own)
    assert session.changed(shared[2]) == (changed.revision if has_incarnation else 0)
    replaced = shared[1].ask("PUT", target, session.owner, other)
    assert session.changed(shared[2]) == replaced.revision


def test_a_change_still_shows_after_a_snapshot(new_cluster):
    replica = start(new_cluster, 1, ["--snapshot-threshold", "16", "--snapshot-trailing", "4"])[1]
    session = Session(replica, "a")
    replica.ask("DELETE", "/api/registry/a")
    for number in range(50):
        replica.ask("PUT", f"/api/values/{number}", b"")
    replica.restart()
    replica.wait_ready()
    assert session.changed(replica) != 0


def test_a_restore_shows(new_cluster):
    replica = start(new_cluster)[1]
    session = Session(replica, "a")
    backup = replica.ask("GET", "/api/snapshot").body
    replica.ask("PUT", "/api/registry/later", session.owner)
    assert replica.ask("PUT", "/api/snapshot?replace=true", backup).status == 200
    assert session.changed(replica) != 0
