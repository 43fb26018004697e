"""Makes singletons over HTTP, steers them, and reads their records."""

import urllib.parse

import pytest

from helpers.holders import Runner
from helpers.locks import TTL_MS, Node
from helpers.openapi import check_answer
from helpers.upgrades import wait_switched

SUCCESS = {"Callsign-Outcome": "succeeded"}


def steer(replica, verb, name, headers=None, **more):
    response = replica.ask("POST", f"/api/singletons/{verb}", {"name": name, **more}, headers)
    if response.status != 403:
        check_answer(f"{verb}Singleton", "", response)
    return response


def drain(replica, host, reason="kernel"):
    answer = replica.ask("POST", "/api/drains", {"host": host, "reason": reason, "ttl_ms": 3600000})
    assert answer.status == 200, answer


def serve(replica, name="mailer"):
    """host-a holds the lock, and host-b waits for it."""
    runners = [Runner(replica, i, f"host-{x}", role="service") for i, x in enumerate("ab", 1)]
    for runner in runners:
        runner.send("acquire", name)
    return runners


class Job(Node):
    """A node that declares its locks to be singletons, as `callsign run` does."""

    def __init__(self, replica, host="host-a", ttl_ms=TTL_MS):
        self.attributes = {"callsign.lead": "job", "callsign.host": host, "callsign.pid": "77"}
        super().__init__(replica, ttl_ms, attributes=self.attributes)

    def finish(self, name, headers):
        body = {"node_id": self.id, "release": [{"name": name, "process_id": 1}]}
        response = self.ask("POST", "/api/locks", body, headers)
        assert response.status == 200, response

    def run(self, name, headers):
        assert self.acquire(name)["state"] == "held"
        self.finish(name, headers)

    def acquire_all(self, names, env_id):
        for first in range(0, len(names), 100):
            items = [{"name": name, "process_id": 1} for name in names[first:first + 100]]
            self.change(f"?env_id={env_id}", acquire=items)


def ask(replica, method="GET", headers=None, **query):
    return replica.ask(method, "/api/singletons?" + urllib.parse.urlencode(query), None, headers)


def listed(replica, **query):
    found = []
    while True:
        response = ask(replica, **query)
        assert response.status == 200, response
        page = response.json()
        assert len(page["singletons"]) <= query.get("limit", 100)
        found += page["singletons"]
        if "next" not in page:
            return found
        query["cursor"] = page["next"]


def keys(replica, **query):
    return [(item["env_id"], item["name"]) for item in listed(replica, **query)]


def singleton(replica, name):
    response = ask(replica, name=name)
    check_answer("listSingletons", "", response)
    (item,) = response.json()["singletons"]
    return item


def start(new_cluster, count=1, *flags):
    cluster = new_cluster(count, list(map(str, flags))).start().wait_ready()
    wait_switched(cluster)
    return cluster


@pytest.fixture
def follower(shared):
    wait_switched(shared)
    return shared.followers()[0]
