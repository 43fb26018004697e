"""Helpers of the tests."""

import contextlib
import dataclasses
import http.client
import http.server
import json
import logging
import os
import queue
import subprocess
import sys
import threading
import time
import urllib.error
import urllib.request
from pathlib import Path

import callsign

LIMIT = 60  # for everything that is expected to happen
DRIVER = Path(__file__).with_name("driver.py")


def until(condition):
    """Returns the first true result of `condition`."""
    deadline = time.monotonic() + LIMIT
    while not (result := condition()):
        assert time.monotonic() < deadline, "the condition was not met"
        time.sleep(0.02)
    return result


def by_name(sandbox):
    """The settings of a sandbox with a host name, for which a client needs its resolver."""
    endpoints = [endpoint.replace("127.0.0.1", "localhost") for endpoint in sandbox.endpoints]
    return dataclasses.replace(sandbox.settings, endpoints=endpoints)


def holder(client, name):
    try:
        return client.get(name)
    except callsign.NotFound:
        return None


def http_json(sandbox, path, body=None):
    data = None if body is None else json.dumps(body).encode()
    request = urllib.request.Request(sandbox.endpoints[0] + path, data,
                                     {"Content-Type": "application/json"})
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    try:
        response = opener.open(request, timeout=LIMIT)
    except urllib.error.HTTPError as error:
        response = error
    with response:
        return json.load(response)


def tickets_on(sandbox, name, env_id=1):
    return http_json(sandbox, f"/api/locks?env_id={env_id}&name={name}")["locks"]


def has_locks(sandbox):
    return "locks" in http_json(sandbox, "/api/locks?name=any")


def end_lease(sandbox, node_id):
    subprocess.run(command("node", "down", "--force", node_id), env=os.environ | sandbox.environ,
                   check=True, stdout=subprocess.DEVNULL)


def warnings_of(caplog, subject):
    """What a program that has not configured logging would show."""
    lines = [record.getMessage() for record in caplog.records if record.levelno >= logging.WARNING]
    return [line for line in lines if subject in line]


def take(watch, count):
    events = [watch.next(LIMIT) for _ in range(count)]
    return [(event.kind, event.name) for event in events]


def command(*arguments):
    return [os.environ.get("CALLSIGN_BIN", "callsign"), *map(str, arguments)]


@contextlib.contextmanager
def spawn(*arguments, **options):
    with subprocess.Popen(arguments, stdout=subprocess.PIPE, text=True, **options) as process:
        try:
            yield process
        finally:
            process.kill()


def run_python(source, timeout=2 * LIMIT):
    done = subprocess.run([sys.executable, "-c", source], capture_output=True, text=True,
                          timeout=timeout)
    assert (done.returncode, done.stderr) == (0, ""), done.stderr
    return done.stdout


def problem(status, code):
    return status, {"code": code, "message": code}, {"Callsign-Served-By": "1"}


@contextlib.contextmanager
def scripted(*responses, tls=None, by_path=None):
    """A server for responses that a replica cannot be made to give. It repeats the last one.

    A response is (status, body[, headers]), or None to close the connection. The server has the
    attributes `url` and `requests`. `by_path` has fixed responses for some paths.
    """

    class Handler(http.server.BaseHTTPRequestHandler):
        def respond(self):
            self.rfile.read(int(self.headers.get("Content-Length", 0)))
            server.requests.append((self.path, self.headers))
            response = responses[min(len(server.requests), len(responses)) - 1]
            if by_path:
                response = by_path.get(self.path.partition("?")[0], response)
            if response is not None:
                status, body, *headers = response
                self.send_response(status)
                for header in dict(*headers).items():
                    self.send_header(*header)
                self.end_headers()
                self.wfile.write((body if isinstance(body, str) else json.dumps(body)).encode())

        do_GET = do_POST = do_PUT = do_DELETE = respond

        def log_message(self, *_):
            pass

    with http.server.HTTPServer(("127.0.0.1", 0), Handler) as server:
        server.url, server.requests = f"http://127.0.0.1:{server.server_port}", []
        if tls:
            server.socket = tls.wrap_socket(server.socket, server_side=True)
            server.url = f"https://localhost:{server.server_port}"
        thread = threading.Thread(target=server.serve_forever, args=[0.02])
        thread.start()
        try:
            yield server
        finally:
            server.shutdown()
            thread.join()


class Delayed:
    """A request in a relay. It can reach the replica even after its client has disconnected."""

    def __init__(self, replica, handler):
        self.path, self.headers = handler.path, handler.headers
        self.body = handler.rfile.read(int(self.headers.get("Content-Length", 0)))
        self.response = None
        self.finished = threading.Event()
        self._replica, self._method = replica, handler.command

    def forward(self):
        """Sends the request to the replica, and returns the status. The client still waits."""
        with contextlib.closing(http.client.HTTPConnection(self._replica, timeout=LIMIT)) as link:
            link.request(self._method, self.path, self.body, dict(self.headers))
            with link.getresponse() as response:
                self.response = response.status, response.getheaders(), response.read()
        return self.response[0]

    def deliver(self):
        """Forwards the request unless that has happened, and lets the client have the response."""
        if self.response is None:
            self.forward()
        self.finished.set()
        return self.response[0]


@contextlib.contextmanager
def relay(sandbox, delays):
    """A proxy for the first replica. It keeps each request for which `delays(request)` is true.

    The server has the attributes `url`, `requests`, and `delayed`, which is a queue of `Delayed`.
    """

    class Handler(http.server.BaseHTTPRequestHandler):
        def respond(self):
            request = Delayed(sandbox.endpoints[0].removeprefix("http://"), self)
            server.requests.append(request)
            if server.delays(request):
                server.delayed.put(request)
                request.finished.wait()
            else:
                request.forward()
            if request.response is not None:
                with contextlib.suppress(ConnectionError):
                    self.pass_on(*request.response)

        def pass_on(self, status, headers, body):
            self.send_response_only(status)
            for header in {**dict(headers), "Connection": "close"}.items():
                self.send_header(*header)
            self.end_headers()
            self.wfile.write(body)

        do_GET = do_POST = do_PUT = do_DELETE = respond

    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        server.url, server.requests = f"http://127.0.0.1:{server.server_port}", []
        server.delays, server.delayed = delays, queue.Queue()
        thread = threading.Thread(target=server.serve_forever, args=[0.02])
        thread.start()
        try:
            yield server
        finally:
            server.shutdown()
            thread.join()
            for request in server.requests:
                request.finished.set()
