"""Supervisors whose named children run on another node: CALLSIGN_STANDBY."""

import cluster as clusters
from test_applications import SHORT_LEASE, place, process, wait_for_other, wait_until_free
from test_links import TOLD, begin_waits, results

STANDBY = {"CALLSIGN_STANDBY": "job*", "CALLSIGN_LOCAL": "parent"}


def test_standbys_take_over_one_after_the_other(new_puppet):
    nodes = {}
    for _ in range(3):
        node = new_puppet(**STANDBY, **SHORT_LEASE)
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
    owner, other = new_puppet(**STANDBY), new_puppet(**STANDBY)
    job, task = place(owner("start job")), place(owner("start task"))
    assert other("start job") == f"exists {job}"
    assert owner("start-linked job") == f"exists {job}"
    assert other("start-linked task") == f"exists {task}"
    assert "CALLSIGN_STANDBY='task'" in other.log
    # The standby outlives the normal end of its parent, as any linked child does.
    standby = place(other("start-linked job"))
    owner("shutdown job")
    assert wait_for_other(other, "job", job) == standby


def test_the_child_of_a_standby_stands_for_the_holder(new_puppet):
    owner, standby = new_puppet(**STANDBY), new_puppet(**STANDBY)
    place(owner("supervise job"))
    place(standby("supervise-as-parent job"))
    standby("add first-child")
    assert (standby("ask first-child"), owner("ask job")) == ("1", "1")
    waits = begin_waits(standby, "first-child")
    owner.terminate()
    assert results(waits) == TOLD
    assert standby("lookup job").startswith(f"{standby.id}/")
    assert standby("ask first-child") == "0"


def test_restarts_and_the_end_of_a_standby_leave_the_holder_alone(new_puppet):
    owner, standby = new_puppet(), new_puppet(**STANDBY)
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


def test_a_restart_keeps_the_name_from_standbys(new_puppet):
    owner, standby = new_puppet(**STANDBY), new_puppet(**STANDBY)
    for node in owner, standby:
        place(node("supervise job"))
    for _ in range(10):
        assert standby("misses-in-restart job") == "0"
    assert standby("lookup job").startswith(f"{owner.id}/")


def test_a_frozen_holder_becomes_a_standby(new_puppet):
    frozen, other = new_puppet(**STANDBY, **SHORT_LEASE), new_puppet(**STANDBY)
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


def test_a_failed_takeover_ends_the_supervisor(new_puppet):
    owner, standby = new_puppet(), new_puppet(**STANDBY, FAIL_INIT="1")
    place(owner("start job"))
    supervisor = place(standby("supervise job"))
    owner("shutdown job")
    standby.wait_for(".*the standby for 'job' has failed.*its init has panicked.*")
    clusters.eventually("the supervisor ends",
                        lambda: standby(f"id-runs {process(supervisor)}") == "false")
    wait_until_free(owner, "job")


def test_children_with_other_serializers(new_puppet):
    owner, standby = new_puppet(), new_puppet(**STANDBY)
    place(owner("supervise-mixed job"))
    assert standby("supervise-mixed-and-stop job") == "done"
    supervisor = place(standby("supervise-mixed job"))
    assert not standby.printed(".* starts with job")
    owner.terminate()
    standby.wait_for(".* starts with job", 2)
    assert sorted(standby.printed("(.*) starts with job")) == ["Json", "MessagePack"]
    assert standby(f"id-runs {process(supervisor)}") == "true"
