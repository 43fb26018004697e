"""Sessions keep their names."""

import os
import subprocess
import urllib.request

import pytest
from support import LIMIT, command, holder, until

from callsign import Closed, Conflict, Unavailable


def test_names_end_with_the_session(client):
    with client.session() as session:
        entry = session.put("a", if_absent=True)
        assert (entry.node_id, entry.process_id) == (session.node_id, os.getpid())
        assert session.put("a", if_absent=True) == entry
        with pytest.raises(Conflict):
            session.put("a", 0, if_absent=True)
    assert client.list() == [] and session.time_left == 0
    with pytest.raises(Closed):
        session.put("a")


def test_remove_leaves_the_name_of_another(client):
    with client.session() as session:
        session.put("a")
        session.put("b")
        other = client.put("b", 1, 1)
        for name in "abc":
            session.remove(name)
        assert client.list() == [other] and not session.names


def test_heartbeats_extend_the_lease(client):
    with client.session(ttl=3) as session:
        until(lambda: session.time_left < 2.5)
        until(lambda: session.time_left > 2.5)


def test_names_return_after_the_lease_has_expired(shared, client):
    with client.session(ttl=3) as session:
        names = {f"n{i}" for i in range(40)}
        for name in [*names, "removed", "taken"]:
            session.put(name)
        session.confirm(session.claim("claimed"))
        session.remove("removed")
        other, first = client.put("taken", 1, 1), session.incarnation
        shared.expire(session.node_id)
        session.put("during")
        names |= {"claimed", "during"}
        until(lambda: session.names == names)
        until(lambda: {entry.name for entry in client.list()} == names | {"taken"})
        assert client.get("taken") == other and session.incarnation > first


def test_lost_response_to_a_new_lease(sandbox, own_client):
    sandbox.lose_response()
    with own_client.session() as session:
        assert session.put("a") == own_client.get("a")


def test_names_survive_an_outage(sandbox, own_client):
    with own_client.session(ttl=2) as session:
        session.put("a")
        sandbox.lose_quorum()
        until(lambda: session.time_left == 0)
        with sandbox.client(timeout=0.5) as other, pytest.raises(Unavailable), other.session():
            pass
        sandbox.heal()
        until(lambda: session.time_left > 0 and holder(own_client, "a"))


@pytest.mark.callsign_sandbox(replicas=1)
def test_names_return_after_a_restore(sandbox, own_client, tmp_path):
    with own_client.session(ttl=3) as session:
        subprocess.run(command("snapshot", "save", tmp_path / "backup"), check=True)
        session.put("a")
        subprocess.run(command("snapshot", "restore", tmp_path / "backup", "--replace"), check=True)
        assert until(lambda: holder(own_client, "a")).revision > 500_000_000


def test_session_does_not_evict_a_later_incarnation(shared, client):
    with client.session() as session:
        url = f"{shared.endpoints[0]}/api/nodes/{session.node_id}?incarnation=new"
        request = urllib.request.Request(url, b'{"ttl_ms":600000}', {"Idempotency-Key": "k"},
                                         method="PUT")
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        opener.open(request, timeout=LIMIT).close()
        with pytest.raises(Conflict, match="incarnation_ended"):
            session.put("a")
    assert client.node(session.node_id).state == "up"
