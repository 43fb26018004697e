"""The requests of the HTTP API, and how their responses are read."""

import base64
import math
from collections.abc import Mapping, Sequence
from typing import Any, NamedTuple
from urllib.parse import quote

from ._entries import decode_page, parse_entry
from ._errors import Refused
from ._lock_requests import Summary, parse_summary
from ._model import (
    BatchResult,
    CheckValue,
    Claim,
    Entry,
    Get,
    Guard,
    Node,
    Op,
    Put,
    Remove,
    RemoveValue,
    SetValue,
    ValueOp,
    member,
    parse_node,
)
from ._system import new_key, now
from ._transport import Request, Response, Urgency, without_none

WAIT_MAX = 30
RESTORE_REVISIONS_MIN = 500_000_000  # a restore raises the revision by about twice as much
_NAME_BYTES_MAX = 1024
_VALUE_BYTES_MAX = 32 << 10
PAGE_ITEMS = 1000
_OP_KINDS = {Put: "put", Remove: "remove", Get: "get", Guard: "guard",
             SetValue: "set", RemoveValue: "unset", CheckValue: "check"}


def check_name(name: str) -> str:
    try:
        valid = 0 < len(name.encode()) <= _NAME_BYTES_MAX and "\0" not in name
    except UnicodeError:
        valid = False
    if not valid:
        raise Refused("bad_name", "a name is 1 to 1024 bytes of UTF-8 without NUL")
    return name


def check_data(data: bytes) -> bytes:
    data = bytes(memoryview(data))  # bytes(7) would be seven zeros
    if len(data) > _VALUE_BYTES_MAX:
        raise Refused("body_too_large", f"a value has up to {_VALUE_BYTES_MAX} bytes")
    return data


def check_ttl(ttl: float) -> int:
    """Returns the TTL in milliseconds, rounded up so that the local clock ends a lease first."""
    if not 1 <= ttl <= 600:
        raise Refused("bad_request", "a lease or claim lasts 1 to 600 seconds")
    return math.ceil(ttl * 1000)


def _check_wait(wait: float) -> int:
    if not 0 <= wait <= WAIT_MAX:
        raise Refused("bad_request", f"a wait lasts 0 to {WAIT_MAX} seconds")
    return math.ceil(wait)


def _owner(owner: tuple[int, int] | None) -> dict[str, int]:
    return {} if owner is None else {"node_id": owner[0], "process_id": owner[1]}


def read_options(stale: bool, address: bool) -> dict[str, object]:
    return {"consistency": "stale" if stale else None, "node": "true" if address else None}


def _encode_value_op(op: ValueOp) -> dict[str, object]:
    fields: dict[str, object] = {"key": check_name(op.key), "if_revision": op.if_revision}
    if not isinstance(op, RemoveValue) and op.if_absent:
        fields["if_absent"] = True
    if isinstance(op, SetValue):
        fields["value"] = base64.b64encode(check_data(op.data)).decode()
    return without_none(fields)


def _encode(op: Op) -> dict[str, object]:
    if isinstance(op, Guard):
        return {"name": check_name(op.name), "token": op.token}
    if isinstance(op, ValueOp):
        return _encode_value_op(op)
    fields: dict[str, object] = {"name": check_name(op.name), "if_revision": op.if_revision}
    if not isinstance(op, Remove) and op.if_absent:
        fields["if_absent"] = True
    if isinstance(op, Put):
        fields.update(_owner((op.node_id, op.process_id)))
    else:
        fields.update(_owner(op.if_owner))
    return without_none(fields)


def put(env_id: int, op: Put, incarnation: int | None = None) -> Request[Entry]:
    query = {"env_id": env_id, "incarnation": incarnation}
    return Request("POST", "/api/registry", lambda r: parse_entry(r.body, op.name), query,
                   _encode(op), key=new_key())


def get(
    env_id: int, name: str, wait: float = 0, stale: bool = False, address: bool = False
) -> Request[Entry]:
    query = {"env_id": env_id, "name": check_name(name), **read_options(stale, address)}
    return Request("GET", "/api/registry", lambda r: parse_entry(r.body, name, address), query,
                   wait=_check_wait(wait))


def lookup(
    env_id: int, names: Sequence[str], stale: bool, address: bool
) -> Request[dict[str, Entry | None]]:
    """The result has None for each name that is not registered."""

    def parse(response: Response) -> dict[str, Entry | None]:
        member(response.body, "revision", int)
        pairs = zip(names, member(response.body, "entries", list), strict=True)
        return {
            name: None if entry is None else parse_entry(entry, name, address)
            for name, entry in pairs
        }

    query = {"env_id": env_id, **read_options(stale, address)}
    return Request("POST", "/api/lookup", parse, query, {"names": names}, optional=True)


def remove(env_id: int, op: Remove, incarnation: int | None = None) -> Request[Entry]:
    query = {"env_id": env_id, "name": check_name(op.name), **_owner(op.if_owner),
             "incarnation": incarnation}
    headers = {} if op.if_revision is None else {"If-Match": f'"{op.if_revision}"'}
    return Request("DELETE", "/api/registry", lambda r: parse_entry(r.body, op.name), query,
                   headers=headers, key=new_key())


def check_cursor(following: str | None, cursor: str | None) -> str | None:
    if following is not None and following == cursor:
        raise ValueError("the cursor does not advance")
    return following


def page(
    env_id: int, prefix: str, cursor: str | None, stale: bool, addresses: bool, attributes: bool
) -> Request[tuple[list[Entry], str | None]]:
    """The result has the cursor of the next page, if there is one."""

    def parse(response: Response) -> tuple[list[Entry], str | None]:
        entries, following = decode_page(response.data)
        return entries, check_cursor(following, cursor)

    query = {"env_id": env_id, "prefix": check_name(prefix) if prefix else None,
             "limit": PAGE_ITEMS, "cursor": cursor, **read_options(stale, addresses),
             "attributes": "true" if attributes else None}
    return Request("GET", "/api/registry", parse, query)


def batch(env_id: int, ops: Sequence[Op], incarnation: int | None = None) -> Request[BatchResult]:
    def parse_result(op: Op, result: Any) -> tuple[Entry | None, int | None]:
        if member(result, "status", int) == 404:
            return None, None
        if isinstance(op, CheckValue) and op.if_absent:
            return None, None
        if isinstance(op, ValueOp):
            return None, member(result, "revision", int)
        entry = parse_entry(result.get("entry"), op.name)
        return entry, entry.revision

    def parse(response: Response) -> BatchResult:
        results = zip(ops, member(response.body, "results", list), strict=True)
        pairs = [parse_result(op, result) for op, result in results]
        entries, revisions = zip(*pairs, strict=True)
        return BatchResult(member(response.body, "revision", int), entries, revisions)

    body = {"ops": [{"op": _OP_KINDS[type(op)], **_encode(op)} for op in ops]}
    query = {"env_id": env_id, "incarnation": incarnation}
    return Request("POST", "/api/batch", parse, query, body, key=new_key(),
                   guards=[op for op in ops if isinstance(op, Guard)])


def claim(
    env_id: int, name: str, node_id: int, ttl: float, wait: float, incarnation: int | None = None
) -> Request[Entry | Claim]:
    begun = now()

    def parse(response: Response) -> Entry | Claim:
        if response.status != 201:
            return parse_entry(response.body, name)
        # A retry gets the first response. After a wait, the time counts from the grant.
        spent = 0 if wait else now() - begun
        left = member(response.body, "expires_in_ms", int) / 1000 - spent
        return Claim(name, member(response.body, "claim_id", str), max(left, 0))

    body = {"name": check_name(name), "node_id": node_id, "ttl_ms": check_ttl(ttl)}
    return Request("POST", "/api/claims", parse, {"env_id": env_id, "incarnation": incarnation},
                   body, key=new_key(), wait=_check_wait(wait))


def confirm(claim: Claim, process_id: int) -> Request[Entry]:
    return Request("POST", f"/api/claims/{quote(claim.claim_id, safe='')}/confirm",
                   lambda r: parse_entry(r.body, claim.name), body={"process_id": process_id},
                   key=new_key())


def abort(claim: Claim) -> Request[None]:
    def parse(response: Response) -> None:
        if not response.from_replica:
            raise ValueError("not a replica")

    return Request("POST", f"/api/claims/{quote(claim.claim_id, safe='')}/abort", parse,
                   key=new_key())


def get_node(node_id: int, stale: bool = False) -> Request[Node]:
    return Request("GET", f"/api/nodes/{node_id:d}", lambda r: parse_node(r.body),
                   read_options(stale, False))


def get_lease_revision(node_id: int) -> Request[int]:
    return Request("GET", f"/api/nodes/{node_id:d}", lambda r: member(r.body, "revision", int))


def take_lease(
    node_id: int, ttl: float, address: str | None, attributes: Mapping[str, str] | None,
    incarnate: bool,
) -> Request[int]:
    """The result is the new incarnation, or the revision if `incarnate` is not set."""
    body = {"ttl_ms": check_ttl(ttl), "address": address,
            "attributes": dict(attributes) if attributes else None}
    return Request("PUT", f"/api/nodes/{node_id}",
                   lambda r: member(r.body, "incarnation" if incarnate else "revision", int),
                   {"incarnation": "new" if incarnate else None}, body, key=new_key(), vital=True)


def describe_node(
    node_id: int, incarnation: int, ttl: float, address: str | None, attributes: Mapping[str, str]
) -> Request[int]:
    """Replaces the attributes of an incarnation, which keeps its names."""
    request = take_lease(node_id, ttl, address, attributes, incarnate=False)
    request.query, request.vital = {"incarnation": incarnation}, False
    return request


class Renewal(NamedTuple):
    """The result of a heartbeat."""

    ttl: float
    summary: Summary
    names_changed: int  # it differs after another program has changed a name of the node


def heartbeat(node_id: int, incarnation: int | None, urgency: Urgency | None) -> Request[Renewal]:
    """Has no key: it may be repeated, and a lost one has no effect that matters."""

    def parse(response: Response) -> Renewal:
        ttl_ms = member(response.body, "ttl_ms", int)
        if ttl_ms <= 0:
            raise ValueError("the lease has no time")
        names_changed = 0
        if "names_changed" in response.body:
            names_changed = member(response.body, "names_changed", int)
        return Renewal(ttl_ms / 1000, parse_summary(response.body), names_changed)

    return Request("POST", f"/api/nodes/{node_id}/heartbeat", parse, {"incarnation": incarnation},
                   vital=True, urgency=urgency)


def drop_lease(node_id: int, incarnation: int | None = None) -> Request[int]:
    return Request("DELETE", f"/api/nodes/{node_id}", lambda r: member(r.body, "removed", int),
                   {"incarnation": incarnation}, key=new_key(), vital=True, frees=True)


def revision_of(request: Request[Any]) -> int | None:
    """The revision of the registry in the response that decided the request."""
    if request.response:
        return request.response.number("Callsign-Revision")
    return None
