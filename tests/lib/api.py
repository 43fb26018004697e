"""Sends HTTP requests to one replica. Requests are never repeated."""

import functools
import http.client
import io
import json
import re
import socket
import urllib.parse

HOST = "127.0.0.1"
TIMEOUT_S = 10
CONTENT_LENGTH = re.compile(rb"^content-length: *([0-9]+)", re.I | re.M)


class Answer:
    """Status, headers and body of an answer."""

    def __init__(self, status, headers, body):
        self.status = status
        self._headers = headers  # parsed by http.client, or still bytes
        self.body = body

    @functools.cached_property
    def headers(self):
        """Parsed on demand, because that costs more CPU time than the rest of a request."""
        if isinstance(self._headers, bytes):
            return http.client.parse_headers(io.BytesIO(self._headers))
        return self._headers

    def json(self):
        return json.loads(self.body)

    @property
    def code(self):
        """The code of a problem; None for other answers."""
        try:
            return self.json().get("code")
        except (ValueError, AttributeError):
            return None

    @property
    def revision(self):
        return int(self.headers["Callsign-Revision"])

    def __repr__(self):
        return f"<{self.status} {self.body[:200]!r}>"


class NotSent(Exception):
    """The request was not sent."""


class Lost(Exception):
    """At least a part of the request was sent, and there is no answer."""


def quote(name):
    """A name as a path segment, with all special characters escaped."""
    raw = name if isinstance(name, bytes) else name.encode()
    return urllib.parse.quote(raw, safe="")


class Access:
    """How to reach a replica: with TLS if there is a context, and with a token if there is one."""

    def __init__(self, context=None, token=None):
        self.context = context
        self.token = token

    def connection(self, port, timeout):
        if self.context is None:
            return http.client.HTTPConnection(HOST, port, timeout=timeout)
        return http.client.HTTPSConnection(HOST, port, timeout=timeout, context=self.context)

    def socket(self, port, timeout):
        sock = connect(port, timeout)
        return self.context.wrap_socket(sock, server_hostname=HOST) if self.context else sock

    def sign(self, request):
        """Adds the token to the bytes of a request."""
        if not self.token:
            return request
        line, rest = request.split(b"\r\n", 1)
        return b"%s\r\nAuthorization: Bearer %s\r\n%s" % (line, self.token.encode(), rest)

    def headers(self, more):
        return {**({"Authorization": f"Bearer {self.token}"} if self.token else {}), **(more or {})}


class Api:
    """A connection to one replica, opened by the first request. Not for several threads."""

    def __init__(self, port, timeout=TIMEOUT_S, access=Access()):
        self.port = port
        self.timeout = timeout
        self.access = access
        self._connection = None

    def close(self):
        if self._connection is not None:
            self._connection.close()
            self._connection = None

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.close()

    def request(self, method, target, body=None, headers=None):
        """Returns an Answer, or raises NotSent or Lost. Sends bytes and text unchanged, and all
        other bodies as JSON."""
        if body is not None and not isinstance(body, (bytes, str)):
            body = json.dumps(body)
        if isinstance(body, str):
            body = body.encode()
        if self._connection is None:
            connection = self.access.connection(self.port, self.timeout)
            try:
                connection.connect()
            except OSError as error:
                raise NotSent(str(error)) from error
            self._connection = connection
        try:
            self._connection.request(method, target, body=body,
                                     headers=self.access.headers(headers))
            response = self._connection.getresponse()
            if response.headers.get("Content-Type") == "text/event-stream":
                self.close()  # the stream does not end: only its head is returned
                return Answer(response.status, response.headers, b"")
            answer = Answer(response.status, response.headers, response.read())
        except (OSError, http.client.HTTPException) as error:
            self.close()
            raise Lost(repr(error)) from error
        if response.will_close:
            self.close()
        return answer

    # Short forms of the most frequent requests.

    def put(self, name, node_id, process_id, headers=None, **more):
        body = {"name": name, "node_id": node_id, "process_id": process_id, **more}
        return self.request("POST", "/api/registry", body, headers)

    def get(self, name, query=""):
        return self.request("GET", f"/api/registry/{quote(name)}{query and '?' + query}")

    def remove(self, name, query="", headers=None):
        target = f"/api/registry/{quote(name)}{query and '?' + query}"
        return self.request("DELETE", target, headers=headers)

    def cluster(self):
        return self.request("GET", "/api/cluster").json()

    def metric(self, name):
        """The value of a metric without labels."""
        for line in self.request("GET", "/metrics").body.decode().splitlines():
            if line.startswith(name + " "):
                return float(line.split()[1])
        raise KeyError(name)


def connect(port, timeout=TIMEOUT_S):
    """A TCP connection to a replica."""
    sock = socket.create_connection((HOST, port), timeout=timeout)
    sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    return sock


def read_answer(stream, head=False):
    """Reads one answer from makefile("rb") of a socket. None if the stream has ended."""
    status_line = stream.readline()
    if not status_line:
        return None
    headers = b""
    while (line := stream.readline()) not in (b"\r\n", b""):
        headers += line
    found = CONTENT_LENGTH.search(headers)
    length = int(found[1]) if found and not head else 0
    return Answer(int(status_line.split()[1]), headers, stream.read(length))


def raw(port, request, timeout=TIMEOUT_S):
    """Sends bytes unchanged. Returns the Answer, or None if the connection closed without one."""
    with connect(port, timeout) as sock:
        try:
            sock.sendall(request)
        except (BrokenPipeError, ConnectionResetError):
            pass  # refused before it was complete: there may be an answer
        with sock.makefile("rb") as stream:
            try:
                return read_answer(stream)
            except ConnectionResetError:
                return None


def pipeline(port, requests, window=64, access=Access()):
    """Sends many requests on one connection, `window` of them before it reads their answers.
    Yields the answers in order."""
    with access.socket(port, 60) as sock, sock.makefile("rb") as stream:
        for start in range(0, len(requests), window):
            part = [access.sign(r) for r in requests[start:start + window]]
            sock.sendall(b"".join(part))
            for _ in part:
                yield read_answer(stream)


def post_json(target, value):
    """The bytes of a request with a JSON body, for pipeline()."""
    body = json.dumps(value).encode()
    return (b"POST %s HTTP/1.1\r\nHost: localhost\r\n"
            b"Content-Length: %d\r\n\r\n%s" % (target.encode(), len(body), body))


def post_bytes(name, node_id, process_id):
    """The bytes of a request that registers a name, for pipeline()."""
    return post_json("/api/registry", {"name": name, "node_id": node_id, "process_id": process_id})
