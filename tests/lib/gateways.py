"""Runs `callsign gateway` in front of a cluster."""

import base64
import os
import subprocess

import api
import cluster as clusters
import command


class Gateway:
    """One process and its log. Its node name is unique, unless the flags set one."""

    def __init__(self, folder, replicas, flags=(), wrapper=()):
        self._locks = []
        self.port = clusters.free_port(self._locks)
        self.log_path = folder / f"gateway-{self.port}.log"
        self.command = [*wrapper, clusters.COMMAND, "gateway",
                        "--listen", f"{api.HOST}:{self.port}", "--node-name", f"node-{self.port}",
                        "--endpoint", ",".join(map(command.url, replicas)), *flags]
        self.process = None

    @property
    def log(self):
        return self.log_path.read_text(errors="replace")

    def start(self):
        clean = {k: v for k, v in os.environ.items() if not k.startswith("CALLSIGN_")}
        with open(self.log_path, "wb") as log:
            self.process = subprocess.Popen(self.command, stdin=subprocess.DEVNULL, stdout=log,
                                            stderr=log, env=clean)

        def listens():
            assert self.process.poll() is None, self.log
            return "listens on" in self.log

        clusters.eventually("the gateway listens", listens)
        return self

    def kill(self):
        self.process.kill()
        self.process.wait()
        self.process = None
        assert clusters.FATAL.search(self.log) is None, self.log

    def stop(self):
        """Requires a clean exit after SIGTERM."""
        if self.process is None:
            return
        self.process.terminate()
        try:
            assert self.process.wait(clusters.WAIT_S) == 0, self.log
        finally:
            self.kill()

    def ask(self, method, path, body=None, headers=None, wait_s=clusters.WAIT_S):
        """Sends one request on a new connection. A relative path is below /v1/."""
        target = path if path.startswith("/") else f"/v1/{path}"
        with api.Api(self.port, wait_s) as connection:
            return connection.request(method, target, body, headers)

    def call(self, method, path, body=None, wait_s=clusters.WAIT_S):
        """Requires the status 200, and returns the JSON."""
        response = self.ask(method, path, body, wait_s=wait_s)
        assert response.status == 200, response
        return response.json()

    def put(self, key, data=b""):
        return self.call("PUT", f"kv/{key}", data)

    def pair(self, key):
        """The entry of a key, with its value decoded."""
        entry, = self.call("GET", f"kv/{key}")
        return {**entry, "Value": base64.b64decode(entry["Value"] or "")}

    def index(self, path):
        return int(self.ask("GET", path).headers["X-Consul-Index"])

    def session(self, **fields):
        return self.call("PUT", "session/create", {"TTL": "4m", "LockDelay": "0s", **fields})["ID"]

    def count_threads(self):
        return len(os.listdir(f"/proc/{self.process.pid}/task"))
