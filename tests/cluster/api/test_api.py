"""The HTTP API on a real cluster: the leader and the followers give the same answers. Malformed
requests, limits and framing are tested without a cluster, in tests/unit/http."""

import itertools
import json
import shutil
import subprocess

import pytest

import api
import cluster as clusters

U64_MAX = 2**64 - 1


def check_entry(answer, name, node_id, process_id, env_id=1):
    entry = check_removed(answer, name, node_id, process_id, env_id)
    assert answer.headers["ETag"] == f'"{entry["revision"]}"'
    return entry


def check_removed(answer, name, node_id, process_id, env_id=1):
    """Checks the entry that a removal returns. It has no ETag, because the name is not registered
    any more."""
    entry = answer.json()
    assert list(entry)[:2] == ["node_id", "process_id"]
    assert (entry["name"], entry["env_id"]) == (name, env_id)
    assert (entry["node_id"], entry["process_id"]) == (node_id, process_id)
    return entry


def check_problem(answer, status, code):
    assert answer.status == status, answer
    assert answer.headers["Content-Type"] == "application/problem+json"
    problem = answer.json()
    assert problem["status"] == status
    assert problem["code"] == code
    assert problem["message"] and problem["detail"] and problem["title"] and problem["type"]
    return problem


# --- The three routes ---------------------------------------------------------


def test_put_get_remove(replica, name):
    with replica.api() as a:
        check_problem(a.get(name), 404, "process_not_found")
        created = a.put(name, 3, 42)
        assert created.status == 201
        entry = check_entry(created, name, 3, 42)
        assert created.revision == entry["revision"]
        assert created.headers["Callsign-Served-By"] == str(replica.id)
        found = a.get(name)
        assert found.status == 200
        assert check_entry(found, name, 3, 42) == entry
        assert found.revision >= entry["revision"]
        removed = a.remove(name)
        assert removed.status == 200
        assert check_removed(removed, name, 3, 42) == entry
        assert removed.revision > entry["revision"]
        check_problem(a.get(name), 404, "process_not_found")
        check_problem(a.remove(name), 404, "process_not_found")


@pytest.mark.smoke
def test_written_anywhere_is_read_anywhere(shared, name):
    for i, (writer, reader) in enumerate(itertools.product(shared, shared)):
        with writer.api() as w, reader.api() as r:
            assert w.put(name, writer.id, i).status in (200, 201)
            check_entry(r.get(name), name, writer.id, i)
            assert r.remove(name).status == 200
            assert w.get(name).status == 404


def test_replace_and_repeat(replica, name):
    with replica.api() as a:
        first = a.put(name, 1, 1).json()
        again = a.put(name, 1, 1)
        assert again.status == 200 and again.json() == first
        other = a.put(name, 1, 2)
        assert other.status == 200
        assert other.json()["revision"] > first["revision"]


def test_environments_are_apart(replica, name):
    with replica.api() as a:
        for env in (0, 1, 2, U64_MAX):
            assert a.put(name, 1, env, env_id=env).status == 201
        for env in (0, 1, 2, U64_MAX):
            check_entry(a.get(name, f"env_id={env}"), name, 1, env, env)
        check_entry(a.get(name), name, 1, 1, 1)
        assert a.remove(name, "env_id=2").status == 200
        assert a.get(name, "env_id=2").status == 404
        assert a.get(name, "env_id=0").status == 200


# --- Conditions and guards ----------------------------------------------------


def test_if_none_match(replica, name):
    with replica.api() as a:
        free = {"If-None-Match": "*"}
        assert a.put(name, 1, 1, free).status == 201
        problem = check_problem(a.put(name, 2, 2, free), 412, "name_taken")
        assert (problem["current"]["node_id"], problem["current"]["process_id"]) == (1, 1)
        assert problem["current"]["name"] == name
        check_problem(a.put(name, 1, 1, free), 412, "name_taken")


@pytest.mark.smoke
def test_if_match(replica, name):
    with replica.api() as a:
        check_problem(a.put(name, 1, 1, {"If-Match": '"1"'}), 412, "precondition_failed")
        revision = a.put(name, 1, 1).json()["revision"]
        old = {"If-Match": f'"{revision}"'}
        assert a.put(name, 1, 2, old).status == 200
        problem = check_problem(a.put(name, 1, 3, old), 412, "precondition_failed")
        assert problem["current"]["process_id"] == 2
        check_problem(a.remove(name, headers=old), 412, "precondition_failed")
        new = {"If-Match": a.get(name).headers["ETag"]}
        assert a.remove(name, headers=new).status == 200


def test_remove_guarded_by_owner(replica, name):
    with replica.api() as a:
        a.put(name, 1, 2)
        problem = check_problem(a.remove(name, "node_id=1&process_id=3"), 409, "not_owner")
        assert problem["current"]["process_id"] == 2
        assert a.remove(name, "node_id=1").status == 400
        assert a.get(name).status == 200
        assert a.remove(name, "node_id=1&process_id=2").status == 200
        assert a.remove(name, "node_id=1&process_id=2").status == 404


# --- Reads --------------------------------------------------------------------


def test_consistency(shared, name):
    with shared[1].api() as a:
        revision = a.put(name, 1, 2).revision
    for replica in shared:
        with replica.api() as a:
            fresh = a.get(name, f"at_least={revision}")
            assert fresh.status == 200 and fresh.revision >= revision
            stale = a.get(name, "consistency=stale")
            assert stale.status == 200  # the read with at_least waited for the write
            assert int(stale.headers["Callsign-Staleness-Ms"]) < 60000
            assert a.get(name, "consistency=linearizable").status == 200


def test_a_future_revision(shared, name):
    """One follower is enough, because this takes the whole request timeout."""
    with shared.followers()[0].api() as a:
        answer = a.get(name, f"at_least={U64_MAX}")
        check_problem(answer, 503, "not_caught_up")
        assert answer.headers["Retry-After"]


# --- Other routes -------------------------------------------------------------


def test_cluster(shared):
    leader = shared.leader()
    for replica in shared:
        answer = replica.ask("GET", "/api/cluster")
        assert answer.status == 200
        state = answer.json()
        assert state["id"] == replica.id
        assert state["leader"] == leader.id
        assert state["health"] == "ok" and state["why"] == ""
        assert state["applied_index"] <= state["commit_index"]
        assert sorted(m["id"] for m in state["members"]) == [1, 2, 3]
        for member in state["members"]:
            assert member["role"] == "voter"
            assert member["peer_address"] == shared[member["id"]].peer_address
            assert member["http_address"] == f"{api.HOST}:{shared[member['id']].http_port}"
            assert member["leader"] == (member["id"] == leader.id)


def test_health(replica):
    for target in ("/livez", "/readyz"):
        assert replica.ask("GET", target).status == 200
        assert replica.ask("HEAD", target).body == b""


def test_version(replica):
    version = replica.ask("GET", "/version").json()
    assert version["version"] and version["raft"] and version["libmicrohttpd"]
    shown = clusters.run(clusters.DAEMON, "--version").stdout
    assert version["version"] in shown


def test_metrics(replica, name):
    with replica.api() as a:
        before = a.metric("callsign_commands_applied_total")
        revision = a.put(name, 1, 2).revision
        a.get(name)
        assert a.metric("callsign_commands_applied_total") > before
        assert a.metric("callsign_revision") >= revision
        text = a.request("GET", "/metrics")
        assert text.headers["Content-Type"].startswith("text/plain; version=0.0.4")
    names = set()
    for line in text.body.decode().splitlines():
        if not line.startswith("#"):
            names.add(line.split("{")[0].split()[0])
            float(line.rpartition(" ")[2])
    assert all(n.startswith(("callsign_", "process_")) for n in names)
    for part in ("http_requests_total", "http_request_duration_seconds_bucket", "is_leader"):
        assert "callsign_" + part in names


# --- Connections ---------------------------------------------------------------


def test_a_body_a_little_too_large_gets_an_answer(shared):
    """The client gets an error. If the connection were closed instead, the outcome would be unknown
    to it."""
    with shared[1].api() as a:
        for _ in range(10):
            refused = a.request("POST", "/api/batch", b" " * (2**20 + 1))
            check_problem(refused, 413, "body_too_large")


def test_a_client_that_half_closes_during_a_long_poll_is_answered(shared):
    replica = shared[1]
    revision = replica.ask("GET", "/api/registry/none").revision
    target = f"/api/registry/none?after={revision}&wait=1"
    with api.connect(replica.http_port) as sock, sock.makefile("rb") as stream:
        sock.sendall(f"GET {target} HTTP/1.1\r\nHost: localhost\r\n\r\n".encode())
        sock.shutdown(1)
        assert api.read_answer(stream).status == 304


# Names that guests of lunatic register, and the form in which the HTTP client of its nodes sends
# them. It escapes only the characters that a URL cannot contain.
GUESTS = {
    "my_app::Counter/lunatic::serializer::bincode::Bincode/ProcessRef/hello":
        "my_app::Counter/lunatic::serializer::bincode::Bincode/ProcessRef/hello",
    "core::result::Result<(), alloc::string::String>/a::Bincode/Process/it's & [u8; 4]":
        "core::result::Result%3C(),%20alloc::string::String%3E/a::Bincode/Process/"
        "it's%20&%20[u8;%204]",
    "()/a::Bincode/Process/app@0.1.0::main::{{closure}}::Größe//x":
        "()/a::Bincode/Process/app@0.1.0::main::%7B%7Bclosure%7D%7D::Gr%C3%B6%C3%9Fe//x",
}


@pytest.mark.parametrize("guest_name", GUESTS, ids=range(len(GUESTS)))
def test_the_three_calls_by_a_lunatic_node(replica, guest_name):
    """Sends the same bytes as its HTTP client, with the headers of its control protocol."""
    def call(method, target, body=b""):
        length = b"content-length: %d\r\n" % len(body) if body else b""
        return api.raw(replica.http_port, (
            f"{method} {target} HTTP/1.1\r\nauthorization: Bearer Q2hhbmdlTWU\r\n"
            "x-lunatic-node-name: 6f1c0c0e-5f0e-4b43-9a55-0d7b0d8d2f31\r\naccept: */*\r\n"
            "host: 127.0.0.1:3030\r\n").encode() + length + b"\r\n" + body)

    target = f"/api/registry/{GUESTS[guest_name]}?env_id={100 + replica.id}"
    missing = call("GET", target)
    assert missing.status == 404
    assert missing.code == "process_not_found" and missing.json()["message"]
    made = call("PUT", target, b'{"node_id":3,"process_id":7}')
    assert made.status == 201
    again = json.dumps({"name": guest_name, "node_id": 3, "process_id": 7,
                        "env_id": 100 + replica.id}).encode()
    assert call("POST", "/api/registry", again).json() == made.json()
    found = call("GET", target)
    # The node reads these two members, and accepts integers only without quotes.
    assert found.body.startswith(b'{"node_id":3,"process_id":7,')
    assert check_entry(found, guest_name, 3, 7, 100 + replica.id)
    assert call("DELETE", target).json() == made.json()
    assert call("DELETE", target).status == 404


@pytest.mark.smoke
def test_the_three_calls_by_curl(shared, name):
    """The commands of docs/api/names.md, with the headers that curl adds."""
    curl = shutil.which("curl")
    if curl is None:
        pytest.skip("curl is not installed")
    for replica in shared:
        base = f"http://{api.HOST}:{replica.http_port}/api/registry"
        body = json.dumps({"name": name, "node_id": 3, "process_id": 42})

        def call(*arguments):
            out = subprocess.run([curl, "-sS", "-w", "\n%{http_code}", *arguments], check=True,
                                 capture_output=True, text=True, timeout=20).stdout
            text, _, status = out.rpartition("\n")
            return int(status), json.loads(text)

        status, entry = call("-d", body, base)
        assert status == 201 and (entry["node_id"], entry["process_id"]) == (3, 42)
        assert call(f"{base}/{api.quote(name)}") == (200, entry)
        assert call("-X", "DELETE", f"{base}/{api.quote(name)}") == (200, entry)
        assert call(f"{base}/{api.quote(name)}")[0] == 404
