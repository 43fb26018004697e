"""Starts, stops and observes real daemons on loopback."""

import contextlib
import errno
import fcntl
import os
import pathlib
import random
import re
import signal
import socket
import subprocess
import time
import typing

import api
import certs

TOP = pathlib.Path(__file__).resolve().parents[2]
BUILD = pathlib.Path(os.environ.get("CALLSIGN_BUILDDIR", TOP / "build" / "check-plain"))
DAEMON = BUILD / "callsignd"
COMMAND = BUILD / "callsign"

# How long tests wait for an event before they fail.
WAIT_S = 20  # it takes a second on an idle machine; leases and claims of tests last longer
LONG_WAIT_S = 60  # it follows timeouts of the daemon, or much work

# Long timeouts, so that a busy machine causes no elections.
CALM = ["--election-timeout-ms", "1500", "--heartbeat-ms", "100"]

# Must not appear in the log of any test.
FATAL = re.compile(r"Sanitizer|runtime error:|[Aa]ssertion|CHECK failed|event=check_failed")

# For all tests on the machine, whatever their TMPDIR.
PORT_LOCKS = pathlib.Path("/tmp/callsign-test-ports")

_port_locks = []  # held until this process ends


def _open_port_lock(port: int) -> typing.TextIO:
    PORT_LOCKS.mkdir(exist_ok=True)
    if PORT_LOCKS.stat().st_uid == os.geteuid():
        PORT_LOCKS.chmod(0o1777)
    path = PORT_LOCKS / str(port)
    if not path.exists():  # it may belong to another user
        path.touch()
    return open(path)


def take_port(port, locks=None):
    """Locks the port for this test while the list `locks` exists. False if it is in use."""
    lock = _open_port_lock(port)
    try:
        fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        with socket.socket() as probe:
            probe.bind((api.HOST, port))
    except OSError:
        lock.close()
        return False
    (_port_locks if locks is None else locks).append(lock)
    return True


def free_port(locks=None):
    """Locks a port below the range that the kernel uses for outgoing connections."""
    for port in random.sample(range(15000, 32000), 2000):
        if take_port(port, locks):
            return port
    raise RuntimeError("no free port")


def eventually(what, condition, timeout=WAIT_S):
    """Calls `condition` until it returns something true, and returns that. Fails after `timeout`
    seconds."""
    deadline = time.monotonic() + timeout
    while True:
        value = condition()
        if value:
            return value
        if time.monotonic() > deadline:
            raise AssertionError(f"not within {timeout} s: {what}")
        time.sleep(0.01)


class Replica:
    """One daemon, its data directory and its log."""

    def __init__(self, folder, replica_id, flags=(), data_dir=None):
        self.id = replica_id
        self.folder = folder
        self.data_dir = pathlib.Path(data_dir or folder / f"replica-{replica_id}")
        self.log_path = folder / f"replica-{replica_id}.log"
        self._locks = []
        self.http_host = api.HOST
        self.http_port = free_port(self._locks)
        self.peer_port = free_port(self._locks)
        self.flags = list(flags)
        self.members = None  # for --initial-cluster; None: a cluster of one replica
        self.process = None
        self.daemon = DAEMON
        self.wrapper = []  # a command that runs the daemon, such as strace
        self.access = api.Access()

    @property
    def peer_address(self):
        return f"{api.HOST}:{self.peer_port}"

    def command(self):
        command = [*map(str, self.wrapper), str(self.daemon), "--id", str(self.id), "--data-dir",
                   str(self.data_dir), "--peer", self.peer_address, "--http",
                   f"{self.http_host}:{self.http_port}"]
        if self.members:
            command += ["--initial-cluster", self.members]
        return command + self.flags

    def start(self):
        assert not self.running, f"replica {self.id} runs already"
        with open(self.log_path, "ab") as log:
            self.process = subprocess.Popen(self.command(), stdin=subprocess.DEVNULL, stdout=log,
                                            stderr=log, start_new_session=True)

    @property
    def running(self):
        return self.process is not None and self.process.poll() is None

    @property
    def log(self):
        return self.log_path.read_text(errors="replace") if self.log_path.exists() else ""

    def signal(self, number):
        self.process.send_signal(number)

    def pause(self):
        """Returns when every thread has stopped."""
        self.signal(signal.SIGSTOP)
        stat = pathlib.Path(f"/proc/{self.process.pid}/stat")
        eventually(f"replica {self.id} is paused",
                   lambda: stat.read_text().rpartition(")")[2].split()[0] == "T")

    def resume(self):
        self.signal(signal.SIGCONT)

    def kill(self):
        """Sends SIGKILL. Afterwards its ports and its directory are free."""
        self.signal(signal.SIGKILL)
        self.process.wait()

    def kill_group(self):
        """Sends SIGKILL to the daemon and to its wrapper."""
        os.killpg(self.process.pid, signal.SIGKILL)
        self.process.wait()
        # The daemon is not a child of this process. It has ended when its lock is free.
        eventually(f"replica {self.id} has released its directory", self._unlocked)

    def _unlocked(self):
        with open(self.data_dir / "LOCK", "rb") as lock:
            try:
                fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
            except BlockingIOError:
                return False
        return True

    def wait_exit(self, timeout=WAIT_S):
        """Waits until the daemon ends by itself, and returns its exit status."""
        return self.process.wait(timeout)

    def terminate(self, timeout=WAIT_S):
        """Sends SIGTERM and returns the exit status."""
        self.signal(signal.SIGTERM)
        return self.process.wait(timeout)

    def restart(self):
        if self.running:
            self.kill()
        self.start()

    def api(self, timeout=api.TIMEOUT_S):
        return api.Api(self.http_port, timeout, self.access)

    def ask(self, method, target, body=None, headers=None):
        """Sends one request on a new connection."""
        with self.api() as a:
            return a.request(method, target, body, headers)

    def state(self):
        """The answer of /api/cluster, or {} if there is none."""
        try:
            with self.api() as a:
                return a.cluster()
        except (api.NotSent, api.Lost, ValueError):
            return {}

    def metric(self, name):
        """The value of a metric without labels."""
        with self.api() as a:
            return a.metric(name)

    def memory_kib(self):
        """The memory that the process uses now."""
        status = pathlib.Path(f"/proc/{self.process.pid}/status").read_text()
        return int(re.search(r"VmRSS:\s+(\d+)", status)[1])

    def is_ready(self):
        try:
            with self.api(timeout=2) as a:
                return a.request("GET", "/readyz").status == 200
        except (api.NotSent, api.Lost):
            return False

    def wait_ready(self, timeout=WAIT_S):
        def ready():
            assert self.running, f"replica {self.id} ended: {self.log[-500:]}"
            return self.is_ready()
        eventually(f"replica {self.id} is ready", ready, timeout)


class Cluster:
    """`count` replicas. As a context manager it stops them and checks their logs.

    Unless `flags` set an election timeout, it is that of CALM. Tests of elections pass calm=False
    to get the daemon's own."""

    def __init__(self, folder, count=3, flags=(), calm=True):
        if calm and "--election-timeout-ms" not in flags:
            flags = [*CALM, *flags]
        self.folder = pathlib.Path(folder)
        self.folder.mkdir(parents=True, exist_ok=True)
        self.flags = list(flags)
        self.replicas = [Replica(self.folder, i + 1, flags) for i in range(count)]
        members = ",".join(f"{r.id}={r.peer_address}" for r in self.replicas)
        for replica in self.replicas:
            replica.members = members

    def secure(self):
        """Call before start(): the replicas use TLS and require tokens, and the requests of the
        tests have a token with all rights."""
        self.certs = self.folder / "certs"
        certs.make(self.certs, "replica", *[r.id for r in self.replicas])
        certs.make(self.certs, "http", "localhost", api.HOST)
        token = certs.new_token(DAEMON, self.certs / "tokens", "test", "admin")
        for replica in self.replicas:
            replica.flags += [*certs.peer_flags(self.certs, replica.id),
                              *certs.http_flags(self.certs),
                              "--tokens", str(self.certs / "tokens")]
            replica.access = certs.access(self.certs, token)
        return self

    def __enter__(self):
        return self

    def __exit__(self, kind, *_):
        try:
            self.stop()
        finally:
            if kind is None:
                self.check_logs()

    def __getitem__(self, replica_id):
        return self.replicas[replica_id - 1]

    def __iter__(self):
        return iter(self.replicas)

    def start(self):
        for replica in self.replicas:
            replica.start()
        return self

    def stop(self):
        for replica in self.replicas:
            if replica.running:
                replica.kill()

    def running(self):
        return [r for r in self.replicas if r.running]

    def wait_ready(self, timeout=WAIT_S):
        """Waits until all running replicas are ready and agree on a leader."""
        for replica in self.running():
            replica.wait_ready(timeout)
        self.leader(timeout)
        return self

    def wait_healthy(self):
        """Also waits for the links between followers, which readiness does not need."""
        self.wait_ready()
        eventually("all replicas report the health ok",
                   lambda: all(r.state().get("health") == "ok" for r in self.running()))
        return self

    def leader(self, timeout=WAIT_S, among=None):
        """Waits until `among` (default: the running replicas) agree on a leader, and returns it."""
        return eventually("one leader is agreed on", lambda: self._agreed(among), timeout)

    def _agreed(self, among):
        states = [r.state() for r in among or self.running()]
        leaders = {s.get("leader") for s in states}
        terms = {s.get("term") for s in states}
        if len(leaders) != 1 or len(terms) != 1 or None in leaders:
            return None
        leader = self[leaders.pop()]
        return leader if leader.running and leader.state().get("state") == "leader" else None

    def lead(self, replica):
        """Moves the leadership to this replica, which may have to catch up before."""
        def leads():
            if self.leader() is replica:
                return True
            replica.ask("POST", "/api/cluster/transfer-leader", {"to": replica.id})
            return False
        eventually(f"replica {replica.id} leads", leads)

    def followers(self):
        leader = self.leader()
        return [r for r in self.running() if r is not leader]

    def wait_same(self, timeout=WAIT_S):
        """Waits until all running replicas have the same digest at the same applied index."""
        def same():
            states = [r.state() for r in self.running()]
            facts = {(s.get("applied_index"), s.get("revision"), s.get("digest")) for s in states}
            return len(facts) == 1 and states[0].get("digest") is not None
        eventually("all replicas have the same state", same, timeout)

    def check_logs(self):
        for replica in self.replicas:
            found = FATAL.search(replica.log)
            assert found is None, f"{replica.log_path}: {found.string[found.start():][:5000]}"


def run(*command, timeout=LONG_WAIT_S, input=None, **more):
    """Runs a command to its end. `input` is its standard input; its output is text."""
    stdin = {"stdin": subprocess.DEVNULL} if input is None else {"input": input}
    return subprocess.run([str(c) for c in command], capture_output=True, text=True,
                          timeout=timeout, check=False, **stdin, **more)


def fill_up(path):
    """Creates a file that fills its file system completely."""
    with open(path, "wb", buffering=0) as file:
        try:
            while True:
                file.write(bytes(1 << 16))
        except OSError as full:
            assert full.errno == errno.ENOSPC, full


@contextlib.contextmanager
def mounted(target, *arguments):
    """Mounts `target` and unmounts it afterwards. Gives None if mounting is not allowed."""
    if os.geteuid() != 0 or run("mount", *arguments, target).returncode != 0:
        yield None
        return
    try:
        yield target
    finally:
        run("umount", "--lazy", target)
