"""A leadership depends on proof, and not on the absence of an event: docs/safety.md, "Leaders"."""

import contextlib
import http.server
import subprocess
import threading

import api
import cluster as clusters
from cluster import eventually
from command import DONE, REFUSED, UNAVAILABLE, callsign, url

WORK = ["--", "sh", "-c", "echo $$; exec sleep 600"]


class Proxy(http.server.BaseHTTPRequestHandler):
    """Passes requests on, without their Idempotency-Key. Streams stay silent. `server.drops` says
    which answers are lost."""

    def forward(self):
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        if self.path.startswith("/api/watch"):
            self.rfile.read(1)  # until the client leaves
            return
        conditions = {k: v for k, v in self.headers.items() if k.startswith("If-")}
        answer = self.server.replica.ask(self.command, self.path, body or None, conditions)
        if not self.server.drops(self):
            with contextlib.suppress(OSError):
                self.send_response_only(answer.status)
                for header in answer.headers.items():
                    self.send_header(*header)
                self.send_header("Connection", "close")
                self.end_headers()
                self.wfile.write(answer.body)

    do_GET = do_PUT = do_POST = do_DELETE = forward


@contextlib.contextmanager
def proxy(replica):
    with http.server.ThreadingHTTPServer((api.HOST, 0), Proxy) as server:
        server.replica, server.drops = replica, lambda _: False
        server.url = f"http://{api.HOST}:{server.server_address[1]}"
        threading.Thread(target=server.serve_forever, daemon=True).start()
        yield server
        server.shutdown()


@contextlib.contextmanager
def candidate(endpoint, name, *more):
    with subprocess.Popen([clusters.COMMAND, "run", name, "--endpoint", endpoint, *more], text=True,
                          stdin=subprocess.DEVNULL, stdout=subprocess.PIPE) as process:
        try:
            yield process
        finally:
            process.kill()


def test_a_leader_without_events_notices_its_removal(shared, name):
    """Its heartbeats are still answered."""
    with proxy(shared[1]) as way, candidate(way.url, name, *WORK) as leader:
        leader.stdout.readline()
        assert callsign("remove", name, endpoints=[shared[2]]).returncode == DONE
        assert leader.wait(clusters.WAIT_S) == UNAVAILABLE


def test_a_candidate_waits_for_a_leader_whose_name_was_removed(new_cluster):
    """The leader gets no answer any more, so it works until its time is over."""
    replica = new_cluster(1).start().wait_ready()[1]
    with proxy(replica) as way, candidate(way.url, "a", "--ttl", "6", *WORK) as leader:
        ended = ["--", "test", "!", "-e", f"/proc/{int(leader.stdout.readline())}"]
        with candidate(url(replica), "a", *ended) as second:
            eventually("it waits", lambda: replica.metric("callsign_watches") == 1)
            way.drops = lambda _: True
            assert callsign("remove", "a", endpoints=[replica]).returncode == DONE
            assert second.wait(clusters.WAIT_S) == DONE
        assert leader.wait(clusters.WAIT_S) == UNAVAILABLE


def test_a_registration_whose_answer_was_lost(shared, name):
    """The candidate does not wait for itself, and leads with another node."""
    lost = []

    def drops(request):
        if request.path.startswith("/api/registry") and request.command != "GET" and not lost:
            lost.append(shared[1].ask("GET", f"/api/registry/{api.quote(name)}").json())
            return True
        return False
    with proxy(shared[1]) as way:
        way.drops = drops
        done = callsign("run", name, "--ttl", 600, "--endpoint", way.url, "--", "printenv",
                        "CALLSIGN_REVISION")
    assert int(done.stdout) > lost[0]["revision"]
    assert shared[1].ask("GET", f"/api/nodes/{lost[0]['node_id']}").json()["state"] == "down"


def test_wait_0_tries_once(shared, name):
    once = ["run", name, "--wait", 0, "--endpoint", url(shared[2]), "--", "echo", "ran"]
    assert callsign(*once).stdout == "ran\n"
    with candidate(url(shared[1]), name, *WORK) as leader:
        leader.stdout.readline()
        refused = callsign(*once)
    assert refused.returncode == REFUSED and "ran" not in refused.stdout.splitlines()
