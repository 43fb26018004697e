"""Clients that are given one replica. tests/conformance has the rules that all clients share."""

import asyncio
import subprocess

import pytest
from support import LIMIT, command, http_json, run_python, take, until

from callsign import AsyncClient, Claim, Client, Settings, Unavailable


@pytest.fixture
def direct(sandbox):
    """The replicas' own addresses. The endpoints of a sandbox are proxies."""

    def read():
        members = sorted(http_json(sandbox, "/api/cluster")["members"], key=lambda one: one["id"])
        return [one["http_address"] for one in members]

    until(lambda: all(read()))
    return read()


@pytest.mark.parametrize("fault", ["kill", "pause"])
def test_blocking_client_outlives_its_only_endpoint(sandbox, direct, fault):
    with (Client(direct[0].replace("127.0.0.1", "localhost"), timeout=LIMIT) as client,
          client.session(ttl=30) as session, client.watch("w/") as watch):
        assert take(watch, 1) == [("synced", "")]
        getattr(sandbox, fault)(1)
        claim = client.claim("w/a", session.node_id, wait=30)  # the replica may hold this request
        assert isinstance(claim, Claim)
        client.confirm(claim, 1)
        with session.lock("w/b", wait=LIMIT):
            assert take(watch, 2) == [("put", "w/a"), ("put", "w/b")]


def test_fixed_endpoints_and_proxies_have_no_successor(sandbox, direct, own_client):
    settings = Settings(endpoints=direct[:1], fixed_endpoints=True)
    with Client(settings) as fixed, Client(sandbox.endpoints[0]) as proxied:
        assert fixed.list() == proxied.list() == []
        sandbox.kill(1)
        assert own_client.list() == []
        for client in fixed, proxied:
            with pytest.raises(Unavailable):
                client.list()


def test_call_fails_before_its_timeout_if_all_members_refuse(sandbox, direct):
    async def main():
        async with AsyncClient(direct[0], timeout=2 * LIMIT) as client:
            await client.list()
            for replica in 1, 2, 3:
                await asyncio.to_thread(sandbox.kill, replica)
            for call in client.get("a", wait=30), client.put("a", 1, 1):
                with pytest.raises(Unavailable) as raised:
                    await asyncio.wait_for(call, LIMIT)
                assert all(address in raised.value.message for address in direct)

    asyncio.run(main())


def test_child_knows_the_members(direct):
    assert run_python(f"""if True:
        import os, subprocess, warnings
        import callsign
        warnings.simplefilter("ignore")  # about fork() with threads
        client = callsign.Client({direct[0]!r}, timeout={LIMIT})
        client.put("a", 1, 7)
        subprocess.check_output({command("sandbox", "kill", 1)})
        if os.fork() == 0:
            print(client.get("a").process_id, flush=True)
            os._exit(0)
        os.wait()
    """) == "7\n"


def test_pools_of_a_removed_member_are_closed(sandbox, direct):
    def has_pool():
        client.list()
        pools = client._core._scope.transport.pools._pools.copy()
        return any(endpoint.url.endswith(direct[2]) for endpoint, _ in pools)

    with Client(direct[0], timeout=LIMIT) as client:
        client.list()
        sandbox.kill(1)
        assert has_pool()
        sandbox.restart(1)
        remove = command("member", "remove", 3)
        until(lambda: subprocess.run(remove, capture_output=True).returncode == 0)
        until(lambda: not has_pool())
