"""Names by environment: their number, removing all of them, and the limit of a token. And names of
nodes that never had a lease, which stay when the node dies: how they are found and refused."""

import api
import cluster as clusters
from helpers.leases import put_names, put_node
from helpers.tokens import bearer, new_token


def environments(replica):
    answer = replica.ask("GET", "/api/environments")
    assert answer.status == 200, answer
    return {e["env_id"]: e["names"] for e in answer.json()["environments"]}


def test_they_are_counted_and_removed_through_any_replica(new_cluster):
    cluster = new_cluster().start().wait_ready()
    put_names(cluster[1], 3, 1000, env_id=7)
    put_names(cluster[2], 4, 2000, env_id=8)
    put_node(cluster[3], 4, ttl_ms=600_000)
    for replica in cluster:
        assert environments(replica) == {7: 1000, 8: 2000}
        assert replica.ask("GET", "/api/environments").json()["unleased"] == 1000
        assert replica.ask("GET", "/api/environments/8").json()["names"] == 2000
    unleased = cluster[2].ask("GET", "/api/registry?env_id=7&unleased=true&limit=1000").json()
    assert {e["node_id"] for e in unleased["entries"]} == {3} and len(unleased["entries"]) == 1000
    assert cluster[2].ask("GET", "/api/registry?env_id=8&unleased=true").json()["entries"] == []

    removed = cluster.followers()[0].ask("DELETE", "/api/environments/7")
    assert (removed.status, removed.json()["removed"]) == (200, 1000), removed
    cluster.wait_same()
    assert cluster[3].ask("DELETE", "/api/nodes/4").status == 200
    for replica in cluster:
        assert environments(replica) == {}


def test_a_count_survives_a_restart_and_a_backup(folder):
    replica = clusters.Replica(folder, 1, ["--snapshot-threshold", "4"])
    replica.start()
    replica.wait_ready()
    for env_id in (7, 8, 9):
        put_names(replica, 3, 300, env_id)
    replica.restart()
    replica.wait_ready()
    assert environments(replica) == {7: 300, 8: 300, 9: 300}
    backup = replica.ask("GET", "/api/snapshot").body
    assert replica.ask("DELETE", "/api/environments/8").json()["removed"] == 300
    assert replica.ask("PUT", "/api/snapshot?replace=true", backup).status == 200
    assert environments(replica) == {7: 300, 8: 300, 9: 300}
    assert replica.ask("GET", "/api/environments").json()["unleased"] == 900
    replica.kill()


def test_a_token_has_a_limit(new_cluster, folder):
    path = folder / "tokens"
    admin = new_token(path, "admin", "admin")
    tenant = bearer(new_token(path, "tenant", "write", "env=7", "names=10"))
    cluster = new_cluster(flags=["--tokens", str(path)])
    for replica in cluster:
        replica.access = api.Access(token=admin)
    cluster.start().wait_ready()

    def put(replica, name, **more):
        body = {"node_id": 1, "process_id": 1, **more}
        return replica.ask("PUT", f"/api/registry/{name}?env_id=7", body, tenant)

    for i in range(10):
        assert put(cluster[1 + i % 3], i).status == 201
    cluster.wait_same()
    for replica in cluster:
        refused = put(replica, "new")
        assert (refused.status, refused.code) == (507, "too_many_names"), refused
        assert refused.revision >= 10
        claim = {"name": "new", "node_id": 1, "ttl_ms": 1000}
        assert replica.ask("POST", "/api/claims?env_id=7", claim, tenant).code == "too_many_names"
        assert put(replica, 3, process_id=replica.id + 1).status == 200, "a name may move"
    batch = {"ops": [{"op": "put", "name": "new", "node_id": 1, "process_id": 1}]}
    refused = cluster[1].ask("POST", "/api/batch?env_id=7", batch, tenant).json()
    assert (refused["code"], refused["reason"]) == ("batch_refused", "too_many_names")
    # Names that were removed through another replica count immediately.
    for replica in cluster:
        assert cluster.leader().ask("DELETE", "/api/registry/3?env_id=7").status == 200
        assert put(replica, 3).status == 201
    cluster.wait_same()  # a replica compares the limit with the names in its own state
    assert put(cluster[1], "new", node_id=1).status == 507
    assert cluster[1].ask("PUT", "/api/registry/new?env_id=7",
                          {"node_id": 1, "process_id": 1}).status == 201, "others have no limit"


def test_a_bound_token_may_take_leases(new_cluster, folder):
    path = folder / "tokens"
    admin = new_token(path, "admin", "admin")
    tokens = {words: bearer(new_token(path, "t", "write", *words.split())) for words in
              ("env=7", "env=7 node=3", "env=7 leases", "env=7 node=3 leases", "node=3")}
    cluster = new_cluster(flags=["--tokens", str(path)])
    for replica in cluster:
        replica.access = api.Access(token=admin)
    cluster.start().wait_ready()
    may = {words: [cluster[1].ask("PUT", f"/api/nodes/{node}", {"ttl_ms": 60_000}, token).status
                   for node in (3, 4)]
           for words, token in tokens.items()}
    assert may == {"env=7": [403, 403], "env=7 node=3": [403, 403], "env=7 leases": [200, 200],
                   "env=7 node=3 leases": [200, 403], "node=3": [200, 403]}
    leases = tokens["env=7 leases"]
    assert cluster[2].ask("POST", "/api/nodes/4/heartbeat", None, leases).status == 200
    assert cluster[3].ask("DELETE", "/api/nodes/4", None, leases).status == 200


def test_a_cluster_may_require_leases(new_cluster):
    cluster = new_cluster(flags=["--require-leases"]).start().wait_ready()
    put_node(cluster[1], 4, ttl_ms=600_000)
    batch = {"ops": [{"op": "put", "name": "b", "node_id": 4, "process_id": 1},
                     {"op": "put", "name": "c", "node_id": 3, "process_id": 1}]}
    for replica in cluster:
        with replica.api() as one:
            refused = one.put("a", 3, 1)
            assert (refused.status, refused.code) == (409, "node_down"), refused
            claim = {"name": "a", "node_id": 3, "ttl_ms": 1000}
            assert one.request("POST", "/api/claims", claim).code == "node_down"
            refused = one.request("POST", "/api/batch", batch).json()
            assert (refused["reason"], refused["index"]) == ("node_down", 1)
            assert one.put(f"of-{replica.id}", 4, 1).status == 201
    # Also for the first write that a new leader gets.
    old = cluster.leader()
    old.kill()
    others = [replica for replica in cluster if replica is not old]
    cluster.leader()  # a write that is on its way to the old one would have an unknown outcome
    with others[0].api() as one:
        assert one.put("a", 3, 1).code == "node_down"
        assert one.put("d", 4, 1).status == 201
    assert others[0].ask("GET", "/api/environments").json()["unleased"] == 0
