"""There is at most one leader."""

import asyncio
import contextlib
import dataclasses
import os
import signal
import socket
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor

import pytest
from support import (
    DRIVER,
    LIMIT,
    command,
    holder,
    http_json,
    spawn,
    tickets_on,
    until,
    warnings_of,
)

from callsign import Client, Refused
from callsign._transport import Transport


def lead_once(client, **options):
    with client.lead("job", wait=LIMIT, **options) as leader:
        return leader.token


def states(sandbox, env_id=1):
    return [ticket["state"] for ticket in tickets_on(sandbox, "job", env_id)]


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
    assert leader.cause == "removed"


def test_shortened_lease_shortens_the_leadership(shared, client):
    with client.lead("job", ttl=600) as leader:
        subprocess.run(command("node", "up", leader.node_id, "--ttl", 60), check=True,
                       env=os.environ | shared.environ, stdout=subprocess.DEVNULL)
        client._runner().post(leader._core._heartbeat_due.set)
        until(lambda: leader.time_left <= 54)
        assert leader.cause is None
    assert leader.cause == "released"


def test_leadership_ends_before_its_lease(shared, client):
    def succeed():
        with client.lead("job", wait=LIMIT):
            return first.leading

    with ThreadPoolExecutor() as pool, client.lead("job", ttl=3) as first:
        overlap = pool.submit(succeed)
        shared.expire(first.node_id)
        assert overlap.result(LIMIT) is False


def test_wait_zero_tries_once(client):
    with client.lead("job", ttl=600, wait=0) as first:
        assert first.leading
        with pytest.raises(TimeoutError, match="name_taken"), client.lead("job", wait=0):
            pass
    with client.lead("job", wait=0) as second:
        assert second.token > first.token


def test_node_tells_who_leads(shared, env_id, client):
    with client.lead("job") as leader:
        assert client.node(leader.node_id).attributes == {
            "callsign.lead": "1", "callsign.host": socket.gethostname(),
            "callsign.pid": str(os.getpid()),
        }
        [job] = http_json(shared, f"/api/singletons?env_id={env_id}")["singletons"]
        assert job["holder"]["host"] == socket.gethostname()
        assert job["holder"]["pid"] == str(os.getpid())


def test_cancelled_wait_leaves_no_ticket(shared, env_id, client):
    with client.lead("job", ttl=600) as leader:
        with pytest.raises(TimeoutError), client.lead("job", ttl=600, wait=0.3):
            pass
        until(lambda: len(tickets_on(shared, "job", env_id)) == 1)
    assert lead_once(client) > leader.token


def test_successor_that_never_saw_the_leader_waits_for_its_work(shared, env_id, client):
    with ThreadPoolExecutor() as pool:
        with client.lead("job", ttl=600) as first:
            client.remove("job")
            assert first.wait_lost(LIMIT)
            second = pool.submit(lead_once, client)
            until(lambda: states(shared, env_id) == ["lost", "waiting"])
        assert second.result(LIMIT) > first.token


@pytest.mark.callsign_sandbox(replicas=1)
def test_restore_ends_the_leadership_and_keeps_the_candidate(sandbox, own_client, tmp_path):
    subprocess.run(command("snapshot", "save", tmp_path / "backup"), check=True)
    with ThreadPoolExecutor() as pool:
        with own_client.lead("job", ttl=600) as first:
            second = pool.submit(lead_once, own_client, ttl=2)
            until(lambda: states(sandbox) == ["held", "waiting"])
            restored = time.monotonic()
            subprocess.run(command("snapshot", "restore", tmp_path / "backup", "--replace"),
                           check=True)
            assert first.wait_lost(LIMIT)
            until(lambda: states(sandbox) == ["expiring", "waiting"])
        assert second.result(LIMIT) > first.token
        assert time.monotonic() - restored >= 2


@pytest.mark.callsign_sandbox(replicas=1)
def test_leader_that_stopped_in_an_outage_releases_afterwards(sandbox):
    with sandbox.client(timeout=2) as client:
        with client.lead("job", ttl=600) as first:
            sandbox.kill(1)
        sandbox.restart(1)
        assert lead_once(client) > first.token


@pytest.mark.callsign_sandbox(replicas=1, secure=True)
def test_refused_candidate_raises(sandbox, tmp_path):
    token = subprocess.check_output(command("token", "create", "reader", "read"), text=True)
    (tmp_path / "token").write_text(token)
    settings = dataclasses.replace(sandbox.settings, token_file=tmp_path / "token")
    with Client(settings, timeout=LIMIT) as client, pytest.raises(Refused, match="forbidden"):
        lead_once(client)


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
        assert not leader.leading and leader.cause == "no_proof"
    assert lead_once(own_client) > leader.token


def test_lost_response_to_the_registration(sandbox, own_client, monkeypatch):
    send = Transport.send

    async def lose_puts(transport, request, timeout):
        if request.method == "POST" and request.path == "/api/locks" and not lost:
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
        commands = [[sys.executable, DRIVER, verb, "job", "2000"] for verb in ("elect", "lock")]
        drivers = [stack.enter_context(subprocess.Popen(line, stdout=output)) for line in commands]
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
