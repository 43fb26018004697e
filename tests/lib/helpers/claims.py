"""Clients that claim names."""

import threading
import time

import api

TTL_MS = 60000  # longer than any test takes


def claim(replica, name, node_id=1, ttl_ms=TTL_MS, wait=0, headers=None, timeout=40):
    with replica.api(timeout) as a:
        return a.request("POST", f"/api/claims?wait={wait}",
                         {"name": name, "node_id": node_id, "ttl_ms": ttl_ms}, headers)


def end(replica, claimed, what, process_id=7, headers=None):
    body = {"process_id": process_id} if what == "confirm" else None
    return replica.ask("POST", f"/api/claims/{claimed.json()['claim_id']}/{what}", body, headers)


def open_claims(replica):
    with replica.api() as a:
        return a.metric("callsign_claims")


class Claimant(threading.Thread):
    """Claims a name until it has the claim and registers a process, or until another process is
    registered. A request without an answer is repeated with the same key through the next replica.
    """

    def __init__(self, cluster, name, node_id, rng):
        super().__init__()
        self.cluster, self.name_wanted, self.node_id = cluster, name, node_id
        self.order = rng.sample([1, 2, 3], 3)
        self.key = f"{name}-{node_id}-{rng.random()}"[-64:]
        self.told = self.entry = self.error = None
        self.start()

    def ask(self, method, target, body, key):
        for attempt in range(400):
            replica = self.cluster[self.order[attempt % 3]]
            try:
                with replica.api(45) as a:
                    answer = a.request(method, target, body, {"Idempotency-Key": key})
            except (api.NotSent, api.Lost):
                answer = None
            if answer is not None and answer.status not in (503, 504):
                return answer
            time.sleep(0.05)
        raise AssertionError("nobody answers")

    def run(self):
        try:
            for turn in range(20):
                answer = self.ask("POST", "/api/claims?wait=20",
                                  {"name": self.name_wanted, "node_id": self.node_id,
                                   "ttl_ms": 20000}, f"{turn}{self.key}"[:64])
                if answer.status == 200:
                    self.entry = answer.json()
                    return
                if answer.status == 201:
                    break
                assert answer.code == "name_claimed", answer
            self.told = answer.json()["claim_id"]
            time.sleep(0.1)  # the time that it takes to start the process
            done = self.ask("POST", f"/api/claims/{self.told}/confirm",
                            {"process_id": self.node_id}, f"c{self.key}"[:64])
            assert done.status == 201, done
            self.entry = done.json()
        except Exception as error:  # stored for the thread of the test
            self.error = error
