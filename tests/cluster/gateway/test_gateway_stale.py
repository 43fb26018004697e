"""Reads with `stale` or `cached` continue without a majority, and say so."""

import base64
from concurrent.futures import ThreadPoolExecutor

import pytest

import links
from cluster import WAIT_S, eventually

LARGE = bytes(range(256)) * 200


@pytest.fixture
def trio(new_cluster):
    return new_cluster(3).start().wait_ready()


@pytest.fixture
def gateway(trio, new_gateway):
    gateway = new_gateway(trio)
    gateway.put("app/limit", b"5")
    return gateway


def lose_majority(trio, fault="kill"):
    """Leaves one follower, and returns the other replicas."""
    trio.wait_same()
    lost = [trio.leader(), trio.followers()[0]]
    for replica in lost:
        getattr(replica, fault)()
    return lost


def read_stale(gateway, path, status=200):
    response = gateway.ask("GET", path)
    assert response.status == status, response
    assert response.headers["X-Consul-KnownLeader"] == "false"
    assert int(response.headers["X-Consul-LastContact"]) > 0
    return response


@pytest.mark.parametrize("fault", ["kill", "pause"])
def test_only_stale_reads_succeed_without_a_majority(trio, gateway, new_gateway, fault):
    session = gateway.session()
    gateway.put("app/large", LARGE)
    assert gateway.ask("PUT", "agent/service/register", {"Name": "web"}).status == 200
    eventually("it is published", lambda: gateway.call("GET", "health/service/web?passing"))
    assert gateway.ask("GET", "kv/app/limit?stale").headers["X-Consul-KnownLeader"] == "true"
    lost = lose_majority(trio, fault)

    strict = ["kv/app/limit", "kv/absent", "health/service/web", f"session/info/{session}?stale"]
    with ThreadPoolExecutor(100) as pool:
        refused = [pool.submit(gateway.ask, "GET", path) for path in strict]
        # These take all calls of the gateway, and all memory of the replica for responses.
        refused += [pool.submit(gateway.ask, "GET", f"kv/{n}?recurse") for n in range(80)]
        for reader in gateway, new_gateway(trio):
            assert read_stale(reader, "kv/app/limit?raw&stale").body == b"5"
            assert read_stale(reader, "kv/app/large?raw&stale").body == LARGE
            assert read_stale(reader, "kv/?keys&separator=/&stale").json() == ["app/"]
            assert len(read_stale(reader, "health/service/web?passing&cached").json()) == 1
            read_stale(reader, "kv/absent?stale", 404)
        assert {future.result().status for future in refused} == {500}

    for replica in lost:
        if fault == "pause":
            replica.resume()
        else:
            replica.start()
    eventually("reads are consistent again", lambda: gateway.ask(
        "GET", "kv/app/limit?stale").headers.get("X-Consul-KnownLeader") == "true")


def test_an_ended_session_holds_nothing(trio, gateway, new_gateway):
    sessions = {"live": gateway.session(), "released": gateway.session(),
                "deleted": gateway.session(Behavior="delete")}
    for key, session in sessions.items():
        assert gateway.put(f"lock/{key}?acquire={session}") is True
    gateway.call("PUT", f"session/destroy/{sessions['released']}")
    gateway.call("PUT", f"session/destroy/{sessions['deleted']}")
    gateway.kill()  # before it releases the keys
    lose_majority(trio)

    reader = new_gateway(trio)
    pairs = read_stale(reader, "kv/lock/?recurse&stale").json()
    assert {pair["Key"]: pair.get("Session") for pair in pairs} == {
        "lock/live": sessions["live"], "lock/released": None}
    assert "Session" not in read_stale(reader, "kv/lock/released?stale").json()[0]
    read_stale(reader, "kv/lock/deleted?stale", 404)


@pytest.mark.parametrize("path", ["kv/app/limit?stale", "kv/app/?recurse&stale"])
def test_a_blocked_read_outlasts_an_outage(trio, gateway, path):
    index = gateway.index(path)
    with ThreadPoolExecutor() as pool:
        blocked = pool.submit(gateway.call, "GET", f"{path}&index={index}")
        strict = pool.submit(gateway.ask, "GET", f"kv/app/limit?index={index}")
        gateway.call("GET", f"{path}&index={index}&wait=200ms")
        lost = lose_majority(trio)
        assert strict.result(WAIT_S).status == 500
        unchanged = read_stale(gateway, f"{path}&index={index}&wait=200ms")
        assert int(unchanged.headers["X-Consul-Index"]) == index
        assert not blocked.done()

        for replica in lost:
            replica.start()
        eventually("a write succeeds",
                   lambda: gateway.ask("PUT", "kv/app/limit", b"6").status == 200)
        assert base64.b64decode(blocked.result(WAIT_S)[0]["Value"]) == b"6"


def watch_service(gateway, pool: ThreadPoolExecutor) -> str:
    """Blocks a stale read, and returns the path of one without `stale` that shares its cache."""
    assert gateway.ask("PUT", "agent/service/register", {"Name": "web"}).status == 200
    eventually("it is published", lambda: gateway.call("GET", "health/service/web"))
    path = f"health/service/web?index={gateway.index('health/service/web')}"
    pool.submit(gateway.ask, "GET", f"{path}&stale&wait=8s")
    response = gateway.ask("GET", f"{path}&stale&wait=1s")
    assert response.headers["X-Consul-KnownLeader"] == "true"
    assert response.headers["X-Consul-LastContact"] == "0"
    return path


def test_a_cached_result_does_not_hide_an_outage(trio, gateway):
    with ThreadPoolExecutor() as pool:
        path = watch_service(gateway, pool)
        lose_majority(trio, "pause")
        assert len(read_stale(gateway, f"{path}&stale&wait=1s").json()) == 1


def test_a_read_that_joins_stale_ones_fails_in_an_outage(trio, gateway):
    with ThreadPoolExecutor() as pool:
        path = watch_service(gateway, pool)
        # If its wait ended before the gateway has noticed the outage, it would get 200.
        strict = pool.submit(gateway.ask, "GET", f"{path}&wait=5s")
        gateway.call("GET", f"{path}&stale&wait=200ms")
        lose_majority(trio, "pause")
        assert strict.result(WAIT_S).status == 500


def test_stale_reads_fail_without_any_replica(trio, gateway):
    path = f"kv/app/limit?stale&index={gateway.index('kv/app/limit')}"
    lose_majority(trio)
    with ThreadPoolExecutor() as pool:
        blocked = pool.submit(gateway.ask, "GET", path)
        read_stale(gateway, f"{path}&wait=2s")
        survivor, = trio.running()
        survivor.kill()
        assert blocked.result(WAIT_S).status == 500
    assert gateway.ask("GET", "kv/absent?stale").status == 500


def write_limit(gateway, value: bytes, replicas: list) -> None:
    """Returns when these replicas have applied the value."""
    gateway.put("app/limit", value)
    index = gateway.index("kv/app/limit")
    eventually("it is applied", lambda: all(r.state()["revision"] >= index for r in replicas))


@pytest.mark.parametrize("path", ["kv/app/limit?stale", "kv/app/?recurse&stale"])
@pytest.mark.parametrize("is_last_result_lost", [False, True])
def test_a_stale_read_prefers_the_replica_that_is_ahead(new_cluster, new_gateway, path: str,
                                                        is_last_result_lost: bool) -> None:
    def read_limit() -> bytes:
        return base64.b64decode(read_stale(gateway, path).json()[0]["Value"])

    cluster = new_cluster(5, ["--fixed-peers"])
    with links.interposed(cluster) as link_to:
        leader = cluster.start().wait_ready().leader()
        behind, ahead, *others = cluster.followers()
        gateway = new_gateway([leader, behind])  # it learns the other members
        write_limit(gateway, b"5", list(cluster))
        link_to[behind.id].cut()
        write_limit(gateway, b"6", [ahead])
        if is_last_result_lost:
            link_to[ahead.id].cut()
            write_limit(gateway, b"7", [leader])
        for replica in leader, *others:
            replica.kill()
        assert [read_limit() for _ in range(5)] == [b"6"] * 5
        ahead.kill()
        assert read_limit() == b"5"
