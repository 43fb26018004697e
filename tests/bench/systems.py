"""The compared systems: starts their members, finds their leaders, and measures the resources that
they use."""

import base64
import contextlib
import ctypes
import http.client
import json
import os
import pathlib
import shutil
import signal
import socket
import ssl
import subprocess
import sys
import time
import urllib.request

TOP = pathlib.Path(__file__).resolve().parents[2]
BENCH = TOP / "tests" / "bench"
BUILD = pathlib.Path(os.environ.get("CALLSIGN_BUILDDIR", TOP / "build" / "bench"))
TOOLS = pathlib.Path(os.environ.get("CALLSIGN_BENCH_TOOLS", BUILD / "tools"))
os.environ["CALLSIGN_BUILDDIR"] = str(BUILD)
sys.path.insert(0, str(TOP / "tests" / "lib"))

import certs  # noqa: E402
import cluster as clusters  # noqa: E402
import network as networks  # noqa: E402

HOST = "127.0.0.1"
eventually = clusters.eventually

# For questions about the state of the members, which this process has started itself.
UNVERIFIED = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
UNVERIFIED.check_hostname, UNVERIFIED.verify_mode = False, ssl.CERT_NONE
OPENER = urllib.request.build_opener(urllib.request.ProxyHandler({}),
                                     urllib.request.HTTPSHandler(context=UNVERIFIED))


def get_json(url):
    """What a URL answers, or {} while it does not."""
    try:
        with OPENER.open(url, timeout=2) as answer:
            return json.load(answer)
    except (OSError, ValueError):
        return {}


def value_of(name, lines):
    """The number in the line that begins with `name`, or None."""
    for words in map(str.split, lines.splitlines()):
        if words[:1] == [name]:
            return float(words[1])
    return None


def connection(member, timeout):
    if member.ca is None:
        return http.client.HTTPConnection(member.host, member.port, timeout=timeout)
    return http.client.HTTPSConnection(member.host, member.port, timeout=timeout,
                                       context=ssl.create_default_context(cafile=member.ca))


def last_word(*command):
    """Of the first line that a command prints."""
    output = subprocess.run(command, check=True, capture_output=True, text=True).stdout
    return output.splitlines()[0].split()[-1]


def version_of(program):
    return last_word(program, "--version").removeprefix("v")


def commit() -> str:
    """Of the source tree, with "-dirty" if it has changes. An unpacked archive has none."""
    if not (TOP / ".git").exists():
        return "unknown"
    return last_word("git", "-C", TOP, "describe", "--always", "--dirty", "--exclude=*")


def versions(peers, consul):
    """Of the systems, in one line. `consul` is the path of that program."""
    found = [f"callsign {version_of(BUILD / 'callsignd')} (commit {commit()})"]
    if "etcd" in peers:
        found.append(f"etcd {version_of(TOOLS / 'etcd')}")
    if "consul" in peers:
        found.append(f"Consul {version_of(consul.resolve())}")
    if "vault" in peers:
        words = subprocess.check_output([TOOLS / "vault", "--version"], text=True).split()
        found.append(f"Vault {words[1].strip('v,')}")
    if "zookeeper" in peers:
        package = last_word("dpkg-query", "--show", "zookeeper")
        found.append(f"ZooKeeper {package.partition('-')[0]}")
    return ", ".join(found)


def cpu_s(pid: int) -> float:
    """User and system time so far."""
    clock = ctypes.c_int()  # /proc has only hundredths of a second
    if error := networks.libc.clock_getcpuclockid(pid, ctypes.byref(clock)):
        raise OSError(error, os.strerror(error))
    return time.clock_gettime(clock.value)


class Member:
    """One process of a system."""

    def __init__(self, index, folder, network=None):
        self.index = index
        self.network = network
        self.machine = index + 1
        self.host = networks.address(self.machine) if network else HOST
        self.ca = None  # with TLS: the file of the CA
        self.folder = folder
        self.process = None
        self.group = None  # of the process, if not the inherited one
        self.token = None  # with which requests to it are made
        self.env = {}  # further variables of the process
        self.port = clusters.free_port()
        self.peer_port = clusters.free_port()
        self.extra_port = clusters.free_port()

    @property
    def endpoint(self):
        return f"{self.host}:{self.port}"

    @property
    def peer(self):
        return f"{self.host}:{self.peer_port}"

    @property
    def url(self):
        return f"{'https' if self.ca else 'http'}://{self.endpoint}"

    @property
    def headers(self):
        return {"Authorization": f"Bearer {self.token}"} if self.token else {}

    def spawn(self, command, env=None):
        self.folder.mkdir(parents=True, exist_ok=True)
        with (open(self.folder / "log", "ab") as log,
              self.network.on(self.machine) if self.network else contextlib.nullcontext()):
            self.process = subprocess.Popen(
                [str(part) for part in command], stdin=subprocess.DEVNULL, stdout=log, stderr=log,
                cwd=self.folder, env={**os.environ, **self.env, **(env or {})},
                start_new_session=True, group=self.group)

    @property
    def running(self):
        return self.process is not None and self.process.poll() is None

    def kill(self):
        if self.running:
            self.process.send_signal(signal.SIGKILL)
        if self.process is not None:
            self.process.wait()

    def cpu_s(self):
        return cpu_s(self.process.pid)

    def memory_mb(self, which: str) -> float:
        """VmRSS: now, VmHWM: the most so far."""
        status = pathlib.Path(f"/proc/{self.process.pid}/status").read_text()
        return int(status.split(which + ":")[1].split()[0]) / 1024

    def rss_mb(self):
        return self.memory_mb("VmRSS")


class System:
    """Members that are one cluster. Use as a context manager. `secured`: with TLS for clients and
    between the members, and with tokens. `network`: see network.py; None: loopback."""

    name = ""

    def __init__(self, folder, count=3, secured=False, network=None):
        self.folder = pathlib.Path(folder) / (self.name + "-secured" * secured)
        self.members = [Member(i, self.folder / str(i), network) for i in range(count)]
        self.network = network
        self.certs = self.folder / "certs" if secured else None
        if secured:
            self.folder.mkdir(parents=True)
            certs.make(self.certs, "http", *{m.host for m in self.members})
            for member in self.members:
                member.ca = self.certs / "ca.crt"

    def __enter__(self):
        try:
            for member in self.members:
                self.launch(member)
            self.leader()
        except BaseException:
            self.__exit__()
            raise
        return self

    def __exit__(self, *_):
        for member in self.members:
            member.kill()
        shutil.rmtree(self.folder, ignore_errors=True)

    def launch(self, member):
        raise NotImplementedError

    def leads(self, member):
        raise NotImplementedError

    def is_ready(self, member):
        raise NotImplementedError

    def wait_ready(self, member):
        eventually(f"a member of {self.name} is ready", lambda: self.is_ready(member), 120)

    def leader(self, timeout=60):
        """The member that leads."""
        def look():
            for member in self.members:
                if not member.running and member.process is not None and member.process.returncode \
                        not in (None, -signal.SIGKILL):
                    raise RuntimeError(f"{self.name}: a member ended: {member.folder}/log")
            return next((m for m in self.members if m.running and self.leads(m)), None)
        return eventually(f"{self.name} has a leader", look, timeout)

    def follower(self):
        leader = self.leader()
        return next(m for m in self.members if m.running and m is not leader)

    def running(self):
        return [m for m in self.members if m.running]

    def cpu_s(self):
        return sum(m.cpu_s() for m in self.running())

    def rss_mb(self):
        """Of the largest member."""
        return max(m.rss_mb() for m in self.running())


class Callsign(System):
    """Our replicas. Three by default, like the other systems."""

    name = "callsign"

    def __init__(self, folder, count=3, **how):
        super().__init__(folder, count, **how)
        self.flags = []
        if self.certs:
            certs.make(self.certs, "replica", *range(1, count + 1))
            self.flags += certs.http_flags(self.certs)
            tokens = self.folder / "tokens"
            token = certs.new_token(clusters.DAEMON, tokens, "bench", "admin")
            self.neighbour_token = certs.new_token(clusters.DAEMON, tokens, "neighbour", "write")
            self.flags += ["--tokens", tokens]
            for member in self.members:
                member.token = token

    def launch(self, member):
        everybody = ",".join(f"{m.index + 1}={m.peer}" for m in self.members)
        member.spawn([clusters.DAEMON, "--id", member.index + 1, "--data-dir",
                      member.folder / "data", "--peer", member.peer, "--http", member.endpoint,
                      "--initial-cluster", everybody, *self.flags,
                      *(certs.peer_flags(self.certs, member.index + 1) if self.certs else [])])

    @staticmethod
    def put_request(number):
        """Path and body of a POST."""
        return "/api/registry", json.dumps(
            {"name": f"gap/{number % 100}", "node_id": 1, "process_id": number})

    @staticmethod
    def request(member: Member, path: str) -> urllib.request.Request:
        return urllib.request.Request(member.url + path, headers=member.headers)

    def state(self, member):
        return get_json(self.request(member, "/api/cluster"))

    def leads(self, member):
        state = self.state(member)
        return state.get("state") == "leader" and state.get("leader") == member.index + 1

    def metric(self, member, name):
        with OPENER.open(self.request(member, "/metrics"), timeout=10) as answer:
            value = value_of(name, answer.read().decode())
        if value is None:
            raise KeyError(name)
        return value

    def is_ready(self, member):
        try:
            OPENER.open(f"{member.url}/readyz", timeout=2).close()
            return True
        except OSError:
            return False


class Etcd(System):
    """The etcd that etcd/go.mod names, with its own defaults; every write is synced."""

    name = "etcd"

    def launch(self, member):
        scheme = "https" if self.certs else "http"
        everybody = ",".join(f"m{m.index}={scheme}://{m.peer}" for m in self.members)
        peer = f"{scheme}://{member.peer}"
        member.spawn([TOOLS / "etcd", "--name", f"m{member.index}", "--data-dir",
                      member.folder / "data", "--listen-client-urls", member.url,
                      "--advertise-client-urls", member.url, "--listen-peer-urls", peer,
                      "--initial-advertise-peer-urls", peer, "--initial-cluster", everybody,
                      "--initial-cluster-token", "bench", "--initial-cluster-state", "new",
                      "--quota-backend-bytes", str(8 << 30),
                      "--log-level", "error", *(self.security_flags(member) if self.certs else [])])

    def security_flags(self, member):
        raise NotImplementedError

    def metrics_url(self, member):
        return member.url

    def metric(self, member, name):
        """None while the member does not respond."""
        try:
            with OPENER.open(f"{self.metrics_url(member)}/metrics", timeout=2) as answer:
                return value_of(name, answer.read().decode())
        except OSError:
            return None

    def leads(self, member):
        return self.metric(member, "etcd_server_is_leader") == 1

    @staticmethod
    def put_request(number):
        key, value = (base64.b64encode(text.encode()).decode()
                      for text in (f"gap/{number % 100}", str(number)))
        return "/v3/kv/put", json.dumps({"key": key, "value": value})

    def is_ready(self, member):
        return get_json(f"{member.url}/health").get("health") == "true"


class ZooKeeper(System):
    """Debian's zookeeper with its own defaults; every write is synced. The heap is the 1000 MB of
    the start script that ZooKeeper itself comes with."""

    name = "zookeeper"
    class_path = "/etc/zookeeper/conf_example:/usr/share/java/zookeeper.jar"

    def port_settings(self, member):
        return [f"clientPort={member.port}", f"clientPortAddress={HOST}"]

    def launch(self, member):
        data = member.folder / "data"
        data.mkdir(parents=True, exist_ok=True)
        (data / "myid").write_text(f"{member.index + 1}\n")
        lines = ["tickTime=2000", "initLimit=10", "syncLimit=5", f"dataDir={data}",
                 *self.port_settings(member), "maxClientCnxns=0",
                 "admin.enableServer=false", "4lw.commands.whitelist=*"]
        for other in self.members:
            lines.append(f"server.{other.index + 1}={HOST}:{other.peer_port}:{other.extra_port}")
        (member.folder / "zoo.cfg").write_text("\n".join(lines) + "\n")
        member.spawn(["java", "-Xmx1000m", "-cp", self.class_path,
                      "-Dzookeeper.root.logger=WARN,CONSOLE",
                      "org.apache.zookeeper.server.quorum.QuorumPeerMain",
                      member.folder / "zoo.cfg"])

    def connect(self, member):
        return socket.create_connection((HOST, member.port), timeout=2)

    def ask(self, member, word):
        try:
            with self.connect(member) as s:
                s.sendall(word)
                return s.makefile("rb").read().decode()
        except OSError:
            return ""

    def leads(self, member):
        return "Mode: leader" in self.ask(member, b"srvr")

    def is_ready(self, member):
        return "Mode: " in self.ask(member, b"srvr")
