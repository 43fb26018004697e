"""Gateways are killed while clients write through them, and while replicas fail.

Each workload has two clients that repeat its `step`. It notes each success in `done`.
"""

import base64
import itertools
import random
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import pytest
from consul_host import Gateway, request, soon

PORTS = (8501, 8502, 8503)
FAULTS = ["kill", "pause", "isolate", "restart"]  # of the leader
KILLS_IN_A_ROUND = 25  # each fault has one round with it and one after it: 200 in all


def send(method, route, body=None):
    """Sends to any gateway. Returns None if the outcome is unknown."""
    response = request(random.choice(PORTS), method, f"/v1/{route}", body)
    if response.status in (None, 500):
        return None
    assert response.status in (200, 409), (method, route, response)
    return response


def insist(method, route, body=None):
    return soon(f"{method} {route}", lambda: send(method, route, body), interval=0.02).body


class Counter:
    """A number, repeated until the value needs several parts."""

    def __init__(self):
        self.done = []
        self.unknown = []
        insist("PUT", "kv/counter", self.encode(0))

    @staticmethod
    def encode(number):
        return b"%010d" % number * 10_000

    def read(self):
        [entry] = insist("GET", "kv/counter")
        value = base64.b64decode(entry["Value"])
        number = int(value[:10])
        is_whole = value == self.encode(number)
        assert is_whole, "a torn value"
        return number, entry["ModifyIndex"]

    def step(self):
        number, index = self.read()
        response = send("PUT", f"kv/counter?cas={index}", self.encode(number + 1))
        if response is None:
            self.unknown.append(number)
        elif response.body:
            self.done.append(number)

    def verify(self):
        increments = set(range(self.read()[0]))
        assert len(set(self.done)) == len(self.done), "two writes succeeded on the same number"
        assert set(self.done) <= increments, "a write was lost"
        assert increments <= {*self.done, *self.unknown}, "a refused write was applied"


class Accounts:
    """Transactions move amounts between keys, whose sum remains 0."""

    def __init__(self):
        self.done = []
        for number in range(4):
            insist("PUT", f"kv/account/{number}", "0")

    @staticmethod
    def balance(entry):
        return int(base64.b64decode(entry["Value"]))

    def add(self, entry, amount):
        value = base64.b64encode(b"%d" % (self.balance(entry) + amount)).decode()
        return {"KV": {"Verb": "cas", "Key": entry["Key"], "Index": entry["ModifyIndex"],
                       "Value": value, "Flags": random.randrange(2)}}

    def read(self):
        entries = insist("GET", "kv/account/?recurse")
        assert len(entries) == 4
        assert sum(map(self.balance, entries)) == 0, "half a transaction"
        return entries

    def step(self):
        payer, payee = random.sample(self.read(), 2)
        amount = random.randint(1, 1000)
        response = send("PUT", "txn", [self.add(payer, -amount), self.add(payee, amount)])
        if response and response.status == 200:
            self.done.append(amount)

    def verify(self):
        self.read()


class Lock:
    """Records from when until when each session was entitled to the lock."""

    TTL_S = 2
    WORK_S = 0.05

    def __init__(self):
        self.done = []

    def step(self):
        deadline = time.monotonic() + self.TTL_S
        session = insist("PUT", "session/create", {
            "TTL": f"{self.TTL_S}s", "LockDelay": "0s",
            "Behavior": random.choice(["release", "delete"])})["ID"]
        response = send("PUT", f"kv/lock?acquire={session}")
        begin = time.monotonic()
        if response and response.body and begin < deadline:
            time.sleep(self.WORK_S)
            self.done.append((begin, min(time.monotonic(), deadline)))
        if random.randrange(2):
            send("PUT", f"kv/lock?release={session}")
        insist("PUT", f"session/destroy/{session}")

    def verify(self):
        for (_, end), (begin, _) in itertools.pairwise(sorted(self.done)):
            assert end <= begin, "two holders"


def repeat(workload, stop):
    try:
        while not stop.is_set():
            workload.step()
    finally:
        stop.set()


def wait_for_success(workload, stop):
    count = len(workload.done)
    soon(f"{type(workload).__name__} makes progress",
         lambda: len(workload.done) > count or stop.is_set(), interval=0.05)


def kill_gateways(gateways, workloads, stop):
    for number in range(KILLS_IN_A_ROUND):
        wait_for_success(workloads[number % len(workloads)], stop)
        victim = random.choice(gateways)
        victim.kill()
        victim.start()


@pytest.mark.slow
def test_killed_gateways_leave_no_torn_value_half_transaction_or_second_holder(host, sandbox):
    gateways = [Gateway(host, port) for port in PORTS]
    workloads = [Counter(), Accounts(), Lock()]
    stop = threading.Event()
    with ThreadPoolExecutor(2 * len(workloads)) as pool:
        clients = [pool.submit(repeat, workload, stop) for workload in 2 * workloads]
        try:
            for fault in FAULTS:
                sandbox(fault, "leader")
                kill_gateways(gateways, workloads, stop)
                sandbox("heal")
                kill_gateways(gateways, workloads, stop)
        finally:
            stop.set()
    for client in clients:
        client.result()
    for workload in workloads:
        workload.verify()

    insist("DELETE", "kv/counter")
    soon("the parts that killed gateways have left are removed",
         lambda: not any(key.startswith("counter") for key in host.stored_keys()), interval=1)
