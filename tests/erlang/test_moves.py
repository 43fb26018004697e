"""The README's counter that saves its state is moved between two nodes, which both call it."""

import contextlib
import subprocess

import pytest

import erlang_nodes
from cluster import LONG_WAIT_S, eventually
from sandboxes import Sandbox

MOVES = 20
EBIN = erlang_nodes.BUILD / "ebin"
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
    (folder / "tally.erl").write_text(erlang_nodes.readme_block(language, "-module(tally)"))
    subprocess.run(["erlc", "-Werror", "tally.erl"], cwd=folder, check=True)
    return ["erl", "-noshell", "-pa", EBIN, "-eval", ERLANG]


def await_progress(nodes):
    def highest():
        return [int(node.ask("highest")[0]) for node in nodes]

    before = max(highest())
    eventually("all nodes get numbers", lambda: min(highest()) > before, LONG_WAIT_S)


def move(sandbox):
    def is_moved():
        response = sandbox.ask(1, "POST", "/api/singletons/move", {"name": ":tally"})
        return response.json().get("moved") and response.json()

    def holder():
        [singleton] = sandbox.ask(1, "GET", "/api/singletons?name=:tally").json()["singletons"]
        return singleton.get("holder", {}).get("node_id")

    successor = eventually("a standby is chosen", is_moved, LONG_WAIT_S)["to"]["node_id"]
    eventually("the standby has the name", lambda: holder() == successor, LONG_WAIT_S)


@pytest.mark.parametrize("language", ["erlang", "elixir"])
def test_a_counter_keeps_each_acknowledged_increment(folder, language):
    command = prepare(language, folder)
    with Sandbox(folder, "--replicas", "1") as sandbox, contextlib.ExitStack() as stack:
        env = erlang_nodes.environment(folder)
        env["CALLSIGN_ENDPOINTS"] = ",".join(sandbox.endpoints)
        nodes = [stack.enter_context(erlang_nodes.Node(folder, command, env)) for _ in range(2)]
        await_progress(nodes)
        for _ in range(MOVES):
            move(sandbox)
            await_progress(nodes)
        numbers = [int(word) for node in nodes for word in node.ask("finish")]

    print(f"{len(numbers)} increments")
    repeats = len(numbers) - len(set(numbers))
    assert repeats == 0
