"""The rule about the host of a holder in docs/internals/clients.md.

Rust's driver takes its lease itself, so tests/lunatic checks the rule on real nodes.
"""

import os
import socket

import drivers
import gateway as gateways
import pytest
from lock_scene import LEASE, LONG_TTL_S, LockScene

import cluster as clusters

LIBRARIES = ["c", "c-lead", "go", "python", "erlang", *drivers.SMALL_LEADERS]
CLIENTS = [*LIBRARIES, "go-lead", "python-lead", "run"]
INVALID = ["", "x" * 129, "x" * 2000, "two words", "line\n", "\x7f", "m\u00fcnchen",
           os.fsdecode(b"\xff")]


@pytest.fixture
def scene(stack, folder):
    return LockScene(stack, folder)


def compete(scene, client, name, host):
    env = {**scene.environment(), "CALLSIGN_HOLDER_HOST": host}
    path = scene.folder / f"candidate-{next(scene.numbers)}"
    if client == "run":
        return scene.stack.enter_context(drivers.Job(env, path, name))
    locker = scene.stack.enter_context(drivers.Locker(client, env, path, LONG_TTL_S))
    locker.wait_for("ready")
    locker.tell("lock", name)
    return locker


def host_of_last_ticket(scene, name):
    def reported():
        node = scene.ask("GET", f"/api/nodes/{scene.node_of(name)}").json()
        return node.get("attributes", {}).get("callsign.host")

    return clusters.eventually("the node has a host", reported)


@pytest.mark.parametrize("client", CLIENTS)
def test_the_variable_names_the_host(scene, client):
    host = '!"\\~'.ljust(128, "x")
    compete(scene, client, "a", host).expect("held", "a")
    assert host_of_last_ticket(scene, "a") == host

    compete(scene, client, "a", host)
    scene.wait_states("a", "held", "waiting")
    assert host_of_last_ticket(scene, "a") == host
    (singleton,) = scene.ask("GET", "/api/singletons").json()["singletons"]
    assert singleton["holder"]["host"] == host


@pytest.mark.parametrize("client", LIBRARIES)
def test_an_invalid_host_is_ignored(scene, client):
    for number, host in enumerate(INVALID):
        name = f"name-{number}"
        holder = compete(scene, client, name, host)
        holder.expect_grant(name)
        # Erlang adds the domain of the resolver.
        reported = host_of_last_ticket(scene, name)
        assert reported.split(".")[0] == socket.gethostname().split(".")[0], ascii(host)
        holder.process.kill()


def test_a_keeper_adds_its_host_only_for_locks_and_keeps_them(scene):
    scene.start("c", LONG_TTL_S, 5)
    holder = scene.start("c", LONG_TTL_S, 6)
    holder.lock("a")
    assert host_of_last_ticket(scene, "a")
    holder.save("a", "still held")
    assert not scene.ask("GET", "/api/nodes/5").json().get("attributes")


def await_refusal(scene):
    clusters.eventually("the host is refused",
                        lambda: any(one.status == 412 for one in scene.gateway.seen(LEASE)))


def test_a_keeper_does_not_replace_a_lease_that_was_changed(scene):
    holder = scene.start("c", 12, 5)
    scene.ask("PUT", "/api/nodes/5", {"ttl_ms": 600000, "attributes": {"zone": "b"}})
    holder.lock("a")
    await_refusal(scene)
    assert scene.ask("GET", "/api/nodes/5").json()["attributes"] == {"zone": "b"}


def test_adding_its_host_revives_no_lease_of_a_keeper(scene):
    holder = scene.start("c", LONG_TTL_S, 5)
    scene.gateway.set(gateways.LOSE_REQUEST, LEASE)
    holder.lock("a")
    holder.release("a")
    scene.wait_requests("callsign.host", 1)
    scene.ask("DELETE", "/api/nodes/5")
    scene.gateway.set(gateways.PASS)
    await_refusal(scene)
    holder.lock("b")
    assert host_of_last_ticket(scene, "b")
