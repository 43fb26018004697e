"""Callsign-Role and Callsign-Start: singletons whose lease says nothing about them."""

import json
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import pytest

from cluster import eventually
from command import DONE, callsign
from helpers.holders import FAILED, SUCCEEDED, lease, shown
from helpers.upgrades import wait_switched

ROLE = {"Callsign-Role": "service"}
CHECKED = {"Callsign-Start": "checked"}
SERVICE = ROLE | CHECKED
STOPPED = {"Callsign-Outcome": "stopped"}


@pytest.fixture
def replica(new_cluster: Any) -> Any:
    cluster = new_cluster(1).start().wait_ready()
    wait_switched(cluster)
    lease(cluster[1], 1, "a")
    lease(cluster[1], 2, "b")
    return cluster[1]


def send(replica: Any, verb: str, node: int, headers: Any = None, **item: Any) -> Any:
    body = {"node_id": node, verb: [{"name": "x", "process_id": 1} | item]}
    answer = replica.ask("POST", "/api/locks", body, headers)
    assert answer.status == 200, answer
    return answer.json()[verb][0]


def listed(replica: Any) -> Any:
    return replica.ask("GET", "/api/singletons?name=x").json()["singletons"]


def state(replica: Any) -> tuple[str, str | None]:
    item, = listed(replica)
    return item["condition"], item.get("kind")


def report(replica: Any) -> None:
    holder = listed(replica)[0]["holder"]
    body = {"name": "x", "node_id": holder["node_id"], "token": holder["token"]}
    assert replica.ask("POST", "/api/singletons/report", body).json()["changed"]


def pass_on(replica: Any, headers: Any = None) -> None:
    held = replica.ask("GET", "/api/registry/x").json()
    result = send(replica, "acquire", held["node_id"], headers,
                  process_id=held["process_id"] + 1, replaces=held["revision"])
    assert result["state"] == "held"


def test_a_role_makes_a_singleton_without_a_waiter(replica: Any) -> None:
    send(replica, "acquire", 1, SERVICE)
    send(replica, "acquire", 1, name="plain")
    assert state(replica) == ("starting", "service")
    report(replica)
    _, row = shown(replica, "ps")
    assert row.startswith("x running a ")
    assert callsign("health", "--lock", "x", endpoints=[replica]).stdout.startswith("no_standby")
    send(replica, "release", 1, STOPPED)
    assert state(replica) == ("down", "service")
    assert callsign("health", "--lock", "x", endpoints=[replica]).stdout.startswith("no_holder")


@pytest.mark.parametrize("headers", [{"Callsign-Role": "daemon"}, {"Callsign-Role": ""}, CHECKED])
def test_only_a_valid_role_makes_a_singleton(replica: Any, headers: Any) -> None:
    assert send(replica, "acquire", 1, headers)["state"] == "held"
    assert listed(replica) == []


def test_the_ticket_precedes_the_lease(replica: Any) -> None:
    attributes = {"callsign.role": "service"}
    replica.ask("PUT", "/api/nodes/3", {"ttl_ms": 600000, "attributes": attributes})
    send(replica, "acquire", 3, {"Callsign-Role": "job", "Callsign-Start": "unknown"})
    assert state(replica) == ("running", "job")


def test_a_role_does_not_make_a_deletion_the_holders_own(replica: Any) -> None:
    begun = replica.ask("PUT", "/api/nodes/3?incarnation=new", {"ttl_ms": 600000},
                        {"Idempotency-Key": "first"})
    incarnation = begun.json()["incarnation"]
    send(replica, "acquire", 3, SERVICE)
    replica.ask("DELETE", f"/api/nodes/3?incarnation={incarnation}")
    assert listed(replica)[0]["last_end"]["cause"] == "node_deleted"


@pytest.mark.parametrize("headers", [None, SERVICE])
def test_a_pass_neither_ends_nor_begins_a_start(replica: Any, headers: Any) -> None:
    send(replica, "acquire", 1, SERVICE)
    pass_on(replica, headers)
    assert state(replica) == ("starting", "service")
    report(replica)
    pass_on(replica, headers)
    assert state(replica) == ("running", "service")


def test_a_pass_can_add_the_role_but_no_start(replica: Any) -> None:
    send(replica, "acquire", 1)
    pass_on(replica, SERVICE)
    assert state(replica) == ("running", "service")
    assert "held_before" in listed(replica)[0]["holder"]


def test_the_promotion_of_a_plain_entry_is_an_ordinary_grant(replica: Any) -> None:
    replica.ask("PUT", "/api/registry/x", {"node_id": 1, "process_id": 1})
    assert send(replica, "acquire", 1, SERVICE)["state"] == "held"
    assert state(replica) == ("starting", "service")


def test_a_waiter_gets_and_keeps_its_traits_in_all_replicas(new_cluster: Any) -> None:
    cluster = new_cluster(3).start().wait_ready()
    wait_switched(cluster)
    follower = next(one for one in cluster if one is not cluster.leader())
    for node in 1, 2:
        lease(follower, node, "h")
        send(follower, "acquire", node)
    send(follower, "acquire", 2, SERVICE)
    send(follower, "acquire", 2)
    for one in cluster:
        one.kill()
    cluster.start().wait_ready()
    send(follower, "acquire", 2)  # its client is back
    send(follower, "release", 1)
    assert {state(one) for one in cluster} == {("starting", "service")}
    cluster.wait_same()


@pytest.mark.parametrize("words", [("x",), ("--from", "a")])
@pytest.mark.parametrize("ending", [None, FAILED, STOPPED, SUCCEEDED])
def test_a_move_waits_for_the_report(replica: Any, words: Any, ending: Any) -> None:
    send(replica, "acquire", 1, SERVICE)
    report(replica)
    send(replica, "acquire", 2, SERVICE)
    with ThreadPoolExecutor() as pool:
        move = pool.submit(callsign, "move", *words, endpoints=[replica])
        eventually("the holder is asked to stop", lambda: state(replica)[0] == "stopping")
        send(replica, "release", 1, STOPPED)
        pass_on(replica)
        assert state(replica) == ("starting", "service")
        if ending is None:
            report(replica)
        else:
            send(replica, "release", 2, ending, process_id=2)
        done = move.result()
    assert (done.returncode == DONE) == (ending is None), done
    assert ("does not work" in done.stdout + done.stderr) == (ending is not None), done


def test_restarts_are_counted_without_the_pass_of_a_start(replica: Any) -> None:
    def restarts() -> int:
        done = callsign("ps", "--json", endpoints=[replica])
        return json.loads(done.stdout)["holder"].get("restarts", 0)

    send(replica, "acquire", 1, ROLE)
    pass_on(replica)
    assert restarts() == 0
    assert "restart" not in shown(replica, "ps")[1]
    for count, words in (1, "once"), (2, "2 times"):
        for _ in "the supervisor", "its child":
            pass_on(replica)
            assert restarts() == count
        assert shown(replica, "ps")[1].endswith(f"restarted at least {words}; running on a")
    send(replica, "release", 1, FAILED, process_id=6)
    assert "restarted at least 2 times; failed on a" in shown(replica, "history", "x")[1]
