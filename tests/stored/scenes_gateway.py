"""Records what the gateway of a release leaves: its records in the cluster, its services file, and
an export of its keys."""

import http.server
import threading

import cluster as clusters
import command
import stored
from gateways import Gateway
from recorder import Recorder
from scenes import Programs, prepared, save_record, wait_settled

APPLICATION_PORT = stored.FIRST_PORT + 10
LARGE = b"0123456789" * 10_000  # is stored in several parts


class Healthy(http.server.BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        self.send_response(200)
        self.end_headers()

    def log_message(self, *_) -> None:
        pass


def store_keys(gateway: Gateway) -> list[str]:
    """Returns the routes that show them."""
    session = gateway.session(Name="patroni", LockDelay="15s")
    assert gateway.put(f"app/flags?flags={2**64 - 1}", b"f")
    assert gateway.put("app/large?flags=7", LARGE)
    assert gateway.put("app/plain", b"ppp")
    assert gateway.put(f"leader?acquire={session}", b"primary")
    return ["kv/?recurse", f"session/info/{session}"]


def store_services(gateway: Gateway, programs: Programs) -> list[str]:
    def put(path: str, body: dict | None = None) -> None:
        response = gateway.ask("PUT", f"agent/{path}", body)
        assert response.status == 200, response

    def is_published() -> bool:
        passing = gateway.call("GET", "health/service/web?passing")
        return [entry["Service"]["ID"] for entry in passing] == ["web-1"]

    checks = [{"CheckID": "ttl", "TTL": "1h"},
              {"CheckID": "http", "HTTP": f"http://127.0.0.1:{APPLICATION_PORT}/",
               "Interval": "1h", "Timeout": "1h"}]
    address = "0.0.0.0" if programs.version == "0.6.0" else ""  # later releases refuse it
    with http.server.HTTPServer(("127.0.0.1", APPLICATION_PORT), Healthy) as application:
        threading.Thread(target=application.handle_request, daemon=True).start()
        put("service/register", {"Name": "web", "ID": "web-2", "Port": 81,
                                 "Check": {"CheckID": "failing", "TTL": "1h"}})
        if programs.is_at_least("0.7.0"):
            put("service/maintenance/web-2?enable=true")
        put("service/register", {"Name": "web", "ID": "web-1", "Port": 80, "Address": address,
                                 "Tags": ["blue"], "Meta": {"k": "é"}, "Checks": checks})
        put("check/pass/ttl")
        clusters.eventually("the instance passes", is_published)
    return ["catalog/services", "health/service/web"]


def record_gateway(programs: Programs) -> None:
    with prepared(programs, "gateway") as cluster:
        wait_settled(cluster.start())
        flags = ["--node-name", "db-17", "--advertise", "127.0.0.17",
                 "--services-file", cluster.folder / "services"]
        gateway = Gateway(cluster.folder, cluster, flags, cluster[1].wrapper)
        gateway.command[len(cluster[1].wrapper)] = programs.command
        try:
            routes = store_keys(gateway.start())
            routes += store_services(gateway, programs)
            done = command.callsign("value", "export", "app/", cluster.folder / "export",
                                    endpoints=cluster, program=programs.command)
            assert done.returncode == command.DONE, done.stderr
            shown = {route: stored.describe(gateway.ask("GET", route)) for route in routes}
        finally:
            gateway.kill()
        save_record("gateway", {**Recorder(cluster[1]).finish(), "routes": shown})
