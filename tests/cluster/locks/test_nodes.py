"""Nodes and their leases: names are removed when the lease of their node ends, and not before.

Heartbeats are sent to every replica in turn. Times are measured here, from when a heartbeat was
sent, because clients rely on this.
"""

import itertools
import time

import pytest

import api
import cluster as clusters
from helpers.leases import TTL_MS, Heart, node, put_names, put_node

TTL_S = TTL_MS / 1000
AFTER_S = 1.0  # after the end of a lease, its names are removed within this time


def wait_gone(replicas, name, timeout):
    """Waits until no replica has the name in its own state. Returns when each replica first
    answered so."""
    gone = {}
    end = time.monotonic() + timeout
    while len(gone) < len(replicas):
        assert time.monotonic() < end, f"{name} is still there: {gone}"
        for replica in replicas:
            if replica not in gone:
                try:
                    answer = replica.ask("GET", f"/api/registry/{api.quote(name)}"
                                                "?consistency=stale")
                except (api.NotSent, api.Lost):
                    continue
                if answer.status == 404:
                    gone[replica] = time.monotonic()
        time.sleep(0.01)
    return gone


@pytest.mark.smoke
def test_the_life_of_a_node(shared):
    one, two, three = list(shared)
    answer = one.ask("PUT", "/api/nodes/70", {"ttl_ms": 60000, "address": "10.0.0.7:4000",
                                              "attributes": {"zone": "b", "a": "\u00e4"}})
    assert answer.status == 200
    assert answer.json() == {"node_id": 70, "state": "up", "ttl_ms": 60000,
                             "revision": answer.revision}
    put_names(two, 70, 3)
    for replica in (one, two, three):
        shown = node(replica, 70).json()
        left = shown.pop("lease_left_ms")
        assert 50000 < left <= 60000
        assert shown == {"node_id": 70, "state": "up", "ttl_ms": 60000, "names": 3,
                         "revision": answer.revision, "address": "10.0.0.7:4000",
                         "attributes": {"a": "\u00e4", "zone": "b"}}
        beat = replica.ask("POST", "/api/nodes/70/heartbeat")
        assert (beat.status, beat.json()) == (200, {"ttl_ms": 60000})
    gone = three.ask("DELETE", "/api/nodes/70")
    assert gone.status == 200
    assert gone.json() == {"removed": 3, "revision": gone.revision}
    for replica in (one, two, three):
        assert replica.ask("GET", "/api/registry/70%2F0").status == 404
        assert node(replica, 70).json()["state"] == "down"
        assert replica.ask("POST", "/api/nodes/70/heartbeat").code == "node_not_found"
    refused = one.ask("POST", "/api/registry", {"name": "70/0", "node_id": 70, "process_id": 1})
    assert (refused.status, refused.code) == (409, "node_down")
    again = two.ask("DELETE", "/api/nodes/70")
    assert again.json() == {"removed": 0, "revision": again.revision}
    put_node(two, 70, 60000)
    assert one.ask("POST", "/api/registry",
                   {"name": "70/0", "node_id": 70, "process_id": 1}).status == 201


def test_a_put_replaces_the_terms(shared):
    one, two, _ = list(shared)
    first = put_node(one, 71, 30000, address="here", attributes={"a": "1"})
    second = put_node(two, 71, 40000)
    assert second["revision"] > first["revision"]
    shown = node(one, 71).json()
    assert (shown["ttl_ms"], shown["address"], shown["attributes"]) == (40000, "", {})


def test_what_is_no_node_is_refused(shared):
    one = shared.leader()
    for target in ("/api/nodes/", "/api/nodes/x", "/api/nodes/-1", "/api/nodes/07",
                   "/api/nodes/18446744073709551616"):
        answer = one.ask("PUT", target, {"ttl_ms": 1000})
        assert (answer.status, answer.code) == (400, "bad_id"), target
    for body in ({}, {"ttl_ms": 999}, {"ttl_ms": 600001}, {"ttl_ms": "x"},
                 {"ttl_ms": 1000, "address": "a" * 256}, {"ttl_ms": 1000, "address": "a\0"},
                 {"ttl_ms": 1000, "attributes": []}, {"ttl_ms": 1000, "attributes": {"a": 1}},
                 {"ttl_ms": 1000, "attributes": {"": "1"}},
                 {"ttl_ms": 1000, "attributes": {"k" * 65: "1"}},
                 {"ttl_ms": 1000, "attributes": {"k": "v" * 257}},
                 {"ttl_ms": 1000, "attributes": {str(i): "" for i in range(17)}},
                 {"ttl_ms": 1000, "attributes": {str(i): "v" * 200 for i in range(6)}}):
        answer = one.ask("PUT", "/api/nodes/72", body)
        assert answer.status == 400, body
    assert node(one, 72).code == "node_not_found"
    assert one.ask("DELETE", "/api/nodes/72").code == "node_not_found"
    assert one.ask("POST", "/api/nodes/72/heartbeat").code == "node_not_found"
    assert one.ask("GET", "/api/nodes/72/heartbeat").status == 405


def test_a_node_without_a_lease_shows_its_names(shared):
    one, two, _ = list(shared)
    put_names(one, 73, 2)
    shown = node(two, 73).json()
    assert (shown["state"], shown["names"], shown["lease_left_ms"]) == ("unleased", 2, None)
    assert two.ask("DELETE", "/api/nodes/73").json()["removed"] == 2
    assert node(one, 73).json()["state"] == "down"


def test_nodes_are_listed_in_pages(shared):
    one, two, _ = list(shared)
    for i in range(9000, 9010):
        put_node(one, i, 60000)
    seen, cursor = [], ""
    while True:
        page = two.ask("GET", f"/api/nodes?limit=3{cursor}").json()
        assert len(page["nodes"]) <= 3
        seen += [n["node_id"] for n in page["nodes"]]
        assert all(n["lease_left_ms"] is None or n["lease_left_ms"] > 0
                   for n in page["nodes"] if n["state"] == "up")
        if "next" not in page:
            break
        cursor = "&cursor=" + page["next"]
    assert seen == sorted(set(seen))
    assert set(range(9000, 9010)) <= set(seen)


def removal_delay(cluster, node_id):
    """Returns how long after the end of its lease a node has its names."""
    put_names(cluster.leader(), node_id, 1)
    sent = time.monotonic()
    put_node(cluster.leader(), node_id, 1000)
    return max(wait_gone(list(cluster), f"{node_id}/0", 20).values()) - sent - 1


def test_names_go_when_the_heart_stops(cluster):
    heart = Heart(cluster, 7)
    put_names(cluster.leader(), 7, 1000)
    put_names(cluster.leader(), 8, 1)
    time.sleep(2 * TTL_S)  # checks that nothing happens in this time
    assert not heart.lost
    stopped = heart.stop()
    gone = wait_gone(list(cluster), "7/0", TTL_S + 20)
    assert all(when - stopped >= TTL_S for when in gone.values())
    for replica in cluster:
        assert node(replica, 7).json()["state"] == "down"
        assert replica.ask("GET", "/api/registry/8%2F0").status == 200
        assert replica.ask("GET", "/api/registry?node_id=7").json()["entries"] == []
    with cluster.leader().api() as one:
        assert one.metric("callsign_leases_expired_total") == 1
    # Not always: this machine may delay the replicas.
    ids = itertools.count(10)
    clusters.eventually("names are removed soon",
                        lambda: removal_delay(cluster, next(ids)) <= AFTER_S, clusters.LONG_WAIT_S)
    cluster.wait_same()


@pytest.mark.parametrize("fault", ["kill", "pause"])
def test_a_change_of_leader_ends_no_lease(cluster, fault):
    heart = Heart(cluster, 7)
    put_names(cluster.leader(), 7, 10)
    put_names(cluster.leader(), 9, 1)
    assert put_node(cluster.leader(), 9)["state"] == "up"
    old = cluster.leader()
    started = time.monotonic()
    getattr(old, fault)()
    others = [replica for replica in cluster if replica is not old]
    new = cluster.leader(among=others)
    # Node 9 is dead all the time. Its lease lasts for its full time again.
    gone = wait_gone(others, "9/0", 20)
    assert all(when >= started + TTL_S for when in gone.values())
    if fault == "pause":
        old.resume()
    else:
        old.start()
    cluster.wait_ready()
    granted = heart.granted
    clusters.eventually("heartbeats go on", lambda: heart.granted > granted + 20)
    assert not heart.lost
    assert new.ask("GET", "/api/registry/7%2F0").status == 200
    stopped = heart.stop()
    assert all(when - stopped >= TTL_S
               for when in wait_gone(list(cluster), "7/0", 20).values())
    cluster.wait_same()


def test_a_pause_of_the_only_replica_is_added_to_leases(new_cluster):
    cluster = new_cluster(1, calm=False).start().wait_ready()
    one = cluster[1]
    put_node(one, 7)
    put_names(one, 7, 1)
    sent = time.monotonic()
    assert one.ask("POST", "/api/nodes/7/heartbeat").status == 200
    one.pause()
    time.sleep(TTL_S + 1)  # longer than the lease
    one.resume()
    woke = time.monotonic()
    assert one.ask("GET", "/api/registry/7%2F0").status == 200
    assert one.ask("POST", "/api/nodes/7/heartbeat").status == 200
    gone = wait_gone([one], "7/0", 15)[one]
    assert gone >= woke + TTL_S > sent
    assert gone <= time.monotonic()


def test_a_leader_without_a_majority_expires_no_live_node(new_cluster):
    cluster = new_cluster(flags=["--election-timeout-ms", str(2 * TTL_MS)]).start().wait_healthy()
    leader, followers = cluster.leader(), cluster.followers()
    term = leader.state()["term"]
    for node_id in 7, 8:
        put_names(leader, node_id, 1)
        put_node(leader, node_id)
    for follower in followers:
        follower.pause()
    ended = time.monotonic() + TTL_S
    while time.monotonic() < ended:
        assert leader.ask("POST", "/api/nodes/7/heartbeat").status == 503
    # The leader has closed its silent connections, so two followers could elect another one.
    followers[0].resume()

    def only_the_dead_node_has_expired():
        assert leader.ask("POST", "/api/nodes/7/heartbeat").status in (200, 503)
        return leader.ask("GET", "/api/registry/8%2F0").status == 404
    clusters.eventually("the node without heartbeats expires", only_the_dead_node_has_expired)
    assert leader.ask("GET", "/api/registry/7%2F0").status == 200
    assert leader.state()["term"] == term
    followers[1].resume()


def test_a_restart_grants_the_full_time(cluster):
    put_names(cluster.leader(), 7, 1)
    put_node(cluster.leader(), 7)
    for replica in cluster:
        replica.kill()
    started = time.monotonic()
    cluster.start().wait_ready()
    gone = wait_gone(list(cluster), "7/0", 20)
    assert all(when >= started + TTL_S for when in gone.values())
    cluster.wait_same()


def test_many_names_die_without_stopping_anybody(new_cluster):
    cluster = new_cluster(flags=["--election-timeout-ms", "1500"]).start().wait_ready()
    leader = cluster.leader()
    put_node(leader, 7, 60000)
    put_names(leader, 7, 50000)
    cluster.wait_same()
    before = leader.ask("DELETE", "/api/nodes/7").json()
    assert before["removed"] == 50000
    for replica in cluster:
        assert replica.ask("GET", "/api/registry?limit=10").json()["entries"] == []
        with replica.api() as one:
            clusters.eventually("all memory is given back",
                                lambda one=one: one.metric("callsign_names_gone") == 0)
    put_node(leader, 7, 60000)
    put_names(leader, 7, 100)
    cluster.wait_same()
