"""Bound tokens cannot disturb the locks and names of others (docs/operations/security.md)."""

import concurrent.futures

import pytest

import api
import cluster as clusters
from helpers.locks import TTL_MS, Node, entry
from helpers.tokens import bearer, new_token
from helpers.upgrades import wait_switched


@pytest.fixture(scope="module")
def guarded(tmp_path_factory):
    folder = tmp_path_factory.mktemp("tenants")
    admin = new_token(folder / "tokens", "admin", "admin")
    with clusters.Cluster(folder, flags=["--tokens", str(folder / "tokens")]) as cluster:
        for replica in cluster:
            replica.access = api.Access(token=admin)
        wait_switched(cluster.start().wait_ready())
        yield cluster


def create(replica: clusters.Replica, bindings: str) -> dict[str, str]:
    """Creates a replicated token, and returns its header."""
    made = replica.ask("POST", "/api/tokens", {"name": "t", "role": "write", "bindings": bindings})
    assert made.status == 201 and made.json()["bindings"] == bindings, made
    header = bearer(made.json()["token"])
    clusters.eventually("it is valid",
                        lambda: replica.ask("GET", "/api/cluster", None, header).status == 200)
    return header


def items(node: Node, name: str, kind: str = "acquire", env_id: int = 2) -> dict:
    return {"node_id": node.id, "env_id": env_id, kind: [{"name": name, "process_id": 7}]}


def test_a_guest_is_refused_beside_another_environment(guarded, name: str) -> None:
    leader = Node(guarded.leader())
    follower = guarded.followers()[0]
    acquire = ("POST", "/api/locks", items(leader, name), create(follower, "env=2"))
    token = leader.acquire(name)["token"]
    assert follower.ask(*acquire).code == "forbidden"
    assert leader.proof() == {"held": 1, "waiting": 0, "lost": 0, "tokens": token}
    leader.lease(TTL_MS, "?incarnation=new")  # its former holder may still work
    assert follower.ask(*acquire).code == "forbidden"


@pytest.mark.parametrize("bindings", ["env=1 leases", "env=1,3 node={} leases"])
def test_no_tenant_changes_the_proof_of_another(guarded, name: str, bindings: str) -> None:
    """Tickets change at the leader, so a follower may get the next heartbeat before the change."""
    for replica in guarded:
        node = Node(guarded.leader())
        owner = create(replica, bindings.format(node.id))
        lease = f"/api/nodes/{node.id}"
        beat = ("POST", f"{lease}/heartbeat", None, owner)
        guest = create(replica, "env=2")
        assert replica.ask("POST", "/api/locks", items(node, name), guest).status == 200
        assert replica.ask(*beat).json() == {"ttl_ms": TTL_MS}
        assert replica.ask("PUT", lease, {"ttl_ms": TTL_MS}, owner).status == 200
        proof = {"held": 0, "waiting": 0, "lost": 0, "tokens": 0}
        for env_id in range(4, 9):
            node.acquire(name, 1, env_id=env_id)
            node.acquire(name, 2, env_id=env_id)
            proof["tokens"] += node.acquire(f"{name}-{env_id}")["token"]
            proof["held"] += 1
            assert replica.ask(*beat).json()["locks"] == proof
        removed = node.ask("DELETE", f"/api/registry/{api.quote(name)}?env_id=2")
        assert removed.status == 200
        page = replica.ask("GET", f"{lease}/locks", None, owner).json()
        assert page["summary"] == proof
        assert [ticket["env_id"] for ticket in page["locks"]] == [1] * 5
        assert replica.ask("DELETE", f"{lease}?if_unlocked=true", None, owner).code == "locks_held"
        assert replica.ask("DELETE", lease, None, owner).status == 200


def test_a_lookup_keeps_to_the_environments(guarded) -> None:
    request = ({"names": ["a"]}, create(guarded[1], "env=2"))
    assert guarded[1].ask("POST", "/api/lookup", *request).code == "forbidden"
    assert guarded[1].ask("POST", "/api/lookup?env_id=2", *request).status == 200


@pytest.mark.parametrize("bindings, statuses", [
    ("env=2", [200, 200, 403]), ("env=2 leases", [200, 200, 200]),
    ("env=2 node={}", [200, 200, 200]), ("env=2 node={} leases", [200, 200, 200])])
def test_for_which_nodes_a_token_acquires(guarded, name: str, bindings: str, statuses) -> None:
    """The node has no tickets, then some in the token's environment, then also in another."""
    node = Node(guarded[1])
    tenant = create(guarded[1], bindings.format(node.id))
    for env_id, status in zip((2, 1, 1), statuses, strict=True):
        assert node.ask("POST", "/api/locks", items(node, name), tenant).status == status
        node.acquire(name, env_id=env_id)
    released = node.ask("POST", "/api/locks", items(node, name, "release"), tenant)
    assert released.json()["release"] == [{"released": True}]


@pytest.mark.parametrize("bindings", ["node={}", "env=1 leases"])
def test_a_new_token_ends_no_wait(guarded, name: str, bindings: str) -> None:
    replica = guarded[1]
    holder, waiter = Node(replica), Node(replica)
    header = create(replica, bindings.format(waiter.id))
    holder.acquire(name)
    waiter.acquire(name, 7)
    claim = {"name": f"{name}-claimed", "node_id": waiter.id, "ttl_ms": TTL_MS}
    assert holder.ask("POST", "/api/claims", {**claim, "node_id": holder.id}).status == 201
    after = waiter.tickets().json()["after"]
    requests = [("GET", f"/api/registry/{api.quote(claim['name'])}?wait=30", None),
                ("POST", "/api/locks?wait=30", items(waiter, name, env_id=1)),
                ("GET", f"/api/nodes/{waiter.id}/locks?wait=30&after={after}", None),
                ("POST", "/api/claims?wait=30", claim)]
    with concurrent.futures.ThreadPoolExecutor(len(requests)) as pool:
        waits = [pool.submit(waiter.ask, *request, header) for request in requests]
        clusters.eventually("they wait", lambda: replica.metric("callsign_requests_waiting") > 3)
        for _ in range(2):
            create(replica, "env=9")
        holder.release(name)
        entry(replica, claim["name"], "PUT", {"node_id": holder.id, "process_id": 1})
        assert [wait.result().status for wait in waits] == [200] * len(requests)
    assert waits[1].result().json()["acquire"][0]["state"] == "held"


def test_own_names_replaces_no_name_of_another_node(guarded, name: str) -> None:
    replica = guarded.followers()[0]
    node, other = Node(replica), Node(replica)
    own = create(replica, f"node={node.id} own-names")
    mine = {"name": name, "node_id": node.id, "process_id": 7}
    token = other.acquire(name)["token"]
    for headers in own, {**own, "If-Match": f'"{token}"'}:
        assert node.ask("POST", "/api/registry", mine, headers).code == "not_owner"
    batch = {"ops": [{"op": "put", **mine}]}
    assert node.ask("POST", "/api/batch", batch, own).code == "batch_refused"
    claim = {"name": name, "node_id": node.id, "ttl_ms": TTL_MS}
    assert node.ask("POST", "/api/claims", claim, own).status == 200
    lock = {"node_id": node.id, "acquire": [{"name": name, "process_id": 7, "replaces": token}]}
    assert node.ask("POST", "/api/locks", lock, own).json()["acquire"] == [{"state": "waiting"}]
    assert entry(replica, name).json()["revision"] == token

    node.release(name, 7)
    entry(replica, name, "DELETE")
    assert node.ask("POST", "/api/registry", mine, own).code == "name_claimed"
    other.release(name)
    assert node.ask("POST", "/api/batch", batch, own).status == 200
    assert node.ask("POST", "/api/registry", {**mine, "process_id": 8}, own).status == 200
    plain = create(replica, f"node={other.id}")
    assert node.ask("POST", "/api/registry", {**mine, "node_id": other.id}, plain).status == 200
    guarded.wait_same()


def test_own_names_ends_only_its_own_claims(guarded, name: str) -> None:
    own = create(guarded[1], "node=900001 own-names")
    for node_id, status in (900_001, 201), (900_002, 412):
        claim = {"name": f"{name}-{node_id}", "node_id": node_id, "ttl_ms": TTL_MS}
        assert guarded[1].ask("POST", "/api/claims", claim).status == 201
        put = {"name": claim["name"], "node_id": 900_001, "process_id": 1}
        assert guarded[1].ask("POST", "/api/registry", put, own).status == status


def test_own_names_needs_a_node(guarded) -> None:
    body = {"name": "t", "role": "write", "bindings": "env=1 own-names"}
    assert "needs node=ID" in guarded[1].ask("POST", "/api/tokens", body).json()["detail"]
