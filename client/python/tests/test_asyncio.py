"""What differs with asyncio: cancellation."""

import asyncio
import time

import pytest
from support import LIMIT, until

from callsign import LeadershipLost, LockLost


@pytest.fixture
def run(shared, env_id):
    """Runs a function with a client, and checks that it leaves no task and no logged error."""

    async def main(function):
        errors = []
        asyncio.get_running_loop().set_exception_handler(lambda _, error: errors.append(error))
        async with asyncio.timeout(LIMIT), shared.async_client(env_id=env_id) as client:
            await function(client)
        assert asyncio.all_tasks() == {asyncio.current_task()} and not errors

    return lambda function: asyncio.run(main(function))


def test_session_election_and_watch(run):
    async def check(client):
        async with client.session() as session, client.lead("job"), client.watch("w/") as watch:
            assert (await anext(watch)).kind == "synced"
            with pytest.raises(TimeoutError):
                await asyncio.wait_for(anext(watch), 0.01)
            entry = await session.put("w/a")
            async for event in watch:
                assert event.entry == entry
                break
        assert await client.list() == []

    run(check)


def test_lost_leadership_cancels_the_body(run):
    async def check(client):
        with pytest.raises(LeadershipLost):
            async with client.lead("job") as leader:
                try:
                    await client.remove("job")
                    await asyncio.Event().wait()
                finally:
                    assert (await client.node(leader.node_id)).state == "up"
        assert (await client.node(leader.node_id)).state == "down"
        assert not asyncio.current_task().cancelling()

    run(check)


def test_blocked_loop_ends_the_leadership(run):
    async def check(client):
        with pytest.raises(LeadershipLost):
            async with client.lead("job", ttl=1) as leader:
                end = time.monotonic() + leader.time_left
                until(lambda: time.monotonic() > end)
                assert not leader.leading
                await asyncio.Event().wait()

    run(check)


def test_timeout_of_the_body_is_not_a_lost_leadership(run):
    async def check(client):
        with pytest.raises(TimeoutError):
            async with client.lead("job"), asyncio.timeout(0):
                await asyncio.Event().wait()

    run(check)


def test_cancelled_leader_and_candidate_leave_nothing(run):
    async def check(client):
        elected = asyncio.Event()

        async def lead():
            async with client.lead("job", ttl=600):
                elected.set()
                await asyncio.Event().wait()

        tasks = [asyncio.create_task(lead()) for _ in range(3)]
        await elected.wait()
        for task in tasks:
            task.cancel()
        await asyncio.wait(tasks)
        assert all(task.cancelled() for task in tasks) and await client.list() == []

    run(check)


def test_lock_is_awaited_or_entered(run):
    async def check(client):
        async with client.session() as session:
            async with session.lock("a") as first:
                assert (await client.get("a")).revision == first.token
            async with await session.try_lock("a") as second:
                third = asyncio.create_task(session.lock("a"))
            lock = await third
            assert first.token < second.token < lock.token and not await lock.wait_lost(0)
            await lock.release()
            assert await client.list() == []

    run(check)


def test_lost_lock_cancels_the_body(run):
    async def check(client):
        async with client.session() as session:
            with pytest.raises(LockLost):
                async with session.lock("a"):
                    await client.remove("a")
                    await asyncio.Event().wait()
            assert not asyncio.current_task().cancelling()
            async with session.try_lock("a") as lock:
                assert lock.held

    run(check)


def test_lock_serves_one_block(run):
    async def check(client):
        async with client.session() as session:
            async with session.lock("a") as lock:
                with pytest.raises(RuntimeError):
                    async with lock:
                        pytest.fail("the block has begun")
                assert (await client.get("a")).revision == lock.token
            with pytest.raises(LockLost, match="released"):
                async with lock:
                    pytest.fail("the block has begun")

    run(check)


def test_loss_of_one_name_cancels_the_body_of_all(run):
    async def check(client):
        async with client.session(ttl=600) as session:
            with pytest.raises(LockLost, match="shard/7") as raised:
                async with session.lock_all(f"shard/{i}" for i in range(300)) as locks:
                    assert len(locks.tokens) == 300
                    await client.remove("shard/7")
                    await asyncio.Event().wait()
            assert raised.value.cause == "removed" and await client.list() == []

    run(check)


def test_blocked_loop_ends_a_lock(run):
    async def check(client):
        async with client.session(ttl=1) as session:
            with pytest.raises(LockLost):
                async with session.lock("a") as lock:
                    until(lambda: not lock.held)
                    await asyncio.Event().wait()

    run(check)


@pytest.mark.parametrize("several", [False, True])
def test_lock_that_is_cancelled_at_any_point_is_released(run, several):
    async def check(client):
        async def hold():
            async with session.lock_all(["a", "b"]) if several else session.lock("a"):
                pass

        async with client.session(ttl=600) as session:
            for iterations in range(60):
                task = asyncio.create_task(hold())
                for _ in range(iterations):
                    await asyncio.sleep(0)
                task.cancel()
                await asyncio.wait([task])
                await (await session.lock_all(["a", "b"])).release()

    run(check)
