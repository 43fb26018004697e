"""The list, ps, history, health --lock and the metrics show the same condition of a singleton."""

import re
from datetime import datetime, timedelta

import pytest

from cluster import eventually
from command import DONE, callsign
from helpers.changes import history
from helpers.holders import shown
from helpers.lock_metrics import gauges, scrape, verdict
from helpers.locks import TTL_MS, Node
from helpers.singletons import SUCCESS, Job, ask, keys, singleton, start, steer
from helpers.upgrades import wait_switched

SERVICE = {"callsign.role": "service", "callsign.start": "checked"}
JOB = {"callsign.role": "job"}


class Candidate(Job):
    def __init__(self, replica, host, attributes, ttl_ms=TTL_MS):
        self.attributes = {"callsign.lead": "1", "callsign.host": host, **attributes}
        Node.__init__(self, replica, ttl_ms, attributes=self.attributes)

    def report_start(self, name):
        body = {"name": name, "node_id": self.id, "token": self.acquire(name)["token"]}
        assert self.ask("POST", "/api/singletons/report", body).json()["changed"]


def follow_a_move(replica):
    """Yields at each step, with its condition."""
    a, b = (Candidate(replica, host, SERVICE) for host in "ab")
    a.acquire("mailer")
    b.acquire("mailer")
    yield "starting"
    a.report_start("mailer")
    yield "running"
    steer(replica, "move", "mailer")
    yield "stopping"
    a.finish("mailer", {"Callsign-Outcome": "stopped"})
    yield "starting"
    b.finish("mailer", {"Callsign-Outcome": "failed"})
    yield "down"


def check_commands(replica, condition):
    word = {"running": "ok", "down": "no_holder"}.get(condition, condition)
    assert verdict(replica, "mailer") == word
    assert shown(replica, "ps")[1].split()[1] == condition
    state = {"starting": "running", "down": "free"}.get(condition, condition)
    assert callsign("ps", endpoints=[replica]).stdout.split("\t")[2] == state


def check_cleanup(replica):
    """The command of a service has failed, and its descendants still stop."""
    a, b = (Candidate(replica, host, SERVICE) for host in "ab")
    body = {"name": "search", "node_id": a.id, "token": a.acquire("search")["token"]}
    b.acquire("search")
    failure = {"Callsign-Outcome": "failed"}
    assert a.ask("POST", "/api/singletons/report", body, headers=failure).json()["changed"]
    assert verdict(replica, "search") == "stopping"
    assert singleton(replica, "search")["state"] == "running"
    done = callsign("move", "--from", "a", "--dry-run", endpoints=[replica])
    assert done.returncode == DONE and "search: would move" in done.stdout
    done = callsign("move", "search", "--wait", 1, endpoints=[replica])
    assert "asked to stop" in done.stderr


def test_all_show_the_same_condition(new_cluster):
    replica = start(new_cluster)[1]
    for condition in follow_a_move(replica):
        item = singleton(replica, "mailer")
        assert item["condition"] == condition
        check_commands(replica, condition)
        page = scrape(replica, "mailer", "no singleton").body.decode()
        assert re.findall(r'condition="(\w+)"} 1', page) == [condition]
        assert gauges(replica, "mailer").get("holder") == item.get("holder", {}).get("token")
    assert [row["work"] for row in history(replica, "mailer")["holders"]] == ["worked", "none"]


def test_a_failed_service_is_stopping_until_its_release(new_cluster):
    check_cleanup(start(new_cluster)[1])


def test_changing_lists_a_paused_holder_until_it_stops(new_cluster):
    replica = start(new_cluster)[1]
    plain = Node(replica, TTL_MS)
    plain.acquire("plain")
    for name in "recorded", "running":
        Job(replica).acquire(name)
    for name in "plain", "recorded", "unused":
        steer(replica, "pause", name)
    assert singleton(replica, "plain")["condition"] == "stopping"
    assert keys(replica, changing="true", limit=1) == [(1, "plain"), (1, "recorded")]


def read_clock(replica):
    return datetime.fromisoformat(ask(replica).json()["now"].rstrip("Z"))


def let_waiter_expire(replica, attributes):
    """It follows a success. Returns the singleton."""
    first = Candidate(replica, "a", JOB)
    first.acquire("report")
    Candidate(replica, "b", attributes, ttl_ms=6000).acquire("report")
    later = read_clock(replica) + timedelta(milliseconds=10)
    eventually("its last request is clearly before its grant", lambda: read_clock(replica) > later)
    first.finish("report", SUCCESS)
    eventually("its lease expires", lambda: singleton(replica, "report")["condition"] == "free")
    return singleton(replica, "report")


def test_a_checked_waiter_may_have_run_so_its_expiry_is_a_failure(new_cluster):
    item = let_waiter_expire(start(new_cluster)[1], {**JOB, "callsign.start": "checked"})
    assert item["last_end"]["bad"] and item["last_failure"] > item["last_success"]


def test_a_missed_turn_leaves_the_success(new_cluster):
    replica = start(new_cluster)[1]
    item = let_waiter_expire(replica, JOB)
    assert "last_success" in item and "last_failure" not in item
    assert "bad" not in item["last_end"]
    assert keys(replica, attention="true") == []


@pytest.mark.parametrize("form", [(), ("--json",)])
def test_ps_warns_of_another_spelling_of_the_host(shared, name, form):
    def ps(host):
        done = callsign("ps", name, "--host", host, *form, endpoints=[shared[1]])
        assert done.returncode == DONE
        return bool(done.stdout), done.stderr

    wait_switched(shared)
    Job(shared[1], "host-a").acquire(name)
    assert ps("host-a") == (True, "")
    assert ps("host-ab") == (False, "")
    for host in "host-a.example.com", "HOST-A":
        warning = f"callsign: warning: no singleton runs on {host}, but one runs on host-a\n"
        assert ps(host) == (False, warning)
