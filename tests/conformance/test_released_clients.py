"""The clients of a release work with replicas of this version. The script build-released
makes their drivers."""

import drivers
import pytest
from fault_checks import (
    check_names_arrive_unchanged,
    check_no_overlap_and_no_missed_change,
    check_that_a_watcher_forgets_a_dead_node,
)
from lock_scene import LockScene
from steering_checks import check_move_pause_and_resume

import cluster as clusters
import release
import sandboxes

RELEASED = tuple(f"{release.VERSION}-{client}" for client in drivers.COMPLETE)


@pytest.fixture(autouse=True)
def released():
    try:
        release.require()
    except release.Missing as why:
        pytest.skip(str(why))


@pytest.mark.parametrize("client", RELEASED)
def test_calls_and_watches(folder, client):
    with sandboxes.Sandbox(folder, "--secure") as sandbox:
        check_names_arrive_unchanged(sandbox, client)
        check_that_a_watcher_forgets_a_dead_node(sandbox, folder, client)


@pytest.mark.parametrize("client", RELEASED)
def test_watchers_see_only_the_names_of_mixed_batches(folder, client):
    with (sandboxes.Sandbox(folder) as sandbox,
          drivers.Running(client, sandbox.env, folder / "watch", "watch", "w/") as watcher):
        for number in range(1, 7):
            if number == 4:
                sandbox("kill", 1)
            lines = f"value set w/a x\nput w/a 5 {number}\nvalue remove w/a\nvalue set w/b y\n"
            done = sandbox.callsign("batch", input=lines)
            assert done.returncode == 0, done
            clusters.eventually("it has the name",
                                lambda n=number: watcher.names() == {"w/a": (5, n)})


@pytest.mark.parametrize("client", [*RELEASED, f"{release.VERSION}-erlang"])
def test_a_holder_is_moved_paused_and_resumed(stack, folder, client):
    check_move_pause_and_resume(LockScene(stack, folder), client)


def test_clients_of_both_versions_elect_and_watch_under_faults(folder):
    clients = (*RELEASED, "c")
    check_no_overlap_and_no_missed_change(folder, 1, clients, clients)
