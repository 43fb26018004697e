"""The routes for lunatic nodes, tested without lunatic, with requests that were recorded from real
nodes."""

import base64
import concurrent.futures
import json
import signal
import time

import pytest

import api
import certs
import cluster as clusters
import lunatic

REGISTRATIONS = [lunatic.RECORDED["LUNATIC_REGISTRATION"],
                 lunatic.RECORDED["LUNATIC_REGISTRATION_OTHER"]]


@pytest.mark.smoke
def test_two_nodes_join_through_different_replicas_and_see_each_other(shared):
    one = lunatic.Node(shared[1], REGISTRATIONS[0])
    other = lunatic.Node(shared[2], REGISTRATIONS[1])
    assert one.id != other.id
    one.start(shared[2], "127.0.0.1:21021", group="workers")
    assert one.id in one.nodes(shared[3])
    other.start(shared[3], "127.0.0.1:21022")
    for replica in shared:
        # The list contains the node that requests it, and is sorted.
        assert {one.id, other.id} <= set(other.nodes(replica)), replica.id
        assert one.nodes(replica) == sorted(one.nodes(replica))
        assert one.nodes(replica, "group=workers") == [one.id]
        assert one.nodes(replica, "group=workers&zone=a") == []
    entry = next(n for n in one.ask(shared[1], "GET", "/nodes").json()["nodes"]
                 if n["id"] == one.id)
    assert entry == {"id": one.id, "address": "127.0.0.1:21021", "name": one.name}
    one.stop(shared[1])
    clusters.eventually("it is not in the list", lambda: one.id not in other.nodes(shared[1]))
    other.stop(shared[2])


def test_a_node_chooses_its_lease(shared, folder):
    node = lunatic.Node(shared[1], lunatic.new_registration(folder))
    start = {"node_address": "127.0.0.1:21023", "attributes": {}}
    for wrong in "999", "600001", "3s", "":
        answer = node.ask(shared[1], "POST", f"/started?ttl_ms={wrong}", start)
        assert (answer.status, answer.code) == (400, "bad_query"), answer
    assert node.ask(shared[1], "POST", "/started?ttl_ms=1000", start).status == 200

    def lease():
        found = shared[1].ask("GET", f"/api/nodes/{node.id}").json()
        return found["state"], found["ttl_ms"]
    clusters.eventually("the lease has ended", lambda: lease()[0] == "down")
    clusters.eventually("it has the same again",
                        lambda: node.id in node.nodes(shared[2]) and lease() == ("up", 1000))
    node.stop(shared[1])


def test_rapid_polls_of_one_node_are_delayed(cluster, folder):
    node = lunatic.Node(cluster[1], lunatic.new_registration(folder)).start(cluster[1])
    with api.Api(cluster[1].http_port) as one:
        assert one.request("GET", "/nodes", headers=node.headers).status == 200
        began = time.monotonic()
        for _ in range(65):
            answer = one.request("GET", "/nodes", headers=node.headers)
            assert [entry["id"] for entry in answer.json()["nodes"]] == [node.id]
    assert time.monotonic() - began > 2


# --- Who is let in -------------------------------------------------------------------


def test_joining_a_secure_cluster_needs_a_token(new_cluster, folder):
    cluster = new_cluster().secure()
    join = certs.new_token(clusters.DAEMON, cluster.certs / "tokens", "nodes", "join")
    write = certs.new_token(clusters.DAEMON, cluster.certs / "tokens", "app", "write")
    cluster.start().wait_ready()
    admin, context = cluster[1].access, cluster[1].access.context

    def ask(access, method, target, body=None, headers=None):
        with api.Api(cluster[2].http_port, access=access) as one:
            return one.request(method, target, body, headers)

    anybody = api.Access(context)
    refused = ask(anybody, "POST", "/", REGISTRATIONS[0])
    assert refused.status == 401 and "join:TOKEN@" in refused.json()["message"]
    assert ask(api.Access(context, write), "POST", "/", REGISTRATIONS[0]).status == 403
    for password in "nobody", join[:-1], "":
        assert ask(anybody, "POST", "/", REGISTRATIONS[0], basic(password)).status == 401
    # A token with the role join cannot be used for anything else.
    assert ask(api.Access(context, join), "GET", "/nodes").status == 403
    assert ask(api.Access(context, join), "GET", "/metrics").status == 403
    assert ask(anybody, "GET", "/nodes", headers=basic(join)).status == 401

    # What `lunatic node http://join:TOKEN@host/` sends.
    for replica in cluster:
        replica.access = anybody
    node = lunatic.Node(cluster[1], REGISTRATIONS[0], basic(join)).start(cluster[2])
    assert node.answer["urls"]["nodes"].startswith("https://")
    assert node.nodes(cluster[3]) == [node.id]
    # The token of a node can be used for names in all environments, but not for other nodes.
    put = {"name": "a", "node_id": node.id, "process_id": 1}
    assert node.ask(cluster[2], "POST", "/api/registry?env_id=7", put).status == 201
    assert node.ask(cluster[2], "POST", "/api/claims", {"name": "b", "node_id": node.id,
                                                        "ttl_ms": 60_000}).status == 201
    assert node.ask(cluster[2], "GET", "/api/watch?env_id=7").status == 200
    # without the header with the name of the node
    bearer = {"Authorization": f"Bearer {node.token}"}
    assert ask(anybody, "GET", "/api/registry/a?env_id=7", headers=bearer).status == 200
    assert node.ask(cluster[2], "POST", f"/api/nodes/{node.id}/heartbeat").status == 200
    assert node.ask(cluster[2], "POST", f"/api/nodes/{node.id + 1}/heartbeat").status == 403
    assert node.ask(cluster[2], "DELETE", f"/api/nodes/{node.id}").status == 403
    assert node.ask(cluster[2], "GET", "/api/snapshot").status == 403
    assert node.ask(cluster[2], "GET", "/api/singletons").status == 200
    for operation in "move", "pause", "resume":
        assert node.ask(cluster[2], "POST", f"/api/singletons/{operation}").status == 403
    assert node.ask(cluster[2], "DELETE", "/api/singletons?name=job").status == 403
    forged = {"Authorization": f"Bearer {node.id}.{'0' * 64}"}
    assert ask(anybody, "GET", "/api/snapshot", headers=forged).status == 401
    node.stop(cluster[3])
    clusters.eventually("its token is refused", lambda: node.ask(
        cluster[3], "POST", "/api/registry?env_id=7", put).status == 401)
    clusters.eventually("it is not in the list", lambda: ask(
        admin, "GET", "/nodes").json() == {"nodes": []})


def basic(password):
    code = base64.b64encode(f"join:{password}".encode()).decode()
    return {"Authorization": f"Basic {code}"}


def test_wrong_tokens_of_nodes(shared, folder):
    one = lunatic.Node(shared[1], lunatic.new_registration(folder)).start(shared[1])
    other = lunatic.Node(shared[2], lunatic.new_registration(folder))
    mac = one.token.split(".")[1]
    for token in f"{other.id}.{mac}", f"{one.id}.{'0' * 64}", f"{2**62}.{mac}", "x", "":
        for method, target in ("POST", "/started"), ("POST", "/stopped"):
            answer = shared[1].ask(method, target, lunatic.RECORDED["LUNATIC_START"],
                                  {"Authorization": f"Bearer {token}",
                                   "x-lunatic-node-name": one.name})
            assert (answer.status, answer.code) == (401, "unauthorized"), (token, answer)
            assert answer.json()["message"]
    assert one.id in one.nodes(shared[1])


def test_a_removed_node_is_refused_everywhere(shared, folder):
    """The node was removed by itself or by an operator. Its id, token and address are never valid
    again."""
    stopped = lunatic.Node(shared[1], lunatic.new_registration(folder)).start(shared[1])
    removed = lunatic.Node(shared[2], lunatic.new_registration(folder)).start(shared[2])
    stopped.stop(shared[2])
    assert shared[3].ask("DELETE", f"/api/nodes/{removed.id}").status == 200
    for node in stopped, removed:
        for replica in shared:
            clusters.eventually(f"replica {replica.id} refuses the node",
                                lambda: node.ask(replica, "GET", "/nodes").status == 401)
            assert node.ask(replica, "POST", "/started",
                            lunatic.RECORDED["LUNATIC_START"]).status == 401
    assert not {stopped.id, removed.id} & {
        n["id"] for n in shared[1].ask("GET", "/nodes").json()["nodes"]}


# --- What nodes get ------------------------------------------------------------------


def test_certificates_of_all_replicas_belong_together(shared, folder):
    """Nodes accept each other if one key has signed their certificates."""
    nodes = [lunatic.Node(replica, lunatic.new_registration(folder)) for replica in shared]
    for i, node in enumerate(nodes):
        (folder / f"{i}.crt").write_text(node.answer["cert_pem_chain"][0])
        (folder / f"{i}.ca").write_text(node.answer["root_cert"])
    for i in range(3):
        for j in range(3):
            checked = clusters.run("openssl", "verify", "-CAfile", folder / f"{i}.ca",
                                   folder / f"{j}.crt")
            assert checked.returncode == 0, checked.stderr


@pytest.mark.parametrize("headers, base", [
    ({"Host": "127.0.0.1:3030"}, "http://127.0.0.1:3030/"),
    ({"Host": "127.0.0.1:3030", "X-Forwarded-Proto": "https"}, "https://127.0.0.1:3030/")])
def test_urls_are_those_of_the_request(shared, folder, headers, base):
    node = lunatic.Node(shared[1], lunatic.new_registration(folder), headers)
    assert node.answer["urls"] == {
        "api_base": base + "api/", "nodes": base + "nodes", "get_nodes": base + "nodes",
        "node_started": base + "started", "node_stopped": base + "stopped",
        "add_module": base + "module", "get_module": base + "module/{id}"}
    assert node.answer["envs"] == [] and node.answer["is_privileged"] is True


def test_a_key_of_the_operator(new_cluster, folder):
    """The replicated state has only the fingerprint of the key. A replica with another key signs no
    certificates."""
    flags = ["--advertise-url", "https://nodes.example:3030/x"]
    cluster = new_cluster(flags=flags)
    for name in "right", "wrong":
        made = clusters.run("openssl", "genpkey", "-algorithm", "EC", "-pkeyopt",
                            "ec_paramgen_curve:P-256", "-out", folder / f"{name}.pem")
        assert made.returncode == 0, made.stderr
        (folder / f"{name}.pem").chmod(0o600)
    cluster[1].flags += ["--node-ca-key", folder / "right.pem"]
    cluster[2].flags += ["--node-ca-key", folder / "wrong.pem"]
    for replica in cluster:
        replica.flags = list(map(str, replica.flags))
    cluster.start().wait_ready()
    node = lunatic.Node(cluster[1], lunatic.new_registration(folder)).start(cluster[2])
    assert node.answer["urls"]["nodes"] == "https://nodes.example:3030/x/nodes"
    (folder / "node.crt").write_text(node.answer["cert_pem_chain"][0])
    (folder / "ca.crt").write_text(node.answer["root_cert"])
    assert clusters.run("openssl", "verify", "-CAfile", folder / "ca.crt",
                        folder / "node.crt").returncode == 0
    for replica in cluster[2], cluster[3]:
        answer = replica.ask("POST", "/", lunatic.new_registration(folder))
        assert (answer.status, answer.code) == (503, "wrong_authority"), answer
    # With the right key, after a restart or SIGHUP.
    (folder / "wrong.pem").write_bytes((folder / "right.pem").read_bytes())
    cluster[2].signal(signal.SIGHUP)
    clusters.eventually("it reads the key again", lambda: cluster[2].ask(
        "POST", "/", lunatic.new_registration(folder)).status == 200)


# --- Failures ------------------------------------------------------------------------

ANSWERED_S = 1.5  # nodes have no timeouts, so answers must not take longer


def timed(node, replica, *request):
    begin = time.monotonic()
    answer = node.ask(replica, *request)
    return answer, time.monotonic() - begin


def test_the_first_nodes_join_at_the_same_time(cluster, folder):
    """Each replica may propose a key. All certificates are signed with the one that is in the
    state."""
    bodies = [lunatic.new_registration(folder) for _ in range(6)]
    with concurrent.futures.ThreadPoolExecutor(6) as pool:
        nodes = list(pool.map(lunatic.Node, [*cluster, *cluster], bodies))
    assert len({n.id for n in nodes}) == 6
    (folder / "ca.crt").write_text(nodes[0].answer["root_cert"])
    for node in nodes:
        (folder / "node.crt").write_text(node.answer["cert_pem_chain"][0])
        assert clusters.run("openssl", "verify", "-CAfile", folder / "ca.crt",
                            folder / "node.crt").returncode == 0


@pytest.mark.alone
def test_a_node_outlives_all_replicas(cluster, folder):
    node = lunatic.Node(cluster[1], lunatic.new_registration(folder)).start(cluster[2])
    leader, others = cluster.leader(), cluster.followers()
    # Without a majority: nodes get the last known list, and new nodes are refused, both in time.
    assert node.nodes(others[0]) == [node.id]
    leader.kill()
    others[1].kill()
    answer, seconds = timed(node, others[0], "GET", "/nodes")
    assert answer.status == 200 and [n["id"] for n in answer.json()["nodes"]] == [node.id]
    assert seconds < ANSWERED_S
    for method, target, body in [("POST", "/", lunatic.new_registration(folder)),
                                 ("POST", "/started", lunatic.RECORDED["LUNATIC_START"]),
                                 ("POST", "/stopped", b"null")]:
        answer, seconds = timed(node, others[0], method, target, body)
        assert answer.status in (503, 504) and answer.json()["message"], answer
        assert seconds < ANSWERED_S
    others[0].kill()
    cluster.start().wait_ready()
    clusters.eventually("the node is in the list again", lambda: all(
        node.nodes(replica) == [node.id] for replica in cluster))
    assert lunatic.Node(cluster[1], lunatic.new_registration(folder)).id > node.id


def test_a_node_that_was_unreachable_gets_its_lease_back(shared, folder):
    node = lunatic.Node(shared[1], lunatic.new_registration(folder))
    node.start(shared[1], "127.0.0.1:21099", group="lost")

    def found():
        return [n["id"] for n in shared[2].ask("GET", "/nodes?group=lost").json()["nodes"]]

    assert node.nodes(shared[2], "group=lost") == [node.id]
    put = {"name": f"of-{node.id}", "node_id": node.id, "process_id": 1}
    assert shared[1].ask("POST", "/api/registry", put).status == 201
    clusters.eventually("its lease ends", lambda: not found(), timeout=30)
    assert shared[1].ask("GET", f"/api/registry/of-{node.id}").status == 404
    assert node.nodes(shared[3], "group=lost") == [node.id]  # with its old address and attributes
    node.stop(shared[1])


# --- Bad requests --------------------------------------------------------------------


def test_bad_registrations(shared, folder):
    good = json.loads(lunatic.new_registration(folder))
    other_key = json.loads(lunatic.new_registration(folder, curve="secp384r1"))
    csr = good["csr_pem"]
    for body, code in [
            (b"", "bad_json"), (b"null", "bad_json"), ({}, "bad_json"),
            ({**good, "node_name": "x"}, "bad_json"),
            ({**good, "csr_pem": "x" * 5000}, "bad_json"),
            ({**good, "csr_pem": "x"}, "bad_request"),
            ({**good, "csr_pem": csr[:200]}, "bad_request"),
            ({**good, "csr_pem": csr.replace("M", "N", 3)}, "bad_request"),
            # A request for another name, and one with a key that nodes cannot use.
            ({**good, "node_name": "00000000-0000-0000-0000-000000000000"}, "bad_request"),
            (other_key, "bad_request")]:
        answer = shared[1].ask("POST", "/", body)
        assert (answer.status, answer.code) == (400, code), (body, answer)
        assert answer.json()["message"]
    assert shared[1].ask("POST", "/", b" " * 70000).status == 413


def test_bad_starts(shared, folder):
    node = lunatic.Node(shared[1], lunatic.new_registration(folder))
    for body in (b"", b"[]", {}, {"node_address": "127.0.0.1:1"},
                 {"node_address": "host.example:1", "attributes": {}},
                 {"node_address": "127.0.0.1", "attributes": {}},
                 {"node_address": "127.0.0.1:1", "attributes": {"a": 1}},
                 {"node_address": "127.0.0.1:1", "attributes": {"a" * 65: "b"}},
                 {"node_address": "127.0.0.1:1",
                  "attributes": {str(i): "b" for i in range(17)}}):
        answer = node.ask(shared[1], "POST", "/started", body)
        assert (answer.status, answer.code) == (400, "bad_json"), (body, answer)

    def is_logged():
        node.ask(shared[1], "POST", "/started", {"node_address": "x", "attributes": {}})
        return 'target=/started status=400 why="node_address: not an IP' in shared[1].log

    # The node itself does not show the reason. Only some refusals are logged each second.
    clusters.eventually("the reason is in the log", is_logged)
    assert node.id not in node.nodes(shared[1])
    for query in "a=%", "&".join(f"{i}=b" for i in range(17)):
        assert node.ask(shared[1], "GET", f"/nodes?{query}").code == "bad_query"
