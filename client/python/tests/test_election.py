"""There is at most one leader."""

import asyncio
import contextlib
import signal
import subprocess
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import pytest
from support import DRIVER, LIMIT, command, holder, spawn, until, warnings_of

from callsign import _election
from callsign._transport import Transport


def lead_once(client, **options):
    with client.lead("job", wait=LIMIT, **options) as leader:
        return leader.token


@pytest.fixture
def rival_seen(monkeypatch):
    """Set when a candidate has noted a holder, which no replica shows."""
    seen, note = threading.Event(), _election._Rivals.note

    async def spy(*arguments):
        await note(*arguments)
        seen.set()

    monkeypatch.setattr(_election._Rivals, "note", spy)
    return seen


def test_successor_has_a_higher_token(client):
    with client.lead("job", ttl=600, address="host:1") as first:
        entry = client.get("job", address=True)
        assert (entry.revision, entry.address) == (first.token, "host:1")
        assert 0 < first.time_left <= 540 and not first.wait_lost(0.01)
        with pytest.raises(TimeoutError), client.lead("job", wait=0.3):
            pass
    assert not first.leading and holder(client, "job") is None
    assert lead_once(client) > first.token


@pytest.mark.parametrize("fault", ["remove", "replace"])
def test_leadership_ends_when_it_is_taken_away(client, fault):
    with client.lead("job", ttl=600) as leader, client.watch("w/", during=leader) as watch:
        watch.next(LIMIT)
        if fault == "remove":
            client.remove("job")
        else:
            client.put("job", 1, 1)
        assert watch.next(LIMIT) is None
        assert leader.wait_lost(LIMIT) and leader.time_left == 0


def test_leadership_ends_before_its_lease(shared, client):
    def succeed():
        with client.lead("job", wait=LIMIT):
            return first.leading

    with ThreadPoolExecutor() as pool, client.lead("job", ttl=3) as first:
        overlap = pool.submit(succeed)
        shared.expire(first.node_id)
        assert overlap.result(LIMIT) is False


def test_heartbeat_notices_a_removed_name_without_a_watch(client, monkeypatch):
    monkeypatch.setattr(_election.AsyncLeadership, "_guard", lambda self, _: self._await_loss())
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
        until(lambda: nodes and own_client.node(nodes[0]))
        subprocess.run(command("snapshot", "restore", tmp_path / "backup", "--replace"), check=True)
        until(lambda: len(nodes) > 1)
        own_client.put("job", nodes[0], 1)  # the put of the first node arrives
        late.set()
        assert candidate.result(LIMIT)


def test_closing_the_client_does_not_free_the_name_of_a_working_leader(shared, env_id, client):
    other = shared.client(env_id=env_id)
    with other.lead("job", ttl=600) as leader:
        other.close()
        assert not leader.leading and client.get("job").revision == leader.token
    assert holder(client, "job") is None


def test_leadership_ends_without_a_quorum_and_stays_ended(sandbox, own_client):
    with own_client.lead("job", ttl=2) as leader:
        sandbox.lose_quorum()
        assert leader.wait_lost(LIMIT)
        sandbox.heal()
        own_client.put("available", 1, 1)
        assert not leader.leading
    assert lead_once(own_client) > leader.token


def test_lost_response_to_the_registration(sandbox, own_client, monkeypatch):
    send = Transport.send

    async def lose_puts(transport, request, timeout):
        if (request.method, request.path) == ("POST", "/api/registry") and not lost:
            lost.append(await asyncio.to_thread(sandbox.lose_response))
        return await send(transport, request, timeout)

    lost = []
    monkeypatch.setattr(Transport, "send", lose_puts)
    with own_client.lead("job", ttl=600, wait=LIMIT) as leader:
        assert lost and own_client.get("job").revision == leader.token


@pytest.mark.callsign_sandbox(replicas=1)
def test_competes_with_the_command(sandbox, own_client):
    arguments = command("run", "job", "--", "sh", "-c", "echo $CALLSIGN_REVISION; exec cat")
    with contextlib.ExitStack() as stack:
        with own_client.lead("job", ttl=600) as first:
            run = stack.enter_context(spawn(*arguments, stdin=subprocess.PIPE))
        token = int(run.stdout.readline())
        with pytest.raises(TimeoutError), own_client.lead("job", wait=0.5):
            pass
        run.stdin.close()
        assert first.token < token < lead_once(own_client)


def test_no_overlap_under_faults(sandbox, own_client, tmp_path):
    log = tmp_path / "work"

    def work():
        lines = log.read_text().split("\n")[:-1]
        return sorted((int(moment), int(token)) for _, token, moment in map(str.split, lines))

    def await_work(above=0):
        since = time.monotonic_ns()
        return until(lambda: [t for moment, t in work() if moment > since and t > above])[-1]

    with contextlib.ExitStack() as stack:
        output = stack.enter_context(log.open("a"))
        arguments = [sys.executable, DRIVER, "elect", "job", "2000"]
        drivers = [stack.enter_context(subprocess.Popen(arguments, stdout=output)) for _ in "ab"]
        for driver in drivers:
            stack.callback(driver.kill)
        for fault in sandbox.kill, sandbox.isolate:
            await_work()
            fault("leader")
            await_work()
            sandbox.heal()
        for driver in drivers:  # one of them leads, and sleeps through the end of its lease
            driver.send_signal(signal.SIGSTOP)
            await_work()
            driver.send_signal(signal.SIGCONT)
        await_work()
        for driver in drivers:
            driver.terminate()
        assert [driver.wait(LIMIT) for driver in drivers] == [0, 0]
    tokens = [token for _, token in work()]
    assert tokens == sorted(tokens) and tokens[0] < tokens[-1]


@pytest.mark.callsign_sandbox(replicas=1)
def test_candidate_reports_an_outage(sandbox, own_client, caplog):
    errors = []
    sandbox.kill(1)
    with pytest.raises(TimeoutError, match="Cannot connect"), own_client.lead("other", wait=1):
        pass
    with ThreadPoolExecutor() as pool:
        candidate = pool.submit(lead_once, own_client, on_error=errors.append)
        assert until(lambda: errors)[0].code == "unreachable"
        sandbox.restart(1)
        candidate.result(LIMIT)
    until(lambda: warnings_of(caplog, "'job' works again"))
    failure, _ = warnings_of(caplog, "'job'")
    assert "Cannot connect" in failure
