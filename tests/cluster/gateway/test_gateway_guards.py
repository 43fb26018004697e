"""What `callsign gateway` refuses."""

import concurrent.futures

import pytest

import command

REFUSALS = [
    ("GET", "acl/tokens", None, 501, "acl/tokens"),
    ("POST", "kv/a", None, 405, "POST"),
    ("GET", "kv/a?ns=team", None, 400, '"ns"'),
    ("PUT", "kv/a?recurse", None, 400, '"recurse"'),
    ("GET", "kv/a?dc=other", None, 500, "datacenter"),
    ("GET", "kv/a?wait=soon", None, 400, "wait"),
    ("PUT", "kv/a?cas=-1", None, 400, "cas"),
    ("PUT", "kv/a?cas=0&acquire=x", None, 400, "Conflicting"),
    ("PUT", "kv/", None, 400, "Missing key"),
    ("PUT", "kv/a%1f", None, 400, "control"),
    ("PUT", "kv/a%00b", None, 400, ""),  # libmicrohttpd 1.0.10 refuses it with its own text
    ("PUT", "kv/" + "a" * 1001, None, 400, "1000"),
    ("PUT", "kv/a", bytes((512 << 10) + 1), 413, "too large"),
    ("PUT", "kv/a", bytes(3 << 20), 413, "too large"),
    ("PUT", "txn", "[", 400, "JSON"),
    ("PUT", "txn", [{"Node": {"Verb": "get"}}], 400, '"Node"'),
    ("PUT", "txn", [{"KV": {"Verb": "set", "Key": "a"}}] * 65, 413, "too many"),
    ("PUT", "session/create", {"ttl": "25h"}, 500, "Invalid Session TTL"),
    ("PUT", "session/create", {"Checks": ["web"]}, 500, "'web'"),
    ("PUT", "session/create", {"Node": "other"}, 500, "node"),
]


@pytest.mark.essential
def test_a_refusal_names_its_cause_and_changes_nothing(shared, new_gateway):
    gateway = new_gateway(shared, "--env", "2")
    for method, path, body, status, words in REFUSALS:
        response = gateway.ask(method, path, body)
        assert response.status == status and words in response.body.decode(), (path, response)
    assert gateway.call("GET", "kv/?keys&ns=&dc=dc1&stale") == []
    assert gateway.call("GET", "session/list") == []


@pytest.mark.essential
def test_clients_need_the_secret_and_no_foreign_site(shared, new_gateway, folder):
    (folder / "secret").write_text("sesame\n")
    gateway = new_gateway(shared, "--secret-file", folder / "secret")
    token = {"X-Consul-Token": "sesame"}
    for headers in ({}, {"X-Consul-Token": "sesam"}, {**token, "Host": "other.example"},
                    {**token, "Origin": "http://other.example"}, {**token, "Origin": "null"}):
        assert gateway.ask("PUT", "kv/guarded", b"x", headers).status == 403
    assert gateway.ask("GET", "kv/guarded?token=sesame").status == 404
    for headers in token, {"Authorization": "Bearer sesame"}:
        assert gateway.ask("PUT", "kv/guarded", b"x", headers).status == 200


def test_wrong_options_prevent_the_start(shared, folder):
    for option, value in (("--listen", "0.0.0.0:0"), ("--node-name", "a/b"),
                          ("--secret-file", folder / "absent"), ("--datacenter", "Dc.1"),
                          ("--datacenter", ""), ("--http-cert", folder / "absent"),
                          ("--http-key", folder / "absent"), ("--http-name", "http://consul")):
        done = command.callsign("gateway", "--listen", "127.0.0.1:0", option, value,
                                endpoints=shared)
        assert done.returncode == 2 and option in done.stderr


def test_one_protection_is_not_enough_beyond_loopback(shared, folder):
    for option in "--http-cert", "--secret-file":
        done = command.callsign("gateway", "--listen", "0.0.0.0:0", option, folder / "absent",
                                endpoints=shared)
        assert done.returncode == 2 and "or --insecure" in done.stderr


def test_listed_host_names_are_accepted(shared, new_gateway):
    gateway = new_gateway(shared, "--http-name", "consul,agent.example")
    for host, status in {"consul:8500": 200, "Agent.Example.": 200, "consul.example": 403}.items():
        assert gateway.ask("GET", "agent/self", headers={"Host": host}).status == status
    page = {"Host": "consul:8500", "Origin": "http://consul:3000"}
    assert gateway.ask("GET", "agent/self", headers=page).status == 403


def test_only_the_named_data_center_is_served(shared, new_gateway):
    gateway = new_gateway(shared, "--datacenter", "eu-west")
    assert gateway.ask("GET", "kv/absent?dc=eu-west").status == 404
    assert gateway.ask("GET", "kv/absent?dc=dc1").status == 500


def test_blocked_reads_leave_connections_for_renewals(shared, new_gateway):
    gateway = new_gateway(shared, wrapper=["prlimit", "--nofile=128"])  # 24 blocked reads
    session = gateway.session()
    path = f"kv/crowd?index={gateway.index('kv/crowd')}"
    with concurrent.futures.ThreadPoolExecutor(25) as pool:
        reads = concurrent.futures.as_completed(
            [pool.submit(gateway.ask, "GET", path) for _ in range(25)])
        assert next(reads).result().status == 429
        assert gateway.ask("PUT", f"session/renew/{session}").status == 200
        gateway.put("crowd")
        assert [read.result().status for read in reads] == [200] * 24
