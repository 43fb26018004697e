"""Stores names, nodes, claims, values and lunatic nodes.

Each chapter has its own environment. Where a later level has changed the effect of a request, a
comment names the feature, and the chapter sends that request to all releases that understand it.
"""

import base64
import concurrent.futures
import json
import pathlib
import tempfile

import lunatic
import watch
from recorder import LEASE_MS, Recorder

UNLEASED = 7  # a node that never takes a lease


def owner(node_id: int = UNLEASED, process_id: int = 1) -> dict:
    return {"node_id": node_id, "process_id": process_id}


def set_value(key: str, data: bytes) -> dict:
    return {"op": "set", "key": key, "value": base64.b64encode(data).decode()}


def new_environment(r: Recorder) -> int:
    env = r.new_id()
    r.read_later(f"/api/registry?env_id={env}&limit=1000")
    return env


def store_names(r: Recorder) -> None:
    env = new_environment(r)
    puts = [{"op": "put", "name": f"{i:02} a/b %2F 名前 {'x' * (i * 37 % 900)}",
             **owner(UNLEASED, 2**64 - 1 - i)} for i in range(30)]
    removes = [{"op": "remove", "name": put["name"]} for put in puts[::7]]
    r.write("POST", f"/api/batch?env_id={env}", {"ops": puts})  # KEY_SCOPES
    r.write("POST", f"/api/batch?env_id={env}", {"ops": [*removes, {"op": "get", "name": "none"}]})
    taken = {**puts[1], **owner(), "if_absent": True}
    r.refused("POST", f"/api/batch?env_id={env}", {"ops": [taken]})
    target = f"/api/registry/once?env_id={env}"
    first = r.write("PUT", target, owner())
    r.refused("PUT", target, owner(process_id=2), {"If-None-Match": "*"})
    r.write("PUT", target, owner(process_id=3), {"If-Match": first.headers["ETag"]})
    r.refused("DELETE", f"{target}&node_id={UNLEASED}&process_id=1")
    r.write("DELETE", target)
    r.refused("DELETE", target)
    r.read_later(f"/api/registry?env_id={2**64 - 1}")
    r.write("PUT", f"/api/registry/{r.first}?env_id={2**64 - 1}", owner())


def store_nodes(r: Recorder) -> None:
    """Also records a watch of these changes."""
    env = new_environment(r)
    after = r.replica.state()["revision"]
    r.read_later("/api/nodes?limit=1000")
    nodes = [r.node(address="192.0.2.1:4000", attributes={"zone": "ä"}), r.node(), r.node()]
    kept, deleted, expired = (node["node_id"] for node in nodes)
    for node_id in kept, deleted, expired:
        r.write("PUT", f"/api/registry/of-{node_id}?env_id={env}", owner(node_id))
    r.write("DELETE", f"/api/nodes/{deleted}")
    r.node(expired, ttl_ms=1000)  # LOCKS: a shorter lease opens a session
    r.wait_expired(expired)
    r.refused("PUT", f"/api/registry/late?env_id={env}", owner(expired))
    if r.level >= 6:
        store_incarnations(r, env)
    if r.level >= 13:
        r.node(long_ttl_ms=86_400_000)
    r.write("PUT", f"/api/registry/last?env_id={env}", owner())
    record_events(r, f"env_id={env}", after)  # INCARNATIONS: a lease is an event


def store_incarnations(r: Recorder, env: int) -> None:
    first = r.node(query="?incarnation=new")
    node_id = first["node_id"]
    r.write("PUT", f"/api/registry/first?env_id={env}&incarnation={first['incarnation']}",
            owner(node_id))
    second = r.node(node_id, "?incarnation=new")
    r.refused("PUT", f"/api/registry/stale?env_id={env}&incarnation={first['incarnation']}",
              owner(node_id))
    r.write("PUT", f"/api/registry/second?env_id={env}&incarnation={second['incarnation']}",
            owner(node_id))


def record_events(r: Recorder, query: str, after: int) -> None:
    events = []
    with watch.Stream(r.replica.http_port, query, after, access=r.replica.access) as stream:
        for event in stream:
            events.append([event.kind, event.id])
            if event.data.get("name") == "last":
                break
    r.events = {"query": query, "after": after, "events": events}


def store_claims(r: Recorder) -> None:
    env = new_environment(r)

    def claim(name: str, node_id: int = UNLEASED) -> dict:
        return {"name": name, "node_id": node_id, "ttl_ms": LEASE_MS}

    target = f"/api/claims?env_id={env}"
    ids = {name: r.write("POST", target, claim(name)).json()["claim_id"]
           for name in ("open", "confirmed", "aborted", "passed")}
    r.refused("POST", target, claim("open", UNLEASED + 1))
    r.write("POST", f"/api/claims/{ids['confirmed']}/confirm", {"process_id": 2})
    r.write("POST", f"/api/claims/{ids['aborted']}/abort")

    # CLAIM_OFFERS: the claim falls to a client that waits.
    before = r.replica.state()["applied_index"]
    with concurrent.futures.ThreadPoolExecutor() as pool:
        waiter = pool.submit(r.replica.ask, "POST", f"{target}&wait=9",
                             claim("passed", UNLEASED + 1))
        r.wait("the waiter has a ticket", lambda: r.replica.state()["applied_index"] > before)
        r.write("POST", f"/api/claims/{ids['passed']}/abort")
        assert waiter.result().status == 201, waiter.result()
    r.note_state()


def store_values(r: Recorder) -> None:
    env = r.new_id()
    r.read_later(f"/api/values?env_id={env}&limit=1000")
    values = [set_value(f"tree/{i}", bytes([i]) * i) for i in range(20)]
    values += [set_value("largest", bytes(32768)), set_value("名前", bytes(range(256)))]
    r.plain("POST", f"/api/batch?env_id={env}", {"ops": values})
    target = f"/api/values/changed?env_id={env}"
    first = r.write("PUT", target, b"first", {"If-None-Match": "*"})
    r.write("PUT", target, b"second", {"If-Match": first.headers["ETag"]})
    r.refused("PUT", target, b"third", {"If-Match": first.headers["ETag"]})
    r.write("DELETE", f"/api/values/tree/3?env_id={env}")
    r.write("POST", f"/api/batch?env_id={env}", {"ops": [
        {"op": "check", "key": "absent", "if_absent": True}, {"op": "unset", "key": "tree/4"}]})
    if r.level >= 14:
        r.write("POST", f"/api/batch?env_id={env}", {"ops": [
            {"op": "check_prefix", "prefix": "tree/", "count": 18, "max_revision": 2**62},
            {"op": "unset_prefix", "prefix": "tree/1"}]})


def order_writes(r: Recorder) -> None:
    """WRITERS: a floor refuses a write that its client has given up."""
    env = r.new_id()
    r.read_later(f"/api/values?env_id={env}")

    def ordered(number: int, floor: int) -> dict:
        return {"Callsign-Writer": f"{r.first:016x} {number} {floor}"}

    target = f"/api/values/ordered?env_id={env}"
    r.write("PUT", target, b"first", ordered(1, 0))
    r.write("PUT", target, b"later", ordered(3, 3))
    r.refused("PUT", target, b"given up", ordered(2, 0))
    r.plain("PUT", target, b"without a key", ordered(5, 5))


def store_lunatic(r: Recorder) -> None:
    """A node that runs, one that has stopped, one that has not started, and a module."""
    nodes = []
    for _ in range(3):
        with tempfile.TemporaryDirectory() as folder:
            registration = lunatic.new_registration(pathlib.Path(folder))
        nodes.append(lunatic.Node(r.replica, registration))
    nodes[1].start(r.replica, "192.0.2.2:3030").stop(r.replica)
    started = {"node_address": "192.0.2.3:3030", "attributes": {"group": "workers"}}
    query = f"?ttl_ms={LEASE_MS}" if r.level >= 7 else ""
    response = nodes[0].ask(r.replica, "POST", f"/started{query}", started)
    assert response.status == 200, response
    module = r.plain("POST", "/module", b"\0asm\1\0\0\0" + json.dumps(r.first).encode()).json()
    target = f"/module/{module['module_id']}?env_id=1"
    assert nodes[0].ask(r.replica, "GET", target).status == 200
    r.read_later(target)
    r.read_later("/nodes", nodes[0].headers)  # with the node's own token
    r.note_state()


def remove_environment(r: Recorder) -> None:
    env = new_environment(r)
    r.write("PUT", f"/api/registry/removed?env_id={env}", owner())
    if r.level >= 16:
        # HANDOVERS: the pause outlasts its environment.
        r.write("POST", f"/api/singletons/pause?env_id={env}", {"name": "paused"})
        r.read_later(f"/api/singletons?env_id={env}")
    r.plain("DELETE", f"/api/environments/{env}")
