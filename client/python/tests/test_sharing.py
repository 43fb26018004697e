"""Concurrent writes share batches, and each keeps its own result, deadline and cancellation."""

import asyncio
import json
import random

import pytest
from support import LIMIT, problem, relay, scripted

from callsign import AsyncClient, Conflict, OutcomeUnknown, Refused, RemoveValue

NAMES = "abcdef"  # the first two go alone


def is_batch(request):
    """Whether it is a shared request or its replay, and not its fence."""
    return request.path.startswith("/api/batch") and len(json.loads(request.body)["ops"]) > 1


@pytest.fixture
def play(shared, env_id, monkeypatch):
    """Runs a coroutine function with a client, and a relay that delays the batches."""
    monkeypatch.setattr("callsign._sharing._RECOVERY_TRIPS", 0)  # for a busy machine
    monkeypatch.setattr("callsign._transport._SILENCE", LIMIT)

    async def main(server, script, options):
        async with AsyncClient(server.url, env_id=env_id, **{"timeout": LIMIT, **options}) as own:
            await own.put("first", 1, 1)  # its response shows that the cluster keeps the order
            await script(own, server)

    with relay(shared, is_batch) as server:
        yield lambda script, **options: asyncio.run(main(server, script, options))


async def begin_writes(own, server, **conditions):
    """Returns the tasks of the calls, and their batch, which the relay keeps from the replica."""
    tasks = {name: asyncio.create_task(own.set_value(name, b"old", **conditions)) for name in NAMES}
    batch = await asyncio.to_thread(server.delayed.get, timeout=LIMIT)
    return tasks, batch


def deliver_further(server):
    server.delays = lambda request: False
    while not server.delayed.empty():
        server.delayed.get().deliver()


def revisions(client):
    return {value.key: value.revision for value in client.list_values()}


@pytest.mark.parametrize("separate", [False, True])
def test_concurrent_writes_share_revisions(shared, client, env_id, separate):
    async def main():
        async with (AsyncClient(shared.settings, env_id=env_id, timeout=LIMIT,
                                separate_writes=separate) as own, own.session(ttl=600) as session):
            names = [f"{number:03}" for number in range(200)]
            entries = await asyncio.gather(*(own.put(name, 1, 2) for name in names))
            entries += await asyncio.gather(*(session.put(f"s{name}") for name in names))
            sets = await asyncio.gather(*(own.set_value(name, name.encode()) for name in names))
            assert entries == client.list()
            stored = {value.data.decode(): value.revision for value in client.list_values()}
            assert stored == dict(zip(names, sets, strict=True))
            return [entry.revision for entry in entries], sets

    puts, sets = asyncio.run(main())
    for part in puts[:200], puts[200:], sets:
        assert len(set(part)) == 200 if separate else len(set(part)) < 100


def test_writes_of_one_name_have_their_own_revisions(play, client):
    async def script(own, server):
        deliver_further(server)
        entries = await asyncio.gather(*(own.put(name, 1, process_id)
                                         for process_id, name in enumerate(NAMES * 5)))
        assert len({(entry.name, entry.revision) for entry in entries}) == len(entries)
        assert client.get("f").revision == max(entry.revision for entry in entries[5::6])

    play(script)


def test_nothing_is_shared_with_replicas_that_keep_no_order():
    async def main():
        async with AsyncClient(server.url, timeout=LIMIT) as own:
            for _ in range(2):
                calls = [own.set_value(name, b"") for name in "abcd"]
                await asyncio.gather(*calls, return_exceptions=True)

    with scripted(problem(412, "precondition_failed")) as server:
        asyncio.run(main())
    assert {path.partition("?")[0] for path, _ in server.requests} == {"/api/values"}


@pytest.mark.parametrize(("node_id", "error"), [(1, Conflict), (-1, Refused), (object, TypeError)])
def test_refusal_fails_no_other_write(play, client, node_id, error):
    async def script(own, server):
        deliver_further(server)
        calls = [own.put(name, 1, 2, if_absent=True) for name in NAMES]
        calls.append(own.put("first", node_id, 2, if_absent=True))
        *entries, refusal = await asyncio.gather(*calls, return_exceptions=True)
        assert type(refusal) is error and entries == client.list()[:-1]

    play(script)


def test_write_that_is_cancelled_while_it_gathers_is_not_sent(play, client):
    async def script(own, server):
        deliver_further(server)
        tasks = [asyncio.create_task(own.set_value(name, b"old")) for name in NAMES]
        await asyncio.sleep(0)
        tasks.pop().cancel()
        assert await asyncio.gather(*tasks) == list(revisions(client).values())

    play(script)


@pytest.mark.parametrize("awaits_end", [True, False])
def test_cancelled_batch_replaces_no_later_write(play, client, awaits_end):
    async def script(own, server):
        tasks, batch = await begin_writes(own, server)
        cancelled = tasks.pop("d")
        cancelled.cancel()
        if awaits_end:
            await asyncio.wait([cancelled])
        later = await own.set_value("d", b"new")
        expected = {name: await task for name, task in tasks.items()}
        assert batch.deliver() == 422
        assert revisions(client) == {**expected, "d": later}

    play(script)


def test_floor_stops_a_batch_that_all_callers_have_left(play, client):
    async def script(own, server):
        tasks, batch = await begin_writes(own, server)
        for task in tasks.values():
            task.cancel()
        await own.set_value("d", b"new")
        assert batch.deliver() == 409
        assert client.get_value("d").data == b"new"

    play(script)


@pytest.mark.parametrize("is_refused", [False, True])
def test_others_learn_the_outcome_of_a_decided_batch(play, client, is_refused):
    async def script(own, server):
        tasks, batch = await begin_writes(own, server, if_absent=True)
        assert batch.forward() == (409 if is_refused else 200)
        tasks.pop("d").cancel()
        server.delays = lambda request: False
        results = await asyncio.gather(*tasks.values(), return_exceptions=True)
        stored = revisions(client)
        assert results[:-1] == [stored[name] for name in "abce"]
        assert isinstance(results[-1], Conflict) if is_refused else results[-1] == stored["c"]
        assert ("d" in stored) != is_refused

    if is_refused:
        client.set_value("f", b"taken")
    play(script)


def test_response_counts_after_a_cancellation(play, client):
    async def script(own, server):
        tasks, batch = await begin_writes(own, server)
        server.delays = lambda request: request.path.startswith("/api/batch")
        tasks.pop("d").cancel()
        while is_batch(await asyncio.to_thread(server.delayed.get, timeout=LIMIT)):
            pass  # until the fence, which the replica never gets
        batch.deliver()
        assert await tasks["c"] == await tasks["f"] == revisions(client)["d"]

    play(script)


def test_batch_is_not_sent_again_after_a_caller_has_left(play, client):
    async def script(own, server):
        tasks, batch = await begin_writes(own, server)
        tasks.pop("d").cancel()
        batch.finished.set()  # the connection ends without a response
        await asyncio.gather(*tasks.values())
        assert "d" not in revisions(client)
        assert [request for request in server.requests if is_batch(request)] == [batch]

    play(script)


def test_batch_with_a_lost_response_is_applied_once(play, client):
    async def script(own, server):
        tasks, batch = await begin_writes(own, server, if_absent=True)
        batch.forward()
        batch.response = None
        batch.finished.set()
        deliver_further(server)
        assert {name: await task for name, task in tasks.items()} == revisions(client)

    play(script)


def test_batch_without_a_response_is_unknown(play, client):
    async def script(own, server):
        server.delays = lambda request: request.path.startswith("/api/batch")
        tasks, batch = await begin_writes(own, server)
        with pytest.raises(OutcomeUnknown):
            await tasks.pop("d")
        await asyncio.gather(*tasks.values(), return_exceptions=True)
        later = await own.set_value("d", b"new")
        assert batch.deliver() == 409 and revisions(client)["d"] == later

    play(script, timeout=5)


def test_no_fence_is_sent_when_the_key_may_be_forgotten(play, monkeypatch):
    async def script(own, server):
        tasks, _ = await begin_writes(own, server)
        tasks.pop("d").cancel()
        with pytest.raises(OutcomeUnknown):
            await tasks["c"]
        await asyncio.gather(*tasks.values(), return_exceptions=True)
        assert sum(request.path.startswith("/api/batch") for request in server.requests) == 1

    monkeypatch.setattr("callsign._batch.REPEAT_MAX", 0)
    play(script)


@pytest.mark.parametrize("later", ["set", "large set", "remove", "batch"])
def test_later_change_does_not_overtake_a_shared_write(play, client, later):
    async def script(own, server):
        tasks, batch = await begin_writes(own, server)
        change = asyncio.create_task({
            "set": lambda: own.set_value("d", b"new"),
            "large set": lambda: own.set_value("d", b"new" * 2000),
            "remove": lambda: own.remove_value("d"),
            "batch": lambda: own.batch([RemoveValue("d")]),
        }[later]())
        await own.put("d", 1, 1)  # a name is no key, so this does not wait
        assert not change.done()
        batch.deliver()
        await asyncio.gather(change, *tasks.values())
        assert all(value.data != b"old" for value in client.list_values("d"))

    play(script)


def test_change_that_has_waited_is_sent_before_the_next_one(play):
    async def script(own, server):
        async def first_and_third():
            await own.set_value("key", b"1")
            sent.append(b"3")

        async def send(request, timeout):
            sent.append(request.data)
            return await send_really(request, timeout)

        sent, send_really = [], own._scope.transport.send
        others = [own.set_value(name, b"") for name in NAMES]
        calls = asyncio.gather(*others, first_and_third(), own.set_value("key", b"2"))
        own._scope.transport.send = send
        deliver_further(server)
        await calls
        assert sent.index(b"2") < sent.index(b"3")

    play(script)


def test_closing_the_client_ends_a_batch(play):
    async def script(own, server):
        tasks, _ = await begin_writes(own, server)
        await own.close()
        results = await asyncio.gather(*tasks.values(), return_exceptions=True)
        assert {type(result) for result in results[2:]} == {OutcomeUnknown}

    play(script)


def test_last_acknowledged_write_stays_despite_cancellations(shared, client, env_id, monkeypatch):
    async def write(own, key, chance):
        for number in range(20):
            doomed = asyncio.create_task(own.set_value(key, b"cancelled"))
            for _ in range(chance.randrange(8)):
                await asyncio.sleep(chance.choice([0, 0.001]))
            doomed.cancel()
            revision = await own.set_value(key, b"%d" % number)
            assert (await own.get_value(key)).revision == revision

    async def main():
        async with shared.async_client(env_id=env_id, timeout=LIMIT) as own:
            writers = [write(own, str(seed), random.Random(seed)) for seed in range(12)]
            await asyncio.gather(*writers)

    monkeypatch.setattr("callsign._batch._PAUSE_AFTER_FAILURE", 0)
    asyncio.run(main())
    assert {value.data for value in client.list_values()} == {b"19"}
