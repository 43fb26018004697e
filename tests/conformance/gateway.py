"""A gateway in front of one replica, which loses, delays or duplicates chosen requests and
responses."""

import dataclasses
import http.client
import http.server
import json
import re
import secrets
import select
import socket
import struct
import threading
import time

import api
import cluster as clusters

PASS = "pass"
LOSE_REQUEST = "lose request"  # and close the connection
LOSE_RESPONSE = "lose response"
IGNORE = "ignore"  # lose the request, and leave the connection open
NO_LEADER = "no leader"  # respond with 503, and leave the connection open
NO_ROUTE = "no route"  # the replica responds as one that is too old for the route
# These last until Gateway.release():
DELAY = "delay"  # the first request; its response and the other requests are lost
DELAY_RESPONSE = "delay response"
DUPLICATE = "duplicate"  # pass the request, and delay a copy of it

POLL_S = 0.05
MEMBERS = "Callsign-Members"


@dataclasses.dataclass
class Exchange:
    request: str  # the request line and the body
    arrived: float  # by time.monotonic()
    fault: str
    connection: int  # the client's port
    version: str | None  # of the client's list of members
    status: int = 0  # until the replica has responded
    body: bytes = b""

    def json(self):
        return json.loads(self.body)


class Gateway(http.server.ThreadingHTTPServer):
    """A context manager."""

    request_queue_size = 128

    def __init__(self, endpoint):
        super().__init__((api.HOST, 0), Handler)
        self.target = endpoint.removeprefix("http://")
        self.address = f"{api.HOST}:{self.server_port}"
        self.endpoint = f"http://{self.address}"
        self.lock, self.released = threading.Lock(), threading.Event()
        self.faults = {}  # by pattern
        self.latency_s = 0  # of each response
        self.evicts_keys = False  # a late request arrives with an unknown idempotency key
        self.members = None  # a list for all responses, instead of the replica's
        self.hidden_headers = set()  # of responses
        self.exchanges = []
        self.connections = set()  # the open ones
        self.connection_faults = {}  # by connection; they override the others
        self.delayed = 0  # requests that the replica has not yet responded to
        threading.Thread(target=self.serve_forever, args=[0.02], daemon=True).start()

    def __exit__(self, *_):
        self.released.set()
        self.shutdown()
        self.server_close()
        for exchange in self.exchanges[-40:]:
            print(exchange)  # shown if the test fails

    def set(self, fault, pattern=""):
        """For the following requests whose method, path or body match. The others pass."""
        with self.lock:
            self.faults = {pattern: fault}

    def add(self, fault, pattern):
        """As set(), but the present faults stay."""
        with self.lock:
            self.faults[pattern] = fault

    def begin_exchange(self, request, connection, version):
        exchange = Exchange(request, time.monotonic(), PASS, connection, version)
        with self.lock:
            pattern = next((one for one in self.faults if re.search(one, request)), None)
            exchange.fault = self.faults.get(pattern, PASS)
            exchange.fault = self.connection_faults.get(connection, exchange.fault)
            if exchange.fault in (DELAY, DUPLICATE):
                self.delayed += 1
            if exchange.fault == DELAY:
                self.faults[pattern] = LOSE_REQUEST
            self.exchanges.append(exchange)
        return exchange

    def seen(self, pattern, since=0):
        return [one for one in self.exchanges
                if one.arrived >= since and re.search(pattern, one.request)]

    def interrupt(self, fault, pattern):
        """Waits for requests that wait at the replica, and gives them a fault. With IGNORE, the
        replica gets a reset and the client nothing, as when a firewall forgets a connection."""
        def find():
            return [one for one in self.seen(pattern) if one.status == 0 and one.fault == PASS]
        waiting = clusters.eventually(f"a request like {pattern} waits", find)
        for exchange in waiting:
            exchange.fault = fault
        return waiting

    def spoil_connections(self, fault):
        """For the following requests on the connections that are open now."""
        with self.lock:
            self.connection_faults = dict.fromkeys(self.connections, fault)

    def forget_connections(self):
        """All open connections go silent. New ones work."""
        self.spoil_connections(IGNORE)
        with self.lock:
            for exchange in self.exchanges:
                if exchange.status == 0:
                    exchange.fault = IGNORE

    def release(self):
        """Returns when the replica has responded to all delayed requests."""
        self.released.set()
        clusters.eventually("the late requests have arrived", lambda: self.delayed == 0)

    def send(self, request):
        replica = http.client.HTTPConnection(self.target, timeout=clusters.WAIT_S)
        replica.request(*request)
        return replica

    def send_late(self, request):
        self.released.wait()
        *parts, headers = request
        if self.evicts_keys:
            headers = {name: secrets.token_hex(8) if name.lower() == "idempotency-key" else text
                       for name, text in headers.items()}
        replica = self.send((*parts, headers))
        replica.getresponse().read()
        replica.close()
        with self.lock:
            self.delayed -= 1

    def handle_error(self, *_):
        """A client may close a connection that it does not need any more."""


class Handler(http.server.BaseHTTPRequestHandler):
    def handle(self):
        self.server.connections.add(self.client_address[1])
        try:
            super().handle()
        finally:
            self.server.connections.discard(self.client_address[1])

    def forward(self):
        gateway = self.server
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        version = self.headers[MEMBERS]
        if gateway.members is not None:
            del self.headers[MEMBERS]
        request = (self.command, self.path, body, dict(self.headers))
        exchange = gateway.begin_exchange(self.requestline + body.decode(), self.client_address[1],
                                          version)
        self.close_connection = True  # unless the client gets a response
        if exchange.fault == NO_LEADER:
            self.respond_no_leader(exchange)
            return
        if exchange.fault == NO_ROUTE:
            request = (self.command, "/api/no-such-route", body, dict(self.headers))
        if exchange.fault == DELAY:
            gateway.send_late(request)
            return
        if exchange.fault == DUPLICATE:
            threading.Thread(target=gateway.send_late, args=[request], daemon=True).start()

        response = None
        if exchange.fault not in (LOSE_REQUEST, IGNORE):
            response = self.ask_replica(request, exchange)
        if exchange.fault == IGNORE:
            self.rfile.read()
        elif response is not None and exchange.fault != LOSE_RESPONSE:
            self.respond(response, exchange)

    def ask_replica(self, request, exchange):
        """Returns None if there is nothing left to pass on."""
        replica = self.server.send(request)
        replica.sock.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
        response = None
        while response is None and exchange.fault not in (LOSE_REQUEST, IGNORE):
            readable, _, _ = select.select([replica.sock, self.connection], [], [], POLL_S)
            if replica.sock in readable:
                response = replica.getresponse()
                if response.headers["Content-Type"] == "text/event-stream":
                    self.pass_stream(response, exchange)
                    return None
                exchange.body = response.read()
                exchange.status = response.status
            elif readable:
                exchange.fault = LOSE_REQUEST
        replica.close()
        return response

    def respond(self, response, exchange):
        if exchange.fault == DELAY_RESPONSE:
            self.server.released.wait()
        time.sleep(self.server.latency_s)
        self.close_connection = False
        self.pass_head(response)
        self.wfile.write(exchange.body)

    def respond_no_leader(self, exchange):
        exchange.status = 503
        exchange.body = json.dumps({"status": 503, "code": "no_leader", "message": "none"}).encode()
        self.close_connection = False
        self.send_response_only(exchange.status)
        self.send_header("Content-Type", "application/problem+json")
        self.send_header("Content-Length", len(exchange.body))
        self.send_header("Callsign-Served-By", 1)
        self.send_header("Retry-After", 1)
        self.end_headers()
        self.wfile.write(exchange.body)

    def pass_stream(self, response, exchange):
        with response:
            self.pass_head(response)
            while (data := response.fp.read1()) and exchange.fault == PASS:
                self.wfile.write(data)

    def pass_head(self, response):
        self.send_response_only(response.status)
        for name, value in response.headers.items():
            if name not in self.server.hidden_headers:
                self.send_header(name, value)
        if self.server.members is not None:
            self.send_header(MEMBERS, self.server.members)
        self.end_headers()

    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True
    do_GET = do_HEAD = do_PUT = do_POST = do_DELETE = forward  # noqa: N815
