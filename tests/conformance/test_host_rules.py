"""The rule about the host of a holder in docs/internals/clients.md.

Rust's driver takes its lease itself, so tests/lunatic checks the rule on real nodes.
"""

import os
import socket

import drivers
import pytest
from lock_scene import LONG_TTL_S, LockScene

import cluster as clusters

# The session of C's driver has no incarnation, and therefore reports no host.
LIBRARIES = ["c-lead", "go", "python", "erlang"]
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
