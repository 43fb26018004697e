"""The rules of docs/internals/clients.md, in their order, in all clients."""

import contextlib
import itertools
import pathlib
import re
import statistics
import time

import drivers
import gateway as gateways
import pytest
from lock_scene import (
    ACQUIRE,
    HEARTBEAT,
    LEASE,
    LIST,
    LONG_TTL_S,
    POLL,
    RELEASE,
    REVOKE,
    RIVAL,
    WAIT,
    LockScene,
    let_pass,
)

import cluster as clusters

TTL_S = 4
FIXED_NODE = 3

each_client = pytest.mark.parametrize("client", drivers.WITH_LOCKS)
each_leader = pytest.mark.parametrize("client", drivers.ALL_LEADERS)
each_client_and_leader = pytest.mark.parametrize(
    "client", [*drivers.WITH_LOCKS, *drivers.ALL_LEADERS])
each_client_also_small = pytest.mark.parametrize("client", [*drivers.WITH_LOCKS, *drivers.SMALL])
# Erlang kills a holder that has lost its lock.
each_client_whose_work_continues = pytest.mark.parametrize(
    "client", [*drivers.ALL, *drivers.SMALL])
each_client_with_try = pytest.mark.parametrize("client", drivers.WITH_LEASES)
each_client_with_fixed_nodes = pytest.mark.parametrize("client", drivers.COMPLETE)


@pytest.fixture
def scene(folder):
    with contextlib.ExitStack() as stack:
        yield LockScene(stack, folder)


def test_each_rule_names_its_tests():
    page = (clusters.TOP / "docs/internals/clients.md").read_text()
    suite = "".join(path.read_text() for path in pathlib.Path(__file__).parent.glob("test_*.py"))
    rules = re.findall(r"^\d+\. \*\*.*\n(?: +.*\n)*", page, re.M)
    assert rules
    for rule in rules:
        tests = re.findall(r"`(test_\w+)`", rule)
        assert tests, rule
        for test in tests:
            assert f"def {test}(" in suite


# --- Time -------------------------------------------------------------------------


@each_client_and_leader
def test_heartbeats_without_proof_extend_nothing(scene, client):
    scene.gateway.set(gateways.LOSE_REQUEST, POLL)
    locker = scene.start(client, TTL_S)
    locker.lock("a")
    scene.gateway.set(gateways.LOSE_REQUEST, LIST)
    scene.remove("a")
    removed = time.monotonic()
    assert locker.expect_loss("a").time < removed + TTL_S


@each_client_and_leader
def test_a_shorter_ttl_counts(scene, client):
    locker = scene.start(client, 10)
    locker.lock("a")
    scene.gateway.set(gateways.LOSE_REQUEST, LEASE)
    scene.ask("PUT", f"/api/nodes/{scene.node_of('a')}", {"ttl_ms": 5000})
    scene.wait_heartbeats(3)
    scene.gateway.set(gateways.IGNORE)
    assert locker.expect_loss("a").time < scene.deadline()


def assert_has_time_to_stop(scene, locker, ttl_s):
    margin_s = ttl_s / 4 if locker.client in ("go", *drivers.SMALL) else ttl_s / 10
    scheduler_s = ttl_s / 20  # what a busy machine may add
    loss = locker.expect_loss("a")
    assert loss.cause == "no_proof"
    assert loss.time < scene.deadline() - margin_s + scheduler_s


@each_client_and_leader
def test_a_cut_off_holder_has_time_to_stop(scene, client):
    ttl_s = 10
    locker = scene.start(client, ttl_s)
    locker.lock("a")
    # A client that counts from the response would use up the time to stop.
    scene.gateway.latency_s = ttl_s / 12
    scene.wait_heartbeats(1)
    scene.gateway.set(gateways.IGNORE)
    assert_has_time_to_stop(scene, locker, ttl_s)


@each_leader
def test_a_leader_without_any_heartbeat_has_time_to_stop(scene, client):
    """Its deadline comes from the request for the lease."""
    ttl_s = 10
    scene.gateway.latency_s = ttl_s / 12
    scene.gateway.set(gateways.IGNORE, HEARTBEAT)
    leader = scene.start(client, ttl_s)
    leader.lock("a")
    assert_has_time_to_stop(scene, leader, ttl_s)


@each_client_and_leader
def test_a_late_grant_waits_for_a_proof(scene, client):
    locker = scene.start(client, TTL_S)
    scene.queue(locker, "a")
    scene.wait_heartbeats(1)
    scene.gateway.set(gateways.LOSE_RESPONSE, f"{HEARTBEAT}|{LEASE}")
    cut = time.monotonic()
    let_pass(0.5 * TTL_S, cut)
    scene.release("a")
    let_pass(0.7 * TTL_S, cut)
    healed = time.monotonic()
    scene.gateway.set(gateways.PASS)
    assert locker.expect_grant("a").time > healed


@pytest.mark.parametrize("client", [*drivers.COMPLETE, *drivers.ALL_LEADERS])
def test_a_late_response_to_an_acquire_waits_for_a_proof(scene, client):
    """Go does not poll while its heartbeats fail, so only this gives it a late grant."""
    locker = scene.start(client, TTL_S)
    scene.gateway.set(gateways.DELAY_RESPONSE, f"{ACQUIRE}|{LIST}")
    locker.tell("lock", "a")
    scene.wait_states("a", "held")
    scene.gateway.add(gateways.LOSE_RESPONSE, f"{HEARTBEAT}|{LEASE}")
    cut = time.monotonic()
    let_pass(0.5 * TTL_S, cut)
    scene.gateway.release()
    let_pass(0.7 * TTL_S, cut)
    healed = time.monotonic()
    scene.gateway.set(gateways.PASS)
    assert locker.expect_grant("a").time > healed


@pytest.mark.parametrize(("client", "next_acquire"), [
    *itertools.product(drivers.WITH_LOCKS, [gateways.PASS, gateways.IGNORE]),
    *itertools.product(drivers.ALL_LEADERS, [None]),
])
def test_four_heartbeats_in_a_ttl(scene, client, next_acquire):
    locker = scene.start(client, TTL_S)
    locker.lock("a")
    if next_acquire is not None:
        scene.gateway.set(next_acquire, ACQUIRE)
        locker.tell("lock", "b")
    times = [one.arrived for one in scene.wait_heartbeats(6)]
    intervals = [later - earlier for earlier, later in itertools.pairwise(times)]
    assert round(TTL_S / statistics.median(intervals)) >= 4


@each_client
@pytest.mark.parametrize("seen_in", ["token", "heartbeat"])
def test_no_work_begins_after_a_restore(scene, client, seen_in):
    scene.gateway.set(gateways.LOSE_REQUEST, POLL)
    locker = scene.start(client, TTL_S)
    locker.lock("before")
    locker.release("before")
    backup = scene.backup()
    scene.wait_heartbeats(1)
    restored = time.monotonic()
    scene.restore(backup)
    if seen_in == "heartbeat":
        scene.wait_heartbeats(1)
    assert locker.lock("a").time > restored + TTL_S


@each_leader
@pytest.mark.parametrize("seen_in", ["token", "heartbeat", "next lease"])
def test_no_leader_begins_after_a_restore(scene, client, seen_in):
    """A call of lead has a lease only while it waits or leads, so this one waits."""
    backup = scene.backup()
    candidate = scene.start(client, TTL_S)
    scene.queue(candidate, "a")
    if seen_in != "next lease":
        backup = scene.backup()
    scene.wait_heartbeats(1)
    restored = time.monotonic()
    scene.restore(backup)
    if seen_in == "heartbeat":
        scene.wait_heartbeats(1)
    scene.release("a")
    assert candidate.expect_grant("a").time > restored + TTL_S


# --- Releases ---------------------------------------------------------------------


@each_client
def test_no_acquire_follows_a_slow_release(scene, client):
    locker = scene.start(client, 10)
    locker.lock("a")
    scene.wait_heartbeats(1)
    scene.gateway.latency_s = 0.3
    began = time.monotonic()
    locker.release("a")
    scene.wait_states("a")
    assert scene.gateway.seen(ACQUIRE, began) == []


@each_client
def test_tickets_of_others_are_left_alone(scene, client):
    locker = scene.start(client, TTL_S)
    locker.lock("own")
    assert scene.acquire("foreign", 7, scene.node_of("own")) == "held"
    let_pass(TTL_S, time.monotonic())
    scene.wait_heartbeats(1)
    assert scene.states("foreign") == ["held"]
    assert locker.news("own") == []


@each_client_with_fixed_nodes
def test_a_second_copy_frees_no_lock_of_the_first(scene, client):
    first = scene.start(client, LONG_TTL_S, FIXED_NODE)
    token = first.lock("a").token
    assert scene.acquire("a") == "waiting"
    second = scene.start(client, LONG_TTL_S, FIXED_NODE)
    second.tell("try", "a")
    outcome = clusters.eventually("the try returns", lambda: second.news("a"))[0]
    assert outcome[0] in ("taken", "failed")
    second.close()
    assert scene.tickets("a")[0]["token"] == token


@each_client_with_fixed_nodes
def test_a_restarted_program_gets_its_lock_again(scene, client):
    first = scene.start(client, TTL_S, FIXED_NODE)
    first.lock("a")
    first.process.kill()
    first.process.wait()
    deadline = scene.deadline()
    second = scene.start(client, TTL_S, FIXED_NODE)
    assert second.lock("a").time > deadline


@each_client_whose_work_continues
def test_a_lost_lock_is_kept_until_its_work_stops(scene, client):
    locker = scene.start(client, TTL_S)
    locker.lock("a")
    scene.acquire("a")
    scene.remove("a")
    locker.expect_loss("a")
    scene.wait_heartbeats(3)
    assert scene.states("a") == ["lost", "waiting"]
    locker.release("a")
    scene.wait_states("a", "held")


@each_client_whose_work_continues
def test_a_late_poll_releases_no_working_lock(scene, client):
    without_lease = scene.backup()
    locker = scene.start(client, TTL_S)
    locker.lock("a")
    scene.gateway.interrupt(gateways.DELAY_RESPONSE, POLL)
    scene.gateway.set(gateways.DELAY_RESPONSE, LIST)
    scene.gateway.add(gateways.LOSE_REQUEST, LEASE)
    scene.remove("a")  # so that the poll lists the ticket
    scene.restore(without_lease)
    locker.expect_loss("a")
    scene.gateway.release()
    let_pass(TTL_S / 8, time.monotonic())
    scene.gateway.set(gateways.PASS)
    let_pass(TTL_S / 4, time.monotonic())
    assert scene.gateway.seen(f"{RELEASE}|{REVOKE}") == []


@each_client
@pytest.mark.parametrize("fault", [gateways.LOSE_REQUEST, gateways.IGNORE])
def test_a_release_outlasts_its_caller(scene, client, fault):
    locker = scene.start(client, 60, timeout_s=3)
    locker.lock("a")
    scene.gateway.set(fault, RELEASE)
    locker.release("a")
    scene.wait_requests(RELEASE, 1)
    assert scene.states("a") == ["held"]
    scene.gateway.set(gateways.PASS)
    scene.wait_states("a")


@each_client_also_small
def test_a_lock_is_released_after_its_lease(scene, client):
    without_lease = scene.backup()
    locker = scene.start(client, LONG_TTL_S)
    locker.lock("a")
    scene.restore(without_lease)
    locker.expect_loss("a")
    locker.release("a")
    scene.wait_states("a")


@each_client_also_small
def test_a_cancelled_waiter_leaves_the_queue(scene, client):
    locker = scene.start(client, LONG_TTL_S)
    scene.queue(locker, "a")
    locker.tell("cancel", "a")
    locker.expect("cancelled", "a")
    scene.wait_states("a", "held")


@each_client_also_small
def test_a_cancelled_acquire_without_response_is_released(scene, client):
    locker = scene.start(client, LONG_TTL_S)
    scene.gateway.set(gateways.LOSE_RESPONSE, f"{ACQUIRE}|{LIST}")
    locker.tell("lock", "a")
    scene.wait_states("a", "held")
    locker.tell("cancel", "a")
    locker.expect("cancelled", "a")
    scene.gateway.set(gateways.PASS)
    scene.wait_states("a")


@each_client_also_small
@pytest.mark.parametrize("others", [[], ["held"]], ids=["free", "taken"])
def test_a_late_acquire_is_released(scene, client, others):
    locker = scene.start(client, LONG_TTL_S)
    scene.gateway.set(gateways.DUPLICATE, ACQUIRE)
    locker.lock("a")
    locker.release("a")
    scene.wait_states("a")
    if others:
        scene.acquire("a")
    scene.gateway.release()
    scene.wait_states("a", *others)


@each_client_also_small
def test_late_copies_do_not_affect_the_next_attempt(scene, client):
    locker = scene.start(client, TTL_S)
    scene.gateway.set(gateways.DUPLICATE, f"{ACQUIRE}|{RELEASE}")
    first = locker.lock("a")
    locker.release("a")
    scene.wait_states("a")
    second = locker.lock("a")
    assert second.token > first.token
    scene.gateway.set(gateways.PASS)
    scene.gateway.release()
    scene.wait_heartbeats(2)
    scene.wait_states("a", "held")
    assert scene.tickets("a")[0]["token"] == second.token
    assert locker.news("a") == []


# --- Waiting and losing -----------------------------------------------------------


def wait_connected(scene, name):
    clusters.eventually("all waiters are connected",
                        lambda: all(one.get("connected", True) for one in scene.tickets(name)))


@each_client_also_small
def test_a_waiter_keeps_its_place(scene, client):
    locker = scene.start(client, 10)
    scene.gateway.set(gateways.LOSE_RESPONSE, ACQUIRE)
    scene.queue(locker, "a")
    scene.acquire("a", process=2)
    scene.gateway.set(gateways.PASS)
    poll = WAIT if client in drivers.SMALL else POLL
    scene.gateway.interrupt(gateways.LOSE_REQUEST, poll)
    scene.wait_requests(poll, 2, since=time.monotonic())
    wait_connected(scene, "a")
    scene.release("a")
    locker.expect_grant("a")
    assert scene.states("a") == ["held", "waiting"]


@each_client_also_small
def test_a_forgotten_waiter_queues_again(scene, client):
    locker = scene.start(client, TTL_S)
    scene.queue(locker, "a")
    scene.ask("DELETE", f"/api/nodes/{scene.node_of('a')}")
    scene.wait_states("a", "held", "waiting")
    scene.release("a")
    locker.expect_grant("a")


@each_client_with_try
def test_a_try_never_queues(scene, client):
    locker = scene.start(client, LONG_TTL_S)
    scene.acquire("a")
    locker.tell("try", "a")
    locker.expect("taken", "a")
    assert scene.node_of("a") == RIVAL
    scene.release("a")
    locker.tell("try", "a")
    assert locker.expect_grant("a").token == scene.tickets("a")[0]["token"]


@each_client_with_try
def test_a_try_without_response_is_not_taken(scene, client):
    locker = scene.start(client, 60, timeout_s=3)
    scene.gateway.set(gateways.LOSE_RESPONSE, f"{ACQUIRE}|{LIST}")
    locker.tell("try", "a")
    locker.expect("failed", "a")
    scene.gateway.set(gateways.PASS)
    scene.wait_states("a")


@each_client
def test_a_forgotten_poll_is_replaced(scene, client):
    locker = scene.start(client, 10)
    scene.queue(locker, "a")
    ticket = scene.tickets("a")[1]
    scene.gateway.interrupt(gateways.IGNORE, POLL)
    forgotten = time.monotonic()
    scene.wait_requests(POLL, 1, since=forgotten)
    assert scene.gateway.seen(POLL, forgotten)[0].arrived < forgotten + 10
    assert scene.tickets("a")[1]["process_id"] == ticket["process_id"]
    scene.release("a")
    locker.expect_grant("a")


@each_client_also_small
def test_a_loss_has_its_cause(scene, client):
    locker = scene.start(client, LONG_TTL_S)
    for name in "removed", "replaced", "kept":
        locker.lock(name)
    scene.remove("removed")
    assert locker.expect_loss("removed").cause == "removed"
    scene.ask("PUT", "/api/registry/replaced", {"node_id": RIVAL, "process_id": 1})
    assert locker.expect_loss("replaced").cause == "removed"
    assert locker.news("kept") == []
    scene.ask("DELETE", f"/api/nodes/{scene.node_of('kept')}")
    assert locker.expect_loss("kept").cause == "lease_ended"
