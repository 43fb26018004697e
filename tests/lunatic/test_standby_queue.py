"""Standbys in the queue of a lock: callsign ps, move, pause and resume of supervised singletons."""

import concurrent.futures
import contextlib
import threading

import pytest
from applications import FIXED, outage, place, process, wait_for_other
from standbys import (
    ENDLESS_LEASE,
    JOB,
    LOCKS,
    NAME,
    NAMES,
    lock_holders,
    operate,
    registered,
    restore,
    runs,
    save,
    wait_for_holder,
    wait_for_queue,
)

import api
import cluster as clusters
import links

BRIEF_LEASE = {"CALLSIGN_LEASE_MS": "6000"}


def wait_for_start(cluster, node):
    """The report of a start follows `init` in the background."""
    def has_worked():
        newest = cluster[1].ask("GET", f"/api/history?{JOB}").json()["holders"][-1]
        return (newest["node_id"], newest["work"]) == (node.id, "worked")
    clusters.eventually("the start is reported", has_worked, clusters.LONG_WAIT_S)


@pytest.fixture
def new_hosts(cluster, new_puppet):
    """Starts a supervisor on host-X for each letter. The first one has the lock."""
    def start(letters, verb="supervise", **settings):
        nodes = []
        for letter in letters:
            node = new_puppet(flags=["--tag", f"callsign.host=host-{letter}"], **LOCKS, **settings)
            place(node(f"{verb} job"))
            nodes.append(node)
            wait_for_queue(cluster, *nodes[1:])
        return nodes
    return start


def test_an_operator_moves_and_pauses_a_singleton(cluster, new_hosts):
    a, b, c = nodes = new_hosts("abc", **ENDLESS_LEASE)
    (line,) = [line for line in operate(cluster, "ps").splitlines() if NAME in line]
    assert line.index("host-a") < line.index("host-b") < line.index("host-c")
    steps = [(a, c, [NAME, "--to", "host-c"]), (c, b, [NAME]), (b, a, ["--from", "host-b"])]
    for former, successor, arguments in steps:
        (first,) = lock_holders(cluster)
        operate(cluster, "move", *arguments)
        assert not runs(former, first)
        assert wait_for_holder(cluster, *nodes) is successor
        assert [node("ask job") for node in nodes] == ["0"] * 3
        wait_for_queue(cluster, *(node for node in nodes if node is not successor))
    (first,) = lock_holders(cluster)
    operate(cluster, "pause", NAME)
    assert (runs(a, first), registered(cluster, "job")) == (False, None)
    operate(cluster, "resume", NAME)
    wait_for_queue(cluster, a, b)
    assert [node("ask job") for node in nodes] == ["0"] * 3
    holders = cluster[1].ask("GET", f"/api/history?{JOB}").json()["holders"]
    assert [one.get("cause") for one in holders] == ["moved"] * 3 + ["paused", None]
    assert [one.get("outcome") for one in holders] == ["stopped"] * 4 + [None]


def test_the_history_tells_a_crash_from_a_shutdown(cluster, new_hosts):
    a, b, c = new_hosts("abc", "supervise-as-parent", **ENDLESS_LEASE)
    first = a("lookup job")
    a(f"id-kill {process(first)}")
    wait_for_other(a, "job", first)
    assert a("ask job") == "0"
    wait_for_start(cluster, a)
    a.terminate()
    wait_for_start(cluster, b)
    assert b("ask job") == "0"
    assert b("shutdown-parent -") == "done"
    wait_for_start(cluster, c)
    holders = cluster[1].ask("GET", f"/api/history?{JOB}").json()["holders"]
    assert [(one["host"], one.get("outcome"), one.get("reason")) for one in holders] == [
        ("host-a", "failed", "process died"), ("host-a", "stopped", None),
        ("host-b", "stopped", None), ("host-c", None, None)]
    assert [one["cause"] for one in holders[1:3]] == ["released"] * 2
    assert all("gap_ms" in one for one in holders[2:])


def test_lookups_find_a_process_during_moves(cluster, new_hosts):
    nodes = new_hosts("ab")
    done = threading.Event()

    def look_up(node):
        while not done.is_set():
            assert node("lookup job") not in ("none", "died")

    with concurrent.futures.ThreadPoolExecutor() as pool:
        lookups = [pool.submit(look_up, node) for node in nodes]
        try:
            for former in nodes * 5:
                operate(cluster, "move", NAME)
                wait_for_queue(cluster, former)
        finally:
            done.set()
    for lookup in lookups:
        lookup.result()


def test_a_standby_forwards_nothing_to_a_holder_that_has_ended(cluster, new_hosts, new_node):
    (owner,) = new_hosts("a")
    link = links.Link((api.HOST, 0), (api.HOST, cluster[1].http_port))
    with contextlib.closing(link):
        settings = {**LOCKS, **FIXED, **ENDLESS_LEASE}
        late = new_node("puppet", f"http://{api.HOST}:{link.port}/", settings)
        assert late.id
        place(late("supervise-as-parent job"))
        wait_for_queue(cluster, late)
        assert late("ask first-child") == "0"
        link.cut()
        operate(cluster, "pause", NAME)
        late("add first-child")
        link.mend()
        operate(cluster, "resume", NAME)
        wait_for_holder(cluster, late)
        assert owner("ask job") == "1"


def test_the_children_of_a_one_for_all_supervisor_leave_a_host(cluster, new_hosts):
    a, b = new_hosts("ab", "supervise-as-parent", **ENDLESS_LEASE)
    clusters.eventually("both children can move", lambda: operate(
        cluster, "move", "--from", "host-a", "--dry-run").count("would move") == 2)
    assert operate(cluster, "move", "--from", "host-a").count("from host-a to host-b") == 2
    assert all(a(f"lookup {name}").startswith(f"{b.id}/") for name in ("job", "job-sibling"))
    b("add job")
    clusters.eventually("the standby forwards", lambda: a("ask-briefly first-child") == "1")
    wait_for_queue(cluster, a)
    assert a("shutdown-parent -") == "done"
    wait_for_queue(cluster)
    assert b("ask job") == "1"


def test_the_name_returns_if_the_chosen_standby_dies(cluster, new_hosts):
    a, b = new_hosts("ab", **BRIEF_LEASE)
    first = a("lookup job")
    a.pause()
    assert cluster[1].ask("POST", "/api/singletons/move", {"name": NAME}).status == 200
    b.kill()
    a.resume()
    wait_for_holder(cluster, a)
    assert (runs(a, first), a("ask job")) == (False, "0")


def test_a_supervisor_that_is_killed_during_a_restart_delays_no_takeover(cluster, new_puppet):
    owner, standby = [new_puppet(**LOCKS, **ENDLESS_LEASE) for _ in range(2)]
    supervisor = place(owner("supervise job"))
    child = owner("lookup job")
    place(standby("supervise job"))
    wait_for_queue(cluster, standby)
    with outage(cluster):
        owner(f"id-kill {process(child)}")
        owner.wait_for(".*callsign does not answer, and processes wait for it.*",
                       timeout=clusters.LONG_WAIT_S)
        owner(f"id-kill {process(supervisor)}")
        clusters.eventually("the supervisor has ended", lambda: not runs(owner, supervisor))
    wait_for_holder(cluster, standby)
    assert standby("ask job") == "0"


@pytest.mark.parametrize("event", ["restore", "outage"])
def test_the_queue_outlasts_the_loss_of_the_lock(cluster, new_hosts, event):
    a, b = new_hosts("ab", **BRIEF_LEASE)
    first = a("lookup job")
    if event == "restore":
        restore(cluster, save(cluster))
    else:
        with outage(cluster):
            a.wait_for(".*the singleton 'job' is killed: .*")
    clusters.eventually("a new holder", lambda: set(lock_holders(cluster)) - {first},
                        clusters.LONG_WAIT_S)
    assert (runs(a, first), a("ask job"), b("ask job")) == (False, "0", "0")
    standby = b if wait_for_holder(cluster, a, b) is a else a
    wait_for_queue(cluster, standby)
    operate(cluster, "move", NAME)
    wait_for_holder(cluster, standby)
    assert standby("ask job") == "0"


def test_nodes_with_and_without_the_setting_take_over_from_each_other(cluster, new_puppet):
    plain, first, last, second = [new_puppet(**settings, **ENDLESS_LEASE)
                                  for settings in (NAMES, LOCKS, NAMES, LOCKS)]
    holder = place(plain("start job"))
    place(first("supervise job"))
    plain("shutdown job")
    wait_for_holder(cluster, first)
    holder = wait_for_other(first, "job", holder)
    for node in last, second:
        place(node("supervise job"))
    wait_for_queue(cluster, second)
    for former, successor in (first, second), (second, last):
        assert "takes over" not in successor.log
        former.terminate()
        holder = wait_for_other(last, "job", holder)
        assert holder.startswith(f"{successor.id}/")
        assert last("ask job") == "0"
