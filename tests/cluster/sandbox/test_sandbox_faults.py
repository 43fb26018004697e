"""callsign sandbox: faults that coincide with other events, and inherited settings."""

import concurrent.futures
import pathlib
import re
import socket
import subprocess

import pytest

import api
import cluster as clusters
import sandboxes

ENTRY = {"name": "a", "node_id": 1, "process_id": 1}
LOST = "lost"


def post(sandbox, replica, target, body=None):
    """Returns the status, or LOST."""
    try:
        return sandbox.ask(replica, "POST", target, body).status
    except api.Lost:
        return LOST


def write(sandbox, replica):
    return post(sandbox, replica, "/api/registry", ENTRY)


def port_behind_proxy(sandbox):
    """The HTTP port of replica 1 itself."""
    pid = sandbox("status").split("\t")[2]
    arguments = pathlib.Path(f"/proc/{pid}/cmdline").read_text()
    return int(re.search(r"--http=127\.0\.0\.1:(\d+)", arguments)[1])


def test_expire_waits_for_a_lease_that_is_replaced(folder):
    with (concurrent.futures.ThreadPoolExecutor() as pool,
          sandboxes.Sandbox(folder, "--replicas", "1") as sandbox,
          api.Api(port_behind_proxy(sandbox), clusters.WAIT_S) as direct):
        assert sandbox.callsign("node", "up", 1, "--ttl", 600).returncode == 0
        assert sandbox.callsign("put", "a", 1, 1).returncode == 0
        expiry = pool.submit(sandbox, "expire", 1)
        clusters.eventually("heartbeats are dropped",
                            lambda: post(sandbox, 1, "/api/nodes/1/heartbeat") == LOST)

        # This stands for a request that had passed the proxy before the fault began.
        def replace():
            return direct.request("PUT", "/api/nodes/1", {"ttl_ms": 2000}).status == 200
        clusters.eventually("the lease is replaced", replace)
        expiry.result()
        assert sandbox.callsign("get", "a").returncode == 1


def test_after_a_503_any_replica_loses_the_response(folder):
    with sandboxes.Sandbox(folder) as sandbox:
        sandbox("isolate", 1)
        clusters.eventually("replica 1 refuses writes", lambda: write(sandbox, 1) == 503,
                            clusters.LONG_WAIT_S)
        sandbox("lose-response")
        assert write(sandbox, 1) == 503

        def is_lost():
            status = write(sandbox, 2)
            assert status in (503, LOST)
            return status == LOST
        clusters.eventually("replica 2 loses the response", is_lost, clusters.LONG_WAIT_S)
        assert write(sandbox, 2) != LOST


def test_a_waiter_that_has_gone_is_told_from_one_that_half_closes(folder):
    with sandboxes.Sandbox(folder, "--replicas", "1") as sandbox:
        address = api.HOST, int(sandbox.endpoints[0].rpartition(":")[2])
        items = [{"name": "a", "process_id": 1}]
        for node in 1, 2, 3:
            assert sandbox.callsign("node", "up", node, "--ttl", 600).returncode == 0
            assert post(sandbox, 1, "/api/locks", {"node_id": node, "acquire": items}) == 200
        after = sandbox.ask(1, "GET", "/api/nodes/3/locks").json()["after"]

        def poll(node: int) -> socket.socket:
            connection = socket.create_connection(address, clusters.WAIT_S)
            connection.sendall(f"GET /api/nodes/{node}/locks?wait=30&after={after} HTTP/1.1\r\n"
                               "Host: localhost\r\n\r\n".encode())
            return connection

        def passed_over() -> list[int]:
            tickets = sandbox.ask(1, "GET", "/api/locks?name=a").json()["locks"]
            return [t["node_id"] for t in tickets if not t.get("connected", True)]

        with poll(3) as half_closed, half_closed.makefile("rb") as response:
            half_closed.shutdown(socket.SHUT_WR)
            poll(2).close()
            clusters.eventually("node 2 is passed over", lambda: passed_over() == [2])
            assert post(sandbox, 1, "/api/locks", {"node_id": 1, "release": items}) == 200
            assert b'"state":"held"' in response.read()


def test_start_unsets_the_settings_of_another_cluster(folder):
    inherited = {"CALLSIGN_PROFILE": "other", "CALLSIGN_CA": str(folder / "other.crt"),
                 "CALLSIGN_TOKEN_FILE": str(folder / "other.token")}
    script = f"""
        variables=$(callsign sandbox start --detach --replicas 1)
        eval "$variables"
        trap 'callsign sandbox stop' EXIT
        callsign put a 1 1 --timeout {clusters.WAIT_S}
        env | grep ^CALLSIGN_
    """
    done = subprocess.run(["sh", "-e", "-c", script], env=sandboxes.environment(folder) | inherited,
                          capture_output=True, text=True, check=False,
                          timeout=2 * clusters.LONG_WAIT_S)
    assert done.returncode == 0, done.stderr
    assert not [name for name in inherited if name in done.stdout]


def test_a_lookup_does_not_use_up_the_lost_response(folder):
    with sandboxes.Sandbox(folder, "--replicas", "1") as sandbox:
        sandbox("lose-response")
        assert post(sandbox, 1, "/api/lookup", {"names": ["a"]}) == 200
        assert write(sandbox, 1) == LOST


@pytest.mark.parametrize(("fault", "status"), [("deaf", 200), ("blind", 404)])
def test_a_fault_of_data_lasts_and_spares_leases(folder, fault, status):
    with sandboxes.Sandbox(folder, "--replicas", "1") as sandbox:
        sandbox(fault)
        assert sandbox.callsign("node", "up", 1, "--ttl", 600).returncode == 0
        assert [write(sandbox, 1), write(sandbox, 1)] == [LOST, LOST]
        sandbox("heal")
        assert sandbox.ask(1, "GET", "/api/registry/a").status == status


def test_a_write_arrives_after_its_disconnected_client_has_gone(folder):
    with sandboxes.Sandbox(folder, "--replicas", "1") as sandbox:
        address = api.HOST, int(sandbox.endpoints[0].rpartition(":")[2])
        with socket.create_connection(address, clusters.WAIT_S) as client:
            assert write(sandbox, 1) == 201  # so the proxy has accepted the first connection too
            sandbox("disconnect")
            client.sendall(b"DELETE /api/registry/a HTTP/1.1\r\nHost: localhost\r\n\r\n")
        with api.Api(port_behind_proxy(sandbox), clusters.WAIT_S) as direct:
            assert direct.request("GET", "/api/registry/a").status == 200
        sandbox("heal")
        clusters.eventually("it arrives", lambda: sandbox.callsign("get", "a").returncode == 1)


def under_faults(folder, faults, script):
    """Returns the timeline and the warnings."""
    return clusters.run(clusters.COMMAND, "sandbox", "run", "--faults", faults, "--seed", 1, "--",
                        "sh", "-c", script, env=sandboxes.environment(folder),
                        timeout=2 * clusters.LONG_WAIT_S).stderr


@pytest.mark.parametrize("fault", ["outage", "disconnect", "deaf", "blind"])
def test_a_harsh_fault_outlasts_the_retries(folder, fault):
    printed = under_faults(folder, fault, "while callsign value set a 1; do sleep 0.1; done")
    assert " fault " in printed and "tested" not in printed


def test_a_long_lease_is_expired_and_the_timeline_shows_it(folder):
    printed = under_faults(folder, "expire-long", "callsign run job --ttl 16 -- sleep 1000")
    assert re.search(r"fault +expire \d+", printed)


@pytest.mark.parametrize(("faults", "script", "warning"), [
    ("kill", "true", "nothing was tested: no client"),
    ("lose-response,deaf", "callsign get a", "nothing was tested: no fault"),
    ("expire", "callsign run job --ttl 30 -- sleep 8", "a lease of 30 s was left alone"),
])
def test_a_run_says_what_it_has_not_tested(folder, faults, script, warning):
    assert warning in under_faults(folder, faults, script)


def test_the_replicas_have_a_host_in_the_container_image(folder):
    done = clusters.run(clusters.COMMAND, "sandbox", "run", "--replicas", "1", "--",
                        clusters.COMMAND, "drain", socket.gethostname(),
                        env=sandboxes.environment(folder) | {"CALLSIGN_HOLDER_HOST": ""},
                        timeout=2 * clusters.LONG_WAIT_S)
    assert done.returncode == 0, done.stderr
