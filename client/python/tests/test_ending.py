"""A leader says how its work ended."""

import asyncio
import contextlib
import threading

import pytest
from support import LIMIT, http_json

from callsign import LeadershipLost, LockLost

STOPPED = ("stopped", None)
ENDS = [
    (None, ("succeeded", None)),
    (RuntimeError("secret"), ("failed", "RuntimeError")),
    (type("Größe\r\n" + "x" * 9000, (Exception,), {})(), ("failed", "Gr??e??" + "x" * 113)),
    (BaseExceptionGroup("secret", [KeyboardInterrupt(), KeyError()]), ("failed", "KeyError")),
    (SystemExit("secret"), ("failed", "SystemExit")),
    (LockLost("lock_lost", "another lock"), ("failed", "LockLost")),
    (SystemExit(0), STOPPED),
    (SystemExit(), STOPPED),
    (KeyboardInterrupt(), STOPPED),
    (asyncio.CancelledError(), STOPPED),
]


@pytest.fixture
def first_end(shared, env_id):
    def read(cause="released"):
        holder = http_json(shared, f"/api/history?name=job&env_id={env_id}")["holders"][0]
        assert holder["cause"] == cause and "duration_ms" in holder
        return holder["outcome"], holder.get("reason")

    return read


def passing_on(error):
    return pytest.raises(type(error)) if error else contextlib.nullcontext()


@pytest.mark.parametrize(("error", "end"), ENDS)
def test_the_end_of_a_block(client, first_end, error, end):
    with passing_on(error), client.lead("job", ttl=600):
        if error:
            raise error
    assert first_end() == end


@pytest.mark.parametrize(("error", "end"), ENDS)
def test_the_end_of_an_async_block(shared, env_id, first_end, error, end):
    async def main():
        async with shared.async_client(env_id=env_id, timeout=LIMIT) as client:
            with passing_on(error):
                async with client.lead("job", ttl=600):
                    if error:
                        raise error

    asyncio.run(main())
    assert first_end() == end


def test_a_body_that_a_removal_cancels_is_stopped(shared, env_id, first_end):
    async def main():
        async with shared.async_client(env_id=env_id, timeout=LIMIT) as client:
            with pytest.raises(LeadershipLost):
                async with client.lead("job", ttl=600):
                    await client.remove("job")
                    await asyncio.sleep(LIMIT)

    asyncio.run(main())
    assert first_end("removed") == STOPPED


def test_a_refused_guarded_write_is_no_failure(client, first_end):
    with pytest.raises(LeadershipLost), client.lead("job", ttl=600) as leader:
        client.remove("job")
        leader.set_value("offset", b"1")
    assert first_end("removed") == STOPPED


@pytest.mark.parametrize("is_async", [False, True])
@pytest.mark.parametrize("fails", [False, True])
def test_the_end_of_an_election(shared, env_id, client, first_end, is_async, fails):
    elected = threading.Event()

    def on_elected(_):
        elected.set()
        if fails:
            raise KeyError("secret")

    async def main():
        async with (shared.async_client(env_id=env_id, timeout=LIMIT) as own,
                    own.elect("job", ttl=600, on_elected=on_elected)):
            assert await asyncio.to_thread(elected.wait, LIMIT)

    if is_async:
        asyncio.run(main())
    else:
        with client.elect("job", ttl=600, on_elected=on_elected):
            assert elected.wait(LIMIT)
    assert first_end() == (("failed", "KeyError") if fails else STOPPED)
