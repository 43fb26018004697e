"""A change that a session repeats in the background never undoes a later one of its client."""

import asyncio
import contextlib

import pytest
from support import LIMIT, holder, relay, until

from callsign import AsyncClient, OutcomeUnknown, Put

SLOW = 424242  # the relay delays the requests that mention this process
OTHER = 7


class Scene:
    """A session whose requests about the process SLOW are delayed."""

    def __init__(self, server, client, session, lost):
        self.server, self.client, self.session, self.lost = server, client, session, lost

    async def start(self, call):
        """Returns the task of a call when the relay has its request."""
        task = asyncio.create_task(call)
        await self.next_delayed()
        return task

    async def next_delayed(self):
        return await asyncio.to_thread(self.server.delayed.get, timeout=LIMIT)

    async def settle(self, *names):
        """Delivers all copies, the latest first, and waits until the session has decided them."""
        self.server.delays = lambda request: False
        for request in self.server.requests[::-1]:
            if is_slow(request):
                request.deliver()
        changes = self.session._changes

        def is_settled():
            while not self.server.delayed.empty():
                self.server.delayed.get().deliver()
            return not any(map(changes.is_running, names))

        await asyncio.to_thread(until, is_settled)

    async def next_loss(self):
        name, error = await asyncio.wait_for(self.lost.get(), LIMIT)
        return name, error.code


def is_slow(request):
    return f'"process_id": {SLOW}'.encode() in request.body or f"process_id={SLOW}" in request.path


@pytest.fixture
def play(shared, env_id):
    """Runs a coroutine function with a `Scene`."""

    async def main(server, script, timeout):
        lost = asyncio.Queue()
        async with (AsyncClient(server.url, env_id=env_id, timeout=timeout) as own,
                    own.session(ttl=600, on_lost=lambda *loss: lost.put_nowait(loss)) as session):
            await script(Scene(server, own, session, lost))

    with relay(shared, is_slow) as server:
        yield lambda script, timeout=LIMIT: asyncio.run(main(server, script, timeout))


async def change(way, scene, stack):
    """Changes the name "job". The stack keeps what holds it."""
    client = scene.client
    match way:
        case "put":
            await client.put("job", 1, OTHER)
        case "remove":
            await client.remove("job")
        case "batch":
            await client.batch([Put("job", 1, OTHER)])
        case "claim":
            await client.claim("job", 1, ttl=600)
        case "session's claim":
            await scene.session.claim("job", ttl=600)
        case "lock":
            await stack.enter_async_context(scene.session.lock("job"))
        case "lead":
            await stack.enter_async_context(client.lead("job", ttl=600))
        case "other session":
            other = await stack.enter_async_context(client.session(ttl=600))
            await other.put("job", OTHER)


@pytest.mark.parametrize("awaits_repeat", [True, False])
@pytest.mark.parametrize("way", ["put", "remove", "batch", "claim", "session's claim", "lock",
                                 "lead", "other session"])
def test_cancelled_put_is_overtaken(play, client, way, awaits_repeat):
    async def script(scene):
        put = await scene.start(scene.session.put("job", SLOW))
        put.cancel()
        if awaits_repeat:
            await scene.next_delayed()
        async with contextlib.AsyncExitStack() as stack:
            await change(way, scene, stack)
            expected = holder(client, "job")
            await scene.settle("job")
            assert holder(client, "job") == expected
            assert await scene.next_loss() == ("job", "write_superseded")
            assert not scene.session.names

    if way == "remove":
        client.put("job", 1, OTHER)
    play(script)


def test_put_that_times_out_is_overtaken(play, client):
    async def script(scene):
        with pytest.raises(OutcomeUnknown):
            await scene.session.put("job", SLOW)
        later = await scene.client.put("job", 1, OTHER)
        await scene.settle("job")
        assert client.get("job") == later
        assert await scene.next_loss() == ("job", "write_superseded")

    play(script, timeout=3)


def test_put_that_came_first_is_kept(play):
    async def script(scene):
        put = asyncio.create_task(scene.session.put("job", SLOW))
        (await scene.next_delayed()).forward()
        put.cancel()
        assert (await scene.client.claim("job", 1)).process_id == SLOW
        await scene.settle("job")
        assert scene.session.names == {"job"} and scene.lost.empty()

    play(script)


def test_put_is_completed_despite_other_names_and_concurrent_calls(play, client):
    async def script(scene):
        put = await scene.start(scene.session.put("job", SLOW))
        await scene.client.put("job", 1, OTHER)
        put.cancel()
        await scene.client.put("another", 1, OTHER)
        await scene.settle("job")
        assert client.get("job").process_id == SLOW and scene.session.names == {"job"}

    play(script)


def test_only_the_overtaken_put_of_a_shared_batch_is_lost(play, client):
    async def script(scene):
        names = "first", "second", "job", "cancelled", "waiting"  # the first two go alone
        puts = {name: asyncio.create_task(scene.session.put(name, SLOW)) for name in names}
        while not (await scene.next_delayed()).path.startswith("/api/batch"):
            pass
        puts["job"].cancel()
        puts["cancelled"].cancel()
        later = await scene.client.put("job", 1, OTHER)
        await scene.settle(*names)
        assert client.get("job") == later
        assert await scene.next_loss() == ("job", "write_superseded")
        assert await puts["waiting"] == client.get("waiting")
        assert scene.session.names == set(names) - {"job"}

    play(script)


@pytest.mark.parametrize("is_same_owner", [True, False])
def test_removal_yields_only_to_a_put_for_its_process(play, client, is_same_owner):
    async def script(scene):
        scene.server.delays = lambda request: f"process_id={SLOW}" in request.path
        await scene.session.put("job", SLOW)
        removal = await scene.start(scene.session.remove("job"))
        removal.cancel()
        await scene.next_delayed()
        if is_same_owner:
            expected = await scene.client.put("job", scene.session.node_id, SLOW)
        else:
            expected = None
            await scene.client.claim("job", 1)
        await scene.settle("job")
        assert holder(client, "job") == expected

    play(script)


def test_overtaken_put_is_not_registered_again_when_its_key_expires(play, client, monkeypatch):
    async def script(scene):
        put = await scene.start(scene.session.put("job", SLOW))
        monkeypatch.setattr("callsign._changes.REPEAT_MAX", 0)
        put.cancel()
        await scene.client.remove("job")
        await scene.settle("job")
        assert not scene.session.names and holder(client, "job") is None
        assert await scene.next_loss() == ("job", "outcome_unknown")

    client.put("job", 1, OTHER)
    play(script)
