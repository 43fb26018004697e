"""Clients find the holder through HAProxy, with the configuration that docs/run.md shows."""

import contextlib
import http.client
import pathlib
import re
import subprocess
import sys
from collections.abc import Iterator

import pytest

import cluster as clusters
from command import callsign, url
from helpers.monitoring import needs
from helpers.run_candidates import await_waiters, candidate
from helpers.run_services import steer
from helpers.tutorial import manual_line

pytestmark = pytest.mark.manual

HOST = "127.0.0.1"
UNAVAILABLE = "status 503"
# It responds with its port. Its health check passes only while a file exists.
SERVICE = """
import http.server, os, sys
port, ready = sys.argv[1:]

class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        is_starting = self.path == "/healthz" and not os.path.exists(ready)
        self.send_response_only(500 if is_starting else 200)
        self.end_headers()
        self.wfile.write(port.encode())

class Server(http.server.ThreadingHTTPServer):
    def handle_error(self, *_):
        pass  # HAProxy resets the connections of its checks

Server(("127.0.0.1", int(port)), Handler).serve_forever()
"""


@contextlib.contextmanager
def haproxy(folder: pathlib.Path, first: int, second: int) -> Iterator[int]:
    """Runs the page's configuration with local addresses, and yields the port for clients."""
    page = (clusters.TOP / "docs/run.md").read_text(encoding="utf-8")
    config, = re.findall(r"(?ms)^defaults$.*?(?=^```)", page)
    port = clusters.free_port()
    for shown, local in (":80\n", port), ("10.0.0.11:8080\n", first), ("10.0.0.12:8080\n", second):
        assert config.count(shown) == 1
        config = config.replace(shown, f"{HOST}:{local}\n")
    assert "10.0.0." not in config
    path = folder / "haproxy.cfg"
    path.write_text(config, encoding="utf-8")
    with subprocess.Popen([needs("haproxy"), "-db", "-f", path]) as process:
        try:
            yield port
        finally:
            process.kill()


def fetch(port: int) -> str:
    """Returns the body of a success, and otherwise what has gone wrong."""
    connection = http.client.HTTPConnection(HOST, port, timeout=clusters.WAIT_S)
    with contextlib.closing(connection):
        try:
            connection.request("GET", "/")
            response = connection.getresponse()
            body = response.read().decode()
        except (OSError, http.client.HTTPException) as error:
            return repr(error)
    return body if response.status == 200 else f"status {response.status}"


def await_responses(port: int, expected: str) -> None:
    """Several in a row, so that HAProxy would have tried each host that it believes to be up."""
    clusters.eventually(f"each response is {expected}",
                        lambda: all(fetch(port) == expected for _ in range(6)),
                        clusters.LONG_WAIT_S)


def test_haproxy_follows_a_move_and_a_crash(shared: clusters.Cluster, name: str,
                                            folder: pathlib.Path) -> None:
    options, _ = manual_line("/usr/local/bin/web")
    first, second = clusters.free_port(), clusters.free_port()

    def words(port: int) -> list[str]:
        return [*options, "--address", f"{HOST}:{port}", "--",
                sys.executable, "-c", SERVICE, str(port), str(folder / f"ready-{port}")]

    def locate() -> str:
        found = callsign("get", name, "--locate", endpoints=shared)
        return str(found.stdout.split("\t")[5].strip())

    (folder / f"ready-{first}").touch()
    with haproxy(folder, first, second) as proxy, candidate(url(shared[1]), name, *words(first)):
        await_responses(proxy, str(first))
        with candidate(url(shared[2]), name, *words(second)) as successor:
            await_waiters(shared[1], name, 1)
            assert locate() == f"{HOST}:{first}"

            # A lookup returns a holder that is not ready yet, but HAProxy does not use it.
            steer(shared[3], "move", name)
            await_responses(second, str(second))
            assert locate() == f"{HOST}:{second}"
            await_responses(proxy, UNAVAILABLE)
            (folder / f"ready-{second}").touch()
            await_responses(proxy, str(second))

            await_waiters(shared[1], name, 1)
            successor.kill()
            await_responses(proxy, str(first))
            assert locate() == f"{HOST}:{first}"
