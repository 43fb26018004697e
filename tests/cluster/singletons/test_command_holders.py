"""`callsign get` and `history` show who holds a name, and who waits for its lock."""

import json
import socket

import pytest

import api
import cluster as clusters
from command import DONE, NOT_FOUND, callsign
from helpers.holders import acquire, lease, shown
from helpers.upgrades import wait_switched


@pytest.fixture
def replica(shared):
    wait_switched(shared)
    return shared[1]


def test_the_holder_and_the_waiters_in_order(replica):
    for node, host in (13, "one"), (12, "two\x1b[2J"), (11, "three"):
        lease(replica, node, host)
        acquire(replica, "queue", node)
    lock = ["the lock is held by node 13 (host one, pid 130)",
            "WAITER NODE PROCESS CONNECTED HOST PID",
            "1 12 1 yes two\\x1B[2J 120",
            "2 11 1 yes three 110"]
    assert shown(replica, "get", "queue")[2:] == lock
    assert shown(replica, "history", "queue", "--changes")[-4:] == lock
    piped = callsign("get", "queue", endpoints=[replica])
    assert (piped.stdout.count("\n"), piped.stdout.count("\t"), piped.stderr) == (1, 4, "")
    assert set(json.loads(callsign("get", "queue", "--json", endpoints=[replica]).stdout)) == {
        "name", "env_id", "node_id", "process_id", "revision"}


def test_a_long_queue_is_cut(replica):
    lease(replica, 15, "busy")
    many = [{"name": "long", "process_id": i} for i in range(1, 26)]
    assert replica.ask("POST", "/api/locks", {"node_id": 15, "acquire": many}).status == 200
    assert shown(replica, "get", "long")[-2:] == ["20 15 21 yes busy 150", "and 4 more"]


def test_a_free_name_that_waits_for_its_former_holder(replica):
    for node in 21, 22:
        lease(replica, node, f"h{node}\x07")
        acquire(replica, "taken", node)
    assert replica.ask("DELETE", "/api/registry/taken").status == 200
    lines = shown(replica, "get", "taken", status=NOT_FOUND)
    assert lines[1] == ("the lock is not granted yet: node 21 (host h21\\x07, pid 210) has lost "
                        "the name, but may still work.")
    assert lines[3].endswith("callsign node down --force 21")
    assert lines[-1] == "1 22 1 yes h22\\x07 220"
    assert callsign("node", "down", "--force", 21, endpoints=[replica]).returncode == DONE
    assert shown(replica, "get", "taken")[2:] == [
        "the lock is held by node 22 (host h22\\x07, pid 220)"]


def test_a_holder_whose_incarnation_was_replaced(replica):
    for node in 31, 32:
        lease(replica, node, "first", ttl_ms=300000)
        acquire(replica, "expiring", node)
    again = {"ttl_ms": 600000, "attributes": {"callsign.host": "second"}}
    with replica.api() as a:
        assert a.request("PUT", "/api/nodes/31?incarnation=new", again,
                         {"Idempotency-Key": "again"}).status == 200
    lines = shown(replica, "get", "expiring", status=NOT_FOUND)
    assert lines[1] == "the lock is not granted yet: node 31 had the name, and may still work."
    assert "within 300.0 s" in lines[2]


def test_a_plain_entry(replica):
    lease(replica, 41, "plain")
    lease(replica, 42, "waits")
    assert callsign("put", "plain", 41, 1, endpoints=[replica]).returncode == DONE
    assert shown(replica, "get", "plain")[2:] == ["registered by node 41 (host plain, pid 410)"]
    acquire(replica, "plain", 42)
    assert shown(replica, "get", "plain")[2] == (
        "the lock is not granted yet: node 41 (host plain, pid 410) has the name without a lock.")


def test_a_waiter_that_is_not_connected(replica):
    for node in 51, 52:
        lease(replica, node, "gone")
        acquire(replica, "deserted", node)
    after = replica.ask("GET", "/api/nodes/52/locks").json()["after"]
    with socket.create_connection((api.HOST, replica.http_port)) as poll:
        poll.sendall(f"GET /api/nodes/52/locks?after={after}&wait=30 HTTP/1.1\r\n"
                     f"Host: {api.HOST}\r\n\r\n".encode())
        with replica.api() as a:
            clusters.eventually("it waits", lambda: a.metric("callsign_http_requests_waiting") > 1)
    clusters.eventually("it is passed over",
                        lambda: shown(replica, "get", "deserted")[-1] == "1 52 1 no gone 520")
    assert replica.ask("DELETE", "/api/nodes/51").status == 200
    assert shown(replica, "get", "deserted", status=NOT_FOUND)[1] == (
        "the lock is not granted yet: no waiter is connected.")


def test_the_history_has_the_host_of_each_run(replica):
    """Although the node keeps its id, and only its last attributes can be read."""
    for host in "first", "sec\nond", "x" * 200:
        lease(replica, 61, host)
        acquire(replica, "runs", 61)
        assert replica.ask("DELETE", "/api/nodes/61").status == 200
    assert callsign("put", "runs", 62, 1, endpoints=[replica]).returncode == DONE
    heading, *rows, _ = shown(replica, "history", "runs")
    assert heading.endswith(" BY HOST PID")
    assert [row.split()[-2:] for row in rows] == [
        *[["first", "610"]] * 2, *[["sec\\x0Aond", "610"]] * 2, *[["-", "610"]] * 2, ["-", "-"]]
    piped = callsign("history", "runs", "--headers", endpoints=[replica]).stdout.splitlines()
    assert {line.count("\t") for line in piped} == {6}
