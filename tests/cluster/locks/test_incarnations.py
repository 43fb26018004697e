"""A node that restarts with the same id begins a new incarnation: everything that its last run had
ends, and late requests of that run are refused, by every replica."""

import uuid

import cluster as clusters
import watch
from helpers.claims import claim, end
from helpers.incarnations import begin, put
from helpers.leases import node
from helpers.upgrades import wait_switched


def beat(replica, node_id, incarnation):
    return replica.ask("POST", f"/api/nodes/{node_id}/heartbeat?incarnation={incarnation}")


def late_requests(replica, node_id, incarnation, name):
    """Returns all requests that a replaced run of the node may still send."""
    query = f"?incarnation={incarnation}"
    entry = {"name": name, "node_id": node_id, "process_id": 1}
    return [
        replica.ask("POST", "/api/registry" + query, entry),
        replica.ask("DELETE", f"/api/registry/{name}{query}&node_id={node_id}&process_id=1"),
        replica.ask("POST", "/api/claims" + query, {"name": "x", "node_id": node_id,
                                                     "ttl_ms": 1000}),
        replica.ask("PUT", f"/api/nodes/{node_id}{query}", {"ttl_ms": 1000}),
        replica.ask("DELETE", f"/api/nodes/{node_id}{query}"),
        beat(replica, node_id, incarnation),
    ]


def test_a_restart_under_the_same_id(shared):
    one, two, three = list(shared)
    first = begin(one, 900).json()["incarnation"]
    assert put(two, "inc-a", 900, first).status == 201
    assert beat(three, 900, first).status == 200
    spawned = claim(one, "inc-spawned", node_id=900, ttl_ms=60000)
    assert spawned.status == 201
    with watch.Stream(two.http_port, "name=inc-a") as stream:
        stream.until("synced")
        answer = begin(three, 900, address="10.0.0.9:4000")
        second = answer.json()["incarnation"]
        assert second == answer.revision > first
        down, up = next(stream), next(stream)
        assert (down.kind, down.data["removed"], down.id) == ("node_down", 1, None)
        assert (up.kind, up.data["node_id"], up.id) == ("node_up", 900, second)
    assert end(two, spawned, "confirm").code == "claim_not_found"
    # The new run has the same process id, like process 1 of a container.
    assert put(one, "inc-a", 900, second).status == 201
    for replica in shared:
        for refused in late_requests(replica, 900, first, "inc-a"):
            assert (refused.status, refused.code) == (409, "incarnation_ended"), refused
        assert beat(replica, 900, second).status == 200
        found = replica.ask("GET", "/api/registry/inc-a?node=true").json()
        assert (found["node"]["incarnation"], found["node"]["address"]) == (second, "10.0.0.9:4000")


def test_a_lost_answer(shared):
    """The request is repeated through another replica after names were registered."""
    one, two, three = list(shared)
    key = str(uuid.uuid4())
    first = begin(one, 901, key).json()["incarnation"]
    assert put(one, "inc-kept", 901, first).status == 201
    again = begin(two, 901, key)
    assert again.json()["incarnation"] == first and again.headers["Idempotent-Replayed"] == "true"
    assert three.ask("GET", "/api/registry/inc-kept").status == 200


def test_the_lease_ends(shared):
    one, two, _ = list(shared)
    first = begin(one, 902).json()["incarnation"]
    assert put(two, "inc-expired", 902, first).status == 201
    shorter = two.ask("PUT", f"/api/nodes/902?incarnation={first}", {"ttl_ms": 1000})
    assert shorter.status == 200, shorter
    clusters.eventually("the lease has ended", lambda: node(one, 902).json()["state"] == "down")
    assert beat(two, 902, first).code == "node_not_found"
    assert put(one, "inc-expired", 902, first).code == "node_down"
    assert put(one, "inc-expired", 902, begin(two, 902).json()["incarnation"]).status == 201


def test_restarts_and_restores(new_cluster):
    cluster = new_cluster(flags=["--snapshot-threshold", "20", "--snapshot-trailing", "5"])
    cluster.start().wait_ready()
    wait_switched(cluster)
    old = begin(cluster[1], 5).json()["incarnation"]
    present = begin(cluster[2], 5).json()["incarnation"]
    assert put(cluster[3], "inc", 5, present).status == 201
    backup = cluster[1].ask("GET", "/api/snapshot").body
    for i in range(30):
        assert put(cluster[1], f"more-{i}", 5, present).status == 201
    for replica in cluster:
        replica.kill()
    cluster.start().wait_ready()
    for replica in cluster:
        assert beat(replica, 5, old).code == "incarnation_ended"
        assert beat(replica, 5, present).status == 200
    # The node restarts after the backup was made: restoring it must not bring back the old run.
    latest = begin(cluster[3], 5).json()["incarnation"]
    assert cluster[2].ask("PUT", "/api/snapshot?replace=true", backup).status == 200
    for replica in cluster:
        assert put(replica, "inc", 5, present).code == "incarnation_ended"
        assert replica.ask("GET", "/api/registry/inc").status == 404
        assert beat(replica, 5, latest).code == "node_not_found"
    assert put(cluster[1], "inc", 5, begin(cluster[3], 5).json()["incarnation"]).status == 201
    cluster.wait_same()
    other = new_cluster(name="other").start().wait_ready()
    wait_switched(other)
    assert other[1].ask("PUT", "/api/snapshot", backup).status == 200
    for replica in other:
        assert beat(replica, 5, present).status == 200
        assert beat(replica, 5, latest).code == "node_not_found"
