"""An election: a name that is registered only while it is free, for a node with a lease.

This is the protocol of `callsign run` and libcallsign, so all of them can compete for one name:

    _try_node      takes a lease for a new node, and removes the node at the end
    _compete       registers the name, or waits until it is free and tries again
    _await_begin   waits until the holders that the candidate has seen have ended
    _guard         watches the name, to notice quickly if it is taken away

A leadership lasts until `ttl` after a heartbeat was sent, if that succeeded and a linearizable
read then showed that the name is still ours. So it ends before its lease does, and at most `ttl`
after the name was taken away. The lease is renewed until the work has ended, even if the name is
lost, because successors wait for it.

A node holds the name at most once. If it may have held it without leading, the candidate begins
again with another one. A restored or rebuilt cluster may have freed the name of a leader that
still works, so a candidate that notices one also begins again, and waits for one `ttl`.
"""

import asyncio
import collections
import contextlib
import dataclasses
import itertools
import logging
from collections.abc import Awaitable, Callable
from typing import Any, TypeVar

from . import _requests
from ._activity import LOOK, Activity, Scope, race, sleep_until
from ._errors import Conflict, Error, NotFound, OutcomeUnknown, Refused, Unavailable
from ._health import Health, OnError
from ._model import Entry, Event, Node, Put
from ._stream import Stream
from ._system import backoff, now, random_id
from ._transport import Request, Transport

T = TypeVar("T")

_ATTRIBUTE = "callsign.lead"  # of a node whose lease ends with its leadership
_HEARTBEATS = 6  # in the time of a lease, so that a leadership outlasts an election of replicas
_POLLS = 3  # in the time of a lease
_RETRY = 0.5
_BEGIN_LOOK = 0.05
_WITHDRAW = 1.0  # to remove a node that has not led; otherwise its lease expires
_RIVALS_MAX = 16
_PASSING = (Conflict, Unavailable, OutcomeUnknown)


class _Rivals:
    """The holders that a candidate has seen. One that has lost the name may not know it yet."""

    def __init__(self, send: Callable[[Request[Node]], Awaitable[Node]]) -> None:
        self._send = send
        self._ttls: dict[int, float] = {}  # by node id; 0: no lease is known
        self.mark: str | None = None  # the history mark of the last read

    async def note(self, node_id: int) -> None:
        if len(self._ttls) >= _RIVALS_MAX:
            await self.have_ended(now())
        if len(self._ttls) >= _RIVALS_MAX:
            del self._ttls[next(iter(self._ttls))]
        self._ttls.setdefault(node_id, 0)
        await self._check(node_id, 0)

    async def have_ended(self, won: float) -> bool:
        """`won`: none of them has had the name since then."""
        gone = now() - won
        for node_id in list(self._ttls):
            await self._check(node_id, gone)
        return not self._ttls

    async def _check(self, node_id: int, gone: float) -> None:
        """Forgets a rival that has been without the name for `gone`, if it cannot work any more."""
        request = _requests.get_node(node_id)
        try:
            node = await self._send(request)
        except (Refused, Unavailable) as error:
            ended = error.code == "node_not_found" and gone >= self._ttls[node_id]
        else:
            if node.state == "up":
                self._ttls[node_id] = node.ttl
            is_leader = node.state == "up" and _ATTRIBUTE in node.attributes
            ended = node.state == "down" or (not is_leader and gone >= self._ttls[node_id])
        self.mark = request.response.headers.get("Callsign-Mark") if request.response else None
        if ended:
            del self._ttls[node_id]


class _Term:
    """One node of a candidate, and its time."""

    def __init__(self, duration: float) -> None:
        self.node_id, self.process_id = random_id(), random_id()
        self.token = 0  # the name is not won yet
        self.lost = False
        self.renewed = now()  # when the last request was sent that extended the time
        self._duration = duration

    def time_left(self) -> float:
        """Once the name is won, a result of 0 is final. Any thread may call this."""
        left = self.renewed + self._duration - now()
        if left <= 0 and self.token:
            self.lost = True
        return 0.0 if self.lost else max(left, 0.0)

    def owns(self, entry: Entry | None) -> bool:
        ids = self.node_id, self.process_id
        return entry is not None and (entry.node_id, entry.process_id) == ids


class AsyncLeadership(Activity):
    """The right to work as the only holder of a name, for a limited time that is renewed.

    A process can be suspended between a check and its next step. So pass `token` to everything
    that the leader changes, and refuse tokens there that are lower than one seen before.
    """

    def __init__(
        self, scope: Scope, name: str, ttl: float, address: str | None, wait: float | None,
        margin: float | None, on_error: OnError | None,
    ) -> None:
        super().__init__(scope)
        self.name = _requests.check_name(name)
        _requests.check_ttl(ttl)
        self._ttl, self._address, self._wait = ttl, address, wait
        self._margin = ttl / 10 if margin is None else margin
        if not 0 <= self._margin <= ttl / 3:
            raise ValueError("the margin is 0 to a third of the ttl")
        self._term = _Term(0)
        self._rivals = _Rivals(lambda request: self._send("rivals", request))
        self._revision = 0  # of the registry, in the last response to a write
        self._others_end = 0.0  # when the leases from before a restore have ended
        self._leased = False  # the node of the term has to be removed
        self._former = collections.deque[int](maxlen=_RIVALS_MAX)  # own nodes that never led
        self._abandoned = False
        self._health = Health(scope, str(self), on_error)
        self._obstacle: Error | None = None  # the last one of the campaign
        self._lost: asyncio.Future[None] = scope.transport.loop.create_future()

    def __str__(self) -> str:
        return f"the candidate for {self.name!r}"

    @property
    def error(self) -> Error | None:
        """Why the leadership cannot be renewed at the moment, or None."""
        return self._health.error

    @property
    def token(self) -> int:
        """The fencing token. Each later leader has a higher one."""
        return self._term.token

    @property
    def node_id(self) -> int:
        """The node whose lease ends with this leadership."""
        return self._term.node_id

    @property
    def time_left(self) -> float:
        """How long the leadership lasts unless the name is taken away. 0 is final."""
        return 0.0 if self._stopping or self._scope.transport.inherited else self._term.time_left()

    @property
    def leading(self) -> bool:
        """Whether time is left. Check it before each step of the work."""
        return self.time_left > 0

    async def wait_lost(self, timeout: float | None = None) -> bool:
        """Waits for the end of the leadership. Returns False if it lasts beyond `timeout`."""
        if self.leading:
            await asyncio.wait([self._lost], timeout=timeout)
        return not self.leading

    def _lose(self) -> None:
        self._term.lost = True
        if self._started.done() and not self._lost.done():
            self._lost.set_result(None)

    def _abandon(self) -> None:
        self._abandoned = self._started.done()

    async def _start(self) -> None:
        try:
            async with asyncio.timeout(self._wait):
                await super()._start()
        except TimeoutError:
            failure = self.error or self._scope.transport.last_failure
            why = failure or self._obstacle or "a holder may still work, or no replica responds"
            raise TimeoutError(f"not elected for {self.name!r} in time: {why}") from None

    async def _run(self) -> None:
        failures = 0
        while True:
            try:
                await self._try_node()
            except _PASSING as error:
                self._obstacle = error
            if self._started.done():
                self._lose()
                return
            self._former.append(self._term.node_id)
            await self._release()
            failures = 0 if self._term.token else failures + 1
            await asyncio.sleep(backoff(failures))

    async def _send(self, part: str, request: Request[T], timeout: float | None = None) -> T:
        """Sends a request, and notes whether a replica has decided it."""
        request.vital = True
        try:
            return await self._scope.send(request, timeout)
        except Error as error:
            if request.response is None:
                self._health.fail(part, error)
            raise
        finally:
            if request.response is not None:
                self._health.recover(part)

    async def _try_node(self) -> None:
        term = self._term = _Term(self._ttl - self._margin)
        request = _requests.take_lease(
            term.node_id, self._ttl, self._address, {_ATTRIBUTE: "1"}, incarnate=False
        )
        await self._send("lease", request)
        self._leased = True
        self._saw_break(request)
        await race(self._keep_lease(term), self._lead(term))

    async def _release(self) -> None:
        has_led = self._started.done()
        if has_led and not self._stopping and self._error is None:
            # If the program has cancelled all tasks, its work has the rest of the time to end.
            self._scope.transport.loop.call_later(self._term.time_left(), self._lose)
            return
        self._lose()
        # The work may continue unless the program itself has ended the leadership.
        may_work = has_led and (self._abandoned or not self._stopping)
        if self._leased and not may_work:
            await self._drop_lease(self._scope, None if has_led else _WITHDRAW)

    @property
    def _outlives_client(self) -> bool:
        """Whether closing the client has left the lease, because the work had not ended."""
        return self._abandoned and self._leased and not self._scope.transport.inherited

    async def _release_late(self) -> None:
        """Releases that lease, with a connection of its own and in any event loop."""
        transport = Transport(self._scope.transport.target)
        try:
            await self._drop_lease(dataclasses.replace(self._scope, transport=transport), None)
        finally:
            await transport.close()

    async def _drop_lease(self, scope: Scope, limit: float | None) -> None:
        timeout = min(scope.timeout, limit or scope.timeout)
        try:
            await scope.send(_requests.drop_lease(self._term.node_id), timeout)
        except Error as error:
            scope.log(logging.INFO, f"the lease of {self} is left to expire: {error}")
        self._leased = False

    async def _lead(self, term: _Term) -> None:
        """Returns only if this node cannot lead."""
        if await self._compete(term) and await self._await_begin(term):
            self._started.set_result(None)
            await race(self._guard(term), self._await_expiry(term), self._await_loss())
            self._lose()
            await asyncio.Event().wait()

    async def _keep_lease(self, term: _Term) -> None:
        """Returns when the lease has ended."""
        period = self._ttl / _HEARTBEATS
        timeout = min(self._scope.timeout, self._ttl / 3)
        due = term.renewed + period
        while True:
            await sleep_until(due)
            sent = now()
            try:
                await self._send("lease", _requests.heartbeat(term.node_id), timeout)
                # A heartbeat that sees no token was sent before the first confirmation.
                if term.token and not term.lost:
                    await self._confirm(term, timeout)
            except (Refused, Unavailable) as error:
                if error.code == "node_not_found":
                    return
                due = sent + min(_RETRY, period) / 2
                continue
            term.time_left()  # ends the term if the proof is too late
            term.renewed, due = sent, sent + period

    async def _confirm(self, term: _Term, timeout: float | None = None) -> None:
        """Reads the name, and ends the term if it is not ours."""
        try:
            entry = await self._send("name", _requests.get(self._scope.env_id, self.name), timeout)
        except NotFound:
            entry = None
        if entry is None or not term.owns(entry) or entry.revision != term.token:
            self._lose()

    def _saw_break(self, request: Request[Any]) -> bool:
        """Whether the response to a write belongs to another history than the one before."""
        before, self._revision = self._revision, _requests.revision_of(request) or self._revision
        broke = before != 0 and not 0 <= self._revision - before < _requests.RESTORE_REVISIONS_MIN
        if broke:
            self._others_end = now() + self._ttl
        return broke

    async def _compete(self, term: _Term) -> bool:
        """Returns whether the name is won. Any exception also ends this node."""
        op = Put(self.name, term.node_id, term.process_id, if_absent=True)
        failures = itertools.count()
        while True:
            request, holder = _requests.put(self._scope.env_id, op), None
            try:
                entry = await self._send("name", request)
            except Unavailable as error:
                self._obstacle = error
            except Conflict as error:
                self._obstacle, holder = error, error.current
                if self._saw_break(request) or term.owns(holder) or error.code == "node_down":
                    return False
            else:
                term.token = entry.revision
                return not self._saw_break(request)
            if holder and await self._await_free(holder):
                failures = itertools.count()
            else:
                await asyncio.sleep(backoff(next(failures)))

    async def _await_free(self, holder: Entry) -> bool:
        """Notes all holders until the name is free. Returns False if it cannot be read."""
        wait = min(self._ttl / _POLLS, _requests.WAIT_MAX)
        changed: Entry | None = holder
        while True:
            if changed:
                holder = changed
                if holder.node_id in self._former:
                    # A late put for a node that a restore has forgotten would never expire.
                    await self._send("name", _requests.drop_lease(holder.node_id))
                    return True
                await self._rivals.note(holder.node_id)
            request = _requests.poll(self._scope.env_id, holder, self._rivals.mark, wait)
            try:
                changed = await self._send("name", request)
            except NotFound:
                return True
            except (Refused, Unavailable):
                return False

    async def _await_begin(self, term: _Term) -> bool:
        """Waits until the name is confirmed, no earlier holder works, and half a lease is left."""
        won, confirmed = now(), False
        while term.time_left() > 0:
            if not confirmed:
                with contextlib.suppress(Unavailable):
                    await self._confirm(term)
                    confirmed = True
            if confirmed and await self._rivals.have_ended(won) and now() >= self._others_end:
                if term.time_left() + self._margin >= self._ttl / 2:
                    return True
            await asyncio.sleep(_BEGIN_LOOK)
        return False

    async def _await_expiry(self, term: _Term) -> None:
        while (left := term.time_left()) > 0:
            await asyncio.sleep(min(left, LOOK))

    async def _await_loss(self) -> None:
        await asyncio.wait([self._lost])

    async def _guard(self, term: _Term) -> None:
        held = False

        async def on_events(events: list[Event]) -> None:
            nonlocal held
            for event in events:
                if event.kind != "synced":
                    held = event.kind == "put" and term.owns(event.entry)
                if not held:
                    self._lose()

        with contextlib.suppress(Error):  # without a watch, the next heartbeat notices a loss
            await Stream(self._scope, {"name": self.name}, on_events).follow()
        await self._await_loss()
