"""What a node reports if its token does not allow its environment."""

import subprocess

import erlang_nodes
from cluster import LONG_WAIT_S
from sandboxes import Sandbox

ADVICE = "choose one with the setting env_id of the application callsign"
PROGRAM = """
    logger:set_primary_config(level, none),
    {ok, _} = application:ensure_all_started(callsign),
    Calls = [fun() -> callsign:whereis_name(a) end,
             fun() -> callsign:register_name(a, self()) end,
             fun() -> callsign:set_value(a, "1") end],
    [try Call() catch exit:{callsign, {refused, _, Text}} -> io:format("~s~n", [Text]) end
     || Call <- Calls],
    halt()."""


def test_a_refused_environment_names_the_setting(folder):
    with Sandbox(folder, "--secure", "--replicas", "1") as sandbox:
        created = sandbox.callsign("token", "create", "tenant", "write", "env=7", "own-leases")
        assert created.returncode == 0, created.stderr
        (folder / "tenant").write_text(created.stdout)
        env = {**sandbox.env, **erlang_nodes.environment(folder),
               "CALLSIGN_TOKEN_FILE": str(folder / "tenant")}
        command = ["erl", "-noshell", "-pa", erlang_nodes.BUILD / "ebin", "-eval", PROGRAM]
        output = subprocess.check_output(command, env=env, text=True, timeout=LONG_WAIT_S)

    details = output.splitlines()
    assert len(details) == 3, output
    for detail in details:
        assert detail.endswith(f"(7): {ADVICE}")
