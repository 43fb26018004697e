"""The rules about outcomes in docs/internals/clients.md, in all clients."""

import signal
import time

import drivers
import gateway as gateways
import pytest
from lock_scene import LONG_TTL_S, RELEASE, REVOKE, LockScene, let_pass

import cluster as clusters

REPORTERS = (*drivers.ALL_LEADERS, "erlang", "rust")
ROUNDING_MS = 5
ENDING = f"{RELEASE}|{REVOKE}"


@pytest.fixture
def scene(stack, folder):
    return LockScene(stack, folder)


def start_holder(scene, client, ttl_s=LONG_TTL_S):
    """The rival waits behind it."""
    holder = scene.start(client, ttl_s)
    holder.lock("a")
    assert scene.acquire("a") == "waiting"
    return holder


def finish_work(client, holder):
    holder.expect_loss("a")
    if client == "rust":
        holder.release("a")


def holders_with(scene, member):
    """Waits until the first holder has that member."""
    def read():
        holders = scene.ask("GET", "/api/history?name=a").json().get("holders")
        return holders and member in holders[0] and holders

    return clusters.eventually(f"the holder has {member}", read)


@pytest.mark.parametrize("client", REPORTERS)
def test_a_holder_that_is_told_to_stop_has_not_failed(scene, client):
    holder = start_holder(scene, client)
    let_pass(0.1, time.monotonic())
    scene.ask("POST", "/api/singletons/pause", {"name": "a"})
    finish_work(client, holder)
    [end] = holders_with(scene, "end")
    assert (end["cause"], end["outcome"], end.get("bad", False)) == ("paused", "stopped", False)
    assert end["duration_ms"] >= 100 - ROUNDING_MS


@pytest.mark.parametrize("client", REPORTERS)
def test_a_lease_that_is_not_renewed_is_a_failure(scene, client):
    began = time.monotonic()
    holder = start_holder(scene, client, 4)
    holder.process.send_signal(signal.SIGSTOP)
    worked_ms = (time.monotonic() - began) * 1000
    holders_with(scene, "end")
    holder.process.send_signal(signal.SIGCONT)
    finish_work(client, holder)
    end = holders_with(scene, "outcome")[0]
    assert (end["outcome"], end["reason"]) == ("failed", "lease not renewed")
    assert end["duration_ms"] <= worked_ms + ROUNDING_MS


@pytest.mark.parametrize("client", drivers.COMPLETE)
def test_the_locks_of_a_session_report_nothing(scene, client):
    start_holder(scene, client).release("a")
    assert "outcome" not in holders_with(scene, "end")[0]


@pytest.mark.parametrize("client", REPORTERS)
def test_a_late_release_does_not_shorten_the_gap(scene, client):
    scene.ask("POST", "/api/singletons/pause", {"name": "a"})  # begins the record
    scene.ask("POST", "/api/singletons/resume", {"name": "a"})
    holder = start_holder(scene, client)
    scene.gateway.set(gateways.LOSE_REQUEST, ENDING)
    scene.remove("a")
    finish_work(client, holder)
    scene.wait_requests(ENDING, 1)
    let_pass(0.5, time.monotonic())
    scene.gateway.set(gateways.PASS)
    former, present = holders_with(scene, "end")
    assert former["outcome"] == "stopped"
    assert present["gap_ms"] >= 500 - ROUNDING_MS


@pytest.mark.parametrize(("reason", "sent"), [
    (["no database"], "no database"), (["a\r\n\x7f" + "x" * 200], "a???" + "x" * 116), ([], None)])
def test_a_reason_is_always_a_valid_header(scene, reason, sent):
    """Only in C does the program choose the reason."""
    drivers.run("c", scene.environment(), "fail", "a", *reason)
    [end] = holders_with(scene, "end")
    assert (end["cause"], end["outcome"], end.get("reason")) == ("released", "failed", sent)
