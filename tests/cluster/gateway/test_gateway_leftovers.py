"""What the gateway does about ended sessions, a full quota, and changes by other clients."""


import pytest

from cluster import eventually
from helpers.gateway_keys import fill_quota, nodes, stored, value

SWEPT_S = 120  # twice the promise, for a loaded machine


@pytest.fixture
def small(new_cluster):
    return new_cluster(1, flags=["--values-max-mib", "1"]).start().wait_ready()


@pytest.fixture
def gateway(small, new_gateway):
    return new_gateway(small)


def test_leftovers_are_removed_without_a_reader(small, gateway, new_gateway):
    foreign = {"foreign\x1f": b'{"flags":1,"locks":2}',
               "foreign\x1f00000000000000ff/0": bytes(32768),
               "foreign\x1f40000000000000ff/0": b"small", "foreign\x1fdata": b"{}"}
    for key, data in foreign.items():
        value(small, "PUT", key, data)
    gateway.put("noteless", bytes(40000))
    eventually("the first gateway sweeps",
               lambda: small[1].ask("GET", "/api/registry/%1esweeper").status == 200)
    other = new_gateway(small)
    gateway.kill()

    live, releasing, deleting = other.session(), other.session(), other.session(Behavior="delete")
    assert other.put(f"held?acquire={live}", bytes(40000)) is True
    assert other.put(f"released?acquire={releasing}") is True
    for number in range(600):
        assert other.put(f"job/{number}?acquire={deleting}") is True
    for session in releasing, deleting:
        other.call("PUT", f"session/destroy/{session}")
    other.put("overwritten", bytes(40000))
    other.put("valueless?flags=1")
    value(small, "DELETE", "noteless\x1f")
    value(small, "PUT", "overwritten", b"small")
    value(small, "DELETE", "valueless")

    expected = [*foreign, *stored(small, "held"), "overwritten", "released", "released\x1f"]
    eventually("only keys are left", lambda: stored(small) == expected, SWEPT_S)
    assert releasing.encode() not in value(small, "GET", "released\x1f").body
    assert other.pair("held")["Session"] == live


@pytest.mark.parametrize("end", ["release", "delete", "unlock"])
def test_a_standby_takes_over_at_a_full_quota(small, gateway, end):
    behavior = "delete" if end == "delete" else "release"
    for turn in range(4):
        session = gateway.session(Behavior=behavior)
        assert gateway.put(f"leader?acquire={session}", bytes(200 + 30 * turn)) is True
        fill_quota(small, f"before{turn}/")
        if end == "unlock":
            assert gateway.put(f"leader?release={session}") is True
        gateway.call("PUT", f"session/destroy/{session}")
        assert session.encode() not in gateway.ask("GET", "kv/leader").body
        fill_quota(small, f"after{turn}/")


@pytest.mark.parametrize("delay_s", [1, 50])
def test_a_new_leader_restarts_only_the_lock_delay(small, gateway, delay_s):
    session, successor = gateway.session(TTL="1h", LockDelay=f"{delay_s}s"), gateway.session()
    own, holder = nodes(session)
    assert gateway.put(f"leader?acquire={session}") is True
    small[1].ask("DELETE", f"/api/nodes/{own}")
    small[1].kill()
    small.start().wait_ready()
    path = f"leader?acquire={successor}"
    if delay_s == 1:
        eventually("the delay is over", lambda: gateway.put(path))
    else:
        assert gateway.put(path) is False
        assert small[1].ask("GET", f"/api/nodes/{holder}").json()["ttl_ms"] == 1000 * delay_s


@pytest.mark.parametrize("delay", ["0s", "15s"])
@pytest.mark.parametrize("method", ["DELETE", "PUT"])
def test_a_holder_outlives_its_note_but_not_its_key(small, gateway, delay, method):
    holder, rival = gateway.session(LockDelay=delay), gateway.session(LockDelay=delay)
    assert gateway.put(f"leader?flags=7&acquire={holder}", b"one") is True
    value(small, method, "leader\x1f", b"")
    assert gateway.put(f"leader?flags=7&acquire={rival}") is False
    pair = gateway.pair("leader")
    assert (pair["Session"], pair["Flags"], pair["Value"]) == (holder, 7, b"one")

    value(small, method, "leader\x1f", b"")
    assert gateway.put(f"leader?release={holder}") is True
    assert gateway.put(f"leader?acquire={rival}") is True

    value(small, method, "leader\x1f", b"")
    value(small, "DELETE", "leader")
    assert gateway.put(f"leader?acquire={holder}") is True


def test_an_overwritten_part_is_an_error_until_the_same_bytes_are_set(small, gateway, rng):
    data = rng.randbytes(40000)
    gateway.put("torn", data)
    value(small, "PUT", stored(small)[1], bytes(32768))
    assert gateway.ask("GET", "kv/torn").status == 500
    gateway.put("torn", data)
    assert gateway.pair("torn")["Value"] == data
