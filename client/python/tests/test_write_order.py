"""A write whose call has ended never replaces a later change, however that call has ended."""

import asyncio
import re
import signal
import sys

import pytest
from support import LIMIT, problem, relay, run_python, scripted, spawn

from callsign import AsyncClient, Client, Conflict, OutcomeUnknown, Unavailable
from callsign._writer import Serial, Writer

SUPERSEDED = 409
LEAD = 1 << 20
INTERRUPTED = """if True:
    import signal, sys
    url, env_id, way = sys.argv[1:]
    if way == "gevent":
        import gevent.monkey
        gevent.monkey.patch_all()
        interruption = gevent.Timeout
        gevent.signal_handler(signal.SIGUSR1, gevent.kill, gevent.getcurrent(), gevent.Timeout())
    else:
        interruption = KeyboardInterrupt
        signal.signal(signal.SIGUSR1, signal.default_int_handler)
    import callsign
    with callsign.Client(url, env_id=int(env_id), timeout=60) as client:
        try:
            client.set_value("key", b"old")
        except interruption:
            client.set_value("key", b"new")
"""


@pytest.fixture
def slow(shared):
    """A relay that delays each write of the value "old"."""
    with relay(shared, lambda request: request.body == b"old") as server:
        yield server


async def next_delayed(server):
    return await asyncio.to_thread(server.delayed.get, timeout=LIMIT)


def numbers_of(headers):
    """Returns the writer's id, the number and the floor."""
    found = re.fullmatch(r"([0-9a-f]{16}) ([1-9]\d*) (\d+)", headers["Callsign-Writer"])
    return found[1], int(found[2]), int(found[3])


def assert_new_value_stays(client, server):
    copies = [request for request in server.requests if request.body == b"old"]
    assert {copy.deliver() for copy in copies} == {SUPERSEDED}
    assert client.get_value("key").data == b"new"


@pytest.mark.parametrize("awaits_end", [True, False])
def test_cancelled_write(slow, client, env_id, awaits_end):
    async def main():
        async with AsyncClient(slow.url, env_id=env_id, timeout=LIMIT) as own:
            old = asyncio.create_task(own.set_value("key", b"old"))
            await next_delayed(slow)
            old.cancel()
            if awaits_end:
                await asyncio.wait([old])
            await own.set_value("key", b"new")

    asyncio.run(main())
    assert_new_value_stays(client, slow)


@pytest.mark.parametrize("steps", range(1, 12))
def test_write_that_is_cancelled_at_any_step(slow, client, env_id, steps):
    async def main():
        async with AsyncClient(slow.url, env_id=env_id, timeout=LIMIT) as own:
            old = asyncio.create_task(own.set_value("key", b"old"))
            for _ in range(steps):
                await asyncio.sleep(0)
            old.cancel()
            await own.set_value("key", b"new")

    asyncio.run(main())
    for request in slow.requests:
        request.deliver()
    assert client.get_value("key").data == b"new"


def test_write_that_times_out(slow, client, env_id):
    with Client(slow.url, env_id=env_id, timeout=3) as own:
        with pytest.raises(OutcomeUnknown):
            own.set_value("key", b"old")
        own.set_value("key", b"new")
    slow.delayed.get(timeout=LIMIT)
    assert_new_value_stays(client, slow)


@pytest.mark.parametrize("way", ["signal", "gevent"])
def test_interrupted_write_of_the_blocking_client(slow, client, env_id, way):
    with spawn(sys.executable, "-c", INTERRUPTED, slow.url, str(env_id), way) as program:
        slow.delayed.get(timeout=LIMIT)
        program.send_signal(signal.SIGUSR1)
        assert program.wait(LIMIT) == 0
    assert_new_value_stays(client, slow)


def test_cancelled_put_does_not_replace_a_later_lock(slow, env_id):
    async def main():
        async with (AsyncClient(slow.url, env_id=env_id, timeout=LIMIT) as own,
                    own.session(ttl=600) as session):
            put = asyncio.create_task(own.put("job", 1, 1))
            late = await next_delayed(slow)
            put.cancel()
            async with session.lock("job"):
                assert late.deliver() == SUPERSEDED
                assert (await own.get("job")).node_id == session.node_id

    slow.delays = lambda request: request.path.startswith("/api/registry") and request.body
    asyncio.run(main())


def test_overtaken_write_is_sent_again_with_its_key(slow, client, env_id):
    async def main():
        async with AsyncClient(slow.url, env_id=env_id, timeout=LIMIT) as own:
            waiting = asyncio.create_task(own.set_value("waiting", b"old", if_absent=True))
            first = await next_delayed(slow)
            cancelled = asyncio.create_task(own.set_value("key", b"old"))
            while "waiting" in (await next_delayed(slow)).path:
                pass
            cancelled.cancel()
            await own.set_value("key", b"new")
            slow.delays = lambda request: request.body == b"old" and "waiting" not in request.path
            assert first.deliver() == SUPERSEDED
            return await waiting

    assert asyncio.run(main()) == client.get_value("waiting").revision
    first, *_, last = [request.headers for request in slow.requests if "waiting" in request.path]
    assert first["Idempotency-Key"] == last["Idempotency-Key"]
    assert numbers_of(last)[1] >= numbers_of(last)[2] > numbers_of(first)[1]


def test_decided_write_with_a_lost_copy_passes_no_running_one(slow, env_id):
    async def main():
        async with AsyncClient(slow.url, env_id=env_id, timeout=LIMIT) as own:
            waiting = asyncio.create_task(own.set_value("waiting", b"old"))
            first = await next_delayed(slow)
            retried = asyncio.create_task(own.set_value("key", b"old"))
            while "waiting" in (lost := await next_delayed(slow)).path:
                pass
            slow.delays = lambda request: "waiting" in request.path
            lost.finished.set()
            await retried
            await own.set_value("other", b"next")
            assert first.deliver() == 201
            await waiting
            await own.set_value("other", b"last")
            return numbers_of(lost.headers)[1]

    lost_number = asyncio.run(main())
    floors = {request.body: numbers_of(request.headers)[2] for request in slow.requests}
    assert floors[b"next"] < lost_number < floors[b"last"]


def test_only_a_superseded_write_gets_a_lead():
    writer = Writer()

    def begin():
        return writer.begin(Serial(), has_key=True, may_replace=True)

    def numbers_after_an_undecided_call(write):
        writer.end(begin(), may_arrive=True, is_decided=False)
        return numbers_of({"Callsign-Writer": writer.next_header(write)})[1:]

    async def main():
        write = begin()
        assert numbers_after_an_undecided_call(write) == (3, 3)
        write.supersessions += 1
        assert numbers_after_an_undecided_call(write) == (5 + LEAD, 5)
        assert numbers_after_an_undecided_call(write) == (5 + LEAD, 7)

    asyncio.run(main())


def test_only_an_unanswered_copy_raises_the_floor():
    done, refused = (200, {"key": "key", "revision": 1}), problem(412, "precondition_failed")
    responses = problem(503, "no_leader"), done, refused, None, done, done, (200, {"entries": []})
    with scripted(*responses) as server, Client(server.url, timeout=LIMIT) as client:
        client.set_value("key", b"after an outage")
        with pytest.raises(Conflict):
            client.set_value("key", b"refused", if_revision=7)
        client.set_value("key", b"after a lost response")
        client.set_value("key", b"next")
        client.list()
    *writes, read = [headers for _, headers in server.requests]
    numbers = [numbers_of(headers)[1:] for headers in writes]
    assert numbers == [(1, 0), (1, 0), (2, 0), (3, 0), (3, 0), (4, 4)]
    assert "Callsign-Writer" not in read


def test_superseded_is_no_result_and_causes_no_flood():
    with scripted(problem(SUPERSEDED, "write_superseded")) as server:
        with Client(server.url, timeout=1) as client:
            with pytest.raises((Unavailable, OutcomeUnknown)) as raised:
                client.remove("a")
    assert raised.value.code != "write_superseded" and len(server.requests) < 20


def test_a_child_is_another_writer(slow, env_id):
    run_python(f"""if True:
        import os, warnings, callsign
        warnings.simplefilter("ignore", DeprecationWarning)
        with callsign.Client({slow.url!r}, env_id={env_id}, timeout=60) as client:
            client.set_value("key", b"before")
            if os.fork() == 0:
                client.set_value("key", b"child")
                os._exit(0)
            assert os.wait()[1] == 0
            client.set_value("key", b"after")
    """)
    numbers = {request.body: numbers_of(request.headers) for request in slow.requests}
    assert numbers[b"before"][0] == numbers[b"after"][0] != numbers[b"child"][0]
    assert numbers[b"child"][1:] == (1, 0)
