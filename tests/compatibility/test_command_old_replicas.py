"""The command and libcallsign with replicas before release 0.12.0. These are no longer built, so a
scripted server sends responses that were recorded from them."""

import base64
import http.server
import json
import pathlib
import subprocess
import threading
from collections.abc import Iterator

import pytest

import api
from command import DONE, UNAVAILABLE, UNKNOWN, callsign

MESSAGE = "all replicas need release 0.12.0 or later"
NO_ROUTE = {"status": 404, "code": "route_not_found", "message": "no such route"}
# Release 0.1.0 has written it, for one name.
BACKUP = base64.b64decode(
    "Q1NSRUdTTlACAAAAAAAAAAEAAAAAAAAArrsf+KIBAAABAAAAAAAAAJkEluxALDKnAAAAAN7BHXEBAAAAAQAAACMAAACm"
    "GttxAQABAAAAAAAAAAEAAAAAAAAAAgAAAAAAAAABAAAAAAAAAGECAAAAAAAAAAAAAAA9HYNJ")
# Release 0.10.0 sends no `condition`, and 0.9.0 no `reports` either.
PAUSED = {"name": "job", "env_id": 1, "state": "paused", "pause": {"by": "admin"}}
PAGES = {"0.9.0": {"singletons": [], "revision": 1},
         "0.10.0": {"singletons": [PAUSED], "reports": True, "revision": 1}}


class Handler(http.server.BaseHTTPRequestHandler):
    def respond(self) -> None:
        self.rfile.read(int(self.headers.get("Content-Length", 0)))
        request = f"{self.command} {self.path}"
        self.server.requests.append(request)
        routes = self.server.routes
        body = next((routes[start] for start in routes if request.startswith(start)), NO_ROUTE)
        self.send_response(404 if body is NO_ROUTE else 200)
        if not isinstance(body, bytes):
            body = json.dumps(body).encode()
        self.send_header("Callsign-Served-By", "1")
        self.send_header("Callsign-Revision", "1")
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    do_GET = do_PUT = do_POST = do_DELETE = respond


class OldReplica(http.server.ThreadingHTTPServer):
    """The only member of a cluster of release 0.1.0. `routes` maps the start of a request line to
    the body of its response."""

    def __init__(self) -> None:
        super().__init__((api.HOST, 0), Handler)
        self.address = f"{api.HOST}:{self.server_port}"
        self.requests: list[str] = []
        member = {"id": 1, "role": "voter", "leader": True, "peer_address": self.address,
                  "http_address": self.address, "connected": True, "lag": 0, "last_contact_ms": 0}
        cluster = {"id": 1, "cluster_id": "58241d03c27e4ff41d75820424e24685", "state": "leader",
                   "leader": 1, "term": 2, "commit_index": 3, "applied_index": 3, "revision": 1,
                   "names": 1, "digest": "a7322c40ec960499", "ready": True, "health": "ok",
                   "why": "", "members": [member]}
        self.routes: dict[str, object] = {
            "GET /version": {"version": "0.1.0", "api": 1},
            "GET /livez": {"alive": True},
            "GET /readyz": {"ready": True, "id": 1, "why": ""},
            "GET /api/cluster": cluster,
            "GET /api/snapshot": BACKUP,
            "GET /api/registry?": {"entries": [], "revision": 1},
            "POST /api/cluster/members": cluster,
            "DELETE /api/cluster/members/": cluster,
            "PUT /api/nodes/": {"ttl_ms": 10000, "revision": 1},
            "DELETE /api/nodes/": {"removed": 0, "revision": 1},
        }

    def run(self, line: str, *more: object) -> subprocess.CompletedProcess:
        return callsign("--endpoint", self.address, *line.split(), *more)

    def writes(self) -> list[str]:
        return [request for request in self.requests if not request.startswith("GET ")]


@pytest.fixture
def old() -> Iterator[OldReplica]:
    with OldReplica() as server:
        threading.Thread(target=server.serve_forever).start()
        yield server
        server.shutdown()


def assert_needs_upgrade(done: subprocess.CompletedProcess) -> None:
    assert (done.returncode, done.stdout) == (UNAVAILABLE, "")
    assert MESSAGE in done.stderr


@pytest.mark.parametrize("line", [
    "value get key", "value remove key", "value list", "top", "ps", "forget job", "move job",
    "move --from host", "pause job", "resume job", "drain host", "undrain host",
    "health --lock job", "env remove 1", "token list", "watch"])
def test_a_missing_route_asks_for_an_upgrade(old: OldReplica, line: str) -> None:
    assert_needs_upgrade(old.run(line))
    assert "GET /version" not in old.requests


def test_json_has_the_code(old: OldReplica) -> None:
    failure = json.loads(old.run("value get key --json").stdout)
    assert (failure["code"], failure["message"]) == ("upgrade_in_progress", MESSAGE)


def test_a_candidate_never_leads_without_a_lock(old: OldReplica) -> None:
    assert_needs_upgrade(old.run("run job -- echo started"))
    writes = old.writes()
    assert "POST /api/locks" in writes
    assert [request for request in writes if "/api/registry" in request] == []
    assert writes[-1].startswith("DELETE /api/nodes/")


@pytest.mark.parametrize("release", PAGES)
@pytest.mark.parametrize("line", ["ps", "move job", "move --from host", "pause job",
                                  "env remove 1", "health --lock job"])
def test_singletons_without_verdicts_are_refused(old: OldReplica, release: str, line: str) -> None:
    old.routes["GET /api/singletons"] = PAGES[release]
    old.routes["GET /api/history"] = {"changes": [], "revision": 1}
    old.routes["GET /metrics/locks"] = b'\ncallsign_lock_held{name="job"} 1\n'
    assert_needs_upgrade(old.run(line))
    assert old.writes() == []


def test_a_pause_does_not_wait_for_a_verdict_that_cannot_come(old: OldReplica) -> None:
    class Pages(dict):
        """An empty page of release 0.10.0 looks like a current one."""

        def __getitem__(self, start: str) -> object:
            if start == "GET /api/singletons" and old.writes():
                return PAGES["0.10.0"]
            return super().__getitem__(start)

    old.routes = Pages(old.routes)
    old.routes["GET /api/singletons"] = {"singletons": [], "reports": True, "revision": 1}
    old.routes["POST /api/singletons/pause"] = {"changed": True, "revision": 2}
    done = old.run("pause job --force")
    assert done.returncode == UNKNOWN and MESSAGE in done.stderr


@pytest.mark.parametrize("line", ["status", "member list"])
def test_the_members_are_shown(old: OldReplica, line: str) -> None:
    done = old.run(line)
    assert done.returncode == DONE
    assert old.address in done.stdout


def test_members_can_be_changed(old: OldReplica) -> None:
    assert old.run("member add 2", old.address, old.address).returncode == DONE
    assert old.run("member remove 2").returncode == DONE
    assert old.writes() == ["POST /api/cluster/members", "DELETE /api/cluster/members/2"]


def test_doctor_asks_for_an_upgrade(old: OldReplica) -> None:
    done = old.run("doctor")
    assert "replica 1 runs a release before 0.12.0" in done.stdout
    assert done.stderr == ""


def test_a_backup_is_saved(old: OldReplica, tmp_path: pathlib.Path) -> None:
    assert old.run("snapshot save", tmp_path / "backup").returncode == DONE
    assert (tmp_path / "backup").read_bytes() == BACKUP
