"""Writes and reads values, also under a guard."""

import base64

from helpers.locks import Node
from helpers.upgrades import wait_switched

FULL = bytes(range(256)) * 128


def numbered(number, key=None):
    headers = {"Callsign-Sequence": str(number)}
    return headers | {"Idempotency-Key": key} if key else headers


def hold(replica, name):
    """Takes the lock, and returns the key `name` with its guard."""
    Node(replica).acquire(name)
    return guarded(replica, name)


def write(replica, key, data, headers=None):
    return replica.ask("PUT", f"/api/values/{key}", data, headers)


def read(replica, key):
    return replica.ask("GET", f"/api/values/{key}")


def set_op(key, data):
    return {"op": "set", "key": key, "value": base64.b64encode(data).decode()}


def batch(replica, *ops):
    return replica.ask("POST", "/api/batch", {"ops": ops})


def guarded(replica, name):
    """Returns the key `name` with the guard of that lock's present holder."""
    token = replica.ask("GET", f"/api/registry/{name}").json()["revision"]
    return f"{name}?lock={name}&token={token}"


def start(new_cluster, count=1, flags=(), name="cluster"):
    cluster = new_cluster(count, flags, name).start().wait_ready()
    wait_switched(cluster)
    return cluster
