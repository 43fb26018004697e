"""Turns the event streams of the replicas into one sequence of changes of names.

Only complete steps are reported: all events of a revision, or a whole listing. What a broken
connection leaves incomplete is dropped, and arrives again on the next one. A listing is reported
as its difference to the names that were reported before.
"""

import asyncio
import contextlib
import dataclasses
import itertools
import re
from collections.abc import Awaitable, Callable, Collection, Mapping
from typing import Any, NamedTuple

import msgspec

from ._activity import Scope
from ._entries import decode_lines, parse_entry, put_events
from ._errors import Closed, Error, Unavailable
from ._http import HttpError, Reply
from ._members import Endpoint, Rank
from ._model import Entry, Event, Value, member, parse_value
from ._system import backoff, between, now
from ._transport import Request, Response, Scout, Transport

_SILENCE = 3.0  # replicas send a ping every second
_IDLE = 15.0  # without an event; replicas send a bookmark every 5 to 10 s
_BEGIN_MAX = 4.0  # a replica begins or refuses a stream within 3 s
_AFTER_FAILURE = (0.1, 0.5)  # the pause in which heartbeats reconnect first
_RETURN = (10.0, 30.0)  # until a watch at another endpoint tries the home again
_EVENT_BYTES_MAX = 64 << 10
_KINDS = ("put", "remove", "node_down", "node_up", "node_changed", "bookmark", "reset", "synced",
          "set", "unset")
_PUT = b"event: put\ndata: "
_PUTS = re.compile(rb"(?:%s[^\n]*+\n\n)++" % _PUT)  # as a replica lists the names


class _NodeChange(NamedTuple):
    node_id: int
    address: str
    attributes: Mapping[str, str]


class _Unset(NamedTuple):
    key: str


# A string is a name that is removed, and a number the id of a node that is down.
_Change = Entry | str | int | _NodeChange | Value | _Unset


class _HomeIsBack(Exception):
    """Ends a healthy stream at another endpoint."""


class _Turns:
    """The order in which a watch tries the endpoints, from `first` until one has served it.

    A learned endpoint or former member is passed over until it has responded to a probe.
    """

    def __init__(self, transport: Transport, first: Endpoint) -> None:
        self._transport = transport
        self._order = sorted(transport.home.order(), key=lambda endpoint: endpoint != first)
        self._scout = Scout(transport)
        self._passed_over: set[Endpoint] = set()
        is_expected = first in transport.responsive or first == transport.home.endpoint
        self._trusted = first if is_expected else None  # it needs no probe, until it has failed

    @property
    def count(self) -> int:
        """The number of endpoints that take turns."""
        return max(len(set(self._order) - self._passed_over), 1)

    async def take(self, on_failure: Callable[[Endpoint, str], None]) -> Endpoint | None:
        """Returns the next endpoint, or None after a pause. `on_failure` gets failed probes."""
        roster = self._transport.sync_roster()
        new = [endpoint for endpoint in roster.endpoints if endpoint not in self._order]
        self._order = [endpoint for endpoint in new + self._order if endpoint in roster.endpoints]
        self._passed_over.intersection_update(self._order)
        for endpoint in self._order:
            if not self._needs_probe(endpoint) or self._scout.admits(endpoint, on_failure):
                self._passed_over.discard(endpoint)
                return endpoint
            self._passed_over.add(endpoint)
        awaited: list[asyncio.Future[Any]] = [self._transport.closing]
        awaited += self._scout.probes_of(self._order)
        pause = between(*_AFTER_FAILURE)
        await asyncio.wait(awaited, timeout=pause, return_when=asyncio.FIRST_COMPLETED)
        return None

    def put_last(self, failed: Endpoint) -> None:
        """Also begins the probes for the next turn, so that they run during the pause."""
        self._trusted = None
        self._order.sort(key=lambda endpoint: endpoint == failed)
        for endpoint in itertools.takewhile(self._needs_probe, self._order[:-1]):
            if endpoint in self._transport.sync_roster().endpoints:
                self._scout.begin(endpoint)

    def _needs_probe(self, endpoint: Endpoint) -> bool:
        rank = self._transport.sync_roster().rank(endpoint)
        return rank is not Rank.GIVEN and endpoint != self._trusted


class _Names:
    """Entries by name and by node, and values by key."""

    def __init__(self) -> None:
        self.entries: dict[str, Entry] = {}
        self.values: dict[str, Value] = {}
        self._by_node: dict[int, set[str]] | None = None  # until an event about a node needs it

    def apply(self, change: _Change, revision: int) -> list[Event]:
        if isinstance(change, Entry):
            self._put(change)
            return put_events([change])
        if isinstance(change, Value):
            self.values[change.key] = change
            return [Event("set", change.revision, value=change)]
        if isinstance(change, _Unset):
            removed = self.values.pop(change.key, None)
            return [Event("unset", revision, value=removed)] if removed else []
        if isinstance(change, _NodeChange):
            return self._describe(change, revision)
        if isinstance(change, str):
            names = [change]
        else:
            names = sorted(self._of_node(change))
        events = []
        for name in names:
            old = self._remove(name)
            if old:
                events.append(Event("remove", revision, old))
        return events

    def put_all(self, entries: Mapping[str, Entry]) -> None:
        if self._by_node is None:
            self.entries.update(entries)
        else:
            for entry in entries.values():
                self._put(entry)

    def _of_node(self, node_id: int) -> Collection[str]:
        if self._by_node is None:
            self._by_node = {}
            for name, entry in self.entries.items():
                self._by_node.setdefault(entry.node_id, set()).add(name)
        return self._by_node.get(node_id, ())

    def _put(self, entry: Entry) -> None:
        self._remove(entry.name)
        self.entries[entry.name] = entry
        if self._by_node is not None:
            self._by_node.setdefault(entry.node_id, set()).add(entry.name)

    def _describe(self, node: _NodeChange, revision: int) -> list[Event]:
        events = []
        for name in sorted(self._of_node(node.node_id)):
            old = self.entries[name]
            new = dataclasses.replace(old, address=node.address, attributes=node.attributes)
            if new != old:
                self.entries[name] = new
                events.append(Event("put", revision, new))
        return events

    def _remove(self, name: str) -> Entry | None:
        old = self.entries.pop(name, None)
        if old and self._by_node is not None:
            self._by_node[old.node_id].remove(name)
            if not self._by_node[old.node_id]:
                del self._by_node[old.node_id]
        return old


class Stream:
    """Follows the names that `query` selects, and passes each step to `deliver`.

    `on_outage` gets the cause whenever all endpoints have failed, and None when one serves again.
    """

    def __init__(
        self, scope: Scope, query: Mapping[str, str],
        deliver: Callable[[list[Event]], Awaitable[None]],
        on_outage: Callable[[Error | None], None],
    ) -> None:
        self.connected = False
        self._transport = scope.transport
        self._timeout = scope.timeout
        self._leaving = scope.transport.leaving  # the cluster to which `_place` belongs
        self._query = {"env_id": scope.env_id, **query}
        self._with_nodes = "node" in query
        self._deliver, self._on_outage = deliver, on_outage
        self._causes: dict[Endpoint, Error] = {}  # since one has last served the watch
        self._names = _Names()  # as reported
        self._place: int | None = None  # the revision of `_names`; None: a listing is needed
        self._mark: str | None = None  # the history mark of `_place`
        self._listing = _Names()  # until "synced"
        self._step: list[_Change] = []  # until the event that has an id
        self._advanced = False  # this connection has completed a step

    @property
    def revision(self) -> int:
        return self._place or 0

    @property
    def last_cause(self) -> Error | None:
        return next(reversed(self._causes.values()), None)

    async def follow(self) -> None:
        """Never returns. Raises an `Error` if no endpoint will ever serve the watch."""
        transport = self._transport
        await transport.surveyor.catch_up(self._timeout)
        transport.sync_roster()
        turns, failures = _Turns(transport, transport.home.current), 0
        verdicts: list[Error | None] = []  # of the last attempts
        while not transport.closed:
            endpoint = await turns.take(self._note_unreachable)
            if endpoint is None:
                continue
            count = turns.count
            passes = failures // count
            begin = _BEGIN_MAX
            if len(transport.sync_roster().endpoints) > 1:
                begin = 2 * transport.patience * (1 << min(passes, 4))
            self._advanced, token = False, transport.target.token
            try:
                response = await self._connect(endpoint, min(begin, _BEGIN_MAX))
                cause = _describe(response)
            except _HomeIsBack:
                turns = _Turns(transport, transport.home.endpoint)
                failures, verdicts = 0, []
                continue
            except OSError as error:
                if isinstance(error, TimeoutError):
                    transport.pools.distrust(endpoint, now() - min(begin, _SILENCE))
                code = "broken_stream" if self.connected else "unreachable"
                response, cause = None, Unavailable(code, transport.describe(error))
            except ValueError as error:
                response, cause = None, Unavailable("broken_stream", f"an invalid event: {error}")
            finally:
                self.connected = False
            failures = 0 if self._advanced else failures + 1
            verdict = None
            if response:
                verdict = self._judge(endpoint, response)
            elif failures and verdicts and _is_denial(verdicts[-1]):
                verdict = verdicts[-1]  # an unreachable replica has not accepted the token either
            if token == transport.target.token:
                verdicts = [*verdicts, verdict][-count:]
            else:
                verdicts = []
            if verdict and len(verdicts) == count and all(verdicts) and self._is_last(endpoint):
                raise verdict
            if not self._advanced and token == transport.target.token:
                self._note_failure(endpoint, cause)
            if self._advanced:
                turns = _Turns(transport, endpoint)
            turns.put_last(endpoint)
            pause: float | None = None
            if response and count == 1:
                pause = response.number("Retry-After")
            if pause:
                pause *= between(1.0, 1.5)
            elif failures:
                pause = 2 * backoff(passes) / count
            else:
                pause = between(*_AFTER_FAILURE)
            await asyncio.sleep(pause)
        raise Closed("closed", "the client was closed")

    def _is_last(self, endpoint: Endpoint) -> bool:
        """Whether all other endpoints have failed."""
        return {endpoint, *self._causes}.issuperset(self._transport.sync_roster().endpoints)

    def _note_unreachable(self, endpoint: Endpoint, reason: str) -> None:
        self._note_failure(endpoint, Unavailable("unreachable", reason))

    def _note_failure(self, endpoint: Endpoint, cause: Error) -> None:
        others = set(self._transport.sync_roster().endpoints) - {endpoint}
        self._causes = {one: error for one, error in self._causes.items() if one in others}
        self._causes[endpoint] = Unavailable(cause.code, f"{endpoint.url}: {cause.message}")
        if self._is_last(endpoint):
            why = "; ".join(error.message for error in self._causes.values())
            self._on_outage(Unavailable(cause.code, f"no replica serves the watch: {why}"))

    def _note_success(self) -> None:
        if self._causes:
            self._causes.clear()
            self._on_outage(None)

    def _judge(self, endpoint: Endpoint, response: Response) -> Error | None:
        """Returns the error that ends the watch if all endpoints respond like this."""
        if response.lacks_cluster:
            self._transport.pools.distrust(endpoint, now())
        if response.is_denial:
            self._transport.target.reload_token()
            return response.to_error()
        if response.code == "route_not_found":
            return response.to_error()
        if response.is_refusal and response.status != 404:
            raise response.to_error()
        if response.status < 400:
            return Unavailable("bad_answer", "the endpoints are not replicas of callsign")
        return None

    async def _connect(self, endpoint: Endpoint, begin: float) -> Response | None:
        """Reads one stream until it ends. Returns a response that is not a stream."""
        if self._leaving.done():
            self._leaving, self._place = self._transport.leaving, None
        headers = {"Callsign-Ping": "1", "Callsign-Names-Only": "1"}
        if self._place is not None and self._mark:
            headers["Callsign-Mark"] = self._mark
        query = {**self._query, "after": self._place}
        self._listing, self._step = _Names(), []
        async with contextlib.AsyncExitStack() as stack:
            async with asyncio.timeout(begin):
                request = Request("GET", "/api/watch", bool, query, headers=headers)
                response = await self._transport.open(endpoint, request)
                stack.callback(response.close)
                if response.status != 200 or response.media_type != "text/event-stream":
                    return await Response.read(response)
            self.connected = True
            # If this server's last stream broke without progress, only an event ends the outage.
            if endpoint not in self._causes or self._causes[endpoint].code != "broken_stream":
                self._note_success()
            home_is_back = self._transport.spawn(self._await_home(endpoint))
            stack.callback(home_is_back.cancel)
            await self._read(endpoint, response, home_is_back)
        return None

    async def _await_home(self, endpoint: Endpoint) -> None:
        """Returns when the home is another endpoint, and a connection to it is ready."""
        home = self._transport.home
        while True:
            await asyncio.sleep(between(*_RETURN))
            if endpoint != home.endpoint and await self._transport.responds(home.endpoint):
                return

    async def _read(
        self, endpoint: Endpoint, response: Reply, home_is_back: asyncio.Task[None]
    ) -> None:
        fields: dict[str, str] = {}
        rest, heard = b"", now()
        while now() - heard < _IDLE and len(rest) + len(fields.get("data", "")) < _EVENT_BYTES_MAX:
            if home_is_back.done() and self._advanced:
                raise _HomeIsBack
            async with asyncio.timeout(_SILENCE):
                chunk = await response.read_some()
            if not chunk or endpoint not in self._transport.sync_roster().endpoints:
                return
            self._transport.surveyor.note_response()
            data, position = rest + chunk, 0
            while (end := data.find(b"\n", position)) >= 0:
                if self._place is None and not fields and (puts := _PUTS.match(data, position)):
                    lines = puts[0].replace(b"\n" + _PUT, b"").removeprefix(_PUT)
                    self._listing.put_all(decode_lines(lines, self._with_nodes))
                    position, heard = puts.end(), now()
                    continue
                line, position = data[position:end].decode().removesuffix("\r"), end + 1
                if line:
                    _add_field(fields, line)
                    continue
                if fields.get("event") == "unavailable" or self._leaving.done():
                    return
                if fields.get("event") == "members":
                    self._on_members(endpoint, fields.get("data", ""))
                if fields.get("event") in _KINDS:
                    event = msgspec.json.decode(fields.get("data", ""))
                    await self._deliver(self._on_event(fields["event"], event, "id" in fields))
                    heard = now()
                fields = {}
            rest = data[position:]

    def _on_members(self, endpoint: Endpoint, members: str) -> None:
        if not self._transport.learn(endpoint, members):
            self._place = None  # the earlier events came from there too
            self._transport.reject(endpoint)
            raise HttpError("the events come from another cluster")

    def _on_event(self, kind: str, data: Any, is_last: bool) -> list[Event]:
        """Raises ValueError if the event is invalid."""
        revision = member(data, "revision", int)
        if kind == "reset":
            self._place, self._listing, self._step = None, _Names(), []
            return []
        if self._place is not None:
            is_repeated = revision == self._place and kind != "bookmark"
            if revision < self._place or is_repeated:
                raise ValueError("the revision does not advance")
        if kind == "put":
            self._step.append(parse_entry(data, with_node=self._with_nodes))
        elif kind == "remove":
            self._step.append(member(data, "name", str))
        elif kind == "set":
            self._step.append(parse_value(data))
        elif kind == "unset":
            self._step.append(_Unset(member(data, "key", str)))
        elif kind == "node_down":
            self._step.append(member(data, "node_id", int))
        elif kind in ("node_up", "node_changed") and self._with_nodes and "attributes" in data:
            self._step.append(_NodeChange(member(data, "node_id", int),
                                          member(data, "address", str),
                                          member(data, "attributes", dict)))
        if self._place is None:
            if self._step:  # applying a whole listing at its end would delay the heartbeats
                self._listing.apply(self._step.pop(), 0)
            is_complete = kind == "synced"
        else:
            is_complete = is_last
        if not is_complete:
            return []
        self._note_success()
        step, self._step = self._step, []
        events = []
        for change in step:
            events += self._names.apply(change, revision)
        if self._place is None:
            events = self._adopt_listing(revision)
        self._place, self._advanced = revision, True
        self._mark = member(data, "mark", str) if data.get("mark") else None
        return events

    def _adopt_listing(self, revision: int) -> list[Event]:
        old, new = self._names.entries, self._listing.entries
        had, has = self._names.values, self._listing.values
        self._names, self._listing = self._listing, _Names()
        changed = (entry for name, entry in new.items() if old.get(name) != entry)
        return [
            *(Event("remove", revision, entry) for name, entry in old.items() if name not in new),
            *put_events(changed if old else new.values()),
            *(Event("unset", revision, value=v) for key, v in had.items() if key not in has),
            *(Event("set", v.revision, value=v) for key, v in has.items() if had.get(key) != v),
            Event("synced", revision),
        ]


def _add_field(fields: dict[str, str], line: str) -> None:
    key, _, value = line.partition(":")
    if key in ("event", "id", "data"):
        before = fields.get(key, "") + "\n" if key == "data" else ""
        fields[key] = before + value.removeprefix(" ")


def _describe(response: Response | None) -> Error:
    """Says why an attempt has brought no event."""
    if response is None:
        return Unavailable("broken_stream", "the stream has ended")
    status = f"status {response.status} {response.code}".rstrip()
    return Unavailable(response.code or "unreachable", status)


def _is_denial(error: Error | None) -> bool:
    return error is not None and error.code in ("unauthorized", "forbidden")
