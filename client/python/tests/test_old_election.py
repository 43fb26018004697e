"""Elections in a cluster of release 0.3.0, which has no locks."""

import asyncio
import subprocess
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import pytest
from support import LIMIT, command, holder, until
from test_election import (  # noqa: F401 - these run again, with the fixtures of this file
    lead_once,
    test_closing_the_client_does_not_free_the_name_of_a_working_leader,
    test_competes_with_the_command,
    test_leader_that_stopped_in_an_outage_releases_afterwards,
    test_leadership_ends_before_its_lease,
    test_leadership_ends_when_it_is_taken_away,
    test_leadership_ends_without_a_quorum_and_stays_ended,
    test_lost_response_to_the_registration,
    test_successor_has_a_higher_token,
    test_wait_zero_tries_once,
)

from callsign import Unavailable
from callsign._old_election import OldElection, _Rivals
from callsign._transport import Transport
from callsign.testing import Sandbox


@pytest.fixture(scope="module")
def shared(released):
    with Sandbox(1, daemon=str(released / "callsignd")) as sandbox:
        yield sandbox


@pytest.fixture
def sandbox(isolation, released, request, monkeypatch):
    marker = request.node.get_closest_marker("callsign_sandbox")
    with Sandbox(**marker.kwargs if marker else {}, daemon=str(released / "callsignd")) as sandbox:
        for name, value in sandbox.environ.items():
            monkeypatch.setenv(name, value)
        yield sandbox


@pytest.fixture
def rival_seen(monkeypatch):
    """Set when a candidate has noted a holder, which no replica shows."""
    seen, note = threading.Event(), _Rivals.note

    async def spy(*arguments):
        await note(*arguments)
        seen.set()

    monkeypatch.setattr(_Rivals, "note", spy)
    return seen


def test_heartbeat_notices_a_removed_name_without_a_watch(client, monkeypatch):
    monkeypatch.setattr(OldElection, "_guard", OldElection._await_loss)
    with client.lead("job", ttl=3) as leader:
        client.remove("job")
        assert leader.wait_lost(LIMIT)


def test_successor_waits_for_a_leader_whose_name_was_removed(client, rival_seen):
    with ThreadPoolExecutor() as pool:
        with client.lead("job", ttl=600) as first:
            second = pool.submit(lead_once, client)
            assert rival_seen.wait(LIMIT)
            client.remove("job")
            until(lambda: holder(client, "job"))
            with pytest.raises(TimeoutError):
                second.result(1)
        assert second.result(LIMIT) > first.token


def test_successor_waits_one_lease_of_another_kind_of_holder(client, rival_seen):
    with ThreadPoolExecutor() as pool, client.session(ttl=3) as session:
        session.put("job")
        second = pool.submit(lead_once, client)
        assert rival_seen.wait(LIMIT)
        removed = time.monotonic()
        session.remove("job")
        second.result(LIMIT)
        assert time.monotonic() - removed >= 3


@pytest.mark.callsign_sandbox(replicas=1)
def test_candidate_waits_one_lease_after_a_restore(sandbox, own_client, rival_seen, tmp_path):
    subprocess.run(command("snapshot", "save", tmp_path / "backup"), check=True)
    own_client.put("job", 1, 1)
    with ThreadPoolExecutor() as pool:
        candidate = pool.submit(lead_once, own_client, ttl=3)
        assert rival_seen.wait(LIMIT)
        restored = time.monotonic()
        subprocess.run(command("snapshot", "restore", tmp_path / "backup", "--replace"), check=True)
        candidate.result(LIMIT)
        assert time.monotonic() - restored >= 3


@pytest.mark.callsign_sandbox(replicas=1)
def test_candidate_removes_a_late_put_of_its_old_node(sandbox, own_client, monkeypatch, tmp_path):
    subprocess.run(command("snapshot", "save", tmp_path / "backup"), check=True)
    own_client.put("job", 1, 1)
    nodes, late, send = [], threading.Event(), Transport.send

    async def delay_puts(transport, request, timeout):
        if request.method == "PUT":
            nodes.append(int(request.path.rpartition("/")[2]))
        while request.vital and request.path == "/api/registry" and not late.is_set():
            await asyncio.sleep(0.02)
        return await send(transport, request, timeout)

    monkeypatch.setattr(Transport, "send", delay_puts)
    with ThreadPoolExecutor() as pool:
        candidate = pool.submit(lead_once, own_client, ttl=2)
        until(lambda: len(nodes) > 1 and own_client.node(nodes[1]))  # the first tried a lock
        subprocess.run(command("snapshot", "restore", tmp_path / "backup", "--replace"), check=True)
        until(lambda: len(nodes) > 2)
        own_client.put("job", nodes[1], 1)  # the put of the old node arrives
        late.set()
        assert candidate.result(LIMIT)


@pytest.mark.callsign_sandbox(replicas=1, secure=True)
def test_sessions_have_no_locks_but_lead_works(sandbox, own_client):
    with own_client.session() as session:
        for call in session.lock, session.try_lock:
            with pytest.raises(Unavailable) as raised:
                call("job")
            assert raised.value.code == "upgrade_in_progress"
        assert session.put("a") and session.error is None
    assert lead_once(own_client)
