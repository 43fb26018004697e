"""A singleton is moved between two nodes, which both call it. In most tests, it is the README's
counter that saves its state."""

import contextlib
import functools
import pathlib
import subprocess

import pytest

import api
import erlang_nodes
from cluster import LONG_WAIT_S, eventually
from sandboxes import Sandbox

MOVES = 20
EBIN = erlang_nodes.BUILD / "ebin"
SLOW_STOP = pathlib.Path(__file__).with_name("slow_stop.exs")
# The supervisors allow no restart, and end their nodes.
ERLANG = """
    {ok, _} = application:ensure_all_started(callsign),
    {ok, _} = supervisor:start_link(callsign_fixture, {supervisor, 0, [tally:child_spec()]}),
    callsign_load_node:main(fun tally:next/0)."""
ELIXIR = """
    {:ok, _} = Application.ensure_all_started(:callsign)
    children = [{:callsign, {:tally, Tally}}]
    {:ok, _} = Supervisor.start_link(children, strategy: :one_for_one, max_restarts: 0)
    :callsign_load_node.main(&Tally.next/0)"""


def prepare(language, folder):
    """Returns the command of a node."""
    if language == "elixir":
        (folder / "tally.ex").write_text(erlang_nodes.readme_block(language, "defmodule Tally"))
        return ["elixir", "-pa", EBIN, "-r", "tally.ex", "-e", ELIXIR]
    source = erlang_nodes.readme_block(language, "-module(tally)")
    (folder / "tally.erl").write_text(source)
    subprocess.run(["erlc", "-Werror", "tally.erl"], cwd=folder, check=True)
    return ["erl", "-noshell", "-pa", EBIN, "-eval", ERLANG]


def await_progress(nodes):
    def highest():
        return [int(node.ask("highest")[0]) for node in nodes]

    before = max(highest())
    eventually("all nodes get numbers", lambda: min(highest()) > before, LONG_WAIT_S)


@contextlib.contextmanager
def two_nodes(folder, language, endpoints):
    command = prepare(language, folder)
    env = erlang_nodes.environment(folder)
    env["CALLSIGN_ENDPOINTS"] = ",".join(endpoints)
    with (erlang_nodes.Node(folder, command, env) as first,
          erlang_nodes.Node(folder, command, env) as second):
        await_progress([first, second])
        yield [first, second]


def begin_move(ask):
    """Returns the id of the successor's node."""
    def is_moved():
        response = ask("POST", "/api/singletons/move", {"name": ":tally"})
        return response.json().get("moved") and response.json()

    return eventually("a standby is chosen", is_moved, LONG_WAIT_S)["to"]["node_id"]


def move(ask):
    def has_started():
        [singleton] = ask("GET", "/api/singletons?name=:tally").json()["singletons"]
        holder = singleton.get("holder", {}).get("node_id")
        return holder == successor and singleton.get("condition") != "starting"

    successor = begin_move(ask)
    eventually("the standby has started", has_started, LONG_WAIT_S)


def assert_moves_keep_the_count(nodes, ask):
    for _ in range(MOVES):
        move(ask)
        await_progress(nodes)
    numbers = [int(word) for node in nodes for word in node.ask("finish")]
    print(f"{len(numbers)} increments")
    repeats = len(numbers) - len(set(numbers))
    assert repeats == 0


@pytest.fixture
def released_replica(released_cluster):
    return released_cluster(1).start().wait_ready()[1]


@pytest.mark.parametrize("language", ["erlang", "elixir"])
def test_a_counter_keeps_each_acknowledged_increment(folder, language):
    with (Sandbox(folder, "--replicas", "1") as sandbox,
          two_nodes(folder, language, sandbox.endpoints) as nodes):
        assert_moves_keep_the_count(nodes, functools.partial(sandbox.ask, 1))


def test_only_the_calls_of_elixir_wait_for_the_successor(folder):
    command = ["elixir", "-pa", EBIN, SLOW_STOP]
    with Sandbox(folder, "--replicas", "1") as sandbox, contextlib.ExitStack() as stack:
        env = {**erlang_nodes.environment(folder), "CALLSIGN_ENDPOINTS": sandbox.endpoints[0]}
        old = stack.enter_context(erlang_nodes.Node(folder, command, env))
        assert old.ask("call") == [old.name]
        new = stack.enter_context(erlang_nodes.Node(folder, command, env))
        assert new.ask("call") == [old.name]

        begin_move(functools.partial(sandbox.ask, 1))
        eventually("the stop begins", lambda: old.ask("is stopping") == ["true"], LONG_WAIT_S)
        for node in old, new:
            assert node.ask("others") == [old.name]
            node.ask("begin call")
            eventually("the call waits", lambda node=node: node.ask("is waiting") == ["true"])
        old.ask("finish")
        assert [node.ask("end call") for node in (old, new)] == [[new.name]] * 2


def test_a_released_node_and_a_new_one_pass_the_counter_to_each_other(folder, released):
    compiler = released.SOURCES / "client/erlang/compile"
    subprocess.run([compiler, folder, "callsign_load_node"], check=True)
    new_command = prepare("erlang", folder)
    old_command = [folder / "erlang/ebin" if word == EBIN else word for word in new_command]
    with Sandbox(folder, "--replicas", "1") as sandbox:
        env = {**erlang_nodes.environment(folder), "CALLSIGN_ENDPOINTS": sandbox.endpoints[0]}
        with (erlang_nodes.Node(folder, old_command, env) as old,
              erlang_nodes.Node(folder, new_command, env) as new):
            await_progress([old, new])
            assert_moves_keep_the_count([old, new], functools.partial(sandbox.ask, 1))
            assert "ERROR REPORT" not in old.log_path.read_text() + new.log_path.read_text()


def test_a_released_replica_moves_the_counter_with_its_state(folder, released_replica):
    with two_nodes(folder, "erlang", [f"{api.HOST}:{released_replica.http_port}"]) as nodes:
        assert_moves_keep_the_count(nodes, released_replica.ask)


def test_a_removal_in_a_released_replica_ends_the_turn(folder, released, released_replica):
    endpoint = f"{api.HOST}:{released_replica.http_port}"
    env = {**erlang_nodes.environment(folder), "CALLSIGN_ENDPOINTS": endpoint}

    def states():
        locks = released_replica.ask("GET", "/api/locks?name=:tally").json()["locks"]
        return {ticket["state"]: ticket["node_id"] for ticket in locks}

    with two_nodes(folder, "erlang", [endpoint]) as nodes:
        standby = eventually("one node waits", lambda: states().get("waiting"), LONG_WAIT_S)
        swapped = {"held": standby, "waiting": states()["held"]}
        subprocess.run([released.COMMAND, "remove", ":tally"], env=env, check=True)
        eventually("the nodes have swapped", lambda: states() == swapped, LONG_WAIT_S)
        await_progress(nodes)
