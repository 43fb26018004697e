"""Sessions keep their names."""

import asyncio
import os
import queue
import signal
import subprocess
import threading
import urllib.request

import pytest
from support import LIMIT, by_name, command, end_lease, holder, until, warnings_of

from callsign import (
    AsyncClient,
    Client,
    Closed,
    Conflict,
    Entry,
    OutcomeUnknown,
    Refused,
    Unavailable,
)


def test_names_end_with_the_session(client):
    with client.session() as session:
        entry = session.put("a", if_absent=True)
        assert (entry.node_id, entry.process_id) == (session.node_id, os.getpid())
        assert session.put("a", if_absent=True) == entry
        with pytest.raises(Conflict):
            session.put("a", 0, if_absent=True)
    assert client.list() == [] and session.time_left == 0
    with pytest.raises(Closed):
        session.put("a")


def test_remove_leaves_the_name_of_another(client):
    with client.session() as session:
        session.put("a")
        session.put("b")
        session.put("d", 1)
        other = client.put("b", 1, 1)
        client.put("d", session.node_id, 2)
        for name in "abcd":
            session.remove(name)
        assert client.list() == [other] and not session.names


def test_heartbeats_extend_the_lease(client):
    with client.session(ttl=3) as session:
        until(lambda: session.time_left < 2.5)
        until(lambda: session.time_left > 2.5)


def test_names_return_after_the_lease_has_expired(shared, client):
    with client.session(ttl=3) as session:
        names = {f"n{i}" for i in range(40)}
        for name in [*names, "removed", "taken"]:
            session.put(name)
        session.confirm(session.claim("claimed"))
        session.remove("removed")
        other, first = client.put("taken", 1, 1), session.incarnation
        shared.expire(session.node_id)
        session.put("during")
        names |= {"claimed", "during"}
        until(lambda: session.names == names)
        until(lambda: {entry.name for entry in client.list()} == names | {"taken"})
        assert client.get("taken") == other and session.incarnation > first


def test_lost_response_to_a_new_lease(sandbox, own_client):
    sandbox.lose_response()
    with own_client.session() as session:
        assert session.put("a") == own_client.get("a")


def test_names_survive_an_outage(sandbox, own_client):
    with own_client.session(ttl=2) as session:
        session.put("a")
        sandbox.lose_quorum()
        until(lambda: session.time_left == 0)
        with sandbox.client(timeout=0.5) as other, pytest.raises(Unavailable), other.session():
            pass
        sandbox.heal()
        until(lambda: session.time_left > 0 and holder(own_client, "a"))


@pytest.mark.callsign_sandbox(replicas=1)
def test_names_return_after_a_restore(sandbox, own_client, tmp_path):
    with own_client.session(ttl=3) as session:
        subprocess.run(command("snapshot", "save", tmp_path / "backup"), check=True)
        session.put("a")
        subprocess.run(command("snapshot", "restore", tmp_path / "backup", "--replace"), check=True)
        assert until(lambda: holder(own_client, "a")).revision > 500_000_000


def test_session_does_not_evict_a_later_incarnation(shared, client):
    with client.session() as session:
        url = f"{shared.endpoints[0]}/api/nodes/{session.node_id}?incarnation=new"
        request = urllib.request.Request(url, b'{"ttl_ms":600000}', {"Idempotency-Key": "k"},
                                         method="PUT")
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        opener.open(request, timeout=LIMIT).close()
        with pytest.raises(Conflict, match="incarnation_ended"):
            session.put("a")
    assert client.node(session.node_id).state == "up"


def test_blocked_callback_delays_neither_names_nor_close(shared, env_id, caplog):
    lost, done = queue.Queue(), threading.Event()

    def on_lost(name, error):
        lost.put((name, error.code, client.get(name).node_id))
        lost.put(signal.pthread_sigmask(signal.SIG_BLOCK, ()))
        done.wait(2 * LIMIT)

    with shared.client(env_id=env_id, timeout=LIMIT) as client:
        with client.session(ttl=2, on_lost=on_lost) as session:
            session.put("a")
            client.put("a", 7, 1)
            end_lease(shared, session.node_id)
            assert lost.get(timeout=LIMIT) == ("a", "name_taken", 7)
            assert lost.get(timeout=LIMIT) == set()
            session.put("b")
            end_lease(shared, session.node_id)
            until(lambda: holder(client, "b"))
    done.set()
    assert len(warnings_of(caplog, "has lost the name 'a'")) == 1


def test_attributes_change_and_outlast_the_lease(shared, client):
    with client.session(ttl=2, address="host:1", attributes={"state": "new"}) as session:
        entry = session.put("a")
        session.set_attributes({"load": "3"})
        with pytest.raises(Refused):
            session.set_attributes({"load": "x" * 300})
        assert client.get("a") == entry
        end_lease(shared, session.node_id)
        until(lambda: holder(client, "a"))
        node = client.node(session.node_id)
        assert (node.address, node.attributes) == ("host:1", {"load": "3"})
        end_lease(shared, session.node_id)
        session.set_attributes({})
        assert client.node(session.node_id).attributes == {}
        until(lambda: holder(client, "a"))


@pytest.mark.callsign_sandbox(replicas=1)
def test_undecided_changes_are_completed(sandbox, own_client, caplog):
    lost, errors = queue.Queue(), []
    own_client.put("taken", 7, 1)
    with Client(by_name(sandbox), timeout=1) as client, client.session(
        ttl=600, on_lost=lambda name, error: lost.put((name, error.code)), on_error=errors.append
    ) as session:
        sandbox.pause(1)
        for call in (lambda: session.put("free"), lambda: session.put("taken", if_absent=True),
                     lambda: session.set_attributes({"a": "b"})):
            with pytest.raises(OutcomeUnknown):
                call()
        with pytest.raises(Unavailable, match="earlier change"):
            session.put("free", 2)
        assert until(lambda: session.error) and until(lambda: errors)
        sandbox.resume(1)
        assert lost.get(timeout=LIMIT) == ("taken", "name_taken")
        until(lambda: session.error is None)
        assert session.names == {"free"} and own_client.get("free").process_id == os.getpid()
        assert own_client.node(session.node_id).attributes == {"a": "b"}
    assert len(warnings_of(caplog, "does not work")) == len(warnings_of(caplog, "works again")) == 1


def test_cancelled_put_precedes_a_later_remove(sandbox, own_client):
    slow = sandbox.leader() % 3 + 1
    endpoints = sorted(sandbox.endpoints, key=lambda url: url != sandbox.endpoints[slow - 1])

    async def main():
        async with AsyncClient(endpoints, timeout=LIMIT) as client, client.session() as session:
            transport = client._open().transport
            await asyncio.to_thread(sandbox.latency, slow, 0.5)
            transport.first = 0
            put = asyncio.create_task(session.put("a", if_absent=True))
            await asyncio.sleep(0.05)  # less than the latency
            put.cancel()
            await session.remove("a")
            # This request follows the cancelled one through the slow link.
            async with AsyncClient(endpoints[:1], timeout=LIMIT) as behind:
                await behind.put("b", 1, 1)
            assert [entry.name for entry in await client.list()] == ["b"] and not session.names

    asyncio.run(main())


def test_changes_are_concurrent_but_in_order_for_each_name(shared, env_id):
    async def main():
        async with shared.async_client(env_id=env_id, timeout=LIMIT) as client:
            async with client.session() as session:
                first = [session.put("same", i) for i in range(20)]
                entries = await asyncio.gather(*first, *(session.put(f"{i}") for i in range(20)))
        revisions = [entry.revision for entry in entries]
        assert revisions[:20] == sorted(revisions[:20]) and min(revisions[20:]) < revisions[19]

    asyncio.run(main())


def put_all(session, count):
    return [asyncio.create_task(session.put(f"{i:03}", i, if_absent=True)) for i in range(count)]


@pytest.mark.parametrize("misfit", [None, "taken", "invalid", "not JSON"])
def test_concurrent_puts_share_requests_but_not_failures(shared, client, env_id, misfit):
    async def main():
        async with shared.async_client(env_id=env_id, timeout=LIMIT) as own:
            async with own.session(ttl=600) as session:
                puts = put_all(session, 140)
                process_id = {"invalid": -1, "not JSON": object()}.get(misfit, 1)
                last = asyncio.create_task(session.put("last", process_id, if_absent=True))
                await asyncio.sleep(0)
                puts.pop().cancel()  # before its batch is sent
                *entries, result = await asyncio.gather(*puts, last, return_exceptions=True)
                assert entries == [entry for entry in client.list() if entry.name != "last"]
                assert len({entry.revision for entry in entries}) < 20
                assert session.names - {"last"} == {entry.name for entry in entries}
                return type(result)

    if misfit == "taken":
        client.put("last", 7, 1)
    expected = {None: Entry, "taken": Conflict, "invalid": Refused, "not JSON": TypeError}
    assert asyncio.run(main()) is expected[misfit]


@pytest.mark.callsign_sandbox(replicas=1)
@pytest.mark.parametrize("taken", [[], ["005"]])
def test_undecided_batch_is_completed(sandbox, own_client, taken):
    async def main():
        async with sandbox.async_client(timeout=2) as client, client.session(
            ttl=600, on_lost=lambda name, _: lost.append(name)
        ) as session:
            sandbox.pause(1)
            results = await asyncio.gather(*put_all(session, 8), return_exceptions=True)
            assert {type(result) for result in results} == {OutcomeUnknown}
            sandbox.resume(1)
            await session.remove("004")
            names = {f"{i:03}" for i in range(8)} - {"004", *taken}
            await asyncio.to_thread(until, lambda: session.names == names and lost == taken)
            assert {e.name for e in own_client.list() if e.node_id == session.node_id} == names

    lost = []
    for name in taken:
        own_client.put(name, 7, 1)
    asyncio.run(main())
