"""A real Consul and a gateway get the same random requests. After each, their responses and all
their keys must be equal. Their indexes differ, so only whether an index has changed is compared.
"""

import base64
import os
import random
from urllib.parse import quote

import pytest

REQUESTS = 5000
SEED = os.environ.get("CALLSIGN_SEED", "1")

KEYS = ["c/a", "c/a/b", "c/a/b/c", "c/ab", "c/b", "c/d/", "c/ä x"]
VERBS = ["set", "cas", "lock", "unlock", "get", "get-tree", "check-index", "check-session",
         "check-not-exists", "delete", "delete-tree", "delete-cas"]
BEHAVIORS = ["release", "delete", "release"]  # one session for each
UNKNOWN_SESSION = "00000000-0000-0000-0000-000000000001"


class Side:
    """Sends random requests to one agent. Equal seeds give equivalent requests."""

    def __init__(self, agent):
        self.agent = agent
        self.random = random.Random(SEED)
        self.sessions = [self.create_session(behavior) for behavior in BEHAVIORS]
        self.indexes = {}
        self.last_request = None

    def create_session(self, behavior):
        fields = {"TTL": "240s", "LockDelay": "0s", "Behavior": behavior}
        return self.agent.put("session/create", fields)["ID"]

    def send(self, method, route, body=None):
        self.last_request = f"{method} {route} {body!r:.1000}"
        return self.agent.send(method, route, body)

    def any_index(self, key):
        return self.random.choice([self.indexes.get(key, 0)] * 4 + [0, 2**40])

    def any_flags(self):
        return self.random.choice([0, 0, 7, 2**64 - 1])

    def any_value(self):
        if self.random.random() < 0.05:
            return self.random.randbytes(40_000)  # is stored in parts
        return self.random.choice([b"", b"x", b"y", b"\0\xff"])

    def put(self, key):
        session = self.random.choice(self.sessions)
        condition = self.random.choice(["", "", f"&cas={self.any_index(key)}",
                                        f"&acquire={session}", f"&acquire={session}",
                                        f"&release={session}"])
        route = f"kv/{quote(key)}?flags={self.any_flags()}{condition}"
        return self.send("PUT", route, self.any_value())

    def delete(self, key):
        query = self.random.choice(["", "?recurse", f"?cas={self.any_index(key)}"])
        return self.send("DELETE", f"kv/{quote(key)}{query}")

    def get(self, key):
        route = f"kv/{quote(key)}"
        return self.send("GET", self.random.choice(
            [f"{route}?raw", f"{route}?keys", f"{route}?keys&separator=/",
             "kv/c/?keys&separator=/"]))

    def replace_session(self, _key):
        number = self.random.randrange(len(BEHAVIORS))
        response = self.send("PUT", f"session/destroy/{self.sessions[number]}")
        self.sessions[number] = self.create_session(BEHAVIORS[number])
        return response

    def acquire_without_session(self, key):
        status, body = self.send("PUT", f"kv/{quote(key)}?acquire={UNKNOWN_SESSION}")
        return status, "invalid session" in str(body)

    def any_operation(self, key):
        return {"KV": {"Verb": self.random.choice(VERBS), "Key": key, "Flags": self.any_flags(),
                       "Session": self.random.choice(self.sessions), "Index": self.any_index(key),
                       "Value": base64.b64encode(self.any_value()).decode()}}

    def transact(self, key):
        keys = [key, *self.random.choices(KEYS, k=self.random.randrange(3))]
        status, body = self.send("PUT", "txn", [self.any_operation(one) for one in keys])
        assert status in (200, 409), (self.last_request, body)
        results = [self.comparable(result["KV"]) for result in body["Results"] or []]
        errors = [error["OpIndex"] for error in body["Errors"] or []]
        return status, results, errors

    def comparable(self, entry):
        fields = {name: entry[name] for name in ("Key", "Flags", "LockIndex", "Value")}
        if "Session" in entry:
            fields["Session"] = self.sessions.index(entry["Session"])
        return fields

    def send_any(self):
        weights = {self.put: 6, self.delete: 3, self.get: 2, self.transact: 3,
                   self.replace_session: 1, self.acquire_without_session: 1}
        [action] = self.random.choices(list(weights), weights.values())
        return action(self.random.choice(KEYS))

    def read_all(self):
        status, entries = self.agent.send("GET", "kv/c/?recurse")
        assert status in (200, 404), entries
        before = self.indexes
        self.indexes = {entry["Key"]: entry["ModifyIndex"] for entry in entries}
        changed = [key for key, index in self.indexes.items() if index != before.get(key)]
        return status, changed, [self.comparable(entry) for entry in entries]


@pytest.mark.slow
@pytest.mark.calm
def test_random_requests_have_the_same_results_as_in_consul(real_consul, first):
    consul = Side(real_consul)
    gateway = Side(first)
    for number in range(REQUESTS):
        expected = consul.send_any()
        response = gateway.send_any()
        where = f"CALLSIGN_SEED={SEED}, request {number}: {gateway.last_request}"
        assert response == expected, where
        assert gateway.read_all() == consul.read_all(), where
