"""Links, monitors, kill and requests between processes of different nodes."""

import concurrent.futures
import time

import pytest
from applications import FIXED, PREFIX, SHORT_LEASE, outage, place, process, wait_until_free
from linking import TOLD, begin_waits, results

import api
import cluster as clusters


def test_a_crash_reaches_the_other_end_of_a_link(new_puppet):
    far, near = new_puppet(), new_puppet(**SHORT_LEASE)
    for end in "crash", "kill", "link-and-crash":
        victim = place(far(f"start {end}"))
        waits = begin_waits(near, end)
        assert near(f"id-runs {process(victim)}") == "true"
        near(f"{end} {end}")
        assert results(waits) == TOLD
        assert near(f"id-runs {process(victim)}") == "false"


def test_normal_ends_and_removed_ties_harm_no_process(new_puppet):
    far, near = new_puppet(), new_puppet()
    place(far("start sum"))
    for _ in range(50):
        assert near("link-and-exit sum") == "done"
    for verb in "link-and-stop", "unlink-and-kill", "unmonitor-and-kill":
        place(far(f"start {verb}"))
        assert near(f"{verb} {verb}") == "done"
        wait_until_free(far, verb)
    # The ended links are forgotten, so the loss of their node does not matter either.
    place(near("start sentinel"))
    waits = begin_waits(far, "sentinel", ["watch"])
    near.terminate()
    assert results(waits) == {"watch": "done"}
    assert far("ask sum") == "0"


def test_a_process_that_is_already_gone_is_reported(cluster, new_puppet):
    far, near = new_puppet(), new_puppet()
    for node in far.id, 999:
        ghost = node * 10**10 + 777
        entry = {"name": f"{PREFIX}ghost-{node}", "node_id": node, "process_id": ghost}
        assert cluster[1].ask("POST", "/api/registry", entry).status == 201
        assert near(f"watch-unseen ghost-{node}") == "done"
        assert near(f"id-runs {ghost}") == "false"


@pytest.mark.parametrize("fault", ["kill", "terminate"])
def test_all_who_wait_learn_that_a_node_has_left(new_puppet, fault):
    far, near = new_puppet(**SHORT_LEASE), new_puppet()
    place(far("start sum"))
    told = {**TOLD, "call-with-timeout": "done"}
    waits = begin_waits(near, "sum", told)
    getattr(far, fault)()
    assert results(waits) == told
    assert f"node {far.id} has left the cluster" in near.log


def test_a_frozen_node_breaks_its_side_when_it_continues(new_puppet):
    frozen, other = new_puppet(**SHORT_LEASE), new_puppet()
    place(frozen("start theirs"))
    place(other("start mine"))
    outward, inward = begin_waits(other, "theirs"), begin_waits(frozen, "mine")
    frozen.pause()
    assert results(outward) == TOLD
    wait_until_free(other, "mine")  # it was linked to processes of the frozen node
    successor = place(other("start mine"))
    frozen.resume()
    assert results(inward) == TOLD
    # No late signal has reached the successor, and new ties work.
    waits = begin_waits(frozen, "mine")
    assert other("lookup mine") == successor
    other("crash mine")
    assert results(waits) == TOLD


def test_a_pause_within_the_lease_ends_nothing(new_puppet):
    far, near = (new_puppet(CALLSIGN_LEASE_MS="60000") for _ in range(2))
    place(far("start sum"))
    waits = begin_waits(near, "sum")
    far.pause()
    time.sleep(13)  # lunatic's own connections break after 10 s
    far.resume()
    later_waits = begin_waits(near, "sum")
    for call in waits.pop("call"), later_waits.pop("call"):
        assert not call.done()
    near("crash sum")
    assert results(waits) == results(later_waits) == {verb: TOLD[verb] for verb in waits}
    assert "which ends" not in far.log + near.log


def test_an_old_failure_breaks_no_new_link(new_puppet):
    """The link is made before its node learns that the other one has given up on it."""
    frozen, other = new_puppet(**SHORT_LEASE), new_puppet()
    place(frozen("start theirs"))
    place(other("start mine"))
    outward, inward = begin_waits(other, "theirs"), begin_waits(frozen, "mine", ["watch"])
    link = begin_waits(frozen, "mine", ["link-after-pause"])
    frozen.pause()
    time.sleep(2)  # the guest does not notice a shorter pause
    assert results(outward) == TOLD
    frozen.resume()
    assert results(inward) == {"watch": "done"}
    assert not concurrent.futures.wait(link.values(), 3).done
    other("crash mine")
    assert results(link) == {"link-after-pause": "died"}


def test_a_node_that_has_lost_only_callsign_has_left(cluster, new_puppet, new_node):
    near = new_puppet()
    replica = cluster.followers()[0]
    far = new_node("puppet", f"http://{api.HOST}:{replica.http_port}/", SHORT_LEASE | FIXED)
    assert far.id
    linked, other = place(far("start sum")), place(far("start other"))
    waits = begin_waits(near, "sum")
    replica.kill()
    assert results(waits) == TOLD
    clusters.eventually("the link breaks on both nodes",
                        lambda: far(f"id-runs {process(linked)}") == "false")
    assert near(f"id-runs {process(other)}") == "true"


def test_ties_outlast_an_outage_and_work_during_it(cluster, new_puppet):
    far, near = new_puppet(**SHORT_LEASE), new_puppet(**SHORT_LEASE)
    victim = place(far("start sum"))
    waits = begin_waits(near, "sum")
    with outage(cluster):
        far.wait_for_next(".*the lease of this node cannot be renewed.*")
        assert not any(future.done() for future in waits.values())
        near(f"id-kill {process(victim)}")
        assert results(waits) == TOLD


def test_a_node_that_has_joined_after_a_restore(cluster, new_puppet):
    """Its id is too high to be a part of its process ids."""
    near = new_puppet(**SHORT_LEASE)
    backup = cluster[1].ask("GET", "/api/snapshot").body
    assert cluster[1].ask("PUT", "/api/snapshot?replace=true", backup).status == 200
    far = new_puppet()
    victim = place(far("start sum"))
    assert not process(victim).startswith(str(far.id))
    assert near(f"id-runs {process(victim)}") == "true"
    waits = begin_waits(near, "sum")
    near("kill sum")
    assert results(waits) == TOLD
