"""Fills a registry to those limits whose rules a later level has changed.

The largest ones are reached only with the last release that had the old rule, to keep the archives
small.
"""

import contextlib
import json

import api
from recorder import LEASE_MS, Recorder
from story import UNLEASED, owner, set_value
from story_locks import Holder

KEYS_MAX = 100_000
CLAIMS_MAX = 65_536
LEASES_MAX = 65_536
TICKETS_OF_NODE_MAX = 65_536
BATCH_MAX = 128
CONNECTIONS = 200  # concurrent requests share a log entry, which keeps the archive small


def send_many(r: Recorder, method: str, requests: list[tuple[str, object, str | None]]) -> None:
    """Each request has a target, a body and an idempotency key or None. All must succeed."""
    encoded = []
    for target, body, key in requests:
        text = json.dumps(body)
        keyed = "" if key is None else f"Idempotency-Key: {key}\r\n"
        encoded.append(f"{method} {target} HTTP/1.1\r\nHost: localhost\r\n{keyed}"
                       f"Content-Length: {len(text)}\r\n\r\n{text}".encode())
    with contextlib.ExitStack() as opened:
        sockets = [opened.enter_context(api.connect(r.replica.http_port))
                   for _ in range(CONNECTIONS)]
        streams = [opened.enter_context(sock.makefile("rb")) for sock in sockets]
        for first in range(0, len(encoded), CONNECTIONS):
            part = encoded[first:first + CONNECTIONS]
            for sock, request in zip(sockets, part, strict=False):
                sock.sendall(r.replica.access.sign(request))
            for stream in streams[:len(part)]:
                response = api.read_answer(stream)
                assert response.status < 300, response
    r.note_state()


def fill_keys(r: Recorder) -> None:
    """FAIR_SHARES: the oldest key is dropped, although another environment has most of them."""
    r.write("PUT", "/api/registry/a?env_id=2", owner())
    send_many(r, "PUT", [("/api/registry/a", owner(), str(i)) for i in range(KEYS_MAX)])


def fill_claims(r: Recorder) -> None:
    """FAIR_SHARES: one environment gets more than two thirds of the claims."""
    claims = [{"name": str(i), "node_id": UNLEASED, "ttl_ms": LEASE_MS}
              for i in range(CLAIMS_MAX * 2 // 3 + 2)]
    send_many(r, "POST", [("/api/claims", claim, None) for claim in claims])


def fill_tickets(r: Recorder) -> None:
    """OWN_TICKETS: the ticket of a plain entry counts towards the limit of its node."""
    holder = Holder(r, 1)
    r.write("PUT", "/api/registry/plain", owner(holder.id))
    Holder(r, 1).acquire("plain", "waiting")
    items = [{"name": str(i), "process_id": 1} for i in range(TICKETS_OF_NODE_MAX - 1)]
    send_many(r, "POST", [("/api/locks", {"node_id": holder.id, "acquire": items[i:i + BATCH_MAX]},
                           None) for i in range(0, len(items), BATCH_MAX)])
    holder.acquire("last", "refused")


def fill_leases(r: Recorder) -> None:
    """SPARE_LEASES: a spare lease gets one of the last places, and is not forgotten first.
    RESERVES: no lease gets a place beyond them."""
    first = 100_000
    send_many(r, "PUT", [(f"/api/nodes/{first + i}", {"ttl_ms": LEASE_MS}, None)
                         for i in range(LEASES_MAX - 1)])
    spare = r.node(attributes={"callsign.spare": "true"})["node_id"]
    r.refused("PUT", f"/api/nodes/{r.new_id()}", {"ttl_ms": LEASE_MS})
    r.write("PUT", "/api/registry/unleased", owner())
    r.replica.ask("DELETE", f"/api/nodes/{UNLEASED}", None, {"Idempotency-Key": "no-place"})
    r.write("DELETE", f"/api/nodes/{first}")
    r.write("DELETE", f"/api/nodes/{spare}")
    r.node()


def fill_names(r: Recorder) -> None:
    """RESERVES: a lock is refused at the quota of names."""
    holder = Holder(r, 2)
    for first in range(0, 1100, 100):
        puts = [{"op": "put", "name": f"{first + i:01000}", **owner()} for i in range(100)]
        r.replica.ask("POST", "/api/batch", {"ops": puts})
    r.note_state()
    holder.acquire("at-the-quota", "held" if r.level >= 15 else "refused")


def fill_values(r: Recorder) -> None:
    for size in 32768, 1024, 0:
        number = 0
        while r.replica.ask("PUT", f"/api/values/{size}-{number}", bytes(size)).status == 201:
            number += 1
    # NET_QUOTA: the batch exceeds the quota only between its steps.
    ops = [set_value("new", bytes(2000)), {"op": "unset", "key": "32768-0"}]
    r.write("POST", "/api/batch", {"ops": ops}, is_refused=r.level < 12)
    # RESERVES: an environment that has little gets a value.
    ops = [set_value("a", bytes(32768)), set_value("b", bytes(32768))]
    r.write("POST", "/api/batch?env_id=2", {"ops": ops}, is_refused=r.level < 15)
