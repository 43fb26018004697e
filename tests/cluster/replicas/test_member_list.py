"""Replicas tell clients the addresses of the members."""

import socket

import pytest

import api
import certs
import cluster as clusters
import members
import watch
from cluster import eventually
from helpers.replicas import ASK, ask_list, await_list, list_in

OWNER = {"node_id": 1, "process_id": 1}


def address(replica):
    return f"{api.HOST}:{replica.http_port}"


def add_member(replica):
    added = clusters.Replica(replica.folder, 9)
    assert members.put_member(replica, added).status == 200
    return address(added)


def test_all_replicas_have_the_same_list(cluster):
    cluster.wait_healthy()
    version = await_list(cluster[1])["version"]
    for replica in cluster:
        assert await_list(replica) == {
            "version": version, "cluster": replica.state()["identity"],
            "addresses": [address(r) for r in cluster],
            "self": address(replica), "local": address(replica)}
        for headers in ({}, {"Callsign-Members": version}):
            assert list_in(replica.ask("GET", "/api/registry/absent", headers=headers)) is None


@pytest.mark.parametrize("has_moved", [False, True], ids=["initial", "moved"])
def test_a_member_that_is_down_stays_listed_after_restarts(new_cluster, has_moved):
    """Otherwise a client that has only its address would not follow a rebuilt cluster."""
    cluster = new_cluster(calm=False).start().wait_healthy()
    if has_moved:
        cluster[1].http_port = clusters.free_port()
        cluster[1].restart()
        cluster.wait_ready()
    expected = [address(r) for r in cluster]

    def await_all_listed(replica):
        eventually("all are listed", lambda: await_list(replica)["addresses"] == expected)

    for replica in cluster:
        await_all_listed(replica)
    cluster[1].kill()
    for replica in cluster[2], cluster[3]:
        replica.restart()
        replica.wait_ready()
        await_all_listed(replica)
        assert replica.state()["members"][0]["http_address"] == expected[0]


def test_an_advertised_address_is_listed(new_cluster):
    replica = new_cluster(1, ["--advertise-http", "one.example:443"]).start().wait_ready()[1]
    listed = await_list(replica)
    assert listed["addresses"] == [listed["self"]] == ["one.example:443"]
    assert listed["local"] == address(replica)


def test_any_valid_token_gets_the_list_and_no_other(new_cluster):
    cluster = new_cluster(1).secure()
    token = certs.new_token(clusters.DAEMON, cluster.certs / "tokens", "monitor", "metrics")
    replica = cluster.start().wait_ready()[1]
    listed = await_list(replica)
    replica.access = certs.access(cluster.certs, token)
    assert ask_list(replica, "/metrics") == listed
    for wrong in (None, "unknown"):
        replica.access = certs.access(cluster.certs, wrong)
        for target in ("/metrics", "/readyz", "/version", "/absent"):
            assert ask_list(replica, target) is None


def test_only_a_watch_that_asks_gets_a_change(cluster):
    leader = cluster.wait_healthy().leader()
    before = await_list(leader)["addresses"]
    with watch.Stream(leader.http_port, headers=ASK) as asking, \
            watch.Stream(leader.http_port) as plain:
        asking.until("synced")
        plain.until("synced")
        added = add_member(leader)
        event = next(asking)
        assert (event.kind, event.id) == ("members", None)
        assert event.data["addresses"] == [*before, added]
        leader.ask("PUT", "/api/registry/a", OWNER)
        assert [next(asking).kind, next(plain).kind] == ["put", "put"]


def test_a_change_ends_a_poll_for_tickets(cluster):
    leader = cluster.wait_healthy().leader()
    version = await_list(leader)["version"]
    assert leader.ask("PUT", "/api/nodes/1", {"ttl_ms": 600000}).status == 200
    with socket.create_connection((api.HOST, leader.http_port), clusters.WAIT_S) as poll:
        poll.sendall(b"GET /api/nodes/1/locks?wait=30 HTTP/1.1\r\nHost: localhost\r\n"
                     b"Callsign-Members: %b\r\n\r\n" % version.encode())
        added = add_member(leader)
        response = api.read_answer(poll.makefile("rb"))
    assert response.status == 200
    assert added in list_in(response)["addresses"]


def test_a_replica_without_its_cluster_sends_no_list(new_cluster):
    cluster = new_cluster(calm=False).start().wait_ready()
    await_list(cluster[1])
    cluster[2].kill()
    cluster[3].kill()
    eventually("the list is withheld", lambda: ask_list(cluster[1], "/api/cluster") is None)
    response = cluster[1].ask("GET", "/api/registry", headers={"Callsign-Cluster": "*"})
    assert response.headers["callsign-cluster"] == cluster[1].state()["identity"]


@pytest.mark.parametrize("query", ["cluster={}&env_id=2", "env_id=2&cluster={}"])
def test_a_request_for_another_cluster_has_no_effect(replica, name, query):
    identity = await_list(replica)["cluster"]
    target = f"/api/registry/{api.quote(name)}?{query}"
    for other in ("0" * 32, "", identity[:-1]):
        refused = replica.ask("PUT", target.format(other), OWNER)
        assert (refused.status, refused.code) == (421, "wrong_cluster")
        assert "callsign-cluster" not in refused.headers
    accepted = replica.ask("PUT", target.format(identity), OWNER)
    assert (accepted.status, accepted.json()["env_id"]) == (201, 2)
    assert accepted.headers["callsign-cluster"] == identity


@pytest.mark.parametrize("path", ["/metrics", "/readyz", "/nodes"])
def test_routes_with_free_parameters_still_take_any_cluster(replica, path):
    response = replica.ask("GET", f"{path}?cluster=production")
    assert response.status == 200
    assert "callsign-cluster" not in response.headers


def test_the_header_keeps_a_request_out_of_another_cluster(replica, name):
    identity = await_list(replica)["cluster"]
    target = f"/api/registry/{api.quote(name)}"
    for other in ("0" * 32, "", identity[:-1], identity + "0"):
        refused = replica.ask("PUT", target, OWNER, headers={"Callsign-Cluster": other})
        assert (refused.status, refused.code) == (421, "wrong_cluster")
        assert "callsign-cluster" not in refused.headers
        assert replica.ask("GET", "/livez", headers={"Callsign-Cluster": other}).status == 200
    for own, status in (identity, 201), ("*", 200):
        accepted = replica.ask("PUT", target, OWNER, headers={"Callsign-Cluster": own})
        assert (accepted.status, accepted.headers["callsign-cluster"]) == (status, identity)


def test_a_replica_without_an_identity_starts_no_request_that_names_one(new_cluster):
    replica = new_cluster()[1]
    replica.start()
    eventually("the replica listens", replica.state)
    refused = replica.ask("PUT", "/api/registry/a", OWNER, headers={"Callsign-Cluster": "0" * 32})
    assert (refused.status, refused.code) == (503, "not_caught_up")
    assert "does not know its cluster" in refused.body.decode()
