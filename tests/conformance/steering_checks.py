"""A check of moves and pauses, for the clients of this version and of the last release."""

import time

from lock_scene import LONG_TTL_S

import cluster as clusters


def steer(scene, verb):
    scene.ask("POST", f"/api/singletons/{verb}", {"name": "a"})


def move(scene):
    def is_accepted():
        response = scene.replica.ask("POST", "/api/singletons/move", {"name": "a"})
        assert response.status == 200 or response.code == "no_standby", response
        return response.status == 200

    clusters.eventually("the standby is connected", is_accepted)


def start_pair(scene, client):
    holder, standby = scene.start(client, LONG_TTL_S), scene.start(client, LONG_TTL_S)
    holder.lock("a")
    standby.tell("lock", "a")
    scene.wait_states("a", "held", "waiting")
    return holder, standby


def finish_work(scene, client, holder):
    """Returns a time before which no successor may begin."""
    loss = holder.expect_loss("a")
    assert loss.cause == "removed"
    if client.endswith(("-lead", "erlang")):
        return loss.time
    if client != "rust":
        holder.save("a", holder.path.name)
        assert scene.ask("GET", "/api/values/a").body.decode() == holder.path.name
    assert scene.states("a") == ["lost", "waiting"]
    stopped = time.monotonic()
    holder.release("a")
    return stopped


def check_move_pause_and_resume(scene, client):
    first, second = start_pair(scene, client)
    move(scene)
    stopped = finish_work(scene, client, first)
    moved = second.expect_grant("a")
    # Erlang's driver learns of the kill only afterwards. tests/erlang looks for an overlap.
    assert client.endswith("erlang") or moved.time > stopped
    scene.wait_states("a", "held")  # after the kill, Erlang has a ticket for a moment

    first.tell("lock", "a")
    scene.wait_states("a", "held", "waiting")
    steer(scene, "pause")
    finish_work(scene, client, second)
    scene.wait_states("a", "waiting")
    second.tell("lock", "a")
    scene.wait_states("a", "waiting", "waiting")

    resumed = time.monotonic()
    steer(scene, "resume")
    grant = first.expect_grant("a")
    assert grant.time > resumed and grant.token > moved.token
    assert scene.states("a") == ["held", "waiting"]
