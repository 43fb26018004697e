"""The secured clusters of the benchmarks. Each one adds two methods to its class in systems.py:

    credentials()          the options with which a client authenticates
    all_wait(name, count)  whether the standby of `name` waits for `count` locks

Those with a Go client also have neighbour_credentials(), for the program of another team.
"""

import http.client
import pathlib
import socket
import ssl
import subprocess
import urllib.parse

import systems
from network import Network

Member = systems.Member


def make_certificate(certs: pathlib.Path, members: list[Member], *names: str) -> None:
    """Creates both.crt and both.key, which serve for clients and for servers, and both.pem with
    the two. The type of key is that of callsign's certificates."""
    hosts = ",".join({f"IP:{member.host}" for member in members} |
                     {f"DNS:{name}" for name in names})
    subprocess.run(
        ["openssl", "req", "-x509", "-config", "/dev/null", "-CA", "ca.crt", "-CAkey", "ca.key",
         "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-noenc", "-subj", "/CN=bench",
         "-addext", f"subjectAltName={hosts}",
         "-addext", "extendedKeyUsage=serverAuth,clientAuth",
         "-keyout", "both.key", "-out", "both.crt"], cwd=certs, check=True, capture_output=True)
    (certs / "both.pem").write_text((certs / "both.key").read_text() +
                                    (certs / "both.crt").read_text())


class Callsign(systems.Callsign):
    """TLS and a token for clients, and certificates on both sides between replicas."""

    title = "callsign"
    compiles_while_running = False

    def __init__(self, folder: pathlib.Path, network: Network | None = None) -> None:
        super().__init__(folder, secured=True, network=network)

    def connection(self, member: Member, timeout: float) -> http.client.HTTPConnection:
        return systems.connection(member, timeout)

    def credentials(self) -> list[object]:
        return ["--token", self.members[0].token]

    def neighbour_credentials(self) -> list[object]:
        return ["--token", self.neighbour_token]

    def all_wait(self, name: str, count: int) -> bool:
        member = self.leader()
        query = urllib.parse.urlencode({"name": name})
        tickets = systems.get_json(self.request(member, f"/api/locks?{query}")).get("locks", [])
        if len(tickets) < 2:
            return False
        path = f"/api/nodes/{tickets[1]['node_id']}/locks"
        page = systems.get_json(self.request(member, path))
        found = len(page.get("locks", []))
        while page.get("more"):
            page = systems.get_json(self.request(member, f"{path}?after={page['after']}"))
            found += len(page.get("locks", []))
        return found >= count


class Etcd(systems.Etcd):
    """Certificates on both sides of all connections, and no users or roles, as in Kubernetes.

    This is etcd's fastest secure setup. It checks nothing for each request, whereas a client with
    a password logs in again for each new stream, and so for each wait for a lock. HTTP gets its own
    port, because gRPC otherwise runs through Go's slower HTTP server.
    """

    title = "etcd"
    compiles_while_running = False

    def __init__(self, folder: pathlib.Path, network: Network | None = None) -> None:
        super().__init__(folder, secured=True, network=network)
        make_certificate(self.certs, self.members, "etcd.test")

    def security_flags(self, member: Member) -> list[object]:
        flags: list[object] = ["--listen-client-http-urls", self.metrics_url(member)]
        for side in ("--", "--peer-"):
            flags += [f"{side}cert-file", self.certs / "both.crt",
                      f"{side}key-file", self.certs / "both.key",
                      f"{side}trusted-ca-file", member.ca, f"{side}client-cert-auth"]
        return flags

    def metrics_url(self, member: Member) -> str:
        return f"http://{member.host}:{member.extra_port}"

    def is_ready(self, member: Member) -> bool:
        return systems.get_json(f"{self.metrics_url(member)}/health").get("health") == "true"

    def connection(self, member: Member, timeout: float) -> http.client.HTTPConnection:
        return http.client.HTTPConnection(member.host, member.extra_port, timeout=timeout)

    def credentials(self) -> list[object]:
        return ["--cert", self.certs / "both.crt", "--key", self.certs / "both.key"]

    neighbour_credentials = credentials  # etcd does not schedule by client

    def all_wait(self, name: str, count: int) -> bool:
        def total(metric: str) -> float:
            return sum(self.metric(member, metric) or 0 for member in self.members)

        watches = total("etcd_debugging_mvcc_watcher_total")
        behind = total("etcd_debugging_mvcc_slow_watcher_total")
        return watches >= count and behind == 0


class ZooKeeper(systems.ZooKeeper):
    """Certificates on both sides of all connections, and no access lists."""

    title = "ZooKeeper"
    compiles_while_running = True
    # Debian's jar does not name all that its TLS needs.
    class_path = ":".join([systems.ZooKeeper.class_path, *(
        f"/usr/share/java/netty-{part}.jar"
        for part in ("codec", "resolver", "transport-native-unix-common"))])

    def __init__(self, folder: pathlib.Path) -> None:
        super().__init__(folder, secured=True)
        make_certificate(self.certs, self.members)
        self.context = ssl.create_default_context(cafile=self.certs / "ca.crt")
        self.context.load_cert_chain(self.certs / "both.pem")

    def port_settings(self, member: Member) -> list[str]:
        lines = [f"secureClientPort={member.port}", f"secureClientPortAddress={member.host}",
                 "serverCnxnFactory=org.apache.zookeeper.server.NettyServerCnxnFactory",
                 "sslQuorum=true"]
        for side in ("ssl", "ssl.quorum"):
            lines += [f"{side}.keyStore.location={self.certs / 'both.pem'}",
                      f"{side}.trustStore.location={member.ca}", f"{side}.trustStore.type=PEM"]
        return lines

    def connect(self, member: Member) -> socket.socket:
        return self.context.wrap_socket(super().connect(member), server_hostname=member.host)

    def credentials(self) -> list[object]:
        return ["--cert", self.certs / "both.crt", "--key", self.certs / "both.key"]

    def all_wait(self, name: str, count: int) -> bool:
        states = [self.ask(member, b"mntr") for member in self.members]
        return sum(systems.value_of("zk_watch_count", state) or 0 for state in states) >= count


System = Callsign | Etcd | ZooKeeper
