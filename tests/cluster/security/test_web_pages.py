"""What web pages can do with a replica: pages of other sites cannot change anything, and cannot
read anything if no token is needed. Proxies, health checks and clients other than browsers still
work."""

import socket

import pytest

import api
import cluster as clusters
from helpers.tokens import new_token

NAME = "Registry.Example"


@pytest.fixture(scope="module")
def start(tmp_path_factory):
    """Starts a cluster of one replica, which ends with the module."""
    running = []

    def start_one(*flags):
        cluster = clusters.Cluster(tmp_path_factory.mktemp("pages"), count=1, flags=flags)
        running.append(cluster)
        cluster.start()[1].wait_ready()
        return cluster[1]

    yield start_one
    for cluster in running:
        cluster.stop()
        cluster.check_logs()


@pytest.fixture(scope="module")
def plain(start):
    """On loopback and without tokens: all users of the machine may use it, and so may a browser."""
    return start("--http-name", f"{NAME},other", "--http-name", "third.example")


def ask(replica, method="GET", path="/api/registry", version="1.1", **headers):
    """Sends one request with exactly these headers. `Host` may be a list."""
    lines = [f"{name.replace('_', '-')}: {value.replace('PORT', str(replica.http_port))}"
             for name, values in headers.items()
             for value in (values if isinstance(values, list) else [values])]
    body = '{"name": "page", "node_id": 1, "process_id": 2}' if method == "POST" else ""
    head = "\r\n".join([f"{method} {path} HTTP/{version}", *lines, f"Content-Length: {len(body)}"])
    return api.raw(replica.http_port, f"{head}\r\n\r\n{body}".encode())


def revision(replica):
    return replica.ask("GET", "/api/registry").revision


def denied(replica):
    with replica.api() as a:
        return a.metric("callsign_http_requests_denied_total")


# --- Host ------------------------------------------------------------------------


@pytest.mark.parametrize("host", [
    "127.0.0.1:PORT", "127.0.0.1", "10.1.2.3", "[::1]:PORT", "[::1]", "[2001:DB8::1]:80",
    "localhost:PORT", "LOCALHOST", "localhost.:PORT", socket.gethostname(),
    f"{socket.gethostname().upper()}.:PORT", "registry.example:PORT", "REGISTRY.example.", "other",
    "third.example"])
def test_own_hosts(plain, host):
    assert ask(plain, Host=host).status == 200
    assert ask(plain, "POST", Host=host).status in (200, 201)
    assert ask(plain, "POST", Host=host, Origin=f"http://{host}").status in (200, 201)


@pytest.mark.parametrize("host", [
    "evil.example:PORT", "localhost.evil.example", "127.0.0.1.evil.example", "evil.localhost.",
    "example", "a.registry.example", "xlocalhost:PORT", "[evil.example]:PORT", "localhost,evil"])
def test_other_hosts(plain, host):
    """The host name of a site may resolve to 127.0.0.1. Then the browser believes that the replica
    belongs to the site."""
    before = revision(plain), denied(plain)
    requests = [("GET", "/api/registry"), ("GET", "/api/watch"), ("GET", "/"), ("GET", "/metrics"),
                ("GET", "/api/snapshot"), ("POST", "/api/registry"), ("GET", "/nowhere"),
                ("DELETE", "/api/registry/page"), ("OPTIONS", "/api/registry")]
    for method, path in requests:
        answer = ask(plain, method, path, Host=host, Origin=f"http://{host}",
                     Sec_Fetch_Site="same-origin")
        assert (answer.status, answer.code) == (403, "wrong_host"), f"{method} {path}"
        assert "--http-name" in answer.json()["message"]
    assert (revision(plain), denied(plain)) == (before[0], before[1] + len(requests))


def test_probes_may_use_any_host(plain):
    for path in ("/livez", "/readyz"):
        assert ask(plain, path=path, Host="callsign.internal:80").status == 200
        assert ask(plain, path=path, version="1.0").status == 200


def test_no_host_and_several(plain):
    assert ask(plain, version="1.0").status == 200
    assert ask(plain, "POST", version="1.0").status in (200, 201)
    assert ask(plain).status == 400  # HTTP/1.1 needs one
    for hosts in (["localhost", "evil.example"], ["evil.example", "localhost"],
                  ["localhost", "localhost"]):
        assert ask(plain, Host=hosts).status == 400


def test_other_replicas_take_any_host(start, tmp_path_factory):
    tokens = tmp_path_factory.mktemp("tokens") / "tokens"
    authorization = f"Bearer {new_token(tokens, 'one', 'write')}"
    guarded = start("--tokens", str(tokens))
    assert ask(guarded, Host="any.example", Authorization=authorization).status == 200
    assert ask(guarded, Host="any.example").code == "unauthorized"
    # Any host is accepted, but a page of another site is still refused.
    assert ask(guarded, "POST", Host="any.example", Authorization=authorization,
               Origin="http://evil.example").code == "wrong_origin"


def test_a_replica_on_all_interfaces_takes_any_host(folder):
    """As in a container, whose host name is that of a service."""
    replica = clusters.Replica(folder, 1, flags=["--insecure"])
    replica.flags += ["--http", f"0.0.0.0:{replica.http_port}"]
    replica.start()
    try:
        replica.wait_ready()
        assert ask(replica, Host="callsign-0.callsign").status == 200
        assert ask(replica, "POST", Host="callsign-0.callsign").status == 201
    finally:
        replica.terminate()


# --- Origin ----------------------------------------------------------------------


@pytest.mark.parametrize("origin", [
    "http://evil.example", "https://evil.example:PORT", "http://127.0.0.1", "http://127.0.0.1:1",
    "http://127.0.0.2:PORT", "http://localhost:PORT", "http://127.0.0.1.evil.example:PORT",
    "http://127.0.0.1:PORT.evil.example", "http://[::1]:PORT", "null", "", "file://",
    "127.0.0.1:PORT"])
def test_pages_of_other_sites_change_nothing(plain, origin):
    before = revision(plain)
    for method, path in (("POST", "/api/registry"), ("POST", "/api/batch"), ("POST", "/api/claims"),
                         ("PUT", "/api/registry/page"), ("DELETE", "/api/registry/page"),
                         ("PUT", "/api/nodes/1"), ("POST", "/api/nodes/1/heartbeat"),
                         ("PUT", "/api/snapshot?replace=true"),
                         ("DELETE", "/api/cluster/members/1"),
                         ("POST", "/api/cluster/transfer-leader")):
        answer = ask(plain, method, path, Host="127.0.0.1:PORT", Origin=origin)
        assert (answer.status, answer.code) == (403, "wrong_origin"), f"{method} {path}"
    assert revision(plain) == before
    # The browser does not show the answer to such a page.
    answer = ask(plain, Host="127.0.0.1:PORT", Origin=origin)
    assert answer.status == 200 and "Access-Control-Allow-Origin" not in answer.headers


@pytest.mark.parametrize("headers", [
    {"Host": "127.0.0.1:PORT", "Origin": "http://127.0.0.1:PORT"},
    {"Host": "LocalHost:PORT", "Origin": "http://localhost:PORT"},
    {"Host": "[::1]:PORT", "Origin": "http://[::1]:PORT"},
    {"Host": "localhost", "Origin": "http://localhost"},
    {"Host": "localhost:80", "Origin": "http://localhost"},
    # A proxy that ends TLS and forwards the header Host.
    {"Host": "registry.example", "Origin": "https://registry.example"},
    # A proxy that replaces Host and sends the original one in another header. The browser compares
    # origins. An operator names the public address.
    {"Host": "127.0.0.1:PORT", "Origin": "https://a.example", "X-Forwarded-Host": "a.example"},
    {"Host": "127.0.0.1:PORT", "Origin": "https://a.example", "Sec-Fetch-Site": "same-origin"},
    {"Host": "127.0.0.1:PORT", "Origin": "https://registry.example:8443"},
], ids=lambda headers: " ".join(headers.values()))
def test_its_own_pages_may(plain, headers):
    assert ask(plain, "POST", **headers).status in (200, 201)
