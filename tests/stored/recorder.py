"""Sends requests to a replica of a release, and records what it responds.

The record of a scene has these members:

    ended    the wall clock of the replicas at the end, in seconds
    level    the feature level; identity, the cluster's identity
    tokens   the access tokens by their names
    steps    [index, digest, code]: the state after each write, and the code of its error
    writes   writes with idempotency keys, and the responses to their retries
    reads    reads of all contents at the end, and their responses
    events   a watch, and the kinds and ids of its events
    queues   locks that have a holder and waiters
"""

import base64
import itertools
import pathlib
import time

import api
import cluster as clusters
import stored

LEASE_MS = 600_000  # the longest ordinary one, so that none expires during a test


class Recorder:
    """`first` is the lowest id of its nodes and environments, so that it can add to the contents
    of an earlier release, whose record is `earlier`."""

    def __init__(self, replica: clusters.Replica, first: int = 1000, earlier: dict | None = None):
        self.replica = replica
        self.first = first
        self.ids = itertools.count(first)
        self.keys = itertools.count()
        self.tokens = {}
        self.steps = []
        self.keyed = []
        self.reads = []
        self.events = None
        self.queues = []
        if earlier is not None:
            self.tokens = earlier["tokens"]
            self.steps = earlier["steps"]
            self.queues = earlier["queues"]
            self.keyed = [exchange["request"] for exchange in earlier["writes"]]
            self.reads = [exchange["request"] for exchange in earlier["reads"]]

    @property
    def level(self) -> int:
        return self.replica.state().get("level", 1)

    def new_id(self) -> int:
        return next(self.ids)

    def request(self, method: str, target: str, body: object = None, headers: dict | None = None,
                token: str | None = None) -> dict:
        headers = dict(headers or {})
        if token is not None:
            headers["Authorization"] = f"Bearer {self.tokens[token]}"
        is_binary = isinstance(body, bytes)
        if is_binary:
            body = base64.b64encode(body).decode()
        return {"method": method, "target": target, "body": body, "is_binary": is_binary,
                "headers": headers}

    def send(self, request: dict) -> api.Answer:
        with self.replica.api() as connection:
            return stored.send(connection, request)

    def note_state(self) -> None:
        state = self.replica.state()
        self.steps.append([state["applied_index"], state["digest"], None])

    def perform(self, request: dict, is_refused: bool = False) -> api.Answer:
        before = self.replica.state()["applied_index"]
        response = self.send(request)
        assert (response.status >= 400) == is_refused, (request["target"], response)
        self.note_state()
        if is_refused and self.steps[-1][0] > before:
            self.steps[-1][2] = response.code
        return response

    def plain(self, *words, is_refused: bool = False, **more) -> api.Answer:
        """A write without an idempotency key. The arguments are those of request()."""
        return self.perform(self.request(*words, **more), is_refused)

    def write(self, *words, is_refused: bool = False, **more) -> api.Answer:
        """A write with an idempotency key, which also makes its result a part of the digest."""
        request = self.request(*words, **more)
        request["headers"]["Idempotency-Key"] = f"{self.first}-{next(self.keys)}"
        self.keyed.append(request)
        return self.perform(request, is_refused)

    def refused(self, *words, **more) -> api.Answer:
        return self.write(*words, is_refused=True, **more)

    def node(self, node_id: int | None = None, query: str = "", **terms) -> dict:
        """Takes a lease, by default for a new node, and returns the response."""
        target = f"/api/nodes/{node_id or self.new_id()}{query}"
        return self.write("PUT", target, {"ttl_ms": LEASE_MS, **terms}).json()

    def wait(self, what: str, condition) -> None:
        """Waits for something that the leader logs by itself."""
        clusters.eventually(what, condition)
        self.note_state()

    def wait_expired(self, node_id: int) -> None:
        target = f"/api/nodes/{node_id}"
        self.wait("an expiry", lambda: self.replica.ask("GET", target).json()["state"] == "down")

    def read_later(self, target: str, headers: dict | None = None) -> None:
        request = self.request("GET", target, None, headers)
        if request not in self.reads:
            self.reads.append(request)

    def read_all(self) -> list[dict]:
        exchanges = []
        for request in self.reads:
            response = self.send(request)
            assert response.status == 200, (request["target"], response)
            exchanges.append({"request": request, "response": stored.describe(response)})
        return exchanges

    def retry_all(self) -> list[dict]:
        """A release does not keep every refusal under its key."""
        exchanges = []
        for request in self.keyed:
            response = self.send(request)
            if response.headers["Idempotent-Replayed"] == "true":
                exchanges.append({"request": request, "response": stored.describe(response)})
            else:
                assert response.status >= 400, (request["target"], response)
        return exchanges

    def finish(self) -> dict:
        writes = self.retry_all()
        self.read_all()  # a request of a lunatic node may replace its lease
        reads = self.read_all()
        self.note_state()
        state = self.replica.state()
        return {"ended": clock_of(self.replica.wrapper), "level": self.level,
                "identity": state.get("identity"), "tokens": dict(self.tokens),
                "steps": list(self.steps), "writes": writes, "reads": reads, "events": self.events,
                "queues": self.queues}


def clock_of(wrapper: list[str]) -> int:
    """The wall clock of a program that runs with these words of stored.clock_at()."""
    setting, = (word for word in wrapper if word.startswith("FAKETIME="))
    return round(time.time()) + int(setting.removeprefix("FAKETIME="))


def add_token(recorder: Recorder, file: pathlib.Path, name: str, *rights: str) -> None:
    done = clusters.run(recorder.replica.daemon, "token", "new", file, name, *rights)
    assert done.returncode == 0, done.stderr
    recorder.tokens[name] = done.stdout.strip()
