"""A rebar3 project and a Mix project take the client from a git URL, and run it on three nodes.

The example, the dependency and the configuration are the code blocks of the client's README.
projects/ has the rest.
"""

import contextlib
import json
import pathlib
import re
import shutil
import subprocess

import pytest

import erlang_nodes
from cluster import LONG_WAIT_S, TOP, eventually
from erlang_nodes import readme_block
from sandboxes import Sandbox

CLIENT = TOP / "client/erlang"
PROJECTS = pathlib.Path(__file__).parent / "projects"


def dependency(language, url):
    return readme_block(language, '"URL"').replace("URL", url)


def configuration(language, sandbox):
    addresses = [endpoint.removeprefix("https://") for endpoint in sandbox.endpoints]
    text = readme_block(language, "token_file")
    text, count = re.subn(r'\["[^]]*"\]', json.dumps(addresses), text)
    assert count == 1, "the example must have one list of endpoints"
    text = text.replace("/etc/myapp/ca.crt", sandbox.env["CALLSIGN_CA"])
    return text.replace("/etc/myapp/token", sandbox.env["CALLSIGN_TOKEN_FILE"])


def fill_in(path, code):
    before, _, after = path.read_text().rpartition(":from_readme")
    path.write_text(before + code.strip() + after)


def run(command, cwd, env):
    done = subprocess.run(command.split(), cwd=cwd, env=env, stdin=subprocess.DEVNULL, text=True,
                          capture_output=True, check=False, timeout=5 * LONG_WAIT_S)
    assert done.returncode == 0, done.stdout + done.stderr


@pytest.fixture
def env(folder):
    rebar3 = shutil.which("rebar3")
    assert rebar3, "rebar3 is missing: run tools/install-deps"
    return {**erlang_nodes.environment(folder), "MIX_REBAR3": rebar3, "MIX_ENV": "test"}


@pytest.fixture
def url(folder, env):
    """A repository with the present files of the client, committed or not."""
    repository = folder / "repository"
    shutil.copytree(CLIENT, repository / "client/erlang",
                    ignore=shutil.ignore_patterns("_build", "ebin", "rebar.lock"))
    run("git init --initial-branch=main", repository, env)
    run("git add .", repository, env)
    run("git -c user.name=test -c user.email=test@example.org commit -m client", repository, env)
    return repository.as_uri()


@contextlib.contextmanager
def three_nodes(project, command, env):
    with contextlib.ExitStack() as stack:
        yield [stack.enter_context(erlang_nodes.Node(project.parent, command, env, project))
               for _ in range(3)]


def counter_node(nodes):
    """The node of the counter, if all nodes get consecutive numbers from it."""
    responses = [node.ask("next") for node in nodes]
    if not all(responses):
        return None
    name, first = responses[0]
    if responses != [[name, str(int(first) + index)] for index in range(len(nodes))]:
        return None
    return {node.name: node for node in nodes}.get(name)


def check_takeovers(nodes):
    left = list(nodes)
    while left:
        holder = eventually(f"{len(left)} nodes share one counter", lambda: counter_node(left),
                            LONG_WAIT_S)
        holder.process.terminate()
        assert holder.process.wait(LONG_WAIT_S) == 0
        left.remove(holder)


def check_elixir_behaviours(first, second, third):
    assert first.ask("start") == ["started"] * 3
    assert second.ask("start") == [first.name] * 3
    assert second.ask("use") == [first.name]
    assert third.ask("count") == ["4"]
    assert second.ask("stop") == ["ok"]
    eventually("the names end with their processes", lambda: third.ask("count") == ["0"])


def run_mix_test(project, env, settings):
    (project / "config/runtime.exs").write_text(f"import Config\n{settings}")
    run("mix test --no-compile --no-deps-check", project, env)


def test_rebar3_project_runs_a_singleton(folder, env, url):
    project = shutil.copytree(PROJECTS / "rebar3", folder / "demo")
    (project / "rebar.config").write_text(dependency("erlang", url))
    (project / "src/counter.erl").write_text(readme_block("erlang", "-module(counter)"))
    run("rebar3 compile", project, env)

    command = ["erl", "-noshell", "-pa", *project.glob("_build/default/lib/**/ebin"),
               "-config", "sys", "-s", "demo", "main"]
    with Sandbox(folder, "--secure") as sandbox:
        (project / "sys.config").write_text(configuration("erlang", sandbox))
        with three_nodes(project, command, env) as nodes:
            check_takeovers(nodes)


def test_mix_project_runs_a_singleton_and_named_processes(folder, env, url):
    project = shutil.copytree(PROJECTS / "mix", folder / "demo")
    counter, start = readme_block("elixir", "defmodule Counter").split("# On each node:")
    (project / "lib/counter.ex").write_text(counter)
    fill_in(project / "lib/demo.ex", start)
    fill_in(project / "mix.exs", dependency("elixir", url))
    run("mix deps.get", project, env)
    run("mix compile --warnings-as-errors", project, env)

    (project / "config").mkdir()
    run_mix_test(project, env, readme_block("elixir", "mode: :local"))

    command = ["mix", "run", "--no-compile", "--no-deps-check", "-e", "Demo.main()"]
    with Sandbox(folder, "--secure") as sandbox:
        settings = configuration("elixir", sandbox)
        (project / "config/runtime.exs").write_text(f"import Config\n{settings}")
        with three_nodes(project, command, env) as nodes:
            eventually("the nodes have started", lambda: counter_node(nodes), LONG_WAIT_S)
            check_elixir_behaviours(*nodes)
            check_takeovers(nodes)

        # The first run leaves its lease behind, and the second one waits for it.
        run_mix_test(project, env, settings + "config :callsign, ttl_ms: 4000, timeout_ms: 30000")
        run_mix_test(project, env, settings + "config :callsign, timeout_ms: 30000")
