"""/api/drains: while a host is drained, no singleton starts there."""

import json
import socket
from concurrent.futures import ThreadPoolExecutor
from datetime import datetime
from typing import Any

import pytest

import api
from cluster import eventually
from command import DONE, callsign, url
from helpers.tokens import bearer, new_token
from helpers.upgrades import wait_switched

HOUR_MS = 3600 * 1000
SERVICE = {"Callsign-Role": "service"}
FREQUENT_SNAPSHOTS = ["--snapshot-threshold", "8", "--snapshot-trailing", "2"]


def start(new_cluster: Any, count: int = 1, flags: Any = ()) -> Any:
    cluster = new_cluster(count, flags).start().wait_ready()
    wait_switched(cluster)
    return cluster


@pytest.fixture
def replica(new_cluster: Any) -> Any:
    """Nodes 1, 2 and 3 run singletons on the hosts a, b and c."""
    one = start(new_cluster)[1]
    for node, host in enumerate("abc", 1):
        lease(one, node, host)
    return one


def lease(replica: Any, node: int, host: str, leads: bool = True) -> None:
    attributes = {"callsign.host": host}
    if leads:
        attributes["callsign.lead"] = "1"
    answer = replica.ask("PUT", f"/api/nodes/{node}", {"ttl_ms": 600000, "attributes": attributes})
    assert answer.status == 200, answer


def drain(replica: Any, host: str, ttl_ms: int = HOUR_MS, **more: Any) -> Any:
    answer = replica.ask("POST", "/api/drains", {"host": host, "ttl_ms": ttl_ms} | more)
    assert answer.status == 200, answer
    return answer.json()


def undrain(replica: Any, host: str, reason: str = "") -> bool:
    answer = replica.ask("DELETE", f"/api/drains?host={host}&reason={reason}")
    assert answer.status == 200, answer
    return bool(answer.json()["ended"])


def drains(replica: Any, query: str = "") -> Any:
    answer = replica.ask("GET", "/api/drains" + query)
    assert answer.status == 200, answer
    return answer.json()["drains"]


def send(replica: Any, verb: str, node: int, headers: Any = None, query: str = "",
         **item: Any) -> Any:
    body = {"node_id": node, verb: [{"name": "x", "process_id": 1} | item]}
    answer = replica.ask("POST", "/api/locks" + query, body, headers)
    assert answer.status == 200, answer
    return answer.json()[verb][0]


def holder(replica: Any, name: str = "x") -> int | None:
    answer = replica.ask("GET", f"/api/registry/{name}")
    return answer.json()["node_id"] if answer.status == 200 else None


def tickets(replica: Any) -> Any:
    return replica.ask("GET", "/api/locks?name=x").json()["locks"]


def singleton(replica: Any) -> Any:
    item, = replica.ask("GET", "/api/singletons?name=x").json()["singletons"]
    return item


def seconds(text: str) -> float:
    return datetime.fromisoformat(text).timestamp()


# --- The routes ---------------------------------------------------------------------------------


def test_a_drain_is_begun_renewed_listed_and_ended(replica: Any) -> None:
    first = drain(replica, "b", reason="kernel")
    assert first["created"] and set(first["drain"]) == {"host", "reason", "since", "until"}
    assert seconds(first["drain"]["until"]) - seconds(first["drain"]["since"]) == 3600
    renewed = drain(replica, "b", 2 * HOUR_MS, reason="kernel", existing=True)
    assert not renewed["created"] and renewed["drain"]["since"] == first["drain"]["since"]
    assert renewed["drain"]["until"] > first["drain"]["until"]
    unnamed = drain(replica, "b")["drain"]
    other = drain(replica, "a")["drain"]
    assert drains(replica) == [other, unnamed, renewed["drain"]]
    assert drains(replica, "?host=b") == [unnamed, renewed["drain"]]
    assert drains(replica, "?host=B") == []
    assert not undrain(replica, "b", "disk")
    assert undrain(replica, "b")
    assert drains(replica) == [other, renewed["drain"]]


def test_a_renewal_does_not_begin_a_drain(replica: Any) -> None:
    answer = replica.ask("POST", "/api/drains", {"host": "a", "ttl_ms": 1000, "existing": True})
    assert (answer.status, answer.code) == (404, "drain_not_found")
    assert drains(replica) == []


def test_invalid_requests_change_nothing(replica: Any) -> None:
    valid = {"host": "a", "ttl_ms": HOUR_MS}
    changes: list[dict[str, Any]] = [
        {"host": ""}, {"host": "h" * 129}, {"host": "a\n"}, {"ttl_ms": 999},
        {"ttl_ms": 30 * 24 * HOUR_MS + 1}, {"reason": "r" * 121}, {"reason": "\x1b"},
        {"reasons": "kernel"}]
    for body in [{"host": "a"}, {"ttl_ms": HOUR_MS}] + [valid | one for one in changes]:
        assert replica.ask("POST", "/api/drains", body).status == 400, body
    for query in "", "?reason=r", "?host=a&reasons=r", "?host=a&reason=" + "r" * 121:
        assert replica.ask("DELETE", "/api/drains" + query).status == 400, query
    assert drains(replica) == []


def test_a_retry_neither_renews_nor_ends_a_later_drain(replica: Any) -> None:
    body = {"host": "a", "ttl_ms": HOUR_MS}
    first = replica.ask("POST", "/api/drains", body, {"Idempotency-Key": "begin"})
    ended = replica.ask("DELETE", "/api/drains?host=a", None, {"Idempotency-Key": "end"})
    assert replica.ask("POST", "/api/drains", body, {"Idempotency-Key": "begin"}).body == first.body
    assert drains(replica) == []
    later = drain(replica, "a")["drain"]
    again = replica.ask("DELETE", "/api/drains?host=a", None, {"Idempotency-Key": "end"})
    assert again.json() == ended.json() == {"ended": True}
    assert drains(replica) == [later]


def test_the_longest_drains_fill_the_table_and_all_lists(replica: Any) -> None:
    def begin(number: int) -> None:
        drain(replica, f"{number:04}" + '"' * 124, reason='"' * 120)

    with ThreadPoolExecutor(8) as pool:
        list(pool.map(begin, range(1024)))
    answer = replica.ask("POST", "/api/drains", {"host": "a", "ttl_ms": HOUR_MS})
    assert (answer.status, answer.code) == (507, "too_many_drains")
    begin(0)
    listed = drains(replica)
    page = replica.ask("GET", "/api/singletons?limit=1").json()
    assert len(listed) == 1024 and page["drains"] == listed[:32] and page["more_drains"]
    assert replica.metric("callsign_drains") == 1024


def test_only_unbound_writers_drain(new_cluster: Any, folder: Any) -> None:
    def token(*words: str) -> Any:
        return bearer(new_token(folder / "tokens", *words))

    ops = token("ops", "write")
    others = token("reader", "read"), token("node", "write", "node=0"), token("t", "write", "env=1")
    one = new_cluster(1, ["--tokens", str(folder / "tokens")]).start()[1]
    one.wait_ready()
    body = {"host": "a", "ttl_ms": HOUR_MS}
    eventually("the level", lambda: one.ask("GET", "/api/drains", None, ops).status == 200)
    begun = one.ask("POST", "/api/drains", body, ops).json()["drain"]
    assert begun["by"] == "ops"
    for other in others:
        assert one.ask("POST", "/api/drains", body, other).status == 403
        assert one.ask("DELETE", "/api/drains?host=a", None, other).status == 403
        assert one.ask("GET", "/api/drains", None, other).json()["drains"] == [begun]


def test_the_audit_log_has_each_change(new_cluster: Any, folder: Any) -> None:
    path = folder / "audit.log"
    one = start(new_cluster, 1, ["--audit-log", str(path)])[1]
    begun = drain(one, "a", reason="kernel")["drain"]
    undrain(one, "a", "kernel")
    drain(one, "b", 1000)
    eventually("the expiry", lambda: path.read_text().count("\n") == 4)
    lines = [json.loads(line) for line in path.read_text().splitlines()]
    assert [(line["event"], line["host"], line.get("reason"), line["cause"]) for line in lines] == [
        ("drain", "a", "kernel", "request"), ("undrain", "a", "kernel", "request"),
        ("drain", "b", None, "request"), ("undrain", "b", None, "drain_expired")]
    assert lines[0]["until"] == begun["until"]
    assert sum("audit" in line and "/api/drains" in line for line in one.log.splitlines()) == 3


# --- Withholding --------------------------------------------------------------------------------


def test_a_drained_waiter_is_passed_over_and_keeps_its_place(replica: Any) -> None:
    lease(replica, 4, "d")
    for node in 1, 2, 3, 4:
        send(replica, "acquire", node)
    drain(replica, "a")
    drain(replica, "b")
    assert holder(replica) == 1
    assert [one.get("drained") for one in tickets(replica)] == [None, True, None, None]
    item = singleton(replica)
    assert [(one["host"], one["connected"], one.get("drained")) for one in item["standbys"]] == [
        ("c", True, None), ("d", True, None), ("b", True, True)]
    assert (item["standby_count"], item["drained_count"]) == (3, 1)
    gauges = replica.ask("GET", "/metrics/locks?name=x").body.decode()
    assert 'callsign_lock_standbys{env_id="1",lock="x"} 2\n' in gauges
    send(replica, "release", 1)
    assert holder(replica) == 3
    undrain(replica, "b")
    send(replica, "release", 3)
    assert holder(replica) == 2
    assert "drained_count" not in singleton(replica)


def test_a_free_lock_waits_for_the_last_drain_of_the_host(replica: Any) -> None:
    drain(replica, "a", reason="kernel")
    latest = drain(replica, "a", 2 * HOUR_MS, reason="disk")["drain"]
    assert send(replica, "acquire", 1, **{"try": True}) == {
        "state": "refused", "code": "name_claimed", "drained": True}
    assert tickets(replica) == []
    assert send(replica, "acquire", 1) == {"state": "waiting", "drained": True}
    assert send(replica, "acquire", 1, query="?wait=1") == {"state": "waiting", "drained": True}
    gauge = 'callsign_host_drain_end_timestamp_seconds{host="a"}'
    assert replica.metric(gauge) == int(seconds(latest["until"]))
    undrain(replica, "a", "kernel")
    assert holder(replica) is None
    undrain(replica, "a", "disk")
    assert holder(replica) == 1


def test_an_acquire_of_a_held_lock_does_not_blame_the_drain(replica: Any) -> None:
    drain(replica, "a")
    send(replica, "acquire", 2)
    assert send(replica, "acquire", 1) == {"state": "waiting"}


def test_only_singletons_are_withheld(replica: Any) -> None:
    lease(replica, 1, "a", leads=False)
    drain(replica, "a")
    assert send(replica, "acquire", 1, name="mutex")["state"] == "held"
    assert send(replica, "acquire", 1, SERVICE)["drained"]


def test_a_node_that_has_the_name_keeps_it(replica: Any) -> None:
    token = send(replica, "acquire", 1)["token"]
    drain(replica, "a")
    assert send(replica, "acquire", 1, process_id=2, replaces=token)["state"] == "held"
    assert send(replica, "acquire", 1, name="y")["drained"]
    assert replica.ask("PUT", "/api/registry/y", {"node_id": 1, "process_id": 1}).status == 201
    assert send(replica, "acquire", 1, name="y")["state"] == "held"


def test_a_move_avoids_drained_hosts(replica: Any) -> None:
    for node in 1, 2, 3:
        send(replica, "acquire", node)
    drain(replica, "b")
    refused = replica.ask("POST", "/api/singletons/move", {"name": "x", "to": "b"})
    assert (refused.status, refused.code) == (409, "no_standby")
    assert replica.ask("POST", "/api/singletons/move", {"name": "x"}).json()["to"]["node_id"] == 3
    drain(replica, "c")
    undrain(replica, "b")
    assert "moving_to" not in singleton(replica)
    send(replica, "release", 1)
    assert holder(replica) == 2


@pytest.mark.parametrize("host, leads", [("elsewhere", True), ("a", False)])
def test_a_waiter_follows_the_attributes_of_its_lease(replica: Any, host: str, leads: bool) -> None:
    drain(replica, "a")
    send(replica, "acquire", 3)
    send(replica, "acquire", 2)
    lease(replica, 2, "a")
    send(replica, "release", 3)
    assert holder(replica) is None
    lease(replica, 2, host, leads)
    eventually("the grant", lambda: holder(replica) == 2)


def test_a_withheld_waiter_neither_refuses_nor_ends_a_claim(replica: Any) -> None:
    drain(replica, "a")
    send(replica, "acquire", 1)
    claim = replica.ask("POST", "/api/claims", {"name": "x", "node_id": 2, "ttl_ms": 60000})
    assert claim.status == 201, claim
    undrain(replica, "a")
    assert holder(replica) is None
    assert replica.ask("POST", f"/api/claims/{claim.json()['claim_id']}/abort").status < 300
    eventually("the grant", lambda: holder(replica) == 1)


def test_more_waiters_than_one_step_are_woken(replica: Any) -> None:
    drain(replica, "a")
    for first in range(0, 1000, 100):
        items = [{"name": f"n{number}", "process_id": 1} for number in range(first, first + 100)]
        assert replica.ask("POST", "/api/locks", {"node_id": 1, "acquire": items}).status == 200
    assert replica.metric("callsign_locks_waiting") == 1000
    undrain(replica, "a")
    eventually("all grants", lambda: replica.metric("callsign_locks_held") == 1000)


def test_the_poll_of_a_withheld_waiter_writes_nothing(replica: Any) -> None:
    drain(replica, "a")
    send(replica, "acquire", 1)
    after = replica.ask("GET", "/api/nodes/1/locks").json()["after"]
    applied = replica.state()["applied_index"]
    assert replica.ask("GET", f"/api/nodes/1/locks?after={after}&wait=1").json()["locks"] == []
    assert replica.state()["applied_index"] == applied
    with ThreadPoolExecutor() as pool:
        poll = pool.submit(replica.ask, "GET", f"/api/nodes/1/locks?after={after}&wait=30")
        undrain(replica, "a")
        assert [one["state"] for one in poll.result().json()["locks"]] == ["held"]


def test_a_withheld_waiter_disconnects_and_returns(replica: Any) -> None:
    def disconnect() -> None:
        after = replica.ask("GET", "/api/nodes/1/locks").json()["after"]
        with pytest.raises(api.Lost), replica.api(timeout=0.5) as connection:
            connection.request("GET", f"/api/nodes/1/locks?after={after}&wait=30")
        eventually("the roll call", lambda: tickets(replica)[0].get("connected") is False)

    drain(replica, "a")
    send(replica, "acquire", 1)
    disconnect()
    assert send(replica, "acquire", 1)["drained"]
    assert "connected" not in tickets(replica)[0]
    disconnect()
    undrain(replica, "a")
    assert holder(replica) is None
    assert send(replica, "acquire", 1)["state"] == "held"


# --- Time, elections and restarts ---------------------------------------------------------------


def test_a_drain_expires_unless_it_is_renewed(replica: Any) -> None:
    drain(replica, "b", 1000)
    drain(replica, "b")
    until = drain(replica, "a", 2000)["drain"]["until"]
    assert send(replica, "acquire", 1, query="?wait=30")["state"] == "held"
    page = replica.ask("GET", "/api/drains").json()
    assert page["now"] >= until
    assert [one["host"] for one in page["drains"]] == ["b"]


def test_a_new_leader_keeps_and_ends_drains(new_cluster: Any) -> None:
    cluster = start(new_cluster, 3)
    follower = cluster.followers()[0]
    lease(follower, 1, "a")
    lease(follower, 2, "b")
    kept = drain(follower, "a")["drain"]
    assert send(follower, "acquire", 1)["drained"]
    drain(follower, "b", 3000)
    send(follower, "acquire", 2)
    cluster.lead(follower)
    eventually("the expiry", lambda: holder(follower) == 2)
    assert all(drains(one) == [kept] for one in cluster)
    cluster.wait_same()


def test_drains_and_withheld_waiters_survive_a_snapshot(new_cluster: Any) -> None:
    cluster = start(new_cluster, 1, FREQUENT_SNAPSHOTS)
    one = cluster[1]
    lease(one, 1, "a")
    begun = drain(one, "a", reason="kernel")["drain"]
    send(one, "acquire", 1)
    applied = one.state()["applied_index"]

    def is_in_snapshot() -> bool:
        one.ask("PUT", "/api/registry/other", {"node_id": 9, "process_id": 1})
        return bool(one.metric("callsign_snapshot_index") > applied)

    eventually("a snapshot", is_in_snapshot)
    assert one.terminate() == 0
    cluster.start().wait_ready()
    assert drains(one) == [begun] and holder(one) is None
    undrain(one, "a", "kernel")
    assert holder(one) == 1


def test_a_restore_keeps_the_drains_of_the_cluster(replica: Any) -> None:
    drain(replica, "b")
    backup = replica.ask("GET", "/api/snapshot").body
    undrain(replica, "b")
    kept = drain(replica, "a")["drain"]
    send(replica, "acquire", 1)
    assert replica.ask("PUT", "/api/snapshot?replace=true", backup).status == 200
    assert drains(replica) == [kept] and holder(replica) is None
    undrain(replica, "a")
    assert holder(replica) == 1


@pytest.mark.parametrize("days", [2, -2])
def test_a_step_of_the_clock_neither_shortens_nor_prolongs_a_drain(
        new_managed: Any, days: int) -> None:
    one = new_managed().fake_clocks().init()[1]
    eventually("the level", lambda: one.ask("GET", "/api/drains").status == 200)
    kept = drain(one, "a")["drain"]
    drain(one, "b", 4000)
    one.set_clock(days)

    def clock_has_stepped() -> bool:
        now = one.ask("GET", "/api/drains").json()["now"]
        return abs(seconds(now) - seconds(kept["since"])) > 86400

    eventually("the step of the cluster's time", clock_has_stepped)
    drain(one, "c", 1000)
    eventually("the short drains end", lambda: drains(one) == [kept])


# --- Released programs --------------------------------------------------------------------------


def test_a_released_run_waits(replica: Any, released: Any, folder: Any) -> None:
    host = socket.gethostname()
    mark = folder / "started"
    drain(replica, host)
    with ThreadPoolExecutor() as pool:
        run = pool.submit(callsign, "run", "x", "--endpoint", url(replica),
                          "--", "touch", str(mark), program=released.COMMAND)
        waiter, = eventually("the ticket", lambda: tickets(replica))
        is_withheld = waiter.get("drained") and not mark.exists()
        undrain(replica, host)
        assert is_withheld and run.result().returncode == DONE and mark.exists()
