"""The requests for locks, and how their responses are read."""

import contextlib
from collections import Counter
from collections.abc import Sequence
from typing import Any, NamedTuple

from ._entries import parse_entry
from ._errors import Conflict, Error, Refused
from ._model import member
from ._transport import Request, Response

ITEMS_MAX = 128  # in one request
_TOKENS_MODULUS = 1 << 53
NO_LEASE = ("node_down", "node_not_found", "incarnation_ended")
_CONFLICTS = {"name_taken": "the name is registered",
              "name_claimed": "the name is claimed, or waits for its former holder"}


class Key(NamedTuple):
    """Identifies a ticket of a node."""

    env_id: int
    name: str
    process_id: int


class State(NamedTuple):
    """What the cluster says about a ticket. `token` is 0 unless it is held."""

    state: str
    token: int


class Summary(NamedTuple):
    """The tickets of a node, as the response to a heartbeat has them."""

    held: int = 0
    waiting: int = 0
    lost: int = 0
    tokens: int = 0


class Page(NamedTuple):
    tickets: dict[Key, State]
    after: int
    more: bool
    summary: Summary | None  # on the last page


def summarize(states: Sequence[State]) -> Summary:
    counts = Counter(state for state, _ in states)
    tokens = sum(token for state, token in states if state == "held")
    return Summary(counts["held"], counts["waiting"], counts["lost"], tokens % _TOKENS_MODULUS)


def change(
    node_id: int, incarnation: int | None, releases: Sequence[Key],
    acquires: Sequence[tuple[Key, bool]],
) -> Request[list[State | Error]]:
    """An acquire is (key, try). The result has their outcomes. The request may be repeated."""

    def parse(response: Response) -> list[State | Error]:
        member(response.body, "revision", int)
        results = []
        if acquires:
            results = member(response.body, "acquire", list)
        pairs = zip(acquires, results, strict=True)
        return [_parse_outcome(key.name, result) for (key, _), result in pairs]

    body = {
        "node_id": node_id,
        "incarnation": incarnation,
        "release": [key._asdict() for key in releases] or None,
        "acquire": [{**key._asdict(), "try": once} for key, once in acquires] or None,
    }
    return Request("POST", "/api/locks", parse, body=body, changes=True, vital=True,
                   frees=True)  # even without releases, because later ones wait for it


def page(node_id: int, incarnation: int | None, after: int | None, wait: int) -> Request[Page]:
    def parse(response: Response) -> Page:
        tickets = {_parse_key(t): _parse_state(t) for t in member(response.body, "locks", list)}
        body = response.body
        summary = parse_summary(body, "summary") if "summary" in body else None
        result = Page(tickets, member(body, "after", int), member(body, "more", bool), summary)
        if result.more and result.after == after:
            raise ValueError("the cursor does not advance")
        return result

    return Request("GET", f"/api/nodes/{node_id}/locks", parse,
                   {"incarnation": incarnation, "after": after}, wait=wait, vital=True,
                   probed=False)


def parse_summary(body: Any, key: str = "locks") -> Summary:
    if key not in body:
        return Summary()
    return Summary(*(member(body[key], field, int) for field in Summary._fields))


def _parse_key(ticket: Any) -> Key:
    return Key(member(ticket, "env_id", int), member(ticket, "name", str),
               member(ticket, "process_id", int))


def _parse_state(ticket: Any) -> State:
    state = member(ticket, "state", str)
    if state != "held":
        return State(state, 0)
    return State(state, member(ticket, "token", int))


def _parse_outcome(name: str, result: Any) -> State | Error:
    if member(result, "state", str) != "refused":
        return _parse_state(result)
    code = member(result, "code", str)
    if code not in _CONFLICTS:
        return Refused(code, f"the lock {name!r} was refused")
    error = Conflict(code, f"cannot lock {name!r}: {_CONFLICTS[code]}")
    with contextlib.suppress(ValueError):
        error.current = parse_entry(result.get("current"))
    return error


def report_start(env_id: int, name: str, node_id: int, token: int) -> Request[bool]:
    """The result is whether the report was new."""
    body = {"env_id": env_id, "name": name, "node_id": node_id, "token": token}
    return Request("POST", "/api/singletons/report", lambda r: member(r.body, "changed", bool),
                   body=body, changes=True)
