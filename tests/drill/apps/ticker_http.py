"""A holder on plain HTTP, whose work relies on the lock alone, and which logs in JSON:
ticker_http.py [CountsFromResponse|MissesLossAtStart|ChildKeepsLease|CorrectWithChild]
"""

import contextlib
import http.client
import json
import multiprocessing
import os
import random
import signal
import sys
import threading
import time

BUG, TTL = sys.argv[-1], 10
START_S, STEP_S = 1.5, 0.2
FAILURES = (OSError, http.client.HTTPException)
endpoints = os.environ["CALLSIGN_ENDPOINTS"].replace("http://", "").split(",")


def call(method, path, body=None):
    try:
        with contextlib.closing(http.client.HTTPConnection(endpoints[0], timeout=5)) as connection:
            connection.request(method, f"/api/{path}", body and json.dumps(body))
            response = connection.getresponse()
            if response.status >= 500:
                raise ConnectionError
            return json.load(response)
    except FAILURES:
        endpoints.append(endpoints.pop(0))
        raise


def send_heartbeats(node, parent):
    """Runs in a child, so that a busy parent does not lose its lease."""
    while BUG == "ChildKeepsLease" or os.getppid() == parent:
        with contextlib.suppress(*FAILURES):
            call("POST", f"nodes/{node}/heartbeat")
        time.sleep(TTL / 5)


class Term:
    def __init__(self):
        self.node = random.randrange(1, 2**53)
        self.token, self.deadline = None, 0
        self.has_started = False
        self.worker = threading.Thread(target=self.work, daemon=True)
        self.child = multiprocessing.get_context("fork").Process(
            target=send_heartbeats, args=[self.node, os.getpid()])

    def is_held(self):
        return time.monotonic() < self.deadline - TTL / 10

    def renew(self):
        since = time.monotonic()
        response = call("POST", f"nodes/{self.node}/heartbeat")
        if BUG == "CountsFromResponse":
            since = time.monotonic()
        is_proven = response.get("locks", {}).get("tokens") == self.token
        self.deadline = since + TTL if is_proven else 0

    def work(self):
        time.sleep(START_S)
        self.has_started = True
        has_missed_loss = BUG == "MissesLossAtStart" and not self.is_held()
        while self.is_held() or has_missed_loss:
            time.sleep(STEP_S)
            line = json.dumps({"msg": f"work ticker {self.token}", "level": "info"})
            os.write(1, f"{line}\n".encode())

    def hold(self):
        ticket = {"node_id": self.node, "acquire": [{"name": "ticker", "process_id": 1}]}
        while not self.token:
            call("PUT", f"nodes/{self.node}", {"ttl_ms": TTL * 1000})
            self.token = call("POST", "locks?wait=2", ticket)["acquire"][0].get("token")
        self.renew()
        if BUG in ("ChildKeepsLease", "CorrectWithChild"):
            self.child.start()
        self.worker.start()
        while self.is_held():
            time.sleep(0.2)
            with contextlib.suppress(*FAILURES):
                self.renew()

    def release(self):
        self.deadline = 0
        if self.has_started:
            self.worker.join()
        if self.child.is_alive():
            self.child.kill()
        call("DELETE", f"nodes/{self.node}")


signal.signal(signal.SIGTERM, lambda *_: sys.exit())
while True:
    term = Term()
    try:
        term.hold()
    except (*FAILURES, KeyError):
        time.sleep(0.3)
    finally:
        with contextlib.suppress(*FAILURES):
            term.release()
