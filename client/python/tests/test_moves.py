"""A host name is pointed to another cluster. tests/conformance has what all clients share."""

import asyncio
import contextlib
import dataclasses
import functools
import os
import shutil
import socket
import subprocess
import time
from collections.abc import Callable
from pathlib import Path

import pytest
from support import LIMIT, command, warnings_of

from callsign import AsyncClient, Guard, LockLost, OutcomeUnknown, SetValue, Unavailable
from callsign.testing import Sandbox

OLD, NEW = "127.0.0.2", "127.0.0.3"
WARNING = "another cluster"


class Scene:
    """Two clusters behind proxies on one port, and a name that has the addresses in `hosts`."""

    def __init__(self, old: Sandbox, new: Sandbox) -> None:
        self.old, self.new = old, new
        self.hosts = [OLD]
        self.targets = {OLD: old, NEW: new}  # for new connections
        self.mute: str | None = None  # the proxy that drops responses
        self.dropped = asyncio.Event()
        self.settings = old.settings

    def client(self, timeout: float = LIMIT) -> AsyncClient:
        return AsyncClient(self.settings, timeout=timeout)

    def look_up(self, *_: object, **__: object) -> list[tuple]:
        return [(socket.AF_INET, socket.SOCK_STREAM, 6, "", (host, 0)) for host in self.hosts]

    def run(self, check: Callable) -> None:
        asyncio.run(self._run(check))

    async def _run(self, check: Callable) -> None:
        endpoint = self.old.endpoints[0].replace("127.0.0.1", "localhost")
        self.settings = dataclasses.replace(self.settings, endpoints=[endpoint])
        errors = []
        asyncio.get_running_loop().set_exception_handler(lambda _, error: errors.append(error))
        async with asyncio.timeout(LIMIT), contextlib.AsyncExitStack() as stack:
            for host in self.targets:
                serve = functools.partial(self._forward, host)
                server = await asyncio.start_server(serve, host, port_of(self.old))
                stack.callback(server.close)
            await check()
            await until(lambda: len(asyncio.all_tasks()) == 1)
        assert not errors

    async def _forward(self, host: str, reader, writer) -> None:
        port = port_of(self.targets[host])
        responses, requests = await asyncio.open_connection("127.0.0.1", port)
        await asyncio.gather(self._copy("", reader, requests), self._copy(host, responses, writer))

    async def _copy(self, source: str, reader, writer) -> None:
        with contextlib.closing(writer), contextlib.suppress(OSError):
            while data := await reader.read(1 << 16):
                if source == self.mute:
                    self.dropped.set()
                else:
                    writer.write(data)


def port_of(sandbox: Sandbox) -> int:
    return int(sandbox.endpoints[0].rpartition(":")[2])


async def until(condition: Callable[[], object]) -> None:
    while not condition():
        await asyncio.sleep(0.02)


def run_in(sandbox: Sandbox, *arguments: object) -> None:
    subprocess.run(command(*arguments), env=os.environ | sandbox.environ, check=True)


@pytest.fixture
def scene(request, monkeypatch):
    secure = getattr(request, "param", None) == "secure"
    with Sandbox(1, secure=secure) as old, Sandbox(1, secure=secure) as new:
        scene = Scene(old, new)
        monkeypatch.setattr(socket, "getaddrinfo", scene.look_up)
        monkeypatch.setattr("callsign._resolver._FRESH", 0)
        monkeypatch.setattr("callsign._surveyor._INTERVAL", 0.1)
        yield scene


@pytest.mark.parametrize("is_restored", [False, True])
def test_holder_stops_and_session_follows(scene, tmp_path, is_restored):
    async def check():
        async with (scene.client() as client, client.session(ttl=600) as session,
                    scene.new.async_client(timeout=LIMIT) as there):
            lock = await session.lock("lock")
            if is_restored:
                run_in(scene.old, "snapshot", "save", tmp_path / "backup")
                run_in(scene.new, "snapshot", "restore", tmp_path / "backup", "--replace")
            await session.put("name")
            scene.hosts = [NEW]
            assert await lock.wait_lost() and lock.cause == "no_proof"
            with pytest.raises(LockLost, match=WARNING):
                await lock.set_value("key", b"late")
            for guard in lock.guard, Guard("lock", lock.token):
                with pytest.raises(LockLost, match=WARNING):
                    await client.batch([guard, SetValue("key", b"late")])
            assert (await there.get("name", wait=30)).node_id == session.node_id
            await lock.release()
            assert [entry.name for entry in await there.list()] == ["name"]

    scene.run(check)


def test_no_work_begins_for_one_ttl(scene):
    async def lead(client):
        async with client.lead("later", ttl=3) as leader:
            await leader.set_value("key", b"new")
            return time.monotonic()

    async def check():
        async with (scene.client() as client, client.session(ttl=600) as holder,
                    client.session(ttl=3) as session):
            lock = await holder.lock("lock")
            waiter = asyncio.create_task(session.lock("lock"))
            scene.hosts, moved = [NEW], time.monotonic()
            await lock.wait_lost()
            candidate = asyncio.create_task(lead(client))
            async with await waiter:
                assert time.monotonic() > moved + 3
            assert await candidate > moved + 3
            await lock.release()

    scene.run(check)


def test_running_read_follows_and_lost_write_stays_unknown(scene):
    async def check():
        async with (scene.client() as client, client.watch() as watch,
                    scene.new.async_client(timeout=LIMIT) as there):
            entry = await there.put("a", 2, 2)
            await client.list()
            scene.mute = OLD
            write = asyncio.create_task(client.put("a", 1, 1, if_absent=True))
            read = asyncio.create_task(client.get("a"))
            async with scene.old.async_client(timeout=LIMIT) as here:
                await here.get("a", wait=30)
            scene.hosts = [NEW]
            with pytest.raises(OutcomeUnknown):
                await write
            assert await read == entry
            while watch.entries != {"a": entry}:
                await watch.next()

    scene.run(check)


def test_first_call_after_a_pause_reaches_the_new_cluster(scene, monkeypatch):
    async def check():
        async with scene.client() as client:
            entry = await client.put("a", 1, 1)
            scene.hosts = [NEW]
            assert await client.list() == []
        scene.hosts = [OLD]
        async with scene.client() as later:  # the process still has the other address
            assert await later.list() == [entry]

    monkeypatch.setattr("callsign._surveyor._INTERVAL", LIMIT)
    monkeypatch.setattr("callsign._surveyor._OUTDATED", 0)
    monkeypatch.setattr("callsign._surveyor._LOOKUP_MAX", LIMIT)
    scene.run(check)


def test_client_that_began_at_an_outdated_address_follows(scene):
    async def check():
        async with scene.client() as client:
            await client.put("a", 1, 1)
        scene.hosts = [NEW]
        async with scene.client() as later:
            while await later.list():
                await asyncio.sleep(0.02)

    scene.run(check)


def test_error_names_another_cluster(scene, monkeypatch):
    # No retry begins. One that is still running at the deadline would make the outcome unknown.
    monkeypatch.setattr("callsign._transport._WRITE_AGAIN_MIN", LIMIT)

    async def check():
        async with scene.client() as client, client.watch() as watch:
            await watch.next()
            scene.targets[OLD] = scene.new  # only the watch still reaches the own cluster
            with pytest.raises(Unavailable, match=WARNING):
                await client.put("a", 1, 1)

    scene.run(check)


@pytest.mark.parametrize("scene", ["secure"], indirect=True)
def test_client_stays_until_it_has_the_credentials(scene, tmp_path, caplog):
    old, new = scene.old.settings, scene.new.settings
    ca = shutil.copy(old.ca, tmp_path / "ca")
    token = shutil.copy(old.token_file, tmp_path / "token")
    scene.settings = dataclasses.replace(old, ca=ca, token_file=token)

    async def check():
        async with scene.client() as client, client.session(ttl=600) as session:
            lock = await session.lock("lock")
            scene.hosts = [NEW]
            await until(lambda: warnings_of(caplog, "stays"))
            assert lock.held
            ca.write_text(Path(new.ca).read_text())
            shutil.copy(new.token_file, token)
            await lock.wait_lost()
            assert await client.list() == []
            await lock.release()
        assert len(warnings_of(caplog, "stays")) == len(warnings_of(caplog, "moves")) == 1

    scene.run(check)


def test_survey_is_repeated_after_a_cancellation_and_ends_with_the_client(scene, monkeypatch):
    async def check():
        async with scene.client() as client, client.watch() as watch:
            await watch.next()
            scene.hosts, scene.mute = [NEW], NEW
            await scene.dropped.wait()
            [survey] = [one for one in asyncio.all_tasks() if one.get_name() == "callsign.survey"]
            survey.cancel()
            await asyncio.wait([survey])
            scene.dropped.clear()
            await scene.dropped.wait()

    monkeypatch.setattr("callsign._surveyor._RESPONSE_MAX", 2 * LIMIT)
    scene.run(check)
