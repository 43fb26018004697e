"""An operator moves, pauses and resumes the holders of all clients, as docs/locks.md describes."""


import drivers
import pytest
from lock_scene import LONG_TTL_S, LockScene
from steering_checks import check_move_pause_and_resume, steer


@pytest.fixture
def scene(stack, folder):
    return LockScene(stack, folder)


@pytest.mark.parametrize("client", [*drivers.WITH_LOCKS, *drivers.SMALL, *drivers.ALL_LEADERS])
def test_a_holder_is_moved_paused_and_resumed(scene, client):
    check_move_pause_and_resume(scene, client)


@pytest.mark.parametrize("client", drivers.COMPLETE)
def test_a_try_finds_a_paused_name_taken(scene, client):
    steer(scene, "pause")
    locker = scene.start(client, LONG_TTL_S)
    locker.tell("try", "a")
    locker.expect("taken", "a")


def test_a_start_in_erlang_waits_for_a_paused_name_and_then_fails(scene):
    steer(scene, "pause")
    locker = scene.start("erlang", 6, timeout_s=7)
    locker.tell("try", "a")
    assert "name_claimed" in " ".join(locker.expect("failed", "a"))
