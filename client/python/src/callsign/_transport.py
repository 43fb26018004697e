"""Sends a request to one replica after the other, and reports whether it may have taken effect.

    result of an attempt                              next
    no connection; a foreign 4xx; 401; 403            next endpoint
    503 of a replica; 408; 425; 429                   next endpoint, and another round
    503 of a replica without a cluster                the same, on a new connection
    another cluster at a given endpoint               the same, and a survey is due
    sent without a valid response; 504; foreign 5xx   the same, and a write is "lost"
    200 ms of silence (a heartbeat: about 1 s)        next endpoint as well
    about 1 s of silence, then twice as much          a new connection to the same one as well
    409 write_superseded                              the same endpoint, with a new number
    the same, for a frozen request                    it is the result
    any other response of a replica                   it is the result

A learned endpoint or former member is *doubtful*, unless it is in use and responds. No attempt
waits for a doubtful one, so these are all asked together. A request that a replica would hold goes
only to one of them, which has responded to a probe.

Every write has an Idempotency-Key, so all its attempts together take effect once. A lost write has
an unknown outcome unless a later attempt gets a result. Its number (see `Writer`) keeps it from
taking effect after a later call.

A move to another cluster ends all attempts. The request begins again there, unless it is a lost
write, or refers to the former cluster.
"""

import asyncio
import contextlib
import functools
import itertools
import json
import re
import resource
from collections.abc import Callable, Collection, Coroutine, Mapping
from dataclasses import dataclass, field
from typing import Any, NamedTuple
from urllib.parse import quote

import msgspec

from . import _system
from ._entries import parse_entry
from ._errors import (
    Closed,
    Conflict,
    Error,
    LockLost,
    NotFound,
    OutcomeUnknown,
    Refused,
    Unavailable,
)
from ._home import Home
from ._http import Disconnected, HttpError, Reply, Unreachable, encode_request
from ._members import Endpoint, Rank, Roster
from ._model import Guard
from ._pool import Pools, is_shortage
from ._sequence import Sequence
from ._surveyor import Surveyor
from ._target import Target
from ._tasks import Cleanup, acquire, cancel_all, start_now
from ._writer import Serial, Write, Writer

Probe = asyncio.Task[str | None]  # its result is the reason of a failure

_TRANSIENT = (TimeoutError, Disconnected)
_OVERTAKEN = ("other changes under this lock have overtaken this one; let their writers pause, "
              "or give this writer its own lock")
_SUPERSEDED = "a later change by the same client has overtaken this one"
_FOREIGN_LOCK = "the lock was granted by another cluster than the client uses now"
_ENV_ADVICE = re.compile(r"--env\b.*")  # ends the refusal of an environment, for the command
_PLAIN = re.compile(r"[-\w.~]*", re.ASCII)  # needs no escapes in a query
_PATIENCE = 0.2  # of silence, until the next endpoint is asked as well
_SILENCE = 1.0  # until the same endpoint is asked again
REPEAT_MAX = 300.0  # half of the time for which the cluster remembers a key
_WRITE_AGAIN_MIN = 0.1  # a shorter attempt would only turn "unavailable" into "unknown"
_WAIT_LATE = 0.5  # a replica checks twice a second whether a wait is over
_PROBE_EVERY = 1.0  # while a replica holds a request
_CALLS_MAX = 64  # at a time, each with at most two connections to each endpoint
_BUSY_CODES = ("no_leader", "overloaded", "shutting_down", "not_caught_up", "disk_low")
_NO_CLUSTER_CODES = ("no_leader", "shutting_down", "not_caught_up")
_ABSENT_CODES = ("process_not_found", "node_not_found", "claim_not_found", "value_not_found")
LACKS_FEATURE = "upgrade_in_progress"  # the code of the error for each of these responses:
_LACK_MESSAGES = {
    "route_not_found": "the cluster lacks a feature: all replicas need release 0.12.0 or later",
    "upgrade_in_progress": "the cluster lacks a feature until all replicas have been upgraded",
}


class Response:
    """A complete response. `code` is that of an error, or empty."""

    def __init__(self, status: int, headers: Mapping[str, str], data: bytes) -> None:
        self.status, self.headers, self.data = status, headers, data
        code = self.body.get("code") if status >= 400 else None
        self.code = code if isinstance(code, str) else ""

    @classmethod
    async def read(cls, reply: Reply) -> Response:
        """Closes the reply."""
        with reply:
            return cls(reply.status, reply.headers, await reply.read())

    @functools.cached_property
    def body(self) -> dict[str, Any]:
        """Empty unless the response is a JSON object."""
        try:
            body = msgspec.json.decode(self.data)
        except (ValueError, RecursionError):
            return {}
        return body if isinstance(body, dict) else {}

    @property
    def from_replica(self) -> bool:
        return "Callsign-Served-By" in self.headers

    @property
    def is_denial(self) -> bool:
        return self.status in (401, 403) and self.code in ("unauthorized", "forbidden")

    @property
    def is_busy(self) -> bool:
        """Whether nothing was done, and a later attempt may succeed."""
        own = self.code in _BUSY_CODES or bool(self.code and self.from_replica)
        return self.status in (408, 425, 429) or (self.status == 503 and own)

    @property
    def is_superseded(self) -> bool:
        """Whether nothing was done, because the attempt's number is below the client's floor."""
        return self.status == 409 and self.code == "write_superseded"

    @property
    def lacks_cluster(self) -> bool:
        """Whether the replica cannot serve, although others at the same endpoint may."""
        return self.status == 503 and self.code in _NO_CLUSTER_CODES

    @property
    def is_refusal(self) -> bool:
        """Whether a replica has decided against the request."""
        if self.status == 404:
            return self.code in _ABSENT_CODES
        if self.status >= 500:
            return self.status in (501, 507) and bool(self.code) and self.from_replica
        return bool(self.code) and not self.is_busy

    @property
    def demanded_sequence(self) -> int:
        """The number that a guarded change needs, if it was overtaken; otherwise 0."""
        number = self.body.get("sequence")
        return number if self.code == "sequence_too_low" and isinstance(number, int) else 0

    def number(self, header: str) -> int | None:
        text = self.headers.get(header, "")
        if text.isdecimal() and len(text) <= 20:
            return int(text)
        return None

    def to_error(self) -> Error:
        if self.code in _LACK_MESSAGES:
            return Unavailable(LACKS_FEATURE, _LACK_MESSAGES[self.code])
        message = str(self.body.get("message") or f"status {self.status}")
        if self.is_denial:
            message = _ENV_ADVICE.sub("the argument env_id of Client or AsyncClient", message)
        if self.status == 404 and self.code in ("process_not_found", "value_not_found"):
            return NotFound(self.code, message)
        # This is no `Conflict`, so that a loop of compare-and-set ends.
        if "lock_not_held" in (self.code, self.body.get("reason")):
            return LockLost("lock_not_held", message)
        if self.status not in (404, 409, 412):
            return Refused(self.code, message)
        error = Conflict(self.code, message)
        error.index, error.reason = self.body.get("index"), self.body.get("reason")
        with contextlib.suppress(ValueError):
            error.current = parse_entry(self.body.get("current"))
        return error


class Urgency(NamedTuple):
    """The lease that a heartbeat renews. Without a result, its holders must stop at `stop`."""

    ttl: float
    stop: float


@dataclass
class Request[T]:
    """`parse` gets a successful response, and raises ValueError if it is not one of callsign."""

    method: str
    path: str
    parse: Callable[[Response], T]
    query: Mapping[str, object] = field(default_factory=dict)
    body: Mapping[str, object] | None = None
    headers: Mapping[str, str] = field(default_factory=dict)
    key: str | None = None  # the Idempotency-Key of a write
    changes: bool = False  # it has no key, but changes the log, so it carries the client's floor
    wait: int = 0  # seconds for which a replica may hold the request
    vital: bool = False  # a lease depends on it: it goes to the home, and waits for no other
    urgency: Urgency | None = None  # of a heartbeat
    frees: bool = False  # others may wait for it, so its attempts stay frequent in a long outage
    probed: bool = True  # during the wait; otherwise only an overdue response counts as silence
    optional: bool = False  # it fails as soon as each endpoint has failed once
    stays: bool = False  # it is not sent to another cluster after a move
    is_abandoned: Callable[[], bool] | None = None  # of a shared write; then no attempt is sent
    data: bytes | None = None  # sent instead of `body`
    guards: Collection[Guard] = ()  # with any, it gets a sequence number
    response: Response | None = None  # the one that decided; set by the transport
    copies: int = 0  # attempts of a write that may take effect; counted by the transport
    serial: Serial = field(default_factory=Serial)  # of a write

    @property
    def is_bound(self) -> bool:
        """Whether it has a meaning only in the cluster in which it began."""
        continues_lease = self.vital and not self.key
        return self.stays or continues_lease or bool(self.guards or self.query.get("cursor"))


class _WrongCluster(HttpError):
    """A response does not count, because it may come from another cluster."""

    def __init__(self, status: int, reason: str) -> None:
        super().__init__(f"status {status}, {reason}")
        self.harmless = 400 <= status < 500


class _GivenUp(Exception):
    """Keeps an attempt from being sent."""


class Transport:
    """The connections of one client, in one process and one event loop."""

    def __init__(self, target: Target) -> None:
        self.target = target
        self.loop = asyncio.get_running_loop()
        self._roster = roster = target.members.roster
        self.first = roster.homes[0]  # it gave the last result of a request that is not vital
        self.responsive: set[Endpoint] = set()  # they gave a result, and have not failed since
        self.home = Home(roster)
        self.pools = Pools(roster.endpoints)
        self.surveyor = Surveyor(target, self.pools, self.sync_roster)
        self.writer = Writer()
        self.is_ordered = False  # the cluster has shown that it applies the writer's floor
        self.last_round_trip = 0.0
        self._round_trip = 0.0
        self._sequence = Sequence()
        self._process = _system.process()
        self.last_failure: str | None = None  # of an attempt, if no result has arrived since
        self._tasks: set[asyncio.Task[Any]] = set()
        self._probes: dict[Endpoint, tuple[Probe, float]] = {}  # with when they began
        self.closing: asyncio.Future[None] = self.loop.create_future()
        # Done when the client is closed or moves. A move also replaces it.
        self.leaving: asyncio.Future[None] = self.loop.create_future()
        files = resource.getrlimit(resource.RLIMIT_NOFILE)[0]
        share = (files if files > 0 else 1 << 16) // 4
        self._calls = asyncio.Semaphore(max(min(share // len(roster.given), _CALLS_MAX), 1))
        self._held_calls = asyncio.Semaphore(share)
        _system.protect_in_children(self)

    @property
    def inherited(self) -> bool:
        return self._process != _system.process()

    @property
    def closed(self) -> bool:
        return self.inherited or self.closing.done()

    @property
    def patience(self) -> float:
        """After this much silence, another endpoint is probably faster."""
        return max(_PATIENCE, 3 * self._round_trip)

    @property
    def round_trip(self) -> float:
        """The usual time of a request, or that of the last one if it was slower."""
        return max(self._round_trip, self.last_round_trip)

    @property
    def can_hold(self) -> bool:
        """Whether another request with a wait would be sent immediately."""
        return not self._held_calls.locked()

    def sync_roster(self) -> Roster:
        """Returns the endpoints, and adapts to what any transport of the client has learned."""
        roster = self.target.members.roster
        if roster is not self._roster:
            if self._roster.cluster not in (None, roster.cluster) and not self.closed:
                self._leave_cluster()
            if self.first in roster.former - self._roster.former:
                self.first = roster.homes[0]
            self._roster = roster
            self.home.follow(roster)
            self.pools.follow(roster.endpoints)
            self.responsive.intersection_update(roster.endpoints)
            for dropped in self._probes.keys() - roster.endpoints:
                del self._probes[dropped]
        return roster

    def _leave_cluster(self) -> None:
        self.leaving.set_result(None)
        self.leaving = self.loop.create_future()
        self.is_ordered = False
        self.pools.disconnect()
        self.responsive.clear()
        self._probes.clear()

    def learn(self, source: Endpoint, members: str) -> bool:
        """Takes a list that the current task has got. Returns False if it is of another cluster."""
        is_own = self.target.members.learn(source, members, self.pools.peer(source))
        self.sync_roster()
        return is_own

    def reject(self, endpoint: Endpoint) -> None:
        """Leaves the address from which the current task has a response that does not count."""
        self.pools.reject(endpoint)
        if endpoint in self._roster.given:
            self._doubt()

    def _doubt(self) -> None:
        self.target.members.follow_names()
        self.surveyor.note_doubt()

    def doubtful(self, order: list[Endpoint]) -> set[Endpoint]:
        """Returns those that may be out of reach. `order` begins with the endpoint in use."""
        doubtful = set(self._roster.doubtful)
        if order[0] in self.responsive:
            doubtful.discard(order[0])
        return doubtful

    def note_round_trip(self, seconds: float) -> None:
        self.last_round_trip = seconds
        self._round_trip += (seconds - self._round_trip) / 8

    async def close(self) -> None:
        if not self.closed:
            self.closing.set_result(None)
            self.leaving.set_result(None)
            await cancel_all(*self._tasks)
            await self.surveyor.close()
            await asyncio.wait([Cleanup(self.pools.close())])

    def spawn[T](self, coroutine: Coroutine[Any, Any, T], now: bool = False) -> asyncio.Task[T]:
        """Starts a task that `close` cancels. With `now`, it runs up to its first wait."""
        task = start_now(coroutine) if now else asyncio.create_task(coroutine)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)
        return task

    def probe(self, endpoint: Endpoint) -> Probe:
        """Returns a running or recent probe. All requests and watches share it."""
        probe, begun = self._probes.get(endpoint, (None, 0.0))
        if probe is None or (probe.done() and _system.now() - begun > _PROBE_EVERY / 2):
            probe = self.spawn(self._probe(endpoint))
            self._probes[endpoint] = probe, _system.now()
        return probe

    async def responds(self, endpoint: Endpoint) -> bool:
        probe = self.probe(endpoint)
        await asyncio.wait([probe])
        return probe.cancelled() or probe.result() is None

    async def _probe(self, endpoint: Endpoint) -> str | None:
        is_former = endpoint in self._roster.former  # it may be alive without a cluster
        request = Request("GET", "/readyz" if is_former else "/livez", bool)
        begun = _system.now()
        try:
            async with asyncio.timeout(_PROBE_EVERY + self.patience):
                opened = await Response.read(await self.open(endpoint, request))
        except OSError as error:
            if is_shortage(error):  # which says nothing about the endpoint
                return None
            if self._roster.rank(endpoint) is not Rank.GIVEN:
                self.pools.distrust(endpoint, begun)  # no request follows that would do it
            return self.describe(error)
        if is_former and opened.status != 200:
            return "it is no member any longer"
        return None

    def describe(self, error: Exception) -> str:
        """Says why an attempt has failed."""
        text = str(error) or "no response"
        return f"{text}, and {self.target.tls_problem}" if self.target.tls_problem else text

    async def open(
        self, endpoint: Endpoint, request: Request[Any], on_send: Callable[[], None] | None = None
    ) -> Reply:
        """Makes one attempt, and returns when the headers of the response have arrived."""
        cluster = self._roster.required_cluster(endpoint)
        try:
            response = await self._request(endpoint, cluster, request, on_send)
        except Unreachable:
            if endpoint in self._roster.given and self._roster.has_unfamiliar():
                self._doubt()
            raise
        try:
            objection = await self._find_objection(endpoint, cluster, response)
        except BaseException:
            response.close()
            raise
        if objection:
            response.close()
            self.reject(endpoint)
            raise _WrongCluster(response.status, objection)
        # A response has the header only if its request named a cluster. Any cluster serves a probe.
        is_served = response.status == 200 and request.path.startswith("/api/")
        if is_served or "Callsign-Cluster" in response.headers:
            self.surveyor.note_response()
        return response

    async def _find_objection(
        self, endpoint: Endpoint, required: str | None, response: Reply
    ) -> str | None:
        """Returns why a response does not count, or else learns its list."""
        if response.status == 421 and self._roster.cluster:
            refusal = await Response.read(response)
            if refusal.code == "wrong_cluster":
                return "from another cluster"
        if required and response.headers.get("Callsign-Cluster") != required:
            return "not confirmed as a response of this cluster"
        members = response.headers.get("Callsign-Members")
        if members and not self.learn(endpoint, members):
            return "from another cluster"
        return None

    async def _request(
        self, endpoint: Endpoint, cluster: str | None, request: Request[Any],
        on_send: Callable[[], None] | None,
    ) -> Reply:
        if self.closed:
            raise HttpError("the client is closed")
        query = _encode_query({**request.query, "cluster": cluster})
        headers = {"Host": endpoint.authority, **request.headers}
        if self._roster.cluster and not cluster:
            headers["Callsign-Cluster"] = self._roster.cluster
        if not self.target.members.fixed:
            headers["Callsign-Members"] = self._roster.version_for(endpoint)
        if self.target.token:
            headers["Authorization"] = f"Bearer {self.target.token}"
        if request.key:
            headers["Idempotency-Key"] = request.key
        body = request.data or b""
        if request.body is not None:
            headers["Content-Type"] = "application/json"
            body = json.dumps(without_none(request.body)).encode()
        elif request.data is not None:
            headers["Content-Type"] = "application/octet-stream"
        target = f"{request.path}?{query}" if query else request.path
        message = encode_request(request.method, target, headers, body)
        tls = self.target.load_tls()
        if request.vital:
            try:
                return await self.pools.pool(endpoint, vital=True).request(message, tls, on_send)
            except OSError as error:
                if not is_shortage(error):  # otherwise the other pool may have an idle connection
                    raise
        return await self.pools.pool(endpoint, vital=False).request(message, tls, on_send)

    async def send[T](self, request: Request[T], timeout: float) -> T:
        """Returns the result, or raises an `Error`, within `timeout` plus the request's wait."""
        self._check_open()
        wait = request.wait + _WAIT_LATE if request.wait else 0
        call = _Call(self, request, min(timeout + wait, REPEAT_MAX))
        if not request.urgency:
            await self.surveyor.catch_up(timeout)
        if request.vital:
            return await call.run()
        places = self._held_calls if request.wait else self._calls
        await self.take_place(places, call.deadline)
        try:
            self._check_open()
            if request.guards:
                return await self._send_ordered(request, call)
            return await call.run()
        finally:
            places.release()

    async def take_place(self, places: asyncio.Semaphore, deadline: float) -> None:
        """Acquires the semaphore, or raises `Unavailable`."""
        if not places.locked():  # so it needs no timer
            await places.acquire()
        elif not await acquire(places, deadline):
            why = self.last_failure or "the client has too many requests"
            raise Unavailable("overloaded", f"the request was not sent in time: {why}")

    async def _send_ordered[T](self, request: Request[T], call: _Call[T]) -> T:
        """Sends a guarded change again while a later one overtakes it."""
        least = 0
        while True:
            number, settled = self._sequence.begin(least), False
            request.headers = {**request.headers, "Callsign-Sequence": str(number)}
            try:
                result = await call.run()
                settled = request.copies == 1
                return result
            except Error as error:
                settled = request.copies == 0
                if least and isinstance(error, Unavailable | OutcomeUnknown):
                    raise type(error)(error.code, f"{error.message}; {_OVERTAKEN}") from error
                least = request.response.demanded_sequence if request.response else 0
                if least <= number:
                    raise
            finally:
                self._sequence.end(settled)
            if call.time_left <= 0:
                raise Unavailable("sequence_too_low", _OVERTAKEN)
            request.copies, request.response = 0, None
            call = call.repeat()

    def _check_open(self) -> None:
        if self.closed:
            raise Closed("closed", "the client is closed, or belongs to the parent process")


def without_none(values: Mapping[str, object]) -> dict[str, object]:
    return {key: value for key, value in values.items() if value is not None}


def _encode_query(parameters: Mapping[str, object]) -> str:
    """Leaves out those that are None."""
    pairs = []
    for key, value in parameters.items():
        if value is not None:
            text = str(value)
            pairs.append(f"{key}={text if _PLAIN.fullmatch(text) else quote(text, safe='')}")
    return "&".join(pairs)


class Scout:
    """Probes doubtful endpoints for one watch or held request, and never waits for them."""

    def __init__(self, transport: Transport) -> None:
        self._transport = transport
        self._probes: dict[Endpoint, Probe] = {}  # until `admits` has used their results

    def begin(self, endpoint: Endpoint) -> Probe:
        if endpoint not in self._probes:
            self._probes[endpoint] = self._transport.probe(endpoint)
        return self._probes[endpoint]

    def probes_of(self, endpoints: Collection[Endpoint]) -> list[Probe]:
        """Returns those whose results have not been used."""
        return [probe for endpoint, probe in self._probes.items() if endpoint in endpoints]

    def has_result(self, endpoint: Endpoint) -> bool:
        return endpoint in self._probes and self._probes[endpoint].done()

    def admits(self, endpoint: Endpoint, on_failure: Callable[[Endpoint, str], None]) -> bool:
        """Returns whether the endpoint has responded. Each result counts once."""
        if not self.begin(endpoint).done():
            return False
        probe = self._probes.pop(endpoint)
        failure = None if probe.cancelled() else probe.result()
        if failure:
            on_failure(endpoint, failure)
        return not failure


class _Attempt(NamedTuple):
    endpoint: Endpoint
    rank: Rank  # attempts are repeated regardless of those of other ranks
    task: asyncio.Task[None]
    begun: float
    overdue: float  # when another attempt at this endpoint may begin


class _Call[T]:
    """The attempts of one request. A silent one continues, because it may only be slow."""

    def __init__(self, transport: Transport, request: Request[T], timeout: float) -> None:
        self._transport = transport
        self._request = request
        self._leaving = transport.leaving
        self._begun = _system.now()
        self.deadline = self._begun + timeout
        self._attempts: list[_Attempt] = []
        self._latest: dict[Endpoint, _Attempt] = {}
        self._repeats: dict[Rank, int] = {}  # attempts at an endpoint that was silent
        self._scout = Scout(transport)
        self._probes: list[Probe] = []  # of the endpoints that this round has passed over
        self._result: Callable[[], T] | None = None
        self._waiter: asyncio.Future[None] | None = None
        self._write: Write | None = None
        self._lost = False  # a write may have taken effect
        self._worth_a_round = False
        self._retry_after: list[int] = []
        self._denial: Response | None = None
        self._admitted = False  # a replica has accepted the token
        self._code = "unreachable"
        self._reasons: dict[Endpoint, str] = {}

    @property
    def time_left(self) -> float:
        return self.deadline - _system.now()

    @property
    def _has_moved(self) -> bool:
        return self._leaving is not self._transport.leaving

    def repeat(self) -> _Call[T]:
        """Returns a new call for the rest of the time. A bound request keeps its cluster."""
        call = _Call(self._transport, self._request, self.time_left)
        call._begun = self._begun
        if self._request.is_bound:
            call._leaving = self._leaving
        return call

    async def run(self) -> T:
        if any(map(self._transport.target.members.is_foreign, self._request.guards)):
            raise LockLost("lock_not_held", _FOREIGN_LOCK)
        self._begin_write()
        try:
            if not self._has_moved:
                await self._try_rounds()
        finally:
            try:
                if running := self._running():
                    await self._end_attempts(running)
            finally:
                self._end_write()
        is_outdated = self._has_moved and not self._request.key
        if self._result and not is_outdated:
            return self._result()
        why = "; ".join(f"{endpoint.url}: {reason}" for endpoint, reason in self._reasons.items())
        if self._lost:
            raise OutcomeUnknown("outcome_unknown", f"the write may have taken effect: {why}")
        if self._has_moved:
            return await self._follow_move()
        if self._denial and not self._admitted:
            raise self._denial.to_error()
        if self._code in _LACK_MESSAGES:
            raise Unavailable(LACKS_FEATURE, f"{_LACK_MESSAGES[self._code]}: {why}")
        raise Unavailable(self._code, f"no replica could serve the request: {why}")

    def _begin_write(self) -> None:
        request = self._request
        if request.key or request.changes:
            # Only a claim has a key and waits. It replaces nothing, and thousands may be running.
            may_replace = bool(request.key) and not request.wait
            self._write = self._transport.writer.begin(
                request.serial, bool(request.key), may_replace, request.is_abandoned
            )

    def _end_write(self) -> None:
        """Tells the writer whether a copy may still arrive."""
        if self._write is None:
            return
        response = self._request.response
        has_succeeded = response is not None and not response.is_refusal
        self._transport.writer.end(
            self._write, may_arrive=self._request.copies > int(has_succeeded),
            is_decided=bool(self._result) and response is not None,
        )

    async def _end_attempts(self, running: list[_Attempt]) -> None:
        for attempt in running:
            if _system.now() >= attempt.overdue:
                self._transport.pools.distrust(attempt.endpoint, attempt.begun, attempt.task)
        await cancel_all(*(attempt.task for attempt in running))

    async def _follow_move(self) -> T:
        self._request.response = None
        if self._request.guards:
            raise LockLost("lock_not_held", _FOREIGN_LOCK)
        if self._request.is_bound or self.time_left < _WRITE_AGAIN_MIN:
            raise Unavailable("unreachable", "the client has moved to another cluster meanwhile")
        return await self.repeat().run()

    def _running(self) -> list[_Attempt]:
        return [attempt for attempt in self._attempts if not attempt.task.done()]

    def _order(self) -> tuple[list[Endpoint], set[Endpoint]]:
        """Returns the endpoints for a round, and the doubtful ones among them."""
        transport, urgency = self._transport, self._request.urgency
        roster = transport.sync_roster()
        if not self._request.vital:
            order = roster.order_from(transport.first)
            return order, transport.doubtful(order)
        order = transport.home.order()
        doubtful = transport.doubtful(order)
        if urgency and not self._attempts and urgency.stop - self._begun > urgency.ttl / 3:
            trial = transport.home.take_trial(urgency.ttl)
            if trial != order[0] or trial == transport.home.endpoint:
                doubtful.discard(trial)  # it would lose each race against an open connection
            order.remove(trial)
            order.insert(0, trial)
        return order, doubtful

    def _silence(self, rank: Rank = Rank.GIVEN) -> float:
        """Returns an interval that doubles, but shrinks as holders get close to their end."""
        transport, urgency = self._transport, self._request.urgency
        interval = max(_SILENCE, transport.patience, 2 * transport.last_round_trip)
        doublings_max = 1 if self._request.frees else 4
        interval *= 1 << min(self._repeats.get(rank, 0), doublings_max)
        if urgency and urgency.stop > _system.now():
            share = (urgency.stop - _system.now()) / 4
            interval = min(interval, max(share, urgency.ttl / 40))
        return interval * _system.between(0.8, 1.2)

    def _patience(self, attempt: _Attempt, steps: int) -> float:
        """Returns the time until the next of the `steps` of a round begins as well."""
        silence = attempt.overdue - attempt.begun
        if self._request.wait:
            return silence
        share = (self.deadline - self._begun) / steps
        if self._request.urgency:
            return min(silence, share)
        return min(self._transport.patience, share)

    def _rest_of_wait(self) -> int:
        # A retried claim keeps a wait, because its key must describe the same request.
        least = 1 if self._request.key else 0
        return max(self._request.wait - int(_system.now() - self._begun), least)

    def _running_by_rank(self) -> list[list[_Attempt]]:
        """Leaves out the attempts at endpoints that were dropped."""
        endpoints = self._transport.sync_roster().endpoints
        groups: dict[Rank, list[_Attempt]] = {}
        for attempt in self._running():
            if attempt.endpoint in endpoints:
                groups.setdefault(attempt.rank, []).append(attempt)
        return list(groups.values())

    def _repeat_if_overdue(self, running: list[_Attempt]) -> None:
        """If all these are overdue, asks the endpoint again that was asked least recently."""
        unanswered = [attempt for attempt in self._latest.values() if attempt in running]
        if not unanswered or any(_system.now() < attempt.overdue for attempt in running):
            return
        silent = min(unanswered, key=lambda attempt: attempt.begun)
        first = next(attempt for attempt in running if attempt.endpoint == silent.endpoint)
        keeps_all = self._request.vital and not self._request.frees
        if silent is not first and not keeps_all:
            silent.task.cancel()
        self._transport.pools.distrust(silent.endpoint, silent.begun, silent.task)
        self._repeats[silent.rank] = self._repeats.get(silent.rank, 0) + 1
        self._begin_attempt(silent.endpoint)

    def _begin_attempt(self, endpoint: Endpoint) -> _Attempt:
        request, begun = self._request, _system.now()
        rank = self._transport.sync_roster().rank(endpoint)
        overdue = begun + self._silence(rank)
        if request.wait and request.probed:
            overdue += request.wait + _WAIT_LATE
        elif request.wait:
            overdue += self._rest_of_wait()
        task = self._transport.spawn(self._attempt(endpoint), now=not request.wait)
        attempt = _Attempt(endpoint, rank, task, begun, overdue)
        self._attempts = [*self._running(), attempt]
        self._latest[endpoint] = attempt
        return attempt

    async def _try_round(self) -> bool:
        """Asks each endpoint that has no running attempt. Returns whether the call is over."""
        self._worth_a_round, self._retry_after, self._probes = False, [], []
        order, doubtful = self._order()
        steps = len(order) - len(doubtful) + bool(doubtful)
        if self._request.wait:  # an endpoint that has missed its turn for a probe gets it now
            order.sort(key=self._scout.has_result, reverse=True)
        for endpoint in order:
            latest = self._latest.get(endpoint)
            is_dropped = endpoint not in self._transport.sync_roster().endpoints
            if is_dropped or (latest and not latest.task.done()):
                continue
            if endpoint in doubtful and not self._request.wait:
                self._begin_attempt(endpoint)
            elif endpoint in doubtful and not self._scout.admits(endpoint, self._note):
                self._reasons.setdefault(endpoint, "no response")
                self._probes += self._scout.probes_of([endpoint])
            else:
                attempt = self._begin_attempt(endpoint)
                if await self._wait(self._patience(attempt, steps), attempt.task):
                    return True
                self._transport.responsive.discard(endpoint)
        self._worth_a_round |= not set(order).issuperset(self._transport.sync_roster().endpoints)
        return False

    def _has_failed(self) -> bool:
        """Whether nothing is left to wait for, or to try again."""
        if self._write is not None and self._write.is_given_up:
            return not self._running()
        may_succeed = self._worth_a_round and not self._request.optional
        return not (self._running() or self._probes or may_succeed or self._lost)

    async def _try_rounds(self) -> None:
        spare = _WRITE_AGAIN_MIN if self._request.key else 0
        for rounds in itertools.count():
            if await self._try_round():
                return
            for attempts in self._running_by_rank():
                self._repeat_if_overdue(attempts)
            if self._has_failed():
                return
            pause = self._pause(rounds)
            if _system.now() + pause + spare >= self.deadline:
                for attempt in self._running():
                    await self._wait(None, attempt.task)
                return
            if await self._wait(pause, *self._probes) or self._has_failed():
                return

    def _pause(self, rounds: int) -> float:
        """Returns the time until the next round."""
        pause = min(_system.backoff(rounds), self._silence())
        for attempts in self._running_by_rank():
            until_repeat = max(attempt.overdue for attempt in attempts) - _system.now()
            if until_repeat > 0:
                pause = min(pause, until_repeat)
        return max(pause, min(self._retry_after, default=0))

    async def _wait(self, timeout: float | None, *tasks: asyncio.Task[Any]) -> bool:
        """Waits for the result or the end of a task. Returns whether the call is over."""
        left = self.time_left
        if timeout is not None:
            left = min(timeout, left)
        # `asyncio.wait` would need another iteration of the loop.
        awaited: list[asyncio.Future[Any]] = [self._leaving, *tasks]
        if not self._result and not any(future.done() for future in awaited):
            self._waiter = self._transport.loop.create_future()
            timer = self._transport.loop.call_later(left, self._wake)
            for future in awaited:
                future.add_done_callback(self._wake)
            try:
                await self._waiter
            finally:
                timer.cancel()
                for future in awaited:
                    future.remove_done_callback(self._wake)
        if self._result:
            return True
        # A program may cancel all tasks, also one that has not begun.
        self._worth_a_round |= any(task.cancelled() for task in tasks)
        return self._has_moved or self._transport.closed or _system.now() >= self.deadline

    def _wake(self, _: object = None) -> None:
        if self._waiter is not None and not self._waiter.done():
            self._waiter.set_result(None)

    def _finish(self, result: Callable[[], T]) -> None:
        self._result = result
        self._wake()

    async def _attempt(self, endpoint: Endpoint) -> None:
        """Asks one endpoint, and again without a pause while that finds the number too low."""
        writer, write, request = self._transport.writer, self._write, self._request
        if write is None:
            await self._exchange(endpoint)
            return
        while not write.is_given_up and not self._result:
            request.headers = {**request.headers, "Callsign-Writer": writer.next_header(write)}
            number = request.serial.number
            response = await self._exchange(endpoint)
            if response is None or not response.is_superseded:
                return
            write.supersessions += 1
            if request.serial.is_frozen and number == request.serial.number:
                error = Conflict(response.code, _SUPERSEDED)  # no copy can have an effect
                self._decide(endpoint, response, functools.partial(_raise, error))
                return
            if number >= writer.floor:  # the same number would be refused again
                return

    async def _exchange(self, endpoint: Endpoint) -> Response | None:
        """Sends the request once, and judges the response. Returns that, if there is one."""
        if self._has_moved:
            return None
        request, transport, begun = self._request, self._transport, _system.now()
        token, sent, harmless = transport.target.token, False, False
        connected = begun

        def on_send() -> None:
            nonlocal sent, connected
            if self._write is not None and self._write.is_given_up:  # during the handshake
                raise _GivenUp
            connected = _system.now()
            if request.key:
                request.copies += 1
                self._lost |= sent  # the pool sends it again if a kept connection breaks
            sent = True

        self._reasons.setdefault(endpoint, "no response")
        if request.wait:
            request.query = {**request.query, "wait": self._rest_of_wait()}
        try:
            if request.wait and request.probed:
                response = await self._await_held(endpoint, on_send)
            else:
                response = await Response.read(await transport.open(endpoint, request, on_send))
            harmless = self._judge(endpoint, response, token)
            if request.response is response and not request.wait:
                self._transport.note_round_trip(_system.now() - begun)
                if request.urgency and response.status == 200:
                    self._transport.home.note_response(endpoint, _system.now() - connected)
            return response
        except _GivenUp:
            pass
        except OSError as error:
            if request.vital and not is_shortage(error):
                self._transport.home.note_failure(endpoint)
            self._note(endpoint, self._transport.describe(error))
            harmless = isinstance(error, _WrongCluster) and error.harmless
            self._worth_a_round |= sent and not harmless
            # The endpoint may have other replicas, or the client may be about to move.
            self._worth_a_round |= harmless and endpoint.cluster is None
            self._worth_a_round |= isinstance(error, _TRANSIENT) or is_shortage(error)
            if endpoint.host:
                self._worth_a_round |= endpoint.host.may_have_moved(begun)
        except Exception as error:  # of the caller, such as a value that is not JSON
            if not self._result:
                self._finish(functools.partial(_raise, error))
        except asyncio.CancelledError:  # perhaps by a program that cancels all tasks
            self._worth_a_round = True
            raise
        finally:
            if request.key and sent:
                if harmless:
                    request.copies -= 1
                else:
                    self._lost = True
        return None

    def _note(self, endpoint: Endpoint, reason: str) -> None:
        self._reasons[endpoint] = reason
        if not self._result:
            self._transport.last_failure = f"{endpoint.url}: {reason}"

    async def _await_held(self, endpoint: Endpoint, on_send: Callable[[], None]) -> Response:
        """Awaits nothing after the response, because the deadline could then discard it."""
        async with asyncio.timeout(None) as limit:
            probe = self._transport.spawn(self._probe(self._latest[endpoint], limit))
            try:
                reply = await self._transport.open(endpoint, self._request, on_send)
                return await Response.read(reply)
            finally:
                probe.cancel()

    async def _probe(self, attempt: _Attempt, limit: asyncio.Timeout) -> None:
        """Ends a held attempt if its replica does not respond on another connection either."""
        await asyncio.sleep(self._transport.patience)
        while await self._transport.responds(attempt.endpoint):
            await asyncio.sleep(_PROBE_EVERY)
        self._transport.pools.distrust(attempt.endpoint, _system.now() - _PROBE_EVERY, attempt.task)
        limit.reschedule(0)

    def _judge(self, endpoint: Endpoint, response: Response, token: str | None) -> bool:
        """Takes note of a response. Returns whether it shows that the attempt had no effect."""
        if response.status in (200, 201, 304) and self._accept(endpoint, response):
            return False
        self._note(endpoint, f"status {response.status} {response.code}".rstrip())
        if response.is_denial:  # other replicas may have other tokens
            self._transport.target.reload_token()
            self._worth_a_round |= self._transport.target.token != token
            self._denial = response
            return True
        self._admitted |= response.from_replica
        if response.is_superseded:
            self._worth_a_round = True
            return True
        if response.is_refusal:
            self._decide(endpoint, response, lambda: _raise(response.to_error()))
            return True
        if response.code == "route_not_found":  # another replica may have the route
            self._code = response.code
            return True
        if response.lacks_cluster:
            self._transport.pools.distrust(endpoint, _system.now())
        if response.is_busy or response.status >= 500:
            self._worth_a_round = True
            self._code = response.code or self._code
            # The Retry-After of a replica is longer than most elections.
            own = response.from_replica or response.code in _BUSY_CODES
            if own:
                self._retry_after.append(0)
            else:
                self._retry_after.append(response.number("Retry-After") or 0)
            return response.is_busy
        self._code = "bad_answer"
        self._note(endpoint, f"{self._reasons[endpoint]}, not a response of callsign")
        return response.status >= 400

    def _accept(self, endpoint: Endpoint, response: Response) -> bool:
        """Returns False if a successful response is not one of callsign."""
        try:
            value = self._request.parse(response)
        except (ValueError, TypeError):
            return False
        self._decide(endpoint, response, lambda: value)
        return True

    def _prefer(self, endpoint: Endpoint) -> None:
        """Lets further requests of this kind begin with an endpoint."""
        transport = self._transport
        transport.responsive.add(endpoint)
        if not self._request.vital:
            transport.first = endpoint
        elif transport.home.current in self._reasons:  # otherwise another call has just chosen it
            transport.home.current = endpoint

    def _decide(self, endpoint: Endpoint, response: Response, result: Callable[[], T]) -> None:
        if not self._result and not self._has_moved:
            if endpoint in self._transport.sync_roster().endpoints:
                self._prefer(endpoint)
            self._transport.last_failure = None
            self._transport.is_ordered |= "Callsign-Ordered" in response.headers
            self._request.response = response
            self._finish(result)


def _raise(error: Exception) -> Any:
    raise error
