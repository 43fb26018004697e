"""Hosts with prepared responses about their cluster. Host N has the address 127.0.1.N:8101, so they
need a network of their own."""

import collections
import dataclasses
import hashlib
import http.server
import json
import socket
import socketserver
import threading
import urllib.parse

from layout_network import HTTP_PORT

OWN, OTHER, THIRD = "a" * 32, "b" * 32, "c" * 32
CLUSTER, MEMBERS = "Callsign-Cluster", "Callsign-Members"
STALLS_SURVEYS = "stalls surveys"  # never responds, and hangs up on all other requests
ENTRY = {"node_id": 3, "process_id": 42, "name": "a", "env_id": 1, "revision": 7}


def ip_of(number: int) -> str:
    return f"127.0.1.{number}"


def address_of(number: int) -> str:
    return f"{ip_of(number)}:{HTTP_PORT}"


@dataclasses.dataclass(frozen=True)
class Replica:
    """In the cluster OWN no name is registered, and in the others every name is."""

    cluster: str
    members: tuple[int, ...]
    proxy_to: int | None = None  # the host is only a proxy for this member
    alias_of: int | None = None  # the host is a second IP address of this member
    refuses_token: bool = False
    is_cut_off: bool = False
    ignores_header: bool = False  # Callsign-Cluster, as release 0.7.0 does
    only_surveys: bool = False  # hangs up on all other requests

    def list_at(self, host: int) -> dict:
        number = self.proxy_to or self.alias_of or host
        version = hashlib.sha256(f"{self.cluster}{self.members}".encode()).hexdigest()[:16]
        return {"version": version, "cluster": self.cluster,
                "addresses": [address_of(member) for member in self.members],
                "self": address_of(number) if number in self.members else "",
                "local": address_of(self.proxy_to or host)}


class Hosts:
    def __init__(self) -> None:
        self.script = {}  # a Replica or STALLS_SURVEYS, by number
        self.servers = {}  # by number
        self.surveys = collections.Counter()  # by number; those that OWN gets are not counted
        self.used = set()  # the clusters that have accepted any other request
        self.written = set()  # those that have carried out a write

    def play(self, script: dict) -> None:
        """The hosts that the script omits refuse connections."""
        for number in script.keys() - self.servers.keys():
            self.servers[number] = Server(self, number)
        self.script = script
        for number in self.servers.keys() - script.keys():
            self.servers.pop(number).stop()


class Server(socketserver.ThreadingTCPServer):
    allow_reuse_address = True
    daemon_threads = True
    request_queue_size = 128

    def __init__(self, hosts: Hosts, number: int) -> None:
        super().__init__((ip_of(number), HTTP_PORT), Handler)
        self.hosts, self.number = hosts, number
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def stop(self) -> None:
        self.socket.shutdown(socket.SHUT_RD)  # wakes the thread
        self.shutdown()
        self.server_close()

    def handle_error(self, *_):
        """A client may close a connection that it does not need any more."""


class Handler(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def respond(self) -> None:
        self.rfile.read(int(self.headers.get("Content-Length", 0)))
        self.close_connection = True
        self.query = dict(urllib.parse.parse_qsl(self.path.partition("?")[2]))
        self.is_survey = self.query.keys() - {"cluster"} == {"limit"}
        self.extra_headers = {}
        replica = self.server.hosts.script.get(self.server.number)
        if replica is STALLS_SURVEYS and self.is_survey:
            self.rfile.read()  # until the client closes the connection
        elif isinstance(replica, Replica) and (self.is_survey or not replica.only_surveys):
            self.admit(replica)

    def admit(self, replica: Replica) -> None:
        """Follows "Learn the members" in docs/api/cluster.md."""
        header = None if replica.ignores_header else self.headers[CLUSTER]
        named = self.query.get("cluster", header)
        if self.is_survey and replica.cluster != OWN:
            self.server.hosts.surveys[self.server.number] += 1
        if named in ("*", replica.cluster):
            self.extra_headers[CLUSTER] = replica.cluster

        if named not in (None, "*", replica.cluster):
            self.refuse(421, "wrong_cluster")
        elif replica.refuses_token:
            self.refuse(401, "unauthorized")
        elif replica.is_cut_off:
            self.refuse(503, "no_leader")
        else:
            members = replica.list_at(self.server.number)
            if self.headers[MEMBERS] not in (None, members["version"]):
                self.extra_headers[MEMBERS] = json.dumps(members, separators=(",", ":"))
            self.carry_out(replica.cluster, named)

    def carry_out(self, cluster: str, named: str | None) -> None:
        if not self.is_survey:
            self.server.hosts.used.add(cluster)
        if not self.path.startswith(("/api/registry", "/api/values")):
            self.refuse(503, "no_leader")  # the lease and the watch of an Erlang node
        elif self.command != "GET":
            self.write(cluster, named)
        elif "limit" in self.query:
            self.send(200, {"entries": [], "revision": 7})
        elif cluster == OWN:
            self.refuse(404, "process_not_found")
        else:
            self.send(200, ENTRY)

    def write(self, cluster: str, named: str | None) -> None:
        """OWN refuses a write until the client knows its cluster, and then loses the response."""
        if cluster == OWN and named is None:
            self.refuse(503, "no_leader")
            return
        self.server.hosts.written.add(cluster)
        if cluster != OWN:
            self.send(201, ENTRY)

    def refuse(self, status: int, code: str) -> None:
        self.extra_headers["Content-Type"] = "application/problem+json"
        self.send(status, {"type": f"urn:callsign:problem:{code}", "title": code, "status": status,
                           "detail": code, "code": code, "message": code})

    def send(self, status: int, content: dict) -> None:
        body = json.dumps(content).encode()
        headers = {"Content-Type": "application/json", "Content-Length": len(body),
                   "Connection": "close", "Callsign-Served-By": 1, "Callsign-Revision": 7}
        self.send_response(status)
        for name, value in (headers | self.extra_headers).items():
            self.send_header(name, value)
        self.end_headers()
        self.wfile.write(body)

    do_GET = do_PUT = do_POST = do_DELETE = respond  # noqa: N815

    def log_message(self, *_):
        pass
