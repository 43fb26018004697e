"""POST /api/lookup on real daemons (docs/api/names.md)."""

import pytest

import api
from helpers.locks import Node, entry


@pytest.mark.parametrize("query", ["", "?node=true", "?ids=string"])
def test_entries_equal_those_of_single_lookups(shared, name: str, query: str) -> None:
    names = [f"{name}-free", f'{name} "ä"', f"{name}-dead", name, name]
    leader = shared.leader()
    for replica in shared:
        nodes = [Node(leader, address=f"host:{i}") for i in range(3)]
        for each, node in zip(names[1:4], nodes, strict=True):
            entry(leader, each, "PUT", {"node_id": node.id, "process_id": 1})
        nodes[1].delete()
        found = replica.ask("POST", "/api/lookup" + query, {"names": names}).json()
        first, second = (replica.ask("GET", f"/api/registry/{api.quote(each)}{query}").json()
                         for each in (names[1], name))
        assert found["entries"] == [None, first, None, second, second]
        assert found["revision"] > second["revision"]


def test_the_largest_lookup(shared) -> None:
    node = Node(shared[1], address="\1" * 255, attributes=dict.fromkeys("abcd", "\1" * 252))
    name = "\1" * 256
    node.acquire(name)
    found = shared[1].ask("POST", "/api/lookup?node=true", {"names": [name] * 128}).json()
    assert [e["node"]["node_id"] for e in found["entries"]] == [node.id] * 128
    node.delete()


@pytest.mark.parametrize("names, code", [
    ([], "bad_json"), ("a", "bad_json"), (["a", 1], "bad_json"), ([{}], "bad_json"),
    (["a"] * 129, "bad_json"), (["a" * 1024] * 32 + ["a"], "bad_json"),
    (["a" * 1024] * 64, "bad_json"),
    (["a", ""], "bad_name"), (["a" * 1025], "bad_name"), (["\0"], "bad_name")])
def test_invalid_names_refuse_the_request(shared, names: object, code: str) -> None:
    assert shared[1].ask("POST", "/api/lookup", {"names": names}).code == code


def test_without_a_quorum_no_name_is_reported_as_free(new_cluster) -> None:
    last, *others = new_cluster(flags=["--request-timeout-ms", "500"]).start().wait_ready()
    for replica in others:
        replica.kill()
    body = {"names": ["a"]}
    assert last.ask("POST", "/api/lookup", body).status == 503
    stale = last.ask("POST", "/api/lookup?consistency=stale", body)
    assert stale.json()["entries"] == [None]
    assert stale.headers["Callsign-Staleness-Ms"] is not None
