"""What a client concludes from lists of members. No test here sends a request."""

import asyncio
import json
import pickle
import socket

import pytest

from callsign import AsyncClient, ConfigError, Settings, _resolver
from callsign._home import Home
from callsign._target import Target

A, B, C, D = (f"127.0.0.1:{port}" for port in range(1, 5))
REMOTE = "replica.invalid:1"
VERSION, NEXT_VERSION = "1" * 16, "2" * 16
CLUSTER, OTHER_CLUSTER = "a" * 32, "b" * 32


def given(*endpoints, **settings):
    return Target(Settings(endpoints=endpoints, **settings)).members


def tell(members, place, listed, **fields):
    """Delivers a list from the endpoint at this place of the roster."""
    source = members.roster.endpoints[place]
    own = str(source.address)
    usual = {"version": VERSION, "cluster": CLUSTER, "addresses": listed, "local": own,
             "self": own if own in listed else ""}
    members.learn(source, json.dumps(usual | fields))
    return members.roster


def addresses(endpoints):
    return [endpoint.url.removeprefix("http://") for endpoint in endpoints]


def versions(roster):
    return [roster.version_for(endpoint) for endpoint in roster.endpoints]


def test_new_list_replaces_the_learned_endpoints():
    members = given(A)
    assert versions(members.roster) == ["0"]
    old = tell(members, 0, [B, A, C, B])
    assert addresses(old.endpoints) == [A, B, C]
    new = tell(members, 1, [A, C, D], version=NEXT_VERSION)
    assert addresses(new.endpoints) == [A, C, D] and versions(new) == [NEXT_VERSION] * 3
    assert addresses(set(old.learned) & set(new.learned)) == [C]
    assert addresses(new.order_from(old.learned[0])) == [A, C, D]
    assert addresses(new.order_from(new.learned[0])) == [C, A, D]


def test_proxy_teaches_nothing_and_gets_its_own_version():
    members = given(D, A)
    assert versions(tell(members, 0, [A, B], local=A, self=A)) == [VERSION, "0"]
    roster = tell(members, 1, [A, C], version=NEXT_VERSION)
    assert versions(roster) == [VERSION, NEXT_VERSION, NEXT_VERSION]
    assert addresses(roster.homes) == [D, A]


@pytest.mark.parametrize(("endpoint", "listed"), [
    ("Replica.invalid:1", "replica.INVALID:1"),
    ("replica.invalid", "replica.invalid:80"),
    ("[::1]:1", "[0:0::1]:1"),
    (A, "[::ffff:127.0.0.1]:1"),
])
def test_spellings_of_an_address_are_equal(endpoint, listed):
    assert addresses(tell(given(endpoint), 0, [listed, B], local=D).learned) == [B]


def test_name_for_a_member_is_direct(monkeypatch):
    record = socket.AF_INET, socket.SOCK_STREAM, 6, "", ("127.0.0.1", 1)
    monkeypatch.setattr(socket, "getaddrinfo", lambda *_, **__: [record])
    members = given(REMOTE)
    asyncio.run(members.roster.given[0].host.resolve())
    assert addresses(tell(members, 0, [A, B], local=D, self=A).endpoints) == [REMOTE, B]


def test_member_is_learned_when_its_name_leads_elsewhere():
    members = given(REMOTE)
    host = members.roster.given[0].host
    host._addresses = {"127.0.0.1": {}}
    assert not tell(members, 0, [A, B], local=A, self=A).has_unfamiliar()
    host._addresses = {"127.0.0.2": {}}
    members.follow_names()
    assert addresses(members.roster.learned) == [A, B] and members.roster.has_unfamiliar()


def test_second_address_of_a_replica_is_a_member_as_long_as_the_replica():
    members = given(D)
    assert not tell(members, 0, [A, B], self=A).former
    assert addresses(tell(members, 2, [B, C]).former) == [D]


def test_former_members_go_last_and_may_return():
    members = given(A, B)
    home = Home(tell(members, 0, [A, B, C]))
    home.follow(tell(members, 0, [A, C]))
    assert addresses(home.order()) == [A, C, B]
    home.follow(tell(members, 2, [C]))
    assert addresses([home.endpoint, home.current]) == [C, C] and len(home.order()) == 3
    home.follow(tell(members, 2, [B, C]))
    assert addresses([home.endpoint, *home.order()]) == [B, C, B, A]


def test_near_learned_endpoint_is_no_home():
    roster = tell(given(A), 0, [A, B])
    home = Home(roster)
    for _ in range(10):
        home.note_response(roster.learned[0], 0.001)
        home.note_response(roster.given[0], 0.5)
        assert addresses([home.endpoint, home.take_trial(10)]) == [A, A]


@pytest.mark.parametrize("first", [0, 1], ids=["direct", "proxy"])
def test_no_list_changes_the_cluster(first):
    members = given(A, D)
    old = tell(members, first, [A, B, C], local=A)
    assert old.cluster == CLUSTER
    for place in range(len(old.endpoints)):
        assert tell(members, place, [B], cluster=OTHER_CLUSTER) is old


@pytest.mark.parametrize(("endpoints", "settings", "learned"), [
    ([A], {}, [B, REMOTE]),
    ([A], {"token": "t"}, [B]),
    ([A], {"token": "t", "insecure_token": True}, [B]),
    ([A, "other.invalid:1"], {"token": "t", "insecure_token": True}, [B, REMOTE]),
    ([A, f"https://{D}"], {"token": "t"}, [f"https://{B}", f"https://{REMOTE}"]),
    ([A], {"fixed_endpoints": True}, []),
])
def test_settings_limit_the_learned_endpoints(endpoints, settings, learned):
    assert addresses(tell(given(*endpoints, **settings), 0, [A, B, REMOTE]).learned) == learned


def test_former_member_is_the_home_if_no_other_may_be_used():
    assert addresses(tell(given(A, token="t"), 0, [REMOTE]).homes) == [A]


@pytest.mark.parametrize("fields", [
    {"version": "1\r\nX: y"}, {"version": 1}, {"cluster": ""}, {"cluster": "a&b"}, {"self": None},
    {"local": "x"}, {"addresses": A}, {"addresses": []},
    {"addresses": [f"127.0.0.1:{port}" for port in range(1, 17)]},
    *({"addresses": [A, C, bad]} for bad in
      (1, "a", "a:0", "a:65536", "u@a:1", "a:1/b", "http://a:1", "[1]:1", "::1:1", "1..2:1")),
])
def test_malformed_list_is_ignored(fields):
    members = given(A)
    roster = tell(members, 0, [A, B])
    assert tell(members, 0, [A, C], **fields) is roster


def test_text_that_is_no_list_is_ignored():
    members = given(A)
    roster = members.roster
    for text in "", "{", "null", "[" * 100_000:
        members.learn(roster.given[0], text)
    assert members.roster is roster


def test_process_does_not_keep_learned_host_names():
    assert tell(given(A), 0, [A, REMOTE]).learned[0].host
    assert not _resolver._hosts


def test_variable_applies_to_settings_from_code(monkeypatch):
    for value in "", "0", "1":
        monkeypatch.setenv("CALLSIGN_FIXED_ENDPOINTS", value)
        assert given(A).fixed == (value == "1")
    monkeypatch.setenv("CALLSIGN_FIXED_ENDPOINTS", "yes")
    with pytest.raises(ConfigError, match="must be 0 or 1"):
        given(A)


def test_unused_client_can_be_pickled():
    copy = pickle.loads(pickle.dumps(AsyncClient([A, REMOTE])))
    assert addresses(copy._target.members.roster.endpoints) == [A, REMOTE]
