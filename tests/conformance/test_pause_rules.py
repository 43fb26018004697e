"""The rule about paused machines in docs/internals/clients.md.

To a program, a pause in which its lease clock stood still is a jump of the wall clock.
"""

import contextlib
import pathlib
import time
from collections.abc import Iterator

import drivers
import gateway as gateways
import pytest
from lock_scene import ACQUIRE, HEARTBEAT, LEASE, LIST, LONG_TTL_S, LockScene, let_pass

import clocks
import cluster as clusters

NOTICE_S = 1
GRACE_S = 3
SLACK_S = 2  # for the scheduler of a busy machine
HOUR_S = 3600

pytestmark = pytest.mark.parametrize("client", [*drivers.WITH_LEASES, *drivers.ALL_LEADERS, "run"])


class PauseScene(LockScene):
    """Its clients have a wall clock that the test sets."""

    def set_clock(self, offset_s: float) -> float:
        """Returns a time just before the change."""
        draft = self.folder / "clock.new"
        draft.write_text(f"{offset_s:+}")
        before = time.monotonic()
        draft.rename(self.folder / "clock")
        return before

    def environment(self, timeout_s: int = clusters.WAIT_S) -> dict[str, str]:
        _, *settings = clocks.faked(f"FAKETIME_TIMESTAMP_FILE={self.folder / 'clock'}")
        faked = dict(setting.split("=", 1) for setting in settings)
        # With that "fix", waits on condition variables with a monotonic clock end at wrong times.
        return {**super().environment(timeout_s), **faked, "FAKETIME_NO_CACHE": "1",
                "FAKETIME_FORCE_MONOTONIC_FIX": "0"}

    def start_candidate(self, client: str) -> drivers.Concurrent:
        if client == "run":
            job = drivers.Job(self.environment(), self.folder / "job", "a", f"--ttl={LONG_TTL_S}s")
            return self.stack.enter_context(job)
        locker = self.start(client, LONG_TTL_S)
        locker.tell("lock", "a")
        return locker

    def start_holder(self, client: str) -> drivers.Concurrent:
        holder = self.start_candidate(client)
        holder.expect("held", "a")
        return holder


@pytest.fixture
def scene(folder: pathlib.Path) -> Iterator[PauseScene]:
    with contextlib.ExitStack() as stack:
        made = PauseScene(stack, folder)
        made.set_clock(0)
        yield made


def has_stopped(holder: drivers.Concurrent) -> bool:
    was_killed = any("killed" in line for line in holder.log())
    return was_killed or bool(holder.news("a"))


def wait_stop(holder: drivers.Concurrent) -> float:
    clusters.eventually("the holder stops", lambda: has_stopped(holder))
    return time.monotonic()


def assert_continues(holder: drivers.Concurrent, jumped: float) -> None:
    let_pass(NOTICE_S + GRACE_S + 1, jumped)
    assert holder.process.poll() is None
    assert not has_stopped(holder)


def test_a_cut_off_holder_stops_after_a_pause(scene: PauseScene, client: str) -> None:
    holder = scene.start_holder(client)
    scene.gateway.set(gateways.IGNORE)
    jumped = scene.set_clock(HOUR_S)
    assert GRACE_S - 0.01 < wait_stop(holder) - jumped < NOTICE_S + GRACE_S + SLACK_S


def test_a_proof_from_before_a_pause_extends_nothing(scene: PauseScene, client: str) -> None:
    holder = scene.start_holder(client)
    scene.gateway.set(gateways.DELAY_RESPONSE, HEARTBEAT)
    asked = time.monotonic()
    scene.set_clock(10)  # causes a heartbeat
    clusters.eventually("a heartbeat succeeds", lambda: scene.renewals(asked))
    scene.gateway.set(gateways.IGNORE)
    jumped = scene.set_clock(HOUR_S)
    let_pass(NOTICE_S + 0.2, jumped)
    scene.gateway.release()
    assert wait_stop(holder) - jumped < NOTICE_S + GRACE_S + SLACK_S


def test_a_grant_from_before_a_pause_waits_for_a_proof(scene: PauseScene, client: str) -> None:
    scene.gateway.set(gateways.DELAY_RESPONSE, f"{ACQUIRE}|{LIST}")
    candidate = scene.start_candidate(client)
    scene.wait_states("a", "held")
    scene.gateway.set(gateways.LOSE_REQUEST, f"{HEARTBEAT}|{LEASE}")
    jumped = scene.set_clock(HOUR_S)
    scene.gateway.release()
    scene.wait_requests(HEARTBEAT, 3, jumped)
    assert not candidate.news("a")
    scene.gateway.set(gateways.PASS)
    candidate.expect("held", "a")


def test_a_correction_during_an_election_costs_no_lock(scene: PauseScene, client: str) -> None:
    holder = scene.start_holder(client)
    scene.gateway.set(gateways.NO_LEADER)
    jumped = scene.set_clock(HOUR_S)
    let_pass(1.5, jumped)
    scene.gateway.set(gateways.PASS)
    assert_continues(holder, jumped)


def test_a_correction_with_dead_connections_costs_no_lock(scene: PauseScene, client: str) -> None:
    holder = scene.start_holder(client)
    scene.wait_requests(LIST, 1)
    scene.gateway.forget_connections()
    assert_continues(holder, scene.set_clock(HOUR_S))


def test_steps_within_the_lease_need_no_proof(scene: PauseScene, client: str) -> None:
    holder = scene.start_holder(client)
    scene.gateway.set(gateways.IGNORE)
    let_pass(NOTICE_S + 0.2, scene.set_clock(LONG_TTL_S / 2))
    assert_continues(holder, scene.set_clock(-HOUR_S))
