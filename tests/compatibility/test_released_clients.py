"""The programs of the last release work with replicas of this version.

Each driver of the release runs twice: released-LANGUAGE has the release's library, and
upgraded-LANGUAGE has that of this version. tests/compatibility/build makes them.
"""

import os
import pathlib

import drivers
import pytest
from fault_checks import (
    check_names_arrive_unchanged,
    check_no_overlap_and_no_missed_change,
    check_that_a_watcher_forgets_a_dead_node,
)
from lock_scene import LONG_TTL_S, LockScene
from steering_checks import check_move_pause_and_resume

import cluster as clusters
import sandboxes

KINDS = ("released", "upgraded")
LIBRARIES = clusters.BUILD.resolve() / ".libs"

pytestmark = pytest.mark.usefixtures("released")


def each_driver(*clients):
    names = [f"{kind}-{client}" for kind in KINDS for client in clients]
    return pytest.mark.parametrize("client", names)


@pytest.fixture
def sandbox(folder):
    with sandboxes.Sandbox(folder, "--replicas", "1") as one:
        yield one


def test_the_upgraded_driver_in_c_loads_the_new_library(sandbox, folder):
    with drivers.Running("upgraded-c", sandbox.env, folder / "watch", "watch", "w/") as watcher:
        watcher.wait_for("synced")
        maps = pathlib.Path(f"/proc/{watcher.process.pid}/maps").read_text()
    loaded = {line.split(maxsplit=5)[5] for line in maps.splitlines() if "libcallsign" in line}
    assert loaded == {str((LIBRARIES / "libcallsign.so.0").resolve())}


def test_the_examples_in_c_run_with_the_new_library(released, sandbox):
    examples = released.BUILD / "client/examples/.libs"
    env = {**sandbox.env, "LD_LIBRARY_PATH": str(LIBRARIES)}
    programs = [path for path in examples.iterdir() if os.access(path, os.X_OK)]
    assert programs
    for program in programs:
        linked = clusters.run("ldd", "-r", program, env=env)
        assert f"=> {LIBRARIES}/libcallsign.so.0 " in linked.stdout, linked
        assert "undefined symbol" not in linked.stdout + linked.stderr, linked

    def run(example, *words):
        return clusters.run(examples / example, *words, *sandbox.endpoints, env=env)

    assert run("lookup", "one").returncode == 1
    assert sandbox.callsign("put", "one", 3, 42).returncode == 0
    assert run("lookup", "one").stdout == "3 42\n"
    assert run("singleton", "count", 2).stdout == "1\n2\n"
    assert run("singleton", "count", 4).stdout == "3\n4\n"


@each_driver(*drivers.COMPLETE, *drivers.SMALL)
def test_calls_and_watches(folder, client):
    with sandboxes.Sandbox(folder, "--secure") as sandbox:
        check_names_arrive_unchanged(sandbox, client)
        check_that_a_watcher_forgets_a_dead_node(sandbox, folder, client)


@each_driver(*drivers.COMPLETE, *drivers.SMALL)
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


def names(sandbox):
    """(node, process) by name."""
    done = sandbox.callsign("list")
    assert done.returncode == 0, done
    rows = [line.split("\t") for line in done.stdout.splitlines()]
    return {row[-1]: (row[0], row[1]) for row in rows}


def start_session(stack, sandbox, folder, client, ttl_s):
    env = {**sandbox.env, "DRIVER_TIMEOUT_MS": str(clusters.WAIT_S * 1000)}
    return stack.enter_context(drivers.Session(client, env, folder / "session", ttl_s * 1000))


@each_driver(*drivers.WITH_LEASES, *drivers.SMALL)
def test_a_session_releases_only_its_names(sandbox, stack, folder, client):
    process = () if client.endswith("erlang") else (1,)
    assert sandbox.callsign("put", "taken", 7, 7).returncode == 0
    session = start_session(stack, sandbox, folder, client, LONG_TTL_S)
    for name in "kept", "removed":
        assert session.call("put", name, *process) == "ok"
    assert session.call("remove", "removed", *process) == "ok"
    assert session.call("put", "taken", 1, "if-absent") == "refused name_taken"
    assert names(sandbox).keys() == {"kept", "taken"}
    session.close()
    assert names(sandbox) == {"taken": ("7", "7")}


@each_driver(*drivers.COMPLETE, *drivers.SMALL)
def test_the_names_of_a_session_return_after_a_lost_lease(sandbox, stack, folder, client):
    session = start_session(stack, sandbox, folder, client, drivers.DEFAULT_TTL_S)
    assert session.call("put", "a", 1) == "ok"
    assert sandbox.callsign("node", "down", "--force", session.node).returncode == 0
    clusters.eventually("the name returns", lambda: names(sandbox) == {"a": (session.node, "1")})


@each_driver(*drivers.WITH_LEASES, *drivers.ALL_LEADERS)
def test_a_holder_is_moved_paused_and_resumed(stack, folder, client):
    check_move_pause_and_resume(LockScene(stack, folder), client)


@each_driver(*drivers.WITH_LEASES, *drivers.SMALL)
def test_the_next_holder_loads_the_saved_value(stack, folder, client):
    scene = LockScene(stack, folder)
    first, second = scene.start(client, LONG_TTL_S), scene.start(client, LONG_TTL_S)
    token = first.lock("a").token
    second.tell("lock", "a")
    scene.wait_states("a", "held", "waiting")
    first.save("a", "state")
    first.release("a")
    assert second.expect_grant("a").token > token
    second.tell("load", "a")
    assert second.expect("loaded", "a")[1] == "state"


@each_driver(*drivers.WITH_LEASES, *drivers.SMALL)
def test_clients_of_both_versions_elect_and_watch_under_faults(folder, client):
    """The programs of one test share its CPU time, so it has only one language."""
    watcher = "c" if client.endswith("erlang") else client
    check_no_overlap_and_no_missed_change(folder, 1, [watcher], [client, "c"])
