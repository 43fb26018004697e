"""The rules about the start of the work in docs/internals/clients.md, in all clients."""

import contextlib
import subprocess
from pathlib import Path
from typing import Any

import drivers
import gateway as gateways
import pytest
from lock_scene import LONG_TTL_S, LockScene

import cluster as clusters

REPORT = "^POST /api/singletons/report"
SHORT_TTL_S = 8  # for tests that count heartbeats

pytestmark = pytest.mark.parametrize("client", drivers.LEADERS)


@pytest.fixture
def scene(stack: contextlib.ExitStack, folder: Path) -> LockScene:
    return LockScene(stack, folder)


def read_holder(scene: LockScene) -> dict[str, Any]:
    [singleton] = scene.ask("GET", "/api/singletons?name=a").json()["singletons"]
    return singleton["holder"]


def prepare(scene: LockScene, client: str, timeout_s: int = clusters.WAIT_S) -> drivers.Locker:
    leader = scene.start(client, LONG_TTL_S, timeout_s=timeout_s)
    leader.tell("prepare", "a")
    leader.expect_grant("a")
    return leader


def test_a_move_waits_for_a_slow_start(scene: LockScene, client: str) -> None:
    scene.start(client, LONG_TTL_S).lock("a")
    successor = scene.start(client, SHORT_TTL_S)
    successor.tell("prepare", "a")
    scene.wait_states("a", "held", "waiting")
    command = [clusters.COMMAND, "move", "a", "--wait", "60"]
    move = scene.stack.enter_context(subprocess.Popen(command, env=scene.environment()))
    scene.stack.callback(move.kill)
    successor.expect_grant("a")

    scene.wait_heartbeats(3)  # they would satisfy a move to a leader without the option
    holder = read_holder(scene)
    assert holder["checked"] and "working_since" not in holder
    assert move.poll() is None

    successor.tell("start")
    assert move.wait(clusters.WAIT_S) == 0
    assert "working_since" in read_holder(scene)


def test_without_the_option_no_start_is_reported(scene: LockScene, client: str) -> None:
    scene.start(client, SHORT_TTL_S).lock("a")
    scene.wait_heartbeats(1)
    assert "checked" not in read_holder(scene)
    assert not scene.gateway.seen(REPORT)


def test_the_report_of_a_start_outlasts_a_timeout(scene: LockScene, client: str) -> None:
    scene.gateway.set(gateways.NO_LEADER, REPORT)
    leader = prepare(scene, client, timeout_s=3)
    leader.tell("start")
    scene.wait_requests(REPORT, 1)
    scene.wait_requests(REPORT, 1, since=scene.gateway.seen(REPORT)[0].arrived + 3)
    scene.gateway.set(gateways.PASS)
    clusters.eventually("it works", lambda: "working_since" in read_holder(scene))


def test_the_report_of_a_start_delays_no_release(scene: LockScene, client: str) -> None:
    scene.gateway.set(gateways.IGNORE, REPORT)
    leader = prepare(scene, client, timeout_s=LONG_TTL_S)
    leader.tell("start")
    scene.wait_requests(REPORT, 1)
    scene.ask("POST", "/api/singletons/pause", {"name": "a"})
    leader.expect_loss("a")
    scene.wait_states("a")


@pytest.mark.parametrize("fault", [gateways.PASS, gateways.NO_ROUTE])
def test_a_settled_report_is_not_retried(scene: LockScene, client: str, fault: str) -> None:
    scene.gateway.set(fault, REPORT)
    leader = scene.start(client, SHORT_TTL_S)
    leader.tell("prepare", "a")
    leader.expect_grant("a")
    leader.tell("start")
    clusters.eventually("a response", lambda: any(one.status for one in scene.gateway.seen(REPORT)))
    settled = scene.wait_heartbeats(1)[0].arrived  # a slow response may have caused a second copy
    scene.wait_heartbeats(2)
    assert not scene.gateway.seen(REPORT, settled)
    assert not leader.news("a") and not leader.log()
