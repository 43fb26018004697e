"""Supervisors whose named children run on another node: CALLSIGN_STANDBY."""

import contextlib
import time

import pytest
from applications import PREFIX, SHORT_LEASE, place, process, wait_for_other, wait_until_free
from linking import TOLD, begin_waits, results
from standbys import BOTH_WAYS, JOB, LOCKS, NAMES, lock_holders, registered, restore, runs, save

import api
import cluster as clusters
import links


@pytest.mark.parametrize("settings", [{**NAMES, **SHORT_LEASE},
                                      {**LOCKS, "CALLSIGN_LEASE_MS": "6000"}],
                         ids=["names", "locks"])
def test_standbys_take_over_one_after_the_other(new_puppet, settings):
    nodes = {}
    for _ in range(3):
        node = new_puppet(**settings)
        place(node("supervise-two job"))
        nodes[node.id] = node
    while len(nodes) > 1:
        (holder,) = {node("lookup job") for node in nodes.values()}
        nodes.pop(int(holder.partition("/")[0])).kill()
        # A lookup finds neither the dead process nor a free name.
        for node in nodes.values():
            assert node("ask-without-timeout job") == "0"
            assert node("ask-without-timeout job-sibling") == "0"
    # A child that has taken over is supervised like any other.
    (last,) = nodes.values()
    sibling = last("lookup job-sibling")
    last("crash job")
    wait_for_other(last, "job-sibling", sibling)


def test_only_linked_starts_of_matching_names_wait(new_puppet):
    owner, other = new_puppet(**NAMES), new_puppet(**NAMES)
    job, task = place(owner("start job")), place(owner("start task"))
    assert other("start job") == f"exists {job}"
    assert owner("start-linked job") == f"exists {job}"
    assert other("start-linked task") == f"exists {task}"
    assert "CALLSIGN_STANDBY='task'" in other.log
    # The standby outlives the normal end of its parent, as any linked child does.
    standby = place(other("start-linked job"))
    owner("shutdown job")
    assert wait_for_other(other, "job", job) == standby


@BOTH_WAYS
def test_the_child_of_a_standby_stands_for_the_holder(new_puppet, settings):
    owner, standby = new_puppet(**settings), new_puppet(**settings)
    place(owner("supervise job"))
    place(standby("supervise-as-parent job"))
    standby("add first-child")
    assert (standby("ask first-child"), owner("ask job")) == ("1", "1")
    waits = begin_waits(standby, "first-child")
    owner.terminate()
    assert results(waits) == TOLD
    assert standby("lookup job").startswith(f"{standby.id}/")
    assert standby("ask first-child") == "0"


def test_a_restart_does_not_delay_the_takeover(cluster, new_puppet):
    """The restart ends the old lease after 6 s. If the lock waited for a whole lease from then on,
    it would move only after the lease of the witness has expired."""
    lease_ms = 12000
    settings = {**LOCKS, "CALLSIGN_LEASE_MS": str(lease_ms)}
    owner, standby = new_puppet(**settings), new_puppet(**settings)
    for node in owner, standby:
        place(node("supervise job"))
    (holder,) = lock_holders(cluster)
    owner.kill()
    assert cluster[1].ask("PUT", "/api/nodes/999", {"ttl_ms": lease_ms + 5000}).status == 200
    new_puppet(owner.port, **settings)
    clusters.eventually("the lock moves", lambda: set(lock_holders(cluster)) - {holder},
                        clusters.LONG_WAIT_S)
    entry = {"name": "witness", "node_id": 999, "process_id": 1}
    assert cluster[1].ask("POST", "/api/registry", entry).status == 201
    assert standby("ask job") == "0"


@BOTH_WAYS
def test_restarts_and_the_end_of_a_standby_leave_the_holder_alone(new_puppet, settings):
    owner, standby = new_puppet(**settings), new_puppet(**settings)
    holder = place(owner("start job"))
    place(standby("supervise-as-parent job"))
    for command in "crash job-sibling", "kill first-child":
        sibling = standby("lookup job-sibling")
        standby(command)
        wait_for_other(standby, "job-sibling", sibling)
    assert standby("shutdown-parent -") == "done"
    standby(f"id-kill {process(place(standby('supervise-two job')))}")
    wait_until_free(standby, "job-sibling")
    assert (standby("lookup job"), standby("ask job")) == (holder, "0")
    owner("shutdown job")
    wait_until_free(standby, "job")
    assert "takes over" not in standby.log


@BOTH_WAYS
def test_a_restart_keeps_the_name_from_standbys(new_puppet, settings):
    owner, standby = new_puppet(**settings), new_puppet(**settings)
    for node in owner, standby:
        place(node("supervise job"))
    for _ in range(10):
        assert standby("misses-in-restart job") == "0"
    assert standby("lookup job").startswith(f"{owner.id}/")


def test_a_frozen_holder_becomes_a_standby(new_puppet):
    frozen, other = new_puppet(**NAMES, **SHORT_LEASE), new_puppet(**NAMES)
    for node in frozen, other:
        place(node("supervise job"))
    first = other("lookup job")
    frozen.pause()
    successor = wait_for_other(other, "job", first)
    frozen.resume()
    frozen.wait_for(".*its supervisor waits as a standby")
    assert frozen(f"id-runs {process(first)}") == "false"
    other.terminate()
    assert wait_for_other(frozen, "job", successor).startswith(f"{frozen.id}/")


@BOTH_WAYS
def test_a_failed_takeover_ends_the_supervisor(new_puppet, settings):
    owner, standby = new_puppet(**settings), new_puppet(**settings, FAIL_INIT="1")
    place(owner("start job"))
    supervisor = place(standby("supervise job"))
    owner("shutdown job")
    standby.wait_for(".*the standby for 'job' has failed.*its init has panicked.*")
    clusters.eventually("the supervisor ends",
                        lambda: standby(f"id-runs {process(supervisor)}") == "false")
    wait_until_free(owner, "job")


def test_children_with_other_serializers(new_puppet):
    owner, standby = new_puppet(), new_puppet(**NAMES)
    place(owner("supervise-mixed job"))
    assert standby("supervise-mixed-and-stop job") == "done"
    supervisor = place(standby("supervise-mixed job"))
    assert not standby.printed(".* starts with job")
    owner.terminate()
    standby.wait_for(".* starts with job", 2)
    assert sorted(standby.printed("(.*) starts with job")) == ["Json", "MessagePack"]
    assert standby(f"id-runs {process(supervisor)}") == "true"


# --- One holder ----------------------------------------------------------------------


def test_supervisors_outlast_a_long_pause(cluster, new_puppet):
    body = {"name": PREFIX + "job"}

    def steer(verb):
        response = cluster[1].ask("POST", f"/api/singletons/{verb}", body)
        assert response.status == 200, response

    owner, other = new_puppet(**LOCKS), new_puppet(**LOCKS)
    supervisors = [(node, place(node("supervise job"))) for node in (owner, other)]
    first = owner("lookup job")
    steer("pause")
    owner.wait_for(".*the singleton 'job' is killed: .*")
    time.sleep(60)  # other claims give up after 45 s
    assert lock_holders(cluster) == []
    assert not runs(owner, first)
    steer("resume")
    second = wait_for_other(owner, "job", first)
    assert owner("ask job") == "0"
    assert all(runs(node, supervisor) for node, supervisor in supervisors)
    assert lock_holders(cluster) == [second]


@BOTH_WAYS
def test_a_holder_is_killed_when_its_name_is_taken_away(cluster, new_puppet, settings):
    owner, other = new_puppet(**settings), new_puppet()
    supervisor = place(owner("supervise job"))
    first = owner("lookup job")
    assert owner("also-register job job") == "done"
    assert lock_holders(cluster) == ([first] if settings is LOCKS else [])
    assert cluster[1].ask("DELETE", f"/api/registry?{JOB}").status == 200
    assert owner("lookup job") != "none"
    second = wait_for_other(owner, "job", first)
    assert (runs(owner, first), owner("ask job")) == (False, "0")
    owner.wait_for(".*the singleton 'job' is killed: the name was .* removed or replaced")

    intruder = other("register job")
    owner.wait_for(".*its supervisor waits as a standby")
    assert not runs(owner, second)
    other("shutdown job")
    third = wait_for_other(owner, "job", intruder)
    assert (runs(owner, supervisor), owner("ask job")) == (True, "0")
    assert lock_holders(cluster) == ([third] if settings is LOCKS else [])


def test_a_cut_off_holder_of_a_lock_stops_before_its_name_moves(cluster, new_puppet, new_node):
    other = new_puppet(**NAMES)
    link = links.Link((api.HOST, 0), (api.HOST, cluster[1].http_port))
    with contextlib.closing(link):
        settings = {**LOCKS, "CALLSIGN_LEASE_MS": "6000"}
        owner = new_node("puppet", f"http://{api.HOST}:{link.port}/", settings)
        assert owner.id
        place(owner("supervise-two job"))
        first = {name: owner(f"lookup {name}") for name in ("job", "job-sibling")}
        place(other("supervise-two job"))
        link.cut()
        for name, holder in first.items():
            wait_for_other(other, name, holder)
            assert not runs(owner, holder)
        link.mend()
        owner.wait_for(".*its supervisor waits as a standby", 2)
        other.terminate()
        assert [owner(f"ask {name}") for name in first] == ["0", "0"]


def test_a_holder_without_a_lock_outlives_its_lease(cluster, new_puppet):
    node = new_puppet(**NAMES, **SHORT_LEASE)
    place(node("supervise job"))
    holder = node("lookup job")
    node.pause()
    clusters.eventually("the lease expires", lambda: registered(cluster, "job") is None)
    node.resume()
    assert (node("lookup job"), node("ask job")) == (holder, "0")


def test_a_removed_node_stops_its_singletons_and_fails(cluster, new_puppet):
    stays = new_puppet(**NAMES, **SHORT_LEASE)
    exits = new_puppet(**LOCKS, **SHORT_LEASE, CALLSIGN_ON_MAIN_FAILURE="exit")
    place(stays("supervise job"))
    place(exits("supervise job-2"))
    holder, ordinary = stays("lookup job"), place(stays("start task"))
    for node in stays, exits:
        assert cluster[1].ask("DELETE", f"/api/nodes/{node.id}").status == 200
        node.wait_for(".*this node was removed from the cluster and cannot return.*")
    assert exits.process.wait(clusters.WAIT_S) == 1
    clusters.eventually("the singleton ends", lambda: not runs(stays, holder))
    assert runs(stays, ordinary)


def test_an_unknown_kind_of_singletons_is_refused(proxy, new_node):
    node = new_node("hold", proxy, {"CALLSIGN_SINGLETONS": "lock"})
    assert node.process.wait(clusters.WAIT_S) == 1
    assert 'CALLSIGN_SINGLETONS is "lock", but must be names or locks' in node.log


# --- Restores ------------------------------------------------------------------------


def test_a_restore_displaces_no_running_holder(cluster, new_puppet):
    owner, other = new_puppet(**NAMES), new_puppet(**NAMES)
    gone = new_puppet(CALLSIGN_LEASE_MS="600000")
    place(owner("supervise job-restarted"))
    before = {"job-restarted": owner("lookup job-restarted"),
              "job-moved": place(other("start job-moved")),
              "job-inherited": place(gone("start job-inherited"))}
    place(owner("start unchanged"))
    place(other("start ended"))
    backup = save(cluster)

    for name in "job-moved", "job-inherited", "job-new":
        place(owner(f"supervise {name}"))
    for name in [*before, "ended"]:
        owner(f"crash {name}")
    holders = {name: wait_for_other(owner, name, last) for name, last in before.items()}
    holders["job-new"] = owner("lookup job-new")
    for name in holders:
        place(other(f"supervise {name}"))
    holders["new"] = place(owner("start new"))
    wait_until_free(owner, "ended")
    gone.kill()

    restore(cluster, backup)
    clusters.eventually("the running holders have their names", lambda: all(
        registered(cluster, name) == holder for name, holder in holders.items()))
    wait_until_free(owner, "ended")
    assert all(runs(owner, holder) for holder in holders.values())
    assert "takes over" not in other.log


def test_a_restore_restarts_the_holder_of_a_lock(cluster, new_puppet):
    node = new_puppet(**LOCKS, CALLSIGN_LEASE_MS="6000")
    place(node("supervise job"))
    first = node("lookup job")
    restore(cluster, save(cluster))
    second = wait_for_other(node, "job", first)
    assert (runs(node, first), node("ask job")) == (False, "0")
    assert lock_holders(cluster) == [second]
