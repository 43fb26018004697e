"""Opens the data that releases have stored, from the archives in tests/stored.

An archive has several scenes. A scene is a directory with the files that the release has left, and
with `record.json`, which has what the release has responded (tests/stored/recorder.py).
"""

import base64
import json
import pathlib
import re
import ssl
import time
from collections.abc import Iterable

import api
import clocks
import cluster as clusters
from managed import Managed

ARCHIVES = clusters.TOP / "tests" / "stored"
# The directory in which the scenes were recorded. Configuration files name it.
RECORDED_IN = "/srv"
# Data directories remember the addresses of their peers. No service uses the ports 225 to 241.
FIRST_PORT = 225
# Members of responses that depend on the time of the request.
PASSING = ("now", "lease_left_ms", "expires_in_ms", "last_seen")
# Judgements of a holder, which are not stored. Releases differ on a waiter that never worked.
DERIVED = ("gap_ms", "bad")
# Members that a restore or a recovery changes.
RESTORED = ("revision", "mark")
# OpenSSL's X509_V_FLAG_NO_CHECK_TIME. The tests do not have the clock of the scene.
VERIFY_AT_ANY_TIME = 0x200000


def numbers(version: str) -> list[int]:
    return [int(part) for part in version.split(".")]


def archive_of(version: str) -> pathlib.Path:
    return ARCHIVES / f"{version}.tar.xz"


def releases(since: str = "0.1.0") -> list[str]:
    """The releases that have an archive, oldest first."""
    found = [path.name.removesuffix(".tar.xz") for path in ARCHIVES.glob("*.tar.xz")]
    return sorted((v for v in found if numbers(v) >= numbers(since)), key=numbers)


def unpack(version: str, folder: pathlib.Path, *members: str) -> None:
    """Without `members`, it unpacks all."""
    folder.mkdir(parents=True, exist_ok=True)
    done = clusters.run("tar", "--extract", "--no-same-owner", "--file", archive_of(version),
                        "--directory", folder, *members)
    assert done.returncode == 0, done.stderr


def recorded_ports(replica_id: int) -> tuple[int, int]:
    """The peer port and the HTTP port that the replica had."""
    peer_port = FIRST_PORT + 2 * (replica_id - 1)
    return peer_port, peer_port + 1


def clock_at(seconds: float) -> list[str]:
    """The words before a command whose wall clock shows this time now, and runs on from there."""
    return clocks.shifted(f"{round(seconds - time.time()):+}")


def trusting(ca_file: pathlib.Path) -> ssl.SSLContext:
    context = ssl.create_default_context(cafile=ca_file)
    context.verify_flags |= VERIFY_AT_ANY_TIME
    return context


def send(connection: api.Api, request: dict) -> api.Answer:
    """Sends a recorded request."""
    body = request["body"]
    if body is not None and request["is_binary"]:
        body = base64.b64decode(body)
    return connection.request(request["method"], request["target"], body, request["headers"])


def describe(response: api.Answer) -> dict:
    """A response in the form in which it is recorded."""
    if "json" in response.headers.get("Content-Type", ""):
        return {"status": response.status, "body": response.json()}
    return {"status": response.status, "body": base64.b64encode(response.body).decode()}


def is_prose(name: str, item: object) -> bool:
    """The sentence about a holder is for people, and a later release may word it differently."""
    return name == "summary" and isinstance(item, str)


def differences(found: object, recorded: object, ignored: tuple, path: str = "") -> list[str]:
    """Where `found` differs from `recorded`. Its objects may have further members."""
    if isinstance(found, dict) and isinstance(recorded, dict):
        pairs = [(name, found.get(name), item) for name, item in recorded.items()
                 if name not in ignored and not is_prose(name, item)]
    elif isinstance(found, list) and isinstance(recorded, list) and len(found) == len(recorded):
        pairs = [(i, found[i], item) for i, item in enumerate(recorded)]
    elif found == recorded:
        return []
    else:
        return [f"{path}: {found!r:.300} instead of {recorded!r:.300}"]
    return [line for name, one, other in pairs
            for line in differences(one, other, ignored, f"{path}/{name}")]


def check_responses(replica: clusters.Replica, exchanges: list[dict], ignored: tuple = ()) -> None:
    """Sends the recorded requests again, and expects the responses of the release."""
    assert exchanges
    with replica.api() as connection:
        responses = [send(connection, exchange["request"]) for exchange in exchanges]
    found = []
    for exchange, response in zip(exchanges, responses, strict=True):
        request, recorded = exchange["request"], exchange["response"]
        where = f"{request['method']} {request['target']} "
        # Only the status and the code of an error are promised, and not its wording.
        wording = ("title", "detail", "message") if response.status >= 400 else ()
        skipped = PASSING + DERIVED + ignored + wording
        found += differences(describe(response), recorded, skipped, where)
        if "Idempotency-Key" in request["headers"]:
            found += differences(response.headers["Idempotent-Replayed"], "true", (), where)
    assert not found, "\n".join(found)


class Scene:
    """An unpacked scene. Its programs get the clock of the moment at which the recording ended,
    because idempotency keys, invitations and certificates expire."""

    def __init__(self, version: str, name: str, folder: pathlib.Path) -> None:
        unpack(version, folder, name)
        self.path = folder / name
        self.record = json.loads((self.path / "record.json").read_text())

    def clock(self) -> list[str]:
        return clock_at(self.record["ended"] + 1)

    def relocate(self, file: pathlib.Path, replicas: Iterable[clusters.Replica]) -> None:
        """Adapts a configuration file to the new directory, and to the ports of the replicas."""
        text = file.read_text().replace(f"{RECORDED_IN}/{self.path.name}", str(self.path))
        for replica in replicas:
            peer_port, http_port = recorded_ports(replica.id)
            text = re.sub(rf":{peer_port}\b", f":{replica.peer_port}", text)
            text = re.sub(rf":{http_port}\b", f":{replica.http_port}", text)
        file.write_text(text)

    def adopt(self, cluster: clusters.Cluster) -> clusters.Cluster:
        """Gives the data directories to the replicas of a cluster that is not started yet."""
        clock = self.clock()
        for replica in cluster:
            replica.data_dir = self.path / f"replica-{replica.id}"
            replica.wrapper = clock
            if "operator" in self.record["tokens"]:
                replica.flags += ["--tokens", str(self.path / "tokens")]
                replica.access = api.Access(token=self.record["tokens"]["operator"])
        return cluster


def wait_upgraded(cluster: clusters.Cluster) -> clusters.Cluster:
    """Waits until the running replicas serve at the highest level of their program."""
    def is_upgraded(replica: clusters.Replica) -> bool:
        state = replica.state()
        own = [member["level"] for member in state["members"] if member["id"] == replica.id]
        return [state["level"]] == own and state["identity"] is not None

    cluster.wait_ready()
    clusters.eventually("the level is raised", lambda: all(map(is_upgraded, cluster.running())))
    return cluster


class Dated(Managed):
    """A managed cluster whose programs all have the clock `clock`."""

    def __init__(self, folder: pathlib.Path, clock: list[str]) -> None:
        self.clock = clock
        self.daemon, self.program = clusters.DAEMON, clusters.COMMAND
        super().__init__(folder)

    def new_host(self):
        host = super().new_host()
        host.daemon, host.wrapper = self.daemon, self.clock
        return host

    def load_ca(self) -> None:
        self.access.context = trusting(self.ca_file)

    def run(self, *words):
        """Runs `callsign WORDS` with the profile, and with the endpoints in it."""
        return clusters.run(*self.clock, self.program, *words, "--profile", "default",
                            env={"PATH": "/usr/bin:/bin", "HOME": str(self.folder)})

    def join(self, *options):
        invitation = self.invite(*options)
        host = self.new_host()
        done = host.prepare("join", invitation, wrapper=self.clock)
        assert done.returncode == 0, done.stderr
        return self.start_joined(host)
