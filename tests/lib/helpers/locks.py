"""Acquires locks, and reads their queues."""

import itertools

import api

TTL_MS = 600_000  # longer than any test takes
IDS = itertools.count(1)


class Node:
    """A node with a lease, which sends its requests to one replica."""

    def __init__(self, replica, ttl_ms=TTL_MS, **terms):
        self.replica = replica
        self.id = next(IDS)
        self.lease(ttl_ms, **terms)

    def ask(self, method, target, body=None, headers=None):
        with self.replica.api(40) as connection:
            return connection.request(method, target, body, headers)

    def lease(self, ttl_ms, query="", **terms):
        key = {"Idempotency-Key": f"lease-{next(IDS)}"}
        answer = self.ask("PUT", f"/api/nodes/{self.id}{query}", {"ttl_ms": ttl_ms, **terms}, key)
        assert answer.status == 200, answer
        return answer.json()

    def change(self, query="", **items):
        answer = self.ask("POST", "/api/locks" + query, {"node_id": self.id, **items})
        assert answer.status == 200, answer
        return answer.json()

    def acquire(self, name, process_id=1, query="", **more):
        item = {"name": name, "process_id": process_id, **more}
        return self.change(query, acquire=[item])["acquire"][0]

    def try_once(self, name):
        return self.acquire(name, **{"try": True})

    def wait(self, name, process_id=1):
        return self.acquire(name, process_id, "?wait=30")

    def release(self, name, process_id=1, query="", **more):
        item = {"name": name, "process_id": process_id, **more}
        return self.change(query, release=[item])["release"][0]["released"]

    def tickets(self, query=""):
        return self.ask("GET", f"/api/nodes/{self.id}/locks{query}")

    def proof(self):
        return self.ask("POST", f"/api/nodes/{self.id}/heartbeat").json().get("locks")

    def delete(self, query=""):
        assert self.ask("DELETE", f"/api/nodes/{self.id}{query}").status == 200


def queue(replica, name):
    """The node and the state of each ticket on the name."""
    locks = replica.ask("GET", f"/api/locks?name={api.quote(name)}").json()["locks"]
    return [(t["node_id"], t["state"] if t.get("connected", True) else "away") for t in locks]


def entry(replica, name, method="GET", body=None):
    return replica.ask(method, f"/api/registry/{api.quote(name)}", body)
