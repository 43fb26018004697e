"""Three machines with a replica each, and one for the clients, around a router that drops packets.

Each is a network namespace. The calling process is on the machine of the clients. It must have been
started with UNSHARE, so that nothing outside is changed, and all processes exit with it.
"""

import http.client
import json
import os
import pathlib
import subprocess
import sys

import api
import cluster as clusters

UNSHARE = ["unshare", "--user", "--map-root-user", "--net", "--mount", "--pid", "--fork",
           "--kill-child", "--mount-proc"]
FORWARD = "echo 1 >/proc/sys/net/ipv4/ip_forward"
HTTP_PORT, PEER_PORT = 8101, 7101
# It shares the same prefix with all machines, so resolvers keep the order of their addresses.
CLIENT_SUBNET = 128


def why_unavailable():
    """Returns None if this system allows such a network."""
    script = f"ip link add type veth; ip rule add blackhole; {FORWARD}"
    probe = clusters.run(*UNSHARE, "sh", "-ec", script)
    return probe.stderr.strip() if probe.returncode != 0 else None


def run_ip(enter, *commands):
    subprocess.run([*enter, "ip", "-batch", "-"], input="\n".join(commands), text=True, check=True)


def create_namespace(path):
    """Returns the words that run a command in it."""
    path.touch()
    subprocess.run(["unshare", f"--net={path}", "true"], check=True)
    return ["nsenter", f"--net={path}"]


class Remote(api.Access):
    def __init__(self, address):
        super().__init__()
        self.address = address

    def connection(self, port, timeout):
        return http.client.HTTPConnection(self.address, port, timeout=timeout)


class Machine(clusters.Replica):
    def __init__(self, folder, replica_id):
        super().__init__(folder, replica_id)
        self.address = f"10.77.{replica_id}.2"
        self.http_port = HTTP_PORT
        self.access = Remote(self.address)
        self.wrapper = create_namespace(folder / f"machine-{replica_id}")

    @property
    def peer_address(self):
        return f"{self.address}:{PEER_PORT}"

    def command(self):
        return [*self.wrapper, self.daemon, "--id", str(self.id), "--data-dir", self.data_dir,
                "--peer", self.peer_address, "--http", f"{self.address}:{HTTP_PORT}",
                "--initial-cluster", self.members, "--insecure"]


class Network(clusters.Cluster):
    def __init__(self, folder):
        assert os.getpid() == 1, "this process must be started with UNSHARE"
        super().__init__(folder, count=0, calm=False)
        self.router = create_namespace(folder / "router")
        subprocess.run([*self.router, "sh", "-c", FORWARD], check=True)
        self._connect([], CLIENT_SUBNET)
        self.replicas = [Machine(folder, replica_id) for replica_id in (1, 2, 3)]
        for machine in self:
            machine.members = ",".join(f"{one.id}={one.peer_address}" for one in self)
            self._connect(machine.wrapper, machine.id)

    def _connect(self, enter, subnet):
        port, prefix = f"port{subnet}", f"10.77.{subnet}"
        run_ip(enter, f'link add eth0 type veth peer name {port} netns "{self.folder}/router"',
               "link set lo up", "link set eth0 up", f"address add {prefix}.2/24 dev eth0",
               f"route add default via {prefix}.1")
        run_ip(self.router, f"address add {prefix}.1/24 dev {port}", f"link set {port} up")

    def _drop_between(self, one, other):
        run_ip(self.router, f"rule add from {one} to {other} blackhole",
               f"rule add from {other} to {one} blackhole")

    def cut_off(self, machine):
        """Only the clients still reach it."""
        for other in self:
            if other is not machine:
                self._drop_between(machine.address, other.address)

    def silence(self, machine):
        """As after a loss of power: no packet gets a response, and no error is reported."""
        self._drop_between(machine.address, "all")

    def _replace_in_etc(self, name, text):
        (self.folder / name).write_text(text)
        subprocess.run(["mount", "--bind", self.folder / name, f"/etc/{name}"], check=True)

    def start_name_servers(self, machines, records):
        """Clients ask them in this order, with the resolver's default timeouts."""
        program = pathlib.Path(__file__).with_name("name_server.py")
        for machine in machines:
            command = [*machine.wrapper, sys.executable, program, machine.address,
                       json.dumps(records)]
            server = subprocess.Popen(command, stdout=subprocess.PIPE)
            assert server.stdout.readline() == b"ready\n"
        self._replace_in_etc("nsswitch.conf", "hosts: files dns\n")
        self._replace_in_etc("resolv.conf",
                             "".join(f"nameserver {one.address}\n" for one in machines))

    def start_balancer(self, machines):
        """Listens on loopback. Like kube-proxy, it gives new connections only to ready replicas,
        and leaves open ones alone."""
        lines = ["global", "maxconn 400", "nbthread 1", "defaults", "mode tcp",
                 "timeout connect 5s", "timeout client 100s", "timeout server 100s",
                 "listen callsign", f"bind {api.HOST}:{HTTP_PORT}", "balance roundrobin",
                 "option httpchk GET /readyz", "default-server check inter 1s fall 2 rise 1"]
        lines += [f"server s{one.id} {one.address}:{HTTP_PORT}" for one in machines]
        path = self.folder / "haproxy.cfg"
        path.write_text("\n".join(lines) + "\n")
        with open(self.folder / "haproxy.log", "wb") as log:
            # With -D, it returns when it listens.
            subprocess.run(["haproxy", "-D", "-f", path], stdout=log, stderr=log, check=True)
