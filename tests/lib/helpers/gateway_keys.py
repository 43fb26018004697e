"""Keys and sessions of a gateway, and its log."""

import base64
import itertools
import re
import uuid

import api
from cluster import eventually
from gateways import Gateway


def value(cluster, method, key, data=None):
    return cluster[1].ask(method, "/api/values?key=" + api.quote(key), data)


def grow(cluster, key):
    """Makes a value as large as possible, and returns its size."""
    size = len(value(cluster, "GET", key).body)
    for bit in reversed(range(16)):
        larger = size + (1 << bit)
        if larger <= 32768 and value(cluster, "PUT", key, bytes(larger)).status == 200:
            size = larger
    return size


def fill_quota(cluster, prefix):
    """Leaves not a single byte, not even in the reserve for values that exist."""
    growing = [f"rest/{number}" for number in range(40)]
    for key in set(growing) - set(stored(cluster, "rest/")):
        assert value(cluster, "PUT", key, b"").status == 201
    numbers = itertools.count()
    for size in 32768, 1024, 0:
        while value(cluster, "PUT", f"{prefix}{next(numbers)}", bytes(size)).status == 201:
            pass
    assert any(grow(cluster, key) < 32768 for key in growing)


def op(verb, key, data=b"", **more):
    return {"KV": {"Verb": verb, "Key": key, "Value": base64.b64encode(data).decode(), **more}}


def stored(cluster, prefix=""):
    """The stored keys, without the entries of the gateways' nodes."""
    page = cluster[1].ask("GET", "/api/values?keys_only=true&limit=1000").json()
    keys = [value["key"] for value in page["values"] if "service-node/" not in value["key"]]
    return [key for key in keys if key.startswith(prefix)]


def logged(gateway: Gateway, event: str) -> list[str]:
    return re.findall(rf"^ts=\S+ level=\w+ event={event} (.*)", gateway.log, re.M)


def wait_logged(gateway: Gateway, event: str) -> list[str]:
    return eventually(f"the gateway logs {event}", lambda: logged(gateway, event))


def nodes(session):
    return divmod(uuid.UUID(session).int, 2**64)
