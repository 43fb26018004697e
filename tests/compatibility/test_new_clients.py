"""The clients of this version work with the replicas and the command of the last release."""

import drivers
import pytest
from lock_scene import LONG_TTL_S, LockScene
from steering_checks import finish_work, move

import cluster as clusters


@pytest.fixture
def old_scene(released, stack, folder):
    return LockScene(stack, folder, released.DAEMON)


@pytest.mark.parametrize("client", drivers.ALL_LEADERS)
def test_lead_competes_with_the_released_run(released, stack, folder, client):
    scene = LockScene(stack, folder)
    leader = scene.start(client, LONG_TTL_S)
    leader.lock("a")
    job = stack.enter_context(drivers.Job(scene.environment(), folder / "job", "a", "--ttl", 60,
                                          command=released.COMMAND))
    scene.wait_states("a", "held", "waiting")
    assert job.lines() == []
    move(scene)
    finish_work(scene, client, leader)
    job.expect("held", "a")

    leader.tell("lock", "a")
    scene.wait_states("a", "held", "waiting")
    scene.remove("a")
    leader.expect_grant("a")
    assert job.news("a") == [["lost", "a"]]


@pytest.mark.parametrize("client", [*drivers.WITH_LEASES, *drivers.SMALL])
def test_a_released_replica_serves_locks_and_values(old_scene, client):
    locker = old_scene.start(client, LONG_TTL_S)
    locker.lock("a")
    locker.save("a", "7")
    locker.release("a")
    old_scene.wait_states("a")
    if client == "go":  # its driver keeps the handle of a released lock
        locker.tell("save", "a", "8")
        assert "lock_not_held" in " ".join(locker.expect("unsaved", "a"))
    locker.tell("load", "a")
    assert locker.expect("loaded", "a")[1] == "7"


def test_a_released_replica_gets_the_shared_writes_of_go(old_scene):
    def have_shared():
        drivers.run("go-writers", old_scene.environment())
        return any(one.status == 200 for one in old_scene.gateway.seen("^POST /api/batch"))

    clusters.eventually("writes have shared a request", have_shared, clusters.LONG_WAIT_S)
