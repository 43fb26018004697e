"""The commands of the Helm chart obey Retry-After, which a scripted API server sends."""

import http.server
import os
import shutil
import signal
import ssl
import subprocess
import threading
import time

import pytest

import api
import certs
import cluster as clusters

UNAVAILABLE = 4
ACCOUNT = "/var/run/secrets/kubernetes.io/serviceaccount"
IN_POD = f'mount -t tmpfs none /var/run; mkdir -p {ACCOUNT}; cp account/* {ACCOUNT}; exec "$@"'
BODY = b'{"message": "too many requests"}'
RESTORE = "restore callsign backups first --with-config-map"
PUBLISH = "publish callsign . https://callsign:8101 --with-config-map"


class Overloaded(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        self.server.arrivals.append(time.monotonic())
        self.send_response(429)
        self.send_header("Retry-After", str(self.server.retry_after_s))
        self.send_header("Content-Length", str(len(BODY)))
        self.end_headers()
        self.wfile.write(BODY)


@pytest.fixture
def server(folder):
    certs.make(folder, "http", api.HOST)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(folder / "http.crt", folder / "http.key")
    with http.server.HTTPServer((api.HOST, 0), Overloaded) as made:
        made.socket = context.wrap_socket(made.socket, server_side=True)
        made.arrivals = []
        threading.Thread(target=made.serve_forever).start()
        yield made
        made.shutdown()


@pytest.fixture
def start(folder, server):
    """Starts `callsign kubernetes` with a service account. No replica runs."""
    if clusters.run("unshare", "--mount", "true").returncode != 0:
        pytest.skip("needs a mount namespace")
    account = folder / "account"
    account.mkdir()
    shutil.copy(folder / "ca.crt", account)
    (account / "token").write_text("token")
    (account / "namespace").write_text("default")
    env = {"PATH": os.environ["PATH"], "KUBERNETES_SERVICE_HOST": api.HOST,
           "KUBERNETES_SERVICE_PORT": str(server.server_port)}
    locks, started = [], []
    endpoint = f"--endpoint=https://{api.HOST}:{clusters.free_port(locks)}"

    def run(line):
        command = ["unshare", "--mount", "sh", "-ec", IN_POD, "sh", clusters.COMMAND, "kubernetes",
                   *line.split(), endpoint]
        started.append(subprocess.Popen(command, cwd=folder, env=env, stderr=subprocess.PIPE))
        return started[-1]

    yield run
    for process in started:
        process.kill()
        process.communicate()


@pytest.mark.parametrize("line", [PUBLISH, RESTORE])
def test_a_retry_comes_no_earlier_than_asked(server, start, line):
    server.retry_after_s = 2  # longer than the commands' own pause
    process = start(f"{line} --timeout=600")
    clusters.eventually("it retries", lambda: len(server.arrivals) >= 2)
    assert server.arrivals[1] - server.arrivals[0] >= server.retry_after_s
    process.terminate()
    assert process.wait(clusters.WAIT_S) == -signal.SIGTERM


def test_a_hook_keeps_its_time_limit(server, start):
    server.retry_after_s = 3600
    process = start(f"{RESTORE} --timeout=2")
    assert process.wait(clusters.WAIT_S) == UNAVAILABLE
    assert b"too many requests" in process.stderr.read()
    assert len(server.arrivals) == 1
