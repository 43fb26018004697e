"""GET /api/registry without a name: pages of names, through any replica."""

import contextlib
import json
import urllib.parse

import pytest

import api
import cluster as clusters
import writers
from helpers.replicas import peak_mib

NAMES = 12000  # more than the replica examines for one page
ENV = 77


@pytest.fixture(scope="module")
def filled(shared):
    bodies = [json.dumps({"name": f"w/{i:05}", "node_id": 1 if i % 1000 == 999 else 2,
                          "process_id": i, "env_id": ENV}).encode() for i in range(NAMES)]
    requests = [b"POST /api/registry HTTP/1.1\r\nHost: localhost\r\nContent-Length: %d\r\n\r\n%s"
                % (len(body), body) for body in bodies]
    answers = writers.bulk([shared.leader()], requests)
    assert [answer.status for answer in answers] == [201] * NAMES
    return shared


def pages(replica, **query):
    """Returns all pages, by following `next`."""
    found = []
    with replica.api() as a:
        while True:
            answer = a.request("GET", "/api/registry?" + urllib.parse.urlencode(query))
            assert answer.status == 200, answer
            found.append(answer.json())
            assert answer.revision == found[-1]["revision"]
            if "next" not in found[-1]:
                return found
            query["cursor"] = found[-1]["next"]


def names(found):
    return [entry["name"] for page in found for entry in page["entries"]]


@pytest.mark.parametrize("replica_id", [1, 2, 3])
def test_every_name_once_in_order(filled, replica_id):
    found = pages(filled[replica_id], env_id=ENV, limit=1000)
    assert names(found) == [f"w/{i:05}" for i in range(NAMES)]
    assert len(found) == NAMES // 1000


@pytest.mark.parametrize("replica_id", [1, 2, 3])
@pytest.mark.smoke
def test_prefix_and_node(filled, replica_id):
    replica = filled[replica_id]
    assert names(pages(replica, env_id=ENV, prefix="w/011", limit=7)) == \
        [f"w/{i:05}" for i in range(1100, 1200)]
    found = pages(replica, env_id=ENV, node_id=1)
    assert names(found) == [f"w/{i:05}" for i in range(999, NAMES, 1000)]
    assert len(found) == 2, "the work for one page is bounded"
    assert names(pages(replica, env_id=ENV, prefix="nobody")) == []
    assert names(pages(replica, env_id=ENV + 1)) == []


def test_a_list_sees_what_was_answered_before(filled):
    """Registers through one replica, and lists through another one immediately afterwards."""
    with filled[1].api() as one, filled[2].api() as two:
        for i in range(100):
            assert one.request("PUT", f"/api/registry/x{i:03}?env_id=78",
                               b'{"node_id":1,"process_id":1}').status == 201
            listed = two.request("GET", "/api/registry?env_id=78&limit=1000").json()["entries"]
            assert [entry["name"] for entry in listed] == [f"x{k:03}" for k in range(i + 1)]


def test_going_on_after_a_removal(filled):
    """The last name of a page is removed before the next page is requested."""
    with filled[3].api() as a:
        for name in "abcd":
            a.request("PUT", f"/api/registry/{name}?env_id=79", b'{"node_id":1,"process_id":1}')
        first = a.request("GET", "/api/registry?env_id=79&limit=2").json()
        assert a.request("DELETE", "/api/registry/b?env_id=79").status == 200
        target = f"/api/registry?env_id=79&limit=2&cursor={first['next']}"
        second = a.request("GET", target).json()
        assert names([first, second]) == list("abcd")
        assert second["revision"] > first["revision"]


def test_addresses_make_pages_shorter(filled):
    """Every name appears once, with the address that another replica has just acknowledged."""
    count = 600
    ops = [{"op": "put", "name": f"{i:03}", "node_id": 80, "process_id": i} for i in range(count)]
    for i in range(0, count, 100):
        assert filled[1].ask("POST", "/api/batch?env_id=80", {"ops": ops[i:i + 100]}).status == 200
    for address, pages_count in ("10.0.0.1:4000", 1), ("a" * 255, 2):
        lease = {"ttl_ms": 600000, "address": address}
        assert filled[1].ask("PUT", "/api/nodes/80", lease).status == 200
        found = pages(filled[2], env_id=80, limit=1000, node="true")
        assert len(found) == pages_count
        assert names(found) == [op["name"] for op in ops]
        assert [entry["node"] for page in found for entry in page["entries"]] == \
            [{"node_id": 80, "address": address}] * count


def test_without_a_quorum(new_cluster):
    """Stale lists are answered, all others get 503. A list is never empty by mistake."""
    one = new_cluster().start().wait_ready()
    leader = one.leader()
    assert leader.ask("PUT", "/api/registry/a", b'{"node_id":1,"process_id":2}').status == 201
    for replica in one:
        if replica is not leader:
            replica.kill()
    answer = leader.ask("GET", "/api/registry?consistency=stale")
    assert answer.status == 200 and names([answer.json()]) == ["a"]
    assert answer.headers["Callsign-Staleness-Ms"] is not None
    assert leader.ask("GET", "/api/registry").status == 503
    clusters.eventually("it leads no more", lambda: leader.state()["leader"] is None)
    # It was the leader until a moment ago, so its state is exactly that old.
    for target in ("/api/registry", "/api/watch"):
        answer = leader.ask("GET", f"{target}?consistency=stale")
        assert 0 < int(answer.headers["Callsign-Staleness-Ms"]) < 60000, target


def test_many_pages_at_once_stay_within_the_memory_limit(folder):
    """900 clients ask for pages of 210 KB each. The replica asks for a page only when there is
    memory for it: 128 MiB for all bodies and answers (docs/operations/monitoring.md)."""
    count, limit_mib, connections_mib = 900, 128, 32
    with clusters.Cluster(folder, 1) as one, contextlib.ExitStack() as opened:
        replica = one.start().wait_ready().replicas[0]
        bodies = [b'{"name":"%0130d","node_id":1,"process_id":1}' % i for i in range(1000)]
        made = api.pipeline(replica.http_port,
                            [b"POST /api/registry HTTP/1.1\r\nHost: localhost\r\n"
                             b"Content-Length: %d\r\n\r\n%s"
                             % (len(body), body) for body in bodies])
        assert {answer.status for answer in made} == {201}
        before = peak_mib(replica)
        clients = [opened.enter_context(api.connect(replica.http_port)) for _ in range(count)]
        for client in clients:
            client.sendall(b"GET /api/registry?limit=1000 HTTP/1.1\r\nHost: localhost\r\n"
                           b"Connection: close\r\n\r\n")
        for client in clients:
            with client.makefile("rb") as answer:
                assert answer.readline().split()[1] in (b"200", b"503")
                answer.read()
        assert peak_mib(replica) < before + connections_mib + limit_mib
