"""Sessions and held keys of `callsign gateway`."""

import concurrent.futures
import uuid

import pytest

import command
from cluster import eventually
from helpers.gateway_keys import nodes


@pytest.fixture
def gateway(shared, new_gateway):
    return new_gateway(shared)


@pytest.mark.essential
def test_a_key_has_one_holder(shared, gateway, new_gateway):
    other = new_gateway(shared)
    first, second = gateway.session(LockDelay="60s"), other.session()
    assert gateway.put(f"one?acquire={first}") is True
    assert other.put(f"one?acquire={first}", b"again") is True
    assert other.put(f"one?acquire={second}") is False
    assert other.put(f"one?release={second}") is False
    job = command.callsign("run", "--endpoint", command.url(shared[1]), "--wait", "0",
                           "--skip-status", "42", "one", "--", "true")
    assert job.returncode == 42
    assert gateway.put(f"one?release={first}") is True
    assert other.put(f"one?acquire={second}") is True
    pair = gateway.pair("one")
    assert (pair["Session"], pair["LockIndex"]) == (second, 2)


@pytest.mark.essential
def test_the_end_of_a_session_releases_or_deletes_its_keys(gateway):
    releasing, deleting = gateway.session(LockDelay="60s"), gateway.session(Behavior="delete")
    assert gateway.put(f"end/kept?acquire={releasing}", b"x") is True
    assert gateway.put(f"end/gone?acquire={deleting}", bytes(40000)) is True
    for session in releasing, deleting:
        assert gateway.call("PUT", f"session/destroy/{session}") is True
        assert gateway.ask("PUT", f"session/renew/{session}").status == 404
        assert gateway.call("GET", f"session/info/{session}") == []
        late = gateway.ask("PUT", f"kv/end/new?acquire={session}")
        assert (late.status, late.body[:15]) == (500, b"invalid session")
    pair = gateway.pair("end/?recurse")
    assert (pair["Key"], pair["Value"], pair.get("Session")) == ("end/kept", b"x", None)

    successor = gateway.session()
    assert gateway.put(f"end/kept?acquire={successor}") is False, "the lock delay runs"
    assert gateway.put(f"end/gone?acquire={successor}") is True


def test_expiry_wakes_readers_and_the_lock_delay_ends(gateway):
    session, successor = gateway.session(TTL="2s", LockDelay="1s"), gateway.session()
    assert gateway.put(f"expiry?acquire={session}") is True
    assert "Session" not in gateway.pair(f"expiry?index={gateway.index('kv/expiry')}")
    eventually("the delay is over", lambda: gateway.put(f"expiry?acquire={successor}"))


@pytest.mark.parametrize("key", ["replaced", "revoked"])
def test_a_holder_that_loses_the_name_loses_the_key(shared, gateway, key):
    session = gateway.session(LockDelay="15s")
    assert gateway.put(f"{key}?acquire={session}") is True
    blocking = f"{key}?index={gateway.index(f'kv/{key}')}"
    with concurrent.futures.ThreadPoolExecutor(1) as pool:
        read = pool.submit(gateway.pair, blocking)
        assert gateway.pair(f"{blocking}&wait=200ms")["Session"] == session
        if key == "replaced":
            shared[1].ask("PUT", f"/api/registry/{key}", {"node_id": 3, "process_id": 4})
        else:
            shared[1].ask("DELETE", f"/api/nodes/{nodes(session)[1]}")
        assert "Session" not in read.result()
    expected = b"false" if key == "replaced" else b"invalid session"
    assert gateway.ask("PUT", f"kv/{key}?acquire={session}").body.startswith(expected)


def test_an_invented_id_reaches_no_node(shared, gateway):
    shared[1].ask("PUT", "/api/nodes/77", {"ttl_ms": 600000})
    for invented in uuid.UUID(int=77 << 64), uuid.UUID(int=nodes(gateway.session())[0] << 64 | 77):
        assert gateway.ask("PUT", f"session/renew/{invented}").status == 404
        assert gateway.call("PUT", f"session/destroy/{invented}") is True
    node = shared[1].ask("GET", "/api/nodes/77").json()
    assert (node["state"], node["ttl_ms"]) == ("up", 600000)


def test_a_restarted_gateway_renews_its_sessions_without_ttl(shared, gateway):
    session = gateway.session(TTL=None, Name="kept")
    gateway.kill()
    gateway.start()
    node = gateway.call("GET", "agent/self")["Config"]["NodeName"]
    assert [s["Name"] for s in gateway.call("GET", f"session/node/{node}")] == ["kept"]
    command.wait_renewed(shared.leader(), nodes(session)[0])
