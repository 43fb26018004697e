"""A cluster that lacks a feature gives one error. No call falls back to something weaker."""

import asyncio
import contextlib
import queue

import pytest
from support import LIMIT, problem, scripted

from callsign import AsyncClient, Client, OutcomeUnknown, Unavailable

NO_ROUTE = problem(404, "route_not_found")
NEEDS_RELEASE = "all replicas need release 0.12.0 or later"
# Serves each request about a node.
NODE = 200, {"incarnation": 1, "revision": 1, "ttl_ms": 600_000, "removed": 0}


def first_event(client):
    with client.watch() as watch:
        return watch.next(LIMIT)


def lock(client):
    with client.session(ttl=600) as session, session.lock("a", wait=LIMIT):
        pass


def lead(client):
    with client.lead("a", ttl=600, wait=LIMIT):
        pass


@contextlib.contextmanager
def lacks_feature(message):
    with pytest.raises(Unavailable, match=message) as raised:
        yield
    assert raised.value.code == "upgrade_in_progress"


def paths(server):
    return [path.partition("?")[0] for path, _ in server.requests]


@pytest.mark.parametrize("call", [
    lambda client: client.get("a"),
    lambda client: client.put("a", 1, 1),
    lambda client: client.list(addresses=True),
    lambda client: client.node(1),
    lambda client: client.get_value("a"),
    lambda client: client.set_value("a", b"1"),
    first_event,
], ids=["get", "put", "list", "node", "get_value", "set_value", "watch"])
def test_missing_route_names_the_release(call):
    with scripted(NO_ROUTE) as server, Client(server.url, timeout=LIMIT) as client:
        with lacks_feature(NEEDS_RELEASE):
            call(client)
        assert len(server.requests) == 1


@pytest.mark.parametrize("call", [lock, lead])
@pytest.mark.parametrize(("response", "message"), [
    (NO_ROUTE, NEEDS_RELEASE),
    (problem(503, "upgrade_in_progress"), "until all replicas have been upgraded"),
], ids=["route", "level"])
def test_no_holder_without_locks(call, response, message):
    with scripted(NODE, by_path={"/api/locks": response}) as server:
        with Client(server.url, timeout=3) as client, lacks_feature(message):
            call(client)
        assert "/api/registry" not in paths(server)
        # A new cluster raises its level within moments, so only a missing route is final.
        assert response is NO_ROUTE or paths(server).count("/api/locks") > 2


def test_election_in_the_background_reports_the_error_and_keeps_trying():
    errors, elected = queue.SimpleQueue(), []
    with scripted(NODE, by_path={"/api/locks": NO_ROUTE}) as server:
        with Client(server.url, timeout=LIMIT) as client:
            election = client.elect("a", ttl=600, on_elected=elected.append, on_error=errors.put)
            with lacks_feature(NEEDS_RELEASE):
                raise errors.get(timeout=LIMIT)
            assert not election.wait(0) and elected == []
        assert "/api/registry" not in paths(server)


def test_shared_lookup_is_not_repeated_name_by_name():
    async def main():
        async with AsyncClient(server.url, timeout=LIMIT) as client:
            await asyncio.gather(*(client.get("a") for _ in range(5)))

    entry = {"name": "a", "node_id": 1, "process_id": 1, "revision": 3}
    with scripted((200, entry), by_path={"/api/lookup": NO_ROUTE}) as server:
        with lacks_feature(NEEDS_RELEASE):
            asyncio.run(main())


def test_missing_route_does_not_hide_a_lost_write():
    with scripted(None, NO_ROUTE) as server, Client(server.url, timeout=1) as client:
        with pytest.raises(OutcomeUnknown):
            client.set_value("a", b"1")
