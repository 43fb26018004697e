"""Starts gateways and Consul's programs for a test, and sends requests to them."""

import contextlib
import http.client
import json
import os
import signal
import subprocess
import time
from pathlib import Path
from typing import Any, NamedTuple
from urllib.parse import quote, urlsplit

from cluster import BUILD, FATAL, LONG_WAIT_S, TOP, WAIT_S

EXAMPLES = TOP / "consul/examples"
FAILOVER_S = 2 * LONG_WAIT_S  # twice a TTL and a lock delay are 45 s with the defaults of Go
# Runs a program as a user other than root. Killing this ends all its processes, like a crash.
CONTAINER = ["unshare", "--map-user=nobody", "--ipc", "--pid", "--mount-proc", "--kill-child"]

# Installed during the import, because the tests have no network.
PARTS = {part: Path(subprocess.check_output([TOP / "tools/get-consul", part], text=True).strip())
         for part in ("consul", "programs", "patroni", "node", "go", "nomad", "template",
                      "ansible")}


def soon(what, condition, interval=0.25, timeout=FAILOVER_S):
    """Like cluster.eventually(), for conditions that take long and are costly to test."""
    deadline = time.monotonic() + timeout
    while not (value := condition()):
        assert time.monotonic() < deadline, f"not within {timeout} s: {what}"
        time.sleep(interval)
    return value


def throughout(seconds, what, condition):
    deadline = time.monotonic() + seconds
    while time.monotonic() < deadline:
        assert condition(), f"no longer true: {what}"
        time.sleep(0.5)


class Response(NamedTuple):
    status: int | None  # None if there was no complete response
    body: Any  # decoded if it is JSON, else bytes


def request(port, method, target, body=None, headers=None):
    if isinstance(body, dict | list):
        body = json.dumps(body)
    connection = http.client.HTTPConnection("127.0.0.1", port, timeout=WAIT_S)
    try:
        connection.request(method, target, body, headers or {})
        response = connection.getresponse()
        data = response.read()
    except (OSError, http.client.HTTPException) as error:
        return Response(None, repr(error).encode())
    finally:
        connection.close()
    if data and "json" in response.getheader("Content-Type", ""):
        data = json.loads(data)
    return Response(response.status, data)


def serves(port, target):
    return request(port, "GET", target).status == 200


def signal_group(process, number):
    with contextlib.suppress(ProcessLookupError):
        os.killpg(process.pid, number)


class Host:
    """Runs programs in one directory. They see none of the user's settings."""

    def __init__(self, directory, endpoints):
        self.directory = directory
        self.processes = []
        self.replica_port = urlsplit(endpoints[0]).port
        self.env = {
            "PATH": ":".join(map(str, [BUILD, *PARTS.values(), os.environ["PATH"]])),
            "HOME": str(directory),
            "TMPDIR": str(directory),
            "CALLSIGN_ENDPOINTS": ",".join(endpoints),
            "CHECKPOINT_DISABLE": "1",  # HashiCorp's update checks and telemetry
        }

    def start(self, name, *command, env=None):
        """Starts a program, whose output goes to NAME.log."""
        with open(self.directory / f"{name}.log", "ab") as log:
            process = subprocess.Popen(
                command, cwd=self.directory, env=self.env | (env or {}), start_new_session=True,
                stdin=subprocess.DEVNULL, stdout=log, stderr=log)
        self.processes.append(process)
        return process

    def attempt(self, *command, env=None):
        return subprocess.run(
            command, cwd=self.directory, env=self.env | (env or {}), stdin=subprocess.DEVNULL,
            capture_output=True, text=True, timeout=2 * FAILOVER_S, check=False)

    def run(self, *command, env=None):
        """Returns the output of a program that must succeed."""
        done = self.attempt(*command, env=env)
        assert done.returncode == 0, done.stdout[-3000:] + done.stderr[-3000:]
        return done.stdout

    def write(self, name, text):
        (self.directory / name).write_text(text)

    def read(self, name):
        """A missing file counts as empty."""
        path = self.directory / name
        return path.read_text(errors="replace") if path.exists() else ""

    def stored_keys(self):
        """The keys of all values on the replicas, including notes and parts."""
        def fetch(query):
            status, body = request(self.replica_port, "GET", f"/api/values?keys_only=true{query}")
            return body if status == 200 else None

        pages = [soon("the replica lists its values", lambda: fetch(""))]
        while "next" in pages[-1]:
            pages.append(soon("it continues", lambda: fetch(f"&cursor={quote(pages[-1]['next'])}")))
        return [value["key"] for page in pages for value in page["values"]]

    def close(self):
        running = [process for process in self.processes if process.poll() is None]
        for process in running:
            signal_group(process, signal.SIGCONT)
        for process in reversed(running):
            signal_group(process, signal.SIGTERM)
            try:
                process.wait(WAIT_S)
            except subprocess.TimeoutExpired:
                signal_group(process, signal.SIGKILL)
                process.wait()
        for log in sorted(self.directory.glob("*.log")):
            print(f"--- {log.name}\n{self.read(log.name)[-4000:]}")
        for log in self.directory.glob("gateway*.log"):
            assert not FATAL.search(self.read(log.name)), log


class Agent:
    """A server of Consul's HTTP API."""

    def __init__(self, port):
        self.port = port
        self.address = f"127.0.0.1:{port}"

    def send(self, method, route, body=None):
        return request(self.port, method, f"/v1/{route}", body)

    def put(self, route, body=None):
        """Retries during an election, as Consul's clients do."""
        def attempt():
            response = self.send("PUT", route, body)
            assert response.status in (200, 500), response
            return response if response.status == 200 else None

        return soon(f"PUT {route} succeeds", attempt).body

    def passing_ports(self, service, tag):
        status, instances = self.send("GET", f"health/service/{service}?passing&tag={tag}")
        if status != 200:
            return None
        return [instance["Service"]["Port"] for instance in instances]

    def statuses(self, service):
        """The sorted statuses of the service's own checks in the catalog."""
        status, checks = self.send("GET", f"health/checks/{service}")
        if status != 200:
            return None
        return sorted(check["Status"] for check in checks)


class Gateway(Agent):
    def __init__(self, host, port):
        super().__init__(port)
        self.host = host
        self.start()

    def start(self):
        name = f"gateway-{self.port}"
        self.process = self.host.start(name, "callsign", "gateway", "--listen", self.address,
                                       "--node-name", name, "--services-file", f"{name}.json")
        soon(f"{name} is ready", self.is_ready, interval=0.02)

    def is_ready(self):
        assert self.process.poll() is None, f"the gateway exited with {self.process.returncode}"
        return serves(self.port, "/v1/status/leader")

    def kill(self):
        self.process.kill()
        assert self.process.wait() == -signal.SIGKILL, "the gateway had already exited"

    def freeze(self):
        self.process.send_signal(signal.SIGSTOP)

    def thaw(self):
        self.process.send_signal(signal.SIGCONT)


class RealConsul(Agent):
    def __init__(self, host):
        super().__init__(8500)
        host.start("consul", "consul", "agent", "-dev", "-bind", "127.0.0.1", "-node", "real",
                   "-grpc-port=-1", "-log-level", "warn", "-hcl", "disable_update_check = true")
        soon("Consul has registered its node", self.is_ready)

    def is_ready(self):
        status, checks = self.send("GET", "health/node/real")
        return status == 200 and checks
