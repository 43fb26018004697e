"""Sends a request to one replica after the other, and reports whether it may have taken effect.

    result of an attempt                              next
    no connection; a foreign 4xx; 401; 403            next endpoint
    503 of a replica; 408; 425; 429                   next endpoint, and another round
    503 of a replica without a cluster                the same, on a new connection
    sent without a valid response; 504; foreign 5xx   the same, and a write is "lost"
    200 ms of silence (a heartbeat: about 1 s)        next endpoint as well
    about 1 s of silence, then twice as much          a new connection to the same one as well
    any other response of a replica                   it is the result

Every write has an Idempotency-Key, so all its attempts together take effect once. A lost write has
an unknown outcome unless a later attempt gets a result.
"""

import asyncio
import contextlib
import errno
import itertools
import json
import resource
from collections.abc import Callable, Coroutine, Mapping
from dataclasses import dataclass, field
from typing import Any, Generic, NamedTuple, TypeVar
from urllib.parse import quote, urlencode

import aiohttp
from yarl import URL

from . import _system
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
from ._model import parse_entry
from ._pool import Pools
from ._sequence import Sequence
from ._target import Target

T = TypeVar("T")

NETWORK_ERRORS = (aiohttp.ClientError, aiohttp.http.HttpProcessingError, OSError)
_TRANSIENT = (TimeoutError, aiohttp.ServerDisconnectedError)
_PATIENCE = 0.2  # of silence, until the next endpoint is asked as well
_SILENCE = 1.0  # until the same endpoint is asked again
REPEAT_MAX = 300.0  # half of the time for which the cluster remembers a key
_WRITE_AGAIN_MIN = 0.1  # a shorter attempt would only turn "unavailable" into "unknown"
_WAIT_LATE = 0.5  # a replica checks twice a second whether a wait is over
_PROBE_EVERY = 1.0  # while a replica holds a request
_CALLS_MAX = 64  # at a time, each with at most two connections to each endpoint
_BODY_BYTES_MAX = 8 << 20
_BUSY_CODES = ("no_leader", "overloaded", "shutting_down", "not_caught_up", "disk_low")
_NO_CLUSTER_CODES = ("no_leader", "shutting_down", "not_caught_up")
_ABSENT_CODES = ("process_not_found", "node_not_found", "claim_not_found", "value_not_found")


@dataclass
class Response:
    """A complete response. `body` is empty unless it was a JSON object."""

    status: int
    headers: Mapping[str, str]
    body: dict[str, Any]
    data: bytes = field(default=b"", repr=False)

    @classmethod
    async def read(cls, response: aiohttp.ClientResponse) -> "Response":
        data = bytearray()
        while len(data) <= _BODY_BYTES_MAX:
            chunk = await response.content.readany()
            if not chunk:
                break
            data += chunk
        try:
            body = json.loads(data)
        except (ValueError, RecursionError):
            body = None
        if not isinstance(body, dict):
            body = {}
        return cls(response.status, response.headers, body, bytes(data))

    @property
    def code(self) -> str:
        code = self.body.get("code")
        return code if isinstance(code, str) and self.status >= 400 else ""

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
        message = str(self.body.get("message") or f"status {self.status}")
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
class Request(Generic[T]):
    """`parse` gets a successful response, and raises ValueError if it is not one of callsign."""

    method: str
    path: str
    parse: Callable[[Response], T]
    query: Mapping[str, object] = field(default_factory=dict)
    body: Mapping[str, object] | None = None
    headers: Mapping[str, str] = field(default_factory=dict)
    key: str | None = None  # the Idempotency-Key of a write
    wait: int = 0  # seconds for which a replica may hold the request
    vital: bool = False  # a lease depends on it: it goes to the home, and waits for no other
    urgency: Urgency | None = None  # of a heartbeat
    frees: bool = False  # others may wait for it, so its attempts stay frequent in a long outage
    probed: bool = True  # during the wait; otherwise only an overdue response counts as silence
    optional: bool = False  # it fails as soon as each endpoint has failed once
    refusals: tuple[str, ...] = ()  # further codes that are a result, so they are not retried
    data: bytes | None = None  # sent instead of `body`
    needs_upgrade: bool = False  # older replicas lack the route
    guarded: bool = False  # by a lock, so it gets a sequence number
    response: Response | None = None  # the one that decided; set by the transport
    copies: int = 0  # attempts of a write that may take effect; counted by the transport


class Transport:
    """The connections of one client, in one process and one event loop."""

    def __init__(self, target: Target) -> None:
        self.target = target
        self.loop = asyncio.get_running_loop()
        self.first = 0  # the endpoint that gave the last result of a request that is not vital
        self.home = Home(len(target.urls))
        self.pools = Pools(target.urls)
        self.last_round_trip = 0.0
        self._round_trip = 0.0
        self._sequence = Sequence()
        self._process = _system.process()
        self.last_failure: str | None = None  # of an attempt, if no result has arrived since
        self._tasks: set[asyncio.Task[Any]] = set()
        self._probes: dict[int, tuple[asyncio.Task[bool], float]] = {}  # with when they began
        self.closing: asyncio.Future[None] = self.loop.create_future()
        files = resource.getrlimit(resource.RLIMIT_NOFILE)[0]
        share = (files if files > 0 else 1 << 16) // 4
        self._calls = asyncio.Semaphore(max(min(share // len(target.urls), _CALLS_MAX), 1))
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
    def can_hold(self) -> bool:
        """Whether another request with a wait would be sent immediately."""
        return not self._held_calls.locked()

    def note_round_trip(self, seconds: float) -> None:
        self.last_round_trip = seconds
        self._round_trip += (seconds - self._round_trip) / 8

    async def close(self) -> None:
        if not self.closed:
            self.closing.set_result(None)
            # What aiohttp raises in a request whose session is closed depends on its version.
            await cancel_all(*self._tasks)
            await asyncio.wait([Cleanup(self.pools.close())])

    def spawn(self, coroutine: Coroutine[Any, Any, T]) -> asyncio.Task[T]:
        """Starts a task that `close` cancels."""
        task = asyncio.create_task(coroutine)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)
        return task

    async def responds(self, index: int) -> bool:
        """Whether an endpoint is alive. All requests that it holds share one probe."""
        probe, begun = self._probes.get(index, (None, 0.0))
        if probe is None or (probe.done() and _system.now() - begun > _PROBE_EVERY / 2):
            probe = self.spawn(self._probe(index))
            self._probes[index] = probe, _system.now()
        await asyncio.wait([probe])
        return probe.cancelled() or probe.result()

    async def _probe(self, index: int) -> bool:
        try:
            async with asyncio.timeout(_PROBE_EVERY + self.patience):
                async with await self.open(index, Request("GET", "/livez", bool)) as opened:
                    await Response.read(opened)
        except NETWORK_ERRORS as error:
            return _is_shortage(error)  # which says nothing about the endpoint
        return True

    def describe(self, error: Exception) -> str:
        """Says why an attempt has failed."""
        text = str(error) or "no response"
        return f"{text}, and {self.target.tls_problem}" if self.target.tls_problem else text

    async def open(
        self, index: int, request: Request[Any], on_send: Callable[[], None] | None = None
    ) -> aiohttp.ClientResponse:
        """Makes one attempt, and returns when the headers of the response have arrived."""
        if self.closed:
            raise aiohttp.ClientConnectionError("the client is closed")
        query = urlencode(without_none(request.query), quote_via=quote)
        headers = dict(request.headers)
        if self.target.token:
            headers["Authorization"] = f"Bearer {self.target.token}"
        if request.key:
            headers["Idempotency-Key"] = request.key
        tls = self.target.load_tls()
        options: dict[str, Any] = {"ssl": tls} if tls else {}
        url = URL(f"{self.target.urls[index]}{request.path}?{query}".rstrip("?"), encoded=True)
        body = None if request.body is None else without_none(request.body)
        options.update(json=body, data=request.data)
        options.update(headers=headers, allow_redirects=False, trace_request_ctx=on_send)
        if request.vital:
            http = self.pools.http(index, vital=True)
            try:
                return await http.request(request.method, url, **options)
            except OSError as error:
                if not _is_shortage(error):  # otherwise the other pool may have an idle connection
                    raise
        return await self.pools.http(index, vital=False).request(request.method, url, **options)

    async def send(self, request: Request[T], timeout: float) -> T:
        """Returns the result, or raises an `Error`, within `timeout` plus the request's wait."""
        self._check_open()
        if request.wait:
            timeout += request.wait + _WAIT_LATE
        timeout = min(timeout, REPEAT_MAX)
        call = _Call(self, request, timeout)
        if request.vital:
            return await call.run()
        places = self._held_calls if request.wait else self._calls
        try:
            async with asyncio.timeout(timeout):
                await places.acquire()
        except TimeoutError:
            why = self.last_failure or "the client has too many requests"
            raise Unavailable("overloaded", f"the request was not sent in time: {why}") from None
        try:
            self._check_open()
            if request.guarded:
                return await self._send_ordered(request, call)
            return await call.run()
        finally:
            places.release()

    async def _send_ordered(self, request: Request[T], call: "_Call[T]") -> T:
        """Sends a guarded change again while a later one overtakes it."""
        least = 0
        while True:
            number, settled = self._sequence.begin(least), False
            request.headers = {**request.headers, "Callsign-Sequence": str(number)}
            try:
                result = await call.run()
                settled = request.copies == 1
                return result
            except Error:
                settled = request.copies == 0
                least = request.response.demanded_sequence if request.response else 0
                if least <= number:
                    raise
            finally:
                self._sequence.end(settled)
            if call.time_left <= 0:
                raise Unavailable("sequence_too_low",
                                  "other changes under this lock have overtaken each attempt")
            request.copies, request.response = 0, None
            call = _Call(self, request, call.time_left)

    def _check_open(self) -> None:
        if self.closed:
            raise Closed("closed", "the client is closed, or belongs to the parent process")


def without_none(values: Mapping[str, object]) -> dict[str, object]:
    return {key: value for key, value in values.items() if value is not None}


class _Attempt(NamedTuple):
    endpoint: int
    task: asyncio.Task[None]
    begun: float
    overdue: float  # when another attempt at this endpoint may begin


class _Call(Generic[T]):
    """The attempts of one request. A silent one continues, because it may only be slow."""

    def __init__(self, transport: Transport, request: Request[T], timeout: float) -> None:
        self._transport = transport
        self._request = request
        self._begun = _system.now()
        self._deadline = self._begun + timeout
        self._attempts: list[_Attempt] = []
        self._latest: dict[int, _Attempt] = {}  # by endpoint
        self._repeats = 0  # attempts at an endpoint that was silent
        self._result: asyncio.Future[Callable[[], T]] = transport.loop.create_future()
        self._lost = False  # a write may have taken effect
        self._worth_a_round = False
        self._retry_after: list[int] = []
        self._denial: Response | None = None
        self._admitted = False  # a replica has accepted the token
        self._code = "unreachable"
        self._reasons: dict[int, str] = {}

    @property
    def time_left(self) -> float:
        return self._deadline - _system.now()

    async def run(self) -> T:
        try:
            await self._try_rounds()
        finally:
            running = self._running()
            for attempt in running:
                if _system.now() >= attempt.overdue:
                    self._transport.pools.distrust(attempt.endpoint, attempt.begun, attempt.task)
            await cancel_all(*(attempt.task for attempt in running))
        if self._result.done():
            return self._result.result()()
        urls = self._transport.target.urls
        why = "; ".join(f"{urls[i]}: {reason}" for i, reason in self._reasons.items())
        if self._lost:
            raise OutcomeUnknown("outcome_unknown", f"the write may have taken effect: {why}")
        if self._denial and not self._admitted:
            raise self._denial.to_error()
        raise Unavailable(self._code, f"no replica could serve the request: {why}")

    def _running(self) -> list[_Attempt]:
        return [attempt for attempt in self._attempts if not attempt.task.done()]

    def _order(self) -> list[int]:
        transport, urgency = self._transport, self._request.urgency
        if not self._request.vital:
            count = len(transport.target.urls)
            return [(transport.first + i) % count for i in range(count)]
        order = transport.home.order()
        if urgency and not self._attempts and urgency.stop - self._begun > urgency.ttl / 3:
            trial = transport.home.take_trial(urgency.ttl)
            order.remove(trial)
            order.insert(0, trial)
        return order

    def _silence(self) -> float:
        """Returns an interval that doubles, but shrinks as holders get close to their end."""
        transport, urgency = self._transport, self._request.urgency
        interval = max(_SILENCE, transport.patience, 2 * transport.last_round_trip)
        doublings_max = 1 if self._request.frees else 4
        interval *= 1 << min(self._repeats, doublings_max)
        if urgency and urgency.stop > _system.now():
            share = (urgency.stop - _system.now()) / 4
            interval = min(interval, max(share, urgency.ttl / 40))
        return interval * _system.between(0.8, 1.2)

    def _patience(self, attempt: _Attempt) -> float:
        """Returns the time until the next endpoint is asked as well."""
        silence = attempt.overdue - attempt.begun
        if self._request.wait:
            return silence
        share = (self._deadline - self._begun) / len(self._transport.target.urls)
        if self._request.urgency:
            return min(silence, share)
        return min(self._transport.patience, share)

    def _rest_of_wait(self) -> int:
        # A retried claim keeps a wait, because its key must describe the same request.
        least = 1 if self._request.key else 0
        return max(self._request.wait - int(_system.now() - self._begun), least)

    def _repeat_if_overdue(self) -> None:
        """If all attempts are overdue, asks the endpoint again that was asked least recently."""
        running = self._running()
        unanswered = [attempt for attempt in self._latest.values() if attempt in running]
        if not unanswered or any(_system.now() < attempt.overdue for attempt in running):
            return
        silent = min(unanswered, key=lambda attempt: attempt.begun)
        first = next(attempt for attempt in running if attempt.endpoint == silent.endpoint)
        keeps_all = self._request.vital and not self._request.frees
        if silent is not first and not keeps_all:
            silent.task.cancel()
        self._transport.pools.distrust(silent.endpoint, silent.begun, silent.task)
        self._repeats += 1
        self._begin_attempt(silent.endpoint)

    def _begin_attempt(self, index: int) -> _Attempt:
        request, begun = self._request, _system.now()
        overdue = begun + self._silence()
        if request.wait and request.probed:
            overdue += request.wait + _WAIT_LATE
        elif request.wait:
            overdue += self._rest_of_wait()
        attempt = _Attempt(index, self._transport.spawn(self._attempt(index)), begun, overdue)
        self._attempts = [*self._running(), attempt]
        self._latest[index] = attempt
        return attempt

    async def _try_rounds(self) -> None:
        spare = _WRITE_AGAIN_MIN if self._request.key else 0
        for rounds in itertools.count():
            self._worth_a_round, self._retry_after = False, []
            for index in self._order():
                latest = self._latest.get(index)
                if latest and not latest.task.done():
                    continue
                attempt = self._begin_attempt(index)
                if await self._wait(self._patience(attempt), attempt.task):
                    return
            self._repeat_if_overdue()
            running = self._running()
            may_succeed = self._worth_a_round and not self._request.optional
            if not (running or may_succeed or self._lost):
                return
            pause = self._pause(rounds)
            if _system.now() + pause + spare >= self._deadline:
                for attempt in running:
                    await self._wait(None, attempt.task)
                return
            if await self._wait(pause):
                return

    def _pause(self, rounds: int) -> float:
        """Returns the time until the next round."""
        pause = min(_system.backoff(rounds), self._silence())
        overdue = [attempt.overdue for attempt in self._running()]
        until_repeat = max(overdue, default=0.0) - _system.now()
        if until_repeat > 0:
            pause = min(pause, until_repeat)
        return max(pause, min(self._retry_after, default=0))

    async def _wait(self, timeout: float | None, *attempts: asyncio.Task[None]) -> bool:
        """Waits for the result or the end of an attempt. Returns whether the call is over."""
        left = self.time_left
        if timeout is not None:
            left = min(timeout, left)
        awaited: list[asyncio.Future[Any]] = [self._result, self._transport.closing, *attempts]
        done, _ = await asyncio.wait(awaited, timeout=left, return_when=asyncio.FIRST_COMPLETED)
        for future in done:
            if future.cancelled():  # by a program that cancels all tasks
                self._worth_a_round = True
            else:
                future.result()  # raises errors of the caller, such as a value that is not JSON
        return self._result.done() or self._transport.closed or _system.now() >= self._deadline

    async def _attempt(self, index: int) -> None:
        request, target, begun = self._request, self._transport.target, _system.now()
        token, sent, harmless = target.token, False, False
        connected = begun

        def on_send() -> None:
            nonlocal sent, connected
            connected = _system.now()
            if request.key:
                request.copies += 1
                self._lost |= sent  # aiohttp sends it again if a kept connection breaks
            sent = True

        self._reasons.setdefault(index, "no response")
        if request.wait:
            request.query = {**request.query, "wait": self._rest_of_wait()}
        try:
            async with asyncio.timeout(None) as limit:
                probes = []
                if request.wait and request.probed:
                    probes.append(asyncio.create_task(self._probe(self._latest[index], limit)))
                try:
                    opened = await self._transport.open(index, request, on_send)
                    async with opened:
                        response = await Response.read(opened)
                    # Judged before the next await, where the deadline could discard it.
                    harmless = self._judge(index, response, token)
                finally:
                    await cancel_all(*probes)
            if request.response is response and not request.wait:
                self._transport.note_round_trip(_system.now() - begun)
                if request.urgency and response.status == 200:
                    self._transport.home.note_response(index, _system.now() - connected)
        except NETWORK_ERRORS as error:
            if request.vital and not _is_shortage(error):
                self._transport.home.note_failure(index)
            self._note(index, self._transport.describe(error))
            self._worth_a_round |= sent or isinstance(error, _TRANSIENT) or _is_shortage(error)
            self._worth_a_round |= self._transport.pools.may_have_moved(index, begun)
        finally:
            if request.key and sent:
                if harmless:
                    request.copies -= 1
                else:
                    self._lost = True

    def _note(self, index: int, reason: str) -> None:
        self._reasons[index] = reason
        if not self._result.done():
            self._transport.last_failure = f"{self._transport.target.urls[index]}: {reason}"

    async def _probe(self, attempt: _Attempt, limit: asyncio.Timeout) -> None:
        """Ends a held attempt if its replica does not respond on another connection either."""
        await asyncio.sleep(self._transport.patience)
        while await self._transport.responds(attempt.endpoint):
            await asyncio.sleep(_PROBE_EVERY)
        self._transport.pools.distrust(attempt.endpoint, _system.now() - _PROBE_EVERY, attempt.task)
        limit.reschedule(0)

    def _judge(self, index: int, response: Response, token: str | None) -> bool:
        """Takes note of a response. Returns whether it shows that the attempt had no effect."""
        self._note(index, f"status {response.status} {response.code}".rstrip())
        if response.is_denial:  # other replicas may have other tokens
            self._transport.target.reload_token()
            self._worth_a_round |= self._transport.target.token != token
            self._denial = response
            return True
        self._admitted |= response.from_replica
        if response.is_refusal or response.code in self._request.refusals:
            self._decide(index, response, lambda: _raise(response.to_error()))
            return True
        if self._request.needs_upgrade and response.code == "route_not_found":
            self._code = "upgrade_in_progress"
            return True
        if response.lacks_cluster:
            self._transport.pools.distrust(index, _system.now())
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
        with contextlib.suppress(ValueError, TypeError):
            if response.status in (200, 201, 304):
                value = self._request.parse(response)
                self._decide(index, response, lambda: value)
                return False
        self._code = "bad_answer"
        self._note(index, f"{self._reasons[index]}, not a response of callsign")
        return response.status >= 400

    def _decide(self, index: int, response: Response, result: Callable[[], T]) -> None:
        if not self._result.done():
            home = self._transport.home
            if not self._request.vital:
                self._transport.first = index
            elif home.current in self._latest:
                home.current = index
            self._transport.last_failure = None
            self._request.response = response
            self._result.set_result(result)


def _is_shortage(error: Exception) -> bool:
    """Whether this process has no file descriptor left."""
    return isinstance(error, OSError) and error.errno in (errno.EMFILE, errno.ENFILE)


def _raise(error: Error) -> Any:
    raise error


class Cleanup(asyncio.Task[None]):
    """A task that ignores cancellation, also that by `asyncio.run`. It must end by itself."""

    def cancel(self, msg: object = None) -> bool:
        return False


async def cancel_all(*tasks: asyncio.Task[Any]) -> None:
    """Cancels tasks, and waits until they have ended."""
    running = [task for task in tasks if task.cancel()]
    if running:
        await asyncio.wait(running)
