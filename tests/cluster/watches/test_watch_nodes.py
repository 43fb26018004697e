"""Event streams with node=true: a client that applies the events in order has the address and the
attributes of each name."""

import pytest

import api
import cluster as clusters
import lunatic
import watch
from helpers.changes import batches
from helpers.tokens import new_token
from helpers.upgrades import wait_switched


def texts(version):
    return {"address": f"10.0.0.{version}:4000", "attributes": {"version": str(version)}}


def lease(replica, node_id, terms, query=""):
    headers = {"Idempotency-Key": f"{node_id}-{terms['address']}"} if query else None
    answer = replica.ask("PUT", f"/api/nodes/{node_id}{query}", {"ttl_ms": 600_000, **terms},
                         headers)
    assert answer.status == 200, answer
    return answer.json()["revision"]


def put(replica, name, node_id, query=""):
    answer = replica.ask("PUT", f"/api/registry/{name}{query}",
                         {"node_id": node_id, "process_id": 1})
    assert answer.status in (200, 201), answer
    return answer.json()["revision"]


def open_stream(replica, query="node=true", **more):
    return watch.Stream(replica.http_port, query, **{"access": replica.access, **more})


def summary(event):
    """Returns the kind of an event, its name or node, and what it says about the node."""
    data = event.data
    if event.kind == "put":
        return "put", data["name"], data.get("node")
    told = {key: data[key] for key in ("address", "attributes") if key in data}
    return event.kind, data.get("name", data.get("node_id")), told or None


def take(stream, count):
    return [summary(next(stream)) for _ in range(count)]


def load(stream):
    """Returns the node of each name at `synced`."""
    copy = watch.Copy(with_nodes=True)
    for event in stream.until("synced"):
        copy.take(event)
    return {name: node for (_, name), node in copy.nodes_of_names().items()}


def make_changes(replica):
    """Makes each kind of change, and returns the events for them."""
    put(replica, "early", 1)
    lease(replica, 1, texts(1))
    put(replica, "a", 1)
    lease(replica, 1, texts(1))  # no change
    lease(replica, 1, texts(2))
    only_attributes = {**texts(2), "attributes": {"zone": "b"}}
    lease(replica, 1, only_attributes)
    assert replica.ask("PUT", "/api/nodes/2", {"ttl_ms": 600_000}).status == 200
    ops = [{"op": "put", "name": name, "node_id": node_id, "process_id": 2}
           for name, node_id in (("b", 1), ("c", 2), ("d", 3))]
    assert replica.ask("POST", "/api/batch", {"ops": ops}).status == 200
    claim = replica.ask("POST", "/api/claims", {"name": "e", "node_id": 1, "ttl_ms": 600_000})
    lease(replica, 1, texts(3))
    confirm = f"/api/claims/{claim.json()['claim_id']}/confirm"
    assert replica.ask("POST", confirm, {"process_id": 1}).status == 201
    put(replica, "c", 1)
    assert replica.ask("DELETE", "/api/registry/c").status == 200
    lease(replica, 1, texts(4), "?incarnation=new")
    put(replica, "a", 1)
    nothing = {"address": "", "attributes": {}}
    return [("put", "early", None), ("node_up", 1, texts(1)), ("put", "a", texts(1)),
            ("node_changed", 1, texts(2)), ("node_changed", 1, only_attributes),
            ("node_up", 2, nothing),
            ("put", "b", only_attributes), ("put", "c", nothing), ("put", "d", None),
            ("node_changed", 1, texts(3)), ("put", "e", texts(3)),
            ("put", "c", texts(3)), ("remove", "c", None),
            ("node_down", 1, None), ("node_up", 1, texts(4)), ("put", "a", texts(4))]


def without_node(event):
    """Returns the data that a stream without node=true has for the event."""
    added = {"put": {"node"}, "node_up": {"address", "attributes"}, "node_changed": {"attributes"}}
    return {k: v for k, v in event.data.items() if k not in added.get(event.kind, ())}


def test_a_change_has_the_node_of_its_revision(cluster):
    wait_switched(cluster)
    leader = cluster.leader()
    with open_stream(leader) as live, open_stream(leader, "node=false") as plain:
        live.until("synced")
        plain.until("synced")
        expected = make_changes(leader)
        events = [next(live) for _ in expected]
        assert [summary(event) for event in events] == expected
        assert [next(plain).data for _ in expected] == [without_node(event) for event in events]
    cluster.wait_same()
    leader.kill()
    for replica in cluster.running():
        with open_stream(replica, after=events[0].id) as resumed:
            assert take(resumed, len(expected) - 1) == expected[1:]
    with open_stream(cluster.leader()) as stream:
        assert load(stream) == {"a": texts(4), "d": None}
        lease(cluster.leader(), 3, texts(5))
        assert take(stream, 1) == [("node_up", 3, texts(5))]


@pytest.fixture
def single(new_cluster):
    cluster = new_cluster(count=1).start().wait_ready()
    wait_switched(cluster)
    return cluster[1]


def test_one_exact_name(single):
    lease(single, 1, texts(1))
    put(single, "leader", 1)
    put(single, "leaderboard", 1)
    with open_stream(single, "name=leader&node=true") as stream:
        assert load(stream) == {"leader": texts(1)}
        put(single, "leaderboard", 2)
        lease(single, 1, texts(2))
        put(single, "leader", 2)
        assert take(stream, 2) == [("node_changed", 1, texts(2)), ("put", "leader", None)]
    with pytest.raises(watch.Refused, match="400.*neither true nor false"):
        open_stream(single, "node=1")


def test_the_longest_texts_fit_into_an_event(single):
    """Control characters take six bytes each. Attributes that look like ids stay as they are."""
    terms = {"address": "\x01" * 255, "attributes": {"a_id": "1"}}
    terms["attributes"] |= {f"{i}" + "\x02" * 63: "\x03" * 256 for i in range(3)}
    name = "\x04" * 1024
    node_id = 2**64 - 1
    with open_stream(single, "node=true&ids=string") as stream:
        stream.until("synced")
        lease(single, node_id, terms)
        put(single, api.quote(name), node_id)
        assert take(stream, 2) == [("node_up", str(node_id), terms), ("put", name, terms)]
    with open_stream(single) as stream:
        assert load(stream) == {name: terms}


def test_a_restore_brings_back_the_old_addresses(single):
    lease(single, 1, texts(1))
    put(single, "a", 1)
    backup = single.ask("GET", "/api/snapshot").body
    before = lease(single, 1, texts(2))
    with open_stream(single) as live:
        assert load(live) == {"a": texts(2)}
        assert single.ask("PUT", "/api/snapshot?replace=true", backup).status == 200
        with open_stream(single, after=before) as resumed:
            for stream in (live, resumed):
                assert next(stream).kind == "reset"
                assert load(stream) == {"a": texts(1)}
        put(single, "b", 1)
        assert take(live, 1) == [("put", "b", texts(1))]


def test_a_slow_client_gets_the_changes_between_its_views(single):
    lease(single, 1, texts(1))
    put(single, "-unleased", 2)
    # 6 KiB in an event: 24 MiB in total, more than the socket buffers can hold
    requests = [*batches(32, "{}/{}/" + "\x01" * 1000)]
    assert {a.status for a in api.pipeline(single.http_port, requests, 4)} == {200}
    with open_stream(single, timeout=60) as stream:
        copy = watch.Copy(with_nodes=True)
        copy.take(next(stream))
        lease(single, 1, texts(2))
        lease(single, 2, texts(3))
        clusters.eventually("the view is released",
                            lambda: single.metric("callsign_watch_releases_total") > 0)
        events = stream.until("synced")
    for event in events:
        copy.take(event)
    assert copy.resets == 0
    assert [e.data["node"] for e in events if e.kind == "put"][-1] == texts(2), "from a newer view"
    nodes = copy.nodes_of_names()
    assert nodes.pop((1, "-unleased")) == texts(3)
    assert list(nodes.values()) == [texts(2)] * 32 * 128


def test_tokens_learn_only_what_they_can_look_up(new_cluster, folder):
    path = folder / "tokens"
    admin = new_token(path, "admin", "admin")
    bound = [new_token(path, "env", "read", "env=1"), new_token(path, "node", "write", "node=9")]
    cluster = new_cluster(count=1, flags=["--tokens", str(path)])
    replica = cluster[1]
    replica.access = api.Access(token=admin)
    wait_switched(cluster.start().wait_ready())
    node = lunatic.Node(replica, lunatic.RECORDED["LUNATIC_REGISTRATION"])
    start = lease(replica, 1, texts(1))
    lease(replica, 1, texts(2))
    lease(replica, 2, texts(3))
    put(replica, "elsewhere", 1, "?env_id=2")
    lease(replica, 1, texts(4))
    put(replica, "a", 2)

    for token in bound:
        access = api.Access(token=token)
        with api.Api(replica.http_port, access=access) as a:
            assert a.request("GET", "/api/nodes/1").json()["attributes"] == texts(4)["attributes"]
        with open_stream(replica, after=start, access=access) as stream:
            assert take(stream, 4) == [("node_changed", 1, texts(2)), ("node_up", 2, texts(3)),
                                       ("node_changed", 1, texts(4)), ("put", "a", texts(3))]
    with pytest.raises(watch.Refused, match="403"):
        open_stream(replica, "node=true&env_id=2", access=api.Access(token=bound[0]))

    assert node.ask(replica, "GET", "/api/nodes/1").status == 403
    found = node.ask(replica, "GET", "/api/registry/elsewhere?env_id=2&node=true")
    assert found.json()["node"]["attributes"] == texts(4)["attributes"]
    with open_stream(replica, after=start, access=api.Access(), headers=node.headers) as stream:
        assert take(stream, 4) == [("node_changed", 1, {"address": texts(2)["address"]}),
                                   ("node_up", 2, None),
                                   ("node_changed", 1, texts(4)), ("put", "a", texts(3))]
