"""All clients against a sandbox with faults. CALLSIGN_CONFORMANCE_ROUNDS is the number of seeds."""

import os
import urllib.parse

import drivers
import pytest
from fault_checks import (
    NAMES,
    check_names_arrive_unchanged,
    check_no_overlap_and_no_missed_change,
    check_that_a_watcher_forgets_a_dead_node,
)

import cluster as clusters
import fixtures
import sandboxes

ROUNDS = int(os.environ.get("CALLSIGN_CONFORMANCE_ROUNDS", "3"))
LONG_TTL_MS = 60000  # outlasts a fault on a busy machine
FAULTS = ["kill 1", "pause 1", "isolate 1", "kill leader", "wipe leader", "lose-response"]


@pytest.fixture
def sandbox(folder):
    with sandboxes.Sandbox(folder) as one:
        yield one


@pytest.mark.parametrize("client", [*drivers.ALL, *drivers.SMALL])
def test_names_arrive_unchanged(sandbox, client):
    check_names_arrive_unchanged(sandbox, client)


@pytest.mark.parametrize("client", [*drivers.COMPLETE, *drivers.SMALL])
def test_calls_survive_each_fault_of_one_replica(sandbox, client):
    """Replica 1 is the first endpoint. A write that was carried out twice would be refused."""
    for number, fault in enumerate(FAULTS, 1):
        sandbox(*fault.split())
        name = f"name/{number}"
        first = drivers.call(client, sandbox.env, "put", name, 1, 1, "if-absent")
        second = drivers.call(client, sandbox.env, "put", name, 2, 2, "if-absent")
        assert first.startswith("ok 1 1") and second == "refused name_taken"
        assert drivers.call(client, sandbox.env, "list", "name/") == f"ok {number}"
        sandbox("heal")


@pytest.mark.parametrize("client", [*drivers.ALL, *drivers.SMALL])
def test_an_outage_is_not_taken_for_a_free_name(sandbox, client):
    sandbox("lose-quorum")
    printed = drivers.call(client, sandbox.env, "get", "absent", timeout_ms=4000)
    assert printed == ("failed" if client == "rust" else "unavailable")
    sandbox("heal")
    assert drivers.call(client, sandbox.env, "get", "absent") == "not_found"


@pytest.mark.parametrize("client", [*drivers.COMPLETE, *drivers.SMALL])
def test_tls_and_tokens(folder, client):
    with sandboxes.Sandbox(folder, "--secure") as sandbox:
        assert drivers.call(client, sandbox.env, "put", "a", 1, 2).startswith("ok 1 2")
        del sandbox.env["CALLSIGN_TOKEN_FILE"]
        assert drivers.call(client, sandbox.env, "get", "a") == "refused unauthorized"


@pytest.mark.parametrize("client", [*drivers.COMPLETE, *drivers.SMALL])
def test_a_watcher_forgets_the_names_of_a_dead_node(sandbox, folder, client):
    check_that_a_watcher_forgets_a_dead_node(sandbox, folder, client)


def erlang_session(env, path):
    return drivers.Session("erlang", env, path, LONG_TTL_MS)


def test_erlang_names_arrive_unchanged(sandbox, folder):
    with erlang_session(sandbox.env, folder / "session") as session:
        for name in NAMES:
            word = urllib.parse.quote(name)
            assert session.call("get", word) == "not_found"
            assert session.call("put", word) == "ok"
            process = sandbox.callsign("get", name).stdout.split()[1]
            assert session.call("get", word) == f"ok {process}"
            assert session.call("remove", word) == "ok"
            assert sandbox.callsign("get", name).returncode == 1
            sandbox.callsign("put", name, 2**64 - 1, 0)
            assert session.call("get", word) == f"foreign {2**64 - 1}"


def test_erlang_registrations_survive_each_fault_of_one_replica(sandbox, folder):
    """The leases begin before the faults, so that the lost response is that of a registration."""
    with (erlang_session(sandbox.env, folder / "first") as first,
          erlang_session(sandbox.env, folder / "second") as second):
        assert first.call("put", "first") == second.call("put", "second") == "ok"
        for number, fault in enumerate(FAULTS, 1):
            sandbox(*fault.split())
            assert first.call("put", f"name/{number}") == "ok"
            assert second.call("put", f"name/{number}") == "refused name_taken"
            assert drivers.call("c", sandbox.env, "list", "name/") == f"ok {number}"
            sandbox("heal")
        assert not any("killed" in line for line in first.log())


def test_erlang_takes_an_outage_for_neither_a_free_nor_a_taken_name(sandbox, folder):
    with erlang_session({**sandbox.env, "DRIVER_TIMEOUT_MS": "2000"}, folder / "one") as session:
        def is_free():
            return session.call("get", "absent") == "not_found"
        clusters.eventually("the name is free", is_free)
        sandbox("lose-quorum")
        assert session.call("get", "absent") == "unavailable"
        assert session.call("put", "other") == "unavailable"
        sandbox("heal")
        clusters.eventually("the name is free again", is_free)


def test_erlang_tls_and_tokens(folder):
    with sandboxes.Sandbox(folder, "--secure") as sandbox:
        assert drivers.call("erlang", sandbox.env, "put", "a") == "ok"
        del sandbox.env["CALLSIGN_TOKEN_FILE"]
        with erlang_session(sandbox.env, folder / "session") as session:
            assert session.call("get", "a") == "refused unauthorized"
            assert session.call("put", "b") == "refused unauthorized"


@pytest.mark.parametrize("seed", fixtures.seeds(ROUNDS))
def test_no_overlap_and_no_missed_change(folder, seed):
    check_no_overlap_and_no_missed_change(folder, seed, drivers.COMPLETE, drivers.WITH_LEASES)


@pytest.mark.parametrize("client", drivers.SMALL)
@pytest.mark.parametrize("seed", fixtures.seeds(ROUNDS))
def test_no_overlap_and_no_missed_change_in_a_small_client(folder, seed, client):
    check_no_overlap_and_no_missed_change(folder, seed, [client], [client, client, "go"])
