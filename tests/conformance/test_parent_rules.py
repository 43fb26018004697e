"""The rule about the inherited lock in docs/internals/clients.md."""

import os

import drivers
import pytest
from lock_scene import LONG_TTL_S, LockScene

import cluster as clusters

VALID = {"CALLSIGN_LOCK": "job", "CALLSIGN_LOCK_ENV": "1", "CALLSIGN_REVISION": "7"}
INVALID = [("CALLSIGN_LOCK", ""), ("CALLSIGN_LOCK", os.fsdecode(b"\xff")),
           ("CALLSIGN_LOCK_ENV", ""), ("CALLSIGN_REVISION", "7:"),
           ("CALLSIGN_REVISION", "7" * 2000)]


@pytest.fixture
def scene(stack, folder):
    return LockScene(stack, folder)


def lead(scene, client, name, variables):
    env = {**scene.environment(), "CALLSIGN_HOLDER_HOST": "host-a", **variables}
    path = scene.folder / f"candidate-{next(scene.numbers)}"
    leader = scene.stack.enter_context(drivers.Locker(client, env, path, LONG_TTL_S))
    leader.wait_for("ready")
    leader.tell("lock", name)
    leader.expect_grant(name)
    return leader


@pytest.mark.parametrize("client", drivers.ALL_LEADERS)
def test_a_part_of_a_job_leads_on_a_drained_host(scene, client):
    # With one of these three, the limit of the attribute falls within a character.
    names = ["job:1", *("x" * length + "\u20ac" * 300 for length in range(3))]
    attributes = {"callsign.host": "host-a", "callsign.lead": "1", "callsign.role": "job"}
    scene.ask("PUT", "/api/nodes/900", {"ttl_ms": 600000, "attributes": attributes})
    body = {"node_id": 900, "acquire": [{"name": name, "process_id": 1} for name in names]}
    held = scene.ask("POST", "/api/locks", body).json()["acquire"]
    clusters.eventually("the level", lambda: scene.replica.ask("GET", "/api/hosts").status == 200)
    assert scene.ask("POST", "/api/drains", {"host": "host-a", "ttl_ms": 600000}).status == 200
    for number, (name, lock) in enumerate(zip(names, held, strict=True)):
        inherited = VALID | {"CALLSIGN_LOCK": name, "CALLSIGN_REVISION": str(lock["token"])}
        lead(scene, client, f"step-{number}", inherited).process.kill()


@pytest.mark.parametrize("client", drivers.ALL_LEADERS)
def test_an_invalid_inherited_lock_is_ignored(scene, client):
    for number, (variable, value) in enumerate(INVALID):
        name = f"name-{number}"
        leader = lead(scene, client, name, VALID | {variable: value})
        node = scene.ask("GET", f"/api/nodes/{scene.node_of(name)}").json()
        assert "callsign.parent" not in node["attributes"], variable
        leader.process.kill()
