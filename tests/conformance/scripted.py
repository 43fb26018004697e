"""A server with scripted responses."""

import http.server
import json
import threading
import time

import drivers

import api
import sandboxes

GET, PUT, REMOVE = ("get", "a"), ("put", "a", 3, 42), ("remove", "a")
HANG_UP, SILENCE = "hang up", "silence"


def entry(status=200, node=3, process=42):
    body = {"node_id": node, "process_id": process, "name": "a", "env_id": 1, "revision": 7}
    headers = {"Content-Type": "application/json", "Callsign-Served-By": "1",
               "Callsign-Revision": "7"}
    return status, headers, json.dumps(body)


def problem(status, code):
    body = {"type": f"urn:callsign:problem:{code}", "title": code, "status": status, "detail": code,
            "code": code, "message": code}
    headers = {"Content-Type": "application/problem+json", "Callsign-Served-By": "1"}
    return status, headers, json.dumps(body)


NO_LEADER, UNKNOWN = problem(503, "no_leader"), problem(504, "outcome_unknown")


class Script(http.server.ThreadingHTTPServer):
    """Gives prepared responses, and records the time, path and key of each request."""

    def __init__(self, responses):
        super().__init__((api.HOST, 0), Handler)
        self.responses, self.requests, self.lock = responses, [], threading.Lock()
        threading.Thread(target=self.serve_forever, args=[0.02], daemon=True).start()

    def next_response(self):
        return self.responses[min(len(self.requests), len(self.responses) - 1)]

    def call(self, *arguments, **options):
        return self.run(*arguments, **options).stdout.strip()

    def run(self, client, folder, words, **options):
        env = {**sandboxes.environment(folder),
               "CALLSIGN_ENDPOINTS": f"http://{api.HOST}:{self.server_port}"}
        try:
            return drivers.run(client, env, *words, **options)
        finally:
            self.shutdown()
            self.server_close()

    def handle_error(self, *_):
        """A client may close a connection that it does not need any more."""


class Handler(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def respond(self):
        self.rfile.read(int(self.headers.get("Content-Length", 0)))
        script = self.server
        with script.lock:
            response = script.next_response()
            script.requests.append((time.monotonic(), self.path, self.headers["Idempotency-Key"]))
        self.close_connection = True
        if response is SILENCE:
            self.rfile.read()  # until the client closes the connection
        elif response is not HANG_UP:
            self.send(*response)

    def send(self, status, headers, body):
        self.send_response(status)
        for name, value in {**headers, "Content-Length": len(body), "Connection": "close"}.items():
            self.send_header(name, value)
        self.end_headers()
        self.wfile.write(body.encode())

    do_GET = do_PUT = do_POST = do_DELETE = respond  # noqa: N815

    def log_message(self, *_):
        pass
