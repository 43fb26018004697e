"""Real guests that lead with the locks of the replicas."""

import contextlib
import shutil
import socket
import subprocess
import time
import urllib.parse

import pytest

import api
import cluster as clusters
import command
from links import Link

LEASE = {"CALLSIGN_LEASE_MS": "6000"}


@pytest.fixture
def alone(new_cluster):
    """A replica that is a cluster of its own."""
    return new_cluster(1).start().wait_ready()[1]


@pytest.fixture
def new_leader(new_node):
    """Starts a node with two processes that want to lead."""
    return lambda replica, env=(): new_node("lead", command.url(replica) + "/", env)


def leads(node, count=1):
    """The token of the leader on this node, the last of `count`, and since when it leads."""
    found = node.wait_for(r"leads (\d+/\d+)", count, clusters.LONG_WAIT_S)
    return [int(number) for number in found.split("/")]


def ruled_until(node):
    return max(map(int, node.printed(r"rules until (\d+)")), default=0)


def tickets(replica):
    return replica.ask("GET", "/api/locks?name=leader").json()["locks"]


def wait_tickets(replica, count):
    clusters.eventually(f"{count} tickets", lambda: len(tickets(replica)) == count,
                        clusters.LONG_WAIT_S)


def remove(replica):
    assert replica.ask("DELETE", "/api/registry?name=leader").status == 200


def test_waiters_lead_in_order_and_the_node_outlives_them(alone, new_leader):
    nodes = []
    for count in (2, 4, 6):
        nodes.append(new_leader(alone))
        wait_tickets(alone, count)
    [singleton] = alone.ask("GET", "/api/singletons?name=leader").json()["singletons"]
    candidates = [singleton["holder"], *singleton["standbys"]]
    assert [candidate["host"] for candidate in candidates] == [socket.gethostname()] * 6
    tokens = []
    for node in nodes:
        for count in (1, 2):
            tokens.append(leads(node, count)[0])
            remove(alone)
    assert tokens == sorted(set(tokens))
    for earlier, later in zip(nodes, nodes[1:], strict=False):
        assert ruled_until(earlier) <= int(later.printed(r"leads \d+/(\d+)")[0])
    wait_tickets(alone, 0)
    for node in nodes:
        assert "callsign.lead" not in alone.ask("GET", f"/api/nodes/{node.id}").json()["attributes"]


def test_a_lock_ends_with_its_process_however_often_it_has_asked(alone, new_node, folder):
    shutil.copy(folder / "lead.wasm", folder / "relay.wasm")
    node = new_node("relay", command.url(alone) + "/")
    node.wait_for(r"tokens (.+)", 3, clusters.LONG_WAIT_S)
    tokens = [[int(token) for token in pair] for pair in node.printed(r"tokens (\d+)/(\d+)")]
    assert all(first == second for first, second in tokens)
    assert tokens[0] < tokens[1] < tokens[2]
    wait_tickets(alone, 0)
    assert node.wait_for(r"leads (\d+)"), "a process leads under a name that it has registered"
    assert "is killed" not in node.log


def test_a_candidate_waits_for_a_removed_leader_that_it_never_saw(alone, new_leader):
    frozen = new_leader(alone, {"CALLSIGN_LEASE_MS": "600000"})
    leads(frozen)
    wait_tickets(alone, 2)
    frozen.pause()
    remove(alone)
    other = new_leader(alone, LEASE)
    wait_tickets(alone, 4)
    command.wait_renewed(alone, other.id, 2)
    assert [ticket["state"] for ticket in tickets(alone)] == ["lost"] + ["waiting"] * 3
    assert not other.printed("leads .*")
    frozen.resume()
    leads(frozen, 2)
    assert frozen.terminate() == 0
    assert ruled_until(frozen) <= leads(other)[1], "a node that exits does not cost its lease"


def test_a_killed_node_costs_one_lease(alone, new_leader):
    first = new_leader(alone, LEASE)
    token, _ = leads(first)
    second = new_leader(alone)
    wait_tickets(alone, 4)
    first.kill()
    assert leads(second)[0] > token
    assert {ticket["node_id"] for ticket in tickets(alone)} == {second.id}


@pytest.fixture
def link_to_proxy(proxy):
    port = urllib.parse.urlsplit(proxy).port
    with contextlib.closing(Link((api.HOST, 0), (api.HOST, port))) as link:
        yield link


def test_a_killed_waiter_is_passed_over(cluster, link_to_proxy, new_node, new_leader):
    first = new_leader(cluster[1])
    leads(first)
    control = f"http://{api.HOST}:{link_to_proxy.port}/"
    killed = new_node("lead", control, {"CALLSIGN_LEASE_MS": "600000"})
    wait_tickets(cluster[1], 4)
    last = new_leader(cluster[3])
    wait_tickets(cluster[1], 6)
    link_to_proxy.await_lock_poll()
    killed.kill()
    clusters.eventually("it is disconnected",
                        lambda: tickets(cluster[1])[2].get("connected") is False)
    assert first.terminate() == 0
    assert leads(last)


def test_a_waiter_queues_again_when_its_node_has_a_new_lease(alone, new_leader):
    node = new_leader(alone, LEASE)
    token, _ = leads(node)
    wait_tickets(alone, 2)
    node.pause()
    wait_tickets(alone, 0)
    node.resume()
    assert leads(node, 2)[0] > token
    node.wait_for(".*is killed, because another one may get 'leader'.*")
    (ticket,) = tickets(alone)
    assert (ticket["node_id"], ticket["state"]) == (node.id, "held")


def test_a_killed_leader_is_logged_with_the_cause(alone, new_leader):
    node = new_leader(alone, {"CALLSIGN_LEASE_MS": "600000"})
    leads(node)
    remove(alone)
    node.wait_for(".*is killed, .*: the name was moved, paused, removed or replaced.*")
    leads(node, 2)
    assert alone.ask("DELETE", f"/api/nodes/{node.id}").status == 200
    node.wait_for(".*is killed, .*: the lease of this node has ended.*")


@pytest.mark.parametrize("verb", ["move", "pause"])
def test_an_operator_ends_the_leader_before_the_next_begins(alone, new_leader, verb):
    node = new_leader(alone, {"CALLSIGN_LEASE_MS": "600000"})
    leads(node)
    wait_tickets(alone, 2)
    request = ("POST", f"/api/singletons/{verb}", {"name": "leader"})
    clusters.eventually(verb, lambda: alone.ask(*request).status == 200)
    if verb == "pause":
        wait_tickets(alone, 1)
        assert tickets(alone)[0]["state"] == "waiting"
        assert alone.ask("POST", "/api/singletons/resume", {"name": "leader"}).status == 200
    later, _ = leads(node, 2)
    assert node.log.index("is killed") < node.log.index(f"leads {later}/")


def test_a_restore_ends_the_leader_before_the_next_begins(alone, new_leader):
    node = new_leader(alone, LEASE)
    token, _ = leads(node)
    wait_tickets(alone, 2)
    backup = alone.ask("GET", "/api/snapshot").body
    assert alone.ask("PUT", "/api/snapshot?replace=true", backup).status == 200
    later, _ = leads(node, 2)
    assert later > token
    assert node.log.index("was killed") < node.log.index(f"leads {later}/")
    assert [(ticket["state"], ticket["token"]) for ticket in tickets(alone)] == [("held", later)]


@pytest.mark.parametrize("is_released", [False, True], ids=["new", "released"])
def test_guests_compete_with_callsign_run(alone, new_leader, folder, request, is_released):
    program = request.getfixturevalue("released").COMMAND if is_released else clusters.COMMAND
    first = new_leader(alone)
    leads(first)
    began = folder / "began"
    script = f"date +%s%3N > {began}.part && mv {began}.part {began} && read line"
    arguments = ["run", "--endpoint", command.url(alone), "leader", "--", "sh", "-c", script]
    with subprocess.Popen([program, *arguments], stdin=subprocess.PIPE) as run:
        try:
            clusters.eventually("callsign run has a lease",
                                lambda: len(alone.ask("GET", "/api/nodes").json()["nodes"]) == 2)
            assert first.terminate() == 0
            clusters.eventually("the command runs", began.exists, clusters.LONG_WAIT_S)
            assert ruled_until(first) <= int(began.read_text())
            second = new_leader(alone)
            wait_tickets(alone, 3)
            ended = time.time_ns() // 10**6
            run.communicate(b"\n", clusters.WAIT_S)
        finally:
            run.terminate()
    assert run.returncode == 0
    assert leads(second)[1] >= ended
