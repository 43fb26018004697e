"""What a call reports when replicas, or the servers in front of them, fail."""

import asyncio
import dataclasses
import socket
from pathlib import Path

import pytest
from support import LIMIT, problem, scripted

from callsign import AsyncClient, Client, NotFound, OutcomeUnknown, Refused, Unavailable

ENTRY = {"name": "a", "env_id": 1, "node_id": 1, "process_id": 2, "revision": 3}


@pytest.mark.parametrize("fault", ["kill", "pause", "isolate"])
def test_calls_survive_a_fault_of_the_leader(sandbox, fault):
    leader = sandbox.leader()
    endpoints = sandbox.endpoints[leader - 1 :] + sandbox.endpoints[: leader - 1]
    with Client(endpoints, timeout=LIMIT) as writer, Client(endpoints, timeout=LIMIT) as waiter:
        before = writer.put("before", 1, 1)
        getattr(sandbox, fault)(leader)
        after = writer.put("after", 1, 1, if_absent=True)
        assert waiter.get("after", wait=30) == after
        assert writer.list() == [after, before]


def test_write_with_a_lost_response_is_applied_once(sandbox, own_client):
    sandbox.lose_response()
    entry = own_client.put("a", 1, 1, if_absent=True)
    sandbox.lose_response()
    assert own_client.remove("a") == entry


def test_lost_quorum_is_not_reported_as_not_found(sandbox, own_client):
    sandbox.lose_quorum()
    with sandbox.client(timeout=1) as client:
        for call in lambda: client.get("a"), client.list:
            with pytest.raises(Unavailable):
                call()
        with pytest.raises((Unavailable, OutcomeUnknown)):
            client.put("b", 1, 1)
    sandbox.heal()
    with pytest.raises(NotFound):
        own_client.get("a")


@pytest.mark.callsign_sandbox(replicas=1)
def test_write_to_a_paused_replica_is_unknown(sandbox):
    sandbox.pause(1)
    with sandbox.client(timeout=2) as client, pytest.raises(OutcomeUnknown):
        client.put("a", 1, 1)


def test_write_without_a_connection_is_unavailable():
    with socket.socket() as unused:
        unused.bind(("127.0.0.1", 0))
        with Client(f"127.0.0.1:{unused.getsockname()[1]}") as client, pytest.raises(Unavailable):
            client.put("a", 1, 1)


@pytest.mark.callsign_sandbox(replicas=1, secure=True)
def test_tls_and_tokens(sandbox, tmp_path):
    with Client(timeout=LIMIT) as client:
        entry = client.put("a", 1, 1)
    token = tmp_path / "token"
    token.write_text("x" * 40)
    with Client(dataclasses.replace(sandbox.settings, token_file=token), timeout=LIMIT) as client:
        with pytest.raises(Refused, match="unauthorized"):
            client.get("a")
        with client.watch() as watch, pytest.raises(Refused, match="unauthorized"):
            watch.next(LIMIT)
        with pytest.raises(Refused, match="unauthorized"), client.lead("b"):
            pass
        token.write_text(Path(sandbox.settings.token_file).read_text())
        assert client.get("a") == entry
    with Client(dataclasses.replace(sandbox.settings, ca=None), timeout=LIMIT) as client:
        with pytest.raises(Unavailable, match="certificate"):
            client.put("a", 1, 1)


@pytest.mark.parametrize(("response", "of_write"), [
    ((404, "<html>"), Unavailable),
    ((404, {"code": "NotFound"}), Unavailable),
    (problem(404, "route_not_found"), Unavailable),
    ((403, "<html>"), Unavailable),
    ((429, "", {"Retry-After": "3600"}), Unavailable),
    ((200, {}), OutcomeUnknown),
    ((200, {**ENTRY, "name": "b"}), OutcomeUnknown),
    ((307, "", {"Location": "/elsewhere"}), OutcomeUnknown),
    ((503, "<html>"), OutcomeUnknown),
    (problem(504, "outcome_unknown"), OutcomeUnknown),
    (None, OutcomeUnknown),
])
def test_response_that_decides_nothing(response, of_write):
    timeout = LIMIT if of_write is Unavailable else 0.7
    with scripted(response) as server, Client(server.url, timeout=timeout) as client:
        with pytest.raises(Unavailable):
            client.get("a")
        with pytest.raises(of_write):
            client.remove("a")
        assert all(path.startswith("/api/registry") for path, _ in server.requests)


def test_retries_have_one_key():
    failures = None, (502, ""), (408, ""), problem(503, "no_leader")
    with scripted(*failures, (201, ENTRY)) as server, Client(server.url, timeout=LIMIT) as client:
        assert client.put("a", 1, 2).revision == 3
        assert len({headers["Idempotency-Key"] for _, headers in server.requests}) == 1


@pytest.mark.parametrize("later", [problem(503, "no_leader"), problem(401, "unauthorized")])
def test_lost_write_stays_unknown(later):
    with scripted(None, later) as server, Client(server.url, timeout=1) as client:
        with pytest.raises(OutcomeUnknown):
            client.put("a", 1, 2)


def test_next_replica_may_accept_the_token(shared, env_id):
    with scripted(problem(401, "unauthorized")) as server:
        with Client([server.url, *shared.endpoints], env_id=env_id, timeout=LIMIT) as client:
            assert client.put("a", 1, 2).process_id == 2


def test_proxy_variables_are_ignored(shared, env_id, monkeypatch):
    with scripted((502, "")) as proxy:
        monkeypatch.setenv("http_proxy", proxy.url)
        monkeypatch.setenv("no_proxy", "")
        with shared.client(env_id=env_id, timeout=LIMIT) as client:
            assert client.list() == []
        assert proxy.requests == []


def test_server_that_closes_new_connections_is_unavailable():
    async def main():
        asyncio.get_running_loop().add_reader(server, lambda: server.accept()[0].close())
        async with AsyncClient(f"127.0.0.1:{server.getsockname()[1]}", timeout=0.5) as client:
            with pytest.raises(Unavailable):
                await client.get("a")

    with socket.create_server(("127.0.0.1", 0)) as server:
        asyncio.run(main())


def test_silent_address_of_a_host_is_passed_over(shared, env_id, monkeypatch):
    port = int(shared.endpoints[0].rpartition(":")[2])
    addresses = [socket.getaddrinfo(host, port, type=socket.SOCK_STREAM)[0]
                 for host in ("127.0.0.2", "127.0.0.1")]
    with socket.create_server(("127.0.0.2", port)), monkeypatch.context() as patch:
        patch.setattr(socket, "getaddrinfo", lambda *_, **__: addresses)
        with Client(f"localhost:{port}", env_id=env_id, timeout=LIMIT) as client:
            assert client.put("a", 1, 2).process_id == 2


def test_concurrent_lookups_have_their_own_results(shared, env_id):
    async def main():
        async with (shared.async_client(env_id=env_id, timeout=LIMIT) as client,
                    client.session(ttl=600, address="host:1") as session):
            await session.put("a")
            entry = await client.get("a", addresses=True)
            names = ["a", "x" * 1024, "", "a"] * 50
            calls = [asyncio.create_task(client.get(name, addresses=True)) for name in names]
            await asyncio.sleep(0)
            for call in calls[3::4]:
                call.cancel()
            results = await asyncio.gather(*calls, return_exceptions=True)
            assert results[::4] == [entry] * 50
            assert {type(result) for result in results[1::4]} == {NotFound}
            assert {result.code for result in results[2::4]} == {"bad_name"}

    asyncio.run(main())


@pytest.mark.parametrize("response", [
    problem(404, "process_not_found"),
    problem(403, "forbidden"),
    (200, {"revision": 3, "entries": [None]}),
    (502, "<html>"),
])
def test_lookups_outlast_the_failure_of_a_shared_request(response):
    async def main():
        async with AsyncClient(server.url, timeout=LIMIT) as client:
            return await asyncio.gather(*(client.get("a") for _ in range(5)))

    with scripted((200, ENTRY), by_path={"/api/lookup": response}) as server:
        assert [entry.revision for entry in asyncio.run(main())] == [3] * 5
        assert any(path.startswith("/api/lookup") for path, _ in server.requests)
