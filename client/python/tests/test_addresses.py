"""One endpoint may be several replicas, and its name server may fail."""

import asyncio
import contextlib
import socket
import threading

import pytest
from support import LIMIT, by_name, run_python, until

from callsign import AsyncClient, Client, Unavailable


def records(*hosts):
    return [(socket.AF_INET, socket.SOCK_STREAM, 6, "", (host, 0)) for host in hosts]


def test_late_lookup_serves_later_clients(shared, env_id, monkeypatch):
    responses = threading.Semaphore(0)

    def look_up(*_, **__):
        responses.acquire(timeout=2 * LIMIT)
        return records("127.0.0.1")

    monkeypatch.setattr(socket, "getaddrinfo", look_up)
    monkeypatch.setattr("callsign._resolver._FRESH", 0)
    with Client(by_name(shared), timeout=0.2) as client, pytest.raises(Unavailable):
        client.list()
    responses.release()
    for _ in range(2):
        with Client(by_name(shared), env_id=env_id, timeout=LIMIT) as client:
            assert client.list() == []
    responses.release()


def test_unused_endpoints_are_looked_up_in_advance(shared, monkeypatch):
    names = []
    monkeypatch.setattr(socket, "getaddrinfo", lambda name, *_, **__: names.append(name) or [])
    with Client([*shared.endpoints, "spare.test:1"], timeout=LIMIT) as client:
        client.list()
    assert until(lambda: names)[0] == "spare.test"


def test_host_that_has_moved_is_found(shared, env_id, monkeypatch):
    with Client(by_name(shared), env_id=env_id, timeout=LIMIT) as client:
        monkeypatch.setattr(socket, "getaddrinfo", lambda *_, **__: [])
        with pytest.raises(Unavailable, match="look up"):
            client.list()
        with socket.socket() as former:
            former.bind(("127.0.0.2", int(shared.endpoints[0].rpartition(":")[2])))
            monkeypatch.setattr(socket, "getaddrinfo", lambda *_, **__: records("127.0.0.2"))
            with pytest.raises(Unavailable):
                client.list()
            monkeypatch.setattr(socket, "getaddrinfo", lambda *_, **__: records("127.0.0.1"))
            monkeypatch.setattr("callsign._resolver._FRESH", 0)
            assert client.list() == []


def test_child_does_not_wait_for_a_lookup_of_its_parent(shared, env_id):
    assert run_python(f"""if True:
        import contextlib, os, socket, threading, warnings
        import callsign
        warnings.simplefilter("ignore")  # about fork() with threads
        real, socket.getaddrinfo = socket.getaddrinfo, lambda *_, **__: threading.Event().wait()
        endpoints = {by_name(shared).endpoints}
        with contextlib.suppress(callsign.Unavailable):
            callsign.Client(endpoints, timeout=0.2).list()
        if os.fork() == 0:
            socket.getaddrinfo = real
            print(callsign.Client(endpoints, env_id={env_id}, timeout={LIMIT}).list(), flush=True)
            os._exit(0)
        os.wait()
    """) == "[]\n"


@pytest.mark.parametrize("first_call", ["list", "watch"])
@pytest.mark.parametrize("fault", ["frozen", "cut off"])
def test_failed_address_is_tried_last(shared, env_id, monkeypatch, fault, first_call):
    port, requests = int(shared.endpoints[0].rpartition(":")[2]), []

    async def respond(reader, writer):
        """Keeps the connection open."""
        with contextlib.closing(writer), contextlib.suppress(EOFError, OSError):
            while True:
                requests.append(await reader.readuntil(b"\r\n\r\n"))
                if fault == "cut off":
                    writer.write(b'HTTP/1.1 503 \r\nContent-Length: 20\r\n\r\n{"code":"no_leader"}')

    async def use(call):
        async with AsyncClient(by_name(shared), env_id=env_id, timeout=LIMIT) as client:
            if call == "list":
                assert await asyncio.gather(client.list(), client.list()) == [[], []]
            else:
                async with client.watch() as watch:
                    assert (await watch.next(LIMIT)).kind == "synced"

    async def main():
        async with await asyncio.start_server(respond, "127.0.0.2", port):
            await use(first_call)
            assert requests
            requests.clear()
            monkeypatch.setattr("callsign._transport._SILENCE", LIMIT)  # for a busy machine
            await use("list")
            assert not requests

    monkeypatch.setattr(socket, "getaddrinfo", lambda *_, **__: records("127.0.0.2", "127.0.0.1"))
    asyncio.run(main())
