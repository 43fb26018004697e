"""An election in a cluster without locks: a name that is registered only while it is free.

This is the protocol of release 0.3.0, and only `AsyncLeadership._run` uses it.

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
import itertools
from collections.abc import Awaitable, Callable

from . import _requests
from ._activity import CLOCK_POLL_INTERVAL, race, sleep_until
from ._candidate import ATTRIBUTE, Candidate
from ._errors import Conflict, Error, NotFound, Refused, Unavailable
from ._model import Entry, Event, Node, Put
from ._stream import Stream
from ._system import backoff, now, random_id
from ._tenure import HEARTBEATS, Tenure
from ._transport import Request

_POLLS = 3  # per lease TTL
_BEGIN_POLL_INTERVAL = 0.05
_RIVALS_MAX = 16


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
        """Whether all rivals have ended. `won` is when this candidate won the name."""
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
            is_leader = node.state == "up" and ATTRIBUTE in node.attributes
            ended = node.state == "down" or (not is_leader and gone >= self._ttls[node_id])
        self.mark = None
        if request.response:
            self.mark = request.response.headers.get("Callsign-Mark")
        if ended:
            del self._ttls[node_id]


class OldElection:
    """The campaign of one candidate, with one node after the other."""

    def __init__(self, candidate: Candidate) -> None:
        self._candidate = candidate
        self._scope, self._name, self._ttl = candidate.scope, candidate.name, candidate.ttl
        self._send, self._history = candidate.send, candidate.history
        self._rivals = _Rivals(lambda request: self._send("rivals", request))
        self._process_id = 0
        self._former = collections.deque[int](maxlen=_RIVALS_MAX)  # own nodes that never led

    async def try_node(self) -> None:
        """Returns when the lease has ended, or if the node cannot lead."""
        term, self._process_id = self._candidate.new_term(), random_id()
        try:
            sent, _ = await self._candidate.take_lease()
            term.extend(sent, self._ttl)
            await race(self._keep_lease(term, sent), self._lead(term))
        finally:
            self._former.append(self._candidate.node_id)

    def _owns(self, entry: Entry | None) -> bool:
        ids = self._candidate.node_id, self._process_id
        return entry is not None and (entry.node_id, entry.process_id) == ids

    async def _lead(self, term: Tenure) -> None:
        if not await self._compete(term):
            return
        if not await self._await_begin(term):
            return
        term.begin(self._name)
        self._candidate.begin()
        await race(self._guard(term), self._await_expiry(term), self._await_loss(term))
        term.lose("no_proof")
        await asyncio.Event().wait()

    async def _keep_lease(self, term: Tenure, renewed: float) -> None:
        """Returns when the lease has ended."""
        due = renewed + self._ttl / HEARTBEATS
        while True:
            await sleep_until(due)
            sent = now()
            try:
                await self._candidate.heartbeat()
                term.shorten(sent, self._candidate.lease_ttl)
                # A heartbeat that sees no token was sent before the first confirmation.
                if term.token and not term.cause:
                    await self._confirm(term, self._candidate.heartbeat_timeout)
            except (Refused, Unavailable) as error:
                if error.code == "node_not_found":
                    return
                due = sent + self._candidate.heartbeat_retry
                continue
            term.extend(sent, self._candidate.lease_ttl)
            due = sent + self._candidate.lease_ttl / HEARTBEATS

    async def _confirm(self, term: Tenure, timeout: float | None = None) -> None:
        """Reads the name, and ends the term if it is not ours."""
        try:
            entry = await self._send("name", _requests.get(self._scope.env_id, self._name), timeout)
        except NotFound:
            entry = None
        if entry is None or not self._owns(entry) or entry.revision != term.token:
            term.lose("removed")

    async def _compete(self, term: Tenure) -> bool:
        """Returns whether the name is won. Any exception also ends this node."""
        op = Put(self._name, self._candidate.node_id, self._process_id, if_absent=True)
        failures = itertools.count()
        while True:
            request, holder = _requests.put(self._scope.env_id, op), None
            try:
                entry = await self._send("name", request)
            except Unavailable as error:
                self._candidate.obstacle = error
            except Conflict as error:
                self._candidate.obstacle, holder = error, error.current
                changed = self._history.history_changed(request)
                if changed or self._owns(holder) or error.code == "node_down":
                    return False
            else:
                term.token = entry.revision
                return not self._history.history_changed(request)
            if self._candidate.once:
                return False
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

    async def _await_begin(self, term: Tenure) -> bool:
        """Waits until the name is confirmed, no earlier holder works, and half a lease is left."""
        won, confirmed = now(), False
        while term.time_left() > 0:
            if not confirmed:
                with contextlib.suppress(Unavailable):
                    await self._confirm(term)
                    confirmed = True
            if confirmed and await self._rivals.have_ended(won) and not term.cause:
                latest = term.deadline - self._candidate.lease_ttl / 2
                if self._history.others_end <= now() <= latest:
                    return True
            await asyncio.sleep(_BEGIN_POLL_INTERVAL)
        return False

    async def _await_expiry(self, term: Tenure) -> None:
        while True:
            left = term.time_left()
            if left <= 0:
                return
            await asyncio.sleep(min(left, CLOCK_POLL_INTERVAL))

    async def _await_loss(self, term: Tenure) -> None:
        await asyncio.wait([term.ended])

    async def _guard(self, term: Tenure) -> None:
        held = False

        async def on_events(events: list[Event]) -> None:
            nonlocal held
            for event in events:
                if event.kind != "synced":
                    held = event.kind == "put" and self._owns(event.entry)
                if not held:
                    term.lose("removed")

        with contextlib.suppress(Error):  # without a watch, the next heartbeat notices a loss
            await Stream(self._scope, {"name": self._name}, on_events).follow()
        await self._await_loss(term)
