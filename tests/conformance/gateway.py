"""A gateway in front of one replica, which loses or delays chosen requests."""

import http.client
import http.server
import threading

import api
import cluster as clusters

PASS, LOSE_REQUEST, LOSE_RESPONSE, DELAY = "pass", "lose request", "lose response", "delay"


class Gateway(http.server.ThreadingHTTPServer):
    """A context manager. It does not pass on event streams."""

    def __init__(self, endpoint):
        super().__init__((api.HOST, 0), Handler)
        self.target = endpoint.removeprefix("http://")
        self.endpoint = f"http://{api.HOST}:{self.server_port}"
        self.lock, self.released = threading.Lock(), threading.Event()
        self.fault, self.text = PASS, ""
        self.delayed = 0  # requests that the replica has not yet responded to
        threading.Thread(target=self.serve_forever, args=[0.02], daemon=True).start()

    def __exit__(self, *_):
        self.released.set()
        self.shutdown()
        self.server_close()

    def set(self, fault, text=""):
        """For the following requests that have the text in their method, path or body. DELAY
        applies to the first of them, and the others are lost."""
        with self.lock:
            self.fault, self.text = fault, text

    def choose_fault(self, request):
        with self.lock:
            fault = self.fault if self.text in request else PASS
            if fault == DELAY:
                self.delayed += 1
                self.fault = LOSE_REQUEST
            return fault

    def release(self):
        """Returns when the replica has responded to all delayed requests."""
        self.released.set()
        clusters.eventually("the late requests have arrived", lambda: self.delayed == 0)

    def handle_error(self, *_):
        """A client may close a connection that it does not need any more."""


class Handler(http.server.BaseHTTPRequestHandler):
    def forward(self):
        gateway = self.server
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        fault = gateway.choose_fault(self.requestline + body.decode())
        if fault == LOSE_REQUEST:
            return
        if fault == DELAY:
            gateway.released.wait()
        replica = http.client.HTTPConnection(gateway.target, timeout=clusters.WAIT_S)
        replica.request(self.command, self.path, body, dict(self.headers))
        response = replica.getresponse()
        content = response.read()
        replica.close()
        with gateway.lock:
            gateway.delayed -= fault == DELAY
        if fault == PASS:
            self.send_response_only(response.status)
            for name, value in {**response.headers, "Connection": "close"}.items():
                self.send_header(name, value)
            self.end_headers()
            self.wfile.write(content)

    protocol_version = "HTTP/1.1"
    do_GET = do_PUT = do_POST = do_DELETE = forward  # noqa: N815

    def handle(self):
        self.handle_one_request()
