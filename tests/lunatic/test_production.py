"""docs/operations/lunatic.md works without changes, on the cluster of docs/operations/setup.md."""

import shlex

import operations

# The simulated machines share these directories with the real one.
OWN_DIRECTORIES = """
ssh root@10.0.0.4 'mount -t tmpfs tmpfs /usr/local/bin && mount -t tmpfs tmpfs /usr/local/lib'
"""
FUNCTIONS = """
led() { until [ "$(grep -c '^job 1 with' ../4/log)" = "$1" ]; do sleep 0.1; done; }
leader() { callsign get scheduler --env 1; }
"""
BEFORE_ROTATION = """
led 1
first=$(leader)
old_ca=$(sed -n 2p ca.crt)
"""
AFTER_ROTATION = """
[ "$(leader)" = "$first" ]
ssh root@10.0.0.4 "! grep -F '$old_ca' /etc/haproxy/ca.crt"
"""
# Without its name, main is killed. The node must then exit, and join again with the new CA.
MAIN_FAILS = """
ssh root@10.0.0.3 systemctl kill callsignd
callsign remove scheduler --env 1
while kill -0 "$(cat ../4/lunatic-node)"; do sleep 0.1; done
ssh root@10.0.0.4 systemctl start lunatic-node
led 2
"""
WRONG_NAME = """
ssh root@10.0.0.4 'sed -i s/callsign.internal/other.internal/ /etc/default/haproxy'
ssh root@10.0.0.4 systemctl restart haproxy
[ "$(curl -s -o /dev/null -w '%{http_code}' http://127.0.0.1:3030/livez)" = 503 ]
"""
STEPS = [
    *operations.BOOTSTRAP,
    OWN_DIRECTORIES,
    FUNCTIONS,
    "Install the proxy",
    "Start a node",
    BEFORE_ROTATION,
    "Rotate the CA with proxies",
    AFTER_ROTATION,
    MAIN_FAILS,
    WRONG_NAME,
]


def test_all_commands_are_run():
    assert set(operations.commands([operations.LUNATIC_PAGE])) <= set(STEPS)


def test_a_node_joins_and_survives_a_rotation(folder, runtime, examples, new_proxy):
    """`new_proxy` skips the test without HAProxy."""
    files = {"lunatic": runtime, "app.wasm": folder / "scheduler.wasm"}
    links = [f"ln -s {shlex.quote(str(path))} {name}\n" for name, path in files.items()]
    blocks = operations.commands(operations.PAGES)
    machines = folder / "machines"
    machines.mkdir()
    operations.run(machines, [*links, *(blocks.get(step, step) for step in STEPS)])
