"""Services, checks and the catalog of `callsign gateway`."""

import concurrent.futures
import contextlib
import ctypes
import http.server
import json
import threading
import time

import pytest

import cluster as clusters
import command
from helpers.gateway_services import put, register, succeed

CLONE_NEWNET = 0x40000000
PASSING = {"TTL": "1h", "Status": "passing"}


class Handler(http.server.BaseHTTPRequestHandler):
    """Responds with the status in the path, or with that of its server. The query is the
    target of a redirect."""

    def do_GET(self):
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        self.server.requests.append((self.command, self.path, self.headers.get_all("X-Key"), body))
        self.server.credentials.append(self.headers.get("Authorization"))
        status, _, location = self.path[1:].partition("?")
        self.send_response(int(status or self.server.status))
        self.send_header("Location", location or self.path)
        self.end_headers()
        self.wfile.write(b"private")

    do_POST = do_GET

    def log_message(self, *_):
        pass


class Application(http.server.ThreadingHTTPServer):
    def __init__(self, host):
        super().__init__((host, clusters.free_port()), Handler, bind_and_activate=False)
        self.socket.bind(self.server_address)  # without a lookup of its name
        self.socket.listen()
        self.address = "{}:{}".format(*self.server_address)
        self.status = 200
        self.requests = []
        self.credentials = []
        self.connections = 0

    def verify_request(self, *_):
        self.connections += 1
        return True


@contextlib.contextmanager
def application(host="127.0.0.1"):
    with Application(host) as server:
        threading.Thread(target=server.serve_forever, args=(0.05,)).start()
        try:
            yield server
        finally:
            server.shutdown()


@pytest.fixture
def single(new_cluster):
    return new_cluster(1).start().wait_ready()


@pytest.fixture
def private_network():
    """Moves the test to a network namespace. There, 192.0.2.1 is an address of the host. The rest
    of 192.0.2.0/24 is not, but the test can listen on it."""
    libc = ctypes.CDLL(None)
    with open("/proc/thread-self/ns/net", "rb") as original:
        if libc.unshare(CLONE_NEWNET) != 0:
            pytest.skip("a network namespace needs root")
        try:
            for words in ("link set lo up", "address add 192.0.2.1/32 dev lo",
                          "route add local 192.0.2.0/24 dev lo"):
                clusters.run("ip", *words.split()).check_returncode()
            yield
        finally:
            assert libc.setns(original.fileno(), CLONE_NEWNET) == 0


def instances(gateway, query=""):
    entries = gateway.call("GET", f"health/service/web?{query}")
    return [entry["Service"]["ID"] for entry in entries]


def statuses(gateway):
    checks = gateway.call("GET", "health/checks/web")
    return {check["CheckID"]: check["Status"] for check in checks}


def local_statuses(gateway):
    return {name: check["Status"] for name, check in gateway.call("GET", "agent/checks").items()}


def wait_statuses(gateway, expected):
    clusters.eventually(f"the checks are {expected}", lambda: statuses(gateway) == expected)


def wait_instances(gateway, expected, query=""):
    clusters.eventually(f"the instances are {expected}",
                        lambda: instances(gateway, query) == expected, clusters.LONG_WAIT_S)


def failed_start(cluster, *options):
    done = command.callsign("gateway", "--listen", f"127.0.0.1:{clusters.free_port()}", *options,
                            endpoints=cluster)
    assert done.returncode > 0
    return done.stderr


@pytest.mark.essential
def test_another_gateway_follows_a_service(single, new_gateway):
    owner = new_gateway(single, "--node-name", "a", "--advertise", "127.0.0.7")
    reader = new_gateway(single, "--node-name", "b")
    assert reader.call("GET", "catalog/services") == {}
    register(owner, Port=80, Tags=["y", "x"], Meta={"k": "é"}, Check={"TTL": "1h"})
    wait_statuses(reader, {"service:web": "critical"})
    assert reader.call("GET", "catalog/services") == {"web": ["x", "y"]}
    [found] = reader.call("GET", "catalog/service/WEB?tag=x&tag=Y")
    assert (found["Node"], found["Address"]) == ("a", "127.0.0.7")
    assert (found["ServicePort"], found["ServiceMeta"]) == (80, {"k": "é"})
    assert instances(reader, "tag=x&tag=z") == instances(reader, "passing") == []
    assert instances(reader, "passing=false") == ["web"]
    assert reader.ask("GET", "kv/?recurse").status == 404

    with concurrent.futures.ThreadPoolExecutor() as pool:
        for change, expected in (("check/pass/service:web", ["web"]),
                                 ("service/deregister/web", [])):
            index = reader.index("health/service/web")
            blocked = pool.submit(instances, reader, f"passing&index={index}")
            put(owner, change)
            assert blocked.result() == expected
    assert owner.call("GET", "agent/services") == owner.call("GET", "agent/checks") == {}


def test_ttl_checks(single, new_gateway):
    gateway = new_gateway(single)
    register(gateway, Checks=[{"TTL": "1h"}, {**PASSING, "TTL": "200ms"}])
    put(gateway, "check/register", {"Name": "extra", "ServiceID": "web", **PASSING})
    put(gateway, "check/update/service:web:1", {"Status": "warning", "Output": "é" * 1000})
    wait_statuses(gateway, {"service:web:1": "warning", "service:web:2": "critical",
                            "extra": "passing"})
    assert gateway.call("GET", "agent/checks")["service:web:1"]["Output"] == "é" * 255
    put(gateway, "check/update/extra", {"Status": "fine"}, 400)
    put(gateway, "check/deregister/service:web:2")
    put(gateway, "check/pass/service:web:2", status=404)

    again = {"name": "web", "check": {"checkid": "extra", "ttl": "2h"}}
    put(gateway, "service/register", again)
    wait_statuses(gateway, {"service:web:1": "warning", "extra": "passing"})
    put(gateway, "service/register?replace-existing-checks", again)
    wait_statuses(gateway, {"extra": "passing"})


def test_http_and_tcp_checks(single, new_gateway):
    gateway = new_gateway(single)
    with application() as app:
        register(gateway, Checks=[
            {"CheckID": "tcp", "TCP": app.address, "Interval": "1s"},
            {"CheckID": "http", "HTTP": f"http://{app.address}/", "Interval": "1s",
             "Method": "POST", "Body": "ping", "Header": {"X-Key": ["1", "2"]}}])
        for app.status, status in ((200, "passing"), (503, "critical"), (429, "warning")):
            wait_statuses(gateway, {"tcp": "passing", "http": status})
        assert all(request == ("POST", "/", ["1", "2"], b"ping") for request in app.requests)
        assert gateway.call("GET", "agent/checks")["http"]["Output"] == "HTTP status 429"
        put(gateway, "check/pass/http", status=400)
        app.shutdown()  # it listens, but does not respond
        put(gateway, "check/register", {"Name": "http", "ServiceID": "web", "Interval": "1s",
                                        "HTTP": f"http://{app.address}/", "Timeout": "100ms"})
        wait_statuses(gateway, {"tcp": "passing", "http": "critical"})
    wait_statuses(gateway, {"tcp": "critical", "http": "critical"})


def test_checks_reach_only_allowed_addresses(private_network, single, new_gateway, monkeypatch):
    with (application("192.0.2.1") as own, application("192.0.2.7") as allowed,
          application("192.0.2.8") as foreign, application() as proxy):
        monkeypatch.setenv("http_proxy", f"http://{proxy.address}")
        monkeypatch.setenv("no_proxy", "127.0.0.1")
        gateway = new_gateway(single, "--allow-checks-to", "::/0,192.0.2.4/30")
        port = foreign.server_address[1]
        targets = {own.address: "passing", allowed.address: "passing", foreign.address: "critical",
                   f"[::ffff:192.0.2.8]:{port}": "critical", f"0xc0000208:{port}": "critical"}
        expected = {}
        for address, status in targets.items():
            for kind, target in (("TCP", address), ("HTTP", f"http://{address}/200")):
                register(gateway, Check={"CheckID": target, kind: target, "Interval": "1s",
                                         "Status": "warning"})
                expected[target] = status
        wait_statuses(gateway, expected)
        assert foreign.connections == proxy.connections == 0
        checks = gateway.call("GET", "agent/checks")
        assert "--allow-checks-to" in checks[foreign.address]["Output"]
    assert "--allow-checks-to must" in failed_start(single, "--allow-checks-to", "192.0.2.0/33")


def test_redirects_stay_within_the_guard_and_keep_secrets(private_network, single, new_gateway):
    gateway = new_gateway(single)

    def probe(path, **fields):
        """Runs a check once, and returns its status and output."""
        app.requests.clear()
        register(gateway, Check={
            "HTTP": f"http://user:secret@{app.address}/{path}", "Interval": "1h", "Method": "POST",
            "Body": "ping", "Header": {"X-Key": ["secret"]}, "Status": "warning", **fields})
        clusters.eventually("a result", lambda: local_statuses(gateway)["service:web"] != "warning")
        check = gateway.call("GET", "agent/checks")["service:web"]
        put(gateway, "service/deregister/web")
        return f"{check['Status']} {check['Output']}".strip()

    with (application() as app, application("192.0.2.1") as other,
          application("192.0.2.8") as foreign):
        for status, method, body in ((301, "GET", b""), (303, "GET", b""), (307, "POST", b"ping")):
            assert probe(f"{status}?/200") == "passing"
            assert app.requests[1:] == [(method, "/200", ["secret"], body)]
        assert all(app.credentials)
        for scheme in ("http:", ""):
            assert probe(f"302?{scheme}//{other.address}/302?/200") == "passing"
        assert [request[2] for request in other.requests] == other.credentials == [None] * 4
        assert "--allow-checks-to" in probe(f"302?http://{foreign.address}/200")
        assert foreign.connections == 0
        assert probe(f"302?ftp://{app.address}/") == "critical Unsupported protocol"
        assert probe("302?/200", DisableRedirects=True) == "critical HTTP status 302"
        assert probe("300?/200") == "critical HTTP status 300"
        assert "redirects" in probe("302")
        assert len(app.requests) == 10
    assert "secret" not in gateway.log


def test_maintenance_survives_a_crash(single, new_gateway, folder):
    gateway = new_gateway(single, "--services-file", folder / "services")
    register(gateway, "a")
    register(gateway, "b")
    put(gateway, "service/maintenance/web?enable=true", status=404)
    put(gateway, "service/maintenance/a", status=400)
    put(gateway, "service/maintenance/a?enable=true&reason=disk")
    wait_instances(gateway, ["b"], "passing")
    put(gateway, "maintenance?enable=true")
    wait_instances(gateway, [], "passing")
    checks = gateway.call("GET", "agent/checks")
    assert checks["_service_maintenance:a"]["Notes"] == "disk"
    gateway.kill()
    gateway.start()
    put(gateway, "check/pass/_node_maintenance", status=400)
    assert gateway.call("GET", "agent/checks") == checks
    put(gateway, "maintenance?enable=false")
    wait_instances(gateway, ["b"], "passing")
    put(gateway, "service/maintenance/a?enable=false")
    wait_instances(gateway, ["a", "b"], "passing")


def test_ids_in_paths(single, new_gateway):
    gateway = new_gateway(single)
    register(gateway, "a/b")
    register(gateway, "a//b", Check=PASSING)
    assert "Unknown service ID" in put(gateway, "service/deregister/web", status=404)
    assert gateway.ask("GET", "agent/service/deregister/a/b").status == 405
    put(gateway, "check/fail/service:a//b")
    for expected in ("a//b", "a/b"):
        assert gateway.call("GET", "//v1/./agent//service/a//b")["ID"] == expected
        put(gateway, "service/deregister/a//b")
    assert gateway.ask("GET", "agent/service/a/b").status == 404


def test_a_key_with_doubled_slashes_stays_a_key_of_its_own(single, new_gateway):
    gateway = new_gateway(single)
    gateway.put("app/port")
    gateway.put("app//port", b"0")
    assert gateway.pair("app//port")["Value"] == b"0"
    gateway.call("DELETE", "kv/app//port")
    assert gateway.pair("app//port")["Value"] == b""
    assert gateway.put(f"app//port?cas={gateway.pair('app//port')['ModifyIndex']}", b"1") is True
    for path in ("app//port", "app/./port", "/app///port", "app//?recurse"):
        assert gateway.pair(path)["Key"] == "app/port"
    assert gateway.call("GET", "kv/app//?keys&separator=/") == ["app/port"]

    holder, rival = gateway.session(), gateway.session()
    lock = [{"KV": {"Verb": "lock", "Key": "app//port", "Session": holder}}]
    gateway.call("PUT", "txn", lock)
    assert gateway.pair("app//port")["Session"] == holder
    assert gateway.call("PUT", f"/v1//kv/app//port?acquire={rival}") is False
    gateway.call("DELETE", "kv/app//?recurse")
    assert gateway.put(f"app//port?acquire={rival}") is True
    assert gateway.ask("PUT", "txn", lock).status == 409
    assert gateway.pair("app/port")["Value"] == b"1"


def test_a_stale_read_with_doubled_slashes_needs_no_majority(new_cluster, new_gateway):
    cluster = new_cluster(3).start().wait_ready()
    gateway = new_gateway(cluster)
    gateway.put("app/port", b"1")
    clusters.eventually("replica 1 has the key", lambda: b"app/port" in
                        cluster[1].ask("GET", "/api/values?keys_only=true").body)
    cluster[2].kill()
    cluster[3].kill()
    clusters.eventually("a stale read succeeds",
                        lambda: gateway.ask("GET", "kv/app//port?stale&raw").body == b"1")


def test_after_a_crash_only_recent_updates_count(single, new_gateway, folder):
    file = folder / "services"
    gateway = new_gateway(single, "--services-file", file)

    def saved_expiry():
        return max(json.loads(line).get("Due", 0) for line in file.read_text().splitlines())

    with application() as app:
        register(gateway, Checks=[
            {"CheckID": "updated", **PASSING}, {"CheckID": "silent", **PASSING},
            {"CheckID": "http", "HTTP": f"http://{app.address}/", "Interval": "1h",
             "Timeout": "1h"}])
        wait_statuses(gateway, dict.fromkeys(("updated", "silent", "http"), "passing"))
        for _ in range(3):
            expiry = int((time.time() + 3600) * 1000)
            put(gateway, "check/pass/updated")
        clusters.eventually("the last renewal is saved", lambda: saved_expiry() >= expiry)
        gateway.kill()
        app.shutdown()  # it listens, but does not respond
        assert local_statuses(gateway.start()) == {"updated": "passing", "silent": "critical",
                                                   "http": "critical"}
    gateway.kill()
    file.write_text(file.read_text().replace(str(saved_expiry()), str(expiry - 3600_000)))
    assert local_statuses(gateway.start())["updated"] == "critical"


def test_a_released_gateway_reads_the_services_file(released, single, new_gateway, folder):
    gateway = new_gateway(single, "--services-file", folder / "services")
    with application() as app:
        register(gateway, Checks=[
            {"CheckID": "ttl", "TTL": "1h"},
            {"CheckID": "http", "HTTP": f"http://{app.address}/", "Interval": "1h",
             "Timeout": "1h"}])
        put(gateway, "check/pass/ttl")
        wait_statuses(gateway, {"ttl": "passing", "http": "passing"})
    put(gateway, "service/maintenance/web?enable=true")
    gateway.stop()
    gateway.command[0] = released.COMMAND
    assert local_statuses(gateway.start()) == {"ttl": "passing", "http": "critical",
                                               "_service_maintenance:web": "critical"}


def test_a_failure_and_a_recovery_are_logged_once(single, new_gateway):
    gateway = new_gateway(single)
    register(gateway, Check={"TTL": "1h"})
    for verb in ("fail", "fail", "pass", "pass"):
        put(gateway, f"check/{verb}/service:web?note=disk")
    gateway.stop()
    failure, recovery = (line for line in gateway.log.splitlines() if "service:web" in line)
    assert "status=critical why=disk" in failure.replace('"', "")
    assert "passed" in recovery


def test_refusals_name_the_field_and_change_nothing(private_network, single, new_gateway):
    gateway = new_gateway(single)
    register(gateway, Kind="", Connect={"Native": False}, Proxy=None, Check={}, Checks=None)
    before = gateway.call("GET", "agent/services")
    probe = {"HTTP": "http://127.0.0.1/", "Interval": "1s"}
    for field, value in {"Kind": "connect-proxy", "Connect": {"SidecarService": {}}, "Port": 65536,
                         "Name": "a/b", "ID": "a\x1f", "Tags": "x", "Namespace": "n"}.items():
        assert field in register(gateway, status=400, **{field: value})
    for field, value in {"GRPC": "x", "Args": ["true"], "TTL": "1s", "FailuresBeforeCritical": 3,
                         "HTTP": "ftp://127.0.0.1/", "Header": {"A": ["1\r\nB: 2"]},
                         "Method": "GET /", "Interval": "", "TLSServerName": "x"}.items():
        checks = [PASSING, {**probe, field: value}]
        assert field in register(gateway, status=400, Port=1, Checks=checks)
    assert "node checks" in put(gateway, "check/register", {"Name": "n", **PASSING}, 400)
    assert "too large" in register(gateway, status=413, Tags=["x" * 25000])
    assert "512 checks" in register(gateway, status=413, Checks=[PASSING] * 513)
    assert gateway.call("GET", "agent/services") == before
    assert gateway.call("GET", "agent/checks") == {}


def test_the_most_services_are_published_after_an_outage(single, new_gateway):
    gateway = new_gateway(single)
    single[1].kill()
    ids = [f"{i:0200}" for i in range(256)]
    for service_id in ids:
        register(gateway, service_id)
    assert "256 services" in register(gateway, status=413)
    assert gateway.ask("GET", "health/service/web").status == 500
    single[1].start()
    single.wait_ready()
    wait_instances(gateway, ids)


def test_a_restart_keeps_services_and_statuses(single, new_gateway, folder):
    file = folder / "services"
    gateway = new_gateway(single, "--services-file", file)
    register(gateway, Check={"TTL": "1h"})
    put(gateway, "check/pass/service:web")
    assert file.stat().st_mode & 0o777 == 0o600
    assert "another gateway uses it" in failed_start(single, "--services-file", file)
    gateway.kill()

    saved = file.read_bytes()
    for damaged, reason in ((saved[:40], "line 2"), (saved[:saved.rindex(b"{")], "last line"),
                            (bytes(len(saved)), "NUL")):
        file.write_bytes(damaged)
        assert reason in failed_start(single, "--services-file", file)
        assert file.read_bytes() == damaged

    file.write_bytes(b"\xef\xbb\xbf" + saved.replace(b"\n", b"\r\n"))
    gateway.start()
    assert gateway.call("GET", "agent/checks")["service:web"]["Status"] == "passing"
    put(gateway, "check/warn/service:web")
    wait_statuses(gateway, {"service:web": "warning"})
    gateway.stop()
    assert instances(new_gateway(single)) == []
    wait_statuses(gateway.start(), {"service:web": "warning"})


def test_a_full_disk_loses_nothing(single, new_gateway, folder):
    (folder / "disk").mkdir()
    with clusters.mounted(folder / "disk", "-t", "tmpfs", "-o", "size=64k", "tmpfs") as disk:
        if disk is None:
            pytest.skip("a mount needs root")
        gateway = new_gateway(single, "--services-file", disk / "services")
        register(gateway, Check=PASSING)
        saved = (disk / "services").read_bytes()
        clusters.fill_up(disk / "filler")
        assert "No space left" in register(gateway, "other", status=500)
        put(gateway, "check/fail/service:web")
        wait_statuses(gateway, {"service:web": "critical"})
        assert list(gateway.call("GET", "agent/services")) == ["web"]
        assert (disk / "services").read_bytes() == saved
        (disk / "filler").unlink()
        register(gateway, "other")


def test_a_full_quota_leaves_no_failed_instance_passing(new_cluster, new_gateway):
    cluster = new_cluster(1, ["--values-max-mib", "1"]).start().wait_ready()
    gateway = new_gateway(cluster)
    register(gateway, Check=PASSING)
    wait_instances(gateway, ["web"], "passing")
    for size in (30000, 1000):
        count = 0
        while gateway.ask("PUT", f"kv/{size}/{count}", bytes(size)).status == 200:
            count += 1
    register(gateway, Check={"CheckID": "failed", "TTL": "1h", "Notes": "x" * 5000})
    wait_instances(gateway, [], "passing")
    assert gateway.ask("DELETE", "kv/30000/0").status == 200
    wait_statuses(gateway, {"service:web": "passing", "failed": "critical"})


def test_a_restore_and_a_lost_session_are_repaired(single, new_gateway, folder):
    gateway = new_gateway(single)
    register(gateway, "kept", Check=PASSING)
    register(gateway, "old", Check=PASSING)
    wait_instances(gateway, ["kept", "old"])
    succeed(single, "snapshot", "save", folder / "backup")
    register(gateway, "new", Check=PASSING)
    put(gateway, "service/deregister/old")
    put(gateway, "check/fail/service:kept")
    expected = {"service:kept": "critical", "service:new": "passing"}
    wait_statuses(gateway, expected)

    succeed(single, "snapshot", "restore", folder / "backup", "--replace")
    wait_statuses(gateway, expected)
    nodes = single[1].ask("GET", "/api/nodes").json()["nodes"]
    [session] = [node["node_id"] for node in nodes if node["state"] == "up"]
    assert single[1].ask("DELETE", f"/api/nodes/{session}").status == 200
    wait_statuses(gateway, expected)


def test_the_newer_of_two_gateways_with_one_name_wins(single, new_gateway):
    older, newer = (new_gateway(single, "--node-name", "same") for _ in range(2))
    for gateway, tag in ((older, "older"), (newer, "newer")):
        register(gateway, Tags=[tag])
        wait_instances(gateway, ["web"], f"tag={tag}")
    clusters.eventually("a warning", lambda: "same --node-name" in older.log)
    older.stop()
    assert instances(newer, "tag=newer") == ["web"]


def test_dead_gateways_and_critical_services_leave_the_catalog(single, new_gateway):
    dead = new_gateway(single, "--node-name", "a")
    gateway = new_gateway(single, "--node-name", "b")
    limit = {"DeregisterCriticalServiceAfter": "1m"}
    register(dead, "dead", Check={**PASSING, **limit})
    register(gateway, "passing", Check={**PASSING, **limit})
    register(gateway, "critical", Check={"TTL": "1s", **limit})
    wait_instances(gateway, ["dead", "critical", "passing"])
    dead.kill()
    wait_instances(gateway, ["passing"], "passing")
    wait_instances(gateway, ["dead", "passing"])
    wait_instances(gateway, ["passing"])
