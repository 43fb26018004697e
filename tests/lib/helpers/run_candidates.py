"""Lets several `callsign run` compete, also behind a faulty proxy."""

import contextlib
import http.server
import queue
import subprocess
import threading

import api
import cluster as clusters
from cluster import eventually

WORK = ["--", "sh", "-c", "echo $$; exec sleep 600"]


class Proxy(http.server.BaseHTTPRequestHandler):
    """Passes requests on, without their Idempotency-Key. Streams and the long poll for locks stay
    silent, and are put into `server.silenced`. `server.drops` says which answers are lost."""

    def forward(self):
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        if self.path.startswith("/api/watch") or "/locks" in self.path and "wait=" in self.path:
            self.server.silenced.put(self.path)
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
        server.silenced = queue.Queue()
        server.url = f"http://{api.HOST}:{server.server_address[1]}"
        threading.Thread(target=server.serve_forever, daemon=True).start()
        yield server
        server.shutdown()


@contextlib.contextmanager
def candidate(endpoint, name, *more, program=clusters.COMMAND):
    with subprocess.Popen([program, "run", name, "--endpoint", endpoint, *more], text=True,
                          stdin=subprocess.DEVNULL, stdout=subprocess.PIPE) as process:
        try:
            yield process
        finally:
            process.kill()


def tickets(replica, name):
    return replica.ask("GET", f"/api/locks?name={api.quote(name)}").json()["locks"]


def await_waiters(replica, name, count):
    eventually("they wait", lambda: [t["state"] for t in tickets(replica, name)].count(
        "waiting") == count)


def after(leader):
    """A command that fails if the WORK of the leader still runs."""
    return ["--", "test", "!", "-e", f"/proc/{int(leader.stdout.readline())}"]
