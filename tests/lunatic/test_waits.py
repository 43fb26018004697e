"""A wait for a process ends when that process has died."""

import concurrent.futures

from applications import SHORT_LEASE, place, process, wait_for_other
from linking import TOLD, begin_waits, results

import cluster as clusters

# What each kind of start returns if its child is killed during `init`.
FAILED = {"plain": "InitPanicked", "named": "InitPanicked", "json": "InitPanicked",
          "msgpack": "InitPanicked", "imitated": "died"}


def begin_starts(node, name, kinds):
    pool = concurrent.futures.ThreadPoolExecutor(len(kinds))
    starts = {kind: pool.submit(node, f"session {kind} {name}") for kind in kinds}
    pool.shutdown(wait=False)
    return starts


def test_starts_end_when_a_lost_node_kills_their_children(new_puppet):
    far, near = new_puppet(**SHORT_LEASE), new_puppet()
    place(far("start sum"))
    starts = begin_starts(near, "sum", [*FAILED, far.id])
    supervised = begin_starts(near, "sum", ["supervised"])
    near.wait_for("init waits", len(FAILED) + 1)
    far.wait_for("init waits")
    near("remove sum")  # so that the next `init` returns
    far.kill()
    assert results(starts) == {**FAILED, far.id: "died"}
    supervisor = place(results(supervised)["supervised"])
    near.wait_for("init returns")
    assert near(f"id-runs {process(supervisor)}") == "true"


def test_waits_within_a_node_end_with_the_process(new_puppet):
    node = new_puppet(**SHORT_LEASE)
    place(node("start sum"))
    waits = begin_waits(node, "sum")
    starts = begin_starts(node, "sum", FAILED)
    node.wait_for("init waits", len(FAILED))
    node("kill sum")
    assert (results(waits), results(starts)) == (TOLD, FAILED)
    for verb, result in ("link", "died"), ("watch", "done"), ("stop", "done"):
        place(node(f"start {verb}"))
        assert node(f"kill-and-{verb} {verb}") == result
    # After a normal end, another process may still reply for the child.
    assert node("session imitated absent") == "42"


def test_a_response_that_was_passed_on_arrives_within_a_node(new_puppet):
    node = new_puppet()
    callee = place(node("start sum"))
    assert node("ask-successor sum") == "42"
    assert node(f"id-runs {process(callee)}") == "false"


def test_a_response_that_was_passed_on_arrives_from_another_node(new_puppet):
    far, near = new_puppet(), new_puppet(CALLSIGN_STANDBY="job*")
    place(far("start sum"))
    assert near("ask-successor sum") == "42"
    place(far("start job"))
    place(near("supervise-as-parent job"))
    assert near("ask-successor first-child") == "42"  # through the standby


def test_a_request_that_no_process_has_received_does_not_wait(new_puppet):
    far, near = new_puppet(), new_puppet(CALLSIGN_LEASE_MS="600000")
    for node in far, near:
        place(node(f"start sum-{node.id}"))
        assert near(f"kill-and-call sum-{node.id}") == "died"
        near.wait_for(rf".*ERROR.*process \d+ of node {node.id} has ended")


def test_a_supervisor_survives_children_that_die_together(new_puppet):
    node = new_puppet()
    place(node("supervise-as-parent job"))
    for _ in range(3):
        sibling = node("lookup job-sibling")
        assert node("kill-children -") == "done"
        wait_for_other(node, "job-sibling", sibling)
    assert node("ask first-child") == "0"


def test_a_one_for_all_supervisor_is_a_standby_after_a_freeze(new_puppet):
    settings = {"CALLSIGN_STANDBY": "job*", **SHORT_LEASE}
    frozen, other = new_puppet(**settings), new_puppet(**settings)

    def wait_for_both(node):
        clusters.eventually(f"node {node.id} has both children", lambda: all(
            node(f"lookup {name}").startswith(f"{node.id}/") for name in ("job", "job-sibling")))

    for node in frozen, other:
        place(node("supervise-two job"))
    for name in "job", "job-sibling":
        assert frozen(f"block {name}") == "done"
    frozen.pause()
    wait_for_both(other)
    frozen.resume()
    frozen.wait_for(".*'job-sibling'.*its supervisor waits as a standby.*")
    other.terminate()
    wait_for_both(frozen)
    assert (frozen("ask job"), frozen("ask job-sibling")) == ("0", "0")
